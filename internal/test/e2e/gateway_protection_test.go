package e2e_test

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// statusOfRaw sends a request for a path exactly as it is written, and returns the status of the answer.
func (s *System) statusOfRaw(path string) int {
	s.TB.Helper()
	conn, err := net.Dial("tcp", s.address(false))
	must(s.TB, err)
	defer conn.Close()
	must(s.TB, conn.SetDeadline(time.Now().Add(Patience)))
	_, err = fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: a.test\r\n\r\n", path)
	must(s.TB, err)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	must(s.TB, err)
	defer response.Body.Close()
	return response.StatusCode
}

// TestGatewayProtections checks on Envoy that no spelling, header or policy leads past a protection, and that filters act in order.
func TestGatewayProtections(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	// The service admits requests with a key. It sets X-Set only if it is asked to, to the headers that it got.
	auth := s.serving(6, nil, func(w http.ResponseWriter, r *http.Request) {
		switch r.Header.Get("X-Key") {
		case "":
			w.WriteHeader(http.StatusUnauthorized)
		case "tell":
			w.Header().Set("X-Set", fmt.Sprintf("saw(%s|%s)", r.Header.Get("X-Set"), r.Header.Get("X-Add")))
		}
	})
	copies := make(chan http.Header, 1)
	mirror := s.serving(7, nil, func(_ http.ResponseWriter, r *http.Request) { copies <- r.Header })
	all := s.serving(9, nil, func(w http.ResponseWriter, r *http.Request) { _ = r.Header.Write(w) }) // the client is gone
	echo, _ := s.describing(8)
	login := func(sent string) string {
		return "{type: ExternalAuth, externalAuth: {protocol: HTTP, backendRef: {name: auth, port: 8080}, " +
			"http: {allowedHeaders: [X-Key, X-Add" + sent + "], allowedResponseHeaders: [X-Set]}}}"
	}
	modify := func(changes string) string {
		return "{type: RequestHeaderModifier, requestHeaderModifier: {" + changes + "}}"
	}
	change := modify("set: [{name: X-Add, value: 100%}], remove: [X-Set]")
	const copied = "{type: RequestMirror, requestMirror: {backendRef: {name: mirror, port: 8080}}}"
	s.Write("east", "base.yaml", join(
		gatewayClass, gatewayWith(httpListener), Service("auth", auth), Service("echo", echo), Service("mirror", mirror), Service("all", all),
		httpRoute("site", "", ruleFor("/", "echo"), ruleFor("/copied", "echo", copied, change)),
		httpRoute("admin", "", ruleFor("/admin", "echo", login("")), ruleFor("/reads", "all", login(", X-Set")),
			ruleFor("/before", "echo", change, login("")), ruleFor("/after", "echo", login(""), change),
			ruleFor("/rewritten", "echo", "{type: URLRewrite, urlRewrite: {hostname: b.test}}", login(""))),
		strings.Replace(httpRoute("lost", "", ruleFor("/lost", "echo", login(""))), "{name: edge}", "{name: edge, sectionName: htpp}", 1),
		httpRoute("moved", "", ruleFor("/moved", "echo")),
		"{apiVersion: gateway.kgateway.dev/v1alpha1, kind: TrafficPolicy, metadata: {name: login, namespace: default}, "+
			"spec: {targetRefs: [{kind: HTTPRoute, name: moved}], basicAuth: {users: ['alice:{SHA}secret']}}}\n",
	))
	s.Start()
	s.Ready()
	s.answers("GET http://a.test/admin", "status 401")

	for want, paths := range map[int]string{
		http.StatusUnauthorized: `/%61dmin /x/../admin /x/%2e%2e/admin /x/..;/admin /admin\x /admin/a%2Fb`,
		http.StatusBadRequest:   "//admin /admin%2Fx /admin%5Cx /x/..%2Fadmin /x/%2e%2e%2fadmin /admin;x /ADMIN /%2561dmin",
		http.StatusOK:           "/a%2Fb /administrator /x//admin /?next=/..%2Fadmin",

		http.StatusInternalServerError: "/rewritten",
		http.StatusServiceUnavailable:  "/lost //lost/x /moved",
	} {
		for path := range strings.SplitSeq(paths, " ") {
			if got := s.statusOfRaw(path); got != want {
				t.Errorf("%q: status %d, want %d", path, got, want)
			}
		}
	}
	for _, c := range []struct{ path, key, want string }{
		{"/admin", "quiet", "set=[] add=[client]"},
		{"/admin", "tell", "set=[saw(|client)]"},
		{"/reads", "tell", "X-Set: saw(forged|client)"},
		{"/before", "tell", "set=[saw(|100%)] add=[100%]"},
		{"/after", "tell", "set=[] add=[100%]"},
	} {
		if got := s.exchange("GET http://a.test"+c.path, "X-Key: "+c.key, "X-Set: forged", "X-Add: client"); !strings.Contains(got, c.want) {
			t.Errorf("%s with the key %s: want %q, got\n%s", c.path, c.key, c.want, got)
		}
	}
	if got := s.exchange("GET http://a.test/reads", "X-Key: quiet", "X-Set: forged", "X_Set: forged"); strings.Contains(got, "forged") || !strings.Contains(got, "status 200") {
		t.Errorf("the backend gets the client's header:\n%s", got)
	}
	s.answers("GET http://a.test/copied", "add=[100%]")
	select {
	case header := <-copies:
		if got := header.Get("X-Add"); got != "" {
			t.Errorf("the copy has %q from a later filter", got)
		}
	case <-time.After(Patience):
		t.Error("the mirror got no copy")
	}
}
