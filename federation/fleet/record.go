package fleet

import (
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// finishPass stores the waits of a compiled pass, and ends the pass unless it has something to validate and record.
func (c *Core) finishPass() {
	f, p := c.decided(), c.pass
	p.done = true
	if p.reportsOnly || f.Waits(c.Newest()) != nil {
		c.pass = nil
		return
	}
	if p.tooSmall != nil {
		c.stopSettings(p)
		return
	}
	c.noteWaits(p)
	idle := len(p.moved)+len(p.steps) == 0
	if idle && c.refusedLately(p) {
		c.endPass() // no search could end what the Envoys would do again
		return
	}
	if !c.changesTarget(p) && c.store.has(f.Target.Fingerprint) {
		c.absorb(p)
		c.endPass()
	}
}

// noteWaits stores the waits of a pass in c.waits, and starts the time limit of each change that has begun to wait for
// another. A limit stays until its version has reached the last ring, or is neither wanted nor in a rollout.
func (c *Core) noteWaits(p *pass) {
	maps.DeleteFunc(c.delayed, func(k ledger.ObjectKey, d delay) bool {
		r, underWay := p.rings.Carrying(k)
		if hasVersion(r.Changes, k, d.version) {
			return false
		}
		arrived := !underWay && selection.Same(d.version, p.rings.Last.Of(k, c.Source))
		return arrived || !selection.Same(d.version, p.wanted.Of(k, c.Source))
	})
	for k, version := range p.delayed {
		if _, started := c.delayed[k]; !started {
			c.delayed[k] = delay{version: version, until: c.now.Add(p.situation.patience)}
		}
	}
	c.waits, c.progress = p.waits, nil
}

// endPass ends a pass that was carried out, or that has nothing to record.
func (c *Core) endPass() {
	p := c.pass
	c.pass, c.underWay = nil, rolloutIDs(p.rings)
	clear(c.evicted)
	c.endBisection()
	if len(p.moved)+len(p.steps) > 0 {
		c.replan = true // other changes may have waited for these
	} else {
		c.skipTrial()
	}
}

// dropPass forgets the pass under way, because it was planned without a decision that it must follow.
func (c *Core) dropPass() {
	if c.pass == nil {
		return
	}
	c.pass, c.dirty = nil, true
	c.out.StopValidation = c.store.abandon()
}

// refusedLately reports whether Envoys have refused, in a recent revision, the snapshot that a pass has for the last ring.
func (c *Core) refusedLately(p *pass) bool {
	const lately = 32
	f, last := c.decided(), p.compiledLast()
	if last == nil || last.Fingerprint == f.Target.Fingerprint {
		return false
	}
	for r := range f.Revisions.Last(lately) {
		if r.Nacked != nil && r.Fingerprint == last.Fingerprint {
			return true
		}
	}
	return false
}

// changesTarget reports whether a pass needs a new target, because it has rollout steps, or changes a ring or its revision.
func (c *Core) changesTarget(p *pass) bool {
	f := c.decided()
	if len(p.steps) > 0 || f.LossOpen() || c.ringsDiffer(p) {
		return true
	}
	for i, ring := range f.Target.Rings {
		if p.compiled[i].Fingerprint != ring.Fingerprint {
			return true
		}
	}
	last := p.compiledLast()
	return last != nil && (!c.keepsRevision(last) || c.owesRecord(p))
}

// keepsRevision reports whether the last ring can keep its revision: it has the fingerprint of last, and is not refused.
func (c *Core) keepsRevision(last *Compiled) bool {
	f := c.decided()
	r := f.Revision(f.Target.Revision)
	return r != nil && r.Fingerprint == last.Fingerprint && (r.Served || !r.Refused())
}

// absorb assigns the pass's selection to the last ring's present revision, because both compile to the same snapshot.
func (c *Core) absorb(p *pass) {
	if last := p.compiledLast(); last != nil {
		c.know(c.decided().Target.Revision, last, p.drift).absorbed = p.absorbs()
		c.noteAbsorbed(c.last())
		c.takeObserved(c.last())
	}
}

// absorbs reports whether the last ring gets, or already has, changes of holdable objects that its recorded revision lacks.
// Such changes need no revision if they leave the snapshot as it is.
func (p *pass) absorbs() bool {
	if p.last == nil {
		return false
	}
	return p.last.absorbed || slices.ContainsFunc(selection.Differences(p.last.selection, p.rings.Last, p.sourceOf), kinds.All.Holdable)
}

// takeObserved removes the changes that reached the last ring from c.observed, and returns their earliest time, or zero.
func (c *Core) takeObserved(last *known) (first time.Time) {
	wanted := c.wanted()
	for k, at := range c.observed {
		if !selection.Same(last.selection.Of(k, c.Source), wanted.Of(k, c.Source)) {
			continue
		}
		delete(c.observed, k)
		if first.IsZero() || at.Before(first) {
			first = at
		}
	}
	return first
}

// duePass returns the decisions that carry out the pass, once its snapshots are validated.
func (c *Core) duePass(f *federation.FleetState) []decision.Decision {
	p := c.pass
	if p == nil || !p.validated || f.Arriving(c.edges.answers, c.now) {
		return nil
	}
	w := c.newRevisions(p)
	target := f.NextTarget(w.ofLastRing(), c.why(f, p))
	for i, compiled := range p.compiled[:len(p.compiled)-1] {
		ring := p.situation.rings[i]
		ring.Revision, ring.Fingerprint = w.ofRing(ring.Name, compiled, target), compiled.Fingerprint
		target.Rings = append(target.Rings, ring)
	}
	out := w.decisions
	for _, step := range p.steps {
		out = append(out, c.decideStep(step))
	}
	c.endPass()
	c.awaiting = true
	return append(out, c.decide(projector.TargetDecision, target))
}

// why returns Target.Why for the target of a pass: "restore", "release", "halt" or "rollout".
func (c *Core) why(f *federation.FleetState, p *pass) string {
	switch {
	case f.LossOpen():
		return "restore"
	case f.Target.Why == "pin":
		return "release"
	case len(p.moved)+len(p.steps) == 0 && len(p.rings.Rollouts) < len(c.underWay):
		return "halt"
	}
	return "rollout"
}

// decideStep returns the decision for a step. It may only be recorded together with the next decision.
func (c *Core) decideStep(s decision.RolloutStep) decision.Decision {
	s.Fleet = c.cfg.Name
	d := c.decide(decision.NameRollout, s)
	d.WithNext = true
	return d
}

// revisions collects the decisions that record the new revisions of a pass.
type revisions struct {
	*Core
	pass      *pass
	decisions []decision.Decision
	// These are of the newest revision.
	number    uint64
	base      projector.Fingerprint
	overrides decision.Overrides
}

func (c *Core) newRevisions(p *pass) *revisions {
	f := c.decided()
	w := &revisions{Core: c, pass: p, number: f.Revisions.Len(), overrides: f.OverridesOf(f.Revisions.Len())}
	if r := f.Newest(); r != nil {
		w.base = r.Fingerprint
	}
	return w
}

// ofLastRing returns the revision for the last ring. A new hub learns that ring's selection from its revision, so an existing
// one must have the same selection, and not only the same snapshot. While no rollout is under way, the record may lack
// changes that did not alter the snapshot, because the new hub finds these again.
func (w *revisions) ofLastRing() *federation.RevisionState {
	f, p := w.decided(), w.pass
	compiled := p.compiledLast()
	if compiled == nil {
		return f.Revision(f.Target.Revision)
	}
	needsRecord := w.owesRecord(p) || len(p.rings.Rollouts) > 0 && p.absorbs()
	if w.keepsRevision(compiled) && !needsRecord {
		w.absorb(p)
		return f.Revision(f.Target.Revision)
	}
	selected, number := p.drift.With(compiled.Selection, w.Source), uint64(0)
	for _, ring := range f.Target.Rings {
		r := w.known[ring.Revision]
		same := r != nil && r.Fingerprint == compiled.Fingerprint && r.selection.Equal(selected)
		if same && ring.Revision > f.Target.Revision {
			number = ring.Revision
		}
	}
	if number == 0 {
		number = w.add("", compiled, w.store.validations[compiled.Fingerprint])
	}
	if first := w.takeObserved(w.know(number, compiled, p.drift)); !first.IsZero() && compiled.Fingerprint != f.Target.Fingerprint {
		w.observedOf[number] = first
		maps.DeleteFunc(w.observedOf, func(n uint64, _ time.Time) bool { return n+keptRevisions < number })
	}
	return &federation.RevisionState{RevisionData: decision.RevisionData{Revision: number, Fingerprint: compiled.Fingerprint}}
}

// ofRing returns the number of the revision for an earlier ring. next is the target so far.
func (w *revisions) ofRing(name string, compiled *Compiled, next projector.Target) uint64 {
	if compiled.Fingerprint == next.Fingerprint {
		return next.Revision
	}
	for _, ring := range slices.Concat(next.Rings, w.decided().Target.Rings) {
		if ring.Fingerprint == compiled.Fingerprint {
			return ring.Revision
		}
	}
	number := w.add(name, compiled, w.store.validations[compiled.Fingerprint])
	w.know(number, compiled, w.pass.drift)
	return number
}

// add appends the decisions that record a new revision and its validation, and returns the revision's number.
func (w *revisions) add(ring string, compiled *Compiled, v decision.Validation) uint64 {
	w.number++
	overrides := compiled.Selection.Overrides(compiled.Kept, w.pass.holds)
	var changes []ledger.ObjectKey
	if last := w.pass.last; last != nil {
		changes = selection.Differences(last.selection, compiled.Selection, w.pass.sourceOf)
	}
	w.decisions = append(w.decisions, decision.Revise(decision.RevisionData{
		Fleet: w.cfg.Name, Revision: w.number, Ring: ring, Position: compiled.Position, Build: w.cfg.Build, Settings: compiled.settings,
		Base: w.base, Fingerprint: compiled.Fingerprint, Routes: compiled.Routes, Listeners: compiled.Listeners,
		Changed: len(changes), Changes: changes[:min(len(changes), namedChanges)], Outcomes: w.unrecordedOutcomes(),
	}, overrides, w.overrides)...)
	w.base, w.overrides = compiled.Fingerprint, overrides

	v.Fleet, v.Revision, v.Fingerprint = w.cfg.Name, w.number, compiled.Fingerprint
	w.decisions = append(w.decisions, w.decide(decision.NameValidation, v))
	return w.number
}

// namedChanges is the number of changed objects that a revision lists by name.
const namedChanges = 3

// duePin returns the target that a pin asks for, unless all edges have it.
func (c *Core) duePin(f *federation.FleetState) []decision.Decision {
	pin := f.Pinned()
	if pin == nil || f.Revision(pin.Revision) == nil {
		return nil
	}
	r := f.Revision(pin.Revision)
	if f.LossOpen() && !f.Lost.Resumed && r.Fingerprint != f.Lost.Fingerprint {
		return nil
	}
	if !f.LossOpen() && r.Fingerprint == f.Target.Fingerprint && len(f.Target.Rings) == 0 {
		return nil
	}
	return []decision.Decision{c.decide(projector.TargetDecision, f.NextTarget(r, "pin"))}
}

// dueHolds returns the decisions that release holds which have ended, and that extend holds to further copies of objects.
func (c *Core) dueHolds(f *federation.FleetState) (out []decision.Decision) {
	for _, r := range c.HeldVersions.Ended(f, c.now, c.proved) {
		out = append(out, c.decide(decision.NameRelease, r))
	}
	for _, r := range c.HeldVersions.Reached(f) {
		out = append(out, c.decide(decision.NameReach, r))
	}
	return out
}

// proved returns the promoted revision that serves the source's version of an object, if there is one.
func (c *Core) proved(k ledger.ObjectKey) (revision uint64, ok bool) {
	f := c.decided()
	good, last := c.known[f.LastGood], c.last()
	if good == nil || last == nil || f.Promoted < f.Since && good.Position < f.LastObjectHold() {
		return 0, false
	}
	for _, r := range []*known{good, last} {
		// Any copy with its content may be the one that gets the requests.
		lacks := func(of ledger.ObjectKey) bool {
			_, other := r.selection[of]
			return other && kinds.All.ContentOf(c.Source(of)) == kinds.All.ContentOf(c.Source(k))
		}
		if report, _ := r.Report(k); report.State == projector.Rejected || slices.ContainsFunc(append(c.Objects.CopyKeys(k), k), lacks) {
			return 0, false
		}
	}
	return f.LastGood, true
}
