package federation

import (
	"fmt"
	"maps"
	"time"

	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/ledger"
)

// UpgradeDecision is the name of the decision with an UpgradeStep body.
const UpgradeDecision = "upgrade"

// UpgradeStep records a step of an upgrade, in which edges with another release replace those of a pool.
// It has the steps of a rollout, except for Pause and Resume.
type UpgradeStep struct {
	Fleet ledger.FleetName `json:"fleet"`
	Pool  string           `json:"pool"` // the identity of the edges
	Step  Step             `json:"step"`
	// From and To are the releases, as in EdgeStatus. They are set for Begin.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
	// Gates are those of the wave that ends.
	Gates rollout.Gates `json:"gates,omitempty"`
}

// Upgrade is the fold of the steps of a pool's newest upgrade.
type Upgrade struct {
	From, To string
	State    RolloutState // Running, Completed, Halted or Aborted
	Began    time.Time
	Earlier  int           `json:",omitempty"` // upgrades that led up to it, each within an hour of the one before
	Wave     int           // from 1
	Promoted bool          `json:",omitempty"` // an operator let the wave pass
	Gates    rollout.Gates `json:",omitempty"` // of the last wave that ended
}

// Open reports whether the upgrade has begun and not completed.
func (u Upgrade) Open() bool { return u.To != "" && u.State != Completed }

func (f *FleetState) upgrade(at time.Time, s UpgradeStep) {
	u := f.Upgrades[s.Pool]
	if s.Step != Begin && !u.Open() {
		return
	}
	if s.Gates != nil {
		u.Gates = s.Gates
	}
	switch s.Step {
	case Pause, Resume, Replace:
	case Begin:
		if u.Earlier++; at.Sub(u.Began) > time.Hour {
			u.Earlier = 0
		}
		u = Upgrade{From: s.From, To: s.To, State: Running, Began: at, Earlier: u.Earlier, Wave: 1}
	case Pass:
		u.Wave, u.Promoted = u.Wave+1, false
	case Promote:
		u.State, u.Promoted = Running, u.State == Running // one that was stopped is tried again
	case Complete, PromoteFull:
		u.State = Completed
	case Halt:
		u.State = Halted
	case Abort:
		u.State = Aborted
	}
	f.Upgrades = maps.Collect(maps.All(f.Upgrades)) // copies of the state share the map
	f.Upgrades[s.Pool] = u
}

func (s UpgradeStep) describe() string {
	what := string(s.Step)
	switch failed := s.Gates.First(rollout.Failed); {
	case s.Step == Begin:
		what = fmt.Sprintf("%s begins to replace %s", s.To, s.From)
	case s.Step == Pass:
		what = "goes on to the next ring"
	case s.Step == Complete:
		what = "goes on to all edges"
	case failed != nil:
		what = fmt.Sprintf("halted by the gate %s: %s", failed.Name, failed.Detail)
	}
	return fmt.Sprintf("upgrade of the edges %s: %s", s.Pool, what)
}

// Permit tells an edge whether it may take traffic. Whatever replaces edges, such as a Deployment, goes
// on only when the new ones are ready. So readiness paces an upgrade.
type Permit string

// The permits.
const (
	Proceed  Permit = ""         // be ready
	Await    Permit = "wait"     // do not become ready
	Withdraw Permit = "withdraw" // cease to be ready
)
