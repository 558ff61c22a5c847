package ledgertest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/ledger"
)

// Store is the interface of a store under test.
type Store interface {
	Append(ctx context.Context, batch []ledger.Incoming) ([]ledger.Result, error)
	Size() ledger.Position
	Root(size ledger.Position) (ledger.Digest, error)
	Read(from ledger.Position, limit int) ([]ledger.Entry, error)
	Admission() *ledger.Admission
}

// TestStore runs the test suite. open returns an empty store whose hub has the key Public("hub").
// It also arranges for the store to be closed.
func TestStore(t *testing.T, open func(t *testing.T) Store) {
	for _, c := range []struct {
		name string
		run  func(t *testing.T, s Store)
	}{
		{"empty", testEmpty},
		{"outcomes", testOutcomes},
		{"unknown", testUnknown},
		{"bytes", testBytes},
		{"batching", func(t *testing.T, s Store) { testBatching(t, s, open(t)) }},
		{"redelivery", testRedelivery},
		{"incarnations", testIncarnations},
		{"too many", testTooMany},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, open(t)) })
	}
}

func testEmpty(t *testing.T, s Store) {
	if got := s.Size(); got != 0 {
		t.Errorf("size %d, want 0", got)
	}
	if got := root(t, s, 0); got != ledger.DigestOf(nil) {
		t.Errorf("root of nothing is %s, want the digest of nothing (RFC 6962)", got)
	}
	if _, err := s.Root(1); err == nil {
		t.Error("root at 1 of an empty ledger is no error")
	}
	if es, err := s.Read(1, 10); err != nil || len(es) != 0 {
		t.Errorf("read %v, %v; want nothing", es, err)
	}
}

func testOutcomes(t *testing.T, s Store) {
	h, east := NewHub(), NewCollector("east")
	stranger := NewCollector("west")
	MustAppend(t, s, Opening(h, "one", "east")...)
	east.Epoch = 1
	east.Rewind(7)
	early := east.Put("early", "1") // epoch 1 is not claimed yet
	east.Epoch = 0
	begin := east.Begin()
	first := east.Put("web", "1")
	east.Rewind(3)
	gap := east.Put("web", "3")
	forged := east.Put("web", "4")
	forged.Record.Signature = bytes.Repeat([]byte{7}, len(forged.Record.Signature))
	elsewhere := east.Put("other", "5")
	elsewhere.Subject = ledger.SyncSubject("east")
	garbage := ledger.Incoming{Record: ledger.Record{Event: []byte("{"), Signature: make([]byte, 64)}, Subject: ledger.SyncSubject("east")}
	got := MustAppend(t, s, early, begin, first, first, gap, forged, elsewhere, stranger.Begin(), garbage)
	want := []ledger.Outcome{ledger.Gap, ledger.Append, ledger.Append, ledger.Skip, ledger.Gap, ledger.Refuse, ledger.Refuse, ledger.Refuse, ledger.Refuse}
	if d := cmp.Diff(want, outcomes(got)); d != "" {
		t.Fatalf("outcomes (-want +got):\n%s", d)
	}
	if e, n := got[0].WantEpoch, got[0].WantN; e != 1 || n != 0 {
		t.Errorf("an event of no epoch asks for %d/%d, want 1/0", e, n)
	}
	if e, n := got[4].WantEpoch, got[4].WantN; e != 1 || n != 2 {
		t.Errorf("a gap asks for %d/%d, want 1/2", e, n)
	}
	if got[1].Position != 4 || got[2].Position != 5 || got[3].Position != 0 {
		t.Errorf("positions %d, %d, %d; want 4, 5, 0", got[1].Position, got[2].Position, got[3].Position)
	}
	if got := s.Size(); got != 5 {
		t.Errorf("size %d, want 5", got)
	}
	p, ok := s.Admission().Progress("east")
	if want := (ledger.Progress{Epoch: 1, Instance: "east-a", NextN: 2}); !ok || p != want {
		t.Errorf("progress %+v, want %+v", p, want)
	}
}

// testUnknown: what a newer collector says is kept, and what it says next is next.
func testUnknown(t *testing.T, s Store) {
	h, east := NewHub(), NewCollector("east")
	object := east.Object("web")
	ms := append(Opening(h, "one", "east"), east.Begin(), east.Say("dev.chancery.cluster.weather.v1", `{}`), east.object("dev.chancery.object.put.v2", "web", nil), east.Put("web", "1"))
	MustAppend(t, s, ms...)
	if got := s.Size(); got != ledger.Position(len(ms)) {
		t.Errorf("%d of %d events recorded", got, len(ms))
	}
	// Of an unknown type too, a collector speaks for its own cluster only.
	other := NewCollector("west").Object("web")
	for _, e := range []ledger.Event{
		{Type: "dev.chancery.object.put.v2", Subject: other.Subject(), Object: other},
		{Type: "dev.chancery.cluster.weather.v1", Subject: ledger.SyncSubject("west")},
		{Type: "dev.chancery.cluster.weather.v1", Subject: object.Subject(), Object: object},
	} {
		got := MustAppend(t, s, east.sign(e, 4))
		if got[0].Outcome != ledger.Refuse {
			t.Errorf("%s on %s: %s, want refuse", e.Type, e.Subject, got[0].Outcome)
		}
	}
}

func testBytes(t *testing.T, s Store) {
	h, east := NewHub(), NewCollector("east")
	ms := append(Opening(h, "one", "east"), east.Begin(), east.Put("web", "1"), east.Delete("web"))
	MustAppend(t, s, ms...)
	entries, err := s.Read(0, 100)
	if err != nil || len(entries) != len(ms) {
		t.Fatalf("read %d records, %v; want %d", len(entries), err, len(ms))
	}
	for i, e := range entries {
		if e.Position != ledger.Position(i+1) || !bytes.Equal(e.Record.Event, ms[i].Record.Event) || !bytes.Equal(e.Record.Signature, ms[i].Record.Signature) {
			t.Errorf("record %d is not what was appended", i+1)
		}
	}
	part, err := s.Read(3, 2)
	if err != nil || len(part) != 2 || part[0].Position != 3 || part[1].Position != 4 {
		t.Errorf("read from 3, at most 2: %v, %v", part, err)
	}
}

func testBatching(t *testing.T, a, b Store) {
	ms := Story(200)
	MustAppend(t, a, ms...)
	for i, size := 0, 1; i < len(ms); i, size = i+size, size%7+1 {
		MustAppend(t, b, ms[i:min(i+size, len(ms))]...)
	}
	if a.Size() != b.Size() || root(t, a, a.Size()) != root(t, b, b.Size()) {
		t.Errorf("the same records give %d %s and %d %s", a.Size(), root(t, a, a.Size()), b.Size(), root(t, b, b.Size()))
	}
	x, _ := a.Admission().Save()
	y, _ := b.Admission().Save()
	if d := cmp.Diff(string(x), string(y)); d != "" {
		t.Errorf("admission differs:\n%s", d)
	}
}

func testRedelivery(t *testing.T, s Store) {
	ms := Story(20)
	MustAppend(t, s, ms...)
	before := root(t, s, s.Size())
	for _, r := range MustAppend(t, s, ms...) {
		if r.Outcome != ledger.Skip {
			t.Fatalf("event %s again: %s, want skip", r.Event.ID, r.Outcome)
		}
	}
	if got := root(t, s, s.Size()); got != before {
		t.Error("redelivery changes the root")
	}
}

// testIncarnations checks that an incarnation begins once, and only at the end of the ledger that it names.
func testIncarnations(t *testing.T, s Store) {
	h := NewHub()
	MustAppend(t, s, Opening(h, "one", "east")...)
	size := s.Size()
	got := MustAppend(t, s,
		h.StreamBegun("two", size+1, ledger.DigestOf(nil)),
		h.StreamBegun("two", size-1, root(t, s, size-1)),
		h.StreamBegun("two", size, ledger.DigestOf([]byte("another root"))),
		h.StreamBegun("two", size, root(t, s, size)),
		h.StreamBegun("two", size, root(t, s, size)),
	)
	want := []ledger.Outcome{ledger.Refuse, ledger.Refuse, ledger.Refuse, ledger.Append, ledger.Skip}
	if d := cmp.Diff(want, outcomes(got)); d != "" {
		t.Errorf("outcomes (-want +got):\n%s", d)
	}
	if got := s.Admission().Incarnation(); got != "two" {
		t.Errorf("incarnation %q, want two", got)
	}
}

func testTooMany(t *testing.T, s Store) {
	if _, err := s.Append(t.Context(), make([]ledger.Incoming, ledger.MaxAppend+1)); err == nil {
		t.Errorf("%d records in one append are no error", ledger.MaxAppend+1)
	}
}

// Story returns the messages of an install with two clusters and about n changes. Some are
// duplicates, and some are refused.
func Story(n int) []ledger.Incoming {
	h := NewHub()
	ms := Opening(h, "one", "east", "west")
	cs := []*Collector{NewCollector("east"), NewCollector("west")}
	for _, c := range cs {
		ms = append(ms, c.Begin())
	}
	for i := range n {
		c := cs[i%2]
		name := fmt.Sprintf("m%d", i%17)
		switch {
		case i%23 == 22:
			ms = append(ms, c.Begin())
		case i%11 == 10:
			ms = append(ms, ms[len(ms)-3])
		case i%7 == 6:
			ms = append(ms, c.Delete(name))
		default:
			ms = append(ms, c.Put(name, fmt.Sprint(i)))
		}
	}
	return ms
}

// MustAppend appends a batch and fails the test on an error.
func MustAppend(t testing.TB, s Store, batch ...ledger.Incoming) []ledger.Result {
	t.Helper()
	var out []ledger.Result
	for part := range slices.Chunk(batch, ledger.MaxAppend) {
		rs, err := s.Append(t.Context(), part)
		if err != nil {
			t.Fatalf("append: %v", err)
		}
		out = append(out, rs...)
	}
	return out
}

func root(t testing.TB, s Store, size ledger.Position) ledger.Digest {
	t.Helper()
	d, err := s.Root(size)
	if err != nil {
		t.Fatalf("root at %d: %v", size, err)
	}
	return d
}

func outcomes(rs []ledger.Result) []ledger.Outcome {
	out := make([]ledger.Outcome, len(rs))
	for i, r := range rs {
		out[i] = r.Outcome
	}
	return out
}
