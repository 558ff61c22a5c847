package envoy

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"

	accesslogv3 "github.com/envoyproxy/go-control-plane/envoy/config/accesslog/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	endpointv3 "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	faultv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/fault/v3"
	routerv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// A route asks its policy's enforcer as it would ask an authorisation service. The enforcer is an internal listener, so the
// request stays in Envoy's worker, and no socket leads there. It answers 200 with the headers for the backend, or with the
// refusal for the client.

// The headers in which a route tells an enforcer about a request.
const (
	clientHeader    = "x-chancery-client"
	routeHeader     = "x-chancery-route"
	keyHeaderPrefix = "x-chancery-key-"
)

const (
	// EnforcerStats is the prefix in the statistics of all enforcers. Their requests are not those of clients.
	EnforcerStats = "enforcer"
	// EnforcerTimeout limits a check. It leaves time to fetch keys, and to ask a rate limit service.
	EnforcerTimeout = ProviderTimeout + 5*time.Second
	// enforcerConnectionAge bounds how long the old keys hold after a change: a connection keeps the filters that it began with.
	enforcerConnectionAge = time.Second
	// maxEnforced bounds the requests that wait for one enforcer.
	maxEnforced = 1 << 16
	// maxHeadersKiB is the most that Envoy can be told to accept, so an enforcer takes what any listener does.
	maxHeadersKiB = 8192
)

// IsEnforcer reports whether a listener or an upstream with a name is an enforcer's.
func IsEnforcer(name string) bool { return strings.HasPrefix(name, ir.EnforcerPrefix) }

// addEnforcer adds the filters that ask the enforcer of a protection.
func (s *slot) addEnforcer(name string, p *ir.Protection) {
	e := p.Enforcer
	if err := checkComplete(e); err != nil {
		s.err = cmp.Or(s.err, err)
		return
	}
	terms := map[string]*structpb.Value{}
	describe := func(t CheckType, words string, content ...any) {
		terms[string(t)] = structpb.NewStringValue(words)
		terms[string(t)+settingsSuffix] = structpb.NewStringValue(ir.ShortDigest(content...))
	}
	if t, words := authenticationOf(e); t != "" {
		describe(t, words, e.Tokens, e.Login, e.Credentials, e.Subrequest)
		terms[digestKey] = structpb.NewStringValue(admittedClients(e))
	}
	config := s.addBeforeAuth(name+" before", &ir.Route{Auth: askEnforcer(p)})
	service := config.GetHttpService()
	if service == nil {
		return // s has the error
	}
	var toClient []string
	if e.Login != nil || e.Subrequest != nil {
		toClient = []string{"set-cookie"} // of a session that was refreshed
	}
	if e.Subrequest != nil {
		sendAllHeaders(config)
	}
	if keys := limitKeys(e); len(keys) > 0 {
		service.AuthorizationRequest = cmp.Or(service.AuthorizationRequest, &extauthzv3.AuthorizationRequest{})
		service.AuthorizationRequest.HeadersToAdd = append(service.AuthorizationRequest.HeadersToAdd, keyHeaders(keys)...)
		if !p.Audit {
			toClient = append(toClient, limitHeaders...)
		}
		describe(CheckRate, limitTerms(e), e.Limits, e.Service, e.Descriptors, e.LimitStatus)
		if e.LimitStatus != 0 {
			terms[statusKey] = structpb.NewNumberValue(float64(e.LimitStatus))
		}
	}
	service.AuthorizationResponse.AllowedClientHeadersOnSuccess = exactNames(toClient)
	config.StatPrefix, config.ShadowMode, config.FilterMetadata = EnforcerStats, p.Audit, &structpb.Struct{Fields: terms}
	config.EmitClientSpan = wrapperspb.Bool(false)
	s.add(name, config, nil)
	if c := e.Credentials; c != nil && c.Sanitize {
		s.add(name+" after", withoutCredentials(c), nil)
	}
}

// askEnforcer returns how a route asks the enforcer of a protection.
func askEnforcer(p *ir.Protection) *ir.ExtAuthz {
	e := p.Enforcer
	ask := &ir.ExtAuthz{Upstream: p.EnforcerName(), HostHeader: EnforcerStats, Timeout: EnforcerTimeout, ErrorStatus: 500}
	ask.AllowedRequest, ask.AllowedUpstream = e.Headers()
	ask.AllowedRequest = append(ask.AllowedRequest, contextHeaders(e)...)
	switch {
	case e.Subrequest != nil:
		ask.AddAuthHeaders, ask.AllowedClient = e.Subrequest.Headers, []string{"set-cookie"}
	case e.Login != nil, e.Credentials != nil:
		ask.ErrorStatus = closedStatus
	case e.LimitStatus >= 500: // Envoy takes such an answer for an error
		ask.ErrorStatus = e.LimitStatus
	}
	return ask
}

// checkComplete returns an error if an enforcer has nothing by which to judge a client's proof.
func checkComplete(e *ir.Enforcer) error {
	if e.Login != nil && (e.Tokens == nil || len(e.Tokens.Providers) != 1) {
		return errors.New("a login needs one provider")
	}
	if e.Credentials != nil && len(e.Credentials.Secrets) == 0 {
		return errors.New("passwords and API keys need a Secret")
	}
	return nil
}

// contextHeaders returns the headers that an enforcer needs besides those with a client's proof.
func contextHeaders(e *ir.Enforcer) []string {
	switch {
	case e.Login != nil:
		return []string{"cookie", "x-forwarded-proto", fetchModeHeader}
	case e.Subrequest != nil, e.Tokens != nil && e.Tokens.Cookie != "", e.Credentials != nil && len(e.Credentials.Cookies) > 0:
		return []string{"cookie"}
	}
	return nil
}

// settingsSuffix makes the key of a check's Settings from that of its Terms.
const settingsSuffix = "-settings"

// statusKey is the key of PolicyCheck.Status, if that is not 429.
const statusKey = "status"

// enforcerChecks returns the checks that addEnforcer has described.
func enforcerChecks(c PolicyCheck, config *extauthzv3.ExtAuthz) (checks []PolicyCheck) {
	terms := config.GetFilterMetadata().GetFields()
	c.Digest = terms[digestKey].GetStringValue()
	c.Status = cmp.Or(uint32(terms[statusKey].GetNumberValue()), 429)
	for _, t := range []CheckType{CheckToken, CheckLogin, CheckPassword, CheckAPIKey, CheckAuth, CheckRate} {
		if words, ok := terms[string(t)]; ok {
			c.Type, c.Terms, c.Settings = t, words.GetStringValue(), terms[string(t)+settingsSuffix].GetStringValue()
			checks = append(checks, c)
		}
	}
	return checks
}

// Enforcer returns the listener of a protection's enforcer, and the upstream that leads there.
func Enforcer(p *ir.Protection) (listener, upstream projector.Resource, err error) {
	name := p.EnforcerName()
	manager, err := enforcerManager(p)
	if err != nil {
		return listener, upstream, err
	}
	config, err := packAny(manager)
	if err != nil {
		return listener, upstream, err
	}
	listener, err = resource("listener", name, &listenerv3.Listener{
		Name: name, StatPrefix: EnforcerStats, Metadata: needsMetadata(p.Enforcer),
		ListenerSpecifier: &listenerv3.Listener_InternalListener{InternalListener: &listenerv3.Listener_InternalListenerConfig{}},
		FilterChains: []*listenerv3.FilterChain{{
			Filters: []*listenerv3.Filter{{Name: hcmFilter, ConfigType: &listenerv3.Filter_TypedConfig{TypedConfig: config}}},
		}},
	})
	if err != nil {
		return listener, upstream, err
	}

	most := new(uint32(maxEnforced))
	c, err := cluster(ir.Upstream{
		Name: name, AltStat: EnforcerStats, HTTP2: true, MaxAge: new(enforcerConnectionAge),
		Breakers: []ir.Breaker{{Pending: most, Requests: most}},
		Hosts:    []ir.HostPort{{Host: "0.0.0.0"}}, // replaced below
	})
	if err != nil {
		return listener, upstream, err
	}
	internal := &corev3.EnvoyInternalAddress{AddressNameSpecifier: &corev3.EnvoyInternalAddress_ServerListenerName{ServerListenerName: name}}
	c.LoadAssignment.Endpoints[0].LbEndpoints[0].HostIdentifier = &endpointv3.LbEndpoint_Endpoint{Endpoint: &endpointv3.Endpoint{
		Address: &corev3.Address{Address: &corev3.Address_EnvoyInternalAddress{EnvoyInternalAddress: internal}},
	}}
	upstream, err = resource("upstream", name, c)
	return listener, upstream, err
}

// enforcerManager returns the connection manager of an enforcer. Authentication comes before limits, so that strangers
// cannot use one up.
func enforcerManager(p *ir.Protection) (*hcmv3.HttpConnectionManager, error) {
	if err := checkComplete(p.Enforcer); err != nil {
		return nil, err
	}
	var s slot
	admit := &routev3.Route{
		Match:  &routev3.RouteMatch{PathSpecifier: &routev3.RouteMatch_Prefix{}},
		Action: &routev3.Route_DirectResponse{DirectResponse: &routev3.DirectResponseAction{Status: 200}},
	}
	_, forBackend := p.Enforcer.Headers()
	switch e := p.Enforcer; {
	case e.Subrequest != nil:
		admit, forBackend = s.addSubrequest(e.Subrequest), nil // the service sets them
	case e.Login != nil:
		s.addLogin(p)
	case e.Tokens != nil:
		s.addTokens(*e.Tokens)
	case e.Credentials != nil:
		s.addCredentials(e.Credentials)
		if e.Credentials.Secrets[0].Use == ir.UsePasswords && e.Credentials.Realm == "" {
			// Envoy would name the URL, and browsers would ask again on each page.
			admit.ResponseHeadersToAdd = addHeaders([]ir.HeaderValue{{Name: "www-authenticate", Value: `Basic realm=""`}})
		}
	}
	for _, name := range forBackend {
		admit.ResponseHeadersToAdd = append(admit.ResponseHeadersToAdd, addHeaders([]ir.HeaderValue{{Name: name, Value: "%REQ(" + name + ")%"}})...)
	}
	s.addLimits(p)
	if p.Enforcer.Service != nil {
		// Envoy asks the service only about requests that have an upstream. So they get one, and are answered before they leave.
		admit.Action = &routev3.Route_Route{Route: &routev3.RouteAction{ClusterSpecifier: &routev3.RouteAction_Cluster{Cluster: p.EnforcerName()}}}
		s.add(faultFilter, answerWith(200), nil)
	}
	s.add(routerFilter, &routerv3.Router{}, nil)
	if s.err != nil {
		return nil, s.err
	}

	refused := statusFilter(accesslogv3.ComparisonFilter_GE, 400)
	authentication, _ := authenticationOf(p.Enforcer)
	firstCheck := RefusalCounter(p.Policy, cmp.Or(authentication, CheckRate), p.Audit)
	m := &hcmv3.HttpConnectionManager{
		StatPrefix: EnforcerStats, CodecType: hcmv3.HttpConnectionManager_HTTP2,
		MaxRequestHeadersKb: wrapperspb.UInt32(maxHeadersKiB), GenerateRequestId: wrapperspb.Bool(false),
		ServerHeaderTransformation:    hcmv3.HttpConnectionManager_PASS_THROUGH,
		OriginalIpDetectionExtensions: []*corev3.TypedExtensionConfig{must(addressFromHeader(clientHeader))},
		AccessLog:                     []*accesslogv3.AccessLog{counter(refusalKind, "%RESPONSE_CODE%", "", firstCheck, refused)},
		RouteSpecifier: &hcmv3.HttpConnectionManager_RouteConfig{RouteConfig: &routev3.RouteConfiguration{
			ValidateClusters: wrapperspb.Bool(false),
			VirtualHosts:     []*routev3.VirtualHost{{Name: EnforcerStats, Domains: []string{"*"}, Routes: []*routev3.Route{admit}}},
		}},
	}
	if p.Enforcer.Login != nil {
		m.LocalReplyConfig = endRefusedSessions(p)
	}
	for _, f := range s.filters {
		m.HttpFilters = append(m.HttpFilters, &hcmv3.HttpFilter{Name: f.Name, ConfigType: &hcmv3.HttpFilter_TypedConfig{TypedConfig: f.TypedConfig}})
	}
	return m, nil
}

// statusFilter selects answers by comparing their status.
func statusFilter(op accesslogv3.ComparisonFilter_Op, status uint32) *accesslogv3.AccessLogFilter {
	comparison := &accesslogv3.ComparisonFilter{Op: op, Value: &corev3.RuntimeUInt32{DefaultValue: status}}
	return &accesslogv3.AccessLogFilter{
		FilterSpecifier: &accesslogv3.AccessLogFilter_StatusCodeFilter{StatusCodeFilter: &accesslogv3.StatusCodeFilter{Comparison: comparison}},
	}
}

const faultFilter = "envoy.filters.http.fault"

// answerWith returns the filter that answers all requests with a status.
func answerWith(status uint32) *faultv3.HTTPFault {
	abort := &faultv3.FaultAbort{ErrorType: &faultv3.FaultAbort_HttpStatus{HttpStatus: status}, Percentage: &typev3.FractionalPercent{Numerator: 100}}
	return &faultv3.HTTPFault{Abort: abort}
}

// refusalCounterFor returns the RefusalCounter for an enforcer's answer, given that of its first check. A rate limit service that
// fails makes the status 500.
func refusalCounterFor(status, first string) string {
	if status == "429" || status == "500" {
		return path.Dir(first) + "/" + string(CheckRate)
	}
	return first
}

// authenticationOf returns the check by which an enforcer learns who the client is, and its terms. The type is "" if it has none.
func authenticationOf(e *ir.Enforcer) (t CheckType, terms string) {
	switch {
	case e.Subrequest != nil:
		_, service, _ := strings.Cut(e.Subrequest.Upstream, "/")
		service, _, _ = strings.Cut(service, "/")
		return CheckAuth, "the consent of " + service + e.Subrequest.Path
	case e.Login != nil:
		return CheckLogin, tokenTerms(e.Tokens)
	case e.Tokens != nil:
		return CheckToken, tokenTerms(e.Tokens)
	case e.Credentials == nil:
		return "", ""
	}
	var secrets []string
	for _, s := range e.Credentials.Secrets {
		secrets = append(secrets, s.Namespace+"/"+s.Secret)
	}
	if e.Credentials.Secrets[0].Use == ir.UsePasswords {
		return CheckPassword, "a password from Secret " + secrets[0]
	}
	return CheckAPIKey, "an API key from Secret " + strings.Join(secrets, " or ")
}

// tokenTerms says which tokens are accepted.
func tokenTerms(t *ir.Tokens) string {
	var issuers, claims []string
	for _, p := range t.Providers {
		issuers = append(issuers, p.Issuer)
	}
	for _, c := range t.Claims {
		claims = append(claims, fmt.Sprintf(", with %s %s", strings.Join(c.Path, "."), strings.Join(c.Values, " or ")))
	}
	return "a token of " + strings.Join(issuers, " or ") + strings.Join(claims, "")
}

// admittedClients returns a digest of the settings that decide who is admitted. It leaves out the cluster in the names of upstreams
// and Secrets, in which the copies of a policy differ.
func admittedClients(e *ir.Enforcer) string {
	check, terms := authenticationOf(e)
	parts := []any{check, terms}
	if c := e.Credentials; c != nil {
		parts = append(parts, c.Headers, c.Params, c.Cookies)
	}
	if t := e.Tokens; t != nil {
		parts = append(parts, t.Header, t.Cookie, t.Claims)
		for _, p := range t.Providers {
			_, service, _ := strings.Cut(p.Keys.Provider.Upstream, "/")
			parts = append(parts, p.Audiences, p.Keys.Provider.KeysURL, service)
		}
	}
	return ir.ShortDigest(parts...)
}

// limitTerms says how many requests are admitted.
func limitTerms(e *ir.Enforcer) string {
	units := map[time.Duration]string{time.Second: "second", time.Minute: "minute", time.Hour: "hour", 24 * time.Hour: "day"}
	var terms []string
	for _, l := range e.Limits {
		var per []string
		for _, part := range keyParts(l.Key) {
			per = append(per, part.words)
		}
		term := strconv.FormatUint(uint64(l.Requests), 10) + " requests per " + cmp.Or(units[l.Period], l.Period.String())
		if len(per) > 0 {
			term += " for each " + strings.Join(per, " and ")
		}
		terms = append(terms, term+" on each Envoy")
	}
	if e.Service != nil {
		terms = append(terms, "the limits of "+e.Service.Upstream)
	}
	return strings.Join(terms, ", or ")
}
