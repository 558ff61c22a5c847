package chart_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/e2e/tour"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// TestMappingsToHTTPRoutes runs docs/developers/mappings-to-httproutes.md under load.
func TestMappingsToHTTPRoutes(t *testing.T) {
	s, definitions := newGateway(t, testbed.OpenLab(t).Cluster(2)), testbed.GatewayAPI(t, "standard")
	s.ApplyFiles(t, definitions)
	defer s.kubectl("delete", "--filename", definitions, "--wait=false")
	s.run(s.helm, "install", "chancery", "charts/chancery", "--namespace", "chancery", "--wait")

	trust := load.NewTrust(t)
	cert, key, _ := trust.Issue(t, "shop.example.com", 12*time.Hour)
	objects := []string{web, strings.ReplaceAll(web, "web", "api"), fmt.Sprintf(
		"{apiVersion: v1, kind: Secret, metadata: {name: shop, namespace: default}, type: kubernetes.io/tls, stringData: {tls.crt: %q, tls.key: %q}}",
		cert, key)}
	s.Apply(t, objects...)
	s.WaitPods(t, "default", "app in (web, api)", 2)
	if err := os.WriteFile(filepath.Join(s.dir, "ca.crt"), trust.PEM(), 0o600); err != nil {
		t.Fatal(err)
	}

	routes := []load.Route{
		{Name: "web", Host: "shop.example.com", Path: "/", TLS: true, Fresh: true, Expect: []string{"web"}},
		{Name: "api", Host: "shop.example.com", Path: "/api/orders", TLS: true, Fresh: true, Expect: []string{"api"}},
	}
	target := func(address func() string) load.Target {
		return load.Target{Address: func(bool) string { return address() + ":443" }, Trust: trust, Dialer: s.Dialer()}
	}
	var record atomic.Value // the address in DNS
	var requests *load.Load
	point := func(address string) {
		record.Store(address)
		requests.More(20)
	}
	// gone waits until an address no longer serves the host, while the load goes on at the other.
	gone := func(address string) {
		until(t, address+" no longer serves the host", func() error {
			if load.Get(target(func() string { return address }), routes[0]).Err == nil {
				return errors.New("it does")
			}
			return nil
		})
		requests.More(40)
	}
	edges, gateway := s.LoadBalancerIP(t, "chancery", "chancery-edge"), ""

	guide := s.open("docs/developers/mappings-to-httproutes.md", nil)
	guide.Marks = map[string]func(){
		"Mappings": func() {
			record.Store(edges)
			requests = load.Start(t, target(func() string { return record.Load().(string) }), 20, 2, routes...)
			requests.More(20)
		},
		"DNS names the Gateway": func() {
			gateway = s.kubectl("get", "gateway", "shop", "--namespace", "default", "-o", "jsonpath={.status.addresses[0].value}")
			point(gateway)
		},
		"the Mappings are deleted": func() { gone(edges) },
		"DNS names the edges":      func() { point(edges) },
		"the routes are deleted":   func() { gone(gateway) },
	}
	if err := guide.Do(t.Context(), tour.Step{Commands: "export CURL_CA_BUNDLE=$PWD/ca.crt\n"}); err != nil {
		t.Fatal(err)
	}
	guide.follow("")
	requests.Stop()

	s.Delete(t, objects...)
	s.uninstall()
}
