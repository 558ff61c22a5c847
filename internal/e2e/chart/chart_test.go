package chart_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/e2e/load"
	"github.com/chancery-dev/chancery/internal/testbed"
)

// Patience bounds the wait for anything that should be soon.
const Patience = 3 * time.Minute

func TestMain(m *testing.M) {
	os.Exit(testbed.InLab(m, testbed.LabOptions{Clusters: 2, Grace: 70 * time.Second}))
}

// TestChart installs the chart without any value, does what its notes say, upgrades it under load and
// uninstalls it.
func TestChart(t *testing.T) {
	lab := testbed.OpenLab(t)
	s, root := newSite(t, lab.Cluster(1)), testbed.ModuleRoot(t)
	cluster, run, helm, chart := s.Cluster, s.run, s.helm, "charts/chancery"

	run(helm, "lint", "--strict", chart)
	monitored := run(helm, "template", "chancery", chart, "--set", "monitoring.podMonitor.enabled=true,monitoring.rules.enabled=true,monitoring.dashboard.enabled=true")
	for _, want := range []string{"kind: PodMonitor", "kind: PrometheusRule", "of cluster {{ $labels.cluster }} are rejected", "grafana_dashboard: \"1\""} {
		if !strings.Contains(monitored, want) {
			t.Errorf("with monitoring, the chart has no %q", want)
		}
	}

	begin := time.Now()
	notes := run(helm, "install", "chancery", chart, "--namespace", "chancery")
	mapping := regexp.MustCompile(`(?s)<<'EOF'\n(.*?)\n *EOF`).FindStringSubmatch(notes)
	if mapping == nil {
		t.Fatalf("the notes have no object to apply:\n%s", notes)
	}
	cluster.Apply(t, web, mapping[1])

	address := cluster.LoadBalancerIP(t, "chancery", "chancery-edge")
	until(t, "the first request is routed", func() error {
		resp, err := cluster.Client().Get("http://" + address + "/")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("status %d", resp.StatusCode)
		}
		return nil
	})
	t.Logf("from helm install to the first request: %s", time.Since(begin).Round(100*time.Millisecond))
	cluster.WaitPods(t, "chancery", "app.kubernetes.io/component=edge", 2)

	// The operator's Secret works outside the cluster, too.
	client := filepath.Join(t.TempDir(), "client.yaml")
	text := run(testbed.Kubectl(t), "get", "secret", "chancery-operator", "--namespace", "chancery", "-o", `go-template={{index .data "client.yaml" | base64decode}}`)
	if err := os.WriteFile(client, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	until(t, "both edges serve what was validated", func() error {
		out := run(testbed.Chancery(t), "status", "--client", client, "--server", "https://"+cluster.ServiceIP(t, "chancery", "chancery-hub")+":7443")
		if !strings.HasPrefix(out, "2 of 2 Envoys serve ") || strings.Contains(out, "no Envoy validates") {
			return errors.New(out)
		}
		return nil
	})

	cluster.Apply(t, `apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: wrong, namespace: default}
spec: {hostname: wrong.example.com, prefix: /, service: "169.254.169.254:80"}
`)
	until(t, "the parts export what alerts and dashboard need", func() error { return checkMetrics(t, cluster, root) })

	// An upgrade replaces the edges, and no request fails.
	route := load.Route{Host: "web.example.com", Path: "/", Expect: []string{"web"}}
	fresh, kept, http2 := route, route, route
	fresh.Name, fresh.Fresh = "new connections", true
	kept.Name = "connections that are kept"
	http2.Name, http2.HTTP2 = "HTTP/2", true
	requests := load.Start(t, load.Target{Address: func(bool) string { return address + ":80" }, Dialer: cluster.Dialer()}, 50, 4, fresh, kept, http2)
	requests.More(50)
	old := cluster.Pods(t, "chancery", "app.kubernetes.io/component=edge")
	run(helm, "upgrade", "chancery", chart, "--namespace", "chancery", "--set", "edge.args={--verbose},edge.drain.minSeconds=1")
	until(t, "other edges are ready", func() error {
		pods := cluster.Pods(t, "chancery", "app.kubernetes.io/component=edge")
		if len(pods) != 2 || slices.ContainsFunc(pods, func(p testbed.Pod) bool { return !p.Ready || p.Name == old[0].Name || p.Name == old[1].Name }) {
			return fmt.Errorf("they are %+v", pods)
		}
		return nil
	})
	requests.More(50)
	requests.Stop()

	s.uninstall()
}

// checkMetrics checks that the parts export every metric that the alerts and the dashboard name.
func checkMetrics(t *testing.T, cluster *testbed.Cluster, root string) error {
	t.Helper()
	var exported strings.Builder
	for _, p := range cluster.Pods(t, "chancery", "") {
		paths := []string{":19001/metrics"}
		switch {
		case strings.HasPrefix(p.Name, "chancery-hub"):
			paths = append(paths, ":19002/metrics")
		case strings.HasPrefix(p.Name, "chancery-edge"):
			paths = append(paths, ":19001/envoy")
		}
		for _, path := range paths {
			resp, err := cluster.Client().Get("http://" + p.IP + path)
			if err != nil {
				return err
			}
			_, err = io.Copy(&exported, resp.Body)
			_ = resp.Body.Close()
			if err != nil || resp.StatusCode != http.StatusOK {
				return fmt.Errorf("%s%s: status %d, %w", p.Name, path, resp.StatusCode, err)
			}
		}
	}
	if !strings.Contains(exported.String(), "envoy_http_downstream_rq_total") || strings.Contains(exported.String(), "envoy_cluster_name=") {
		return errors.New("the statistics of Envoy are missing, or name upstreams")
	}
	for _, name := range []string{"rules.yaml", "dashboard.json"} {
		b, err := os.ReadFile(filepath.Join(root, "charts", "chancery", "files", name))
		if err != nil {
			return err
		}
		for _, metric := range regexp.MustCompile(`chancery_[a-z_]+`).FindAllString(string(b), -1) {
			if !regexp.MustCompile(`(?m)^` + metric + `[ {]`).MatchString(exported.String()) {
				return fmt.Errorf("%s names %s, which no part exports", name, metric)
			}
		}
	}
	return nil
}

func until(t testing.TB, what string, check func() error) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(Patience); ; <-tick.C {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("not within %s: %s: %v", Patience, what, err)
		}
	}
}

// web is an application.
const web = `apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: default}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: chancery-testbed/echo, env: [{name: VERSION, value: web}], ports: [{containerPort: 8080}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
`
