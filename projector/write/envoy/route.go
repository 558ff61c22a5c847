package envoy

import (
	"fmt"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	corsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/cors/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/chancery-dev/chancery/projector/write/ir"
)

// VirtualHost returns an encoded virtual host for RouteTable. The caller can keep the bytes for as
// long as the value does not change.
func VirtualHost(v ir.VirtualHost) ([]byte, error) {
	m, err := virtualHost(v)
	if err != nil {
		return nil, fmt.Errorf("virtual host %s: %w", v.Name, err)
	}
	b, err := write(m)
	if err != nil {
		return nil, fmt.Errorf("virtual host %s: %w", v.Name, err)
	}
	return b, nil
}

func virtualHost(v ir.VirtualHost) (*routev3.VirtualHost, error) {
	if v.Name == SentinelName {
		return nil, fmt.Errorf("the name is taken by the sentinel; choose another")
	}
	out := &routev3.VirtualHost{Name: v.Name, Domains: v.Domains, Metadata: metadata(v.Metadata, "")}
	if len(v.Routes) > 0 {
		out.Routes = make([]*routev3.Route, len(v.Routes))
	}
	for i := range v.Routes {
		var err error
		if out.Routes[i], err = route(&v.Routes[i]); err != nil {
			return nil, fmt.Errorf("route %d %s: %w", i, v.Routes[i].Name, err)
		}
	}
	var err error
	if out.RateLimits, err = rateLimits(v.RateLimits); err != nil {
		return nil, err
	}
	if v.CORS != nil {
		c, err := cors(v.CORS)
		if err != nil {
			return nil, err
		}
		out.TypedPerFilterConfig = map[string]*anypb.Any{corsFilter: c}
	}
	return out, nil
}

func route(r *ir.Route) (*routev3.Route, error) {
	match, err := routeMatch(r.Match)
	if err != nil {
		return nil, fmt.Errorf("match: %w", err)
	}
	add, remove := keepingLoopCount(r.AddRequestHeaders, r.DelRequestHeaders)
	aside := headersSetAside(r)
	for _, p := range r.Protections {
		aside = append(aside, headersSetAside(&ir.Route{Auth: p.Auth})...)
		if p.Enforcer != nil && p.Enforcer.Subrequest != nil {
			aside = append(aside, headersSetAside(&ir.Route{Auth: askEnforcer(p)})...)
		}
	}
	for _, name := range aside {
		remove = append(remove, asidePrefix+name)
	}
	out := &routev3.Route{
		Name:                    r.Name,
		Match:                   match,
		Metadata:                metadata(r.Metadata, markOf(r)),
		RequestHeadersToAdd:     addHeaders(add),
		RequestHeadersToRemove:  remove,
		ResponseHeadersToAdd:    addHeaders(r.AddResponseHeaders),
		ResponseHeadersToRemove: r.DelResponseHeaders,
	}
	if r.BufferLimit != nil {
		out.RequestBodyBufferLimit = wrapperspb.UInt64(uint64(*r.BufferLimit))
	}
	if out.TypedPerFilterConfig, err = routeFilters(r); err != nil {
		return nil, err
	}
	a := r.Action
	switch {
	case len(a.Forward) > 0 && a.Redirect == nil && a.Direct == nil:
		f, err := forward(r)
		if err != nil {
			return nil, err
		}
		out.Action = &routev3.Route_Route{Route: f}
	case a.Redirect != nil && len(a.Forward) == 0 && a.Direct == nil:
		d, err := redirect(r.Match, *a.Redirect)
		if err != nil {
			return nil, err
		}
		out.Action = &routev3.Route_Redirect{Redirect: d}
	case a.Direct != nil && len(a.Forward) == 0 && a.Redirect == nil:
		out.Action = &routev3.Route_DirectResponse{DirectResponse: direct(*a.Direct)}
	default:
		return nil, fmt.Errorf("an action is exactly one of forward, redirect and direct response")
	}
	return out, nil
}

func direct(d ir.Direct) *routev3.DirectResponseAction {
	out := &routev3.DirectResponseAction{Status: d.Status}
	if d.Body != "" {
		out.Body = inline(d.Body)
	}
	return out
}

// routeFilters writes what the route sets for filters of the chain. A setting
// for a filter that the chain does not have is without effect.
func routeFilters(r *ir.Route) (map[string]*anypb.Any, error) {
	usualAuth := !r.DisableAuth && r.Auth == nil && len(r.AuthContext) == 0
	withoutPolicy := len(r.Protections) == 0 && len(r.Compression) == 0 && !r.DelOddHeaders && !r.NoteSentFor
	if usualAuth && withoutPolicy && !r.KeepReplies && r.CORS == nil && len(r.LocalReplies) == 0 {
		return nil, nil // as most have it
	}
	out := map[string]*anypb.Any{}
	set := func(name string, m message) error {
		a, err := packAny(m)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if _, ok := out[name]; ok {
			return fmt.Errorf("%s is set twice for the route", name)
		}
		out[name] = a
		return nil
	}
	if r.CORS != nil {
		c, err := cors(r.CORS)
		if err != nil {
			return nil, err
		}
		out[corsFilter] = c
	}
	switch {
	case r.DisableAuth: // the filter as such, whatever stands in for it
		if err := set(extAuthzFilter, &routev3.FilterConfig{Disabled: true}); err != nil {
			return nil, err
		}
	case len(r.AuthContext) > 0:
		if err := set(extAuthzFilter, &extauthzv3.ExtAuthzPerRoute{Override: &extauthzv3.ExtAuthzPerRoute_CheckSettings{
			CheckSettings: &extauthzv3.CheckSettings{ContextExtensions: r.AuthContext},
		}}); err != nil {
			return nil, err
		}
	}
	if err := fillRouteSlot(out, r); err != nil {
		return nil, err
	}
	if r.KeepReplies {
		if err := set(customResponseFilter, &routev3.FilterConfig{Disabled: true}); err != nil {
			return nil, err
		}
	}
	if len(r.LocalReplies) > 0 {
		m, err := replyMatcher(r.LocalReplies)
		if err != nil {
			return nil, err
		}
		if err := set(customResponseFilter, m); err != nil {
			return nil, err
		}
		out[KeepFilter] = keepRules()
	}
	return out, nil
}

func cors(c *ir.CORS) (*anypb.Any, error) {
	p := &corsv3.CorsPolicy{
		AllowMethods:                 c.Methods,
		AllowHeaders:                 c.Headers,
		ExposeHeaders:                c.ExposeHeaders,
		MaxAge:                       c.MaxAge,
		AllowCredentials:             boolValue(c.Credentials),
		ForwardNotMatchingPreflights: boolValue(c.ForwardPreflight),
	}
	if c.RuntimeKey != "" {
		p.FilterEnabled = percentOf(100, c.RuntimeKey)
	}
	for _, o := range c.Origins {
		if o.Present || o.Invert || o.MatchEmpty {
			return nil, fmt.Errorf("CORS: an origin must be compared with a value, and %+v has none", o)
		}
		m, err := stringMatcher(o)
		if err != nil {
			return nil, fmt.Errorf("CORS: %w", err)
		}
		p.AllowOriginStringMatch = append(p.AllowOriginStringMatch, m)
	}
	a, err := packAny(p)
	if err != nil {
		return nil, fmt.Errorf("CORS: %w", err)
	}
	return a, nil
}

// maxHeaderLabels bounds the copies that rate limits make of a request's headers.
const maxHeaderLabels = 64

func rateLimits(rs []ir.RateLimit) ([]*routev3.RateLimit, error) {
	var out []*routev3.RateLimit
	copies := 0
	for i, r := range rs {
		m := &routev3.RateLimit{}
		for _, a := range r.Actions {
			if a.Header != nil {
				if copies++; copies > maxHeaderLabels {
					return nil, fmt.Errorf("rate limit %d: at most %d labels may copy a header", i, maxHeaderLabels)
				}
			}
			action, err := rateLimitAction(a)
			if err != nil {
				return nil, fmt.Errorf("rate limit %d: %w", i, err)
			}
			m.Actions = append(m.Actions, action)
		}
		out = append(out, m)
	}
	return out, nil
}

func rateLimitAction(a ir.RateLimitAction) (*routev3.RateLimit_Action, error) {
	var out []*routev3.RateLimit_Action
	if a.SourceCluster {
		out = append(out, &routev3.RateLimit_Action{ActionSpecifier: &routev3.RateLimit_Action_SourceCluster_{SourceCluster: &routev3.RateLimit_Action_SourceCluster{}}})
	}
	if a.DestinationCluster {
		out = append(out, &routev3.RateLimit_Action{ActionSpecifier: &routev3.RateLimit_Action_DestinationCluster_{DestinationCluster: &routev3.RateLimit_Action_DestinationCluster{}}})
	}
	if a.RemoteAddress {
		out = append(out, &routev3.RateLimit_Action{ActionSpecifier: &routev3.RateLimit_Action_RemoteAddress_{RemoteAddress: &routev3.RateLimit_Action_RemoteAddress{}}})
	}
	if k := a.GenericKey; k != nil {
		out = append(out, &routev3.RateLimit_Action{ActionSpecifier: &routev3.RateLimit_Action_GenericKey_{
			GenericKey: &routev3.RateLimit_Action_GenericKey{DescriptorKey: k.Key, DescriptorValue: k.Value},
		}})
	}
	if h := a.Header; h != nil {
		out = append(out, &routev3.RateLimit_Action{ActionSpecifier: &routev3.RateLimit_Action_RequestHeaders_{
			RequestHeaders: &routev3.RateLimit_Action_RequestHeaders{HeaderName: h.Header, DescriptorKey: h.Key},
		}})
	}
	if len(out) != 1 {
		return nil, fmt.Errorf("an action is exactly one kind of entry, not %d", len(out))
	}
	return out[0], nil
}

func priority(high bool) corev3.RoutingPriority {
	if high {
		return corev3.RoutingPriority_HIGH
	}
	return corev3.RoutingPriority_DEFAULT
}
