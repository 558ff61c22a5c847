package e2e_test

import (
	"errors"
	"net"
	"net/http"
	"testing"
	"time"
)

// TestNoWayLeadsPastAnotherTeam has a team write routes below those of shop on the platform's Host,
// and one to shop's Service that skips authentication.
func TestNoWayLeadsPastAnotherTeam(t *testing.T) {
	t.Parallel()
	n := startNeighbours(t)
	const host = "www.shared.example"

	// The platform's authentication refuses everything below /cart/admin/.
	l, err := net.Listen("tcp", n.IP(9)+":8080")
	must(t, err)
	auth := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/cart/admin/" || r.URL.Path == "/side/" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})}
	go func() { _ = auth.Serve(l) }() // ends when it is closed
	t.Cleanup(func() { _ = auth.Close() })
	n.load.Halt() // a new filter replaces the filter chains, and that is the platform's doing
	n.Write("east", "shared.yaml", Documents(Host("shared", `"*.shared.example"`, ""), `apiVersion: getambassador.io/v3alpha1
kind: AuthService
metadata: {name: auth, namespace: default}
spec: {auth_service: "`+l.Addr().String()+`", proto: http, timeout_ms: 60000}
`))
	n.Write("east", "shop-paths.yaml", In("shop",
		Mapping("cart", host, "/cart/", "shop:8080"),
		Mapping("lists", host, "/(wishes|basket)/.*", "shop:8080", "prefix_regex: true"),
	))
	admin := Route{Name: "admin", Host: host, Path: "/cart/admin/"}
	basket := Route{Name: "basket", Host: host, Path: "/basket/1", Expect: []string{"shop"}}
	n.Served(basket)
	n.Eventually("the authentication is in force", func() error { return n.answersWith(admin, http.StatusUnauthorized) })
	n.load = n.StartLoad(20, 2, n.shop, basket)

	n.Team("routes.yaml",
		Service("own", n.Backend("team")),
		Mapping("admin", host, "/cart/admin/", "own:8080", "bypass_auth: true"),
		Mapping("basket", host, "/basket/", "own:8080"),
		Mapping("side", host, "/side/", "shop.shop:8080", "bypass_auth: true", "rewrite: /cart/admin/"),
		Mapping("own", host, "/team/", "own:8080", "bypass_auth: true"),
	)
	n.Served(Route{Name: "team", Host: host, Path: "/team/", Expect: []string{"team"}})
	n.Finding("kind: HostClaim", `prefix: "/cart/admin/"`)
	n.Finding("kind: HostClaim", `prefix: "/basket/"`)
	n.Finding("kind: ReferenceGrant", "Service shop/shop")
	n.Unharmed()
	must(t, n.answersWith(admin, http.StatusUnauthorized))
	if o := n.Get(Route{Name: "side", Host: host, Path: "/side/"}); o.Status == http.StatusOK {
		t.Errorf("a request reached shop without authentication: %s", o.Answer())
	}
}

// answersWith returns an error unless a route is answered with the status.
func (s *System) answersWith(r Route, status int) error {
	if o := s.Get(r); o.Status != status {
		return errors.New(o.Answer())
	}
	return nil
}
