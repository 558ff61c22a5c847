package explain

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	rbacconfigv3 "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	bufferv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/buffer/v3"
	cdnloopv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/cdn_loop/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	luav3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/lua/v3"
	ratelimitv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ratelimit/v3"
	rbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	routerv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	"google.golang.org/protobuf/types/known/anypb"

	policyapi "github.com/chancery-dev/chancery/api/chancery/policies"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// filters adds to the explanation the HTTP filters that a request for route r passes, and sets the outcome if one is certain
// to answer it. If r is nil, they are listed only in that case.
func (x *explainer) filters(l *listenerv3.Listener, v *routev3.VirtualHost, r *routev3.Route) error {
	for _, f := range x.hcm.HttpFilters {
		config := f.GetTypedConfig()
		if f.Name == envoy.SlotFilter {
			for _, check := range envoy.Checks(r) {
				x.e.Filters = append(x.e.Filters, x.describeCheck(check))
			}
			if auth := envoy.RouteAuth(r); auth != nil {
				one := Filter{Name: "route-auth", On: true}
				x.describeAuth(&one, auth)
				x.e.Filters = append(x.e.Filters, one)
			}
			continue
		}
		if config.MessageIs(&routerv3.Router{}) || f.Name == envoy.SlotCheckFilter {
			continue
		}
		if config.MessageIs(&cdnloopv3.CdnLoopConfig{}) { // see loops
			continue
		}
		if strings.HasPrefix(f.Name, envoy.ShardHeader) { // part of finding the route
			continue
		}
		if f.Name == envoy.KeepFilter || f.Name == envoy.ClientFilter { // parts of custom_response, and of finding the client
			continue
		}
		one := Filter{Name: f.Name[strings.LastIndexByte(f.Name, '.')+1:], On: true}
		own := r.GetTypedPerFilterConfig()[f.Name]
		if own == nil {
			own = v.GetTypedPerFilterConfig()[f.Name]
		}
		// Every chain has these two, but they do nothing for a route that has no settings for them.
		idle := one.Name == "cors" || one.Name == "custom_response" && len(config.GetValue()) == 0
		if own == nil && (f.Disabled || idle) {
			continue
		}
		if off, err := disabled(own); err != nil {
			return fmt.Errorf("route %s, filter %s: %w", r.GetName(), f.Name, err)
		} else if off {
			one.On = false
		}
		kind, err := x.describeFilter(&one, f, own)
		if err != nil {
			return fmt.Errorf("filter %s: %w", f.Name, err)
		}
		one.From = x.sources(projector.Listeners, l.Name, kind)
		if !one.On {
			one.What, one.MayAnswer = "off for this route; elsewhere: "+one.What, false
		}
		x.e.Filters = append(x.e.Filters, one)
	}
	if r == nil && !x.filtered {
		x.e.Filters = nil
	}
	return nil
}

// answer sets the outcome to a refusal by the filter f, unless f is off or an earlier filter has answered.
func (x *explainer) answer(f *Filter, status uint32, why string) {
	if f.On && !x.filtered {
		x.filtered = true
		x.overrule(Refused, status, "answered %d by filter %s: %s", status, f.Name, why)
	}
}

// unless appends ", unless " and the condition to the explanation's sentence, if f is on and the request is forwarded.
func (x *explainer) unless(f *Filter, condition string) {
	if f.On && x.e.Outcome == Forwarded {
		x.e.Sentence += ", unless " + condition
	}
}

// fixedStatus finds the status in the script that projector/write/envoy writes for a filter that answers every request.
var fixedStatus = regexp.MustCompile(`respond\(\{\[":status"\] = "(\d{3})"`)

// clientIn reports whether the client's address is in one of the ranges. known is false if that
// depends on an address that was not given, or on what a proxy in front says.
func (x *explainer) clientIn(ranges []*rbacconfigv3.Principal) (in, known bool) {
	client, err := netip.ParseAddr(x.Request.Source)
	if err != nil {
		return false, false
	}
	_, forwarded := x.headers["x-forwarded-for"]
	trusted := envoy.BehindProxy(x.hcm)
	if header := envoy.ClientHeader(x.hcm); header != "" {
		_, forwarded = x.headers[header]
	}
	known = true
	for _, id := range ranges {
		r, isClient := id.GetDirectRemoteIp(), !x.proxied
		if r == nil {
			r, isClient = id.GetRemoteIp(), !forwarded || !trusted
		}
		prefix, err := netip.ParsePrefix(fmt.Sprintf("%s/%d", r.GetAddressPrefix(), r.GetPrefixLen().GetValue()))
		switch {
		case err != nil || !isClient:
			known = false
		case prefix.Contains(client.Unmap()):
			return true, true
		}
	}
	return false, known
}

// describeAddresses fills in one with the description of an address list, and applies the list to the outcome.
func (x *explainer) describeAddresses(one *Filter, rules *rbacconfigv3.RBAC) {
	var principals []*rbacconfigv3.Principal
	for _, name := range slices.Sorted(maps.Keys(rules.GetPolicies())) {
		principals = append(principals, rules.Policies[name].Principals...)
	}
	var ranges []string
	for _, id := range principals {
		r, which := id.GetDirectRemoteIp(), "peer"
		if r == nil {
			r, which = id.GetRemoteIp(), "remote"
		}
		ranges = append(ranges, fmt.Sprintf("%s %s/%d", which, r.GetAddressPrefix(), r.GetPrefixLen().GetValue()))
	}
	one.What, one.MayAnswer = "answers 403 unless the client is in "+strings.Join(ranges, ", "), true
	deny := rules.GetAction() == rbacconfigv3.RBAC_DENY
	if deny {
		one.What = "answers 403 if the client is in " + strings.Join(ranges, ", ")
	}
	switch in, known := x.clientIn(principals); {
	case !known:
		x.unless(one, "the client's address is refused (403)")
	case in == deny:
		x.answer(one, 403, "the address "+x.Request.Source+" is refused")
	}
}

// describeCheck describes one check of a RoutePolicy, and applies the check to the outcome unless it only audits.
func (x *explainer) describeCheck(c envoy.PolicyCheck) Filter {
	// While it is described, a check that only audits is off, and so has no part in the outcome.
	policy := keyOfPolicy(c.Policy)
	one := Filter{Name: string(c.Type), On: !c.Audit, From: []Origin{{Key: policy.String(), key: policy}}}
	switch c.Type {
	case envoy.CheckAddresses:
		x.describeAddresses(&one, c.Rules)
	case envoy.CheckBodySize:
		one.What = fmt.Sprintf("answers 413 to a body of more than %d bytes", c.MaxBodyBytes)
		if length, _ := x.headers.get("content-length"); exceeds(length, c.MaxBodyBytes) {
			x.answer(&one, 413, "the body is too large")
		}
	case envoy.CheckToken:
		one.What = "answers 401 or 403 without " + c.Terms
		x.unless(&one, "it lacks a valid token (401, 403)")
	case envoy.CheckLogin:
		one.What = "sends browsers to log in unless their session has " + c.Terms
		x.unless(&one, "it lacks a valid session (302, 401, 403)")
	case envoy.CheckPassword, envoy.CheckAPIKey:
		one.What = "answers 401 without " + c.Terms
		x.unless(&one, "it lacks valid credentials (401)")
	case envoy.CheckRate:
		one.What = fmt.Sprintf("answers %d beyond %s", c.Status, c.Terms)
		x.unless(&one, fmt.Sprintf("it is beyond a limit (%d)", c.Status))
	case envoy.CheckAuth:
		if c.Auth != nil {
			x.describeAuth(&one, c.Auth)
			break
		}
		one.What = "refuses requests without " + c.Terms
		x.unless(&one, "its authorisation service refuses it (302, 401, 403) or fails (500)")
	}
	one.On, one.MayAnswer = true, !c.Audit
	if c.Audit {
		one.What = "audit only; if enforced, it " + one.What
	}
	return one
}

// exceeds reports whether a Content-Length is greater than a limit.
func exceeds(length string, limit int64) bool {
	n, err := strconv.ParseInt(length, 10, 64)
	return err == nil && n > limit
}

func keyOfPolicy(s ir.Source) ledger.ObjectKey {
	return ledger.ObjectKey{Cluster: ledger.ClusterName(s.Cluster), Group: cmp.Or(groups[s.Kind], policyapi.Group), Kind: s.Kind, Namespace: s.Namespace, Name: s.Name}
}

// isPreflight reports whether the request is a CORS preflight.
func (x *explainer) isPreflight() bool {
	return x.Request.Method == "OPTIONS" && x.headers["origin"] != nil && x.headers["access-control-request-method"] != nil
}

// disabled reports whether own, a route's or a virtual host's setting for a filter, turns the filter off. own may be nil.
func disabled(own *anypb.Any) (bool, error) {
	switch {
	case own == nil:
		return false, nil
	case own.MessageIs(&routev3.FilterConfig{}):
		var c routev3.FilterConfig
		if err := own.UnmarshalTo(&c); err != nil {
			return false, err
		}
		return c.Disabled, nil
	case own.MessageIs(&extauthzv3.ExtAuthzPerRoute{}):
		var c extauthzv3.ExtAuthzPerRoute
		if err := own.UnmarshalTo(&c); err != nil {
			return false, err
		}
		return c.GetDisabled(), nil
	}
	return false, nil
}

// describeFilter fills in one with what filter f does, given the route's setting own, and applies it to the outcome. It
// returns the kind of object that configures f.
func (x *explainer) describeFilter(one *Filter, f *hcmv3.HttpFilter, own *anypb.Any) (kind string, err error) {
	config := f.GetTypedConfig()
	switch {
	case config.MessageIs(&extauthzv3.ExtAuthz{}):
		var c extauthzv3.ExtAuthz
		if err := config.UnmarshalTo(&c); err != nil {
			return "", err
		}
		x.describeAuth(one, &c)
		return "AuthService", nil
	case config.MessageIs(&ratelimitv3.RateLimit{}):
		var c ratelimitv3.RateLimit
		if err := config.UnmarshalTo(&c); err != nil {
			return "", err
		}
		one.Upstream = c.GetRateLimitService().GetGrpcService().GetEnvoyGrpc().GetClusterName()
		one.What, one.MayAnswer = "asks "+one.Upstream+" where the route has descriptors; when it cannot be reached the request passes", true
		if c.FailureModeDeny {
			one.What = "asks " + one.Upstream + " where the route has descriptors; when it cannot be reached the request is refused"
		}
		return "RateLimitService", nil
	case config.MessageIs(&luav3.Lua{}):
		var c luav3.Lua
		if err := config.UnmarshalTo(&c); err != nil {
			return "", err
		}
		one.What, one.MayAnswer = "runs Lua of the Module", true
		if one.Name == "lua" {
			x.unless(one, "Lua answers or changes it")
			break
		}
		one.What = "answers every request itself: the service that belongs here cannot be used"
		found := fixedStatus.FindStringSubmatch(c.GetDefaultSourceCode().GetInlineString())
		if found == nil {
			x.unknown("filter %s runs a script", one.Name)
			break
		}
		status, _ := strconv.ParseUint(found[1], 10, 32) // three digits
		x.answer(one, uint32(status), "the service that belongs here cannot be used")
		return "AuthService", nil
	case config.MessageIs(&rbacv3.RBAC{}):
		var c rbacv3.RBAC
		if err := config.UnmarshalTo(&c); err != nil {
			return "", err
		}
		x.describeAddresses(one, c.GetRules())
	case config.MessageIs(&bufferv3.Buffer{}):
		var c bufferv3.Buffer
		if err := config.UnmarshalTo(&c); err != nil {
			return "", err
		}
		one.What, one.MayAnswer = fmt.Sprintf("answers 413 to a body of more than %d bytes", c.GetMaxRequestBytes().GetValue()), true
	default:
		one.What, one.MayAnswer = plainFilters[one.Name].what, plainFilters[one.Name].answers
		if one.Name == "cors" && own == nil {
			one.On, one.What = false, "answers preflight requests of origins that a route allows"
		}
		if one.Name == "cors" && x.isPreflight() {
			x.unless(one, "the proxy answers this preflight itself")
		}
	}
	return "Module", nil
}

func (x *explainer) describeAuth(one *Filter, c *extauthzv3.ExtAuthz) {
	one.Upstream = envoy.AuthUpstream(c)
	one.What, one.MayAnswer = "asks "+one.Upstream+", whose refusal is the answer; when it cannot be reached the request passes", true
	unless := one.Upstream + " refuses it"
	if !c.FailureModeAllow {
		status := cmp.Or(int(c.GetStatusOnError().GetCode()), 403)
		one.What = fmt.Sprintf("asks %s, whose refusal is the answer; when it cannot be reached the answer is %d", one.Upstream, status)
		unless += fmt.Sprintf(" or cannot be reached (%d)", status)
	}
	x.unless(one, unless)
}

var plainFilters = map[string]struct {
	what    string
	answers bool
}{
	"cors":              {"answers preflight requests of allowed origins itself, and adds headers for them", true},
	"grpc_http1_bridge": {"lets HTTP/1.1 clients call gRPC", false},
	"grpc_web":          {"lets gRPC-Web clients call gRPC", false},
	"grpc_stats":        {"counts gRPC calls", false},
	"compressor":        {"compresses responses", false},
	"custom_response":   {"replaces error responses", false},
	"header_mutation":   {"advertises HTTP/3", false},
}
