package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"
)

// relay carries TCP connections to an address, until it is cut.
type relay struct {
	l  net.Listener
	to string

	mu    sync.Mutex
	cut   bool                  // guarded by mu
	conns map[net.Conn]struct{} // guarded by mu
}

// newRelay returns a relay that ends with the test.
func newRelay(t *testing.T, to string) *relay {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	r := &relay{l: l, to: to, conns: map[net.Conn]struct{}{}}
	var all sync.WaitGroup
	all.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() { r.carry(c) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close() // nothing is accepted any more
		r.set(true)
		all.Wait()
	})
	return r
}

func (r *relay) address() string { return r.l.Addr().String() }

// set cuts the relay, or lets connections through again.
func (r *relay) set(cut bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cut = cut
	if cut {
		for c := range r.conns {
			_ = c.Close() // that is the cut
		}
	}
}

// keep notes a connection, and reports whether it may be.
func (r *relay) keep(c net.Conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conns[c] = struct{}{}
	return !r.cut
}

func (r *relay) carry(c net.Conn) {
	done := func(c net.Conn) {
		_ = c.Close() // both ends may have
		r.mu.Lock()
		delete(r.conns, c)
		r.mu.Unlock()
	}
	defer done(c)
	if !r.keep(c) {
		return
	}
	to, err := net.Dial("tcp", r.to)
	if err != nil {
		return
	}
	defer done(to)
	if !r.keep(to) {
		return
	}
	var both sync.WaitGroup
	for _, way := range [][2]net.Conn{{c, to}, {to, c}} {
		both.Go(func() {
			_, _ = io.Copy(way[0], way[1]) // an end of it is an end of both
			_ = c.Close()
			_ = to.Close()
		})
	}
	both.Wait()
}

// far is a story whose Envoy is fed by an edge of its own, which reaches the hub
// through relays.
type far struct {
	*story
	relays []*relay
	args   []string
	cmd    *exec.Cmd
	ended  chan struct{}
	log    string
}

func startFar(t *testing.T) *far {
	t.Helper()
	p := newPair(t)
	f := &far{story: &story{pair: p, noise: Route{Name: "noise", Host: "steady.example.com", Path: "/noise/", Expect: []string{"steady"}}}}
	envoy := p.Envoy
	p.Envoy = ""
	nats, api := p.IP(1)+":4222", p.IP(1)+":7443"
	p.Flags = []string{"--nats-listen", nats, "--api", api}
	f.Write("east", "changed.yaml", committed("c1", "v1"))
	f.edit()
	f.Start()
	f.Ready()
	f.relays = []*relay{newRelay(t, nats), newRelay(t, api)}
	credentials := filepath.Join(f.dir, "far-credentials")
	f.command("pki", "issue", "--role", "edge", "--name", "far", "--san", "127.0.0.1", "--out", credentials)
	f.log = filepath.Join(f.dir, "far.log")
	f.args = []string{
		"edge", "--data", filepath.Join(f.Data, "far"), "--credentials", credentials, "--nats", "tls://" + f.relays[0].address(), "--hub", "https://" + f.relays[1].address(),
		"--cluster", "east=dir:" + f.ClusterPath("east", ""), "--envoy", envoy, "--concurrency", "1", "--xds", "", "--probes", "", "--metrics", "",
	}
	t.Cleanup(func() {
		f.end(syscall.SIGTERM)
		if t.Failed() {
			b, err := os.ReadFile(f.log)
			t.Logf("the end of the edge's log: %s %v", tail(string(b), 4<<10), err)
		}
	})
	f.run()
	f.Served(f.steady)
	f.Served(f.changed)
	f.Served(f.noise)
	f.proved()
	return f
}

// proved waits until the newest revision is proved to be served. Status calls the
// fleet behind all the same: serve's own edge has no Envoy.
func (f *far) proved() {
	f.TB.Helper()
	f.Eventually("the newest revision is good", func() error {
		st, err := f.Status()
		if err == nil && (st.Target == nil || st.Target.Revision != st.Newest || st.LastGood != st.Newest || st.Served != 1) {
			err = errors.New(st.Sentence)
		}
		return err
	})
}

// run starts the edge.
func (f *far) run() {
	f.TB.Helper()
	log, err := os.OpenFile(f.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must(f.TB, err)
	defer func() { _ = log.Close() }() // the process has its own descriptor
	f.cmd = exec.Command(f.program(), f.args...)
	f.cmd.Stdout, f.cmd.Stderr = log, log
	must(f.TB, f.cmd.Start())
	f.ended = make(chan struct{})
	go func() {
		defer close(f.ended)
		_ = f.cmd.Wait() // its log says how
	}()
}

// end ends the edge.
func (f *far) end(sig syscall.Signal) {
	_ = f.cmd.Process.Signal(sig) // it may be gone
	select {
	case <-f.ended:
	case <-time.After(Patience):
		f.TB.Errorf("the edge did not end within %s", Patience)
	}
}

// cutOff cuts the edge off, or lets it reach the hub again.
func (f *far) cutOff(cut bool) {
	for _, r := range f.relays {
		r.set(cut)
	}
}

// TestRollbackWithAnEdgeCutOff: a rollback is recorded while the hub does not reach
// an edge. That serves what it has, also from its disk, and goes back as soon as
// it is reached.
func TestRollbackWithAnEdgeCutOff(t *testing.T) {
	t.Parallel()
	drill(t, "edge cut off and killed during a rollback")
	f := startFar(t)
	count := f.StartLoad(50, 1, f.noise)
	load := f.StartLoad(100, 2, f.steady)
	f.Write("east", "changed.yaml", committed("c2", "v2"))
	f.Served(expecting(f.changed, "v2"))
	f.proved()
	cutoff := f.StartLoad(100, 2, expecting(f.changed, "v2"))

	f.cutOff(true)
	// The plan has as long. An edge that is silent for ten seconds is not waited for.
	out, talk, code := f.Run("rollback", "mapping/changed", "--yes", "--reason", "5xx spike", "--timeout", "4s")
	if code != 4 {
		t.Fatalf("a rollback that no edge hears of ended with %d, want 4:\n%s%s", code, out, talk)
	}
	f.Eventually("it is recorded and not served", func() error {
		st, err := f.Status()
		if err == nil && (len(st.Holds) != 1 || st.Target.Revision != st.Newest || st.LastGood == st.Newest) {
			err = errors.New(st.Sentence)
		}
		return err
	})
	f.edit() // waits for the edge as well
	f.end(syscall.SIGKILL)
	f.run()
	cutoff.More(100)
	cutoff.Stop()

	f.cutOff(false)
	began := time.Now()
	f.Served(f.changed)
	recovered(t, began)
	f.edited()
	f.proved()
	if st := f.MustStatus(); len(st.Holds) != 1 {
		t.Errorf("holds %+v", st.Holds)
	}
	held := f.StartLoad(100, 1, f.changed)
	held.More(50)
	held.Stop()
	load.Stop()
	neverBack(t, count, f.noise)
	count.Stop()
	f.command("verify")
}

// TestAClusterThatIsCutOff: without the hub, an edge serves, follows pods, renews a certificate and obeys a
// break-glass pin. A change of a route waits, and is not reported as served.
func TestAClusterThatIsCutOff(t *testing.T) {
	t.Parallel()
	f := startFar(t)
	f.end(syscall.SIGTERM)
	f.args = append(f.args, f.gossipFlags(1)...)
	f.run()
	one, two := f.Backend("one"), f.Backend("two")
	pods := Route{Name: "pods", Host: "pods.example.com", Path: "/", TLS: true, Fresh: true, Expect: []string{"one"}}
	f.certify("pods")
	f.Write("east", "pods.yaml", withPods("pods", one))
	f.Write("east", "secured.yaml", Documents(Host("pods", pods.Host, "pods-tls"), Mapping("pods", pods.Host, "/", "pods:8080", "resolver: endpoint")))
	f.command("wait", "--for", "promoted", "--timeout", "3m", "-f", f.ClusterPath("east", "secured.yaml"))
	f.Served(pods)
	f.proved()
	good := f.MustStatus()
	f.Eventually("the edge keeps the revision as a good one", func() error {
		var kept struct{ Good []struct{ Position uint64 } }
		b, err := os.ReadFile(filepath.Join(f.Data, "far", "edge", "targets.json"))
		if err = errors.Join(err, json.Unmarshal(b, &kept)); err != nil {
			return err
		}
		for _, g := range kept.Good {
			if g.Position == good.Target.Position {
				return nil
			}
		}
		return fmt.Errorf("it keeps %v", kept.Good)
	})
	f.Write("east", "changed.yaml", committed("c2", "v2"))
	f.Served(expecting(f.changed, "v2"))
	f.proved()

	f.cutOff(true)
	load := f.StartLoad(50, 2, f.steady, expecting(pods, "one", "two"))
	f.Write("east", "pods.yaml", withPods("pods", one, two))
	f.Served(expecting(pods, "two"))
	renewed := f.certify("pods")
	f.Eventually("the renewed certificate is shown", func() error {
		got, err := f.Shown(pods.Host)
		if err == nil && got != renewed {
			err = fmt.Errorf("certificate %d is shown, want %d", got, renewed)
		}
		return err
	})
	f.Write("east", "late.yaml", Mapping("late", "steady.example.com", "/late/", "v1:8080"))
	if _, talk, code := f.Run("wait", "--timeout", "1s", "-f", f.ClusterPath("east", "late.yaml")); code != 4 {
		t.Errorf("a wait for a route that no edge hears of ended with %d, want 4: %s", code, talk)
	}
	f.command("break-glass", "--server", "https://"+f.IP(1)+":7948", "pin", fmt.Sprint("r", good.Newest), "--reason", "5xx spike")
	must(t, f.Get(f.changed).Err) // the command waits for the proof
	f.Served(expecting(pods, "two"))
	load.More(20)
	load.Stop()
}
