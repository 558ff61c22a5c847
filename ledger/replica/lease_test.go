package replica_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/replica"
)

// candidate is a process that asks for the lease.
type candidate struct {
	*replica.Lease
	stop func()
}

func (w *world) ask(name, instance string, expire time.Duration) *candidate {
	w.t.Helper()
	l := replica.NewLease(w.connect(name).Conn, replica.LeaseOptions{
		Holder: replica.Holder{Replica: name, Instance: instance}, Key: ledgertest.Key("hub"), Renew: renew, Expire: expire, Logger: w.log,
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- l.Run(ctx) }()
	stop := sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			w.t.Error(err)
		}
	})
	w.t.Cleanup(stop)
	return &candidate{Lease: l, stop: stop}
}

func TestOneHoldsTheLease(t *testing.T) {
	w := newWorld(t)
	const long = 20 * time.Second // a slow machine renews in time
	a := w.ask("a", "a-1", long)
	w.until("a to lead", a.Leading)
	b, c := w.ask("b", "b-1", long), w.ask("c", "c-1", long)
	end := time.Now().Add(10 * renew)
	for time.Now().Before(end) {
		if b.Leading() || c.Leading() {
			t.Fatal("another leads, though a renews")
		}
		time.Sleep(renew / 10)
	}
	w.until("all to know it", func() bool {
		want := replica.Holder{Replica: "a", Instance: "a-1"}
		return a.Leader() == want && b.Leader() == want && c.Leader() == want
	})
	changed := b.Changed()
	// Given back, it is taken long before it would have ended.
	given := time.Now()
	a.stop()
	if a.Leading() {
		t.Error("a leads after it stopped")
	}
	w.until("another to lead", func() bool { return b.Leading() != c.Leading() })
	t.Logf("taken after %s", time.Since(given))
	<-changed
}

// ends is how long a lease lasts whose end is waited for: a slow machine renews it in time.
const ends = 5 * time.Second

// TestALeaseEnds: a holder that dies, or that was frozen, leads no longer than
// the lease lasts, and another takes it.
func TestALeaseEnds(t *testing.T) {
	w := newWorld(t)
	conn := w.connect("a")
	ctx, cancel := context.WithCancel(t.Context())
	a := replica.NewLease(conn.Conn, replica.LeaseOptions{Holder: replica.Holder{Replica: "a", Instance: "a-1"}, Key: ledgertest.Key("hub"), Renew: renew, Expire: ends, Logger: slog.New(slog.DiscardHandler)})
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	w.until("a to lead", a.Leading)
	b := w.ask("b", "b-1", ends)
	w.until("b to know it", func() bool { return b.Leader().Replica == "a" })
	conn.Close() // it can neither renew nor give back
	died := time.Now()
	w.until("b to lead", func() bool {
		if b.Leading() && a.Leading() {
			t.Fatal("two lead")
		}
		return b.Leading()
	})
	t.Logf("taken after %s", time.Since(died))
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestARestartedHolderNeedNotWait: the process of before it is gone, whatever the
// lease says.
func TestARestartedHolderNeedNotWait(t *testing.T) {
	w := newWorld(t)
	long := replica.LeaseOptions{Key: ledgertest.Key("hub"), Renew: renew, Expire: patience, Logger: slog.New(slog.DiscardHandler)}
	run := func(instance string) (*replica.Lease, func()) {
		long.Holder = replica.Holder{Replica: "a", Instance: instance}
		conn := w.connect(instance)
		l := replica.NewLease(conn.Conn, long)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- l.Run(ctx) }()
		return l, func() {
			conn.Close()
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	}
	first, kill := run("a-1")
	w.until("the first to lead", first.Leading)
	kill()
	second, kill := run("a-2")
	defer kill()
	w.until("the second to lead", second.Leading)
}

// TestALostBucketIsMadeAgain: with the lease in it.
func TestALostBucketIsMadeAgain(t *testing.T) {
	w := newWorld(t)
	a, b := w.ask("a", "a-1", expire), w.ask("b", "b-1", expire)
	w.until("one to lead", func() bool { return a.Leading() != b.Leading() })
	js := js(w)
	if err := js.DeleteKeyValue(t.Context(), replica.LeaseBucket); err != nil {
		t.Fatal(err)
	}
	w.until("the bucket to be back", func() bool {
		kv, err := js.KeyValue(t.Context(), replica.LeaseBucket)
		if err != nil {
			return false
		}
		_, err = kv.Get(t.Context(), "decision-maker")
		return err == nil
	})
	w.until("one to lead", func() bool { return a.Leading() != b.Leading() })
}

// foreign writes what no hub signs into the bucket.
func (w *world) foreign(values ...string) {
	w.t.Helper()
	kv, err := js(w).KeyValue(w.t.Context(), replica.LeaseBucket)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, v := range values {
		if _, err := kv.PutString(w.t.Context(), "decision-maker", v); err != nil {
			w.t.Fatal(err)
		}
	}
}

// TestWhatNoHubWroteIsPassedOver: it takes the lease from nobody, gives it to
// nobody, and keeps nobody from taking one that ended.
func TestWhatNoHubWroteIsPassedOver(t *testing.T) {
	w := newWorld(t)
	const long = 20 * time.Second
	values := []string{
		"", "garbage", `{"type":"io.nats.jetstream.api.v1.stream_msg_get_response","message":{"position":1}}`,
		`{"replica":"c","instance":"c-1"}`, `{"replica":"c","instance":"c-1","released":true}`,
		`{"lease":"eyJyZXBsaWNhIjoiYyIsImluc3RhbmNlIjoiYy0xIn0=","signature":""}`,
	}
	a := w.ask("a", "a-1", long)
	w.until("a to lead", a.Leading)
	b := w.ask("b", "b-1", long)
	w.until("b to know it", func() bool { return b.Leader().Replica == "a" })
	for range 5 {
		w.foreign(values...)
		w.until("a to write again", func() bool {
			if !a.Leading() || b.Leading() || b.Leader().Replica != "a" {
				t.Fatalf("a leads: %v, b: %v, and b says %+v", a.Leading(), b.Leading(), b.Leader())
			}
			return w.signed()
		})
	}
	// Who comes then finds behind it who holds the lease.
	w.foreign(values...)
	c := w.ask("c", "c-1", long)
	w.until("c to know it", func() bool { return c.Leader().Replica == "a" })
	w.foreign(values...)
	given := time.Now()
	a.stop()
	w.until("another to lead", func() bool { return b.Leading() != c.Leading() })
	if took := time.Since(given); took > long/2 {
		t.Errorf("the lease was not given back: it took %s", took)
	}
}

// signed reports whether a hub wrote last.
func (w *world) signed() bool {
	w.t.Helper()
	kv, err := js(w).KeyValue(w.t.Context(), replica.LeaseBucket)
	if err != nil {
		w.t.Fatal(err)
	}
	e, err := kv.Get(w.t.Context(), "decision-maker")
	if err != nil {
		w.t.Fatal(err)
	}
	var v struct{ Lease, Signature []byte }
	return json.Unmarshal(e.Value(), &v) == nil && len(v.Signature) > 0
}

// TestALeaseEndsBehindWhatNoHubWrote: a dead holder's does, also while others
// write.
func TestALeaseEndsBehindWhatNoHubWrote(t *testing.T) {
	w := newWorld(t)
	ctx, cancel := context.WithCancel(t.Context())
	conn := w.connect("a")
	a := replica.NewLease(conn.Conn, replica.LeaseOptions{
		Holder: replica.Holder{Replica: "a", Instance: "a-1"}, Key: ledgertest.Key("hub"), Renew: renew, Expire: ends, Logger: slog.New(slog.DiscardHandler),
	})
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	w.until("a to lead", a.Leading)
	b := w.ask("b", "b-1", ends)
	w.until("b to know it", func() bool { return b.Leader().Replica == "a" })
	conn.Close()
	w.until("b to lead", func() bool {
		w.foreign("garbage")
		if a.Leading() && b.Leading() {
			t.Fatal("two lead")
		}
		return b.Leading()
	})
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
