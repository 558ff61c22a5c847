package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/alone"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// alonePath begins the paths of what edges use in order to work alone.
const alonePath = "/v1/alone/"

// maxEdgeName bounds the name of an edge with its instance.
const maxEdgeName = 200

// AloneCommand records what an edge served alone.
type AloneCommand struct {
	Decision json.RawMessage `json:"decision" doc:"the body of the edge's 'alone' decision"`
}

// RejoinCommand asks for the target that has everything that an edge served alone.
type RejoinCommand struct {
	Recorded uint64 `json:"recorded" doc:"position of the edge's decision to compile alone"`
}

type excerptParams struct {
	After uint64 `query:"after" doc:"position at which the edge's excerpt ends"`
	Root  string `query:"root" maxLength:"71" doc:"root of the ledger at that position"`
}

func (s *server) registerAlone(api huma.API) {
	huma.Register(api, octets(operation(rightServe, "excerpt", http.MethodGet, alonePath+"excerpt", "The part of the ledger that concerns the edge's fleet"), "application/json", "docs/format/edge.md"), s.excerpt)
	huma.Register(api, commandOperation(rightServe, "record-alone", alonePath+"record", "Record what the edge served alone"), s.recordAlone)
	huma.Register(api, commandOperation(rightServe, "rejoin", alonePath+"rejoin", "The position of the target from which the edge can follow the hub again"),
		func(ctx context.Context, p *body[RejoinCommand]) (*body[command.Answer], error) {
			_, fleet, err := s.homeOfEdge(ctx)
			if err != nil {
				return nil, err
			}
			return s.do(ctx, string(fleet), command.Request{Rejoin: &command.RejoinRequest{Alone: ledger.Position(p.Body.Recorded)}})
		})
}

// homeOfEdge returns the cluster and the fleet of the edge that asks.
func (s *server) homeOfEdge(ctx context.Context) (cluster ledger.ClusterName, fleet ledger.FleetName, err error) {
	identity, member := peer(ctx).Name, false
	cluster = projector.ClusterOfEdge(identity)
	err = s.inspectLive(ctx, func(in hub.Inside) {
		fleet, member = in.State.FleetOfEdge(identity)
		member = member && !in.State.Clusters[cluster].Left
	})
	if err == nil && !member {
		err = huma.Error403Forbidden(fmt.Sprintf("the certificate of edge %s names no member; issue one with: chancery pki issue --role edge --name CLUSTER", identity))
	}
	return cluster, fleet, err
}

func (s *server) excerpt(ctx context.Context, p *excerptParams) (*bytesBody, error) {
	root, err := ledger.ParseDigest(p.Root)
	if err != nil {
		return nil, huma.Error422UnprocessableEntity(err.Error())
	}
	cluster, fleet, err := s.homeOfEdge(ctx)
	if err != nil {
		return nil, err
	}
	// A base is large, so the edges of a cluster take turns.
	place, _ := s.extracting.LoadOrStore(cluster, make(chan struct{}, 1))
	select {
	case place.(chan struct{}) <- struct{}{}:
		defer func() { <-place.(chan struct{}) }()
	case <-time.After(time.Second):
		return nil, huma.Error503ServiceUnavailable("the hub is busy with other edges of the cluster; try again")
	}
	var extract func() (*alone.Excerpt, error)
	var wrong error
	if err := s.inspectLive(ctx, func(in hub.Inside) {
		if in, wrong = choose(in, string(fleet)); wrong == nil {
			extract = alone.Extract(s.Ledger, in.Core, in.State, ledger.Position(p.After), root)
		}
	}); err != nil || wrong != nil {
		return nil, cmp.Or(err, wrong)
	}
	x, err := extract()
	if err != nil {
		return nil, s.ledgerProblem(ctx, err)
	}
	b, err := json.Marshal(x)
	return &bytesBody{ContentType: "application/json", CacheControl: "no-store", Body: b}, err
}

func (s *server) recordAlone(ctx context.Context, p *body[AloneCommand]) (*body[command.Answer], error) {
	cluster, fleet, err := s.homeOfEdge(ctx)
	if err != nil {
		return nil, err
	}
	var a federation.Alone
	if err := json.Unmarshal(p.Body.Decision, &a); err != nil {
		return nil, huma.Error422UnprocessableEntity(err.Error())
	}
	if max(len(a.Served), len(a.Changed), len(a.Kept)) > federation.MaxAloneListed || len(a.Edge) > maxEdgeName {
		return nil, huma.Error422UnprocessableEntity(fmt.Sprintf("a list may have %d items, and the edge's name %d bytes", federation.MaxAloneListed, maxEdgeName))
	}
	kept := slices.Collect(maps.Keys(a.Kept))
	if federation.IdentityOf(a.Edge) != peer(ctx).Name || slices.ContainsFunc(slices.Concat(kept, a.Changed), func(k ledger.ObjectKey) bool { return k.Cluster != cluster }) {
		return nil, huma.Error403Forbidden(fmt.Sprintf("edge %s may report only for itself and for objects of cluster %s", peer(ctx).Name, cluster))
	}
	for _, k := range kept {
		o, err := s.versionOf(k, a.Kept[k].Digest)
		if err != nil {
			return nil, s.ledgerProblem(ctx, err)
		}
		if a.Kept[k] = federation.VersionOf(o); o == nil || o.Digest.IsZero() {
			delete(a.Kept, k) // the collector did not report this version
		}
	}
	a.Fleet = fleet
	return s.do(ctx, string(fleet), command.Request{Alone: &a})
}

// cutOff returns when an edge of a cluster was heard last, if all of them are offline, or zero.
func cutOff(in hub.Inside, cluster ledger.ClusterName) (since time.Time) {
	for name, e := range in.Edges {
		switch {
		case projector.ClusterOfEdge(name) != cluster:
		case e.Online(in.Now):
			return time.Time{}
		case e.At.After(since):
			since = e.At
		}
	}
	return since
}

// Excerpt returns the part of the ledger that concerns the edge's fleet; see alone.Extract.
func (c *Content) Excerpt(ctx context.Context, after ledger.Position, root ledger.Digest) (*alone.Excerpt, error) {
	b, err := c.fetch(ctx, fmt.Sprintf("%sexcerpt?after=%d&root=%s", alonePath, after, root))
	if err != nil {
		return nil, err
	}
	x := &alone.Excerpt{}
	return x, json.Unmarshal(b, x)
}

// RecordAlone records what the edge served alone, and returns the position of the decision.
func (c *Content) RecordAlone(ctx context.Context, a federation.Alone) (ledger.Position, error) {
	b, err := json.Marshal(a)
	if err != nil {
		return 0, err
	}
	return c.command(ctx, alonePath+"record", AloneCommand{b})
}

// Rejoin returns the position of a target that has everything up to the decision of RecordAlone.
// The error is ErrRefused while there is none.
func (c *Content) Rejoin(ctx context.Context, recorded ledger.Position) (ledger.Position, error) {
	return c.command(ctx, alonePath+"rejoin", RejoinCommand{uint64(recorded)})
}

// command sends a command to the replica that answered last.
func (c *Content) command(ctx context.Context, path string, in any) (ledger.Position, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchLimit)
	defer cancel()
	var out command.Answer
	err := (&Client{base: c.bases[c.first.Load()], http: c.client}).Post(ctx, path, in, &out)
	return out.Position, err
}
