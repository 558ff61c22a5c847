package hosts

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// A team may bring a Host for a hostname that a wider Host has served. Those who were served there before keep their
// requests, and their certificate.

// previousHost returns the narrowest Host in wider that is not of h's tenant and already covered h's hostname when that
// tenant made the claim, or nil. If tls is set, only Hosts with TLS count.
func (rv *rivals) previousHost(h *routing.Host, wider []*routing.Host, claim string, tls bool) (wide *routing.Host) {
	w := rv.tenants.In(h.Key.Object.Cluster)
	tenant, mine := w.Tenant(h.Key.Object.Namespace), w.Had(h.Key, claim, wider)
	var oldest projector.Standing // of those with the same wildcard, the others are not served
	for _, o := range wider {
		owner, since := w.Owner(o), w.Standing(o.Key.Object, routing.HostClaim(o.Hostname))
		cameLater := !o.Implied && since.Compare(mine) >= 0
		if owner == tenant || tls && o.TLS == nil || cameLater {
			continue
		}
		if owner != "" && claim == routing.HostClaim(h.Hostname) && since.Compare(w.Had(h.Key, routing.HostnameClaim(h.Hostname), wider)) > 0 {
			continue // the tenant had the hostname before this team had the wildcard
		}
		if wide == nil || cmp.Or(len(o.Hostname)-len(wide.Hostname), oldest.Compare(since)) > 0 {
			wide, oldest = o, since
		}
	}
	return wide
}

// inherited returns the wildcard Host that served a hostname before a tenant claimed it, and the groups of other tenants that
// stay on that hostname. A group stays if it is older than the claim, or if its tenant had the group's hostname earlier.
// So does one that a HostClaim entitles, whatever its age. Routes for "/" do not stay. The wildcard Host may differ with and without TLS.
func (rv *rivals) inherited(h *routing.Host, wider []*routing.Host, claim string, tls bool) (wide *routing.Host, groups []*group) {
	wide = rv.previousHost(h, wider, claim, tls)
	if wide == nil {
		return nil, nil
	}
	w := rv.tenants.In(h.Key.Object.Cluster)
	tenant := w.Tenant(h.Key.Object.Namespace)
	hostSince, namedSince := w.Had(h.Key, claim, wider), w.Had(h.Key, routing.HostnameClaim(h.Hostname), wider)
	groups = rv.servedAt(h, wide)
	stays := func(g *group) bool {
		// A team's route for "/" leaves a hostname to the team that names it, but not all hostnames to a wildcard.
		leaves := g.Route.YieldsHostnames() && (g.Route.Platform || !match.IsGlob(h.Hostname))
		if routing.Deleted(g.FirstPosition) || g.Route.Tenant == tenant || leaves {
			return false
		}
		// A Host that checks clients is not refused for a later claim: its own routes would lose that check.
		if !g.Route.Platform && !asksForCertificates(h) && rv.tenants.Entitled(&g.Route) {
			return true
		}
		return w.Precedes(&g.Claimant, h.Hostname, hostSince, namedSince)
	}
	return wide, slices.DeleteFunc(rv.groups.forDefaultHost(wide, groups), func(g *group) bool { return !stays(g) })
}

// servedAt returns, in order, the groups that a wider Host takes and that can match the hostname of h.
func (rv *rivals) servedAt(h, wide *routing.Host) []*group {
	all := *h
	all.Selector, all.Inline = nil, false // whichever groups it takes, it takes the hostname from all
	groups := rv.groups.groupsOf(&all)
	if wide.Selector != nil {
		for _, e := range rv.groups.groupsLabel.Bucket(firstLabel(h.Key.Object.Cluster, wide.Selector)) {
			if e.Value.Host == "" {
				groups = append(groups, e.Value)
			}
		}
		slices.SortStableFunc(groups, (*group).compare)
	}
	return slices.DeleteFunc(groups, func(g *group) bool { return !wide.Takes(&g.Group) })
}

// previousTLSHost looks for a wildcard Host that served other tenants at the hostname of a team's Host before the team came, with a
// valid certificate or a check of clients. It returns that Host and one of those tenants' groups, or nil for both.
func (rv *rivals) previousTLSHost(h *routing.Host, wider []*routing.Host) (*routing.Host, *group) {
	w := rv.tenants.In(h.Key.Object.Cluster)
	claim := routing.HostClaim(h.Hostname)
	if h.TLS == nil || w.Undisputed(h) {
		return nil, nil
	}
	wide := rv.previousHost(h, wider, claim, true)
	if wide == nil {
		return nil, nil
	}
	valid := asksForCertificates(wide) || rv.certificateCovers(wide, h.Hostname)
	// A proxy in front may accept any default certificate. Another one does it no harm, but it cannot present one of its own.
	if locksOut := wide.Fallback && asksForCertificates(h); !valid && !locksOut {
		return nil, nil
	}
	named := w.Had(h.Key, routing.HostnameClaim(h.Hostname), wider)
	_, groups := rv.inherited(h, wider, claim, true)
	for _, g := range groups {
		if !valid && g.Route.Host == "" {
			continue
		}
		if g.Route.Host != "" && match.Within(g.Route.Host, h.Hostname) || g.Route.Standing.Compare(named) <= 0 {
			return wide, g
		}
	}
	return nil, nil
}

// certificateCovers reports whether a Host's certificate is valid for a hostname, as far as is known.
func (rv *rivals) certificateCovers(h *routing.Host, hostname string) bool {
	w := rv.objects.In(h.Key.Object.Cluster)
	for _, ref := range h.Secrets {
		if ref.Use != ir.UseCertificate {
			continue
		}
		s, ok := w.Secret(ref.Namespace, ref.Secret)
		return !ok || s.Names == nil || slices.ContainsFunc(s.Names, func(name string) bool {
			// A wildcard in a certificate stands for one label.
			sameDepth := match.IsGlob(hostname) || strings.Count(name, ".") == strings.Count(hostname, ".")
			return sameDepth && match.GlobsOverlap(strings.ToLower(name), hostname)
		})
	}
	return true
}
