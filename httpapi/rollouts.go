package httpapi

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/ledger"
)

// Rollout is the way of one tenant's changes through the rings.
type Rollout struct {
	ID       uint64    `json:"id"`
	Fleet    string    `json:"fleet"`
	Tenant   string    `json:"tenant" doc:"CLUSTER:TENANT, with * for a shared namespace; or settings, or the id of a hold"`
	Kind     string    `json:"kind" enum:"change,overruled,rollback,emergency,upgrade"`
	State    string    `json:"state" enum:"running,paused,completed,halted,aborted,replaced"`
	Revision uint64    `json:"revision" doc:"newest revision of the ring that it is in"`
	Stable   uint64    `json:"stable" doc:"revision of the last ring at that time"`
	Changed  int       `json:"changed" doc:"number of objects"`
	Changes  []string  `json:"changes,omitempty" doc:"the first changed objects"`
	Ended    time.Time `json:"ended,omitzero"`
	// Waves has those that have begun, at least one. The gates of the one under way are current.
	Waves   []federation.RolloutWave `json:"waves"`
	Ahead   []string                 `json:"ahead,omitempty" doc:"rings that are still to come"`
	Message string                   `json:"message,omitempty" doc:"what it waits for, or why it ended"`
	Next    string                   `json:"next,omitempty" doc:"what an operator can do"`
}

// Ring returns the last ring that the rollout has reached.
func (r Rollout) Ring() string { return r.Waves[len(r.Waves)-1].Ring }

// Owner names the tenant of a rollout, or its hold.
func (r Rollout) Owner() string {
	if rollout.Kind(r.Kind).Urgent() {
		return "hold " + r.Tenant
	}
	return r.Tenant
}

// NeedsApproval reports whether the rollout waits for nothing but an operator.
func (r Rollout) NeedsApproval() bool {
	g := r.Waves[len(r.Waves)-1].Gates.First(rollout.Waiting)
	return g != nil && g.Name == rollout.Approval
}

// RolloutCommand steers a rollout.
type RolloutCommand struct {
	Fleet   string `json:"fleet,omitempty" maxLength:"63"`
	Step    string `json:"step" enum:"promote,promote-full,pause,resume,abort"`
	ID      uint64 `json:"id,omitempty" doc:"required if several rollouts are under way"`
	Ring    string `json:"ring,omitempty" maxLength:"63" doc:"refuse if the rollout is in another ring by now"`
	Upgrade bool   `json:"upgrade,omitempty" doc:"steer the upgrade of edges instead"`
	Pool    string `json:"pool,omitempty" maxLength:"253" doc:"pool being upgraded; required if there are several"`
	Reason  string `json:"reason" minLength:"1" maxLength:"1000"`
}

func (s *server) registerRollouts(api huma.API) {
	huma.Register(api, readOperation("rollouts", "/v1/rollouts", "Rollouts under way and recent ones, newest first"),
		func(ctx context.Context, p *struct {
			FleetParam
			PageParam
			ScopeParam
			Object string `query:"object" maxLength:"1000" doc:"only rollouts that change this object"`
		},
		) (*body[List[Rollout]], error) {
			selected, err := objectsParams{Cluster: p.Cluster, Namespace: p.Namespace, Object: p.Object}.match()
			if err != nil {
				return nil, err
			}
			all := p.Cluster+p.Namespace+p.Object == ""
			return pageOfAll(ctx, s, &fleetListParams{p.FleetParam, p.PageParam}, func(in hub.Inside) (found []Rollout) {
				for _, r := range slices.Backward(in.Fleet.Rollouts) {
					if all || slices.ContainsFunc(changesOf(r), selected) {
						found = append(found, rolloutOf(in, r))
					}
				}
				return found
			})
		})
	huma.Register(api, commandOperation(rightOperate, "steer-rollout", "/v1/rollouts/steer", "Promote, pause, resume or abort a rollout"),
		func(ctx context.Context, p *struct{ Body RolloutCommand }) (*body[command.Answer], error) {
			c := p.Body
			steer := command.RolloutRequest{Step: federation.Step(c.Step), ID: c.ID, Ring: c.Ring, Upgrade: c.Upgrade, Pool: c.Pool}
			return s.do(ctx, c.Fleet, command.Request{Reason: c.Reason, Rollout: &steer})
		})
}

// SteerRollout promotes, pauses, resumes or aborts a rollout.
func (c *Client) SteerRollout(ctx context.Context, p RolloutCommand) (out command.Answer, err error) {
	return out, c.Post(ctx, "/v1/rollouts/steer", p, &out)
}

// changesOf returns the objects of a rollout in order. Of one that has ended, only the first few are known.
func changesOf(r federation.Rollout) []ledger.ObjectKey {
	if !r.Ended.IsZero() {
		return r.Objects
	}
	return slices.SortedFunc(maps.Keys(r.Changes), ledger.ObjectKey.Compare)
}

// maxNamed bounds the objects that are listed for a rollout.
const maxNamed = 16

// afterStop says what an operator can do about stopped settings.
func afterStop(s *federation.Stopped) string {
	if s.Rollout == 0 {
		return "correct the hub's flags or the Fleet"
	}
	return fmt.Sprintf("correct the hub's flags or the Fleet; or, if the change is intended: chancery rollout promote %d --full", s.Rollout)
}

func rolloutOf(in hub.Inside, r federation.Rollout) Rollout {
	f := in.Fleet
	out := Rollout{
		ID: r.ID, Fleet: string(f.Name), Tenant: r.Tenant, Kind: string(r.Kind), State: string(r.State), Revision: r.Revision, Stable: r.Stable,
		Changed: r.Changed, Ended: r.Ended, Waves: slices.Clone(r.Waves),
	}
	keys := changesOf(r)
	if r.Ended.IsZero() {
		out.Changed = len(keys) // newer versions may have replaced some
	}
	for _, k := range keys[:min(len(keys), maxNamed)] {
		if k == federation.SettingsKey {
			out.Changes = append(out.Changes, "the settings, or what a new version of Chancery compiles")
		} else {
			out.Changes = append(out.Changes, k.String())
		}
	}
	wave := &out.Waves[len(out.Waves)-1]
	if gates := in.Progress.Gates[r.ID]; r.Ended.IsZero() && gates != nil {
		wave.Gates = gates
		for _, ring := range in.Progress.Rings[min(f.Target.RingNamed(wave.Ring)+1, len(in.Progress.Rings)):] {
			out.Ahead = append(out.Ahead, ring.Name)
		}
	}
	if !r.Ended.IsZero() { // nothing waits any more
		wave.Gates = slices.DeleteFunc(slices.Clone(wave.Gates), func(g rollout.Gate) bool { return g.State == rollout.Waiting })
	}
	switch failed, waiting := wave.Gates.First(rollout.Failed), wave.Gates.First(rollout.Waiting); {
	case r.State == federation.Paused:
		out.Message, out.Next = fmt.Sprintf("paused by %s: %s", r.By.Name, r.Reason), fmt.Sprintf("chancery rollout resume %d", r.ID)
	case r.State == federation.Aborted:
		out.Message = fmt.Sprintf("aborted by %s: %s", r.By.Name, r.Reason)
	case failed != nil:
		out.Message = fmt.Sprintf("failed the gate %s (%s)", failed.Name, failed.Detail)
	case waiting != nil:
		out.Message = fmt.Sprintf("waits for the gate %s (%s)", waiting.Name, waiting.Detail)
		if out.NeedsApproval() {
			out.Next = fmt.Sprintf("chancery rollout promote %d", r.ID)
		}
	}
	for _, h := range f.Holds {
		if h.Rollout == r.ID {
			out.Next = "fix the source, and the hold ends by itself; or, if the change is intended: chancery hold release " + h.ID
		}
	}
	if stopped := in.Progress.Stopped; stopped != nil && stopped.Rollout == r.ID {
		out.Next = afterStop(stopped)
	}
	return out
}

// Upgrade is the replacement of a pool's edges by others with another release.
type Upgrade struct {
	Fleet   string        `json:"fleet"`
	Pool    string        `json:"pool" doc:"name in the certificate of the edges"`
	From    string        `json:"from"`
	To      string        `json:"to"`
	State   string        `json:"state" enum:"running,halted,aborted"`
	Ring    string        `json:"ring,omitempty" doc:"current ring, while the upgrade runs"`
	Ready   int           `json:"ready" doc:"number of ready edges with the new release"`
	Waiting int           `json:"waiting" doc:"number of edges with the new release that await their permit"`
	Gates   rollout.Gates `json:"gates,omitempty"`
}

// String describes the upgrade, and what an operator can do.
func (u Upgrade) String() string {
	out := fmt.Sprintf("the upgrade of the edges %s to %s is %s (%d ready, %d waiting)", u.Pool, u.To, u.State, u.Ready, u.Waiting)
	if failed := u.Gates.First(rollout.Failed); failed != nil && u.State != string(federation.Aborted) {
		out += fmt.Sprintf(": it failed the gate %s (%s)", failed.Name, failed.Detail)
	}
	if u.State != string(federation.Running) {
		return out + "; return to " + u.From + ", or try again: chancery rollout promote --upgrade " + u.Pool
	}
	if waiting := u.Gates.First(rollout.Waiting); waiting != nil {
		out += fmt.Sprintf(": ring %s waits for the gate %s (%s)", u.Ring, waiting.Name, waiting.Detail)
	}
	return out
}

// upgradesOf returns the upgrades that have not completed.
func upgradesOf(in hub.Inside) (out []Upgrade) {
	pools := in.Pools
	for _, name := range pools.Upgrading("") {
		p := pools.ByIdentity[name]
		u := Upgrade{string(in.Fleet.Name), name, p.Upgrade.From, p.Upgrade.To, string(p.Upgrade.State), p.Ring, p.Ready, p.Waiting, p.Gates}
		if p.Gates == nil {
			u.Gates = p.Upgrade.Gates
		}
		out = append(out, u)
	}
	return out
}

// ringsOf returns the ring of each edge that has one.
func ringsOf(in hub.Inside) map[string]string {
	out := map[string]string{}
	for _, p := range in.Progress.Rings {
		for _, edge := range p.Edges {
			out[edge] = p.Name
		}
	}
	return out
}

// emptyRings returns the rings without an edge, if the rest has some.
func emptyRings(in hub.Inside) (out []string) {
	parts := in.Progress.Rings
	for _, p := range parts {
		if len(p.Edges) == 0 && len(parts[len(parts)-1].Edges) > 0 {
			out = append(out, p.Name)
		}
	}
	return out
}
