package policies_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	ratelimitv3 "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	rpcstatus "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

const (
	served     = "app got"
	notServed  = "!app got"
	onlyOffice = "clientCIDRs: {allow: [127.0.1.0/24]}"
	office     = "127.0.1.1"
)

var webSocket = []string{"Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ=="}

type claims = map[string]any

// provider adds a Service with the keys of a new issuer, and returns that with an entry for jwt.providers.
func (s *site) provider(name string) (*testbed.Issuer, string) {
	issuer := testbed.NewIssuer(name)
	return issuer, providerAt(name, s.backend(name, issuer.ServeHTTP))
}

func providerAt(issuer, backendRef string) string {
	return fmt.Sprintf("{issuer: %s, audiences: [api], remoteJWKS: {uri: 'http://keys/', %s, cacheDuration: 10s}}", issuer, backendRef)
}

func bearer(i *testbed.Issuer, c claims) string { return "Authorization: Bearer " + i.Token(c) }

// down adds a Service whose pod refuses connections.
func (s *site) down() string {
	return s.service("down", &net.TCPAddr{Port: testbed.FreePort(s.t, "127.0.0.1")})
}

func TestAddressLists(t *testing.T) {
	s := newSite(t)
	s.routes("root", "app")
	s.governed("admin", "clientCIDRs: {allow: [127.0.1.0/24], deny: [127.0.1.66]}")
	s.governed("shop", "clientCIDRs: {deny: [127.0.1.66]}")
	s.start()
	s.each(func(t *testing.T, c *client) {
		expect(t, c.ask("GET /admin"), "status 403", notServed)
		expect(t, c.ask("GET /admin", "X-Forwarded-For: "+office), "status 403")
		expect(t, c.ask("GET /admin", webSocket...), "status 403", notServed)
		expect(t, c.at(office).ask("GET /admin"), served)
		expect(t, c.at("127.0.1.66").ask("GET /admin"), "status 403")
		expect(t, c.at("127.0.1.66").ask("GET /shop"), "status 403")
		expect(t, c.ask("GET /shop"), served)
		expect(t, c.ask("GET /other"), served)
		// The open route leads to the same backend, which may take these for /admin.
		for _, path := range []string{"//admin", "/./admin", "/x/../admin", "/%61dmin", "/ADMIN", "/admin;x", "/x/..%2fadmin"} {
			expect(t, path+" "+c.ask("GET "+path), notServed)
		}
	})
	expect(t, s.refusals(), "east/default/shop-httproute/addresses:1", "east/default/shop-ingress/addresses:1", "east/default/shop-mapping/addresses:1")
}

func TestTokens(t *testing.T) {
	s := newSite(t)
	id, provider := s.provider("id")
	partner, second := s.provider("partner")
	s.governed("api", "jwt: {providers: ["+provider+", "+second+"], "+
		"claimToHeaders: [{claim: sub, header: X-User}, {claim: org.name, header: X-Org}]}")
	s.governed("admin", "jwt: {providers: ["+provider+"], claims: [{name: realm.roles, values: [admin, root]}, {name: scope, values: [write]}]}")
	s.governed("moved", "jwt: {providers: ["+provider+"], fromHeader: X-Token, fromCookie: session}")
	s.governed("outage", "jwt: {providers: ["+providerAt("id", s.down())+"]}")
	garbage := s.backend("garbage", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{keys") })
	s.governed("garbage", "jwt: {providers: ["+providerAt("id", garbage)+"]}")
	s.start()
	s.each(func(t *testing.T, c *client) {
		expect(t, c.ask("GET /api"), "status 401", "Www-Authenticate: Bearer", notServed)
		expect(t, c.ask("GET /api", webSocket...), "status 401")
		expect(t, c.ask("OPTIONS /api", "Origin: https://a.test", "Access-Control-Request-Method: GET"), notServed)
		for _, wrong := range []claims{{"aud": "other"}, {"aud": nil}, {"iss": "other"}, {"iss": "partner"}, {"exp": 1}, {"exp": nil}, {"nbf": 1 << 40}} {
			expect(t, fmt.Sprint(wrong)+c.ask("GET /api", bearer(id, wrong)), "status 40", notServed)
		}
		expect(t, c.ask("GET /api", bearer(testbed.NewIssuer("id"), nil)), "status 401")
		expect(t, c.ask("GET /api?access_token="+id.Token(nil)), "status 401")
		expect(t, c.ask("GET /api", bearer(partner, nil)), served)
		expect(t, c.ask("GET /api", bearer(id, claims{"padding": strings.Repeat("x", 8<<10)})), served)
		expect(t, c.ask("GET /api", bearer(id, claims{"sub": "ann", "org": claims{"name": "shop"}}), "X-User: root"),
			"X-User:[ann]", "X-Org:[shop]", "Authorization:[Bearer", "!X-Chancery-Client")
		expect(t, c.ask("GET /api", bearer(id, nil), "X-User: root", "X-Org: bank"), served, "!X-User", "!X-Org")

		admin := claims{"roles": []string{"user", "admin"}}
		expect(t, c.ask("GET /admin", bearer(id, claims{"realm": admin, "scope": "read write"})), served)
		expect(t, c.ask("GET /admin", bearer(id, claims{"realm": admin, "scope": "read"})), "status 403")
		expect(t, c.ask("GET /admin", bearer(id, claims{"scope": "write"})), "status 403")

		expect(t, c.ask("GET /moved", bearer(id, nil)), "status 401")
		expect(t, c.ask("GET /moved", "X-Token: "+id.Token(nil)), served)
		expect(t, c.ask("GET /moved", "Cookie: a=b; session="+id.Token(nil)), served)

		expect(t, c.ask("GET /outage", bearer(id, nil)), "status 401")
		expect(t, c.ask("GET /garbage", bearer(id, nil)), "status 401")
	})
}

// judge is a service for authorisation and for rate limits. It admits ann, and no other user.
type judge struct {
	authv3.UnimplementedAuthorizationServer
	ratelimitv3.UnimplementedRateLimitServiceServer
}

func (judge) Check(_ context.Context, r *authv3.CheckRequest) (*authv3.CheckResponse, error) {
	code := codes.PermissionDenied
	if r.GetAttributes().GetRequest().GetHttp().GetHeaders()["x-name"] == "ann" {
		code = codes.OK
	}
	return &authv3.CheckResponse{Status: &rpcstatus.Status{Code: int32(code)}}, nil
}

func (judge) ShouldRateLimit(_ context.Context, r *ratelimitv3.RateLimitRequest) (*ratelimitv3.RateLimitResponse, error) {
	asked := r.Domain
	for _, e := range r.Descriptors[0].Entries {
		asked += " " + e.Key + "=" + e.Value
	}
	if strings.HasSuffix(asked, "header=ann") {
		return &ratelimitv3.RateLimitResponse{OverallCode: ratelimitv3.RateLimitResponse_OK}, nil
	}
	return &ratelimitv3.RateLimitResponse{OverallCode: ratelimitv3.RateLimitResponse_OVER_LIMIT, RawBody: []byte(asked)}, nil
}

func (s *site) judge() string {
	return s.service("judge", s.grpcPod(func(server *grpc.Server) {
		authv3.RegisterAuthorizationServer(server, judge{})
		ratelimitv3.RegisterRateLimitServiceServer(server, judge{})
	}))
}

// gate is an authorisation service for HTTP that admits ann and bob, and knows the role of ann.
func gate(w http.ResponseWriter, r *http.Request) {
	switch r.Header.Get("X-Name") {
	case "ann":
		w.Header().Set("X-Role", "admin")
	case "bob":
	case "slow":
		<-r.Context().Done()
	default:
		http.Error(w, "sign in for "+r.URL.Path, http.StatusUnauthorized)
	}
}

func TestExternalAuthorisation(t *testing.T) {
	s := newSite(t)
	service, down := s.backend("gate", gate), s.down()
	s.governed("web", "extAuth: {"+service+", path: /check, headersToExtAuth: [X-Name], headersToBackend: [X-Role]}")
	s.governed("hasty", "extAuth: {"+service+", headersToExtAuth: [X-Name], timeout: 50ms}")
	s.governed("grpc", "extAuth: {"+s.judge()+", protocol: GRPC}")
	s.governed("outage", "extAuth: {"+down+"}")
	endless := s.backend("endless", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, strings.Repeat("x", 2<<20)) })
	s.governed("endless", "extAuth: {"+endless+"}")
	s.governed("lenient", "extAuth: {"+down+", failOpen: true, headersToBackend: [X-Role]}")
	s.start()
	s.each(func(t *testing.T, c *client) {
		expect(t, c.ask("GET /web"), "status 401", "sign in for /check/web")
		expect(t, c.ask("GET /web", webSocket...), "status 401")
		expect(t, c.ask("GET /web", "X-Name: ann", "X-Role: root"), "X-Role:[admin]")
		expect(t, c.ask("GET /web", "X-Name: bob", "X-Role: root"), served, "!X-Role")
		expect(t, c.ask("GET /hasty", "X-Name: slow"), "status 500")
		expect(t, c.ask("GET /endless"), "status 500")
		expect(t, c.ask("GET /grpc"), "status 403")
		expect(t, c.ask("GET /grpc", "X-Name: ann"), served)
		expect(t, c.ask("GET /outage"), "status 500")
		expect(t, c.ask("GET /lenient", "X-Role: root"), served, "!X-Role")
	})
}

func TestBodyLimit(t *testing.T) {
	s := newSite(t)
	began := make(chan struct{}, 1)
	s.backend("stream", func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.ReadFull(r.Body, make([]byte, 5)); err == nil {
			began <- struct{}{}
		}
		echo(w, r)
	})
	s.governed("upload", "maxRequestBytes: 10")
	s.routes("stream", "stream")
	s.attach("stream", "maxRequestBytes: 10")
	s.start()
	s.each(func(t *testing.T, c *client) {
		expect(t, c.receive(c.write(c.send(c.dial(), "POST /upload", "Content-Length: 10"), "0123456789")), "and 10 bytes")
		expect(t, c.receive(c.write(c.send(c.dial(), "POST /upload", "Content-Length: 11"), "0123456789a")), "status 413")
		conn := c.write(c.send(c.dial(), "POST /stream", "Transfer-Encoding: chunked"), "5\r\n01234\r\n")
		<-began // so nothing waits for the end of the body
		expect(t, c.receive(c.write(conn, "6\r\n56789a\r\n")), "status 413")
	})
}

func TestRateLimits(t *testing.T) {
	s := newSite(t)
	id, provider := s.provider("id")
	onePer := func(key string) string { return "rateLimit: {local: [{requests: 1, unit: Day, per: {" + key + "}}]}" }
	s.governed("all", "rateLimit: {local: [{requests: 2, unit: Day}]}")
	s.governed("address", onePer("clientAddress: true"))
	s.governed("header", onePer("header: X-Key"))
	s.governed("claim", onePer("claim: sub")+", jwt: {providers: ["+provider+"]}")
	s.governed("both", "rateLimit: {local: [{requests: 1, unit: Day, per: {header: X-Key}}, {requests: 2, unit: Day}]}")
	for name, key := range map[string]string{"shared": "", "apart": "route: true"} {
		s.routes(name+"1", "app")
		s.routes(name+"2", "app")
		for _, kind := range kinds {
			s.add("RoutePolicy", name+strings.ToLower(kind), "targetRefs: [{kind: %s, name: %s1}, {kind: %[1]s, name: %[2]s2}], %s", kind, name, onePer(key))
		}
	}
	const global = "rateLimit: {global: {domain: shop, descriptors: [{clientAddress: true, header: X-Name}], %s}}"
	down := s.down()
	s.governed("global", fmt.Sprintf(global, s.judge()))
	s.governed("named", fmt.Sprintf(global, down+", failOpen: true")+", jwt: {providers: ["+provider+"], claimToHeaders: [{claim: sub, header: X-User}]}")
	s.governed("outage", fmt.Sprintf(global, down))
	s.governed("lenient", fmt.Sprintf(global, down+", failOpen: true"))
	s.start()
	s.each(func(t *testing.T, c *client) {
		const limited = "status 429"
		expect(t, c.ask("GET /all"), served, "X-Ratelimit-Limit: 2", "X-Ratelimit-Remaining: 1")
		expect(t, c.at(office).ask("GET /all"), served)
		expect(t, c.ask("GET /all"), limited, "Retry-After: ", "X-Ratelimit-Remaining: 0", "X-Ratelimit-Reset: ", notServed)

		expect(t, c.ask("GET /address"), served)
		expect(t, c.ask("GET /address", "X-Forwarded-For: 10.0.0.1", "X-Chancery-Client: 10.0.0.2"), limited)
		expect(t, c.at(office).ask("GET /address"), served)

		for _, want := range []string{served, limited} {
			expect(t, c.ask("GET /header", "X-Key: a"), want)
			expect(t, c.ask("GET /header", "X-Key: b"), want)
			expect(t, c.ask("GET /header", "X-Chancery-Key-X-Key: "+want), want)
			expect(t, c.ask("GET /claim", bearer(id, claims{"sub": "ann"})), want)
			expect(t, c.ask("GET /claim", bearer(id, claims{"sub": "bob"})), want)
			expect(t, c.ask("GET /claim"), "status 401")
			expect(t, c.ask("GET /claim", bearer(id, nil)), want)
			expect(t, c.ask("GET /apart1"), want)
			expect(t, c.ask("GET /apart2"), want)
			expect(t, c.ask("GET /both", "X-Key: a"), want)
		}
		expect(t, c.ask("GET /both", "X-Key: b"), served) // what one limit refuses does not use up the other
		expect(t, c.ask("GET /both", "X-Key: c"), limited)
		expect(t, c.ask("GET /shared1"), served)
		expect(t, c.ask("GET /shared2"), limited)

		eventually(t, func() string { return c.ask("GET /global", "X-Name: ann") }, served) // a busy machine may miss the service's time limit
		eventually(t, func() string { return c.ask("GET /global", "X-Name: bob") }, "masked_remote_address=127.0.0.1/32 header=bob")
		expect(t, c.ask("GET /outage"), "status 500")
		expect(t, c.ask("GET /lenient"), served)
		expect(t, c.ask("GET /named", bearer(id, claims{"sub": "ann"})), "X-User:[ann]")
	})
}

func TestAuditRefusesNobody(t *testing.T) {
	s := newSite(t)
	id, provider := s.provider("id")
	s.governed("api", "mode: Audit, "+onlyOffice+", maxRequestBytes: 1, rateLimit: {local: [{requests: 1, unit: Day}]}, "+
		"jwt: {providers: ["+provider+"], claimToHeaders: [{claim: sub, header: X-User}]}, extAuth: {"+s.backend("gate", gate)+"}")
	s.start()
	s.each(func(t *testing.T, c *client) {
		expect(t, c.receive(c.write(c.send(c.dial(), "POST /api", "Content-Length: 2", "X-User: root"), "01")), "and 2 bytes", "!X-User")
		for range 2 {
			expect(t, c.at(office).ask("GET /api", bearer(id, nil)), served, "!X-Ratelimit")
		}
	})
	for _, kind := range kinds {
		counts := strings.ReplaceAll("P/addresses:1 P/auth:3 P/body-size:1 P/jwt:1 P/rate-limit:1", "P", "east/default/api-"+strings.ToLower(kind)+"/audit")
		eventually(t, s.refusals, counts)
	}
}

func TestProtectionsAddUp(t *testing.T) {
	s := newSite(t)
	const rule = "except: [{pathPrefix: /health}], " + onlyOffice
	s.add("RoutePolicy", "class", "targetRefs: [{kind: GatewayClass, name: chancery}, {kind: Listener, name: http}], "+rule)
	s.add("RoutePolicy", "gateway", "targetRefs: [{kind: Gateway, name: edge, sectionName: http}, {kind: Host, name: mapping}], clientCIDRs: {deny: [127.0.1.66]}")
	s.routes("root", "app")
	s.routes("health", "app")
	s.add("Mapping", "below", "hostname: mapping.test, prefix: /health/, rewrite: '', service: app, resolver: endpoint") // /health matches /healthy too
	s.governed("own", "clientCIDRs: {allow: [127.0.0.1, 127.0.1.2]}")
	s.governed("audited", "mode: Audit, clientCIDRs: {allow: [0.0.0.0/0]}")
	s.add("HTTPRoute", "team/team", "parentRefs: [{name: edge, namespace: default}], hostnames: [team.test], "+
		"rules: [{filters: [{type: RequestRedirect, requestRedirect: {hostname: elsewhere.test}}]}]")
	s.add("RoutePolicy", "team/escape", "targetRefs: [{kind: HTTPRoute, name: team}], except: [{namespace: team}], clientCIDRs: {allow: [0.0.0.0/0]}")
	s.add("Mapping", "bypass", "hostname: mapping.test, prefix: /bypass, service: app, resolver: endpoint, bypass_auth: true")
	s.start()
	s.each(func(t *testing.T, c *client) {
		for _, path := range []string{"/", "/own", "/audited", "/bypass", "/health/../own", "/health/..%2fown"} {
			expect(t, path+" "+c.ask("GET "+path), notServed)
		}
		expect(t, c.ask("GET /health/live"), served)
		expect(t, c.at(office).ask("GET /"), served)
		expect(t, c.at(office).ask("GET /own"), "status 403")
		expect(t, c.at("127.0.1.2").ask("GET /own"), served)
		if c.host != "ingress.test" {
			expect(t, c.at("127.0.1.66").ask("GET /health/live"), "status 403")
		}
	})
	team := &client{t: t, port: s.gateway, host: "team.test"}
	expect(t, team.ask("GET /"), "status 403")
	expect(t, team.at(office).ask("GET /"), "status 302")
}

func TestBadPoliciesCloseOnlyTheirRoutes(t *testing.T) {
	bad := map[string]string{
		"range":   "clientCIDRs: {allow: [10.0.0.0/99]}",
		"empty":   "clientCIDRs: {allow: []}",
		"typo":    "clientCidr: {allow: [10.0.0.0/8]}",
		"future":  "waf: {rules: strict}",
		"two":     "basicAuth: {users: {name: users}}, apiKeyAuth: {credentialRefs: [{name: keys}]}",
		"format":  "oidc: {provider: {issuer: 'https://id.test'}, clientID: a, clientSecret: {name: a}, redirectURL: 'https://%ENVIRONMENT(A)%/'}",
		"local":   "oidc: {provider: {issuer: 'https://169.254.169.254'}, clientID: a, clientSecret: {name: a}}",
		"type":    "maxRequestBytes: much",
		"mode":    "mode: audit, " + onlyOffice,
		"grant":   "extAuth: {backendRef: {name: app, namespace: other, port: 80}}",
		"missing": "extAuth: {backendRef: {name: missing, port: 80}}",
		"plain":   "jwt: {providers: [{issuer: a, audiences: [a], remoteJWKS: {uri: 'http://id.test/keys'}}]}",
		"inside":  "jwt: {providers: [{issuer: a, audiences: [a], remoteJWKS: {uri: 'https://id.other.svc.cluster.local/keys'}}]}",
		"smuggle": "extAuth: {backendRef: {name: app, port: 80}, headersToBackend: [Transfer-Encoding]}",
	}
	s := newSite(t)
	s.routes("root", "app")
	for name, spec := range bad {
		s.governed(name, spec)
	}
	s.governed("harmless", "pathRewrite: {pattern: '(', substitution: x}")
	s.routes("section", "app")
	s.add("RoutePolicy", "section", "targetRefs: [{kind: HTTPRoute, name: section, sectionName: admin}], "+onlyOffice)
	s.add("RoutePolicy", "nowhere", "targetRefs: [{kind: HTTPRoute, name: nowhere}], "+onlyOffice)
	s.add("RoutePolicy", "team/class", "targetRefs: [{kind: GatewayClass, name: chancery}], "+onlyOffice)
	s.add("RoutePolicy", "team/root", "targetRefs: [{kind: HTTPRoute, name: root}, {kind: Gateway, name: edge}], "+onlyOffice)
	findings := s.startAnyway()
	expect(t, findings, "CHY4011 nowhere", "CHY4011 section")
	s.each(func(t *testing.T, c *client) {
		for name := range bad {
			expect(t, name+" "+c.at(office).ask("GET /"+name), "status 503", notServed)
			expect(t, name+" "+c.ask("GET //"+name), notServed)
		}
		expect(t, c.ask("GET /"), served)
		expect(t, c.ask("GET /harmless"), served)
	})
	expect(t, s.client(t, "HTTPRoute").ask("GET /section"), "status 503")
}

func TestAPolicyForOneRule(t *testing.T) {
	s := newSite(t)
	const to = "backendRefs: [{name: app, port: 80}]"
	s.add("HTTPRoute", "app", "parentRefs: [{name: edge}], rules: [{name: admin, matches: [{path: {value: /admin}}], "+to+"}, {"+to+"}]")
	s.add("GRPCRoute", "rpc", "parentRefs: [{name: edge}], hostnames: [rpc.test], rules: [{"+to+"}]")
	s.add("RoutePolicy", "admin", "targetRefs: [{kind: HTTPRoute, name: app, sectionName: admin}, {kind: GRPCRoute, name: rpc}], "+onlyOffice)
	s.start()
	c := s.client(t, "HTTPRoute")
	expect(t, c.ask("GET /admin"), "status 403")
	expect(t, c.ask("GET /Admin"), notServed)
	expect(t, c.ask("GET /"), served)
	c.host = "rpc.test"
	expect(t, c.ask("POST /a.B/C", "Content-Type: application/grpc", "Content-Length: 0"), "Grpc-Status: 7")
}

func TestAPolicyReplacesAForeignOne(t *testing.T) {
	s := newSite(t)
	const replaces = "replaces: [{kind: SecurityPolicy, name: %s}], "
	for name, spec := range map[string]string{"moved": replaces, "audited": replaces + "mode: Audit, ", "unnamed": "except: [{namespace: %s}], "} {
		s.governed(name, fmt.Sprintf(spec, name)+onlyOffice)
		s.document("{apiVersion: gateway.envoyproxy.io/v1alpha1, kind: SecurityPolicy, metadata: {name: %s}, spec: "+
			"{targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: %[1]s}], authorization: {defaultAction: Deny}}}", name)
	}
	s.startAnyway()
	c := s.client(t, "HTTPRoute")
	expect(t, c.ask("GET /moved"), "status 403")
	expect(t, c.at(office).ask("GET /moved"), served)
	expect(t, c.at(office).ask("GET /audited"), notServed)
	expect(t, c.at(office).ask("GET /unnamed"), notServed)
}

func TestListenersWithoutHTTP(t *testing.T) {
	s := newSite(t, "name: named, port: 5001, protocol: TCP", "name: other, port: 5002, protocol: TCP")
	s.add("Gateway", "team/own", "gatewayClassName: chancery, listeners: [{name: around, port: 5003, protocol: TCP}]")
	s.add("Gateway", "trusted/own2", "gatewayClassName: chancery, listeners: [{name: allowed, port: 5004, protocol: TCP}]")
	s.add("RoutePolicy", "class", "targetRefs: [{kind: GatewayClass, name: chancery}], except: [{namespace: trusted}], "+onlyOffice)
	s.add("RoutePolicy", "named", "targetRefs: [{kind: Gateway, name: edge, sectionName: named}], "+onlyOffice)
	expect(t, s.compile(), "edge spec.listeners[0].protocol all traffic must pass RoutePolicy default/named",
		"edge spec.listeners[1].protocol RoutePolicy default/class sees only HTTP requests",
		"own spec.listeners[0].protocol all traffic must pass RoutePolicy default/class", "!own2 spec.listeners[0].protocol")
}
