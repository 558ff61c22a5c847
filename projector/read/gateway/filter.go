package gateway

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Filters is the effect of a list of filters.
type Filters struct {
	Request, Response Headers
	Rewrite           ir.Rewrite
	// Redirect has the port 0 if the filter names none.
	Redirect *ir.Redirect
	Mirrors  []Mirror
	CORS     *ir.CORS
	Auth     *Auth
}

// Headers are changes of headers. Those in Remove are removed before those in Add are added.
type Headers struct {
	Add    []ir.HeaderValue
	Remove []string
}

// Mirror sends copies of a share of the requests to a backend.
type Mirror struct {
	Backend                Reference
	Numerator, Denominator uint32
	// Omit has the headers that later filters set. Envoy makes the copy last, so they are removed from it.
	Omit []string
}

// readFilters returns before with the filters in of a rule or a backend added, or a fault. It does not modify before.
func (r *routeReader) readFilters(before Filters, rule *Rule, owner string, in []gatewayv1.HTTPRouteFilter) (Filters, *fault) {
	if f := tooMany(owner+".filters", in); f != nil {
		return before, f
	}
	out, seen := before, map[gatewayv1.HTTPRouteFilterType]bool{}
	for i := range in {
		field, kind := fmt.Sprintf("%s.filters[%d]", owner, i), in[i].Type
		if seen[kind] && kind != gatewayv1.HTTPRouteFilterRequestMirror {
			return out, faultf(field, "repeats the filter %s", kind)
		}
		seen[kind] = true
		if f := r.readFilter(&out, rule, field, &in[i]); f != nil {
			return out, f
		}
		if out.Redirect != nil && out.Rewrite != (ir.Rewrite{}) {
			return out, faultf(field, "RequestRedirect and URLRewrite cannot be combined")
		}
		r.keepOrder(&out, field, &in[i])
	}
	return out, nil
}

// keepOrder removes the request headers that the filter in sets from the mirrors written before it, and warns where Envoy's
// fixed order differs from the written one: preflights, authorisation, changes of the request, and mirrors last.
func (r *routeReader) keepOrder(out *Filters, field string, in *gatewayv1.HTTPRouteFilter) {
	var set []string
	affectsMirror := in.URLRewrite != nil || in.ExternalAuth != nil || in.RequestRedirect != nil
	if h := in.RequestHeaderModifier; h != nil {
		for _, header := range slices.Concat(h.Set, h.Add) {
			set = append(set, string(header.Name))
		}
		affectsMirror = len(h.Remove) > 0
	}
	out.Mirrors = slices.Clone(out.Mirrors) // other backends share those of the rule
	for i := range out.Mirrors {
		out.Mirrors[i].Omit = slices.Concat(out.Mirrors[i].Omit, set)
	}
	switch {
	case affectsMirror && len(out.Mirrors) > 0:
		r.Notes.Add(Warningf(projector.CodeNoEffect, field, "acts before the RequestMirror that precedes it; write the mirror after it"))
	case in.CORS != nil && out.Auth != nil:
		r.Notes.Add(Warningf(projector.CodeNoEffect, field, "answers preflights before the ExternalAuth that precedes it; write it first"))
	}
}

func (r *routeReader) readFilter(out *Filters, rule *Rule, field string, in *gatewayv1.HTTPRouteFilter) *fault {
	settings := oneIf(in.RequestHeaderModifier != nil) + oneIf(in.ResponseHeaderModifier != nil) + oneIf(in.RequestRedirect != nil) +
		oneIf(in.URLRewrite != nil) + oneIf(in.RequestMirror != nil) + oneIf(in.CORS != nil) + oneIf(in.ExternalAuth != nil) + oneIf(in.ExtensionRef != nil)
	mismatch := faultf(field, "must have the settings of its type %s, and no others", in.Type)
	if settings > 1 {
		return mismatch
	}
	switch in.Type {
	case gatewayv1.HTTPRouteFilterRequestHeaderModifier:
		if in.RequestHeaderModifier != nil {
			field += ".requestHeaderModifier"
			f := out.Request.modify(field, in.RequestHeaderModifier)
			r.dropInstructions(&out.Request, field)
			return f
		}
	case gatewayv1.HTTPRouteFilterResponseHeaderModifier:
		if in.ResponseHeaderModifier != nil {
			return out.Response.modify(field+".responseHeaderModifier", in.ResponseHeaderModifier)
		}
	case gatewayv1.HTTPRouteFilterRequestRedirect:
		if in.RequestRedirect != nil {
			return out.readRedirect(rule, field+".requestRedirect", in.RequestRedirect)
		}
	case gatewayv1.HTTPRouteFilterURLRewrite:
		if in.URLRewrite != nil {
			return out.readRewrite(rule, field+".urlRewrite", in.URLRewrite)
		}
	case gatewayv1.HTTPRouteFilterRequestMirror:
		if in.RequestMirror != nil {
			return r.readMirror(out, field+".requestMirror", in.RequestMirror)
		}
	case gatewayv1.HTTPRouteFilterCORS:
		if in.CORS != nil {
			return out.readCORS(field+".cors", in.CORS)
		}
	case gatewayv1.HTTPRouteFilterExternalAuth:
		if r.kind == "GRPCRoute" {
			return faultf(field+".type", "a GRPCRoute has no filter %s; use an HTTPRoute", in.Type)
		}
		if in.ExternalAuth != nil {
			return r.readAuth(out, field+".externalAuth", in.ExternalAuth)
		}
	case gatewayv1.HTTPRouteFilterExtensionRef:
		return faultf(field+".type", "the filter %s is not supported by this version", in.Type)
	default:
		return faultf(field+".type", "the filter %.100q is unknown", in.Type)
	}
	return mismatch
}

// modify adds the changes of a header filter to h, or returns a fault. It copies h's lists, which others may share.
func (h *Headers) modify(field string, in *gatewayv1.HTTPHeaderFilter) *fault {
	if f := cmp.Or(tooMany(field+".set", in.Set), tooMany(field+".add", in.Add), tooMany(field+".remove", in.Remove)); f != nil {
		return f
	}
	h.Add, h.Remove = slices.Clone(h.Add), slices.Clone(h.Remove)
	for i, name := range in.Remove {
		if f := checkChangeable(fmt.Sprintf("%s.remove[%d]", field, i), ir.HeaderValue{Name: name}); f != nil {
			return f
		}
		h.Add = slices.DeleteFunc(h.Add, func(v ir.HeaderValue) bool { return strings.EqualFold(v.Name, name) })
		h.Remove = append(h.Remove, name)
	}
	return cmp.Or(h.add(field+".set", in.Set, false), h.add(field+".add", in.Add, true))
}

func (h *Headers) add(field string, headers []gatewayv1.HTTPHeader, keepOthers bool) *fault {
	for i, header := range headers {
		// Values are literal, and Envoy would read a percent sign as the start of a command operator.
		value := ir.HeaderValue{Name: string(header.Name), Value: strings.ReplaceAll(header.Value, "%", "%%"), Append: keepOthers}
		at := fmt.Sprintf("%s[%d]", field, i)
		if f := cmp.Or(checkChangeable(at+".name", value), checkValue(at+".value", header.Value)); f != nil {
			return f
		}
		sameName := func(earlier gatewayv1.HTTPHeader) bool { return strings.EqualFold(string(earlier.Name), value.Name) }
		if !slices.ContainsFunc(headers[:i], sameName) { // the specification ignores all but the first
			h.Add = append(h.Add, value)
		}
	}
	return nil
}

// informative lists the headers with the prefix x-envoy- that only tell a backend about a request.
var informative = []string{"x-envoy-external-address", "x-envoy-internal", "x-envoy-original-host", "x-envoy-original-path"}

// dropInstructions removes from h.Add, with a warning, the x-envoy- headers that Envoy would obey. With them a rule could
// lift its limits on retries and time, or make statistics without bound. The rule is served without them.
func (r *routeReader) dropInstructions(h *Headers, field string) {
	h.Add = slices.DeleteFunc(slices.Clone(h.Add), func(v ir.HeaderValue) bool {
		name := strings.ToLower(v.Name)
		if !strings.HasPrefix(name, "x-envoy-") || slices.Contains(informative, name) {
			return false
		}
		r.Notes.Add(Warningf(projector.CodeNoEffect, field, "the header %s is not set, because it would control Envoy; use the rule's retry and timeouts", name))
		return true
	})
}

// checkChangeable returns a fault if a filter may not change a header.
func checkChangeable(field string, h ir.HeaderValue) *fault {
	switch {
	case strings.EqualFold(h.Name, "host"):
		return faultf(field, "the Host header can be changed only by the filter URLRewrite")
	case strings.EqualFold(h.Name, "content-length"), strings.EqualFold(h.Name, "transfer-encoding"):
		return faultf(field, "would change where a message ends, on a connection that others use too")
	case h.HidesLoops():
		return faultf(field, "would change the header CDN-Loop, by which loops are ended")
	}
	return checkToken(field, h.Name)
}

func (out *Filters) readRedirect(rule *Rule, field string, in *gatewayv1.HTTPRequestRedirectFilter) *fault {
	code, scheme := valueOr(in.StatusCode, 302), valueOr(in.Scheme, "")
	if !slices.Contains([]int{301, 302, 303, 307, 308}, code) {
		return faultf(field+".statusCode", "must be 301, 302, 303, 307 or 308")
	}
	if in.Scheme != nil && scheme != "http" && scheme != "https" {
		return faultf(field+".scheme", "must be http or https")
	}
	to, f := readLocation(rule, field, in.Hostname, in.Path)
	if in.Port != nil {
		f = cmp.Or(f, checkPort(field+".port", *in.Port))
	}
	out.Redirect = &ir.Redirect{
		Code: uint32(code), Scheme: scheme, Host: to.Host, Port: uint32(valueOr(in.Port, 0)),
		Path: to.Path, Prefix: valueOr(to.Prefix, ""), PrefixIsSet: to.Prefix != nil,
	}
	return f
}

func (out *Filters) readRewrite(rule *Rule, field string, in *gatewayv1.HTTPURLRewriteFilter) *fault {
	to, f := readLocation(rule, field, in.Hostname, in.Path)
	out.Rewrite.Host = cmp.Or(to.Host, out.Rewrite.Host)
	if in.Path != nil {
		out.Rewrite.Path, out.Rewrite.Prefix = to.Path, to.Prefix
	}
	return f
}

// readLocation reads the hostname and the path of a redirect or a rewrite. A new prefix ends with a slash, so that it
// can replace "/". The writer leaves that out where the old prefix has none.
func readLocation(rule *Rule, field string, hostname *gatewayv1.PreciseHostname, path *gatewayv1.HTTPPathModifier) (to ir.Rewrite, f *fault) {
	to.Host = string(valueOr(hostname, ""))
	if hostname != nil && !isPreciseHostname(to.Host) {
		return to, faultf(field+".hostname", "%.100q is not a hostname in lower case", to.Host)
	}
	if path == nil {
		return to, nil
	}
	field += ".path"
	full, prefix := path.ReplaceFullPath, path.ReplacePrefixMatch
	switch {
	case path.Type == gatewayv1.FullPathHTTPPathModifier && full != nil && prefix == nil:
		to.Path = cmp.Or(*full, "/")
		return to, checkPath(field+".replaceFullPath", to.Path)
	case path.Type == gatewayv1.PrefixMatchHTTPPathModifier && prefix != nil && full == nil:
		if slices.ContainsFunc(rule.Matches, func(m Match) bool { return m.PathKind == ir.PathExact || m.PathKind == ir.PathRegex }) {
			return to, faultf(field, "ReplacePrefixMatch needs matches of the type PathPrefix")
		}
		to.Prefix = new(strings.TrimRight(*prefix, "/") + "/")
		return to, checkPath(field+".replacePrefixMatch", cmp.Or(*prefix, "/"))
	}
	return to, faultf(field, "must have the type ReplaceFullPath or ReplacePrefixMatch, and only the field of that name")
}

func (r *routeReader) readMirror(out *Filters, field string, in *gatewayv1.HTTPRequestMirrorFilter) *fault {
	numerator, denominator := valueOr(in.Percent, 100), int32(100)
	if in.Fraction != nil {
		numerator, denominator = in.Fraction.Numerator, valueOr(in.Fraction.Denominator, 100)
	}
	both := in.Percent != nil && in.Fraction != nil
	isShare := denominator > 0 && numerator >= 0 && numerator <= denominator
	if both || !isShare {
		return faultf(field, "may have either a percent from 0 to 100 or a fraction from 0 to 1")
	}
	backend, f := r.readBackend(field+".backendRef", in.BackendRef)
	out.Mirrors = append(slices.Clip(out.Mirrors), Mirror{Backend: backend, Numerator: uint32(numerator), Denominator: uint32(denominator)})
	return f
}

var origin = lazyregexp.New(`^(https?)://(\*|(?:\*\.)?[-a-zA-Z0-9.]{1,253})(:[0-9]{1,5})?$`)

func (out *Filters) readCORS(field string, in *gatewayv1.HTTPCORSFilter) *fault {
	methods, badMethod := joinTokens(field+".allowMethods", in.AllowMethods)
	allowed, badAllowed := joinTokens(field+".allowHeaders", in.AllowHeaders)
	expose := in.ExposeHeaders
	if valueOr(in.AllowCredentials, false) { // the specification forbids the wildcard then, and browsers take it for a name
		expose = slices.DeleteFunc(slices.Clone(expose), func(name gatewayv1.HTTPHeaderName) bool { return name == "*" })
	}
	exposed, badExposed := joinTokens(field+".exposeHeaders", expose)
	if f := cmp.Or(badMethod, badAllowed, badExposed, tooMany(field+".allowOrigins", in.AllowOrigins)); f != nil {
		return f
	}
	if in.MaxAge < 0 {
		return faultf(field+".maxAge", "must be positive")
	}
	out.CORS = &ir.CORS{
		Methods: methods, Headers: allowed, ExposeHeaders: exposed, MaxAge: strconv.Itoa(int(cmp.Or(in.MaxAge, 5))),
		Credentials: in.AllowCredentials, ForwardPreflight: new(false),
	}
	for i, text := range in.AllowOrigins {
		match, ok := originMatch(string(text))
		if !ok {
			return faultf(fmt.Sprintf("%s.allowOrigins[%d]", field, i), "%.100q is not * or an origin such as https://*.example.com", text)
		}
		out.CORS.Origins = append(out.CORS.Origins, match)
	}
	return nil
}

// originMatch matches an origin as browsers send it: in lower case, and without the usual port of its scheme.
func originMatch(text string) (match ir.StringMatch, ok bool) {
	if text == "*" {
		return ir.StringMatch{Regex: ".*"}, true
	}
	parts := origin.FindStringSubmatch(text)
	if parts == nil {
		return match, false
	}
	scheme, host, port := parts[1], strings.ToLower(parts[2]), parts[3]
	if port == fmt.Sprintf(":%d", UsualPort(scheme)) {
		port = ""
	}
	if suffix, wild := strings.CutPrefix(host, "*"); wild {
		return ir.StringMatch{Regex: scheme + "://[-a-z0-9_.]+" + regexp.QuoteMeta(suffix+port)}, true
	}
	return ir.StringMatch{Exact: scheme + "://" + host + port}, true
}

// joinTokens joins names with commas for a header value, or returns "*" if that is among them. An invalid name is a fault.
func joinTokens[T ~string](field string, names []T) (string, *fault) {
	if f := tooMany(field, names); f != nil {
		return "", f
	}
	texts := make([]string, len(names))
	for i, name := range names {
		texts[i] = string(name)
		if f := checkToken(fmt.Sprintf("%s[%d]", field, i), texts[i]); f != nil {
			return "", f
		}
	}
	if slices.Contains(texts, "*") {
		return "*", nil // only alone does Envoy take it for a wildcard
	}
	return strings.Join(texts, ", "), nil
}

// UsualPort returns the port that URLs with the scheme "http" or "https" leave out.
func UsualPort(scheme string) uint32 {
	if scheme == "https" {
		return 443
	}
	return 80
}
