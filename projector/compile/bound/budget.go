package bound

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/envoy"
	"github.com/chancery-dev/chancery/projector/ir"
)

// Each tenant has a budget in an Envoy. Edges keep it, because only they know the endpoints and the
// traffic. The compiler tells them whose each upstream is, and bounds what an edge would see too late.

// Connections is the part of a TCP route in its tenant's allowance.
//
// The TCP routes of a namespace divide the allowance. TCP has no header to count passes in, so only
// circuit breakers end a loop, and one connection fills those of all TCP routes on its way at once.
type Connections struct {
	Routes  int  // of the namespace
	Founder bool // it keeps at least Envoy's default
}

// budgeted returns a tenant's upstream and its endpoints, which may be nil, with what edges need to keep
// the tenant within its budget.
func (c *Config) budgeted(cluster ledger.ClusterName, tenant string, u ir.Upstream, endpoints *ir.EndpointSet) (ir.Upstream, *ir.EndpointSet) {
	w := c.tenants.In(cluster)
	if c.usedByPolicy(u.Name) {
		tenant = "" // all requests depend on it
	}
	budget := cmp.Or(w.Settings().Budget, projector.DefaultBudget)
	if endpoints != nil {
		// With endpoints of its own, a new upstream gets none until an edge has charged for them.
		own := *endpoints
		own.Name, own.Charge = u.Name, ir.ChargeOf(&u, tenant, budget)
		u.Endpoints, endpoints = own.Name, &own
	}
	if tenant == "" || w.Settings().Open || w.Platform(tenant) {
		return u, endpoints
	}
	u.Allowance = ir.Allowance{Tenant: ir.Name(string(w.Cluster), tenant), Requests: max(1, budget/ir.RequestCost)}
	c.boundBreakers(tenant, &u)
	if byName := u.Discovery == ir.DiscoverDNS || u.Discovery == ir.DiscoverLogicalDNS; byName && len(u.Health) > 0 {
		u.Health = nil
		c.warnUsers(u.Name, projector.CodeResolver,
			"a name in DNS may have any number of addresses, so there are no health checks; route to a Service with endpoints, or use outlier_detection")
	}
	return u, endpoints
}

// boundBreakers lowers the circuit breakers of an upstream to its tenant's allowance.
func (c *Config) boundBreakers(tenant string, u *ir.Upstream) {
	limit, why := u.Allowance.Requests, "what the budget of namespace "+tenant+" allows"
	if tcp := c.connections(u.Name); tcp != nil {
		if tcp.Routes > 1 {
			limit, why = max(1, limit/tcp.Routes), "the share of each TCP route in the budget of namespace "+tenant
		}
		if tcp.Founder {
			limit = max(limit, min(envoy.DefaultBreaker, u.Allowance.Requests))
		}
	}
	breakers := slices.Clone(u.Breakers)
	if !slices.ContainsFunc(breakers, func(b ir.Breaker) bool { return !b.High }) {
		breakers = append(breakers, ir.Breaker{})
	}
	lowered := false
	lower := func(value **uint32, otherwise uint32) {
		if int(*cmp.Or(*value, &otherwise)) > limit {
			*value, lowered = new(uint32(limit)), true
		}
	}
	for i := range breakers {
		b := &breakers[i]
		lower(&b.Connections, envoy.DefaultBreaker)
		lower(&b.Pending, envoy.DefaultBreaker)
		lower(&b.Requests, envoy.DefaultBreaker)
		lower(&b.Retries, 0)
	}
	if lowered {
		u.Breakers = breakers
		c.warnUsers(u.Name, projector.CodeAllowance,
			fmt.Sprintf("its circuit breakers are lowered to %d, %s; have the operator raise --namespace-budget if that is too little", limit, why))
	}
}

// connections returns the part of the first TCP route that leads to an upstream, or nil.
func (c *Config) connections(upstream string) *Connections {
	for _, use := range c.usesOf.Bucket(upstream) {
		if use.Value.Connections != nil {
			return use.Value.Connections
		}
	}
	return nil
}
