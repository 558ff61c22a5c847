package federation

import (
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// LostDecision is the name of the decision with a Lost body.
const LostDecision = "lost"

// Lost records that an edge has a target or a checkpoint that the hub signed but the ledger does
// not have. The ledger was restored from an older backup, or began anew.
// Everything recorded after After, up to at least Last, is missing. Collectors report their objects
// again, but decisions such as holds are gone.
type Lost struct {
	Fleet ledger.FleetName `json:"fleet"`
	Edge  string           `json:"edge"` // the edge that has the target
	// After is the last position that is still the same, as far as the ledger can tell.
	After  ledger.Position        `json:"after"`
	Target projector.SignedTarget `json:"target"` // the edge's target, with its old position
	// Size is the number of records that the ledger had according to the edge's checkpoint, or 0 if
	// the checkpoint does not show a loss.
	Size ledger.Position `json:"size,omitempty"`
	// Properties of the target.
	Term        uint64                `json:"term"`
	Generation  uint64                `json:"generation"`
	Revision    uint64                `json:"revision"`
	Fingerprint projector.Fingerprint `json:"fingerprint"`
	At          time.Time             `json:"at"` // time of the decision
}

// Last returns the last position that is known to be lost.
func (l Lost) Last() ledger.Position { return max(l.Target.Position, l.Size) }

// FoundLost is a recorded loss. While it is open, edges keep what they serve. It is closed by a
// target with the same content, once every cluster has reported all of its objects again and they
// compile to that. An operator can approve any other target instead.
type FoundLost struct {
	Lost
	Event ledger.Position // position of the decision
	Found time.Time       // time at which it was recorded
	// Resumed means that edges may have another snapshot.
	Resumed bool
	// Open means that no target has been recorded since.
	Open bool
}

// newer reports whether the loss is of a newer target than the one before.
func (l Lost) newer(o *FoundLost) bool {
	return o == nil || l.Term > o.Term || l.Term == o.Term && l.Generation > o.Generation
}

// Missing reports whether the loss of this target is not recorded yet.
func (f *FleetState) Missing(h projector.SignedTarget) bool {
	return Lost{Term: h.Term, Generation: h.Target.Generation}.newer(f.Lost)
}

func (f *FleetState) lose(pos ledger.Position, at time.Time, l Lost) {
	if l.newer(f.Lost) {
		f.Lost = &FoundLost{Lost: l, Event: pos, Found: at, Open: true}
	}
}

// LossOpen reports whether a loss is recorded, and no target since. Edges then do not have the recorded target.
func (f *FleetState) LossOpen() bool { return f.Lost != nil && f.Lost.Open }

func (f *FleetState) resume() {
	if f.Lost != nil {
		f.Lost.Resumed = true
	}
}

// Compiled summarises a compile for a fleet.
type Compiled struct {
	Position ledger.Position
	// Synced is the smallest position at which a cluster's last complete list ended.
	Synced      ledger.Position
	Fingerprint projector.Fingerprint
	Routes      int
	Listeners   int
}

// Waits returns the loss of records because of which a compile waits for an operator, or nil if it does not wait. c
// may be nil.
func (f *FleetState) Waits(c *Compiled) *Lost {
	if c == nil || !f.LossOpen() || f.Lost.Resumed {
		return nil
	}
	if c.Fingerprint == f.Lost.Fingerprint && c.Synced > f.Lost.After {
		return nil
	}
	return &f.Lost.Lost
}
