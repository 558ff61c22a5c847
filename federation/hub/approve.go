package hub

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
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

// proposes reports whether a command has to be approved. What the hub does by
// itself, such as to release the hold of a Hold that is gone, has not.
func (h *Hub) proposes(r Request) bool {
	return r.Actor != federation.HubActor && h.core.State().Settings != nil && h.core.State().Settings.Approvals.Needs(r.action())
}

// propose turns a command that can be carried out into a proposal of it.
func (h *Hub) propose(f *federation.FleetState, c command, w waiter) (waiter, error) {
	r := c.request
	p := federation.Proposal{
		ID: f.NextProposal(), Fleet: f.Name, Action: r.action(), Summary: federation.BoundSummary(summaryOf(c, w)),
		Until: h.cfg.Now().Add(h.core.State().Settings.Approvals.Lasts()).UTC(),
	}
	for _, other := range h.waiters {
		if o, ok := other.decision.Body.(federation.Proposal); ok && o.ID == p.ID && o.Fleet == f.Name {
			return waiter{}, fmt.Errorf("another proposal of fleet %s is being recorded; try again: %w", f.Name, ErrRefused)
		}
	}
	if len(f.Proposals) >= federation.MaxProposals {
		return waiter{}, fmt.Errorf("fleet %s has %d pending proposals, which is the limit; approve or reject some, see chancery hold ls: %w", f.Name, len(f.Proposals), ErrRefused)
	}
	// What is carried out later is what was found now.
	switch {
	case r.Rollback != nil:
		asked := *r.Rollback
		asked.To, asked.At, asked.Position, asked.Expect, asked.Objects = c.planned.To, time.Time{}, 0, c.planned.Digest, nil
		if asked.To == 0 {
			asked.Position = c.planned.Position
		}
		if !asked.Pin { // which is of all
			for _, o := range c.planned.Objects {
				asked.Objects = append(asked.Objects, o.Object)
			}
		}
		r.Rollback, p.Declared = &asked, asked.Declared
	case r.Freeze != nil:
		p.Declared = r.Freeze.Declared
	case r.Rollout != nil && r.Rollout.Upgrade:
		if seen, ok := w.decision.Body.(federation.UpgradeStep); ok {
			u := f.Upgrades[seen.Pool]
			r.Rollout = &RolloutRequest{Step: seen.Step, Upgrade: true, Pool: seen.Pool, Release: u.To, Wave: u.Wave}
		}
	case r.Rollout != nil:
		r.Rollout = &RolloutRequest{Step: r.Rollout.Step, ID: f.LastRollout().ID, Wave: f.Target.Wave.Number}
	case r.ApproveDeletions != nil:
		if seen, ok := w.decision.Body.(projector.DeletionApproval); ok {
			r.ApproveDeletions = &ApproveDeletionsRequest{Cluster: seen.Cluster, Objects: seen.Objects, Position: seen.Position}
		}
	}
	var err error
	if p.Request, err = json.Marshal(r); err != nil {
		return waiter{}, fmt.Errorf("the proposal does not encode: %w", err)
	}
	if p.Digest = digestOf(p.Request); r.Rollback != nil {
		p.Digest = c.planned.Digest
	}
	if err := p.Validate(); err != nil {
		return waiter{}, fmt.Errorf("%w: %w", err, ErrRefused)
	}
	return waiter{
		decision: federation.Decision{Scope: string(f.Name), Name: federation.ProposeDecision, Body: p},
		answer: Answer{Proposal: p.ID, Revision: w.answer.Revision, From: w.answer.From, Objects: w.answer.Objects, Message: fmt.Sprintf(
			"%s is proposed as %s: it takes effect when someone else runs chancery hold approve %[2]s, and lapses at %s", p.Summary, p.ID, untilOr(p.Until, ""))},
	}, nil
}

// summaryOf says for people what a command would do.
func summaryOf(c command, w waiter) string {
	switch r := c.request; {
	case r.Rollback != nil && r.Rollback.Pin:
		return fmt.Sprintf("pin to r%d until %s", w.answer.Revision, untilOr(r.Rollback.Until, "it is released"))
	case r.Rollback != nil:
		names := make([]string, len(c.planned.Objects))
		for i, o := range c.planned.Objects {
			names[i] = o.Object.String()
		}
		return fmt.Sprintf("rollback of %s to %s, %s", summed(names), targetName(c.planned.RollbackPlan), untilOr(r.Rollback.Until, "until it is fixed"))
	case r.Freeze != nil:
		return fmt.Sprintf("freeze of %s until %s", r.Freeze.Scope, untilOr(r.Freeze.Until, "it is released"))
	case r.Extend != nil:
		return fmt.Sprintf("another end of %s: %s", r.Extend.ID, untilOr(r.Extend.Until, "until it is released"))
	case r.Release != nil:
		return "release of " + r.Release.ID
	}
	return w.summary
}

// approving is an approval on its way to be carried out.
type approving struct {
	request Request // that was proposed
	within  federation.Within
}

// readyApproval reads what was proposed, and does what it needs beside the hub's
// goroutine.
func (h *Hub) readyApproval(ctx context.Context, c *command) error {
	var raw json.RawMessage
	var failed error
	r := *c.request.Approve
	if err := h.inspectFleet(ctx, c.request.Fleet, func(i Inside) {
		p, err := h.pending(i.Fleet, r.ID)
		switch {
		case err != nil:
			failed = err
		case p.Own(c.request.Actor):
			failed = fmt.Errorf("%s is your own proposal, %s: someone else has to approve it: %w", p.ID, p.By.Name, ErrForbidden)
		case r.Expect != "" && r.Expect != p.Digest:
			failed = fmt.Errorf("%s is for %s, not for %s; check it with chancery hold ls: %w", p.ID, short(p.Digest), short(r.Expect), ErrRefused)
		default:
			raw = p.Request
		}
	}); err != nil || failed != nil {
		return cmp.Or(failed, err)
	}
	inner := command{}
	if err := json.Unmarshal(raw, &inner.request); err != nil {
		return fmt.Errorf("%s was proposed by another version and cannot be read: %w; reject it and propose it again: %w", r.ID, err, ErrRefused)
	}
	if err := h.ready(ctx, &inner); err != nil {
		return err
	}
	c.planned, c.labels, c.approving = inner.planned, inner.labels, &approving{request: inner.request, within: c.request.Within}
	return nil
}

// pending returns a proposal that waits.
func (h *Hub) pending(f *federation.FleetState, id string) (*federation.PendingProposal, error) {
	if h.core.Following() {
		return nil, h.notDeciding()
	}
	p := f.Proposal(id)
	if p == nil || !h.cfg.Now().Before(p.Until) {
		return nil, fmt.Errorf("no proposal %q is pending; see chancery hold ls, and chancery history --type settle for those that ended: %w", id, ErrRefused)
	}
	return p, nil
}

// prepareApproval carries out what was proposed, with the approval before it.
func (h *Hub) prepareApproval(f *federation.FleetState, c command) (waiter, error) {
	p, err := h.pending(f, c.request.Approve.ID)
	if err != nil {
		return waiter{}, err
	}
	for _, other := range h.waiters {
		if s := other.first; s != nil && s.Scope == string(f.Name) && s.Body.(federation.Settle).ID == p.ID {
			return waiter{}, fmt.Errorf("%s is being approved by %s: %w", p.ID, s.Actor.Name, ErrRefused)
		}
	}
	w, err := h.carryOut(f, command{request: c.approving.request, planned: c.planned, labels: c.labels})
	if err != nil {
		return waiter{}, err
	}
	if err := maySettle(f, c.approving.within, c.approving.request, w.decision); err != nil {
		return waiter{}, err
	}
	w.first = &federation.Decision{
		Scope: string(f.Name), Name: federation.SettleDecision, Actor: c.request.Actor, Reason: c.request.Reason,
		Body: federation.Settle{Fleet: f.Name, ID: p.ID, Outcome: federation.Approved, Digest: p.Digest},
	}
	w.decision.Actor, w.decision.Reason = p.By, p.Reason
	w.answer.Message = fmt.Sprintf("%s of %s is approved: %s", p.ID, p.By.Name, w.answer.Message)
	return w, nil
}

// maySettle refuses a judgement by somebody who could not do the same.
func maySettle(f *federation.FleetState, w federation.Within, r Request, d federation.Decision) error {
	r.Within = w
	if err := within(f, r); err != nil {
		return err
	}
	if hold, ok := d.Body.(federation.Hold); ok && !w.Speaks(hold) {
		return beyond(w, "what is proposed")
	}
	return nil
}

func (h *Hub) prepareReject(f *federation.FleetState, r Request) (waiter, error) {
	p, err := h.pending(f, r.Reject.ID)
	if err != nil {
		return waiter{}, err
	}
	if !p.Own(r.Actor) && len(r.Within) > 0 {
		return waiter{}, beyond(r.Within, p.ID+", which "+p.By.Name+" proposed,")
	}
	return waiter{
		decision: federation.Decision{
			Scope: string(f.Name), Name: federation.SettleDecision, Body: federation.Settle{Fleet: f.Name, ID: p.ID, Outcome: federation.Rejected},
		},
		answer: Answer{Proposal: p.ID, Message: fmt.Sprintf("%s is rejected: %s", p.ID, strings.TrimSuffix(p.Summary, "."))},
	}, nil
}
