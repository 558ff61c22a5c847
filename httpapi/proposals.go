package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
)

// Proposal is a command that waits for approval by a second person.
type Proposal struct {
	ID     string `json:"id"`
	Fleet  string `json:"fleet"`
	Action string `json:"action" doc:"the kind of command, as in --approvals"`
	// Summary says what is done on approval.
	Summary string `json:"summary"`
	// Digest identifies what is proposed. If it is sent as expect, an approval of anything else is
	// refused.
	Digest   string    `json:"digest"`
	Position uint64    `json:"position"`
	At       time.Time `json:"at"`
	By       string    `json:"by"`
	BySource string    `json:"bySource,omitempty"`
	Reason   string    `json:"reason,omitempty"`
	Until    time.Time `json:"until" doc:"when the proposal expires"`
	Declared string    `json:"declared,omitempty" doc:"the Hold resource that made the proposal"`
}

// ReviewCommand asks what a proposal would do.
type ReviewCommand struct {
	Fleet string `json:"fleet,omitempty" maxLength:"63"`
}

// Review is a proposal with what its approver should see.
type Review struct {
	Proposal
	Plan      *RollbackPreview   `json:"plan,omitempty" doc:"the effect of a rollback or a pin, as it would be now"`
	Consent   bool               `json:"consent,omitempty" doc:"the author consented to what the plan exposes or loses"`
	Force     bool               `json:"force,omitempty" doc:"the author accepted what the plan lacks"`
	Hold      *Hold              `json:"hold,omitempty" doc:"the hold that would be released or extended"`
	Deletions []ledger.ObjectKey `json:"deletions,omitempty" doc:"the objects that would no longer be served"`
	// Outdated says why it can no longer be carried out as proposed.
	Outdated string `json:"outdated,omitempty"`
}

// ApproveCommand approves and carries out somebody else's proposal.
type ApproveCommand struct {
	Fleet  string `json:"fleet,omitempty" maxLength:"63"`
	Expect string `json:"expect,omitempty" maxLength:"100" doc:"digest of the reviewed proposal; any other is refused"`
	Reason string `json:"reason" minLength:"1" maxLength:"1000"`
}

// RejectCommand ends a proposal without carrying it out.
type RejectCommand struct {
	Fleet  string `json:"fleet,omitempty" maxLength:"63"`
	Reason string `json:"reason" minLength:"1" maxLength:"1000"`
}

func (s *server) registerProposals(api huma.API) {
	huma.Register(api, readOperation("proposals", "/v1/proposals", "Proposals that are waiting for approval"),
		func(ctx context.Context, p *fleetListParams) (*body[List[Proposal]], error) {
			return pageOfAll(ctx, s, p, proposalsOf)
		})
	huma.Register(api, commandOperation(rightView, "review", "/v1/proposals/{id}/plan", "What a proposal would do"),
		func(ctx context.Context, p *struct {
			ID   string `path:"id" maxLength:"63"`
			Body ReviewCommand
		},
		) (*body[Review], error) {
			r, err := s.review(ctx, p.Body.Fleet, p.ID)
			return &body[Review]{r}, err
		})
	huma.Register(api, commandOperation(rightHold, "approve", "/v1/proposals/{id}/approve", "Approve and carry out someone else's proposal"),
		func(ctx context.Context, p *struct {
			ID   string `path:"id" maxLength:"63"`
			Body ApproveCommand
		},
		) (*body[command.Answer], error) {
			return s.do(ctx, p.Body.Fleet, command.Request{Reason: p.Body.Reason, Approve: &command.ApproveRequest{ID: p.ID, Expect: p.Body.Expect}})
		})
	huma.Register(api, commandOperation(rightHold, "reject", "/v1/proposals/{id}/reject", "Reject a proposal"),
		func(ctx context.Context, p *struct {
			ID   string `path:"id" maxLength:"63"`
			Body RejectCommand
		},
		) (*body[command.Answer], error) {
			return s.do(ctx, p.Body.Fleet, command.Request{Reason: p.Body.Reason, Reject: &command.RejectRequest{ID: p.ID}})
		})
}

// review finds a proposal, and plans it again if it is of a rollback.
func (s *server) review(ctx context.Context, fleet, id string) (Review, error) {
	var out Review
	var proposal federation.Proposal
	var of []ledger.FleetName
	err := s.inspectAll(ctx, fleet, func(in hub.Inside) {
		if p := in.Fleet.Proposal(id); p != nil {
			of, proposal, out.Proposal = append(of, p.Fleet), p.Proposal, proposalOf(p)
		}
	})
	switch {
	case err != nil:
		return out, err
	case len(of) > 1:
		return out, severalFleets(of)
	case len(of) == 0:
		return out, huma.Error404NotFound(fmt.Sprintf("no proposal %q is pending, and those that ended are in the history; see chancery hold ls", id))
	}
	r, err := command.Proposed(proposal)
	var plan command.RollbackPlan
	switch {
	case err != nil:
	case r.Rollback != nil:
		out.Consent, out.Force = r.Rollback.Consent, r.Rollback.Force
		plan, err = s.planInTurn(ctx, *r.Rollback)
	case r.ApproveDeletions != nil:
		out.Deletions = r.ApproveDeletions.Objects
	case r.HoldID() != "":
		err = s.inspect(ctx, out.Fleet, func(in hub.Inside) {
			h := in.Fleet.Hold(r.HoldID())
			if h == nil {
				out.Outdated = r.HoldID() + " has ended"
				return
			}
			out.Hold = new(holdOf(in, h))
			heldOf(in, h, out.Hold)
		})
		return out, err
	}
	var elsewhere *hub.NotDecidingError
	switch {
	case errors.Is(err, command.ErrRefused) && !errors.As(err, &elsewhere) && !errors.Is(err, errNoPlans):
		out.Outdated = refusal(err).Error()
		return out, nil
	case err != nil:
		return out, refusal(err)
	case r.Rollback == nil:
		return out, nil
	case plan.Digest != proposal.Digest:
		out.Outdated = "its plan has changed since it was proposed"
	}
	preview, err := s.preview(ctx, plan)
	out.Plan = &preview
	return out, err
}

func proposalsOf(in hub.Inside) []Proposal {
	out := []Proposal{}
	for _, p := range in.Fleet.Proposals {
		out = append(out, proposalOf(p))
	}
	return out
}

func proposalOf(p *federation.PendingProposal) Proposal {
	v := Proposal{
		ID: p.ID, Fleet: string(p.Fleet), Action: string(p.Action), Summary: p.Summary, Digest: p.Digest, Position: uint64(p.Position),
		At: p.At, By: p.By.Name, BySource: p.By.Source, Reason: p.Reason, Until: p.Until,
	}
	if p.Declared != nil {
		v.Declared = p.Declared.Object.String()
	}
	return v
}

// Review returns an open proposal with its plan.
func (c *Client) Review(ctx context.Context, fleet, id string) (out Review, err error) {
	return out, c.Post(ctx, "/v1/proposals/"+url.PathEscape(id)+"/plan", ReviewCommand{Fleet: fleet}, &out)
}

// Proposals returns the open proposals.
func (c *Client) Proposals(ctx context.Context, fleet string) (List[Proposal], error) {
	return All[Proposal](ctx, c, "/v1/proposals", values("fleet", fleet))
}

// Approve approves and carries out somebody else's proposal.
func (c *Client) Approve(ctx context.Context, id string, p ApproveCommand) (command.Answer, error) {
	var out command.Answer
	return out, c.Post(ctx, "/v1/proposals/"+url.PathEscape(id)+"/approve", p, &out)
}

// Reject ends a proposal.
func (c *Client) Reject(ctx context.Context, id string, p RejectCommand) (command.Answer, error) {
	var out command.Answer
	return out, c.Post(ctx, "/v1/proposals/"+url.PathEscape(id)+"/reject", p, &out)
}
