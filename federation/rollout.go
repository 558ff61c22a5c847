package federation

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/effect"
)

// RolloutState is the state of a rollout.
type RolloutState string

// The states.
const (
	Running   RolloutState = "running"
	Paused    RolloutState = "paused"
	Completed RolloutState = "completed"
	Halted    RolloutState = "halted"
	Aborted   RolloutState = "aborted"
	Replaced  RolloutState = "replaced"
)

// Rollout is the fold of a rollout's steps. Copies share its maps and slices, which never change.
type Rollout struct {
	ID uint64
	// RolloutContent has no Changes and no Effect once the rollout has ended.
	decision.RolloutContent
	State RolloutState
	// Changed is the number of changes that it began with, and Objects has the first few of them.
	Changed int
	Objects []ledger.ObjectKey
	// Revision is the newest revision of the ring that it is in, and Stable that of the last ring at the time.
	Revision, Stable uint64
	Waves            []RolloutWave // at least one
	Ended            time.Time     `json:",omitzero"`
	// Promoted means that an operator lets it leave its ring. Full means that of all rings.
	Promoted bool `json:",omitempty"`
	Full     bool `json:",omitempty"`
	// By and Reason are those of the newest step of an operator.
	By     ledger.Actor `json:",omitzero"`
	Reason string       `json:",omitempty"`
}

// RolloutWave is the stay of a rollout in a ring.
type RolloutWave struct {
	Ring string    `json:"ring"`
	At   time.Time `json:"at"`
	// Generation is that of the target which brought the changes to the ring's present edges. It is 0 until that
	// is recorded.
	Generation uint64        `json:"generation,omitempty"`
	Gates      rollout.Gates `json:"gates,omitempty"` // when it ended
}

// Pausing says who paused a tenant's rollout. If that rollout ends early, the tenant's next one begins paused.
type Pausing struct {
	By     ledger.Actor
	Reason string
}

// Wave returns the newest wave.
func (r *Rollout) Wave() RolloutWave { return r.Waves[len(r.Waves)-1] }

// Limits of a FleetState. History has everything.
const (
	// MaxRollouts is the number of rollouts that may be under way in a fleet. Further tenants wait.
	MaxRollouts  = 256
	keptRollouts = 32 // that have ended
	keptWaves    = 32 // of one rollout
	namedObjects = 16
)

// Rollout returns a rollout, or nil if there is none with that id or it ended long ago.
func (f *FleetState) Rollout(id uint64) *Rollout {
	i, found := slices.BinarySearchFunc(f.Rollouts, id, func(r Rollout, id uint64) int { return cmp.Compare(r.ID, id) })
	if !found {
		return nil
	}
	return &f.Rollouts[i]
}

// UnderWay returns the rollouts that have not ended, oldest first.
func (f *FleetState) UnderWay() []*Rollout {
	var out []*Rollout
	for i := range f.Rollouts {
		if r := &f.Rollouts[i]; r.Ended.IsZero() {
			out = append(out, r)
		}
	}
	return out
}

// Watches returns the routes whose traffic edges are to report.
func (f *FleetState) Watches() []traffic.Watch {
	var out []traffic.Watch
	for _, r := range f.UnderWay() {
		if r.Kind.Judged() && r.Wave().Generation > 0 {
			out = append(out, r.Watch())
		}
	}
	return traffic.Fit(out)
}

// Watch returns the routes by whose traffic the rollout is judged in its ring.
func (r *Rollout) Watch() traffic.Watch {
	w := traffic.Watch{Rollout: r.ID, Generation: r.Wave().Generation, Effect: r.Effect}
	if r.Tenant == decision.SettingsTenant {
		w.Effect = effect.Everything() // settings reach what the diff leaves out, such as the address of a listener
	}
	return w
}

func (f *FleetState) step(rec recorded, s decision.RolloutStep) {
	if s.Step == decision.Begin {
		f.begin(rec.at, s)
		return
	}
	if s.Step == decision.PromoteFull && f.Stopped != nil && f.Stopped.Rollout == s.ID {
		overruled := *f.Stopped
		overruled.Overruled = true
		f.Stopped = &overruled
	}
	r := f.Rollout(s.ID)
	if r == nil || !r.Ended.IsZero() {
		return
	}
	if s.Gates != nil {
		r.editWave().Gates = s.Gates
	}
	if rec.by != decision.HubActor && r.State != Aborted {
		r.By, r.Reason = rec.by, rec.reason
	}
	switch s.Step {
	case decision.Begin:
	case decision.Pass:
		r.Waves = append(slices.Clone(r.Waves[max(0, len(r.Waves)+1-keptWaves):]), RolloutWave{Ring: s.Ring, At: rec.at})
		r.Promoted = false
		if s.Again != nil {
			r.Judging = *s.Again
		}
	case decision.Complete:
		delete(f.Paused, r.Tenant)
		r.end(Completed, rec.at)
	case decision.Halt:
		if f.Revision(r.Revision) != nil {
			f.Revisions.edit(r.Revision).Halted = true
		}
		r.end(Halted, rec.at)
	case decision.Replace:
		f.replace(r, s.Objects, rec.at)
	case decision.Promote:
		r.Promoted = s.Ring == r.Wave().Ring
	case decision.PromoteFull:
		r.Full = true
	case decision.Pause, decision.Resume, decision.Abort:
		f.steer(r, s.Step)
	}
}

func (f *FleetState) begin(at time.Time, s decision.RolloutStep) {
	if s.ID != f.Begun+1 || s.Content == nil {
		return // it was recorded by something else than this hub
	}
	f.Begun++
	keys := slices.SortedFunc(maps.Keys(s.Content.Changes), ledger.ObjectKey.Compare)
	r := Rollout{
		ID: s.ID, RolloutContent: *s.Content, State: Running, Changed: len(keys),
		Objects: slices.Clone(keys[:min(len(keys), namedObjects)]), Waves: []RolloutWave{{Ring: s.Ring, At: at}},
	}
	if p, paused := f.Paused[r.Tenant]; paused {
		r.State, r.By, r.Reason = Paused, p.By, p.Reason
	}
	if r.Tenant == decision.SettingsTenant {
		r.Full = f.Stopped != nil && f.Stopped.Overruled
		f.Stopped = nil
	}
	excess := len(f.Rollouts) - len(f.UnderWay()) - keptRollouts
	f.Rollouts = slices.DeleteFunc(f.Rollouts, func(old Rollout) bool {
		if old.Ended.IsZero() {
			return false
		}
		excess--
		return excess >= 0
	})
	f.Rollouts = append(f.Rollouts, r)
}

// steer applies an operator's pause, resume or abort to a rollout. It does nothing if the rollout is already aborted.
func (f *FleetState) steer(r *Rollout, s decision.Step) {
	if r.State == Aborted {
		return
	}
	delete(f.Paused, r.Tenant)
	r.State = Running
	if s == decision.Abort {
		r.State = Aborted // the hub halts it
	}
	if s == decision.Pause {
		r.State = Paused
	}
	if s == decision.Pause && !r.Kind.Urgent() { // a hold has no next rollout
		if f.Paused == nil {
			f.Paused = map[string]Pausing{}
		}
		f.Paused[r.Tenant] = Pausing{By: r.By, Reason: r.Reason}
	}
}

// replace removes the changes of keys from a rollout. It ends the rollout as Replaced if none is left, or keys is empty.
func (f *FleetState) replace(r *Rollout, keys []ledger.ObjectKey, at time.Time) {
	r.Changes = maps.Clone(r.Changes)
	for _, k := range keys {
		delete(r.Changes, k)
	}
	if len(keys) == 0 || len(r.Changes) == 0 {
		r.end(Replaced, at)
	}
}

func (r *Rollout) end(state RolloutState, at time.Time) {
	if r.State != Aborted {
		r.State = state
	}
	r.Ended, r.Changes, r.Effect = at, nil, effect.Effect{}
}

// editWave returns the newest wave, so that the caller can change it.
func (r *Rollout) editWave() *RolloutWave {
	r.Waves = slices.Clone(r.Waves)
	return &r.Waves[len(r.Waves)-1]
}

// enterRings updates the rollouts under way after a new target: it notes the revision of each one's ring, and the
// generation that brought its changes there. A pin, or the first target after a loss of records, ends them instead.
func (f *FleetState) enterRings(at time.Time, before projector.Target) {
	t := f.Target
	for _, r := range f.UnderWay() {
		if t.Why == "pin" || t.Why == "restore" {
			r.end(Replaced, at)
			continue
		}
		i, was := t.RingNamed(r.Wave().Ring), before.RingNamed(r.Wave().Ring)
		if i < 0 {
			continue
		}
		r.Revision, r.Stable = t.Rings[i].Revision, t.Revision
		if r.Wave().Generation == 0 || was < 0 || before.Rings[was].Selector != t.Rings[i].Selector {
			r.editWave().Generation = t.Generation
		}
	}
}
