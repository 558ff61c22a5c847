package e2e_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
)

// stalled is how long a change may take before a test calls it held up by another team. A change
// takes milliseconds; the bound leaves room for a busy machine.
const stalled = 30 * time.Second

// neighbours is a system with two teams. The team shop is served under a constant load. A test
// plays the other one, in the namespace team, and then checks that shop has not noticed.
//
// The platform is the namespace default. Neither team is a founder.
type neighbours struct {
	*System
	shop, shopTLS Route
	load          *load.Load
	changes       int           // how many shop has made
	usual         time.Duration // what a change of shop took before the test began
}

// startNeighbours starts serve with the flags, and the load on shop. The cluster is east.
func startNeighbours(t *testing.T, flags ...string) *neighbours {
	t.Helper()
	s := newSystem(t, "east")
	s.Flags = flags
	s.Write("east", "platform.yaml", Listeners())
	s.Start()
	s.Ready()

	n := &neighbours{
		System:  s,
		shop:    Route{Name: "shop", Host: "shop.example.com", Path: "/", Expect: []string{"shop"}},
		shopTLS: Route{Name: "shop by TLS", Host: "shop.example.com", Path: "/", Expect: []string{"shop"}, TLS: true},
	}
	cert, key, _ := s.roots.Issue(t, "shop.example.com", 12*time.Hour)
	s.Write("east", "shop.yaml", In("shop",
		TLSSecret("shop", cert, key), Host("shop", "shop.example.com", "shop"),
		Service("shop", s.Backend("shop")), Service("next", s.Backend("next")),
		Mapping("shop", "shop.example.com", "/", "shop:8080"),
	))
	s.Served(n.shop)
	s.Served(n.shopTLS)
	n.usual = n.changeShop()
	n.load = s.StartLoad(20, 2, n.shop, freshly(n.shopTLS))
	return n
}

// In joins the documents, and moves them from the namespace default to another one.
func In(namespace string, documents ...string) string {
	return strings.ReplaceAll(join(documents...), "namespace: default}", "namespace: "+namespace+"}")
}

// Team writes a file of the other team.
func (n *neighbours) Team(file string, documents ...string) {
	n.TB.Helper()
	n.Write("east", "team-"+file, In("team", documents...))
}

// changeShop moves a route of shop, and waits until the change is promoted. It returns how long it
// took until Envoy served the change.
func (n *neighbours) changeShop() time.Duration {
	n.TB.Helper()
	n.changes++
	path := fmt.Sprintf("/change-%d/", n.changes)
	begin := time.Now()
	n.Write("east", "shop-change.yaml", In("shop", Mapping("change", "shop.example.com", path, "next:8080")))
	n.Served(Route{Name: "the change of shop", Host: "shop.example.com", Path: path, Expect: []string{"next"}})
	took := time.Since(begin)

	file := n.ClusterPath("east", "shop-change.yaml")
	if _, talk, code := n.Run("wait", "--for", "promoted", "--timeout", (2 * stalled).String(), "-f", file); code != 0 {
		n.TB.Fatalf("the change of shop is not promoted: %s", talk)
	}
	return took
}

// Unharmed checks that the next change of shop is served and promoted, and that shop has lost no
// request so far.
func (n *neighbours) Unharmed() {
	n.TB.Helper()
	took := n.changeShop()
	n.TB.Logf("a change of shop took %s; before the test it took %s", took.Round(time.Millisecond), n.usual.Round(time.Millisecond))
	if took > stalled {
		n.TB.Errorf("a change of shop was held up for %s", took.Round(time.Second))
	}
	n.load.More(20)
	if failed := n.load.Failed(); len(failed) > 0 {
		n.TB.Fatalf("shop lost %d of %d requests; the first: %s: %s", len(failed), n.load.Sent(), failed[0].Route, failed[0].Answer())
	}
}

func TestAnInvalidObjectStaysWithItsTeam(t *testing.T) {
	t.Parallel()
	n := startNeighbours(t)
	n.Team("web.yaml", Host("web", "team.example.com", ""), Mapping("web", "team.example.com", "/", "web:8080", "timeout_ms: -1"))
	n.Finding("spec.timeout_ms")
	n.Unharmed()
}
