package history_test

import (
	"errors"
	"os"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
)

// drop takes payloads out of the ledger as retention does: of versions below a
// position that a later event of the same object below it replaces.
func (w *world) drop(before ledger.Position, keep []ledger.Position) int {
	w.t.Helper()
	entries, err := w.Read(1, int(before)-1)
	if err != nil {
		w.t.Fatal(err)
	}
	last, events := map[ledger.ObjectKey]ledger.Position{}, map[ledger.Position]ledger.Event{}
	for _, entry := range entries {
		e, err := ledger.DecodeEvent(entry.Record.Event)
		if err != nil {
			w.t.Fatal(err)
		}
		if e.Object != (ledger.ObjectKey{}) {
			last[e.Object], events[entry.Position] = entry.Position, e
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropped = map[ledger.Position][]byte{}
	for pos, e := range events {
		if last[e.Object] == pos || slices.Contains(keep, pos) {
			continue
		}
		d, err := ledger.Drop(e, ledger.Retention)
		if err != nil {
			w.t.Fatal(err)
		}
		if w.dropped[pos], err = d.Encode(); err != nil {
			w.t.Fatal(err)
		}
	}
	return len(w.dropped)
}

// retain takes the payloads below a position that NeededOf leaves, with checkpoints
// from which what stays is rebuilt, and returns how many are gone.
func (w *world) retain(before ledger.Position) (history.Needed, int) {
	w.t.Helper()
	need, err := history.NeededOf(w, before, nil)
	if err != nil {
		w.t.Fatal(err)
	}
	kept := map[ledger.Position]*history.Checkpoint{}
	for _, pos := range need.Checkpoints {
		if kept[pos], err = history.MakeCheckpoint(w, pos, ledger.Digest{}, nil); err != nil {
			w.t.Fatal(err)
		}
	}
	w.base = func(pos ledger.Position) (out *history.Checkpoint) {
		for _, at := range need.Checkpoints {
			if at <= pos {
				out = kept[at]
			}
		}
		return out
	}
	return need, w.drop(need.Before, need.Payloads)
}

// TestALabelledRevisionThatWasRecordedLate: what was recorded between what it was
// compiled from and its record is not needed of it, and may be gone.
func TestALabelledRevisionThatWasRecordedLate(t *testing.T) {
	w, stop := newWorld(t)
	w.sync()
	w.mu.Lock()
	w.between = func() { w.mapping("web", "/late/") }
	w.mu.Unlock()
	w.mapping("web", "/sale/")
	w.settle()
	var sale federation.RevisionState
	w.wait("the revision", func(i hub.Inside) bool {
		for r := range i.Fleet.Revisions.All() {
			if r.Event == r.Position+2 {
				sale = *r
			}
		}
		return sale.Revision > 0
	})
	w.do(0, command.Request{Label: &command.LabelRequest{Revision: sale.Revision, Name: "sale"}})
	w.revise("web", "/after/")
	stop()
	if _, dropped := w.retain(w.Size() + 1); dropped == 0 {
		t.Fatal("nothing is gone")
	}
	m, err := history.Open(w, federation.DefaultFleet, history.Point{Position: sale.Event, Revision: sale.Revision}, w.base)
	if err != nil {
		t.Fatal(err)
	}
	if m.Result.Snapshot.Fingerprint() != sale.Fingerprint {
		t.Errorf("r%d is another", sale.Revision)
	}
}

// TestAHubStartsWithoutOldPayloads: when the payloads that NeededOf leaves are
// gone, a hub starts from a checkpoint, goes on, and what is labelled or later is as
// it was; without the checkpoint it says what it lacks.
func TestAHubStartsWithoutOldPayloads(t *testing.T) {
	cases := 0
	rapid.Check(t, func(t *rapid.T) {
		if cases++; cases > 20 && os.Getenv("CHANCERY_SOAK") == "" {
			return
		}
		w, stop := newWorld(t)
		defer func() { stop() }()
		w.sync()
		edits := func(n int) {
			for i := range n {
				w.edit(i, func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "pick") })
				if rapid.Bool().Draw(t, "pause") {
					w.settle()
				}
			}
			w.settle()
		}
		edits(rapid.IntRange(1, 15).Draw(t, "edits"))
		labelled := rapid.Uint64Range(1, w.revisions()).Draw(t, "labelled")
		w.do(0, command.Request{Label: &command.LabelRequest{Revision: labelled, Name: "sale"}})
		edits(rapid.IntRange(1, 15).Draw(t, "more edits"))
		stop()
		stop = func() {}
		size := w.Size()
		before := ledger.Position(rapid.Uint64Range(1, uint64(size)+1).Draw(t, "before"))
		state, err := history.Decisions(w, federation.DefaultFleet, size, nil)
		if err != nil {
			t.Fatal(err)
		}
		need, dropped := w.retain(before)
		points := []history.Point{{Position: size}}
		for r := range state.Fleet(federation.DefaultFleet).Revisions.All() {
			if r.Position+1 >= need.Before || r.Revision == labelled {
				points = append(points, history.Point{Position: r.Event, Revision: r.Revision})
			}
		}
		for _, p := range points {
			m, err := history.Open(w, federation.DefaultFleet, p, w.base)
			if err != nil {
				t.Fatalf("%+v, without %d payloads below %d: %v%s", p, dropped, need.Before, err, w.story())
			}
			if p.Revision > 0 && m.Result.Snapshot.Fingerprint() != m.Newest.Fingerprint {
				t.Fatalf("r%d is another", p.Revision)
			}
		}
		if _, err := history.Open(w, federation.DefaultFleet, points[0], nil); (dropped > 0) != errors.Is(err, ledger.ErrDropped) {
			t.Fatalf("without a checkpoint: %v", err)
		}
		stop = w.start("b")
		w.wait("the hub to have begun", func(i hub.Inside) bool { return i.State.Position >= size && i.State.Term > state.Term })
		w.settle()
	})
}
