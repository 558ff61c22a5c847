package hosts

import (
	"cmp"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/bind/policies"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/bound"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// This file says which of Chancery's policies apply to a Listener and to a group. Package policies says what they do.

// withPortPolicies returns a Listener as its policies change it. ok is false if one of them keeps it closed.
func (pl *platform) withPortPolicies(l *routing.Listener) (_ *routing.Listener, ok bool) {
	set := pl.attached.Ports(policies.Named(l.Key))
	pl.attached.Use(slices.Concat(set, pl.attached.Routes(policies.Named(l.Key))))
	if closedBy := set.ClosedBy(); closedBy != "" {
		pl.reports.Reject(l.Key, projector.Finding{
			Code: projector.CodeClosed, Severity: projector.Error,
			Message: message.Sprintf("%s is not in force, so the port stays closed; see its findings", closedBy),
		})
		return nil, false
	}
	out, settings := *l, set.Port()
	if !l.Bound.UDP {
		out.Proxy = settings.Proxy(l.Proxy)
	}
	if settings.Clients != nil && settings.Clients.Trusting() {
		out.Depth = max(l.Depth, 1) // so routes go by X-Forwarded-Proto; the connection manager gets the policy's own number
	}
	return &out, true
}

// governed is what policies do to a group on one virtual host.
type governed struct {
	policies policies.Set
	stated   routing.Stated
	// refused has the requests that the group would get only because they spell the path of a protected route in another way.
	refused []spelling
}

// spelling is a condition on requests, with the route that it protects.
type spelling struct {
	of        ir.Source
	condition ir.Match // without a path
}

// govern returns what policies do to the groups of a virtual host, by their index. It has no entry for a group that they leave alone.
func (vh *vhosts) govern(k bound.HostKey, h *routing.Host, groups []*group) map[int]*governed {
	type team struct {
		cluster ledger.ClusterName
		tenant  string
	}
	inherited, hasPolicies := map[team]policies.Set{}, map[projector.Place]bool{}
	out := map[int]*governed{}
	var protected []int // the groups whose protection others lack
	for i, g := range groups {
		t := team{g.Cluster, g.Route.Tenant}
		if _, known := inherited[t]; !known {
			inherited[t] = vh.inheritedPolicies(k, h, t.cluster, t.tenant)
			vh.attached.Use(inherited[t])
		}
		// The members of a group divide its requests at random, so each gets the policies of all. That covers a canary too.
		var own policies.Set
		for _, m := range g.Members {
			place := projector.PlaceOf(m.Object)
			if _, known := hasPolicies[place]; !known {
				hasPolicies[place] = vh.attached.AnyRoutes(m.Object)
			}
			if hasPolicies[place] {
				own = append(own, vh.attached.Routes(policies.Named(m))...)
			}
		}
		if g.Protection != "" {
			protected = append(protected, i)
		}
		if len(own)+len(inherited[t]) == 0 {
			continue
		}
		vh.attached.Use(own)
		own, wider := vh.applying(g, own, inherited[t])
		out[i] = &governed{policies: slices.Concat(own, wider), stated: g.Stated}
		vh.reportClosed(g, out[i].policies)
		if out[i].policies.HasLogin() { // otherwise the routes need not be rebuilt
			vh.attached.CheckLogins(out[i].policies, widestMatch(vh.groups.whole(g).Routes))
		}
		if own.Protection() == "" {
			vh.reportExposed(h, g, wider)
		}
		if g.forwards && g.Protection == "" && cmp.Or(own.Protection(), wider.Excepting().Protection()) != "" {
			protected = append(protected, i)
		}
	}
	if len(protected) == 0 {
		return out
	}
	ofTenant := map[string][]int{}
	for i, g := range groups {
		ofTenant[g.Route.Tenant] = append(ofTenant[g.Route.Tenant], i)
	}
	for _, i := range protected {
		vh.refuseSpellings(groups, out, i, ofTenant[groups[i].Route.Tenant])
	}
	return out
}

// widestMatch returns the match that has all requests of a group's routes.
func widestMatch(routes []ir.Route) *ir.Match {
	m := routes[len(routes)-1].Match
	m.Fraction, m.Scheme = nil, ""
	return &m
}

// inheritedPolicies returns the policies for all routes of a tenant on a virtual host: those of its Hosts, and of its Listeners.
func (vh *vhosts) inheritedPolicies(k bound.HostKey, h *routing.Host, cluster ledger.ClusterName, tenant string) (set policies.Set) {
	w := vh.tenants.In(h.Key.Object.Cluster)
	hosts := []*routing.Host{h}
	if cluster != w.Cluster { // its routes have joined the Host of another cluster
		for _, e := range vh.hosts.hostsNamed.Bucket(named{cluster, h.Hostname}) {
			hosts = append(hosts, e.Value)
		}
	}
	if owner := w.Owner(h); owner != "" { // a team must not open the routes of a wider Host by bringing its own
		hosts = append(hosts, slices.DeleteFunc(slices.Clone(vh.rivals.wider(h)), func(wide *routing.Host) bool { return w.Owner(wide) == owner })...)
	}
	for _, host := range hosts {
		if host.Key.Kind != "Host" || host.Implied {
			continue
		}
		own, home := vh.attached.Routes(policies.Named(host.Key)), vh.tenants.In(host.Key.Object.Cluster)
		if len(own) == 0 {
			continue
		}
		switch owner := home.Owner(host); {
		case owner == "", owner == tenant, home.Settings().Open:
			set = append(set, own...)
		case home.Undisputed(host): // the team decides who may use its hostname, but must not read or change the requests for others
			set = append(set, own.ForGuests()...)
		case own.Protection() != "": // nor may it close the routes of others who were there before
			vh.reports.Add(host.Key, projector.Finding{
				Code: projector.CodeNoEffect, Severity: projector.Warning,
				Message: message.Sprintf("%s does not protect the routes of other teams on this hostname; ask the platform team for a HostClaim", own.Protection()),
			})
		}
	}
	row, _ := vh.platform.bounds.Get(k.Chain.Socket.Value())
	for _, l := range row.listeners {
		if in := l.Key.Object.Cluster; in == cluster || in == w.Cluster {
			set = append(set, vh.attached.Routes(policies.Named(l.Key))...)
		}
	}
	return set
}

// overlapping returns the Hosts of a cluster that policies can name, and that have some of the names of a hostname.
func (hs *hosts) overlapping(cluster ledger.ClusterName, hostname string) (out []*routing.Host) {
	near := slices.Concat(hs.hostsNamed.Bucket(named{cluster, hostname}), hs.hostsGlob.Bucket(cluster))
	if match.IsGlob(hostname) {
		near = hs.hostsAll.Bucket(cluster)
	}
	for _, e := range near {
		if h := e.Value; h.Key.Kind == "Host" && !h.Implied && match.GlobsOverlap(h.Hostname, hostname) {
			out = append(out, h)
		}
	}
	return out
}

// applying returns those of a group's own and inherited policies that do not except every member.
func (vh *vhosts) applying(g *group, own, inherited policies.Set) (_, _ policies.Set) {
	all := slices.Concat(own, inherited)
	if len(all.Excepting()) == 0 {
		return own, inherited
	}
	routes := vh.groups.whole(g).Routes
	rule := policies.Rule{Matches: []*ir.Match{widestMatch(routes)}}
	for _, m := range g.Members {
		rule.Objects = append(rule.Objects, policies.Named(m))
	}
	var rewrites []ir.Rewrite
	for i := range routes {
		if len(routes[i].Action.Forward) > 0 {
			rewrites = append(rewrites, routes[i].Rewrite)
		}
	}
	rule = rule.Rewriting(rewrites, all)
	return own.For(rule), inherited.For(rule)
}

// reportExposed warns a group of the platform that a Host protects it for only some of its hostnames. Any team can bring a Host
// for another.
func (vh *vhosts) reportExposed(h *routing.Host, g *group, inherited policies.Set) {
	name := inherited.On("Host").Protection()
	if name == "" || !g.forwards || !g.Route.Platform || match.Within(cmp.Or(g.Route.Host, "*"), h.Hostname) {
		return
	}
	if vh.tenants.In(h.Key.Object.Cluster).Owner(h) != "" {
		return // a team's policy is not meant to protect the platform's backend
	}
	for _, m := range g.Members {
		vh.reports.Add(m, projector.Finding{
			Code: projector.CodeNoEffect, Severity: projector.Warning,
			Message: message.Sprintf("%s protects it only on one Host, and a team's Host would serve it without; name the route in the policy too", name),
		})
	}
}

// avoidsPolicy reports whether a team's TCPMapping would carry traffic past a protection of somebody else's Listener on its port, or
// of a Host whose hostname it takes there, and rejects it if so. Protections see only HTTP requests, so other TCPMappings get a warning.
func (tc *tcp) avoidsPolicy(m *routing.TCPRule) bool {
	w, namespace := tc.tenants.In(m.Key.Object.Cluster), m.Key.Object.Namespace
	row, _ := tc.platform.bounds.Get(m.Bound)
	var passed []routing.UnitKey
	for _, l := range row.listeners {
		passed = append(passed, l.Key)
	}
	if len(row.listeners) > 0 && m.Host != "" {
		for _, h := range tc.hosts.overlapping(w.Cluster, m.Host) {
			if h.TLS != nil && match.Within(m.Host, h.Hostname) && (w.Owner(h) == "" || w.Undisputed(h)) {
				passed = append(passed, h.Key)
			}
		}
	}
	for _, target := range passed {
		name := tc.units.attached.Routes(policies.Named(target)).For(policies.Rule{Objects: []ledger.ObjectKey{policies.Named(m.Key)}}).Protection()
		switch {
		case name == "":
		case w.Platform(namespace) || w.Tenant(namespace) == w.Tenant(target.Object.Namespace):
			tc.reports.Add(m.Key, projector.Finding{
				Code: projector.CodeNoEffect, Severity: projector.Warning, Path: "spec.port",
				Message: message.Sprintf("%s sees only HTTP requests, and does not protect this TCPMapping", name),
			})
		default:
			tc.reports.Reject(m.Key, projector.Finding{
				Code: projector.CodePortShared, Severity: projector.Error, Path: "spec.port",
				Message: message.Sprintf("its traffic on port %d must pass %s, and a TCPMapping cannot; use another port, or have it left out of the policy",
					m.Bound.Port, name),
			})
			return true
		}
	}
	return false
}

func (vh *vhosts) reportClosed(g *group, set policies.Set) {
	if intruding := set.Intruding(); len(intruding) > 0 {
		// Neither finding names the other side, or a route for "*" would list the policies of all teams.
		closed := projector.Finding{Code: projector.CodeClosed, Severity: projector.Warning}
		closed.Message = "the routes of other teams answer 503 on its Host, because it would show their requests to a service or set their headers; " +
			"name your own routes in it instead"
		for _, k := range intruding.Keys() {
			vh.reports.Add(routing.KeyOf(k), closed)
		}
		closed.Message = "it answers 503 on another team's Host, whose policy may not see or change its requests; name a hostname of your own"
		for _, m := range g.Members {
			vh.reports.Add(m, closed)
		}
		return
	}
	closedBy := set.ClosedBy()
	if closedBy == "" {
		return
	}
	for _, m := range g.Members {
		vh.reports.Add(m, projector.Finding{
			Code: projector.CodeClosed, Severity: projector.Warning,
			Message: message.Sprintf("%s is not in force, so the route answers 503; see its findings", closedBy),
		})
	}
}

// maxSpellings bounds the routes that refuse other spellings before one group. Beyond it, one route refuses all irregular paths.
const maxSpellings = 64

// refuseSpellings keeps the other groups of a tenant from taking the requests of its ith group, which is protected. They may lead
// to the same backend, which may take //admin for /admin. siblings has the indexes of the tenant's groups.
func (vh *vhosts) refuseSpellings(groups []*group, all map[int]*governed, i int, siblings []int) {
	p := groups[i]
	all[i] = cmp.Or(all[i], &governed{})
	routes := vh.groups.whole(p).Routes
	route := ir.Route{Match: *widestMatch(routes), Metadata: routes[0].Metadata}
	path, kind := route.Match.Path, route.Match.PathKind
	if kind == ir.PathRegex {
		path, kind = match.Literal(path, kind), ir.PathPrefix
	}
	onPath := func(condition ir.StringMatch) ir.HeaderMatch { return ir.HeaderMatch{Name: ":path", Value: condition} }
	spellings, precise := routing.PathSpellings(path, kind)
	own := ir.Match{Host: route.Match.Host, Headers: append([]ir.HeaderMatch{onPath(spellings)}, route.Match.Headers...), Query: route.Match.Query}
	if !precise || route.Match.PathKind == ir.PathRegex { // the regular paths with this beginning may be for other routes
		own.Headers = append(own.Headers, onPath(routing.IrregularPath))
	}

	for _, j := range siblings {
		g := groups[j]
		sameHosts := match.GlobsOverlap(cmp.Or(g.Route.Host, "*"), cmp.Or(p.Route.Host, "*"))
		if !g.forwards || !sameHosts {
			continue
		}
		all[j] = cmp.Or(all[j], &governed{})
		if all[j].policies.Same(all[i].policies) && (p.Protection == "" || p.Protection == g.Protection) {
			continue
		}
		refuse := func(condition ir.Match) { all[j].refused = append(all[j].refused, spelling{route.Metadata, condition}) }
		if len(all[j].refused) == 0 {
			refuse(ir.Match{Headers: []ir.HeaderMatch{onPath(routing.AmbiguousPath)}})
		}
		// An earlier group gets the usual spelling too, and one with the same path in other letters was written for those.
		wider := len(g.Route.Path) < len(p.Route.Path) || g.Route.Path == p.Route.Path
		allPaths := len(path) <= 1 && route.Match.PathKind != ir.PathRegex
		switch n := len(all[j].refused); {
		case j < i || !wider || allPaths || !match.CoversInAnyCase(g.Route.Path, path):
		case n < maxSpellings:
			refuse(own)
		case n == maxSpellings:
			refuse(ir.Match{Headers: []ir.HeaderMatch{onPath(routing.IrregularPath)}})
		}
	}
}

// identical reports whether d and o do the same. Either may be nil.
func (d *governed) identical(o *governed) bool {
	if d == nil || o == nil {
		return d == o
	}
	return d.policies.Identical(o.policies) && incr.DeepEqual(d.refused, o.refused)
}

// apply returns the routes of a group with its policies. d may be nil.
func (d *governed) apply(routes []ir.Route) []ir.Route {
	if d == nil {
		return routes
	}
	var out []ir.Route
	for _, s := range d.refused {
		m := *widestMatch(routes)
		m.Headers, m.Query = slices.Concat(m.Headers, s.condition.Headers), slices.Concat(m.Query, s.condition.Query)
		if host := s.condition.Host; host != "" && match.Within(host, cmp.Or(m.Host, "*")) {
			m.Host = host
		}
		refusal := routing.SpellingRefusal(s.of)
		refusal.Match, refusal.DisableAuth = m, true
		out = append(out, refusal)
	}
	for _, r := range routes {
		d.policies.Apply(&r, d.stated)
		out = append(out, r)
	}
	return out
}
