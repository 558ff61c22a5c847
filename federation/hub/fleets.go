package hub

import (
	"context"

	"github.com/chancery-dev/chancery/ledger"
)

// fleetTasks is the work that runs beside the core for a fleet.
type fleetTasks struct {
	stopValidation context.CancelFunc
	reporting      *reporting      // nil if the reporter was told nothing in this term
	declared       ledger.Position // that its declarer was woken for last
	wake           chan struct{}   // wakes its declarer
}

// tasks returns the tasks of a fleet. For a new one, it begins to follow Hold resources.
func (h *Hub) tasks(ctx context.Context, name ledger.FleetName) *fleetTasks {
	f := h.fleets[name]
	if f == nil {
		f = &fleetTasks{stopValidation: func() {}, wake: make(chan struct{}, 1)}
		h.fleets[name] = f
		h.background.Go(func() { h.keepDeclared(ctx, name, f.wake) })
	}
	return f
}
