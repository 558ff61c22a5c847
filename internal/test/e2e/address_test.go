package e2e_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// TestOwnPortsAreNotPublished: whoever names an address of serve itself, in any
// of the ways in which upstreams get addresses, does not publish what is there.
// Others on this machine are served.
func TestOwnPortsAreNotPublished(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	metrics := p.IP(2)
	p.Write("east", "own.yaml", Documents(
		Mapping("by-address", "steady.example.com", "/address/", metrics+":19001", "rewrite: /metrics"),
		Service("invented", metrics),
		Mapping("by-service", "steady.example.com", "/service/", "invented:19001", "rewrite: /metrics"),
		fmt.Sprintf(`apiVersion: v1
kind: Service
metadata: {name: listed, namespace: default}
spec: {clusterIP: None, ports: [{name: http, port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: listed-1, namespace: default, labels: {kubernetes.io/service-name: listed}}
addressType: IPv4
ports: [{name: http, port: 19001}]
endpoints: [{addresses: [%s]}]
`, metrics),
		Mapping("by-endpoint", "steady.example.com", "/endpoint/", "listed", "rewrite: /metrics"),
	))
	p.begin()
	p.Served(Route{Name: "by-address", Host: "steady.example.com", Path: "/address/", Expect: []string{"steady"}}) // there is no such route
	for _, path := range []string{"/service/", "/endpoint/"} {
		p.Eventually(path+" has no upstream", func() error {
			if o := p.Get(Route{Host: "steady.example.com", Path: path}); o.Status != http.StatusServiceUnavailable {
				return errors.New(o.Answer())
			}
			return nil
		})
	}
	p.Finding("by-address", "CHY1011", "--allow-upstream "+metrics+"/32")
	p.Finding("by-service", "CHY1011", "Service default/invented")
	p.Eventually("the edge says what it leaves out", func() error {
		s, err := p.Status()
		if err == nil && !strings.Contains(fmt.Sprint(s), metrics+":19001") {
			err = fmt.Errorf("status: %+v", s)
		}
		return err
	})
}
