package chart_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// team is a namespace with a Gateway on port 80, whose only route leads to a pod that answers with the namespace's name.
const team = `apiVersion: v1
kind: Namespace
metadata: {name: %[1]s}
---
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: %[1]s, labels: {app: web}}
spec: {containers: [{name: web, image: chancery-testbed/echo, env: [{name: VERSION, value: %[1]s}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: %[1]s}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
`

// webGateway returns the Gateway web of a namespace, with a route to one of its Services.
func webGateway(namespace, class, service string) string {
	return fmt.Sprintf(`apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: web, namespace: %[1]s}
spec: {gatewayClassName: %[2]s, listeners: [{name: http, port: 80, protocol: HTTP}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: %[1]s}
spec: {parentRefs: [{name: web}], rules: [{backendRefs: [{name: %[3]s, port: 80}]}]}
`, namespace, class, service)
}

// reach waits until the Gateway web of a namespace is programmed and a backend answers at its address.
func (s *gateway) reach(namespace, backend string) load.Target {
	s.Helper()
	s.kubectl("wait", "gateway/web", "--namespace", namespace, "--for=condition=Programmed", "--timeout", Patience.String())
	address := s.kubectl("get", "gateway/web", "--namespace", namespace, "-o", "jsonpath={.status.addresses[0].value}") + ":80"
	target := load.Target{Address: func(bool) string { return address }, Dialer: s.Dialer()}
	until(s, backend+" answers at "+address, func() error {
		return load.Get(target, load.Route{Host: "web.example.com", Path: "/", Expect: []string{backend}}).Err
	})
	return target
}

// awaitNone waits until kubectl get finds nothing.
func (s *gateway) awaitNone(args ...string) {
	s.Helper()
	until(s, "there are no "+strings.Join(args, " "), func() error {
		if left := s.kubectl(append([]string{"get", "-o", "name"}, args...)...); left != "" {
			return errors.New(left)
		}
		return nil
	})
}

// TestGateways gives two teams a Gateway on port 80 each, and replaces the edge under load.
func TestGateways(t *testing.T) {
	s := newGateway(t, testbed.OpenLab(t).Cluster(1))
	s.run(s.helm, "install", "chancery", "charts/chancery", "--namespace", "chancery",
		"--set", "collector.replicas=1,edge.replicas=1,edge.drain.minSeconds=10")
	s.WaitPods(t, "chancery", "app.kubernetes.io/component=collector", 1)
	s.ApplyFiles(t, testbed.GatewayAPI(t, "standard")) // the chart could not create the class
	var loads []*load.Load
	for _, name := range []string{"red", "blue"} {
		s.Apply(t, fmt.Sprintf(team, name), webGateway(name, "chancery", "web"))
	}
	for _, name := range []string{"red", "blue"} {
		route := load.Route{Name: name, Host: "web.example.com", Path: "/", Fresh: true, Expect: []string{name}}
		loads = append(loads, load.Start(t, s.reach(name, name), 10, 2, route))
	}
	s.kubectl("rollout", "restart", "deployment/chancery-edge")
	s.kubectl("rollout", "status", "deployment/chancery-edge", "--timeout", Patience.String())
	for _, l := range loads {
		l.More(10)
		l.Stop()
	}

	ports := s.kubectl("get", "targetports", "-o", "name")
	s.Delete(t, webGateway("red", "chancery", "web"))
	s.awaitNone("services,endpointslices", "--namespace=red", "--selector=chancery.dev/edge-service")
	s.Apply(t, webGateway("red", "chancery", "web"))
	s.reach("red", "red")
	if now := s.kubectl("get", "targetports", "-o", "name"); now != ports {
		t.Errorf("the target ports were\n%sand are\n%s", ports, now)
	}

	s.addFleet()

	s.uninstall()
	s.awaitNone("services,endpointslices,targetports", "--all-namespaces", "--selector=chancery.dev/edge-service")
	s.kubectl("delete", "namespace", "red", "blue")
	s.run(testbed.Kubectl(t), "delete", "--filename", testbed.GatewayAPI(t, "standard")) // and so the class
}

// addFleet follows the documentation to a second fleet, and moves the Gateway of blue there.
func (s *gateway) addFleet() {
	s.Helper()
	s.open("docs/platform/fleets.md", nil).follow("Several fleets in one cluster")
	const mapping = "{apiVersion: getambassador.io/v3alpha1, kind: Mapping, metadata: {name: %[1]s, namespace: %[1]s}, " +
		"spec: {ambassador_id: [%s], hostname: '*', prefix: /%[1]s/, service: web}}"
	const host = "{apiVersion: getambassador.io/v3alpha1, kind: Host, metadata: {name: web, namespace: chancery}, " +
		"spec: {ambassador_id: [default, internal], hostname: web.example.com, requestPolicy: {insecure: {action: Route}}}}"
	s.Apply(s, webGateway("blue", "chancery-internal", "web"), host, fmt.Sprintf(mapping, "red", "default"), fmt.Sprintf(mapping, "blue", "internal"))

	for namespace, component := range map[string]string{"red": "edge", "blue": "internal-edge"} {
		edge := s.WaitPods(s, "chancery", "app.kubernetes.io/component="+component, 1)[0]
		until(s, "the Gateway of "+namespace+" leads to "+edge.Name, func() error {
			if got := s.kubectl("get", "endpointslices", "--namespace", namespace, "--selector=chancery.dev/edge-service",
				"-o", "jsonpath={..addresses[0]}"); got != edge.IP {
				return fmt.Errorf("it leads to %q", got)
			}
			return nil
		})
		s.reach(namespace, namespace)
		until(s, edge.Name+" serves its Mapping", func() error { return s.getFrom(edge, "/"+namespace+"/", http.StatusOK) })
		s.kubectl("wait", "mapping/"+namespace, "--namespace", namespace, "--for=jsonpath={.status.state}=Running", "--timeout", Patience.String())
		other := map[string]string{"red": "/blue/", "blue": "/red/"}[namespace]
		if err := s.getFrom(edge, other, http.StatusNotFound); err != nil {
			s.Errorf("the Mapping of the other fleet: %v", err)
		}
	}

	const hold = "{apiVersion: chancery.dev/v1alpha1, kind: Hold, spec: {kind: Freeze, reason: test}, " +
		"metadata: {name: sale, namespace: blue, labels: {chancery.dev/ambassador-id: internal}}}"
	s.Apply(s, hold)
	s.kubectl("wait", "hold/sale", "--namespace=blue", "--for=condition=Active", "--timeout", Patience.String())
	holds := func(fleet string) string {
		return s.kubectl("exec", "chancery-hub-0", "-c", "hub", "--", "chancery", "hold", "list", "--fleet", fleet)
	}
	if own, other := holds("local--internal"), holds("local"); !strings.Contains(own, "blue") || strings.Contains(other, "blue") {
		s.Errorf("the holds of its fleet are\n%s\nand those of the other\n%s", own, other)
	}
}
