package hub_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"path/filepath"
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
	h := ledgertest.NewHub()
	put := func(ms ...ledger.Incoming) { ledgertest.MustAppend(t, store, ms...) }
	put(ledgertest.Opening(h, "one", clusters...)...)
	return store, h, put
}

// TestCheckpoints checks when a growing ledger gets a checkpoint.
func TestCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, h, put := openLedger(t, "east")
		east := ledgertest.NewCollector("east")
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		announced := 0
		c := &hub.Checkpoints{Ledger: store, Key: ledgertest.Key("hub"), Signed: func() { announced++ }, Logger: slog.New(slog.DiscardHandler)}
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
		expect("the start", time.Minute, 3)
		put(east.Begin(), east.Put("web", "1"))
		expect("objects changed", time.Second, 3)
		expect("objects changed some time ago", 10*time.Second, 5)
		put(h.ClusterAdded("west"))
		expect("a decision is recorded", time.Second, 6)
		if announced != 3 {
			t.Errorf("%d checkpoints were announced, want 3", announced)
		}
		put(east.Put("web", "2"))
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
		done <- (&hub.Checkpoints{Ledger: w.store, Key: ledgertest.Key("hub"), Signed: func() { signed <- struct{}{} }, Logger: slog.New(slog.DiscardHandler)}).Run(ctx)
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
