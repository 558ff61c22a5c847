package command

import (
	"fmt"
	"strings"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/fleet"
)

// RolloutRequest steers a rollout in waves.
type RolloutRequest struct {
	Step federation.Step // one of those of operators
	// ID and Wave are what the operator saw. 0 means the newest.
	ID   uint64
	Wave int
	// Upgrade steers an upgrade of edges instead. It has no ID, and cannot be paused. Pool may be "" if the fleet
	// has one. Release is what the operator saw, or "".
	Upgrade       bool
	Pool, Release string
}

func steerUpgrade(f *federation.FleetState, pools fleet.Pools, asked RolloutRequest) (outcome, error) {
	effect, ok := map[federation.Step]string{
		federation.Promote:     "may continue from its ring",
		federation.PromoteFull: "continues to all edges without gates",
		federation.Abort:       "is aborted: new edges are not ready while enough old ones are left; undo it where you began it",
	}[asked.Step]
	names := pools.Upgrading(asked.Pool)
	switch {
	case !ok:
		return outcome{}, fmt.Errorf("an upgrade has no step %q: %w", asked.Step, ErrRefused)
	case len(names) == 0:
		return outcome{}, fmt.Errorf("fleet %s has no such upgrade under way; see chancery status: %w", f.Name, ErrRefused)
	case len(names) > 1:
		return outcome{}, fmt.Errorf("several pools of edges are being upgraded; name one of %s: %w", strings.Join(names, ", "), ErrRefused)
	}
	pool, u := names[0], f.Upgrades[names[0]]
	if asked.Release != "" && (asked.Release != u.To || asked.Wave != u.Wave) {
		return outcome{}, fmt.Errorf("the upgrade of the edges %s has moved on; see chancery status: %w", pool, ErrRefused)
	}
	if asked.Step == federation.Promote && u.State != federation.Running {
		effect = "is tried again, with all gates"
	}
	return outcome{
		decision: federation.Decision{Scope: string(f.Name), Name: federation.UpgradeDecision, Body: federation.UpgradeStep{Fleet: f.Name, Pool: pool, Step: asked.Step}},
		summary:  fmt.Sprintf("%s of the upgrade of the edges %s to %s", asked.Step, pool, u.To),
		answer:   Answer{Message: fmt.Sprintf("the upgrade of the edges %s to %s %s", pool, u.To, effect)},
	}, nil
}

func steerRollout(f *federation.FleetState, pools fleet.Pools, asked RolloutRequest) (outcome, error) {
	r, promotes := f.Rollout(), asked.Step == federation.Promote || asked.Step == federation.PromoteFull
	if r == nil && asked.Step == federation.PromoteFull {
		r = f.Blocking()
	}
	refuse := func(format string, args ...any) (outcome, error) {
		return outcome{}, fmt.Errorf("%s; see chancery rollout show: %w", fmt.Sprintf(format, args...), ErrRefused)
	}
	switch {
	case r == nil && len(pools.Upgrading("")) > 0:
		return refuse("fleet %s has no rollout under way; for its upgrade, add --upgrade", f.Name)
	case r == nil:
		return refuse("fleet %s has no rollout under way", f.Name)
	case asked.ID != 0 && asked.ID != r.ID:
		return refuse("the newest rollout is %d, not %d", r.ID, asked.ID)
	case asked.Wave != 0 && asked.Wave != f.Target.Wave.Number:
		return refuse("rollout %d has moved on to ring %s", r.ID, r.Wave().Ring)
	case promotes && r.State == federation.Paused:
		return refuse("rollout %d is paused; resume it first", r.ID)
	case asked.Step == federation.Pause && r.State != federation.Running, asked.Step == federation.Resume && r.State != federation.Paused:
		return refuse("rollout %d is %s", r.ID, r.State)
	}
	effect, ok := map[federation.Step]string{
		federation.Promote:     "may continue from ring " + r.Wave().Ring,
		federation.PromoteFull: "continues to all edges, each ring as soon as the one before serves it",
		federation.Pause:       "stays in ring " + r.Wave().Ring + " until: chancery rollout resume",
		federation.Resume:      "goes on",
		federation.Abort:       fmt.Sprintf("is aborted: all edges return to r%d, and its changes are held", r.Stable),
	}[asked.Step]
	switch {
	case !ok:
		return refuse("there is no step %q", asked.Step)
	case f.Rollout() == nil:
		effect = "is tried again, without judging its traffic"
	case asked.Step == federation.Abort && r.Changed == 0:
		effect = fmt.Sprintf("is aborted: all edges return to r%d. It has no object to hold, so later changes wait; see chancery status", r.Stable)
	}
	step := federation.RolloutStep{Fleet: f.Name, ID: r.ID, Step: asked.Step, Wave: f.Target.Wave.Number}
	return outcome{
		decision: federation.Decision{Scope: string(f.Name), Name: federation.RolloutDecision, Body: step},
		summary:  fmt.Sprintf("%s of rollout %d in ring %s", asked.Step, r.ID, r.Wave().Ring),
		answer:   Answer{Revision: r.Revision, Message: fmt.Sprintf("rollout %d of fleet %s %s", r.ID, f.Name, effect)},
	}, nil
}
