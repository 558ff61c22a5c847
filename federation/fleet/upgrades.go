package fleet

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// An upgrade begins when an edge waits to become ready with a release that no ready edge of its pool has.
// Each wave permits more such edges, and has the gates of a rollout.

const (
	// upgradePeriod is the minimum time between the beginnings of two upgrades of a pool. After manyUpgrades it
	// is slowUpgradePeriod, so that invented releases cannot fill the ledger.
	upgradePeriod     = 5 * time.Second
	slowUpgradePeriod = 2 * time.Minute
	manyUpgrades      = 20
	// upgradeSilence is how long the edges that an upgrade replaces must be silent to count as gone.
	upgradeSilence = time.Minute
)

// Pool describes the online edges with one identity that report a release. It is immutable.
type Pool struct {
	edges   []federation.SeenEdge        // in order
	permits map[string]federation.Permit // by edge
	// Upgrade is the recorded one if edges with its release are replacing others, or nil.
	Upgrade *federation.Upgrade
	// Ring and Gates are those of its wave, while it runs.
	Ring  string
	Gates rollout.Gates
	// Ready and Waiting count the edges with its release.
	Ready, Waiting int

	due *federation.UpgradeStep
}

// Pools has the pools of a fleet. It is immutable.
type Pools struct {
	ByIdentity map[string]Pool
	listening  bool // not all edges have been heard yet
	recorded   map[string]federation.Upgrade
}

// Upgrading returns, in order, the pools with an upgrade. If only is not "", it leaves out all others.
func (ps Pools) Upgrading(only string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(ps.ByIdentity)), func(name string) bool {
		return ps.ByIdentity[name].Upgrade == nil || only != "" && name != only
	})
}

// Permit returns what an edge with a release is told, and the wave of its pool's running upgrade, or 0.
func (ps Pools) Permit(edge, release string) (_ federation.Permit, wave int) {
	p := ps.ByIdentity[federation.IdentityOf(edge)]
	if p.Gates != nil {
		wave = p.Upgrade.Wave
	}
	i, known := slices.BinarySearchFunc(p.edges, edge, func(e federation.SeenEdge, name string) int { return strings.Compare(e.Edge, name) })
	switch {
	case release == "":
		return federation.Proceed, wave
	case ps.listening:
		return federation.Await, wave
	case len(p.edges) == 0 && ps.recorded[federation.IdentityOf(edge)].Open():
		return federation.Await, wave // the pool has been cut off
	case known && p.edges[i].Release == release:
		return p.permits[edge], wave
	case slices.ContainsFunc(p.edges, func(e federation.SeenEdge) bool { return e.Release != release && e.Edge != edge }):
		return federation.Await, wave // until its status has come
	}
	return federation.Proceed, wave
}

// upgrades is the progress of the fleet's upgrades.
type upgrades struct {
	pools Pools
	waves map[string]*upgradeWave // by pool
	heard map[string]time.Time    // since when each pool has been heard without a break

	// The inputs of the last update.
	policy projector.RolloutPolicy
	target projector.Target
	edges  *edges
	now    time.Time
}

// upgradeWave is what a core has seen of a wave.
type upgradeWave struct {
	began    time.Time // of the upgrade
	number   int
	servedAt time.Time // since when its edges have been ready, or zero
	// first has the first status of each edge since then. Only what follows counts.
	first map[string]federation.EdgeStatus
}

// update determines which edges may be ready, and the next step of each upgrade.
func (us *upgrades) update(f *federation.FleetState, policy projector.RolloutPolicy, es *edges, now time.Time) {
	us.policy, us.target, us.edges, us.now = policy, f.Target, es, now
	if us.waves == nil {
		us.waves = map[string]*upgradeWave{}
	}
	byPool := map[string][]federation.SeenEdge{}
	for name, e := range us.edges.seen {
		if e.Release != "" && e.Online(us.now) && !e.Stopping {
			byPool[federation.IdentityOf(name)] = append(byPool[federation.IdentityOf(name)], e)
		}
	}
	pools := Pools{ByIdentity: map[string]Pool{}, listening: f.Edges > 0 && now.Sub(es.started) < overdue, recorded: f.Upgrades}
	heard := us.heard
	us.heard = map[string]time.Time{}
	for name, edges := range byPool {
		us.heard[name] = cmp.Or(heard[name], us.now)
		slices.SortFunc(edges, func(a, b federation.SeenEdge) int { return strings.Compare(a.Edge, b.Edge) })
		pools.ByIdentity[name] = us.judgePool(name, edges, f.Upgrades[name])
	}
	maps.DeleteFunc(us.waves, func(name string, _ *upgradeWave) bool { return pools.ByIdentity[name].Gates == nil })
	us.pools = pools
}

func (us *upgrades) judgePool(name string, edges []federation.SeenEdge, u federation.Upgrade) Pool {
	p := Pool{edges: edges}
	ready, old := map[string]bool{}, 0 // releases, and the edges that u replaces
	for _, e := range edges {
		serves := !e.Waiting && e.Working(us.now)
		switch {
		case e.Release == u.To && e.Waiting:
			p.Waiting++
		case e.Release == u.To:
			p.Ready++
		case serves:
			old++
		}
		if serves {
			ready[e.Release] = true
		}
	}
	policy, open, heardFor := us.policy, u.Open(), us.now.Sub(us.heard[name])
	p.permits = map[string]federation.Permit{}
	switch {
	case len(policy.Rings) == 0:
		return p
	case open && old == 0 && heardFor < federation.EdgeSilence: // the old edges may not have been heard yet
		for _, e := range edges {
			if e.Release == u.To {
				p.permits[e.Edge] = federation.Await
			}
		}
		return p
	case len(ready) == 0: // nobody could stand in
		return p
	case open && old > 0 && p.Ready+p.Waiting > 0:
		p.Upgrade = &u
	case open && heardFor >= upgradeSilence && us.replaced(name, u.To):
		p.due = &federation.UpgradeStep{Step: federation.Complete}
	}
	period := upgradePeriod
	if u.Earlier >= manyUpgrades {
		period = slowUpgradePeriod
	}
	for _, e := range edges {
		switch {
		case e.Release == u.To && p.Upgrade != nil && u.State != federation.Running && old >= p.Ready:
			p.permits[e.Edge] = federation.Withdraw
		case e.Release == u.To && p.Upgrade != nil:
			p.permits[e.Edge] = federation.Await
		case ready[e.Release], e.Release == u.From, e.Release == u.To:
		default:
			p.permits[e.Edge] = federation.Await
			if us.now.Sub(u.Began).Abs() >= period && newest(e, edges, u) {
				p.due = &federation.UpgradeStep{Step: federation.Begin, From: slices.Min(slices.Collect(maps.Keys(ready))), To: e.Release}
			}
		}
	}
	if p.Upgrade != nil && u.State == federation.Running {
		us.judgeWave(name, &p, policy, old)
	}
	return p
}

// replaced reports whether a pool has no edges left but those with a release.
func (us *upgrades) replaced(pool, release string) bool {
	for name, e := range us.edges.seen {
		if federation.IdentityOf(name) == pool && e.Release != release && !e.Stopping && us.now.Sub(e.At) < upgradeSilence {
			return false
		}
	}
	return true
}

// newest reports whether an edge came after all that have the release of an upgrade. Otherwise two new releases
// would replace each other's upgrade for ever.
func newest(e federation.SeenEdge, edges []federation.SeenEdge, u federation.Upgrade) bool {
	return u.State == federation.Completed || !slices.ContainsFunc(edges, func(o federation.SeenEdge) bool { return o.Release == u.To && !o.Released.Before(e.Released) })
}

// judgeWave permits the edges of an upgrade's wave, and judges its gates.
func (us *upgrades) judgeWave(name string, p *Pool, policy projector.RolloutPolicy, old int) {
	u, target := p.Upgrade, us.target
	ring := policy.Rings[min(u.Wave, len(policy.Rings))-1]
	size := u.Wave // labels cannot say which edges are replaced first
	if ring.Share < 100 {
		size = max(size, (old+p.Ready)*ring.Share/100)
	}
	w := us.waves[name]
	if w == nil || !w.began.Equal(u.Began) || w.number != u.Wave {
		w = &upgradeWave{began: u.Began, number: u.Wave, first: map[string]federation.EdgeStatus{}}
		us.waves[name] = w
	}
	wave := rollout.Wave{Policy: policy, Ring: ring, Kind: rollout.Upgrade, Generation: max(target.Generation, 1), Promoted: u.Promoted}
	var changed, control traffic.Counts
	room := size - p.Ready
	// The oldest are permitted first, so a retry takes the edges that were withdrawn. Kubernetes may still count
	// these as ready, and would remove an old edge for each other one.
	byAge := func(a, b federation.SeenEdge) int { return a.Released.Compare(b.Released) }
	for _, e := range slices.SortedStableFunc(slices.Values(p.edges), byAge) {
		m := member(e, us.now)
		if e.Waiting {
			well := m.Refused < wave.Generation && !m.Late && len(e.Envoys) > 0
			if e.Release == u.To && room > 0 && well {
				p.permits[e.Edge], room = federation.Proceed, room-1
			}
			continue
		}
		first, known := w.first[e.Edge]
		if !known || first.Traffic.Millis > e.Traffic.Millis {
			first, w.first[e.Edge] = e.EdgeStatus, e.EdgeStatus
		}
		if e.Release != u.To {
			wave.Others, control = append(wave.Others, m), control.Plus(e.Traffic.Since(first.Traffic))
			continue
		}
		wave.Edges, changed = append(wave.Edges, m), changed.Plus(e.Traffic.Since(first.Traffic))
		if e.Restarts > first.Restarts {
			wave.Crash = "an Envoy of " + e.Edge + " restarted"
		}
	}
	if p.Ready < size && !u.Promoted {
		w.servedAt = time.Time{}
	} else if w.servedAt.IsZero() {
		w.servedAt = us.now
	}
	if !w.servedAt.IsZero() {
		wave.Soaked = us.now.Sub(w.servedAt)
	}
	wave.Traffic = traffic.JudgeEdges(policy, changed, control)
	p.Ring, p.Gates = ring.Name, wave.Judge()
	step := federation.UpgradeStep{Step: federation.Pass, Gates: p.Gates}
	switch {
	case p.Gates.First(rollout.Failed) != nil:
		step.Step = federation.Halt
	case w.servedAt.IsZero() || p.Ready == 0 || !p.Gates.Open():
		return
	case u.Wave >= len(policy.Rings):
		step.Step = federation.Complete
	}
	p.due = &step
}

// due returns the steps of upgrades to record.
func (us *upgrades) due(fleet ledger.FleetName) (out []federation.Decision) {
	ps := us.pools
	for _, name := range slices.Sorted(maps.Keys(ps.ByIdentity)) {
		if due := ps.ByIdentity[name].due; due != nil && !ps.listening {
			step := *due
			step.Fleet, step.Pool = fleet, name
			out = append(out, federation.Decide(fleet, federation.UpgradeDecision, step))
		}
	}
	return out
}
