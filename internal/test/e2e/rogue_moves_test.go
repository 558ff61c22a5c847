package e2e_test

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/loopback"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// moves returns every kind of move of a rogue tenant. Each writes files of its own, so the effects
// of different moves add up.
func (r *rogue) moves() []func() {
	return []func(){
		r.oddSecret, r.oddSecret, r.oddTLS, r.oddClientTLS, r.largeAuthority,
		r.scale, r.upstreams, r.slowObject, r.flood, r.churn, r.loop, r.tcpLoop,
		r.errorPages, r.growHosts, r.expressions, r.removeFile, r.restartEnvoy,
		r.gatewayRoutes, r.gatewayListeners, r.gatewayBackendTLS, r.gatewayLoop,
	}
}

// oneOf returns one of the choices at random.
func oneOf[T any](r *rogue, choices ...T) T { return choices[r.rng.IntN(len(choices))] }

// someOf returns each of the choices with a chance of one in three.
func someOf(r *rogue, choices ...string) []string {
	var some []string
	for _, choice := range choices {
		if r.rng.IntN(3) == 0 {
			some = append(some, choice)
		}
	}
	return some
}

// settleIn gives the tenant ordinary objects that are served, for later moves to spoil.
func (r *rogue) settleIn() {
	r.TB.Helper()
	r.Team("base.yaml", Host("web", rogueHost, ""), Service("web", r.Backend("team")), Service("pods", r.IP(8)),
		Mapping("web", rogueHost, "/", "web:8080"))
	r.Team("pods.yaml", r.farm.slices(3, 0)...)
	r.Team("upstreams.yaml", r.upstreamMappings(2, healthChecks(2, "1s"))...)
	for i := range rogueTLSHosts {
		cert, key, _ := r.roots.Issue(r.TB, tlsHostname(i), 12*time.Hour)
		r.Team(fmt.Sprintf("secret-%d.yaml", i), TLSSecret(fmt.Sprint("tls-", i), cert, key))
		r.Team(fmt.Sprintf("host-%d.yaml", i), tlsHost(i, nil))
	}
	for i := range rogueTLSHosts {
		r.Served(Route{Name: "the tenant by TLS", Host: tlsHostname(i), Path: "/", TLS: true, Expect: []string{"team"}})
	}
	r.Served(Route{Name: "the tenant's pods", Host: rogueHost, Path: "/up-0/", Expect: []string{"farm"}})
}

// farm plays the tenant's pods: farmSize addresses on each of several ports.
type farm struct{ network *loopback.Network }

const farmSize = 250

// startFarm listens on four ports, the last of which never answers. Further ports refuse connections.
func startFarm(tb testing.TB) *farm {
	tb.Helper()
	f := &farm{network: testbed.Loopback(tb)}
	answer := func(conn net.Conn) {
		for reader := bufio.NewReaderSize(conn, 512); ; {
			if _, err := http.ReadRequest(reader); err != nil {
				return
			}
			_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nfarm\n") // the next read fails too
		}
	}
	for i := range farmSize {
		ip := f.network.IP(2 + i)
		serveTCP(tb, ip+":8080", answer)
		serveTCP(tb, ip+":8081", answer)
		serveTCP(tb, ip+":8082", answer)
		serveTCP(tb, ip+":8083", func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
	}
	return f
}

// slices returns the EndpointSlices of the Service pods, with n endpoints from the given one on.
func (f *farm) slices(n, first int) []string {
	var documents, ips []string
	for i := first; i < first+n; i++ {
		ips = append(ips, f.network.IP(2+i%farmSize))
		if (i+1)%farmSize == 0 || i == first+n-1 {
			documents = append(documents, endpointSlice("pods", 8080+i/farmSize, ips...))
			ips = nil
		}
	}
	return documents
}

func endpointSlice(service string, port int, ips ...string) string {
	return fmt.Sprintf(`apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: %[1]s-%[2]d, labels: {kubernetes.io/service-name: %[1]s}, namespace: default}
addressType: IPv4
ports: [{name: http, port: %[2]d}]
endpoints: [{addresses: [%[3]s]}]
`, service, port, strings.Join(ips, "]}, {addresses: ["))
}

// scale changes the endpoints of the tenant's Service, as a rolling update does.
func (r *rogue) scale() {
	n, times := oneOf(r, 1, 300, 1000, 1000, 3000), oneOf(r, 1, 5, 20)
	r.did("the Service has %d endpoints, which change %d times", n, times)
	for i := range times {
		r.Team("pods.yaml", r.farm.slices(n, i*7)...)
		r.load.More(2)
	}
}

func healthChecks(n int, interval string) string {
	checks := make([]string, n)
	for i := range checks {
		checks[i] = fmt.Sprintf("{interval: %s, health_check: {http: {path: /healthz/%d}}}", interval, i)
	}
	return "health_checks: [" + strings.Join(checks, ", ") + "]"
}

// upstreamMappings returns Mappings that each have an upstream of their own on the Service pods.
func (r *rogue) upstreamMappings(n int, fields ...string) []string {
	documents := make([]string, n)
	for i := range documents {
		own := append([]string{"resolver: endpoint", fmt.Sprint("connect_timeout_ms: ", 3000+i)}, fields...)
		documents[i] = Mapping(fmt.Sprint("up-", i), rogueHost, fmt.Sprintf("/up-%d/", i), "pods:8080", own...)
	}
	return documents
}

const liftedBreakers = "circuit_breakers: [{max_connections: 1000000, max_pending_requests: 1000000, max_requests: 1000000, max_retries: 1000000}]"

// upstreams multiplies the cost of the tenant's endpoints.
func (r *rogue) upstreams() {
	n := oneOf(r, 3, 3, 40, 600)
	balancer := oneOf(r, "round_robin", "least_request", "ring_hash, header: x-user", "maglev, header: x-user")
	checks, interval := oneOf(r, 0, 1, 8), oneOf(r, "1s", "5s", "60s")
	fields := append(someOf(r, liftedBreakers, "grpc: true"), "load_balancer: {policy: "+balancer+"}")
	r.did("%d upstreams with %d health checks every %s, and %q", n, checks, interval, fields)
	if checks > 0 {
		fields = append(fields, healthChecks(checks, interval))
	}
	r.Team("upstreams.yaml", r.upstreamMappings(n, fields...)...)
	r.changeShop()
	r.request(20, rogueHost, "/up-0/", "")
}

// slowObject writes an object that takes long to read or to compile, for its size.
func (r *rogue) slowObject() {
	n := oneOf(r, 50, 1000, 5000)
	mapping := func(field string) string { return Mapping("slow", rogueHost, "/slow/", "web:8080", field) }
	expression := func(text string) string { return mapping("regex_headers: {x: '" + text + "'}") }
	annotated := func(text string) string {
		return strings.Replace(Service("slow", r.IP(9)), "metadata: {", fmt.Sprintf("metadata: {annotations: {getambassador.io/config: %q}, ", text), 1)
	}
	numbered := func(format string) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, format, i)
		}
		return b.String()
	}
	type choice struct{ name, document string }
	c := oneOf(r,
		choice{"ranges that ignore case", expression("(?i)" + strings.Repeat("[B-\U0001e942]", n))},
		choice{"Unicode classes", expression(strings.Repeat(`[\pL\pN]`, n))},
		choice{"counted repetitions", expression(strings.Repeat("(a{30}){30}", n))},
		choice{"nested groups", expression(strings.Repeat("(", n) + "a" + strings.Repeat(")*", n))},
		choice{"alternatives", expression(numbered("a%d|") + "b")},
		choice{"expressions", mapping("regex_headers: {" + numbered(`x%d: "(?i)[B-\U0001e942]", `) + "}")},
		choice{"added headers", mapping("add_response_headers: {" + numbered("x%d: {value: y}, ") + "}")},
		choice{"origins", mapping("cors: {origins: [" + numbered("'https://*.o%d.example', ") + "]}")},
		choice{"unknown fields", mapping(numbered("timeuot_%d: 1\n  "))},
		choice{"aliases in an annotation", annotated("a: &a " + strings.Repeat("a", 20_000) + "\nb: [" + strings.Repeat("*a,", n) + "]")},
		choice{"nested lists in an annotation", annotated("a: " + strings.Repeat("[", n) + strings.Repeat("]", n))},
		choice{"documents in an annotation", annotated(numbered("---\n{apiVersion: getambassador.io/v2, kind: Mapping, name: a%d}\n"))},
	)
	r.did("an object with %d %s", n, c.name)
	r.Team("slow.yaml", c.document)
}

// flood rewrites large objects. It has a namespace of its own, so that the tenant's share is left for
// its other moves.
func (r *rogue) flood() {
	objects, size, times := oneOf(r, 1, 10, 40), oneOf(r, 1<<10, 240<<10, 850<<10), oneOf(r, 20, 60)
	r.did("%d objects of %d KiB are rewritten %d times in all", objects, size>>10, times)
	padding := strings.Repeat("x", size)
	for i := range times {
		name := fmt.Sprint("big-", i%objects)
		mapping := Mapping(name, "noisy.example.com", fmt.Sprintf("/%d/%d/", r.checks, i), "web:8080")
		r.Write("east", "noisy-"+name+".yaml", In("noisy", padded(mapping, padding)))
		r.load.More(2)
	}
}

// churn creates and deletes objects under ever new names.
func (r *rogue) churn() {
	objects, times := oneOf(r, 1, 30, 200), oneOf(r, 3, 10)
	r.did("%d Mappings are replaced by new ones %d times", objects, times)
	for round := range times {
		documents := make([]string, objects)
		for i := range documents {
			name := fmt.Sprintf("churn-%d-%d-%d", r.checks, round, i)
			documents[i] = Mapping(name, rogueHost, "/"+name+"/", "web:8080")
		}
		r.Team("churn.yaml", documents...)
		r.load.More(6)
	}
}

// loop routes requests back to the gateway, and sends some.
func (r *rogue) loop() {
	service := oneOf(r, r.address(false), r.relay, "gateway:8080", "https://"+r.address(true))
	host := rogueHost
	fields := someOf(r,
		liftedBreakers,
		"retry_policy: {retry_on: 5xx, num_retries: 10}",
		"grpc: true",
		"remove_request_headers: [via, x-forwarded-for, x-request-id, cdn-loop, max-forwards]",
		"add_request_headers: {via: {value: x, append: false}, cdn-loop: {value: x, append: false}}",
	)
	if strings.HasPrefix(service, "https://") {
		host = tlsHostname(0)
		fields = append(fields, "tls: loop")
	}
	shadow, requests := r.rng.IntN(4) == 0, oneOf(r, 1, 10)
	r.did("%d requests to a loop through %s, with shadow %v and %q", requests, strings.Replace(service, r.relay, "a relay", 1), shadow, fields)
	fields = append(fields, "rewrite: ''")
	documents := []string{Service("gateway", r.IP(1)), tlsContext("loop", "sni: "+host), Mapping("loop", host, "/loop/", service, fields...)}
	if shadow {
		documents = append(documents, Mapping("loop-shadow", host, "/loop/", service, append(fields, "shadow: true")...))
	}
	r.Team("loop.yaml", documents...)
	r.changeShop()
	r.request(requests, host, "/loop/", "")
}

// tcpLoop leads a port of the gateway back to itself, and connects to it.
func (r *rogue) tcpLoop() {
	address, breakers := r.IP(1)+":9000", oneOf(r, "", liftedBreakers)
	r.did("a loop of TCP with %q", breakers)
	r.Team("tcp.yaml", fmt.Sprintf(`apiVersion: getambassador.io/v3alpha1
kind: TCPMapping
metadata: {name: loop, namespace: default}
spec: {port: 9000, service: "%s", %s}
`, address, breakers))
	r.changeShop()
	if conn, err := net.Dial("tcp", address); err == nil { // the TCPMapping may be rejected
		_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
		_, _ = conn.Read(make([]byte, 1)) // until the loop ends
		_ = conn.Close()
	}
}

// errorPages adds the tenant's first error pages, or changes or removes them.
func (r *rogue) errorPages() {
	host, pages, size := oneOf(r, rogueHost, sharedHost, tlsHostname(1)), oneOf(r, 0, 1, 1, 100), oneOf(r, 10, 4000)
	r.did("%d error pages of %d bytes on %s", pages, size, host)
	var fields []string
	if pages > 0 {
		fields = append(fields, "error_response_overrides:")
	}
	for i := range pages {
		fields = append(fields, fmt.Sprintf("- {on_status_code: %d, body: {text_format: %s}}", 503-i, strings.Repeat("x", size)))
	}
	r.Team("errors.yaml", Mapping("errors", host, "/team-errors/", r.IP(9)+":8080", fields...))
}

// growHosts changes the number of the tenant's hosts.
func (r *rogue) growHosts() {
	n, secret := oneOf(r, 0, 20, 300, 600), oneOf(r, "", "", "tls-0")
	r.did("%d hosts with the Secret %q", n, secret)
	var documents []string
	for i := range n {
		name := fmt.Sprint("h", i)
		documents = append(documents, Host(name, name+"."+rogueHost, secret), Mapping(name, name+"."+rogueHost, "/", "web:8080"))
	}
	r.Team("hosts.yaml", documents...)
}

// expressions puts expensive expressions on the shared Host, and sends long requests.
func (r *rogue) expressions() {
	n := oneOf(r, 1, 90, 500)
	field := oneOf(r, "regex_headers: {cookie: '.*user=%d;.*'}", "regex_query_parameters: {q: '.*a.{20}b%d.*'}")
	pattern := oneOf(r, "a(.*b)?", "a|a.*b", "(a*)*b", "^/(.*)/(.*)$", "a")
	r.did("%d Mappings with %s, and a rewrite of %s", n, field, pattern)
	rewrite := "regex_rewrite: {pattern: '" + pattern + "', substitution: a}"
	documents := []string{Mapping("rewrite", sharedHost, "/team-rewrite/", "web:8080", rewrite)}
	for i := range n {
		// The prefixes are longer than shop's, so these routes are tried first.
		prefix := fmt.Sprintf("/team-expressions-%d/", i/90)
		documents = append(documents, Mapping(fmt.Sprint("expression-", i), sharedHost, prefix, "web:8080", fmt.Sprintf(field, i)))
	}
	r.Team("expressions.yaml", documents...)
	r.changeShop()

	long, cookie := strings.Repeat("a", 58_000), strings.Repeat("session=0123456789abcdef; ", 1200)
	if cost := r.costOf(1, sharedHost, "/team-rewrite/"+long, "", time.Second); cost > time.Second {
		r.TB.Fatalf("a request with a long path takes Envoy %s", cost)
	}
	const limit = 15 * time.Millisecond
	if cost := r.costOf(20, sharedHost, "/shop/?q="+long[:20_000], cookie, limit); cost > limit {
		r.TB.Fatalf("a request of shop takes Envoy %s", cost)
	}
}

// costOf returns Envoy's processor time for one of n requests. Envoy has other work too, so a result
// above the limit is measured again, and the lowest counts.
func (r *rogue) costOf(n int, host, path, cookie string, limit time.Duration) time.Duration {
	lowest := time.Duration(math.MaxInt64)
	for try := 0; try < 5 && lowest > limit; try++ {
		before := processorTime(r.TB, r.envoy)
		r.request(n, host, path, cookie)
		lowest = min(lowest, (processorTime(r.TB, r.envoy)-before)/time.Duration(n))
	}
	return lowest
}

// request sends n requests at once and waits for a while. The tenant's requests may fail.
func (r *rogue) request(n int, host, path, cookie string) {
	var all sync.WaitGroup
	for range n {
		all.Go(func() {
			conn, err := net.DialTimeout("tcp", r.address(false), stalled)
			if err != nil {
				return
			}
			defer func() { _ = conn.Close() }() // the answer does not matter
			_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
			_, _ = fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nCookie: %s\r\n\r\n", path, host, cookie)
			_, _ = conn.Read(make([]byte, 1))
		})
	}
	all.Wait()
}

// handshake connects to a host of the tenant by TLS, which may fail.
func (r *rogue) handshake(host string) {
	config := &tls.Config{ServerName: host, InsecureSkipVerify: true} //nolint:gosec // the certificate is odd on purpose
	if conn, err := tls.DialWithDialer(&net.Dialer{Timeout: 10 * time.Second}, "tcp", r.address(true), config); err == nil {
		_ = conn.Close() // nothing was sent
	}
}

// removeFile deletes some of the tenant's objects, whatever refers to them.
func (r *rogue) removeFile() {
	files, err := filepath.Glob(r.ClusterPath("east", "team-*.yaml"))
	must(r.TB, err)
	file := oneOf(r, files...)
	if filepath.Base(file) == "team-base.yaml" {
		return // without it, later moves would have no effect
	}
	r.did("%s is removed", filepath.Base(file))
	must(r.TB, os.Remove(file))
}

// restartEnvoy shows whether a new Envoy serves shop with all that the tenant has done. This is no
// move of the tenant, so shop's requests pause meanwhile.
func (r *rogue) restartEnvoy() {
	if r.restarts == 2 {
		return // after a third, the hub would take it for a crash loop and hold everybody's recent changes
	}
	r.restarts++
	r.changeShop() // the moves before it have arrived
	r.checkConnections()
	r.load.Halt()
	r.gatewayLoad.Halt()
	r.did("Envoy is restarted")
	old := r.envoy
	must(r.TB, syscall.Kill(old, syscall.SIGKILL))
	r.inTime("the first request after a restart", func() {
		r.Eventually("Envoy has ended", func() error {
			if residentMiB(old) > 0 {
				return fmt.Errorf("process %d runs", old)
			}
			return nil
		})
		r.Served(r.shop)
		r.Served(r.shopTLS)
		r.Served(r.shared)
		r.servedAt(r.gateway(), r.shop)
		r.servedAt(r.gateway(), r.shopTLS)
	})
	r.connect()
}
