package e2e_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	ratelimitv3 "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	rpcstatus "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
)

// gatewayObject returns an object of Gateway API in the namespace default.
func gatewayObject(kind, name, spec string) string {
	return fmt.Sprintf("{apiVersion: gateway.networking.k8s.io/v1, kind: %s, metadata: {name: %s, namespace: default}, spec: {%s}}\n", kind, name, spec)
}

func anchorsIn(name string, authority *load.Trust) string {
	return fmt.Sprintf("{apiVersion: v1, kind: ConfigMap, metadata: {name: %s, namespace: default}, data: {ca.crt: %q}}\n", name, authority.PEM())
}

func caRefs(name string) string {
	return "caCertificateRefs: [{group: '', kind: ConfigMap, name: " + name + "}]"
}

func keyPair(tb testing.TB, authority *load.Trust, host string) []tls.Certificate {
	tb.Helper()
	cert, key, _ := authority.Issue(tb, host, time.Hour)
	pair, err := tls.X509KeyPair(cert, key)
	must(tb, err)
	return []tls.Certificate{pair}
}

// serving starts a backend on port 8080, with TLS unless config is nil.
func (s *System) serving(last int, config *tls.Config, handler http.HandlerFunc) (ip string) {
	s.TB.Helper()
	l, err := net.Listen("tcp", s.IP(last)+":8080")
	must(s.TB, err)
	if config != nil {
		l = tls.NewListener(l, config)
	}
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: handler}
	s.runServer(func() { _ = server.Serve(l) }, func() { _ = server.Close() }) // it ends when it is closed
	return s.IP(last)
}

// runServer runs a server until the test is over.
func (s *System) runServer(serve, stop func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		serve()
	}()
	s.TB.Cleanup(func() {
		stop()
		<-done
	})
}

// datagramService starts a backend that answers each datagram with its name, and returns its Service with endpoints.
func (s *System) datagramService(last int, name string) string {
	s.TB.Helper()
	conn, err := net.ListenPacket("udp", s.IP(last)+":8080")
	must(s.TB, err)
	s.runServer(func() {
		for buffer := make([]byte, 64); ; {
			_, from, err := conn.ReadFrom(buffer)
			if err != nil {
				return
			}
			_, _ = conn.WriteTo([]byte(name), from) // the client tries again
		}
	}, func() { _ = conn.Close() })
	const ports = "ports: [{name: tcp, port: 1, protocol: TCP}, {name: udp, port: 8080, protocol: UDP}]"
	return fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: %s, namespace: default}, spec: {clusterIP: None, %s}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: %[1]s, namespace: default, labels: {kubernetes.io/service-name: %[1]s}},
 addressType: IPv4, %[2]s, endpoints: [{addresses: [%[3]s]}]}
`, name, ports, s.IP(last))
}

func datagramTo(address string) string {
	conn, err := net.Dial("udp", address)
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * time.Second)) // Read fails if that did
	_, _ = conn.Write([]byte("?"))                        // likewise
	answer := make([]byte, 64)
	n, err := conn.Read(answer)
	if err != nil {
		return err.Error()
	}
	return string(answer[:n])
}

// fetch returns the body of the answer to GET url, or the error. It connects to the URL's port of the Envoy.
func (s *System) fetch(url string, certificates []tls.Certificate) string {
	config := &tls.Config{RootCAs: s.roots.Pool(), MinVersion: tls.VersionTLS12}
	if certificates != nil { // present it even if the server asks for another authority's
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &certificates[0], nil }
	}
	transport := &http.Transport{
		TLSClientConfig: config, DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(address)
			return (&net.Dialer{}).DialContext(ctx, network, net.JoinHostPort(s.IP(1), port))
		},
	}
	response, err := (&http.Client{Transport: transport, Timeout: Patience}).Get(url) //nolint:noctx // the client has a timeout
	if err != nil {
		return "failed: " + err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body) // a short body does not match
	return fmt.Sprintf("status %d\n%s", response.StatusCode, body)
}

func (s *System) fetches(url string, certificates []tls.Certificate, want string) {
	s.TB.Helper()
	s.Eventually(url+" is answered with "+want, func() error {
		if got := s.fetch(url, certificates); !strings.Contains(got, want) {
			return errors.New(got)
		}
		return nil
	})
}

// TestGatewayProtocols checks TLS in both directions, connections, datagrams and ListenerSets on Envoy.
func TestGatewayProtocols(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	other := load.NewTrust(t)
	describe := func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprintf(w, "forwarded=%s", r.Header.Get("X-Forwarded-Client-Cert")) // the client is gone
		if r.TLS != nil {
			_, _ = fmt.Fprintf(w, " sni=%s certificates=%d", r.TLS.ServerName, len(r.TLS.PeerCertificates)) // likewise
		}
	}
	secure := s.serving(7, &tls.Config{
		Certificates: keyPair(t, s.roots, "*.inner.test"), ClientAuth: tls.VerifyClientCertIfGiven, ClientCAs: s.roots.Pool(), MinVersion: tls.VersionTLS12,
	}, describe)
	policy := func(name, validation string) string {
		return join(Service(name, secure), gatewayObject("BackendTLSPolicy", name,
			"targetRefs: [{group: '', kind: Service, name: "+name+"}], validation: {hostname: a.inner.test, "+validation+"}"))
	}
	routeOn := func(kind, listener, more, backends string) string {
		return gatewayObject(kind, listener, "parentRefs: [{name: edge, sectionName: "+listener+"}], "+more+"rules: [{backendRefs: ["+backends+"]}]")
	}
	cert, key, _ := s.roots.Issue(t, "*.example.com", time.Hour)
	const terminate = "tls: {certificateRefs: [{name: wild}]}"
	s.Write("east", "ca.yaml", anchorsIn("ca", s.roots))
	s.Write("east", "all.yaml", join(
		gatewayClass, TLSSecret("wild", cert, key), anchorsIn("other", other),
		Service("v1", s.Backend("v1")), Service("v2", s.Backend("v2")), Service("plain", s.serving(8, nil, describe)),
		s.datagramService(5, "one"), s.datagramService(6, "two"),
		gatewayObject("Gateway", "edge", `gatewayClassName: chancery, allowedListeners: {namespaces: {from: Same}},
  tls: {backend: {clientCertificateRef: {name: wild}}, frontend: {default: {}, perPort: [
    {port: 9001, tls: {validation: {`+caRefs("ca")+`}}}, {port: 9002, tls: {validation: {mode: AllowInsecureFallback, `+caRefs("ca")+`}}}]}},
  listeners: [{`+httpListener+`}, {name: tcp, port: 9000, protocol: TCP}, {name: udp, port: 9000, protocol: UDP},
    {name: through, port: 8443, protocol: TLS, tls: {mode: Passthrough}},
    {name: ends, port: 8443, protocol: TLS, hostname: ends.example.com, `+terminate+`},
    {name: again, port: 8443, protocol: TLS, hostname: again.example.com, `+terminate+`},
    {name: strict, port: 9001, protocol: HTTPS, `+terminate+`}, {name: lenient, port: 9002, protocol: HTTPS, `+terminate+`}]`),
		gatewayObject("ListenerSet", "shop", "parentRef: {name: edge}, listeners: [{name: shop, port: 8443, protocol: HTTPS, hostname: shop.example.com, "+terminate+"}]"),
		gatewayObject("HTTPRoute", "shop", "parentRefs: [{kind: ListenerSet, name: shop}], rules: [{"+ruleFor("/", "v2")+"}]"),
		policy("good", caRefs("ca")), policy("untrusted", caRefs("other")),
		policy("named", caRefs("ca")+", subjectAltNames: [{type: URI, uri: 'spiffe://x'}, {type: Hostname, hostname: b.inner.test}]"),
		policy("misnamed", caRefs("ca")+", subjectAltNames: [{type: Hostname, hostname: b.outer.test}]"),
		httpRoute("web", "", ruleFor("/", "plain"), ruleFor("/good", "good"), ruleFor("/untrusted", "untrusted"),
			ruleFor("/named", "named"), ruleFor("/misnamed", "misnamed")),
		routeOn("TLSRoute", "through", "hostnames: ['*.inner.test', '*.example.com'], ", "{name: untrusted, port: 8080}"),
		routeOn("TLSRoute", "ends", "hostnames: [ends.example.com], ", "{name: v1, port: 8080}"),
		routeOn("TLSRoute", "again", "hostnames: [again.example.com], ", "{name: good, port: 8080}"),
		routeOn("TCPRoute", "tcp", "", "{name: v1, port: 8080}, {name: missing, port: 8080}, {name: v2, port: 8080, weight: 2}"),
		routeOn("UDPRoute", "udp", "", "{name: one, port: 8080}, {name: two, port: 8080, weight: 3}"),
	))
	s.Start()
	s.Ready()
	s.fetches("https://shop.example.com:8443/", nil, "v2\n")
	s.InSync()

	trusted, untrusted := keyPair(t, s.roots, "alice"), keyPair(t, other, "mallory")
	for _, c := range []struct {
		url, want string
		client    []tls.Certificate
	}{
		{url: "http://any:8080/good", want: "sni=a.inner.test certificates=1"},
		{url: "http://any:8080/named", want: "sni=a.inner.test"},
		{url: "http://any:8080/misnamed", want: "status 503"},
		{url: "http://any:8080/untrusted", want: "status 503"},
		{url: "https://b.inner.test:8443/", want: "sni=b.inner.test certificates=0"},
		{url: "https://b.outer.test:8443/", want: "failed"},
		{url: "https://ends.example.com:8443/", want: "v1\n"},
		{url: "https://again.example.com:8443/", want: "sni=a.inner.test certificates=1"},
		{url: "https://a.example.com:9001/", client: trusted, want: `Subject="CN=alice"`},
		{url: "https://a.example.com:9001/", client: untrusted, want: "failed"},
		{url: "https://a.example.com:9001/", want: "failed"},
		{url: "https://a.example.com:9002/", client: untrusted, want: `Subject="CN=mallory"`},
		{url: "https://a.example.com:9002/", want: "status 200"},
	} {
		if got := s.fetch(c.url, c.client); !strings.Contains(got, c.want) {
			t.Errorf("%s with %d certificates: want %q, got\n%s", c.url, len(c.client), c.want, got)
		}
	}

	// The bounds are more than six standard deviations from what is expected.
	var all strings.Builder
	for range 400 {
		all.WriteString(s.fetch("http://any:9000/", nil) + " udp:" + datagramTo(s.IP(1)+":9000") + " ")
	}
	for answer, want := range map[string]int{"v1\n": 100, "failed": 100, "v2\n": 200, "udp:one": 100, "udp:two": 300} {
		if got := strings.Count(all.String(), answer); got < want-65 || got > want+65 {
			t.Errorf("%d of 400 answers are %q, want about %d", got, answer, want)
		}
	}

	s.Write("east", "ca.yaml", anchorsIn("ca", other))
	s.fetches("https://a.example.com:9001/", untrusted, "status 200")
	s.fetches("http://any:8080/good", nil, "status 503")
}

// gatekeeper admits the requests that have the header x-key, and limits those for the route limited.
type gatekeeper struct {
	authv3.UnimplementedAuthorizationServer
	ratelimitv3.UnimplementedRateLimitServiceServer
}

func (gatekeeper) Check(_ context.Context, r *authv3.CheckRequest) (*authv3.CheckResponse, error) {
	if r.GetAttributes().GetRequest().GetHttp().GetHeaders()["x-key"] == "" {
		return &authv3.CheckResponse{Status: &rpcstatus.Status{Code: int32(codes.PermissionDenied)}}, nil
	}
	ok := &authv3.OkHttpResponse{}
	for name, value := range map[string]string{"x-set": "checked", "transfer-encoding": "chunked", ":path": "/rewritten"} {
		if request := r.GetAttributes().GetRequest().GetHttp(); name == "x-set" || request.GetPath() == "/grpc/hostile" {
			ok.Headers = append(ok.Headers, &corev3.HeaderValueOption{Header: &corev3.HeaderValue{Key: name, Value: value}})
		}
	}
	return &authv3.CheckResponse{Status: &rpcstatus.Status{}, HttpResponse: &authv3.CheckResponse_OkResponse{OkResponse: ok}}, nil
}

func (gatekeeper) ShouldRateLimit(_ context.Context, r *ratelimitv3.RateLimitRequest) (*ratelimitv3.RateLimitResponse, error) {
	if entries := r.Descriptors[0].Entries; entries[0].Value == "default/guarded" && entries[1].Value == "default/limited" {
		return &ratelimitv3.RateLimitResponse{OverallCode: ratelimitv3.RateLimitResponse_OVER_LIMIT}, nil
	}
	return &ratelimitv3.RateLimitResponse{OverallCode: ratelimitv3.RateLimitResponse_OK}, nil
}

// TestGatewayServices checks gRPC, retries, ExternalAuth and the platform's services on Envoy.
func TestGatewayServices(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	l, err := net.Listen("tcp", s.IP(5)+":8080")
	must(t, err)
	server := grpc.NewServer()
	authv3.RegisterAuthorizationServer(server, gatekeeper{})
	ratelimitv3.RegisterRateLimitServiceServer(server, gatekeeper{})
	s.runServer(func() { _ = server.Serve(l) }, server.Stop) // it ends when it is stopped

	auth := s.serving(6, nil, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a short body does not match
		w.Header().Set("X-Set", fmt.Sprintf("%s,%s,%s", r.URL.Path, r.Header.Get("X-Other"), body))
		w.Header().Set("X-Add", "not copied")
		if r.Header.Get("X-Key") == "" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	var attempts atomic.Int64
	flaky := s.serving(7, nil, func(w http.ResponseWriter, _ *http.Request) {
		if attempts.Add(1)%3 != 0 {
			w.WriteHeader(http.StatusBadGateway)
		}
	})
	echo, _ := s.describing(8)
	external := func(service, settings string) string {
		return "{type: ExternalAuth, externalAuth: {backendRef: {name: " + service + ", port: 8080}, " + settings + "}}"
	}
	const overHTTP = "protocol: HTTP, http: {path: /check, allowedHeaders: [X-Key], allowedResponseHeaders: [X-Set]}"
	const platform = "{apiVersion: getambassador.io/v3alpha1, kind: %s, metadata: {name: platform, namespace: default}, spec: {%s: 'grpc:8080', protocol_version: v3}}\n"
	guarded := gatewayObject("Gateway", "guarded", "gatewayClassName: chancery, listeners: [{name: http, port: 9000, protocol: HTTP}]")
	s.Write("east", "base.yaml", join(
		gatewayClass, gatewayWith(httpListener), Service("grpc", s.IP(5)), Service("auth", auth), Service("flaky", flaky), Service("echo", echo),
		Service("down", s.IP(4)), Service("ws", s.echoUpgrades()), httpRoute("ws", "", ruleFor("/ws", "ws")),
		fmt.Sprintf(platform, "AuthService", "proto: grpc, auth_service"), fmt.Sprintf(platform, "RateLimitService", "service"),
		strings.Replace(guarded, "metadata: {", "metadata: {annotations: {chancery.dev/platform: 'AuthService, RateLimitService'}, ", 1),
		gatewayObject("HTTPRoute", "open", "parentRefs: [{name: guarded}, {name: edge}], rules: [{"+ruleFor("/", "echo")+"}]"),
		gatewayObject("HTTPRoute", "limited", "parentRefs: [{name: guarded}, {name: edge}], rules: [{"+ruleFor("/limited", "echo")+"}]"),
		// Only the header that the platform's AuthService sets leads to this rule.
		gatewayObject("HTTPRoute", "second", "parentRefs: [{name: guarded}], rules: [{backendRefs: [{name: echo, port: 8080}], "+
			"matches: [{path: {value: /second}, headers: [{name: x-set, value: checked}]}], filters: ["+external("down", overHTTP)+"]}]"),
		gatewayObject("GRPCRoute", "calls", "parentRefs: [{name: edge}], rules: [{backendRefs: [{name: missing, port: 8080}]}, "+
			"{matches: [{method: {method: Check}}], backendRefs: [{name: grpc, port: 8080}]}]"),
	))
	s.Start()
	s.Ready()
	s.answers("GET http://a.test/", "got HTTP/1.1")
	s.InSync()
	socket, before := s.openWebSocket(false), s.stat("listener_manager.listener_modified")
	s.Write("east", "app.yaml", httpRoute("app", "",
		ruleFor("/http", "echo", external("auth", overHTTP+", forwardBody: {maxSize: 8}")), ruleFor("/grpc", "echo", external("grpc", "protocol: GRPC")),
		ruleFor("/down", "echo", external("down", overHTTP)), ruleFor("/ws/guarded", "ws", external("auth", overHTTP)),
		ruleFor("/retry", "flaky")+", retry: {codes: [502], attempts: 2}", ruleFor("/never", "flaky")+", retry: {codes: [502], attempts: 0}",
	))
	s.answers("GET http://a.test/http", "status 401")
	s.InSync()
	must(t, socket())
	if after := s.stat("listener_manager.listener_modified"); after != before {
		t.Errorf("the first ExternalAuth changed %d listeners", after-before)
	}

	key := []string{"X-Key: 1", "X-Other: private"}
	for _, c := range []struct {
		request, want string
		headers       []string
	}{
		{request: "GET http://a.test/http/x", headers: key, want: "set=[/check/http/x,,] add=[]"},
		{request: "GET http://a.test/grpc", want: "status 403"},
		{request: "GET http://a.test/grpc", headers: key, want: "status 200"},
		{request: "GET http://a.test/grpc/hostile", headers: key, want: "a.test/grpc/hostile set=[checked]"},
		{request: "GET http://a.test/down", headers: key, want: "status 500"},
		{request: "GET http://a.test/ws/guarded", headers: []string{"Connection: Upgrade", "Upgrade: websocket"}, want: "status 401"},
		{request: "GET http://a.test/retry", want: "status 200"},
		{request: "GET http://a.test/never", want: "status 502"},
		{request: "GET http://a.test/limited", want: "status 200"},
	} {
		if got := s.exchange(c.request, c.headers...); !strings.Contains(got, c.want) {
			t.Errorf("%s %q: want %q, got\n%s", c.request, c.headers, c.want, got)
		}
	}
	if got := attempts.Load(); got != 4 {
		t.Errorf("the backend got %d attempts, want 3 and 1", got)
	}
	post := func(address, key, body string) string {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+s.IP(1)+address, strings.NewReader(body))
		must(t, err)
		r.Header.Set("X-Key", key)
		r.Close = true
		response, err := http.DefaultTransport.RoundTrip(r)
		must(t, err)
		defer response.Body.Close()
		answer, _ := io.ReadAll(response.Body) // a short body does not match
		return fmt.Sprintf("status %d %s", response.StatusCode, answer)
	}
	for want, got := range map[string]string{
		"set=[/check/http,,body]": post(":8080/http", "1", "body"), "status 413": post(":8080/http", "1", "a longer body"),
		"status 403": post(":9000/", "", ""), "status 200": post(":9000/", "1", ""), "status 429": post(":9000/limited", "1", ""),
		// The platform's service has led it to a route whose own service was not asked.
		"status 403 RBAC": post(":9000/second", "1", ""),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("want %q, got %s", want, got)
		}
	}

	conn, err := grpc.NewClient(s.address(false), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	defer conn.Close()
	_, err = authv3.NewAuthorizationClient(conn).Check(t.Context(), &authv3.CheckRequest{})
	must(t, err)
	if _, err = ratelimitv3.NewRateLimitServiceClient(conn).ShouldRateLimit(t.Context(), &ratelimitv3.RateLimitRequest{}); status.Code(err) != codes.Unavailable {
		t.Errorf("a call without a backend: %v", err)
	}
	if out := s.command("explain", "http://a.test:8080/http"); !strings.Contains(out, "auth.default") {
		t.Errorf("explain does not name the authorisation service:\n%s", out)
	}
}
