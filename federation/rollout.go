package federation

import (
	"fmt"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

const (
	// RolloutDecision is the name of the decision with a RolloutStep body.
	RolloutDecision = "rollout"
	// ActPromote is the action that lets a rollout pass its gates.
	ActPromote Action = "promote"
)

// Step is something that happens to a rollout.
type Step string

// The steps of the hub. Each is recorded together with a target.
const (
	Begin    Step = "begin"
	Pass     Step = "pass"     // the next wave follows
	Complete Step = "complete" // all edges follow
	Halt     Step = "halt"
)

// The steps of operators.
const (
	Promote     Step = "promote"      // the wave is approved, or else waits only until it is served
	PromoteFull Step = "promote-full" // all waves wait only until they are served
	Pause       Step = "pause"
	Resume      Step = "resume"
	Abort       Step = "abort"
)

// RolloutStep records a step of a rollout in waves.
type RolloutStep struct {
	Fleet ledger.FleetName `json:"fleet"`
	ID    uint64           `json:"id"` // from 1 in each fleet
	Step  Step             `json:"step"`
	// Kind, Changes and Changed are set for Begin. Changed is the number of changed objects, and Changes
	// has the first of them.
	Kind    rollout.Kind       `json:"kind,omitempty"`
	Changes []ledger.ObjectKey `json:"changes,omitempty"`
	Changed int                `json:"changed,omitempty"`
	// Ring is the ring that is reached next, for Begin and Pass.
	Ring string `json:"ring,omitempty"`
	// Gates are those of the wave that ends.
	Gates rollout.Gates `json:"gates,omitempty"`
	// Wave is the wave that an operator promotes.
	Wave int `json:"wave,omitempty"`
}

// RolloutState is the state of a rollout.
type RolloutState string

// The states. A rollout has ended unless it is running or paused.
const (
	Running   RolloutState = "running"
	Paused    RolloutState = "paused"
	Completed RolloutState = "completed"
	Halted    RolloutState = "halted"
	Aborted   RolloutState = "aborted"
	Replaced  RolloutState = "replaced"
)

// Rollout is the fold of a rollout's steps and targets.
type Rollout struct {
	ID      uint64
	Kind    rollout.Kind
	State   RolloutState
	Changes []ledger.ObjectKey // as in RolloutStep
	Changed int
	// Revision has the changes, and Stable is served where they have not arrived.
	Revision, Stable uint64
	Waves            []RolloutWave // at least one
	Ended            time.Time     `json:",omitzero"`
	// Promoted is the newest wave that an operator let pass. Full means all.
	Promoted int  `json:",omitempty"`
	Full     bool `json:",omitempty"`
	// By and Reason are those of the newest step of an operator.
	By     ledger.Actor `json:",omitzero"`
	Reason string       `json:",omitempty"`
}

// RolloutWave is a wave that has begun.
type RolloutWave struct {
	Ring  string        `json:"ring"`
	At    time.Time     `json:"at"`
	Gates rollout.Gates `json:"gates,omitempty"` // when it ended
}

// Wave returns the newest wave.
func (r *Rollout) Wave() RolloutWave { return r.Waves[len(r.Waves)-1] }

// How many rollouts a FleetState has, and how many waves of each. History has all.
const (
	keptRollouts = 32
	keptWaves    = 128
)

// LastRollout returns the newest rollout, or nil if there is none.
func (f *FleetState) LastRollout() *Rollout {
	if len(f.Rollouts) == 0 {
		return nil
	}
	return &f.Rollouts[len(f.Rollouts)-1]
}

// Rollout returns the rollout of which the target is a wave, or nil.
func (f *FleetState) Rollout() *Rollout {
	if r := f.LastRollout(); r != nil && r.ID == f.Target.Wave.Rollout {
		return r
	}
	return nil
}

// Blocking returns the newest rollout if it was halted or aborted and no object explains that, or nil. What
// it tried, such as new settings, is tried again only if an operator promotes it.
func (f *FleetState) Blocking() *Rollout {
	if r := f.LastRollout(); r != nil && r.Changed == 0 && (r.State == Halted || r.State == Aborted) && f.Target.Why == "halt" {
		return r
	}
	return nil
}

// NextRollout returns the id of the next rollout.
func (f *FleetState) NextRollout() uint64 {
	if r := f.LastRollout(); r != nil {
		return r.ID + 1
	}
	return 1
}

func (f *FleetState) step(rec recorded, s RolloutStep) {
	r := f.LastRollout()
	if s.Step == Begin && s.ID == f.NextRollout() {
		r.end(Replaced, rec.at)
		next := Rollout{ID: s.ID, Kind: s.Kind, State: Running, Changes: s.Changes, Changed: s.Changed, Waves: []RolloutWave{{Ring: s.Ring, At: rec.at}}}
		if b := f.Blocking(); b != nil && s.Kind == rollout.Override && s.Changed == 0 {
			next.Full = b.Full // it is the same rollout, tried again
		}
		if p := f.Paused; p != nil && s.Kind == rollout.Change && p.overlaps(next) {
			next.State, next.By, next.Reason = Paused, p.By, p.Reason
			f.Paused = new(next)
		}
		f.Rollouts = append(f.Rollouts[max(0, len(f.Rollouts)+1-keptRollouts):], next)
		return
	}
	if r == nil || r.ID != s.ID || !r.Ended.IsZero() && s.Step != Halt && s.Step != PromoteFull {
		return
	}
	r.Waves = slices.Clone(r.Waves) // copies of the state share them
	if s.Gates != nil {
		r.Waves[len(r.Waves)-1].Gates = s.Gates
	} else {
		r.By, r.Reason = rec.by, rec.reason
	}
	switch s.Step {
	case Begin:
	case Pass:
		r.Waves, r.Promoted = append(r.Waves[max(0, len(r.Waves)+1-keptWaves):], RolloutWave{Ring: s.Ring, At: rec.at}), 0
	case Complete:
		r.end(Completed, rec.at)
	case Halt:
		r.end(Halted, rec.at)
		r.Full = false
	case Abort:
		r.end(Aborted, rec.at)
	case Pause:
		r.State, f.Paused = Paused, new(*r)
	case Resume:
		r.State = Running
	case Promote:
		r.Promoted = s.Wave
	case PromoteFull:
		r.Full = true
	}
	if f.Paused != nil && f.Paused.ID == r.ID && (s.Step == Resume || s.Step == Abort) {
		f.Paused = nil
	}
	if s.Step == Halt && f.Revision(r.Revision) != nil {
		f.Revisions.edit(r.Revision).Halted = true
	}
}

// overlaps reports whether two rollouts may have a change in common.
func (r *Rollout) overlaps(o Rollout) bool {
	unknown := func(r Rollout) bool { return r.Changed == 0 || r.Changed > len(r.Changes) }
	return unknown(*r) || unknown(o) || slices.ContainsFunc(r.Changes, func(k ledger.ObjectKey) bool { return slices.Contains(o.Changes, k) })
}

// end ends a rollout, unless it is nil or has ended.
func (r *Rollout) end(state RolloutState, at time.Time) {
	if r != nil && r.Ended.IsZero() {
		r.State, r.Ended = state, at
	}
}

// wave folds a target into the newest rollout.
func (f *FleetState) wave(at time.Time, t projector.Target) {
	if r := f.Rollout(); r != nil {
		r.Revision, r.Stable = t.Revision, t.Wave.Stable
		return
	}
	f.LastRollout().end(Replaced, at)
	if r := f.Revision(t.Revision); t.Why == "rollout" && r != nil && len(r.Deferred) == 0 {
		f.Paused = nil // nothing waits any more
	}
}

func (s RolloutStep) describe() string {
	what := string(s.Step)
	switch failed := s.Gates.First(rollout.Failed); {
	case s.Step == Begin && s.Changed > 0:
		what = fmt.Sprintf("%s of %s begins in ring %s", s.Kind, Count(s.Changed, "object"), s.Ring)
	case s.Step == Begin:
		what = "begins in ring " + s.Ring
	case s.Step == Pass:
		what = "goes on to ring " + s.Ring
	case s.Step == Complete:
		what = "goes on to all edges"
	case failed != nil:
		what = fmt.Sprintf("halted by the gate %s: %s", failed.Name, failed.Detail)
	}
	return fmt.Sprintf("rollout %d: %s", s.ID, what)
}
