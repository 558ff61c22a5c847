package hosts

import (
	"math"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Whoever answers the challenges of a certificate authority for a hostname can get certificates for it.
// So these paths are not self-service: they belong to the hostname.

// barChallenges marks the groups of a virtual host that could match ACME challenges but may not answer them. It drops the
// groups that match only challenges. isForeign is the result of hostnameOwners.
func (vh *vhosts) barChallenges(h *routing.Host, r *routed, isForeign func(*group) bool) {
	// A regular expression may begin with the prefix of challenges, and have other paths as alternatives.
	onlyChallenges := func(g *group) bool { return g.ACME && g.Route.Path != "/" }
	for _, g := range r.groups {
		mayMatch := strings.HasPrefix(projector.ChallengePrefix, g.Route.Path) || strings.HasPrefix(g.Route.Path, projector.ChallengePrefix)
		if g.Route.Founder || g.Route.Platform || !mayMatch {
			continue
		}
		if vh.tenants.Entitled(&g.Route) || !isForeign(g) && vh.ownsHostname(h, g) {
			continue
		}
		if r.barred == nil {
			r.barred = map[*group]bool{}
		}
		r.barred[g] = true
		if !onlyChallenges(g) || g.Implied {
			continue
		}
		vh.reportAll(g.Members, projector.Finding{ // it names no Host, or a route for "*" would list those of all teams
			Code: projector.CodeHostTaken, Severity: projector.Warning, Path: "spec.hostname",
			Message: "it gets no requests where it could answer the certificate challenges of other teams; name an exact hostname of your own",
		})
	}
	if len(r.barred) > 0 {
		r.groups = slices.DeleteFunc(slices.Clone(r.groups), func(g *group) bool { return onlyChallenges(g) && r.barred[g] })
	}
}

// ownsHostname reports whether the hostnames for which a Host serves a group belong to the group's tenant, or
// to nobody.
func (vh *vhosts) ownsHostname(h *routing.Host, g *group) bool {
	w := vh.tenants.In(h.Key.Object.Cluster)
	owner := w.Owner(h)
	if owner != "" && !match.IsGlob(h.Hostname) {
		return owner == g.Route.Tenant
	}
	if g.Route.Host == "" || match.IsGlob(g.Route.Host) {
		return false
	}
	since := vh.namedSince(g)
	if owner != "" {
		switch wildcard := w.Standing(h.Key.Object, routing.HostClaim(h.Hostname)); {
		case wildcard.Compare(since) >= 0:
		case owner != g.Route.Tenant:
			return false
		default:
			since = wildcard
		}
	}
	return vh.rivals.namedBefore(g.First, g.Route.Host, since) == nil
}

// namedSince returns the age of a tenant's claim to the exact hostname of its group. A route that only answers challenges
// makes no such claim, so the result may be younger than all claims.
func (vh *vhosts) namedSince(g *group) projector.Standing {
	w := vh.tenants.In(g.Cluster)
	if since, ok := w.Named(&g.Claimant); ok {
		return since
	}
	for _, e := range vh.groups.groupsHost.Bucket(named{g.Cluster, g.Route.Host}) {
		if since, ok := w.Named(&e.Value.Claimant); ok && e.Value.Route.Tenant == g.Route.Tenant {
			return since
		}
	}
	return projector.Standing{Since: math.MaxInt64}
}

// withoutChallenges keeps routes from matching challenges.
func withoutChallenges(routes []ir.Route) {
	for i := range routes {
		m := &routes[i].Match
		noChallenge := ir.StringMatch{Prefix: projector.ChallengePrefix, Invert: true}
		m.Headers = append(slices.Clip(m.Headers), ir.HeaderMatch{Name: ":path", Value: noChallenge})
	}
}
