package httpapi

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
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
	ID       uint64          `json:"id"`
	Fleet    string          `json:"fleet"`
	Tenant   string          `json:"tenant" doc:"CLUSTER:TENANT, with * for a shared namespace; or settings, or the id of a hold"`
	Kind     string          `json:"kind" enum:"change,weights,overruled,untried-rollback,rollback,emergency"`
	State    string          `json:"state" enum:"running,paused,completed,halted,aborted,replaced"`
	Revision uint64          `json:"revision" doc:"newest revision of the ring that it is in"`
	Stable   uint64          `json:"stable" doc:"revision of the last ring at that time"`
	Changed  int             `json:"changed" doc:"number of objects"`
	Changes  []string        `json:"changes,omitempty" doc:"the first changed objects"`
	Objects  []RolloutObject `json:"objects,omitempty" doc:"what happens to those objects; absent in the status, and as far as it is not known"`
	Ended    time.Time       `json:"ended,omitzero"`
	// Waves has those that have begun, at least one. The gates of the one under way are current.
	Waves   []federation.RolloutWave `json:"waves"`
	Ahead   []string                 `json:"ahead,omitempty" doc:"rings that are still to come"`
	Message string                   `json:"message,omitempty" doc:"what it waits for, or why it ended"`
	Next    *Action                  `json:"next,omitempty" doc:"what an operator can do"`
}

// RolloutObject says what a rollout does to an object.
type RolloutObject struct {
	Object string `json:"object"`
	What   string `json:"what" enum:"created,changed,deleted"`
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
	Fleet  string `json:"fleet,omitempty" maxLength:"63"`
	Step   string `json:"step" enum:"promote,promote-full,pause,resume,abort"`
	ID     uint64 `json:"id,omitempty" doc:"required if several rollouts are under way"`
	Ring   string `json:"ring,omitempty" maxLength:"63" doc:"refuse if the rollout is in another ring by now"`
	Reason string `json:"reason" minLength:"1" maxLength:"1000"`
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
			fleets := map[string]*federation.FleetState{}
			out, err := pageOfAll(ctx, s, &fleetListParams{p.FleetParam, p.PageParam}, func(in hub.Inside) (found []Rollout) {
				fleets[string(in.Fleet.Name)] = in.Fleet
				for _, r := range slices.Backward(in.Fleet.Rollouts) {
					if all || slices.ContainsFunc(changesOf(r), selected) {
						found = append(found, rolloutOf(in, r))
					}
				}
				return found
			})
			if err != nil {
				return nil, err
			}
			for i, r := range out.Body.Items {
				out.Body.Items[i].Objects, err = s.rolloutObjects(fleets[r.Fleet], r.ID)
				if err != nil {
					return nil, s.ledgerProblem(ctx, err)
				}
			}
			return out, nil
		})
	huma.Register(api, commandOperation(rightOperate, "steer-rollout", "/v1/rollouts/steer", "Promote, pause, resume or abort a rollout"),
		func(ctx context.Context, p *struct{ Body RolloutCommand }) (*body[command.Answer], error) {
			c := p.Body
			steer := command.RolloutRequest{Step: federation.Step(c.Step), ID: c.ID, Ring: c.Ring}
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

// rolloutObjects compares the first objects of a rollout with those that the last ring had. It returns none before the rollout has a
// revision, and when that is long ago.
func (s *server) rolloutObjects(f *federation.FleetState, id uint64) (out []RolloutObject, err error) {
	r := f.Rollout(id)
	stable, own := f.Revision(r.Stable), f.Revision(r.Revision)
	if stable == nil || own == nil {
		return nil, nil
	}
	keys := changesOf(*r)
	for _, k := range keys[:min(len(keys), maxNamed)] {
		if k == federation.SettingsKey {
			continue
		}
		before, err := s.versionAt(k, f.Revisions.PositionOf(stable, k))
		if err != nil {
			return nil, err
		}
		after, err := s.versionAt(k, f.Revisions.PositionOf(own, k))
		if err != nil {
			return nil, err
		}
		what := federation.WhatChanged
		switch version, underWay := r.Changes[k]; {
		case underWay && version.Position == 0, !underWay && after == nil:
			what = federation.WhatDeleted
		case before == nil:
			what = federation.WhatCreated
		}
		out = append(out, RolloutObject{Object: k.String(), What: string(what)})
	}
	return out, nil
}

// maxNamed bounds the objects that are listed for a rollout.
const maxNamed = 16

// afterStop returns the action that overrules the stop of settings, or nil if there is none.
func afterStop(f *federation.FleetState, s *federation.Stopped) *Action {
	if s.Rollout == 0 {
		return nil
	}
	return rolloutAction(DoPromoteFull, f, s.Rollout)
}

func rolloutAction(do Verb, f *federation.FleetState, id uint64) *Action {
	return &Action{Do: do, ID: strconv.FormatUint(id, 10), Fleet: string(f.Name)}
}

// gatesOf returns gates without the command that an approval names: a rollout has it as an action.
func gatesOf(gates rollout.Gates) rollout.Gates {
	gates = slices.Clone(gates)
	for i, g := range gates {
		if g.Name == rollout.Approval && strings.HasPrefix(g.Detail, "by chancery ") {
			gates[i].Detail = "by an operator"
		}
	}
	return gates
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
	for i, w := range out.Waves {
		out.Waves[i].Gates = gatesOf(w.Gates)
	}
	switch failed, waiting := wave.Gates.First(rollout.Failed), wave.Gates.First(rollout.Waiting); {
	case r.State == federation.Paused:
		out.Message, out.Next = fmt.Sprintf("paused by %s: %s", r.By.Name, r.Reason), rolloutAction(DoResumeRollout, f, r.ID)
	case r.State == federation.Aborted:
		out.Message = fmt.Sprintf("aborted by %s: %s", r.By.Name, r.Reason)
	case failed != nil:
		out.Message = fmt.Sprintf("failed the gate %s (%s)", failed.Name, failed.Detail)
	case waiting != nil:
		out.Message = fmt.Sprintf("waits for the gate %s (%s)", waiting.Name, waiting.Detail)
		if out.NeedsApproval() {
			out.Next = rolloutAction(DoPromote, f, r.ID)
		}
	}
	for _, h := range f.Holds {
		if h.Rollout == r.ID {
			out.Next = releaseOf(h)
		}
	}
	if stopped := in.Progress.Stopped; stopped != nil && stopped.Rollout == r.ID {
		out.Next = afterStop(f, stopped)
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
