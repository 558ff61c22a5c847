package hub

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
)

// RejoinRequest asks with which target an edge that was alone can follow the hub again. The answer
// has the target's position. It is refused while that would revert what the edge serves.
type RejoinRequest struct {
	Alone ledger.Position // of the edge's federation.Alone
}

// Bounds on what is recorded for all edges with one identity.
const (
	aloneEvery = 10 * time.Second
	aloneBurst = 1000
)

func (h *Hub) prepareAlone(a federation.Alone) (waiter, error) {
	limit, _ := h.aloneLimits.LoadOrStore(federation.IdentityOf(a.Edge), rate.NewLimiter(rate.Every(aloneEvery), aloneBurst))
	if !limit.(*rate.Limiter).Allow() {
		return waiter{}, fmt.Errorf("edge %s and those with its identity report too often; try again: %w", a.Edge, ErrRefused)
	}
	return waiter{decision: federation.Decision{Scope: string(a.Fleet), Name: federation.AloneDecision, Body: a}}, nil
}

func (h *Hub) rejoin(ctx context.Context, r Request) (out Answer, err error) {
	var refused error
	err = h.inspectFleet(ctx, r.Fleet, func(i Inside) {
		switch {
		case h.core.Following():
			refused = h.notDeciding()
		case !i.Core.Targets(r.Rejoin.Alone):
			refused = fmt.Errorf("the hub has not rolled out the cluster's changes yet: %w", ErrRefused)
		default:
			out = Answer{Position: i.Fleet.TargetPosition, Revision: i.Fleet.Target.Revision}
		}
	})
	return out, cmp.Or(err, refused)
}
