package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/durationpb"
)

// describeAction returns a short description of a route's action, such as "to UPSTREAM" or "redirect 301".
func describeAction(r *routev3.Route) string {
	switch a := r.Action.(type) {
	case *routev3.Route_Route:
		var names []string
		for _, w := range weighted(a.Route) {
			if w.share < 100 {
				w.name += fmt.Sprintf(" (%.4g %%)", w.share)
			}
			names = append(names, w.name)
		}
		return "to " + strings.Join(names, " or ")
	case *routev3.Route_Redirect:
		return fmt.Sprintf("redirect %d", redirectCode(a.Redirect))
	case *routev3.Route_DirectResponse:
		return fmt.Sprintf("answer %d", a.DirectResponse.Status)
	}
	return "nothing"
}

type weight struct {
	name  string
	share float64 // percentage
	host  string  // that the upstream gets, "" for the route's
}

func weighted(a *routev3.RouteAction) []weight {
	if a.GetCluster() != "" {
		return []weight{{a.GetCluster(), 100, ""}}
	}
	clusters := a.GetWeightedClusters().GetClusters()
	sum := 0.0
	for _, c := range clusters {
		sum += float64(c.GetWeight().GetValue())
	}
	var out []weight
	for _, c := range clusters {
		if w := float64(c.GetWeight().GetValue()); w > 0 {
			out = append(out, weight{c.Name, 100 * w / sum, c.GetHostRewriteLiteral()})
		}
	}
	return out
}

// act records in the explanation what a winning route does with its share (a percentage) of the requests. If several routes
// win, the first sets the outcome, and each adds its destinations.
func (x *explainer) act(index int, r *routev3.Route, share float64) error {
	first := x.e.Outcome == ""
	if x.refusesUpgrade(r.GetRoute()) {
		if first {
			x.end(Refused, 403, "answered 403: upgrades to %s are not allowed on route %d", x.headers["upgrade"][0], index)
		}
		return nil
	}
	switch a := r.Action.(type) {
	case *routev3.Route_DirectResponse:
		if !first {
			return nil
		}
		x.e.Body = a.DirectResponse.GetBody().GetInlineString()
		x.end(Answered, a.DirectResponse.Status, "answered %d by the proxy itself", a.DirectResponse.Status)
	case *routev3.Route_Redirect:
		if !first {
			return nil
		}
		if field := unknownField(a.Redirect, redirectFields); field != "" {
			x.unknown("the redirect of route %d has the setting %s", index, field)
		}
		x.e.Location = x.location(r.Match, a.Redirect)
		why := ""
		if a.Redirect.GetHttpsRedirect() { // only Hosts have it made
			why = ", because " + x.hostName() + " redirects cleartext requests"
		}
		x.end(Redirected, redirectCode(a.Redirect), "redirected (%d) to %s%s", redirectCode(a.Redirect), x.e.Location, why)
	case *routev3.Route_Route:
		if field := unknownField(a.Route, actionFields); field != "" {
			x.unknown("route %d has the setting %s", index, field)
		}
		for _, w := range weighted(a.Route) {
			t, err := x.destination(w.name, share*w.share/100)
			if err != nil {
				return err
			}
			t.Route, t.Path = index, x.rewritten(r.Match, a.Route)
			t.Policy = slices.Concat(policies(a.Route), x.idleTimeout(a.Route), t.Policy)
			t.Host = cmp.Or(w.host, x.upstreamHost(a.Route))
			x.e.Destinations = append(x.e.Destinations, t)
			if first {
				x.end(Forwarded, 0, "forwarded to %s", t.Backend())
			}
		}
	default:
		x.unknown("route %d has an action of another kind", index)
	}
	return nil
}

// hostName returns how a message refers to the object behind the request's virtual host: by its key, or as "its Host".
func (x *explainer) hostName() string {
	switch h := x.e.Host; {
	case h == nil || h.From == nil:
		return "its Host"
	case strings.Contains(h.From.Key, ":Host."):
		return h.From.Key + " (spec.requestPolicy.insecure)"
	default:
		return h.From.Key
	}
}

// refusesUpgrade reports whether the request asks for an upgrade that is not allowed. The route,
// which may be nil, has the last word over the chain.
func (x *explainer) refusesUpgrade(a *routev3.RouteAction) bool {
	protocol, asks := x.headers.get("upgrade")
	if !asks {
		return false
	}
	for _, u := range a.GetUpgradeConfigs() {
		if lowerASCII(u.UpgradeType) == lowerASCII(protocol) {
			return u.Enabled != nil && !u.Enabled.Value
		}
	}
	for _, u := range x.hcm.UpgradeConfigs {
		if lowerASCII(u.UpgradeType) == lowerASCII(protocol) {
			return u.Enabled != nil && !u.Enabled.Value
		}
	}
	return true
}

func redirectCode(r *routev3.RedirectAction) uint32 {
	switch r.GetResponseCode() {
	case routev3.RedirectAction_FOUND:
		return 302
	case routev3.RedirectAction_SEE_OTHER:
		return 303
	case routev3.RedirectAction_TEMPORARY_REDIRECT:
		return 307
	case routev3.RedirectAction_PERMANENT_REDIRECT:
		return 308
	default:
		return 301
	}
}

// location returns the Location header with which Envoy answers the request for redirect r of a route with match m.
func (x *explainer) location(m *routev3.RouteMatch, r *routev3.RedirectAction) string {
	from, _ := x.headers.get(":scheme")
	scheme := from
	switch {
	case r.GetHttpsRedirect():
		scheme = "https"
	case r.GetSchemeRedirect() != "":
		scheme = r.GetSchemeRedirect()
	}
	host := r.HostRedirect
	if host == "" {
		host = x.host
		// Envoy asks x-forwarded-proto, which can be neither, and not the scheme.
		bare, port := cutPortForRedirect(host)
		usual := slices.Contains([]string{"http:80", "https:443"}, lowerASCII(x.proto)+port)
		if r.PortRedirect != 0 || usual && scheme != x.proto {
			host = bare
		}
	}
	if r.PortRedirect != 0 {
		host += fmt.Sprintf(":%d", r.PortRedirect)
	}
	path, query := splitQuery(x.path)
	switch p := r.PathRewriteSpecifier.(type) {
	case *routev3.RedirectAction_PathRedirect:
		path = p.PathRedirect
	case *routev3.RedirectAction_PrefixRewrite:
		path = prefixed(m, path, p.PrefixRewrite)
	case *routev3.RedirectAction_RegexRewrite:
		path = x.substituted(p.RegexRewrite, path)
	}
	switch {
	case strings.Contains(r.GetPathRedirect(), "?"): // it has a query of its own
	case r.StripQuery:
		path, _ = splitQuery(path)
	default:
		path += query
	}
	return scheme + "://" + host + "/" + strings.TrimPrefix(path, "/")
}

// cutPortForRedirect splits the port from a Host header as Envoy does for redirects, unlike cutPort if it is malformed.
func cutPortForRedirect(authority string) (host, suffix string) {
	i := strings.LastIndexByte(authority, ':')
	if strings.HasPrefix(authority, "[") {
		i = strings.LastIndex(authority, "]:") + 1
		if i == 0 {
			return authority, ""
		}
	}
	if i < 0 {
		return authority, ""
	}
	return authority[:i], authority[i:]
}

// rewritten returns the request's path and query as the upstream gets them, after the rewrite of the action a.
func (x *explainer) rewritten(m *routev3.RouteMatch, a *routev3.RouteAction) string {
	path, query := splitQuery(x.path)
	switch {
	case a.PrefixRewrite != "":
		path = prefixed(m, path, a.PrefixRewrite)
	case a.RegexRewrite != nil:
		path = x.substituted(a.RegexRewrite, path)
	}
	return path + query
}

// prefixed returns path with the part that m matched replaced by to.
func prefixed(m *routev3.RouteMatch, path, to string) string {
	taken := len(path) // by a whole path, or an expression
	switch s := m.PathSpecifier.(type) {
	case *routev3.RouteMatch_Prefix:
		taken = len(s.Prefix)
	case *routev3.RouteMatch_PathSeparatedPrefix:
		taken = len(s.PathSeparatedPrefix)
	}
	return to + path[min(taken, len(path)):]
}

// substituted applies a rewrite by regular expression to a path.
func (x *explainer) substituted(r *matcherv3.RegexMatchAndSubstitute, path string) string {
	if err := x.spend(r.GetPattern().GetRegex(), path); err != nil {
		x.unknown("%v", err)
		return path
	}
	out, err := replaceAll(r.GetPattern().GetRegex(), r.Substitution, path)
	if err != nil {
		x.unknown("the path is rewritten by the expression %s: %v", r.GetPattern().GetRegex(), err)
	}
	return cmp.Or(out, path) // Envoy ignores a rewrite that leaves nothing
}

func (x *explainer) upstreamHost(a *routev3.RouteAction) string {
	switch h := a.HostRewriteSpecifier.(type) {
	case *routev3.RouteAction_HostRewriteLiteral:
		return h.HostRewriteLiteral
	case *routev3.RouteAction_AutoHostRewrite:
		if h.AutoHostRewrite.GetValue() {
			return ""
		}
	case *routev3.RouteAction_HostRewriteHeader:
		if v := x.headers[lowerASCII(h.HostRewriteHeader)]; len(v) > 0 && v[0] != "" {
			return v[0]
		}
	}
	return x.host
}

// idleTimeout returns a phrase for the chain's idle timeout, or nil if that is off or the route's action a has its own.
func (x *explainer) idleTimeout(a *routev3.RouteAction) []string {
	idle := cmp.Or(x.hcm.GetStreamIdleTimeout(), durationpb.New(5*time.Minute)).AsDuration()
	if a.IdleTimeout != nil || idle == 0 {
		return nil
	}
	return []string{"idle timeout " + short(idle)}
}

// policies describes a route's timeouts, retries, mirrors, upgrades, hashing and rate limits, in one phrase each.
func policies(a *routev3.RouteAction) []string {
	var out []string
	wait := func(what string, d *durationpb.Duration) {
		switch {
		case d == nil:
		case d.AsDuration() == 0:
			out = append(out, "no "+what)
		default:
			out = append(out, what+" "+short(d.AsDuration()))
		}
	}
	if a.Timeout == nil {
		out = append(out, "timeout 15s")
	}
	wait("timeout", a.Timeout)
	wait("idle timeout", a.IdleTimeout)
	wait("stream limit", a.GetMaxStreamDuration().GetMaxStreamDuration())
	if p := a.RetryPolicy; p.GetRetryOn() != "" || p.GetPerTryTimeout() != nil {
		n := uint32(1)
		if p.NumRetries != nil {
			n = p.NumRetries.Value
		}
		retries := fmt.Sprintf("%d retries on %s", n, p.RetryOn)
		var methods []string
		for _, h := range p.RetriableRequestHeaders {
			if h.Name == ":method" {
				methods = append(methods, h.GetStringMatch().GetExact())
			}
		}
		if len(methods) > 0 {
			retries += ", for " + strings.Join(methods, " ")
		}
		out = append(out, retries)
		wait("per-try timeout", p.PerTryTimeout)
		wait("per-try idle timeout", p.PerTryIdleTimeout)
	}
	for _, m := range a.RequestMirrorPolicies {
		share := 100.0
		if m.RuntimeFraction != nil {
			share = percent(m.RuntimeFraction.GetDefaultValue())
		}
		out = append(out, fmt.Sprintf("mirrored to %s (%g %%)", m.Cluster, share))
	}
	for _, u := range a.UpgradeConfigs {
		if u.Enabled == nil || u.Enabled.Value {
			out = append(out, "upgrade to "+u.UpgradeType)
		}
	}
	if len(a.HashPolicy) > 0 {
		out = append(out, "clients are pinned to endpoints by hash")
	}
	if n := len(a.RateLimits); n > 0 {
		out = append(out, fmt.Sprintf("%d rate limit descriptors", n))
	}
	return out
}

func short(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
