package hosts

import (
	"cmp"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/bound"
)

// A protection that is broken, unknown or not in force refuses the requests that it was meant for. Readers say what a
// protection guards, by a routing.Guard. This file decides which routes that closes, and clientcert.go adds the guards of
// client certificates that nothing asks for.
//
// A closed guard adds no route of its own accord. Each group that it concerns gets, directly before its routes, routes
// with the same match and a condition more, which refuse the request. So no other route and no order can lead past a
// guard, and it takes nothing from the groups that it does not concern.

// guards holds the closed guards: the protections that are not in force, and whose requests are therefore refused.
type guards struct {
	*env
	hosts  *hosts
	groups *groups
	tcp    *tcp

	closed      *incr.Table[guardKey, []*guard]
	closedIn    *incr.Index[ledger.ClusterName, guardKey, []*guard]
	closedNamed *incr.Index[named, guardKey, []*guard]        // by hostname; "" has those with a wildcard
	verifiedTCP *incr.Index[named, tcpKey, *routing.TCPGroup] // that require a client certificate, by hostname
}

// guardKey identifies a unit with RoleGuard, and the compiler node that put it: several may put one for the same resource.
type guardKey struct {
	unit routing.UnitKey
	node incr.NodeID
	n    int
}

// guard is a protection that is not in force, with the facts about its tenant that decide whose routes it may close.
type guard struct {
	routing.Guard
	by       routing.UnitKey
	tenant   string
	platform bool
	founder  bool // the tenant has protected the hostname since the cluster was first read
}

// byGuardKey orders rows by their guardKey. Results must not depend on the order of nodes, so closing.closedOn sorts again.
func byGuardKey[V any](a, b *incr.Entry[guardKey, V]) int {
	return cmp.Or(a.Key.unit.Compare(b.Key.unit), cmp.Compare(a.Key.node, b.Key.node), a.Key.n-b.Key.n)
}

func newGuards(e *env, units *units, platform *platform, hosts *hosts, groups *groups, tcp *tcp) *guards {
	gd := &guards{
		env: e, hosts: hosts, groups: groups, tcp: tcp,
		closed: incr.NewTable[guardKey](e.g, "closed guards", incr.DeepEqual[[]*guard]),
	}
	gd.verifiedTCP = incr.IndexSome(tcp.tcpGroups,
		func(k tcpKey, g *routing.TCPGroup) (named, bool) {
			return named{k.cluster, g.Host}, requiresCertificate(g.TLS)
		},
		func(a, b *incr.Entry[tcpKey, *routing.TCPGroup]) int { return a.Key.chain.Compare(b.Key.chain) })
	gd.closedIn = incr.IndexBy(gd.closed, func(k guardKey, _ []*guard) ledger.ClusterName { return k.unit.Object.Cluster }, byGuardKey)
	gd.closedNamed = incr.NewIndex(gd.closed, func(into []named, k guardKey, guards []*guard) []named {
		for _, g := range guards {
			into = append(into, named{k.unit.Object.Cluster, match.ExactOnly(g.Hostname)})
		}
		slices.SortFunc(into, compareNamed)
		return slices.Compact(into)
	}, byGuardKey)

	incr.Each(units.guardUnits, "guard", gd.readGuards).Recover(func(k guardKey, recovered any) { e.reports.Panicked(k.unit, recovered) })
	incr.Each(platform.contexts, "unused context", gd.closeUnused)
	incr.Each(tcp.tcpChains, "bind tcp chain", func(k bound.ChainKey, g *routing.TCPGroup) {
		if !gd.refusesTCP(g) {
			tcp.bindTCP(k, g)
		}
	})
	return gd
}

// close records the guards of a resource that is not served, so that the requests it was meant to protect are refused.
func (us *units) close(u routing.Unit) {
	if closed, ok := u.Closing(); ok {
		us.putGuard(closed)
	}
}

func (us *units) putGuard(u routing.Unit) {
	k := guardKey{unit: u.Key, node: us.g.Node()}
	for us.guardUnits.Written(k) {
		k.n++
	}
	us.guardUnits.Put(k, u)
	if u.Replaces(routing.RoleTLS) {
		us.unusableTLS.Put(k, struct{}{})
	}
}

// readGuards reads the guards of a unit with RoleGuard, and records them as closed, with the rights of their tenant.
func (gd *guards) readGuards(k guardKey, u routing.Unit) {
	read, found, _ := part[[]routing.Guard](gd.world(u.Key.Object.Cluster), u, nil)
	gd.reports.Add(u.Key, found...)
	if slices.ContainsFunc(read, isInsecure) {
		if _, awaiting := gd.hosts.admitted.Get(incr.Intern(u.Key)); awaiting { // it is served in cleartext, by its own rules
			read = slices.DeleteFunc(slices.Clone(read), isInsecure)
		}
	}
	if len(read) > 0 {
		claims, _ := u.Resource.Claims(u)
		gd.closed.Put(k, gd.withRights(u, claims, read...))
	}
}

func isInsecure(g routing.Guard) bool { return g.Insecure }

// withRights pairs each guard of a unit with its tenant and the age of its claims, which decide whose routes it may close. It
// also reports which requests the guards refuse.
func (gd *guards) withRights(u routing.Unit, claims []string, guards ...routing.Guard) []*guard {
	o := u.Key.Object
	w := gd.tenants.In(o.Cluster)
	closed := make([]*guard, len(guards))
	for i, r := range guards {
		g := &guard{Guard: r, by: u.Key, tenant: w.Tenant(o.Namespace), platform: w.SpeaksForAll(u)}
		for _, claim := range []string{routing.HostClaim(r.Hostname), routing.GuardClaim(r.Hostname)} {
			g.founder = g.founder || slices.Contains(claims, claim) && w.Standing(o, claim).Founder()
		}
		closed[i] = g
		text := g.Describe()
		if !g.platform && !g.founder && !w.Settings().Open {
			text += " on the routes of namespace " + g.tenant
		}
		gd.reports.Reject(u.Key, projector.Finding{Code: projector.CodeClosed, Severity: projector.Error, Message: message.Sprintf("%s%s", text, g.Remedy)})
	}
	return closed
}

// overlapping returns, unsorted, the closed guards of a cluster whose hostnames overlap with the given hostname.
func (gd *guards) overlapping(cluster ledger.ClusterName, hostname string) (all []*guard) {
	var es []*incr.Entry[guardKey, []*guard]
	if match.IsGlob(hostname) {
		es = gd.closedIn.Bucket(cluster)
	} else {
		es = slices.Concat(gd.closedNamed.Bucket(named{cluster, hostname}), gd.closedNamed.Bucket(named{cluster: cluster}))
	}
	for _, e := range es {
		for _, g := range e.Value {
			if match.GlobsOverlap(g.Hostname, hostname) {
				all = append(all, g)
			}
		}
	}
	return all
}

// closedOn returns the closed guards of a cluster that concern a Host. The map is keyed by exact hostname; guards with wildcards are
// under "".
func (c *closing) closedOn(cluster ledger.ClusterName) (byHostname map[string][]*guard) {
	all := slices.DeleteFunc(c.overlapping(cluster, c.host.Hostname), func(g *guard) bool {
		otherHost := g.Unverified && requiresCertificate(c.host.TLS)
		return otherHost || g.TLS && !c.tls
	})
	all = append(all, c.overridden...)
	if len(all) == 0 {
		return nil
	}
	slices.SortStableFunc(all, func(a, b *guard) int {
		return cmp.Or(a.by.Compare(b.by), cmp.Compare(a.Hostname, b.Hostname), cmp.Compare(a.Path, b.Path), cmp.Compare(a.Protection, b.Protection))
	})
	byHostname = map[string][]*guard{}
	for _, g := range slices.CompactFunc(all, incr.DeepEqual[*guard]) {
		byHostname[match.ExactOnly(g.Hostname)] = append(byHostname[match.ExactOnly(g.Hostname)], g)
	}
	return byHostname
}

// mayClose reports whether g may refuse the requests of a tenant's route, which may be a founder. A guard may close its own
// tenant's routes, a founder's guard also those of other founders, and the platform's all.
func (g *guard) mayClose(tenant string, founder bool) bool {
	return g.tenant == tenant || g.platform || g.founder && founder
}

// meets reports whether a group can get requests for the hostnames of a guard.
func (g *guard) meets(of *group) bool {
	return g.Meets(cmp.Or(of.Route.Host, "*"))
}

// The number of refusing routes must not be the product of guards and groups. So a group gets freeRefusals, and further ones
// count against its tenant's allowance on the virtual host. Beyond that, the group is closed for all paths.
const (
	freeRefusals = 4
	// The allowances: on a shared Host with a wildcard, on other Hosts, and for founders.
	sharedRefusals, ownRefusals, foundersRefusals = 1024, 128, 16384
)

// refuseGuarded puts routes that refuse the requests of closed guards before the groups that would forward them.
func (vh *vhosts) refuseGuarded(a routing.Attachment, r *routed) {
	c := closing{guards: vh.guards, host: a.Host, tls: a.TLS, overridden: r.overridden}
	out := make([]*group, 0, len(r.groups))
	for _, g := range r.groups {
		for _, refusing := range c.refusalsBefore(g) {
			out = append(out, r.treatLike(refusing, g))
		}
		out = append(out, g)
	}
	r.groups = out
}

// closing is the state for adding refusing routes to one virtual host: its guards, and each tenant's count of such routes.
type closing struct {
	*guards
	host       *routing.Host
	tls        bool
	overridden []*guard // see routed

	cluster    ledger.ClusterName // of the last group
	byHostname map[string][]*guard
	all        []*guard       // of byHostname, in order
	spent      map[string]int // refusing routes, by tenant
}

// candidates returns the closed guards whose hostnames may overlap with that of a group.
func (c *closing) candidates(g *group) []*guard {
	if g.Cluster != c.cluster {
		c.cluster, c.byHostname, c.all = g.Cluster, c.closedOn(g.Cluster), nil
	}
	if c.byHostname == nil {
		return nil
	}
	if g.hasExactHost() {
		return slices.Concat(c.byHostname[""], c.byHostname[g.Host])
	}
	if c.all == nil {
		for _, hostname := range slices.Sorted(maps.Keys(c.byHostname)) {
			c.all = append(c.all, c.byHostname[hostname]...)
		}
	}
	return c.all
}

// guardsFor returns the guards that close a group, keyed by the hostname to which the refusal is limited, or "" for all.
func (c *closing) guardsFor(g *group) (byHostname map[string][]*guard) {
	for _, candidate := range c.candidates(g) {
		allowed := candidate.mayClose(g.Route.Tenant, g.Route.Founder) || c.tenants.Settings().Open
		if !allowed || !candidate.meets(g) || c.isExempt(candidate, g) {
			continue
		}
		if byHostname == nil {
			byHostname = map[string][]*guard{}
		}
		hostname := c.narrowTo(g, candidate.Hostname)
		byHostname[hostname] = append(byHostname[hostname], candidate)
	}
	return byHostname
}

// chargeRefusals charges n refusing routes to the tenant of a group, and reports whether they are within its allowance.
func (c *closing) chargeRefusals(g *group, n int) bool {
	w := c.tenants.In(c.host.Key.Object.Cluster)
	allowance := ownRefusals
	switch {
	case g.Route.Founder || g.Route.Platform:
		allowance = foundersRefusals
	case match.IsGlob(c.host.Hostname) && (c.host.Implied || w.Common(c.host.Key)):
		allowance = sharedRefusals
	case g.spreadIsLimited() && w.Owner(c.host) != g.Route.Tenant:
		allowance = 0 // there may be any number of such Hosts
	}
	cost := max(0, n-freeRefusals)
	if c.spent[g.Route.Tenant]+cost > allowance && cost > 0 {
		return false
	}
	if c.spent == nil {
		c.spent = map[string]int{}
	}
	c.spent[g.Route.Tenant] += cost
	return true
}

// isExempt reports whether a group is exempt from a guard because it is served by a more specific Host than the guard's. Another
// team's Host exempts nothing, or that team could reopen what is closed.
func (c *closing) isExempt(closed *guard, g *group) bool {
	if !closed.Fallback || match.Within(closed.Hostname, c.host.Hostname) {
		return false
	}
	w := c.tenants.In(c.host.Key.Object.Cluster)
	return w.Undisputed(c.host) || w.Owner(c.host) == g.Route.Tenant
}

// refusalsBefore returns the groups to insert before a group, which refuse the requests that closed guards cover.
func (c *closing) refusalsBefore(g *group) []*group {
	if g.ACME || !g.forwards {
		return nil
	}
	byHostname := c.guardsFor(g)
	if byHostname == nil {
		return nil
	}
	hostnames := slices.Sorted(maps.Keys(byHostname))
	refusals, routes := make([]refusal, len(hostnames)), 0
	for i, hostname := range hostnames {
		refusals[i] = refusalOf(g, byHostname[hostname])
		routes += max(1, refusals[i].Len())
	}
	if !c.chargeRefusals(g, routes) {
		return c.beyondAllowance(g, byHostname, hostnames)
	}
	var refusing, redirecting []*group
	for i, r := range refusals {
		for _, closed := range r.by {
			c.report(g, closed)
		}
		if r.Len() > 0 {
			refusing = append(refusing, c.refusing(g, hostnames[i], r.Closure))
		}
		if r.insecure && !r.All() {
			secure := c.narrow(g, hostnames[i])
			secure.Cleartext = routing.CleartextRedirect
			redirecting = append(redirecting, secure)
		}
	}
	return append(refusing, redirecting...) // these forward secure requests
}

// refusal describes which of a group's requests for one hostname are refused or redirected because of closed guards.
type refusal struct {
	routing.Closure
	insecure bool     // requests are redirected
	by       []*guard // without those that only refuse ambiguous paths
}

func refusalOf(g *group, guards []*guard) (r refusal) {
	for _, closed := range guards {
		r.insecure = r.insecure || closed.Insecure
		if closed.Insecure || r.Add(&closed.Guard, cmp.Or(g.Route.Host, "*"), g.Route.Path) {
			r.by = append(r.by, closed)
		}
	}
	return r
}

// beyondAllowance warns g's members, and returns groups that refuse all paths of g on each of the guarded hostnames. If even
// those exceed the tenant's allowance, and g is not a founder's, it returns one group that refuses all of g's requests.
func (c *closing) beyondAllowance(g *group, byHostname map[string][]*guard, hostnames []string) (out []*group) {
	first := byHostname[hostnames[0]][0]
	c.reportAll(g.Members, projector.Finding{
		Code: projector.CodeClosed, Severity: projector.Warning, Other: &first.by.Object, Inactive: true,
		Message: message.Sprintf("too many protections that are not in force overlap with this route, so all its paths answer 503; "+
			"see the findings of %s", first.by),
	})
	if !g.Route.Founder && !c.chargeRefusals(g, len(hostnames)) {
		hostnames = []string{""}
	}
	for _, hostname := range hostnames {
		out = append(out, c.refusing(g, hostname, routing.CloseAll))
	}
	return out
}

// closesCluster reports whether a guard of the platform refuses all requests of a cluster.
func (gd *guards) closesCluster(cluster ledger.ClusterName) bool {
	for _, e := range gd.closedNamed.Bucket(named{cluster: cluster}) {
		for _, g := range e.Value {
			partial := g.Path != "" || g.Fallback || g.Insecure
			if g.platform && g.Hostname == "*" && !partial {
				return true
			}
		}
	}
	return false
}

// narrowTo returns the hostname to which a group's refusing routes must be limited, so that they refuse only the guard's
// requests. It returns "" if no limit is needed or possible.
func (c *closing) narrowTo(g *group, hostname string) string {
	own := cmp.Or(g.Route.Host, "*")
	if match.Within(c.host.Hostname, hostname) || match.Within(own, hostname) || !match.Within(hostname, own) {
		return ""
	}
	return hostname
}

// narrow returns a copy of a group, which matches only the hostname unless that is "".
func (c *closing) narrow(g *group, hostname string) *group {
	out := c.groups.derive(g, "closed")
	if hostname != "" {
		out.Host, out.HostRegex = hostname, false
		for i := range out.Routes {
			out.Routes[i].Match.Host = hostname
		}
	}
	return out
}

// refusing returns a copy of g that refuses the requests which closure covers, only for hostname unless that is "".
func (c *closing) refusing(g *group, hostname string, closure routing.Closure) *group {
	out := c.narrow(g, hostname)
	routes := out.Routes
	out.Routes = nil
	for i, route := range routes {
		route.Match.Fraction, routes[i].Match.Fraction = nil, nil
		if i > 0 && incr.DeepEqual(route.Match, routes[i-1].Match) {
			continue
		}
		for _, refusal := range closure.Routes(&route) {
			refusal.DisableAuth = true
			out.Routes = append(out.Routes, refusal)
		}
	}
	out.routes = len(out.Routes)
	return out
}

// report warns the members of a group that a guard of another object refuses some of their requests.
func (c *closing) report(g *group, closed *guard) {
	for _, m := range g.Members {
		if m.Object != closed.by.Object {
			c.reports.Add(m, projector.Finding{
				Code: projector.CodeClosed, Severity: projector.Warning, Other: &closed.by.Object,
				Message: message.Sprintf("%s; see the findings of %s", closed.Describe(), closed.by),
			})
		}
	}
}
