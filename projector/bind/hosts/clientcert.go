package hosts

import (
	"slices"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/bound"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// A client certificate is asked for in the handshake, before any request. So a valid resource can require one in vain: if
// no Host uses it, if another Host has its server name, or if the client names another server. This file finds these cases.

func requiresCertificate(t *ir.ServerTLS) bool { return t != nil && t.RequireCert }

// sameClients reports whether every client that the TLS settings got accept is also accepted by the settings want.
func sameClients(got, want *ir.ServerTLS) bool {
	return !requiresCertificate(want) || requiresCertificate(got) && got.ClientCA == want.ClientCA
}

// closeUnused refuses requests for the hostnames for which a TLSContext requires client certificates but their Hosts do not.
func (gd *guards) closeUnused(k routing.UnitKey, ctx *routing.TLS) {
	if !ctx.RequireCert || gd.tenants.Settings().FailOpen {
		return
	}
	var unused []routing.Guard
	for _, hostname := range ctx.Hosts {
		h := gd.unverifiedHost(k, hostname)
		if h == nil || !gd.verifiedTCP.Empty(named{k.Object.Cluster, hostname}) {
			continue
		}
		gd.reports.Add(k, projector.Finding{
			Code: projector.CodeUnusedContext, Severity: projector.Error, Path: "spec.hosts",
			Message: message.Sprintf("%s serves %q without client certificates; give the hostname a Host with tlsContext: {name: %s}", h.Key, message.Hostname(hostname), k.Name),
		})
		unused = append(unused, routing.Guard{
			Hostname: hostname, Subdomains: true, Unverified: true, Protection: routing.ClientCertificates, Remedy: routing.UnlessFailOpen,
		})
	}
	if len(unused) > 0 {
		gd.closed.Put(guardKey{unit: k, node: gd.g.Node()}, gd.withRights(routing.Unit{Key: k}, nil, unused...))
	}
}

// unverifiedHost returns a Host that serves a TLSContext's hostname without requiring client certificates, or nil. For a
// wildcard it returns nil if any Host uses the TLSContext, because the wildcard then only says which Hosts may use it.
func (gd *guards) unverifiedHost(context routing.UnitKey, hostname string) *routing.Host {
	cluster := context.Object.Cluster
	verifies := func(e *incr.Entry[unitID, *routing.Host]) bool { return requiresCertificate(e.Value.TLS) }
	if !match.IsGlob(hostname) {
		for _, pattern := range match.Above(hostname) {
			switch closest := gd.hosts.hostsNamed.Bucket(named{cluster, pattern}); {
			case slices.ContainsFunc(closest, verifies):
				return nil
			case len(closest) > 0:
				return closest[0].Value
			}
		}
		return nil
	}
	for _, e := range gd.hosts.hostsRequiring.Bucket(cluster) {
		if e.Value.Context == context.String() {
			return nil
		}
	}
	for _, e := range gd.hosts.hostsAll.Bucket(cluster) {
		if !verifies(e) && match.GlobsOverlap(e.Value.Hostname, hostname) {
			return e.Value
		}
	}
	return nil
}

// overriddenBy returns a closed guard for each attached Host that requires client certificates which the chain does not ask
// for. The chain has the TLS settings of the Host presented.
func (gd *guards) overriddenBy(presented *routing.Host, attached []*attachment) (closed []*guard) {
	for _, e := range attached {
		h := e.Value.Host
		if sameClients(presented.TLS, h.TLS) || h.Key.Object.Cluster != presented.Key.Object.Cluster || gd.tenants.Settings().FailOpen {
			continue
		}
		closed = append(closed, gd.withRights(routing.Unit{Key: h.Key}, []string{routing.HostClaim(h.Hostname)}, routing.Guard{
			Hostname: h.Hostname, Subdomains: true, TLS: true, Protection: routing.ClientCertificates, Remedy: routing.UnlessFailOpen,
		})...)
	}
	return closed
}

// refusesTCP rejects a group of TLS TCPMappings if a protection of its hostname is not in force, and reports whether it did.
func (gd *guards) refusesTCP(g *routing.TCPGroup) (refused bool) {
	if g.TLS == nil {
		return false
	}
	w := gd.tenants.In(g.Cluster)
	for _, closed := range gd.overlapping(g.Cluster, g.Host) {
		allRequests := closed.Path == "" && !closed.Insecure
		ofHost := closed.Fallback && allRequests && !gd.hasCloserHost(g, closed.Hostname)
		if !ofHost && (!closed.Unverified || requiresCertificate(g.TLS)) {
			continue
		}
		first, _ := gd.tcp.tcpMappings.Get(g.First)
		if !closed.mayClose(w.Tenant(g.First.Object.Namespace), w.Standing(g.First.Object, first.Claim).Founder()) && !w.Settings().Open {
			continue
		}
		refused = true
		gd.rejectAll(g.Members, projector.Finding{
			Code: projector.CodeClosed, Severity: projector.Error, Other: &closed.by.Object,
			Message: message.Sprintf("a protection is not in force (%s), so connections for %q are refused; see the findings of %s",
				closed.Protection, message.Hostname(g.Host), closed.by),
		})
	}
	return refused
}

// hasCloserHost reports whether a Host with TLS covers the hostname of a TCP group more closely than a pattern does.
func (gd *guards) hasCloserHost(g *routing.TCPGroup, pattern string) bool {
	for _, hostname := range match.Above(g.Host) {
		if match.Within(pattern, hostname) {
			return false
		}
		for _, e := range gd.hosts.hostsNamed.Bucket(named{g.Cluster, hostname}) {
			if e.Value.TLS != nil {
				return true
			}
		}
	}
	return false
}

// refuseUnverified makes a wildcard Host refuse requests for hostnames whose own Host requires a client certificate. Otherwise
// a client could avoid the check by connecting with another server name. This applies even if that Host is not served, so that
// displacing a Host does not switch its protection off.
func (vh *vhosts) refuseUnverified(k bound.HostKey, wide *routing.Host, r *routed) {
	w := vh.tenants.In(wide.Key.Object.Cluster)
	if !match.IsGlob(wide.Hostname) || w.Settings().Open && w.Settings().FailOpen {
		return
	}
	founder := func(h *routing.Host) bool { return w.Standing(h.Key.Object, routing.HostClaim(h.Hostname)).Founder() }
	guards := map[string][]*routing.Host{} // by hostname
	for _, e := range vh.hosts.hostsRequiring.Bucket(w.Cluster) {
		h := e.Value
		together := w.Settings().Open || w.Owner(h) == w.Owner(wide) || founder(h) && founder(wide)
		switch {
		case match.Within(wide.Hostname, h.Hostname): // see withChainTLS
		case together && (w.Settings().FailOpen || vh.onOtherPort(k.Chain, h)): // this one may be open on purpose
		case together && k.Chain.TLS && sameClients(wide.TLS, h.TLS):
		case k.Chain.TLS || h.Action != routing.ActionRoute:
			guards[h.Hostname] = append(guards[h.Hostname], h)
		}
	}
	if len(guards) == 0 {
		return
	}
	for i, g := range r.groups {
		protects := func(h *routing.Host) bool {
			owner := w.Owner(h)
			return (owner == g.Route.Tenant || owner == "" && g.Route.Tenant != w.Owner(wide)) && h.Takes(&g.Group)
		}
		guarded := func(name string) bool { return slices.ContainsFunc(guards[name], protects) }
		if g.ACME || g.Route.Host == "" || !slices.ContainsFunc(match.Above(g.Route.Host), guarded) {
			continue
		}
		r.groups[i] = r.treatLike(vh.unverified(g), g)
	}
}

// refuseOtherClients makes a Host refuse, over TLS, the groups that ask for another check of clients than it makes. Whichever
// Host has come to serve them, they are then not open.
func (vh *vhosts) refuseOtherClients(h *routing.Host, r *routed) {
	for i, g := range r.groups {
		if g.Clients == nil || h.TLS.ClientCA == g.Clients.ClientCA && sameClients(h.TLS, g.Clients) {
			continue
		}
		r.groups[i] = r.treatLike(vh.unverified(g), g)
		if h.Hostname == g.Host {
			vh.reportAll(g.Members, projector.Finding{
				Code: projector.CodeClosed, Severity: projector.Warning, Other: &h.Key.Object,
				Message: message.Sprintf("it answers 421, because %s has the hostname and does not check clients' certificates as it asks", h.Key),
			})
		}
	}
}

// unverified returns a copy of a group that refuses its requests, because their connection lacks a client certificate.
func (vh *vhosts) unverified(g *group) *group {
	refused := vh.groups.derive(g, "unverified")
	for i, route := range refused.Routes {
		refused.Routes[i] = ir.Route{
			Name: route.Name, Match: route.Match, Metadata: route.Metadata, DisableAuth: true,
			Action: ir.Action{Direct: &ir.Direct{Status: bound.Misdirected, Body: "this host requires a client certificate\n"}},
		}
	}
	return refused
}

// onOtherPort reports whether a Host is served by TLS, but not on the socket of a chain.
func (vh *vhosts) onOtherPort(k bound.ChainKey, h *routing.Host) bool {
	binds := func(e *incr.Entry[routing.UnitKey, *routing.Listener]) bool { return e.Value.TLS && e.Value.Binds(h) }
	return !vh.attachments.sharesPort(k, h) && slices.ContainsFunc(vh.platform.listenersOf.Bucket(h.Key.Object.Cluster), binds)
}
