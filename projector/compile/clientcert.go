package compile

import (
	"slices"

	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

// misdirected is the status that makes a client open another connection (RFC 9110, 15.5.20).
const misdirected = 421

// verifies reports whether a Host asks clients for certificates.
func verifies(h *routing.Host) bool {
	return h.TLS != nil && (h.TLS.ClientCA != "" || h.TLS.RequireCert)
}

// refuseUnverified has a Host with a wildcard refuse the requests for which somebody else's Host requires
// a client certificate. Clients choose the server name, so they could avoid the check otherwise. It does
// not matter whether that Host is served: who keeps it out must not switch its protection off.
func (c *compiler) refuseUnverified(k hostKey, wide *routing.Host, r *routed) {
	w := world{c, wide.Key.Object.Cluster}
	if !routing.IsGlob(wide.Hostname) || w.Settings().Open {
		return
	}
	founder := func(h *routing.Host) bool { return w.claim(h.Key.Object, routing.HostClaim(h.Hostname)).Founder() }
	guards := map[string][]*routing.Host{} // by hostname
	for _, e := range c.x.hostsRequiring.bucket(w.cluster) {
		switch h := e.value; {
		case routing.Within(wide.Hostname, h.Hostname): // see presented
		case w.owner(h) == w.owner(wide), founder(h) && founder(wide): // Emissary's rules apply
		case k.chain.tls || h.Action != routing.ActionRoute:
			guards[h.Hostname] = append(guards[h.Hostname], h)
		}
	}
	if len(guards) == 0 {
		return
	}
	for i, g := range r.groups {
		protects := func(h *routing.Host) bool {
			owner := w.owner(h)
			return (owner == g.route.Tenant || owner == "" && g.route.Tenant != w.owner(wide)) && h.Takes(&g.Group)
		}
		guarded := func(name string) bool { return slices.ContainsFunc(guards[name], protects) }
		if g.ACME || g.route.Host == "" || !slices.ContainsFunc(above(g.route.Host), guarded) {
			continue
		}
		refused := c.derive(g, "unverified")
		for i, route := range refused.Routes {
			refused.Routes[i] = ir.Route{
				Name: route.Name, Match: route.Match, Metadata: route.Metadata, DisableAuth: true,
				Action: ir.Action{Direct: &ir.Direct{Status: misdirected, Body: "this host requires a client certificate\n"}},
			}
		}
		if r.groups[i] = refused; r.as[g] != nil {
			r.as[refused] = r.as[g]
		}
	}
}
