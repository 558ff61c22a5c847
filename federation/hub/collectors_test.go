package hub_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/consensus"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// bus plays NATS and the group of hubs for a hub.Collectors, in a synctest bubble. An entry takes 10 ms.
type bus struct {
	*said
	t          *testing.T
	store      *boltstore.Store
	collectors *hub.Collectors

	mu       sync.Mutex // guards what follows
	handlers map[ledger.ClusterName]func(ledger.Incoming)
	sent     []string // as "cluster: message"
	entries  []int    // the number of records in each
	deposed  bool     // it believes that it leads, and cannot commit
}

func startBus(t *testing.T, store *boltstore.Store) *bus {
	b := &bus{said: newSaid(true), t: t, store: store, handlers: map[ledger.ClusterName]func(ledger.Incoming){}}
	b.collectors = &hub.Collectors{Ledger: store, Subscribe: b.subscribe, Send: b.send, Logger: slog.New(slog.DiscardHandler)}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- b.collectors.Run(ctx, b) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	synctest.Wait()
	return b
}

func (b *bus) with(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *bus) subscribe(cluster ledger.ClusterName, handle func(ledger.Incoming)) (func(), error) {
	b.with(func() { b.handlers[cluster] = handle })
	return func() { b.with(func() { delete(b.handlers, cluster) }) }, nil
}

func (b *bus) send(cluster ledger.ClusterName, m natsbus.Control) error {
	text, err := m.Encode()
	b.with(func() { b.sent = append(b.sent, fmt.Sprintf("%s: %s", cluster, text)) })
	return err
}

func (b *bus) Append(ctx context.Context, records []ledger.Incoming) (err error) {
	time.Sleep(10 * time.Millisecond)
	b.with(func() {
		if b.deposed {
			err = consensus.ErrNotLeader
			return
		}
		b.entries = append(b.entries, len(records))
		_, err = b.store.Append(ctx, records)
	})
	return err
}

func (b *bus) publish(cluster ledger.ClusterName, events ...ledger.Incoming) {
	var handle func(ledger.Incoming)
	b.with(func() { handle = b.handlers[cluster] })
	for _, in := range events {
		handle(in)
	}
}

func (b *bus) expect(when string, after time.Duration, want ...string) {
	b.t.Helper()
	time.Sleep(after)
	synctest.Wait()
	b.with(func() {
		slices.Sort(b.sent)
		if !slices.Equal(b.sent, want) {
			b.t.Errorf("%s: sent %q, want %q", when, b.sent, want)
		}
		b.sent = nil
	})
}

// TestCollectors checks which control messages a leader sends, and that a hub that does not lead sends none.
func TestCollectors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, h, put := openLedger(t, "east", "west")
		east := ledgertest.NewCollector("east")
		put(east.Begin())
		b := startBus(t, store)
		const moment, claim = 100 * time.Millisecond, `west: {"claim":{"epoch":1}}`
		about := func(kind string, n int) string {
			return fmt.Sprintf(`east: {%q:{"epoch":1,"instance":"east-a","n":%d}}`, kind, n)
		}
		b.expect("it begins to lead", 0, about("resend", 1), about("trim", 0), claim)

		one, two, three := east.Put("web", "1"), east.Put("web", "2"), east.Put("web", "3")
		b.publish("east", one)
		b.expect("an event is recorded", moment, about("trim", 1))
		b.publish("east", three)
		b.expect("a gap", moment, about("resend", 2))
		b.publish("east", one, three)
		b.expect("a repetition, and the same gap", moment)
		b.with(func() {
			if want := []int{1, 0}; !slices.Equal(b.entries, want) {
				t.Errorf("entries of %v records, want %v", b.entries, want)
			}
		})

		b.collectors.Repeat("east")
		b.collectors.Repeat("stranger")
		b.expect("a collector has started", 0, about("trim", 1))
		b.expect("some time has passed", 2*time.Second, about("trim", 1), claim)
		put(h.ClusterAdded("north"))
		b.expect("a cluster is added", 0, `north: {"claim":{"epoch":1}}`)

		b.with(func() { b.deposed = true })
		b.publish("east", two)
		b.publish("east", three)
		b.expect("it cannot commit", moment)
		b.set(func() { b.leading = false })
		synctest.Wait()
		b.collectors.Repeat("east")
		b.expect("it follows", time.Minute)
		if len(b.handlers) > 0 {
			t.Error("a hub that follows still receives events")
		}
	})
}

// TestAFloodDelaysNoOtherCluster publishes an event behind many of another cluster.
func TestAFloodDelaysNoOtherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, _, put := openLedger(t, "east", "west")
		east, west := ledgertest.NewCollector("east"), ledgertest.NewCollector("west")
		put(east.Begin(), west.Begin())
		b := startBus(t, store)
		var flood sync.WaitGroup
		defer flood.Wait()
		flood.Go(func() {
			for i := range 1100 { // more than an entry and a queue can have
				b.publish("east", east.Put("web", fmt.Sprint(i)))
			}
		})
		synctest.Wait()
		begin := time.Now()
		b.publish("west", west.Put("web", "1"))
		waited := time.Since(begin)
		time.Sleep(25 * time.Millisecond) // the entry that is under way, and the next
		if p, _ := store.Admission().Progress("west"); p.NextN != 2 || waited > 0 {
			t.Errorf("%d events of west are recorded, after it waited %s for room", p.NextN-1, waited)
		}
	})
}
