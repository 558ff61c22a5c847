package envoy

import (
	"cmp"
	"slices"

	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/proto"

	"github.com/chancery-dev/chancery/projector"
)

// UnchangedUpstreams returns the upstreams that a change does not affect, by their names in
// statistics. They are unchanged, and so are all listeners and all routes to them.
func UnchangedUpstreams(before, after *projector.Snapshot) map[string]bool {
	diff := projector.Diff(before, after)
	if slices.ContainsFunc(diff, func(u projector.Update) bool { return u.Type == projector.Listeners }) {
		return nil
	}
	changed, old := map[string]bool{}, routesIn(before, diff)
	for encoded, r := range routesIn(after, diff) {
		if old[encoded] == nil {
			changed[r.GetRoute().GetCluster()] = true
			for _, c := range r.GetRoute().GetWeightedClusters().GetClusters() {
				changed[c.Name] = true
			}
		}
	}
	out := map[string]bool{}
	for r := range after.All(projector.Upstreams) {
		c := &clusterv3.Cluster{}
		if unmarshal(r.Bytes, c) != nil {
			return nil
		}
		was, _ := before.Get(projector.Upstreams, r.Name)
		name := cmp.Or(c.AltStatName, c.Name)
		others, shared := out[name]
		out[name] = was.Version == r.Version && !changed[r.Name] && (others || !shared)
	}
	return out
}

// routesIn returns the routes of the tables that are updated, by their encoding.
func routesIn(s *projector.Snapshot, updates []projector.Update) map[string]*routev3.Route {
	out := map[string]*routev3.Route{}
	for _, u := range updates {
		table := &routev3.RouteConfiguration{}
		if r, ok := s.Get(u.Type, u.Name); !ok || u.Type != projector.Routes || unmarshal(r.Bytes, table) != nil {
			continue
		}
		for _, host := range table.VirtualHosts {
			for _, r := range host.Routes {
				b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(r) // it was decoded
				out[string(b)] = r
			}
		}
	}
	return out
}
