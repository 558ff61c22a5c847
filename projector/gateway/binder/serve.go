package binder

import (
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile/bound"
	"github.com/chancery-dev/chancery/projector/gateway"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

// serveRoute puts the matches of a route on those of its listeners that are served, and uses its backends.
func (b *Binder) serveRoute(k ledger.ObjectKey, r *route) {
	key := routing.KeyOf(k)
	if b.stages.Tenants.Exceeds(key) {
		return
	}
	var digester incr.Digester
	trespasses := map[[2]string]bool{} // by hostname and path
	n := 0
	for _, p := range b.openPlaces(k, r.places) {
		listener, sharded := incr.Intern(p.listener), ""
		if p.narrower {
			sharded = routing.ExactOnly(p.hostname)
		}
		for i := range r.rules {
			rule := &r.rules[i]
			for j := range rule.matches {
				m := &rule.matches[j]
				at := [2]string{p.hostname, m.Literal}
				if _, known := trespasses[at]; !known {
					trespasses[at] = b.stages.Tenants.Trespasses(partOf(k, rule.field), p.hostname, m.Literal)
				}
				if trespasses[at] {
					continue
				}
				run := bound.NewRun(sharded, len(rule.shares), func() []ir.Route { return p.routes(rule, m) })
				requests, _ := digester.Digest([]any{p.hostname, &m.Match})
				b.entries.Put(entryKey{k, n}, entry{
					listener: listener, rule: rule.field, hostname: p.written, precedence: m.Precedence,
					created: r.created, first: r.first, requests: requests, run: run,
				})
				n++
			}
		}
	}
	if n == 0 {
		return
	}
	for _, backend := range r.backends {
		b.stages.Out.UseBackend("httproute "+k.String(), bound.Use{Backend: backend, By: []routing.UnitKey{key}})
	}
}

// openPlaces returns the places whose listeners are served. It reports each Gateway that has none of them.
func (b *Binder) openPlaces(k ledger.ObjectKey, places []place) (open []place) {
	served := map[ledger.ObjectKey]bool{} // by Gateway
	for _, p := range places {
		if _, ok := b.open.Get(openKey{p.port, p.listener}); ok {
			open = append(open, p)
			served[p.listener.Object] = true
		}
	}
	for _, p := range slices.CompactFunc(slices.Clone(places), func(x, y place) bool { return x.parent == y.parent }) {
		if parent := p.listener.Object; !served[parent] {
			f := gateway.Errorf(projector.CodeNotAttached, p.parent,
				"the route is attached only to listeners of Gateway %s/%s that are not served; see the findings of the Gateway", parent.Namespace, parent.Name)
			f.Other = &parent
			b.report(k, f)
		}
	}
	return open
}

// routes returns the routes of one match in this place.
func (p place) routes(r *rule, m *gateway.Match) []ir.Route {
	routes := make([]ir.Route, len(r.shares))
	for i, share := range r.shares {
		routes[i] = p.route(share, m)
	}
	return routes
}
