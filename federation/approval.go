package federation

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/ledger"
)

// Names of the decisions about proposals.
const (
	// ProposeDecision is the name of the decision with a Proposal body.
	ProposeDecision = "propose"
	// SettleDecision is the name of the decision with a Settle body.
	SettleDecision = "settle"
)

// Action is a kind of command that may need approval.
type Action string

// The actions that a second person may have to approve.
const (
	ActRollback Action = "rollback"
	ActPin      Action = "pin"
	ActFreeze   Action = "freeze"
	ActExtend   Action = "extend"
	ActRelease  Action = "release"
	ActDeletion Action = "deletion"
)

// ApprovalSettings says which actions a second person must approve.
type ApprovalSettings struct {
	Actions []Action `json:"actions,omitempty"`
	// Within is how long a proposal waits for approval. 0 means DefaultApprovalWithin.
	Within time.Duration `json:"within,omitempty"`
}

// Limits for the waiting time of a proposal.
const (
	DefaultApprovalWithin = time.Hour
	MaxApprovalWithin     = 7 * 24 * time.Hour
)

// ParseActions parses the names of actions.
func ParseActions(names []string) ([]Action, error) {
	var out []Action
	for _, n := range names {
		if actions := Actions(); !slices.Contains(actions, Action(n)) {
			all := make([]string, len(actions))
			for i, a := range actions {
				all[i] = string(a)
			}
			return nil, fmt.Errorf("there is no action %q to approve; there are %s", n, strings.Join(all, ", "))
		}
		out = append(out, Action(n))
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// Needs reports whether an action needs approval.
func (a ApprovalSettings) Needs(act Action) bool { return slices.Contains(a.Actions, act) }

// Lasts returns how long a proposal waits for approval.
func (a ApprovalSettings) Lasts() time.Duration {
	if a.Within <= 0 {
		return DefaultApprovalWithin
	}
	return min(a.Within, MaxApprovalWithin)
}

// Limits of proposals.
const (
	MaxProposals    = 64 // open proposals of one fleet
	maxSummaryBytes = 512
)

// Proposal requests an action that a second person must approve.
type Proposal struct {
	ID     string           `json:"id"` // "p1", unique within the fleet
	Fleet  ledger.FleetName `json:"fleet"`
	Action Action           `json:"action"`
	// Summary describes the proposal in at most 512 bytes.
	Summary string `json:"summary"`
	// Digest identifies what is proposed: the plan of a rollback, or Request for any other action.
	Digest string `json:"digest"`
	// Request is the command that the hub carries out once the proposal is approved.
	Request json.RawMessage `json:"request"`
	Until   time.Time       `json:"until"` // when it lapses
	// Declared is the Hold resource that made the proposal, or nil for a command.
	Declared *Declared `json:"declared,omitempty"`
	// Within is what its author may hold. Nil means everything.
	Within Within `json:"within,omitempty"`
}

// Validate returns an error if the proposal cannot be recorded.
func (p Proposal) Validate() error {
	if !slices.Contains(Actions(), p.Action) || p.Digest == "" || p.Until.IsZero() {
		return errors.New("a proposal needs an action, a digest and an expiry time")
	}
	if len(p.Request)+len(p.Summary) > MaxHoldBytes {
		return fmt.Errorf("the proposal has %d bytes, at most %d: %w", len(p.Request), MaxHoldBytes, ErrHoldTooLarge)
	}
	return nil
}

// BoundSummary cuts a summary to the maximum length.
func BoundSummary(s string) string {
	if len(s) <= maxSummaryBytes {
		return s
	}
	return strings.ToValidUTF8(s[:maxSummaryBytes-len("…")], "") + "…"
}

// Outcome says how a proposal ended.
type Outcome string

// The outcomes.
const (
	Approved Outcome = "approved" // the proposed decision follows
	Rejected Outcome = "rejected"
	Lapsed   Outcome = "lapsed"
)

// Settle ends a proposal. The actor of the event is the person who approved or rejected it.
type Settle struct {
	Fleet   ledger.FleetName `json:"fleet"`
	ID      string           `json:"id"`
	Outcome Outcome          `json:"outcome"`
	Digest  string           `json:"digest,omitempty"` // digest of the approved proposal
}

// PendingProposal is a proposal that waits for approval.
type PendingProposal struct {
	Proposal
	Position ledger.Position
	At       time.Time
	By       ledger.Actor
	Reason   string
}

// Own reports whether a made the proposal. Only the name counts, because one person may have
// several certificates.
func (p *PendingProposal) Own(a ledger.Actor) bool { return p.By.Name == a.Name }

// Proposal returns the open proposal with the given id, or nil if there is none.
func (f *FleetState) Proposal(id string) *PendingProposal {
	for _, p := range f.Proposals {
		if p.ID == id {
			return p
		}
	}
	return nil
}

// NextProposal returns the id of the next proposal.
func (f *FleetState) NextProposal() string { return fmt.Sprintf("p%d", f.Proposed+1) }

// Lapsing returns the decisions that end expired proposals.
func (f *FleetState) Lapsing(now time.Time) []Settle {
	var out []Settle
	for _, p := range f.Proposals {
		if !now.Before(p.Until) {
			out = append(out, Settle{Fleet: f.Name, ID: p.ID, Outcome: Lapsed})
		}
	}
	return out
}

func (f *FleetState) propose(p *PendingProposal) {
	if p.ID != f.NextProposal() {
		return // it was recorded by something else than this hub
	}
	f.Proposed++
	if len(f.Proposals) >= MaxProposals {
		return
	}
	f.Proposals = append(f.Proposals, p)
	if p.Declared == nil {
		return
	}
	if f.Declared == nil {
		f.Declared = map[ledger.ObjectKey]DeclaredHold{}
	}
	f.Declared[p.Declared.Object] = DeclaredHold{Declared: *p.Declared, Proposal: p.ID, At: p.At}
	f.HoldsPosition = p.Position
}

// settle folds the end of a proposal. An approval by whoever proposed it, or of
// something else than was proposed, is none.
func (f *FleetState) settle(pos ledger.Position, by ledger.Actor, s Settle) {
	p := f.Proposal(s.ID)
	if p == nil || s.Outcome == Approved && (p.Own(by) || s.Digest != p.Digest) {
		return
	}
	f.Proposals = slices.DeleteFunc(f.Proposals, func(o *PendingProposal) bool { return o == p })
	if p.Declared != nil {
		f.HoldsPosition = pos
	}
}
