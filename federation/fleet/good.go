package fleet

import (
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// lastGood keeps the last good version of every object: the one that the newest
// promoted revision serves.
type lastGood struct {
	objects map[ledger.ObjectKey]*projector.Object
	changed map[ledger.ObjectKey]ledger.Position // since the newest revision was compiled, and when last
	waiting []revisionChanges                    // by revisions that are not promoted yet, oldest first
}

// revisionChanges has the versions in a revision of the objects that changed since the one before. Nil stands
// for an absent object.
type revisionChanges struct {
	revision uint64
	objects  map[ledger.ObjectKey]*projector.Object
}

func newLastGood() lastGood {
	return lastGood{objects: map[ledger.ObjectKey]*projector.Object{}, changed: map[ledger.ObjectKey]ledger.Position{}}
}

// maxWaiting bounds the revisions that wait for promotion; what older ones
// changed is added to the next.
const maxWaiting = 256

// revision says that a compile became a revision.
func (g *lastGood) revision(revision uint64, c *Compiled) {
	for k, at := range g.changed {
		if _, ok := c.served[k]; ok && at <= c.Position {
			delete(g.changed, k)
		}
	}
	next := revisionChanges{revision, c.served}
	if len(g.waiting) == maxWaiting {
		older := g.waiting[0]
		g.waiting = g.waiting[1:]
		for k, o := range older.objects {
			if _, ok := g.waiting[0].objects[k]; !ok {
				g.waiting[0].objects[k] = o
			}
		}
	}
	g.waiting = append(g.waiting, next)
}

// promote makes what the revisions up to the last good one serve the last good versions,
// and returns which changed; nil: none is left. A deleted Secret that is served on
// stays. What that revision defers goes on waiting, and untried versions are dropped.
func (g *lastGood) promote(f *federation.FleetState, departed func(ledger.ObjectKey) bool, untried func(*projector.Object) bool) map[ledger.ObjectKey]*projector.Object {
	changed, deferred := objects{}, objects{}
	good := f.Revision(f.LastGood)
	for len(g.waiting) > 0 && g.waiting[0].revision <= f.LastGood {
		for k, o := range g.waiting[0].objects {
			if v, ok := good.Deferred[k]; ok && v.Digest != federation.VersionOf(o).Digest {
				deferred[k] = o
				continue
			}
			if o != nil && !f.Revision(g.waiting[0].revision).Served && untried(o) {
				continue
			}
			delete(deferred, k)
			if o == nil {
				if departed(k) {
					continue
				}
				delete(g.objects, k)
			} else {
				g.objects[k] = o
			}
			changed[k] = o
		}
		g.waiting = g.waiting[1:]
	}
	if len(deferred) > 0 {
		g.waiting = slices.Insert(g.waiting, 0, revisionChanges{f.LastGood, deferred})
	}
	return changed
}

// drop forgets what a refused revision and later ones serve, and returns it.
func (g *lastGood) drop(revision uint64) map[ledger.ObjectKey]*projector.Object {
	dropped := map[ledger.ObjectKey]*projector.Object{}
	g.waiting = slices.DeleteFunc(g.waiting, func(s revisionChanges) bool {
		if s.revision < revision {
			return false
		}
		maps.Copy(dropped, s.objects)
		return true
	})
	for k := range dropped {
		g.changed[k] += 0 // it is still to be served
	}
	return dropped
}

// accepted returns the version of an object that the newest revision serves.
func (g *lastGood) accepted(k ledger.ObjectKey) *projector.Object {
	for _, s := range slices.Backward(g.waiting) {
		if o, ok := s.objects[k]; ok {
			return o
		}
	}
	return g.objects[k]
}

// has reports whether a version is the last good one, or a later revision serves it.
func (g *lastGood) has(o *projector.Object) bool {
	return o != nil && (same(g.objects[o.Key], o) || slices.ContainsFunc(g.waiting, func(s revisionChanges) bool { return same(s.objects[o.Key], o) }))
}

// refuse forgets a version that an Envoy refused: it does not become good with
// the revision that is served without it.
func (g *lastGood) refuse(k ledger.ObjectKey, version ledger.Digest) {
	for _, s := range g.waiting {
		if o := s.objects[k]; o != nil && o.Digest == version {
			delete(s.objects, k)
		}
	}
}

// unsettled returns the versions that count of the objects that changed since the
// newest revision was compiled.
func (c *Core) unsettled() map[ledger.ObjectKey]version {
	out := make(map[ledger.ObjectKey]version, len(c.good.changed))
	for k := range c.good.changed {
		if held, ok := c.HeldVersions.Held(k); ok {
			out[k] = version{held.Object, true}
			continue
		}
		o := c.Objects.Served(k)
		if _, departed := c.Departures.Get(k); o == nil && departed && c.good.objects[k] != nil {
			continue // it is served on
		}
		out[k] = version{object: o}
	}
	return out
}
