package compile

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

// policyUser begins the user of an upstream that a policy asks.
const policyUser = "policy "

// readPolicy makes what the services of one role do with all requests of a cluster.
func (c *compiler) readPolicy(k policyKey) {
	w := world{c, k.cluster}
	read := func(units []routing.Unit) routing.Policy {
		return c.reader.Policy(w, units, func(h ir.HTTP, n *routing.Backend) error {
			if err := c.writableUpstream(k.cluster, n); err != nil {
				return err
			}
			return tryHTTP(h, h.Filters...)
		})
	}
	var units []routing.Unit
	for _, e := range c.x.policyUnits.bucket(k) {
		u := e.value
		o := choose(c, u, func(_ reader, u routing.Unit) (routing.Unit, []projector.Finding, bool) {
			p := read([]routing.Unit{u})
			return u, p.Findings[u.Key], len(p.Backends) > 0
		})
		if !o.state.Serving.IsZero() { // one that is of no use by itself is replaced
			c.report(u.Key.Object, "policy last good", u.Key.String(), o.found)
			c.setState(u.Key.Object, "policy last good", u.Key.String(), o.state)
			u = o.value
		}
		units = append(units, u)
	}
	p := read(units)
	for _, u := range slices.SortedFunc(maps.Keys(p.Findings), routing.UnitKey.Compare) {
		c.report(u.Object, "policy", u.String(), p.Findings[u])
	}
	for _, u := range p.Rejected {
		c.setState(u.Object, "policy", u.String(), state{State: projector.Rejected})
	}
	for i := range p.Backends {
		n, by := &p.Backends[i], p.By[i]
		user := policyUser + fmt.Sprintf("%d %s %s", k.role, k.cluster, by[0])
		c.t.upstreamUses.put(useKey{n.Upstream.Name, user}, c.passing.use(n, by))
	}
	if p.Filter != nil || p.Tracing != nil || len(p.Logs) > 0 {
		c.t.policies.put(k, routing.Policy{Filter: p.Filter, Domain: p.Domain, Tracing: p.Tracing, Logs: p.Logs, Backends: p.Backends})
	}
}

// samePolicy reports whether the filters of two clusters ask the same service in the same way.
func (c *compiler) samePolicy(a ledger.ClusterName, p routing.Policy, b ledger.ClusterName, q routing.Policy) bool {
	return p.Filter != nil && q.Filter != nil && deep(unnamed(*p.Filter), unnamed(*q.Filter)) &&
		slices.EqualFunc(p.Backends, q.Backends, func(m, n routing.Backend) bool { return deep(c.reached(a, m), c.reached(b, n)) })
}

// unnamed returns a filter without the name of its upstream, which has that of the cluster.
func unnamed(f ir.Filter) ir.Filter {
	if f.ExtAuthz != nil {
		f.ExtAuthz = new(*f.ExtAuthz)
		f.ExtAuthz.Upstream = ""
	}
	if f.RateLimit != nil {
		f.RateLimit = new(*f.RateLimit)
		f.RateLimit.Upstream = ""
	}
	return f
}

// reached returns the upstream of a cluster's backend for comparison with another cluster's. Services and
// Secrets of the same name are the same only in a shared namespace.
func (c *compiler) reached(cluster ledger.ClusterName, n routing.Backend) ir.Upstream {
	shared := func(namespace string) bool {
		return world{c, cluster}.Settings().Shares(cluster, namespace)
	}
	local := func(name string) string { return strings.TrimPrefix(name, string(cluster)) }
	u := n.Upstream
	switch s := n.Service; {
	case s != routing.NamespacedName{} && shared(s.Namespace):
		u.Endpoints = ir.Name(s.Namespace, s.Name)
	case s != routing.NamespacedName{} && world{c, cluster}.Settings().Federation(cluster) != nil:
		u.Endpoints = string(cluster) // one address is another Service in each cluster
	case s != routing.NamespacedName{}:
		c.addressed.read(c.g, hashOf(placed{cluster, s.Namespace, s.Name}))
		u, _ = c.at(cluster, &n)
	case n.Endpoints != nil && (shared(n.Endpoints.Namespace) || n.Endpoints.Consul != ir.Consul{}):
		u.Endpoints = local(u.Endpoints)
	}
	if u.TLS != nil && !slices.ContainsFunc(n.Secrets, func(s ir.SecretRef) bool { return !shared(s.Namespace) }) {
		u.TLS = new(*u.TLS)
		u.TLS.Certificate, u.TLS.CA = local(u.TLS.Certificate), local(u.TLS.CA)
	}
	u.Name, u.AltStat, u.Addresses = "", "", ""
	return u
}
