package envoy

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	rbacconfigv3 "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	bodysizev3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/body_size_limit/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	rbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/chancery-dev/chancery/projector/write/ir"
)

// CheckType is a kind of check that a policy makes.
type CheckType string

// The types of checks.
const (
	CheckAddresses CheckType = "addresses"
	CheckBodySize  CheckType = "body-size"
	CheckToken     CheckType = "jwt"
	CheckLogin     CheckType = "oidc"
	CheckPassword  CheckType = "basic-auth"
	CheckAPIKey    CheckType = "api-key"
	CheckRate      CheckType = "rate-limit"
	CheckAuth      CheckType = "auth"

	// checkEnforcer stands for all checks of an enforcer in the name of the filter that asks it.
	checkEnforcer CheckType = "enforcer"
)

// policyMark begins the names of the filters that a policy puts into the slot, and those of their statistics.
const policyMark = "_policy/"

// RefusalCounter returns the name under which the requests are counted that a check refuses, or in an audit would refuse. It has
// the form of a route's name, so it belongs to the policy's namespace.
func RefusalCounter(policy ir.Source, t CheckType, audit bool) string {
	if audit { // or its counts would pass for refusals once the policy is enforced
		return ir.Name(policy.Cluster, policy.Namespace, policy.PolicyName(), "audit", string(t))
	}
	return ir.Name(policy.Cluster, policy.Namespace, policy.PolicyName(), string(t))
}

// refusalStats matches the statistics in which the filters of policies count refusals. One group is the RefusalCounter.
// An audit of authorisation counts in both of its filter's statistics.
const refusalStats = `.*` + policyMark + `(?:(.*/(?:addresses|auth))\.denied|(.*/(?:addresses|body-size))\.shadow_denied)`

var refusalStat = regexp.MustCompile(`^` + refusalStats + `$`)

// slot collects the filters of a route. It keeps the first error.
type slot struct {
	filters []*corev3.TypedExtensionConfig
	err     error
}

// add adds a filter. An inner filter would replace an outer one, so a name that is taken gets a number.
func (s *slot) add(name string, config message, err error) {
	if slices.ContainsFunc(s.filters, func(f *corev3.TypedExtensionConfig) bool { return f.GetName() == name }) {
		name = fmt.Sprint(name, " ", len(s.filters))
	}
	var filter *corev3.TypedExtensionConfig
	if err == nil {
		filter, err = extension(name, config)
	}
	s.filters, s.err = append(s.filters, filter), cmp.Or(s.err, err)
}

// addProtection adds the filters of a policy.
func (s *slot) addProtection(p *ir.Protection) {
	nameOf := func(t CheckType) string {
		return policyMark + ir.Name(p.Policy.Cluster, p.Policy.Namespace, p.Policy.PolicyName(), string(t))
	}
	statsOf := func(t CheckType) string { return policyMark + RefusalCounter(p.Policy, t, p.Audit) }
	addList := func(list string, ranges []string) {
		if len(ranges) == 0 {
			return
		}
		f := ir.Filter{Name: list}
		for _, r := range ranges {
			f.IP = append(f.IP, ir.CIDR{Range: r, Remote: true})
		}
		config, err := ipRules(f)
		s.add(nameOf(CheckAddresses)+" "+list, countedRules(config.GetRules(), statsOf(CheckAddresses), p.Audit), err)
	}
	addList("ip-deny", p.Deny)
	addList("ip-allow", p.Allow)

	switch name := nameOf(CheckBodySize); {
	case p.MaxBodyBytes == 0:
	case p.Audit: // the filter below cannot only count, so this goes by the length that requests announce
		s.add(name, countedRules(largerThan(p.MaxBodyBytes), statsOf(CheckBodySize), true), nil)
	default:
		s.add(name, &bodysizev3.BodySizeLimit{MaxRequestBytes: wrapperspb.UInt64(uint64(p.MaxBodyBytes))}, nil)
	}
	if p.Enforcer != nil {
		s.addEnforcer(nameOf(checkEnforcer), p)
	}
	if p.Auth != nil {
		config := s.addBeforeAuth(nameOf(CheckAuth)+" before", &ir.Route{Auth: p.Auth})
		config.StatPrefix, config.ShadowMode = statsOf(CheckAuth), p.Audit
		s.add(nameOf(CheckAuth), config, nil)
	}
}

// countedRules returns the filter that applies rules, or only audits them, and counts their refusals under a name.
func countedRules(rules *rbacconfigv3.RBAC, name string, audit bool) *rbacv3.RBAC {
	if audit {
		return &rbacv3.RBAC{ShadowRules: rules, ShadowRulesStatPrefix: name}
	}
	return &rbacv3.RBAC{Rules: rules, RulesStatPrefix: name}
}

// largerThan denies the requests with a larger Content-Length.
func largerThan(maxBytes int64) *rbacconfigv3.RBAC {
	larger := &routev3.HeaderMatcher{Name: "content-length", HeaderMatchSpecifier: &routev3.HeaderMatcher_RangeMatch{
		RangeMatch: &typev3.Int64Range{Start: min(maxBytes, math.MaxInt64-1) + 1, End: math.MaxInt64},
	}}
	return &rbacconfigv3.RBAC{Action: rbacconfigv3.RBAC_DENY, Policies: map[string]*rbacconfigv3.Policy{string(CheckBodySize): {
		Permissions: []*rbacconfigv3.Permission{{Rule: &rbacconfigv3.Permission_Header{Header: larger}}},
		Principals:  []*rbacconfigv3.Principal{{Identifier: &rbacconfigv3.Principal_Any{Any: true}}},
	}}}
}

// PolicyCheck is one check that a policy makes of a route's requests. This is the one description of it: explain, the diff and the API
// know policies only by their checks.
type PolicyCheck struct {
	Policy ir.Source
	Type   CheckType
	Audit  bool

	Rules        *rbacconfigv3.RBAC   // for CheckAddresses
	MaxBodyBytes int64                // for CheckBodySize
	Auth         *extauthzv3.ExtAuthz // for CheckAuth, unless an enforcer makes it
	Status       uint32               // for CheckRate
	// For the checks of an enforcer, Terms tells people what is asked of a request, and Settings is equal for checks that do the same.
	// Digest is equal for those that admit the same clients.
	Terms, Settings, Digest string
}

// ChecksOf returns the checks that a filter in the slot makes for a policy. ok is false if the filter is no policy's.
func ChecksOf(f *corev3.TypedExtensionConfig) (checks []PolicyCheck, ok bool) {
	name, ok := strings.CutPrefix(f.Name, policyMark)
	name, _, _ = strings.Cut(name, " ")
	parts := strings.Split(name, "/") // the names of objects have no slash, so none is escaped
	if !ok || len(parts) != 4 {
		return nil, false
	}
	c := PolicyCheck{Policy: ir.Source{Cluster: parts[0], Namespace: parts[1]}, Type: CheckType(parts[3])}
	c.Policy.Kind, c.Policy.Name = ir.ParsePolicyName(parts[2])
	config, _ := f.TypedConfig.UnmarshalNew() // nil is no check
	switch config := config.(type) {
	case *rbacv3.RBAC:
		c.Audit, c.Rules = config.Rules == nil, cmp.Or(config.Rules, config.ShadowRules)
		for _, p := range c.Rules.GetPolicies()[string(CheckBodySize)].GetPermissions() {
			c.MaxBodyBytes = p.GetHeader().GetRangeMatch().GetStart() - 1
		}
	case *bodysizev3.BodySizeLimit:
		c.MaxBodyBytes = int64(config.GetMaxRequestBytes().GetValue())
	case *extauthzv3.ExtAuthz:
		c.Audit = config.ShadowMode
		if c.Type == checkEnforcer {
			return enforcerChecks(c, config), true
		}
		c.Auth = config
	default:
		return nil, true // it prepares headers for a check
	}
	return []PolicyCheck{c}, true
}

// Checks returns the checks that policies make of a route's requests, in order.
func Checks(r *routev3.Route) (all []PolicyCheck) {
	filters, _ := SlotFilters(r.GetTypedPerFilterConfig()[SlotFilter])
	for _, f := range filters {
		checks, _ := ChecksOf(f)
		all = append(all, checks...)
	}
	return all
}

// slotUpstreams returns the upstreams that the filters in a route's setting for SlotFilter ask.
func slotUpstreams(setting *anypb.Any) (upstreams []string) {
	filters, _ := SlotFilters(setting)
	for _, f := range filters {
		if config := (&extauthzv3.ExtAuthz{}); f.TypedConfig.MessageIs(config) && f.TypedConfig.UnmarshalTo(config) == nil {
			upstreams = append(upstreams, AuthUpstream(config))
		}
	}
	return upstreams
}

// fillRouteSlot gives a route, whose settings for filters are given, the filters of its policies, its own authorisation, and
// compression.
func fillRouteSlot(settings map[string]*anypb.Any, r *ir.Route) error {
	var s slot
	s.addHeaderFilters(r)
	for _, p := range r.Protections {
		s.addProtection(p)
	}
	if r.Auth != nil {
		s.add(routeAuthFilter, s.addBeforeAuth(beforeAuthFilter, r), nil)
	}
	for i, encoding := range r.Compression {
		if !slices.Contains(r.Compression[:i], encoding) {
			config, err := compressorFor(encoding, i == 0)
			s.add(CompressFilter+encoding, config, err)
		}
	}
	if s.err != nil {
		return fmt.Errorf("filters: %w", s.err)
	}
	if len(s.filters) > 0 {
		fillSlot(settings, s.filters)
	}
	return nil
}
