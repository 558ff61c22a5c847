package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// stat returns the sum of Envoy's statistics whose names match a regular expression.
func (s *System) stat(filter string) (sum int) {
	s.TB.Helper()
	stats, err := s.Admin().Stats(context.Background(), filter)
	must(s.TB, err)
	for _, n := range stats {
		sum += int(n)
	}
	return sum
}

// handle serves a handler on an address until the test ends.
func handle(t *testing.T, address string, h http.HandlerFunc) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	must(t, err)
	server := &http.Server{Handler: h, ReadHeaderTimeout: time.Minute}
	var running sync.WaitGroup
	running.Go(func() { _ = server.Serve(l) }) // ends when it is closed
	t.Cleanup(func() {
		_ = server.Close() // the test is over
		running.Wait()
	})
}

// statusOf sends a request for team.example.com with headers, given as names and values. It returns 0 if there is no answer.
func (s *System) statusOf(ctx context.Context, path string, headers ...string) int {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.address(false)+path, nil)
	if err != nil {
		return 0
	}
	req.Host = "team.example.com"
	for i := 0; i < len(headers); i += 2 {
		req.Header.Add(headers[i], headers[i+1])
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0
	}
	_ = resp.Body.Close() // only the status counts
	return resp.StatusCode
}

const largeBreakers = "circuit_breakers: [{max_connections: 100000, max_pending_requests: 100000, max_requests: 100000, max_retries: 100000}]"

func TestLoopsEnd(t *testing.T) {
	t.Parallel()
	n := startNeighbours(t)
	const host = "team.example.com"
	gateway := n.address(false)
	loop := func(name, service string, more ...string) string {
		return Mapping(name, host, "/"+name+"/", service, append(more, `rewrite: ""`, "stats_name: loop_"+name, largeBreakers)...)
	}
	// caller is a backend that calls the gateway with the headers that it got, and flaky one that needs a retry.
	handle(t, n.IP(40)+":8080", func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(max(http.StatusOK, n.statusOf(r.Context(), "/flaky/", "CDN-Loop", r.Header.Get("CDN-Loop"))))
	})
	var attempts atomic.Int64
	handle(t, n.IP(41)+":8080", func(w http.ResponseWriter, _ *http.Request) {
		if attempts.Add(1) == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	n.Team("loops.yaml", Host("web", host, ""), Service("gateway", n.IP(1)), Service("web", n.Backend("web")),
		loop("address", gateway), loop("service", "gateway:8080"),
		loop("rewritten", gateway, "host_rewrite: "+host),
		loop("removed", gateway, "remove_request_headers: [CDN-Loop, x-forwarded-for, via]"),
		loop("replaced", gateway, "add_request_headers: {Cdn-Loop: {value: other, append: false}}"),
		loop("hop", gateway, "add_request_headers: {connection: {value: CDN-Loop}}"),
		loop("computed", gateway, `add_request_headers: {connection: {value: "%REQ(x-name)%"}}`),
		loop("upgraded", gateway, "allow_upgrade: [websocket]"),
		loop("retried", gateway, "retry_policy: {retry_on: 5xx, num_retries: 8}"),
		loop("steered", gateway, `add_request_headers: {x-envoy-retry-on: {value: 5xx}, x-envoy-max-retries: {value: "8"}}`),
		loop("mirrored", gateway, "host_rewrite: "+host),
		Mapping("mirror", host, "/mirrored/", gateway, "shadow: true", "stats_name: loop_mirror", largeBreakers),
		Host("shadow", host+"-shadow", ""), // where the copies go
		Mapping("shadowed", host+"-shadow", "/mirrored/", gateway, `rewrite: ""`, "host_rewrite: "+host, "stats_name: loop_shadowed"),
		Mapping("caller", host, "/caller/", n.IP(40)+":8080"),
		Mapping("flaky", host, "/flaky/", n.IP(41)+":8080", "retry_policy: {retry_on: 5xx, num_retries: 3}"),
		Mapping("web", host, "/web/", "web:8080"),
	)
	n.Served(Route{Name: "web", Host: host, Path: "/web/"})

	for name, most := range map[string]int{
		"address": 5, "service": 5, "rewritten": 5, "removed": 5, "replaced": 5, "hop": 5, "computed": 5, "upgraded": 5,
		"retried": 9 * 5, "steered": 9 * 5, "mirrored": 32,
	} {
		headers := []string{"x-name", "cdn-loop"}
		if name == "upgraded" {
			headers = []string{"connection", "upgrade", "upgrade", "websocket"}
		}
		status := n.statusOf(t.Context(), "/"+name+"/", headers...)
		if passes := n.stat(`^cluster\.loop_` + name + `\.upstream_rq_total$`); status != http.StatusBadGateway || passes < 5 || passes > most {
			t.Errorf("%s: status %d after %d passes, want 502 after 5 to %d", name, status, passes, most)
		}
	}
	n.Eventually("the copies have looped and ended", func() error {
		copies, active := n.stat(`^cluster\.loop_shadowed\.upstream_rq_total$`), n.stat(`^cluster\.loop_.*\.upstream_rq_active$`)
		if copies == 0 || copies > 32 || active > 0 {
			return fmt.Errorf("%d copies, %d requests in flight", copies, active)
		}
		return nil
	})
	if status := n.statusOf(t.Context(), "/caller/", "CDN-Loop", "cloudflare; loops=1"); status != http.StatusOK || attempts.Load() != 2 {
		t.Errorf("a second pass: status %d after %d attempts, want 200 after 2", status, attempts.Load())
	}
	for header, want := range map[string]int{
		strings.Repeat("chancery, ", 4) + `a; b="chancery, chancery"`: http.StatusOK,
		strings.Repeat("chancery; a=b, ", 5):                          http.StatusBadGateway,
		`a; b="`:                                                      http.StatusBadRequest,
	} {
		said, talk, _ := n.Run("explain", "http://"+host+":8080/web/", "-H", "CDN-Loop: "+header)
		status := n.statusOf(t.Context(), "/web/", "CDN-Loop", header)
		outcome := fmt.Sprint("answered ", want)
		if want == http.StatusOK {
			outcome = "forwarded"
		}
		if status != want || !strings.Contains(said, outcome) {
			t.Errorf("CDN-Loop: %s: status %d, want %d; explain says %s%s", header, status, want, said, talk)
		}
	}
	n.Finding("team/removed", "CHY3011")
	n.Finding("team/computed", "CHY3011")
	n.Finding("team/address", "CHY0021", "lowered to 4000")
	n.Unharmed()
}

// TestTCPLoopsStayWithinTheBudget sends one connection round a ring of TCPMappings.
func TestTCPLoopsStayWithinTheBudget(t *testing.T) {
	t.Parallel()
	const ring, allowance = 4, 200
	n := startNeighbours(t, "--namespace-budget", fmt.Sprint(25*allowance))
	var documents []string
	for i := range ring {
		documents = append(documents, fmt.Sprintf(`apiVersion: getambassador.io/v3alpha1
kind: TCPMapping
metadata: {name: ring-%d, namespace: default}
spec:
  port: %d
  service: %s:%d
  %s
`, i, 9000+i, n.IP(1), 9000+(i+1)%ring, largeBreakers))
	}
	n.Team("ring.yaml", documents...)
	n.Finding("team/ring-0", "CHY0021", "lowered to 50")
	n.Unharmed() // the ring is served by now

	conn, err := net.Dial("tcp", n.IP(1)+":9000")
	must(t, err)
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(Patience)))
	if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the loop does not end")
	}
	if made := n.stat(`^cluster\..*_900\d\.upstream_cx_total$`); made < ring || made > allowance+ring {
		t.Errorf("one connection made %d, want at most %d", made, allowance)
	}
	n.Unharmed()
}

// TestEndpointsStayWithinTheBudget lets a Service grow that a team has many upstreams with many health checks for.
func TestEndpointsStayWithinTheBudget(t *testing.T) {
	t.Parallel()
	const pods, budget = 100, 10_000
	n := startNeighbours(t, "--namespace-budget", fmt.Sprint(budget))
	var addresses []string
	for i := range pods {
		handle(t, n.IP(100+i)+":8080", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "big\n") })
		addresses = append(addresses, fmt.Sprintf("{addresses: [%s]}", n.IP(100+i)))
	}
	grow := func(to int) {
		n.Write("east", "big.yaml", In("shop", Service("big", "None"),
			Mapping("big", "shop.example.com", "/big/", "big:8080", "resolver: endpoint", "stats_name: owner"), fmt.Sprintf(`apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: big-1, labels: {kubernetes.io/service-name: big}, namespace: default}
addressType: IPv4
ports: [{name: http, port: 8080}]
endpoints: [%s]
`, strings.Join(addresses[:to], ", "))))
	}
	grow(2)
	checks := "health_checks: [" + strings.Repeat("{timeout: 3s, unhealthy_threshold: 9, health_check: {http: {path: /}}}, ", 8) + "]"
	documents := []string{Host("web", "team.example.com", ""), Mapping("plain", "team.example.com", "/", "big.shop:8080", "resolver: endpoint", "stats_name: team_plain")}
	for i := range 3 {
		name := fmt.Sprint("checked", i)
		documents = append(documents, Mapping(name, "team.example.com", "/"+name+"/", "big.shop:8080", "resolver: endpoint", "stats_name: team_"+name, checks))
	}
	n.Team("web.yaml", documents...)
	team := Route{Name: "team", Host: "team.example.com", Path: "/checked0/", Expect: []string{"big"}}
	n.Served(team)

	grow(pods)
	n.Eventually("the owner, and the team's cheap upstream, have all endpoints", func() error {
		if all := n.stat(`^cluster\.(owner|team_plain)\.membership_total$`); all != 2*pods {
			return fmt.Errorf("%d endpoints", all)
		}
		return nil
	})
	n.Served(team)
	n.Unharmed()
	if sockets := 8 * n.stat(`^cluster\.team_checked.\.membership_total$`); sockets > budget/16 || sockets < budget/32 {
		t.Fatalf("the team's checks have %d sockets, want at most %d", sockets, budget/16)
	}
	n.Finding("team/checked0", "CHY0020")
	if ratio := n.gauge(`chancery_edge_budget_ratio{resource="endpoints"}`); ratio < 3 {
		t.Errorf("the team asks for %g of its budget", ratio)
	}
}

// TestUpstreamsDoNotMultiplyTheBudget fills many upstreams of a team with requests that are not answered. Some have the name
// in statistics of shop's upstream.
func TestUpstreamsDoNotMultiplyTheBudget(t *testing.T) {
	t.Parallel()
	const upstreams, allowance = 8, 100
	n := startNeighbours(t, "--namespace-budget", fmt.Sprint(25*allowance))
	var held atomic.Int64
	handle(t, n.IP(40)+":8080", func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hold" {
			held.Add(1)
			<-r.Context().Done()
		}
	})
	documents := []string{Host("web", "team.example.com", "")}
	for i := range upstreams {
		name := fmt.Sprint("slow", i)
		stats := []string{"shop_shop_8080", name}[i%2]
		documents = append(documents, Mapping(name, "team.example.com", "/"+name+"/", n.IP(40)+":8080", "cluster_tag: "+name, "stats_name: "+stats, "timeout_ms: 0", largeBreakers))
	}
	n.Team("web.yaml", documents...)
	for i := range upstreams { // the objects of one file may come in several revisions
		n.Served(Route{Name: "team", Host: "team.example.com", Path: fmt.Sprintf("/slow%d/", i)})
	}

	ctx, release := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer release()
	var refused atomic.Int64
	send := func(each int) {
		want := held.Load() + refused.Load() + int64(each*upstreams)
		for i := range each * upstreams {
			clients.Go(func() {
				if n.statusOf(ctx, fmt.Sprintf("/slow%d/hold", i%upstreams)) == http.StatusServiceUnavailable {
					refused.Add(1)
				}
			})
		}
		n.Eventually("each request is held or refused", func() error {
			if have := held.Load() + refused.Load(); have < want {
				return fmt.Errorf("%d of %d", have, want)
			}
			return nil
		})
	}
	send(20) // neither half of the upstreams is beyond the allowance by itself
	n.Finding("team/slow0", "CHY0021", "in flight on an Envoy")
	runtime := func(limited bool) func() error {
		return func() error {
			text, err := n.Admin().Get(t.Context(), "/runtime")
			if err == nil && (strings.Contains(string(text), "@team") != limited || strings.Contains(string(text), "shop")) {
				err = fmt.Errorf("runtime: %s", text)
			}
			return err
		}
	}
	n.Eventually("the team's circuit breakers are lowered, and no others", runtime(true))
	before := held.Load()
	send(20)
	if now := held.Load(); now > max(before, allowance) {
		t.Errorf("the team has %d requests in flight, %d before it was held back", now, before)
	}
	n.Unharmed()

	release()
	n.Eventually("the team's circuit breakers are its own again", runtime(false))
	n.Served(Route{Name: "team", Host: "team.example.com", Path: "/slow0/"})
}

// TestALargeAuthorityStaysWithinTheQuota lets the authority of many Hosts grow to the size of a public bundle.
func TestALargeAuthorityStaysWithinTheQuota(t *testing.T) {
	t.Parallel()
	const hosts = 20
	n := startNeighbours(t, "--namespace-quota", fmt.Sprint(5*hosts))
	ca, _ := newAuthority(t, time.Now().Add(time.Hour))
	anchor := pemBlock("CERTIFICATE", ca.Raw)
	cert, key, _ := n.roots.Issue(t, "*.team.example.com", 12*time.Hour)
	documents := []string{TLSSecret("web", cert, key), Service("web", n.Backend("web"))}
	route := func(i int) Route {
		return Route{Name: "team", Host: fmt.Sprintf("h%02d.team.example.com", i), Path: "/", TLS: true, Expect: []string{"web"}}
	}
	for i := range hosts {
		name := fmt.Sprintf("h%02d", i)
		documents = append(documents, Host(name, route(i).Host, "web")+"  tls: {ca_secret: ca}\n", Mapping(name, route(i).Host, "/", "web:8080"))
	}
	n.Team("ca.yaml", opaqueSecret("ca", "ca.crt", anchor))
	n.Team("web.yaml", documents...)
	n.Served(route(hosts - 1))

	n.Team("ca.yaml", opaqueSecret("ca", "ca.crt", bytes.Repeat(anchor, 220_000/len(anchor))))
	n.Finding("team/h19", "CHY0019")
	n.Unharmed()
	n.Served(route(0))
	dump, err := n.Admin().Get(t.Context(), "/config_dump?resource=dynamic_active_secrets")
	must(t, err)
	if size := len(dump); size < 220_000 || size > 2*220_000 || !bytes.Contains(dump, []byte("/256KiB/ca")) {
		t.Errorf("Envoy has %d bytes of secrets, want the bundle under a name of its own and no other", size)
	}
}
