package e2e_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/xds/process"
)

// inOwnNetwork reports whether the test has a network of its own, with only a loopback interface. If not,
// it runs the test in one.
func inOwnNetwork(t *testing.T) bool {
	t.Helper()
	if os.Getenv(namespaceVariable) == "" {
		inNamespace(t, syscall.CLONE_NEWNET)
		return false
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	must(t, err)
	lo, err := unix.NewIfreq("lo")
	must(t, err)
	lo.SetUint16(unix.IFF_UP)
	must(t, errors.Join(unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo), unix.Close(fd)))
	return true
}

// startEnvoy runs an Envoy from chancery bootstrap. Its admin socket is at NAME.sock.
func (s parts) startEnvoy(name string, flags ...string) (stop func()) {
	t := s.TB
	t.Helper()
	if _, talk, code := s.Run(append([]string{"bootstrap", "--pki", s.at("envoy-all"), "--admin", "unix:" + s.at(name+".sock"), "--file", s.at(name + ".json")}, flags...)...); code != 0 {
		t.Fatal(talk)
	}
	cmd := exec.Command(s.Envoy, "-c", s.at(name+".json"), "--disable-hot-restart", "--concurrency", "1", "--log-level", "error")
	cmd.Stderr = t.Output()
	must(t, cmd.Start())
	stop = func() {
		_ = cmd.Process.Kill() // it may be gone
		_ = cmd.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// TestEnvoysElsewhere runs an install on IPv6, with Envoys that serve both families and have no edge
// beside them.
func TestEnvoysElsewhere(t *testing.T) {
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	s := newParts(t, "east")
	for role, name := range map[string]string{"nats": "main", "hub": "hub", "edge": "east", "envoy": "all", "operator": "ops"} {
		s.issue(role, name, "--server", "https://[::1]:7443")
	}
	nats, cluster := "--nats=tls://[::1]:4222", "--cluster=east=dir:"+s.ClusterPath("east", "")
	s.start("nats", "main", "--listen", ":4222")
	s.start("hub", "hub", nats, "--soak=200ms", "--bind=::", "--allow-upstream=::1/128", "--collector", s.issue("collector", "east"))
	s.start("collector", "east", nats, cluster)
	s.start("edge", "east", nats, "--hub=https://[::1]:7443", "--instance=near", "--gossip=::1", "--xds=")
	// This one gets everything from the first.
	s.start("edge", "east", "--nats=tls://[::1]:1", "--hub=https://[::1]:1", "--instance=far", "--gossip=[::1]:8946", "--gossip-seed=::1",
		"--data", s.at("far"), cluster, "--xds=:18000", "--probes=:8081")

	backend := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Get("X-Client")) }))
	l, err := net.Listen("tcp", "[::1]:9000")
	must(t, errors.Join(err, backend.Listener.Close()))
	backend.Listener = l
	backend.Start()
	t.Cleanup(backend.Close)
	const host, tell = "web.example.com", `add_request_headers: {x-client: {value: "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"}}`
	s.Write("east", "all.yaml", Documents(Listeners(), Host("web", host, ""), Mapping("address", host, "/address/", `"[::1]:9000"`, tell),
		Mapping("service", host, "/service/", "web:9000", tell), Mapping("pods", host, "/pods/", "web:9000", "resolver: endpoint", tell), `
{apiVersion: getambassador.io/v3alpha1, kind: KubernetesEndpointResolver, metadata: {name: endpoint, namespace: default}, spec: {}}
---
{apiVersion: v1, kind: Service, metadata: {name: web, namespace: default}, spec: {clusterIP: "::1", ports: [{name: http, port: 9000}]}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: web, namespace: default, labels: {kubernetes.io/service-name: web}}
addressType: IPv6
ports: [{name: http, port: 9000}]
endpoints: [{addresses: ["::1"]}]
`))
	at := func(ip string) load.Target {
		return load.Target{Address: func(bool) string { return net.JoinHostPort(ip, "8080") }}
	}
	route := Route{Name: "web", Host: host, Path: "/address/"}
	stop := s.startEnvoy("first", "--edge=[::1]:18000", "--sds", s.at("sds"))
	for _, client := range []string{"::1", "127.0.0.1"} {
		for _, path := range []string{"/address/", "/service/", "/pods/"} {
			s.Eventually(path+" is served to "+client, func() error { return load.Get(at(client), Route{Host: host, Path: path, Expect: []string{client}}).Err })
		}
	}
	resp, err := http.Get("http://[::1]:8081/readyz")
	must(t, err)
	if resp.Body.Close(); resp.StatusCode != http.StatusOK {
		t.Errorf("the edge's probe: %s", resp.Status)
	}

	stopSecond := s.startEnvoy("second", "--edge=127.0.0.1:18000")
	s.Eventually("two Envoys with one certificate are proved", func() error {
		out, talk, _ := s.Run("status", "-o", "json", "--client", s.at("operator-ops/client.yaml"))
		if !holdsAll(out, []string{"\n  \"envoys\": 2,", "\n  \"served\": 2,"}) {
			return errors.New(out + talk)
		}
		return nil
	})
	stopSecond()

	requests := load.Start(t, at("::1"), 20, 1, route)
	requests.More(2)
	if _, talk, code := s.Run("edge", "drain", s.at("first.sock"), "--drain-max", Patience.String()); code != 0 {
		t.Error(talk)
	}
	if requests.Stop(); requests.Drains() == 0 {
		t.Error("the client was not asked to reconnect")
	}
	stop()

	s.startEnvoy("small", "--edge=[::1]:18000", "--envoy-memory=1Mi", "--max-connections=4")
	s.Eventually("an Envoy without memory sheds requests", func() error {
		if o := load.Get(at("::1"), route); !strings.Contains(o.Answer(), "overloaded") {
			return errors.New(o.Answer())
		}
		return nil
	})
	admin := process.NewAdmin(s.at("small.sock"))
	defer admin.Close()
	var idle []io.Closer
	s.Eventually("it refuses connections, and its admin interface answers", func() error {
		conn, err := net.Dial("tcp", "[::1]:8080")
		must(t, err)
		idle = append(idle, conn)
		admin.Close() // so that it needs a new connection
		stats, err := admin.Stats(t.Context(), "downstream_global_cx_overflow")
		for _, n := range stats {
			if n > 0 {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("%v", stats))
	})
	for _, conn := range idle {
		conn.Close()
	}
}
