package testbed

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// NATSVersion is the version that `make nats` builds and that tests expect; go.mod pins the same.
const NATSVersion = "2.15.2"

// NATSVariable is the environment variable that names another nats-server than the one in .cache.
const NATSVariable = "CHANCERY_NATS"

// natsPatience bounds what a node should do soon, on a slow machine.
const natsPatience = time.Minute

// NATSServer returns the absolute path of the nats-server program: what CHANCERY_NATS names, else what
// `make nats` built. Without either the test fails.
func NATSServer(tb testing.TB) string {
	tb.Helper()
	path := os.Getenv(NATSVariable)
	if path == "" {
		path = filepath.Join(ModuleRoot(tb), ".cache", "nats", NATSVersion, "nats-server")
	}
	path, err := filepath.Abs(path)
	if err != nil {
		tb.Fatalf("find nats-server: %v", err)
	}
	info, err := os.Stat(path)
	if err != nil || info.IsDir() || info.Mode()&0o111 == 0 {
		tb.Fatalf("no nats-server at %s: run make nats, or let %s name a nats-server %s", path, NATSVariable, NATSVersion)
	}
	return path
}

// NATSOptions say which servers a test wants.
type NATSOptions struct {
	// Nodes is how many servers there are, 1 to 5; 0 means 1. More than one are a cluster.
	Nodes int
	// Bind is the address that each listens on; empty means 127.0.0.1.
	Bind string
	// Config is added to the configuration of each node, such as its tls, accounts and authorization blocks. It
	// may be nil.
	Config func(node int) string
	// Cluster is added to the cluster block of each node, such as its tls and authorization. It may be nil.
	Cluster func(node int) string
	// Whole, when set, returns the whole configuration of a node in place of the test bed's own, and the variables
	// of its environment. It must listen as the node says. What the configuration includes it
	// may write into the node's directory, in which the server runs.
	Whole func(NATSNode) (config string, env []string)
	// TLS is set when Config or Whole has clients come with TLS: the URLs then say so.
	TLS bool
}

// NATSNode says where a node listens and keeps its files.
type NATSNode struct {
	Index  int    // 0 for the first
	Name   string // the server's name: "n1" for the first
	Bind   string
	Client int // port for clients
	Route  int // port for the other nodes; not used by a single node
	HTTP   int // port for monitoring, in the clear
	Dir    string
	Routes []string // host:port of every node
}

// NATSCluster is a cluster of real nats-servers, or a single one.
// It ends with the test, and what the servers said is shown when the test failed. Its methods
// are for one goroutine at a time.
type NATSCluster struct {
	o     NATSOptions
	dir   string
	nodes []*natsNode
	http  *http.Client
}

type natsNode struct {
	NATSNode
	env     []string
	process *exec.Cmd // nil when it does not run
	ended   chan struct{}
	frozen  bool
}

// NATS starts servers and returns when all of them are ready.
func NATS(tb testing.TB, o NATSOptions) *NATSCluster {
	tb.Helper()
	o.Nodes = max(o.Nodes, 1)
	if o.Nodes > 5 {
		tb.Fatalf("%d nats-servers are more than 5", o.Nodes)
	}
	if o.Bind == "" {
		o.Bind = "127.0.0.1"
	}
	NATSServer(tb)
	c := &NATSCluster{o: o, dir: tb.TempDir(), http: &http.Client{Timeout: 2 * time.Second}}
	tb.Cleanup(func() {
		for _, n := range c.nodes {
			n.end(syscall.SIGKILL)
			if tb.Failed() {
				tb.Logf("nats-server %s said:\n%s", n.Name, tail(c.log(n), 32<<10))
			}
		}
		c.http.CloseIdleConnections()
	})
	c.place(tb)
	for _, n := range c.nodes {
		if err := c.run(tb, n); err != nil {
			tb.Fatalf("start nats-server: %v", err)
		}
	}
	c.Ready(tb)
	return c
}

// ExampleNATS starts three servers in a lab with the configuration of examples/nats. dir has their
// certificates and users, in the folders nats-1 to nats-3.
func ExampleNATS(tb testing.TB, dir string) *NATSCluster {
	tb.Helper()
	return NATS(tb, NATSOptions{Nodes: 3, Bind: OutsideAddress, TLS: true, Whole: func(n NATSNode) (string, []string) {
		if err := os.CopyFS(n.Dir, os.DirFS(filepath.Join(dir, fmt.Sprintf("nats-%d", n.Index+1)))); err != nil {
			tb.Fatal(err)
		}
		return n.Example(tb)
	}})
}

// Example returns the configuration of examples/nats, and the node's variables for it.
func (n NATSNode) Example(tb testing.TB) (config string, env []string) {
	tb.Helper()
	b, err := os.ReadFile(filepath.Join(ModuleRoot(tb), "examples", "nats", "nats.conf"))
	if err != nil {
		tb.Fatal(err)
	}
	at := func(port int) string { return net.JoinHostPort(n.Bind, strconv.Itoa(port)) }
	return string(b), []string{
		"NATS_NAME=" + n.Name, "NATS_LISTEN=" + at(n.Client), "NATS_PEERS=" + at(n.Route), "NATS_MONITOR=" + at(n.HTTP),
		"NATS_ROUTES=['nats://" + strings.Join(n.Routes, "', 'nats://") + "']",
	}
}

// place gives each node its ports.
func (c *NATSCluster) place(tb testing.TB) {
	tb.Helper()
	var routes []string
	for i := range c.o.Nodes {
		name := "n" + strconv.Itoa(i+1)
		n := &natsNode{NATSNode: NATSNode{
			Index: i, Name: name, Bind: c.o.Bind, Dir: filepath.Join(c.dir, name),
			Client: FreePort(tb, c.o.Bind), Route: FreePort(tb, c.o.Bind), HTTP: FreePort(tb, c.o.Bind),
		}}
		c.nodes = append(c.nodes, n)
		routes = append(routes, net.JoinHostPort(n.Bind, strconv.Itoa(n.Route)))
	}
	for _, n := range c.nodes {
		n.Routes = routes
		if err := os.MkdirAll(n.Dir, 0o700); err != nil {
			tb.Fatalf("configure nats-server: %v", err)
		}
		var text string
		if c.o.Whole != nil {
			text, n.env = c.o.Whole(n.NATSNode)
		} else {
			text = c.text(n.NATSNode)
		}
		if err := os.WriteFile(c.config(n), []byte(text), 0o600); err != nil {
			tb.Fatalf("configure nats-server: %v", err)
		}
	}
}

// text returns the test bed's configuration of a node.
func (c *NATSCluster) text(n NATSNode) string {
	var b strings.Builder
	fmt.Fprintf(&b, "server_name: %s\nlisten: %q\nhttp: %q\n", n.Name,
		net.JoinHostPort(n.Bind, strconv.Itoa(n.Client)), net.JoinHostPort(n.Bind, strconv.Itoa(n.HTTP)))
	if c.o.Nodes > 1 {
		fmt.Fprintf(&b, "cluster {\n  name: test\n  listen: %q\n  routes: [\n", net.JoinHostPort(n.Bind, strconv.Itoa(n.Route)))
		for _, r := range n.Routes {
			fmt.Fprintf(&b, "    \"nats://%s\"\n", r)
		}
		b.WriteString("  ]\n")
		if c.o.Cluster != nil {
			b.WriteString(c.o.Cluster(n.Index) + "\n")
		}
		b.WriteString("}\n")
	}
	if c.o.Config != nil {
		b.WriteString(c.o.Config(n.Index) + "\n")
	}
	return b.String()
}

func (c *NATSCluster) config(n *natsNode) string { return filepath.Join(n.Dir, "nats.conf") }
func (c *NATSCluster) log(n *natsNode) string    { return filepath.Join(n.Dir, "nats.log") }

// run starts a node's process.
func (c *NATSCluster) run(tb testing.TB, n *natsNode) error {
	tb.Helper()
	log, err := os.OpenFile(c.log(n), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(NATSServer(tb), "-c", c.config(n))
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Dir, cmd.Env = n.Dir, append(os.Environ(), n.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	n.process, n.frozen, n.ended = cmd, false, make(chan struct{})
	go func(ended chan struct{}) {
		_ = cmd.Wait() // how it ended is in its log
		close(ended)
	}(n.ended)
	return nil
}

// end ends a node's process, if it runs, and waits until it has.
func (n *natsNode) end(s syscall.Signal) {
	if n.process == nil {
		return
	}
	_ = n.process.Process.Signal(s) // it may have ended by itself
	select {
	case <-n.ended:
	case <-time.After(natsPatience):
		_ = n.process.Process.Kill() // it may have ended by itself
		<-n.ended
	}
	n.process = nil
}

// ready waits until every node that runs can be used.
func (c *NATSCluster) ready(patience time.Duration) error {
	deadline := time.Now().Add(patience)
	var last error
	for time.Now().Before(deadline) {
		last = nil
		for _, n := range c.nodes {
			if n.process == nil || n.frozen {
				continue
			}
			if last = c.healthy(n); last != nil {
				break
			}
		}
		if last == nil {
			return nil
		}
		time.Sleep(20 * time.Millisecond)
	}
	return fmt.Errorf("not ready after %s: %w", patience, last)
}

// healthy says why a node cannot be used yet.
func (c *NATSCluster) healthy(n *natsNode) error {
	select {
	case <-n.ended:
		return fmt.Errorf("%s ended: %s", n.Name, tail(c.log(n), 2<<10))
	default:
	}
	var health struct{ Status, Error string }
	if err := c.get(n, "/healthz", &health); err != nil {
		return fmt.Errorf("%s: %w", n.Name, err)
	}
	if health.Status != "ok" {
		return fmt.Errorf("%s: %s %s", n.Name, health.Status, health.Error)
	}
	return nil
}

// get reads what a node's monitoring says.
func (c *NATSCluster) get(n *natsNode, path string, into any) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.monitor(n)+path, nil)
	if err != nil {
		return err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, 4<<20))
	if err != nil {
		return err
	}
	return json.Unmarshal(b, into)
}

func (c *NATSCluster) monitor(n *natsNode) string {
	return "http://" + net.JoinHostPort(n.Bind, strconv.Itoa(n.HTTP))
}

// URLs returns the URL of each node for clients, in order.
func (c *NATSCluster) URLs() []string {
	scheme := "nats"
	if c.o.TLS {
		scheme = "tls"
	}
	var out []string
	for _, n := range c.nodes {
		out = append(out, scheme+"://"+net.JoinHostPort(n.Bind, strconv.Itoa(n.Client)))
	}
	return out
}

// URL returns the URLs with commas between them.
func (c *NATSCluster) URL() string { return strings.Join(c.URLs(), ",") }

// Routes returns the host:port of each node for other nodes, in order.
func (c *NATSCluster) Routes() []string { return slices.Clone(c.nodes[0].Routes) }

// Said reports whether a node's log holds a text.
func (c *NATSCluster) Said(tb testing.TB, i int, text string) bool {
	tb.Helper()
	b, err := os.ReadFile(c.log(c.nodes[i]))
	if err != nil {
		tb.Fatalf("read what nats-server %s said: %v", c.nodes[i].Name, err)
	}
	return bytes.Contains(b, []byte(text))
}

// Kill ends a node at once (SIGKILL).
func (c *NATSCluster) Kill(i int) { c.nodes[i].end(syscall.SIGKILL) }

// Stop ends a node as an operator does (SIGTERM).
func (c *NATSCluster) Stop(i int) { c.nodes[i].end(syscall.SIGTERM) }

// Freeze stops a node where it is (SIGSTOP): its connections stay open and nothing answers. It returns when all of its
// threads stand still.
func (c *NATSCluster) Freeze(tb testing.TB, i int) {
	tb.Helper()
	if err := Freeze(outlive(tb), c.nodes[i].process.Process.Pid); err != nil {
		tb.Fatalf("freeze nats-server %s: %v", c.nodes[i].Name, err)
	}
	c.nodes[i].frozen = true
}

// Unfreeze lets a frozen node go on.
func (c *NATSCluster) Unfreeze(tb testing.TB, i int) {
	tb.Helper()
	if err := c.nodes[i].process.Process.Signal(syscall.SIGCONT); err != nil {
		tb.Fatalf("unfreeze nats-server %s: %v", c.nodes[i].Name, err)
	}
	c.nodes[i].frozen = false
}

// Start runs nodes that were ended again, on the same addresses. It does not wait: see Ready.
func (c *NATSCluster) Start(tb testing.TB, nodes ...int) {
	tb.Helper()
	for _, i := range nodes {
		if c.nodes[i].process != nil {
			tb.Fatalf("start nats-server %s: it runs", c.nodes[i].Name)
		}
		if err := c.run(tb, c.nodes[i]); err != nil {
			tb.Fatalf("start nats-server %s: %v", c.nodes[i].Name, err)
		}
	}
}

// Ready waits until every node that runs and is not frozen is healthy.
func (c *NATSCluster) Ready(tb testing.TB) {
	tb.Helper()
	if err := c.ready(2 * natsPatience); err != nil {
		tb.Fatalf("nats-server: %v", err)
	}
}

// tail returns the end of a server's log, without what it says about being asked for its health.
func tail(path string, most int) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	b = slices.Concat(slices.DeleteFunc(bytes.SplitAfter(b, []byte("\n")), func(line []byte) bool {
		return bytes.Contains(line, []byte("Healthcheck failed"))
	})...)
	if len(b) > most {
		b = b[len(b)-most:]
		if _, rest, ok := bytes.Cut(b, []byte("\n")); ok {
			b = rest
		}
	}
	return string(b)
}
