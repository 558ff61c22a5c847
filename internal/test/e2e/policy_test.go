package e2e_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// policyFor returns a policy of a kind for one target, which is given as "KIND NAME".
func policyFor(kind, name, target, spec string) string {
	targetKind, targetName, _ := strings.Cut(target, " ")
	return fmt.Sprintf("{apiVersion: chancery.dev/v1alpha1, kind: %s, metadata: {name: %s, namespace: default}, "+
		"spec: {targetRefs: [{kind: %s, name: %s}], %s}}\n", kind, name, targetKind, targetName, spec)
}

// prints waits until the output of a command has each of some texts. Any amount of white space is equal.
func (s *System) prints(command string, texts ...string) {
	s.TB.Helper()
	s.Eventually(fmt.Sprintf("chancery %s prints %q", command, texts), func() error {
		out, talk, _ := s.Run(strings.Fields(command)...)
		for _, text := range texts {
			if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
				return errors.New(out + talk)
			}
		}
		return nil
	})
}

// TestPolicyChanges edits policies under load, 500 times in make soak. No request that both versions allow may fail, and no
// WebSocket may be cut. The policy of another route keeps its counts, and its keys although their provider is down.
func TestPolicyChanges(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	s.Envoy = hastyEnvoy(t)
	id, down := testbed.NewIssuer("id"), atomic.Bool{}
	provider := s.serving(7, nil, func(w http.ResponseWriter, r *http.Request) {
		if !down.Load() {
			id.ServeHTTP(w, r)
		}
	})
	admitting := s.serving(8, nil, func(http.ResponseWriter, *http.Request) {})
	s.Write("east", "base.yaml", join(gatewayClass, gatewayWith(httpListener),
		Service("ws", s.echoUpgrades()), Service("steady", s.Backend("steady")), Service("id", provider), Service("auth", admitting),
		httpRoute("shop", "shop.example.com", ruleFor("/ws", "ws"), ruleFor("/", "steady")),
		httpRoute("api", "shop.example.com", ruleFor("/api", "steady")),
		policyFor("RoutePolicy", "api", "HTTPRoute api", "rateLimit: {local: [{requests: 1, unit: Day, per: {claim: sub}}]}, "+
			"jwt: {providers: [{issuer: id, audiences: [api], remoteJWKS: {uri: 'http://id/', backendRef: {name: id, port: 8080}}}]}")))
	s.Start()
	s.Ready()
	callAs := func(user string) string {
		return s.exchange("GET http://shop.example.com/api", "Authorization: Bearer "+id.Token(map[string]any{"sub": user}))
	}
	s.Eventually("the first user has reached the limit", func() error {
		if answer := callAs("first"); !strings.Contains(answer, "status 429") {
			return errors.New(answer)
		}
		return nil
	})
	down.Store(true)

	steady := Route{Name: "steady", Host: "shop.example.com", Path: "/", Expect: []string{"steady"}}
	multiplexed := steady
	multiplexed.Name, multiplexed.HTTP2 = "by HTTP/2", true
	socket := s.openWebSocket(false)
	requests := s.StartLoad(50, 2, steady, multiplexed, freshly(steady))
	edits := []struct{ kind, target, spec string }{
		{"RoutePolicy", "HTTPRoute shop", "rateLimit: {local: [{requests: 1000%d, unit: Second}]}"},
		{"RoutePolicy", "Gateway edge", "clientCIDRs: {allow: [127.0.0.0/8, '::%d']}"},
		{"RoutePolicy", "HTTPRoute shop", "mode: Audit, rateLimit: {local: [{requests: 1%d, unit: Day}]}"},
		{"RoutePolicy", "HTTPRoute shop", "extAuth: {backendRef: {name: auth, port: 8080}, path: /%d, timeout: 1m}"},
		{"BackendPolicy", "Service steady", "circuitBreaker: {maxParallelRetries: 1%d}"},
		{"RoutePolicy", "Gateway edge", "maxRequestBytes: 1000%d, compression: [Gzip]"},
	}
	changes := Count(18, 500)
	for n := range changes {
		e := edits[n%len(edits)]
		name := strings.ToLower(strings.Fields(e.target)[0])
		s.serveFile(name+".yaml", policyFor(e.kind, name, e.target, fmt.Sprintf(e.spec, n)))
		requests.More(10)
		if err := socket(); err != nil {
			t.Fatalf("after change %d, the WebSocket is cut: %v", n, err)
		}
	}
	s.InSync()
	requests.More(400) // over two seconds, in which Envoy closes what it drains
	requests.Stop()
	must(t, socket())
	if n := requests.Drains(); n != 0 {
		t.Errorf("%d connections were drained", n)
	}
	if first, second := callAs("first"), callAs("second"); !strings.Contains(first, "status 429") || !strings.Contains(second, "status 200") {
		t.Errorf("want the first user limited and the second served:\n%s\n%s", first, second)
	}
	s.Eventually("the enforcers of earlier versions are gone", func() error {
		if n := s.stat("^listener_manager.total_listeners_active$"); n > 3 { // the port, and one for each of two policies
			return fmt.Errorf("there are %d listeners", n)
		}
		return nil
	})
	t.Logf("changes: %d", changes)
}

// TestAPolicyIsAnOrdinaryObject follows a policy from its audit to its deletion, through the commands that tell of it.
func TestAPolicyIsAnOrdinaryObject(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	const url, get = "http://shop.example.com:8080/", "GET http://shop.example.com/"
	office := func(mode, ranges string) string {
		return policyFor("RoutePolicy", "office", "HTTPRoute shop", fmt.Sprintf("mode: %s, clientCIDRs: {allow: [%s]}", mode, ranges))
	}
	s.Write("east", "base.yaml", join(gatewayClass, gatewayWith(httpListener), Service("shop", s.Backend("shop")),
		httpRoute("shop", "shop.example.com", ruleFor("/", "shop")), httpRoute("open", "open.example.com", ruleFor("/", "shop"))))
	s.Start()
	s.Ready()
	s.answers(get, "status 200")

	s.serveFile("policy.yaml", office("Audit", "192.0.2.0/24"))
	for range 3 {
		s.answers(get, "status 200")
	}
	s.prints("describe routepolicy/default/office", "addresses Audit 3 would be refused")
	s.prints("get routes", "addresses(audit)")

	s.serveFile("policy.yaml", office("Enforce", "192.0.2.0/24"))
	s.answers(get, "status 403")
	s.prints("describe httproute/default/shop", "addresses Enforce")
	s.prints("explain "+url, "office")
	s.prints("blame "+url, "office")
	s.prints("diff r1", "closed")

	if code, output := s.awaitFile("policy.yaml", office("Enforce", "127.0.0.1, nonsense")); code == 0 {
		t.Errorf("an invalid policy is served: %s", output)
	}
	s.prints("describe routepolicy/default/office", "last good")
	s.answers(get, "status 403")
	s.answers("GET http://open.example.com/", "status 200")

	s.serveFile("policy.yaml", office("Enforce", "127.0.0.0/8"))
	s.answers(get, "status 200")
	s.prints("diff r3", "opened")
	s.command("rollback", "routepolicy/default/office", "--yes", "--consent", "--reason", "a test")
	s.answers(get, "status 403")
}

// TestAWaitFailsForASecretThatAPolicyRefuses, although the last good passwords are served, and only edges read the data.
func TestAWaitFailsForASecretThatAPolicyRefuses(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	users := func(line string) string {
		return fmt.Sprintf("{apiVersion: v1, kind: Secret, metadata: {name: users, namespace: default}, stringData: {.htpasswd: %q}}\n", line)
	}
	const good = "ann:{SHA}GpHWL3ymc5liWkNopqtdSjuqYHM="
	s.Write("east", "users.yaml", users(good))
	s.Write("east", "base.yaml", join(gatewayClass, gatewayWith(httpListener), Service("web", s.Backend("web")),
		httpRoute("shop", "shop.example.com", ruleFor("/", "web")),
		policyFor("RoutePolicy", "login", "HTTPRoute shop", "basicAuth: {users: {name: users}}")))
	s.Start()
	s.Ready()
	for _, step := range []struct {
		line string
		code int
	}{{"ann has no hash", 3}, {good, 0}} {
		s.Eventually(fmt.Sprint("wait exits with ", step.code), func() error {
			if code, output := s.awaitFile("users.yaml", users(step.line)); code != step.code {
				return errors.New(output)
			}
			return nil
		})
	}
}
