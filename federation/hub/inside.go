package hub

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/ledger"
)

// Inside is the hub's internal state, with that of one fleet. One from View is immutable. Any other
// is valid only during a call of Inspect, except for the Compiler.
type Inside struct {
	install.View
	// Views has the state of all fleets, sorted by name.
	Views    []install.View
	Declined []Declined // refused Hold resources
	Leader   string     // the replica that should decide, if known
	Now      time.Time
	Stored   bool // no hub runs: the state is read from the ledger, of a past moment or of a stopped install
	// Listening means that the ledger was restored, and edges may still report records that it lacks.
	Listening bool

	heartbeats *heartbeats
	findings   *edgeFindings
}

func (h *Hub) inside(views []install.View) Inside {
	edges := h.forEdges.Load()
	listening := h.cfg.Listen > 0 && (edges == nil || edges.listening)
	return Inside{
		View: views[0], Views: views, Declined: h.declined.list(), Leader: h.leader(), Now: h.cfg.Now(), Listening: listening,
		heartbeats: h.heartbeats.Load(), findings: h.findings,
	}
}

// View returns the current state, with that of the first fleet; Inside.Of has the others. The hub goes on while
// the caller reads it. Other callers share it, so it must not be changed.
func (h *Hub) View(ctx context.Context) (view Inside, err error) {
	err = h.inspectCore(ctx, func(core *install.Core) { view = h.inside(core.Copies()) })
	return view, err
}

// Inspect calls look on the hub's goroutine, with the state itself, which includes the cores of the fleets. Nothing
// is decided meanwhile, so look must be quick. It must change nothing and keep only copies.
func (h *Hub) Inspect(ctx context.Context, look func(Inside)) error {
	return h.inspectCore(ctx, func(core *install.Core) { look(h.inside(core.Views())) })
}

func (h *Hub) inspectCore(ctx context.Context, look func(*install.Core)) error {
	done := make(chan struct{})
	select {
	case h.inspect <- func() { look(h.core); close(done) }:
	case <-ctx.Done():
		return fmt.Errorf("the hub does not answer: %w", ctx.Err())
	}
	<-done
	return nil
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

// Fleets returns the names of all fleets, sorted.
func (i Inside) Fleets() []ledger.FleetName {
	var names []ledger.FleetName
	for i := range i.Each() {
		names = append(names, i.Fleet.Name)
	}
	return names
}

// Each yields the state with that of each fleet, sorted by name.
func (i Inside) Each() iter.Seq[Inside] {
	return func(yield func(Inside) bool) {
		for _, v := range i.Views {
			i.View = v
			if !yield(i) {
				return
			}
		}
	}
}
