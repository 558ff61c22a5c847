package fleet

import (
	"cmp"

	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Scratch is a copy of the inputs of a compile, for work beside the core.
type Scratch struct {
	basis     *Basis
	source    selection.Versions
	claims    map[projector.Claim]projector.Standing
	selection selection.Selection
	good      selection.Versions
	kept      selection.Versions // the last good versions that were served
	compiled  *Compiled          // the core's compile of this source, or nil
}

// Scratch returns a copy of the inputs for the wanted selection.
func (c *Core) Scratch() *Scratch {
	s := c.scratch(c.wanted())
	if c.compiled != nil {
		s.kept = c.compiled.Kept
	}
	if c.UpToDate() {
		s.compiled = c.compiled
	}
	return s
}

func (c *Core) scratch(selected selection.Selection) *Scratch {
	s := &Scratch{
		basis: c.Basis(c.cfg.Settings), source: make(selection.Versions, c.Objects.Len()), claims: c.Claims.All(),
		selection: selected, good: goodVersions(selected, c.wanted(), c.last(), c.HeldVersions.OnHold(), c.Source),
	}
	for o := range c.Objects.AllServed() {
		s.source[o.Key] = o
	}
	return s
}

// Served returns the version of an object from which something is served, or nil. For a rejected object that is
// its last good version, if it has one.
func (s *Scratch) Served(k ledger.ObjectKey) *projector.Object {
	return cmp.Or(s.kept[k], s.selection.Of(k, func(k ledger.ObjectKey) *projector.Object { return s.source[k] }))
}

// changes returns the source as changes for a new compiler.
func (s *Scratch) changes() []projector.Change {
	changes := make([]projector.Change, 0, len(s.source))
	for k, o := range s.source {
		changes = append(changes, projector.Change{Key: k, After: o})
	}
	return changes
}
