package edge_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/xds/edge"
)

// patience bounds what should come soon, on a slow machine.
const patience = time.Minute

// source serves one snapshot.
type source struct{ *projector.Snapshot }

func (s source) Manifest(context.Context, projector.Fingerprint) ([]byte, error) {
	return s.Snapshot.Manifest(), nil
}

func (s source) Chunk(_ context.Context, d ledger.Digest) ([]byte, error) {
	for c := range s.Chunks() {
		if c.Digest() == d {
			return c.Encode(), nil
		}
	}
	return nil, errors.New("no such chunk")
}

// hub is the hub's end of the protocol.
type hub struct {
	t        *testing.T
	conn     *natsbus.Conn
	snapshot *projector.Snapshot
	answer   atomic.Pointer[federation.TargetAnswer] // nil for none
	asked    chan federation.Witness
	statuses chan federation.EdgeStatus
}

// start runs an edge and its hub.
func start(t *testing.T, change func(*edge.Config)) (*hub, *edge.Server) {
	t.Helper()
	quiet := slog.New(slog.DiscardHandler)
	srv, err := natsbus.StartServer(natsbus.ServerOptions{Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(srv.Shutdown)
	connect := func(o natsbus.ConnectOptions) *natsbus.Conn {
		t.Helper()
		o.Server, o.Logger = srv, quiet
		conn, err := natsbus.Connect(o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Close)
		return conn
	}
	resource := projector.NewResource("upstream", []byte("x"))
	h := &hub{
		t: t, conn: connect(natsbus.ConnectOptions{Name: "hub"}), asked: make(chan federation.Witness, 100), statuses: make(chan federation.EdgeStatus, 1000),
		snapshot: projector.EmptySnapshot().With([]projector.Update{{Type: projector.Upstreams, Name: "upstream", Resource: &resource}}),
	}
	h.answer.Store(&federation.TargetAnswer{Fleet: federation.DefaultFleet})
	if _, err := natsbus.AnswerTargets(h.conn, func(_ string, question []byte) []byte {
		var w federation.Witness
		if err := json.Unmarshal(question, &w); err != nil {
			t.Error(err)
		}
		h.asked <- w
		answer := h.answer.Load()
		if answer == nil {
			return nil
		}
		return h.encode(answer)
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := h.conn.Subscribe(natsbus.EdgeSubjects, func(m *nats.Msg) {
		var s federation.EdgeStatus
		if err := json.Unmarshal(m.Data, &s); err != nil {
			t.Error(err)
		}
		h.statuses <- s
	}); err != nil {
		t.Fatal(err)
	}
	if err := h.conn.Flush(); err != nil {
		t.Fatal(err)
	}

	cfg := edge.Config{
		Name: "east", Instance: "1", Build: "test", Dir: filepath.Join(t.TempDir(), "edge"), Hub: ledgertest.Public("hub"), Source: source{h.snapshot},
		Metrics: prometheus.NewRegistry(), Log: quiet,
	}
	if change != nil {
		change(&cfg)
	}
	e, err := edge.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 2)
	go func() { done <- e.Run(ctx) }()
	conn := connect(natsbus.ConnectOptions{Name: "edge", Edge: cfg.Name})
	go func() { done <- e.Follow(ctx, conn) }()
	t.Cleanup(func() {
		cancel()
		if err := errors.Join(<-done, <-done, e.Close()); err != nil {
			t.Error(err)
		}
	})
	return h, e
}

func (h *hub) encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		h.t.Error(err)
	}
	return b
}

// target returns a target that a process of the hub recorded.
func (h *hub) target(by *ledgertest.Hub, generation uint64) projector.SignedTarget {
	h.t.Helper()
	return h.targetOf(federation.DefaultFleet, by, generation)
}

func (h *hub) targetOf(fleet ledger.FleetName, by *ledgertest.Hub, generation uint64) projector.SignedTarget {
	h.t.Helper()
	m := by.Decide(ledger.DecisionType(projector.TargetDecision), projector.Target{
		Fleet: fleet, Generation: generation, Revision: generation, Fingerprint: h.snapshot.Fingerprint(),
	})
	out, err := projector.OpenTarget(m.Record, ledger.Position(generation), ledgertest.Public("hub"))
	if err != nil {
		h.t.Fatal(err)
	}
	return out
}

func (h *hub) announce(s projector.SignedTarget) {
	h.t.Helper()
	h.announceTo(federation.DefaultFleet, s)
}

func (h *hub) announceTo(fleet ledger.FleetName, s projector.SignedTarget) {
	h.t.Helper()
	if err := h.conn.Publish(natsbus.TargetSubject(fleet), h.encode(s)); err != nil {
		h.t.Fatal(err)
	}
}

// until waits for a status of the edge.
func (h *hub) until(what string, ok func(federation.EdgeStatus) bool) {
	h.t.Helper()
	timeout := time.After(patience)
	var last federation.EdgeStatus
	for {
		select {
		case last = <-h.statuses:
			if ok(last) {
				return
			}
		case <-timeout:
			h.t.Fatalf("waited for %s; the last status is %+v", what, last)
		}
	}
}

func serves(generation uint64) func(federation.EdgeStatus) bool {
	return func(s federation.EdgeStatus) bool { return s.Generation == generation }
}

// TestTargets checks which targets an edge accepts. Those of another hub process may be older than
// what is served, if its ledger was set back, although their generation is higher.
func TestTargets(t *testing.T) {
	h, e := start(t, nil)
	first, second := ledgertest.NewHub(), &ledgertest.Hub{Instance: "hub-b"}
	first.TermBegun()
	second.TermBegun()
	h.until("a status", func(s federation.EdgeStatus) bool { return s.Edge == "east/1" && s.Build == "test" && s.Ahead == nil })
	if err := e.Ready(); err == nil {
		t.Error("an edge without a snapshot is ready")
	}
	h.answer.Store(nil)

	h.announce(h.target(first, 1)) // there is nothing to lose
	h.until("the first target", serves(1))
	if err := e.Ready(); err != nil {
		t.Error(err)
	}
	h.announce(h.target(first, 2))
	h.until("the next target of the same process", serves(2))
	h.until("that nobody knows what it serves", func(s federation.EdgeStatus) bool { return s.Ahead != nil && s.Ahead.Position == 2 })

	for len(h.asked) > 0 {
		<-h.asked
	}
	h.announce(h.target(second, 3))
	for range 2 { // the second question was asked after the announcement
		if w := <-h.asked; w.Target.Position != 2 {
			t.Fatalf("it asks with the target at %d, want 2", w.Target.Position)
		}
	}
	if g := e.Target().Target.Generation; g != 2 {
		t.Fatalf("it took generation %d of a hub that does not know what it has seen", g)
	}
	h.answer.Store(&federation.TargetAnswer{Fleet: federation.DefaultFleet}) // now that hub does
	h.until("the target that waited", func(s federation.EdgeStatus) bool { return serves(3)(s) && s.Ahead == nil })
	h.announce(h.target(second, 4))
	h.until("the next target of that hub", serves(4))

	h.answer.Store(&federation.TargetAnswer{Fleet: federation.DefaultFleet, SignedTarget: h.target(second, 5)})
	h.announce(projector.SignedTarget{Target: projector.Target{Fleet: federation.DefaultFleet}}) // of a checkpoint
	h.until("a target that was not announced", serves(5))
}

// TestFleet checks that an edge belongs to the fleet that the hub names, and stays there.
func TestFleet(t *testing.T) {
	h, e := start(t, nil)
	by := ledgertest.NewHub()
	by.TermBegun()
	h.until("a status in the first fleet", func(s federation.EdgeStatus) bool { return s.Fleet == federation.DefaultFleet })
	h.answer.Store(&federation.TargetAnswer{Fleet: "west"}) // the first one had no target
	h.announce(projector.SignedTarget{Target: projector.Target{Fleet: federation.DefaultFleet}})
	h.until("a status in its fleet", func(s federation.EdgeStatus) bool { return s.Fleet == "west" })
	h.announce(h.target(by, 1))
	h.answer.Store(&federation.TargetAnswer{Fleet: "west", SignedTarget: h.targetOf("west", by, 2)})
	h.announceTo("west", projector.SignedTarget{})
	h.until("the target of its fleet", serves(2))
	h.answer.Store(&federation.TargetAnswer{Fleet: "east", SignedTarget: h.targetOf("east", by, 3)})
	for len(h.asked) > 0 {
		<-h.asked
	}
	h.announceTo("west", projector.SignedTarget{})
	<-h.asked
	<-h.asked // the first answer was processed
	if s := e.Target().Target; s.Fleet != "west" || s.Generation != 2 {
		t.Errorf("it serves generation %d of fleet %s", s.Generation, s.Fleet)
	}
}

// TestCheckpoint checks that an edge keeps the newest checkpoint that the hub signed.
func TestCheckpoint(t *testing.T) {
	h, _ := start(t, nil)
	sign := func(size ledger.Position, key string) string {
		note, err := ledger.SignCheckpoint(ledger.Checkpoint{Origin: ledger.CheckpointOrigin("test"), Size: size}, ledgertest.Key(key))
		if err != nil {
			t.Fatal(err)
		}
		return string(note)
	}
	for _, note := range []string{sign(1, "hub"), sign(2, "hub")} {
		h.answer.Store(&federation.TargetAnswer{Fleet: federation.DefaultFleet, Checkpoint: note})
		h.announce(projector.SignedTarget{Target: projector.Target{Fleet: federation.DefaultFleet}})
		h.until("the checkpoint", func(s federation.EdgeStatus) bool { return s.Checkpoint == note })
	}
	h.answer.Store(&federation.TargetAnswer{Fleet: federation.DefaultFleet, Checkpoint: sign(3, "east")})
	for len(h.asked) > 0 {
		<-h.asked
	}
	h.announce(projector.SignedTarget{Target: projector.Target{Fleet: federation.DefaultFleet}})
	<-h.asked
	<-h.asked // the first answer was processed
	for len(h.statuses) > 0 {
		<-h.statuses
	}
	h.until("another status", func(s federation.EdgeStatus) bool { return ledger.CheckpointSize([]byte(s.Checkpoint)) == 2 })
}

// TestProblems checks that an edge reports the problems of its process.
func TestProblems(t *testing.T) {
	const full = "the disk is full"
	h, _ := start(t, func(c *edge.Config) { c.Problems = func() []string { return []string{full} } })
	h.until("the problem", func(s federation.EdgeStatus) bool { return slices.Contains(s.Problems, full) })
}
