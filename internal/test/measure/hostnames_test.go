package measure_test

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// BenchmarkHostnames gives one listener of a Gateway an HTTPRoute for each of many hostnames: behind a wildcard certificate
// in one install, and in cleartext in another. In turns, it measures how soon a new route is served, and Envoy's processor
// time for a request to the first, the middle and the last hostname.
func BenchmarkHostnames(b *testing.B) {
	for _, n := range []int{3_000, 10_000} {
		b.Run(strconv.Itoa(n), func(b *testing.B) {
			sites := []*site{startSite(b, "tls", n), startSite(b, "cleartext", n)}
			for range warmUp + rounds {
				for _, s := range sites {
					nap(quiet)
					s.addRoute(b)
				}
			}
			costs := map[*site]*[3][]time.Duration{sites[0]: {}, sites[1]: {}}
			for range 15 {
				for _, s := range sites {
					for i, host := range []int{0, n / 2, n - 1} {
						costs[s][i] = append(costs[s][i], s.requestCost(b, host))
					}
				}
			}
			b.ReportMetric(0, "ns/op")
			for _, s := range sites {
				b.ReportMetric(ms(s.delays[warmUp:], 50), s.name+"-new-route-ms")
				medians := []float64{ms(costs[s][0], 50), ms(costs[s][1], 50), ms(costs[s][2], 50)}
				b.ReportMetric(1000*slices.Min(medians), s.name+"-cheapest-µs")
				b.ReportMetric(1000*slices.Max(medians), s.name+"-dearest-µs")
			}
		})
	}
}

// site is an install with one Gateway.
type site struct {
	*program
	name    string // "tls" or "cleartext"
	dir     string
	port    int
	backend string // the port of the Services
	routes  int
	delays  []time.Duration // of the routes that were added one by one
}

const siteTeams = 30

func startSite(tb testing.TB, name string, routes int) *site {
	tb.Helper()
	e := newEstate(tb, 0, true)
	address, backend, _ := net.SplitHostPort(e.backends[0])
	s := &site{name: name, dir: newDirSource(tb).path, port: freePort(tb), backend: backend}
	protocol := "protocol: HTTP"
	if name == "tls" {
		protocol = "protocol: HTTPS, hostname: '*.example.com', tls: {certificateRefs: [{name: wildcard}]}"
	}
	const gatewayAPI = "---\napiVersion: gateway.networking.k8s.io/v1\nkind: "
	text := fmt.Appendf(nil, gatewayAPI+"GatewayClass\nmetadata: {name: chancery}\nspec: {controllerName: chancery.dev/gateway-controller}\n"+
		gatewayAPI+"Gateway\nmetadata: {name: edge, namespace: infra}\n"+
		"spec: {gatewayClassName: chancery, listeners: [{name: web, port: %d, %s, allowedRoutes: {namespaces: {from: All}}}]}\n"+
		"---\napiVersion: v1\nkind: Secret\nmetadata: {name: wildcard, namespace: infra}\ntype: kubernetes.io/tls\ndata: {tls.crt: %s, tls.key: %s}\n",
		s.port, protocol, base64.StdEncoding.EncodeToString(e.cert.chain), base64.StdEncoding.EncodeToString(e.cert.key))
	for team := range siteTeams {
		text = fmt.Appendf(text, "---\napiVersion: v1\nkind: Service\nmetadata: {name: web, namespace: t%d}\n"+
			"spec: {clusterIP: %s, ports: [{port: %s}]}\n", team, address, backend)
	}
	for s.routes < routes {
		text = append(text, s.nextRoute()...)
	}
	put(tb, filepath.Join(s.dir, "all.yaml"), text)
	s.program = startProgram(tb, "serve", "serve", "--data", filepath.Join(shortDir(tb), "data"), "--cluster", "east=dir:"+s.dir,
		"--envoy", testbed.Envoy(tb), "--stop-envoy", "--concurrency", "1", "--bind", "127.0.0.1", "--api", "127.0.0.1:0",
		"--xds", "", "--probes", "", "--allow-upstream", "127.0.0.0/8")
	for host := 99; host < routes; host += 100 {
		s.await(tb, host)
	}
	return s
}

// nextRoute returns the manifest of a route for one more hostname.
func (s *site) nextRoute() []byte {
	n := s.routes
	s.routes++
	return fmt.Appendf(nil, "---\napiVersion: gateway.networking.k8s.io/v1\nkind: HTTPRoute\nmetadata: {name: r%d, namespace: t%d}\n"+
		"spec: {parentRefs: [{name: edge, namespace: infra}], hostnames: [h%[1]d.example.com], rules: [{backendRefs: [{name: web, port: %[3]s}]}]}\n",
		n, n%siteTeams, s.backend)
}

func (s *site) addRoute(tb testing.TB) {
	tb.Helper()
	host, hidden := s.routes, filepath.Join(s.dir, ".new")
	put(tb, hidden, s.nextRoute())
	begin := time.Now()
	if err := os.Rename(hidden, filepath.Join(s.dir, fmt.Sprintf("r%d.yaml", host))); err != nil {
		tb.Fatal(err)
	}
	s.await(tb, host)
	s.delays = append(s.delays, time.Since(begin))
}

// connect opens a connection for the nth hostname.
func (s *site) connect(n int) (*poller, error) {
	host := fmt.Sprintf("h%d.example.com", n)
	conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", s.port))
	if err != nil {
		return nil, err
	}
	if s.name == "tls" { // the certificate is the benchmark's own
		conn = tls.Client(conn, &tls.Config{ServerName: host, InsecureSkipVerify: true})
	}
	return &poller{conn: conn, r: bufio.NewReader(conn), request: fmt.Appendf(nil, "GET / HTTP/1.1\r\nHost: %s\r\n\r\n", host)}, nil
}

// await waits until the nth hostname is served.
func (s *site) await(tb testing.TB, n int) {
	tb.Helper()
	deadline := time.Now().Add(patience)
	poll := func() error {
		p, err := s.connect(n)
		if err != nil {
			return err
		}
		defer p.conn.Close()
		for range 1000 {
			if _, err = p.ask(); err == nil {
				break
			}
			nap(pollPause)
		}
		return err
	}
	for err := poll(); err != nil; err = poll() {
		if time.Now().After(deadline) {
			tb.Fatalf("hostname %d is not served: %v", n, err)
		}
		nap(quiet)
	}
}

// requestCost returns the processor time of the install's Envoys for a request to the nth hostname, on 16 open connections.
func (s *site) requestCost(tb testing.TB, n int) time.Duration {
	tb.Helper()
	const connections, each = 16, 50
	pollers := make([]*poller, connections)
	for i := range pollers {
		pollers[i] = sure(s.connect(n))
		defer pollers[i].conn.Close()
		sure(pollers[i].ask())
	}
	before := s.envoyTime(tb)
	var group errgroup.Group
	for _, p := range pollers {
		group.Go(func() error {
			for range each {
				if _, err := p.ask(); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		tb.Fatal(err)
	}
	return (s.envoyTime(tb) - before) / (connections * each)
}

// envoyTime returns the processor time that the install's Envoys have used.
func (s *site) envoyTime(tb testing.TB) (used time.Duration) {
	tb.Helper()
	for _, pid := range children(tb, s.cmd.Process.Pid, "envoy") {
		for _, path := range sure(filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))) {
			nanoseconds := bytes.Fields(sure(os.ReadFile(path)))[0]
			used += time.Duration(sure(strconv.ParseInt(string(nanoseconds), 10, 64)))
		}
	}
	return used
}
