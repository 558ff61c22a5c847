package history_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/projector"
)

// TestLastTurn: the change is found that gave an object its meaning, behind any number
// of versions that mean the same.
func TestLastTurn(t *testing.T) {
	store, err := boltstore.Open(filepath.Join(t.TempDir(), "ledger.db"), boltstore.Options{Hub: ledgertest.Public("hub"), Key: ledgertest.Key("hub"), Install: "test", SegmentBytes: 1000})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	east := ledgertest.NewCollector("east")
	add := func(ms ...ledger.Incoming) ledger.Position {
		t.Helper()
		ledgertest.MustAppend(t, store, ms...)
		return store.Size()
	}
	put := func(name, value string) ledger.Position { t.Helper(); return add(east.Put(name, value)) }
	version := func(name, value string) *projector.Object {
		e, err := ledger.DecodeEvent(ledgertest.NewCollector("east").Put(name, value).Record.Event)
		if err != nil {
			t.Fatal(err)
		}
		return &projector.Object{Raw: e.Data}
	}
	add(ledgertest.Opening(ledgertest.NewHub(), "one", "east")...)
	add(east.Begin())

	labels := []string{"value"} // that select
	for range 20 {
		put("web", "1")
	}
	before := put("web", "2")
	turned := put("web", "3")
	for i := range 100 {
		put("web", "3")
		put("api", fmt.Sprint(i))
	}
	deleted := add(east.Delete("api"))
	made := put("new", "1")
	left := put("left", "1")

	for _, c := range []struct {
		name string
		now  *projector.Object // nil: it is gone
		want history.Turn
	}{
		{"web", version("web", "3"), history.Turn{Before: turned - 1, Position: turned}},
		{"api", nil, history.Turn{Before: deleted - 1, Position: deleted}},
		{"new", version("new", "1"), history.Turn{Before: made - 1, Position: made}},
		{"left", nil, history.Turn{Before: left}}, // a list found it gone
		{"none", nil, history.Turn{}},
	} {
		got, err := history.LastTurn(t.Context(), store, east.Object(c.name), store.Size(), c.now, labels)
		if err != nil {
			t.Fatal(err)
		}
		if got.At.IsZero() != (got.Position == 0) || got.Before != c.want.Before || got.Position != c.want.Position {
			t.Errorf("%s turned %+v, want %+v", c.name, got, c.want)
		}
	}
	// As of an earlier position.
	got, err := history.LastTurn(t.Context(), store, east.Object("web"), before, version("web", "2"), labels)
	if err != nil || got.Position != before {
		t.Errorf("before it was changed it had turned %+v, %v", got, err)
	}
	// What came before it is not kept any more.
	root, err := store.Root(store.Size())
	if err != nil {
		t.Fatal(err)
	}
	note, err := ledger.SignCheckpoint(ledger.Checkpoint{Origin: ledger.CheckpointOrigin("test"), Size: store.Size(), Root: root}, ledgertest.Key("hub"))
	if err != nil {
		t.Fatal(err)
	}
	if err := store.SaveCheckpoint(note); err != nil {
		t.Fatal(err)
	}
	if n, err := store.Drop(t.Context(), turned+1, nil); n == 0 || err != nil {
		t.Fatalf("%d payloads are dropped, %v", n, err)
	}
	got, err = history.LastTurn(t.Context(), store, east.Object("web"), store.Size(), version("web", "3"), labels)
	if err != nil || got.Position != turned {
		t.Errorf("it turned %+v, %v, want position %d", got, err, turned)
	}
}
