package install_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/install"
)

// deployment replaces edges as Kubernetes does: it adds one, and removes an old one when that is ready.
type deployment struct {
	*rings
	replicas, made int
	most           int // edges with the new release that were ready at once, while old ones were left
}

func newDeployment(t *testing.T, replicas int, spec string) *deployment {
	d := &deployment{rings: newRings(t, replicas, spec), replicas: replicas}
	for _, e := range d.edges {
		e.release = "old"
	}
	d.run(90)
	return d
}

func (d *deployment) ready(release string) (n int) {
	for _, e := range d.edges {
		if e.ready && (release == "" || e.release == release) {
			n++
		}
	}
	return n
}

// roll works towards a release for some seconds, and checks how many edges are ready with it then.
func (d *deployment) roll(release string, seconds, want int) {
	d.t.Helper()
	for range seconds {
		i := slices.IndexFunc(d.edges, func(e *edge) bool { return e.release != release && !e.ready })
		if i < 0 && d.ready("") > d.replicas {
			i = slices.IndexFunc(d.edges, func(e *edge) bool { return e.release != release })
		}
		if i >= 0 {
			d.step(install.Input{Statuses: []federation.EdgeStatus{{Edge: d.edges[i].name, Fleet: federation.DefaultFleet, Stopping: true}}})
			d.edges = slices.Delete(d.edges, i, i+1)
		}
		if old := slices.ContainsFunc(d.edges, func(e *edge) bool { return e.release != release }); old && len(d.edges) <= d.replicas || len(d.edges) < d.replicas {
			d.made++
			d.edges = append(d.edges, &edge{name: fmt.Sprint("east/new-", 999-d.made), release: release}) // names say nothing about age
		}
		d.run(1)
		d.most = max(d.most, d.ready(release))
	}
	if got := d.ready(release); got != want {
		d.t.Fatalf("%d edges are ready with %s, want %d: %+v %v", got, release, want, d.fleet().Upgrades, d.core.Fleet(federation.DefaultFleet).Pools().ByIdentity["east"].Gates)
	}
}

func (d *deployment) steer(s federation.Step) {
	d.step(ask(1, federation.UpgradeDecision, federation.UpgradeStep{Fleet: federation.DefaultFleet, Pool: "east", Step: s}))
}

func TestAnUpgradeGoesInWaves(t *testing.T) {
	d := newDeployment(t, 10, `{rollout: {soak: 20s, rings: [{name: canary, share: 10, approval: true}, {name: half, share: 50}]}}`)
	d.roll("new", 60, 1)
	d.restart()
	d.roll("new", 60, 1)
	d.route("shop/cart", "/cart/") // configuration does not wait for it
	d.expect(2, "/cart/", 1)
	d.steer(federation.Promote)
	d.roll("new", 25, 5)
	d.roll("new", 40, 10)
	d.roll("old", 25, 10) // the way back has no gates
}

func TestDefaultUpgrades(t *testing.T) {
	newDeployment(t, 1, "").roll("new", 5, 1)
	newDeployment(t, 3, "{rollout: {rings: []}}").roll("new", 10, 3)
	d := newDeployment(t, 3, "")
	d.roll("new", 12, 1)
	d.roll("new", 15, 3)
	d.roll("newer", 12, 1)
}

func TestABadReleaseIsWithdrawn(t *testing.T) {
	for bad, most := range map[string]int{errs: 1, crashes: 1, nacks: 0} {
		t.Run(bad, func(t *testing.T) {
			d := newDeployment(t, 4, "")
			d.roll(bad, 10, 0)
			d.restart()
			if d.roll(bad, 300, 0); d.most != most || d.ready("old") < 3 {
				t.Errorf("%d edges took traffic with it, and %d old ones are left", d.most, d.ready("old"))
			}
			d.roll("fixed", 12, 1)
			d.roll("fixed", 30, 4)
		})
	}
}

func TestOperatorsSteerAnUpgrade(t *testing.T) {
	d := newDeployment(t, 4, "")
	d.roll("new", 8, 1)
	canary := d.edges[slices.IndexFunc(d.edges, func(e *edge) bool { return e.ready && e.release == "new" })]
	d.steer(federation.Abort)
	d.roll("new", 60, 0)
	d.steer(federation.Promote)
	if d.roll("new", 8, 1); !canary.ready {
		t.Error("another edge is tried than before")
	}
	d.steer(federation.PromoteFull)
	d.roll("new", 8, 4)
}

// TestAnUpgradeNeverLeavesNoEdge: if the old edges go all the same, the new ones are better than none.
func TestAnUpgradeNeverLeavesNoEdge(t *testing.T) {
	d := newDeployment(t, 3, "")
	d.roll(errs, 20, 0)
	d.edges = slices.DeleteFunc(d.edges, func(e *edge) bool { return e.release == "old" })
	d.roll(errs, 20, 3)
}

func TestOldEdgesThatFailDoNotKeepNewOnesOut(t *testing.T) {
	d := newDeployment(t, 3, "")
	d.roll("new", 8, 1)
	d.steer(federation.Abort)
	d.roll("new", 5, 0)
	for _, e := range d.edges {
		e.down = e.release == "old"
	}
	if d.run(3); d.ready("new") == 0 {
		t.Error("no edge serves")
	}
}

// TestAStoppedUpgradeOutlastsAPartition: the new edges are the first to be heard again.
func TestAStoppedUpgradeOutlastsAPartition(t *testing.T) {
	d := newDeployment(t, 3, "")
	d.roll(errs, 20, 0)
	for _, e := range d.edges {
		if e.away = 120; e.release == "old" {
			e.away += 5
		}
	}
	for range 200 {
		d.roll(errs, 1, 0)
	}
}

func TestInventedReleasesDoNotFillTheLedger(t *testing.T) {
	d := newDeployment(t, 3, "")
	d.edges = append(d.edges, &edge{name: "east/thief"})
	for i := range 600 {
		d.edges[3].release, d.edges[3].ready = fmt.Sprint(i/6), false
		d.run(1)
	}
	if n := d.fleet().Upgrades["east"].Earlier; n < 10 || n > 25 {
		t.Errorf("%d upgrades in ten minutes", n)
	}
}
