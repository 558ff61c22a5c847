package e2e_test

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// rogueTimeVariable is the environment variable that says for how long TestRogueTenant draws seeds.
const rogueTimeVariable = "CHANCERY_ROGUE_TIME"

// What a rogue tenant may add to the memory of a process, with the default budget and quota.
const (
	// 100,000 endpoints of 2 KB, 4,000 connections in flight of 48 KB, 1,000 certificate chains of 64 KiB,
	// and 40 MiB of trust anchors each for Hosts and for upstreams.
	rogueEnvoyMiB = 200 + 190 + 64 + 2*40
	// All parts are in serve. It holds 100,000 endpoints and the objects of a full quota. Of the 34 MiB that
	// a flood writes, the collector and the cache of NATS have one copy each, and the hub up to two versions.
	// The last term is for what is being parsed or sent. Go's collector lets the heap grow to twice the sum.
	rogueServeMiB = 2 * (60 + 50 + 4*34 + 50)
)

// rogueEnvoyFiles returns how many files a rogue tenant may add to an Envoy: 12,500 if the limit is 20,000.
func rogueEnvoyFiles(tb testing.TB) int {
	tb.Helper()
	var limit syscall.Rlimit
	must(tb, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	files := int(min(limit.Max, 1<<30))
	requests := min(4000, files/5)
	checks := min(6250, files/2-2*requests)
	const clients = 500 // the test's own connections, and idle ones to backends
	// While upstreams are replaced, the old and the new ones have their checks.
	return 2*requests + 2*checks + clients
}

// TestRogueTenant plays a tenant that makes costs and odd live data at random, and checks after each
// step that the team shop has not noticed. It makes each kind of move once. With CHANCERY_ROGUE_TIME
// it makes each three times, for one seed after another, until that time is over: see make rogues.
func TestRogueTenant(t *testing.T) {
	t.Setenv("GOGC", "100") // the limit on memory is for the program as it is shipped
	seed, rounds, end := testbed.Seed(t), 1, time.Now()
	if text := os.Getenv(rogueTimeVariable); text != "" {
		duration, err := time.ParseDuration(text)
		if err != nil {
			t.Fatalf("%s: %v", rogueTimeVariable, err)
		}
		rounds, end = 3, end.Add(duration)
	}
	for ; ; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { startRogue(t, seed).play(rounds) })
		if time.Now().After(end) {
			return
		}
	}
}

// rogue is a system with a rogue tenant, in the namespace team.
type rogue struct {
	*neighbours
	rng      *rand.Rand
	steps    []string // what the tenant has done
	meter    *meter
	envoy    int           // the process that is expected to serve
	slow     time.Duration // the longest that a change of shop took
	slowStep int
	shared   Route // of shop, on a Host that the tenant uses too

	gatewayLoad *load.Load // on shop's HTTPRoute

	sockets  []net.Conn // shop's WebSockets
	pods     [2]string  // the addresses between which a Service of shop moves
	checks   int
	restarts int

	farm  *farm
	relay string // an address that leads back to the gateway
}

const (
	rogueHost  = "team.example.com"
	sharedHost = "shared.example.com"
)

// hastyEnvoy returns the path of an Envoy that shows at once that a filter chain was replaced, not after ten minutes.
func hastyEnvoy(t *testing.T) string {
	t.Helper()
	envoy := filepath.Join(t.TempDir(), "envoy")
	script := fmt.Sprintf("#!/bin/sh\nexec %q \"$@\" --drain-time-s 1\n", testbed.Envoy(t))
	must(t, os.WriteFile(envoy, []byte(script), 0o700)) //nolint:gosec // it is a program
	return envoy
}

func startRogue(t *testing.T, seed uint64) *rogue {
	t.Helper()
	r := &rogue{
		neighbours: startNeighbours(t, "--envoy", hastyEnvoy(t)),
		rng:        rand.New(rand.NewPCG(seed, 0)),
		shared:     Route{Name: "shop on the shared Host", Host: sharedHost, Path: "/shop/", Expect: []string{"shop"}},
		farm:       startFarm(t),
	}
	r.pods = [2]string{r.Backend("pod0"), r.Backend("pod1")}
	r.relay = serveTCP(t, r.IP(5)+":8080", r.relayToGateway)
	r.Write("east", "shared.yaml", Host("shared", sharedHost, ""))
	r.Write("east", "shop-more.yaml", In("shop",
		Mapping("shared", sharedHost, "/shop/", "shop:8080"),
		Mapping("socket", r.shop.Host, "/socket/", serveTCP(t, r.IP(6)+":8080", echoSocket), "allow_upgrade: [websocket]"),
		Service("pods", r.IP(7)), Mapping("pods", r.shop.Host, "/pods/", "pods:8080", "resolver: endpoint"),
	))
	r.movePods()
	r.Served(r.shared)
	r.shareGateway()
	r.settleIn()
	r.changeShop()
	r.load.Halt()
	r.connect()

	r.meter = startMeter(t, r.System)
	t.Cleanup(func() {
		t.Logf("%d moves; the slowest change of shop took %s, in step %d; %s", len(r.steps), r.slow.Round(time.Millisecond), r.slowStep, r.meter)
		if t.Failed() || r.slow > stalled/3 {
			t.Logf("make rogues SEED=%d ROGUETIME=0s repeats these steps:\n%s", seed, strings.Join(r.steps, "\n"))
		}
	})
	return r
}

// connect starts shop's load and opens its WebSockets.
func (r *rogue) connect() {
	r.TB.Helper()
	r.envoy = r.EnvoyPID()
	r.load = r.StartLoad(10, 1, r.shop, r.shopTLS, freshly(r.shopTLS), r.shared)
	r.gatewayLoad = load.Start(r.TB, r.gateway(), 10, 1, r.shop, r.shopTLS, freshly(r.shopTLS))
	r.sockets = []net.Conn{
		r.openSocket(r.target(), false), r.openSocket(r.target(), true), r.openSocket(r.gateway(), false), r.openSocket(r.gateway(), true),
	}
}

// play makes every kind of move in each round, in a random order, one to three in a step.
func (r *rogue) play(rounds int) {
	for range rounds {
		moves := r.moves()
		r.rng.Shuffle(len(moves), func(i, j int) { moves[i], moves[j] = moves[j], moves[i] })
		for len(moves) > 0 {
			n := min(1+r.rng.IntN(3), len(moves))
			for _, move := range moves[:n] {
				move()
			}
			moves = moves[n:]
			r.check()
		}
	}
}

// did notes a move. It is called before the move is made, so that a failure names it.
func (r *rogue) did(format string, args ...any) {
	r.steps = append(r.steps, fmt.Sprintf("step %d: ", r.checks+1)+fmt.Sprintf(format, args...))
}

// check ends the test if shop has noticed the tenant, or a process has grown too much.
func (r *rogue) check() {
	r.TB.Helper()
	r.checks++
	r.inTime("a changed route", func() { r.changeShop() })
	r.inTime("a renewed certificate", r.renewShop)
	r.inTime("a changed endpoint", r.movePods)
	r.load.More(8)
	r.checkConnections()
	r.stopOnFailure()
}

// inTime makes a change of shop, and checks how long it takes.
func (r *rogue) inTime(what string, change func()) {
	r.TB.Helper()
	r.stopOnFailure()
	began := time.Now()
	change()
	took := time.Since(began)
	if took > r.slow {
		r.slow, r.slowStep = took, r.checks
	}
	if took > stalled {
		r.TB.Fatalf("%s of shop took %s", what, took.Round(time.Second))
	}
}

func (r *rogue) stopOnFailure() {
	r.TB.Helper()
	if r.TB.Failed() {
		r.TB.FailNow()
	}
}

func (r *rogue) checkConnections() {
	r.TB.Helper()
	for kind, requests := range map[string]*load.Load{"Mappings": r.load, "HTTPRoute": r.gatewayLoad} {
		if failed := requests.Failed(); len(failed) > 0 {
			r.TB.Errorf("shop's %s lost %d of %d requests; the first: %s: %s", kind, len(failed), requests.Sent(), failed[0].Route, failed[0].Answer())
		}
		if n := requests.Drains(); n > 0 {
			r.TB.Errorf("%d connections to shop's %s were drained", n, kind)
		}
	}
	if pid := r.EnvoyPID(); pid != r.envoy {
		r.TB.Errorf("Envoy %d was replaced by %d", r.envoy, pid)
	}
	for _, conn := range r.sockets {
		must(r.TB, conn.SetDeadline(time.Now().Add(stalled)))
		_, err := conn.Write([]byte{1})
		if err == nil {
			_, err = conn.Read(make([]byte, 1))
		}
		if err != nil {
			r.TB.Errorf("shop's WebSocket to %s was cut: %v", conn.RemoteAddr(), err)
		}
	}
}

// renewShop replaces shop's certificate, and waits until Envoy shows the new one.
func (r *rogue) renewShop() {
	r.TB.Helper()
	cert, key, serial := r.roots.Issue(r.TB, r.shop.Host, 12*time.Hour)
	file, err := os.ReadFile(r.ClusterPath("east", "shop.yaml"))
	must(r.TB, err)
	_, others, _ := strings.Cut(string(file), "---\n") // the Secret comes first
	r.Write("east", "shop.yaml", join(In("shop", TLSSecret("shop", cert, key)), others))
	r.Eventually("shop's new certificate is shown", func() error {
		shown, err := r.Shown(r.shop.Host)
		if err == nil && shown != serial {
			err = fmt.Errorf("the serial number is %d, not %d", shown, serial)
		}
		return err
	})
}

// movePods changes the endpoint of a Service of shop, and waits until it is used.
func (r *rogue) movePods() {
	r.TB.Helper()
	i := r.checks % 2
	r.Write("east", "shop-pods.yaml", In("shop", endpointSlice("pods", 8080, r.pods[i])))
	r.Served(Route{Name: "shop's new pod", Host: r.shop.Host, Path: "/pods/", Expect: []string{fmt.Sprint("pod", i)}})
}

// openSocket returns an upgraded connection to a backend of shop that echoes.
func (r *rogue) openSocket(to load.Target, secure bool) net.Conn {
	r.TB.Helper()
	conn, err := net.Dial("tcp", to.Address(secure))
	must(r.TB, err)
	if secure {
		conn = tls.Client(conn, &tls.Config{ServerName: r.shop.Host, RootCAs: r.roots.Pool(), MinVersion: tls.VersionTLS12})
	}
	r.TB.Cleanup(func() { _ = conn.Close() }) // the test is over
	must(r.TB, conn.SetDeadline(time.Now().Add(stalled)))
	_, err = fmt.Fprintf(conn, "GET /socket/ HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n", r.shop.Host)
	must(r.TB, err)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil) //nolint:bodyclose // the connection is the body
	must(r.TB, err)
	if response.StatusCode != http.StatusSwitchingProtocols {
		r.TB.Fatalf("shop's WebSocket is answered with %s", response.Status)
	}
	return conn
}

func echoSocket(conn net.Conn) {
	reader := bufio.NewReader(conn)
	if _, err := http.ReadRequest(reader); err != nil {
		return
	}
	_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n") // the client notices
	_, _ = io.Copy(conn, reader)                                                                                         // likewise
}

// relayToGateway plays a load balancer in front of the gateway.
func (r *rogue) relayToGateway(client net.Conn) {
	gateway, err := net.Dial("tcp", r.address(false))
	if err != nil {
		return
	}
	var back sync.WaitGroup
	back.Go(func() {
		_, _ = io.Copy(client, gateway) // until either side closes
		_ = client.Close()
	})
	_, _ = io.Copy(gateway, client)
	_ = gateway.Close()
	back.Wait()
}

// serveTCP handles the connections to an address until the test ends, and returns the address.
func serveTCP(tb testing.TB, address string, handle func(net.Conn)) string {
	tb.Helper()
	listener, err := net.Listen("tcp", address)
	must(tb, err)
	var running sync.WaitGroup
	var open sync.Map // of net.Conn
	accepting := make(chan struct{})
	go func() {
		defer close(accepting)
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			open.Store(conn, conn)
			running.Go(func() {
				handle(conn)
				_ = conn.Close() // it may be closed
				open.Delete(conn)
			})
		}
	}()
	tb.Cleanup(func() {
		_ = listener.Close() // the test is over
		<-accepting
		for conn := range open.Range {
			_ = conn.(net.Conn).Close()
		}
		running.Wait()
	})
	return address
}

// footprint is what the processes of a system use.
type footprint struct{ envoyMiB, envoyFiles, serveMiB int }

// meter watches the memory and the open files of a system. It fails the test if they grow beyond
// the limits, and then kills the process, so that a runaway cannot take the machine with it.
type meter struct {
	base footprint

	mu   sync.Mutex
	peak footprint // guarded by mu
}

func startMeter(tb testing.TB, s *System) *meter {
	tb.Helper()
	serve := s.cmd.Process.Pid
	measure := func(envoy int) footprint {
		files, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", envoy)) // none if it is gone
		return footprint{envoyMiB: residentMiB(envoy), envoyFiles: len(files), serveMiB: residentMiB(serve)}
	}
	m := &meter{base: measure(s.EnvoyPID())}
	if m.base.envoyMiB == 0 || m.base.envoyFiles == 0 || m.base.serveMiB == 0 {
		tb.Fatalf("cannot measure the processes: %+v", m.base)
	}
	maxFiles := m.base.envoyFiles + rogueEnvoyFiles(tb)
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(100 * time.Millisecond); ; {
			select {
			case <-stop:
				return
			case <-tick:
			}
			for _, envoy := range s.envoys() { // the one that validates, too
				now := measure(envoy)
				m.note(now)
				if now.envoyMiB > m.base.envoyMiB+rogueEnvoyMiB || now.envoyFiles > maxFiles {
					tb.Errorf("Envoy %d has %d MiB and %d open files; killing it", envoy, now.envoyMiB, now.envoyFiles)
					_ = syscall.Kill(envoy, syscall.SIGKILL) // it may be gone
					s.doomed.Store(true)
				}
			}
			if size := residentMiB(serve); size > m.base.serveMiB+rogueServeMiB {
				tb.Errorf("serve has %d MiB; killing it", size)
				_ = syscall.Kill(serve, syscall.SIGKILL) // likewise
				s.doomed.Store(true)
			}
		}
	})
	tb.Cleanup(func() {
		close(stop)
		running.Wait()
	})
	return m
}

func (m *meter) note(now footprint) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.peak.envoyMiB = max(m.peak.envoyMiB, now.envoyMiB)
	m.peak.envoyFiles = max(m.peak.envoyFiles, now.envoyFiles)
	m.peak.serveMiB = max(m.peak.serveMiB, now.serveMiB)
}

func (m *meter) String() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return fmt.Sprintf("Envoy grew from %d to %d MiB and from %d to %d files, serve from %d to %d MiB",
		m.base.envoyMiB, m.peak.envoyMiB, m.base.envoyFiles, m.peak.envoyFiles, m.base.serveMiB, m.peak.serveMiB)
}

// residentMiB returns the resident memory of a process, or 0 if it is gone. Mapped files, such as the
// ledger, do not count, because the kernel can reclaim them.
func residentMiB(pid int) int {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	var size, pages, mapped int
	if _, scanErr := fmt.Sscan(string(text), &size, &pages, &mapped); errors.Join(err, scanErr) != nil {
		return 0
	}
	return (pages - mapped) * os.Getpagesize() >> 20
}
