package chart_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// gateway is an install of the chart on one cluster.
type gateway struct {
	testing.TB
	*testbed.Cluster
	helm, dir string // dir has charts/chancery
	changes   int    // see change
}

func newGateway(t *testing.T, cluster *testbed.Cluster) *gateway {
	root := testbed.ModuleRoot(t)
	out, err := exec.Command(filepath.Join(root, "tools", "helm.sh")).Output()
	if err != nil {
		t.Fatalf("no helm: %v; run make helm", err)
	}
	s := &gateway{TB: t, Cluster: cluster, helm: strings.TrimSpace(string(out)), dir: t.TempDir()}
	chart := filepath.Join(s.dir, "charts", "chancery")
	s.run("mkdir", "-p", filepath.Dir(chart))
	s.run("cp", "-rL", filepath.Join(root, "charts", "chancery"), chart)
	cluster.Apply(t, `apiVersion: v1
kind: Namespace
metadata: {name: chancery, labels: {pod-security.kubernetes.io/enforce: restricted}}
`)
	t.Cleanup(func() {
		for _, p := range cluster.Pods(t, "chancery", "") {
			logs, _ := filepath.Glob(filepath.Join(cluster.Dir, "pods", p.UID, "*.log"))
			for _, l := range logs {
				if b, err := os.ReadFile(l); t.Failed() && err == nil {
					t.Logf("%s %s %s:\n%s", cluster.Context, p.Name, filepath.Base(l), b[max(0, len(b)-3000):])
				}
			}
		}
		if t.Failed() { // the next test needs the cluster
			s.run("bash", "-c", "helm uninstall chancery --namespace chancery --no-hooks --ignore-not-found")
			s.kubectl("delete", "deployments,statefulsets,pods,secrets,leases,pvc", "--all", "--force")
			s.empty()
		}
	})
	return s
}

// run runs a program for whom the cluster is the current one.
func (s *gateway) run(program string, args ...string) string {
	s.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir = s.dir
	cmd.Env = append(os.Environ(), "KUBECONFIG="+s.Kubeconfig, "HOME="+s.dir, "PATH="+filepath.Dir(s.helm)+":"+os.Getenv("PATH"))
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		s.Fatalf("%s %q: %v\n%s%s", filepath.Base(program), args, err, &out, &errs)
	}
	return out.String()
}

// kubectl runs kubectl in the namespace of the release.
func (s *gateway) kubectl(args ...string) string {
	s.Helper()
	return s.run(testbed.Kubectl(s), append([]string{"--namespace", "chancery"}, args...)...)
}

// uninstall does what the documentation says.
func (s *gateway) uninstall() {
	s.Helper()
	s.open("docs/platform/helm.md", nil).follow("Uninstall")
	s.empty()
}

// empty deletes the test's objects that configure a gateway, and waits until nothing of the chart is left
// but definitions.
func (s *gateway) empty() {
	s.Helper()
	// One request for each kind and namespace: kubectl would send one for each object.
	const collections = `{range .items[*]}/apis/{.apiVersion}/namespaces/{.metadata.namespace}/{.kind}s{"\n"}{end}`
	var found string
	if s.kubectl("get", "crd", "mappings.getambassador.io", "--ignore-not-found", "-o", "name") != "" { // a test may fail before it installs
		found = s.kubectl("get", "mappings,hosts,listeners,fleets", "--all-namespaces", "-o", "jsonpath="+collections)
	}
	for _, path := range slices.Compact(strings.Fields(strings.ToLower(found))) {
		s.kubectl("delete", "--raw", path)
	}
	for _, p := range s.Pods(s, "chancery", "app.kubernetes.io/component in (edge,internal-edge)") { // they would drain for half a minute
		s.kubectl("delete", "pod", p.Name, "--force", "--ignore-not-found")
	}
	until(s, "nothing is left", func() error {
		left := s.kubectl("get", "all,pvc,secrets,configmaps,leases,roles,rolebindings,networkpolicies,poddisruptionbudgets", "-o", "name") +
			s.kubectl("get", "clusterroles,clusterrolebindings,ingressclasses,validatingwebhookconfigurations,validatingadmissionpolicies,validatingadmissionpolicybindings", "--selector", "app.kubernetes.io/instance=chancery", "-o", "name")
		if left != "configmap/kube-root-ca.crt\n" {
			return errors.New(left)
		}
		return nil
	})
}

// objects is how many Mappings the joining cluster has.
const objects = 1000

// TestJoin installs a hub, and joins another cluster with the line that "chancery token create" prints. A developer
// of that cluster then follows docs/developers/not-served.md.
func TestJoin(t *testing.T) {
	if os.Getenv("CHANCERY_SOAK") != "" && !t.Run("fleet", joinFleet) {
		return // the clusters are not empty
	}
	lab := testbed.OpenLab(t)
	home, west := newGateway(t, lab.Cluster(1)), newGateway(t, lab.Cluster(2))
	west.ApplyFiles(t, filepath.Join(testbed.ModuleRoot(t), "charts", "chancery-crds", "definitions"))
	var mappings strings.Builder
	for i := range objects {
		fmt.Fprintf(&mappings, "---\napiVersion: getambassador.io/v3alpha1\nkind: Mapping\nmetadata: {name: m%d, namespace: default}\nspec: {hostname: west.example.com, prefix: /%d/, service: web}\n", i, i)
	}
	west.Apply(t, web, mappings.String(), `apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: west, namespace: default}
spec: {hostname: west.example.com, requestPolicy: {insecure: {action: Route}}}
`)

	home.run(home.helm, "install", "chancery", "charts/chancery", "--namespace", "chancery", "--set", "hub.service.type=LoadBalancer")
	address := home.LoadBalancerIP(t, "chancery", "chancery-hub")
	home.run(home.helm, "upgrade", "chancery", "charts/chancery", "--namespace", "chancery", "--set", "hub.service.type=LoadBalancer", "--set", "hub.url=https://"+address+":7443")
	home.run(testbed.Kubectl(t), "rollout", "status", "statefulset", "chancery-hub", "--namespace", "chancery", "--timeout", Patience.String())
	client := filepath.Join(home.dir, "client.yaml")
	until(t, "there is an operator", func() error {
		out, err := exec.Command(testbed.Kubectl(t), "--kubeconfig", home.Kubeconfig, "get", "secret", "chancery-operator", "--namespace", "chancery", "-o", `go-template={{index .data "client.yaml" | base64decode}}`).Output()
		if err != nil {
			return err
		}
		return os.WriteFile(client, out, 0o600)
	})
	chancery := func(args ...string) (string, error) {
		out, err := exec.Command(testbed.Chancery(t), append(args, "--client", client, "--server", "https://"+address+":7443")...).CombinedOutput()
		if err != nil {
			err = fmt.Errorf("chancery %q: %w: %s", args, err, out)
		}
		return string(out), err
	}
	var printed string
	until(t, "there is a token", func() (err error) {
		printed, err = chancery("token", "create", "--cluster", "west")
		return err
	})
	line := regexp.MustCompile(`(?s)\nhelm install .*?[^\\]\n`).FindString(printed)
	token := regexp.MustCompile(`chy_\S+`).FindString(printed)

	// There is no way between the clusters but through the proxy.
	lab.Cut(t, 1, 2)
	begin := time.Now()
	west.run("bash", "-c", strings.TrimSuffix(line, "\n")+" --set httpsProxy="+startProxy(t))
	until(t, "it has joined, and all of its objects are recorded", func() error {
		out, err := chancery("clusters", "show", "west")
		if err == nil && !strings.Contains(out, "shadow mode, nothing is served") {
			err = errors.New(out)
		}
		return err
	})
	t.Logf("from joining to shadow mode with %d Mappings: %s", objects, time.Since(begin).Round(100*time.Millisecond))

	get := func() error {
		r, err := http.NewRequest(http.MethodGet, "http://"+west.LoadBalancerIP(t, "chancery", "chancery-edge")+"/7/", nil)
		if err != nil {
			return err
		}
		r.Host = "west.example.com"
		resp, err := west.Client().Do(r)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("status %d", resp.StatusCode)
		}
		return nil
	}
	if err := get(); err == nil {
		t.Error("a cluster in shadow mode is served")
	}
	if out, err := chancery("clusters", "activate", "west", "--reason", "test"); err != nil || !strings.Contains(out, "west:Mapping.getambassador.io/default/m7") {
		t.Fatalf("activate: %s, %v", out, err)
	}
	until(t, "it is served", get)
	west.WaitPods(t, "chancery", "app.kubernetes.io/component=edge", 2) // before, they had nothing to serve
	west.checkWebhook(chancery)

	join := func(s *gateway, more ...string) (string, error) {
		cmd := exec.Command(testbed.Chancery(t), append([]string{"join", "https://" + address + ":7443", "--timeout", "2m"}, more...)...)
		cmd.Env = append(os.Environ(), "KUBECONFIG="+s.Kubeconfig)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	// To join again renews the certificates, once the hub is there, and doubles nothing.
	home.SignalPod(t, home.Pods(t, "chancery", "app.kubernetes.io/component=hub")[0], "hub", syscall.SIGKILL)
	if out, err := join(west, "--cluster", "west"); err != nil || !strings.Contains(out, "retrying for") || !strings.Contains(out, "west is a member") {
		t.Errorf("join again: %s, %v", out, err)
	}
	if out, err := chancery("clusters", "ls", "--no-headers"); err != nil || strings.Count(out, "\n") != 2 {
		t.Errorf("the clusters are\n%s, %v", out, err)
	}
	if out, err := join(home, "--cluster", "west", "--token", token, "--namespace", "other"); err == nil || !strings.Contains(out, "the token was used at") {
		t.Errorf("a used token: %s, %v", out, err)
	}
	var other string
	until(t, "the hub decides again", func() (err error) {
		other, err = chancery("token", "create", "--cluster", "copy", "-o", "name")
		return err
	})
	if out, err := join(west, "--cluster", "copy", "--token", strings.TrimSpace(other), "--namespace", "other"); err == nil || !strings.Contains(out, "it is a copy of west") {
		t.Errorf("a copy: %s, %v", out, err)
	}
	west.checkDeveloper(home)
	west.uninstall()
	home.uninstall()
}

// startProxy starts an HTTP proxy outside of the clusters and returns its URL.
func startProxy(t *testing.T) string {
	l, err := net.Listen("tcp", net.JoinHostPort(testbed.OutsideAddress, "0"))
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{ReadHeaderTimeout: Patience, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		to, err := net.Dial("tcp", r.Host)
		if err != nil || r.Method != http.MethodConnect {
			http.Error(w, fmt.Sprint(r.Method, err), http.StatusBadGateway)
			return
		}
		w.WriteHeader(http.StatusOK)
		from, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		go func() { _, _ = io.Copy(to, buffered); _ = to.Close() }() // either end may be gone
		_, _ = io.Copy(from, to)
		_ = from.Close()
	})}
	go func() { _ = srv.Serve(l) }() // until it is closed
	t.Cleanup(func() { _ = srv.Close() })
	return "http://" + l.Addr().String()
}
