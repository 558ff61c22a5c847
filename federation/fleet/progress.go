package fleet

import (
	"iter"
	"maps"

	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/ledger"
)

// Progress says how far changes have come in a fleet. It is immutable. The zero value is that of a fleet whose
// edges get all changes at once.
type Progress struct {
	// Rings has the names of the rings in order, and Parts the edges of each.
	Rings []string
	Parts []rollout.Part
	Gates rollout.Gates // of the target's wave; nil if it is none

	pending map[ledger.ObjectKey]bool // nil if it is not known what is
}

// RolledOut reports whether the fleet has rings, and the stable revision is known to have the version of an
// object that counts: the source's, or that of a hold.
func (p Progress) RolledOut(k ledger.ObjectKey) bool { return p.pending != nil && !p.pending[k] }

// Progress returns the progress as of the last Step.
func (c *Core) Progress() Progress {
	w := &c.waves
	p := Progress{Gates: w.gates}
	if !w.staged {
		return p
	}
	for _, r := range w.policy.Rings {
		p.Rings = append(p.Rings, r.Name)
	}
	p.Rings, p.Parts = append(p.Rings, rollout.Rest), rollout.Assign(w.policy.Rings, w.members)
	_, fp := c.decided().Target.Stable()
	if stable := c.versions.of[fp]; stable != nil { // all other objects are as in the newest compile
		p.pending = map[ledger.ObjectKey]bool{}
		for _, keys := range []iter.Seq[ledger.ObjectKey]{maps.Keys(stable.except), maps.Keys(c.versions.moved), maps.Keys(c.quarantined)} {
			for k := range keys {
				p.pending[k] = !c.stable(k)
			}
		}
	}
	return p
}
