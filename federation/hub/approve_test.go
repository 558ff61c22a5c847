package hub_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

var (
	bob   = ledger.Actor{Name: "bob", Source: "operator"}
	carol = ledger.Actor{Name: "carol", Source: "holder"}
)

// approving is a configuration in which a second person approves everything.
func approving(c *hub.Config) {
	c.Settings.Approvals = federation.ApprovalSettings{Actions: federation.Actions()}
}

// TestASecondPersonApproves: what has to be approved is proposed, and done as it was
// proposed once somebody else with the right says so.
func TestASecondPersonApproves(t *testing.T) {
	w := newWorld(t)
	h, stop := w.startWith("a", approving)
	w.broken(h)
	propose := func(r command.Request) string {
		t.Helper()
		r.Actor, r.Reason = alice, "5xx"
		a, err := h.Do(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		if a.Proposal == "" || a.Hold != "" || !strings.Contains(a.Message, "proposed as "+a.Proposal) {
			t.Errorf("answer %+v", a)
		}
		return a.Proposal
	}
	approve := func(by ledger.Actor, id string) (command.Answer, error) {
		return h.Do(t.Context(), command.Request{Actor: by, Reason: "looked at", Approve: &command.ApproveRequest{ID: id}})
	}
	refused := func(what string, err, kind error, says string) {
		t.Helper()
		if !errors.Is(err, kind) || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v, want %q", what, err, says)
		}
	}

	p := propose(command.Request{Rollback: &command.RollbackRequest{}})
	w.wait(h, "the proposal", func(i hub.Inside) bool {
		if len(i.Fleet.Proposals) != 1 || len(i.Fleet.Holds) != 0 {
			return false
		}
		if x := i.Fleet.Proposals[0]; x.By != alice || x.Reason != "5xx" || !strings.HasPrefix(x.Summary, "rollback of east:Mapping.getambassador.io/default/web to r") || x.Until.IsZero() {
			t.Errorf("the proposal is %+v", x)
		}
		return true
	})
	_, err := approve(alice, p)
	refused("one's own", err, command.ErrForbidden, "is your own proposal")
	_, err = approve(ledger.Actor{Name: "alice", Source: "holder"}, p)
	refused("one's own with another certificate", err, command.ErrForbidden, "is your own proposal")
	_, err = approve(bob, "p9")
	refused("none", err, command.ErrRefused, `no proposal "p9" is pending`)
	_, err = h.Do(t.Context(), command.Request{Actor: bob, Approve: &command.ApproveRequest{ID: p, Expect: "sha256:another"}})
	refused("another than was seen", err, command.ErrRefused, "see chancery hold show")
	_, err = h.Do(t.Context(), command.Request{Actor: carol, Within: federation.Within{{Cluster: "east", Namespace: "default"}}, Approve: &command.ApproveRequest{ID: p}})
	refused("somebody of a namespace, of what may reach others", err, command.ErrForbidden, "reaches beyond")
	// It outlives the hub, and what was proposed stays what it was when others come.
	stop()
	h, stop = w.startWith("b", approving)
	w.mapping("later", "/later/")
	w.settled(h, "another change", func(i hub.Inside) bool {
		return i.Objects.Get(key("Mapping", "later")) != nil && len(i.Fleet.Proposals) == 1
	})
	a, err := approve(bob, p)
	if err != nil {
		t.Fatal(err)
	}
	if a.Hold != "h1" || a.Objects != 1 || !strings.Contains(a.Message, "alice's proposal p1 is approved") {
		t.Errorf("answer %+v", a)
	}
	w.settled(h, "what was proposed", func(i hub.Inside) bool {
		held, ok := i.HeldVersions.Held(key("Mapping", "web"))
		return ok && held.By == "h1" && len(i.Fleet.Proposals) == 0 && i.Fleet.Holds[0].By == alice && i.Fleet.Holds[0].Reason == "5xx"
	})
	if d := w.lastDecision(federation.SettleDecision); d.Reason != "looked at" {
		t.Errorf("the approval's reason is %q", d.Reason)
	}
	_, err = approve(bob, p)
	refused("twice", err, command.ErrRefused, "is pending")

	// What would be another thing by now is refused.
	p = propose(command.Request{Release: &command.ReleaseRequest{ID: "h1"}})
	other := propose(command.Request{Release: &command.ReleaseRequest{ID: "h1"}})
	if _, err := approve(bob, p); err != nil {
		t.Fatal(err)
	}
	_, err = approve(bob, other)
	refused("a release of what is released", err, command.ErrRefused, `no hold "h1"`)
	if _, err := h.Do(t.Context(), command.Request{Actor: alice, Reject: &command.RejectRequest{ID: other}}); err != nil {
		t.Errorf("withdraw: %v", err)
	}
	w.wait(h, "nothing that waits", func(i hub.Inside) bool { return len(i.Fleet.Proposals) == 0 && len(i.Fleet.Holds) == 0 })

	// A holder approves what is of its namespace.
	within := federation.Within{{Cluster: "east", Namespace: "default"}}
	p = propose(command.Request{Within: within, Freeze: &command.FreezeRequest{Scope: within[0]}})
	if a, err = h.Do(t.Context(), command.Request{Actor: carol, Within: within, Approve: &command.ApproveRequest{ID: p}}); err != nil || a.Hold != "h2" {
		t.Errorf("a freeze of a namespace by its holders: %+v, %v", a, err)
	}
	p = propose(command.Request{Rollback: &command.RollbackRequest{Pin: true}})
	_, err = h.Do(t.Context(), command.Request{Actor: carol, Within: within, Approve: &command.ApproveRequest{ID: p}})
	refused("a pin by a holder", err, command.ErrForbidden, "reaches beyond")
	_, err = h.Do(t.Context(), command.Request{Actor: carol, Within: within, Reject: &command.RejectRequest{ID: p}})
	refused("a rejection by a holder", err, command.ErrForbidden, "reaches beyond")
	stop()
}

// TestAProposalLapses: what nobody approves in time is over, which is recorded.
func TestAProposalLapses(t *testing.T) {
	w := newWorld(t)
	h, stop := w.startWith("a", func(c *hub.Config) {
		approving(c)
		c.Settings.Approvals.Within = time.Second
	})
	defer stop()
	w.broken(h)
	if _, err := h.Do(t.Context(), command.Request{Actor: alice, Freeze: &command.FreezeRequest{}}); err != nil {
		t.Fatal(err)
	}
	w.wait(h, "its end", func(i hub.Inside) bool { return i.Fleet.Proposed == 1 && len(i.Fleet.Proposals) == 0 })
	if n := w.decisions(federation.SettleDecision); n != 1 {
		t.Errorf("%d ends were recorded", n)
	}
	if n := w.decisions(federation.HoldDecision); n != 0 {
		t.Errorf("%d holds were recorded", n)
	}
}

// TestADeclaredHoldIsApproved: a Hold resource is proposed once for each version, and
// withdrawn with the resource.
func TestADeclaredHoldIsApproved(t *testing.T) {
	w := newWorld(t)
	c := w.report()
	h, stop := w.startWith("a", approving)
	defer stop()
	w.broken(h)
	waits := func(n int) func(hub.Inside) bool {
		return func(i hub.Inside) bool { return len(i.Fleet.Proposals) == n }
	}
	outgoing := func(state projector.HoldState, reason string) {
		t.Helper()
		w.outgoing(h, holdKey("sale"), fmt.Sprint(state, " ", reason), func() string {
			s := c.get(holdKey("sale")).Hold
			if s == nil {
				return ""
			}
			return fmt.Sprint(s.State, " ", s.Reason)
		})
	}
	w.declare("sale", `{"kind":"Freeze","reason":"sale"}`)
	w.wait(h, "the proposal", waits(1))
	outgoing(projector.HoldPending, "AwaitsApproval")
	w.undeclare("sale")
	w.wait(h, "its end with the Hold", waits(0))
	w.declare("sale", `{"kind":"Freeze","reason":"sale again"}`)
	w.wait(h, "another", waits(1))
	if _, err := h.Do(t.Context(), command.Request{Actor: bob, Reject: &command.RejectRequest{ID: "p2"}}); err != nil {
		t.Fatal(err)
	}
	outgoing(projector.HoldRefused, "NotApproved")
	w.declare("sale", `{"kind":"Freeze","reason":"sale at last"}`)
	w.wait(h, "a third", waits(1))
	if _, err := h.Do(t.Context(), command.Request{Actor: bob, Approve: &command.ApproveRequest{ID: "p3"}}); err != nil {
		t.Fatal(err)
	}
	outgoing(projector.HoldActive, "InForce")
	w.undeclare("sale")
	w.wait(h, "the unfreeze, which nobody approves", holds(0))
	if n := w.decisions(federation.ProposeDecision); n != 3 {
		t.Errorf("%d proposals were recorded", n)
	}
}

// TestAnEditDoesNotVoidAProposedPin: the pin serves the same, so no team can keep an operator from pinning.
func TestAnEditDoesNotVoidAProposedPin(t *testing.T) {
	w := newWorld(t)
	h, stop := w.startWith("a", approving)
	defer stop()
	w.broken(h)
	proposal := w.do(h, command.Request{Rollback: &command.RollbackRequest{Pin: true}}).Proposal
	w.stamped("later", fmt.Sprintf(webSpec, 2500))
	w.settled(h, "the edit", served(2500))
	if _, err := h.Do(t.Context(), command.Request{Actor: bob, Approve: &command.ApproveRequest{ID: proposal}}); err != nil {
		t.Error(err)
	}
}
