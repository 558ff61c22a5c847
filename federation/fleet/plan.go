package fleet

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/kinds"
	"github.com/chancery-dev/chancery/projector/routing"
)

// situation is the state of rings, gates and time limits that a pass is planned for. When it changes, another is due.
type situation struct {
	rings       []projector.RingTarget // without revisions
	open        []uint64               // the rollouts whose gates are open
	replaceable []uint64
	cleared     []uint64 // those that wait at most for a person or for data
	deaf, gated bool
	// approvalRings is the number of rings up to the last one that needs an approval.
	approvalRings int
	paused        []string // the tenants whose next rollout begins paused
	// patience is how long a change waits for those of others. overdue has those that have waited so long.
	patience  time.Duration
	overdue   selection.Versions
	recountAt time.Time // see Core.recountAt
}

func (s situation) equal(o situation) bool {
	sameRollouts := slices.Equal(s.open, o.open) && slices.Equal(s.replaceable, o.replaceable) && slices.Equal(s.cleared, o.cleared)
	sameRings := slices.Equal(s.rings, o.rings) && s.deaf == o.deaf && s.gated == o.gated
	return sameRollouts && sameRings && maps.Equal(s.overdue, o.overdue) && s.recountAt.Equal(o.recountAt)
}

// describe returns the summary of a rollout that a pass works with. ring is the index of the rollout's present ring.
func (s situation) describe(r *federation.Rollout, ring int) running {
	approvedRings := max(ring, 0)
	if r.Promoted {
		approvedRings++
	}
	return running{
		lane:       lane{tenant: r.Tenant, kind: r.Kind},
		restarts:   r.Restarts,
		effect:     r.Effect,
		paused:     r.State == federation.Paused || slices.Contains(s.paused, r.Tenant),
		unapproved: approvedRings < s.approvalRings && !r.Full && !r.Kind.Urgent(),
	}
}

// maxRestarts is how often in a row newer versions may replace a rollout that is still soaking in the first ring. The next
// ones wait for its end, so that a tenant that changes something all the time still gets somewhere.
const maxRestarts = 3

// handOverPatience is how long a change waits for another that takes over its requests, besides the soaks of all rings.
const handOverPatience = 10 * time.Minute

func (c *Core) situation() situation {
	s := situation{deaf: c.gates.deaf, gated: c.gated(), patience: handOverPatience, overdue: selection.Versions{}}
	for _, ring := range c.gates.rings() {
		s.rings = append(s.rings, projector.RingTarget{Name: ring.Name, Selector: ring.Selector()})
		s.patience += ring.Soak
		if ring.Approval {
			s.approvalRings = len(s.rings)
		}
	}
	s.recountAt = c.recountAt()
	s.paused = slices.Sorted(maps.Keys(c.decided().Paused))
	for k, d := range c.delayed {
		if !c.now.Before(d.until) {
			s.overdue[k] = d.version
		}
	}
	for _, r := range c.decided().UnderWay() {
		gates := c.gates.of(r.ID)
		if gates.Cleared() {
			s.cleared = append(s.cleared, r.ID)
		}
		if r.State != federation.Running {
			continue
		}
		if len(gates) > 0 && gates.Open() {
			s.open = append(s.open, r.ID)
		} else if r.Restarts < maxRestarts || gates.Cleared() {
			s.replaceable = append(s.replaceable, r.ID)
		}
	}
	return s
}

// beginPass begins a pass, if one is due.
func (c *Core) beginPass() error {
	f := c.decided()
	if c.hasNothingToServe() || c.awaitsFirstList() || c.last() != nil && c.gates.failed(f) != nil {
		return nil
	}
	moves := f.Pinned() == nil
	if !c.requestRevision(f) {
		if !c.dirty {
			return nil
		}
		moves = false // its reports need not wait
	}
	p := c.newPass(moves)
	if moves && c.last() != nil && !f.LossOpen() {
		rings, err := c.rings()
		if err != nil {
			return err
		}
		p.rings, p.situation = rings, c.situation()
		if c.crashes.mark(f, rings.Last, c.now) {
			c.applyRollbacksToMarks()
		}
		searched := c.updateSearch(p)
		due := c.dirty || c.replan || searched
		if !due && p.situation.equal(c.planned) {
			return nil
		}
		c.planned, c.replan = p.situation, false
		if !c.plan(p) && !c.dirty {
			c.noteWaits(p)
			c.skipTrial()
			c.endBisection()
			return nil
		}
	} else {
		if !c.dirty && (!moves || !c.replan) {
			return nil
		}
		p.rings.Last, c.replan = p.wanted, false // there is nothing to begin from
	}
	c.copyInputs(p)
	c.pass, c.dirty = p, false
	c.compile(p.run)
	return nil
}

// newPass returns a pass without a plan. If moves is false, the pass only compiles the wanted selection for its reports.
func (c *Core) newPass(moves bool) *pass {
	return &pass{
		compiler: c.compiler, basis: c.Basis(c.cfg.Settings), wanted: c.wanted(), held: c.HeldVersions.OnHold(), reportsOnly: !moves,
		source: selection.Versions{}, drift: selection.Selection{}, waits: map[ledger.ObjectKey]Wait{}, delayed: selection.Versions{},
	}
}

// copyInputs copies into a pass the selections, holds and source versions that the core may change while the pass runs.
func (c *Core) copyInputs(p *pass) {
	p.rings.Last, p.holds = maps.Clone(p.rings.Last), maps.Collect(c.HeldVersions.All())
	involved := []selection.Versions{p.wanted, p.rings.Last, p.held, {decision.SettingsKey: nil}}
	if last := c.last(); last != nil {
		p.last = &known{Compiled: last.Compiled, selection: maps.Clone(last.selection), absorbed: last.absorbed}
		p.basis.continues = true
		involved = append(involved, last.good, last.selection)
	}
	p.stored = map[int]func() *projector.Snapshot{}
	for i, ring := range c.decided().Target.Rings {
		r := c.known[ring.Revision]
		if r != nil {
			r = &known{Compiled: r.Compiled, selection: maps.Clone(r.selection)}
		} else {
			// The hub before this one may have halted a rollout, and stopped before it took the changes out of the ring.
			p.stored[i], p.withdrawn = c.storedSnapshot(ring.Fingerprint), true
		}
		p.before = append(p.before, r)
	}
	p.before = append(p.before, p.last)
	for _, r := range p.rings.Rollouts {
		involved = append(involved, r.Changes)
	}
	for _, keys := range involved {
		for k := range keys {
			p.source[k] = c.Source(k)
		}
	}
}

// plan fills in the changes that a pass may move and the rollouts that it may advance. It reports whether there is work.
func (c *Core) plan(p *pass) bool {
	f := c.decided()
	p.written, p.nextID, p.outdated = c.gates.written, f.Begun+1, c.Outdated()
	p.noValidator, p.waited = c.store.noResult, c.waits
	if counts, fleet := c.cfg.Traffic, c.cfg.Name; counts != nil {
		p.recent = func(route string) (uint64, bool) { return counts.Recent(fleet, route) }
	}
	p.served, p.running = f.Revision(f.Target.Revision).RevisionData, map[uint64]running{}
	for _, r := range p.rings.Rollouts {
		p.running[r.ID] = p.situation.describe(f.Rollout(r.ID), r.Ring)
	}
	if p.outdated {
		c.planBuild(p)
	} else {
		c.withdrawCondemned(p)
		c.planChanges(p)
	}
	c.planAdvances(p)
	moves := p.build != nil || len(p.fastLane)+len(p.batches())+len(p.advances)+len(p.steps)+len(c.evicted) > 0
	return moves || c.ringsDiffer(p) || !slices.Equal(c.underWay, rolloutIDs(p.rings))
}

func rolloutIDs(rings selection.Rings) (ids []uint64) {
	for _, r := range rings.Rollouts {
		ids = append(ids, r.ID)
	}
	return ids
}

// ringsDiffer reports whether the target lacks a ring that a rollout has reached, has another, or selects other edges.
func (c *Core) ringsDiffer(p *pass) bool {
	return !slices.EqualFunc(c.decided().Target.Rings, p.situation.rings[:p.rings.Reached()], func(a, b projector.RingTarget) bool {
		return a.Name == b.Name && a.Selector == b.Selector
	})
}

// planAdvances fills p.advances with the rollouts whose gates are open. One whose ring was removed returns to the first.
func (c *Core) planAdvances(p *pass) {
	p.advances = map[uint64]advance{}
	for _, r := range p.rings.Rollouts {
		recorded := c.decided().Rollout(r.ID)
		ready := slices.Contains(p.situation.open, r.ID) || r.Ring < 0 && recorded.State == federation.Running
		if !ready || p.situation.deaf && !recorded.Kind.Urgent() {
			continue
		}
		a := advance{to: r.Ring + 1, gates: c.gates.of(r.ID)}
		if recorded.Kind == rollout.Emergency || recorded.Kind == rollout.Weights && r.Ring >= 0 {
			a.to = len(p.situation.rings)
		}
		p.advances[r.ID] = a
	}
}

// planBuild plans the rollout of what a new build of the hub compiles. It ends all other rollouts, which begin again later.
func (c *Core) planBuild(p *pass) {
	f := c.decided()
	for _, r := range f.UnderWay() {
		if revision := f.Revision(r.Revision); r.Tenant != decision.SettingsTenant || revision == nil || revision.Build != c.cfg.Build {
			p.setRings(p.rings.Without(r.ID))
		}
	}
	if len(p.rings.Rollouts) == 0 && c.Stopped() == nil && !p.situation.deaf {
		settings := selection.Versions{decision.SettingsKey: c.Source(decision.SettingsKey)}
		_, kind := c.classify(decision.SettingsKey)
		p.build = &batch{lane: lane{tenant: decision.SettingsTenant, kind: kind}, changes: settings}
	}
}

// withdrawCondemned takes out of their rollouts the versions that a hold considers bad and that the source no longer has.
// While the source has such a version, the hold's own version is wanted, and replaces it anyway.
func (c *Core) withdrawCondemned(p *pass) {
	condemned := selection.Versions{}
	for _, r := range p.rings.Rollouts {
		for k, version := range r.Changes {
			if p.running[r.ID].kind != rollout.Change || c.holdOn(k) != nil || selection.Same(version, p.wanted.Of(k, c.Source)) {
				continue
			}
			if hold, _ := c.HeldVersions.Condemns(k, version); hold != "" { // a version that cannot be read is not served
				condemned[k] = version
			}
		}
	}
	if len(condemned) > 0 {
		p.setRings(p.rings.Superseded(condemned))
	}
}

// planChanges fills p.changes and p.fastLane with the wanted versions that some ring lacks, or makes them wait.
func (c *Core) planChanges(p *pass) {
	maps.DeleteFunc(c.failed, func(k ledger.ObjectKey, o *projector.Object) bool {
		return !selection.Same(o, p.wanted.Of(k, c.Source))
	})
	maps.DeleteFunc(c.overruled, func(k ledger.ObjectKey, o *projector.Object) bool {
		return !selection.Same(o, c.Source(k)) || selection.Same(o, p.rings.Last.Of(k, c.Source))
	})
	p.fastLane, p.changes = selection.Versions{}, map[ledger.ObjectKey]change{}
	p.withdrawn, p.heldAfterHalt, p.stuck = p.withdrawn || len(c.withdrawn) > 0, c.heldAfterHalt(), c.search.Stuck()
	searched, furthest, rollbacks := c.searchedTenants(), p.rings.Furthest(c.Source), map[string]bool{}
	needed := sync.OnceValue(func() map[ledger.ObjectKey]bool { return referredTo(p.rings) })

	keys := slices.Concat(selection.Differences(p.wanted, furthest, c.Source), selection.Differences(p.wanted, p.rings.Last, c.Source))
	for _, k := range keys {
		if _, planned := p.changes[k]; planned {
			continue
		}
		version := p.wanted.Of(k, c.Source)
		_, held := p.wanted[k]
		if c.takenBack(k, version, p.rings.Last) {
			// The change in its rollout was taken back. If that had created a route, an heir may be about to take it over.
			if version == nil && !held {
				p.changes[k] = change{lane: lane{tenant: c.tenantOf(k), kind: rollout.Change, takenBack: true}}
			} else {
				p.fastLane[k] = version
			}
			continue
		}
		tenant, kind := c.classify(k)
		own := lane{tenant: tenant, kind: kind}
		if kind.Urgent() && !rollbacks[tenant] {
			rollbacks[tenant], p.restorePoints = true, append(p.restorePoints, c.restorePointOf(c.holdOn(k)))
		}
		// A freeze keeps the source's version of its time, which nobody has chosen, and which may still be on its way.
		edit := kind == rollout.Change && (!held || c.frozen(k))
		p.changes[k] = change{
			lane: own, version: version, edit: edit, suspect: c.search.Suspects(k), onTrial: c.search.OnTrial(k),
		}
		if selection.Same(version, furthest.Of(k, c.Source)) {
			continue // a rollout has it
		}
		fast := c.fastLane(k, version)
		mayOvertake := fast || kind.Urgent() || c.search.OnTrial(k)
		_, departed := p.basis.departed[k]
		deletesOnDemand := version == nil && kinds.All.Of(k).OnDemand && !departed
		carrier, onItsWay := c.rolloutOfContent(k, version, p.rings)
		switch why := c.failureOf(k, p.changes[k]); {
		case why != 0:
			p.waits[k] = Wait{Reason: why}
		case !held && c.behindBadChange(k, version, p.wanted):
			p.waits[k] = Wait{Reason: BehindBadChange}
		case onItsWay && !held:
			p.waits[k] = Wait{Reason: Queued, Rollout: carrier.ID}
		case searched[tenant] && !mayOvertake:
			// They would share the tenant's rollout with the trial, and so its verdict.
			p.waits[k] = Wait{Reason: Search}
		case c.awaitsMore(k) && !fast && !held:
			p.waits[k] = Wait{Reason: Incomplete}
		case deletesOnDemand && needed()[k]:
			p.waits[k] = Wait{Reason: StillReferred}
		case fast && c.triesWeights(k, kind, version):
			// These have a rollout of their own, beside that of the tenant's edits.
			p.changes[k] = change{lane: lane{tenant: tenant + "/weights", kind: rollout.Weights}, version: version}
		case fast:
			p.fastLane[k] = version
		}
	}
	for k := range p.fastLane {
		delete(p.changes, k)
	}
}

// heldAfterHalt returns, by tenant, the source's versions that are held because their rollout was halted.
func (c *Core) heldAfterHalt() map[string]selection.Versions {
	out := map[string]selection.Versions{}
	for k := range c.HeldVersions.All() {
		if hold := c.holdOn(k); hold == nil || hold.Rollout == 0 {
			continue
		}
		tenant := c.tenantOf(k)
		if out[tenant] == nil {
			out[tenant] = selection.Versions{}
		}
		out[tenant][k] = c.Source(k)
	}
	return out
}

// referredTo returns the objects that are referred to by versions which rings serve in place of the source.
func referredTo(rings selection.Rings) map[ledger.ObjectKey]bool {
	out := map[ledger.ObjectKey]bool{}
	all := []selection.Versions{rings.Last}
	for _, r := range rings.Rollouts {
		all = append(all, r.Changes)
	}
	for _, versions := range all {
		for _, o := range versions {
			if o == nil {
				continue
			}
			for _, k := range kinds.All.Refs(o) {
				out[k] = true
			}
		}
	}
	return out
}

// fastLane reports whether a change goes to all rings at once, whatever else its tenant is rolling out.
func (c *Core) fastLane(k ledger.ObjectKey, version *projector.Object) bool {
	if k == decision.SettingsKey {
		return false
	}
	if c.undoesCrashes(k) {
		return true
	}
	if c.store.noResult && !kinds.All.Of(k).Current {
		return false
	}
	last := c.last()
	before := last.selection.Of(k, c.Source)
	served := func(of ledger.ObjectKey) *projector.Object {
		if o := last.selection.Of(of, c.Source); selection.Same(o, last.lastGood(of, c.Source)) {
			return o
		}
		return nil // a rejected version has passed the gates without any effect
	}
	// The edit of a copy that lags replaces the newer copy. For a canary that goes for its original too, so that must be the same.
	original := k
	original.Name = cmp.Or(kinds.All.Facts(before).CanaryOf, kinds.All.Facts(version).CanaryOf)
	if newer, lags := c.newerCopy(original); lags && kinds.All.ContentOf(newer) != kinds.All.ContentOf(served(original)) {
		return false
	}
	newer, lags := c.newerCopy(k)
	all := c.Objects.AllServed()
	return kinds.All.FastLane(k, before, version, served, all) && (!lags || kinds.All.FastLane(k, newer, version, served, all))
}

// newerCopy returns the copy that supersedes an object in the last ring. lags is false if there is none.
func (c *Core) newerCopy(k ledger.ObjectKey) (_ *projector.Object, lags bool) {
	report, _ := c.last().Report(k)
	by, lags := report.SupersededBy()
	k.Cluster = by.Cluster
	return c.last().selection.Of(k, c.Source), lags
}

// undoesCrashes reports whether an object is held because most Envoys began to crash after it changed.
func (c *Core) undoesCrashes(k ledger.ObjectKey) bool {
	hold := c.holdOn(k)
	return hold != nil && hold.Gate == rollout.Watch
}

// triesWeights reports whether new weights must be tried in the first ring, because a backend gets its first requests, as
// it may whenever a lagging copy takes over. A rollback is exempt, unless it has taken on later weights.
func (c *Core) triesWeights(k ledger.ObjectKey, kind rollout.Kind, version *projector.Object) bool {
	isNew := kind == rollout.Change && !c.undoesCrashes(k) || version != nil && version.WeightsPosition > 0
	_, lags := c.newerCopy(k)
	return c.gated() && isNew && (lags || kinds.All.GivesFirstRequests(k, c.last().selection.Of(k, c.Source), version))
}

// frozen reports whether the wanted version of an object is that of a freeze.
func (c *Core) frozen(k ledger.ObjectKey) bool {
	held, ok := c.HeldVersions.Held(k)
	return ok && held.Kind == decision.Freeze
}

// holdOn returns the object hold whose version of an object is wanted, or nil.
func (c *Core) holdOn(k ledger.ObjectKey) *federation.ActiveHold {
	if held, ok := c.HeldVersions.Held(k); ok && held.Kind == decision.ObjectHold {
		return c.Fleet().Hold(held.By)
	}
	return nil
}

// classify returns the tenant and the kind of the rollout that the wanted version of a key belongs in. The objects of a
// rollback go together, whoever owns them.
func (c *Core) classify(k ledger.ObjectKey) (tenant string, kind rollout.Kind) {
	if k == decision.SettingsKey {
		if stopped := c.decided().Stopped; stopped != nil && stopped.Overruled {
			return decision.SettingsTenant, rollout.Overruled
		}
		return decision.SettingsTenant, rollout.Change
	}
	if hold := c.holdOn(k); hold != nil && c.isRollback(hold, k) {
		if hold.Emergency || !c.gates.written { // only written rings delay a rollback
			return hold.ID, rollout.Emergency
		}
		// isRollback has checked the past of a team's versions. An operator may name any.
		if point := c.Fleet().Revision(hold.Revision); hold.Authority == decision.OfOperator && (point == nil || !point.Served) {
			return hold.ID, rollout.UntriedRollback
		}
		return hold.ID, rollout.Rollback
	}
	if o, ok := c.overruled[k]; ok && c.holdOn(k) == nil && selection.Same(o, c.Source(k)) {
		return c.tenantOf(k), rollout.Overruled
	}
	return c.tenantOf(k), rollout.Change
}

// isRollback reports whether the version of a hold needs no gates: an operator asked for it, or a team did and all edges
// have served it before.
func (c *Core) isRollback(hold *federation.ActiveHold, k ledger.ObjectKey) bool {
	if hold.Authority != decision.OfTeam {
		return hold.Authority == decision.OfOperator && hold.Rollout == 0
	}
	held, _ := c.HeldVersions.Held(k)
	if held.Object == nil {
		return true
	}
	// A revision without an override has the source's version. Up to the restore point that is the held one, unless the source
	// had moved on.
	superseded := slices.ContainsFunc(hold.Objects, func(o decision.HeldObject) bool { return o.Object == k && o.Superseded })
	revisions, restorePoint := c.Fleet().Revisions, hold.Hold.Position
	for r := range revisions.Since(held.Object.Position) {
		if r.Position > restorePoint {
			break
		}
		if !r.Served {
			continue
		}
		o := revisions.OverrideOf(r.Revision, k)
		served := cmp.Or(o.Kept.Digest, o.Version.Digest)
		if o == (decision.Override{}) && !superseded || served == held.Object.Digest {
			return true
		}
	}
	return false
}

// tenantOf returns the name of the tenant of a key.
func (c *Core) tenantOf(k ledger.ObjectKey) string {
	if s := c.state.Settings; s != nil {
		return tenantOf(&s.Compile, k)
	}
	return tenantOf(&c.cfg.Settings, k)
}

// tenantOf returns the name of the tenant of a key. A namespace of each cluster is a tenant of its own, unless it is shared.
func tenantOf(settings *projector.Settings, k ledger.ObjectKey) string {
	if k == decision.SettingsKey {
		return decision.SettingsTenant
	}
	name := cmp.Or(routing.Tenants(settings.Tenants).Of(k.Namespace), "_")
	if settings.Shares(k.Cluster, k.Namespace) {
		return "*:" + name
	}
	return string(k.Cluster) + ":" + name
}

// firstSyncLimit is how long the very first compile waits for the first complete list of each cluster.
const firstSyncLimit = 5 * time.Second

// hasNothingToServe reports whether the fleet has no revision and no object to serve. No snapshot is compiled then.
func (c *Core) hasNothingToServe() bool {
	if c.decided().Newest() != nil {
		return false
	}
	if c.Objects.AllShadow() {
		return true
	}
	for range c.Objects.AllServed() {
		return false
	}
	return true
}

// awaitsFirstList reports whether the very first compile should wait because a cluster has not completed its
// first list. Once something is served, no cluster waits for another.
func (c *Core) awaitsFirstList() bool {
	if c.decided().Newest() != nil {
		return false
	}
	if c.Objects.AllShadow() || c.Synced(c.Objects) > 0 {
		c.syncSince = time.Time{}
		return false
	}
	c.syncSince = cmp.Or(c.syncSince, c.now)
	return c.now.Sub(c.syncSince) < firstSyncLimit
}
