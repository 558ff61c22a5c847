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
