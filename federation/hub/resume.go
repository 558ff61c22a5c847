package hub

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/ledger"
)

// errNothingLost refuses a ResumeRequest that nothing waits for.
var errNothingLost = fmt.Errorf("no changes are waiting because of lost records: %w", ErrRefused)

// maxResumeLines bounds the resources that the plan of a ResumeRequest lists.
const maxResumeLines = 30

// planResume says what edges would serve in place of what they have.
func (h *Hub) planResume(ctx context.Context, name ledger.FleetName) (Answer, error) {
	var lost *federation.Lost
	var now *fleet.Compiled
	if err := h.Inspect(ctx, func(i Inside) {
		if i, ok := i.Of(name); ok && i.Lost != nil {
			lost, now = i.Lost, h.core.Fleet(name).Compiled()
		}
	}); err != nil {
		return Answer{}, err
	}
	if lost == nil {
		return Answer{}, errNothingLost
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s is lost, with decisions such as holds.\n", lost.Extent())
	fmt.Fprintf(&b, "In place of r%d, which edges have served since %s UTC, they would serve what is compiled now: %s and %s.\n",
		lost.Revision, lost.At.UTC().Format(time.DateTime), federation.Count(now.Routes, "route"), federation.Count(now.Listeners, "listener"))
	var changes []history.ResourceChange
	if before, err := h.cfg.Snapshots.Get(lost.Fingerprint); err == nil {
		changes = history.Differences(before, now.Snapshot)
	} else {
		fmt.Fprintf(&b, "The hub no longer has r%d, so it cannot show what would change.\n", lost.Revision)
	}
	for i, c := range changes {
		if i == maxResumeLines {
			fmt.Fprintf(&b, "  and %d more\n", len(changes)-i)
			break
		}
		fmt.Fprintf(&b, "  %s: %s %s\n", c.What, c.Type, c.Name)
	}
	return Answer{Objects: len(changes), Message: b.String()}, nil
}

func (h *Hub) prepareResume(f *federation.FleetState) (waiter, error) {
	now := h.core.Fleet(f.Name).Newest()
	if f.Waits(now) == nil {
		return waiter{}, errNothingLost
	}
	routes := federation.Count(now.Routes, "route")
	return waiter{
		decision: federation.Decision{Scope: string(f.Name), Name: federation.ConsentDecision, Body: federation.Consent{Fleet: f.Name, Fingerprint: now.Fingerprint}},
		summary:  "serving what is compiled, with " + routes + ", although the ledger lost records",
		answer:   Answer{Message: "edges get what is compiled, with " + routes + "; see chancery hold ls for what is held"},
	}, nil
}
