package envoy

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	compositev3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/composite/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	headermutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/chancery-dev/chancery/projector/ir"
)

// RouteAuthFilter is a composite filter that does nothing, unless a route has ir.Route.Auth. Such a route carries the
// whole configuration of its authorisation, so the chain stays the same, and keeps its connections, when it comes or goes.
//
// The filter must not be disabled by default. Envoy decides that by the first route of a request, and an earlier filter
// may select another.
const RouteAuthFilter = "route-auth"

// protectedHeaders matches the headers that end loops, and those that control a connection.
const protectedHeaders = "cdn-loop|connection|content-length|expect|host|http2-settings|keep-alive|proxy-.*|te|trailer|transfer-encoding|upgrade"

// routeAuth returns what a route sets for RouteAuthFilter.
func routeAuth(r *ir.Route) (*compositev3.CompositePerRoute, error) {
	a := *r.Auth
	// Envoy leaves the client's header in place if the service does not set it. So these headers are removed first,
	// and those that the service is to see travel under another name.
	var changes []*mutationrulesv3.HeaderMutation
	for _, name := range headersSetAside(r) {
		aside := asidePrefix + name
		changes = append(changes, headerMutations([]ir.HeaderValue{{Name: aside, Value: "%REQ(" + name + ")%"}}, []string{aside})...)
		a.AddAuthHeaders = append(slices.Clip(a.AddAuthHeaders), ir.HeaderValue{Name: name, Value: "%REQ(" + aside + ")%"})
	}
	for _, name := range a.AllowedUpstream { // CGI and its heirs take X_User for X-User
		spellings := strings.NewReplacer("-", "[-_]", "_", "[-_]").Replace(regexp.QuoteMeta(strings.ToLower(name)))
		matcher := &matcherv3.StringMatcher{MatchPattern: &matcherv3.StringMatcher_SafeRegex{SafeRegex: &matcherv3.RegexMatcher{Regex: spellings}}}
		changes = append(changes, &mutationrulesv3.HeaderMutation{
			Action: &mutationrulesv3.HeaderMutation_RemoveOnMatch_{RemoveOnMatch: &mutationrulesv3.HeaderMutation_RemoveOnMatch{KeyMatcher: matcher}},
		})
	}
	changes = append(changes, headerMutations(keepingLoopCount(r.AddBeforeAuth, r.DelBeforeAuth))...)

	config, err := extAuthz(&a)
	if err != nil {
		return nil, fmt.Errorf("authorisation: %w", err)
	}
	config.DisallowedHeaders = exactNames([]string{ShardHeader})
	// The service is a tenant's, and one that speaks gRPC may ask for any change of headers.
	config.ValidateMutations = true
	config.DecoderHeaderMutationRules = &mutationrulesv3.HeaderMutationRules{
		DisallowSystem:     wrapperspb.Bool(true),
		DisallowExpression: &matcherv3.RegexMatcher{Regex: protectedHeaders},
	}
	filter, err := extension(RouteAuthFilter, config)
	if err != nil {
		return nil, err
	}
	chain := &compositev3.FilterChainConfiguration{}
	if len(changes) > 0 {
		first, err := extension(headerMutationFilter, &headermutationv3.HeaderMutation{
			Mutations: &headermutationv3.Mutations{RequestMutations: changes},
		})
		if err != nil {
			return nil, err
		}
		chain.TypedConfig = append(chain.TypedConfig, first)
	}
	chain.TypedConfig = append(chain.TypedConfig, filter) // it must be the last: Envoy does not resume a chain that has waited
	always, err := matcherAction("execute", &compositev3.ExecuteFilterAction{FilterChain: chain})
	if err != nil {
		return nil, err
	}
	return &compositev3.CompositePerRoute{Matcher: &xdsmatcherv3.Matcher{OnNoMatch: always}}, nil
}

// asidePrefix begins the name under which a client's header is kept for the authorisation service.
const asidePrefix = "x-chancery-sent-"

// headersSetAside returns, in lower case, the headers that a route's authorisation service both reads and sets, unless
// the route changes them itself.
func headersSetAside(r *ir.Route) (names []string) {
	if r.Auth == nil {
		return nil
	}
	for _, name := range r.Auth.AllowedUpstream {
		same := func(other string) bool { return strings.EqualFold(name, other) }
		read := same("authorization") || slices.ContainsFunc(r.Auth.AllowedRequest, same) // Envoy always sends the first
		set := slices.ContainsFunc(r.AddBeforeAuth, func(h ir.HeaderValue) bool { return same(h.Name) })
		if read && !set && !slices.ContainsFunc(r.DelBeforeAuth, same) {
			names = append(names, strings.ToLower(name))
		}
	}
	return names
}

// headerMutations returns the changes that remove some headers, and then add others.
func headerMutations(add []ir.HeaderValue, remove []string) (changes []*mutationrulesv3.HeaderMutation) {
	for _, name := range remove {
		changes = append(changes, &mutationrulesv3.HeaderMutation{Action: &mutationrulesv3.HeaderMutation_Remove{Remove: name}})
	}
	for _, header := range addHeaders(add) {
		changes = append(changes, &mutationrulesv3.HeaderMutation{Action: &mutationrulesv3.HeaderMutation_Append{Append: header}})
	}
	return changes
}

// RouteAuth returns the authorisation that a route asks for by itself, or nil.
func RouteAuth(r *routev3.Route) *extauthzv3.ExtAuthz {
	own := r.GetTypedPerFilterConfig()[RouteAuthFilter]
	if own == nil {
		return nil
	}
	perRoute, action, config := &compositev3.CompositePerRoute{}, &compositev3.ExecuteFilterAction{}, &extauthzv3.ExtAuthz{}
	if own.UnmarshalTo(perRoute) != nil || perRoute.GetMatcher().GetOnNoMatch().GetAction().GetTypedConfig().UnmarshalTo(action) != nil {
		return nil
	}
	chain := action.GetFilterChain().GetTypedConfig()
	if len(chain) == 0 || chain[len(chain)-1].GetTypedConfig().UnmarshalTo(config) != nil {
		return nil
	}
	return config
}

// AuthUpstream returns the upstream that an authorisation filter asks.
func AuthUpstream(c *extauthzv3.ExtAuthz) string {
	if g := c.GetGrpcService(); g != nil {
		return g.GetEnvoyGrpc().GetClusterName()
	}
	return c.GetHttpService().GetServerUri().GetCluster()
}
