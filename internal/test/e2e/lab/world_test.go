package lab_test

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// Patience bounds the wait for anything that should be soon.
const Patience = 3 * time.Minute

// replicas are the hub's; each listens on an address of its own, outside both clusters.
var replicas = []struct{ name, address string }{
	{"hub-1", "10.100.128.1"}, {"hub-2", "10.100.128.2"}, {"hub-3", "10.100.128.3"},
}

// world is everything that runs.
type world struct {
	testing.TB // of the test that runs
	dir        string
	program    string
	lab        *testbed.Lab
	nats       *testbed.NATSCluster
	trust      *load.Trust
	hubs       []*process
	east, west *member
}

// member is a cluster with its parts: a Kubernetes cluster, two collectors, an edge with its Envoy.
type member struct {
	*testbed.Cluster
	name string
	edge string // the address of the edge's pod
}

// newWorld makes everything and waits until it works.
func newWorld(t *testing.T) *world {
	w := &world{TB: t, dir: t.TempDir(), program: testbed.Chancery(t), lab: testbed.OpenLab(t), trust: load.NewTrust(t)}
	w.east, w.west = &member{Cluster: w.lab.Cluster(1), name: "east"}, &member{Cluster: w.lab.Cluster(2), name: "west"}
	t.Cleanup(func() {
		if t.Failed() {
			w.show(t)
		}
		for _, h := range w.hubs {
			h.end()
		}
	})
	begin := time.Now()
	since := func(what string) { t.Logf("%s after %s", what, time.Since(begin).Round(100*time.Millisecond)) }
	w.chancery("pki", "init", "--data", w.path("authority"))
	w.startNATS(t)
	since("NATS ran")
	w.startHubs(t)
	for _, m := range w.members() {
		w.join(m)
		since(m.name + " was applied")
	}
	for _, m := range w.members() {
		w.ready(m)
		since(m.name + " was served")
	}
	return w
}

func (w *world) members() []*member { return []*member{w.east, w.west} }

func (w *world) path(elements ...string) string {
	return filepath.Join(append([]string{w.dir}, elements...)...)
}

// chancery runs a command that must work, and returns what it printed.
func (w *world) chancery(args ...string) string {
	w.Helper()
	out, err := command(append([]string{w.program}, args...)...)
	if err != nil {
		w.Fatal(err)
	}
	return out
}

// issue makes credentials.
func (w *world) issue(role, name string, more ...string) string {
	w.Helper()
	dir := w.path(role + "-" + name)
	w.chancery(append([]string{"pki", "issue", "--data", w.path("authority"), "--role", role, "--name", name, "--out", dir}, more...)...)
	return dir
}

// startNATS starts three servers with the configuration of examples/nats.
func (w *world) startNATS(t *testing.T) {
	example, err := os.ReadFile(filepath.Join(testbed.ModuleRoot(t), "examples", "nats", "nats.conf"))
	must(t, err)
	users := w.chancery("pki", "nats-users", "--data", w.path("authority"),
		"hub/hub-1", "hub/hub-2", "hub/hub-3", "collector/east", "collector/west", "edge/east", "edge/west")
	w.nats = testbed.NATS(t, testbed.NATSOptions{Nodes: 3, Bind: testbed.OutsideAddress, TLS: true, Whole: func(n testbed.NATSNode) (string, []string) {
		dir := filepath.Join(n.Dir, "tls")
		if _, err := os.Stat(dir); err != nil {
			w.chancery("pki", "issue", "--data", w.path("authority"), "--role", "nats", "--name", "main", "--san", n.Bind, "--out", dir)
		}
		must(t, os.WriteFile(filepath.Join(n.Dir, "users.conf"), []byte(users), 0o600))
		at := func(port int) string { return net.JoinHostPort(n.Bind, strconv.Itoa(port)) }
		return string(example), []string{
			"NATS_NAME=" + n.Name, "NATS_LISTEN=" + at(n.Client), "NATS_PEERS=" + at(n.Route), "NATS_MONITOR=" + at(n.HTTP),
			"NATS_ROUTES=['nats://" + strings.Join(n.Routes, "', 'nats://") + "']",
		}
	}})
}

// startHubs starts three replicas.
func (w *world) startHubs(t *testing.T) {
	var collectors []string
	for _, m := range w.members() {
		dir := w.path("collector-" + m.name)
		var issued struct{ Collector string }
		must(t, json.Unmarshal([]byte(w.chancery("pki", "issue", "--data", w.path("authority"), "--role", "collector", "--name", m.name, "--out", dir, "-o", "json")), &issued))
		collectors = append(collectors, "--collector", issued.Collector)
	}
	for i, r := range replicas {
		args := []string{
			w.program, "hub", "--data", w.hubData(i), "--credentials", w.issue("hub", r.name, "--san", r.address),
			"--nats", strings.Join(w.nats.URLs(), ","), "--soak", "1s",
			"--api", r.address + ":7443", "--probes", r.address + ":8081", "--metrics", r.address + ":19001",
			"--envoy", os.Getenv("ENVOY"),
		}
		for j, other := range replicas {
			if j != i {
				args = append(args, "--peer", other.name+"=https://"+other.address+":7443")
			}
		}
		h := &process{name: r.name, args: append(args, collectors...), dir: w.dir}
		w.hubs = append(w.hubs, h)
		h.start(t)
	}
	w.issue("operator", "lab", "--server", "https://"+replicas[0].address+":7443")
}

func (w *world) hubData(i int) string { return w.path("data-" + replicas[i].name) }

// join installs the parts of a cluster with the manifests of examples/kubernetes.
func (w *world) join(m *member) {
	w.Helper()
	root := testbed.ModuleRoot(w)
	m.ApplyFiles(w, filepath.Join(root, "charts", "chancery-crds", "definitions"))
	if m == w.west { // a cluster that stores v2, as Emissary's do
		m.ApplyFiles(w, filepath.Join(root, "charts", "chancery-crds", "v2"))
	}
	w.issue("edge", m.name, "--san", "127.0.0.1")
	m.Apply(w, w.manifest(m, "rbac.yaml"))
	for _, part := range []string{"collector", "edge"} {
		m.Apply(w, secretOf(w, part+"-credentials", w.path(part+"-"+m.name)), w.manifest(m, part+".yaml"))
	}
	m.Apply(w, m.listeners(), app("steady", "steady", 2), app("v1", "v1", 1), app("v2", "v2", 1),
		m.host("steady", steadyHost(m), ""), m.mapping("steady", steadyHost(m), "/", "steady"))
}

// manifest returns a file of examples/kubernetes as this world needs it.
func (w *world) manifest(m *member, name string) string {
	w.Helper()
	b, err := os.ReadFile(filepath.Join(testbed.ModuleRoot(w), "examples", "kubernetes", name))
	must(w, err)
	text := string(b)
	hub := "--hub=https://" + replicas[0].address + ":7443"
	for _, r := range replicas[1:] {
		hub += "\n        - --hub=https://" + r.address + ":7443"
	}
	for _, r := range [][2]string{
		{"--cluster=east=in-cluster", "--cluster=" + m.name + "=in-cluster"},
		{"--nats=tls://nats.example.com:4222", "--nats=" + strings.Join(w.nats.URLs(), ",")},
		{"--hub=https://hub.example.com:7443", hub},
	} {
		text = strings.ReplaceAll(text, r[0], r[1])
	}
	return text
}

// ready waits until the parts of a cluster run and its steady application is served.
func (w *world) ready(m *member) {
	w.Helper()
	m.WaitPods(w, "default", "app=steady", 2)
	m.WaitPods(w, "chancery", "app=collector", 2)
	m.edge = m.WaitPods(w, "chancery", "app=edge", 1)[0].IP
	w.served(m, steady(m))
}

func steadyHost(m *member) string { return "steady." + m.name + ".example.com" }

// steady is a route of a cluster that nothing changes.
func steady(m *member) load.Route {
	return load.Route{Name: "steady " + m.name, Host: steadyHost(m), Path: "/", Expect: []string{"steady"}}
}

// address returns where a cluster's Envoy listens.
func (m *member) address(secure bool) string {
	if secure {
		return net.JoinHostPort(m.edge, "8443")
	}
	return net.JoinHostPort(m.edge, "8080")
}

// target is the Envoy of a cluster, asked from within the cluster: what cuts it off does not cut this.
func (w *world) target(m *member) load.Target {
	return load.Target{Address: m.address, Trust: w.trust, Dialer: m.Dialer()}
}

// load begins to ask for routes of a cluster.
func (w *world) load(m *member, perSecond int, routes ...load.Route) *load.Load {
	return load.Start(w, w.target(m), perSecond, 2, routes...)
}

// eventually waits until check says nothing.
func (w *world) eventually(what string, check func() error) time.Duration {
	w.Helper()
	begin := time.Now()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		err := check()
		if err == nil {
			return time.Since(begin)
		}
		if time.Since(begin) > Patience {
			w.Fatalf("not within %s: %s: %v", Patience, what, err)
		}
		<-tick.C
	}
}

// served waits until a route is answered as it expects, and returns how long that took.
func (w *world) served(m *member, r load.Route) time.Duration {
	w.Helper()
	return w.eventually(r.Name+" is served", func() error { return load.Get(w.target(m), r).Err })
}

// gone waits until a route is answered with 404.
func (w *world) gone(m *member, r load.Route) time.Duration {
	w.Helper()
	return w.eventually(r.Name+" is gone", func() error {
		if o := load.Get(w.target(m), r); o.Status != 404 {
			return fmt.Errorf("it is %s", o.Answer())
		}
		return nil
	})
}

// status asks a replica how the install is.
func (w *world) status(replica int) (httpapi.Status, error) {
	var out httpapi.Status
	text, err := command(w.program, "status", "-o", "json", "--timeout", "5s",
		"--client", w.path("operator-lab", "client.yaml"), "--server", "https://"+replicas[replica].address+":7443")
	if err == nil {
		err = json.Unmarshal([]byte(text), &out)
	}
	return out, err
}

// show prints the ends of all logs.
func (w *world) show(t *testing.T) {
	for _, h := range w.hubs {
		t.Logf("%s said:\n%s", h.name, h.tail(6000))
	}
	for _, m := range w.members() {
		for _, app := range []string{"collector", "edge"} {
			for _, p := range m.Pods(t, "chancery", "app="+app) {
				said := m.Logs(t, p, app)
				t.Logf("%s %s said:\n%s", m.name, p.Name, said[max(0, len(said)-6000):])
			}
		}
	}
}

// secretOf returns a Secret with the files of a folder.
func secretOf(tb testing.TB, name, dir string) string {
	tb.Helper()
	out, err := command(testbed.Kubectl(tb), "create", "secret", "generic", name, "--namespace", "chancery", "--from-file", dir, "--dry-run=client", "-o", "yaml")
	must(tb, err)
	return out
}
