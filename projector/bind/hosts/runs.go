package hosts

import (
	"cmp"
	"slices"
	"unique"

	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/bound"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// variant holds the settings of the Listener and the Host that affect how a group's routes are written. There are few
// variants, and a group caches its run for each.
type variant struct {
	model, action                 unique.Handle[string] // of the Listener and of the Host
	tls, trusted, unauthenticated bool                  // see routing.Attachment
	auth                          bool                  // the chain authenticates
	covered                       bool                  // see routing.Host.Covers
	barred, guest                 bool                  // see routed
}

type variantRun struct {
	variant  variant
	governed *governed // nil without policies
	run      *bound.Run
}

func variantOf(a routing.Attachment) variant {
	return variant{
		model: unique.Make(a.Model), action: unique.Make(a.Host.Action),
		tls: a.TLS, trusted: a.Trusted, unauthenticated: a.Unauthenticated,
	}
}

// of returns v with the fields filled in that depend on the group g and on its Host h.
func (v variant) of(g *group, h *routing.Host, r *routed) variant {
	h = cmp.Or(r.previousHosts[g], h)
	if action := h.ActionFor(&g.Group); action != v.action.Value() {
		v.action = unique.Make(action)
	}
	if !v.tls && requiresCertificate(g.Clients) && v.action.Value() != routing.ActionRoute {
		v.model = unique.Make(routing.ModelInsecure) // whatever a proxy in front says, no certificate was checked
	}
	v.covered, v.barred, v.guest = h.Covers(&g.Group), r.barred[g], r.guests[g]
	return v
}

// routes returns routes with the variant's handling of insecure requests, ACME challenges and authentication applied.
func (v variant) routes(routes []ir.Route, toHTTPS *ir.Redirect) []ir.Route {
	a := routing.Attachment{Model: v.model.Value(), TLS: v.tls, Trusted: v.trusted, Unauthenticated: v.unauthenticated, ToHTTPS: toHTTPS}
	out := a.Routes(routes, v.action.Value())
	if v.barred {
		withoutChallenges(out)
	}
	for i := range out {
		// Redirects and direct responses skip authentication. The override would be a third of their bytes, so it
		// is written only if the chain authenticates.
		if r := &out[i]; len(r.Action.Forward) == 0 && !v.auth {
			r.DisableAuth = false
		}
	}
	return out
}

// maxRuns is the number of encoded runs, one for each variant and set of policies, at which a group's cache is emptied.
const maxRuns = 32

// run returns a group's routes in one variant, as a Run that the group caches. d has its policies, or is nil.
func (vh *vhosts) run(g *group, d *governed, v variant) *bound.Run {
	for _, known := range g.runs {
		if known.variant == v && known.governed.identical(d) {
			return known.run
		}
	}
	hostname, groups := "", vh.groups
	if !g.HostRegex {
		hostname = g.Host
	}
	owner := &g.Route
	if v.guest {
		owner = new(g.Route)
		owner.Guest = true
	}
	run := bound.NewRun(owner, hostname, g.routes, func() []ir.Route {
		routes := v.routes(d.apply(groups.whole(g).Routes), g.ToHTTPS)
		for i := range routes {
			if m := &routes[i].Match; v.covered && m.Host == g.Host {
				m.Host = ""
			}
		}
		return routes
	})
	if len(g.runs) == maxRuns { // each edit of a policy leaves one behind
		g.runs = nil
	}
	g.runs = append(g.runs, variantRun{v, d, run})
	return run
}

type probeKey struct {
	variant variant
	n       int // of the probes
}

type probeRun struct {
	probes []routing.Probe
	run    *bound.Run
}

// probeRoutes returns the routes that answer liveness and readiness probes, cached for each variant.
func (vh *vhosts) probeRoutes(v variant, probes []routing.Probe) *bound.Run {
	k := probeKey{v, len(probes)}
	if known, ok := vh.probes[k]; ok && slices.Equal(known.probes, probes) {
		return known.run
	}
	run := bound.NewBuiltin(v.routes(routing.ProbeRoutes(probes), nil))
	vh.probes[k] = probeRun{probes, run}
	return run
}
