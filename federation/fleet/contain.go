package fleet

import (
	"cmp"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/effect"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// A rollout is self-contained:
//
//   - It leaves no gap in any ring, the last one included. A gap is a request that loses its route although an heir is on its
//     way: a change that will answer it.
//   - It carries every version that it brings into service, and the first ring serves them all. See untried.go.
//
// contain makes a batch so before it begins. A rollout that has ceased to be so stays in its ring if its heirs can arrive
// without it. Otherwise recall takes changes out of it. Therefore a rollout's failure concerns no other, and no two rollouts
// wait for each other.

// contain makes a batch self-contained. It takes out the changes that have to wait, and adds those that the rest needs. It
// returns the rings that the batch begins from.
func (p *pass) contain(b *batch, rings selection.Rings, share bool) selection.Rings {
	if share && b.mayShare() {
		p.takeHeirs(b, rings)
		for k := range b.changes {
			if p.changes[k].kind == rollout.Change {
				b.kind = rollout.Change // no change skips the gates because it goes with one that may
			}
		}
	}
	rest, along := p.uncover(b, rings)
	if w := p.obstacle(b, rest, along); w.Reason != 0 {
		if share {
			b.changes = nil // they all have their reason to wait already
			return rings
		}
		p.keepBack(b, p.blocked(b, rings, w), w)
		rest, along = p.uncover(b, rings)
	}
	maps.Copy(b.changes, along)
	return rest
}

// uncover finds the untried versions, such as idle routes, that a batch would bring into service. rest is the rings without
// them, and along has those that the batch must carry. The others become changes of their own tenants.
func (p *pass) uncover(b *batch, rings selection.Rings) (rest selection.Rings, along selection.Versions) {
	if b.takenBack {
		// The last ring stays as it is. In the others, the routes that go may have hidden a change of their rollout.
		rest = p.withoutUntried(p.serving(p.rings), rings, b.changes, false)
		rest.Last = rings.Last
		return rest, nil
	}
	rest = p.withoutUntried(p.serving(p.rings), rings, b.changes, !b.underWay)
	if !rest.Last.Equal(rings.Last) {
		// An idle route that has left may have held the claim that kept a third one out of service. If another rollout has that
		// one, it leaves too: the first ring will not try it, because the idle route returns there with the batch.
		rest = p.withoutUntried(p.serving(p.rings), rest, nil, false)
	}
	along = p.wantedAgain(rest)
	// A rollout has to begin again for them. No gate judges a rollback, so it takes them only if requests would have no route otherwise.
	if len(along) == 0 || b.underWay || b.kind.Urgent() && p.gap(rest, b.changes, along) == "" {
		return rest, nil
	}
	return rest, without(along, among(along, p.hidden(rest, overlaid(along, b.changes), false)))
}

// wantedAgain returns the untried versions that p.rings.Last has and rest.Last lacks, to be rolled out again. It omits
// those that an edit or a hold is about to replace: no rollout may take such a version past its replacement.
func (p *pass) wantedAgain(rest selection.Rings) selection.Versions {
	out := selection.Versions{}
	for _, k := range selection.Differences(p.rings.Last, rest.Last, p.sourceOf) {
		_, inRollout := p.rings.Carrying(k)
		standsIn := p.changes[k].edit && p.waits[k].indefinite() && !inRollout
		if version := p.rings.Last.Of(k, p.sourceOf); standsIn || selection.Same(version, p.wanted.Of(k, p.sourceOf)) {
			out[k] = version
		}
	}
	return out
}

// obstacle returns why a batch must wait, such as a gap that it leaves, or the zero Wait. rings and along come from uncover.
func (p *pass) obstacle(b *batch, rings selection.Rings, along selection.Versions) Wait {
	changes, later := overlaid(along, b.changes), overlaid(p.expected(b.tenant), p.wantedAgain(rings))
	mustNotLeaveGap := changes
	if b.kind.Urgent() {
		// A rollback may leave gaps, but only for as long as its hold lasts.
		mustNotLeaveGap = without(b.changes, p.held)
		for k := range mustNotLeaveGap {
			later[k] = p.wanted.Of(k, p.sourceOf)
		}
	}
	// The wait for others is limited. Otherwise whoever claims a path could keep its owner from ever giving it up.
	overdue := common(b.changes, p.situation.overdue)
	if len(overdue) == 0 || len(overdue) < len(b.changes) {
		if requests := p.gap(rings, without(mustNotLeaveGap, overdue), later); requests != "" {
			return Wait{Reason: HandOver, On: requests}
		}
	}
	if len(overdue) == 0 && !b.passedFirstRing && len(p.hidden(rings, changes, b.onTrial)) > 0 {
		return Wait{Reason: Hidden}
	}
	// A team that renames a route does not mean to remove it. If the new one fails, the old one stays for as long as it takes.
	if requests := p.gap(rings, changes, p.heldAfterHalt[b.tenant]); requests != "" {
		return Wait{Reason: HeirFailed, On: requests}
	}
	return Wait{}
}

// isContained reports whether a batch is self-contained as it is.
func (p *pass) isContained(b *batch, rings selection.Rings) bool {
	rest, along := p.uncover(b, rings)
	return p.obstacle(b, rest, along).Reason == 0
}

// blocked returns a small set of a batch's changes that must wait so that the rest is self-contained, and notes in
// p.delayed that their wait has a time limit. w is the reason, as obstacle returned it; with HeirFailed there is no limit.
func (p *pass) blocked(b *batch, rings selection.Rings, w Wait) selection.Versions {
	keys := sortChanges(b.changes)
	if !slices.ContainsFunc(keys, p.mayProtect) {
		keys = fewest(keys, func(some []ledger.ObjectKey) bool {
			part := *b
			part.changes = without(b.changes, among(b.changes, some))
			return p.isContained(&part, rings)
		})
	}
	blocked := among(b.changes, keys)
	if w.Reason != HeirFailed {
		maps.Copy(p.delayed, blocked)
	}
	return blocked
}

// mayProtect reports whether an object is wanted or in a ring, and has no routes there, so that it may be a protection
// of other objects' routes. Its change is never separated from the changes of its tenant's routes.
func (p *pass) mayProtect(k ledger.ObjectKey) bool {
	versions := []*projector.Object{p.wanted.Of(k, p.sourceOf), p.rings.Last.Of(k, p.sourceOf)}
	if r, inRollout := p.rings.Carrying(k); inRollout {
		versions = append(versions, r.Changes[k])
	}
	versions = slices.DeleteFunc(versions, func(o *projector.Object) bool { return o == nil })
	return len(versions) > 0 && !slices.ContainsFunc(versions, func(o *projector.Object) bool { return kinds.All.Routes(o) > 0 })
}

// expected returns the pending versions that a tenant's changes may wait for as their heirs. It leaves out blocked versions,
// and those of other tenants that need a person: nobody knows when that person acts, and they may refuse.
func (p *pass) expected(tenant string) selection.Versions {
	out, needsPerson := selection.Versions{}, map[ledger.ObjectKey]bool{}
	for _, r := range p.rings.Rollouts {
		for k, o := range r.Changes {
			needsPerson[k] = p.running[r.ID].needsPerson(tenant)
			if !needsPerson[k] {
				out[k] = o
			}
		}
	}
	for k, c := range p.changes {
		nextNeedsPerson := p.situation.approvalRings > 0 || slices.Contains(p.situation.paused, c.tenant)
		passesRings := !c.kind.Urgent() && !c.takenBack
		if c.tenant != tenant && passesRings && nextNeedsPerson {
			continue
		}
		if !p.waits[k].indefinite() && !needsPerson[k] {
			out[k] = c.version
		}
	}
	return out
}

// gap describes requests that have a route in some ring now, lose it with changes, and get one again with later. It returns
// "" if there are none.
func (p *pass) gap(rings selection.Rings, changes, later selection.Versions) string {
	if len(changes) == 0 || len(later) == 0 {
		return ""
	}
	for _, ring := range p.distinctRings(rings) {
		between := ring.With(changes, p.sourceOf)
		if between.With(later, p.sourceOf).Equal(between) {
			continue
		}
		before, after := p.compile(ring).Snapshot, p.compile(between).Snapshot
		if effect.Gap(before, after, before) == "" {
			continue // no request loses its route, which saves a compile
		}
		if requests := effect.Gap(before, after, p.snapshot(between, later)); requests != "" {
			return requests
		}
	}
	return ""
}

// takeHeirs adds to a batch the waiting changes that take over its requests and cannot be rolled out without it. Candidates
// are changes that wait for a hand-over too, suspects that get no requests without the batch, changes of its tenant that
// wait for this trial, and any suspect if the search is stuck. It takes all candidates of a tenant or none.
func (p *pass) takeHeirs(b *batch, rings selection.Rings) {
	byTenant := map[string]selection.Versions{}
	for k, c := range p.changes {
		why := p.waits[k].Reason
		_, inRollout := rings.Carrying(k)
		waitsForTrial := c.tenant == b.tenant && !c.suspect
		cannotBeTried := why == Hidden && c.suspect || why == Search && p.stuck
		needsBatch := why == HandOver || cannotBeTried || why == Search && waitsForTrial
		if inRollout || !c.mayShare() || !needsBatch {
			continue
		}
		if byTenant[c.tenant] == nil {
			byTenant[c.tenant] = selection.Versions{}
		}
		byTenant[c.tenant][k] = c.version
	}
	expected := p.expected(b.tenant)
	changesOf := func(tenants []string) selection.Versions {
		out := selection.Versions{}
		for _, tenant := range tenants {
			maps.Copy(out, byTenant[tenant])
		}
		return overlaid(common(out, expected), b.changes)
	}
	tenants := slices.Sorted(maps.Keys(byTenant))
	all := changesOf(tenants)
	// An idle route that is about to be replaced fills no gap: it leaves the rings in place of coming into service.
	rest, along := p.uncover(b, rings)
	leavesNoGap := func(some []string) bool { return p.gap(rest, overlaid(along, changesOf(some)), all) == "" }
	b.changes = changesOf(fewest(tenants, leavesNoGap))
}

// maxProbes bounds the subsets that fewest tries.
const maxProbes = 64

// fewest returns a small subset of all for which enough returns true, as it must for all itself. The subset is minimal
// unless that takes more than maxProbes calls.
func fewest[T comparable](all []T, enough func([]T) bool) []T {
	needed, probes := all, 0
	var leaveOut func(part []T)
	leaveOut = func(part []T) {
		if len(part) == 0 || probes == maxProbes {
			return
		}
		probes++
		if rest := slices.DeleteFunc(slices.Clone(needed), func(x T) bool { return slices.Contains(part, x) }); enough(rest) {
			needed = rest
		} else if len(part) > 1 {
			leaveOut(part[:len(part)/2])
			leaveOut(part[len(part)/2:])
		}
	}
	leaveOut(all)
	return needed
}

// recall removes from a running rollout the changes that keep it from being self-contained. That happens when an heir is
// written after the rollout began, or when another change leaves the rings. They begin again, with their heir or after it.
// If it is enough to wait for the heir, recall only keeps the rollout from advancing.
func (p *pass) recall(r selection.Rollout) {
	is := p.running[r.ID]
	b := &batch{lane: is.lane, changes: r.Changes, underWay: true, passedFirstRing: r.Ring > 0}
	// The edit of another team's object does not wait for whoever has to approve or resume this rollout.
	for k, version := range r.Changes {
		c, pending := p.changes[k]
		hasNewer := pending && !selection.Same(c.version, version) && !p.waits[k].indefinite()
		if hasNewer && is.needsPerson(c.tenant) && !is.kind.Urgent() {
			b.changes = without(b.changes, selection.Versions{k: nil})
		}
	}
	// Checking costs compiles. A gap does no harm until the rollout moves, unless other changes have just left its rings. But
	// an heir of its own tenant should join it now, and the hold of a rollback may have ended.
	_, advances := p.advances[r.ID]
	mayHaveHeir := is.kind.Urgent() || is.effect.MayRemove() && p.hasWaiting(is.tenant)
	if advances || p.withdrawn || mayHaveHeir {
		others := p.rings.Without(r.ID)
		rest, along := p.uncover(b, others)
		switch w := p.obstacle(b, rest, along); {
		case w.Reason == HandOver && !p.opensGap(r) && p.heirsCanCompleteWithout(b, r.ID):
			// Leaving would cost it the ring's soak and approval, and take its new routes from the rings that have them.
			delete(p.advances, r.ID)
			maps.Copy(p.delayed, b.changes)
			for k := range b.changes {
				if !p.waits[k].indefinite() { // that is the wait of a newer version
					p.waits[k] = w
				}
			}
		case w.Reason != 0:
			b.changes = without(b.changes, p.blocked(b, others, w))
		}
		if !advances && !p.changesSomeRing(others, b.changes) {
			b.changes = nil // what brought its routes into service is gone
		}
		if e, ok := p.unjudgedEffect(b, others, is.effect); ok && r.Ring >= 0 {
			// It enters its own ring again. Going back to the first would take its new routes from the others.
			again := decision.Judging{Effect: e, Shared: p.concernsOthers(e, b.changes)}
			p.advances[r.ID] = advance{to: r.Ring, again: &again}
		}
	}
	p.setRings(p.rings.Superseded(without(r.Changes, b.changes)))
}

// opensGap reports whether this pass has so far opened a gap in a ring that a rollout has reached, as it does when an heir
// leaves that ring.
func (p *pass) opensGap(r selection.Rollout) bool {
	later := p.expected(p.running[r.ID].tenant)
	for i := range r.Ring + 1 {
		was, is := p.before[min(i, len(p.before)-1)].Snapshot, p.rings.Ring(i, p.sourceOf)
		if stored := p.stored[i]; stored != nil {
			was = cmp.Or(stored(), was)
		}
		if effect.Gap(was, p.compile(is).Snapshot, p.snapshot(is, later)) != "" {
			return true
		}
	}
	return false
}

// heirsCanCompleteWithout reports whether the rollout id, whose changes are b, would be self-contained once the changes that cannot be
// waiting for it have reached the last ring.
func (p *pass) heirsCanCompleteWithout(b *batch, id uint64) bool {
	after := p.rings.Without(id)
	// An older rollout that waits for this one is recalled, and one that removes nothing has no heirs. These cost no compile.
	for _, other := range after.Rollouts {
		is := p.running[other.ID]
		if !is.needsPerson(b.tenant) && (other.ID < id || !is.effect.MayRemove()) {
			after = after.Complete(other, p.sourceOf)
		}
	}
	if p.isContained(b, after) {
		return true
	}
	for _, other := range after.Rollouts {
		is := p.running[other.ID]
		theirs := &batch{lane: is.lane, changes: other.Changes, underWay: true, passedFirstRing: other.Ring > 0}
		if !is.needsPerson(b.tenant) && p.isContained(theirs, after.Without(other.ID)) {
			after = after.Complete(other, p.sourceOf)
		}
	}
	expected := p.expected(b.tenant)
	for _, waiting := range p.batches() {
		_, queued := p.queuedBehind(waiting, after)
		followsThis := waiting.tenant == b.tenant || selection.Overlap(waiting.changes, b.changes)
		if !queued && !followsThis && p.isContained(waiting, after) {
			after = after.Superseded(waiting.changes)
			after.Last = after.Last.With(common(waiting.changes, expected), p.sourceOf)
		}
	}
	return p.isContained(b, after)
}

// unjudgedEffect returns the present effect of a running rollout, if one of its routes now takes requests that had a route,
// and took none in the effect by which it is judged. No gate watches those. That happens when an edit that moved the route
// to another port is taken back, for example.
func (p *pass) unjudgedEffect(b *batch, others selection.Rings, judged effect.Effect) (e effect.Effect, ok bool) {
	if len(b.changes) == 0 || !b.kind.Judged() {
		return e, false
	}
	e, _ = p.assess(b, others)
	return e, slices.ContainsFunc(e.Routes, func(r effect.Route) bool {
		// Routes of other objects do not count, or whoever adds routes to a Gateway could keep its edit from ever completing.
		_, own := b.changes[r.Source]
		return own && len(r.From) > 0 && !judged.Judges(r.Counter)
	})
}

// changesSomeRing reports whether changes alter the snapshot of any ring.
func (p *pass) changesSomeRing(rings selection.Rings, changes selection.Versions) bool {
	return slices.ContainsFunc(p.distinctRings(rings), func(ring selection.Selection) bool {
		return p.snapshot(ring, changes).Fingerprint() != p.compile(ring).Fingerprint
	})
}

// hasWaiting reports whether a tenant has a change that no ring has yet, and that has no reason to wait.
func (p *pass) hasWaiting(tenant string) bool {
	return tenant != decision.SettingsTenant && slices.ContainsFunc(p.batches(), func(b *batch) bool { return b.tenant == tenant })
}
