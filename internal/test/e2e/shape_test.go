package e2e_test

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
)

// echoUpgrades starts a server that accepts every upgrade and then echoes. It returns its address.
func (s *System) echoUpgrades() string {
	s.TB.Helper()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(conn, buffered) // until the client is gone
	}))
	must(s.TB, server.Listener.Close())
	var err error
	server.Listener, err = net.Listen("tcp", s.IP(9)+":8080")
	must(s.TB, err)
	server.Start()
	s.TB.Cleanup(server.Close)
	return s.IP(9)
}

// openWebSocket upgrades a connection to /ws/ of shop, and returns a function that checks that it echoes.
func (s *System) openWebSocket(secure bool) (use func() error) {
	s.TB.Helper()
	var conn net.Conn
	var read *bufio.Reader
	s.Eventually("a WebSocket is opened", func() (err error) {
		if conn, err = net.Dial("tcp", s.address(secure)); err != nil {
			return err
		}
		if secure {
			conn = tls.Client(conn, &tls.Config{ServerName: "shop.example.com", InsecureSkipVerify: true})
		}
		opened := conn
		s.TB.Cleanup(func() { _ = opened.Close() })
		if _, err := io.WriteString(conn, "GET /ws/ HTTP/1.1\r\nHost: shop.example.com\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"); err != nil {
			return err
		}
		read = bufio.NewReader(conn)
		response, err := http.ReadResponse(read, nil)
		if err == nil && response.StatusCode != http.StatusSwitchingProtocols {
			err = fmt.Errorf("status %d", response.StatusCode)
		}
		return err
	})
	return func() error {
		must(s.TB, conn.SetDeadline(time.Now().Add(time.Minute)))
		if _, err := io.WriteString(conn, "ping\n"); err != nil {
			return err
		}
		_, err := read.ReadString('\n')
		return err
	}
}

// TestATeamDrainsNoConnectionsOfOthers: its error pages come and go, and its hostnames grow until they
// are divided into shards and shrink again. Envoy drains nothing, and the WebSockets of shop stay open.
func TestATeamDrainsNoConnectionsOfOthers(t *testing.T) {
	t.Parallel()
	n := startNeighbours(t)
	n.Write("east", "shop-ws.yaml", In("shop",
		Service("ws", n.echoUpgrades()), Mapping("ws", "shop.example.com", "/ws/", "ws:8080", "allow_upgrade: [websocket]")))
	n.Team("web.yaml", Host("web", "team.example.com", ""), Service("web", n.Backend("team")))
	sockets := []func() error{n.openWebSocket(false), n.openWebSocket(true)}
	listeners := n.listenerStats()

	var many []string
	for i := range 300 {
		name := fmt.Sprint("h", i)
		many = append(many, Host(name, name+".example.com", ""), Mapping(name, name+".example.com", "/", "web:8080"))
	}
	for _, c := range []struct {
		name, host string
		documents  []string
		divided    bool
	}{
		{"error pages", "team.example.com", []string{Mapping("web", "team.example.com", "/", "web:8080",
			"error_response_overrides: [{on_status_code: 404, body: {text_format: not here}}]")}, false},
		{"growth", "h299.example.com", many, true},
	} {
		route := Route{Name: c.name, Host: c.host, Path: "/", Expect: []string{"team"}}
		n.Team(c.host+".yaml", c.documents...)
		n.Served(route)
		n.Unharmed()
		config, err := n.Admin().Get(t.Context(), "/config_dump?resource=dynamic_route_configs&mask=route_config.name")
		must(t, err)
		if divided := bytes.Contains(config, []byte("-8080#")); divided != c.divided {
			t.Errorf("%s: the hosts are in shards: %t, want %t", c.name, divided, c.divided)
		}
		// The objects go to another install. To delete so many would need a confirmation.
		n.Team(c.host+".yaml", strings.ReplaceAll(join(c.documents...), "\nspec:\n", "\nspec:\n  ambassador_id: [other]\n"))
		n.Gone(route)
		n.Unharmed()

		// The drain takes ten minutes, but Envoy counts it at once.
		if now := n.listenerStats(); !slices.Equal(now, listeners) {
			t.Fatalf("%s: listeners have changed: %v, before %v", c.name, now, listeners)
		}
		for _, use := range sockets {
			if err := use(); err != nil {
				t.Fatalf("%s: a WebSocket of shop is closed: %v", c.name, err)
			}
		}
	}
}

// TestGrowthBehindAWildcardCertificate: the hostnames of a listener are divided into shards, and joined again, with a
// restart of the edge in between. No request fails, and no connection is drained.
func TestGrowthBehindAWildcardCertificate(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	cert, key, _ := s.roots.Issue(t, "*.example.com", 12*time.Hour)
	wildcard := httpsListener("wildcard", "*.example.com")
	s.Write("east", "gateway.yaml", gatewayWith(wildcard))
	s.Write("east", "web.yaml", join(gatewayClass, TLSSecret("wildcard-tls", cert, key),
		Service("shop", s.Backend("shop")), Service("rest", s.Backend("rest")),
		httpRoute("shop", "shop.example.com", ruleFor("/shop", "shop")), httpRoute("rest", "", ruleFor("/", "rest"))))
	s.Start()
	s.Ready()
	routes := []Route{
		{Name: "own route", Host: "shop.example.com", Path: "/shop", Expect: []string{"shop"}, TLS: true},
		{Name: "fallback", Host: "shop.example.com", Path: "/", Expect: []string{"rest"}, TLS: true},
		{Name: "other host", Host: "other.example.com", Path: "/shop", Expect: []string{"rest"}, TLS: true},
	}
	for _, r := range routes {
		s.Served(r)
	}
	load, listeners := s.StartLoad(50, 2, routes...), s.listenerStats()

	var many []string
	for i := range 600 {
		many = append(many, httpRoute(fmt.Sprint("h", i), fmt.Sprintf("h%d.example.com", i), ruleFor("/", "shop")))
	}
	serve := func(documents, backend string, wantDivided bool) {
		t.Helper()
		s.Write("east", "many.yaml", documents)
		s.Served(Route{Name: "the last of many", Host: "h599.example.com", Path: "/", Expect: []string{backend}, TLS: true})
		s.Eventually("Envoy has only the route tables that it needs", func() error {
			config, err := s.Admin().Get(t.Context(), "/config_dump?resource=dynamic_route_configs&mask=route_config.name")
			if err != nil {
				return err
			}
			divided, whole := bytes.Contains(config, []byte(`.com#`)), bytes.Contains(config, []byte(`.com"`))
			if divided != wantDivided || whole == wantDivided {
				return fmt.Errorf("it has shards: %t; it has the whole table: %t", divided, whole)
			}
			return nil
		})
		load.More(20)
	}
	serve(join(many...), "shop", true)
	s.Kill() // Envoy outlives it, and connects again
	s.Start()
	s.Ready()
	// The routes go to another Gateway. To delete so many would need a confirmation.
	serve(strings.ReplaceAll(join(many...), "{name: edge}", "{name: other}"), "rest", false)
	if now := s.listenerStats(); !slices.Equal(now, listeners) || load.Drains() > 0 {
		t.Errorf("listeners have changed: %v, before %v", now, listeners)
	}
	load.Stop()

	// A new chain serves only when its own scopes and routes have come.
	cert, key, _ = s.roots.Issue(t, "*.team.example.com", 12*time.Hour)
	s.Write("east", "team.yaml", TLSSecret("team-tls", cert, key))
	s.Write("east", "gateway.yaml", gatewayWith(wildcard, httpsListener("team", "*.team.example.com")))
	team := Route{Name: "team", Host: "a.team.example.com", Path: "/", Expect: []string{"rest"}, TLS: true}
	s.Eventually("the new listener answers", func() error {
		outcome := s.Get(team)
		if outcome.Status == http.StatusNotFound {
			t.Fatal("the new listener answers 404")
		}
		return outcome.Err
	})
}
