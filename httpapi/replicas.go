package httpapi

import (
	"context"
	"fmt"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger/replica"
)

// HandoverCommand hands the ledger over to one replica of the hub.
type HandoverCommand struct {
	Replica string `json:"replica" maxLength:"63"`
}

func (s *server) registerReplicas(api huma.API) {
	huma.Register(api, commandOperation(rightOperate, "handover", "/v1/handover", "Hand the ledger over to one replica"), s.handover)
}

func (s *server) handover(ctx context.Context, p *body[HandoverCommand]) (*body[command.Answer], error) {
	name := p.Body.Replica
	var names []string
	for _, r := range s.replicas().Replicas {
		if r.Replica != name {
			names = append(names, r.Replica)
			continue
		}
		if !r.Own {
			return nil, misdirected(name, "send the command to replica "+name)
		}
		ctx, cancel := context.WithTimeout(ctx, decideLimit)
		defer cancel()
		if err := s.Handover(ctx); err != nil {
			return nil, huma.Error409Conflict(err.Error())
		}
		return &body[command.Answer]{command.Answer{Position: s.Ledger.Size(), Message: name + " has every acknowledged record and may run alone"}}, nil
	}
	return nil, huma.Error404NotFound(fmt.Sprintf("the hub has no replica %q; its replicas are %q", name, names))
}

// Handover hands the ledger over to a replica, so that the others can be removed.
func (c *Client) Handover(ctx context.Context, replica string) (out command.Answer, err error) {
	return out, c.Post(ctx, "/v1/handover", HandoverCommand{Replica: replica}, &out)
}

func (s *server) replicas() replica.Status {
	if s.Replicas == nil {
		return replica.Status{}
	}
	return s.Replicas()
}

// replicas says how the hub's replicas stand, where there are several.
func (out *Status) replicas(in hub.Inside, s replica.Status) {
	out.Decider, out.Acknowledged = in.Leader.Replica, uint64(s.Acknowledged)
	if len(s.Replicas) < 2 {
		return
	}
	for _, r := range s.Replicas {
		v := Replica{
			Name: r.Replica, Own: r.Own, Deciding: r.Replica == in.Leader.Replica, Heard: r.Heard || r.Own, Joining: r.Joining, Size: uint64(r.Size),
		}
		if r.Size > 0 {
			v.Root = r.Root.String()
		}
		switch {
		case !v.Heard:
			v.Note = "not heard"
		case r.Joining:
			v.Note = "is being filled from the others"
		case r.Lost:
			v.Note = "waits for a new stream"
		}
		for _, d := range s.Diverged {
			if d.A == r.Replica || d.B == r.Replica {
				v.Note = d.String()
			}
		}
		out.Replicas = append(out.Replicas, v)
	}
}

// replicaNotes says what an operator should know of the replicas.
func replicaNotes(in hub.Inside, s replica.Status) []string {
	var notes []string
	if s.Waiting != "" {
		notes = append(notes, "the ledger does not grow: "+s.Waiting)
	}
	for _, d := range s.Diverged {
		notes = append(notes, fmt.Sprintf("two replicas of the hub have different ledgers: %s", d))
	}
	if s.Primary != "" && len(s.Replicas) > 1 {
		notes = append(notes, fmt.Sprintf("the number of replicas is changing, and nothing is recorded without %s; to keep all of them after a handover, restart it", s.Primary))
	}
	var silent []string
	for _, r := range s.Replicas {
		if !r.Own && !r.Heard {
			silent = append(silent, r.Replica)
		}
	}
	if len(silent) > 0 {
		notes = append(notes, fmt.Sprintf("no message from replica %s of the hub; what is served is on the disks of at least %d of %d",
			strings.Join(silent, ", "), replica.Majority(len(s.Replicas)), len(s.Replicas)))
	}
	if d := in.Differs; d != nil {
		notes = append(notes, fmt.Sprintf("this replica compiles r%d to a different snapshot from the one recorded by build %s; run the same build everywhere", d.Revision, d.Build))
	}
	return notes
}
