package lab_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// journeys are what the users come for.
func journeys() []scenario {
	return []scenario{
		{"apply, change and delete", applyChangeDelete},
		{"canary", canary},
		{"TLS by SNI, and a certificate's rotation", certificates},
		{"rolling restart", rollingRestart},
		{"rolling update of the edge", edgeRolled},
		{"a cluster that stores v2", storedV2},
		{"annotations", annotations},
		{"status", reports},
	}
}

// changed is the route that a journey changes.
func changed(m *member, expect ...string) load.Route {
	return load.Route{Name: "changed " + m.name, Host: "changed." + m.name + ".example.com", Path: "/x/", Expect: expect}
}

func (w *world) change(m *member, service string) {
	w.Helper()
	m.Apply(w, m.mapping("changed", changed(m).Host, "/x/", service))
}

// begin applies the Host that a journey changes, with a Mapping to v1.
func (w *world) begin(m *member) {
	w.Helper()
	m.Apply(w, m.host("changed", changed(m).Host, ""))
	w.change(m, "v1")
	w.served(m, changed(m, "v1"))
}

// end takes it away again.
func (w *world) end(m *member) {
	w.Helper()
	m.Delete(w, m.mapping("changed", "", "", ""), m.host("changed", "", ""))
	w.gone(m, changed(m))
}

func applyChangeDelete(w *world) {
	for _, m := range w.members() {
		other := w.load(w.east, 50, steady(w.east))
		if m == w.east {
			other.Halt()
			other = w.load(w.west, 50, steady(w.west))
		}
		same := w.load(m, 50, steady(m))
		w.begin(m)
		for range Count(3, 50) {
			asked := w.load(m, 100, changed(m, "v1", "v2"))
			w.change(m, "v2")
			w.Logf("%s: a change took %s", m.name, w.served(m, changed(m, "v2")).Round(time.Millisecond))
			w.change(m, "v1")
			w.served(m, changed(m, "v1"))
			asked.Stop()
		}
		// The right pods: the answer names one of the Deployment's.
		pods := m.WaitPods(w, "default", "app=v1", 1)
		if o := load.Get(w.target(m), changed(m, "v1")); o.Pod != pods[0].Name {
			w.Errorf("answered by pod %q, want %q", o.Pod, pods[0].Name)
		}
		w.end(m)
		same.Stop()
		other.Stop()
	}
}

func canary(w *world) {
	m := w.east
	w.begin(m)
	defer w.end(m)
	route := changed(m, "v1", "v2")
	asked := w.load(m, 200, route)
	m.Apply(w, m.mapping("canary", changed(m).Host, "/x/", "v2", "weight: 30"))
	w.served(m, changed(m, "v2"))
	from := time.Now()
	asked.More(Count(1000, 10000))
	got, all := 0, asked.Since(route.Name, from)
	for _, o := range all {
		if o.Backend == "v2" {
			got++
		}
	}
	if share := 100 * got / len(all); share < 24 || share > 36 {
		w.Errorf("the canary got %d %% of %d requests, want 30", share, len(all))
	}
	m.Delete(w, m.mapping("canary", "", "", ""))
	w.eventually("all is v1's again", func() error {
		for range 20 {
			if o := load.Get(w.target(m), changed(m, "v1")); o.Err != nil {
				return o.Err
			}
		}
		return nil
	})
	asked.Stop()
}

func certificates(w *world) {
	m := w.east
	names := []string{"one.east.example.com", "two.east.example.com"}
	serials := map[string]int64{}
	issue := func(name string) {
		cert, key, serial := w.trust.Issue(w, name, 24*time.Hour)
		serials[name] = serial
		m.Apply(w, tlsSecret(strings.ReplaceAll(name, ".", "-"), cert, key))
	}
	var routes []load.Route
	for _, n := range names {
		secret := strings.ReplaceAll(n, ".", "-")
		issue(n)
		m.Apply(w, m.host(secret, n, secret), m.mapping(secret, n, "/", "v1"))
		routes = append(routes, load.Route{Name: n, Host: n, Path: "/", TLS: true, Fresh: true, Expect: []string{"v1"}})
	}
	for _, r := range routes {
		w.served(m, r)
	}
	shown := func(n string) error {
		got, err := w.trust.Shown(w.target(m), n)
		if err == nil && got != serials[n] {
			err = fmt.Errorf("certificate %d is shown for %s, want %d", got, n, serials[n])
		}
		return err
	}
	for _, n := range names {
		w.eventually("the certificate of "+n, func() error { return shown(n) })
	}
	asked := w.load(m, 50, routes...)
	for range Count(3, 20) {
		issue(names[0])
		w.Logf("a new certificate was shown after %s", w.eventually("the new certificate", func() error { return shown(names[0]) }).Round(time.Millisecond))
		if err := shown(names[1]); err != nil {
			w.Error(err)
		}
	}
	asked.Stop()
	for _, n := range names {
		secret := strings.ReplaceAll(n, ".", "-")
		m.Delete(w, m.mapping(secret, "", "", ""), m.host(secret, "", ""), tlsSecret(secret, nil, nil))
	}
}

func rollingRestart(w *world) {
	for _, m := range w.members() {
		asked := w.load(m, 100, steady(m))
		before := m.WaitPods(w, "default", "app=steady", 2)
		w.restart(m, "default", "steady")
		w.eventually("new pods answer", func() error {
			pods := m.Pods(w, "default", "app=steady")
			for _, p := range pods {
				if slices.ContainsFunc(before, func(old testbed.Pod) bool { return old.Name == p.Name }) {
					return fmt.Errorf("%s is still there", p.Name)
				}
			}
			return nil
		})
		after := m.WaitPods(w, "default", "app=steady", 2)
		w.eventually("each new pod answers", func() error {
			missing := map[string]bool{after[0].Name: true, after[1].Name: true}
			for range 20 {
				delete(missing, load.Get(w.target(m), steady(m)).Pod)
			}
			if len(missing) > 0 {
				return fmt.Errorf("%v did not", missing)
			}
			return nil
		})
		asked.Stop()
	}
}

// edgeRolled: another edge with another Envoy takes over, behind the load balancer.
func edgeRolled(w *world) {
	m := w.east
	address := net.JoinHostPort(m.LoadBalancerIP(w, "chancery", "edge"), "80")
	route := steady(m)
	route.Fresh = true // what a balancer moves is connections
	asked := load.Start(w, load.Target{Address: func(bool) string { return address }, Dialer: m.Dialer()}, 50, 2, route)
	before := m.WaitPods(w, "chancery", "app=edge", 1)[0].Name
	w.restart(m, "chancery", "edge")
	w.eventually("the old edge is gone", func() error {
		for _, p := range m.Pods(w, "chancery", "app=edge") {
			if p.Name == before {
				return errors.New("it is there")
			}
		}
		return nil
	})
	m.WaitPods(w, "chancery", "app=edge", 1)
	asked.More(50)
	asked.Stop()
}

// restart is kubectl rollout restart.
func (w *world) restart(m *member, namespace, deployment string) {
	w.Helper()
	patch := fmt.Sprintf(`{"spec":{"template":{"metadata":{"annotations":{"kubectl.kubernetes.io/restartedAt":%q}}}}}`, time.Now().Format(time.RFC3339Nano))
	_, err := m.Dynamic(w).Resource(schema.GroupVersionResource{Group: "apps", Version: "v1", Resource: "deployments"}).
		Namespace(namespace).Patch(context.Background(), deployment, types.MergePatchType, []byte(patch), metav1.PatchOptions{})
	must(w, err)
}

// storedV2: what is told and shown of an object is what its cluster stores.
func storedV2(w *world) {
	m := w.west
	w.begin(m)
	defer w.end(m)
	out, err := command(w.program, "get", "mapping", "changed", "--cluster", "west", "-o", "json", "--client", w.path("operator-lab", "client.yaml"))
	must(w, err)
	if !strings.Contains(out, "getambassador.io/v2") {
		w.Errorf("it is shown as %s", out)
	}
}

func annotations(w *world) {
	m := w.east
	r := load.Route{Name: "annotation", Host: "note.east.example.com", Path: "/n/", Expect: []string{"v2"}}
	service := `apiVersion: v1
kind: Service
metadata:
  name: noted
  namespace: default
  annotations:
    getambassador.io/config: |
      ---
      apiVersion: getambassador.io/v3alpha1
      kind: Mapping
      name: noted
      hostname: note.east.example.com
      prefix: /n/
      service: noted
      resolver: endpoint
spec:
  selector: {app: v2}
  ports: [{port: 80, targetPort: 8080}]
`
	m.Apply(w, m.host("noted", r.Host, ""), service)
	w.served(m, r)
	m.Delete(w, service, m.host("noted", "", ""))
	w.gone(m, r)
}

// reports: what became of an object is written beside it.
func reports(w *world) {
	m := w.east
	bad := m.mapping("bad", steadyHost(m), "/bad/(", "steady", "prefix_regex: true")
	m.Apply(w, bad)
	defer m.Delete(w, bad)
	w.eventually("the Mapping's status says what is wrong", func() error {
		o, err := m.Dynamic(w).Resource(schema.GroupVersionResource{Group: "getambassador.io", Version: "v3alpha1", Resource: "mappings"}).
			Namespace("default").Get(context.Background(), "bad", metav1.GetOptions{})
		if err != nil {
			return err
		}
		status, _ := o.Object["status"].(map[string]any)
		if state, _ := status["state"].(string); state == "" || state == "Running" {
			return fmt.Errorf("the status is %v", status)
		}
		return nil
	})
	w.eventually("an ObjectReport says so too", func() error {
		list, err := m.Dynamic(w).Resource(schema.GroupVersionResource{Group: "chancery.dev", Version: "v1alpha1", Resource: "objectreports"}).
			Namespace("default").List(context.Background(), metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, o := range list.Items {
			if text := fmt.Sprint(o.Object["status"]); strings.Contains(text, "bad") && strings.Contains(text, "Rejected") {
				return nil
			}
		}
		return fmt.Errorf("there are %d reports, none of them says that bad is rejected", len(list.Items))
	})
}
