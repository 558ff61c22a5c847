package httpapi

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/effect"
)

// Traffic is a page of the answers that a fleet's clients got in about the last minute, in the order of the routes' names.
type Traffic struct {
	Fleet string         `json:"fleet"`
	Items []RouteTraffic `json:"items"`
	// Edges is the number of edges whose counts are included.
	Edges int `json:"edges"`
	// Incomplete means that an edge had too many routes with requests, and left out the quiet ones of large namespaces.
	Incomplete bool `json:"incomplete,omitempty"`
	// Next is the value of the parameter "from" for the next page, or "" if this is the last.
	Next string `json:"next,omitempty"`
}

// RouteTraffic counts the answers of one route.
type RouteTraffic struct {
	// Route is the route's name, as explain shows it. It is "" for the requests that had no route.
	Route     string `json:"route"`
	Cluster   string `json:"cluster,omitempty"`
	Namespace string `json:"namespace,omitempty"`
	Requests  uint64 `json:"requests"`
	// ClientErrors counts 4xx, and ServerErrors 5xx and requests that ended without an answer.
	ClientErrors uint64 `json:"clientErrors"`
	ServerErrors uint64 `json:"serverErrors"`
}

type trafficParams struct {
	Fleet     string `query:"fleet" maxLength:"63" doc:"name of the fleet; required if there are several"`
	Cluster   string `query:"cluster" maxLength:"63" doc:"only routes of objects in this cluster"`
	Namespace string `query:"namespace" maxLength:"253" doc:"only routes of objects in this namespace"`
	From      string `query:"from" maxLength:"2000" doc:"the first route of the page; see next in the answer"`
	Limit     int    `query:"limit" minimum:"1" maximum:"1000" default:"200"`
}

func (s *server) registerTraffic(api huma.API) {
	huma.Register(api, operation(rightView, "traffic", http.MethodGet, "/v1/traffic", "Answers of the last minute by route"), s.traffic)
}

func (s *server) traffic(ctx context.Context, p *trafficParams) (*body[Traffic], error) {
	name, err := s.fleetOf(ctx, p.Fleet, p.Cluster)
	if err != nil {
		return nil, err
	}
	var fleet ledger.FleetName
	if err := s.inspect(ctx, name, func(in hub.Inside) { fleet = in.Fleet.Name }); err != nil {
		return nil, err
	}
	total, edges := s.Hub.Answers(fleet)
	out := Traffic{Fleet: string(fleet), Items: []RouteTraffic{}, Edges: edges, Incomplete: total.Omitted > 0}
	for _, route := range slices.Sorted(maps.Keys(total.Routes)) {
		cluster, namespace, _ := effect.SplitCounter(route)
		selected := (p.Cluster == "" || p.Cluster == cluster) && (p.Namespace == "" || p.Namespace == namespace)
		if !selected || route < p.From {
			continue
		}
		if len(out.Items) == p.Limit {
			out.Next = route
			break
		}
		a := total.Routes[route]
		out.Items = append(out.Items, RouteTraffic{
			Route: route, Cluster: cluster, Namespace: namespace, Requests: a.Requests, ClientErrors: a.ClientErrors, ServerErrors: a.ServerErrors,
		})
	}
	return &body[Traffic]{out}, nil
}
