package envoy

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	headermutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/chancery-dev/chancery/projector/write/ir"
)

// protectedHeaders matches the headers that a route's authorisation service may not change: CDN-Loop, Host, and those that
// control a connection.
const protectedHeaders = "cdn-loop|connection|content-length|expect|host|http2-settings|keep-alive|proxy-.*|te|trailer|transfer-encoding|upgrade"

// The names of the filters that ask a route's own authorisation service. Envoy finds a route's settings for a filter by
// its name, so they must differ from those in the chain.
const routeAuthFilter, beforeAuthFilter = "route-auth", "before-route-auth"

// addBeforeAuth adds the filter that prepares a request's headers for the service in ir.Route.Auth, if one is needed. It returns
// the filter that asks the service, which belongs next.
func (s *slot) addBeforeAuth(name string, r *ir.Route) *extauthzv3.ExtAuthz {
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
		changes = append(changes, removeMatching(spellings))
	}
	changes = append(changes, headerMutations(keepingLoopCount(r.AddBeforeAuth, r.DelBeforeAuth))...)

	config, err := extAuthz(&a)
	if err != nil {
		s.err = cmp.Or(s.err, fmt.Errorf("authorisation: %w", err))
		return &extauthzv3.ExtAuthz{}
	}
	forwardLoopCount(config)
	config.DisallowedHeaders = exactNames([]string{ShardHeader})
	// The service is a tenant's, and one that speaks gRPC may ask for any change of headers.
	config.ValidateMutations = true
	config.DecoderHeaderMutationRules = &mutationrulesv3.HeaderMutationRules{
		DisallowSystem:     wrapperspb.Bool(true),
		DisallowExpression: &matcherv3.RegexMatcher{Regex: protectedHeaders},
	}
	if len(changes) > 0 {
		s.add(name, &headermutationv3.HeaderMutation{Mutations: &headermutationv3.Mutations{RequestMutations: changes}}, nil)
	}
	return config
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
	filters, _ := SlotFilters(r.GetTypedPerFilterConfig()[SlotFilter])
	for _, f := range filters {
		config := &extauthzv3.ExtAuthz{}
		if f.Name == routeAuthFilter && f.TypedConfig.UnmarshalTo(config) == nil {
			return config
		}
	}
	return nil
}

// AuthUpstream returns the upstream that an authorisation filter asks.
func AuthUpstream(c *extauthzv3.ExtAuthz) string {
	if g := c.GetGrpcService(); g != nil {
		return g.GetEnvoyGrpc().GetClusterName()
	}
	return c.GetHttpService().GetServerUri().GetCluster()
}
