package e2e_test

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// The ports of the Gateway of a tried fleet.
const triedHTTP, triedTCP, triedUDP = ":9000", ":9001", ":9002"

// tried is a fleet with the default rings, in which each team has one route.
type tried struct {
	*gated
	ctx     context.Context //nolint:containedctx // it ends the clients
	clients sync.WaitGroup
	// received has "HOST EDGE" for each request that a bad backend got.
	received sync.Map
}

func startTried(t *testing.T, edges int) *tried {
	ctx, cancel := context.WithCancel(t.Context())
	f := &tried{gated: startGated(t, edges, "east"), ctx: ctx}
	t.Cleanup(func() {
		cancel()
		f.clients.Wait()
	})
	const open = "allowedRoutes: {namespaces: {from: All}}"
	f.writeIn("platform", "gateway.yaml", gatewayClass, gatewayWith(
		"name: http, port: 9000, protocol: HTTP, "+open, "name: tcp, port: 9001, protocol: TCP, "+open, "name: udp, port: 9002, protocol: UDP, "+open))
	return f
}

// route writes the route of a team.
func (f *tried) route(team, service string, filters ...string) {
	spec := fmt.Sprintf("parentRefs: [{name: edge, namespace: platform}], hostnames: [%s.test], rules: [{%s}]", team, ruleFor("/", service, filters...))
	kind := "HTTPRoute"
	if team == "tcp" || team == "udp" {
		kind = strings.ToUpper(team) + "Route"
		spec = fmt.Sprintf("parentRefs: [{name: edge, namespace: platform, sectionName: %s}], rules: [{backendRefs: [{name: %s, port: 8080}]}]", team, service)
	}
	f.writeIn(team, team+".yaml", gatewayObject(kind, "web", spec))
}

// promoted waits until all edges serve what the cluster has. It fails if something is held.
func (f *tried) promoted() {
	f.TB.Helper()
	f.operate("wait", "-f", f.ClusterPath("east", ""), "--for", "promoted", "--timeout="+Patience.String())
}

// repeat calls send for each edge at the rate that perSecond returns, without waiting for earlier calls.
func (f *tried) repeat(perSecond func(edge int) float64, send func(edge int)) {
	for edge := range f.edges {
		f.clients.Go(func() {
			for {
				f.clients.Go(func() { send(edge) })
				select {
				case <-f.ctx.Done():
					return
				case <-time.After(time.Duration(float64(time.Second) / perSecond(edge))):
				}
			}
		})
	}
}

func steadily(perSecond float64) func(int) float64 { return func(int) float64 { return perSecond } }

// get sends a request, and gives up after some time. It ignores the answer, because the backends tell what arrived.
func (f *tried) get(edge int, team, path string, limit time.Duration, headers ...string) {
	port := triedHTTP
	if team == "tcp" {
		port = triedTCP
	}
	conn, err := net.Dial("tcp", f.IP(4+edge)+port)
	if err != nil {
		return
	}
	defer conn.Close()
	defer context.AfterFunc(f.ctx, func() { conn.Close() })()
	_ = conn.SetDeadline(time.Now().Add(limit)) // the connection is open
	headers = append(headers, fmt.Sprint("X-Edge: ", edge), "Connection: close")
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s.test\r\n%s\r\n\r\n", path, team, strings.Join(headers, "\r\n"))
	_, _ = io.Copy(io.Discard, conn)
}

// badBackend starts a backend that notes which edges send it requests.
func (f *tried) badBackend(last int, handler http.HandlerFunc) (ip string) {
	return f.serving(last, nil, func(w http.ResponseWriter, r *http.Request) {
		f.received.Store(r.Host+" "+r.Header.Get("X-Edge"), true)
		handler(w, r)
	})
}

func (f *tried) holdOf(team string) (httpapi.Hold, bool) {
	for _, hold := range f.holds() {
		must(f.TB, f.client.Get(f.ctx, "/v1/holds/"+hold.ID, nil, &hold))
		if strings.Contains(fmt.Sprint(hold.Objects), "/"+team+"/web") {
			return hold, true
		}
	}
	return httpapi.Hold{}, false
}

func answering(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
}

func hanging(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

const loginFilter = "{type: ExternalAuth, externalAuth: {protocol: HTTP, backendRef: {name: %s, port: 8080}, http: {}}}"

const policyWithoutKeys = `apiVersion: v1
kind: Secret
metadata: {name: users, namespace: keyless}
stringData: {htpasswd: misspelt}
---
apiVersion: chancery.dev/v1alpha1
kind: RoutePolicy
metadata: {name: web, namespace: keyless}
spec: {targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: web}], basicAuth: {users: {name: users}}}
`

// TestBadChangesWithoutErrors makes changes of which most cause no 5xx. Each route has two requests a second on each edge.
func TestBadChangesWithoutErrors(t *testing.T) {
	t.Parallel()
	f := startTried(t, 2)
	teams := []struct {
		name    string
		backend http.HandlerFunc
		reason  string
	}{
		{"hangs", hanging, "0 requests for east/hangs"},
		{"impatient", hanging, "got an error or no answer"},
		{"slow", func(http.ResponseWriter, *http.Request) { time.Sleep(2 * time.Second) }, "took over"},
		{"missing", answering(http.StatusNotFound), "got an error or no answer"},
		{"moved", answering(http.StatusFound), "were redirected"},
		{"cut", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "10") }, "no complete answer"},
		{"login", answering(http.StatusInternalServerError), "NOT PROTECTED"},
		{"keyless", answering(http.StatusOK), "Secret keyless/users: it has no .htpasswd"},
		{"tcp", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "got nothing"},
	}
	good := f.Backend("good")
	for i, team := range teams {
		f.writeIn(team.name, team.name+"-services.yaml", Service("good", good), Service("bad", f.badBackend(30+i, team.backend)))
		f.route(team.name, "good")
		limit := time.Minute
		if team.name == "impatient" {
			limit = 3 * time.Second
		}
		f.repeat(steadily(2), func(edge int) { f.get(edge, team.name, "/", limit) })
	}
	f.promoted()

	rounds := Count(1, 10)
	t.Attr("rounds", fmt.Sprint(rounds))
	for round := range rounds {
		f.awaitTraffic(len(teams))
		f.received.Clear()
		for _, team := range teams {
			switch team.name {
			case "login":
				f.route(team.name, "bad", fmt.Sprintf(loginFilter, "good"))
			case "keyless":
				f.writeIn(team.name, "keyless-policy.yaml", policyWithoutKeys)
			default:
				f.route(team.name, "bad")
			}
		}
		began := time.Now()
		for _, team := range teams {
			f.Eventually(team.name+" is held", func() error {
				_, first := f.received.Load(team.name + ".test 0")
				_, second := f.received.Load(team.name + ".test 1")
				if first && second {
					t.Fatalf("round %d: the change of %s has left the canary", round, team.name)
				}
				if hold, ok := f.holdOf(team.name); !ok || !strings.Contains(hold.Reason.String(), team.reason) {
					return fmt.Errorf("want %q: %+v", team.reason, hold)
				}
				return nil
			})
			t.Logf("round %d: %s was held within %s", round, team.name, time.Since(began).Round(time.Second))
		}
		if round+1 < rounds {
			for _, team := range teams {
				f.route(team.name, "good")
			}
			f.writeIn("keyless", "keyless-policy.yaml", Service("other", good))
			f.Eventually("the holds end", func() error { return wantNone(f.holds()) })
		}
	}
}

// TestTypingErrors mistypes the hostname of one busy route, and the port of another's Gateway. No request fails.
func TestTypingErrors(t *testing.T) {
	t.Parallel()
	f := startTried(t, 2)
	write := func(hostname string, port int) {
		rules := fmt.Sprintf("rules: [{%s}]", ruleFor("/", "good"))
		f.writeIn("shop", "shop.yaml", gatewayObject("HTTPRoute", "web",
			fmt.Sprintf("parentRefs: [{name: edge, namespace: platform}], hostnames: [%s], %s", hostname, rules)))
		f.writeIn("blog", "blog.yaml", gatewayWith(fmt.Sprintf("name: http, port: %d, protocol: HTTP", port)),
			gatewayObject("HTTPRoute", "web", "parentRefs: [{name: edge}], "+rules))
	}
	good := Service("good", f.Backend("good"))
	f.writeIn("shop", "shop-services.yaml", good)
	f.writeIn("blog", "blog-services.yaml", good)
	write("shop.test", 9010)
	f.promoted()
	var loads []*load.Load
	for edge := range f.edges {
		for host, port := range map[string]string{"shop.test": triedHTTP, "blog.test": ":9010"} {
			to := load.Target{Address: func(bool) string { return f.IP(4+edge) + port }}
			loads = append(loads, f.send(2, Route{Name: host, Host: host, Path: "/", Expect: []string{"good"}, Fresh: true}, to)...)
		}
	}
	f.awaitTraffic(2)

	rounds := Count(1, 10)
	t.Attr("rounds", fmt.Sprint(rounds))
	for round := range rounds {
		write(fmt.Sprintf("shpo%d.test", round), 9011+round)
		for file, requests := range map[string]string{"shop.yaml": "shop.test", "blog.yaml": ":9010"} {
			f.Eventually(file+" waits", func() error {
				out, _ := exec.Command(f.program(), "wait", "-f", f.ClusterPath("east", file), "-n", strings.TrimSuffix(file, ".yaml"),
					"--timeout=1s", "--client", f.at("operator-test/client.yaml")).CombinedOutput()
				if !strings.Contains(string(out), "chancery.dev/gives-up="+requests) {
					return fmt.Errorf("wait says: %s", out)
				}
				return nil
			})
		}
		for _, l := range loads {
			l.More(2)
		}
		write("shop.test", 9010)
		f.promoted()
	}
	for _, l := range loads {
		l.Stop()
	}
}

func wantNone(holds []httpapi.Hold) error {
	if len(holds) > 0 {
		return fmt.Errorf("%+v", holds)
	}
	return nil
}

// awaitTraffic waits until the hub knows that some routes have had requests for a few seconds.
func (f *tried) awaitTraffic(routes int) {
	f.Eventually("the routes have requests", func() error {
		var list httpapi.List[httpapi.RouteTraffic]
		must(f.TB, f.client.Get(f.ctx, "/v1/traffic", nil, &list))
		list.Items = slices.DeleteFunc(list.Items, func(r httpapi.RouteTraffic) bool { return r.Requests < 20 })
		if len(list.Items) < routes {
			return fmt.Errorf("only these: %+v", list.Items)
		}
		return nil
	})
}

// TestDatagramsThatStop points a UDP route at a port where nobody listens.
func TestDatagramsThatStop(t *testing.T) {
	t.Parallel()
	f := startTried(t, 2)
	good := f.datagramService(30, "good")
	f.writeIn("udp", "services.yaml", good, strings.NewReplacer("good", "bad", f.IP(30), f.IP(99)).Replace(good))
	f.route("udp", "good")
	f.promoted()
	f.repeat(steadily(10), func(edge int) { datagramTo(f.IP(4+edge) + triedUDP) })
	f.awaitTraffic(1)
	f.route("udp", "bad")
	f.Eventually("it is held", func() error {
		if hold, ok := f.holdOf("udp"); !ok || !strings.Contains(hold.Reason.String(), "do not arrive") {
			return fmt.Errorf("%+v", hold)
		}
		return nil
	})
}

// TestGoodChangesBesideTrouble makes good changes while clients misbehave, the traffic of each edge halves or doubles, and a
// neighbour hangs. One team adds and removes a login that refuses everybody.
func TestGoodChangesBesideTrouble(t *testing.T) {
	t.Parallel()
	f := startTried(t, 2)
	backend := func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/nonsense":
			w.WriteHeader(http.StatusNotFound)
		case "/report":
			time.Sleep(2 * time.Second)
		}
	}
	services := []string{
		Service("a", f.serving(30, nil, backend)), Service("b", f.serving(31, nil, backend)),
		Service("refuses", f.serving(32, nil, answering(http.StatusUnauthorized))), Service("hangs", f.serving(33, nil, hanging)),
	}
	teams := []string{"one", "two", "three", "four", "login"}
	for _, team := range teams {
		f.writeIn(team, team+"-services.yaml", services...)
		f.route(team, "a")
	}
	f.writeIn("neighbour", "neighbour-services.yaml", services...)
	f.route("neighbour", "hangs")
	f.promoted()

	var percent [2]atomic.Int64 // of the usual traffic, by edge
	var victim atomic.Int64     // the edge at which clients misbehave
	percent[0].Store(100)
	percent[1].Store(100)
	f.repeat(steadily(4), func(edge int) { f.get(edge, "neighbour", "/", 20*time.Second) })
	for _, team := range teams {
		uneven := func(edge int) float64 { return float64(4+6*edge) * float64(percent[edge].Load()) / 100 }
		f.repeat(uneven, func(edge int) { f.get(edge, team, "/", time.Minute) })
		f.repeat(steadily(2), func(edge int) {
			if int64(edge) == victim.Load() {
				f.get(edge, team, "/nonsense", time.Minute)
				f.get(edge, team, "/", time.Minute, "CDN-Loop: "+strings.Repeat("chancery,", 8)+"other")
				f.get(edge, team, "/report", 50*time.Millisecond)
				f.get(edge, team, "/report", time.Minute, "X-Envoy-Upstream-Rq-Timeout-Ms: 1")
			}
		})
	}
	f.awaitTraffic(len(teams))

	random, rounds := rand.New(rand.NewPCG(testbed.Seed(t), 0)), Count(1, 20)
	t.Attr("good_changes", fmt.Sprint(rounds*len(teams)))
	for round := range rounds {
		victim.Store(random.Int64N(2))
		for edge := range percent {
			percent[edge].Store([]int64{100, 200}[random.IntN(2)])
		}
		for _, team := range teams {
			if team == "login" && round%2 == 0 {
				f.route(team, "a", fmt.Sprintf(loginFilter, "refuses"))
			} else {
				f.route(team, []string{"b", "a"}[round%2])
			}
		}
		f.promoted()
		must(t, wantNone(f.holds()))
	}
}
