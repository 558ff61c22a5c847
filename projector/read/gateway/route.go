package gateway

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Route is a route of any kind. One for connections or datagrams has one rule, whose match has no meaning. It is shared,
// and must not be modified.
type Route struct {
	Created   string // creationTimestamp in RFC 3339, or ""
	Parents   []Parent
	Hostnames []string // exact or "*.suffix", or only AnyHostname
	Rules     []Rule
	// Valid is false if it is not known which requests a part of the route is for. That part is left out.
	Valid bool
	// UnreadHostnames has what the hostnames that are left out may have meant, as routing.GuardedName returns it.
	UnreadHostnames []string
	// Orphaned means that a parentRef is left out, or that the route has none.
	Orphaned bool
	Notes    Notes
	Meta     Meta
}

// Parent is a reference to a Gateway or a ListenerSet.
type Parent struct {
	Reference
	Section string // the name of a listener, or ""
}

// Rule divides the requests of some matches between its targets.
type Rule struct {
	Field string // such as "spec.rules[0]"
	// ID names the rule among those of all routes with its route's name; see ruleID.
	ID      string
	Matches []Match
	// Preflights match the CORS preflights that ask about Matches, and that these do not match themselves.
	Preflights []Match
	Targets    []Target      // at least one
	Timeout    time.Duration // for the whole request; 0 means none
	Idle       time.Duration // for which nothing may be sent or received; 0 means none
	Retry      *ir.Retry     // nil if the rule says nothing of retries
	Name       string        // as its author wrote it, or ""
	// Timed means that it has timeouts of its own.
	Timed bool
	// Session is the cookie that keeps a client with one endpoint, or nil.
	Session *ir.HashCookie
	// Protection names, for findings, what keeps requests from the rule's backends. It is "" for an open rule.
	Protection string
	// Unread has a prefix or an exact path for each match that is left out, which covers all paths of the match. The path is ""
	// if it is unknown.
	Unread []ir.Match
}

// Action returns a digest of what the rule does with the traffic that it matches.
func (r *Rule) Action() string { return digest(r.Targets, r.Timeout, r.Idle, r.Retry, r.Session) }

// Target is what happens to a share of a rule's requests. Without a Backend or a redirect, they are answered 500.
type Target struct {
	Weight  uint32
	Backend *Reference
	Filters // of the rule, followed by those of the backend
	// Closed means that the requests are refused because a protection is not in force.
	Closed bool
}

// maxWeight is the largest weight that the resource definition allows.
const maxWeight = 1_000_000

// routeReader holds the state of one call of decodeRoute.
type routeReader struct {
	*Route
	kind, namespace string
	unknown         unknownFields
	object          []byte
	texts           []json.RawMessage // of the rules; nil until they are needed
	regexBytes      int
	dropped         []projector.Finding // on rules, or parts of them, that are not served as written
	intact          int                 // the number of rules that are not closed
}

// decodeRoute reads a route. faults are those that were found in its fields before. With an error, no part of the route may be
// served, and the Route says only which requests it protects.
func decodeRoute(o *projector.Object, faults ...*fault) (*Route, error) {
	spec, meta, unknown, err := parseRoute(o)
	r := &routeReader{
		Route: &Route{Created: meta.Created, Valid: true, Meta: readMeta(o.Key.Namespace, meta)},
		kind:  o.Key.Kind, namespace: o.Key.Namespace, unknown: slices.Concat(unknown, faults), object: o.Raw,
	}
	whole := cmp.Or(tooMany("spec.parentRefs", spec.ParentRefs), tooMany("spec.hostnames", spec.Hostnames), tooMany("spec.rules", spec.Rules))
	if whole != nil {
		err = cmp.Or(err, fmt.Errorf("%s %s", whole.field, whole.why))
		r.truncate(&spec)
	}
	r.readParents(spec.ParentRefs)
	r.readHostnames(spec.Hostnames)
	for i := range spec.Rules {
		r.addRule(&spec, i)
	}
	if !RoutesRequests(r.kind) && len(r.Rules) > 1 {
		r.Notes.Add(unsupported("spec.rules[1]", "only the first rule is served"))
		r.Rules = r.Rules[:1]
	}
	if f := r.unknown.take("spec"); f != nil {
		r.noteInvalid(projector.CodeInvalid, f, "no rule is served")
		r.leaveOutRules(len(spec.Hostnames) == 0)
	}
	if err != nil {
		r.leaveOutRules(len(spec.Hostnames) == 0)
		return r.Route, err
	}
	if spec.UseDefaultGateways == gatewayv1.GatewayDefaultScopeAll {
		r.Notes.Add(unsupported("spec.useDefaultGateways", "name the Gateway in parentRefs"))
	}
	condition := gatewayv1.RouteConditionPartiallyInvalid
	if r.intact == 0 || len(r.Hostnames) == 0 {
		condition = gatewayv1.RouteConditionAccepted
	}
	for _, f := range r.dropped {
		Fail(&r.Notes, f, condition, gatewayv1.RouteReasonUnsupportedValue)
	}
	return r.Route, nil
}

// RoutesRequests reports whether routes of a kind are for requests, and not for connections or datagrams.
func RoutesRequests(kind string) bool { return slices.Contains(routeKinds[HTTP], kind) }

// Refusal says what happens to the traffic of a route of some kind that has no valid backend.
func Refusal(kind string) string {
	switch kind {
	case "HTTPRoute":
		return "answered 500"
	case "GRPCRoute":
		return "answered UNAVAILABLE"
	}
	return "dropped"
}

// noteInvalid marks the route as not Valid and records an error for f, a fault in a field that selects its requests.
func (r *routeReader) noteInvalid(code projector.Code, f *fault, consequence string) {
	r.Valid = false
	r.dropped = append(r.dropped, Errorf(code, f.field, "%s; %s", f.why, consequence))
}

// noteClosed records an error that the traffic of a rule or a backend, named by whose, is refused because of the fault f.
func (r *routeReader) noteClosed(f *fault, whose string) {
	closed := Errorf(projector.CodeRuleClosed, f.field, "%s; the traffic of %s is %s", f.why, whose, Refusal(r.kind))
	closed.Refuses = true
	r.dropped = append(r.dropped, closed)
}

// readParents reads the parents that are Gateways or ListenerSets. Others are for other controllers, such as a mesh.
func (r *routeReader) readParents(refs []gatewayv1.ParentReference) {
	r.Orphaned = r.Orphaned || len(refs) == 0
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
		ourGroup, ourKind := p.Group == APIGroup, p.Kind == "Gateway" || p.Kind == "ListenerSet"
		switch {
		case !ourGroup || !ourKind:
			// With only one of the two, it is probably a mistake: no API has such a kind.
			r.Orphaned = r.Orphaned || ourGroup || ourKind
		case f != nil:
			r.Orphaned = true
			r.noteInvalid(projector.CodeInvalid, f, "the route does not attach to this parent")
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
			r.noteInvalid(projector.CodeHostname, f, "it is left out")
			r.UnreadHostnames = append(r.UnreadHostnames, routing.GuardedName(string(hostname)))
			continue
		}
		r.Hostnames = append(r.Hostnames, string(hostname))
	}
	slices.Sort(r.Hostnames)
	r.Hostnames = slices.Compact(r.Hostnames)
}

func (r *routeReader) addRule(spec *routeSpec, i int) {
	field, in := fmt.Sprintf("spec.rules[%d]", i), &spec.Rules[i]
	rule := Rule{Field: field, Name: string(valueOr(in.Name, "")), Protection: protectionOf(in, len(spec.calls) > i && len(spec.calls[i]) > 0)}
	if r.unknown.has(field) {
		r.allowForUnknownField(&rule, i, in)
	}
	if r.kind == "GRPCRoute" {
		readMatches(r, &rule, spec.calls[i], r.readCall)
	} else {
		readMatches(r, &rule, in.Matches, r.readMatch)
	}
	rule.ID = r.ruleID(string(valueOr(in.Name, "")), rule.Matches)
	if in.SessionPersistence != nil {
		r.unknown.take(field + ".sessionPersistence") // newer versions have other fields there
	}
	f := r.readAction(&rule, in)
	if in.SessionPersistence != nil {
		r.readSession(&rule, in.SessionPersistence)
	}
	if f = cmp.Or(f, r.unknown.take(field)); f != nil {
		r.noteClosed(f, "the rule")
		rule.Targets = []Target{{Weight: 1}}
	} else if len(rule.Matches) > 0 {
		r.intact++
	}
	rule.Preflights = rule.preflights()
	r.Rules = append(r.Rules, rule)
}

// readAction sets the targets, the retries and the timeout of a rule. It returns a fault that closes the whole rule, or nil.
func (r *routeReader) readAction(rule *Rule, in *gatewayv1.HTTPRouteRule) *fault {
	filters, f := r.readFilters(Filters{}, rule, rule.Field, in.Filters)
	f = cmp.Or(f, readRetry(rule, in.Retry), readTimeouts(rule, in.Timeouts), tooMany(rule.Field+".backendRefs", in.BackendRefs))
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
			r.noteClosed(f, "this backend")
			target = Target{Weight: target.Weight}
		}
		rule.Targets = append(rule.Targets, target)
	}
	return nil
}

// readBackend reads a reference to a backend. Other kinds than Service and ServiceImport are left to the binder, which refuses them.
func (r *routeReader) readBackend(field string, in gatewayv1.BackendObjectReference) (Reference, *fault) {
	ref := Reference{
		Field: field, Group: string(valueOr(in.Group, "")), Kind: string(valueOr(in.Kind, "Service")),
		Namespace: string(valueOr(in.Namespace, gatewayv1.Namespace(r.namespace))), Name: string(in.Name), Port: uint32(valueOr(in.Port, 0)),
	}
	switch {
	case !ref.IsBackend():
		return ref, nil
	case !isLabel(ref.Name):
		return ref, faultf(field+".name", "%.100q is not the name of a Service", ref.Name)
	case !isLabel(ref.Namespace):
		return ref, faultf(field+".namespace", "%.100q is not the name of a namespace", ref.Namespace)
	}
	return ref, checkPort(field+".port", valueOr(in.Port, 0))
}

// duration matches a duration in the format of GEP-2257, such as 1m30s.
var duration = regexp.MustCompile(`^(?:[0-9]{1,5}(?:h|m|s|ms)){1,4}$`)

// readDuration parses a duration in the format of GEP-2257, or returns a fault. It returns 0 if text is nil.
func readDuration(field string, text *gatewayv1.Duration) (time.Duration, *fault) {
	if text == nil {
		return 0, nil
	}
	d, err := time.ParseDuration(string(*text))
	if err != nil || !duration.MatchString(string(*text)) {
		return 0, faultf(field, "%.40q is not a duration such as 500ms or 1m30s", *text)
	}
	return d, nil
}

// readTimeouts sets the timeouts of a rule whose retries have been read. Without retries, the shorter one counts.
func readTimeouts(rule *Rule, in *gatewayv1.HTTPRouteTimeouts) *fault {
	rule.Idle = routing.DefaultIdle
	if in == nil {
		return nil
	}
	request, badRequest := readDuration(rule.Field+".timeouts.request", in.Request)
	each, badEach := readDuration(rule.Field+".timeouts.backendRequest", in.BackendRequest)
	rule.Timeout, rule.Timed = request, cmp.Or(in.Request, in.BackendRequest) != nil
	switch {
	case each == 0:
	case rule.Retry != nil:
		rule.Retry.PerTry = &each
	case request == 0 || each < request:
		rule.Timeout = each
	}
	// The idle timeout must not end a request that the rule allows more time. It stays beside a timeout, which Envoy
	// applies neither to uploads nor to WebSockets.
	rule.Idle = max(rule.Idle, request, each)
	if max(request, each) == 0 && rule.Timed {
		rule.Idle = 0
	}
	return cmp.Or(badRequest, badEach)
}

var cookieName = lazyregexp.New(`^[-\w.]{1,128}$`)

// readSession sets the cookie of a rule's sessions. What is not supported protects nothing, and is left out.
func (r *routeReader) readSession(rule *Rule, in *gatewayv1.SessionPersistence) {
	field, name := rule.Field+".sessionPersistence", valueOr(in.SessionName, "chancery-session")
	lifetime, f := readDuration(field+".absoluteTimeout", in.AbsoluteTimeout)
	permanent := in.CookieConfig != nil && valueOr(in.CookieConfig.LifetimeType, "") == gatewayv1.PermanentCookieLifetimeType
	byCookie := valueOr(in.Type, gatewayv1.CookieBasedSessionPersistence) == gatewayv1.CookieBasedSessionPersistence
	if !byCookie || !cookieName.MatchString(name) || f != nil {
		r.Notes.Add(unsupported(field, "only a cookie with a plain name and a valid lifetime is, so each request may go to another endpoint"))
		return
	}
	if !permanent && lifetime > 0 {
		r.Notes.Add(unsupported(field+".absoluteTimeout", "it needs the lifetimeType Permanent, so the cookie lasts as long as the browser's session"))
		lifetime = 0
	}
	if len(rule.Targets) > 1 {
		r.Notes.Add(Warningf(projector.CodeNoEffect, field, "a session stays with one endpoint of each backend, but the weights still choose among the backends"))
	}
	rule.Session = &ir.HashCookie{Name: name, Path: "/", TTL: &lifetime}
}

// maxRetries bounds how often one request is repeated. The resource definition has no limit.
const maxRetries = 100

// readRetry sets the retries of a rule. Connections that fail and attempts that time out are always retried.
func readRetry(rule *Rule, in *gatewayv1.HTTPRouteRetry) *fault {
	if in == nil {
		return nil
	}
	field, attempts := rule.Field+".retry", valueOr(in.Attempts, 1)
	if attempts < 0 {
		return faultf(field+".attempts", "must not be negative")
	}
	var statuses []uint32
	for i, code := range in.Codes {
		if code < 400 || code > 599 {
			return faultf(fmt.Sprintf("%s.codes[%d]", field, i), "must be from 400 to 599")
		}
		statuses = append(statuses, uint32(code))
	}
	rule.Retry = routing.RetryOn(uint32(min(attempts, maxRetries)), statuses)
	backoff, f := readDuration(field+".backoff", in.Backoff)
	if backoff > 0 {
		rule.Retry.BackoffBase = &backoff
	}
	return cmp.Or(f, tooMany(field+".codes", in.Codes))
}

// Read returns the Route itself. ok is false if it is not Valid.
func (r *Route) Read(routing.World, routing.Unit) (any, []projector.Finding, bool) {
	return r, r.Notes.Findings, r.Valid
}

// Claim returns the claim to the requests that the route is for. It decides only whether the route counts against a
// quota: the specification orders the routes of a Gateway.
func (r *Route) Claim(k ledger.ObjectKey) string {
	parts := []any{k.Name, r.Parents, r.Hostnames}
	for _, rule := range r.Rules {
		parts = append(parts, rule.Matches)
	}
	return routing.MatchClaim(strings.ToLower(k.Kind) + "-" + digest(parts...))
}

// Claims returns the Claim.
func (r *Route) Claims(u routing.Unit) ([]string, bool) {
	return []string{r.Claim(u.Key.Object)}, r.Valid
}

// digest returns the hash of the JSON encoding of parts.
func digest(parts ...any) string { return ledger.DigestOf(encode(parts)).String() }

func encode(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("encode a %T: %v", v, err))
	}
	return b
}
