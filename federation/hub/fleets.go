package hub

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
)

// served is what the hub's goroutine keeps of a fleet.
type served struct {
	stopValidation context.CancelFunc
	reporting      *reporting      // nil if the reporter was told nothing in this term
	declared       ledger.Position // that its declarer was woken for last
	wake           chan struct{}   // wakes its declarer
}

// served returns what is kept of a fleet. For a new one, it begins to follow Hold resources.
func (h *Hub) served(ctx context.Context, name ledger.FleetName) *served {
	f := h.fleets[name]
	if f == nil {
		f = &served{stopValidation: func() {}, wake: make(chan struct{}, 1)}
		h.fleets[name] = f
		h.background.Go(func() { h.keepDeclared(ctx, name, f.wake) })
	}
	return f
}

// Of returns the state with that of another fleet. ok is false if there is no such fleet.
func (i Inside) Of(name ledger.FleetName) (_ Inside, ok bool) {
	for i := range i.Each() {
		if i.Fleet.Name == name {
			return i, true
		}
	}
	return i, false
}

// Fleets returns the names of all fleets, in order.
func (i Inside) Fleets() []ledger.FleetName {
	var names []ledger.FleetName
	for i := range i.Each() {
		names = append(names, i.Fleet.Name)
	}
	return names
}

// Each yields the state with that of each fleet, in order of their names.
func (i Inside) Each() iter.Seq[Inside] {
	return func(yield func(Inside) bool) {
		if len(i.Views) == 0 {
			yield(i)
			return
		}
		for _, v := range i.Views {
			if i.View = v; !yield(i) {
				return
			}
		}
	}
}

// inspectFleet is like Inspect, with the state of a fleet.
func (h *Hub) inspectFleet(ctx context.Context, name ledger.FleetName, look func(Inside)) error {
	var unknown error
	err := h.Inspect(ctx, func(i Inside) {
		if of, ok := i.Of(name); ok {
			look(of)
		} else {
			unknown = i.noFleet(name)
		}
	})
	if err != nil {
		return err
	}
	return unknown
}

func (i Inside) noFleet(name ledger.FleetName) error {
	return fmt.Errorf("there is no fleet %q; there are %s: %w", name, federation.SomeFleets(i.Fleets()), ErrRefused)
}

// resolve finds out which fleet a command is for.
func (h *Hub) resolve(ctx context.Context, r *Request) error {
	var failed error
	if err := h.Inspect(ctx, func(i Inside) { r.Fleet, failed = i.FleetFor(*r) }); err != nil {
		return err
	}
	return failed
}

// FleetFor returns the fleet that a command is for: the one that it names, the one that has what it names,
// or the only one.
func (i Inside) FleetFor(r Request) (ledger.FleetName, error) {
	if r.Fleet != "" {
		if _, ok := i.Of(r.Fleet); !ok {
			return "", i.noFleet(r.Fleet)
		}
		return r.Fleet, nil
	}
	if len(i.Views) < 2 || r.Token != nil || r.Join != nil || r.Cluster != nil { // these are about the install
		return i.Fleet.Name, nil
	}
	found := map[ledger.FleetName]struct{}{}
	for _, c := range r.clusters() {
		found[i.State.FleetOf(c)] = struct{}{}
	}
	for i := range i.Each() {
		if i.has(r) {
			found[i.Fleet.Name] = struct{}{}
		}
	}
	names := slices.Sorted(maps.Keys(found))
	switch len(names) {
	case 0:
		return "", fmt.Errorf("there are several fleets; name one with --fleet: %s: %w", federation.SomeFleets(i.Fleets()), ErrRefused)
	case 1:
		return names[0], nil
	}
	return "", fmt.Errorf("this affects several fleets; name one with --fleet: %s: %w", federation.SomeFleets(names), ErrRefused)
}

// clusters returns the clusters that a command names.
func (r Request) clusters() []ledger.ClusterName {
	var out []ledger.ClusterName
	var objects []ledger.ObjectKey
	switch {
	case r.Rollback != nil:
		out, objects = append(out, r.Rollback.Only.Cluster), r.Rollback.Objects
	case r.Freeze != nil:
		out = append(out, r.Freeze.Scope.Cluster)
	case r.ApproveDeletions != nil:
		out, objects = append(out, r.ApproveDeletions.Cluster), r.ApproveDeletions.Objects
	}
	for _, k := range objects {
		out = append(out, k.Cluster)
	}
	return slices.DeleteFunc(out, func(c ledger.ClusterName) bool { return c == "" })
}

// has reports whether the fleet has what a command names: a hold, a proposal, or pending deletions.
func (i Inside) has(r Request) bool {
	switch {
	case r.Release != nil:
		return i.Fleet.Hold(r.Release.ID) != nil
	case r.Extend != nil:
		return i.Fleet.Hold(r.Extend.ID) != nil
	case r.Approve != nil:
		return i.Fleet.Proposal(r.Approve.ID) != nil
	case r.Reject != nil:
		return i.Fleet.Proposal(r.Reject.ID) != nil
	case r.ApproveDeletions != nil && r.ApproveDeletions.Cluster == "" && len(r.ApproveDeletions.Objects) == 0:
		return len(i.Deletions()) > 0
	case r.Rollout != nil && r.Rollout.Upgrade:
		return len(i.Pools.Upgrading(r.Rollout.Pool)) > 0
	case r.Rollout != nil:
		return i.Fleet.Rollout() != nil || i.Fleet.Blocking() != nil
	case r.Resume != nil:
		return i.Lost != nil
	}
	return false
}
