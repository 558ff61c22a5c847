package envoy

import (
	"slices"
	"strconv"
	"strings"

	xdscorev3 "github.com/cncf/xds/go/xds/core/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	commonlimitv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	headermutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	locallimitv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/local_ratelimit/v3"
	ratelimitv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ratelimit/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	metadatav3 "github.com/envoyproxy/go-control-plane/envoy/type/metadata/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/chancery-dev/chancery/projector/write/ir"
)

const (
	localLimitFilter = "envoy.filters.http.local_ratelimit"
	// maxBuckets is how many values of its key a limit remembers. It forgets the one that was not seen for longest.
	maxBuckets = 20_000
	// maxKeyBytes is how much of a header counts, which bounds the memory of a bucket.
	maxKeyBytes = "512"
	// absentKey stands for a header or a claim that is missing. Otherwise a request without it would have no limit.
	absentKey = "-"
)

// limitHeaders tell a client how much of its limit is left.
var limitHeaders = []string{"x-ratelimit-limit", "x-ratelimit-remaining", "x-ratelimit-reset"}

// limitKeys returns the keys of all limits of an enforcer.
func limitKeys(e *ir.Enforcer) []ir.LimitKey {
	keys := slices.Clone(e.Descriptors)
	for _, l := range e.Limits {
		keys = append(keys, l.Key)
	}
	return keys
}

// keyPart is one entry of a descriptor.
type keyPart struct {
	name   string // of the entry
	words  string // for people
	action *routev3.RateLimit_Action
	// The route sends the value of format to the enforcer in header. Both are "" for a claim.
	header, format string
}

func keyParts(k ir.LimitKey) (parts []keyPart) {
	fromHeader := func(name, words, header, format string) keyPart {
		action := &routev3.RateLimit_Action_RequestHeaders{HeaderName: header, DescriptorKey: name}
		return keyPart{name, words, &routev3.RateLimit_Action{ActionSpecifier: &routev3.RateLimit_Action_RequestHeaders_{RequestHeaders: action}}, header, format}
	}
	if k.Route {
		parts = append(parts, fromHeader("route", "rule", routeHeader, "%ROUTE_NAME%"))
	}
	if k.Address {
		// One subscriber has a whole /64.
		masked := &routev3.RateLimit_Action_MaskedRemoteAddress{V6PrefixMaskLen: wrapperspb.UInt32(64)}
		action := &routev3.RateLimit_Action{ActionSpecifier: &routev3.RateLimit_Action_MaskedRemoteAddress_{MaskedRemoteAddress: masked}}
		parts = append(parts, keyPart{"masked_remote_address", "address", action, clientHeader, "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"})
	}
	if k.Header != "" {
		parts = append(parts, fromHeader("header", k.Header, keyHeaderPrefix+strings.ToLower(k.Header), "%REQ("+k.Header+"):"+maxKeyBytes+"%"))
	}
	if len(k.Claim) > 0 {
		key := &metadatav3.MetadataKey{Key: jwtFilter}
		for _, name := range append([]string{claimsKey}, k.Claim...) {
			key.Path = append(key.Path, &metadatav3.MetadataKey_PathSegment{Segment: &metadatav3.MetadataKey_PathSegment_Key{Key: name}})
		}
		claim := &routev3.RateLimit_Action_MetaData{DescriptorKey: "claim", MetadataKey: key, DefaultValue: absentKey}
		action := &routev3.RateLimit_Action{ActionSpecifier: &routev3.RateLimit_Action_Metadata{Metadata: claim}}
		parts = append(parts, keyPart{name: "claim", words: strings.Join(k.Claim, "."), action: action})
	}
	return parts
}

// keyHeaders returns the headers in which a route sends the values of some keys to its enforcer.
func keyHeaders(keys []ir.LimitKey) (headers []*corev3.HeaderValue) {
	for _, k := range keys {
		for _, part := range keyParts(k) {
			isSent := func(h *corev3.HeaderValue) bool { return h.Key == part.header }
			if part.header != "" && !slices.ContainsFunc(headers, isSent) {
				headers = append(headers, &corev3.HeaderValue{Key: part.header, Value: part.format})
			}
		}
	}
	return headers
}

// descriptorOf returns how a request's descriptor is made from a fixed entry and a key, and the entries that match all of them.
func descriptorOf(name, value string, k ir.LimitKey) (*routev3.RateLimit, []*commonlimitv3.RateLimitDescriptor_Entry) {
	fixed := &routev3.RateLimit_Action_GenericKey{DescriptorKey: name, DescriptorValue: value}
	actions := []*routev3.RateLimit_Action{{ActionSpecifier: &routev3.RateLimit_Action_GenericKey_{GenericKey: fixed}}}
	entries := []*commonlimitv3.RateLimitDescriptor_Entry{{Key: name, Value: value}}
	for _, part := range keyParts(k) {
		actions = append(actions, part.action)
		entries = append(entries, &commonlimitv3.RateLimitDescriptor_Entry{Key: part.name}) // without a value, each has a bucket
	}
	return &routev3.RateLimit{Actions: actions}, entries
}

// addLimits adds the filters of an enforcer that count requests.
func (s *slot) addLimits(p *ir.Protection) {
	e := p.Enforcer
	var defaults []ir.HeaderValue
	for _, h := range keyHeaders(limitKeys(e)) {
		if strings.HasPrefix(h.Key, keyHeaderPrefix) {
			defaults = append(defaults, ir.HeaderValue{Name: h.Key, Value: absentKey, IfAbsent: true})
		}
	}
	if len(defaults) > 0 {
		changes := &headermutationv3.Mutations{RequestMutations: headerMutations(defaults, nil)}
		s.add(headerMutationFilter, &headermutationv3.HeaderMutation{Mutations: changes}, nil)
	}
	if len(e.Limits) > 0 {
		config, err := localLimits(e)
		s.add(localLimitFilter, config, err)
	}
	if e.Service == nil {
		return
	}
	config, err := rateLimitService(e.Service)
	if err == nil {
		config.EnableXRatelimitHeaders, config.EnableRetryAfterHeader = ratelimitv3.RateLimit_DRAFT_VERSION_03, true
		for _, k := range e.Descriptors {
			descriptor, _ := descriptorOf("policy", p.Policy.Namespace+"/"+p.Policy.Name, k)
			config.RateLimits = append(config.RateLimits, descriptor)
		}
	}
	s.add(rateLimitFilter, config, err)
}

// localLimits returns the filter for the limits that Envoy counts by itself.
func localLimits(e *ir.Enforcer) (*locallimitv3.LocalRateLimit, error) {
	all := &corev3.RuntimeFractionalPercent{DefaultValue: &typev3.FractionalPercent{Numerator: 100}}
	config := &locallimitv3.LocalRateLimit{
		StatPrefix: EnforcerStats, FilterEnabled: all, FilterEnforced: all, EnableRetryAfterHeader: true,
		AlwaysConsumeDefaultTokenBucket: wrapperspb.Bool(false), MaxDynamicDescriptors: wrapperspb.UInt32(maxBuckets),
	}
	if e.LimitStatus != 0 {
		config.Status = &typev3.HttpStatus{Code: typev3.StatusCode(e.LimitStatus)}
	}
	if e.Service == nil { // a client must get limitHeaders only once
		config.EnableXRatelimitHeaders = commonlimitv3.XRateLimitHeadersRFCVersion_DRAFT_VERSION_03
	}
	for i, l := range e.Limits {
		descriptor, entries := descriptorOf("limit", strconv.Itoa(i), l.Key)
		if len(l.Exempt) > 0 {
			others, err := addressesOutside(l.Exempt)
			if err != nil {
				return nil, err
			}
			// The request of an exempt client then has no descriptor.
			descriptor.Actions[0].ActionSpecifier = &routev3.RateLimit_Action_RemoteAddressMatch_{
				RemoteAddressMatch: &routev3.RateLimit_Action_RemoteAddressMatch{
					DescriptorKey: entries[0].Key, DescriptorValue: entries[0].Value, AddressMatcher: others,
				},
			}
		}
		bucket := &typev3.TokenBucket{
			MaxTokens: max(l.Burst, l.Requests), TokensPerFill: wrapperspb.UInt32(l.Requests), FillInterval: durationpb.New(l.Period),
		}
		config.RateLimits = append(config.RateLimits, descriptor)
		config.Descriptors = append(config.Descriptors, &commonlimitv3.LocalRateLimitDescriptor{Entries: entries, TokenBucket: bucket})
	}
	return config, nil
}

func addressesOutside(ranges []string) (*matcherv3.AddressMatcher, error) {
	m := &matcherv3.AddressMatcher{InvertMatch: true}
	for _, text := range ranges {
		r, err := cidrRange(text)
		if err != nil {
			return nil, err
		}
		m.Ranges = append(m.Ranges, &xdscorev3.CidrRange{AddressPrefix: r.GetAddressPrefix(), PrefixLen: r.GetPrefixLen()})
	}
	return m, nil
}
