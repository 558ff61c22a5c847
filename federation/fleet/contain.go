package fleet

import (
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/effect"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// A rollout is self-contained:
//
//   - It leaves no gap in any ring, the last one included. A gap is a request that loses its route although an heir is on its
//     way: a change that will answer it.
//   - It has every version that it brings into service, and the first ring serves them all.
//
// contain makes a batch so before it begins. recall takes changes out of a rollout that has ceased to be so. Therefore a
// rollout never waits for another, and its failure concerns no other.

// contain makes a batch self-contained. It takes out the changes that have to wait, and adds those that the rest needs.
func (p *pass) contain(b *batch, rings selection.Rings, share bool) {
	if share && b.kind == rollout.Change { // the traffic of other kinds is not judged, so they carry nothing for others
		p.takeHeirs(b, rings)
	}
	// An idle heir may have a newer version that is no heir. Only the one that would come into service counts.
	activated, actual := p.activatedBy(b, rings), rings
	actual.Last = rings.Last.With(activated, p.sourceOf)
	if blocked, w := p.blocked(b, actual); len(blocked) > 0 {
		if share {
			b.changes = nil // they all have their reason to wait already
			return
		}
		p.keepBack(b, blocked, w)
		activated = p.activatedBy(b, rings)
	}
	maps.Copy(b.changes, activated)
}

// blocked returns the changes of a batch without which it has no obstacle, and that obstacle.
func (p *pass) blocked(b *batch, rings selection.Rings) (selection.Versions, Wait) {
	w := p.obstacle(b, rings)
	if w.Reason == 0 {
		return nil, w
	}
	blocked := b.changes
	if keys := sortChanges(b.changes); !slices.ContainsFunc(keys, p.mayProtect) {
		pick := func(keys []ledger.ObjectKey) selection.Versions {
			out := selection.Versions{}
			for _, k := range keys {
				out[k] = b.changes[k]
			}
			return out
		}
		blocked = pick(fewest(keys, func(some []ledger.ObjectKey) bool {
			rest := *b
			rest.changes = without(b.changes, pick(some))
			return p.obstacle(&rest, rings).Reason == 0
		}))
	}
	if w.Reason != HeirFailed {
		maps.Copy(p.delayed, blocked)
	}
	return blocked, w
}

// mayProtect reports whether an object is no route, and so may be the protection of one. Its change is never parted from
// those of its tenant's routes.
func (p *pass) mayProtect(k ledger.ObjectKey) bool {
	versions := []*projector.Object{p.wanted.Of(k, p.sourceOf), p.rings.Last.Of(k, p.sourceOf)}
	if r, inRollout := p.rings.Carrying(k, p.sourceOf); inRollout {
		versions = append(versions, r.Changes[k])
	}
	return !slices.ContainsFunc(versions, func(o *projector.Object) bool { return kinds.All.Routes(o) > 0 })
}

// obstacle returns the reason why a batch is not self-contained, if there is one.
func (p *pass) obstacle(b *batch, rings selection.Rings) Wait {
	// The wait for others is limited. Otherwise whoever claims a path could keep its owner from ever giving it up.
	if !selection.Overlap(b.changes, p.situation.overdue) {
		if requests := p.gap(rings, b.changes, p.expected(b.tenant)); requests != "" {
			return Wait{Reason: HandOver, On: requests}
		}
		if b.tried == nil && p.hidden(rings, b.changes) {
			return Wait{Reason: Hidden}
		}
		// Untried versions that nobody needs are no obstacle. recall withdraws them when the rollout goes on.
		if !p.canWithdraw(rings, b.changes, p.uncoveredUntried(rings, b)) {
			return Wait{Reason: Hidden}
		}
	}
	// A team that renames a route does not mean to remove it. If the new one fails, the old one stays for as long as it takes.
	if requests := p.gap(rings, b.changes, p.halted[b.tenant]); requests != "" {
		return Wait{Reason: HeirFailed, On: requests}
	}
	return Wait{}
}

// expected returns the versions that are on their way, as far as the changes of a tenant wait for them. They do not wait for
// another tenant's change that needs a person: nobody knows when that comes, and the person may refuse it.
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

// gap names requests to which some ring has a route before changes and after later ones, but not in between. It returns ""
// if there are none.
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

// hidden reports whether a later ring would serve one of the changes, and the first ring would not. That happens while
// another rollout takes their hostname away.
func (p *pass) hidden(rings selection.Rings, changes selection.Versions) bool {
	all := p.distinctRings(rings)
	first, later := all[len(all)-1], all[:len(all)-1]
	return slices.ContainsFunc(later, func(ring selection.Selection) bool {
		return len(effect.Activated(p.snapshot(first, changes), p.snapshot(ring, changes), func(k ledger.ObjectKey) bool { return changes[k] != nil })) > 0
	})
}

// uncoveredUntried returns, each as absent, the versions that a batch would bring into service in a later ring and that the first
// ring does not serve. That happens when routes compete for requests, as they may on a Gateway: the one that is next in line
// has a newer version in another rollout, or that rollout puts a third route before it.
func (p *pass) uncoveredUntried(rings selection.Rings, b *batch) selection.Versions {
	all, untried := p.distinctRings(rings), selection.Versions{}
	first, later := all[len(all)-1], all[:len(all)-1]
	if len(later) == 0 {
		return nil
	}
	inFirstRing := effect.InService(p.snapshot(first, b.changes))
	for _, ring := range later {
		after := p.snapshot(ring, b.changes)
		inRing := effect.InService(after)
		for _, k := range p.activated(p.compile(ring), after, overlaid(b.tried, b.changes), ring, ring) {
			version := ring.Of(k, p.sourceOf)
			// If it is the wanted one, the batch takes it along to the first ring.
			outdated := !selection.Same(version, first.Of(k, p.sourceOf)) && !selection.Same(version, p.wanted.Of(k, p.sourceOf))
			if inRing(k) && (outdated || !inFirstRing(k)) {
				untried[k] = nil
			}
		}
	}
	return untried
}

// canWithdraw reports whether some idle versions can leave the last ring, so that changes do not bring them into service. They
// cannot if a ring serves them, if they are the heirs of the changes, or if other routes would take their place.
func (p *pass) canWithdraw(rings selection.Rings, changes, absent selection.Versions) bool {
	if len(absent) == 0 {
		return true
	}
	withdrawn := rings
	withdrawn.Last = rings.Last.With(absent, p.sourceOf)
	for i := range rings.Reached() + 1 {
		ring, rest := rings.Ring(i, p.sourceOf), withdrawn.Ring(i, p.sourceOf)
		before := p.compile(ring)
		inService := effect.InService(before.Snapshot)
		for k := range absent {
			leaves := rest.Of(k, p.sourceOf) == nil
			if leaves && (inService(k) || before.Kept[k] != nil) {
				return false
			}
			if !leaves && i > 0 {
				return false // another rollout has taken it past the first ring
			}
		}
		with, lacking := p.snapshot(ring, changes), p.snapshot(rest, changes)
		uncovered := effect.Activated(with, lacking, func(ledger.ObjectKey) bool { return true })
		if len(uncovered) > 0 || effect.Gap(p.compile(rest).Snapshot, lacking, with) != "" {
			return false
		}
	}
	return true
}

// takeHeirs adds to a batch the heirs that cannot go without it: those that wait for a hand-over too, its tenant's changes
// that wait for this trial, and other suspects if the search is stuck. It takes all such changes of a tenant or none.
func (p *pass) takeHeirs(b *batch, rings selection.Rings) {
	byTenant := map[string]selection.Versions{}
	for k, c := range p.changes {
		why := p.waits[k].Reason
		_, inRollout := rings.Carrying(k, p.sourceOf)
		waitsForTrial := c.tenant == b.tenant && !c.suspect
		needsBatch := why == HandOver || why == Search && (waitsForTrial || p.stuck)
		if inRollout || c.kind != rollout.Change || !needsBatch {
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
	b.changes = changesOf(fewest(tenants, func(some []string) bool { return p.gap(rings, changesOf(some), all) == "" }))
}

// maxProbes bounds the subsets that fewest tries.
const maxProbes = 64

// fewest returns a subset that is enough, and from which nothing more can be left out as far as maxProbes tell. All together
// must be enough.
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

// activatedBy returns the versions that a batch brings into service, as a new Host does with the routes for its hostname.
// They have reached the last ring without any effect, so no gate has seen them. Where it returns a newer version or a deletion
// in place of one, it also returns what that brings into service.
func (p *pass) activatedBy(b *batch, rings selection.Rings) selection.Versions {
	all, whole := selection.Versions{}, *b
	for range maxUncovered {
		next := p.directlyActivatedBy(&whole, rings)
		maps.Copy(all, next)
		if len(rings.Carried(selection.Rollout{Changes: next}, p.sourceOf)) == 0 {
			break // the rings have these versions already, so they uncover nothing more
		}
		whole.changes = overlaid(all, b.changes)
	}
	return all
}

// directlyActivatedBy is one round of activatedBy.
func (p *pass) directlyActivatedBy(b *batch, rings selection.Rings) selection.Versions {
	if len(b.changes) == 0 || !p.passesRings(b) {
		return nil
	}
	activated := selection.Versions{}
	for _, ring := range p.distinctRings(rings) {
		for _, k := range p.activated(p.compile(ring), p.snapshot(ring, b.changes), b.changes, ring, ring) {
			activated[k] = ring.Of(k, p.sourceOf)
		}
	}
	if len(activated) == 0 {
		return nil
	}
	inFirstRing, protecting := effect.InService(p.compile(rings.Ring(0, p.sourceOf)).Snapshot), map[string]bool{}
	for k, c := range p.changes {
		_, included := b.changes[k]
		arrived := selection.Same(c.version, rings.Last.Of(k, p.sourceOf))
		protecting[c.tenant] = protecting[c.tenant] || !included && !arrived && p.mayProtect(k)
	}
	for k := range activated {
		r, inRollout := rings.Carrying(k, p.sourceOf)
		c, pending := p.changes[k]
		held, onHold := p.held[k]
		switch is := p.running[r.ID]; {
		case inRollout && (inFirstRing(k) || is.kind.Urgent()):
			delete(activated, k) // its own rollout tries it
		case inRollout && (is.needsPerson(b.tenant) || protecting[is.tenant]):
			delete(activated, k) // this batch must not take it past its approval, or ahead of its protection
		case pending && !p.waits[k].Blocked() && (c.version == nil || !protecting[c.tenant]):
			activated[k] = c.version // if a newer version or a hold's came later, this one would be served meanwhile
		case pending && onHold && !inRollout:
			activated[k] = held // the idle version may be the one that has failed, and would fail this batch again
		}
	}
	return activated
}

// activated returns the objects that are in service after a change and not before, except for the keys of known, and for
// those whose version in is has the content that another cluster's copy served in was.
func (p *pass) activated(before *Compiled, after *projector.Snapshot, known selection.Versions, was, is selection.Selection) []ledger.ObjectKey {
	keys := effect.Activated(before.Snapshot, after, func(k ledger.ObjectKey) bool {
		_, isKnown := known[k]
		return !isKnown
	})
	for _, k := range keys {
		p.source[k] = p.compiler.c.Source(k) // so far, no selection may have named it
	}
	return p.withoutTriedContents(keys, before, was, is)
}

// withdrawUntried takes the versions out of the rings that have come into service without a rollout: because a Secret or a
// Namespace took the fast lane, or another team's claim has ended. They become changes of their own tenants.
// It reports whether there were any.
func (p *pass) withdrawUntried() (found bool) {
	if !p.situation.gated {
		return false
	}
	last, first := p.compile(p.rings.Last), p.compile(p.rings.Ring(0, p.sourceOf))
	inLast := p.activated(p.last.Compiled, last.Snapshot, p.fastLane, p.last.selection, p.rings.Last)
	var inFirst []ledger.ObjectKey
	if p.first != nil && first != last {
		inFirst = p.activated(p.first, first.Snapshot, p.fastLane, p.last.selection, p.rings.Ring(0, p.sourceOf))
	}
	untried, inLastRing := selection.Versions{}, effect.InService(last.Snapshot)
	for _, k := range slices.Concat(inLast, inFirst) {
		servedBefore := !slices.Contains(inLast, k) && inLastRing(k)
		// The last good version of an invalid object stays, because no rollout could bring it back.
		if !servedBefore && first.Kept[k] == nil && last.Kept[k] == nil {
			untried[k] = nil
		}
	}
	if len(untried) == 0 {
		return false
	}
	triesNewRoutes := p.written || p.noValidator
	if !triesNewRoutes && last.Fingerprint != p.last.Fingerprint && effect.Of(p.last.Snapshot, last.Snapshot).Additive {
		return false // with the default rings, new routes need no rollout
	}
	if len(inFirst) > 0 && p.isOnlyHeir(untried, p.first, first) {
		// The first ring goes on serving them, and so tries them.
		maps.DeleteFunc(untried, func(k ledger.ObjectKey, _ *projector.Object) bool { return !slices.Contains(inLast, k) })
	}
	if len(untried) == 0 || p.isOnlyHeir(untried, p.last.Compiled, last) {
		return false
	}
	p.withdraw(untried)
	maps.DeleteFunc(untried, func(k ledger.ObjectKey, _ *projector.Object) bool { return !slices.Contains(inFirst, k) })
	p.supersede(untried)
	return true
}

// containRollback is like contain for a rollback, which waits for no heir and whose traffic no gate judges. If it restores a
// Host, say, it lists the routes of its restore point. Those that were written since leave the last ring, and pass the rings
// themselves.
func (p *pass) containRollback(b *batch) {
	last := p.rings.Last
	before, after := p.compile(last), p.compile(last.With(b.changes, p.sourceOf))
	inFirstRing := effect.InService(p.compile(p.rings.Ring(0, p.sourceOf)).Snapshot)
	listed, untried := selection.Versions{}, selection.Versions{}
	for _, k := range p.activated(before, after.Snapshot, b.changes, last, last) {
		if inFirstRing(k) {
			continue // another rollout has brought it there, and tries it
		}
		listed[k] = last.Of(k, p.sourceOf)
		writtenSince := listed[k] != nil && listed[k].Position > b.restorePoint
		if writtenSince && after.Kept[k] == nil && b.kind != rollout.Emergency {
			untried[k] = nil
		}
	}
	// An heir stays, because the rollback must not leave a gap for its sake.
	if len(untried) > 0 && effect.Gap(before.Snapshot, p.snapshot(after.Selection, untried), after.Snapshot) == "" {
		p.withdraw(untried)
		listed = without(listed, untried)
	}
	maps.Copy(b.changes, listed)
}

// withdraw takes objects out of the last ring, and makes them changes of their tenants. absent has them.
func (p *pass) withdraw(absent selection.Versions) {
	p.rings.Last = p.rings.Last.With(absent, p.sourceOf)
	for k := range absent {
		p.moved = append(p.moved, k)
		if _, pending := p.changes[k]; !pending {
			own := lane{tenant: tenantOf(&p.basis.settings, k), kind: rollout.Change}
			p.changes[k] = change{lane: own, version: p.wanted.Of(k, p.sourceOf)}
		}
	}
}

// isOnlyHeir reports whether a ring needs some objects, because the routes that they replace are gone already. absent has
// those objects. Their own redirects to a port that was closed do not count.
func (p *pass) isOnlyHeir(absent selection.Versions, was, is *Compiled) bool {
	unmoved := func(k ledger.ObjectKey) bool { return !slices.Contains(p.moved, k) }
	replaces := len(effect.Activated(is.Snapshot, was.Snapshot, unmoved)) > 0
	return replaces && effect.Gap(was.Snapshot, p.snapshot(is.Selection, absent), is.Snapshot) != ""
}

// recall takes the changes out of a rollout that keep it from being self-contained. That happens when an heir is written
// after the rollout began, or when another change leaves the rings. They begin again, with their heir or after it.
func (p *pass) recall(r selection.Rollout) {
	is := p.running[r.ID]
	if p.outdated {
		return
	}
	carried := p.rings.Carried(r, p.sourceOf)
	// A rollback that later rings have must not leave them again.
	mayRestart := r.Ring == 0 || !is.kind.Urgent()
	if len(carried) == 0 || mayRestart && p.doesMoreThanTried(r) {
		p.end(r.ID)
		return
	}
	if is.kind.Urgent() {
		// A rollback may leave gaps, but only for as long as its hold lasts.
		released, later := selection.Versions{}, p.expected(is.tenant)
		for k, version := range carried {
			if _, onHold := p.held[k]; !onHold {
				released[k], later[k] = version, p.wanted.Of(k, p.sourceOf)
			}
		}
		if p.gap(p.rings.Without(r.ID), released, later) != "" {
			p.supersede(released)
		} else if _, advances := p.advances[r.ID]; advances {
			p.withdrawHidden(r, carried)
		}
		return
	}
	// The edit of another team's object does not wait for whoever has to approve or resume this rollout.
	edited := selection.Versions{}
	for k, version := range carried {
		c, pending := p.changes[k]
		hasNewer := pending && !selection.Same(c.version, version) && !p.waits[k].indefinite()
		if hasNewer && is.needsPerson(c.tenant) {
			edited[k] = version
		}
	}
	p.supersede(edited)
	if len(edited) == len(r.Changes) {
		return // that has ended it
	}
	b := &batch{lane: is.lane, changes: without(carried, edited)}
	if r.Ring > 0 {
		b.tried = r.Changes
	}
	if len(b.changes) == 0 {
		p.end(r.ID) // what brought the others into service was taken back
		return
	}
	// Checking costs compiles. A gap does no harm until the rollout moves, unless other changes have just left its rings. But
	// an heir of its own tenant should join it now, and not wait for its gates.
	_, advances := p.advances[r.ID]
	mayHaveHeir := is.removes && p.hasWaiting(is.tenant)
	if !advances && !p.withdrawn && !mayHaveHeir {
		return
	}
	blocked, _ := p.blocked(b, p.rings.Without(r.ID))
	b.changes = without(b.changes, blocked)
	// A route whose deletion has to wait may be next in line for the requests of the rest. No gate has seen it serve them.
	if len(b.changes) == 0 || len(blocked) > 0 && selection.Overlap(p.activatedBy(b, p.rings.Without(r.ID)), blocked) {
		p.end(r.ID)
		return
	}
	p.supersede(blocked)
	if !advances {
		return
	}
	others := p.rings.Without(r.ID)
	if untried := p.uncoveredUntried(others, b); len(untried) > 0 && p.canWithdraw(others, b.changes, untried) {
		p.withdraw(untried)
		p.supersede(common(untried, r.Changes))
	}
}

// withdrawHidden keeps a rollback that goes on from bringing a route into service that was written after its restore point, and
// that another rollout hides in the first ring. The rollback cannot wait for that one, so it may leave a gap.
func (p *pass) withdrawHidden(r selection.Rollout, carried selection.Versions) {
	var restorePoint ledger.Position
	for k := range carried {
		restorePoint = max(restorePoint, p.changes[k].restorePoint)
	}
	inLastRing := effect.InService(p.compile(p.rings.Last).Snapshot)
	untried := p.uncoveredUntried(p.rings.Without(r.ID), &batch{changes: carried})
	maps.DeleteFunc(untried, func(k ledger.ObjectKey, _ *projector.Object) bool {
		version := p.rings.Last.Of(k, p.sourceOf)
		return version == nil || version.Position <= restorePoint || inLastRing(k)
	})
	p.withdraw(untried)
	p.supersede(common(untried, r.Changes))
}

// doesMoreThanTried reports whether a rollout brings a version into service that the first ring gets only now, because the
// route that covered it there has left. Its gates have to begin again.
func (p *pass) doesMoreThanTried(r selection.Rollout) bool {
	begunNow := slices.ContainsFunc(p.steps, func(s federation.RolloutStep) bool { return s.ID == r.ID && s.Step == federation.Begin })
	if p.first == nil || begunNow {
		return false
	}
	first := p.rings.Ring(0, p.sourceOf)
	uncovered := p.activated(p.first, p.compile(first).Snapshot, p.fastLane, p.last.selection, first)
	if len(uncovered) == 0 {
		return false
	}
	isUncovered := func(k ledger.ObjectKey) bool { return slices.Contains(uncovered, k) }
	return len(effect.Activated(p.compile(p.rings.Last).Snapshot, p.snapshot(p.rings.Last, r.Changes), isUncovered)) > 0
}

// hasWaiting reports whether a tenant has a change that is ready to move.
func (p *pass) hasWaiting(tenant string) bool {
	return tenant != federation.SettingsTenant && slices.ContainsFunc(p.batches(), func(b *batch) bool { return b.tenant == tenant })
}
