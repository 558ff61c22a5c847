package federation

import (
	"slices"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// RevisionData records a revision: the snapshot that one ring's selection compiles to. The selection is the source at
// Position, except for the overrides.
type RevisionData struct {
	Fleet    ledger.FleetName `json:"fleet"`
	Revision uint64           `json:"revision"`
	// Ring is the ring that it was made for, or "" for the last.
	Ring        string                `json:"ring,omitempty"`
	Position    ledger.Position       `json:"position"`
	Build       string                `json:"build"`
	Settings    ledger.Digest         `json:"settings"` // of the version of SettingsKey
	Base        projector.Fingerprint `json:"base"`     // fingerprint of the previous revision; zero for the first
	Fingerprint projector.Fingerprint `json:"fingerprint"`
	Routes      int                   `json:"routes"`
	Listeners   int                   `json:"listeners"`
	// Changed is the number of keys that differ from the revision that the last ring had then. Changes has the first few, for people.
	Changed int                `json:"changed,omitempty"`
	Changes []ledger.ObjectKey `json:"changes,omitempty"`
	// Overrides has those that differ from the previous revision's, and the zero Override for those that it had and
	// this one has not. If Whole is set, it has all instead. In an event it lacks those of the OverridesChunk decisions
	// before it. Use FleetState.OverridesOf.
	Overrides Overrides `json:"overrides,omitempty"`
	Whole     bool      `json:"whole,omitempty"`
	// Outcomes has those that the hub has noted since the previous revision, by the position of their change.
	Outcomes map[ledger.Position]Outcome `json:"outcomes,omitempty"`
	// Chunks is the number of those decisions.
	Chunks int `json:"chunks,omitempty"`
}

// Outcome is what became of a version that no revision brought into service. The zero Outcome withdraws an earlier one.
type Outcome struct {
	// State says why it was not served when it was written: rejected, ignored, inactive, superseded or held.
	State string `json:"state,omitempty"`
	// Revision is the revision that served it already, because it changed nothing.
	Revision uint64 `json:"revision,omitempty"`
}

// OutcomeOf returns the outcome that some revisions after a change record for it, or zero.
func (l RevisionList) OutcomeOf(change ledger.Position, revisions uint64) (outcome Outcome) {
	first := l.Search(change)
	for n := first; n <= l.Len() && n < first+revisions; n++ {
		if o, ok := l.get(n).Outcomes[change]; ok {
			outcome = o
		}
	}
	return outcome
}

// RevisionState is a revision with what became of it.
type RevisionState struct {
	RevisionData
	At         time.Time
	Event      ledger.Position // position of the revision decision
	Validation *Validation
	Targeted   bool // for any ring
	Served     bool // by the last ring
	Promoted   bool
	Nacked     *RingResult
	// Undone means that an operator rolled back from it, or from a later revision to an earlier
	// one.
	Undone bool `json:",omitempty"`
	// Halted means that a rollout failed or was aborted while its ring had this revision.
	Halted bool `json:",omitempty"`
}

// Refused reports whether an Envoy refused the revision.
func (r *RevisionState) Refused() bool {
	return r.Nacked != nil || r.Validation != nil && !r.Validation.OK
}

// Fate returns what became of a revision: refused, promoted, served, halted, or replaced by a newer one before
// it was served. One that a ring is to serve is targeted, and the newest may be validating or waiting.
func (f *FleetState) Fate(r *RevisionState) string {
	switch {
	case r.Refused():
		return "refused"
	case r.Promoted:
		return "promoted"
	case r.Served:
		return "served"
	case slices.Contains(f.Target.Revisions(), r.Revision):
		return "targeted"
	case r.Halted:
		return "halted"
	case r.Targeted || r.Revision < f.Revisions.Len():
		return "replaced"
	case r.Validation != nil:
		return "waiting"
	}
	return "validating"
}

func (f *FleetState) revision(pos ledger.Position, at time.Time, r RevisionData) {
	ahead := f.Ahead
	f.Ahead = nil
	if r.Revision != f.Revisions.Len()+1 {
		return // revisions have no holes
	}
	if r.Chunks > 0 {
		if ahead == nil || ahead.Number != r.Chunks {
			return
		}
		r.Overrides = ahead.Overrides.with(r.Overrides)
	}
	f.Revisions.window = append(f.Revisions.window, &RevisionState{RevisionData: r, At: at, Event: pos})
	f.slideWindow()
}

func (f *FleetState) validation(v Validation) {
	if r := f.Revision(v.Revision); r != nil && r.Fingerprint == v.Fingerprint {
		f.Revisions.edit(v.Revision).Validation = &v
	}
}
