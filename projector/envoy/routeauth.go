package envoy

import (
	"fmt"

	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	compositev3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/composite/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"

	"github.com/chancery-dev/chancery/projector/ir"
)

// RouteAuthFilter is a composite filter that only routes with ir.Route.Auth enable. They carry the whole configuration
// of their authorisation, so the chain stays the same, and keeps its connections, when such a route comes or goes.
const RouteAuthFilter = "route-auth"

// routeAuth returns what a route sets for RouteAuthFilter.
func routeAuth(a *ir.ExtAuthz) (*compositev3.CompositePerRoute, error) {
	config, err := extAuthz(a)
	if err != nil {
		return nil, fmt.Errorf("authorisation: %w", err)
	}
	config.DisallowedHeaders = exactNames([]string{ShardHeader})
	filter, err := extension(RouteAuthFilter, config)
	if err != nil {
		return nil, err
	}
	always := &xdsmatcherv3.Matcher{OnNoMatch: matcherAction("execute", &compositev3.ExecuteFilterAction{TypedConfig: filter})}
	return &compositev3.CompositePerRoute{Matcher: always}, nil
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
