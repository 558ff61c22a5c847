package hub

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/breakglass"
)

// openOrders returns the break-glass orders in a status that have a valid signature and are not recorded yet.
// The error describes the invalid ones. It also stores the snapshots that the orders pin.
func (h *Hub) openOrders(ctx context.Context, s federation.EdgeStatus, verify breakglass.Verifier) (opened []breakglass.Order, problems error) {
	for _, o := range s.Orders[:min(len(s.Orders), breakglass.MaxOrders)] {
		o, err := o.Open(h.cfg.Key.Public().(ed25519.PublicKey), verify, h.cfg.Now())
		if err == nil && o.Fleet() != s.Fleet {
			err = fmt.Errorf("the order is for fleet %s", o.Fleet())
		}
		var pinned *federation.RevisionState
		if err == nil {
			err = h.Inspect(ctx, func(in Inside) {
				i, ok := in.Of(s.Fleet)
				if !ok || breakglass.IsRecorded(i.Fleet.Orders.Recorded, o.Serial) {
					return
				}
				opened = append(opened, o)
				if r := i.Fleet.Revision(o.Target.Target.Revision); r != nil && o.Action != breakglass.Lift {
					pinned = new(*r)
				}
			})
		}
		if pinned != nil {
			err = h.planner.Restore(pinned) // otherwise only the edges would have the snapshot
		}
		problems = errors.Join(problems, err)
	}
	return opened, problems
}
