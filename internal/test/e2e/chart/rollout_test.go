package chart_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

var rounds = flag.Int("rounds", 100, "how many rounds TestRollouts has in a soak")

// TestRollouts runs docs/platform/rollouts.md under load. Then each round has changes and rollbacks, the kill of an
// edge, a change that Envoys refuse, and one that raises errors. Then the network divides the edges. In
// the end, Envoy is upgraded.
func TestRollouts(t *testing.T) {
	soak := os.Getenv("CHANCERY_SOAK") != ""
	edges, n, changes, rate, gates := 3, 1, 1, 20, "soak: 1s, minRequests: 20"
	var apart time.Duration
	if soak {
		apart = 5 * time.Minute
		edges, n, changes, rate, gates = 6, *rounds, 4, 50, "soak: 2s"
	}
	s := newGateway(t, testbed.OpenLab(t).Cluster(1))
	definitions := testbed.GatewayAPI(t, "standard")
	s.ApplyFiles(t, definitions)
	defer s.kubectl("delete", "--filename", definitions)
	s.run(s.helm, "install", "chancery", "charts/chancery", "--namespace", "chancery", "--set", "collector.replicas=1,edge.drain.minSeconds=1,edge.ringLabels.zone=a")
	trust := load.NewTrust(t)
	s.publish(trust)
	s.run(s.helm, "upgrade", "chancery", "charts/chancery", "--namespace", "chancery", "--reuse-values", "--set", fmt.Sprint("edge.replicas=", edges))
	r := &ringed{gateway: s, pods: s.WaitPods(t, "chancery", "app.kubernetes.io/component=edge", edges)}
	untouched := r.sendToEach("/", 5)
	r.route("web")
	s.Apply(t, forTheGuide)
	s.kubectl("wait", "gateway/public", "--namespace=default", "--for=condition=Programmed", "--timeout", Patience.String())
	r.chancery("wait", "--for", "promoted", "--timeout", "3m")
	guide := s.open("docs/platform/rollouts.md", map[string]string{
		"ENVOY_IMAGE": "chancery-testbed/next-envoy", "ENVOY_TAG": "test",
	})
	guide.follow("Try it")
	// From here on a Mapping changes, because each edge serves it on a known port.
	s.kubectl("patch", "fleet", "local", "--type=merge", "-p", `spec: {rollout: {synthetic: ["http://web.example.com:8080/cart/"]}}`)
	r.steer()

	s.kubectl("delete", "fleet", "local")
	r.setRings("first", "{name: first, share: 1, labels: {zone: a}}, {name: second, share: 10}", gates)
	touched := r.sendToEach("/cart/", rate)
	r.besideFailures()
	var undone []time.Duration
	for round := range n {
		for range changes {
			r.rollOut("completed", func() { r.route("web") })
			r.rollOut("completed", func() { r.chancery("rollback", "mapping", "cart", "--yes", "--reason", "test", "--timeout", "3m") })
		}
		r.rollOut("completed", func() {
			r.route("web")
			s.SignalPod(t, r.pods[round%edges], "edge", syscall.SIGKILL)
		})
		r.rollOut("refuses it", func() { // the edges gossip on that port
			s.Apply(t, fmt.Sprintf(`apiVersion: getambassador.io/v3alpha1
kind: Listener
metadata: {name: taken, namespace: chancery}
spec: {port: 7946, protocol: HTTP, securityModel: XFP, statsPrefix: round%d, hostBinding: {namespace: {from: ALL}}}
`, round))
		})
		undone = append(undone, r.raiseErrors(touched))
		r.rollOut("completed", func() { r.route("web") })
		t.Logf("round %d: %d rollouts so far; errors lasted %s", round+1, r.newest().ID, undone[round].Round(time.Millisecond))
	}
	slices.Sort(undone)
	t.Logf("from the first error to the last: median %s, longest %s", undone[n/2], undone[n-1])
	r.setRings("only", "{name: only, share: 1}", gates) // a ring without edges would wait for them
	r.divide(apart)
	for i := range r.pods {
		touched[i].Halt()
		untouched[i].Stop()
	}

	requests := s.send(trust, 20)
	guide.follow("Upgrades")
	requests.More(20)
	requests.Stop()
	s.uninstall()
	s.Delete(t, forTheGuide)
}

// forTheGuide has the objects that docs/platform/rollouts.md expects.
const forTheGuide = `apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: public, namespace: default}
spec: {gatewayClassName: chancery, listeners: [{name: http, port: 80, protocol: HTTP}]}
---
apiVersion: v1
kind: Service
metadata: {name: empty, namespace: default}
spec: {selector: {app: empty}, ports: [{port: 80}]}
`

// ringed is a gateway with rings.
type ringed struct {
	*gateway
	pods []testbed.Pod
}

// setRings writes the fleet's rings and gates, and waits until the first ring has an edge.
func (r *ringed) setRings(first, rings, gates string) {
	r.Apply(r, fmt.Sprintf(`apiVersion: chancery.dev/v1alpha1
kind: Fleet
metadata: {name: local, namespace: chancery}
spec: {rollout: {rings: [%s], onNoData: wait, %s}}
`, rings, gates))
	r.await("the new rings apply", func(s httpapi.Status) bool {
		return slices.ContainsFunc(s.Edges, func(e httpapi.Edge) bool { return e.Ring == first })
	})
}

// steer gives the commands that docs/platform/rollouts.md only describes, while the first ring needs approval.
func (r *ringed) steer() {
	command := func(args ...string) { r.chancery(append(args, "--reason", "test")...) }
	waiting := func() {
		r.route("web")
		r.await("a rollout waits", func(s httpapi.Status) bool {
			return len(s.Rollouts) == 1 && strings.Contains(s.Rollouts[0].Message.String(), "approval")
		})
	}
	r.rollOut("aborted", func() {
		waiting()
		command("rollout", "pause")
		if got := r.newest(); got.State != "paused" {
			r.Errorf("after pause: %+v", got)
		}
		command("rollout", "resume")
		command("rollout", "abort")
	})
	if listed := r.chancery("get", "rollouts"); !strings.Contains(listed, "aborted") {
		r.Errorf("the aborted rollout is not listed:\n%s", listed)
	}
	if shown := r.chancery("rollout", "status", "--watch=false"); strings.Contains(shown, "waiting") {
		r.Errorf("an aborted rollout waits:\n%s", shown)
	}
	r.rollOut("completed", func() {
		waiting()
		command("rollout", "promote", "--full")
	})
	r.rollOut("completed", func() { command("rollback", "mapping", "cart", "--emergency", "--yes", "--timeout", "3m") })
	if got := r.newest(); got.Kind != "emergency" || len(got.Waves) != 1 {
		r.Errorf("an emergency has one step: %+v", got)
	}
}

func (r *ringed) sendToEach(path string, perSecond int) (loads []*load.Load) {
	for _, p := range r.pods {
		to := load.Target{Address: func(bool) string { return p.IP + ":8080" }, Dialer: r.Dialer()}
		loads = append(loads, load.Start(r, to, perSecond, 1, load.Route{Name: path, Host: "web.example.com", Path: path}))
	}
	return loads
}

// route writes a new version of the Mapping.
func (r *ringed) route(service string) {
	r.changes++
	r.Apply(r, fmt.Sprintf(`apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: cart, namespace: default}
spec: {hostname: "*", prefix: /cart/, service: %s, timeout_ms: %d}
`, service, 20_000+r.changes))
}

func (r *ringed) chancery(args ...string) string {
	return r.kubectl(append([]string{"exec", "chancery-hub-0", "-c", "hub", "--", "chancery"}, args...)...)
}

// refused checks that a command fails, and what it says.
func (r *ringed) refused(says string, args ...string) {
	r.Helper()
	const script = `! "$0" --namespace chancery exec chancery-hub-0 -c hub -- chancery "$@" 2>&1`
	if out := r.run("sh", append([]string{"-c", script, testbed.Kubectl(r)}, args...)...); !strings.Contains(out, says) {
		r.Errorf("%q says %q, want %q", args, out, says)
	}
}

func (r *ringed) read(into any, args ...string) {
	if err := json.Unmarshal([]byte(r.chancery(append(args, "-o", "json")...)), into); err != nil {
		r.Fatal(err)
	}
}

func (r *ringed) await(what string, holds func(httpapi.Status) bool) (s httpapi.Status) {
	until(r, what, func() error {
		s = httpapi.Status{}
		if r.read(&s, "status"); !holds(s) {
			return fmt.Errorf("%s %v", s.Sentence, s.Notes)
		}
		return nil
	})
	return s
}

func (r *ringed) newest() (newest httpapi.Rollout) {
	r.read(&newest, "rollout", "status")
	return newest
}

// rollOut makes a change, and checks the state or the message with which its rollout ends.
func (r *ringed) rollOut(want string, change func()) {
	r.Helper()
	got := r.newest()
	before := got.ID
	change()
	until(r, "a rollout ends", func() error {
		r.run("sh", "-c", `timeout 1m "$0" --namespace chancery exec chancery-hub-0 -c hub -- chancery rollout status || true`, testbed.Kubectl(r))
		if got = r.newest(); got.ID == before || got.Ended.IsZero() {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	if !strings.Contains(got.State+got.Message.String(), want) {
		r.Fatalf("want %q:\n%s%s", want, r.chancery("get", "rollouts"), r.chancery("rollout", "status", "--watch=false"))
	}
}

// raiseErrors makes a bad change, checks that it harms the first ring only, and returns for how long.
func (r *ringed) raiseErrors(loads []*load.Load) (lasted time.Duration) {
	settled := func(s httpapi.Status) bool { return s.InSync && s.Served == len(r.pods) }
	status := r.await("all edges are back", settled)
	begin := time.Now()
	r.rollOut("got a 5xx", func() { r.route("wbe.invalid") })
	r.await("the change is undone", settled)
	r.refused("its change failed, and is held", "wait", "mapping", "cart", "--timeout", "3m")
	for i, l := range loads {
		l.More(2)
		failed := slices.DeleteFunc(l.Since("/cart/", begin), func(o load.Outcome) bool { return o.Err == nil })
		if len(failed) == 0 {
			continue
		}
		lasted = max(lasted, failed[len(failed)-1].At.Sub(failed[0].At))
		if !inFirstRing(status, r.pods[i]) {
			r.Errorf("%d requests failed at %s, which is not in the first ring", len(failed), r.pods[i].Name)
		}
	}
	if lasted == 0 {
		r.Errorf("the bad change made no two requests fail")
	}
	return lasted
}

// divide cuts half of the edges off from the others and from the hub, for at least some time. A change is rolled
// out without them. They get it from their peers, when only these can be reached again.
func (r *ringed) divide(atLeast time.Duration) {
	near, far := r.pods[:len(r.pods)/2], r.pods[len(r.pods)/2:]
	var toPeers, toHub []func()
	for _, p := range far {
		toHub = append(toHub, r.CutPod(r, p, "edge", r.ServiceIP(r, "chancery", "chancery-hub")))
		for _, q := range near {
			toPeers = append(toPeers, r.CutPod(r, p, "edge", q.IP), r.CutPod(r, q, "edge", p.IP))
		}
	}
	ends := time.After(atLeast)
	for _, half := range [][]testbed.Pod{near, far} {
		for _, p := range half {
			r.awaitMetric(p, "chancery_gossip_members", len(half))
		}
	}
	r.await("the edges are missed", func(s httpapi.Status) bool { return !s.InSync && s.Missing == len(far) })
	r.rollOut("completed", func() {
		r.Apply(r, `apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: divided, namespace: default}
spec: {hostname: "*", prefix: /divided/, service: example.com, host_redirect: true, redirect_response_code: 307}
`)
	})
	answer := func(pods []testbed.Pod, status int) {
		for _, p := range pods {
			until(r, fmt.Sprint("the new route has status ", status), func() error { return r.getFrom(p, "/divided/", status) })
		}
	}
	answer(near, http.StatusTemporaryRedirect)
	<-ends
	answer(far, http.StatusOK)

	begin := time.Now()
	for _, heal := range toPeers {
		heal()
	}
	answer(far, http.StatusTemporaryRedirect)
	r.Logf("the edges that were cut off served the change %s after their peers were back", time.Since(begin).Round(100*time.Millisecond))
	for _, p := range r.pods {
		r.awaitMetric(p, "chancery_gossip_members", len(r.pods))
	}
	r.await("peers relay the status", func(s httpapi.Status) bool { return s.InSync && s.Served == len(r.pods) })
	for _, heal := range toHub {
		heal()
	}
}

// besideFailures checks that a change passes while another route fails in the first ring only.
func (r *ringed) besideFailures() {
	r.rollOut("completed", func() {
		r.Apply(r, `apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: broken, namespace: default}
spec: {hostname: "*", prefix: /broken/, service: broken.invalid}
`)
	})
	status := r.await("all edges have the route", func(s httpapi.Status) bool { return s.InSync })
	first := ringed{r.gateway, slices.DeleteFunc(slices.Clone(r.pods), func(p testbed.Pod) bool { return !inFirstRing(status, p) })}
	for _, l := range first.sendToEach("/broken/", 50) {
		defer l.Halt()
	}
	r.rollOut("completed", func() { r.route("web") })
}

func inFirstRing(s httpapi.Status, p testbed.Pod) bool {
	return slices.ContainsFunc(s.Edges, func(e httpapi.Edge) bool { return e.Ring == "first" && strings.HasSuffix(e.Name, p.Name) })
}
