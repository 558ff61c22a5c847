package federation

import (
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Compiled is the newest compile for a fleet.
type Compiled struct {
	Position ledger.Position
	// Synced is the smallest position at which a cluster's last complete list ended.
	Synced      ledger.Position
	Fingerprint projector.Fingerprint
	Kept        map[ledger.ObjectKey]ledger.Digest
	Held        map[ledger.ObjectKey]ledger.Digest // as in RevisionData, but without a limit
	Routes      int
	Listeners   int
}

// Answers summarises the known answers of a ring's Envoys to the target.
type Answers struct {
	Generation uint64 // generation of the target
	Envoys     int    // number of connected Envoys
	Served     int
	Behind     int                    // Envoys that do not serve it, and that nobody waits for
	Edges      []string               // edges whose Envoys all serve it, in order; at most MaxProvers
	Nack       *projector.EnvoyResult // the first refusal, if no edge can serve it
	Soak       Soak
}

// Proven reports whether every connected Envoy was proved to serve the target, except for those that are
// behind.
func (a Answers) Proven() bool { return a.Served > 0 && a.Served+a.Behind >= a.Envoys && a.Nack == nil }

// Soak is a target that every Envoy was proved to serve, and that is promoted after the soak time.
type Soak struct {
	projector.Target
	At    time.Time // when it was proved
	Begun time.Time // when the first target was proved that was not promoted
}

// Inputs is what the caller has learned since the last fold.
type Inputs struct {
	Build    string
	Compiled *Compiled
	// Outdated means that a newer decision, such as a hold, requires another compile than Compiled.
	// Nothing is rolled out before that is finished.
	Outdated bool
	// Validations has the results of validations, by fingerprint.
	Validations map[projector.Fingerprint]Validation
	Answers     Answers
	// Staged means that new revisions go out in waves. The caller decides their targets then.
	Staged bool
	// Ended and Reached are the due decisions according to HeldVersions.
	Ended   []Release
	Reached []Reach
	// Quarantine is the due change of the quarantine, or nil. Untried is the number of changes in it.
	Quarantine *Quarantine
	Untried    int
	// Lapsing has the decisions that end expired proposals.
	Lapsing []Settle
	Now     time.Time
}

// Waits returns the loss of records because of which a compile waits for approval, or nil if it does
// not wait.
func (f *FleetState) Waits(c *Compiled) *Lost {
	if c == nil {
		return nil
	}
	return f.lost(*c)
}

// HubActor is the actor of the hub's own decisions.
var HubActor = ledger.Actor{Name: "chancery", Source: "hub"}

// Next returns the decisions to record now, in order. All of them belong to one fleet. Call Next
// again when they are in the ledger.
func Next(s *State, f *FleetState, in Inputs) []Decision {
	var out []Decision
	add := func(name string, body any) {
		out = append(out, Decision{Scope: string(f.Name), Name: name, Body: body, Actor: HubActor})
	}

	if v := nacked(f, in); v != nil {
		add(ResultDecision, *v)
		if good := f.fallback(); good != nil && good.Fingerprint != f.Target.Fingerprint {
			out[0].WithNext = true
			add(projector.TargetDecision, f.NextTarget(good, "nack"))
		}
		return out
	}
	for _, r := range in.Ended {
		add(ReleaseDecision, r)
	}
	for _, r := range in.Reached {
		add(ReachDecision, r)
	}
	for _, s := range in.Lapsing {
		add(SettleDecision, s)
	}
	if in.Quarantine != nil {
		add(QuarantineDecision, *in.Quarantine)
	}
	if len(out) > 0 {
		return out // what is compiled is another thing then
	}
	for _, v := range f.proved(s, in) {
		add(ResultDecision, v)
	}

	newest := f.NewestFull()
	if c := in.Compiled; c != nil && !in.Outdated && (newest == nil || newest.Fingerprint != c.Fingerprint) && f.lost(*c) == nil {
		first, next := s.Revise(f, *c, in.Build)
		if out = append(out, first...); next == nil {
			return out
		}
		add(RevisionDecision, *next)
		newest = &RevisionState{RevisionData: *next}
	}
	if newest == nil {
		return out
	}
	validated := newest.Validation
	if t, ok := in.Validations[newest.Fingerprint]; ok && validated == nil {
		t.Fleet, t.Revision, t.Fingerprint = f.Name, newest.Revision, newest.Fingerprint
		t = t.Bounded()
		add(ValidationDecision, t)
		validated = &t
	}
	if h := f.desired(newest, validated, in); h != nil && !in.Staged {
		add(projector.TargetDecision, *h)
	}
	return out
}

// Revise returns the next revision for a compile, and the decisions to record before it. The revision is
// nil if there are more of those: call Revise again when they are recorded.
func (s *State) Revise(f *FleetState, c Compiled, build string) (first []Decision, _ *RevisionData) {
	next := &RevisionData{
		Fleet: f.Name, Revision: f.Revisions.Len() + 1, Position: c.Position, Build: build,
		Fingerprint: c.Fingerprint, Routes: c.Routes, Listeners: c.Listeners, Kept: c.Kept,
	}
	if keptBytes(c.Kept) > maxKeptBytes {
		kept, more := f.keep(c.Kept)
		if kept != nil {
			first = []Decision{{Scope: string(f.Name), Name: KeptDecision, Body: *kept, Actor: HubActor}}
		}
		if more {
			return first, nil
		}
		next.Kept, next.KeptApart = nil, true
	}
	if s.Settings != nil {
		next.Settings = s.SettingsOf(f).Digest()
	}
	NamedHeld(next, c.Held)
	if newest := f.Newest(); newest != nil {
		next.Base = newest.Fingerprint
	}
	return first, next
}

// Follows reports whether the fleet has a target, and new revisions replace it.
func (f *FleetState) Follows() bool { return f.TargetPosition > 0 && f.Pinned() == nil && !f.open() }

// fallback returns the revision to serve when an Envoy refuses the target: the newest one that every
// Envoy served, unless somebody rolled back from it. That may be the target itself if it is promoted.
// If there is none, it returns the stable revision of the rollout under way, or nil.
func (f *FleetState) fallback() *RevisionState {
	for r := range f.Revisions.Backward() {
		refused := r.Nacked != nil || r.Fingerprint == f.Target.Fingerprint && !r.Promoted
		if r.Served && !refused && !r.Undone {
			return r
		}
	}
	return f.Revision(f.Target.Wave.Stable)
}

// desired returns the target to record, nil when the present one stays.
func (f *FleetState) desired(newest *RevisionState, validated *Validation, in Inputs) *projector.Target {
	if pin := f.Pinned(); pin != nil {
		r := f.Revision(pin.Revision)
		if r == nil || f.open() && !f.Lost.Consented && r.Fingerprint != f.Lost.Fingerprint || !f.open() && r.Fingerprint == f.Target.Fingerprint && f.Target.Wave.Rollout == 0 {
			return nil
		}
		h := f.NextTarget(r, "pin")
		return &h
	}
	if validated == nil || !validated.OK || newest.Nacked != nil || in.Outdated {
		return nil
	}
	switch c := in.Compiled; {
	case f.open(): // edges do not have the target that is recorded, so that this may be it again
		if c == nil || c.Fingerprint != newest.Fingerprint || f.lost(*c) != nil {
			return nil
		}
	case newest.Fingerprint == f.Target.Fingerprint && f.Target.Wave.Rollout == 0, f.Arriving(in.Answers, in.Now):
		return nil
	case f.TargetPosition == 0 && in.Untried > 0 && in.Now.Sub(f.Revision(1).At) < maxFirstTrials:
		return nil
	}
	why := "rollout"
	switch {
	case f.open():
		why = "restore"
	case f.TargetPosition > 0 && newest.Targeted:
		why = "release"
	}
	h := f.NextTarget(newest, why)
	return &h
}

// maxArrival is how long a new target waits until every Envoy serves the one before.
const maxArrival = time.Second

// maxFirstTrials is how long the first target waits for changes in quarantine. Until then, there is
// nothing that could be served in their place.
const maxFirstTrials = time.Minute

// Arriving reports whether Envoys are still about to serve the target. The next one waits for them, so
// that a stream of changes does not keep every target from being proved. Holds do not wait.
func (f *FleetState) Arriving(a Answers, now time.Time) bool {
	r := f.Revision(f.Target.Revision)
	return r != nil && a.Envoys > 0 && (a.Generation != f.Target.Generation || !a.Proven()) && now.Sub(f.TargetAt).Abs() < maxArrival && f.HoldsPosition <= r.Position
}

// NextTarget returns the target that follows the present one, for all edges.
func (f *FleetState) NextTarget(r *RevisionState, why string) projector.Target {
	generation := f.Target.Generation
	if f.Lost != nil {
		generation = max(generation, f.Lost.Generation)
	}
	return projector.Target{
		Fleet: f.Name, Ring: DefaultRing, Generation: generation + 1,
		Revision: r.Revision, Fingerprint: r.Fingerprint, Why: why,
	}
}

// DefaultRing stands for all edges of a fleet. Every target is for it; projector.Wave tells rings apart.
const DefaultRing = "default"

func nacked(f *FleetState, in Inputs) *RingResult {
	n := in.Answers.Nack
	if f.TargetPosition == 0 || n == nil || in.Answers.Generation != f.Target.Generation || n.Fingerprint != f.Target.Fingerprint {
		return nil
	}
	r := f.Revision(f.Target.Revision)
	if r == nil || r.Nacked != nil {
		return nil
	}
	v := ringResult(f.Target, ResultNacked)
	v.Envoys, v.Edge, v.Node = 1, n.Edge, n.Node
	v.Type, v.Resources, v.Message = n.Type, n.Resources, n.Message
	return &v
}

// proved returns the served and promoted results that are due.
func (f *FleetState) proved(s *State, in Inputs) []RingResult {
	var out []RingResult
	a := in.Answers
	if f.NewlyServed(a) {
		v := ringResult(f.Target, ResultServed)
		v.Envoys, v.Edges = a.Served, a.Edges
		out = append(out, v)
	}
	if f.soaks(a) && in.Now.Sub(a.Soak.At) >= s.soak() {
		v := ringResult(a.Soak.Target, ResultPromoted)
		v.Envoys = a.Envoys
		if a.Soak.Target == f.Target {
			v.Edges = a.Edges
		}
		out = append(out, v)
	}
	return out
}

// NewlyServed reports whether all edges serve the target, and that is not recorded yet.
func (f *FleetState) NewlyServed(a Answers) bool {
	return f.proven(a) && f.Served < f.Target.Generation
}

// SoakDue returns the time at which the current soak ends, or zero if there is none.
func (f *FleetState) SoakDue(s *State, a Answers) time.Time {
	if !f.soaks(a) {
		return time.Time{}
	}
	return a.Soak.At.Add(s.soak())
}

// soaks reports whether the soak leads to a promotion. A revision that was rolled back from is only
// promoted if it is the target all the same.
func (f *FleetState) soaks(a Answers) bool {
	r := f.Revision(a.Soak.Revision)
	return r != nil && r.Fingerprint == a.Soak.Fingerprint && r.Nacked == nil &&
		(!r.Undone || a.Soak.Target == f.Target) && f.Promoted < a.Soak.Generation
}

// maxSoaks bounds how long newer targets restart the soak, in soak times.
const maxSoaks = 3

// NextSoak returns the soak that follows from new answers, which have the one before. A newer target
// restarts the soak. But if targets replace each other for too long, the soak of the present one is
// completed: a team that changes something all the time does not keep others' changes from being
// promoted.
func (s *State) NextSoak(f *FleetState, a Answers, now time.Time) Soak {
	switch {
	case a.Soak.Target == f.Target && !a.Proven():
		return Soak{}
	case a.Soak.Target == f.Target, !f.proven(a):
		return a.Soak
	case !f.soaks(a):
		return Soak{Target: f.Target, At: now, Begun: now}
	case now.Sub(a.Soak.Begun) < maxSoaks*s.soak():
		return Soak{Target: f.Target, At: now, Begun: a.Soak.Begun}
	}
	return a.Soak
}

// proven reports whether every connected Envoy was proved to serve the target.
func (f *FleetState) proven(a Answers) bool {
	return f.TargetPosition > 0 && f.Target.Wave.Rollout == 0 && a.Generation == f.Target.Generation && a.Proven()
}

func (s *State) soak() time.Duration {
	if s.Settings == nil {
		return DefaultSettings().Rollout.Soak
	}
	return s.Settings.Rollout.Soak
}

func ringResult(t projector.Target, result ResultKind) RingResult {
	return RingResult{
		Fleet: t.Fleet, Ring: t.Ring, Generation: t.Generation, Revision: t.Revision, Fingerprint: t.Fingerprint, Result: result,
	}
}
