package binder

import (
	"fmt"
	"slices"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile/objects"
	"github.com/chancery-dev/chancery/projector/gateway"
	"github.com/chancery-dev/chancery/projector/internal/report"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

// maxCost is what one HTTPRoute may cost an Envoy, in plain routes. Its listeners, hostnames, matches and backends
// multiply, and founders have no quota.
const maxCost = 10_000

var tooCostly = gateway.Errorf(projector.CodeLimit, "spec",
	"its listeners, hostnames, matches and backends multiply to more than %d plain routes; split it, or attach it to fewer listeners", maxCost)

// route is an HTTPRoute with its references resolved.
type route struct {
	created  string
	first    ledger.Position
	places   []place
	rules    []rule
	backends []*routing.Backend
	claim    string
	cost     int
}

// place is one hostname of a route on a listener that it is attached to.
type place struct {
	parent   string // the field of the parentRef
	listener routing.UnitKey
	port     uint32
	tls      bool
	// written is the hostname as the route has it, which decides about precedence. hostname is its intersection
	// with that of the listener, and narrower says that the listener has others too.
	written, hostname string
	narrower          bool
}

// rule has a route without a match for each share of its requests, in order.
type rule struct {
	field   string
	matches []gateway.Match
	shares  []ir.Route
}

func (b *Binder) readRoute(k ledger.ObjectKey, u routing.Unit) {
	source := u.Resource.(*gateway.Route)
	ours, missing := b.parentsOf(k, source)
	// An invalid route without parents may have had one in the field that cannot be read.
	if !ours && (source.Valid || len(source.Parents) > 0) {
		b.stages.Reports.Set(k, report.Ignored("none of its parents is a Gateway of this installation"))
		if len(missing) > 0 { // it may be meant for this one
			found, _ := findingsOf(u)
			b.stages.Reports.Add(u.Key, slices.Concat(missing, found)...)
		}
		return
	}

	unitsOf := func(o *projector.Object) []routing.Unit { return b.stages.Objects.Decode(o).Units }
	chosen := objects.Choose(b.stages.Objects, u, b.resolveRoute, unitsOf)
	b.stages.Reports.Set(k, chosen.State)
	b.report(k, slices.Concat(missing, chosen.Found)...)
	// Without a last good version, the parts of an invalid route that can be read are served.
	if r := chosen.Value; r != nil && r.cost > 0 {
		r.first = u.FirstPosition
		b.stages.Tenants.ChargeRoutes(u, r.claim, r.cost, r.backends)
		b.routes.Put(k, r)
	}
}

// parentsOf reports whether a route has a parent of this installation, and returns a warning for each that does not exist.
func (b *Binder) parentsOf(k ledger.ObjectKey, r *gateway.Route) (ours bool, missing []projector.Finding) {
	for _, ref := range r.Parents {
		p, exists := b.parents.Get(keyIn(k.Cluster, ref.Kind, ref.Namespace, ref.Name))
		ours = ours || p.ours
		if !exists {
			missing = append(missing, projector.Finding{
				Code: projector.CodeNotAttached, Severity: projector.Warning, Path: ref.Field,
				Message: fmt.Sprintf("there is no Gateway %.100s/%.100s in cluster %s; create it or correct the reference", ref.Namespace, ref.Name, k.Cluster),
			})
		}
	}
	return ours, missing
}

// resolveRoute reads one version of a route. ok is false if its last good version should be served instead.
func (b *Binder) resolveRoute(v objects.View, u routing.Unit) (out *route, found []projector.Finding, ok bool) {
	in, k := u.Resource.(*gateway.Route), u.Key.Object
	found, ok = findingsOf(u)
	out = &route{created: in.Created, claim: in.Claim(k.Name)}
	attached := map[routing.UnitKey]bool{}
	for _, ref := range in.Parents {
		if f := b.attach(v, k, ref, in.Hostnames, attached, &out.places); f != nil {
			found = append(found, *f)
		}
		if len(out.places) > maxCost {
			return nil, append(found, tooCostly), false
		}
	}

	backends := &backends{binder: b, view: v, route: k, resolved: map[gateway.Reference]*routing.Backend{}}
	for i := range in.Rules {
		r := rule{field: in.Rules[i].Field, matches: in.Rules[i].Matches, shares: backends.shares(&in.Rules[i])}
		out.rules = append(out.rules, r)
		out.cost += b.costOf(&r, out.places, maxCost-out.cost)
		if out.cost > maxCost {
			return nil, append(found, tooCostly), false
		}
	}
	out.backends = backends.used
	return out, append(found, backends.found...), ok
}

// attach appends the places that a route gets by one parentRef, apart from those on listeners to which it is attached
// already. It returns a finding if the parent is a Gateway of this installation and does not take the route.
func (b *Binder) attach(
	v objects.View, k ledger.ObjectKey, ref gateway.Parent, hostnames []string, attached map[routing.UnitKey]bool, places *[]place,
) *projector.Finding {
	key := keyIn(k.Cluster, ref.Kind, ref.Namespace, ref.Name)
	p, _ := b.parents.Get(key)
	if !p.ours {
		return nil
	}
	var named, allowed, matched bool
	for i := range p.listeners {
		l := &p.listeners[i]
		otherName, otherPort := ref.Section != "" && ref.Section != l.Name, ref.Port != 0 && ref.Port != l.Port
		if otherName || otherPort {
			continue
		}
		named = true
		if !l.Routes.Allows(k.Namespace, v.NamespaceLabels) {
			continue
		}
		allowed = true
		at := place{parent: ref.Field, listener: partOf(key, l.Field), port: l.Port, tls: l.TLS}
		if !attached[at.listener] {
			more := intersect(at, l.Hostname, hostnames)
			*places = append(*places, more...)
			attached[at.listener] = len(more) > 0
		}
		matched = matched || attached[at.listener]
	}

	var why string
	var reason gatewayv1.RouteConditionReason
	switch {
	case matched:
		return nil
	case allowed:
		why, reason = "has no listener for the route whose hostname matches one of the route's", gatewayv1.RouteReasonNoMatchingListenerHostname
	case named:
		why, reason = "does not allow HTTPRoutes of namespace "+k.Namespace+" there; ask its owner to change allowedRoutes", gatewayv1.RouteReasonNotAllowedByListeners
	default:
		why, reason = "has no listener with this sectionName and port", gatewayv1.RouteReasonNoMatchingParent
	}
	f := gateway.Errorf(projector.CodeNotAttached, ref.Field, "Gateway %s/%s %s", ref.Namespace, ref.Name, why)
	f.Other = &key
	return new(gateway.WithCondition(f, gatewayv1.RouteConditionAccepted, reason))
}

// intersect returns a copy of a place for each hostname that a route has in common with a listener. Of the hostnames
// that cover the whole listener, only the most specific counts.
func intersect(at place, listener string, hostnames []string) (places []place) {
	covering := ""
	for _, hostname := range hostnames {
		switch {
		case routing.Within(listener, hostname):
			if covering == "" || compareHostnames(hostname, covering) < 0 {
				covering = hostname
			}
		case routing.Within(hostname, listener):
			at.written, at.hostname, at.narrower = hostname, hostname, true
			places = append(places, at)
		}
	}
	if covering != "" {
		at.written, at.hostname, at.narrower = covering, listener, false
		places = append(places, at)
	}
	return places
}

// costOf returns what a rule costs in all places of its route. It stops counting beyond limit.
func (b *Binder) costOf(r *rule, places []place, limit int) (cost int) {
	if len(places) == 0 {
		return 0
	}
	dearest := places[max(0, slices.IndexFunc(places, func(p place) bool { return p.narrower }))]
	for i := range r.matches {
		for _, share := range r.shares {
			cost += len(places) * b.stages.Tenants.RouteCost(new(dearest.route(share, &r.matches[i])))
			if cost > limit {
				return cost
			}
		}
	}
	return cost
}

// route returns the route for one share of a match in this place.
func (p place) route(share ir.Route, m *gateway.Match) ir.Route {
	fraction := share.Match.Fraction
	share.Match = m.Match
	share.Match.Fraction = fraction
	if p.narrower {
		share.Match.Host = p.hostname
	}
	if share.Action.Redirect != nil {
		share.Action.Redirect = new(p.redirect(*share.Action.Redirect))
	}
	return share
}

// redirect completes the port of a redirect: the usual one of a new scheme, or else that of the listener.
func (p place) redirect(to ir.Redirect) ir.Redirect {
	own := "http"
	if p.tls {
		own = "https"
	}
	scheme, port := own, p.port
	if to.Scheme != "" {
		scheme, port = to.Scheme, gateway.UsualPort(to.Scheme)
	}
	if to.Port == 0 {
		to.Port = port
	}
	if to.Port != gateway.UsualPort(scheme) {
		return to
	}
	// The usual port should be left out. But Envoy keeps an unusual port of the request unless it is given a host or a port.
	if to.Host == "" {
		to.Host = routing.ExactOnly(p.hostname)
	}
	if to.Host != "" || p.port == gateway.UsualPort(own) {
		to.Port = 0
	}
	return to
}
