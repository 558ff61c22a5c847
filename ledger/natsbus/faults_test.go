package natsbus_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// publishing is a collector that publishes without a pause, keeps what it published, and publishes again from where
// the hub asks.
type publishing struct {
	to    *natsbus.Publisher
	again chan uint64 // from the hub: publish from n on

	mu          sync.Mutex
	outbox      []ledger.Incoming // guarded by mu; n is the index
	acked       uint64            // guarded by mu: how many, from the first on, have been acknowledged at least once
	lastAck     time.Time         // guarded by mu
	pause       time.Duration     // guarded by mu: the longest without an acknowledgement since it was asked
	unknown     int               // guarded by mu
	unavailable int               // guarded by mu
}

// run publishes until ctx ends.
func (p *publishing) run(ctx context.Context, t *testing.T, east *ledgertest.Collector) {
	next, round, made := uint64(0), 0, 0
	for ctx.Err() == nil {
		select {
		case n := <-p.again:
			if n < next {
				next, round = n, round+1
			}
		default:
		}
		p.mu.Lock()
		for uint64(len(p.outbox)) <= next {
			if len(p.outbox) == 0 {
				p.outbox = append(p.outbox, east.Begin())
			} else {
				made++
				p.outbox = append(p.outbox, east.Put(fmt.Sprint("m", made%20), fmt.Sprint(made)))
			}
		}
		in := p.outbox[next]
		p.mu.Unlock()
		// The same id until it is acknowledged: what is not known to be stored may be.
		m := natsbus.Message{Record: in.Record, Subject: in.Subject, MsgID: fmt.Sprintf("east-%d-%d", round, next)}
		_, err := p.to.Publish(ctx, m)
		p.mu.Lock()
		switch {
		case err == nil:
			next++
			p.acked = max(p.acked, next)
			p.pause, p.lastAck = max(p.pause, time.Since(p.lastAck)), time.Now()
		case errors.Is(err, natsbus.ErrUnknown):
			p.unknown++
		case errors.Is(err, natsbus.ErrUnavailable):
			p.unavailable++
		default:
			t.Errorf("publish: %v", err)
		}
		p.mu.Unlock()
		wait := time.NewTimer(5 * time.Millisecond)
		if err != nil {
			wait.Reset(50 * time.Millisecond)
		}
		select {
		case <-wait.C:
		case <-ctx.Done():
		}
		wait.Stop()
	}
}

// plant is a cluster of three under constant load, with two ledgers that follow and somebody who does what a hub does.
// Its methods are for the test's goroutine.
type plant struct {
	*publishing
	c        *testbed.NATSCluster
	within   func(time.Duration) (context.Context, context.CancelFunc)
	stop     func()
	hub      *ledgertest.Hub
	conn     *natsbus.Conn
	pub      *natsbus.Publisher
	a, b     *boltstore.Store
	replicas int
	losses   chan said
	lost     int // times that a follower said that the stream lacks something
}

// said is a loss and which ledger's follower said so.
type said struct {
	natsbus.Loss
	by string
}

// newPlant starts everything, with as many copies of the stream.
func newPlant(t *testing.T, replicas int) *plant {
	t.Helper()
	c := testbed.NATS(t, testbed.NATSOptions{Nodes: 3})
	dial := func(name string) *natsbus.Conn {
		o := to(c)
		o.Name = name
		return connect(t, o)
	}
	p := &plant{
		c: c, hub: ledgertest.NewHub(), conn: dial("hub"), a: store(t, "a.db"), b: store(t, "b.db"), replicas: replicas, losses: make(chan said, 1000),
		publishing: &publishing{to: natsbus.NewPublisher(dial("east"), 3*time.Second), again: make(chan uint64, 1000), lastAck: time.Now()},
	}
	p.pub = natsbus.NewPublisher(p.conn, 3*time.Second)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	p.within = func(d time.Duration) (context.Context, context.CancelFunc) { return context.WithTimeout(ctx, d) }
	p.stop = func() { cancel(); running.Wait() }
	t.Cleanup(p.stop)
	for name, s := range map[string]*boltstore.Store{"a": p.a, "b": p.b} {
		o := natsbus.FollowerOptions{CheckEvery: 200 * time.Millisecond, Logger: quiet, OnLoss: func(l natsbus.Loss) { p.losses <- said{l, name} }}
		if name == "a" {
			o.OnGap = func(_ ledger.ClusterName, _, n uint64) { p.again <- n }
		}
		f := natsbus.NewFollower(dial(name), s, o)
		running.Go(func() { _ = f.Run(ctx) }) // it ends with ctx
	}
	p.ensure(t)
	p.open(t)
	for _, in := range []ledger.Incoming{p.hub.TermBegun(), p.hub.ClusterAdded("east")} {
		m := message(in)
		until(t, "decisions are stored", func() bool {
			_, err := p.pub.Publish(ctx, m)
			return err == nil
		})
	}
	running.Go(func() { p.run(ctx, t, ledgertest.NewCollector("east")) })
	until(t, "events are acknowledged", p.more(20))
	p.settled(t, "start")
	return p
}

// ensure makes the stream, or gives it as many copies as there should be.
func (p *plant) ensure(t *testing.T) {
	t.Helper()
	until(t, "the stream is there", func() bool {
		limited, cancel := p.within(20 * time.Second)
		defer cancel()
		_, err := natsbus.EnsureStream(limited, p.conn, natsbus.StreamOptions{Replicas: p.replicas})
		return err == nil
	})
}

// open opens the stream's incarnation.
func (p *plant) open(t *testing.T) {
	t.Helper()
	until(t, "the stream is opened", func() bool { return p.heal(natsbus.NotBegun) == nil })
}

// heal does what a hub does about a loss.
func (p *plant) heal(k natsbus.LossKind) error {
	limited, cancel := p.within(10 * time.Second)
	defer cancel()
	if k == natsbus.StreamMissing {
		_, err := natsbus.EnsureStream(limited, p.conn, natsbus.StreamOptions{Replicas: p.replicas})
		return err
	}
	_, err := natsbus.Bootstrap(limited, p.conn, p.pub, natsbus.Opening{
		Renew: k == natsbus.StreamRegressed || k == natsbus.MessagesMissing,
		// What both have; the longer one sets the rest aside, and it comes again.
		Base: func(context.Context, string) (ledger.Position, ledger.Digest, error) {
			size := min(p.a.Size(), p.b.Size())
			root, err := p.a.Root(size)
			return size, root, err
		},
		Sign: func(d ledger.StreamBegunData) (ledger.Record, error) {
			return p.hub.StreamBegun(d.Incarnation, d.BaseSize, d.BaseRoot).Record, nil
		},
	})
	return err
}

// settled waits until both ledgers have what was acknowledged up to now and are equal, and heals meanwhile.
func (p *plant) settled(t *testing.T, what string) {
	t.Helper()
	p.mu.Lock()
	target := p.acked
	p.mu.Unlock()
	deadline := time.After(patience)
	retry := time.NewTicker(100 * time.Millisecond)
	defer retry.Stop()
	var open *natsbus.LossKind
	for {
		x, _ := p.a.Admission().Progress("east")
		y, _ := p.b.Admission().Progress("east")
		if min(x.NextN, y.NextN) >= target && open == nil && len(p.losses) == 0 {
			break
		}
		select {
		case l := <-p.losses:
			p.lost++
			t.Logf("%s: %s says %s: %s", what, l.by, l.Kind, l.Reason)
			switch {
			case l.Kind == natsbus.Behind, l.Kind == natsbus.Diverged:
				t.Fatalf("%s: %s: %s", what, l.Kind, l.Reason)
			case l.Kind != natsbus.TailSetAside && l.by == "a":
				open = &l.Kind
			}
		case <-retry.C:
		case <-deadline:
			t.Fatalf("%s: the ledgers hold %d and %d, %d events of east were acknowledged", what, p.a.Size(), p.b.Size(), target)
		}
		if open != nil && p.heal(*open) == nil {
			open = nil
		}
	}
	size := min(p.a.Size(), p.b.Size())
	x, errX := p.a.Root(size)
	y, errY := p.b.Root(size)
	if err := errors.Join(errX, errY); err != nil || x != y {
		t.Fatalf("%s: roots at %d are %s and %s, %v", what, size, x, y, err)
	}
}

// fault runs a fault under load and waits until things are as they were. What is lossless must not make a follower say
// that the stream lacks something.
func (p *plant) fault(t *testing.T, name string, lossless bool, do func()) {
	t.Helper()
	lost := p.lost
	p.mu.Lock()
	p.pause, p.unknown, p.unavailable = 0, 0, 0
	from := p.acked
	p.mu.Unlock()
	began := time.Now()
	do()
	until(t, name+": events are acknowledged again", p.more(20))
	p.settled(t, name)
	if lossless && p.lost != lost {
		t.Errorf("%s: the stream lost something", name)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t.Logf("%s: %d events in %s, longest time without an acknowledgement %s, outcomes unknown %d, unavailable %d", name,
		p.acked-from, time.Since(began).Round(time.Millisecond), p.pause.Round(time.Millisecond), p.unknown, p.unavailable)
}

// end ends the load and looks at both ledgers: they verify, are equal, and hold every event once and in order.
func (p *plant) end(t *testing.T) {
	t.Helper()
	p.mu.Lock()
	want := p.acked
	p.mu.Unlock()
	p.settled(t, "end") // both have what was acknowledged up to now
	p.stop()
	for name, s := range map[string]*boltstore.Store{"a": p.a, "b": p.b} {
		if err := s.Verify(t.Context(), nil); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		next := uint64(0)
		for from := ledger.Position(1); from <= s.Size(); {
			entries, err := s.Read(from, 1000)
			if err != nil || len(entries) == 0 {
				t.Fatalf("%s: read %d: %d entries, %v", name, from, len(entries), err)
			}
			for _, entry := range entries {
				e, err := ledger.DecodeEvent(entry.Record.Event)
				if err != nil {
					t.Fatal(err)
				}
				if e.ID.Cluster != "east" {
					continue
				}
				if e.ID.N != next {
					t.Fatalf("%s: at %d stands event %d of east, want %d", name, entry.Position, e.ID.N, next)
				}
				next++
			}
			from += ledger.Position(len(entries))
		}
		if next < want {
			t.Errorf("%s: %d events of east, %d were acknowledged", name, next, want)
		}
	}
}

// TestClusterFaults: a cluster of three under constant load, whose leader is killed and frozen, that loses its majority,
// one store and all of them, and whose servers are restarted one after the other. Nothing that was acknowledged is lost,
// the ledger holds every event once and in order, and two ledgers that follow are equal.
func TestClusterFaults(t *testing.T) {
	t.Run("leader", func(t *testing.T) {
		t.Parallel()
		p := newPlant(t, 1)
		p.fault(t, "one copy becomes three", false, func() {
			p.replicas = 3
			p.ensure(t)
			p.c.Ready(t)
		})
		p.fault(t, "leader killed", true, func() {
			leader := p.c.StreamLeader(t, natsbus.StreamName)
			p.c.Kill(leader)
			killed := time.Now()
			until(t, "another leads", p.more(20))
			p.settled(t, "without the server")
			t.Logf("both ledgers follow again after %s", time.Since(killed).Round(time.Millisecond))
			p.c.Start(t, leader)
			p.c.Ready(t)
		})
		p.fault(t, "leader frozen", true, func() {
			leader := p.c.StreamLeader(t, natsbus.StreamName)
			p.c.Freeze(t, leader)
			until(t, "another leads", p.more(20))
			p.c.Unfreeze(t, leader)
			p.c.Ready(t)
		})
		p.end(t)
	})
	t.Run("majority", func(t *testing.T) {
		t.Parallel()
		p := newPlant(t, 3)
		p.fault(t, "majority lost", true, func() {
			leader := p.c.StreamLeader(t, natsbus.StreamName)
			other := (leader + 1) % 3
			p.c.Kill(leader)
			p.c.Kill(other)
			p.mu.Lock()
			p.unavailable, p.unknown = 0, 0
			p.mu.Unlock()
			until(t, "nobody acknowledges", func() bool {
				p.mu.Lock()
				defer p.mu.Unlock()
				return p.unavailable+p.unknown > 2
			})
			p.c.Start(t, leader, other)
			p.c.Ready(t)
		})
		p.fault(t, "all stores wiped", false, func() {
			for i := range 3 {
				p.c.Kill(i)
			}
			for i := range 3 {
				p.c.Wipe(t, i)
			}
			p.c.Start(t, 0, 1, 2)
			p.c.Ready(t)
			deadline := time.After(patience)
			for missing := false; !missing; {
				select {
				case l := <-p.losses:
					missing = l.Kind == natsbus.StreamMissing && l.by == "a"
				case <-deadline:
					t.Fatal("nobody says that the stream is missing")
				}
			}
			p.ensure(t)
			p.open(t)
		})
		p.end(t)
	})
	t.Run("stores", func(t *testing.T) {
		t.Parallel()
		p := newPlant(t, 3)
		p.fault(t, "restarted one after the other", true, func() {
			for i := range 3 {
				p.c.Stop(i)
				until(t, "two go on", p.more(10))
				p.c.Start(t, i)
				p.c.Ready(t)
			}
		})
		// A server that comes back empty votes as if it had acknowledged nothing, and can make a majority with one that is
		// behind: the stream may lose something, which must show, and the ledgers nothing.
		p.fault(t, "one store wiped", false, func() {
			leader := p.c.StreamLeader(t, natsbus.StreamName)
			p.c.Kill(leader)
			p.c.Wipe(t, leader)
			p.c.Start(t, leader)
			p.c.Ready(t)
			// Now the copy that was made anew counts.
			other := (leader + 1) % 3
			p.c.Kill(other)
			until(t, "the new copy makes a majority", p.more(20))
			p.c.Start(t, other)
			p.c.Ready(t)
		})
		p.end(t)
	})
}

// more returns whether n more events were acknowledged than when it is called.
func (p *publishing) more(n uint64) func() bool {
	p.mu.Lock()
	from := p.acked
	p.mu.Unlock()
	return func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.acked >= from+n
	}
}
