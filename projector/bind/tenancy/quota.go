package tenancy

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// A large configuration slows down every change in a fleet. So each namespace has a quota for each role of resource that
// reaches Envoy. Its oldest resources are served until the quota is used up. Founders and the platform have no quota.

// charge is what one resource costs against its namespace's quota, in plain routes.
type charge struct {
	role     routing.Role
	first    ledger.Position
	cost     int
	upstream string // counts once, however many have it
	backend  int    // what that costs beyond a plain one
	// The members of a group add headers and the like to each other's routes. shared is what this member adds to each other
	// one.
	group  string
	shared int
}

// AddQuota adds the rule that finds the resources of a role that are beyond their namespace's quota. Call it
// after adding the rules that charge them, and before those that ask Exceeds.
func (t *Rules) AddQuota(role routing.Role) {
	inNamespace := func(k routing.UnitKey, v charge) (projector.Place, bool) {
		return projector.PlaceOf(k.Object), v.role == role
	}
	charges := incr.IndexSome(t.charges, inNamespace, func(a, b *incr.Entry[routing.UnitKey, charge]) int {
		if a.Value.first != b.Value.first {
			return cmp.Compare(a.Value.first, b.Value.first)
		}
		return a.Key.Compare(b.Key)
	})
	incr.EachBucket(charges, "quota", func(k projector.Place) { t.findExcess(charges.Bucket(k)) })
}

// findExcess marks the resources that do not fit into a quota. charges has those of one namespace and role, oldest first.
func (t *Rules) findExcess(charges []*incr.Entry[routing.UnitKey, charge]) {
	left, upstreams := t.quota(), map[string]bool{"": true}
	if charges[0].Value.role == routing.RoleListener {
		left = t.listenerQuota()
	}
	groups := map[string]struct{ members, shared int }{}
	for _, e := range charges {
		g := groups[e.Value.group]
		cost := e.Value.cost + g.shared + g.members*e.Value.shared
		if !upstreams[e.Value.upstream] {
			cost += e.Value.backend
		}
		if cost > left || g.members == projector.MaxLater {
			t.excess.Put(e.Key, struct{}{})
			continue
		}
		left -= cost
		upstreams[e.Value.upstream] = true
		if e.Value.group != "" {
			g.members, g.shared = g.members+1, g.shared+e.Value.shared
			groups[e.Value.group] = g
		}
	}
}

// ReportExcess adds the rule that reports the resources beyond a quota. Call it after every AddQuota.
func (t *Rules) ReportExcess() { incr.Each(t.excess, "excess", t.reportExcess) }

func (t *Rules) reportExcess(k routing.UnitKey, _ struct{}) {
	n := t.quota()
	t.Refuse(k, projector.Finding{
		Code: projector.CodeQuota,
		Message: message.Sprintf("older objects use up the quota of namespace %s, which is %d plain routes (%d with one match), %d hosts, %d TCP routes and %d HTTP ports or wildcards with TLS; "+
			"a regular expression in a route for all paths can count as %d routes, and each use of a large CA bundle or CRL "+
			"as one for every %d KiB; delete some, or have the operator raise --namespace-quota",
			k.Object.Namespace, n, projector.MaxLater, n/hostCost, t.TCPQuota(), t.listenerQuota()/scopesCost, longComparisonCost, trustKiB),
	})
}

func (t *Rules) quota() int { return cmp.Or(t.Settings().Quota, projector.DefaultQuota) }

// listenerQuota returns the quota for Gateways and ListenerSets. However small the other quotas are, it has room for one
// port with a wildcard certificate.
func (t *Rules) listenerQuota() int { return max(t.quota(), 2*scopesCost) }

// Meter returns the meter for reading a route or a rule, or nil if the resource has no quota. The quota bounds what Envoys
// get, but is known only after reading. The meter bounds the reading. Call it once in a node of a metered rule.
func (t *Rules) Meter(u routing.Unit) *incr.Meter {
	o, w := u.Key.Object, t.In(u.Key.Object.Cluster)
	if t.Settings().Open || w.Platform(o.Namespace) {
		return nil
	}
	claims, _ := u.Resource.Claims(u)
	if slices.ContainsFunc(claims, func(claim string) bool { return strings.HasPrefix(claim, routing.MatchClaims) && w.uncharged(o, claim) }) {
		return nil
	}
	return t.g.Meter(projector.PlaceOf(o), int64(u.FirstPosition), t.Settings().WorkLimit())
}

// BeyondMeter returns the finding for a resource that was not read because its Meter stopped.
func (t *Rules) BeyondMeter(k routing.UnitKey) projector.Finding {
	return projector.Finding{
		Code: projector.CodeQuota, Severity: projector.Error,
		Message: message.Sprintf("it is not read, because the routes of namespace %s up to this one are far beyond its quota of %d plain routes; "+
			"delete or simplify some, also those that are refused, or have the operator raise --namespace-quota", k.Object.Namespace, t.quota()),
	}
}

// TCPQuota returns how many TCP routes a namespace may add.
func (t *Rules) TCPQuota() int { return t.quota() / tcpCost }

// Exceeds reports whether a resource is not served, because it is beyond its namespace's quota.
func (t *Rules) Exceeds(k routing.UnitKey) bool {
	_, is := t.excess.Get(k)
	return is && !t.Settings().Open
}

// Charged reports whether a resource counts against a quota.
func (t *Rules) Charged(k routing.UnitKey) bool {
	_, is := t.charges.Get(k)
	return is
}

// ChargeHost counts a Host against its namespace's quota.
func (t *Rules) ChargeHost(u routing.Unit, h *routing.Host) {
	if w := t.In(u.Key.Object.Cluster); !w.Platform(u.Key.Object.Namespace) && !w.Founded(u) {
		cost := hostCost
		if h.TLS != nil {
			cost = serverNameCost(h.Hostname)
		}
		t.charges.Put(u.Key, charge{role: u.Role, first: u.FirstPosition, cost: cost + trustCost(h.Secrets)})
	}
}

// ChargeTCP counts a TCP route against its namespace's quota. terminating returns the secrets with which
// its TLS is terminated.
func (t *Rules) ChargeTCP(m *routing.TCPRule, terminating func() []ir.SecretRef) {
	if o := m.Key.Object; !t.In(o.Cluster).uncharged(o, m.Claim) {
		cost := tcpCost + trustCost(m.Backend.Secrets) + trustCost(terminating())
		t.charges.Put(m.Key, charge{role: routing.RoleTCP, first: m.FirstPosition, cost: cost})
	}
}

// ChargeRule counts a rule against its namespace's quota, and reports whether it does.
func (t *Rules) ChargeRule(m *routing.Rule) bool {
	claims := m.Basis
	if len(claims) == 0 {
		claims = []string{routing.MatchClaim(m.Matches)}
	}
	if o := m.Key.Object; !slices.ContainsFunc(claims, func(claim string) bool { return !t.In(o.Cluster).uncharged(o, claim) }) {
		return false
	}
	v := charge{role: routing.RoleRule, first: m.FirstPosition, upstream: m.Backend.Upstream.Name, group: m.GroupID}
	v.backend = trustCost(m.Backend.Secrets)
	v.cost = CostOf([]ir.Route{m.Route}, t.digester.Size(&m.Route, &m.Backend))
	v.shared = v.cost - 1 + len(m.Route.AddRequestHeaders) + len(m.Route.AddResponseHeaders)
	v.cost += hostnameCost(&m.Route.Match) + everyPathCost(&m.Route.Match) + m.PolicyCost
	if len(m.Routes) > 0 { // a port gets those for one scheme
		v.cost += CostOf(m.Routes, t.digester.Size(&m.Routes)) / 2
		v.backend += hostCost * len(m.Services)
	}
	t.charges.Put(m.Key, v)
	return true
}

// RouteCost returns what one route costs an Envoy, in plain routes.
func (t *Rules) RouteCost(r *ir.Route) int {
	return costOf([]ir.Route{*r}, t.digester.Size(r), t.regexSizes.of) + hostnameCost(&r.Match) + everyPathCost(&r.Match)
}

// ChargeRoutes counts a resource with several routes against the quota that rules have. claim is its MatchClaim, and
// cost the sum of RouteCost.
func (t *Rules) ChargeRoutes(u routing.Unit, claim string, cost int, backends []*routing.Backend) {
	if o := u.Key.Object; t.In(o.Cluster).uncharged(o, claim) {
		return
	}
	cost = max(cost, len(backends)) // each route pays for one upstream; mirrors and weights of 0 have no route
	t.charges.Put(u.Key, charge{role: routing.RoleRule, first: u.FirstPosition, cost: cost})
}

// ChargePorts counts a resource that opens ports for hostnames against its namespace's quota for routing.RoleListener.
// httpPorts counts those of the ports that serve HTTP or HTTPS. serverNames has the hostnames that serve HTTPS, and others
// counts the rest and further certificates. anchorBytes is the sum, over its hostnames, of the trust anchors by which they verify clients.
func (t *Rules) ChargePorts(u routing.Unit, ports, httpPorts int, serverNames []string, others, anchorBytes int) {
	if w := t.In(u.Key.Object.Cluster); !w.Platform(u.Key.Object.Namespace) && !w.Founded(u) {
		cost := (ports-httpPorts)*tcpCost + httpPorts*scopesCost + others*hostCost + AnchorCost(anchorBytes)
		for _, name := range serverNames {
			cost += serverNameCost(name)
		}
		t.charges.Put(u.Key, charge{role: routing.RoleListener, first: u.FirstPosition, cost: cost})
	}
}

// uncharged reports whether an object's claim is exempt from quotas, because the object is a founder or the platform's.
func (w View) uncharged(o ledger.ObjectKey, claim string) bool {
	return w.Standing(o, claim).Founder() && !w.joinedLater(o, claim) || w.Platform(o.Namespace)
}
