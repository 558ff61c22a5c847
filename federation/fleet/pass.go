package fleet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/effect"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// A pass moves wanted versions towards the last ring. Each change either moves or gets a Wait.
//
// For example, shop hands the path /cart over to blog. Blog edits its route home so that it matches /cart too, and shop
// deletes its route cart. A little later blog edits its route posts. The table has the changes that each ring serves.
//
//	pass  after                        canary             last ring          waits
//	1     home edited, cart deleted    home                                  cart: HandOver
//	2     posts edited                 home                                  cart: HandOver, posts: Queued
//	3     home has passed its gates    home, cart, posts  home
//	4     the others have passed       home, cart, posts  home, cart, posts
//
// Pass 1 begins a rollout of home. The deletion cannot run beside it: if home failed, or took longer, /cart would have no
// route. In pass 2, posts waits because blog has one rollout of edits at a time. Pass 3 completes that rollout, and begins
// one for each team. Either can now complete or fail without regard to the other, and that holds for all rollouts: they are
// self-contained (see contain.go), and no two have the same object.

// pass is one turn of the loop. The core fills in the inputs and the plan. run works out the result beside the core, which
// meanwhile touches only drift.
type pass struct {
	compiler *Compiler
	basis    *Basis
	source   selection.Versions // of all keys that any selection may have
	wanted   selection.Selection
	holds    map[ledger.ObjectKey]federation.HeldVersion
	held     selection.Versions // see federation.HeldVersions.OnHold
	// last is the last ring before the pass. before has all rings, and ends with it. One that is not known is nil.
	last   *known
	before []*known
	stored map[int]func() *projector.Snapshot // reads the snapshot of each ring that is not known; it may return nil
	// drift has the versions at the start of the pass, where the source has changed since.
	drift selection.Selection

	// The plan.
	reportsOnly   bool                  // no ring may change
	outdated      bool                  // see Core.Outdated
	served        decision.RevisionData // of the last ring
	written       bool                  // the rings are those of a Fleet
	noValidator   bool                  // it cannot be reached, so no change skips the rings
	situation     situation
	running       map[uint64]running
	advances      map[uint64]advance
	fastLane      selection.Versions            // goes to all rings, whatever it does
	changes       map[ledger.ObjectKey]change   // the other wanted versions that some ring lacks
	heldAfterHalt map[string]selection.Versions // the source's versions that are held because their rollout was halted, by tenant
	withdrawn     bool                          // changes have just left the rings
	stuck         bool                          // see rollout.Search.Stuck
	restorePoints []restorePoint                // of the rollbacks among the changes
	build         *batch                        // the rollout of what a new build compiles, if that is to begin

	recent func(route string) (uint64, bool) // see Traffic; it may be nil
	waited map[ledger.ObjectKey]Wait         // the waits of the pass before

	// The result.
	rings    selection.Rings
	steps    []decision.RolloutStep
	moved    []ledger.ObjectKey // the changes that have entered a rollout, or all rings at once
	waits    map[ledger.ObjectKey]Wait
	delayed  selection.Versions // the changes whose wait for other changes has a time limit
	nextID   uint64             // of the next rollout
	tooSmall *rollout.Gate      // the reason why the new settings are stopped before they reach a ring, or nil
	// compiled has each ring that a rollout has reached, and then the last, which is nil if it stays as it is.
	compiled []*Compiled
	// done means that the core has the result, and validated that an Envoy has accepted its snapshots.
	done, validated bool

	results []*Compiled // of all selections that were compiled, the wanted one first
	current *Compiled   // whose inputs the compiler has
}

// change is a wanted version that some ring lacks.
type change struct {
	lane
	version *projector.Object
	edit    bool // it is the source's version, or was when a freeze began, and has not failed before
	suspect bool
	onTrial bool
}

// lane is the tenant and kind of rollout that a change belongs in. Changes of one lane are batched together.
type lane struct {
	tenant string
	kind   rollout.Kind
	// takenBack means that the last ring has these versions already, and rollouts have others. They need no gates.
	takenBack bool
}

// overtakes reports whether the lane's changes skip their tenant's queue, as rollbacks, weights and reverted edits do.
func (l lane) overtakes() bool { return l.takenBack || l.kind.Urgent() || l.kind == rollout.Weights }

// mayShare reports whether the changes may go into one rollout with those of other tenants. Urgent ones must not be delayed.
func (l lane) mayShare() bool { return l.kind == rollout.Change || l.kind == rollout.Overruled }

func (l lane) urgency() int {
	kinds := []rollout.Kind{rollout.Change, rollout.Overruled, rollout.Weights, rollout.UntriedRollback, rollout.Rollback, rollout.Emergency}
	if l.takenBack {
		return len(kinds)
	}
	return slices.Index(kinds, l.kind)
}

// batch has changes of one lane that enter a rollout, or all rings, together.
type batch struct {
	lane
	changes selection.Versions
	onTrial bool // it has suspects, so it passes the rings whatever it does
	// These are set if it stands for a rollout that has begun.
	underWay, passedFirstRing bool
}

// running summarises a rollout under way for a pass: its lane, its effect, and whether it waits for a person.
type running struct {
	lane
	restarts   int
	effect     effect.Effect // by which its gates judge it
	paused     bool
	unapproved bool // its ring, or a later one, needs an approval that it does not have
}

// needsPerson reports whether the rollout belongs to another tenant than the given one, and is paused or needs an approval.
func (r running) needsPerson(tenant string) bool {
	return r.tenant != tenant && (r.paused || r.unapproved)
}

// advance is the planned move of a rollout to the ring with the index to. The index of the last ring completes the rollout.
type advance struct {
	to    int
	gates rollout.Gates
	again *decision.Judging // set if it enters its own ring again
}

// maxBegun bounds the batches that one pass begins individually. Each costs a few compiles. The next pass takes the rest.
const maxBegun = 16

// run moves the planned changes and compiles the rings. It returns the compile of the wanted selection.
func (p *pass) run() *Compiled {
	wanted := p.compile(p.wanted)
	if !p.reportsOnly {
		p.waitForFindings(wanted)
		p.waitForHarm(wanted)
		p.moveAll(wanted)
		p.compileRings()
	}
	if p.current != wanted {
		p.compiler.compile(p.basis, p.wanted, goodVersions(p.wanted, p.wanted, p.last, p.held, p.sourceOf))
	}
	wanted.Changed = p.compiler.takeChanged()
	p.results, p.current = nil, nil
	return wanted
}

func (p *pass) sourceOf(k ledger.ObjectKey) *projector.Object { return p.source[k] }

// compiledLast returns the compile of the last ring, or nil if the pass leaves that ring as it is.
func (p *pass) compiledLast() *Compiled { return p.compiled[len(p.compiled)-1] }

// compile compiles a selection, unless the pass has done so before.
func (p *pass) compile(s selection.Selection) *Compiled {
	for _, c := range p.results {
		if c.Selection.Equal(s) {
			return c
		}
	}
	p.current = p.compiler.compile(p.basis, s, goodVersions(s, p.wanted, p.last, p.held, p.sourceOf))
	p.results = append(p.results, p.current)
	return p.current
}

// snapshot returns what a selection compiles to with some changes.
func (p *pass) snapshot(s selection.Selection, changes selection.Versions) *projector.Snapshot {
	return p.compile(s.With(changes, p.sourceOf)).Snapshot
}

// waitForFindings makes changes wait that refer to a missing object, or are rejected while a rollout has an earlier version.
func (p *pass) waitForFindings(wanted *Compiled) {
	for _, b := range p.batches() {
		for k := range b.changes {
			if w := p.findingOf(k, wanted); w.Reason != 0 {
				p.waits[k] = w
			}
		}
	}
}

func (p *pass) findingOf(k ledger.ObjectKey, wanted *Compiled) Wait {
	report, _ := wanted.Report(k)
	r, inRollout := p.rings.Carrying(k)
	if inRollout && report.State == projector.Rejected && !kinds.All.Of(k).Partial {
		// The compiler would fall back to the last ring's version, and so undo the rollout.
		return Wait{Reason: Rejected, Rollout: r.ID}
	}
	i := slices.IndexFunc(report.Findings, func(f projector.Finding) bool { return f.WaitsFor != "" })
	if i < 0 || !p.changes[k].edit {
		return Wait{}
	}
	if p.last.lastGood(k, p.sourceOf) == nil || inRollout && r.Changes[k] == nil {
		return Wait{} // there is no version to serve meanwhile
	}
	served, _ := p.last.Report(k)
	if slices.ContainsFunc(served.Findings, func(f projector.Finding) bool { return f.Code == report.Findings[i].Code }) {
		return Wait{} // the version that is served is no better
	}
	return Wait{Reason: Missing, On: report.Findings[i].WaitsFor}
}

// moveAll moves changes into the rings and advances rollouts, the most urgent first. Changes that cannot move get a Wait.
func (p *pass) moveAll(wanted *Compiled) {
	if p.outdated {
		// No selection compiles to what the last ring serves, so no other change can be judged or served.
		p.advanceAll()
		if p.build != nil {
			p.begin(p.build, false)
		}
		return
	}
	p.moveToAllRings(p.fastLane)
	p.withdrawUntried()

	// These come before advances, because they take their objects out of rollouts that would otherwise go on.
	for _, b := range p.batches() {
		if b.overtakes() {
			p.begin(b, false)
		}
	}
	lastBefore := p.rings.Last
	p.advanceAll()
	if !p.rings.Last.Equal(lastBefore) {
		p.waitForHarm(wanted) // an edit may drop a route that has just reached the last ring
	}

	// Each tenant goes alone if it can, so that it shares no verdict with another.
	batches, begun := p.takeTogether(p.batches()), 0
	for _, b := range batches {
		if begun < maxBegun && p.begin(b, false) {
			begun++
		}
	}
	// Those that are left may need each other, as when two teams swap paths.
	for _, b := range batches {
		if b = p.awaitingHeirs(b); begun < maxBegun && len(b.changes) > 0 && p.begin(b, true) {
			begun++
		}
	}
	// These moves may have withdrawn routes, which are changes now.
	for _, b := range p.batches() {
		p.wait(b.changes, Wait{Reason: Compiling}) // the next pass takes what this one does not
		if begun < maxBegun && p.begin(b, false) {
			begun++
		}
	}
}

// batches returns the changes that no ring has and that have no reason to wait, by lane and the most urgent first.
func (p *pass) batches() []*batch {
	var out []*batch
	byLane, furthest := map[lane]*batch{}, p.rings.Furthest(p.sourceOf)
	for _, k := range slices.SortedFunc(maps.Keys(p.changes), ledger.ObjectKey.Compare) {
		c := p.changes[k]
		if _, waits := p.waits[k]; waits || selection.Same(c.version, furthest.Of(k, p.sourceOf)) {
			continue
		}
		if byLane[c.lane] == nil {
			byLane[c.lane] = &batch{lane: c.lane, changes: selection.Versions{}}
			out = append(out, byLane[c.lane])
		}
		b := byLane[c.lane]
		b.changes[k], b.onTrial = c.version, b.onTrial || c.onTrial
	}
	slices.SortStableFunc(out, func(a, b *batch) int { return cmp.Compare(b.urgency(), a.urgency()) })
	return out
}

// awaitingHeirs returns a batch with those changes of b that wait for another change to take over their requests.
func (p *pass) awaitingHeirs(b *batch) *batch {
	part := *b
	part.changes = maps.Clone(b.changes)
	maps.DeleteFunc(part.changes, func(k ledger.ObjectKey, _ *projector.Object) bool { return p.waits[k].Reason != HandOver })
	return &part
}

// wait records w as the reason why each of the changes does not move in this pass.
func (p *pass) wait(changes selection.Versions, w Wait) {
	for k := range changes {
		p.waits[k] = w
	}
}

// noteMoved adds changes that have entered a ring to p.moved, and removes their waits.
func (p *pass) noteMoved(changes selection.Versions) {
	for k := range changes {
		delete(p.waits, k)
		p.moved = append(p.moved, k)
	}
}

// moveToAllRings takes changes to all rings at once.
func (p *pass) moveToAllRings(changes selection.Versions) {
	p.setRings(p.rings.Superseded(changes))
	p.rings.Last = p.rings.Last.With(changes, p.sourceOf)
	p.noteMoved(changes)
}

// setRings replaces p.rings with rest. Changes that rest lacks leave their rollouts or the last ring, and must begin again.
func (p *pass) setRings(rest selection.Rings) {
	for _, r := range p.rings.Rollouts {
		left, goesOn := rest.Find(r.ID)
		if len(left.Changes) == len(r.Changes) {
			continue
		}
		step := decision.RolloutStep{ID: r.ID, Step: decision.Replace}
		if goesOn {
			step.Objects = slices.SortedFunc(maps.Keys(without(r.Changes, left.Changes)), ledger.ObjectKey.Compare)
		}
		p.steps, p.withdrawn = append(p.steps, step), true
	}
	for _, k := range selection.Differences(p.rings.Last, rest.Last, p.sourceOf) {
		p.moved, p.withdrawn = append(p.moved, k), true
		if _, pending := p.changes[k]; !pending {
			own := lane{tenant: tenantOf(&p.basis.settings, k), kind: rollout.Change}
			p.changes[k] = change{lane: own, version: p.wanted.Of(k, p.sourceOf)}
		}
	}
	p.rings = rest
}

// advanceAll takes the rollouts whose gates are open to their next ring. Those that remove routes go last, because their
// heirs may be among the others.
func (p *pass) advanceAll() {
	for _, removes := range []bool{false, true} {
		for _, id := range rolloutIDs(p.rings) {
			if p.running[id].effect.MayRemove() == removes {
				p.recallAndAdvance(id)
			}
		}
	}
}

// recallAndAdvance keeps a rollout self-contained (see recall), and takes it to its next ring if its gates are open.
func (p *pass) recallAndAdvance(id uint64) {
	r, underWay := p.rings.Find(id)
	if !underWay || p.outdated || p.running[id].kind == rollout.Weights { // weights wait for nothing but their trial
		p.advance(id)
		return
	}
	before, steps := p.rings, len(p.steps)
	p.recall(r)
	r, _ = p.rings.Find(id)
	p.advance(id)
	if len(p.steps) > steps {
		p.setRings(p.withoutUntried(p.serving(before), p.rings, r.Changes, false))
	}
}

func (p *pass) advance(id uint64) {
	r, underWay := p.rings.Find(id)
	a, open := p.advances[id]
	if !underWay || !open {
		return
	}
	step := decision.RolloutStep{ID: id, Step: decision.Complete, Gates: a.gates, Again: a.again}
	r.Ring = a.to
	if r.Ring < len(p.situation.rings) {
		p.rings, step.Step, step.Ring = p.rings.With(r), decision.Pass, p.situation.rings[r.Ring].Name
	} else {
		p.rings = p.rings.Complete(r, p.sourceOf)
	}
	p.steps = append(p.steps, step)
}

// takeTogether takes several batches to all rings at once, if together they need no gates. It returns the remaining batches.
func (p *pass) takeTogether(batches []*batch) (others []*batch) {
	all := &batch{lane: lane{kind: rollout.Change}, changes: selection.Versions{}}
	for _, b := range batches {
		_, queued := p.queuedBehind(b, p.rings)
		goesAlone := b.onTrial || b.tenant == decision.SettingsTenant || len(p.heldAfterHalt[b.tenant]) > 0
		if queued || goesAlone {
			others = append(others, b)
		} else {
			maps.Copy(all.changes, b.changes)
		}
	}
	if len(batches)-len(others) < 2 {
		return batches
	}
	if _, needsRings := p.assess(all, p.rings); needsRings || p.obstacle(all, p.rings, nil).Reason != 0 {
		return batches
	}
	p.moveToAllRings(all.changes)
	return others
}

// begin takes a batch into the first ring, or to all rings at once if it needs no gates. It reports whether anything has
// moved. What has not moved has a Wait. With share set, the batch takes along the changes of others that it needs.
func (p *pass) begin(waiting *batch, share bool) (moved bool) {
	b, rings := new(*waiting), p.rings
	b.changes = maps.Clone(waiting.changes)
	replaced, replaces := p.replacedBy(b)
	if replaces {
		rings, b.changes = rings.Without(replaced.ID), overlaid(replaced.Changes, b.changes)
	}
	ahead, queued := p.queuedBehind(b, rings)
	if queued && share {
		return false // it stays an heir that others may take along
	}
	if queued {
		p.keepBack(b, p.changesToQueue(b, rings), Wait{Reason: Queued, Rollout: ahead})
	}
	if !p.outdated && b.kind != rollout.Weights {
		rings = p.contain(b, rings, share)
	}
	if len(without(replaced.Changes, b.changes)) > 0 {
		// The new rollout must have every object of the old one. Otherwise the first ring would lose routes for a while.
		p.wait(common(waiting.changes, b.changes), Wait{Reason: Queued, Rollout: replaced.ID})
		return false
	}
	if !selection.Overlap(b.changes, waiting.changes) {
		return false
	}

	e, needsRings := p.assess(b, rings.Superseded(b.changes))
	if w := p.whyNotBegin(b, e, rings); needsRings && w.Reason != 0 {
		p.wait(common(waiting.changes, b.changes), w)
		return false
	}
	if needsRings && b.tenant == decision.SettingsTenant {
		p.tooSmall = p.sizeGate(b)
		if p.tooSmall != nil {
			return false // the core stops the settings, and drops the pass
		}
	}

	restarts := 0
	if replaces {
		restarts = p.running[replaced.ID].restarts + 1
	}
	p.setRings(rings)
	if needsRings {
		judging := decision.Judging{Effect: e, Shared: p.concernsOthers(e, waiting.changes)}
		p.beginRollout(b, decision.RolloutContent{Tenant: b.tenant, Kind: b.kind, Judging: judging, Restarts: restarts})
	} else {
		p.moveToAllRings(b.changes)
	}
	return true
}

// concernsOthers reports whether an effect alters or takes requests of a tenant that owns none of the changes.
func (p *pass) concernsOthers(e effect.Effect, changes selection.Versions) bool {
	own := map[string]bool{}
	for k := range changes {
		own[tenantOf(&p.basis.settings, k)] = true
	}
	foreign := func(counter string) bool {
		cluster, namespace, _ := effect.SplitCounter(counter)
		if cluster == "" {
			return effect.IsPattern(counter) // or else it is a TCP port, which has one owner
		}
		return !own[tenantOf(&p.basis.settings, ledger.ObjectKey{Cluster: ledger.ClusterName(cluster), Namespace: namespace})]
	}
	return slices.ContainsFunc(e.Routes, func(r effect.Route) bool {
		return len(r.From) > 0 && foreign(r.Counter) || slices.ContainsFunc(r.From, foreign)
	})
}

// among returns the entries of changes whose key is in keys.
func among(changes selection.Versions, keys []ledger.ObjectKey) selection.Versions {
	out := selection.Versions{}
	for _, k := range keys {
		if version, ok := changes[k]; ok {
			out[k] = version
		}
	}
	return out
}

// common returns the entries of changes whose key is also in others.
func common(changes, others selection.Versions) selection.Versions {
	return without(changes, without(changes, others))
}

// without returns a copy of changes that lacks the keys of others.
func without(changes, others selection.Versions) selection.Versions {
	out := maps.Clone(changes)
	for k := range others {
		delete(out, k)
	}
	return out
}

// keepBack removes changes from a batch, and records w as the reason why they wait.
func (p *pass) keepBack(b *batch, changes selection.Versions, w Wait) {
	p.wait(changes, w)
	b.changes = without(b.changes, changes)
}

// beginRollout starts a rollout of a batch in the first ring. Changes that do not fit into one rollout wait for the next.
func (p *pass) beginRollout(b *batch, content decision.RolloutContent) {
	keys := sortChanges(b.changes)
	p.keepBack(b, among(b.changes, keys[min(decision.FitInRollout(keys), maxGateHeld):]), Wait{Reason: Queued, Rollout: p.nextID})
	content.Changes = map[ledger.ObjectKey]decision.Version{}
	for k, o := range b.changes {
		content.Changes[k] = decision.ExactVersionOf(o)
	}
	p.setRings(p.rings.Superseded(b.changes))
	p.rings = p.rings.With(selection.Rollout{ID: p.nextID, Changes: b.changes})
	p.steps = append(p.steps, decision.RolloutStep{ID: p.nextID, Step: decision.Begin, Content: &content, Ring: p.situation.rings[0].Name})
	p.noteMoved(b.changes)
	p.running[p.nextID] = p.situation.describe(&federation.Rollout{RolloutContent: content}, 0)
	p.nextID++
}

// passesRings reports whether a batch is an ordinary edit, which queues for a rollout through the rings.
func (p *pass) passesRings(b *batch) bool {
	return p.situation.gated && !b.overtakes() && !p.outdated
}

// replacedBy returns the rollout in the first ring whose place a batch takes, because it edits one of its objects. ok is
// false if there is none.
func (p *pass) replacedBy(b *batch) (_ selection.Rollout, ok bool) {
	if !p.passesRings(b) {
		return selection.Rollout{}, false
	}
	for _, r := range p.rings.Rollouts {
		replaceable := r.Ring <= 0 && slices.Contains(p.situation.replaceable, r.ID)
		if !replaceable || p.running[r.ID].tenant != b.tenant {
			continue
		}
		// An edit that changes nothing, as when a tool updates an annotation, restarts no soak.
		edits, first := common(b.changes, r.Changes), p.rings.Ring(0, p.sourceOf)
		if len(edits) == 0 || p.snapshot(first, edits).Fingerprint() == p.compile(first).Fingerprint {
			continue
		}
		// The routes that it has added end with it, so none of them may have an heir that is still on its way.
		if p.gap(p.rings, b.changes, p.expected(b.tenant)) == "" {
			return r, true
		}
	}
	return selection.Rollout{}, false
}

// queuedBehind returns the rollout behind which a batch of edits must queue: one with earlier edits of the same tenant, or
// with an earlier version of one of its objects. ok is false if there is none.
func (p *pass) queuedBehind(b *batch, rings selection.Rings) (id uint64, ok bool) {
	if !p.passesRings(b) {
		return 0, false
	}
	for _, r := range rings.Rollouts {
		is := p.running[r.ID]
		if is.tenant == b.tenant && !is.effect.Additive || selection.Overlap(b.changes, r.Changes) {
			return r.ID, true
		}
	}
	return 0, false
}

// changesToQueue returns the changes of a batch that must wait for their tenant's earlier edits: all but new routes that
// take no requests from others. New routes wait too if one of those edits alters them: it may be their protection.
func (p *pass) changesToQueue(b *batch, rings selection.Rings) selection.Versions {
	routes := maps.Clone(b.changes)
	maps.DeleteFunc(routes, func(k ledger.ObjectKey, o *projector.Object) bool {
		_, inRollout := rings.Carrying(k)
		return inRollout || rings.Last.Of(k, p.sourceOf) != nil || kinds.All.Routes(o) == 0
	})
	if len(routes) == 0 {
		return b.changes
	}
	edits := selection.Versions{}
	for k, c := range p.changes {
		if c.tenant == b.tenant {
			edits[k] = c.version
		}
	}
	altered := func(r effect.Route) bool {
		_, isNew := routes[r.Source]
		return isNew || effect.IsPattern(r.Counter)
	}
	for _, ring := range p.distinctRings(rings) {
		with := p.snapshot(ring, routes)
		if !effect.Of(p.compile(ring).Snapshot, with).Additive || slices.ContainsFunc(effect.Of(with, p.snapshot(ring, edits)).Routes, altered) {
			return b.changes
		}
	}
	return without(b.changes, routes)
}

// whyNotBegin returns why a batch with the effect e cannot begin a rollout now, or the zero Wait if it can.
func (p *pass) whyNotBegin(b *batch, e effect.Effect, rings selection.Rings) Wait {
	if b.kind.Urgent() {
		return Wait{}
	}
	bytes := traffic.Watch{Effect: e}.Bytes()
	for _, r := range rings.Rollouts {
		// A tenant has one rollout of edits and one of new routes, so it cannot use up the room of others.
		other := p.running[r.ID]
		if other.tenant == b.tenant && (other.paused || other.effect.Additive == e.Additive) {
			return Wait{Reason: Queued, Rollout: r.ID}
		}
		bytes += traffic.Watch{Effect: other.effect}.Bytes()
	}
	switch {
	case p.situation.deaf:
		return Wait{Reason: EdgesUnheard}
	case len(rings.Rollouts) >= federation.MaxRollouts || bytes > traffic.MaxWatchBytes:
		return Wait{Reason: NoRoom}
	}
	return Wait{}
}

// distinctRings returns the different selections that rings serve, from the last ring to the first.
func (p *pass) distinctRings(rings selection.Rings) []selection.Selection {
	var out []selection.Selection
	for i := rings.Reached(); i >= 0; i-- {
		out = append(out, rings.Ring(i, p.sourceOf))
	}
	return slices.CompactFunc(out, selection.Selection.Equal)
}

// assess returns the effect of a batch on requests, and whether the batch must pass the rings one by one. It need not if it
// changes no ring's snapshot or, unless triesNewRoutes, if it only adds routes that take no request from another. The
// effect is that in the last ring, if the batch has one there.
func (p *pass) assess(b *batch, rings selection.Rings) (e effect.Effect, needsRings bool) {
	if p.outdated {
		return e, true
	}
	if !p.situation.gated || b.takenBack {
		return e, false
	}
	for _, ring := range p.distinctRings(rings) {
		before, after := p.compile(ring).Snapshot, p.snapshot(ring, b.changes)
		if before.Fingerprint() == after.Fingerprint() {
			continue
		}
		found := effect.Of(before, after)
		if !found.Additive {
			return found, true
		}
		if !e.Additive {
			e = found
		}
	}
	alwaysTried := b.onTrial || b.tenant == decision.SettingsTenant
	return e, e.Additive && (p.triesNewRoutes() || alwaysTried)
}

// triesNewRoutes reports whether even a new route that takes no request from another must pass the rings one by one. It
// must if a Fleet defines the rings, or the validator cannot be reached.
func (p *pass) triesNewRoutes() bool { return p.written || p.noValidator }

// sizeGate returns a failed gate if the batch, which has new settings or a new build, would remove a listener or more than
// half of the routes, and otherwise nil. No traffic would show that harm, because requests to a closed port are not
// counted. Deletions of objects need no such check, because they have waited for approval.
func (p *pass) sizeGate(b *batch) *rollout.Gate {
	if b.kind != rollout.Change {
		return nil
	}
	listeners, routes := p.served.Listeners, p.served.Routes
	if !p.outdated { // the pass may have changed the last ring
		was := p.compile(p.rings.Last)
		listeners, routes = was.Listeners, was.Routes
	}
	is := p.compile(p.rings.Last.With(b.changes, p.sourceOf))
	if is.Listeners >= listeners && 2*is.Routes >= routes {
		return nil
	}
	detail := fmt.Sprintf("%s and %s are left of %d and %d",
		decision.Count(is.Listeners, "listener"), decision.Count(is.Routes, "route"), listeners, routes)
	return &rollout.Gate{Name: rollout.Size, State: rollout.Failed, Detail: message.Plain(detail)}
}

// sortChanges returns the keys of changes so that each prefix makes sense without the rest: first the objects that routes
// are built on, then routes, and deletions last, because a new object may replace them.
func sortChanges(changes selection.Versions) []ledger.ObjectKey {
	ranks := map[ledger.ObjectKey]int{}
	for k, o := range changes {
		switch {
		case o == nil:
			ranks[k] = 2
		case kinds.All.Routes(o) > 0:
			ranks[k] = 1
		}
	}
	return slices.SortedFunc(maps.Keys(changes), func(a, b ledger.ObjectKey) int { return cmp.Or(ranks[a]-ranks[b], a.Compare(b)) })
}

// compileRings compiles the selection of each ring.
func (p *pass) compileRings() {
	reached := p.rings.Reached()
	for i := range reached + 1 {
		p.compiled = append(p.compiled, p.compile(p.rings.Ring(i, p.sourceOf)))
	}
	completes := slices.ContainsFunc(p.steps, func(s decision.RolloutStep) bool { return s.Step == decision.Complete })
	if p.outdated && !completes {
		p.compiled[reached] = nil
	}
}
