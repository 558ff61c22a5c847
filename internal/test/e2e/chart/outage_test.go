//go:build soak

package chart_test

import (
	"errors"
	"flag"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

var outage = flag.Duration("outage", time.Hour, "how long TestOutage stops hub and NATS")

// TestOutage stops hub and NATS for long. Meanwhile backends roll, certificates renew, and edges are
// deleted one by one, as in a node drain. At the end the API server stops too. internal/test/e2e/lab has short
// outages.
func TestOutage(t *testing.T) {
	const edges, perSecond, period = "app.kubernetes.io/component=edge", 2, 6 * time.Minute
	s, trust := newGateway(t, testbed.OpenLab(t).Cluster(1)), load.NewTrust(t)
	s.run(s.helm, "install", "chancery", "charts/chancery", "--namespace", "chancery", "--set", "collector.replicas=1,edge.drain.minSeconds=15")
	s.publish(trust)
	s.Apply(t, rolling(0))
	s.WaitPods(t, "default", "app=rolling", 1)
	s.Apply(t, `apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: web, namespace: default}
spec: {hostname: "*", prefix: /, service: rolling, resolver: endpoint, timeout_ms: 15000}
`)
	s.change("the edges balance over pods")
	direct := func(p testbed.Pod) load.Target {
		return load.Target{Address: func(bool) string { return p.IP + ":8443" }, Trust: trust, Dialer: s.Dialer()}
	}
	requests := s.send(trust, perSecond)

	s.kubectl("scale", "statefulset", "chancery-hub", "--replicas", "0")
	s.WaitPods(t, "chancery", "app.kubernetes.io/component=hub", 0)
	begin := time.Now()
	for round := 1; time.Since(begin) < *outage; round++ {
		next := time.After(min(period, *outage-time.Since(begin)))
		s.Apply(t, rolling(round))
		for _, p := range s.WaitPods(t, "chancery", edges, 2) {
			s.kubectl("delete", "pod", p.Name)
			s.WaitPods(t, "chancery", edges, 2)
		}
		serial := s.renew(trust)
		until(t, "the new certificate is shown", func() error {
			return s.eachEdge(func(p testbed.Pod) error {
				if got, err := trust.Shown(direct(p), "web.example.com"); got != serial {
					return errors.Join(err, fmt.Errorf("%s shows %d, want %d", p.Name, got, serial))
				}
				return nil
			})
		})
		t.Logf("round %d, after %s: %d requests, %d failed", round, time.Since(begin).Round(time.Second), requests.Sent(), len(requests.Failed()))
		<-next
	}

	s.WaitPods(t, "default", "app=rolling", 1)
	pods := s.WaitPods(t, "chancery", edges, 2)
	s.Kill(t, testbed.PartAPIServer)
	requests.More(100)
	requests.Stop() // nothing takes a pod that crashes out of the load balancer now
	route := load.Route{Name: "the other pod", Host: "web.example.com", Path: "/", TLS: true, Fresh: true, Expect: []string{"web"}}
	requests = load.Start(t, direct(pods[0]), perSecond, 1, route)
	s.SignalPod(t, pods[1], "edge", syscall.SIGKILL)
	s.SignalPod(t, pods[1], "envoy", syscall.SIGKILL)
	until(t, "a new edge and a new Envoy serve from the pod's volume", func() error { return load.Get(direct(pods[1]), route).Err })

	s.Start(t, testbed.PartAPIServer)
	s.kubectl("scale", "statefulset", "chancery-hub", "--replicas", "1")
	s.change(fmt.Sprint("hub and NATS are started after ", time.Since(begin).Round(time.Second)))
	requests.Stop()
	s.uninstall()
}

// rolling returns an application whose pods are replaced in each round.
func rolling(round int) string {
	return fmt.Sprintf(`apiVersion: apps/v1
kind: Deployment
metadata: {name: rolling, namespace: default}
spec:
  selector: {matchLabels: {app: rolling}}
  template:
    metadata: {labels: {app: rolling, round: "%d"}}
    spec:
      containers:
      - name: web
        image: chancery-testbed/echo
        env: [{name: VERSION, value: web}, {name: DRAIN, value: 20s}]
        readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 2, timeoutSeconds: 10}
---
apiVersion: v1
kind: Service
metadata: {name: rolling, namespace: default}
spec: {selector: {app: rolling}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: getambassador.io/v3alpha1
kind: KubernetesEndpointResolver
metadata: {name: endpoint, namespace: default}
spec: {}
`, round)
}
