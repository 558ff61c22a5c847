package hub_test

import (
	"slices"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// TestWaves: a change to a shared namespace reaches one cluster after the other, and no further one
// while a cluster does not serve it.
func TestWaves(t *testing.T) {
	w := newWorld(t)
	names := []ledger.ClusterName{"west", "east", "north"}
	edges, answer := map[ledger.ClusterName]federation.EdgeStatus{}, projector.Served // guarded by w.mu
	var waves []string
	h, stop := w.startWith("a", func(c *hub.Config) {
		fleet := projector.Fleet{Name: federation.DefaultFleet, SharedNamespaces: []string{"default"}, Pause: time.Millisecond}
		for _, name := range names {
			fleet.Members = append(fleet.Members, projector.Member{Cluster: name})
		}
		c.Settings.Compile.Fleets = []projector.Fleet{fleet}
		c.Announce = func(s projector.SignedTarget) {
			w.mu.Lock()
			defer w.mu.Unlock()
			to, kind := s.Target, projector.Served
			if waves = append(waves, to.Why+" "+to.Wave); to.Why == "rollout" {
				kind = answer
			}
			for _, name := range names {
				if to.Reaches(name) {
					edges[name] = federation.EdgeStatus{
						Edge: string(name) + "/pod", Fleet: to.Fleet, Ring: to.Ring, Generation: to.Generation, Revision: to.Revision, Fingerprint: to.Fingerprint,
						Envoys: []federation.EnvoyStatus{{Node: "envoy", Kind: kind, Generation: to.Generation}},
					}
				}
			}
		}
	})
	defer stop()
	// expect checks the first targets since the last call, and sets the answer to those that follow.
	expect := func(done func(hub.Inside) bool, next projector.ResultKind, want ...string) {
		t.Helper()
		w.wait(h, "the targets", func(i hub.Inside) bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			for _, s := range edges {
				h.Status(s)
			}
			if len(waves) < len(want) || len(i.Edges) < len(names) || !done(i) {
				return false
			}
			if !slices.Equal(waves[:len(want)], want) {
				t.Errorf("the targets are %q, want %q", waves, want)
			}
			waves, answer = waves[len(want):], next
			return true
		})
	}
	now := func(hub.Inside) bool { return true }
	w.sync(h)
	expect(good(1), projector.Served, "rollout ")
	w.mapping("web", "/good/")
	expect(good(2), projector.Acked, "rollout west", "rollout west,east", "rollout ")
	w.mapping("web", "/hangs/")
	expect(now, projector.Served, "rollout west")
	w.mapping("web", "/mended/")
	expect(good(4), projector.Nacked, "rollout west", "rollout west,east", "rollout ")
	w.mapping("web", "/refused/")
	expect(now, projector.Nacked, "rollout west", "nack ")
}
