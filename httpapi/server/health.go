package server

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/federation/health"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/access"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/message"
)

// addHealth asks edges about the endpoints of an explanation's destinations, and adds what they report.
func (s *server) addHealth(ctx context.Context, fleet string, e *explain.Explanation) error {
	var q health.Question
	for _, d := range e.Destinations[:min(len(e.Destinations), health.MaxUpstreams)] {
		if service, is := serviceOf(d); is && access.SightOf(ctx).Hides(service) {
			e.Notes = append(e.Notes, "the endpoints of a Service outside your namespaces are not shown")
			continue
		}
		q.Upstreams = append(q.Upstreams, d.Upstream)
	}
	if len(q.Upstreams) == 0 {
		return nil
	}
	var name ledger.FleetName
	if err := s.inspect(ctx, fleet, func(in hub.Inside) { name, q.Edges = in.Fleet.Name, edgesToAsk(in) }); err != nil || len(q.Edges) == 0 {
		return err
	}
	reports, err := s.Hub.Health(ctx, name, q)
	switch {
	case err != nil:
		e.Notes = append(e.Notes, message.Sprintf("the edges were not asked about endpoints: %v", err))
	case len(reports) < len(q.Edges):
		e.Notes = append(e.Notes, message.Sprintf("%d of %d edges did not report on endpoints in time", len(q.Edges)-len(reports), len(q.Edges)))
	}
	for i := range e.Destinations {
		if trouble := mergeHealth(&e.Destinations[i], reports); trouble != "" {
			e.Sentence += "; " + trouble
		}
	}
	return nil
}

// serviceOf returns the key of a destination's Service, or false for a DNS name, an IP address or a service in Consul.
func serviceOf(d explain.Destination) (k ledger.ObjectKey, is bool) {
	host, _, err := net.SplitHostPort(d.Service)
	if err != nil || d.Discovery == "DNS" || net.ParseIP(host) != nil {
		return k, false
	}
	cluster, _, _ := strings.Cut(d.Upstream, "/")
	name, namespace, _ := strings.Cut(host, ".")
	return ledger.ObjectKey{Cluster: ledger.ClusterName(cluster), Kind: "Service", Namespace: namespace, Name: name}, true
}

// edgesToAsk returns up to health.MaxEdges online edges that have their own Envoy, spread evenly over the clusters.
func edgesToAsk(in hub.Inside) []string {
	var names []string
	turn, turns := map[string]int{}, map[ledger.ClusterName]int{}
	for _, name := range slices.Sorted(maps.Keys(in.Edges)) {
		if e := in.Edges[name]; e.Online(in.Now) && !e.Remote && !e.Stopping && len(e.Envoys) > 0 {
			cluster := projector.ClusterOfEdge(name)
			names, turn[name] = append(names, name), turns[cluster]
			turns[cluster]++
		}
	}
	slices.SortStableFunc(names, func(a, b string) int { return turn[a] - turn[b] })
	return names[:min(len(names), health.MaxEdges)]
}

// mergeHealth merges the edges' reports into the endpoints of d. It returns a warning if an edge has none usable, or "".
func mergeHealth(d *explain.Destination, reports []health.Report) (trouble string) {
	merged := map[[2]string]explain.Endpoint{} // by address and state
	for _, r := range reports {
		u, has := r.Upstreams[d.Upstream]
		if !has {
			continue
		}
		d.Asked++
		listed := u.Endpoints[:min(len(u.Endpoints), health.MaxEndpoints)]
		d.More = max(d.More, u.Count-len(listed))
		for _, e := range listed {
			if !slices.Contains(health.States, e.State) {
				e.State = health.Unhealthy
			}
			k := [2]string{e.Address, string(e.State)}
			was := merged[k]
			merged[k] = explain.Endpoint{
				Address: e.Address, Cluster: e.Cluster, Zone: e.Zone, Health: string(e.State), Edges: was.Edges + 1,
				Requests: was.Requests + e.Requests, Errors: was.Errors + e.Errors, ConnectFailures: was.ConnectFailures + e.ConnectFailures,
			}
		}
	}
	rank := func(e explain.Endpoint) int { return slices.Index(health.States, health.State(e.Health)) }
	d.Health = slices.SortedFunc(maps.Values(merged), func(a, b explain.Endpoint) int {
		return cmp.Or(rank(a)-rank(b), strings.Compare(a.Address, b.Address))
	})
	if d.Asked > 0 && !d.EndpointsKnown {
		for _, e := range d.Health {
			d.Endpoints = append(d.Endpoints, e.Address)
		}
		slices.Sort(d.Endpoints)
		d.Endpoints, d.EndpointsKnown = slices.Compact(d.Endpoints), true
	}

	empty, unusable := withoutEndpoints(d.Upstream, reports)
	where := ""
	if empty+unusable < d.Asked {
		where = fmt.Sprintf(" at %d of %d edges", empty+unusable, d.Asked)
	}
	switch service := d.Backend(); {
	case unusable > 0:
		return fmt.Sprintf("but no endpoint of %s is healthy%s, so expect 503", service, where)
	case empty > 0:
		return fmt.Sprintf("but %s has no ready endpoint%s, so Envoy answers 503", service, where)
	}
	return ""
}

// withoutEndpoints counts the edges at which an upstream has no endpoints, and those at which it has none that can be used.
func withoutEndpoints(upstream string, reports []health.Report) (empty, unusable int) {
	for _, r := range reports {
		switch u, has := r.Upstreams[upstream]; {
		case !has:
		case u.Count == 0:
			empty++
		case u.Usable == 0:
			unusable++
		}
	}
	return empty, unusable
}

// endpointTroubles reports whether edges have no endpoint for a destination, or none that can be used.
func endpointTroubles(d explain.Destination, reports []health.Report) (troubles []httpapi.Trouble) {
	empty, unusable := withoutEndpoints(d.Upstream, reports)
	if empty > 0 {
		troubles = append(troubles, httpapi.Trouble{What: httpapi.NoEndpoints, Of: d.Backend(), Edges: empty})
	}
	if unusable > 0 {
		troubles = append(troubles, httpapi.Trouble{What: httpapi.Unhealthy, Of: d.Backend(), Edges: unusable})
	}
	return troubles
}
