//go:build soak

package skaffold_test

import (
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/e2e/tour"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

const (
	registry = "localhost:1338" // its default; the lab has a loopback of its own
	patience = 20 * time.Minute // includes the build of chancery
)

func TestMain(m *testing.M) {
	os.Exit(testbed.InLab(m, testbed.LabOptions{Clusters: 3}))
}

// TestSkaffold follows CONTRIBUTING.md. Skaffold builds the image and pushes it to a registry. The lab's pods
// have no container runtime, and run the program under test in its place.
func TestSkaffold(t *testing.T) {
	lab, root := testbed.OpenLab(t), testbed.ModuleRoot(t)
	tools := filepath.Join(root, ".cache", "skaffold")
	startRegistry(t, filepath.Join(tools, "registry"))
	shell := startShell(t, lab, tools)
	page, err := os.ReadFile(filepath.Join(root, "CONTRIBUTING.md"))
	must(t, err)
	follow := func(section string) {
		t.Helper()
		steps, err := tour.Steps(page, section)
		must(t, err)
		for _, step := range steps {
			if err := shell.Do(t.Context(), step); err != nil {
				t.Fatalf("CONTRIBUTING.md:%d: %s%v", step.Line, step.Commands, err)
			}
		}
	}
	run := func(commands string) {
		t.Helper()
		if err := shell.Do(t.Context(), tour.Step{Commands: commands}); err != nil {
			t.Fatalf("%s: %v", commands, err)
		}
	}
	const sources = "git status --porcelain --ignored charts"
	run("before=$(" + sources + ")")

	follow("One cluster")
	serves(t, lab.Cluster(1))
	follow("Three clusters")
	for i := 1; i <= 3; i++ {
		serves(t, lab.Cluster(i))
	}
	// With uncommitted changes the tag stays the same, so only the digest makes pods take a new build.
	run(`for c in hub east west; do
		image=$(kubectl --context kind-$c -n chancery get deployment chancery-collector -o 'jsonpath={..image}')
		echo "$c runs $image"
		[[ $image = ` + registry + `/chancery*@sha256:* ]] || false
	done`)
	follow("Cleaning up")
	run(`for c in hub east west; do [[ -z $(helm --kube-context kind-$c list -n chancery --short) ]] || false; done`)
	run(`diff <(echo "$before") <(echo "$(` + sources + `)")`)
}

// serves publishes a redirect in a cluster and waits until its gateway answers with it.
func serves(t *testing.T, c *testbed.Cluster) {
	t.Helper()
	c.Apply(t, `apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: moved, namespace: default}
spec: {hostname: "*", prefix: /, service: example.com, host_redirect: true, redirect_response_code: 307}
`)
	address := c.LoadBalancerIP(t, "chancery", "chancery-edge") + ":80"
	gateway := load.Target{Address: func(bool) string { return address }, Dialer: c.Dialer()}
	until(t, "the gateway of "+c.Context+" serves", func() error {
		if o := load.Get(gateway, load.Route{Host: "web.example.com", Path: "/"}); o.Status != http.StatusTemporaryRedirect {
			return fmt.Errorf("got %s", o.Answer())
		}
		return nil
	})
}

// startShell returns a shell at the root of the repository in which the lab's clusters have the names of kind's.
func startShell(t *testing.T, lab *testbed.Lab, tools string) *tour.Shell {
	t.Helper()
	root, home := testbed.ModuleRoot(t), t.TempDir()
	helm, err := exec.Command(filepath.Join(root, "tools", "helm.sh")).Output()
	must(t, err)
	caches, err := exec.Command("go", "env", "GOCACHE", "GOMODCACHE").Output()
	must(t, err)
	buildCache, moduleCache, _ := strings.Cut(strings.TrimSpace(string(caches)), "\n")
	path := []string{tools, filepath.Dir(strings.TrimSpace(string(helm))), filepath.Dir(testbed.Kubectl(t)), os.Getenv("PATH")}
	shell, err := tour.Start(root, t.TempDir(), append(os.Environ(),
		"HOME="+home, "KUBECONFIG="+filepath.Join(home, "kubeconfig"), "PATH="+strings.Join(path, ":"),
		"GOCACHE="+buildCache, "GOMODCACHE="+moduleCache,
		"SKAFFOLD_DEFAULT_REPO="+registry, "SKAFFOLD_UPDATE_CHECK=false", "KO_DEFAULTBASEIMAGE="+registry+"/base",
	))
	must(t, err)
	shell.Patience = patience
	t.Cleanup(func() {
		t.Log(shell.Output())
		must(t, shell.End())
	})
	must(t, shell.Do(t.Context(), tour.Step{Commands: `cp ` + lab.Kubeconfig + ` "$KUBECONFIG"
		kubectl config rename-context c1 kind-hub
		kubectl config rename-context c2 kind-east
		kubectl config rename-context c3 kind-west
		kubectl config use-context kind-hub
		skaffold config set --global kind-disable-load true
		skaffold config set --global collect-metrics false
	`}))
	return shell
}

// startRegistry runs a registry that has the empty image "base".
func startRegistry(t *testing.T, program string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program)
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v; run make skaffold", err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills it
	until(t, "the registry listens", func() error {
		conn, err := net.Dial("tcp", registry)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	const manifestType = "application/vnd.oci.image.manifest.v1+json"
	config := fmt.Sprintf(`{"os":"linux","architecture":%q,"rootfs":{"type":"layers","diff_ids":[]}}`, runtime.GOARCH)
	digest := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(config)))
	upload(t, http.MethodPost, "blobs/uploads/?digest="+digest, "application/octet-stream", config)
	upload(t, http.MethodPut, "manifests/latest", manifestType, fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"layers":[],
		"config":{"mediaType":"application/vnd.oci.image.config.v1+json","digest":%q,"size":%d}}`, manifestType, digest, len(config)))
}

func upload(t *testing.T, method, path, contentType, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+registry+"/v2/base/"+path, strings.NewReader(body))
	must(t, err)
	req.Header.Set("Content-Type", contentType)
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusCreated {
		t.Fatalf("%s %s: %s", method, path, resp.Status)
	}
}

func until(t *testing.T, what string, check func() error) {
	t.Helper()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(3 * time.Minute); ; <-tick.C {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: %v", what, err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
