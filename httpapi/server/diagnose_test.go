package server_test

import (
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
)

// fail has an edge report that the routes of a Mapping fail.
func (in *install) fail(mapping string) {
	in.t.Helper()
	routes, err := in.client(pki.Operator).Routes(in.t.Context(), url.Values{"object": {"mapping/" + mapping}})
	if err != nil {
		in.t.Fatal(err)
	}
	s := traffic.Summary{Routes: map[string]traffic.Answers{}, Troubles: map[string]traffic.Trouble{}}
	for _, r := range routes.Items {
		s.Routes[r.Name], s.Troubles[r.Name] = traffic.Answers{Requests: 10, ServerErrors: 10}, traffic.Trouble{FailingSince: time.Now()}
	}
	in.Hub.Status(federation.EdgeStatus{Edge: "east/a", Fleet: federation.DefaultFleet, Answers: &s})
}

func TestEachKindOfMatchGetsItsOwnSuspect(t *testing.T) {
	in := start(t)
	in.serve(in.east.gateway()...)
	// They overlap, so that a request for the path alone is that of another route.
	matches := [][3]string{
		{"prefix", "/cart/", ""},
		{"exact", "/cart/e", `, "prefix_exact": true`},
		{"header", "/cart/h", `, "headers": {"x-beta": "yes"}`},
		{"method", "/cart/m", `, "method": "POST"`},
		{"expression", "/cart/[0-9]+", `, "prefix_regex": true`},
	}
	for _, service := range []string{`"service": "10.0.0.1"`, `"service": "10.0.0.2"`} {
		for _, m := range matches {
			in.serve(in.east.route(m[0], m[1], service+m[2]))
		}
	}
	for _, m := range matches {
		in.fail(m[0])
		failing, err := in.client(pki.Operator).TroubledRoutes(t.Context(), "", "")
		if err != nil || len(failing.Items) != 1 {
			t.Fatalf("%s: %+v, %v", m[0], failing, err)
		}
		if d := failing.Items[0].Diagnosis; d.Cause == nil || !slices.Equal(shortNames(d.Cause.Changes), []string{"put " + m[0]}) {
			t.Errorf("%s: the cause is %+v", m[0], d.Cause)
		}
	}
}

func TestABareRollbackLeavesAHarmlessChangeAlone(t *testing.T) {
	r := startRinged(t)
	for _, change := range [][2]string{{"shop", "10.0.1.2"}, {"blog", "10.0.2.2"}} {
		r.tell(r.route(change[0], change[1]))
		r.awaitApprovals(1)
		r.run("rollout promote --reason x", 0, `may continue`)
		r.run("wait --for promoted --timeout 3m", 0, `promoted`)
	}
	r.run("rollback --dry-run", 0, `"10.0.2.2" → "10.0.2.1"`)
	r.fail("shop")
	r.run("rollback --dry-run", 5, `blog/blog, is not why shop.test/ fails; see chancery status`)
	r.fail("blog")
	r.run("rollback --dry-run", 0, `"10.0.2.2" → "10.0.2.1"`)
}

func TestTheHoldOfADeletedObjectIsListedOnlyIfItReturns(t *testing.T) {
	in := start(t)
	in.serve(in.east.gateway()...)
	in.serve(in.east.mapping("cart", "10.0.0.1"))
	in.serve(in.east.mapping("cart", "10.0.0.2"))
	if _, err := in.client(pki.Operator).Rollback(t.Context(), httpapi.RollbackCommand{Objects: []string{"mapping/cart"}, Reason: "x"}); err != nil {
		t.Fatal(err)
	}
	in.waitStatus(func(s httpapi.Status) bool { return len(s.Holds) == 1 })
	in.tell(in.east.remove("Mapping", "cart"))
	in.waitStatus(func(s httpapi.Status) bool { return len(s.Holds) == 0 })
	in.tell(in.east.mapping("cart", "10.0.0.2"))
	in.waitStatus(func(s httpapi.Status) bool { return len(s.Holds) == 1 && s.Holds[0].Held == 1 })
}
