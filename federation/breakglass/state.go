package breakglass

import (
	"cmp"
	"slices"

	"github.com/chancery-dev/chancery/projector"
)

// MaxOrders is how many orders a State keeps. Older ones are dropped, recorded or not.
const MaxOrders = 8

// State is what an edge knows of orders. Its methods take opened orders of its fleet. They return a
// new state and never change the old one.
type State struct {
	Orders []Order `json:"orders,omitempty"` // oldest first
	// Ended is the highest projector.Target.Order of the targets that the edge has applied.
	Ended int64 `json:"ended,omitempty"`
	// Pinned is the target that is served in place of the hub's, or nil.
	Pinned *projector.SignedTarget `json:"pinned,omitempty"`
}

// Add adds an order, and reports whether it is new.
func (s State) Add(o Order) (State, bool) {
	i, known := slices.BinarySearchFunc(s.Orders, o.Serial, func(o Order, serial int64) int { return cmp.Compare(o.Serial, serial) })
	if known || o.Serial <= s.Ended || i == 0 && len(s.Orders) == MaxOrders {
		return s, false
	}
	s.Orders = slices.Insert(slices.Clone(s.Orders), i, o)
	s.Orders = s.Orders[max(0, len(s.Orders)-MaxOrders):]
	return s, true
}

// Last returns the highest serial that is known.
func (s State) Last() int64 {
	if n := len(s.Orders); n > 0 {
		return max(s.Ended, s.Orders[n-1].Serial)
	}
	return s.Ended
}

// InForce returns the pin or freeze that holds the edge, or nil.
func (s State) InForce() *Order {
	if n := len(s.Orders); s.Last() > s.Ended && s.Orders[n-1].Action != Lift {
		return &s.Orders[n-1]
	}
	return nil
}

// Admits reports whether the edge may apply a target: one that was decided without knowledge of the
// order in force would undo it.
func (s State) Admits(t projector.Target) bool { return s.InForce() == nil || t.Order >= s.Last() }

// Applied notes that the edge serves a target that the state admits.
func (s State) Applied(t projector.Target) State {
	s.Ended, s.Pinned = max(s.Ended, t.Order), nil
	return s
}

// Obey returns the state in which Pinned is what the orders ask for, and reports whether that is a
// change. empty means that the edge serves nothing yet.
func (s State) Obey(empty bool) (State, bool) {
	was := s.Pinned
	// A freeze keeps what the order before it asked for, even if both arrive together.
	for _, o := range s.Orders {
		switch {
		case o.Serial <= s.Ended:
		case o.Action == Lift:
			s.Pinned = nil
		case o.Action == Pin:
			s.Pinned = &o.Target
		}
	}
	if o := s.InForce(); o != nil && empty && s.Pinned == nil {
		s.Pinned = &o.Target
	}
	return s, (was == nil) != (s.Pinned == nil) || was != nil && was.Target.Fingerprint != s.Pinned.Target.Fingerprint
}

// Unrecorded returns the orders whose serials are not among those that the hub has recorded.
func (s State) Unrecorded(recorded []int64) []Order {
	return slices.DeleteFunc(slices.Clone(s.Orders), func(o Order) bool { return IsRecorded(recorded, o.Serial) })
}

// Forget drops the orders that have ended and are recorded, and reports whether there were any.
func (s State) Forget(recorded []int64) (State, bool) {
	n := len(s.Orders)
	s.Orders = slices.DeleteFunc(slices.Clone(s.Orders), func(o Order) bool { return o.Serial <= s.Ended && IsRecorded(recorded, o.Serial) })
	return s, len(s.Orders) < n
}

// maxRecorded is how many serials the hub remembers. All older ones count as recorded.
const maxRecorded = 32

// Record returns a sorted list of recorded serials with one more.
func Record(recorded []int64, serial int64) []int64 {
	all := append(slices.Clone(recorded), serial)
	slices.Sort(all)
	return all[max(0, len(all)-maxRecorded):]
}

// IsRecorded reports whether a serial is covered by a result of Record.
func IsRecorded(recorded []int64, serial int64) bool {
	return slices.Contains(recorded, serial) || len(recorded) == maxRecorded && serial < recorded[0]
}
