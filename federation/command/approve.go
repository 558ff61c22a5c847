package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/projector"
)

// ApproveRequest approves and carries out somebody else's proposal.
type ApproveRequest struct {
	ID string // id of the proposal
	// Expect is the digest of the proposal that the approver saw. "" accepts any.
	Expect string
}

// RejectRequest ends a proposal without carrying it out.
type RejectRequest struct {
	ID string
}

// needsApproval reports whether a command needs an approval. The hub's own commands need none, such as the
// release of a hold whose Hold resource is gone. Shortening a hold counts as releasing it.
func (a attempt) needsApproval(f *federation.FleetState, r Request) bool {
	settings := a.core.State().Settings
	if r.Actor == federation.HubActor || settings == nil {
		return false
	}
	if x := r.Extend; x != nil && !x.Until.IsZero() && settings.Approvals.Needs(federation.ActRelease) {
		if until := f.Hold(x.ID).Until; until.IsZero() || x.Until.Before(until) {
			return true
		}
	}
	return settings.Approvals.Needs(r.action())
}

// propose replaces the outcome of a valid command with a proposal for it.
func (a attempt) propose(f *federation.FleetState, c Prepared, o outcome) (outcome, error) {
	r := c.request
	p := federation.Proposal{
		ID: f.NextProposal(), Fleet: f.Name, Action: r.action(), Summary: federation.BoundSummary(summaryOf(c, o)),
		Until: a.now.Add(a.core.State().Settings.Approvals.Lasts()).UTC(), Within: r.Within,
	}
	for _, other := range a.pending {
		if q, ok := other.decision.Body.(federation.Proposal); ok && q.ID == p.ID && q.Fleet == f.Name {
			return outcome{}, fmt.Errorf("another proposal of fleet %s is being recorded; try again: %w", f.Name, ErrRefused)
		}
	}
	own := 0
	for _, other := range f.Proposals {
		if len(other.Within) > 0 && slices.ContainsFunc(other.Within, r.Within.Covers) {
			own++
		}
	}
	if err := proposalQuota.check(f.Name, len(f.Proposals), r.Within, own); err != nil {
		return outcome{}, err
	}
	// Store the request with its references resolved, so that an approval carries out exactly what was
	// proposed.
	switch {
	case r.Rollback != nil:
		asked := *r.Rollback
		asked.To = c.planned.To
		asked.Expect = c.planned.Digest
		asked.At, asked.Position, asked.Objects = time.Time{}, 0, nil
		if asked.To == 0 {
			asked.Position = c.planned.Position
		}
		if !asked.Pin { // a pin applies to all objects
			for _, o := range c.planned.Objects {
				asked.Objects = append(asked.Objects, o.Object)
			}
		}
		r.Rollback = &asked
		p.Declared = asked.Declared
	case r.Freeze != nil:
		p.Declared = r.Freeze.Declared
	case r.Rollout != nil && r.Rollout.Upgrade:
		if seen, ok := o.decision.Body.(federation.UpgradeStep); ok {
			u := f.Upgrades[seen.Pool]
			r.Rollout = &RolloutRequest{Step: seen.Step, Upgrade: true, Pool: seen.Pool, Release: u.To, Wave: u.Wave}
		}
	case r.Rollout != nil:
		if seen, ok := o.decision.Body.(federation.RolloutStep); ok {
			r.Rollout = &RolloutRequest{Step: seen.Step, ID: seen.ID, Ring: seen.Ring}
		}
	case r.ApproveDeletions != nil:
		if seen, ok := o.decision.Body.(projector.DeletionApproval); ok {
			r.ApproveDeletions = &ApproveDeletionsRequest{Cluster: seen.Cluster, Objects: seen.Objects, Position: seen.Position}
		}
	}
	var err error
	p.Request, err = json.Marshal(r)
	if err != nil {
		return outcome{}, fmt.Errorf("encode the proposal: %w", err)
	}
	p.Digest = digestOf(p.Request)
	if r.Rollback != nil {
		p.Digest = c.planned.Digest
	}
	if err := p.Validate(); err != nil {
		return outcome{}, fmt.Errorf("%w: %w", err, ErrRefused)
	}
	return outcome{
		decision: federation.Decision{Scope: string(f.Name), Name: federation.ProposeDecision, Body: p},
		answer: Answer{Proposal: p.ID, Revision: o.answer.Revision, From: o.answer.From, Objects: o.answer.Objects, Message: fmt.Sprintf(
			"proposed as %s: %s. It takes effect when someone else approves it, and lapses at %s", p.ID, p.Summary, untilOr(p.Until, ""))},
	}, nil
}

// summaryOf describes the effect of a command in a few words.
func summaryOf(c Prepared, o outcome) string {
	switch r := c.request; {
	case r.Rollback != nil && r.Rollback.Pin:
		return fmt.Sprintf("pin to r%d until %s", o.answer.Revision, untilOr(r.Rollback.Until, "it is released"))
	case r.Rollback != nil:
		names := make([]string, len(c.planned.Objects))
		for i, o := range c.planned.Objects {
			names[i] = o.Object.String()
		}
		return fmt.Sprintf("rollback of %s to %s until %s", summed(names), targetName(c.planned.RollbackPlan), untilOr(r.Rollback.Until, "it is fixed"))
	case r.Freeze != nil:
		return fmt.Sprintf("freeze of %s until %s", r.Freeze.Scope, untilOr(r.Freeze.Until, "it is released"))
	case r.Extend != nil:
		return fmt.Sprintf("%s lasts until %s", r.Extend.ID, untilOr(r.Extend.Until, "it is released"))
	case r.Release != nil:
		return "release of " + r.Release.ID
	}
	return o.summary
}

// prepareApproval finds the proposal that a command approves, and prepares the proposed command.
func (p *Planner) prepareApproval(ctx context.Context, c *Prepared) error {
	var proposal federation.Proposal
	r := *c.request.Approve
	if err := p.inspect(ctx, c.request.Fleet, func(v install.View) error {
		if v.Following {
			return install.ErrNotDeciding
		}
		found, err := pending(v.Fleet, r.ID, p.Now())
		switch {
		case err != nil:
			return err
		case found.Own(c.request.Actor):
			return fmt.Errorf("%s is your own proposal, %s: someone else has to approve it: %w", r.ID, found.By.Name, ErrForbidden)
		case r.Expect != "" && r.Expect != found.Digest:
			return fmt.Errorf("%s is for %s, not for %s; see chancery hold show %[1]s: %[4]w", r.ID, short(found.Digest), short(r.Expect), ErrRefused)
		}
		proposal = found.Proposal
		return nil
	}); err != nil {
		return err
	}
	proposed, err := Proposed(proposal)
	if err != nil {
		return err
	}
	inner, err := p.Prepare(ctx, proposed)
	c.planned, c.labels, c.proposed = inner.planned, inner.labels, &inner.request
	return outdated(r.ID, err)
}

// Proposed returns the command that a proposal asks for. The error wraps ErrRefused.
func Proposed(p federation.Proposal) (r Request, err error) {
	if err := json.Unmarshal(p.Request, &r); err != nil {
		return r, fmt.Errorf("%s was proposed by another version and cannot be read: %w; reject it and propose it again: %w", p.ID, err, ErrRefused)
	}
	return r, nil
}

// outdated adds the remedy to an error that refuses a proposed command.
func outdated(id string, err error) error {
	if errors.Is(err, ErrRefused) {
		return fmt.Errorf("%s cannot be carried out as proposed, so reject it: %w", id, err)
	}
	return err
}

// pending returns a proposal that waits for approval.
func pending(f *federation.FleetState, id string, now time.Time) (*federation.PendingProposal, error) {
	p := f.Proposal(id)
	if p == nil || !now.Before(p.Until) {
		return nil, fmt.Errorf("no proposal %q is pending, and those that ended are in the history; see chancery hold ls: %w", id, ErrRefused)
	}
	return p, nil
}

// approve carries out a proposed command. The approval is recorded first, together with the command's
// decision.
func (a attempt) approve(f *federation.FleetState, c Prepared) (outcome, error) {
	p, err := pending(f, c.request.Approve.ID, a.now)
	if err != nil {
		return outcome{}, err
	}
	for _, other := range a.pending {
		if s := other.first; s != nil && s.Scope == string(f.Name) && s.Body.(federation.Settle).ID == p.ID {
			return outcome{}, fmt.Errorf("%s is being approved by %s: %w", p.ID, s.Actor.Name, ErrRefused)
		}
	}
	o, err := a.carryOut(f, Prepared{request: *c.proposed, planned: c.planned, labels: c.labels})
	if err != nil {
		return outcome{}, outdated(p.ID, err)
	}
	if err := maySettle(f, c.request.Within, *c.proposed, o.decision); err != nil {
		return outcome{}, err
	}
	o.first = &federation.Decision{
		Scope: string(f.Name), Name: federation.SettleDecision, Actor: c.request.Actor, Reason: c.request.Reason,
		Body: federation.Settle{Fleet: f.Name, ID: p.ID, Outcome: federation.Approved, Digest: p.Digest},
	}
	o.decision.Actor, o.decision.Reason = p.By, p.Reason
	o.answer.Message = fmt.Sprintf("%s's proposal %s is approved: %s", p.By.Name, p.ID, o.answer.Message)
	return o, nil
}

// maySettle returns an error if the approver is not permitted to run the proposed command.
func maySettle(f *federation.FleetState, w federation.Within, r Request, d federation.Decision) error {
	r.Within = w
	if err := within(f, r); err != nil {
		return err
	}
	if hold, ok := d.Body.(federation.Hold); ok && !w.Speaks(hold) {
		return beyond(w, "the proposal")
	}
	return nil
}

func (a attempt) reject(f *federation.FleetState, r Request) (outcome, error) {
	p, err := pending(f, r.Reject.ID, a.now)
	if err != nil {
		return outcome{}, err
	}
	if !p.Own(r.Actor) && len(r.Within) > 0 {
		return outcome{}, beyond(r.Within, p.ID+", which "+p.By.Name+" proposed,")
	}
	return outcome{
		decision: federation.Decision{
			Scope: string(f.Name), Name: federation.SettleDecision, Body: federation.Settle{Fleet: f.Name, ID: p.ID, Outcome: federation.Rejected},
		},
		answer: Answer{Proposal: p.ID, Message: fmt.Sprintf("%s is rejected: %s", p.ID, strings.TrimSuffix(p.Summary, "."))},
	}, nil
}
