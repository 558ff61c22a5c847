package chaos

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/kinds"
)

var operator = ledger.Actor{Name: "operator", Source: "operator"}

// maxHolds bounds the holds that the operator has in force.
const maxHolds = 5

// operate is the operator, and whoever grants the lease.
func (w *world) operate() {
	var leader *hub
	for _, p := range w.procs {
		if p.up && p.hub.leads && p.hub.until == 0 {
			leader = p.hub
		}
	}
	if leader == nil {
		if p := w.procs[w.rng.IntN(len(w.procs))]; p.up {
			p.lead()
		}
	} else if leader.decides() && leader.cuts == leader.p.disk.cuts && leader.underWay+leader.queue.Len() == 0 {
		for _, r := range w.commands(leader) {
			leader.send(r)
		}
		if w.opt.Bug == BugEager {
			leader.releaseTrials()
		}
	}
	w.disturb()
	w.after(w.pace(w.between(300*time.Millisecond, 2*time.Second)), "operator", w.operate)
}

// commands returns what the operator asks of a hub now. Many commands are refused.
func (w *world) commands(h *hub) (out []command.Request) {
	f := w.truth.state.Fleet(fleetName)
	var pending []ledger.ClusterName
	for _, d := range w.truth.objects.Deletions().Pending() {
		pending = append(pending, d.Object.Key.Cluster)
	}
	slices.Sort(pending)
	for _, cluster := range slices.Compact(pending) {
		if w.calm || w.rng.IntN(3) == 0 {
			out = append(out, command.Request{ApproveDeletions: &command.ApproveDeletionsRequest{Cluster: cluster}})
		}
	}
	if h.core.Lost(fleetName) != nil && (w.calm || w.rng.IntN(3) == 0) {
		out = append(out, command.Request{Resume: &command.ResumeRequest{}})
	}
	if step := w.steer(f, h.core.Fleet(fleetName).Progress().Gates); step != "" {
		out = append(out, command.Request{Rollout: &command.RolloutRequest{Step: step, ID: f.LastRollout().ID, Wave: f.Target.Wave.Number}})
	}
	holds := f.Holds
	if w.calm {
		holds = w.truth.releasable(f)
	}
	var r command.Request
	switch n := len(holds); {
	case n > 0 && (w.rng.IntN(10) == 0 || w.calm && w.rng.IntN(4) == 0):
		r.Release = &command.ReleaseRequest{ID: holds[w.rng.IntN(n)].ID}
	case n > 0 && w.rng.IntN(20) == 0:
		r.Extend = &command.ExtendRequest{ID: holds[w.rng.IntN(n)].ID, Until: w.until()}
	case w.calm || n >= maxHolds:
		return out
	case w.rng.IntN(8) == 0:
		r.Rollback = w.rollback()
	case w.rng.IntN(20) == 0:
		scope := federation.Scope{Namespace: "default"}
		if w.rng.IntN(2) == 0 {
			scope = federation.Scope{Cluster: w.clusters[w.rng.IntN(len(w.clusters))].cluster}
		}
		r.Freeze = &command.FreezeRequest{Scope: scope, Until: w.until()}
	case n == 0 && w.rng.IntN(40) == 0:
		r.Rollback = &command.RollbackRequest{Pin: true, Force: true, Consent: true}
	default:
		return out
	}
	return append(out, r)
}

// rollback draws a restore point, and up to three objects that have changed since. Without any, all are rolled back.
func (w *world) rollback() *command.RollbackRequest {
	point := w.rng.IntN(max(len(w.truth.events), 1))
	r := &command.RollbackRequest{Position: ledger.Position(point + 1), Force: true, Consent: true, Until: w.until()}
	later, most := w.truth.events[point:], 1+w.rng.IntN(3)
	for range min(len(later), 30) {
		if k := later[w.rng.IntN(len(later))].Object; k.Name != "" && kinds.All.Holdable(k) && len(r.Objects) < most {
			r.Objects = append(r.Objects, k)
		}
	}
	return r
}

// until draws the time at which a hold ends by itself. Zero means never.
func (w *world) until() time.Time {
	if w.rng.IntN(2) == 0 {
		return time.Time{}
	}
	return w.wall().Add(w.between(2*time.Second, time.Minute))
}

// send prepares a command. The core gets it a little later, and may have moved on by then.
func (h *hub) send(r command.Request) {
	r.Actor = operator
	c, err := h.planner.Prepare(context.Background(), r)
	if err != nil {
		h.refused(err)
		return
	}
	h.underWay++
	h.p.then(h.w.latency(), "command", func() { h.prepared = append(h.prepared, c) })
}

// take returns what the core is to record for the next prepared command, or nil if it is refused.
func (h *hub) take() *install.Ask {
	c := h.prepared[0]
	h.prepared = h.prepared[1:]
	h.underWay--
	ask, err := h.queue.Take(h.core, c, h.w.wall())
	if err != nil {
		h.refused(err)
		return nil
	}
	if hold, ok := ask.Decisions[0].Body.(federation.Hold); ok {
		h.w.stats.Commanded[string(hold.Kind)]++
	}
	return ask
}

// refused checks that a command failed for a reason that is meant for an operator.
func (h *hub) refused(err error) {
	if !errors.Is(err, command.ErrRefused) && !errors.Is(err, install.ErrNotDeciding) {
		h.w.violate(Broken, "%s: command: %v", h.instance, err)
	}
	h.w.note("%s refuses: %v", h.instance, err)
}

// releaseTrials is BugEager: holds end before the source has proved itself.
func (h *hub) releaseTrials() {
	f := h.w.truth.state.Fleet(fleetName)
	for _, hold := range f.Holds {
		for _, o := range hold.Objects {
			if h.core.Fleet(fleetName).HeldVersions.Trial(o.Object) == hold.ID {
				release := federation.Release{Fleet: fleetName, ID: hold.ID, Cause: federation.ByFix, Objects: []ledger.ObjectKey{o.Object}, Revision: f.Target.Revision}
				h.tell(install.Input{Ask: &install.Ask{Decisions: []federation.Decision{{Scope: string(fleetName), Name: federation.ReleaseDecision, Body: release, Actor: operator}}}})
			}
		}
	}
}
