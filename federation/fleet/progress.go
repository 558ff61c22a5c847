package fleet

import (
	"github.com/chancery-dev/chancery/federation/rollout"
)

// Progress says how far changes have come in a fleet. It is immutable. The zero value is that of a fleet whose
// edges get all changes at once.
type Progress struct {
	// Rings has the names of the rings in order, and Parts the edges of each.
	Rings []string
	Parts []rollout.Part
	Gates rollout.Gates // of the target's wave; nil if it is none

	basis
}

// Progress returns the progress as of the last Step.
func (c *Core) Progress() Progress {
	w := &c.waves
	p := Progress{Gates: w.gates, basis: basis{state: c.state, fleet: c.decided(), objects: c.Objects, held: c.HeldVersions}}
	if c.UpToDate() {
		p.compiled = c.compiled.Fingerprint
	}
	if !w.staged {
		return p
	}
	for _, r := range w.policy.Rings {
		p.Rings = append(p.Rings, r.Name)
	}
	p.Rings, p.Parts = append(p.Rings, rollout.Rest), rollout.Assign(w.policy.Rings, w.members)
	return p
}
