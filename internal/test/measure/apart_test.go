package measure_test

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// apart is an install whose parts are processes of their own: three servers of
// NATS, a hub that validates, and, once they are started, the collector of a cluster
// and an edge with its Envoy.
type apart struct {
	c         *cluster
	dir       string
	nats      *testbed.NATSCluster
	api       string // of the hub, a URL
	hub       *program
	collector *program
	edge      *program
}

// startApart starts NATS, with the configuration of examples/nats, and the hub.
func startApart(tb testing.TB, c *cluster) *apart {
	tb.Helper()
	a := &apart{c: c, dir: shortDir(tb)}
	a.chancery(tb, "pki", "init", "--data", a.dir)
	example, err := os.ReadFile(filepath.Join(testbed.ModuleRoot(tb), "examples", "nats", "nats.conf"))
	if err != nil {
		tb.Fatal(err)
	}
	users := a.chancery(tb, "pki", "nats-users", "--data", a.dir, "hub/hub", "collector/east", "edge/edge")
	a.nats = testbed.NATS(tb, testbed.NATSOptions{Nodes: 3, TLS: true, Whole: func(n testbed.NATSNode) (string, []string) {
		keys := filepath.Join(n.Dir, "tls")
		if _, err := os.Stat(keys); err != nil {
			a.chancery(tb, "pki", "issue", "--data", a.dir, "--role", "nats", "--name", "main", "--san", n.Bind, "--out", keys)
		}
		put(tb, filepath.Join(n.Dir, "users.conf"), []byte(users))
		at := func(port int) string { return net.JoinHostPort(n.Bind, strconv.Itoa(port)) }
		return string(example), []string{
			"NATS_NAME=" + n.Name, "NATS_LISTEN=" + at(n.Client), "NATS_PEERS=" + at(n.Route), "NATS_MONITOR=" + at(n.HTTP),
			"NATS_ROUTES=['nats://" + strings.Join(n.Routes, "', 'nats://") + "']",
		}
	}})
	a.issue(tb, "hub", "hub")
	a.issue(tb, "edge", "edge")
	var issued struct{ Collector string }
	if err := json.Unmarshal([]byte(a.issue(tb, "collector", "east")), &issued); err != nil {
		tb.Fatal(err)
	}
	listen := fmt.Sprintf("127.0.0.1:%d", freePort(tb))
	a.api = "https://" + listen
	a.hub = startProgram(tb, "hub", append(a.part("hub", "hub"), "--collector", issued.Collector,
		"--api", listen, "--bind", "127.0.0.1", "--allow-upstream", "127.0.0.0/8", "--envoy", testbed.Envoy(tb))...)
	return a
}

// start starts the collector and, before it, the edge.
func (a *apart) start(tb testing.TB) {
	tb.Helper()
	source := a.c.flags()
	a.edge = startProgram(tb, "edge", append(append(a.part("edge", "edge"), source...), "--hub", a.api, "--xds", "",
		"--envoy", testbed.Envoy(tb), "--stop-envoy", "--concurrency", "1")...)
	a.collector = startProgram(tb, "collector", append(append(a.part("collector", "east"), source...), "--lease", "default/chancery-collector")...)
}

func (a *apart) stop(tb testing.TB) {
	tb.Helper()
	for _, p := range []*program{a.collector, a.edge, a.hub} {
		p.stop(tb)
	}
	for i := range 3 {
		a.nats.Stop(i)
	}
}

// part returns what all parts are started with.
func (a *apart) part(role, name string) []string {
	return []string{
		role, "--data", filepath.Join(a.dir, "data", role), "--credentials", filepath.Join(a.dir, role+"-"+name),
		"--nats", a.nats.URL(), "--probes", "", "--verbose",
	}
}

// issue makes credentials and returns what it says of them, as JSON.
func (a *apart) issue(tb testing.TB, role, name string) string {
	tb.Helper()
	return a.chancery(tb, "pki", "issue", "--data", a.dir, "--role", role, "--name", name, "--san", "127.0.0.1", "--out", filepath.Join(a.dir, role+"-"+name), "-o", "json")
}

// chancery runs a command that must work, and returns what it printed.
func (a *apart) chancery(tb testing.TB, args ...string) string {
	tb.Helper()
	out, err := exec.CommandContext(tb.Context(), binary(tb), args...).Output()
	if err != nil {
		tb.Fatalf("chancery %s: %v", strings.Join(args, " "), err)
	}
	return string(out)
}
