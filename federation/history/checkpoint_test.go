package history_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
)

// checkpoints makes a checkpoint at every so many positions, each from the one
// before, through its encoding.
func checkpoints(t *testing.T, w *world, every int) (all []*history.Checkpoint) {
	t.Helper()
	var last *history.Checkpoint
	before := func(pos ledger.Position) *history.Checkpoint {
		if last == nil || last.Position > pos {
			return nil
		}
		return last
	}
	for pos := ledger.Position(every); pos <= w.Size(); pos += ledger.Position(every) {
		c, err := history.MakeCheckpoint(w, pos, ledger.DigestOf([]byte(fmt.Sprint(pos))), before)
		if err != nil {
			t.Fatal(err)
		}
		b, err := c.Encode(ledgertest.Key("hub"))
		if err != nil {
			t.Fatal(err)
		}
		again, err := history.MakeCheckpoint(w, pos, c.Root, nil)
		if err != nil {
			t.Fatal(err)
		}
		fresh, err := again.Encode(ledgertest.Key("hub"))
		if err != nil {
			t.Fatal(err)
		}
		if string(fresh) != string(b) {
			t.Errorf("a checkpoint at %d from the one before is another than one from the beginning", pos)
		}
		if c, err = history.DecodeCheckpoint(b, ledgertest.Public("hub")); err != nil {
			t.Fatal(err)
		}
		all, last = append(all, c), c
	}
	return all
}

// TestACheckpointChangesNothing: a moment that is rebuilt from a checkpoint is
// the one that is rebuilt from the beginning, down to unexported fields.
func TestACheckpointChangesNothing(t *testing.T) {
	seed := testbed.Seed(t)
	random := rand.New(rand.NewPCG(seed, 1))
	w := newTestWorld(t)
	for i := range 60 {
		w.edit(i, random.IntN)
		if random.IntN(3) == 0 {
			w.settle()
		}
	}
	w.settle()
	all := checkpoints(t, w, 7)
	used, held := 0, 0
	base := func(pos ledger.Position) (out *history.Checkpoint) {
		for _, c := range all {
			if c.Position <= pos {
				out = c
			}
		}
		if out != nil {
			used++
		}
		return out
	}
	points := []history.Point{{Position: w.Size()}}
	for range 25 {
		points = append(points, history.Point{Position: 1 + ledger.Position(random.Uint64N(uint64(w.Size())))})
	}
	whole, err := history.Open(w, federation.DefaultFleet, points[0], nil)
	if err != nil {
		t.Fatal(err)
	}
	for r := range whole.Fleet.Revisions.All() {
		points = append(points, history.Point{Position: r.Event, Revision: r.Revision})
	}
	for _, p := range points {
		want, err := history.Open(w, federation.DefaultFleet, p, nil)
		if err != nil {
			t.Fatal(err)
		}
		got, err := history.Open(w, federation.DefaultFleet, p, base)
		if err != nil {
			t.Fatal(err)
		}
		if got.Result.Snapshot.Fingerprint() != want.Result.Snapshot.Fingerprint() {
			t.Errorf("%+v compiles to %s, want %s", p, got.Result.Snapshot.Fingerprint().Short(), want.Result.Snapshot.Fingerprint().Short())
		}
		if p.Revision > 0 && got.Result.Snapshot.Fingerprint() != got.Newest.Fingerprint {
			t.Errorf("r%d is not what was recorded", p.Revision)
		}
		if diff := cmp.Diff(want.State, got.State, cmp.AllowUnexported(federation.State{}, federation.FleetState{}, federation.RevisionList{}), cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%+v: decisions: %s", p, diff)
		}
		if diff := cmp.Diff(want.Edges, got.Edges); diff != "" {
			t.Errorf("%+v: proofs: %s", p, diff)
		}
		if len(want.Held) > 0 {
			held++
		}
		for what, save := range map[string]func(*history.Moment) ([]byte, error){
			"state":      func(m *history.Moment) ([]byte, error) { return m.Basis.Objects.Save() },
			"departures": func(m *history.Moment) ([]byte, error) { return m.Basis.Departures.Save() },
			"holds":      func(m *history.Moment) ([]byte, error) { return m.Basis.HeldVersions.Save() },
			"basis":      func(m *history.Moment) ([]byte, error) { return m.Basis.Decisions.Save() },
			"objects":    func(m *history.Moment) ([]byte, error) { return json.Marshal([]any{m.Held, m.Kept}) },
		} {
			a, err := save(want)
			if err != nil {
				t.Fatal(err)
			}
			b, err := save(got)
			if err != nil {
				t.Fatal(err)
			}
			if string(a) != string(b) {
				t.Errorf("%+v: %s differ: %s", p, what, cmp.Diff(string(a), string(b)))
			}
		}
	}
	t.Logf("%d checkpoints, %d moments where something is held, %d uses", len(all), held, used)
	if used == 0 {
		t.Error("no checkpoint was used")
	}
}

// TestADamagedCheckpointIsNotUsed changes each of its bytes.
func TestADamagedCheckpointIsNotUsed(t *testing.T) {
	w := newTestWorld(t)
	c, err := history.MakeCheckpoint(w, 13, ledger.DigestOf(nil), nil)
	if err != nil {
		t.Fatal(err)
	}
	b, err := c.Encode(ledgertest.Key("hub"))
	if err != nil {
		t.Fatal(err)
	}
	for i := range b {
		bad := append([]byte(nil), b...)
		bad[i] ^= 1 << (i % 8)
		if _, err := history.DecodeCheckpoint(bad, ledgertest.Public("hub")); err == nil {
			t.Fatalf("byte %d is changed, and nobody minds", i)
		}
		if _, err := history.DecodeCheckpoint(b[:i], ledgertest.Public("hub")); err == nil {
			t.Fatalf("it ends at %d, and nobody minds", i)
		}
	}
}
