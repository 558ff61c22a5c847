package selection

import (
	"cmp"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
)

// Rings has what the rings of a fleet serve. No two rollouts have the same key. Its methods return changed copies.
type Rings struct {
	Last     Selection // of the last ring
	Rollouts []Rollout // under way, oldest first
}

// Rollout is a set of changes on its way through the rings.
type Rollout struct {
	ID      uint64
	Ring    int // the index of the furthest ring that it has reached; -1 for none
	Changes Versions
}

// Ring returns the selection of a ring: that of the last ring, with the changes that have reached it.
func (r Rings) Ring(i int, source Source) Selection {
	reached := Versions{}
	for _, o := range r.Rollouts {
		if o.Ring >= i {
			maps.Copy(reached, o.Changes)
		}
	}
	return r.Last.With(reached, source)
}

// Furthest returns the selection that the last ring has when all rollouts are complete.
func (r Rings) Furthest(source Source) Selection { return r.Ring(-1, source) }

// Reached returns the number of rings that rollouts have reached. All later ones serve what the last does.
func (r Rings) Reached() int {
	n := 0
	for _, o := range r.Rollouts {
		n = max(n, o.Ring+1)
	}
	return n
}

// With returns the rings with a new rollout, or with one that has moved.
func (r Rings) With(o Rollout) Rings {
	r = r.Without(o.ID)
	i, _ := slices.BinarySearchFunc(r.Rollouts, o.ID, func(o Rollout, id uint64) int { return cmp.Compare(o.ID, id) })
	r.Rollouts = slices.Insert(r.Rollouts, i, o)
	return r
}

// Without returns the rings without a rollout.
func (r Rings) Without(id uint64) Rings {
	r.Rollouts = slices.DeleteFunc(slices.Clone(r.Rollouts), func(o Rollout) bool { return o.ID == id })
	return r
}

// Complete returns the rings after a rollout has reached the last one.
func (r Rings) Complete(o Rollout, source Source) Rings {
	r = r.Without(o.ID)
	r.Last = r.Last.With(o.Changes, source)
	return r
}

// Superseded returns the rings without what rollouts have of the keys of changes.
func (r Rings) Superseded(changes Versions) Rings {
	var left []Rollout
	for _, o := range r.Rollouts {
		if Overlap(o.Changes, changes) {
			o.Changes = maps.Clone(o.Changes)
			for k := range changes {
				delete(o.Changes, k)
			}
		}
		if len(o.Changes) > 0 {
			left = append(left, o)
		}
	}
	r.Rollouts = left
	return r
}

// Find returns the rollout with an id. ok is false if there is none.
func (r Rings) Find(id uint64) (_ Rollout, ok bool) {
	for _, o := range r.Rollouts {
		if o.ID == id {
			return o, true
		}
	}
	return Rollout{}, false
}

// Carrying returns the rollout that has a key. ok is false if there is none.
func (r Rings) Carrying(k ledger.ObjectKey) (_ Rollout, ok bool) {
	for _, o := range r.Rollouts {
		if _, has := o.Changes[k]; has {
			return o, true
		}
	}
	return Rollout{}, false
}

// Overlap reports whether two sets of changes have a key in common.
func Overlap(a, b Versions) bool {
	if len(b) < len(a) {
		a, b = b, a
	}
	for k := range a {
		if _, ok := b[k]; ok {
			return true
		}
	}
	return false
}
