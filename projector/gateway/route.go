package gateway

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"time"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
)

// Route is an HTTPRoute. It is shared, and must not be modified.
type Route struct {
	Created   string // creationTimestamp in RFC 3339, or ""
	Parents   []Parent
	Hostnames []string // exact or "*.suffix", or only AnyHostname
	Rules     []Rule
	// Valid is false if it is not known which requests a part of the route is for. That part is left out.
	Valid bool

	found []projector.Finding
}

// Parent is a reference to a Gateway.
type Parent struct {
	Reference
	Section string // the name of a listener, or ""
}

// Rule divides the requests of some matches between its targets.
type Rule struct {
	Field string // such as "spec.rules[0]"
	// ID is a hash of the matches. It stays when the rule moves or gets other backends.
	ID      string
	Matches []Match
	Targets []Target      // at least one
	Timeout time.Duration // for the whole request; 0 means none
}

// Target is what happens to a share of a rule's requests. Without a Backend or a redirect, they are answered 500.
type Target struct {
	Weight  uint32
	Backend *Reference
	Filters // of the rule, followed by those of the backend
}

// maxWeight is the largest weight that the resource definition allows.
const maxWeight = 1_000_000

// routeReader is the work of decodeRoute.
type routeReader struct {
	*Route
	namespace  string
	unknown    unknownFields
	regexBytes int
	dropped    []projector.Finding // on rules, or parts of them, that are not served as written
	intact     int                 // the number of rules that are not closed
}

func decodeRoute(o *projector.Object) (*Route, error) {
	var spec gatewayv1.HTTPRouteSpec
	meta, unknown, err := parse(o, &spec)
	r := &routeReader{Route: &Route{Created: meta.Created, Valid: true}, namespace: o.Key.Namespace, unknown: unknown}
	if err != nil {
		return r.Route, err
	}
	whole := cmp.Or(tooMany("spec.parentRefs", spec.ParentRefs), tooMany("spec.hostnames", spec.Hostnames), tooMany("spec.rules", spec.Rules))
	if whole != nil {
		return r.Route, fmt.Errorf("%s %s", whole.field, whole.why)
	}
	r.readParents(spec.ParentRefs)
	r.readHostnames(spec.Hostnames)
	if len(spec.Rules) == 0 {
		spec.Rules = make([]gatewayv1.HTTPRouteRule, 1)
	}
	for i := range spec.Rules {
		r.addRule(fmt.Sprintf("spec.rules[%d]", i), &spec.Rules[i])
	}
	if f := r.unknown.take("spec"); f != nil {
		r.invalid(projector.CodeInvalid, f, "no rule is served")
		r.Rules, r.intact = nil, 0
	}
	if spec.UseDefaultGateways == gatewayv1.GatewayDefaultScopeAll {
		r.found = append(r.found, unsupported("spec.useDefaultGateways", "name the Gateway in parentRefs"))
	}
	condition := gatewayv1.RouteConditionPartiallyInvalid
	if r.intact == 0 || len(r.Hostnames) == 0 {
		condition = gatewayv1.RouteConditionAccepted
	}
	for _, f := range r.dropped {
		r.found = append(r.found, WithCondition(f, condition, gatewayv1.RouteReasonUnsupportedValue))
	}
	return r.Route, nil
}

// invalid notes a field that says which requests the route is for, and cannot be read.
func (r *routeReader) invalid(code projector.Code, f *fault, consequence string) {
	r.Valid = false
	r.dropped = append(r.dropped, Errorf(code, f.field, "%s; %s", f.why, consequence))
}

// closed notes a field because of which requests are answered 500.
func (r *routeReader) closed(f *fault, whose string) {
	r.dropped = append(r.dropped, Errorf(projector.CodeRuleClosed, f.field, "%s; the requests of %s are answered 500", f.why, whose))
}

// readParents reads the parents that are Gateways. Others are for other controllers, such as a mesh.
func (r *routeReader) readParents(refs []gatewayv1.ParentReference) {
	for i, ref := range refs {
		p := Parent{Section: string(valueOr(ref.SectionName, "")), Reference: Reference{
			Field: fmt.Sprintf("spec.parentRefs[%d]", i), Group: string(valueOr(ref.Group, APIGroup)), Kind: string(valueOr(ref.Kind, "Gateway")),
			Namespace: string(valueOr(ref.Namespace, gatewayv1.Namespace(r.namespace))), Name: string(ref.Name), Port: uint32(valueOr(ref.Port, 0)),
		}}
		f := r.unknown.take(p.Field)
		if ref.Port != nil {
			f = cmp.Or(f, checkPort(p.Field+".port", *ref.Port))
		}
		if ref.SectionName != nil && p.Section == "" {
			f = cmp.Or(f, faultf(p.Field+".sectionName", "is empty"))
		}
		switch {
		case p.Group != APIGroup || p.Kind != "Gateway":
		case f != nil:
			r.invalid(projector.CodeInvalid, f, "the route does not attach to this parent")
		default:
			r.Parents = append(r.Parents, p)
		}
	}
}

func (r *routeReader) readHostnames(hostnames []gatewayv1.Hostname) {
	if len(hostnames) == 0 {
		r.Hostnames = []string{AnyHostname}
	}
	for i, hostname := range hostnames {
		if f := checkHostname(fmt.Sprintf("spec.hostnames[%d]", i), string(hostname)); f != nil {
			r.invalid(projector.CodeHostname, f, "it is left out")
			continue
		}
		r.Hostnames = append(r.Hostnames, string(hostname))
	}
	slices.Sort(r.Hostnames)
	r.Hostnames = slices.Compact(r.Hostnames)
}

func (r *routeReader) addRule(field string, in *gatewayv1.HTTPRouteRule) {
	rule := Rule{Field: field, Matches: r.readMatches(field, in.Matches)}
	rule.ID = "httproute-" + digest(rule.Matches)[:8]
	if in.Retry != nil {
		r.found = append(r.found, unsupported(field+".retry", "requests are not repeated"))
	}
	if in.SessionPersistence != nil {
		r.found = append(r.found, unsupported(field+".sessionPersistence", "each request may go to another endpoint"))
	}
	f := r.readAction(&rule, in)
	if f = cmp.Or(f, r.unknown.take(field)); f != nil {
		r.closed(f, "the rule")
		rule.Targets = []Target{{Weight: 1}}
	} else if len(rule.Matches) > 0 {
		r.intact++
	}
	r.Rules = append(r.Rules, rule)
}

// readAction sets the targets and the timeout of a rule. It returns a fault that closes the whole rule, or nil.
func (r *routeReader) readAction(rule *Rule, in *gatewayv1.HTTPRouteRule) *fault {
	filters, f := r.readFilters(Filters{}, rule, rule.Field, in.Filters)
	f = cmp.Or(f, readTimeouts(rule, in.Timeouts), tooMany(rule.Field+".backendRefs", in.BackendRefs))
	switch {
	case f != nil:
		return f
	case len(in.BackendRefs) == 0:
		rule.Targets = []Target{{Weight: 1, Filters: filters}}
		return nil
	case filters.Redirect != nil:
		return faultf(rule.Field+".backendRefs", "cannot be combined with a redirect")
	}
	for i := range in.BackendRefs {
		ref, field := &in.BackendRefs[i], fmt.Sprintf("%s.backendRefs[%d]", rule.Field, i)
		weight := valueOr(ref.Weight, 1)
		if weight < 0 || weight > maxWeight {
			return faultf(field+".weight", "must be from 0 to %d", maxWeight)
		}
		backend, badBackend := r.readBackend(field, ref.BackendObjectReference)
		own, badFilter := r.readFilters(filters, rule, field, ref.Filters)
		target := Target{Weight: uint32(weight), Backend: &backend, Filters: own}
		if f := cmp.Or(badFilter, r.unknown.take(field), badBackend); f != nil {
			r.closed(f, "this backend")
			target = Target{Weight: target.Weight}
		}
		rule.Targets = append(rule.Targets, target)
	}
	return nil
}

// readBackend reads a reference to a backend. Kinds other than Service are left to the binder, which refuses them.
func (r *routeReader) readBackend(field string, in gatewayv1.BackendObjectReference) (Reference, *fault) {
	ref := Reference{
		Field: field, Group: string(valueOr(in.Group, "")), Kind: string(valueOr(in.Kind, "Service")),
		Namespace: string(valueOr(in.Namespace, gatewayv1.Namespace(r.namespace))), Name: string(in.Name), Port: uint32(valueOr(in.Port, 0)),
	}
	switch {
	case ref.Group != "" || ref.Kind != "Service":
		return ref, nil
	case !isLabel(ref.Name):
		return ref, faultf(field+".name", "%.100q is not the name of a Service", ref.Name)
	case !isLabel(ref.Namespace):
		return ref, faultf(field+".namespace", "%.100q is not the name of a namespace", ref.Namespace)
	}
	return ref, checkPort(field+".port", valueOr(in.Port, 0))
}

// duration is the format of GEP-2257.
var duration = regexp.MustCompile(`^(?:[0-9]{1,5}(?:h|m|s|ms)){1,4}$`)

// readTimeouts sets the timeout of a rule to the shorter of its two. They differ only for requests that are repeated.
func readTimeouts(rule *Rule, in *gatewayv1.HTTPRouteTimeouts) *fault {
	if in == nil {
		return nil
	}
	for _, text := range []*gatewayv1.Duration{in.Request, in.BackendRequest} {
		if text == nil {
			continue
		}
		d, err := time.ParseDuration(string(*text))
		if err != nil || !duration.MatchString(string(*text)) {
			return faultf(rule.Field+".timeouts", "%.40q is not a duration such as 500ms or 1m30s", *text)
		}
		if d > 0 && (rule.Timeout == 0 || d < rule.Timeout) {
			rule.Timeout = d
		}
	}
	return nil
}

// Read returns the Route itself. ok is false if it is not Valid.
func (r *Route) Read(routing.World, routing.Unit) (any, []projector.Finding, bool) {
	return r, r.found, r.Valid
}

// Claim returns the claim to the requests that the route is for. It decides only whether the route counts against a
// quota: the specification orders the routes of a Gateway.
func (r *Route) Claim(name string) string {
	parts := []any{name, r.Parents, r.Hostnames}
	for _, rule := range r.Rules {
		parts = append(parts, rule.Matches)
	}
	return routing.MatchClaim("httproute-" + digest(parts...))
}

// Claims returns the Claim.
func (r *Route) Claims(u routing.Unit) ([]string, bool) {
	return []string{r.Claim(u.Key.Name)}, r.Valid
}

// digest identifies parts of the model.
func digest(parts ...any) string { return ledger.DigestOf(encode(parts)).String() }

func encode(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("encode a %T: %v", v, err))
	}
	return b
}
