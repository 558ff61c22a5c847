package fleet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/effect"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// pass is one turn of the loop. The core fills in the plan. run works out the result beside the core, which meanwhile touches
// only drift.
type pass struct {
	compiler *Compiler
	basis    *Basis
	source   selection.Versions // of all keys that any selection may have
	wanted   selection.Selection
	holds    map[ledger.ObjectKey]federation.HeldVersion
	held     selection.Versions // see Fold.heldVersions
	last     *known             // the last ring before the pass; nil if it is not known
	// drift has the versions at the start of the pass, where the source has changed since.
	drift selection.Selection

	// The plan.
	reportsOnly bool                    // no ring may change
	outdated    bool                    // see Core.Outdated
	served      federation.RevisionData // of the last ring
	written     bool                    // the rings are those of a Fleet
	noValidator bool                    // it cannot be reached, so no change skips the rings
	situation   situation
	running     map[uint64]running
	atOnce      selection.Versions // the fast lane, and changes that were taken back
	begins      []*batch
	advances    []advance
	onTrial     selection.Versions            // the suspects among atOnce and begins
	suspended   []ledger.ObjectKey            // changes that wait for a search
	withdrawn   bool                          // changes have just left the rings
	halted      map[string]selection.Versions // the source's versions that are held because their rollout was halted, by tenant
	edits       map[ledger.ObjectKey]bool     // changes of the source that nobody has overruled

	// The result.
	result
	withheld  map[ledger.ObjectKey]bool                      // see holdBack
	gapped    selection.Versions                             // changes that would have left a gap alone
	uncovered map[ledger.ObjectKey]map[ledger.ObjectKey]bool // see failures
	tooSmall  *rollout.Gate                                  // the reason why the new settings are stopped before they reach a ring, or nil
	// compiled has each ring that a rollout has reached, and then the last, which is nil if it stays as it is.
	compiled []*Compiled
	// done means that the core has the result, and validated that an Envoy has accepted its snapshots.
	done, validated bool
	checked         map[projector.Fingerprint]bool // the snapshots that were validated for this pass

	results []*Compiled // of all selections that were compiled, the wanted one first
	goal    *Compiled   // what all rings will serve in the end
	current *Compiled   // whose inputs the compiler has
}

// result is what a pass has come to after some moves.
type result struct {
	rings    selection.Rings
	steps    []federation.RolloutStep
	moved    []ledger.ObjectKey // the changes that no ring had before
	advanced []advance
	waits    map[ledger.ObjectKey]string
	nextID   uint64 // of the next rollout
}

// running describes a rollout under way.
type running struct {
	tenant     string
	restarts   int
	paused     bool
	rollback   bool // as in batch, while the hold lasts
	stuck      bool // as in batch
	watchBytes int
	removes    bool // see effect.Effect.MayRemove
}

// batch has the changes of one tenant that no ring has yet.
type batch struct {
	tenant   string
	kind     rollout.Kind
	changes  selection.Versions
	gated    bool // there are rings to pass
	rollback bool // it has the versions of a hold
	suspect  bool // it is on trial, so it passes the rings whatever it does
	stuck    bool // it does not wait for changes that wait for the search
}

// advance takes a rollout to the ring with an index. That of the last ring completes it.
type advance struct {
	id    uint64
	to    int
	gates rollout.Gates
}

// move is what the rings become by a batch or an advance.
type move struct {
	rings      selection.Rings
	steps      []federation.RolloutStep
	batch      *batch // one of these is set
	advance    *advance
	watchBytes int // of the rollout that the batch begins
}

// maxBegun bounds the batches that a pass takes one by one. Each costs up to four compiles. The next pass takes the rest.
const maxBegun = 16

// run carries out the plan. It returns the compile of the wanted selection, which the compiler has afterwards.
func (p *pass) run() *Compiled {
	wanted := p.compile(p.wanted)
	if !p.reportsOnly {
		p.holdBack(wanted)
		before := p.rings
		p.moveAll()
		p.findUncovered(before)
		p.compileRings()
	}
	if p.current != wanted {
		p.compiler.compile(p.basis, p.wanted, goodVersions(p.wanted, p.last, p.held, p.sourceOf))
	}
	wanted.Changed = p.compiler.takeChanged()
	p.results, p.goal, p.current = nil, nil, nil
	return wanted
}

func (p *pass) sourceOf(k ledger.ObjectKey) *projector.Object { return p.source[k] }

// compile compiles a selection, unless the pass has done so before.
func (p *pass) compile(s selection.Selection) *Compiled {
	for _, c := range p.results {
		if c.Selection.Equal(s) {
			return c
		}
	}
	p.current = p.compiler.compile(p.basis, s, goodVersions(s, p.last, p.held, p.sourceOf))
	p.results = append(p.results, p.current)
	return p.current
}

// holdBack takes the changes out of their batches that must wait because of what the compiler says of them.
func (p *pass) holdBack(wanted *Compiled) {
	instead, furthest := selection.Versions{}, p.rings.Furthest(p.sourceOf)
	p.withheld = map[ledger.ObjectKey]bool{}
	for _, b := range p.begins {
		replaced := p.replacedByFailure(b, furthest)
		for k, version := range b.changes {
			why := p.whyWait(k, wanted, furthest)
			if version == nil && replaced != "" {
				why = "the object that takes over " + replaced + " is held, so this one stays until that is corrected or deleted"
			}
			if why != "" {
				p.waits[k], p.withheld[k] = why, true
				delete(b.changes, k)
				instead[k] = furthest.Of(k, p.sourceOf)
			}
		}
	}
	p.goal = p.compile(p.wanted.With(instead, p.sourceOf))
	p.begins = slices.DeleteFunc(p.begins, func(b *batch) bool { return len(b.changes) == 0 })
}

// replacedByFailure names a route that the deletions of a batch would take away, because the change of their tenant
// that replaces it has failed. That happens when an object is renamed.
func (p *pass) replacedByFailure(b *batch, rings selection.Selection) string {
	deletions := maps.Clone(b.changes)
	maps.DeleteFunc(deletions, func(_ ledger.ObjectKey, o *projector.Object) bool { return o != nil })
	if len(deletions) == 0 || len(p.halted[b.tenant]) == 0 {
		return ""
	}
	after := rings.With(b.changes, p.sourceOf)
	meant := after.With(p.halted[b.tenant], p.sourceOf)
	return effect.Gap(p.compile(rings).Snapshot, p.compile(after).Snapshot, p.compile(meant).Snapshot)
}

func (p *pass) whyWait(k ledger.ObjectKey, wanted *Compiled, furthest selection.Selection) string {
	report, _ := wanted.Report(k)
	if r, ok := p.rings.Newest(k); ok && report.State == projector.Rejected && !kinds.All.Of(k).Partial {
		return fmt.Sprintf("it is rejected, and rollout %d has the version before it", r.ID)
	}
	i := slices.IndexFunc(report.Findings, func(f projector.Finding) bool { return f.WaitsFor != "" })
	if i < 0 || !p.edits[k] {
		return ""
	}
	if p.last.lastGood(k, p.sourceOf) == nil || furthest.Of(k, p.sourceOf) == nil {
		return "" // there is no version to serve meanwhile
	}
	served, _ := p.last.Report(k)
	if slices.ContainsFunc(served.Findings, func(f projector.Finding) bool { return f.Code == report.Findings[i].Code }) {
		return "" // the version that is served is no better
	}
	return report.Findings[i].WaitsFor + " does not exist, so the previous version is served; create it or correct the name"
}

// findUncovered finds the objects that may be at fault if a suspect fails that the pass has moved. before has the rings before the pass.
func (p *pass) findUncovered(before selection.Rings) {
	moved := slices.DeleteFunc(slices.Clone(p.moved), func(k ledger.ObjectKey) bool {
		_, suspect := p.onTrial[k]
		return !suspect
	})
	if len(moved) == 0 || len(moved) > maxUncovering {
		return
	}
	inService := effect.Sources(p.compile(before.Last).Snapshot)
	p.uncovered = map[ledger.ObjectKey]map[ledger.ObjectKey]bool{}
	for _, suspect := range moved {
		p.uncovered[suspect] = map[ledger.ObjectKey]bool{}
		for i := range p.rings.Reached() + 1 {
			sourcesWith := func(version *projector.Object) map[ledger.ObjectKey]bool {
				ring := p.rings.Ring(i, p.sourceOf).With(selection.Versions{suspect: version}, p.sourceOf)
				return effect.Sources(p.compile(ring).Snapshot)
			}
			had := sourcesWith(before.Ring(i, p.sourceOf).Of(suspect, p.sourceOf))
			for k := range sourcesWith(p.onTrial[suspect]) {
				_, underWay := p.rings.Newest(k)
				untried := underWay || !inService[k]
				if k != suspect && !had[k] && untried {
					p.uncovered[suspect][k] = !inService[k]
				}
			}
		}
	}
}

// maxUncovering bounds the suspects for which findUncovered compiles. Only one that is tried alone can be found at fault, but
// each search has a trial.
const maxUncovering = 4

// moveAll makes the moves that leave no gap.
func (p *pass) moveAll() {
	p.haltDependents()
	p.gapped = selection.Versions{}
	if len(p.atOnce) > 0 {
		m := p.everywhere(p.atOnce)
		p.apply(m.rings, m.steps...)
		p.moved = slices.AppendSeq(p.moved, maps.Keys(p.atOnce))
	}
	var blocked []func() (move, bool)
	try := func(next func() (move, bool)) (moved bool) {
		m, ok := next()
		if !ok {
			if m.advance != nil { // it may be able to go with the rollout ahead of it
				blocked = append(blocked, next)
			}
			return false
		}
		if route := p.gapOf(m); route != "" {
			p.wait(m, fmt.Sprintf("it would leave requests for %s without a route, so it waits up to %s for the change that takes them over",
				route, p.situation.patience))
			maps.Copy(p.gapped, p.changesOf(m))
			blocked = append(blocked, next)
			return false
		}
		p.commit(m)
		return true
	}
	// Rollbacks come first, and may take changes out of rollouts that would otherwise go on.
	first := slices.IndexFunc(append(p.begins, &batch{}), func(b *batch) bool { return !b.kind.Urgent() })
	for _, b := range p.begins[:first] {
		try(func() (move, bool) { return p.begin(b) })
	}
	for _, a := range p.advances {
		try(func() (move, bool) { return p.advance(a) })
	}
	begun := 0
	for _, b := range p.takeTogether(p.begins[first:]) {
		if begun < maxBegun && try(func() (move, bool) { return p.begin(b) }) {
			begun++
		}
	}
	p.moveTogether(blocked)
}

// haltDependents halts the rollouts that leave a gap, because the change that took over their path has left the rings.
func (p *pass) haltDependents() {
	for again := p.withdrawn; again; {
		again = false
		for _, r := range p.rings.Rollouts {
			is := p.running[r.ID]
			if !is.removes || is.rollback || r.Ring < 0 || selection.Overlap(r.Changes, p.situation.overdue) {
				continue
			}
			without := p.rings.Without(r.ID)
			before, after := p.compile(without.Ring(r.Ring, p.sourceOf)), p.compile(p.rings.Ring(r.Ring, p.sourceOf))
			if route := effect.Gap(before.Snapshot, after.Snapshot, p.goal.Snapshot); route != "" {
				gate := rollout.Gate{Name: rollout.Served, State: rollout.Failed, Detail: "the change that takes over " + route + " was halted"}
				p.apply(without, federation.RolloutStep{ID: r.ID, Step: federation.Halt, Gates: rollout.Gates{gate}})
				again = true // others may have relied on this one
			}
		}
	}
}

// takeTogether takes several batches to all rings at once, if that can be seen without compiling each. It returns the others.
func (p *pass) takeTogether(batches []*batch) (others []*batch) {
	all := &batch{kind: rollout.Change, changes: selection.Versions{}, gated: p.situation.gated}
	for _, b := range batches {
		if _, blocked := p.ahead(b); blocked || b.gated && b.suspect || b.tenant == federation.SettingsTenant {
			others = append(others, b)
		} else {
			maps.Copy(all.changes, b.changes)
		}
	}
	if len(batches)-len(others) < 2 {
		return batches
	}
	if _, needsRings := p.assess(all, p.rings); needsRings {
		return batches
	}
	m := p.everywhere(all.changes)
	m.batch = all
	if p.gap(p.rings, m.rings, p.goal) != "" {
		return batches
	}
	p.commit(m)
	return others
}

// moveTogether makes moves that cannot be made alone, as far as they leave no gap together. That happens when tenants swap
// paths, and when a tenant brings back a route that it has just removed.
func (p *pass) moveTogether(blocked []func() (move, bool)) {
	for len(blocked) > 1 {
		all := p.with(blocked)
		if p.gap(p.rings, all.rings, p.goal) == "" {
			p.result = all
			return
		}
		// Leave out the moves that would leave a gap even after all the others.
		var needed []func() (move, bool)
		for i, next := range blocked {
			if p.gap(p.with(slices.Concat(blocked[:i], blocked[i+1:])).rings, all.rings, p.goal) == "" {
				needed = append(needed, next)
			}
		}
		if len(needed) == len(blocked) {
			return
		}
		blocked = needed
	}
}

// with returns what the pass would come to with more moves.
func (p *pass) with(moves []func() (move, bool)) result {
	before := p.result
	p.steps, p.moved, p.advanced, p.waits = slices.Clip(p.steps), slices.Clip(p.moved), slices.Clip(p.advanced), maps.Clone(p.waits)
	for _, next := range moves {
		if m, ok := next(); ok {
			p.commit(m)
		}
	}
	after := p.result
	p.result = before
	return after
}

// gapOf names a route for which a move has to wait, or returns "". A rollback waits for none, nor does a change that has
// waited long enough. Otherwise whoever claims a path could keep its owner from ever giving it up.
func (p *pass) gapOf(m move) string {
	if p.describe(m).rollback {
		return ""
	}
	changes := p.changesOf(m)
	for k, overdue := range p.situation.overdue {
		if version, ok := changes[k]; ok && selection.Same(version, overdue) {
			return ""
		}
	}
	return p.gap(p.rings, m.rings, p.goalOf(m))
}

// goalOf returns the routes that a move must keep.
func (p *pass) goalOf(m move) *Compiled {
	if !p.describe(m).stuck {
		return p.goal
	}
	first, present := p.rings.Ring(0, p.sourceOf), selection.Versions{}
	for _, k := range p.suspended {
		present[k] = first.Of(k, p.sourceOf)
	}
	return p.compile(p.goal.Selection.With(present, p.sourceOf))
}

// gap names a route that a ring answers before a move and the goal answers too, but the ring does not after it.
func (p *pass) gap(before, after selection.Rings, goal *Compiled) string {
	for i := range max(before.Reached(), after.Reached()) + 1 {
		was, is := before.Ring(i, p.sourceOf), after.Ring(i, p.sourceOf)
		if is.Equal(was) || is.Equal(p.wanted) {
			continue
		}
		if route := effect.Gap(p.compile(was).Snapshot, p.compile(is).Snapshot, goal.Snapshot); route != "" {
			return route
		}
	}
	return ""
}

func (p *pass) apply(rings selection.Rings, steps ...federation.RolloutStep) {
	p.rings, p.steps = rings, append(p.steps, steps...)
}

func (p *pass) commit(m move) {
	p.wait(m, "")
	p.apply(m.rings, m.steps...)
	if m.advance != nil {
		p.advanced = append(p.advanced, *m.advance)
		return
	}
	p.moved = slices.AppendSeq(p.moved, maps.Keys(m.batch.changes))
	if _, begun := p.rings.Find(p.nextID); begun {
		p.running[p.nextID] = p.describe(m)
		p.nextID++
	}
}

// describe returns the rollout that a move begins or takes further.
func (p *pass) describe(m move) running {
	if b := m.batch; b != nil {
		return running{tenant: b.tenant, rollback: b.rollback, stuck: b.stuck, watchBytes: m.watchBytes}
	}
	return p.running[m.advance.id]
}

func (p *pass) changesOf(m move) selection.Versions {
	if m.batch != nil {
		return m.batch.changes
	}
	r, _ := p.rings.Find(m.advance.id)
	return r.Changes
}

// wait notes why the changes of a move wait, or with "" that they do not.
func (p *pass) wait(m move, why string) {
	for k := range p.changesOf(m) {
		if why == "" {
			delete(p.waits, k)
		} else {
			p.waits[k] = why
		}
	}
}

// everywhere returns the move that takes changes to all rings at once.
func (p *pass) everywhere(changes selection.Versions) move {
	return move{rings: p.rings.Everywhere(changes, p.sourceOf), steps: p.supersede(changes)}
}

// supersede returns the steps that take the keys of changes out of rollouts.
func (p *pass) supersede(changes selection.Versions) (steps []federation.RolloutStep) {
	for _, r := range p.rings.Rollouts {
		step := federation.RolloutStep{ID: r.ID, Step: federation.Replace}
		for k := range r.Changes {
			if _, ok := changes[k]; ok {
				step.Objects = append(step.Objects, k)
			}
		}
		if len(step.Objects) > 0 {
			slices.SortFunc(step.Objects, ledger.ObjectKey.Compare)
			steps = append(steps, step)
		}
	}
	return steps
}

// follows reports whether changes of a tenant must stay behind an older rollout.
func (p *pass) follows(tenant string, changes selection.Versions, older selection.Rollout) bool {
	return p.running[older.ID].tenant == tenant || selection.Overlap(changes, older.Changes)
}

// keepsBack reports whether an older rollout keeps changes of a tenant from entering a ring. They may join it there if
// they mend it, or if it waits behind a gap, which they or later changes may close.
func (p *pass) keepsBack(older selection.Rollout, tenant string, changes selection.Versions, ring int) bool {
	if older.Ring > ring || !p.follows(tenant, changes, older) {
		return false
	}
	if older.Ring < ring {
		return true
	}
	leavesGap := func(r selection.Rollout) bool {
		return r.ID <= older.ID && p.follows(tenant, changes, r) && selection.Overlap(r.Changes, p.gapped)
	}
	return !slices.ContainsFunc(p.rings.Rollouts, leavesGap) && !p.mends(changes, older)
}

// mayEnter reports whether no older rollout keeps a rollout from entering a ring.
func (p *pass) mayEnter(r selection.Rollout, ring int) bool {
	return !slices.ContainsFunc(p.rings.Rollouts, func(older selection.Rollout) bool {
		return older.ID < r.ID && p.keepsBack(older, p.running[r.ID].tenant, r.Changes, ring)
	})
}

// mends reports whether changes bring back a route that an older rollout removes.
func (p *pass) mends(changes selection.Versions, older selection.Rollout) bool {
	if !p.running[older.ID].removes {
		return false
	}
	alone := p.rings.Last.With(older.Changes, p.sourceOf)
	both := alone.With(changes, p.sourceOf)
	return effect.Gap(p.compile(p.rings.Last).Snapshot, p.compile(alone).Snapshot, p.compile(both).Snapshot) != ""
}

// advance returns the move of a rollout to its next ring. ok is false if it waits for another of its tenant.
func (p *pass) advance(a advance) (_ move, ok bool) {
	r, ok := p.rings.Find(a.id)
	if !ok {
		return move{}, false
	}
	if !p.mayEnter(r, a.to) {
		return move{advance: &a}, false
	}
	step := federation.RolloutStep{ID: r.ID, Step: federation.Complete, Gates: a.gates}
	m := move{rings: p.rings.Complete(r, p.sourceOf), advance: &a}
	if a.to < len(p.situation.rings) {
		r.Ring = a.to
		m.rings, step.Step, step.Ring = p.rings.With(r), federation.Pass, p.situation.rings[a.to].Name
	}
	m.steps = []federation.RolloutStep{step}
	return m, true
}

// ahead returns the rollout in the first ring that a batch replaces or has to follow, if there is one.
func (p *pass) ahead(b *batch) (_ selection.Rollout, ok bool) {
	if b.kind.Urgent() || !b.gated {
		return selection.Rollout{}, false
	}
	for _, r := range p.rings.Rollouts {
		if r.Ring <= 0 && p.replaces(b, r) || p.keepsBack(r, b.tenant, b.changes, 0) {
			return r, true
		}
	}
	return selection.Rollout{}, false
}

// replaces reports whether a batch takes the place of a rollout, because it has newer versions of all its changes.
func (p *pass) replaces(b *batch, r selection.Rollout) bool {
	for k := range r.Changes {
		if _, ok := b.changes[k]; !ok {
			return false
		}
	}
	return slices.Contains(p.situation.replaceable, r.ID)
}

// begin returns the move of a batch: into the first ring, or to all rings at once if it needs no gates. ok is false if it waits.
func (p *pass) begin(b *batch) (_ move, ok bool) {
	m := move{rings: p.rings, batch: b}
	content := &federation.RolloutContent{Tenant: b.tenant, Kind: b.kind, Changes: map[ledger.ObjectKey]federation.Version{}}
	if ahead, ok := p.ahead(b); ok {
		if !p.replaces(b, ahead) {
			return m, false
		}
		m.rings, m.steps = p.rings.Without(ahead.ID), []federation.RolloutStep{{ID: ahead.ID, Step: federation.Replace}}
		content.Restarts = p.running[ahead.ID].restarts + 1
	}
	if b.kind.Urgent() {
		m.rings, m.steps = p.rings.Superseded(b.changes), p.supersede(b.changes)
	}

	var needsRings bool
	content.Effect, needsRings = p.assess(b, m.rings)
	if !needsRings {
		m = p.everywhere(b.changes)
		m.batch = b
		return m, true
	}
	m.watchBytes = traffic.Watch{Effect: content.Effect}.Bytes()
	if !b.kind.Urgent() && (!p.hasRoom(m) || p.repeats(b)) {
		return m, false
	}

	if p.tooSmall = cmp.Or(p.tooSmall, p.shrinks(b)); b.tenant == federation.SettingsTenant && p.tooSmall != nil {
		return m, false
	}

	keys := slices.SortedFunc(maps.Keys(b.changes), func(x, y ledger.ObjectKey) int { return compareChanges(x, y, b.changes) })
	for _, k := range keys[min(federation.FitInRollout(keys), maxGateHeld):] {
		delete(b.changes, k) // they follow in the tenant's next rollout
	}
	for k, o := range b.changes {
		content.Changes[k] = federation.ExactVersionOf(o)
		shared := kinds.All.Routes(cmp.Or(o, p.rings.Last.Of(k, p.sourceOf))) == 0 && p.compiler.c.Platform(k)
		content.Whole = content.Whole || shared
	}
	m.rings = m.rings.With(selection.Rollout{ID: p.nextID, Changes: b.changes})
	m.steps = append(m.steps, federation.RolloutStep{ID: p.nextID, Step: federation.Begin, Content: content, Ring: p.situation.rings[0].Name})
	return m, true
}

// hasRoom reports whether the batch of a move may begin a rollout. Edges must be heard, and be able to watch its traffic.
func (p *pass) hasRoom(m move) bool {
	bytes := m.watchBytes
	for _, r := range m.rings.Rollouts {
		other := p.running[r.ID]
		if other.paused && other.tenant == m.batch.tenant {
			return false
		}
		bytes += other.watchBytes
	}
	return !p.situation.deaf && len(m.rings.Rollouts) < federation.MaxRollouts && bytes <= traffic.MaxWatchBytes
}

// assess returns what a batch does to requests, in the first ring or else in the last. needsRings is false if it does nothing.
// Without written rings, it is also false if the batch only adds routes that take no request from another.
func (p *pass) assess(b *batch, rings selection.Rings) (e effect.Effect, needsRings bool) {
	if !b.gated || p.outdated {
		return e, b.gated
	}
	mayAdd := !p.written && !p.noValidator && !b.suspect && b.tenant != federation.SettingsTenant
	first := rings.Ring(0, p.sourceOf)
	for i, s := range []selection.Selection{first, rings.Last} {
		if i > 0 && s.Equal(first) {
			break
		}
		before, after := p.compile(s), p.compile(s.With(b.changes, p.sourceOf))
		if before.Fingerprint == after.Fingerprint {
			continue
		}
		if i == 0 {
			before = p.compile(p.unmended(b, rings).Ring(0, p.sourceOf))
		}
		e = effect.Of(before.Snapshot, after.Snapshot)
		if !mayAdd || !e.Additive {
			return e, true
		}
	}
	return e, false
}

// unmended returns the rings without the rollouts that a batch mends. To later rings, a route that it brings back is not new.
// Later rollouts of the batch's objects go too, because they would keep such a route away.
func (p *pass) unmended(b *batch, rings selection.Rings) selection.Rings {
	mended := false
	for _, r := range rings.Rollouts {
		buildsOnMended := mended && selection.Overlap(r.Changes, b.changes)
		if buildsOnMended || p.follows(b.tenant, b.changes, r) && p.mends(b.changes, r) {
			rings, mended = rings.Without(r.ID), true
		}
	}
	return rings
}

// shrinks returns a failed gate if new settings or a new build take away a listener, or most routes. No traffic would show
// that, because requests to a closed port are not counted. When objects are deleted instead, the deletion has waited for
// approval.
func (p *pass) shrinks(b *batch) *rollout.Gate {
	if b.tenant != federation.SettingsTenant || b.kind != rollout.Change {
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
		federation.Count(is.Listeners, "listener"), federation.Count(is.Routes, "route"), listeners, routes)
	return &rollout.Gate{Name: rollout.Size, State: rollout.Failed, Detail: detail}
}

// repeats reports whether a batch only says again what a rollout under way says, as when a tool updates an annotation. It
// then waits for the end of that rollout, and restarts no soak.
func (p *pass) repeats(b *batch) bool {
	overlaps := slices.ContainsFunc(p.rings.Rollouts, func(r selection.Rollout) bool { return selection.Overlap(r.Changes, b.changes) })
	if !overlaps {
		return false
	}
	first := p.rings.Ring(0, p.sourceOf)
	return p.compile(first).Fingerprint == p.compile(first.With(b.changes, p.sourceOf)).Fingerprint
}

// compareChanges orders changes so that each part of them makes sense without the later ones: first what routes are built
// on, then routes, and deletions last, because a new object may replace them.
func compareChanges(a, b ledger.ObjectKey, changes selection.Versions) int {
	rank := func(o *projector.Object) int {
		switch {
		case o == nil:
			return 2
		case kinds.All.Routes(o) > 0:
			return 1
		}
		return 0
	}
	return cmp.Or(rank(changes[a])-rank(changes[b]), a.Compare(b))
}

// compileRings compiles the selection of each ring.
func (p *pass) compileRings() {
	reached := p.rings.Reached()
	for i := range reached + 1 {
		p.compiled = append(p.compiled, p.compile(p.rings.Ring(i, p.sourceOf)))
	}
	completes := slices.ContainsFunc(p.steps, func(s federation.RolloutStep) bool { return s.Step == federation.Complete })
	if p.outdated && !completes {
		p.compiled[reached] = nil
	}
}
