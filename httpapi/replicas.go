package httpapi

import (
	"context"
	"fmt"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger/consensus"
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
		if r.Name != name {
			names = append(names, r.Name)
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

func (s *server) replicas() consensus.Status {
	if s.Replicas == nil {
		return consensus.Status{}
	}
	return s.Replicas()
}

// replicas says who leads and who lags, if there are several replicas.
func (out *Status) replicas(in hub.Inside, s consensus.Status) {
	out.Decider = in.Leader
	if len(s.Replicas) < 2 {
		return
	}
	var longest uint64
	for _, r := range s.Replicas {
		if r.Problem == "" {
			longest = max(longest, uint64(r.Size))
		}
	}
	for _, r := range s.Replicas {
		v := Replica{Name: r.Name, Own: r.Own, Deciding: r.Name == in.Leader, Heard: r.Heard, Joining: !r.Voter, Size: uint64(r.Size)}
		v.Behind = longest - min(v.Size, longest)
		if r.Size > 0 {
			v.Root = r.Root.String()
		}
		switch {
		case !r.Heard:
			v.Note = "not heard"
		case r.Problem != "":
			v.Note = r.Problem
		case !r.Voter:
			v.Note = "has no vote"
		}
		out.Replicas = append(out.Replicas, v)
	}
}

// replicaNotes says what an operator should know of the replicas.
func replicaNotes(in hub.Inside, s consensus.Status) []string {
	var notes, silent []string
	if s.Waiting != "" {
		notes = append(notes, "the ledger does not grow: "+s.Waiting)
	}
	for _, r := range s.Replicas {
		if r.Problem != "" {
			notes = append(notes, "replica "+r.Name+" of the hub "+r.Problem)
		}
		if !r.Heard {
			silent = append(silent, r.Name)
		}
	}
	switch {
	case s.HandedOver && len(s.Replicas) > 1:
		notes = append(notes, fmt.Sprintf("the ledger was handed over to %s, and only that replica records; to keep the others, restart it", s.Leader))
	case len(silent) > 0 && s.Voters > 0:
		notes = append(notes, fmt.Sprintf("no message from replica %s of the hub; what is served is on the disks of at least %d of %d",
			strings.Join(silent, ", "), s.Voters/2+1, s.Voters))
	}
	if d := in.Differs; d != nil {
		notes = append(notes, fmt.Sprintf("this replica compiles r%d to a different snapshot from the one recorded by build %s; run the same build everywhere", d.Revision, d.Build))
	}
	return notes
}
