package server_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// holderOf returns a client of somebody who may hold the namespaces.
func (in *install) holderOf(namespaces pki.Namespaces) *http.Client {
	in.t.Helper()
	credentials, err := in.authority.IssuePerson(pki.Holder, "dana", namespaces, time.Hour)
	if err != nil {
		in.t.Fatal(err)
	}
	return in.webOf(credentials)
}

func TestATeamSeesItsSharedRoutesFromEveryCluster(t *testing.T) {
	in, _ := startFleet(t)
	in.tell(in.east.ofTeam(zebra, "zebra-cart", "*", "/cart/", 5000))
	in.is("east:mapping/"+zebra+"/zebra-cart", projector.DeliveryServed, "")
	const served = "east:Mapping.getambassador.io/default/web"
	const explain = `POST /v1/explain {"request":{"method":"GET","scheme":"http","authority":"shop.example","path":"/web/"}}`
	for _, c := range []struct {
		who  pki.Namespaces
		call string
		sees bool
	}{
		{"west/default", "GET /v1/routes", true},
		{"west/default", explain, true},
		{"west/default", "GET /v1/routes?object=west:mapping/default/web", true},
		{"west/*", "GET /v1/routes", true},
		{"west/default", "GET /v1/objects", false},
		{"west/default", "GET /v1/history", false},
		{"west/" + zebra, "GET /v1/routes", false},
		{"north/default", "GET /v1/routes", false},
	} {
		code, answer := in.ask(in.holderOf(c.who), c.call)
		if code != http.StatusOK || strings.Contains(answer, served) != c.sees || strings.Contains(answer, "zebra-cart") {
			t.Errorf("%s, %s: %d %s", c.who, c.call, code, answer)
		}
	}
}

func TestATeamPlansAPolicyForTheCopyOfAnotherCluster(t *testing.T) {
	in, _ := startFleet(t)
	const objects = `"objects":[{"group":"chancery.dev","kind":"RoutePolicy","namespace":"default","name":"p","object":{
		"apiVersion":"chancery.dev/v1alpha1","kind":"RoutePolicy","metadata":{"name":"p","namespace":"default"},
		"spec":{"targetRefs":[{"group":"getambassador.io","kind":"Mapping","name":"web"}],"clientCIDRs":{"allow":["192.0.2.0/24"]}}}}]`
	dana := in.holderOf("west/default")
	code, answer := in.ask(dana, "POST "+httpapi.PlanPath+" {"+objects+"}")
	if code != http.StatusOK || !strings.Contains(answer, "with address list") || strings.Contains(answer, "outside your namespaces") {
		t.Errorf("%d %s", code, answer)
	}
	if code, answer := in.ask(dana, "POST "+httpapi.PlanPath+` {"cluster":"east",`+objects+"}"); code != http.StatusForbidden {
		t.Errorf("a plan for the other cluster: %d %s", code, answer)
	}
}

const slowWeb = `"hostname": "*", "prefix": "/web/", "service": "web", "timeout_ms": 9000`

// TestAChangeIsOneInAllClusters applies a change in the cluster with the younger copy, and then in the other.
func TestAChangeIsOneInAllClusters(t *testing.T) {
	in, west := startFleet(t)
	operator := in.holderOf("*/default")
	in.tell(west.put(v3, "Mapping", "web", spec(slowWeb)))
	in.is("west:mapping/web", projector.DeliveryServed, "")
	a, err := in.client(pki.Operator).Wait(t.Context(), httpapi.Wait{Object: "east:mapping/web"}, nil)
	if err != nil || a.Delivery != projector.DeliveryServed || len(a.Findings) != 1 || a.Findings[0].Code != string(projector.CodeSuperseded) {
		t.Errorf("the wait for the superseded copy ends with %+v, %v", a, err)
	}
	for call, want := range map[string]string{
		"GET /v1/objects?object=east:mapping/web": `"delivery":"inactive"`,
		"GET /v1/history?object=mapping/web":      `"copies":["west"]`,
		"GET /v1/blame?object=mapping/web":        `"object":"west:Mapping`,
	} {
		if _, answer := in.ask(operator, call); !strings.Contains(answer, want) {
			t.Errorf("%s lacks %s: %s", call, want, answer)
		}
	}

	in.tell(in.east.put(v3, "Mapping", "web", spec(slowWeb)))
	in.arrives(httpapi.Wait{}, projector.DeliveryServed, "")
	in.is("east:mapping/web", projector.DeliveryServed, "")
	changes, err := in.client(pki.Operator).History(t.Context(), url.Values{"object": {"mapping/web"}})
	if err != nil || len(changes.Items) != 2 || changes.Items[0].Cluster != "west" || !slices.Equal(changes.Items[0].Copies, []string{"east"}) {
		t.Errorf("the history is %+v, %v", changes.Items, err)
	}
	var paged []httpapi.Event
	for next := ""; err == nil; {
		var page httpapi.List[httpapi.Event]
		page, err = in.client(pki.Operator).History(t.Context(), url.Values{"object": {"mapping/web"}, "limit": {"1"}, "continue": {next}})
		paged, next = append(paged, page.Items...), page.Continue
		if next == "" {
			break
		}
	}
	if err != nil || len(paged) != 2 || paged[0].Position != changes.Items[0].Position || !slices.Equal(paged[0].Copies, []string{"east"}) {
		t.Errorf("with one event on each page, the history is %+v, %v", paged, err)
	}
	if _, answer := in.ask(operator, "GET /v1/routes"); strings.Count(answer, "Mapping.getambassador.io/default/web") != 1 || strings.Contains(answer, "east/") {
		t.Errorf("the routes are %s", answer)
	}
}

func TestBlameUndoesAChangeInAllCopies(t *testing.T) {
	in, west := startFleet(t)
	const moved = `"hostname": "*", "prefix": "/web/", "service": "10.0.0.9"`
	in.tell(west.put(v3, "Mapping", "web", spec(moved)))
	in.is("west:mapping/web", projector.DeliveryServed, "")
	in.tell(in.east.put(v3, "Mapping", "web", spec(moved)))
	in.arrives(httpapi.Wait{}, projector.DeliveryServed, "")

	_, answer := in.ask(in.holderOf("*/default"), `POST /v1/blame/request {"request":{"method":"GET","scheme":"http","authority":"shop.example","path":"/web/"}}`)
	var blame httpapi.RequestBlame
	if err := json.Unmarshal([]byte(answer), &blame); err != nil || blame.Cause == nil || blame.Cause.Without == nil {
		t.Fatalf("%v: %s", err, answer)
	}
	if without := fmt.Sprint(blame.Cause.Without.Backends); !strings.Contains(without, "web") || strings.Contains(without, "10.0.0.9") {
		t.Errorf("without the change, the request would go to %s", without)
	}
}

// TestAHolderRollsBackInAllClusters, even a change that their own has not got yet.
func TestAHolderRollsBackInAllClusters(t *testing.T) {
	in, west := startFleet(t)
	in.tell(in.east.put(v3, "Mapping", "web", spec(slowWeb)))
	in.is("east:mapping/web", projector.DeliveryServed, "")
	dana := in.holderOf("west/default")

	_, answer := in.ask(dana, `POST /v1/rollback/plan {"objects":["mapping/web"]}`)
	var plan httpapi.RollbackPreview
	if err := json.Unmarshal([]byte(answer), &plan); err != nil || len(plan.Objects) != 1 || len(plan.Effect) == 0 {
		t.Fatalf("the plan is %s, %v", answer, err)
	}
	if o := plan.Objects[0]; len(o.Fields) > 0 || o.By != "" {
		t.Errorf("the plan shows the manifest of the east: %+v", o)
	}
	if code, answer := in.ask(dana, `POST /v1/rollback {"objects":["mapping/web"],"reason":"x","expect":"`+plan.Digest+`"}`); code != http.StatusOK {
		t.Fatalf("%d %s", code, answer)
	}
	// Whoever may release a hold sees what it holds and why.
	for _, call := range []string{"GET /v1/holds/h1", "GET /v1/holds", "GET /v1/status"} {
		_, answer := in.ask(dana, call)
		named := strings.Contains(answer, "east:Mapping.getambassador.io/default/web") && strings.Contains(answer, `"reason":"x"`)
		if !named || strings.Contains(answer, "timeout_ms") {
			t.Errorf("%s: %s", call, answer)
		}
	}
	in.tell(west.put(v3, "Mapping", "web", spec(slowWeb)))
	in.is("west:mapping/web", projector.DeliveryHeld, "h1")
	if code, answer := in.ask(dana, `POST /v1/holds/h1/release {"reason":"x"}`); code != http.StatusOK {
		t.Errorf("%d %s", code, answer)
	}
}

// TestARollbackHidesAnotherClustersManifest, but still says that it needs force and consent.
func TestARollbackHidesAnotherClustersManifest(t *testing.T) {
	in, _ := startFleet(t)
	in.tell(in.east.put("v1", "Service", "private", spec(`"clusterIP": "10.0.0.2", "ports": [{"port": 80}]`)),
		in.east.put(v3, "Mapping", "web", spec(`"hostname": "*", "prefix": "/web/", "service": "private", "remove_request_headers": ["x-user"], "odd_field": 1`)))
	in.is("east:mapping/web", projector.DeliveryServed, "")
	in.tell(in.east.put(v3, "Mapping", "web", spec(slowWeb)),
		in.east.Delete(ledger.ObjectKey{Cluster: "east", Kind: "Service", Namespace: "default", Name: "private"}))
	in.is("east:mapping/web", projector.DeliveryServed, "")

	for who, sees := range map[pki.Namespaces]bool{"*/default": true, "west/default": false} {
		holder := in.holderOf(who)
		_, answer := in.ask(holder, `POST /v1/rollback/plan {"objects":["mapping/web"]}`)
		var plan httpapi.RollbackPreview
		if err := json.Unmarshal([]byte(answer), &plan); err != nil || len(plan.Missing) != 1 || len(plan.Exposes) != 1 {
			t.Fatalf("%s: the plan is %s, %v", who, answer, err)
		}
		_, needsForce := in.ask(holder, `POST /v1/rollback {"objects":["mapping/web"],"reason":"x"}`)
		_, needsConsent := in.ask(holder, `POST /v1/rollback {"objects":["mapping/web"],"reason":"x","force":true}`)
		for _, c := range []struct{ part, text, secret string }{
			{"missing", plan.Missing[0].String(), "private"},
			{"exposes", plan.Exposes[0].What.String(), "request headers"},
			{"problems", fmt.Sprint(plan.Problems), "odd_field"},
			{"the refusal without force", needsForce, "private"},
			{"the refusal without consent", needsConsent, "request headers"},
		} {
			if strings.Contains(c.text, c.secret) != sees {
				t.Errorf("%s: %s: %s", who, c.part, c.text)
			}
		}
	}
}

// TestAURLIsRolledBackFromAnyCluster, whether or not the caller's own has got the change.
func TestAURLIsRolledBackFromAnyCluster(t *testing.T) {
	in, west := startFleet(t)
	const typo = `"hostname": "*", "prefix": "/wbe/", "service": "web"`
	in.tell(in.east.put(v3, "Mapping", "web", spec(`"hostname": "*", "prefix": "/web/", "service": "10.0.0.66"`)))
	in.is("east:mapping/web", projector.DeliveryServed, "")
	credentials, err := in.authority.IssuePerson(pki.Holder, "dana", "west/default", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	dana, request := in.clientOf(credentials), about(t, "shop.example/web/")
	if blame := wantBlame(t, dana, request, httpapi.UndoRollback, "put web"); blame.Cause != nil && len(blame.Cause.Changes[0].Fields) > 0 {
		t.Errorf("the blame shows the manifest of the east: %+v", blame.Cause.Changes)
	}
	plan, err := dana.PlanRollback(t.Context(), httpapi.RollbackCommand{About: &request})
	if err != nil || len(plan.Objects) != 1 || plan.Objects[0].Object.Cluster != "east" {
		t.Errorf("the plan is %+v, %v", plan.Objects, err)
	}

	// A path ends when the last copy drops it, and comes back with that copy.
	in.tell(in.east.put(v3, "Mapping", "web", spec(typo)))
	in.is("east:mapping/web", projector.DeliveryServed, "")
	in.tell(west.put(v3, "Mapping", "web", spec(typo)))
	in.is("west:mapping/web", projector.DeliveryServed, "")
	wantBlame(t, dana, request, httpapi.UndoRollback, "put web")
	hold, err := dana.Rollback(t.Context(), httpapi.RollbackCommand{About: &request, Reason: "a typo"})
	if err != nil {
		t.Fatal(err)
	}
	in.waitStatus(func(s httpapi.Status) bool { return s.InSync && s.Target.Position > uint64(hold.Position) })
	if e, err := dana.Explain(t.Context(), httpapi.ExplainCommand{Request: request.Request}); err != nil || e.Outcome != "forwarded" {
		t.Errorf("after the rollback: %s, %v", e.Sentence, err)
	}
}

// TestACopyThatGetsOnlySomeRequestsIsRolledBackToo, although it does not supersede the caller's.
func TestACopyThatGetsOnlySomeRequestsIsRolledBackToo(t *testing.T) {
	in, _ := startFleet(t)
	in.tell(in.east.put(v3, "Mapping", "web", spec(`"hostname": "*", "prefix": "/web/", "headers": {"x-beta": "1"}, "service": "10.0.0.66"`)))
	in.is("east:mapping/web", projector.DeliveryServed, "")
	in.waitStatus(func(s httpapi.Status) bool { return s.InSync && s.LastGood == s.Newest })
	for _, body := range []string{`{}`, `{"objects":["mapping/web"]}`} {
		_, answer := in.ask(in.holderOf("west/default"), "POST /v1/rollback/plan "+body)
		var plan httpapi.RollbackPreview
		if err := json.Unmarshal([]byte(answer), &plan); err != nil || len(plan.Objects) != 1 || plan.Objects[0].Object.Cluster != "east" {
			t.Errorf("%s: the plan is %s, %v", body, answer, err)
		}
	}
}

func TestABareRollbackUndoesTheCauseInAnotherCluster(t *testing.T) {
	in, _ := startFleet(t)
	in.tell(in.east.put(v3, "Mapping", "web", spec(`"hostname": "*", "prefix": "/web/", "service": "10.0.0.66"`)))
	in.is("east:mapping/web", projector.DeliveryServed, "")
	in.waitStatus(func(s httpapi.Status) bool { return s.InSync && s.LastGood == s.Newest })
	credentials, err := in.authority.IssuePerson(pki.Holder, "dana", "west/default", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	cli := &ringed{install: in, operator: filepath.Join(t.TempDir(), "client.yaml")}
	if err := pki.WriteClientConfig(cli.operator, pki.ClientConfig{Server: in.url, Credentials: credentials}); err != nil {
		t.Fatal(err)
	}
	in.fail("web")
	cli.run("rollback --dry-run", 0, `east:.*default/web`)
}

func TestADiffShowsWhatAnotherClustersCopyChanged(t *testing.T) {
	in, _ := startFleet(t)
	before := in.waitStatus(func(s httpapi.Status) bool { return s.InSync }).Newest
	in.tell(in.east.put(v3, "Mapping", "web", spec(`"hostname": "*", "prefix": "/web/", "service": "10.0.0.66"`)))
	in.is("east:mapping/web", projector.DeliveryServed, "")
	after := in.waitStatus(func(s httpapi.Status) bool { return s.InSync && s.Newest > before }).Newest
	for who, sees := range map[pki.Namespaces]bool{"west/default": true, "west/" + zebra: false, "north/default": false} {
		code, answer := in.ask(in.holderOf(who), fmt.Sprintf("GET /v1/diff?from=%d&to=%d", before, after))
		if code != http.StatusOK || strings.Contains(answer, "10.0.0.66") != sees {
			t.Errorf("%s: %d %s", who, code, answer)
		}
	}
}

func TestAHoldInAnotherClusterShowsInPlansAndBlame(t *testing.T) {
	in, _ := startFleet(t)
	const bad = `"hostname": "*", "prefix": "/web/", "service": "10.0.0.66"`
	in.tell(in.east.put(v3, "Mapping", "web", spec(bad)))
	in.is("east:mapping/web", projector.DeliveryServed, "")
	dana := in.holderOf("west/default")
	if code, answer := in.ask(dana, `POST /v1/rollback {"objects":["mapping/web"],"reason":"x"}`); code != http.StatusOK {
		t.Fatalf("%d %s", code, answer)
	}
	in.arrives(httpapi.Wait{}, projector.DeliveryServed, "")

	for fields, note := range map[string]string{bad: "would be held", slowWeb: "corrected in cluster east too"} {
		_, answer := in.ask(dana, "POST "+httpapi.PlanPath+` {"objects":[{"group":"getambassador.io","kind":"Mapping","namespace":"default","name":"web",
			"object":{"apiVersion":"getambassador.io/v3alpha1","kind":"Mapping","metadata":{"name":"web","namespace":"default"},"spec":{`+fields+`}}}]}`)
		var plan httpapi.FilePlan
		if err := json.Unmarshal([]byte(answer), &plan); err != nil || !strings.Contains(fmt.Sprint(plan.Notes), note) || plan.Same != (fields == bad) {
			t.Errorf("want the note %q: %s, %v", note, answer, err)
		}
	}
	_, answer := in.ask(dana, `POST /v1/blame/request {"request":{"method":"GET","scheme":"http","authority":"shop.example","path":"/web/"}}`)
	if !strings.Contains(answer, "h1") {
		t.Errorf("the blame does not name the hold: %s", answer)
	}
}
