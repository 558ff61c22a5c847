package fleet

import (
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// objects maps objects to versions. Nil means that an object is absent.
type objects = map[ledger.ObjectKey]*projector.Object

// versions knows which version of each object the snapshots have that rollouts deal with.
type versions struct {
	current objects                       // when the newest compile began
	moved   map[ledger.ObjectKey]struct{} // may have changed since
	of      map[projector.Fingerprint]*contents
	offered projector.Fingerprint // of the newest target, which may not be recorded yet
}

// contents says what a snapshot was compiled from.
type contents struct {
	except objects // what differs from versions.current
	// stale means that the settings or the compiler were others than now.
	stale bool
}

// resetVersions forgets all snapshots.
func (c *Core) resetVersions() {
	c.versions = versions{current: objects{}, moved: map[ledger.ObjectKey]struct{}{}, of: map[projector.Fingerprint]*contents{}}
	c.moveAll()
}

// moveAll notes that every object of the fold may have another version.
func (c *Core) moveAll() {
	for o := range c.Objects.AllServed() {
		c.versions.moved[o.Key] = struct{}{}
	}
	for k := range c.HeldVersions.All() {
		c.versions.moved[k] = struct{}{}
	}
}

// updateVersions brings the versions up to the fold. No compile may be running.
func (c *Core) updateVersions() {
	c.setQuarantined()
	v := &c.versions
	for k := range v.moved {
		was, now := v.current[k], c.version(k)
		if _, held := c.HeldVersions.Held(k); c.quarantined[k] && !held {
			now = c.lastGood(k)
		}
		for _, s := range v.of {
			has, differs := s.except[k]
			if !differs {
				has = was
			}
			if s.except[k] = has; same(has, now) {
				delete(s.except, k)
			}
		}
		if v.current[k] = now; now == nil {
			delete(v.current, k)
		}
	}
	v.moved = map[ledger.ObjectKey]struct{}{}
}

// noteContents notes what a snapshot has, and forgets the snapshots that no rollout needs any more.
func (c *Core) noteContents(fp projector.Fingerprint, s *contents) {
	keep := map[projector.Fingerprint]bool{c.versions.offered: true}
	if c.compiled != nil {
		keep[c.compiled.Fingerprint] = true
	}
	for _, f := range []*federation.FleetState{c.decided(), c.Fleet()} {
		for _, r := range inUse(f) {
			if r != nil {
				keep[r.Fingerprint] = true
			}
		}
	}
	for _, m := range append(c.crashes.marks, mark{RevisionState: c.crashes.stable}) {
		if m.RevisionState != nil {
			keep[m.Fingerprint] = true
		}
	}
	maps.DeleteFunc(c.versions.of, func(fp projector.Fingerprint, _ *contents) bool { return !keep[fp] })
	c.versions.of[fp] = s
}

// noteAccepted notes the objects that are no longer rejected although they have not changed, for example
// because their Secret has come. Earlier snapshots do not have them.
func (c *Core) noteAccepted(was, now *Compiled) {
	for _, k := range now.Changed {
		before, _ := was.Report(k)
		if after, _ := now.Report(k); before.State != projector.Rejected || after.State != projector.Accepted || !kinds.All.Holdable(k) {
			continue
		}
		for _, s := range c.versions.of {
			if _, differs := s.except[k]; !differs {
				s.except[k] = c.lastGood(k)
			}
		}
	}
}

// inUse returns the revisions that are served or may be next. Some may be nil.
func inUse(f *federation.FleetState) [4]*federation.RevisionState {
	return [...]*federation.RevisionState{f.Revision(f.Target.Revision), f.Revision(f.Target.Wave.Stable), f.Revision(f.LastGood), f.Newest()}
}

// recall notes the contents of revisions that were made before a restart, when the fold passes them.
func (c *Core) recall() {
	for _, r := range inUse(c.decided()) {
		if r == nil || r.Position != c.Position() || c.compiling != nil || r.Revision > c.followed || c.versions.of[r.Fingerprint] != nil {
			continue
		}
		if deferred, err := c.deferredBy(r); err == nil { // otherwise rollouts do without
			c.updateVersions()
			c.noteContents(r.Fingerprint, &contents{except: deferred, stale: r.Build != c.cfg.Build})
		}
	}
}

// deferredBy reads the versions that a revision has in place of those that it defers.
func (c *Core) deferredBy(r *federation.RevisionState) (out objects, err error) {
	out = objects{}
	for k, v := range r.Deferred {
		if out[k], err = federation.ReadVersion(loader(c.cfg.Ledger), k, v); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// in returns the version of an object that a snapshot has.
func (v *versions) in(s *contents, k ledger.ObjectKey) *projector.Object {
	if o, ok := s.except[k]; ok {
		return o
	}
	return v.current[k]
}

// between returns, in order, the objects that differ between two snapshots.
func (v *versions) between(a, b *contents) []ledger.ObjectKey {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a.except)), maps.Keys(b.except))
	keys = slices.DeleteFunc(keys, func(k ledger.ObjectKey) bool { return same(v.in(a, k), v.in(b, k)) })
	slices.SortFunc(keys, ledger.ObjectKey.Compare)
	return slices.Compact(keys)
}

func same(a, b *projector.Object) bool {
	return a == b || a != nil && b != nil && a.Digest == b.Digest
}

// skipped reports whether another version replaced this one before the last good revision was rolled out in
// waves. If that one is invalid, this one must not take its place: it has passed no gate.
func (c *Core) skipped(o *projector.Object) bool {
	f := c.Fleet()
	s := c.versions.of[f.Revision(f.LastGood).Fingerprint]
	return len(f.Rollouts) > 0 && s != nil && !same(c.versions.in(s, o.Key), o)
}

// stable reports whether the stable revision of a rollout, or else the target, is known to have the
// version of an object that counts: the source's, or that of a hold.
func (c *Core) stable(k ledger.ObjectKey) bool {
	_, fp := c.decided().Target.Stable()
	s := c.versions.of[fp]
	return s != nil && same(c.versions.in(s, k), c.version(k))
}
