package gatewayapi_test

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

const patience = 3 * time.Minute

const objects = `
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: chancery}
spec: {controllerName: chancery.dev/gateway-controller}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: default}
spec:
  gatewayClassName: chancery
  listeners:
  - name: https
    port: 8443
    protocol: HTTPS
    tls: {certificateRefs: [{name: cert}]}
    allowedRoutes: {namespaces: {from: Selector, selector: {matchLabels: {public: "yes"}}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: shop}
spec:
  parentRefs: [{name: edge, namespace: default}]
  hostnames: [shop.example.com]
  rules:
  - filters: [{type: RequestRedirect, requestRedirect: {hostname: example.org}}]
  - matches: [{path: {value: /api}}]
    backendRefs: [{name: api, port: 80}]
`

func namespace(public string) string {
	return fmt.Sprintf("{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {public: %q}}}", public)
}

// serve runs chancery serve on a cluster until the test ends. It returns the address of its Envoy, and its data directory.
func serve(t *testing.T, k *testbed.Kube) (ip, data string) {
	t.Helper()
	dir, err := os.MkdirTemp("", "chy-") //nolint:usetesting // t.TempDir is too long for the path of a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	network := testbed.Loopback(t)
	ip, data = network.IP(1), filepath.Join(dir, "data")
	cmd := exec.CommandContext(t.Context(), testbed.Chancery(t), "serve", "--data", data,
		"--cluster", "east=kube:"+k.Context, "--kubeconfig", k.Kubeconfig, "--envoy", testbed.Envoy(t), "--stop-envoy", "--concurrency", "1",
		"--bind", ip, "--api", "127.0.0.1:0", "--xds", "", "--probes", network.IP(2)+":8081", "--metrics", network.IP(2)+":19001")
	// The program would take the variable for its flag --soak.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "CHANCERY_SOAK=") })
	var log strings.Builder
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &log, &log, patience
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Wait() // it was told to end
		if t.Failed() {
			t.Log(log.String())
		}
	})
	return ip, data
}

// await waits until the result of get contains a text.
func await(t *testing.T, want string, get func() string) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for got := get(); !strings.Contains(got, want); got = get() {
		if time.Now().After(deadline) {
			t.Fatalf("want %q, got %s", want, got)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// TestOnACluster installs the definitions while Chancery runs. The API server adds its defaults to the objects.
func TestOnACluster(t *testing.T) {
	k := testbed.APIServer(t)
	ip, data := serve(t, k)
	chancery := func(args ...string) func() string {
		return func() string {
			out, _ := exec.CommandContext(t.Context(), testbed.Chancery(t), append(args, "--data", data)...).CombinedOutput() // the output has the error
			return string(out)
		}
	}
	trust := load.NewTrust(t)
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: trust.Pool(), MinVersion: tls.VersionTLS12}, DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, ip+":8443")
		},
	}
	client := &http.Client{Transport: transport, Timeout: patience, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	get := func(path string) func() string {
		return func() string {
			response, err := client.Get("https://shop.example.com" + path)
			if err != nil {
				return err.Error()
			}
			defer response.Body.Close()
			return fmt.Sprintf("status %d %s", response.StatusCode, response.Header.Get("Location"))
		}
	}
	await(t, "kube-system", chancery("get", "objects"))

	k.ApplyFiles(t, testbed.GatewayAPI(t, "standard"))
	cert, key, _ := trust.Issue(t, "shop.example.com", time.Hour)
	k.Apply(t, namespace("yes"), objects, fmt.Sprintf(
		"{apiVersion: v1, kind: Secret, metadata: {name: cert, namespace: default}, type: kubernetes.io/tls, data: {tls.crt: %q, tls.key: %q}}",
		base64.StdEncoding.EncodeToString(cert), base64.StdEncoding.EncodeToString(key)))
	await(t, "status 302 https://example.org:8443/", get("/"))
	await(t, "status 500", get("/api"))
	await(t, "BackendNotFound", chancery("get", "findings", "-o", "json"))

	k.Apply(t, "{apiVersion: v1, kind: Service, metadata: {name: api, namespace: shop}, spec: {selector: {app: api}, ports: [{port: 80}]}}")
	await(t, "status 503", get("/api")) // it has no endpoints

	// An edit that misspells the Service waits.
	k.Apply(t, strings.Replace(objects, "name: api,", "name: apy,", 1))
	await(t, "Service shop/apy does not exist, so the previous version is served", chancery("get", "objects", "-o", "json"))
	if got := get("/api")(); !strings.HasPrefix(got, "status 503") {
		t.Errorf("after an edit that names a missing Service: %s", got)
	}
	k.Apply(t, objects)

	k.Apply(t, namespace("no"))
	await(t, "status 404", get("/"))
	await(t, "NotAllowedByListeners", chancery("get", "findings", "-o", "json"))
}
