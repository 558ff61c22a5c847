package tour_test

import (
	"io"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/e2e/tour"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// TestMigrating runs docs/platform/migrating.md, in a cluster of its own because the definitions differ.
func TestMigrating(t *testing.T) {
	r, cluster := newReader(t), testbed.OpenLab(t).Cluster(2)
	sh := func(commands string, promise ...string) {
		t.Helper()
		must(t, r.shell.Do(t.Context(), tour.Step{Commands: commands + "\n", Promise: promise}))
	}
	// Helm is the one owner from whom Helm would take a definition without a conflict.
	sh(`export PATH=$PWD/bin:$PATH KUBECONFIG='` + cluster.Kubeconfig + `'
mkdir emissary-crds
cp -r charts/chancery-crds/v2 emissary-crds/templates
echo '{apiVersion: v2, name: emissary-crds, version: 1.0.0}' >emissary-crds/Chart.yaml
helm install emissary-crds ./emissary-crds --wait
kubectl apply -f '` + r.root + `/internal/test/e2e/tour/testdata/emissary.yaml'
kubectl patch mapping shop --subresource status --type merge -p '{"status": {"state": "Inactive", "reason": "by Emissary"}}'
kubectl patch ingress blog --subresource status --type merge -p '{"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}}'
theirs() { kubectl get -f emissary-crds/templates -o yaml; kubectl get mappings,hosts,listeners,ingresses -A -o yaml; }
theirs >before`)
	cluster.WaitPods(t, "emissary", "app=emissary", 3)
	address := cluster.LoadBalancerIP(t, "emissary", "emissary-ingress")

	// share waits until so much of 400 new connections goes through Chancery.
	share := func(want, tolerance float64) {
		t.Helper()
		const n = 400
		for deadline := time.Now().Add(r.shell.Patience); ; {
			got := 0.0
			for range n {
				req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address, nil)
				must(t, err)
				req.Host, req.Close = "shop.example.com", true
				resp, err := cluster.Client().Do(req)
				must(t, err)
				body, err := io.ReadAll(resp.Body)
				resp.Body.Close()
				must(t, err)
				if strings.Contains(string(body), "through-chancery") {
					got++
				}
			}
			if math.Abs(got/n-want) <= tolerance {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("%.0f of %d connections go through Chancery, want a share of %.2f", got, n, want)
			}
		}
	}
	var requests *load.Load
	r.shell.Own["NS"], r.shell.Own["EMISSARY"] = "emissary", "emissary-ingress"
	r.shell.Marks = map[string]func(){
		"installed": func() {
			r.shell.Own["HUB"], r.shell.Own["EDGE"] = cluster.ServiceIP(t, "emissary", "chancery-hub")+":7443", cluster.ServiceIP(t, "emissary", "chancery-edge")
			share(0, 0)
			requests = load.Start(t, load.Target{Address: func(bool) string { return address + ":80" }, Dialer: cluster.Dialer()}, 20, 2,
				load.Route{Name: "shop", Host: "shop.example.com", Path: "/", Fresh: true, Expect: []string{"emissary", "through-chancery"}})
		},
		"a quarter": func() { share(0.25, 0.04) },
		"half":      func() { share(0.5, 0.04) },
		"all":       func() { share(1, 0) },
		"back":      func() { share(0, 0); sh("theirs | diff before -") },
		"finished": func() {
			share(1, 0)
			sh("kubectl get mapping shop -o jsonpath='{.status.state}'", "Running")
			sh("kubectl get ingress blog -o jsonpath='{.status.loadBalancer.ingress[0].ip}'", address)
		},
	}
	r.walk(section{"docs/platform/migrating.md", "", 16, 1})
	requests.Stop()
	sh("helm uninstall chancery --namespace emissary")
}
