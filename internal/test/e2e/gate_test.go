package e2e_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/test/e2e/load"
)

// gated is a fleet of several edges with Envoys.
type gated struct {
	parts
	edges  []load.Target
	client *httpapi.Client
}

// startGated starts edges, which go to the clusters in turn. The first two have the label pair=0, and so on.
func startGated(t testing.TB, edges int, clusters ...string) *gated {
	g := &gated{parts: newParts(t, clusters...)}
	nats, api := g.IP(3)+":4222", g.IP(3)+":7443"
	hub := []string{"--nats", "tls://" + nats, "--api", api, "--soak", "200ms", "--allow-upstream", "127.0.0.0/8"}
	hub = append(hub, "--home", clusters[0]+"/platform", "--metrics", g.IP(2)+":19001")
	if len(clusters) > 1 {
		hub = append(hub, "--fleet", "all="+strings.Join(clusters, ","))
	}
	for _, c := range clusters {
		g.Write(c, "listeners.yaml", Listeners())
		g.issue("edge", c)
		hub = append(hub, "--collector", g.issue("collector", c))
	}
	g.issue("nats", "main")
	g.issue("hub", "hub")
	g.issue("operator", "test", "--server", "https://"+api)
	g.start("nats", "main", "--listen", nats)
	g.start("hub", "hub", hub...)
	source := func(c string) []string {
		return []string{"--nats", "tls://" + nats, "--cluster", c + "=dir:" + g.ClusterPath(c, "")}
	}
	for _, c := range clusters {
		g.start("collector", c, source(c)...)
	}
	for i := range edges {
		c, instance, ip := clusters[i%len(clusters)], fmt.Sprint(i), g.IP(4+i)
		g.start("edge", instance, append(source(c), "--credentials", g.at("edge-"+c), "--instance", instance, "--bind", ip,
			"--label", fmt.Sprint("pair=", i/2),
			"--hub", "https://"+api, "--xds", "", "--envoy", g.Envoy, "--concurrency", "1", "--stop-envoy", "--drain-max", "100ms")...)
		g.edges = append(g.edges, load.Target{Address: func(bool) string { return ip + ":8080" }})
	}
	config, err := pki.ReadClientConfig(g.at("operator-test/client.yaml"))
	must(t, err)
	g.client, err = httpapi.NewClient(config)
	must(t, err)
	return g
}

// writeIn writes the objects of a team, in the first cluster.
func (g *gated) writeIn(namespace, file string, documents ...string) {
	g.Write(g.clusters[0], file, strings.ReplaceAll(Documents(documents...), "namespace: default", "namespace: "+namespace))
}

// send sends requests to some edges until the test ends, whatever the answers are.
func (g *gated) send(perSecond int, r Route, edges ...load.Target) (loads []*load.Load) {
	for _, edge := range edges {
		l := load.Start(g.TB, edge, perSecond, 1+perSecond/50, r)
		g.TB.Cleanup(l.Halt)
		loads = append(loads, l)
	}
	return loads
}

func (g *gated) holds() []httpapi.Hold {
	var holds httpapi.List[httpapi.Hold]
	must(g.TB, g.client.Get(g.TB.Context(), "/v1/holds", nil, &holds))
	return holds.Items
}

// answerAll reports an error unless the newest request of each load was answered by a backend.
func answerAll(loads []*load.Load, r Route, backend string) error {
	for i, l := range loads {
		all := l.Since(r.Name, time.Now().Add(-5*time.Second))
		if len(all) == 0 || all[len(all)-1].Backend != backend {
			return fmt.Errorf("%s does not answer on edge %d", backend, i)
		}
	}
	return nil
}

// TestTrafficGate changes a route with 2 requests a second on each of two edges, with the default policy. In a soak,
// that is 1 % of the traffic. Another team has a route that fails and one that mirrors to a backend that is down, and
// some requests have no route.
func TestTrafficGate(t *testing.T) {
	for name, clusters := range map[string][]string{"one cluster": {"east"}, "two clusters": {"east", "west"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testTrafficGate(t, startGated(t, 2, clusters...))
		})
	}
}

func testTrafficGate(t *testing.T, g *gated) {
	failing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) }))
	t.Cleanup(failing.Close)
	down := g.IP(99) + ":8080"
	cart, busy := Route{Name: "cart", Host: "shop.example.com", Path: "/cart/"}, Route{Name: "busy", Host: "blog.example.com", Path: "/busy/"}
	backends := map[string]string{"a": g.Backend("a") + ":8080", "b": g.Backend("b") + ":8080"}
	version := 0
	route := func(service string) {
		version++
		g.writeIn("shop", "cart.yaml", Mapping("cart", cart.Host, cart.Path, service, fmt.Sprint("timeout_ms: ", 60_000+version)))
	}
	g.writeIn("shop", "shop.yaml", Host("shop", cart.Host, ""))
	g.writeIn("blog", "blog.yaml", Host("blog", busy.Host, ""),
		Mapping("busy", busy.Host, busy.Path, backends["a"]), Mapping("mirror", busy.Host, busy.Path, down, "shadow: true"),
		Mapping("broken", busy.Host, "/broken/", failing.Listener.Addr().String()))
	route(backends["a"])
	for _, edge := range g.edges {
		for _, r := range []Route{cart, busy} {
			g.Eventually(r.Name+" is served", func() error { return load.Get(edge, r).Err })
		}
	}
	carts := g.send(2, cart, g.edges...)
	g.send(Count(40, 170), busy, g.edges...)
	for i, edge := range g.edges { // each edge is worse than the other in one way
		g.send(4+20*i, Route{Name: "broken", Host: busy.Host, Path: "/broken/"}, edge)
		g.send(24-20*i, Route{Name: "stray", Host: cart.Host, Path: "/nowhere"}, edge)
	}

	good, bad := Count(1, 100), Count(2, 20)
	t.Attr("good_changes", fmt.Sprint(good))
	t.Attr("bad_changes", fmt.Sprint(bad))
	for round := range good {
		backend := []string{"b", "a"}[round%2]
		route(backends[backend])
		g.Eventually("a good change reaches both edges", func() error {
			if holds := g.holds(); len(holds) > 0 {
				t.Fatalf("round %d: a good change is held: %+v", round, holds)
			}
			return answerAll(carts, cart, backend)
		})
	}

	var took []time.Duration
	for round := range bad {
		began := time.Now()
		failedEdges := func() (n int) {
			for _, l := range carts {
				if slices.ContainsFunc(l.Since(cart.Name, began), func(o load.Outcome) bool { return o.Status >= 500 }) {
					n++
				}
			}
			return n
		}
		route([]string{down, failing.Listener.Addr().String()}[round%2])
		g.Eventually("a bad change is held", func() error {
			if n := failedEdges(); n > 1 {
				t.Fatalf("round %d: the bad change has left the canary", round)
			} else if n == 0 || len(g.holds()) == 0 {
				return errors.New("it is not")
			}
			return nil
		})
		took = append(took, time.Since(began).Round(100*time.Millisecond))
		backend := []string{"a", "b"}[round%2]
		route(backends[backend])
		g.Eventually("the mended route reaches both edges", func() error {
			if holds := g.holds(); len(holds) > 0 {
				return fmt.Errorf("%+v", holds)
			}
			return answerAll(carts, cart, backend)
		})
		if failedEdges() != 1 {
			t.Fatalf("round %d: the bad change has left the canary", round)
		}
	}
	t.Logf("bad changes were held after %v", took)
}
