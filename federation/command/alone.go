package command

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/install"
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

func (a attempt) alone(r federation.Alone) (outcome, error) {
	identity := federation.IdentityOf(r.Edge)
	if a.aloneLimits[identity] == nil {
		a.aloneLimits[identity] = rate.NewLimiter(rate.Every(aloneEvery), aloneBurst)
	}
	if !a.aloneLimits[identity].AllowN(a.now, 1) {
		return outcome{}, fmt.Errorf("edge %s and those with its identity report too often; try again: %w", r.Edge, ErrRefused)
	}
	return outcome{decision: federation.Decision{Scope: string(r.Fleet), Name: federation.AloneDecision, Body: r}}, nil
}

// rejoin answers a RejoinRequest.
func (p *Planner) rejoin(ctx context.Context, r Request) (out Answer, err error) {
	err = p.inspect(ctx, r.Fleet, func(v install.View) error {
		switch {
		case v.Following:
			return install.ErrNotDeciding
		case !v.Core.Targets(r.Rejoin.Alone):
			return fmt.Errorf("the hub has not rolled out the cluster's changes yet: %w", ErrRefused)
		}
		out = Answer{Position: v.Fleet.TargetPosition, Revision: v.Fleet.Target.Revision}
		return nil
	})
	return out, err
}
