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
)

const gatewayClass = `apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: chancery}
spec: {controllerName: chancery.dev/gateway-controller}
`

// gatewayWith returns the Gateway default/edge.
func gatewayWith(listeners ...string) string {
	return `apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: default}
spec: {gatewayClassName: chancery, listeners: [{` + strings.Join(listeners, "}, {") + "}]}\n"
}

const httpListener = "name: http, port: 8080, protocol: HTTP"

func httpsListener(name, hostname string) string {
	return fmt.Sprintf("name: %s, port: 8443, protocol: HTTPS, hostname: %q, tls: {certificateRefs: [{name: %[1]s-tls}]}", name, hostname)
}

// httpRoute returns a route on the Gateway default/edge. hostname may be "".
func httpRoute(name, hostname string, rules ...string) string {
	return fmt.Sprintf(`apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: %s, namespace: default}
spec: {parentRefs: [{name: edge}], hostnames: [%s], rules: [{%s}]}
`, name, hostname, strings.Join(rules, "}, {"))
}

// ruleFor returns a rule for a path prefix. service may be "".
func ruleFor(path, service string, filters ...string) string {
	rule := fmt.Sprintf("matches: [{path: {value: %s}}], filters: [%s]", path, strings.Join(filters, ", "))
	if service != "" {
		rule += ", backendRefs: [{name: " + service + ", port: 8080}]"
	}
	return rule
}

// describing starts a backend that answers with the request that it got, and counts its requests.
func (s *System) describing(last int) (ip string, requests *atomic.Int64) {
	s.TB.Helper()
	requests = &atomic.Int64{}
	l, err := net.Listen("tcp", s.IP(last)+":8080")
	must(s.TB, err)
	server := &http.Server{ReadHeaderTimeout: time.Minute, Protocols: &http.Protocols{}}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if r.URL.Path == "/slow" {
			<-r.Context().Done()
		}
		w.Header().Set("X-Private", "1")
		_, _ = fmt.Fprintf(w, "got %s %s%s set=%s add=%s remove=%s", // the client is gone
			r.Proto, r.Host, r.RequestURI, r.Header["X-Set"], r.Header["X-Add"], r.Header["X-Remove"])
	})
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(l) // ends when it is closed
	}()
	s.TB.Cleanup(func() {
		_ = server.Close() // the test is over
		<-done
	})
	return s.IP(last), requests
}

// exchange sends a request such as "GET http://a.example.com/", and returns the status, the headers and the body as
// text. A Host among the headers replaces that of the URL, which remains the server name.
func (s *System) exchange(request string, headers ...string) string {
	method, url, _ := strings.Cut(request, " ")
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return err.Error()
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	r.Host = r.Header.Get("Host")
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: s.roots.Pool(), MinVersion: tls.VersionTLS12}, ForceAttemptHTTP2: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, s.address(r.URL.Scheme == "https"))
		},
	}
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	var text strings.Builder
	fmt.Fprintf(&text, "status %d\n", response.StatusCode)
	_ = response.Header.Write(&text)     // a Builder never fails
	_, _ = io.Copy(&text, response.Body) // a short body does not match
	return strings.ReplaceAll(text.String(), "\r", "")
}

// answers waits until the answer to a request contains a text.
func (s *System) answers(request, want string) {
	s.TB.Helper()
	s.Eventually(request+" is answered with "+want, func() error {
		if got := s.exchange(request); !strings.Contains(got, want) {
			return errors.New(got)
		}
		return nil
	})
}

// TestGatewayRouting checks the matches and filters of HTTPRoutes on Envoy.
func TestGatewayRouting(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	echo, _ := s.describing(7)
	mirror, mirrored := s.describing(8)
	cert, key, _ := s.roots.Issue(t, "*.example.com", time.Hour)
	s.certify("shop")
	s.Write("east", "platform.yaml", join(
		gatewayClass, TLSSecret("wild-tls", cert, key), gatewayWith(
			httpListener, "name: own, port: 8080, protocol: HTTP, hostname: own.example.com, allowedRoutes: {kinds: [{kind: GRPCRoute}]}",
			httpsListener("wild", "*.example.com"), httpsListener("shop", "shop.example.com"),
		),
		Service("echo", echo), Service("mirror", mirror), Service("ws", s.echoUpgrades()), Service("v1", s.Backend("v1")), Service("v2", s.Backend("v2")),
		"{apiVersion: v1, kind: Service, metadata: {name: h2c, namespace: default}, "+
			"spec: {clusterIP: "+echo+", ports: [{port: 8080, appProtocol: kubernetes.io/h2c}]}}\n",
	))
	rewrite := func(to string) string { return "{type: URLRewrite, urlRewrite: {" + to + "}}" }
	redirect := func(to string) string { return "{type: RequestRedirect, requestRedirect: {" + to + "}}" }
	prefix := func(p string) string { return "path: {type: ReplacePrefixMatch, replacePrefixMatch: " + p + "}" }
	const full = "path: {type: ReplaceFullPath, replaceFullPath: /full}"
	s.Write("east", "routes.yaml", join(
		httpRoute("all", "", ruleFor("/", "v1"), ruleFor("/all/longer", "v1"), ruleFor("/secure", "", redirect("scheme: https"))),
		httpRoute("root", "root.example.com", ruleFor("/", "echo", rewrite(prefix("/new")))),
		httpRoute("shop", "shop.example.com", ruleFor("/all", "v2"), ruleFor("/ws", "ws"), ruleFor("/h2c", "h2c"),
			"matches: [{path: {type: Exact, value: /exact}}, {path: {type: RegularExpression, value: '/v[0-9]+'}}, {method: PUT}, "+
				"{headers: [{name: X-Version, value: two}]}, {queryParams: [{name: v, value: '2'}]}], backendRefs: [{name: v2, port: 8080}]",
			ruleFor("/headers", "echo",
				"{type: RequestHeaderModifier, requestHeaderModifier: "+
					"{set: [{name: X-Set, value: 100%}], add: [{name: X-Add, value: b}], remove: [X-Remove]}}",
				"{type: ResponseHeaderModifier, responseHeaderModifier: {set: [{name: X-Private, value: hidden}]}}"),
			"matches: [{path: {value: /backend}}], backendRefs: [{name: echo, port: 8080, filters: ["+rewrite(full)+"]}]",
			ruleFor("/strip", "echo", rewrite("hostname: inner, "+prefix("/"))), ruleFor("/old", "echo", rewrite(prefix("/new/"))),
			ruleFor("/moved", "", redirect(prefix("/new"))), ruleFor("/https", "", redirect("scheme: https, statusCode: 308, "+full)),
			ruleFor("/away", "", redirect("hostname: example.org, port: 80")),
			ruleFor("/mirror", "v2", "{type: RequestMirror, requestMirror: {backendRef: {name: mirror, port: 8080}}}"),
			ruleFor("/cors", "echo", "{type: CORS, cors: {allowOrigins: ['https://*.example.org'], allowMethods: ['*'], allowCredentials: true}}"),
			ruleFor("/slow", "echo")+", timeouts: {request: 50ms}",
			ruleFor("/closed", "v2", "{type: ExtensionRef, extensionRef: {group: example.com, kind: Login, name: sso}}"),
			"matches: [{path: {value: /split}}], backendRefs: [{name: v1, port: 8080}, {name: missing, port: 8080}, {name: v2, port: 8080, weight: 2}]",
		),
	))
	s.Start()
	s.Ready()
	s.answers("GET https://shop.example.com/all", "v2\n")
	s.InSync()

	const shop = "GET http://shop.example.com:8080"
	preflight := func(origin string) []string {
		return []string{"Origin: " + origin, "Access-Control-Request-Method: PUT"}
	}
	for _, c := range []struct {
		request, want string
		headers       []string
	}{
		{request: shop + "/all/longer", want: "v2\n"}, // the hostname counts before the path
		{request: shop + "/allow", want: "v1\n"},
		{request: "GET http://other.example.org/all", want: "v1\n"},
		{request: shop + "/exact", want: "v2\n"},
		{request: shop + "/exact/", want: "v1\n"},
		{request: shop + "/v12", want: "v2\n"},
		{request: shop + "/?v=2", want: "v2\n"},
		{request: shop + "/", want: "v2\n", headers: []string{"X-Version: two"}},
		{request: "PUT http://shop.example.com/", want: "v2\n"},
		{request: "GET http://own.example.com/", want: "status 404"},
		{request: "GET https://www.example.com/all", want: "v1\n"},
		{request: "GET https://www.example.com/", want: "v1\n", headers: []string{"Host: a.b.example.com"}},
		{request: "GET https://www.example.com/", want: "status 421", headers: []string{"Host: shop.example.com"}},
		{request: "GET https://shop.example.com/", want: "status 421", headers: []string{"Host: www.example.com"}},
		{request: shop + "/headers", want: "set=[100%] add=[a b] remove=[]", headers: []string{"X-Set: a", "X-Add: a", "X-Remove: a"}},
		{request: shop + "/headers", want: "X-Private: hidden\n"},
		{request: shop + "/h2c", want: "got HTTP/2.0 shop.example.com:8080/h2c "},
		{request: shop + "/backend/x?q=1", want: ":8080/full?q=1 "},
		{request: shop + "/strip", want: " inner/ "},
		{request: shop + "/strip/x", want: " inner/x "},
		{request: shop + "/old/x", want: ":8080/new/x "},
		{request: "GET http://root.example.com/x", want: ".com/new/x "},
		{request: shop + "/moved/x?q=1", want: "Location: http://shop.example.com:8080/new/x?q=1\n"},
		{request: shop + "/moved", want: "status 302"},
		{request: shop + "/https/x", want: "Location: https://shop.example.com/full\n"},
		{request: shop + "/https/x", want: "status 308"},
		{request: shop + "/secure", want: "Location: https://shop.example.com:443/secure\n"},
		{request: shop + "/away", want: "Location: http://example.org/away\n"},
		{request: shop + "/mirror", want: "v2\n"},
		{request: "OPTIONS http://shop.example.com/cors", want: "Access-Control-Allow-Methods: PUT\n", headers: preflight("https://a.b.example.org")},
		{request: shop + "/cors", want: "Access-Control-Allow-Origin: https://a.example.org\n", headers: []string{"Origin: https://a.example.org"}},
		{request: shop + "/slow", want: "status 504"},
		{request: shop + "/closed", want: "status 500"},
	} {
		if got := s.exchange(c.request, c.headers...); !strings.Contains(got, c.want) {
			t.Errorf("%s %q: want %q, got\n%s", c.request, c.headers, c.want, got)
		}
	}
	if got := s.exchange("OPTIONS http://shop.example.com/cors", preflight("https://example.org.evil")...); strings.Contains(got, "Allow-Origin") {
		t.Errorf("another origin is allowed:\n%s", got)
	}
	s.Eventually("a request is mirrored", func() error {
		if mirrored.Load() == 0 {
			return errors.New("none yet")
		}
		return nil
	})

	// The bounds are more than six standard deviations from the expected 100, 100 and 200.
	var all strings.Builder
	for range 400 {
		all.WriteString(s.exchange(shop + "/split"))
	}
	for answer, want := range map[string]int{"v1\n": 100, "status 500": 100, "v2\n": 200} {
		if got := strings.Count(all.String(), answer); got < want-65 || got > want+65 {
			t.Errorf("%d of 400 answers are %q, want about %d", got, answer, want)
		}
	}

	// Changes of routes and certificates fail no request and end no connection.
	sockets := []func() error{s.openWebSocket(false), s.openWebSocket(true)}
	steady := Route{Name: "steady", Host: "shop.example.com", Path: "/all", Expect: []string{"v2"}}
	secure := steady
	secure.Name, secure.TLS = "secure", true
	load := s.StartLoad(50, 1, steady, secure)
	for i := range Count(4, 200) {
		backend := []string{"v1", "v2"}[i%2]
		s.Write("east", "moving.yaml", httpRoute("moving", "shop.example.com", ruleFor(fmt.Sprint("/moving", i), backend)))
		s.Served(Route{Name: "moving", Host: "shop.example.com", Path: fmt.Sprint("/moving", i), Expect: []string{backend}})
	}
	serial := s.certify("shop")
	s.shows("shop.example.com", serial)
	load.Stop()
	for _, use := range sockets {
		must(t, use())
	}
}

// TestHTTPRoutesHaveHistory takes an HTTPRoute through a rollback, a freeze and the deletion of its Gateway.
func TestHTTPRoutesHaveHistory(t *testing.T) {
	t.Parallel()
	s := &story{pair: &pair{System: newSystem(t, "east")}}
	s.Write("east", "base.yaml", join(gatewayClass, Service("v1", s.Backend("v1")), Service("v2", s.Backend("v2"))))
	s.Write("east", "gateway.yaml", gatewayWith(httpListener))
	app := func(rule string) string { return httpRoute("app", "changed.example.com", rule) }
	split := func(first, second int) string {
		return app(fmt.Sprintf("backendRefs: [{name: v1, port: 8080, weight: %d}, {name: v2, port: 8080, weight: %d}]", first, second))
	}
	s.Write("east", "app.yaml", app(ruleFor("/", "v1")))
	s.Start()
	s.Ready()
	s.Served(routeTo("app", "v1"))
	s.good()

	s.serveFile("app.yaml", app(ruleFor("/", "v2")))
	s.Served(routeTo("app", "v2"))
	for want, command := range map[string][]string{
		"HTTPRoute":      {"history", "httproute/default/app"},
		"v2.default":     {"explain", "http://changed.example.com/app/"},
		"Gateway":        {"explain", "http://changed.example.com/app/"},
		"backendRefs[v2": {"blame", "httproute/default/app"},
	} {
		if out := s.command(command...); !strings.Contains(out, want) {
			t.Errorf("chancery %q does not mention %s:\n%s", command, want, out)
		}
	}
	s.rollback("httproute/default/app")
	s.Served(routeTo("app", "v1"))
	s.Write("east", "app.yaml", app(ruleFor("/", "v1")))
	s.released()
	s.serveFile("app.yaml", split(1, 0))

	// Weights and solvers pass a freeze, and other changes do not.
	s.command("freeze", "--reason", "sale")
	s.serveFile("app.yaml", split(0, 1))
	s.Served(routeTo("app", "v2"))
	const challenge = "/.well-known/acme-challenge/token"
	s.serveFile("solver.yaml", httpRoute("solver", "changed.example.com", ruleFor(challenge, "v1")))
	s.Served(Route{Name: "solver", Host: "changed.example.com", Path: challenge, Expect: []string{"v1"}})
	if code, output := s.awaitFile("app.yaml", app(ruleFor("/", "v1"))); code != 5 {
		t.Errorf("wait under a freeze ended with %d: %s", code, output)
	}
	s.Served(routeTo("app", "v2"))
	s.command("hold", "release", "h2", "--reason", "over")
	s.Served(routeTo("app", "v1"))
	s.good()

	s.Write("east", "app.yaml", app(ruleFor("/", "v1", "{type: ExtensionRef, extensionRef: {group: example.com, kind: Login, name: sso}}")))
	s.answers("GET http://changed.example.com/app/", "status 500")
	s.Finding("HTTPRoute", "CHY4005", "ExtensionRef")
	if out, talk, code := s.Run("rollback", "--yes", "--reason", "test", "httproute/default/app"); code != 5 || !strings.Contains(talk, "--consent") {
		t.Fatalf("a rollback that removes the filter ended with %d:\n%s%s", code, out, talk)
	}
	s.rollback("--consent", "httproute/default/app")
	s.Served(routeTo("app", "v1"))

	s.Remove("east", "gateway.yaml")
	s.Finding("Gateway", "CHY0017")
	s.InSync()
	s.Served(routeTo("app", "v1"))
}
