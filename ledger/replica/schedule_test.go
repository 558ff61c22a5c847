package replica_test

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nuid"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

var (
	schedules = flag.Int("schedules", 3, "how many random schedules of kills and losses are run")
	seed      = flag.Uint64("seed", 1, "of the first schedule; the next have the numbers after it")
)

// source is a collector with an outbox: it publishes again what it is asked for,
// and forgets what it is told is recorded.
type source struct {
	w       *world
	c       *ledgertest.Collector
	outbox  []ledger.Incoming // from number trimmed+1 on
	trimmed uint64
}

func (s *source) last() uint64 { return s.trimmed + uint64(len(s.outbox)) }

func (s *source) put() {
	n := s.last() + 1
	m := s.c.Put(fmt.Sprint("m", n%7), fmt.Sprint(n))
	s.outbox = append(s.outbox, m)
	s.publish(m)
}

// publish gives a message to the stream, if there is one.
func (s *source) publish(m ledger.Incoming) {
	s.w.t.Helper()
	_, err := s.w.pub.Publish(s.w.t.Context(), natsbus.Message{Record: m.Record, Subject: m.Subject, MsgID: nuid.Next()})
	if err != nil && !errors.Is(err, natsbus.ErrUnavailable) {
		s.w.t.Fatal(err)
	}
}

// hear does what the replica that leads says.
func (s *source) hear() {
	s.w.t.Helper()
	for _, n := range s.w.running() {
		if !n.lease.Leading() {
			continue
		}
		from, asked := n.takeAsked(s.c.Cluster)
		if trim := n.replica.Trims()[s.c.Cluster]; trim.N > s.trimmed {
			if trim.N > s.last() {
				s.w.t.Fatalf("told that %d is recorded, the last is %d", trim.N, s.last())
			}
			s.outbox = s.outbox[trim.N-s.trimmed:]
			s.trimmed = trim.N
		}
		if !asked {
			continue
		}
		// What it asked for can be there meanwhile.
		if p, _ := n.store.Admission().Progress(s.c.Cluster); p.NextN <= s.trimmed {
			s.w.t.Fatalf("%s misses event %d, and %d were recorded: an acknowledged event is lost", n.name, p.NextN, s.trimmed)
		}
		from = max(from, s.trimmed+1)
		for _, m := range s.outbox[min(uint64(len(s.outbox)), from-s.trimmed-1):] {
			s.publish(m)
		}
	}
}

func (n *node) takeAsked(c ledger.ClusterName) (uint64, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	number, ok := n.asked[c]
	delete(n.asked, c)
	return number, ok
}

// TestNoAcknowledgedEventIsLost runs seeded schedules in which replicas are
// stopped and lose their disks, the stream is deleted, set back, cut and restored from a backup, and
// events go on coming. However they end, all replicas have one ledger with every
// event once; and what a collector was told is recorded stays recorded. At most
// one of three replicas is without its records at a time: more is a lost
// majority.
func TestNoAcknowledgedEventIsLost(t *testing.T) {
	for i := range *schedules {
		t.Run(fmt.Sprint("seed=", *seed+uint64(i)), func(t *testing.T) { runSchedule(t, *seed+uint64(i)) })
	}
}

func runSchedule(t *testing.T, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 0))
	w, h, s := newWorld(t, "hub-0", "hub-1", "hub-2"), ledgertest.NewHub(), &source{c: ledgertest.NewCollector("east")}
	s.w = w
	w.start(w.members...)
	w.begin(h, s.c)
	pause := func() {
		end := time.Now().Add(time.Duration(rnd.IntN(int(3 * expire / 2))))
		for time.Now().Before(end) {
			s.hear()
			time.Sleep(5 * time.Millisecond)
		}
	}
	saved := w.backUp()
	for range 14 {
		n := w.nodes[w.members[rnd.IntN(len(w.members))]]
		switch rnd.IntN(10) {
		case 0, 1:
			if n.cancel == nil {
				t.Logf("start %s", n.name)
				n.start()
			} else {
				t.Logf("stop %s at %d", n.name, n.store.Size())
				n.stop()
			}
		case 2:
			if n.cancel != nil && w.othersAreWhole(n) {
				t.Logf("stop and wipe %s at %d", n.name, n.store.Size())
				n.stop()
				n.wipe()
				if rnd.IntN(2) == 0 {
					n.start()
				}
			}
		case 3:
			t.Log("delete the stream")
			w.deleteStream()
		case 4:
			t.Log("cut the stream")
			if st, err := js(w).Stream(t.Context(), natsbus.StreamName); err == nil {
				if err := st.Purge(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		case 5:
			t.Log("set the stream back")
			w.setBack()
		case 6:
			t.Log("restore the stream")
			w.restore(saved)
		case 7:
			if b := w.backUp(); b != nil {
				t.Log("back the stream up")
				saved = b
			}
		default:
		}
		for range rnd.IntN(25) {
			s.put()
		}
		if rnd.IntN(3) > 0 {
			pause()
		}
	}
	for _, n := range w.nodes {
		if n.cancel == nil {
			n.start()
		}
	}
	s.put()
	w.until("every event everywhere, and everywhere the same", func() bool {
		s.hear()
		mark := w.nodes["hub-0"].mark()
		for _, n := range w.running() {
			p, _ := n.store.Admission().Progress("east")
			if p.NextN != s.last()+1 || n.mark() != mark || n.replica.Acknowledged() != mark.Size {
				return false
			}
		}
		return true
	})
	for _, n := range w.nodes {
		if err := n.store.Verify(t.Context(), nil); err != nil {
			t.Errorf("%s: %v", n.name, err)
		}
	}
	t.Logf("%d events", s.last())
}

// othersAreWhole reports whether both other replicas have their records.
func (w *world) othersAreWhole(n *node) bool {
	for _, other := range w.nodes {
		if other == n {
			continue
		}
		if joining(other.path) {
			return false
		}
	}
	return true
}

// setBack empties the stream and has it count from 1 again, as a server that
// comes back with an old store does, under the same incarnation.
func (w *world) setBack() {
	w.t.Helper()
	st, err := js(w).Stream(w.t.Context(), natsbus.StreamName)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return
	}
	if err != nil {
		w.t.Fatal(err)
	}
	w.remake(st.CachedInfo().Config)
}
