package server

import (
	"context"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/access"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/effect"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

type routesParams struct {
	FleetParam
	PageParam
	httpapi.ScopeParam
	Host     string `query:"host" maxLength:"253" doc:"only routes for this host, including those with a wildcard that covers it"`
	Path     string `query:"path" maxLength:"2000" doc:"only routes whose path begins with this"`
	Object   string `query:"object" maxLength:"1000" doc:"only routes of these objects: [cluster:]kind[.group][/namespace]/name, a kind, or a name"`
	URL      string `query:"url" maxLength:"2300" doc:"HOST/PATH: only routes that match this host and path; the one that gets a plain GET comes first"`
	Name     string `query:"name" maxLength:"2000" doc:"only the route with this name, on each of its hosts and paths"`
	Diagnose bool   `query:"diagnose" doc:"say why the first five fail, or would"`
	State    string `query:"state" enum:"failing" doc:"only routes that fail or have slowed down, each once"`
	Sort     string `query:"sort" enum:"requests,errors,latency" doc:"put the routes with the most of this in the last minute first"`
}

func (s *server) registerRoutes(api huma.API) {
	op := readOperation("routes", "/v1/routes", "Routes that are served, by host and path")
	huma.Register(api, op, s.listRoutes)
}

// fleetRoutes has the routes that a fleet serves.
type fleetRoutes struct {
	name     ledger.FleetName
	target   federation.RevisionState
	state    hub.Inside
	snapshot *projector.Snapshot
	entries  []explain.Entry
	// answers has those of the last minute. It is nil for the past, and if no edge reports.
	answers *traffic.Summary
}

// servedRoutes returns the routes of the named fleet, or of all, and an empty list with the state's position and time. With
// onlyTroubled it skips fleets without failing or slow routes, because listing is costly and a status asks often.
func (s *server) servedRoutes(ctx context.Context, fleet string, onlyTroubled bool) (fleets []*fleetRoutes, list httpapi.List[httpapi.Route], err error) {
	err = s.inspectAll(ctx, fleet, func(in hub.Inside) {
		list = listOf(in, []httpapi.Route{})
		revision := in.Fleet.Target.Revision
		if m := momentOf(ctx); m != nil && m.Revision > 0 {
			revision = m.Revision
		}
		if r := in.Fleet.Revision(revision); r != nil {
			fleets = append(fleets, &fleetRoutes{name: in.Fleet.Name, target: *r, state: in})
		}
	})
	if err != nil {
		return nil, list, err
	}
	for _, f := range fleets {
		if answers, edges := s.Hub.Answers(f.name); edges > 0 && momentOf(ctx) == nil {
			f.answers = &answers
		}
	}
	if onlyTroubled {
		fleets = slices.DeleteFunc(fleets, func(f *fleetRoutes) bool { return f.answers == nil || len(f.answers.Troubles) == 0 })
	}
	for _, f := range fleets {
		f.snapshot, err = s.snapshot(ctx, f.target)
		if err != nil {
			return nil, list, httpapi.Problemf(http.StatusNotFound, "%s", err)
		}
		f.entries, err = s.routeLists.of(ctx, f.name, f.snapshot)
		if err != nil {
			return nil, list, err
		}
	}
	return fleets, list, nil
}

func (s *server) listRoutes(ctx context.Context, p *routesParams) (*body[httpapi.List[httpapi.Route]], error) {
	selected, err := objectsParams{Cluster: p.Cluster, Namespace: p.Namespace, Object: p.Object}.match()
	if err != nil {
		return nil, err
	}
	all, fleets, err := s.selectRoutes(ctx, p, selected)
	if err != nil {
		return nil, err
	}
	out, err := paged(p.PageParam, all)
	if err != nil {
		return nil, err
	}
	for _, f := range fleets {
		f.complete(ctx, out.Body.Items)
		if p.Diagnose && momentOf(ctx) == nil {
			s.diagnose(ctx, f, out.Body.Items[:min(len(out.Body.Items), httpapi.MaxDiagnosed)])
		}
	}
	return out, nil
}

// selectRoutes returns the routes of the selected objects that fit the host, path and URL of p, with their fleets.
func (s *server) selectRoutes(ctx context.Context, p *routesParams, selected func(ledger.ObjectKey) bool) (httpapi.List[httpapi.Route], []*fleetRoutes, error) {
	fleets, all, err := s.servedRoutes(ctx, p.Fleet, p.State != "")
	if err != nil {
		return all, nil, err
	}
	who, sight := access.CallerIn(ctx), access.SightOf(ctx)
	host, byObject := strings.ToLower(p.Host), p.Object != "" // a policy selects the routes that it protects
	for _, f := range fleets {
		entries := f.entries
		if p.URL != "" {
			if entries, err = f.matching(p.URL); err != nil {
				return all, nil, err
			}
		}
		// A shared object is served under the name of one of its copies.
		named := func(k ledger.ObjectKey) bool {
			return selected(k) || byObject && slices.ContainsFunc(f.state.Objects.CopyKeys(k), selected)
		}
		for i, e := range entries {
			mayFit := host == "" || sight.Limited || match.Within(host, e.Host)
			if !mayFit || !strings.HasPrefix(e.Path, p.Path) || p.Name != "" && !sameRoute(f.state, p.Name, e.Name) {
				continue
			}
			owner := f.ownerOf(ctx, e)
			bySelected := func(p explain.Protection) bool { return byObject && p.Counter != "" && named(p.Policy) }
			wanted := named(owner) || slices.ContainsFunc(e.Protections, bySelected)
			if !wanted || !who.MayIn(httpapi.RightView, decision.Scope{Cluster: owner.Cluster, Namespace: owner.Namespace}) {
				continue
			}
			r := routeOf(f.name, e, owner)
			r.Host = sight.Hostname(r.Host)
			if host != "" && !match.Within(host, r.Host) { // as it is shown, or the filter would confirm a guess
				continue
			}
			if p.URL != "" {
				r.Rank = i + 1
			}
			if f.answers != nil {
				r.Traffic, r.Trouble = new(countsOf(f.answers.Routes[r.Name])), troubleOf(*f.answers, r.Name)
			}
			all.Items = append(all.Items, r)
		}
	}
	if sight.Limited {
		all.Items = access.MergeHidden(all.Items)
	}
	if p.State != "" {
		all.Items = troubled(all.Items)
	}
	if p.Sort != "" {
		rankByTraffic(all.Items, p.Sort)
	}
	return all, fleets, nil
}

// sameRoute reports whether two names are those of one route. That of a shared route has the cluster of its newest copy.
func sameRoute(in hub.Inside, a, b string) bool {
	clusterA, namespace, nameA := effect.SplitCounter(a)
	clusterB, namespaceB, nameB := effect.SplitCounter(b)
	shares := func(cluster string) bool { return in.Objects.SharesNamespace(ledger.ClusterName(cluster), namespace) }
	areCopies := namespace == namespaceB && nameA == nameB && shares(clusterA) && shares(clusterB)
	return a == b || areCopies
}

// troubled filters routes, in place, to those that fail or have slowed down. Of several entries with the same fleet and
// name, it keeps the one with the most backends, which explains more than a redirect to HTTPS does.
func troubled(routes []httpapi.Route) []httpapi.Route {
	routes = slices.DeleteFunc(routes, func(r httpapi.Route) bool { return r.Trouble == nil })
	slices.SortStableFunc(routes, func(a, b httpapi.Route) int { return len(b.Backends) - len(a.Backends) })
	return access.Distinct(routes, func(r httpapi.Route) string { return r.Fleet + "/" + r.Name })
}

// rankByTraffic sorts routes by "errors", "latency" or else requests, highest first, and sets Rank. Routes without errors
// follow by their slow answers.
func rankByTraffic(routes []httpapi.Route, by string) {
	measure := func(r httpapi.Route) [2]uint64 {
		switch c := r.Traffic; {
		case c == nil:
			return [2]uint64{}
		case by == "errors":
			return [2]uint64{c.ServerErrors, c.Slower[0]}
		case by == "latency":
			return [2]uint64{uint64(c.BoundsExceeded()), c.Slower[0]}
		default:
			return [2]uint64{c.Requests}
		}
	}
	slices.SortStableFunc(routes, func(a, b httpapi.Route) int {
		x, y := measure(a), measure(b)
		return slices.Compare(y[:], x[:])
	})
	for i := range routes {
		routes[i].Rank = i + 1
	}
}

func routeOf(fleet ledger.FleetName, e explain.Entry, owner ledger.ObjectKey) httpapi.Route {
	r := httpapi.Route{
		Fleet: string(fleet), Name: e.Name, Host: e.Host, Path: e.Path, PathType: e.PathType, Conditions: e.Conditions, Listeners: e.Listeners,
		Port: e.Port, Cluster: string(owner.Cluster), Namespace: owner.Namespace, Kind: owner.Kind,
		Action: e.Action, Status: e.Status, Backends: e.Backends, Protections: e.Protections,
	}
	if owner != (ledger.ObjectKey{}) {
		r.Owner = owner.String()
	}
	return r
}

// sources returns the objects that a resource of the fleet's newest compile comes from.
func (f *fleetRoutes) sources(ctx context.Context, t projector.ResourceType, name string) []ledger.ObjectKey {
	if m := momentOf(ctx); m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
	}
	return f.state.Compiler.Sources(t, name)
}

// ownerOf returns the object that defines a route, or zero if that is unknown. Envoy's configuration names none for TCP and
// UDP routes, so it picks a routing object behind the upstream, preferring one that is also behind the listener.
func (f *fleetRoutes) ownerOf(ctx context.Context, e explain.Entry) (owner ledger.ObjectKey) {
	if e.Owner != (ledger.ObjectKey{}) || len(e.Backends) == 0 {
		return e.Owner
	}
	users := f.sources(ctx, projector.Upstreams, e.Backends[0].Upstream)
	users = slices.DeleteFunc(users, func(k ledger.ObjectKey) bool { return !kinds.All.Of(k).Routing })
	if len(users) > 1 {
		ofListener := f.sources(ctx, projector.Listeners, e.Listeners[0])
		if i := slices.IndexFunc(users, func(k ledger.ObjectKey) bool { return slices.Contains(ofListener, k) }); i >= 0 {
			return users[i]
		}
	}
	if len(users) > 0 {
		return users[0]
	}
	return owner
}

// complete fills in two fields of the fleet's routes on a page that are too costly for the whole list: the number of routes
// that share each traffic counter, and the objects that each protection comes from.
func (f *fleetRoutes) complete(ctx context.Context, page []httpapi.Route) {
	ofListener := map[string][]ledger.ObjectKey{}
	named, sight := map[string]int{}, access.SightOf(ctx)
	for _, r := range page {
		named[r.Name] = 0
	}
	for _, e := range f.entries {
		if _, onPage := named[e.Name]; onPage && sight.Hostname(e.Host) == e.Host { // or it would count the hosts of others
			named[e.Name]++
		}
	}
	for i := range page {
		r := &page[i]
		if r.Fleet != string(f.name) {
			continue
		}
		if n := named[r.Name]; n > 1 && r.Traffic != nil {
			r.Shared = n
		}
		r.Protections = slices.Clone(r.Protections)
		for j, p := range r.Protections {
			// The count is that of all the policy's routes, which may be those of other teams too.
			scope := decision.Scope{Cluster: p.Policy.Cluster, Namespace: p.Policy.Namespace}
			if p.Counter != "" && r.Traffic != nil && access.CallerIn(ctx).MayIn(httpapi.RightView, scope) {
				r.Protections[j].Refused = new(f.answers.Refusals[p.Counter].Requests)
			}
			if p.Kind == "" {
				continue
			}
			listener := r.Listeners[0]
			if _, known := ofListener[listener]; !known {
				ofListener[listener] = f.sources(ctx, projector.Listeners, listener)
			}
			for _, k := range ofListener[listener] {
				if k.Kind == p.Kind {
					r.Protections[j].From = append(r.Protections[j].From, k.String())
				}
			}
		}
	}
}

// matching returns the routes whose host and path match a URL. Those that get a plain GET come first, and the others follow in
// Envoy's order. A URL without a scheme is tried with TLS first.
func (f *fleetRoutes) matching(address string) ([]explain.Entry, error) {
	addresses := []string{address}
	if !strings.Contains(address, "://") {
		addresses = []string{"https://" + address, "http://" + address}
	}
	var tried []explain.Route
	var host string
	for _, address := range addresses {
		request, err := explain.NewRequest("", address, nil)
		if err == nil {
			err = request.Validate()
		}
		if err != nil {
			return nil, httpapi.Problemf(http.StatusUnprocessableEntity, "url: %v", err)
		}
		e, err := explain.Explain(explain.Question{Request: request, Snapshot: f.snapshot, Limit: defaultPage})
		if err != nil {
			return nil, unreadableProblem(err)
		}
		for _, won := range []bool{true, false} {
			for _, r := range e.Routes {
				if r.Share > 0 == won {
					tried = append(tried, r)
				}
			}
		}
		host = strings.ToLower(request.Authority)
		if slices.ContainsFunc(e.Routes, func(r explain.Route) bool { return r.Share > 0 }) {
			break
		}
	}
	bare, _, err := net.SplitHostPort(host)
	if err != nil {
		bare = host
	}
	// A route with a wildcard has an entry for each host that it is attached to. The most specific counts.
	best := map[string]string{}
	for _, e := range f.entries {
		covers := match.Within(host, e.Host) || match.Within(bare, e.Host)
		if was, has := best[e.Name]; covers && (!has || match.Within(e.Host, was)) {
			best[e.Name] = e.Host
		}
	}
	var out []explain.Entry
	for _, r := range tried {
		for _, e := range f.entries {
			if e.Name == r.Name && e.Host == best[r.Name] {
				out = append(out, e)
			}
		}
		delete(best, r.Name)
	}
	return out, nil
}

// unreadableProblem returns a 500 problem for stored data that cannot be read. Callers with a limited view do not see err.
func unreadableProblem(err error) error {
	return httpapi.Problemf(http.StatusInternalServerError, "%s; run ‹chancery verify›", message.Either(message.Of(err), "something is damaged"))
}

// routeLists caches the route lists of recently requested snapshots.
type routeLists struct {
	turn chan struct{} // holds one while the rest is used
	// kept has the lists that were used last, the newest last. The lister of one is used again for the fleet's next snapshot.
	kept []*routeList
}

type routeList struct {
	fleet       ledger.FleetName
	past        bool
	fingerprint projector.Fingerprint
	lister      explain.Lister
	entries     []explain.Entry // never changed
}

// maxRouteLists bounds the lists that are kept: one of the present and one of the past for each of a few fleets.
const maxRouteLists = 16

func newRouteLists() *routeLists { return &routeLists{turn: make(chan struct{}, 1)} }

// of returns the routes of a fleet's snapshot, from the cache if possible. The caller must not change the result.
func (c *routeLists) of(ctx context.Context, fleet ledger.FleetName, snapshot *projector.Snapshot) ([]explain.Entry, error) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return nil, httpapi.Problemf(http.StatusServiceUnavailable, "other routes are being listed; try again in a few seconds")
	}
	if i := slices.IndexFunc(c.kept, func(l *routeList) bool { return l.fingerprint == snapshot.Fingerprint() }); i >= 0 {
		return c.kept[i].entries, nil
	}
	l := &routeList{fleet: fleet, past: momentOf(ctx) != nil}
	if i := slices.IndexFunc(c.kept, func(old *routeList) bool { return old.fleet == fleet && old.past == l.past }); i >= 0 {
		l = c.kept[i]
		c.kept = slices.Delete(c.kept, i, i+1)
	}
	entries, err := l.lister.List(snapshot)
	if err != nil {
		return nil, unreadableProblem(err)
	}
	l.fingerprint, l.entries = snapshot.Fingerprint(), entries
	c.kept = append(c.kept, l)
	c.kept = slices.Delete(c.kept, 0, max(len(c.kept)-maxRouteLists, 0))
	return entries, nil
}
