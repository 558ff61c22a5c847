package replica_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nuid"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
	"github.com/chancery-dev/chancery/ledger/replica"
)

func js(w *world) jetstream.JetStream {
	w.t.Helper()
	js, err := jetstream.New(w.conn.Conn, jetstream.WithDefaultTimeout(patience))
	if err != nil {
		w.t.Fatal(err)
	}
	return js
}

// begin waits for the stream to begin and admits a cluster.
func (w *world) begin(h *ledgertest.Hub, c *ledgertest.Collector) {
	w.t.Helper()
	w.leader()
	w.publish(h.TermBegun(), h.ClusterAdded(c.Cluster), c.Begin())
	w.equal(4)
}

func (w *world) puts(c *ledgertest.Collector, n int) {
	w.t.Helper()
	for i := range n {
		w.publish(c.Put(fmt.Sprint("m", i%7), fmt.Sprint(i)))
	}
}

func TestAReplicaAlone(t *testing.T) {
	w, h, east := newWorld(t, "hub-0"), ledgertest.NewHub(), ledgertest.NewCollector("east")
	w.start("hub-0")
	w.begin(h, east)
	w.puts(east, 20)
	w.equal(24)
	n := w.nodes["hub-0"]
	w.until("the trim", func() bool { return n.replica.Trims()["east"].N == 20 })
	w.deleteStream()
	inc := n.replica.Incarnation()
	w.until("a new incarnation", func() bool { now := n.replica.Incarnation(); return now != "" && now != inc })
	w.puts(east, 5)
	w.equal(30)
}

func TestThreeReplicasAreEqual(t *testing.T) {
	w, h, east := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewHub(), ledgertest.NewCollector("east")
	w.start("hub-0", "hub-1", "hub-2")
	w.begin(h, east)
	w.puts(east, 200)
	w.equal(204)
	for _, n := range w.running() {
		w.until("the trim", func() bool { return n.replica.Trims()["east"].N == 200 })
	}
}

// TestALostDiskIsRefilled: the stream does not hold the beginning any more.
func TestALostDiskIsRefilled(t *testing.T) {
	w, h, east := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewHub(), ledgertest.NewCollector("east")
	w.start("hub-0", "hub-1", "hub-2")
	w.begin(h, east)
	w.puts(east, 100)
	w.equal(104)
	lost := w.nodes["hub-1"]
	lost.stop()
	lost.wipe()
	s, err := js(w).Stream(t.Context(), "CHANCERY")
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Purge(t.Context(), jetstream.WithPurgeSequence(50)); err != nil {
		t.Fatal(err)
	}
	w.puts(east, 20)
	w.start("hub-1")
	w.puts(east, 20)
	w.equal(144)
	if err := lost.store.Verify(t.Context(), nil); err != nil {
		t.Error(err)
	}
}

// TestTheStreamIsLostAtDifferentSizes: it begins again where a majority is. The
// longer tail, which nobody was told of, is kept in a file, and its events come
// again.
func TestTheStreamIsLostAtDifferentSizes(t *testing.T) {
	w, h, s := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewHub(), &source{c: ledgertest.NewCollector("east")}
	s.w = w
	w.start(w.members...)
	w.begin(h, s.c)
	for range 30 {
		s.put()
	}
	w.equal(34)
	w.until("the trim", func() bool { s.hear(); return s.trimmed == 30 })
	w.nodes["hub-1"].stop()
	w.nodes["hub-2"].stop()
	long := w.nodes["hub-0"]
	for range 10 {
		s.put()
	}
	w.until("the longer tail", func() bool { return long.store.Size() == 44 && long.lease.Leading() })
	s.hear()
	if s.trimmed != 30 {
		t.Fatalf("told that %d are recorded, a majority has 30", s.trimmed)
	}
	long.stop()
	w.deleteStream()
	w.start(w.members...)
	w.until("all events again, everywhere", func() bool {
		s.hear()
		for _, n := range w.running() {
			if p, _ := n.store.Admission().Progress("east"); p.NextN != 41 || n.mark() != long.mark() {
				return false
			}
		}
		return true
	})
	var base ledger.Position
	for pos := ledger.Position(1); pos <= long.store.Size(); pos++ {
		entries, err := long.store.Read(pos, 1)
		if err != nil {
			t.Fatal(err)
		}
		e, err := ledger.DecodeEvent(entries[0].Record.Event)
		if err != nil {
			t.Fatal(err)
		}
		if e.Type == ledger.StreamBegun {
			d, err := ledger.DecodeStreamBegun(e)
			if err != nil {
				t.Fatal(err)
			}
			base = d.BaseSize
		}
	}
	aside, err := filepath.Glob(long.path + ".aside-*")
	if err != nil {
		t.Fatal(err)
	}
	// Without the word of one of the two it begins where the longest is.
	switch {
	case base == 34 && len(aside) == 1:
	case base == 44 && len(aside) == 0:
		t.Log("a replica was not there in time: the longest ledger is the base")
	default:
		t.Errorf("it began on %d, with %q set aside", base, aside)
	}
}

// TestALedgerThatPartsIsRebuilt: a replica that recorded what the others did not
// is named, acknowledges nothing more, and takes their ledger; its own is kept.
func TestALedgerThatPartsIsRebuilt(t *testing.T) {
	w, h, s := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewHub(), &source{c: ledgertest.NewCollector("east")}
	s.w = w
	w.start(w.members...)
	w.begin(h, s.c)
	for range 10 {
		s.put()
	}
	w.equal(14)
	lost := w.nodes["hub-1"]
	lost.stop()
	// Its disk comes back with another event 11 of the cluster than the others get.
	other := *s.c
	st, err := boltstore.Open(lost.path, boltstore.Options{Hub: ledgertest.Public("hub"), Install: "test", Logger: w.log})
	if err != nil {
		t.Fatal(err)
	}
	at := st.Cursor()
	strange := other.Put("strange", "x")
	strange.Incarnation, strange.StreamSeq = at.Incarnation, at.StreamSeq+1
	if _, err := st.Append(t.Context(), []ledger.Incoming{strange}); err != nil {
		t.Fatal(err)
	}
	if err := st.Close(); err != nil {
		t.Fatal(err)
	}
	s.put() // takes the place in the stream, so that the two differ only in content
	w.start("hub-1")
	for range 5 {
		s.put()
	}
	w.until("equal ledgers", func() bool {
		s.hear()
		for _, n := range w.running() {
			if p, _ := n.store.Admission().Progress("east"); p.NextN != 17 || n.mark() != w.nodes["hub-0"].mark() || n.replica.Acknowledged() != n.store.Size() {
				return false
			}
		}
		return true
	})
	if aside, err := filepath.Glob(lost.path + ".aside-1-*"); err != nil || len(aside) == 0 {
		t.Errorf("the ledger that parted is not kept: %v", err)
	}
}

// TestADiskIsLostWhileAllRun: under load.
func TestADiskIsLostWhileAllRun(t *testing.T) {
	w, h, s := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewHub(), &source{c: ledgertest.NewCollector("east")}
	s.w = w
	w.start(w.members...)
	w.begin(h, s.c)
	for i := range 150 {
		s.put()
		switch i {
		case 50:
			w.nodes["hub-2"].stop()
			w.nodes["hub-2"].wipe()
		case 100:
			w.nodes["hub-2"].start()
		}
	}
	w.equal(154)
	w.until("the last trim", func() bool { s.hear(); return s.trimmed == 150 })
	// It hears from both others before it says so.
	w.until("the end of the joining", func() bool { return !joining(w.nodes["hub-2"].path) })
}

// TestOneOfThreeIsLeft: the others lost their disks, and the stream is lost too.
// They take the ledger that is left before the stream begins anew.
func TestOneOfThreeIsLeft(t *testing.T) {
	w, h, s := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewHub(), &source{c: ledgertest.NewCollector("east")}
	s.w = w
	w.start(w.members...)
	w.begin(h, s.c)
	for range 30 {
		s.put()
	}
	w.equal(34)
	w.until("the trim", func() bool { s.hear(); return s.trimmed == 30 })
	for _, name := range w.members {
		w.nodes[name].stop()
	}
	w.nodes["hub-0"].wipe()
	w.nodes["hub-2"].wipe()
	w.deleteStream()
	w.start(w.members...)
	w.equal(35)
	s.put()
	w.until("the next event everywhere", func() bool {
		s.hear()
		for _, n := range w.running() {
			if p, _ := n.store.Admission().Progress("east"); p.NextN != 32 {
				return false
			}
		}
		return true
	})
}

// TestOneReplicaBecomesThree: whose ledger came from another stream.
func TestOneReplicaBecomesThree(t *testing.T) {
	w, h, s := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewHub(), &source{c: ledgertest.NewCollector("east")}
	s.w = w
	all := w.members
	w.members = all[:1]
	w.start("hub-0")
	w.begin(h, s.c)
	for range 10 {
		s.put()
	}
	w.equal(14)
	w.nodes["hub-0"].stop()
	w.deleteStream()
	w.members = all
	w.start(all...)
	w.equal(15)
}

// TestAStreamThatWasSetBackBeginsAnew: two of three had consumed what is gone;
// the third, that leads or not, cannot see it.
func TestAStreamThatWasSetBackBeginsAnew(t *testing.T) {
	w, h, s := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewHub(), &source{c: ledgertest.NewCollector("east")}
	s.w = w
	w.start(w.members...)
	w.begin(h, s.c)
	for range 10 {
		s.put()
	}
	w.equal(14)
	w.nodes["hub-2"].stop()
	for range 20 {
		s.put()
	}
	w.equal(34)
	before := w.leader().replica.Incarnation()
	w.setBack()
	for range 10 { // another history in the places of the first
		s.put()
	}
	w.start("hub-2")
	w.until("every event everywhere", func() bool {
		s.hear()
		for _, n := range w.running() {
			if p, _ := n.store.Admission().Progress("east"); p.NextN != 41 || n.mark() != w.nodes["hub-0"].mark() || n.replica.Incarnation() == before {
				return false
			}
		}
		return true
	})
}

// TestAStreamIsRenewedOnce: the loss that caused a renewal does not cause another.
func TestAStreamIsRenewedOnce(t *testing.T) {
	w, h, east := newWorld(t, "hub-0"), ledgertest.NewHub(), ledgertest.NewCollector("east")
	w.start("hub-0")
	w.begin(h, east)
	n := w.nodes["hub-0"]
	// With so many messages to skip, the replica finds the beginning before it misses it.
	w.puts(east, 500)
	w.equal(504)
	n.stop()
	b := w.backUp()
	b.messages = b.messages[:500]
	w.restore(b)
	n.start()
	w.equal(505)
	w.leader()
	if got := n.store.Size() - 504; got != 1 {
		t.Errorf("%d incarnations began, want 1", got)
	}
}

// TestAnEarlierIncarnationComesBack: NATS is restored from a backup that is older than the last renewal. The
// ledgers do not go back to where that stream began.
func TestAnEarlierIncarnationComesBack(t *testing.T) {
	for _, members := range [][]string{{"hub-0"}, {"hub-0", "hub-1", "hub-2"}} {
		t.Run(fmt.Sprint("replicas=", len(members)), func(t *testing.T) {
			w, h, east := newWorld(t, members...), ledgertest.NewHub(), ledgertest.NewCollector("east")
			w.start(members...)
			w.begin(h, east)
			w.puts(east, 10)
			w.equal(14)
			b := w.backUp()
			w.deleteStream()
			w.equal(15)
			w.puts(east, 10)
			w.equal(25)
			want := w.nodes["hub-0"].mark()

			for _, n := range w.running() {
				n.stop()
			}
			w.restore(b)
			w.start(members...)
			w.until("a renewal, or a loss", func() bool { return w.leader().store.Size() != want.Size })
			for _, n := range w.running() {
				if root, err := n.store.Root(want.Size); err != nil || root != want.Root {
					t.Fatalf("%s has lost acknowledged records: %v", n.name, err)
				}
			}
			w.equal(want.Size + 1)
		})
	}
}

// TestAnEmptiedStreamIsOpened: the replica that created the stream did not open it, and its messages have expired.
func TestAnEmptiedStreamIsOpened(t *testing.T) {
	w := newWorld(t, "hub-0")
	if _, err := natsbus.EnsureStream(t.Context(), w.conn, natsbus.StreamOptions{}); err != nil {
		t.Fatal(err)
	}
	w.puts(ledgertest.NewCollector("east"), 3)
	st, err := js(w).Stream(t.Context(), natsbus.StreamName)
	if err != nil {
		t.Fatal(err)
	}
	if err := st.Purge(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.start("hub-0")
	w.equal(1)
}

// TestWhatTwoHaveReadIsGone: the stream was set back and filled again to where two
// of three had read, before they looked, and the message that they read last is in
// its place. The third, which decides, has read all that there is and misses what
// is gone. It cannot tell, so no collector is asked.
func TestWhatTwoHaveReadIsGone(t *testing.T) {
	w, h, east := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewHub(), ledgertest.NewCollector("east")
	w.start(w.members...)
	w.begin(h, east)
	w.puts(east, 10)
	w.equal(14)
	w.nodes["hub-2"].stop()
	w.puts(east, 10)
	w.equal(24)
	w.nodes["hub-0"].stop()
	w.nodes["hub-1"].stop()
	b := w.backUp()
	b.messages[19] = b.messages[18]
	w.restore(b)
	w.start("hub-2")
	w.until("the lease", w.nodes["hub-2"].lease.Leading)
	w.start("hub-0", "hub-1")
	w.equal(24)
	w.puts(east, 1)
	w.equal(25)
}

// backup is a copy of the stream.
type backup struct {
	config   jetstream.StreamConfig
	messages []*nats.Msg
}

// backUp copies the stream. It returns nil if there is none.
func (w *world) backUp() *backup {
	w.t.Helper()
	st, err := js(w).Stream(w.t.Context(), natsbus.StreamName)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		w.t.Fatal(err)
	}
	info := st.CachedInfo()
	b := &backup{config: info.Config}
	b.config.FirstSeq = info.State.FirstSeq
	for i := range info.State.Msgs {
		m, err := st.GetMsg(w.t.Context(), info.State.FirstSeq+i)
		if err != nil {
			w.t.Fatal(err)
		}
		m.Header.Del(jetstream.MsgIDHeader)
		b.messages = append(b.messages, &nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data})
	}
	return b
}

// restore replaces the stream with a backup.
func (w *world) restore(b *backup) {
	w.t.Helper()
	w.remake(b.config)
	for _, m := range b.messages {
		if _, err := js(w).PublishMsg(w.t.Context(), m); err != nil {
			w.t.Fatal(err)
		}
	}
}

// remake deletes the stream and makes it again, unless a replica does.
func (w *world) remake(config jetstream.StreamConfig) {
	w.t.Helper()
	w.deleteStream()
	w.until("the stream again", func() bool {
		_, err := js(w).CreateStream(w.t.Context(), config)
		var api *jetstream.APIError
		switch {
		case err == nil, errors.Is(err, jetstream.ErrStreamNameAlreadyInUse):
			return true
		case errors.As(err, &api) && api.Code == 500: // it still removes the files of the one before
			return false
		}
		w.t.Fatal(err)
		return false
	})
}

// TestAHubThatThinksItIsAlone: started without its peers where there are
// replicas, it neither leads nor touches the stream, and ends with what to do. The
// replicas do not notice.
func TestAHubThatThinksItIsAlone(t *testing.T) {
	w, h, east := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewHub(), ledgertest.NewCollector("east")
	w.expire = 20 * time.Second // a slow machine renews in time
	w.start(w.members...)
	w.begin(h, east)
	leader := w.leader()
	incarnation := leader.replica.Incarnation()
	for _, name := range []string{"hub-3", "hub-0"} { // another's name, and one of theirs
		r, ended := w.alone(name, natsbus.NewPublisher(w.conn, patience))
		w.until(name+" to end", func() bool {
			if r.Leading() || r.Leader() != (replica.Holder{}) {
				t.Fatalf("%s leads", name)
			}
			select {
			case err := <-ended:
				if err == nil || !strings.Contains(err.Error(), "--peer") {
					t.Errorf("%s ends with %v; want the remedy", name, err)
				}
				return true
			default:
				return false
			}
		})
		if name == "hub-3" && !leader.replica.Leading() {
			t.Error("the replicas do not lead")
		}
	}
	w.puts(east, 10)
	w.equal(14)
	if now := w.leader().replica.Incarnation(); now != incarnation {
		t.Errorf("the stream was renewed: %s, then %s", incarnation, now)
	}
}

// listens is how often a hub reports that is alone: it hears others within one and a half times that, on a slow machine
// too.
const listens = 600 * time.Millisecond

// alone runs a hub that was told of no other, on a disk of its own.
func (w *world) alone(name string, pub *natsbus.Publisher) (*replica.Replica, <-chan error) {
	w.t.Helper()
	store, err := boltstore.Open(filepath.Join(w.t.TempDir(), "ledger.db"), boltstore.Options{Hub: ledgertest.Public("hub"), Install: "test", MapBytes: 64 << 20, Logger: w.log})
	if err != nil {
		w.t.Fatal(err)
	}
	sole := &node{w: w, name: name}
	r, err := replica.New(replica.Config{
		Name: name, Members: []string{name}, Instance: nuid.Next(), Conn: w.connect(name), Publisher: pub, Store: store, Hub: ledgertest.Public("hub"),
		SignStream: sole.sign, Shared: true, Every: listens, Logger: slog.New(slog.DiscardHandler), Follow: natsbus.FollowerOptions{CheckEvery: every},
	})
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		defer close(done)
		ended <- r.Run(ctx)
	}()
	w.t.Cleanup(func() {
		cancel()
		<-done
		if err := store.Close(); err != nil {
			w.t.Error(err)
		}
	})
	return r, ended
}

// TestTwoHubsThatThinkTheyAreAlone: neither leads, whoever came first, and both
// say why.
func TestTwoHubsThatThinkTheyAreAlone(t *testing.T) {
	w := newWorld(t)
	first, firstEnded := w.alone("a", w.pub)
	w.until("the first to lead and open the stream", func() bool { return first.Leading() && first.Incarnation() != "" })
	if got := first.Leader(); got.Replica != "a" {
		t.Errorf("the leader is %+v", got)
	}
	second, secondEnded := w.alone("b", w.pub)
	w.until("nobody to lead", func() bool {
		if second.Leading() {
			t.Fatal("the second leads")
		}
		return len(secondEnded) > 0
	})
	if err := <-secondEnded; !strings.Contains(err.Error(), "replica a uses this NATS") || !strings.Contains(err.Error(), "--peer") {
		t.Errorf("the second ends with %v", err)
	}
	// The second never let itself be heard: the first goes on.
	if !first.Leading() || len(firstEnded) > 0 {
		t.Error("the first does not lead")
	}
}

// TestTwoProcessesOfOneName: neither leads while the other is heard, and both end.
func TestTwoProcessesOfOneName(t *testing.T) {
	w := newWorld(t, "hub-0", "hub-1", "hub-2")
	w.start("hub-1", "hub-2")
	for _, n := range []*node{{w: w, name: "hub-0", path: filepath.Join(t.TempDir(), "ledger.db")}, {w: w, name: "hub-0", path: filepath.Join(t.TempDir(), "ledger.db")}} {
		n.listen()
		n.ends = make(chan error, 1)
		n.start()
		defer n.stop()
		defer func() {
			select {
			case err := <-n.ends:
				if err == nil || !strings.Contains(err.Error(), "another process runs as replica hub-0") {
					t.Errorf("it ends with %v", err)
				}
			case <-time.After(patience):
				t.Error("it does not end")
			}
		}()
	}
}

// TestAReplicaThatIsNotInTheList: while it is heard nobody leads, for it may
// count other majorities; the replicas stay, and go on when it is gone.
func TestAReplicaThatIsNotInTheList(t *testing.T) {
	w, h, east := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewHub(), ledgertest.NewCollector("east")
	w.start(w.members...)
	w.begin(h, east)
	leader := w.leader()
	report, err := replica.Report{Replica: "hub-9", Instance: "nine"}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	end := time.Now().Add(12 * every) // longer than a hub that is alone would stay
	w.until("nobody to lead, for a while", func() bool {
		if err := w.conn.Publish("chancery.replica.hub-9", report); err != nil {
			t.Fatal(err)
		}
		for _, n := range w.running() {
			if n.replica.Leading() || !strings.Contains(n.replica.Status().Waiting, "replica hub-9 uses this NATS") {
				return false
			}
		}
		return time.Now().After(end)
	})
	w.until("one to lead again", func() bool { return leader.replica.Leading() || w.leader().replica.Leading() })
	w.puts(east, 10)
	w.equal(14)
}
