package hub_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
	"github.com/chancery-dev/chancery/projector"
)

// openLedger returns a ledger with an opening, and a function that appends to it.
func openLedger(t *testing.T, clusters ...ledger.ClusterName) (*boltstore.Store, *ledgertest.Hub, func(...ledger.Incoming)) {
	t.Helper()
	store, err := boltstore.Open(filepath.Join(t.TempDir(), "ledger.db"), boltstore.Options{Hub: ledgertest.Public("hub"), Install: "test"})
	if err != nil {
		t.Fatal(err)
	}
	stream, h := &ledgertest.Stream{Incarnation: "one"}, ledgertest.NewHub()
	put := func(ms ...ledger.Incoming) { ledgertest.MustAppend(t, store, stream.Next(ms...)...) }
	put(ledgertest.Opening(h, "one", clusters...)...)
	return store, h, put
}

// TestCheckpoints checks when a growing ledger gets a checkpoint, and of how much of it.
func TestCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, h, put := openLedger(t, "east")
		east, q := ledgertest.NewCollector("east"), newSaid(true)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		announced := 0
		c := &hub.Checkpoints{Ledger: store, Quorum: q, Key: ledgertest.Key("hub"), Signed: func() { announced++ }, Logger: slog.New(slog.DiscardHandler)}
		go func() { done <- c.Run(ctx) }()
		expect := func(when string, after time.Duration, want ledger.Position) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			notes, err := store.Checkpoints(1)
			if err != nil {
				t.Fatal(err)
			}
			var got ledger.Position
			if len(notes) > 0 {
				got = ledger.CheckpointSize(notes[0])
			}
			if got != want {
				t.Fatalf("%s: the newest checkpoint is of size %d, want %d", when, got, want)
			}
		}
		expect("nothing is acknowledged", time.Minute, 0)
		q.set(func() { q.acked = store.Size() })
		expect("the opening is acknowledged", 11*time.Second, 3)
		put(east.Begin(), east.Put("web", "1"))
		q.set(func() { q.acked = store.Size() })
		expect("objects changed", time.Second, 3)
		expect("objects changed some time ago", 10*time.Second, 5)
		put(h.ClusterAdded("west"))
		expect("a decision is not acknowledged", time.Second, 5)
		q.set(func() { q.acked = store.Size() })
		expect("a decision is acknowledged", time.Second, 6)
		if announced != 3 {
			t.Errorf("%d checkpoints were announced, want 3", announced)
		}
		put(east.Put("web", "2"))
		q.set(func() { q.acked = store.Size() })
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		expect("it ended", 0, 7)
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
}

// control collects control messages as "cluster: message".
type control struct {
	mu   sync.Mutex
	sent []string // guarded by mu
}

func (c *control) send(cluster ledger.ClusterName, m natsbus.Control) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	b, err := m.Encode()
	c.sent = append(c.sent, fmt.Sprintf("%s: %s", cluster, b))
	return err
}

// TestCollectorsReport checks that collectors are told on every change how far their events are
// acknowledged, and now and then again.
func TestCollectorsReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, _, put := openLedger(t, "east", "west")
		east, q, out := ledgertest.NewCollector("east"), newSaid(true), &control{}
		c := &hub.Collectors{
			Ledger: store, Logger: slog.New(slog.DiscardHandler), Send: out.send,
			Clusters: []ledger.ClusterAddedData{{Cluster: "east", Key: ledgertest.Public("east")}, {Cluster: "west", Key: ledgertest.Public("west")}},
		}
		if err := c.Admitted(t.Context()); err != nil {
			t.Error(err)
		}
		put(east.Begin(), east.Put("web", "1"))
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { c.Report(ctx, q); close(done) }()
		expect := func(when string, after time.Duration, want ...string) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			out.mu.Lock()
			defer out.mu.Unlock()
			slices.Sort(out.sent)
			if !slices.Equal(out.sent, want) {
				t.Errorf("%s: sent %q, want %q", when, out.sent, want)
			}
			out.sent = nil
		}
		const claim = `west: {"claim":{"epoch":1}}`
		expect("west never began", 0, claim)
		q.set(func() {
			q.trims = map[ledger.ClusterName]natsbus.Trim{"east": {Epoch: 1, Instance: "a", N: 2}, "west": {}}
		})
		expect("two events are acknowledged", 0, `east: {"trim":{"epoch":1,"instance":"a","n":2}}`)
		q.set(func() {})
		expect("nothing changed", 0)
		c.Repeat("east")
		c.Repeat("stranger")
		expect("a collector has started", 0, `east: {"trim":{"epoch":1,"instance":"a","n":2}}`)
		expect("some time passed", 2*time.Second, `east: {"trim":{"epoch":1,"instance":"a","n":2}}`, claim)
		cancel()
		<-done
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestCollectorsResend checks what is asked for after a gap.
func TestCollectorsResend(t *testing.T) {
	store, _, put := openLedger(t, "east")
	defer store.Close()
	east, out := ledgertest.NewCollector("east"), &control{}
	put(east.Begin())
	c := &hub.Collectors{Ledger: store, Logger: slog.New(slog.DiscardHandler), Send: out.send}
	c.Resend("east", 1, 1)
	c.Resend("east", 2, 0) // the epoch itself is not recorded
	c.Resend(ledger.InstallScope, 1, 1)
	want := []string{fmt.Sprintf(`east: {"resend":{"epoch":1,"instance":%q,"n":1}}`, east.Instance), `east: {"claim":{"epoch":2}}`}
	if !slices.Equal(out.sent, want) {
		t.Errorf("sent %q, want %q", out.sent, want)
	}
}

// TestCollectorsReconcile checks that a collector whose list does not agree with the ledger is asked to
// report everything.
func TestCollectorsReconcile(t *testing.T) {
	w := newWorld(t)
	h, stop := w.start("a", nil)
	defer stop()
	w.wait(h, "the cluster", func(i hub.Inside) bool { return len(i.State.Clusters) == 1 })
	w.event(ledger.Event{Type: ledger.SyncBegin, Subject: ledger.SyncSubject("east"), Data: json.RawMessage(`{}`)})
	w.mapping("web", "/web/")
	data, err := json.Marshal(ledger.SyncEndData{Count: 2}) // one of them is not in the ledger
	if err != nil {
		t.Fatal(err)
	}
	w.event(ledger.Event{Type: ledger.SyncEnd, Subject: ledger.SyncSubject("east"), Data: data})

	ctx, cancel := context.WithCancel(t.Context())
	asked, done := make(chan natsbus.Control, 16), make(chan struct{})
	c := &hub.Collectors{Ledger: w.store, Logger: slog.New(slog.DiscardHandler), Send: func(_ ledger.ClusterName, m natsbus.Control) error {
		asked <- m
		return nil
	}}
	go func() { c.Reconcile(ctx, h); close(done) }()
	select {
	case m := <-asked:
		if m.Claim == nil || m.Claim.Epoch != 2 {
			t.Errorf("the collector was asked for %+v, want epoch 2", m)
		}
	case <-time.After(patience):
		t.Error("the collector was not asked")
	}
	cancel()
	<-done
}

// connectEdges connects a hub to its edges over a server of their own. connect returns a connection to that.
func connectEdges(t *testing.T, w *world, h *hub.Hub) (edges *hub.Edges, connect func(natsbus.ConnectOptions) *natsbus.Conn) {
	t.Helper()
	srv, err := natsbus.StartServer(natsbus.ServerOptions{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(srv.Shutdown)
	connect = func(o natsbus.ConnectOptions) *natsbus.Conn {
		t.Helper()
		o.Server, o.Logger = srv, slog.New(slog.DiscardHandler)
		conn, err := natsbus.Connect(o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Close)
		return conn
	}
	edges = &hub.Edges{Conn: connect(natsbus.ConnectOptions{Name: "hub"}), Ledger: w.store, Logger: slog.New(slog.DiscardHandler)}
	unsubscribe, err := edges.Subscribe(t.Context(), h)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unsubscribe(); err != nil {
			t.Error(err)
		}
	})
	return edges, connect
}

// TestEdges connects an edge to a hub: it gets the newest target and checkpoint when it asks, hears
// of new ones, and may send its own status only.
func TestEdges(t *testing.T) {
	w := newWorld(t)
	h, stop := w.start("a", nil)
	defer stop()
	w.sync(h)
	w.wait(h, "r1", good(1))

	edges, connect := connectEdges(t, w, h)
	ctx, cancel := context.WithCancel(t.Context())
	signed, done := make(chan struct{}, 16), make(chan error, 1)
	go func() {
		q := newSaid(true)
		q.acked = w.store.Size()
		done <- (&hub.Checkpoints{Ledger: w.store, Quorum: q, Key: ledgertest.Key("hub"), Signed: func() { signed <- struct{}{} }, Logger: slog.New(slog.DiscardHandler)}).Run(ctx)
	}()
	<-signed
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}

	edge := connect(natsbus.ConnectOptions{Name: "edge", Edge: "a"})
	question, err := json.Marshal(federation.Witness{Unproven: []ledger.Position{2, 0, 1 << 40}})
	if err != nil {
		t.Fatal(err)
	}
	m, err := edge.Request(natsbus.AskTargetSubject(federation.DefaultFleet, "a"), question, patience)
	if err != nil {
		t.Fatal(err)
	}
	var answer federation.TargetAnswer
	if err := json.Unmarshal(m.Data, &answer); err != nil {
		t.Fatal(err)
	}
	target, err := projector.OpenTarget(answer.Record, answer.Position, ledgertest.Public("hub"))
	if err != nil || target.Target.Revision != 1 || ledger.CheckpointSize([]byte(answer.Checkpoint)) == 0 {
		t.Errorf("the answer has %+v, %v, and the checkpoint %q", target.Target, err, answer.Checkpoint)
	}
	newest, _ := ledger.OpenCheckpointOf([]byte(answer.Checkpoint), ledgertest.Public("hub"))
	if root, err := w.store.Root(2); len(answer.Proofs) != 1 || !newest.Extends(ledger.Checkpoint{Size: 2, Root: root}, answer.Proofs) {
		t.Errorf("proofs: %v, %v", answer.Proofs, err)
	}

	announced, err := edge.SubscribeSync(natsbus.TargetSubject(federation.DefaultFleet))
	if err != nil {
		t.Fatal(err)
	}
	if err := edge.Flush(); err != nil {
		t.Fatal(err)
	}
	edges.Announce(target)
	if m, err = announced.NextMsg(patience); err != nil {
		t.Fatal(err)
	}
	var heard projector.SignedTarget
	if err := json.Unmarshal(m.Data, &heard); err != nil || heard.Position != target.Position {
		t.Errorf("announced: %s, %v", m.Data, err)
	}

	for _, s := range []federation.EdgeStatus{{Edge: "b"}, {Edge: "a/1"}} { // both from a
		s.Fleet = federation.DefaultFleet
		b, err := json.Marshal(s)
		if err != nil {
			t.Fatal(err)
		}
		if err := edge.Publish(natsbus.EdgeSubject(federation.DefaultFleet, "a"), b); err != nil {
			t.Fatal(err)
		}
	}
	w.wait(h, "the edge's status", func(i hub.Inside) bool {
		if _, forged := i.Edges["b"]; forged {
			t.Fatal("an edge spoke for another")
		}
		_, ok := i.Edges["a/1"]
		return ok
	})
}
