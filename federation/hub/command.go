package hub

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/replica"
	"github.com/chancery-dev/chancery/projector"
)

// ErrRefused means that a command conflicts with the current state.
var ErrRefused = errors.New("refused")

// ErrForbidden means that a command exceeds the actor's permissions.
var ErrForbidden = errors.New("forbidden")

// Request is an operator's command. Exactly one field is set, besides Fleet, Actor, Reason and Within.
type Request struct {
	// Fleet may be "" if there is only one, or if only one has what the command names.
	Fleet  ledger.FleetName
	Actor  ledger.Actor
	Reason string
	// Within limits the command to the objects that the actor may hold. Nil means all. Commands
	// that go further are refused with ErrForbidden.
	Within federation.Within

	Rollback         *RollbackRequest
	Freeze           *FreezeRequest
	Extend           *ExtendRequest
	Release          *ReleaseRequest // for any kind of hold
	ApproveDeletions *ApproveDeletionsRequest
	Resume           *ResumeRequest
	Label            *LabelRequest
	Rollout          *RolloutRequest
	Token            *federation.Token
	Join             *federation.Joining
	Cluster          *ClusterRequest
	Approve          *ApproveRequest
	Reject           *RejectRequest
	Alone            *federation.Alone
	Rejoin           *RejoinRequest
}

// ReleaseRequest ends a hold.
type ReleaseRequest struct {
	ID string
}

// ResumeRequest approves what is compiled after the ledger lost records. Edges then serve it in place of
// what they have from before the loss.
type ResumeRequest struct {
	// Plan only asks what would change.
	Plan bool
}

// ApproveDeletionsRequest approves pending deletions of a cluster.
type ApproveDeletionsRequest struct {
	Cluster ledger.ClusterName // may be "" if only one has pending deletions
	// Objects lists the objects whose deletion is approved. Empty means all.
	Objects []ledger.ObjectKey
	// Position is that of the newest deletion that the operator saw. 0 means all.
	Position ledger.Position
}

// LabelRequest gives a label to a revision. With Revision 0 it removes the label.
type LabelRequest struct {
	Name     string
	Revision uint64
}

// Answer is the result of a command.
type Answer struct {
	Position ledger.Position `json:"position"` // position of the recorded decision
	Hold     string          `json:"hold,omitempty"`
	Revision uint64          `json:"revision,omitempty"` // the pinned revision
	From     uint64          `json:"from,omitempty"`     // the revision that was served before
	Objects  int             `json:"objects,omitempty"`  // number of objects that a rollback holds
	// Proposal is the id of a proposal that was made instead, because somebody else has to approve
	// it.
	Proposal string `json:"proposal,omitempty"`
	Message  string `json:"message"`
}

type command struct {
	request Request
	planned planned  // of a rollback
	labels  []string // of a freeze
	// approving is what an approval carries out, nil for other commands.
	approving *approving
	reply     chan reply
}

type reply struct {
	answer Answer
	err    error
}

// waiter is a command whose decision is on its way into the ledger.
type waiter struct {
	first    *federation.Decision // that is recorded before it and with it, nil for none
	decision federation.Decision
	answer   Answer
	summary  string // of a proposal of it, "" if summaryOf finds one
	reply    chan reply
}

// maxWaiters bounds the commands under way.
const maxWaiters = 64

// Do carries out an operator's command. It returns when the decision is in the ledger. If the error
// wraps ErrRefused, it says why the command is not possible.
func (h *Hub) Do(ctx context.Context, r Request) (Answer, error) {
	if err := h.resolve(ctx, &r); err != nil {
		return Answer{}, err
	}
	if r.Rejoin != nil {
		return h.rejoin(ctx, r)
	}
	if r.Resume != nil && r.Resume.Plan {
		return h.planResume(ctx, r.Fleet)
	}
	if r.Join != nil || r.Cluster != nil { // prepareCluster takes one at a time
		select {
		case h.clustersTurn <- struct{}{}:
			defer func() { <-h.clustersTurn }()
		case <-ctx.Done():
			return Answer{}, errBusy
		}
	}
	c := command{request: r, reply: make(chan reply, 1)}
	if err := h.ready(ctx, &c); err != nil {
		return Answer{}, err
	}
	select {
	case h.commands <- c:
	case <-ctx.Done():
		return Answer{}, fmt.Errorf("the hub does not answer: %w", ctx.Err())
	}
	select {
	case got := <-c.reply:
		return got.answer, got.err
	case <-ctx.Done():
		return Answer{}, fmt.Errorf("the decision is not confirmed yet; it may still be recorded, see chancery history: %w", ctx.Err())
	}
}

// ready does what a command needs and what would stall the hub's goroutine.
func (h *Hub) ready(ctx context.Context, c *command) error {
	switch r := c.request; {
	case r.Rollback != nil:
		asked := *r.Rollback
		asked.Fleet, asked.Within = r.Fleet, r.Within
		if err := asked.narrow(); err != nil {
			return err
		}
		c.request.Rollback = &asked
		p, err := h.plan(ctx, asked)
		if err != nil {
			return err
		}
		if err := p.allowed(asked); err != nil {
			return err
		}
		if asked.Pin {
			var point federation.RevisionState
			if err := h.inspectFleet(ctx, r.Fleet, func(i Inside) { point = *i.Fleet.Revision(p.To) }); err != nil {
				return err
			}
			if err := h.ensureStored(&point); err != nil {
				return fmt.Errorf("%w: %w", err, ErrRefused)
			}
		}
		c.planned = p
	case r.Freeze != nil:
		var now *projector.State
		if err := h.inspectFleet(ctx, r.Fleet, func(i Inside) { now = i.Objects.Clone() }); err != nil {
			return err
		}
		c.labels = projector.SelectedLabels(now)
	case r.Approve != nil:
		return h.readyApproval(ctx, c)
	}
	return nil
}

// take returns what the core is to record for a command, nil for one that is refused.
func (h *Hub) take(c command) *install.Ask {
	if h.core.Following() {
		c.reply <- reply{err: h.notDeciding()}
		return nil
	}
	w, err := h.prepare(c)
	switch {
	case err != nil:
	case len(h.waiters) >= maxWaiters:
		err = fmt.Errorf("%d commands are under way; try again: %w", maxWaiters, ErrRefused)
	}
	if err != nil {
		c.reply <- reply{err: err}
		return nil
	}
	w.reply = c.reply
	h.asked++
	ask := &install.Ask{ID: h.asked}
	if w.first == nil {
		w.decision.Actor, w.decision.Reason = c.request.Actor, c.request.Reason
	} else { // the decision is the proposer's
		ask.Decisions = append(ask.Decisions, *w.first)
	}
	ask.Decisions = append(ask.Decisions, w.decision)
	h.waiters[ask.ID] = w
	return ask
}

// answer tells who waits what became of a command.
func (h *Hub) answer(a install.Answer) {
	w := h.waiters[a.ID]
	delete(h.waiters, a.ID)
	r := reply{answer: w.answer}
	r.answer.Position = a.Position
	switch {
	case errors.Is(a.Err, install.ErrNotDeciding):
		r.err = fmt.Errorf("%w; what was sent already may be recorded, see chancery history", h.notDeciding())
	case a.Err != nil:
		r.err = fmt.Errorf("%w; see chancery history, and send it again where it is missing", a.Err)
	}
	w.reply <- r
}

func (h *Hub) prepare(c command) (waiter, error) {
	f, r := h.core.State().Fleet(c.request.Fleet), c.request
	switch {
	case r.Approve != nil:
		return h.prepareApproval(f, c)
	case r.Reject != nil:
		return h.prepareReject(f, r)
	}
	w, err := h.carryOut(f, c)
	if err != nil || !h.proposes(r) {
		return w, err
	}
	return h.propose(f, c, w)
}

// carryOut returns the decision that a command comes to.
func (h *Hub) carryOut(f *federation.FleetState, c command) (waiter, error) {
	r := c.request
	if err := within(f, r); err != nil {
		return waiter{}, err
	}
	switch {
	case r.Rollback != nil && r.Rollback.Pin:
		return h.preparePin(f, *r.Rollback, c.planned)
	case r.Rollback != nil:
		return h.prepareRollback(f, *r.Rollback, r.Within, c.planned)
	case r.Freeze != nil:
		return h.prepareFreeze(f, *r.Freeze, c.labels)
	case r.Extend != nil:
		return h.prepareExtend(f, *r.Extend)
	case r.Release != nil:
		for _, hold := range f.Holds {
			if hold.ID == r.Release.ID {
				return waiter{
					decision: federation.Decision{Scope: string(f.Name), Name: federation.ReleaseDecision, Body: federation.Release{Fleet: f.Name, ID: hold.ID, Cause: federation.ByHand}},
					answer:   Answer{Hold: hold.ID, Message: fmt.Sprintf("%s released; fleet %s %s", hold.ID, f.Name, afterRelease(f, hold.ID))},
				}, nil
			}
		}
		return waiter{}, fmt.Errorf("fleet %s has no hold %q; see chancery hold ls: %w", f.Name, r.Release.ID, ErrRefused)
	case r.ApproveDeletions != nil:
		return h.prepareDeletions(f, *r.ApproveDeletions)
	case r.Resume != nil:
		return h.prepareResume(f)
	case r.Label != nil:
		return prepareLabel(f, *r.Label)
	case r.Rollout != nil && r.Rollout.Upgrade:
		return prepareUpgrade(f, h.core.Fleet(f.Name).Pools(), *r.Rollout)
	case r.Rollout != nil:
		return prepareRollout(f, h.core.Fleet(f.Name).Pools(), *r.Rollout)
	case r.Alone != nil:
		return h.prepareAlone(*r.Alone)
	case r.Token != nil:
		return h.prepareToken(*r.Token)
	case r.Join != nil:
		return h.prepareJoin(*r.Join)
	case r.Cluster != nil:
		return h.prepareClusterRequest(*r.Cluster)
	}
	return waiter{}, fmt.Errorf("empty command: %w", ErrRefused)
}

// action returns what kind of command a request is, "" for one that nobody has to
// approve.
func (r Request) action() federation.Action {
	switch {
	case r.Rollback != nil && r.Rollback.Pin:
		return federation.ActPin
	case r.Rollback != nil:
		return federation.ActRollback
	case r.Freeze != nil:
		return federation.ActFreeze
	case r.Extend != nil:
		return federation.ActExtend
	case r.Release != nil:
		return federation.ActRelease
	case r.ApproveDeletions != nil, r.Resume != nil:
		return federation.ActDeletion
	case r.Label != nil:
		return federation.ActLabel
	case r.Rollout != nil && (r.Rollout.Step == federation.Promote || r.Rollout.Step == federation.PromoteFull):
		return federation.ActPromote
	}
	return ""
}

// within refuses a command that reaches beyond what the actor speaks for. What a
// rollback reaches, its plan knows.
func within(f *federation.FleetState, r Request) error {
	if len(r.Within) == 0 {
		return nil
	}
	id := ""
	switch {
	case r.Rollback != nil && r.Rollback.Emergency:
		return beyond(r.Within, "an emergency, which skips the fleet's gates,")
	case r.Rollback != nil && !r.Rollback.Pin:
		return nil
	case r.Freeze != nil && r.Within.Covers(r.Freeze.Scope):
		return nil
	case r.Freeze != nil:
		return beyond(r.Within, "a freeze of "+r.Freeze.Scope.String())
	case r.Release != nil:
		id = r.Release.ID
	case r.Extend != nil:
		id = r.Extend.ID
	default:
		return beyond(r.Within, "a command for the whole fleet")
	}
	if hold := f.Hold(id); hold != nil && !r.Within.Speaks(hold.Hold) {
		return beyond(r.Within, fmt.Sprintf("%s, which %s made,", hold.ID, hold.By.Name))
	}
	return nil
}

// mayRollBack refuses a rollback that would take changes past an operator's decision.
func (h *Hub) mayRollBack(f *federation.FleetState, w federation.Within, hold federation.Hold) error {
	if (len(w) > 0 || f.Blocking() != nil) && h.core.Fleet(f.Name).SettingsWait() {
		return fmt.Errorf("a rollback would take along the new settings of rollout %d, which not all edges have; an operator can undo them, promote them, or roll back with --pin: %w", f.LastRollout().ID, ErrRefused)
	}
	for _, freeze := range f.Holds {
		if freeze.Kind == federation.Freeze && !w.Speaks(freeze.Hold) && slices.ContainsFunc(hold.Objects, func(o federation.HeldObject) bool { return freeze.Scope.Has(o.Object) }) {
			return fmt.Errorf("%s has frozen %s (%s), so only an operator can roll back: %w", freeze.By.Name, freeze.Scope, freeze.ID, ErrForbidden)
		}
	}
	return nil
}

func beyond(w federation.Within, what string) error {
	return fmt.Errorf("%s reaches beyond %s, which is all that you may hold; ask an operator: %w", what, w, ErrForbidden)
}

// afterRelease says what a fleet does without the hold.
func afterRelease(f *federation.FleetState, id string) string {
	for _, hold := range slices.Backward(f.Holds) {
		if hold.Kind == federation.Pin && hold.ID != id {
			return fmt.Sprintf("stays pinned to r%d by %s", hold.Revision, hold.ID)
		}
	}
	if others := len(f.Holds) - 1; others > 0 {
		return "follows its source again, except for " + federation.Count(others, "more hold")
	}
	return "follows its source again"
}

func (h *Hub) preparePin(f *federation.FleetState, r RollbackRequest, p planned) (waiter, error) {
	if _, err := planPoint(f, RollbackRequest{Pin: true, To: p.To}); err != nil {
		return waiter{}, err
	}
	return h.prepareHold(f, p.hold(r), func(hold federation.Hold) string {
		return fmt.Sprintf("fleet %s is pinned to r%d (was r%d) by %s until %s", f.Name, hold.Revision, hold.From, hold.ID, untilOr(hold.Until, "it is released"))
	})
}

// prepareHold numbers a hold and checks that it can be recorded.
func (h *Hub) prepareHold(f *federation.FleetState, hold federation.Hold, says func(federation.Hold) string) (waiter, error) {
	hold.ID, hold.Fleet, hold.From = f.NextHold(), f.Name, f.Target.Revision
	for _, w := range h.waiters {
		if other, ok := w.decision.Body.(federation.Hold); ok && other.ID == hold.ID && other.Fleet == f.Name {
			return waiter{}, fmt.Errorf("another hold of fleet %s is being recorded; check chancery status and try again: %w", f.Name, ErrRefused)
		}
	}
	if err := h.future(hold.Until); err != nil {
		return waiter{}, err
	}
	if len(f.Holds) >= federation.MaxHolds {
		return waiter{}, fmt.Errorf("fleet %s has %d holds, which is the limit; release one first, see chancery hold ls: %w", f.Name, len(f.Holds), ErrRefused)
	}
	if err := hold.Validate(); err != nil {
		return waiter{}, fmt.Errorf("%w: %w", err, ErrRefused)
	}
	return waiter{
		decision: federation.Decision{Scope: string(f.Name), Name: federation.HoldDecision, Body: hold},
		answer:   Answer{Hold: hold.ID, Revision: hold.Revision, From: hold.From, Objects: len(hold.Objects), Message: says(hold)},
	}, nil
}

func (h *Hub) future(until time.Time) error {
	if !until.IsZero() && !until.After(h.cfg.Now()) {
		return fmt.Errorf("the expiry time %s has passed: %w", until.UTC().Format(time.RFC3339), ErrRefused)
	}
	return nil
}

func untilOr(until time.Time, never string) string {
	if until.IsZero() {
		return never
	}
	return until.UTC().Format(time.RFC3339)
}

func (h *Hub) prepareRollback(f *federation.FleetState, r RollbackRequest, w federation.Within, p planned) (waiter, error) {
	hold := p.hold(r)
	if err := h.mayRollBack(f, w, hold); err != nil {
		return waiter{}, err
	}
	return h.prepareHold(f, hold, func(hold federation.Hold) string {
		n := len(hold.Objects)
		ends := []string{"the source is fixed", "it is released"}
		if !hold.Until.IsZero() {
			ends = slices.Insert(ends, 1, hold.Until.UTC().Format(time.RFC3339))
		}
		return fmt.Sprintf("%s of fleet %s %s served as at %s by %s until %s", federation.Count(n, "object"), f.Name, isAre(n), targetName(p.RollbackPlan), hold.ID, strings.Join(ends, " or "))
	})
}

func isAre(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

func targetName(p RollbackPlan) string {
	if p.To > 0 {
		return fmt.Sprintf("r%d", p.To)
	}
	return fmt.Sprintf("position %d", p.Position)
}

func (h *Hub) prepareFreeze(f *federation.FleetState, r FreezeRequest, labels []string) (waiter, error) {
	if f.TargetPosition == 0 {
		return waiter{}, fmt.Errorf("fleet %s serves nothing yet: %w", f.Name, ErrRefused)
	}
	state := h.core.State()
	if _, known := state.Clusters[r.Scope.Cluster]; r.Scope.Cluster != "" && !known {
		return waiter{}, fmt.Errorf("no cluster %q; see chancery get clusters: %w", r.Scope.Cluster, ErrRefused)
	}
	if other := state.FleetOf(r.Scope.Cluster); r.Scope.Cluster != "" && other != f.Name {
		return waiter{}, fmt.Errorf("cluster %s is served by fleet %s, not by %s: %w", r.Scope.Cluster, other, f.Name, ErrRefused)
	}
	if r.Scope.Namespace != "" && !inhabited(h.core.Fleet(f.Name).Objects, r.Scope) {
		return waiter{}, fmt.Errorf("nothing is known about %s; see chancery get objects: %w", r.Scope, ErrRefused)
	}
	return h.prepareHold(f, federation.Hold{Kind: federation.Freeze, Scope: r.Scope, Labels: labels, Until: r.Until, Declared: r.Declared}, func(hold federation.Hold) string {
		return fmt.Sprintf("%s of fleet %s is frozen by %s until %s; endpoints, weights, certificates and their challenges pass", hold.Scope, f.Name, hold.ID, untilOr(hold.Until, "it is released"))
	})
}

// inhabited reports whether there is a namespace of a scope, or anything in it.
func inhabited(objects *projector.State, s federation.Scope) bool {
	for o := range objects.All() {
		k := o.Key
		if (s.Cluster == "" || s.Cluster == k.Cluster) && (k.Namespace == s.Namespace || k.Group == "" && k.Kind == "Namespace" && k.Name == s.Namespace) {
			return true
		}
	}
	return false
}

func (h *Hub) prepareExtend(f *federation.FleetState, r ExtendRequest) (waiter, error) {
	hold := f.Hold(r.ID)
	if hold == nil {
		return waiter{}, fmt.Errorf("fleet %s has no hold %q; see chancery hold ls: %w", f.Name, r.ID, ErrRefused)
	}
	if err := h.future(r.Until); err != nil {
		return waiter{}, err
	}
	return waiter{
		decision: federation.Decision{Scope: string(f.Name), Name: federation.ExtendDecision, Body: federation.Extend{Fleet: f.Name, ID: hold.ID, Until: r.Until.UTC()}},
		answer:   Answer{Hold: hold.ID, Message: fmt.Sprintf("%s lasts until %s", hold.ID, untilOr(r.Until, "it is released"))},
	}, nil
}

// Inside is the hub's internal state, with that of one fleet. One from View is immutable. Any other
// is valid only during a call of Inspect, except for the Compiler.
type Inside struct {
	install.View
	// Views has the state of all fleets, in order of their names. It may be nil if there is one.
	Views    []install.View
	Declined []Declined     // refused Hold resources
	Leader   replica.Holder // the replica that should decide, if known
	Now      time.Time
	Stored   bool // nobody decides: the ledger is read from a data directory that no process holds
	// Listening means that the ledger was restored, and edges may still report what it lacks.
	Listening bool

	heartbeats *heartbeats
}

func (h *Hub) inside() Inside {
	views, edges := h.core.Views(), h.forEdges.Load()
	listening := h.cfg.Listen > 0 && (edges == nil || edges.listening)
	return Inside{View: views[0], Views: views, Declined: h.declined.list(), Leader: h.leader(), Now: h.cfg.Now(), Listening: listening, heartbeats: h.heartbeats.Load()}
}

// View returns the current state, with that of the first fleet; Inside.Of has the others. The hub goes on while
// the caller reads it. Other callers share it, so it must not be changed.
func (h *Hub) View(ctx context.Context) (view Inside, err error) {
	err = h.Inspect(ctx, func(in Inside) {
		in.Views = h.core.Copies()
		in.View = in.Views[0]
		view = in
	})
	return view, err
}

// Inspect calls look on the hub's goroutine, with the state itself, which includes the cores of the fleets. Nothing
// is decided meanwhile, so look must be quick. It must change nothing and keep only copies.
func (h *Hub) Inspect(ctx context.Context, look func(Inside)) error {
	done := make(chan struct{})
	select {
	case h.inspect <- func(in Inside) { look(in); close(done) }:
	case <-ctx.Done():
		return fmt.Errorf("the hub does not answer: %w", ctx.Err())
	}
	<-done
	return nil
}

func prepareLabel(f *federation.FleetState, r LabelRequest) (waiter, error) {
	if err := federation.ValidateLabel(r.Name); err != nil {
		return waiter{}, fmt.Errorf("%w: %w", err, ErrRefused)
	}
	was, known := f.Labels[r.Name]
	message, summary := fmt.Sprintf("r%d of fleet %s is labelled %s", r.Revision, f.Name, r.Name), fmt.Sprintf("the label %s of r%d", r.Name, r.Revision)
	switch {
	case r.Revision == 0 && !known:
		return waiter{}, fmt.Errorf("fleet %s has no label %q; see chancery get revisions: %w", f.Name, r.Name, ErrRefused)
	case r.Revision == 0:
		message, summary = fmt.Sprintf("r%d of fleet %s is no longer labelled %s", was, f.Name, r.Name), fmt.Sprintf("taking the label %s from r%d", r.Name, was)
	case f.Revision(r.Revision) == nil:
		return waiter{}, fmt.Errorf("fleet %s has no revision r%d; see chancery get revisions: %w", f.Name, r.Revision, ErrRefused)
	case known && was == r.Revision:
		return waiter{}, fmt.Errorf("r%d is already labelled %s: %w", was, r.Name, ErrRefused)
	case known:
		return waiter{}, fmt.Errorf("%s is r%d; remove the label first, with chancery label %s --remove: %w", r.Name, was, r.Name, ErrRefused)
	case len(f.Labels) >= federation.MaxLabels:
		return waiter{}, fmt.Errorf("fleet %s has %d labels, which is the limit; remove one first: %w", f.Name, len(f.Labels), ErrRefused)
	}
	return waiter{
		decision: federation.Decision{
			Scope: string(f.Name), Name: federation.LabelDecision, Body: federation.Label{Fleet: f.Name, Name: r.Name, Revision: r.Revision},
		},
		summary: summary,
		answer:  Answer{Revision: max(r.Revision, was), Message: message},
	}, nil
}
