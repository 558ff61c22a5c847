package diff

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	rbacconfigv3 "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	ratelimitv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ratelimit/v3"
	rbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// httpFilter is an HTTP filter of a filter chain, with its configuration still encoded.
type httpFilter struct {
	name     string
	config   *anypb.Any
	disabled bool // unless a route has a setting for it
}

func readHTTPFilter(encoded []byte) httpFilter {
	f := &hcmv3.HttpFilter{}
	_ = proto.Unmarshal(encoded, f) // a filter without a configuration is not known
	return httpFilter{f.Name, f.GetTypedConfig(), f.Disabled}
}

// kindOf returns the kind of HTTP filter that a configuration is for, such as "ext_authz", or "" if it is for none.
func kindOf(config *anypb.Any) string {
	_, rest, _ := strings.Cut(config.GetTypeUrl(), "/envoy.extensions.filters.http.")
	kind, _, _ := strings.Cut(rest, ".")
	return kind
}

// plainFilters maps each kind of filter that neither protects a route nor reroutes requests to the facet that it affects.
var plainFilters = map[string]Facet{
	"buffer": Filters, "cdn_loop": Filters, "compressor": Filters, "grpc_http1_bridge": Filters, "grpc_web": Filters, "health_check": Filters,
	"router": Headers, "header_mutation": RequestHeaders, "grpc_stats": Logs, "cors": CORS, "local_ratelimit": RateLimits,
	"custom_response": ErrorPages, "header_to_metadata": ErrorPages,
}

// scripts is the facet for the Lua scripts that run on a request. Like unknown, it is never shown as a change.
const scripts Facet = "scripts"

// stack sums up what the HTTP filters of a chain do to the requests of one route.
type stack struct {
	clientSource string // that of the connection
	side         *side
	facets       facets
	guards       []guard
	unknown      string
	// refusal is the status with which a filter answers every request, or 0.
	refusal uint32
	// reroutes means that a script may change a request, after which Envoy chooses its route anew.
	reroutes bool
}

// stackKey identifies a stack by the encoded per-filter settings of a virtual host and a route, and their rate limits.
type stackKey struct{ host, route, rateLimits string }

func (c *connection) stackFor(key stackKey) *stack {
	if s := c.stacks[key]; s != nil {
		return s
	}
	s := &stack{side: c.side, clientSource: c.clientSource, facets: facets{}}
	own := map[string]*anypb.Any{}
	for entry := range fieldsOf([]byte(key.host + key.route)) { // the route's come last, and so take precedence
		config := first(entry.value, valueField)
		own[string(first(entry.value, keyField))] = &anypb.Any{TypeUrl: string(first(config, typeField)), Value: first(config, valueField)}
	}
	for _, f := range c.filters {
		setting, enabled := own[f.name], !f.disabled || own[f.name] != nil
		if wrapper := (&routev3.FilterConfig{}); setting.MessageIs(wrapper) && setting.UnmarshalTo(wrapper) == nil {
			setting, enabled = wrapper.Config, !wrapper.Disabled
		}
		// These two only keep a request with the shard of its host, and with the filters of its route.
		internal := strings.HasPrefix(f.name, ownHeaderPrefix) || f.name == envoy.SlotCheckFilter
		if enabled && !internal && s.refusal == 0 {
			s.add(f, setting, key.rateLimits)
		}
	}
	c.stacks[key] = s
	return s
}

// fixedAnswer finds the status in the script that stands in for a protection which cannot be put in force.
var fixedAnswer = regexp.MustCompile(`request:respond\(\{\[":status"\] = "(\d{3})"`)

// add records in s what an HTTP filter does to a route's requests. setting is the route's own for the filter, or nil.
func (s *stack) add(f httpFilter, setting *anypb.Any, rateLimits string) {
	kind := kindOf(f.config)
	both := kind + string(f.config.GetValue()) + "\n" + string(setting.GetValue())
	idle := len(f.config.GetValue())+len(setting.GetValue()) == 0
	switch kind {
	case "filter_chain":
		s.addSlot(f.config, setting, rateLimits)
	case "ext_authz":
		s.addAuthorisation(f.config, setting)
	case "rbac":
		s.addAddresses(f.config, setting)
	case "ratelimit":
		var config ratelimitv3.RateLimit
		if rateLimits != "" && s.decode(f.config, &config) {
			service := s.side.upstream(config.GetRateLimitService().GetGrpcService().GetEnvoyGrpc().GetClusterName())
			s.facets[RateLimits] += both + rateLimits + service.contentKey()
		}
	case "lua":
		if status := fixedAnswer.FindStringSubmatch(both); status != nil && !strings.HasSuffix(f.name, ".lua") {
			n, _ := strconv.Atoi(status[1]) // three digits
			s.refusal, s.facets[Answer] = uint32(n), both
			return
		}
		s.facets[scripts] += both
		s.reroutes = s.reroutes || strings.Contains(both, "envoy_on_request")
	case "cors", "custom_response", "header_to_metadata": // they do nothing without settings
		if !idle {
			s.facets[plainFilters[kind]] += both
		}
	default:
		if plainFilters[kind] == "" {
			s.unknown = cmp.Or(s.unknown, f.name)
		}
		s.facets[cmp.Or(plainFilters[kind], unknown)] += both
	}
}

// decode unmarshals config and reports whether it could. If not, it records config in s as an unknown setting.
func (s *stack) decode(config *anypb.Any, into proto.Message) (ok bool) {
	if config.UnmarshalTo(into) != nil {
		s.giveUp(config)
		return false
	}
	return true
}

func (s *stack) giveUp(config *anypb.Any) {
	s.unknown = cmp.Or(s.unknown, config.GetTypeUrl())
	s.facets[unknown] += string(config.GetValue())
}

// addSlot adds to s the route's own filters, which setting lists for the chain's placeholder filter (envoy.SlotFilter).
func (s *stack) addSlot(config, setting *anypb.Any, rateLimits string) {
	filters, ok := envoy.SlotFilters(setting)
	if !ok || len(config.GetValue()) > 0 { // the compiler writes no filters into the slot itself
		s.giveUp(config)
	}
	for _, f := range filters {
		checks, _ := envoy.ChecksOf(f)
		for _, check := range checks {
			s.addCheck(check, f.TypedConfig)
		}
		if len(checks) == 0 {
			s.add(httpFilter{name: f.Name, config: f.TypedConfig}, nil, rateLimits)
		}
	}
}

// addCheck records in s one check of a RoutePolicy, such as a token. config belongs to the filter that makes the check.
func (s *stack) addCheck(c envoy.PolicyCheck, config *anypb.Any) {
	switch {
	case c.Audit:
		s.facets[Audits] += string(config.Value)
	case c.Type == envoy.CheckAddresses:
		s.addAddresses(config, nil)
	case c.Auth != nil:
		s.addAuthorisation(config, nil)
	case c.Type == envoy.CheckBodySize:
		s.guards = append(s.guards, guard{kind: BodySize, maxBytes: c.MaxBodyBytes})
		s.facets[BodySize] += string(config.Value)
	case c.Type == envoy.CheckToken, c.Type == envoy.CheckLogin:
		s.guards = append(s.guards, guard{kind: Token, judge: c.Digest})
		s.facets[Token] += c.Settings
	case c.Type == envoy.CheckRate:
		s.facets[RateLimits] += c.Settings
	default: // a password, an API key or a subrequest; whom another Secret or URL admits is unknown
		s.guards = append(s.guards, guard{kind: Authorisation, judge: c.Digest})
		s.facets[Authorisation] += c.Settings
	}
}

func (s *stack) addAuthorisation(config, setting *anypb.Any) {
	var auth extauthzv3.ExtAuthz
	var perRoute extauthzv3.ExtAuthzPerRoute
	if !s.decode(config, &auth) || len(setting.GetValue()) > 0 && !s.decode(setting, &perRoute) || perRoute.GetDisabled() {
		return
	}
	service := s.side.upstream(envoy.AuthUpstream(&auth))
	s.guards = append(s.guards, guard{
		kind: Authorisation, failsOpen: auth.FailureModeAllow,
		judge: service.Service + " " + auth.GetHttpService().GetPathPrefix() + " " + encode(&perRoute),
	})
	auth.StatPrefix = "" // it has the name of a policy
	s.facets[Authorisation] += encode(&auth) + encode(&perRoute) + service.contentKey()
}

func (s *stack) addAddresses(config, setting *anypb.Any) {
	perRoute := rbacv3.RBACPerRoute{Rbac: &rbacv3.RBAC{}}
	var ok bool
	if setting.GetTypeUrl() != "" {
		ok = s.decode(setting, &perRoute)
	} else {
		ok = s.decode(config, perRoute.Rbac)
	}
	if !ok || perRoute.Rbac.GetRules() == nil { // without rules it admits everybody
		return
	}
	rules := perRoute.Rbac.Rules
	g := guard{kind: Addresses, denies: rules.Action == rbacconfigv3.RBAC_DENY}
	for _, name := range slices.Sorted(maps.Keys(rules.Policies)) {
		policy := rules.Policies[name]
		for _, p := range policy.Principals {
			cidr := cmp.Or(p.GetDirectRemoteIp(), p.GetRemoteIp())
			prefix, err := netip.ParsePrefix(fmt.Sprintf("%s/%d", cidr.GetAddressPrefix(), cidr.GetPrefixLen().GetValue()))
			if err != nil || len(policy.Permissions) != 1 || !policy.Permissions[0].GetAny() {
				s.giveUp(cmp.Or(setting, config))
			}
			g.ranges = append(g.ranges, addressRange{prefix.Masked(), p.GetRemoteIp() != nil})
			if p.GetRemoteIp() != nil { // whoever is believed about the address can pass the list
				g.judge = s.clientSource
			}
		}
	}
	s.guards = append(s.guards, g)
	s.facets[Addresses] += encode(rules) + g.judge
}

// guard is a protection of a route, with the settings that decide which clients it admits.
type guard struct {
	kind Protection
	// judge identifies what decides: a service, trust anchors, the terms for tokens, or the source of the client's address.
	judge     string
	failsOpen bool
	maxBytes  int64 // of a body
	// An address list admits its ranges, or denies them.
	ranges []addressRange
	denies bool
}

type addressRange struct {
	netip.Prefix
	forwarded bool // it is compared with the address that proxies in front report
}

// implies reports whether every client that g admits is admitted by o.
func (g guard) implies(o guard) bool {
	sameKind := g.kind == o.kind && g.judge == o.judge && g.denies == o.denies
	if !sameKind || g.failsOpen && !o.failsOpen || g.maxBytes > o.maxBytes {
		return false
	}
	narrow, wide := g.ranges, o.ranges
	if g.denies {
		narrow, wide = wide, narrow
	}
	for _, n := range narrow {
		covers := func(w addressRange) bool {
			return w.forwarded == n.forwarded && w.Bits() <= n.Bits() && w.Contains(n.Addr())
		}
		if !slices.ContainsFunc(wide, covers) {
			return false
		}
	}
	return true
}
