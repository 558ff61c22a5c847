package e2e_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/xds/live/consul/consultest"
)

// TestConsul serves services that Consul knows: they follow it, stay as they
// were while it is away, and cost nobody else anything when it cannot be reached
// at all.
func TestConsul(t *testing.T) {
	t.Parallel()
	consul := consultest.Start(t)
	s := newSystem(t, "east")
	first, second := s.Backend("first"), s.Backend("second")
	plain := s.Backend("plain")
	consul.Set("shop", consultest.Instance{Address: first, Port: 8080})
	resolver := func(name, address string) string {
		return fmt.Sprintf("apiVersion: getambassador.io/v3alpha1\nkind: ConsulResolver\nmetadata: {name: %s, namespace: default}\nspec: {address: %q, datacenter: dc1}\n", name, address)
	}
	s.Write("east", "all.yaml", Documents(
		Listeners(), Host("any", "'*'", ""), Service("plain", plain), Mapping("plain", "'*'", "/plain/", "plain:8080"),
		resolver("consul", consul.Address()), Mapping("shop", "'*'", "/shop/", "shop", "resolver: consul"),
		resolver("wrong", "127.0.0.1:1"), Mapping("wrong", "'*'", "/wrong/", "shop", "resolver: wrong"),
	))
	s.Start()
	route := func(name, path, expect string) Route {
		return Route{Name: name, Host: "shop.example.com", Path: path, Expect: []string{expect}}
	}
	s.Served(route("plain", "/plain/", "plain"))
	s.Served(route("shop", "/shop/", "first"))
	s.InSync()
	says := func(text string) {
		t.Helper()
		s.Eventually("a problem: "+text, func() error {
			for _, e := range s.MustStatus().Edges {
				if strings.Contains(strings.Join(e.Problems, "\n"), text) {
					return nil
				}
			}
			return errors.New("no edge says so")
		})
	}
	says("Consul at 127.0.0.1:1 cannot be read")

	consul.Set("shop", consultest.Instance{Address: second, Port: 8080})
	s.Served(route("shop", "/shop/", "second"))

	// Consul goes away, and so does serve; what was known is served on.
	consul.Stop()
	says("Consul at " + consul.Address() + " cannot be read now")
	s.Served(route("shop", "/shop/", "second"))
	s.Stop()
	s.Start()
	s.InSync()
	s.Served(route("shop", "/shop/", "second"))
	s.Write("east", "more.yaml", Mapping("more", "'*'", "/more/", "plain:8080"))
	s.Served(route("more", "/more/", "plain"))

	consul.Again()
	consul.Set("shop", consultest.Instance{Address: first, Port: 8080})
	s.Served(route("shop", "/shop/", "first"))
}
