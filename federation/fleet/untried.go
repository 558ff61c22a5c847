package fleet

import (
	"maps"
	"slices"
	"sync"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/effect"
)

// A ring is evidence for a version only while it serves that version. Having it in its selection is not enough: a route without a
// Host passes all rings without any effect, and so does one whose requests another route takes. So one rule holds for every move,
// whether it is a rollout's, a halt or the fast lane:
//
//	A version comes into service only if some ring serves it already, or as a change in the first ring.
//
// Any other version is untried. It leaves the rings, where it had no effect, and becomes a change again. For a rollback, its
// restore point counts as one more ring.

// maxUncovered bounds the rounds of withoutUntried. Removing one idle route may bring another into service.
const maxUncovered = 16

// serving returns the selection and compile of each ring, the last ring last. It returns nil if changes need no gates.
func (p *pass) serving(rings selection.Rings) (out []*known) {
	if !p.situation.gated {
		return nil
	}
	for i := range rings.Reached() + 1 {
		ring := rings.Ring(i, p.sourceOf)
		out = append(out, &known{Compiled: p.compile(ring), selection: ring})
	}
	return out
}

// withoutUntried returns rings without the untried versions that would come into service if every ring had the given
// changes. The changes themselves do not count as untried. before has the rings without the changes. If begins is set,
// the changes enter only the first ring, which is about to try the versions of other rollouts, so these stay.
func (p *pass) withoutUntried(before []*known, rings selection.Rings, changes selection.Versions, begins bool) selection.Rings {
	if !p.situation.gated {
		return rings
	}
	for range maxUncovered { // each may uncover the next route for the same requests
		inRollouts, inLast := selection.Versions{}, selection.Versions{}
		for i := range rings.Reached() + 1 {
			was := before[min(i, len(before)-1)]
			if i == rings.Reached() {
				was = before[len(before)-1]
			}
			for _, k := range p.untried(was, rings.Ring(i, p.sourceOf), changes) {
				if r, inRollout := rings.Carrying(k); !inRollout || r.Ring < i {
					inLast[k] = nil
				} else if !begins {
					inRollouts[k] = nil
				}
			}
		}
		if len(inRollouts)+len(inLast) == 0 {
			break
		}
		rings = rings.Superseded(inRollouts)
		rings.Last = rings.Last.With(inLast, p.sourceOf)
	}
	return rings
}

// untried returns the objects that would come into service in a ring as a side effect of changes, and that no ring served
// before the pass. was is this ring without the changes.
func (p *pass) untried(was *known, ring selection.Selection, changes selection.Versions) []ledger.ObjectKey {
	is := p.compile(ring.With(changes, p.sourceOf))
	keys := effect.Activated(was.Snapshot, is.Snapshot, func(k ledger.ObjectKey) bool {
		_, changed := changes[k]
		// The last good version of an invalid object stays, because no rollout could bring it back unless it is wanted.
		kept := is.Kept[k]
		return !changed && (kept == nil || selection.Same(kept, p.wantedVersion(k)))
	})
	for _, k := range keys {
		p.source[k] = p.compiler.c.Source(k) // so far, no selection may have named it
	}
	// An earlier move of this pass is no evidence: a later one may undo it before any edge has it.
	for _, r := range p.before {
		hasVersion := func(k ledger.ObjectKey) bool {
			return selection.Same(r.selection.Of(k, p.sourceOf), ring.Of(k, p.sourceOf))
		}
		if r != was {
			keys = notServedBy(r.Snapshot, hasVersion, keys, is)
		}
		keys = p.withoutTriedContents(keys, r, ring)
	}
	return p.notRestored(keys, is)
}

// notServedBy removes from keys the objects that the earlier snapshot s had in the same version, according to hasVersion,
// and served at least as fully as the given compile does. s may be nil; the versions alone then decide.
func notServedBy(s *projector.Snapshot, hasVersion func(ledger.ObjectKey) bool, keys []ledger.ObjectKey, is *Compiled) []ledger.ObjectKey {
	had := map[ledger.ObjectKey]bool{}
	for _, k := range keys {
		had[k] = hasVersion(k)
	}
	if s != nil && len(keys) > 0 {
		for _, k := range effect.Activated(s, is.Snapshot, func(k ledger.ObjectKey) bool { return had[k] }) {
			had[k] = false
		}
	}
	return slices.DeleteFunc(keys, func(k ledger.ObjectKey) bool { return had[k] })
}

// hidden returns the changes that the first ring cannot try, because it would serve less of them than a later ring. That happens
// while another rollout takes their hostname away. A suspect must also wait for the change that brings it into service: it would
// be cleared without a trial.
func (p *pass) hidden(rings selection.Rings, changes selection.Versions, onTrial bool) (keys []ledger.ObjectKey) {
	all := p.distinctRings(rings)
	first, others := all[len(all)-1], slices.Clip(all[:len(all)-1])
	if onTrial {
		others = append(others, p.wanted)
	}
	for _, other := range others {
		inFirst, inOther := p.snapshot(first, changes), p.compile(other.With(changes, p.sourceOf))
		more := effect.Activated(inFirst, inOther.Snapshot, func(k ledger.ObjectKey) bool { return changes[k] != nil })
		keys = append(keys, p.notRestored(more, inOther)...)
	}
	return keys
}

// withdrawUntried removes from the rings the untried versions that have come into service since the last pass or by the fast
// lane, as routes do through a Secret, a Namespace, or the end of a claim or of a rollout.
func (p *pass) withdrawUntried() {
	for i, r := range p.before {
		if r == nil { // a new hub knows only the revision of the last ring
			ring := p.rings.Ring(i, p.sourceOf)
			p.before[i] = &known{Compiled: p.compile(ring), selection: ring}
		}
	}
	moved := maps.Clone(p.fastLane)
	maps.DeleteFunc(moved, func(k ledger.ObjectKey, o *projector.Object) bool {
		return selection.Same(o, p.last.selection.Of(k, p.sourceOf))
	})
	rest := p.withoutUntried(p.before, p.rings, moved, false)
	if !rest.Last.Equal(p.rings.Last) {
		was, is := p.last.Snapshot, p.compile(p.rings.Last).Snapshot
		if !p.triesNewRoutes() && was.Fingerprint() != is.Fingerprint() && effect.Of(was, is).Additive {
			return
		}
		// They stay if the routes that they replace are gone already. Their own redirects to a port that was closed do not count.
		unmoved := func(k ledger.ObjectKey) bool { return !slices.Contains(p.moved, k) }
		if len(effect.Activated(is, was, unmoved)) > 0 && effect.Gap(was, p.compile(rest.Last).Snapshot, is) != "" {
			return
		}
	}
	p.setRings(rest)
}

// restorePoint is the newest revision that the last ring served before the restore point of a rollback.
type restorePoint struct {
	// The revision was compiled at one position, and the rollback returns to the other.
	compiledAt, position ledger.Position
	overrides            decision.Overrides
	snapshot             func() *projector.Snapshot // nil if it is no longer stored
}

// restorePointOf returns the restore point of a hold.
func (c *Core) restorePointOf(hold *federation.ActiveHold) restorePoint {
	f := c.decided()
	for r := range f.Revisions.Backward() {
		if !r.Served || r.Position > hold.Hold.Position {
			continue
		}
		// Without the snapshot, the versions alone decide.
		return restorePoint{
			compiledAt: r.Position, position: hold.Hold.Position, overrides: f.OverridesOf(r.Revision), snapshot: c.storedSnapshot(r.Fingerprint),
		}
	}
	point := restorePoint{snapshot: func() *projector.Snapshot { return nil }}
	if !f.Revisions.Covers(hold.Hold.Position) {
		point.compiledAt = hold.Hold.Position // it is older than the revisions in memory
	}
	return point
}

// storedSnapshot returns a function by which a pass reads a snapshot when it needs it. That returns nil if it is not stored.
func (c *Core) storedSnapshot(fingerprint projector.Fingerprint) func() *projector.Snapshot {
	snapshots := c.cfg.Snapshots
	return sync.OnceValue(func() *projector.Snapshot {
		s, _ := snapshots.Get(fingerprint) // old ones are not kept
		return s
	})
}

// notRestored removes from keys the objects that the given compile serves just as a rollback's restore point did.
func (p *pass) notRestored(keys []ledger.ObjectKey, is *Compiled) []ledger.ObjectKey {
	for _, point := range p.restorePoints {
		if len(keys) == 0 {
			break
		}
		keys = notServedBy(point.snapshot(), func(k ledger.ObjectKey) bool {
			version := is.Selection.Of(k, p.sourceOf)
			if version == nil {
				return false
			}
			if o, overridden := point.overrides[k]; overridden {
				return o.Version.Digest == version.Digest || o.Kept.Digest == version.Digest
			}
			// A version that changed nothing has reached the last ring without a revision.
			absorbed := version.Position <= point.position && selection.Same(version, p.rings.Last.Of(k, p.sourceOf))
			return version.Position <= point.compiledAt || absorbed
		}, keys, is)
	}
	return keys
}
