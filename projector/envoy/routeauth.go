package envoy

import (
	"fmt"

	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	compositev3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/composite/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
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
func routeAuth(a *ir.ExtAuthz) (*compositev3.CompositePerRoute, error) {
	config, err := extAuthz(a)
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
	always, err := matcherAction("execute", &compositev3.ExecuteFilterAction{TypedConfig: filter})
	if err != nil {
		return nil, err
	}
	return &compositev3.CompositePerRoute{Matcher: &xdsmatcherv3.Matcher{OnNoMatch: always}}, nil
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
	if action.GetTypedConfig().GetTypedConfig().UnmarshalTo(config) != nil {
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
