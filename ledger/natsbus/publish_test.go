package natsbus_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

func puts(c *ledgertest.Collector, n int) []natsbus.Message {
	ms := make([]natsbus.Message, n)
	for i := range ms {
		ms[i] = message(c.Put(fmt.Sprint("m", i), "1"))
	}
	return ms
}

func last(t *testing.T, p *plane) uint64 {
	t.Helper()
	js, err := jetstream.New(p.conn.Conn, jetstream.WithDefaultTimeout(patience))
	if err != nil {
		t.Fatal(err)
	}
	s, err := js.Stream(t.Context(), natsbus.StreamName)
	if err != nil {
		t.Fatal(err)
	}
	return s.CachedInfo().State.LastSeq
}

func TestPublishBatch(t *testing.T) {
	p, east := start(t, t.TempDir()), ledgertest.NewCollector("east")
	p.ensure(t)
	for _, n := range []int{0, 1, 2, natsbus.MaxBatch} {
		before := last(t, p)
		ack, err := p.pub.PublishBatch(t.Context(), puts(east, n))
		if err != nil {
			t.Fatalf("batch of %d: %v", n, err)
		}
		if got := last(t, p); got != before+uint64(n) || n > 0 && ack.StreamSeq != got {
			t.Errorf("batch of %d: the stream ends at %d, was at %d, acknowledged %d", n, got, before, ack.StreamSeq)
		}
	}
	if _, err := p.pub.PublishBatch(t.Context(), puts(east, natsbus.MaxBatch+1)); !errors.Is(err, natsbus.ErrRefused) {
		t.Errorf("a batch that is too large: %v, want ErrRefused", err)
	}
}

// TestBatchIsCut: a batch of which the stream has a part already.
func TestBatchIsCut(t *testing.T) {
	for name, had := range map[string][]int{
		"all of it":      {0, 1, 2, 3, 4, 5, 6, 7},
		"the beginning":  {0, 1, 2},
		"the first":      {0},
		"the end":        {6, 7},
		"here and there": {1, 4, 5},
	} {
		t.Run(name, func(t *testing.T) {
			p, east := start(t, t.TempDir()), ledgertest.NewCollector("east")
			p.ensure(t)
			ms := puts(east, 8)
			for _, i := range had {
				if _, err := p.pub.Publish(t.Context(), ms[i]); err != nil {
					t.Fatal(err)
				}
			}
			ack, err := p.pub.PublishBatch(t.Context(), ms)
			if err != nil {
				t.Fatal(err)
			}
			if got := last(t, p); got != 8 || ack.Duplicates != len(had) {
				t.Errorf("%d messages in the stream and %d duplicates, want 8 and %d", got, ack.Duplicates, len(had))
			}
		})
	}
}

func TestPublishErrors(t *testing.T) {
	p, east := start(t, t.TempDir()), ledgertest.NewCollector("east")
	m := message(east.Begin())
	if _, err := p.pub.Publish(t.Context(), m); !errors.Is(err, natsbus.ErrUnavailable) {
		t.Errorf("without a stream: %v, want ErrUnavailable", err)
	}
	if _, err := p.pub.PublishBatch(t.Context(), puts(east, 3)); !errors.Is(err, natsbus.ErrUnavailable) {
		t.Errorf("a batch without a stream: %v, want ErrUnavailable", err)
	}
	p.ensure(t)
	large := m
	large.Record.Event = []byte(strings.Repeat("x", 2<<20))
	if _, err := p.pub.Publish(t.Context(), large); !errors.Is(err, natsbus.ErrRefused) {
		t.Errorf("too large: %v, want ErrRefused", err)
	}
	// Somebody hears the message and says nothing: whether it is stored is not known.
	if _, err := p.conn.Subscribe("silent", func(*nats.Msg) {}); err != nil {
		t.Fatal(err)
	}
	silent := m
	silent.Subject = "silent"
	if _, err := natsbus.NewPublisher(p.conn, 100*time.Millisecond).Publish(t.Context(), silent); !errors.Is(err, natsbus.ErrUnknown) {
		t.Errorf("no answer: %v, want ErrUnknown", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := p.pub.Publish(ctx, m); !errors.Is(err, natsbus.ErrUnknown) {
		t.Errorf("cancelled: %v, want ErrUnknown", err)
	}
	p.stop()
	if _, err := p.pub.Publish(t.Context(), m); !errors.Is(err, natsbus.ErrUnavailable) {
		t.Errorf("without a connection: %v, want ErrUnavailable", err)
	}
}

// TestLargestEvent: an event of the greatest size passes stream and ledger.
func TestLargestEvent(t *testing.T) {
	p, h, east, s := start(t, t.TempDir()), ledgertest.NewHub(), ledgertest.NewCollector("east"), store(t, "a.db")
	follow(t, p, s, natsbus.FollowerOptions{})
	p.begin(t, h, "east")
	p.publish(t, east.Begin())
	room := ledger.MaxEventBytes - len(east.Put("large", "").Record.Event)
	east.Rewind(1)
	large := east.Put("large", strings.Repeat("x", room))
	if len(large.Record.Event) != ledger.MaxEventBytes {
		t.Fatalf("the event has %d bytes", len(large.Record.Event))
	}
	p.publish(t, large)
	wait(t, s, 5)
}

func TestEnsureStream(t *testing.T) {
	p := start(t, t.TempDir())
	inc := p.ensure(t)
	if again := p.ensure(t); inc == "" || again != inc {
		t.Errorf("incarnations %q and %q of one stream", inc, again)
	}
	js, err := jetstream.New(p.conn.Conn, jetstream.WithDefaultTimeout(patience))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ensure(t, p.conn, natsbus.StreamOptions{MaxAge: time.Hour}); err != nil {
		t.Errorf("another limit: %v", err)
	}
	s, err := js.Stream(t.Context(), natsbus.StreamName)
	if err != nil {
		t.Fatal(err)
	}
	if got := s.CachedInfo().Config.MaxAge; got != time.Hour {
		t.Errorf("max_age is %s, want 1h", got)
	}
	deleteStream(t, p)
	wrong := jetstream.StreamConfig{
		Name: natsbus.StreamName, Subjects: []string{"chancery.event.>"}, Storage: jetstream.MemoryStorage,
		Discard: jetstream.DiscardNew, MaxMsgsPerSubject: 1,
	}
	if _, err := js.CreateStream(t.Context(), wrong); err != nil {
		t.Fatal(err)
	}
	_, err = ensure(t, p.conn, natsbus.StreamOptions{})
	if !errors.Is(err, natsbus.ErrStreamSettings) {
		t.Fatalf("%v, want ErrStreamSettings", err)
	}
	for _, name := range []string{"subjects", "storage", "discard", "max_msgs_per_subject", "allow_direct", "allow_atomic", "chancery.dev/incarnation"} {
		if !strings.Contains(err.Error(), name) {
			t.Errorf("%v does not name %s", err, name)
		}
	}
}

func TestControl(t *testing.T) {
	for _, c := range []natsbus.Control{
		{Trim: &natsbus.Trim{Epoch: 1, Instance: "a", N: 7}},
		{Resend: &natsbus.Resend{Epoch: 1, Instance: "a", N: 3}},
		{Claim: &natsbus.Claim{Epoch: 2}},
	} {
		b, err := c.Encode()
		if err != nil {
			t.Fatal(err)
		}
		got, err := natsbus.DecodeControl(b)
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(c, got); d != "" {
			t.Errorf("%s (-want +got):\n%s", b, d)
		}
	}
	for _, bad := range []string{"", "{}", "[]", `{"trim":{},"claim":{}}`, `{"claim":{"epoch":-1}}`, `{"claim":{"epoch":1}}` + strings.Repeat(" ", natsbus.MaxControlBytes)} {
		if _, err := natsbus.DecodeControl([]byte(bad)); !errors.Is(err, natsbus.ErrControl) {
			t.Errorf("%.40q: %v, want ErrControl", bad, err)
		}
	}
	if _, err := (natsbus.Control{}).Encode(); err == nil {
		t.Error("an empty control message is encoded")
	}
}
