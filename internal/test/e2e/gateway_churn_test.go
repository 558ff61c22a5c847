package e2e_test

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
)

// onPorts returns the system's Envoy as a target, with other ports than 8080 and 8443.
func (s *System) onPorts(cleartext, secure int) load.Target {
	ports := map[bool]int{false: cleartext, true: secure}
	return load.Target{Address: func(secure bool) string { return fmt.Sprint(s.IP(1), ":", ports[secure]) }, Trust: s.roots}
}

// servedAt waits until a target answers the route as it expects.
func (s *System) servedAt(to load.Target, r Route) {
	s.TB.Helper()
	s.Eventually(fmt.Sprintf("%s is served by %q on %s", r.Name, r.Expect, to.Address(r.TLS)), func() error { return load.Get(to, r).Err })
}

// gatewayChurn changes one Gateway and one HTTPRoute. Each method makes a change and waits until it is served.
type gatewayChurn struct {
	*System
	changes   int
	rules     []string // that were inserted, the newest first
	backend   string   // of the last rule
	listeners []string // that were added, the oldest first
}

func (c *gatewayChurn) writeRoute() {
	rules := append(slices.Clone(c.rules), ruleFor("/ws", "ws"), ruleFor("/steady", "steady"), ruleFor("/", c.backend))
	c.Write("east", "shop.yaml", httpRoute("shop", "shop.example.com", rules...))
}

func (c *gatewayChurn) writeGateway() {
	listeners := append(slices.Clone(c.listeners), httpListener, httpsListener("shop", "shop.example.com"))
	c.Write("east", "gateway.yaml", gatewayWith(listeners...))
}

// insertRule puts a rule before all others. A route may have only 16, so the oldest goes.
func (c *gatewayChurn) insertRule() {
	path := fmt.Sprint("/rule-", c.changes)
	c.rules = slices.Insert(c.rules[:min(len(c.rules), 12)], 0, ruleFor(path, "inserted"))
	c.writeRoute()
	c.Served(Route{Name: "the new rule", Host: "shop.example.com", Path: path, Expect: []string{"inserted"}})
}

// swapBackend leaves no route to the old backend, so its upstream is removed.
func (c *gatewayChurn) swapBackend() {
	c.backend = map[string]string{"v1": "v2", "v2": "v1"}[c.backend]
	c.writeRoute()
	c.Served(Route{Name: "the new backend", Host: "shop.example.com", Path: "/", Expect: []string{c.backend}})
}

func (c *gatewayChurn) rotateCertificate() { c.shows("shop.example.com", c.certify("shop")) }

// addListener adds a listener on the port for TLS, on that for cleartext, or on a new one. The oldest of five goes.
func (c *gatewayChurn) addListener() {
	name, n := fmt.Sprint("added-", c.changes), c.changes/4
	added := Route{Name: name, Host: name + ".example.com", Path: "/", Expect: []string{"steady"}, TLS: n%3 == 0}
	port := []int{8443, 8080, 9000 + n}[n%3]
	listener := fmt.Sprintf("name: %s, port: %d, protocol: HTTP, hostname: %s", name, port, added.Host)
	if added.TLS {
		c.certify(name)
		listener = httpsListener(name, added.Host)
	}
	c.listeners = append(c.listeners[max(0, len(c.listeners)-4):], listener)
	c.writeGateway()

	// A route for this listener alone, because the listener without a hostname would answer too.
	c.Write("east", "added.yaml", gatewayObject("HTTPRoute", "added",
		fmt.Sprintf("parentRefs: [{name: edge, sectionName: %s}], rules: [{%s}]", name, ruleFor("/", "steady"))))
	c.servedAt(c.onPorts(port, port), added)
}

// TestGatewayChanges changes a route and its Gateway under load, 1,000 times in make soak. No request may
// fail, no connection may be drained, and no WebSocket may be cut.
func TestGatewayChanges(t *testing.T) {
	t.Parallel()
	c := &gatewayChurn{System: newSystem(t, "east"), backend: "v1"}
	c.Envoy = hastyEnvoy(t)
	base := []string{gatewayClass, Service("ws", c.echoUpgrades())}
	for _, name := range []string{"steady", "inserted", "v1", "v2"} {
		base = append(base, Service(name, c.Backend(name)))
	}
	c.Write("east", "base.yaml", join(base...))
	c.certify("shop")
	c.writeGateway()
	c.writeRoute()
	c.Start()
	c.Ready()

	steady := Route{Name: "steady", Host: "shop.example.com", Path: "/steady", Expect: []string{"steady"}}
	swapped := Route{Name: "swapped", Host: "shop.example.com", Path: "/", Expect: []string{"v1", "v2"}}
	secure, multiplexed := swapped, swapped
	secure.Name, secure.TLS = "swapped, by TLS", true
	multiplexed.Name, multiplexed.HTTP2 = "swapped, by HTTP/2", true
	c.Served(secure)
	c.Served(swapped)
	sockets := []func() error{c.openWebSocket(false), c.openWebSocket(true)}
	requests := c.StartLoad(50, 2, steady, swapped, secure, multiplexed, freshly(secure))

	kinds := []func(){c.insertRule, c.swapBackend, c.rotateCertificate, c.addListener}
	for ; c.changes < Count(24, 1000); c.changes++ {
		kinds[c.changes%len(kinds)]()
		requests.More(10)
		for _, use := range sockets {
			if err := use(); err != nil {
				t.Fatalf("after change %d, a WebSocket is cut: %v", c.changes, err)
			}
		}
	}
	c.InSync()
	requests.More(500) // two seconds, in which Envoy closes what it drains
	requests.Stop()
	for _, use := range sockets {
		must(t, use())
	}
	if n := requests.Drains(); n != 0 {
		t.Errorf("%d connections were drained", n)
	}
	t.Logf("changes: %d", c.changes)
}

// TestAConnectionOutlivesItsListener: a new hostname replaces a listener's filter chain. A connection of the old one gets
// its next answer as before, and is told to close.
func TestAConnectionOutlivesItsListener(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	cert, key, _ := s.roots.Issue(t, "*.example.com", 12*time.Hour)
	s.Write("east", "gateway.yaml", gatewayWith(httpsListener("web", "*.example.com")))
	s.Write("east", "web.yaml", join(gatewayClass, TLSSecret("web-tls", cert, key),
		Service("shop", s.Backend("shop")), httpRoute("shop", "", ruleFor("/", "shop"))))
	s.Start()
	s.Ready()
	other := Route{Name: "other", Host: "other.example.com", Path: "/", Expect: []string{"shop"}, TLS: true}
	s.Served(other)

	dialer := tls.Dialer{Config: &tls.Config{RootCAs: s.roots.Pool(), ServerName: "shop.example.com", MinVersion: tls.VersionTLS12}}
	conn, err := dialer.DialContext(t.Context(), "tcp", s.address(true))
	must(t, err)
	defer conn.Close()
	answers := bufio.NewReader(conn)
	get := func() (status int, closes bool) {
		_, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: shop.example.com\r\n\r\n")
		must(t, err)
		response, err := http.ReadResponse(answers, nil)
		must(t, err)
		defer response.Body.Close()
		return response.StatusCode, response.Close
	}
	if status, closes := get(); status != http.StatusOK || closes {
		t.Fatalf("before: status %d, closes %t", status, closes)
	}

	s.Write("east", "gateway.yaml", gatewayWith(httpsListener("web", "shop.example.com")))
	s.Eventually("the old hostnames are gone", func() error {
		if strings.Contains(s.exchange("GET https://other.example.com/"), "status 200") {
			return errors.New("still served")
		}
		return nil
	})
	s.InSync()
	if status, closes := get(); status != http.StatusOK || !closes {
		t.Errorf("after: status %d, closes %t; want 200, and the end of the connection", status, closes)
	}
}
