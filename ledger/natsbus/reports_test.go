package natsbus_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"
	"pgregory.net/rapid"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// fact is an item of these tests: a name and its value, "" to forget it.
type fact struct{ Name, Value string }

func facts(items ...fact) []json.RawMessage {
	out := make([]json.RawMessage, len(items))
	for i, f := range items {
		out[i], _ = json.Marshal(f) // of strings
	}
	return out
}

// learn applies a set to what is known.
func learn(known map[string]string, set natsbus.ReportSet) map[string]string {
	if set.Full {
		known = map[string]string{}
	}
	for _, item := range set.Items {
		var f fact
		if err := json.Unmarshal(item, &f); err != nil {
			panic(err)
		}
		if delete(known, f.Name); f.Value != "" {
			known[f.Name] = f.Value
		}
	}
	return known
}

// Whatever is lost or repeated on the way: a reader that takes itself for synced knows what
// the sender said up to some message, and after a full set, all of it.
func TestReadersKnowWhatTheyMiss(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var reader natsbus.ReportsReader
		truth, known := map[string]string{}, map[string]string{}
		after := map[string]map[string]string{} // what was true after a message
		stream, term, n := 1, uint64(1), uint64(0)
		deliver := func(m natsbus.Reports) {
			if rapid.IntRange(0, 5).Draw(t, "fate") == 0 {
				return
			}
			for range rapid.SampledFrom([]int{1, 1, 1, 2}).Draw(t, "times") {
				if set := reader.Take(m); set != nil {
					known = learn(known, *set)
				}
			}
			if a := reader.Newest(); reader.Synced() {
				if diff := cmp.Diff(after[fmt.Sprint(a.Stream, a.N)], known); diff != "" {
					t.Fatalf("synced at %v, and wrong: %s", a, diff)
				}
			}
		}
		message := func() natsbus.Reports {
			n++
			return natsbus.Reports{Term: term, Stream: fmt.Sprint(stream), N: n}
		}
		mark := func() {
			c := map[string]string{}
			for k, v := range truth {
				c[k] = v
			}
			after[fmt.Sprint(fmt.Sprint(stream), n)] = c
		}
		full := func() {
			var all []fact
			for k, v := range truth {
				all = append(all, fact{k, v})
			}
			parts := rapid.IntRange(1, 3).Draw(t, "parts")
			for p := range parts {
				m := message()
				m.Part, m.Parts = p+1, parts
				m.Items = facts(all[len(all)*p/parts : len(all)*(p+1)/parts]...)
				mark()
				deliver(m)
			}
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch rapid.IntRange(0, 9).Draw(t, "step") {
			case 0:
				full()
			case 1: // another sender
				stream, term, n = stream+1, term+1, 0
				full()
			case 2: // an overtaken one
				if term > 1 {
					reader.Take(natsbus.Reports{Term: term - 1, Stream: "old", N: 7, Part: 1, Parts: 1, Items: facts(fact{"a", "wrong"})})
				}
			case 3:
				deliver(natsbus.Reports{Term: term, Stream: fmt.Sprint(stream), N: n, Beat: true})
			default:
				f := fact{rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(t, "name"), rapid.SampledFrom([]string{"", "1", "2", "3"}).Draw(t, "value")}
				truth = learn(truth, natsbus.ReportSet{Items: facts(f)})
				m := message()
				m.Items = facts(f)
				mark()
				deliver(m)
			}
		}
		// A beat that arrives shows what is missing, and a full set ends it.
		reader.Take(natsbus.Reports{Term: term, Stream: fmt.Sprint(stream), N: n, Beat: true})
		if reader.Synced() {
			if diff := cmp.Diff(truth, known); diff != "" {
				t.Fatalf("synced after a beat, and wrong: %s", diff)
			}
		}
		m := message()
		m.Part, m.Parts = 1, 1
		for k, v := range truth {
			m.Items = append(m.Items, facts(fact{k, v})...)
		}
		if set := reader.Take(m); set == nil || !set.Full || !reader.Synced() {
			t.Fatalf("a full set of one part is not taken: %v", set)
		} else if diff := cmp.Diff(truth, learn(known, *set)); diff != "" {
			t.Fatalf("a full set is wrong: %s", diff)
		}
	})
}

func TestReportsAreBounded(t *testing.T) {
	ok := natsbus.Reports{Term: 1, Stream: "s", N: 1, Items: facts(fact{"a", "b"})}
	b, err := ok.Encode()
	if err != nil {
		t.Fatal(err)
	}
	got, err := natsbus.DecodeReports(b)
	if diff := cmp.Diff(ok, got); err != nil || diff != "" {
		t.Errorf("decoded: %v %s", err, diff)
	}
	bad := map[string]natsbus.Reports{
		"no stream":      {N: 1},
		"no number":      {Stream: "s"},
		"no part":        {Stream: "s", N: 1, Parts: 2},
		"part too many":  {Stream: "s", N: 1, Part: 3, Parts: 2},
		"negative":       {Stream: "s", N: 1, Part: -1, Parts: -1},
		"beat with item": {Stream: "s", Beat: true, Items: facts(fact{"a", "b"})},
		"too large":      {Stream: "s", N: 1, Items: facts(fact{"a", strings.Repeat("x", natsbus.MaxReportsBytes)})},
	}
	for name, r := range bad {
		if _, err := r.Encode(); !errors.Is(err, natsbus.ErrReports) {
			t.Errorf("%s is encoded: %v", name, err)
		}
		raw, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := natsbus.DecodeReports(raw); !errors.Is(err, natsbus.ErrReports) {
			t.Errorf("%s is decoded: %v", name, err)
		}
	}
	if _, err := natsbus.DecodeReports([]byte("{")); !errors.Is(err, natsbus.ErrReports) {
		t.Errorf("garbage is decoded: %v", err)
	}
}

// listener follows reports and keeps what it learns.
type listener struct {
	mu      sync.Mutex
	known   map[string]string
	fulls   int
	changed chan struct{}
}

func listen(t *testing.T, nc *natsbus.Conn, cluster ledger.ClusterName) *listener {
	t.Helper()
	l := &listener{known: map[string]string{}, changed: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- natsbus.FollowReports(ctx, nc.Conn, cluster, func(s natsbus.ReportSet) {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.known = learn(l.known, s)
			if s.Full {
				l.fulls++
			}
			select {
			case l.changed <- struct{}{}:
			default:
			}
		}, nil)
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("follow: %v", err)
		}
	})
	return l
}

func (l *listener) until(t *testing.T, what string, ok func(map[string]string) bool) {
	t.Helper()
	timeout := time.After(patience)
	for {
		l.mu.Lock()
		done := ok(l.known)
		l.mu.Unlock()
		if done {
			return
		}
		select {
		case <-l.changed:
		case <-timeout:
			t.Fatalf("waited for %s", what)
		}
	}
}

func TestReportsReachTheCollectorOfTheCluster(t *testing.T) {
	conn := startServer(t, newAuthority(t), nil).inside
	sender := natsbus.NewReportsSender(conn.Conn, "one")
	// Ten thousand items of some size are several messages.
	var all []fact
	for i := range 10_000 {
		all = append(all, fact{fmt.Sprintf("n%05d", i), strings.Repeat("v", 300)})
	}
	sub, err := natsbus.SubscribeReportsAsks(conn.Conn, func(c ledger.ClusterName) {
		if err := sender.Send(1, c, true, facts(all...)); err != nil && !errors.Is(err, nats.ErrConnectionClosed) { // the test is over
			t.Errorf("send: %v", err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	east, west := listen(t, conn, "east"), listen(t, conn, "west")
	everything := func(k map[string]string) bool { return len(k) == len(all) }
	east.until(t, "the full set", everything)
	west.until(t, "the full set", everything)
	if err := sender.Send(1, "east", false, facts(fact{"n00001", ""}, fact{"new", "1"})); err != nil {
		t.Fatal(err)
	}
	east.until(t, "the change", func(k map[string]string) bool { return k["new"] == "1" && k["n00001"] == "" })
	west.mu.Lock()
	if west.known["new"] != "" {
		t.Errorf("west was told of east")
	}
	west.mu.Unlock()

	// Another hub begins: its first change follows nothing that east knows, so it asks.
	if err := sub.Unsubscribe(); err != nil {
		t.Fatal(err)
	}
	all = []fact{{"only", "2"}}
	second := natsbus.NewReportsSender(conn.Conn, "two")
	if _, err := natsbus.SubscribeReportsAsks(conn.Conn, func(c ledger.ClusterName) {
		if err := second.Send(2, c, true, facts(all...)); err != nil && !errors.Is(err, nats.ErrConnectionClosed) {
			t.Errorf("send: %v", err)
		}
	}); err != nil {
		t.Fatal(err)
	}
	if err := second.Beat(2, "east"); err != nil {
		t.Fatal(err)
	}
	east.until(t, "the second hub's set", func(k map[string]string) bool { return len(k) == 1 && k["only"] == "2" })
}
