package chaos

import (
	"fmt"
	"slices"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/envoy"
)

// routes are the routes of a snapshot that lead to a backend, in the order in which Envoy tries them. They are read
// from the bytes that Envoy gets, so checks that use them do not depend on what the hub believes.
type routes []route

// routesIn returns the routes of a stored snapshot. The zero fingerprint has none.
func (w *world) routesIn(fp projector.Fingerprint) routes {
	if fp.IsZero() {
		return nil
	}
	rs, known := w.served[fp]
	if !known {
		rs = w.routesOf(w.snapshot(fp))
		w.served[fp] = rs
	}
	return rs
}

func (w *world) snapshot(fp projector.Fingerprint) *projector.Snapshot {
	s, err := w.snapshots.Get(fp)
	if err != nil {
		panic(err)
	}
	return s
}

func (w *world) routesOf(s *projector.Snapshot) routes {
	var out routes
	for table := range s.All(projector.Routes) {
		rs, known := w.tables[table.Version]
		if !known {
			rs = readTable(table)
			w.tables[table.Version] = rs
		}
		out = out.with(rs...)
	}
	return out
}

func virtualHosts(table projector.Resource) []*routev3.VirtualHost {
	m, err := envoy.Message(table, projector.Routes)
	if err != nil {
		panic(err)
	}
	return m.(*routev3.RouteConfiguration).GetVirtualHosts()
}

func readTable(table projector.Resource) routes {
	var out routes
	for _, host := range virtualHosts(table) {
		for _, r := range host.GetRoutes() {
			forward := r.GetRoute()
			if forward == nil {
				continue
			}
			for _, source := range r.GetMetadata().GetFilterMetadata() {
				field := func(name string) string { return source.GetFields()[name].GetStringValue() }
				out = out.with(route{
					key:    mappingKey(ledger.ClusterName(field("cluster")), slot{field("namespace"), field("name")}),
					serial: int(forward.GetTimeout().AsDuration().Milliseconds()),
					path:   r.GetMatch().GetPrefix(),
					flaw:   flaw(forward.GetPrefixRewrite()),
				})
			}
		}
	}
	return out
}

// with appends the routes that rs does not have yet.
func (rs routes) with(more ...route) routes {
	for _, r := range more {
		if !slices.Contains(rs, r) {
			rs = append(rs, r)
		}
	}
	return rs
}

// of returns the route of a Mapping.
func (rs routes) of(k ledger.ObjectKey) (route, bool) {
	return rs.first(func(r route) bool { return r.key == k })
}

// answering returns the route that gets the requests for a path of a cluster.
func (rs routes) answering(cluster ledger.ClusterName, path string) (route, bool) {
	return rs.first(func(r route) bool { return r.path == path && r.key.Cluster == cluster })
}

// answers reports whether a snapshot has a route for a request. It may be another cluster's route for all hostnames.
func (w *world) answers(fp projector.Fingerprint, q request) bool {
	if _, ok := w.routesIn(fp).answering(q.cluster, q.path); ok || fp.IsZero() {
		return ok
	}
	forwards := func(r *routev3.Route) bool { return r.GetRoute() != nil && r.GetMatch().GetPrefix() == q.path }
	for table := range w.snapshot(fp).All(projector.Routes) {
		for _, host := range virtualHosts(table) {
			if slices.Contains(host.GetDomains(), hostname(q.cluster)) && slices.ContainsFunc(host.GetRoutes(), forwards) {
				return true
			}
		}
	}
	return false
}

// serves reports whether a snapshot is what a version of a Mapping comes to. It has no route where its Host is missing,
// or where another team has its path.
func (w *world) serves(fp projector.Fingerprint, r route) bool {
	rs := w.routesIn(fp)
	if got, has := rs.of(r.key); has {
		return got == r
	}
	return !rs.anchored(r.key.Cluster) || w.answers(fp, request{r.key.Cluster, r.path})
}

// flawed returns the first route with a flaw.
func (rs routes) flawed(f flaw) (route, bool) {
	return rs.first(func(r route) bool { return r.flaw == f })
}

func (rs routes) first(match func(route) bool) (route, bool) {
	if i := slices.IndexFunc(rs, match); i >= 0 {
		return rs[i], true
	}
	return route{}, false
}

// anchored reports whether the platform's Listener and Host of a cluster work.
func (rs routes) anchored(cluster ledger.ClusterName) bool {
	_, ok := rs.of(mappingKey(cluster, slot{platform, anchor}))
	return ok
}

// refusal returns the message with which an Envoy refuses the routes, or "" if it accepts them. The validator refuses
// only what all Envoys refuse; also lists the other flaws that this Envoy refuses. Like many of Envoy's messages, this
// one does not name the object.
func (rs routes) refusal(also ...flaw) string {
	clash, clashes := rs.flawed(clashing)
	for _, r := range rs {
		meets := clashes && r.flaw == clashing && projector.PlaceOf(r.key) != projector.PlaceOf(clash.key)
		if meets || r.flaw == invalid || slices.Contains(also, r.flaw) {
			return fmt.Sprintf("a route is %s", r.flaw)
		}
	}
	return ""
}
