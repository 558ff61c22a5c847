package history_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// edit does one of the things that happen to an install, chosen by pick: 0 ≤
// pick(n) < n.
func (w *world) edit(i int, pick func(n int) int) {
	name := fmt.Sprintf("m%d", pick(8))
	switch pick(15) {
	case 0, 1, 2, 3:
		w.mapping(name, fmt.Sprintf("/p%d/", pick(50)))
	case 4:
		w.put("Mapping", name, `{"hostname":"*","prefix":17}`, "mallory") // rejected
	case 5:
		w.mapping(name, hated) // refused by the validator
	case 6:
		w.remove(key("Mapping", name))
	case 7:
		w.remove(key("Secret", "cert"))
	case 8:
		w.put("Secret", "cert", fmt.Sprintf(`{"keys":{"tls.crt":"x%d","tls.key":"y"}}`, pick(3)), "ann")
	case 9:
		w.put("Host", fmt.Sprintf("h%d", pick(3)), fmt.Sprintf(`{"hostname":"h%d.example.com","tlsSecret":{"name":"cert"}}`, pick(3)), "ann")
	case 10:
		w.hold(i, command.Request{Rollback: &command.RollbackRequest{Pin: true}}, pick)
	case 11:
		w.hold(i, command.Request{Rollback: &command.RollbackRequest{Force: true, Consent: true}}, pick)
	case 12:
		w.hold(i, command.Request{Freeze: &command.FreezeRequest{}}, pick)
	case 13:
		w.hold(i, command.Request{}, pick)
	case 14:
		w.put("Mapping", name, fmt.Sprintf(`{"hostname":"shop.example.com","prefix":"/s%d/","service":"10.0.0.1:9000","timeout_ms":%d}`, pick(9), 1000+pick(9)), "ann")
	}
}

// hold makes a hold, or where there is none to make or are some already ends one.
func (w *world) hold(i int, r command.Request, pick func(int) int) {
	w.t.Helper()
	nothing := r.Rollback == nil && r.Freeze == nil
	w.wait("an answer", func(in hub.Inside) bool {
		if n := len(in.Fleet.Holds); n > 0 && (nothing || n > 2) {
			r = command.Request{Release: &command.ReleaseRequest{ID: in.Fleet.Holds[pick(n)].ID}}
		}
		return true
	})
	if !nothing || r.Release != nil {
		w.do(i, r)
	}
}

// do carries out a command, which may be refused.
func (w *world) do(i int, r command.Request) {
	w.t.Helper()
	r.Actor, r.Reason = ledger.Actor{Name: "op", Source: "operator"}, "test"
	if _, err := w.hub.Do(contextOf(w.t), r); err != nil && !errors.Is(err, command.ErrRefused) {
		w.t.Fatalf("edit %d: %v", i, err)
	}
}

// checkpoint makes a checkpoint at a position, from which the next hub begins.
func (w *world) checkpoint(pos uint64) {
	w.t.Helper()
	c, err := history.MakeCheckpoint(w, ledger.Position(pos), ledger.Digest{}, nil)
	if err != nil {
		w.t.Fatal(err)
	}
	w.base = func(to ledger.Position) *history.Checkpoint {
		if to < c.Position {
			return nil
		}
		return c
	}
}

// TestReplayIsWhatWas: whatever happens to an install, and at whatever pace,
// every fingerprint that its hub recorded comes out of the ledger again, with a
// hub that began from a checkpoint as with one that folded all.
func TestReplayIsWhatWas(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w, stop := newWorld(t)
		defer func() { stop() }()
		w.sync()
		restart := rapid.IntRange(0, 40).Draw(t, "restart")
		for i := range rapid.IntRange(1, 40).Draw(t, "edits") {
			w.edit(i, func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "pick") })
			if rapid.Bool().Draw(t, "pause") {
				w.settle()
			}
			if i == restart {
				stop()
				w.checkpoint(rapid.Uint64Range(1, uint64(w.Size())).Draw(t, "checkpoint"))
				stop = w.start("b")
			}
		}
		w.settle()
		n := w.revisions()
		out, err := history.Replay(w, history.Query{Fleet: federation.DefaultFleet, To: n, Build: "test", Recorded: w.Get})
		if err != nil {
			t.Fatal(err)
		}
		if out.Different > 0 || out.From != 1 || out.To != n || out.Same != int(n) {
			t.Fatalf("%d revisions: %+v%s", n, out, w.story())
		}
	})
}

// TestReplayOfMany replays a long history and parts of it: 300 revisions, and
// 2,000 with CHANCERY_SOAK: a rollback is planned over all that was.
func TestReplayOfMany(t *testing.T) {
	many := 300
	switch {
	case os.Getenv("CHANCERY_SOAK") != "":
		many = 2_000
	case testing.Short():
		many = 50
	}
	seed := testbed.Seed(t)
	random := rand.New(rand.NewPCG(seed, 1))
	w := newTestWorld(t)
	for i, n := 0, w.revisions(); n < uint64(many); i++ {
		w.edit(i, random.IntN)
		w.mapping("steady", fmt.Sprintf("/steady/%d/", i))
		w.settle()
		n = w.revisions()
	}
	w.settle()
	n := w.revisions()
	began := time.Now()
	told := 0
	out, err := history.Replay(w, history.Query{
		Fleet: federation.DefaultFleet, To: n, Build: "test", Recorded: w.Get,
		Each: func(r history.Rebuilt, s *projector.Snapshot, total int) error {
			if told++; total != int(n) || r.Revision != uint64(told) || s.Fingerprint() != r.Rebuilt {
				t.Errorf("told %d: r%d of %d", told, r.Revision, total)
			}
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d revisions of %d events in %v", n, w.Size(), time.Since(began))
	if out.Different > 0 || out.Same != int(n) || told != int(n) {
		t.Fatalf("%d revisions: %+v%s", n, out, w.story())
	}
	// Any part alone is what it is as a part of the whole.
	for range 5 {
		from := 1 + random.Uint64N(n)
		to := from + random.Uint64N(n-from+1)
		out, err := history.Replay(w, history.Query{Fleet: federation.DefaultFleet, From: from, To: to})
		if err != nil {
			t.Fatal(err)
		}
		if out.Different > 0 || out.Same != int(to-from)+1 {
			t.Errorf("r%d..r%d: %+v", from, to, out)
		}
	}
}

// broken is a ledger of which one revision was recorded with another fingerprint.
type broken struct {
	history.Ledger
	revision uint64
}

func (b broken) Read(from ledger.Position, limit int) ([]ledger.Entry, error) {
	entries, err := b.Ledger.Read(from, limit)
	for i, e := range entries {
		text := string(e.Record.Event)
		mark := fmt.Sprintf(`"revision":%d,`, b.revision)
		at := strings.Index(text, `"fingerprint":"sha256:`)
		if at > 0 && strings.Contains(text, "decision.revision") && strings.Contains(text, mark) {
			at += len(`"fingerprint":"sha256:`)
			digit := "0"
			if text[at] == '0' {
				digit = "1"
			}
			entries[i].Record.Event = []byte(text[:at] + digit + text[at+1:])
		}
	}
	return entries, err
}

// TestReplaySaysWhatDiffers: a fingerprint that does not come out again is
// found, and no other is doubted.
func TestReplaySaysWhatDiffers(t *testing.T) {
	w := newTestWorld(t)
	for i := range 5 {
		w.revise("web", fmt.Sprintf("/%d/", i))
	}
	n := w.revisions()
	// The decisions after a forged one do not follow it: only the last can be.
	out, err := history.Replay(broken{w, n}, history.Query{Fleet: federation.DefaultFleet, Build: "other"})
	if err != nil {
		t.Fatal(err)
	}
	if out.Different != 1 || out.Same != int(n)-1 || len(out.Revisions) != 1 || out.Revisions[0].Revision != n || out.Revisions[0].Same {
		t.Errorf("replayed %+v", out)
	}
	if diff := cmp.Diff([]string{"test"}, out.Missing); diff != "" {
		t.Errorf("missing builds: %s", diff)
	}
}

// TestReplayWithout takes a change out of history.
func TestReplayWithout(t *testing.T) {
	w := newTestWorld(t)
	w.revise("api", "/api/")
	w.revise("web", "/before/")
	before := w.revisions()
	bad := w.revise("web", "/bad/")
	w.revise("other", "/other/")
	after := w.revisions()
	if after != before+2 {
		t.Fatalf("r%d, then r%d", before, after)
	}
	for name, without := range map[string]history.Without{
		"a version": {Object: key("Mapping", "web"), Digest: bad}, "all since": {Object: key("Mapping", "web")},
	} {
		out, err := history.Replay(w, history.Query{Fleet: federation.DefaultFleet, From: before, Without: &without, Recorded: w.Get})
		if err != nil {
			t.Fatal(err)
		}
		if out.Taken != 1 || out.Same != 1 || out.Different != 2 || len(out.Revisions) != 2 {
			t.Fatalf("%s: %+v", name, out)
		}
		if r := out.Revisions[0]; r.As != before || !r.Compared || !r.Meaning || len(r.Resources) == 0 {
			t.Errorf("%s: without the change r%d is not r%d again: %+v", name, r.Revision, before, r)
		}
		if r := out.Revisions[1]; r.As != 0 || !slices.ContainsFunc(r.Resources, func(c history.ResourceChange) bool { return c.What == "changed" }) {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestReplayOfNothing(t *testing.T) {
	w := newTestWorld(t)
	n := w.revisions()
	for _, q := range []history.Query{{From: 1, To: n + 1}, {From: n + 1, To: n + 1}, {From: 2, To: 1}} {
		q.Fleet = federation.DefaultFleet
		if _, err := history.Replay(w, q); err == nil {
			t.Errorf("replay of r%d..r%d says nothing", q.From, q.To)
		}
	}
	var missing *history.NoRevisionError
	if _, err := history.Replay(w, history.Query{Fleet: "other"}); !errors.As(err, &missing) || missing.Newest != 0 {
		t.Errorf("replay of an unknown fleet: %v", err)
	}
	stop := errors.New("enough")
	if _, err := history.Replay(w, history.Query{Fleet: federation.DefaultFleet, Each: func(history.Rebuilt, *projector.Snapshot, int) error { return stop }}); !errors.Is(err, stop) {
		t.Errorf("it goes on after %v", err)
	}
}

// An object that breaks while a pin hides it has no version to keep. The release then leaves the target as it is.
func TestReplayOfAnObjectThatBrokeBehindAPin(t *testing.T) {
	w := newTestWorld(t)
	w.revise("web", "/one/")
	w.revise("api", "/api/")
	w.do(0, command.Request{Rollback: &command.RollbackRequest{Pin: true}})
	w.wait("the pin to be served", func(i hub.Inside) bool {
		return i.Fleet.Pinned() != nil && i.Fleet.Target.Revision == i.Fleet.Pinned().Revision && i.Fleet.Promoted == i.Fleet.Target.Generation
	})
	w.put("Mapping", "api", `{"hostname":"*","prefix":17}`, "mallory")
	w.hold(1, command.Request{}, func(int) int { return 0 })
	w.wait("the release", func(i hub.Inside) bool { return i.Fleet.Pinned() == nil })
	w.settle()
	out, err := history.Replay(w, history.Query{Fleet: federation.DefaultFleet, Build: "test", Recorded: w.Get})
	if err != nil || out.Different > 0 {
		t.Errorf("replayed %+v: %v", out, err)
	}
}
