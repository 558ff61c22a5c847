package gateways

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/bind/policies"
	"github.com/chancery-dev/chancery/projector/bind/tenancy"
	"github.com/chancery-dev/chancery/projector/compile/objects"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/internal/report"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/read/gateway"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// maxCost is what one route may cost an Envoy, in plain routes. Its listeners, hostnames, matches and backends
// multiply, and founders have no quota.
const maxCost = 10_000

var tooCostly = gateway.Errorf(projector.CodeLimit, "spec",
	"its listeners, hostnames, matches and backends multiply to more than %d plain routes; split it, or attach it to fewer listeners", maxCost)

// route is a route of any kind with its references resolved.
type route struct {
	age      age
	places   []place
	variants []variant // usually one
	backends []*routing.Backend
	policies []ledger.ObjectKey // the BackendTLSPolicies that name its backends
	attached policies.Set       // that its routes have
	claim    string
	cost     int
	// protected is nil unless a rule has a protection.
	protected *protected
	// precedence is its place among its copies, or nil unless it is shared.
	precedence *projector.Precedence
}

// variant holds a route's resolved rules for all places whose listeners connect to backends in the same way.
type variant struct {
	dialling  dialling
	closedBy  foreignPolicy // of a parent; zero if none closes the rules
	inherited policies.Set  // from the listener
	rules     []rule
}

// place is one hostname of a route on a listener that it is attached to.
type place struct {
	parent   *gateway.Parent
	gateway  ledger.ObjectKey
	listener *listener
	platform []routing.Role // whose resources its requests pass
	variant  int
	// written is the hostname as the route has it, which decides about precedence. hostname is its intersection
	// with that of the listener, and narrower says that the listener has others too.
	written, hostname string
	narrower          bool
}

// rule is a rule of a route with its backends resolved: its matches, and the shares into which it divides their traffic.
type rule struct {
	field   string
	matches []gateway.Match
	shares  []share
	action  string // see actionOf
	// protected means that the rule has a protection, and implied that it refuses other spellings of such a rule's paths.
	protected, implied bool
}

// listenerName identifies a listener as its status does.
type listenerName struct {
	owner ledger.ObjectKey
	name  string
}

// attachment says that a route is attached to a listener.
type attachment struct {
	listener listenerName
	route    ledger.ObjectKey
}

// routeVersion stands for the unit of a route. Decoded routes are an eighth of a compiler's memory, many may be another
// controller's, and most are read only once.
type routeVersion struct {
	digest  ledger.Digest
	first   ledger.Position
	decoded *routing.Unit // nil once it has been read
}

func (v *routeVersion) equal(o *routeVersion) bool { return v.digest == o.digest && v.first == o.first }

// unitOf returns the unit of a route. Only the first call for a version finds it decoded.
func (b *Binder) unitOf(k ledger.ObjectKey, v *routeVersion) routing.Unit {
	if u := v.decoded; u != nil {
		v.decoded = nil
		return *u
	}
	u := b.stages.Objects.DecodeAgain(k, v.digest)
	u.FirstPosition = v.first
	return u
}

func (b *Binder) readRoute(k ledger.ObjectKey, version *routeVersion) {
	u := b.unitOf(k, version)
	source := u.Resource.(*gateway.Route)
	ours, missing := b.parentsOf(b.stages.Objects.For(&u), k, source)
	var chosen objects.Outcome[*route]
	var outcomes []projector.Outcome
	// An invalid route without parents may have had one in the field that cannot be read.
	ours = ours || !source.Valid && len(source.Parents) == 0
	// A protected route may have lost its parent by a typing error, and then keeps its last good version.
	orphaned := source.Orphaned || len(missing) > 0
	if ours || orphaned && source.Protected() {
		chosen, outcomes = b.chooseRoute(u, b.stages.Tenants.Meter(u))
	}
	// Without a last good version, the parts of an invalid route that can be read are served.
	r := chosen.Value
	served := r != nil && len(r.places) > 0 && r.cost > 0
	if !served && (ours || orphaned) {
		b.unserved.Put(k, unserved{source, u.Digest, u.FirstPosition})
	}
	if !served && !ours {
		b.stages.Reports.Set(k, report.Ignored("none of its parents is a Gateway of this installation"))
		if len(missing) > 0 { // it may be meant for this one
			b.stages.Reports.Add(u.Key, slices.Concat(missing, source.Notes.Findings)...)
		}
		return
	}
	b.stages.Reports.AddOutcomes(k, outcomes...)
	b.stages.Reports.Set(k, chosen.State)
	b.report(k, slices.Concat(missing, chosen.Found)...)
	if !served {
		return
	}
	b.stages.Tenants.ChargeRoutes(u, r.claim, r.cost, r.backends)
	b.charged.Put(k, r)
}

// chooseRoute resolves a route, or its last good version. The outcomes are always those of the newest version.
func (b *Binder) chooseRoute(u routing.Unit, work *incr.Meter) (chosen objects.Outcome[*route], outcomes []projector.Outcome) {
	read := func(v objects.View, version routing.Unit) (*route, []projector.Finding, bool) {
		r, found, own, ok := b.resolveRoute(v, u.Key.Object, version.Resource.(*gateway.Route), work)
		if version.Digest == u.Digest {
			outcomes = own
		}
		if r != nil {
			r.age.first, r.precedence = u.FirstPosition, b.precedenceOf(u.Key.Object, version.Digest)
		}
		return r, found, ok
	}
	chosen = objects.Choose(b.stages.Objects, u, read, func(o *projector.Object) []routing.Unit { return b.stages.Objects.Decode(o).Units })
	if work.Stopped() {
		return b.unreadRoute(u)
	}
	if !chosen.State.Serving.IsZero() && gateway.RoutesRequests(u.Key.Kind) {
		b.guardAdditions(u.Key.Object, chosen.Value, u.Resource.(*gateway.Route))
	}
	return chosen, outcomes
}

// unreadRoute returns the rejection and empty outcomes of a route left unread because its namespace's meter ran out.
func (b *Binder) unreadRoute(u routing.Unit) (chosen objects.Outcome[*route], outcomes []projector.Outcome) {
	chosen.State.State, chosen.Found = projector.Rejected, []projector.Finding{b.stages.Tenants.BeyondMeter(u.Key)}
	for _, ref := range u.Resource.(*gateway.Route).Parents {
		if p, _ := b.parents.Get(keyIn(u.Key.Object.Cluster, ref.Kind, ref.Namespace, ref.Name)); p.ours {
			outcomes = append(outcomes, projector.Outcome{Parent: parentName(&ref)})
		}
	}
	return chosen, outcomes
}

// admitRoute attaches a route to its listeners if it is within its namespace's quota, and otherwise records it as unserved.
func (b *Binder) admitRoute(k ledger.ObjectKey, r *route) {
	if b.stages.Tenants.Exceeds(routing.KeyOf(k)) {
		version, _ := b.routeUnits.Get(k)
		u := b.unitOf(k, version)
		b.unserved.Put(k, unserved{u.Resource.(*gateway.Route), u.Digest, u.FirstPosition})
		return
	}
	b.routes.Put(k, r)
	if r.protected != nil {
		b.protected.Put(k, r.protected)
	}
	for _, p := range r.places {
		putOnce(b.attachments, attachment{listenerName{p.listener.owner, p.listener.Name}, k})
	}
	for _, g := range r.gateways() {
		for _, policy := range r.policies {
			b.policyUses.Put(policyUse{policy, g, k}, struct{}{})
		}
	}
}

// gateways returns the distinct Gateways to which a route is attached.
func (r *route) gateways() (keys []ledger.ObjectKey) {
	for i := range r.places {
		if g := r.places[i].gateway; !slices.Contains(keys, g) {
			keys = append(keys, g)
		}
	}
	return keys
}

func (b *Binder) countRoutes(l listenerName) {
	b.stages.Reports.AddOutcomes(l.owner, projector.Outcome{Listener: l.name, Attached: len(b.attachedTo.Bucket(l))})
}

// parentsOf reports whether a route has a parent of this installation, and returns a warning for each that does not exist.
func (b *Binder) parentsOf(v objects.View, k ledger.ObjectKey, r *gateway.Route) (ours bool, missing []projector.Finding) {
	for _, ref := range r.Parents {
		p, exists := b.parents.Get(keyIn(k.Cluster, ref.Kind, ref.Namespace, ref.Name))
		ours = ours || p.ours
		if !exists {
			missing = append(missing, gateway.Warningf(projector.CodeNotAttached, ref.Field,
				"there is no %s %.100s/%.100s in cluster %s; %s", ref.Kind, ref.Namespace, ref.Name, k.Cluster, b.remedyForMissing(v, k, ref.Kind, ref.Name)))
		}
	}
	return ours, missing
}

// maxNamesakes bounds the Gateways or ListenerSets of the same name, in other namespaces, that remedyForMissing looks at.
const maxNamesakes = 8

// remedyForMissing says what to do about a route's parent that does not exist. The usual mistake is to leave out its namespace.
// Only a parent that allows the route is named, since others are none of its author's business.
func (b *Binder) remedyForMissing(v objects.View, route ledger.ObjectKey, kind, name string) string {
	namesakes := b.namesakes.Bucket(keyIn(route.Cluster, kind, "", name))
	for _, e := range namesakes[:min(len(namesakes), maxNamesakes)] {
		if slices.ContainsFunc(e.Value.listeners, func(l listener) bool { return l.allows(v, route) }) {
			return fmt.Sprintf("to attach to the one that allows the route, set the reference's namespace to %s", e.Key.Namespace)
		}
	}
	return "create it or correct the reference"
}

func parentName(ref *gateway.Parent) projector.Parent {
	return projector.Parent{Kind: ref.Kind, Namespace: ref.Namespace, Name: ref.Name, Section: ref.Section, Port: ref.Port}
}

// resolveRoute attaches one version of a route to its parents' listeners, and resolves its rules and backends. ok is false
// if its last good version should be served instead. The results mean nothing if work is stopped.
func (b *Binder) resolveRoute(
	v objects.View, k ledger.ObjectKey, in *gateway.Route, work *incr.Meter,
) (out *route, found []projector.Finding, outcomes []projector.Outcome, ok bool) {
	out, ok = &route{age: age{created: in.Created}, claim: in.Claim(k)}, in.Valid
	whole := in.Notes.Clone()
	in = b.withOwnPolicies(k, in, &whole)
	inherited, orphaned := b.inheritedPolicies(k, in), in.Orphaned
	for i := range in.Parents {
		ref := &in.Parents[i]
		key := keyIn(k.Cluster, ref.Kind, ref.Namespace, ref.Name)
		p, exists := b.parents.Get(key)
		orphaned = orphaned || !exists && b.stages.Objects.InFleet(key) // another fleet may serve its namespace
		if p.ours {
			places := len(out.places)
			listeners, refused := out.attach(v, k, in.Hostnames, ref, &p, inherited)
			if !work.Spend(max(1, len(listeners), len(out.places)-places)) {
				return nil, nil, nil, false
			}
			orphaned = orphaned || len(listeners) == 0
			whole.Add(refused.Findings...)
			outcomes = append(outcomes, projector.Outcome{Parent: parentName(ref), Listeners: listeners, Conditions: refused.Conditions})
		}
	}
	out.noteInherited(&whole)
	own := b.withInheritedPolicies(k, in)
	if guarding := b.withListenersProtections(k, own); guarding.Protected() && gateway.RoutesRequests(k.Kind) {
		out.protected = &protected{version: guarding, own: own, orphaned: orphaned}
		if orphaned && len(out.places) == 0 { // other routes would get the requests of its last good version
			ok = false
		}
	}
	if len(out.variants) == 0 { // its backends have findings all the same
		out.variants = []variant{{dialling: dialling{passthrough: k.Kind == "TLSRoute"}}}
	}
	bs := &backends{
		binder: b, view: v, route: k, notes: &whole, work: work,
		policies: map[ledger.ObjectKey]bool{}, resolved: map[backendKey]*routing.Backend{},
	}
	if !b.resolveRules(out, in.Rules, bs) {
		gateway.Fail(&whole, tooCostly, gatewayv1.RouteConditionAccepted, gatewayv1.RouteReasonUnsupportedValue)
		out, ok = nil, false
	}
	seen := map[[2]string]bool{} // backends are resolved once for each variant
	for _, f := range whole.Findings {
		if key := [2]string{f.Path, string(f.Message)}; !seen[key] {
			seen[key] = true
			found = append(found, f)
		}
	}
	return out, found, append(outcomes, projector.MergeOutcomes([]projector.Outcome{{Conditions: whole.Conditions}})...), ok
}

// resolveRules fills in a route's rules, backends and cost. It returns false if it exceeds maxCost or the meter stops.
func (b *Binder) resolveRules(r *route, rules []gateway.Rule, bs *backends) bool {
	named := b.rulePolicies(bs.route, rules)
	r.attached = slices.Clone(named.lost)
	for i := range r.variants {
		v := &r.variants[i]
		r.attached = append(r.attached, v.inherited...)
		bs.dialling = v.dialling
		places := slices.DeleteFunc(slices.Clone(r.places), func(p place) bool { return p.variant != i })
		for j := range rules {
			source := &rules[j]
			if v.closedBy.protects {
				source = new(source.Closed(v.closedBy.String()))
			}
			own, inherited := named.of(source, v.inherited)
			if name := inherited.Excepting().Protection(); name != "" { // an excepted rule must not get other spellings of this one's paths
				source = new(*source)
				source.Protection = name
			}
			set := slices.Concat(own, inherited)
			bs.settings = set.Settings()
			resolved := rule{
				field: source.Field, matches: slices.Concat(source.Matches, source.Preflights),
				shares: bs.shares(source), action: bs.actionOf(source), protected: source.Protection != "",
			}
			v.rules = append(v.rules, resolved)
			r.cost += b.costOf(&resolved, places, maxCost-r.cost, bs.work)
			// A route pays for its own policies. Those of its listener must not push it beyond its quota.
			r.cost += own.Cost() * len(places) * len(resolved.matches) * len(resolved.shares)
			r.attached = append(r.attached, own...)
			bs.applyPolicies(set, source, resolved.shares)
			if set.HasLogin() {
				b.attached.CheckLogins(set, matchesOf(source)...)
			}
			if refusing, ok := otherSpellings(bs.route, source); ok {
				// Its expressions are ours, and cost a request about as much as a plain route.
				v.rules = append(v.rules, refusing)
				r.cost += len(places) * len(refusing.matches)
			}
			if r.cost > maxCost || bs.work.Stopped() {
				return false
			}
		}
	}
	r.backends, r.policies = bs.used, slices.SortedFunc(maps.Keys(bs.policies), ledger.ObjectKey.Compare)
	r.cost += tenancy.AnchorCost(bs.anchorBytes) + len(r.policies)*len(r.gateways())
	return r.cost <= maxCost && len(r.places) <= maxCost
}

// allows reports whether a listener's allowedRoutes admit a route.
func (l *listener) allows(v objects.View, route ledger.ObjectKey) bool {
	return slices.Contains(l.Kinds, route.Kind) && l.Namespaces.Has(route.Namespace, v.NamespaceLabels)
}

// attach adds to r a place for each hostname and new listener that one parentRef selects. It returns the names of all
// listeners that take the route by this parentRef or, if there are none, the reason in refused.
func (r *route) attach(
	v objects.View, k ledger.ObjectKey, hostnames []string, ref *gateway.Parent, p *parent, inherited []foreignPolicy,
) (listeners []string, refused gateway.Notes) {
	key := keyIn(k.Cluster, ref.Kind, ref.Namespace, ref.Name)
	var named bool
	var allowed []string // the hostnames of the listeners that allow the route
	for i := range p.listeners {
		l := &p.listeners[i]
		otherName, otherPort := ref.Section != "" && ref.Section != l.Name, ref.Port != 0 && ref.Port != l.Port.Number
		if otherName || otherPort {
			continue
		}
		named = true
		if !l.allows(v, k) {
			continue
		}
		allowed = append(allowed, l.Hostname)
		at := place{parent: ref, gateway: p.gateway, listener: l, platform: p.platform}
		if len(r.places) > maxCost || slices.ContainsFunc(r.places, func(o place) bool { return o.listener.id == l.id }) {
			listeners = append(listeners, l.Name)
			continue
		}
		places := intersect(at, l.Hostname, hostnames)
		if len(places) > 0 {
			listeners = append(listeners, l.Name)
		}
		closedBy := closingPolicy(inherited, p, l)
		for _, more := range places {
			more.variant = r.variantFor(dialling{identity: p.identity, passthrough: l.Protocol == gateway.TLS && !l.Terminates}, closedBy, l.inherited)
			r.places = append(r.places, more)
		}
	}

	why, reason := "has no listener with this sectionName and port", gatewayv1.RouteReasonNoMatchingParent
	switch {
	case len(listeners) > 0:
		return listeners, refused
	case len(allowed) > 0 && len(hostnames) == 0:
		why, reason = "gets no valid hostname from this route; correct spec.hostnames", gatewayv1.RouteReasonNoMatchingListenerHostname
	case len(allowed) > 0:
		why = "takes this route only for " + listFirstHostnames(allowed) + "; correct spec.hostnames, or ask its owner for a listener"
		reason = gatewayv1.RouteReasonNoMatchingListenerHostname
	case named:
		why = fmt.Sprintf("does not allow %ss of namespace %s there; ask its owner to change allowedRoutes", k.Kind, k.Namespace)
		reason = gatewayv1.RouteReasonNotAllowedByListeners
	case len(p.listeners) == 0:
		why = "is not allowed by its Gateway"
	}
	f := gateway.Errorf(projector.CodeNotAttached, ref.Field, "%s %s", routing.KeyOf(key), why)
	f.Other = &key
	gateway.Fail(&refused, f, gatewayv1.RouteConditionAccepted, reason)
	return nil, refused
}

// listFirstHostnames lists the first few of the hostnames, each once. It sorts the slice.
func listFirstHostnames(hostnames []string) string {
	const most = 3
	slices.Sort(hostnames)
	hostnames = slices.Compact(hostnames)
	if len(hostnames) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(hostnames[:most], ", "), len(hostnames)-most)
	}
	return strings.Join(hostnames, ", ")
}

// variantFor returns the index in r.variants of the variant with these settings, and appends one if there is none.
func (r *route) variantFor(d dialling, closedBy foreignPolicy, inherited policies.Set) int {
	same := func(v variant) bool { return v.dialling == d && v.closedBy == closedBy && v.inherited.Same(inherited) }
	if i := slices.IndexFunc(r.variants, same); i >= 0 {
		return i
	}
	r.variants = append(r.variants, variant{dialling: d, closedBy: closedBy, inherited: inherited})
	return len(r.variants) - 1
}

// costOf returns the cost of a rule in all the places, in plain routes. It stops beyond limit, or when work is stopped.
func (b *Binder) costOf(r *rule, places []place, limit int, work *incr.Meter) (cost int) {
	if len(places) == 0 {
		return 0
	}
	if !places[0].listener.Protocol.IsHTTP() {
		return len(places) * (tenancy.ChainCost + len(r.shares))
	}
	costliest := places[max(0, slices.IndexFunc(places, func(p place) bool { return p.narrower }))]
	for i := range r.matches {
		for _, s := range r.shares {
			each := b.stages.Tenants.RouteCost(new(costliest.route(*s.route, &r.matches[i])))
			cost += len(places) * each
			if !work.Spend(each) || cost > limit {
				return cost
			}
		}
	}
	return cost
}

// intersect returns a copy of a place for each hostname that a route has in common with a listener. Of the hostnames
// that cover the whole listener, only the most specific counts.
func intersect(at place, listener string, hostnames []string) (places []place) {
	covering := ""
	for _, hostname := range hostnames {
		switch {
		case match.Within(listener, hostname):
			if covering == "" || compareHostnames(hostname, covering) < 0 {
				covering = hostname
			}
		case match.Within(hostname, listener):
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

// route returns the Envoy route for one share of a match, with the hostname, redirect port and rate limits of p.
func (p *place) route(share ir.Route, m *gateway.Match) ir.Route {
	fraction := share.Match.Fraction
	share.Match = m.Match
	share.Match.Fraction = fraction
	if p.narrower {
		share.Match.Host = p.hostname
	}
	if share.Action.Redirect != nil {
		share.Action.Redirect = new(p.redirect(*share.Action.Redirect))
	}
	if slices.Contains(p.platform, routing.RoleRateLimit) && len(share.Action.Forward) > 0 {
		share.RateLimits = p.descriptors(share.Metadata)
	}
	return share
}

// descriptors returns the rate limit descriptors for the requests of a route: its Gateway and its name, once with the
// client's address and once without.
func (p *place) descriptors(route ir.Source) []ir.RateLimit {
	names := []ir.RateLimitAction{
		{GenericKey: &ir.KeyValue{Key: "gateway", Value: p.gateway.Namespace + "/" + p.gateway.Name}},
		{GenericKey: &ir.KeyValue{Key: "route", Value: route.Namespace + "/" + route.Name}},
	}
	return []ir.RateLimit{{Actions: names}, {Actions: append(slices.Clip(names), ir.RateLimitAction{RemoteAddress: true})}}
}

// redirect returns a redirect with its port filled in: the default port of a new scheme, or else the listener's. It leaves a
// default port out of the Location where Envoy allows that.
func (p *place) redirect(to ir.Redirect) ir.Redirect {
	own := "http"
	if p.listener.Protocol == gateway.HTTPS {
		own = "https"
	}
	scheme, port := own, p.listener.Port.Number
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
		to.Host = match.ExactOnly(p.hostname)
	}
	if to.Host != "" || p.listener.Port.Number == gateway.UsualPort(own) {
		to.Port = 0
	}
	return to
}
