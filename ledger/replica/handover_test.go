package replica_test

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/replica"
)

// threeReplicas returns replicas that have 4 records.
func threeReplicas(t *testing.T) (*world, *ledgertest.Collector) {
	w, east := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewCollector("east")
	w.start(w.members...)
	w.begin(ledgertest.NewHub(), east)
	return w, east
}

func (w *world) stop() {
	for _, n := range w.nodes {
		n.stop()
	}
}

// alone returns a world with a new NATS server in which the node's ledger is the only one.
func (n *node) alone() *world {
	w := newWorld(n.w.t, n.name)
	w.nodes[n.name].path = n.path
	w.start(n.name)
	w.leader()
	return w
}

func (w *world) withoutPrimary() {
	w.t.Helper()
	for _, n := range w.running() {
		w.until(n.name+" to have no primary", func() bool { return n.replica.Status().Primary == "" })
	}
}

// TestThreeOneThree: the replicas that were removed come back with their old ledgers and their old
// stream. They are a majority, and agree on records that the primary never had.
func TestThreeOneThree(t *testing.T) {
	w, east := threeReplicas(t)
	first := w.nodes["hub-0"]
	first.stop()
	w.puts(east, 10)
	w.equal(14)
	first.start()
	if err := first.replica.Handover(t.Context()); err != nil {
		t.Fatal(err)
	}
	if size := first.store.Size(); size < 14 {
		t.Fatalf("after the handover the primary has %d of 14 records", size)
	}
	first.stop()
	late := *east
	w.puts(&late, 30)
	for _, n := range w.running() {
		w.until("the others to agree on more", func() bool {
			s := n.replica.Status()
			return s.Replicas[1].Size >= 44 && s.Replicas[2].Size >= 44
		})
		if got := n.replica.Acknowledged(); got > 14 || n.replica.Leading() {
			t.Errorf("without the primary, %s acknowledges %d records; leading: %t", n.name, got, n.replica.Leading())
		}
	}
	w.stop()

	one := first.alone()
	one.puts(east, 5)
	one.equal(20)
	want := one.nodes["hub-0"].mark()
	one.stop()

	w.start("hub-1", "hub-2")
	w.until("those that wait for the primary to be ready", func() bool { return w.nodes["hub-2"].replica.Ready() == nil })
	w.start("hub-0")
	w.equal(21)
	w.withoutPrimary()
	if root, err := w.nodes["hub-1"].store.Root(want.Size); err != nil || root != want.Root {
		t.Fatalf("what the primary recorded alone is lost: %v", err)
	}
	first.stop()
	w.leader()
	w.puts(east, 5)
	w.equal(26)
}

func TestNoReplicaRunsAloneWithoutAHandover(t *testing.T) {
	w, east := threeReplicas(t)
	first := w.nodes["hub-0"]
	w.nodes["hub-2"].stop()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- first.replica.Handover(ctx) }()
	w.until("hub-1 to agree", func() bool { return w.nodes["hub-1"].replica.Status().Primary == "hub-0" })
	cancel()
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "hub-2") {
		t.Errorf("a handover without hub-2: %v", err)
	}
	w.withoutPrimary()
	w.puts(east, 3)
	w.equal(7)

	_, err := replica.New(replica.Config{Name: "hub-0", Members: []string{"hub-0"}, Store: first.store})
	if err == nil || !strings.Contains(err.Error(), "chancery hub handover hub-0") {
		t.Errorf("alone: %v; want the remedy", err)
	}
}

// TestAReplicaThatRanAloneByMistake does not replace the ledger of the others.
func TestAReplicaThatRanAloneByMistake(t *testing.T) {
	w, east := threeReplicas(t)
	first := w.nodes["hub-0"]
	first.stop()
	if err := os.WriteFile(first.path+".members", []byte(`{"members":["hub-0"]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	first.alone().stop()
	first.ends = make(chan error, 1)
	first.start()
	if err := <-first.ends; err == nil || !strings.Contains(err.Error(), "did not hand over") {
		t.Errorf("it ends with %v", err)
	}
	first.stop()
	w.puts(east, 3)
	w.equal(7)
}

// TestAPrimaryThatLostItsDisk does not replace the ledgers that were handed over to it, even if an
// empty replica agrees before the one with a ledger starts.
func TestAPrimaryThatLostItsDisk(t *testing.T) {
	w, _ := threeReplicas(t)
	first := w.nodes["hub-0"]
	if err := first.replica.Handover(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := w.nodes["hub-2"].mark()
	w.stop()
	first.wipe()
	w.nodes["hub-1"].wipe()
	if err := os.WriteFile(first.path+".members", []byte(`{"members":["hub-0"]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	first.alone().stop()
	first.ends = make(chan error, 1)
	w.start("hub-0", "hub-1")
	w.until("the empty replica to agree", first.replica.Leading)
	w.start("hub-2")
	w.until("the primary to end", func() bool { return len(first.ends) > 0 })
	if got := w.nodes["hub-2"].mark(); got != want {
		t.Errorf("the ledger is %+v, want %+v", got, want)
	}
}
