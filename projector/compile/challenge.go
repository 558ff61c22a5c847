package compile

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

// Whoever answers the challenges of a certificate authority for a hostname can get certificates for it.
// So these paths are not self-service: they belong to the hostname.

// barChallenges notes the groups of a virtual host that could match challenges, and must not. It drops
// those that match nothing else.
func (c *compiler) barChallenges(k hostKey, h *routing.Host, r *routed) {
	var ownerOf func(*group) string
	for _, g := range r.groups {
		if g.route.Founder || !strings.HasPrefix(projector.ChallengePrefix, g.route.Path) && !strings.HasPrefix(g.route.Path, projector.ChallengePrefix) {
			continue
		}
		w := world{c, g.Cluster}
		if w.platform(g.First.Object.Namespace) || c.claimFor(g) != nil {
			continue
		}
		if ownerOf == nil {
			ownerOf = c.owners(h)
		}
		if ownerOf(g) == "" && c.ownsHostname(h, g) {
			continue
		}
		if g.ACME {
			for _, m := range g.Members {
				c.report(m.Object, "challenge", k.about()+" "+m.String(), []projector.Finding{w.guarded(projector.Finding{
					Code: projector.CodeHostTaken, Severity: projector.Warning, Path: "spec.hostname",
					Message: fmt.Sprintf("it gets no requests on Host %q, where it could answer the certificate challenges of other namespaces; name an exact hostname of your own", h.Hostname),
				})})
			}
		}
		if !w.Settings().Open {
			if r.barred == nil {
				r.barred = map[*group]bool{}
			}
			r.barred[g] = true
		}
	}
	if len(r.barred) > 0 {
		r.groups = slices.DeleteFunc(slices.Clone(r.groups), func(g *group) bool { return g.ACME && r.barred[g] })
	}
}

// ownsHostname reports whether the hostnames for which a Host serves a group belong to the group's tenant, or
// to nobody.
func (c *compiler) ownsHostname(h *routing.Host, g *group) bool {
	w := world{c, h.Key.Object.Cluster}
	owner := w.owner(h)
	if owner != "" && (w.given(h) || !routing.IsGlob(h.Hostname)) {
		return owner == g.route.Tenant
	}
	if g.route.Host == "" || routing.IsGlob(g.route.Host) {
		return false
	}
	since := c.namedSince(g)
	if owner != "" {
		switch wildcard := w.claim(h.Key.Object, routing.HostClaim(h.Hostname)); {
		case wildcard.Compare(since) >= 0:
		case owner != g.route.Tenant:
			return false
		default:
			since = wildcard
		}
	}
	return c.namedBefore(g.First, g.route.Host, since) == nil
}

// namedSince returns the standing of a tenant's claim to the exact hostname of its group. A route that only
// answers challenges makes no such claim, so the result may be younger than all claims.
func (c *compiler) namedSince(g *group) projector.Standing {
	w := world{c, g.Cluster}
	if since, ok := w.names(g); ok {
		return since
	}
	for _, e := range c.x.groupsHost.bucket(named{g.Cluster, g.route.Host}) {
		if since, ok := w.names(e.value); ok && e.value.route.Tenant == g.route.Tenant {
			return since
		}
	}
	return projector.Standing{Since: math.MaxInt64}
}

// withoutChallenges keeps routes from matching challenges.
func withoutChallenges(routes []ir.Route) {
	for i := range routes {
		m := &routes[i].Match
		m.Headers = append(slices.Clip(m.Headers), ir.HeaderMatch{Name: ":path", Value: ir.StringMatch{Prefix: projector.ChallengePrefix, Invert: true}})
	}
}
