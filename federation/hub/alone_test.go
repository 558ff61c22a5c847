package hub_test

import (
	"bytes"
	"maps"
	"testing"

	"github.com/chancery-dev/chancery/federation/alone"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
)

// TestExcerpt: an excerpt folds to what the hub has of a fleet, and has nothing of another.
func TestExcerpt(t *testing.T) {
	w := newWorld(t)
	own, other := &another{world: w, name: "own"}, &another{world: w, name: "other"}
	h, stop := w.startWith("a", func(c *hub.Config) { c.Fleet, c.Clusters = "", []ledger.ClusterAddedData{own.added(), other.added()} })
	defer stop()
	w.wait(h, "the clusters", func(i hub.Inside) bool { return len(i.State.Clusters) == 2 })
	extract := func(objects int, after ledger.Position, root ledger.Digest) (x *alone.Excerpt, state []byte) {
		t.Helper()
		var finish func() (*alone.Excerpt, error)
		w.wait(h, "the objects", func(i hub.Inside) bool {
			i, _ = i.Of("own")
			return i.Deciding && i.Objects.Len() == objects
		})
		if err := h.Inspect(t.Context(), func(i hub.Inside) {
			i, _ = i.Of("own")
			finish = alone.Extract(w.store, i.Core, i.State, after, root)
			state, _ = i.Objects.Save() // it is compared
		}); err != nil {
			t.Fatal(err)
		}
		x, err := finish()
		if err != nil {
			t.Fatal(err)
		}
		return x, state
	}
	own.list(func() []ledger.SyncItem { return []ledger.SyncItem{own.mapping("a", "/a/")} })
	x, _ := extract(1, 0, ledger.Digest{})
	other.list(func() []ledger.SyncItem { return []ledger.SyncItem{other.mapping("private", "/private/")} })
	own.mapping("b", "/b/")
	page, want := extract(2, x.To, x.Root)
	if page.Base != nil {
		t.Error("an excerpt that continues another has a base")
	}
	for _, e := range page.Events {
		if bytes.Contains(e, []byte("private")) {
			t.Errorf("the excerpt has %s", e)
		}
	}
	maps.Copy(x.Events, page.Events)
	x.To = page.To
	fold, err := x.Fold()
	if err != nil {
		t.Fatal(err)
	}
	if got, err := fold.Objects.Save(); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the excerpt folds to\n%q, %v; want\n%q", got, err, want)
	}
	for _, after := range []ledger.Position{page.To, page.To + 1000} {
		if again, _ := extract(2, after, ledger.DigestOf(nil)); again.Base == nil {
			t.Errorf("an excerpt of another ledger is continued after position %d", after)
		}
	}
}
