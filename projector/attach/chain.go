package attach

import (
	"fmt"
	"slices"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile/bound"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/tenancy"
)

// bindChain decides whose certificate a server name has, and puts its chain. It returns the Hosts that may be served on it.
func (vh *vhosts) bindChain(k bound.ChainKey, es []*attachment) (served []*attachment) {
	if tcp, ok := vh.tcp.tcpChains.Get(k); ok {
		for _, e := range es {
			if !e.Value.Host.Implied {
				vh.tcpTakes(k, e.Value.Host, tcp)
			}
		}
		return nil
	}
	cluster := vh.ownerOf(es)
	var winner *routing.Host
	for _, e := range es {
		if h := e.Value.Host; h.Key.Object.Cluster == cluster && (winner == nil || yields(winner, h)) {
			winner = h
		}
	}
	for _, e := range es {
		switch h := e.Value.Host; {
		case h.Key.Object.Cluster != cluster:
			if !h.Implied && !vh.tenants.Coexists(h, winner) {
				vh.hostTaken(h, winner.Key)
			}
		case h.Context == winner.Context || h.Inline:
			served = append(served, e)
		default:
			vh.reports.Add(h.Key, projector.Finding{
				Code: projector.CodeHostTLS, Severity: projector.Error, Path: "spec.hostname", Other: &winner.Key.Object,
				Message: fmt.Sprintf("%s has server name %q with other TLS settings and takes precedence; this Host is not served by TLS", winner.Key, k.ServerName),
			})
		}
	}
	h := vh.presented(k, vh.withInlineCertificates(winner, served))
	vh.out.PutChain(k, bound.Chain{TLS: h.TLS, Manager: string(cluster), Owners: []unitID{incr.Intern(h.Key)}}, h.Secrets)
	return served
}

// presented returns a Host with the TLS settings of its chain. They stay as they are where others are served
// with a valid certificate.
func (vh *vhosts) presented(k bound.ChainKey, h *routing.Host) *routing.Host {
	w := vh.tenants.In(h.Key.Object.Cluster)
	if w.Owner(h) == "" {
		return h
	}
	wide, g := vh.rivals.certifier(h, vh.rivals.wider(h))
	if wide == nil || !vh.attachments.beside(k, wide) {
		return h
	}
	f := projector.Finding{
		Code: projector.CodeHostTaken, Severity: projector.Warning, Path: "spec.tlsSecret", Other: &g.First.Object,
		Message: fmt.Sprintf("it is served with the certificate and TLS settings of %s, with which %s was served at %q first; to use your own, ask the platform team for a Host with the annotation %s: %s",
			wide.Key, g.First, h.Hostname, projector.GivenAnnotation, w.Owner(h)),
	}
	with := *h
	if w.Settings().Open {
		f.Severity, f.Message = projector.Info, tenancy.GuardedWould+f.Message
	} else {
		with.TLS, with.Secrets = wide.TLS, wide.Secrets
	}
	vh.reports.Add(h.Key, f)
	return &with
}

// tcpTakes reports a Host whose server name TCPMappings take on a port.
func (vh *vhosts) tcpTakes(k bound.ChainKey, h *routing.Host, g *routing.TCPGroup) {
	if g.Cluster != h.Key.Object.Cluster {
		vh.hostTaken(h, g.First)
		return
	}
	vh.reports.Add(h.Key, projector.Finding{
		Code: projector.CodePortShared, Severity: projector.Warning, Path: "spec.hostname", Other: &g.First.Object,
		Message: fmt.Sprintf("%s takes the TLS connections for %q on port %d: the %s is not served to them", g.First, k.ServerName, g.Bound.Port, h.Key.Kind),
	})
}

// misdirected is the status that makes a client open another connection (RFC 9110, 15.5.20).
const misdirected = 421

// refuseUnverified has a Host with a wildcard refuse the requests for which somebody else's Host requires
// a client certificate. Clients choose the server name, so they could avoid the check otherwise. It does
// not matter whether that Host is served: who keeps it out must not switch its protection off.
func (vh *vhosts) refuseUnverified(k bound.HostKey, wide *routing.Host, r *routed) {
	w := vh.tenants.In(wide.Key.Object.Cluster)
	if !routing.IsGlob(wide.Hostname) || w.Settings().Open {
		return
	}
	founder := func(h *routing.Host) bool { return w.Standing(h.Key.Object, routing.HostClaim(h.Hostname)).Founder() }
	guards := map[string][]*routing.Host{} // by hostname
	for _, e := range vh.hosts.hostsRequiring.Bucket(w.Cluster) {
		switch h := e.Value; {
		case routing.Within(wide.Hostname, h.Hostname): // see presented
		case w.Owner(h) == w.Owner(wide), founder(h) && founder(wide): // Emissary's rules apply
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
		if g.ACME || g.Route.Host == "" || !slices.ContainsFunc(routing.Above(g.Route.Host), guarded) {
			continue
		}
		refused := vh.groups.derive(g, "unverified")
		for i, route := range refused.Routes {
			refused.Routes[i] = ir.Route{
				Name: route.Name, Match: route.Match, Metadata: route.Metadata, DisableAuth: true,
				Action: ir.Action{Direct: &ir.Direct{Status: misdirected, Body: "this host requires a client certificate\n"}},
			}
		}
		r.groups[i] = r.like(refused, g)
	}
}
