package console

import (
	"context"
	"net/url"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/hub"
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

// ApproveCommand approves and carries out somebody else's proposal.
type ApproveCommand struct {
	Fleet  string `json:"fleet,omitempty" maxLength:"63"`
	Expect string `json:"expect,omitempty" maxLength:"100" doc:"digest of the reviewed proposal; any other is refused"`
	Reason string `json:"reason,omitempty" maxLength:"1000"`
}

// RejectCommand ends a proposal without carrying it out.
type RejectCommand struct {
	Fleet  string `json:"fleet,omitempty" maxLength:"63"`
	Reason string `json:"reason,omitempty" maxLength:"1000"`
}

func (s *server) registerProposals(api huma.API) {
	huma.Register(api, readOperation("proposals", "/v1/proposals", "Proposals that are waiting for approval"),
		func(ctx context.Context, p *FleetParam) (*body[List[Proposal]], error) {
			return listAll(ctx, s, p.Fleet, proposalsOf)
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

func proposalsOf(in hub.Inside) []Proposal {
	out := []Proposal{}
	for _, p := range in.Fleet.Proposals {
		v := Proposal{
			ID: p.ID, Fleet: string(p.Fleet), Action: string(p.Action), Summary: p.Summary, Digest: p.Digest, Position: uint64(p.Position),
			At: p.At, By: p.By.Name, BySource: p.By.Source, Reason: p.Reason, Until: p.Until,
		}
		if p.Declared != nil {
			v.Declared = p.Declared.Object.String()
		}
		out = append(out, v)
	}
	return out
}

// Proposals returns the open proposals.
func (c *Client) Proposals(ctx context.Context, fleet string) (List[Proposal], error) {
	var out List[Proposal]
	return out, c.Get(ctx, "/v1/proposals", values("fleet", fleet), &out)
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
