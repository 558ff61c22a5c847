package server_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/test/hubtest"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// ringed is an install with two edges. The canary needs approval, and has a PromQL gate.
type ringed struct {
	*install
	failing  atomic.Bool // the gate
	operator string      // client file
}

func startRinged(t *testing.T) *ringed {
	t.Helper()
	r := &ringed{operator: filepath.Join(t.TempDir(), "client.yaml")}
	prometheus := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		value := 1
		if r.failing.Load() {
			value = 0
		}
		fmt.Fprintf(w, `{"status": "success", "data": {"resultType": "scalar", "result": [0, "%d"]}}`, value)
	}))
	t.Cleanup(prometheus.Close)
	r.install = start(t, func(c *hub.Config) {
		c.Settings.Compile.Home = projector.Place{Cluster: "east", Namespace: "default"}
		c.Announce = func(s projector.SignedTarget) { r.Say(hubtest.Serves(s.Target), hubtest.Canary(s.Target)) }
	})
	r.tell(r.fleet(prometheus.URL), r.route("shop", "10.0.1.1"), r.route("blog", "10.0.2.1"))
	r.tell(r.east.gateway()...)
	r.arrives(httpapi.Wait{Promoted: true}, projector.DeliveryServed, "")
	if err := pki.WriteClientConfig(r.operator, pki.ClientConfig{Server: r.url, Credentials: r.issue(pki.Operator, "tester")}); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *ringed) fleet(prometheus string) ledger.Incoming {
	return r.east.put(ownAPI, "Fleet", "default", spec(`"clusters": [{"name": "east"}], "rollout": {
		"rings": [{"name": "canary", "labels": {"role": "canary"}, "approval": true}], "soak": "0s", "proceedAfter": "0s",
		"prometheus": "`+prometheus+`", "queries": [{"name": "budget", "expr": "1"}]}`))
}

func (r *ringed) route(team, service string) ledger.Incoming {
	o := spec(fmt.Sprintf(`"hostname": "%s.test", "prefix": "/", "service": %q`, team, service))
	o["metadata"] = map[string]any{"name": team, "namespace": team}
	return r.east.put(v3, "Mapping", team, o)
}

// awaitApprovals waits until so many rollouts need nothing but an approval.
func (r *ringed) awaitApprovals(n int) httpapi.Status {
	r.t.Helper()
	return r.waitStatus(func(s httpapi.Status) bool {
		for _, one := range s.Rollouts {
			if !strings.Contains(one.Message.String(), "approval") {
				return false
			}
		}
		return len(s.Rollouts) == n && s.Served == 2
	})
}

// run runs a command of the program, and checks its exit code and its output.
func (r *ringed) run(command string, code int, pattern string) {
	r.t.Helper()
	cmd := exec.CommandContext(r.t.Context(), testbed.Chancery(r.t), append(strings.Fields(command), "--client", r.operator)...)
	out, _ := cmd.CombinedOutput() // the exit code says more
	if cmd.ProcessState.ExitCode() != code || !regexp.MustCompile(pattern).Match(out) {
		r.t.Errorf("chancery %s: %s, want exit code %d and %q:\n%s", command, cmd.ProcessState, code, pattern, out)
	}
}

func TestSeveralRollouts(t *testing.T) {
	r := startRinged(t)
	r.tell(r.route("shop", "10.0.1.2"), r.route("blog", "10.0.2.2"))
	if s := r.awaitApprovals(2); s.InSync || !s.Healthy || s.Waiting != 2 || len(s.Target.Rings) != 1 {
		t.Errorf("while two teams wait for approval: %+v", s)
	}
	r.is("mapping/shop", projector.DeliveryWaiting, "in ring canary")
	r.arrives(httpapi.Wait{Namespace: "default"}, projector.DeliveryServed, "")

	r.run("status", 0, `(?s)2 rollouts are under way.*edge-0 +canary.*east:shop +change +running +canary`)
	r.run("get revisions", 0, `targeted +canary`)
	r.run("get mapping -n shop", 0, `accepted +no, waiting`)
	r.run("get rollouts -n blog --no-headers", 0, `^\d+ +east:blog[^\n]*\n$`)
	r.run("rollout status", 64, `2 rollouts are under way`)
	r.run("rollout promote --reason x", 5, `2 rollouts under way; name one`)
	r.run("rollout pause -n other --reason x", 1, `no such rollout`)
	r.run("rollout pause -n blog --reason x", 0, `stays in ring canary`)
	r.run("rollout status mapping blog --watch=false", 0, `(?s)by east:blog\): paused.*next: chancery rollout resume \d`)
	r.run("rollout promote mapping/shop --reason x", 0, `may continue`)
	r.run("rollout status mapping/shop", 0, `(?s)served by 2 of 2 Envoys.*mapping/shop successfully rolled out`)
	r.run("rollout status mapping/blog --timeout 2s", 4, `not rolled out within 2s`)
	r.run("rollout status mapping/none", 1, `there is no mapping "none"`)
	r.run("rollout history mapping/shop", 0, `(?s)^REVISION +STATE.*\nr\d+ +promoted.*\nr\d+ +(served|promoted) `)
	r.run("rollout undo mapping/shop --dry-run", 0, `spec.service +"10.0.1.2" → "10.0.1.1"`)
	r.run("rollout undo mapping/shop --to-revision 999 --dry-run", 5, `no revision r999; see chancery get revisions --client `)
	r.is("mapping/shop", projector.DeliveryServed, "")
	r.is("mapping/blog", projector.DeliveryWaiting, "paused")

	r.run("rollout resume --reason x", 0, `goes on`)
	r.run("rollout abort --reason x", 0, `is aborted`)
	r.isAfter("halted", "mapping/blog", projector.DeliveryHeld, "chancery hold release")
	r.run("rollout status -n blog", 5, `aborted by tester`)
	r.run("rollout status mapping/blog", 5, `chancery hold release h\d --client `)
	r.arrives(httpapi.Wait{Namespace: "shop", Promoted: true}, projector.DeliveryServed, "")
	s := r.waitStatus(func(s httpapi.Status) bool { return s.InSync })
	r.run(fmt.Sprint("get revision ", s.Target.Revision), 0, `(held|waiting): east:Mapping.getambassador.io/blog/blog in its version`)
}

func TestAnObjectIsRolledBackToWhatWasServed(t *testing.T) {
	r := startRinged(t)
	r.tell(r.route("shop", "10.0.1.2"))
	r.awaitApprovals(1)
	r.run("rollout promote --reason x", 0, `may continue`)
	r.run("wait mapping shop --timeout 3m", 0, `served by 2 of 2 Envoys`)

	// Neither of the next two versions leaves the canary. Another team's change waits beside them.
	r.tell(r.route("shop", "10.0.1.3"), r.route("blog", "10.0.2.2"))
	r.tell(r.route("shop", "10.0.1.4"))
	r.awaitApprovals(2)
	r.run("rollback mapping/shop --dry-run", 0, `"10.0.1.4" → "10.0.1.2"`)
	r.run("get revisions", 0, `targeted +canary.* blog/blog and 1 more`)

	r.tell(r.route("shop", "10.0.1.2"))
	r.awaitApprovals(1)
	r.run("rollback mapping/shop --dry-run", 0, `(?s)"10.0.1.2" → "10.0.1.1".*It is sent to `)
}

func TestAVersionThatAGateTookBackIsNotServed(t *testing.T) {
	r := startRinged(t)
	r.failing.Store(true)
	r.tell(r.route("shop", "10.0.1.2"))
	r.isAfter("halted", "mapping/shop", projector.DeliveryHeld, "failed the gate budget")
	r.arrives(httpapi.Wait{}, projector.DeliveryHeld, "its change failed, and is held")

	r.run("hold show h1", 0, `spec.service +bad: "10.0.1.2"`)
	r.run("history --type hold", 0, `h1.* in force\n`)
	r.run("blame http://shop.test/", 0, `kept back by the hold h1`)
	r.noMarks()

	// History says how far each version came.
	r.failing.Store(false)
	r.tell(r.route("shop", "10.0.1.3"))
	r.awaitApprovals(1)
	r.run("rollout promote --reason x", 0, "")
	r.arrives(httpapi.Wait{Promoted: true}, projector.DeliveryServed, "")
	l, err := r.client(pki.Viewer).History(t.Context(), url.Values{"object": {"mapping/shop"}, "type": {"put"}})
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(l.Items[0].Result(), ", ", l.Items[1].Result(), ", ", l.Items[2].Result())
	if !regexp.MustCompile(`^r\d+ promoted, r\d+ halted, r1 promoted$`).MatchString(got) {
		t.Errorf("outcomes, newest first: %s", got)
	}
	r.waitStatus(func(s httpapi.Status) bool { return len(s.Holds) == 0 })
	r.run("history --type hold", 0, `h1.* ended\n`)
}

// TestAGateShowsATeamNoFiguresOfOthers has a route that takes requests from another team's, so the gate counts both.
func TestAGateShowsATeamNoFiguresOfOthers(t *testing.T) {
	r := startRinged(t)
	taker := spec(`"hostname": "shop.test", "prefix": "/pay/", "service": "10.0.3.1"`)
	taker["metadata"] = map[string]any{"name": "pay", "namespace": "pay"}
	r.tell(r.east.put(v3, "Mapping", "pay", taker), r.route("blog", "10.0.2.2"))
	r.awaitApprovals(2)
	const figures = "requests with the change"
	for team, sees := range map[pki.Namespaces]bool{"east/pay": false, "east/blog": true} {
		for _, call := range []string{"GET /v1/rollouts", "GET /v1/status"} {
			if _, answer := r.ask(r.holderOf(team), call); strings.Contains(answer, figures) != sees {
				t.Errorf("%s, %s: %s", team, call, answer)
			}
		}
	}
}

func TestAFleetIsServedWithItsSettings(t *testing.T) {
	r := startRinged(t)
	r.is("fleet/default", projector.DeliveryServed, "")
	r.tell(r.east.put(ownAPI, "Fleet", "default", spec(`"namespaces": ["default", "shop"], "clusters": [{"name": "east"}], "rollout": {
		"rings": [{"name": "canary", "labels": {"role": "canary"}, "approval": true}], "soak": "0s", "proceedAfter": "0s"}`)))
	if s := r.awaitApprovals(1); s.Healthy {
		t.Errorf("while the settings wait for approval: %+v", s)
	}
	r.is("fleet/default", projector.DeliveryWaiting, "in ring canary")
	r.run("rollout abort --reason x", 0, `is aborted`)
	r.is("fleet/default", projector.DeliveryHeld, "stopped")
	r.arrives(httpapi.Wait{}, projector.DeliveryHeld, "the settings of fleet default")
	r.run("status", 0, `(?s)new settings stopped.*chancery rollout promote \d --full`)
}

func TestAMappingIsNotServedBeforeItsHost(t *testing.T) {
	r := startRinged(t)
	o := spec(`"prefix": "/news/", "service": "10.0.3.1"`)
	o["metadata"] = map[string]any{"name": "news", "namespace": "news", "labels": map[string]any{"site": "news"}}
	r.tell(r.east.put(v3, "Mapping", "news", o))
	r.is("mapping/news", projector.DeliveryInactive, "no Host selects its labels")
	r.awaitApprovals(1)
	r.run("rollout promote --reason x", 0, "")
	r.waitStatus(func(s httpapi.Status) bool { return s.InSync })

	r.tell(r.east.put(v3, "Host", "news", spec(`"hostname": "news.test", "mappingSelector": {"matchLabels": {"site": "news"}},
		"requestPolicy": {"insecure": {"action": "Route"}}`)))
	r.awaitApprovals(1)
	r.is("mapping/news", projector.DeliveryWaiting, "rollout 2 is running in ring canary")
	r.run("rollout promote --reason x", 0, "")
	r.is("mapping/news", projector.DeliveryServed, "")
}
