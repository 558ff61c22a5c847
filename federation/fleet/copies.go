package fleet

import (
	"cmp"
	"slices"

	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/effect"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// Rollouts and holds of a shared object belong to its content, not to a cluster. The compiler does most of that: a copy that
// catches up with what is served changes no snapshot, and so needs no rollout. This file has the rest.

// takenBack reports whether a version of k is equivalent to the one in last, the last ring's selection, as it is after an
// edit was reverted. In a shared namespace, a revert counts as newer than the version that it returns to, so the two are
// equivalent only if no other copy's content lies between them.
func (c *Core) takenBack(k ledger.ObjectKey, version *projector.Object, last selection.Selection) bool {
	served := last.Of(k, c.Source)
	if selection.Same(version, served) {
		return true
	}
	if version == nil || served == nil || version.Digest != served.Digest {
		return false
	}
	return !slices.ContainsFunc(c.Objects.CopyKeys(k), func(other ledger.ObjectKey) bool {
		o := last.Of(other, c.Source)
		if o == nil || o.Recency.Content == served.Recency.Content {
			return false
		}
		return o.Precedence().Compare(served.Precedence()) != o.Precedence().Compare(version.Precedence())
	})
}

// rolloutOfContent returns the rollout that carries the content of a version, or a later one, in another cluster's copy. The
// version waits for that rollout: afterwards it changes nothing, or is held too. ok is false if there is none.
func (c *Core) rolloutOfContent(k ledger.ObjectKey, version *projector.Object, rings selection.Rings) (r selection.Rollout, ok bool) {
	if version == nil || !version.Recency.CatchesUp() {
		return r, false
	}
	for _, other := range c.Objects.CopyKeys(k) {
		r, _ := rings.Carrying(other)
		// A later content counts too, since it supersedes this one.
		if carried := r.Changes[other]; carried != nil && carried.Recency.Content >= version.Recency.Content {
			return r, true
		}
	}
	return r, false
}

// behindBadChange reports whether a lagging copy has a content that was rolled back in other clusters, or an earlier one.
// The hold ended when those were fixed, but this copy would still serve the requests that only it matches.
func (c *Core) behindBadChange(k ledger.ObjectKey, version *projector.Object, wanted selection.Selection) bool {
	if version == nil || !version.Recency.CatchesUp() {
		return false
	}
	newest, condemned := version, []ledger.Digest(nil)
	for _, other := range append(c.Objects.CopyKeys(k), k) {
		condemned = append(condemned, c.decided().Condemned[other]...)
		if o := wanted.Of(other, c.Source); o != nil && o.Precedence().Compare(newest.Precedence()) < 0 {
			newest = o
		}
	}
	if len(condemned) == 0 || kinds.All.ContentOf(newest) == kinds.All.ContentOf(version) {
		return false
	}
	ahead := c.Objects.ContentsSince(version)
	if m, err := kinds.All.MeaningOf(version, projector.SelectedLabels(c.Objects)); err == nil {
		ahead = append(ahead, m.Digest()) // a hold's digest covers the labels that have an effect, and a content's does not
	}
	return slices.ContainsFunc(ahead, func(d ledger.Digest) bool { return slices.Contains(condemned, d) })
}

// withoutTriedContents removes from keys the shared objects whose version in the given selection has a content that the
// given ring already serves from another cluster's copy.
func (p *pass) withoutTriedContents(keys []ledger.ObjectKey, before *known, is selection.Selection) []ledger.ObjectKey {
	shared := slices.DeleteFunc(slices.Clone(keys), func(k ledger.ObjectKey) bool { return !p.basis.settings.Shares(k.Cluster, k.Namespace) })
	if len(shared) == 0 {
		return keys
	}
	copies := effect.CopiesInService(before.Snapshot, shared)
	return slices.DeleteFunc(keys, func(k ledger.ObjectKey) bool {
		return slices.ContainsFunc(copies[k], func(other ledger.ObjectKey) bool {
			ours, theirs := is.Of(k, p.sourceOf), cmp.Or(before.Kept[other], before.selection.Of(other, p.compiler.c.Source))
			return ours != nil && theirs != nil && kinds.All.ContentOf(ours) == kinds.All.ContentOf(theirs)
		})
	})
}

// extendToCopies adds to a gate's hold the good versions of its objects' copies in other clusters. If all its objects are
// in one namespace, it also limits the hold to that namespace.
func (c *Core) extendToCopies(h *decision.Hold, good selection.Source) {
	decision.AlignCopies(h.Objects)
	scopes := map[decision.Scope]bool{}
	for i := range h.Objects {
		o := &h.Objects[i]
		o.Elsewhere = decision.VersionsIn(c.Objects.CopyKeys(o.Object), good)
		scopes[decision.Scope{Cluster: o.Object.Cluster, Namespace: o.Object.Namespace}.InAllClusters(c.Objects)] = true
	}
	for scope := range scopes {
		if len(scopes) == 1 && scope.Namespace != "" {
			h.Within = decision.Within{scope}
		}
	}
}

// owesRecord reports whether a pass needs a revision even if its snapshot stays the same, as when a copy catches up. A replica
// that follows learns only from revisions that a version is served, and answers wait and get too.
func (c *Core) owesRecord(p *pass) bool { return c.cfg.Replicated && p.absorbs() }
