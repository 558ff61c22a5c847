package httpapi_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/pki"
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

func TestARollbackThatAnotherClusterOverrulesIsRefused(t *testing.T) {
	in, west := startFleet(t)
	const bad = `"hostname": "*", "prefix": "/web/", "service": "web", "timeout_ms": 1`
	in.tell(in.east.put(v3, "Mapping", "web", spec(bad)), west.put(v3, "Mapping", "web", spec(bad)))
	in.is("east:mapping/web", projector.DeliveryServed, "")
	in.is("west:mapping/web", projector.DeliveryServed, "")

	const rollback = `POST /v1/rollback {"objects":["mapping/web"],"reason":"x"}`
	code, answer := in.ask(in.holderOf("west/default"), rollback)
	if code == http.StatusOK || !strings.Contains(answer, "in cluster east would still be served") {
		t.Fatalf("%d %s", code, answer)
	}
	_, answer = in.ask(in.holderOf("east/default"), `POST /v1/rollback/plan {"objects":["mapping/web"]}`)
	if !strings.Contains(answer, "the copies in cluster west are not rolled back") {
		t.Errorf("the east's plan: %s", answer)
	}
	for _, who := range []pki.Namespaces{"east/default", "west/default"} {
		if code, answer := in.ask(in.holderOf(who), rollback); code != http.StatusOK {
			t.Fatalf("%s: %d %s", who, code, answer)
		}
	}
}

func TestAHarmlessDifferenceBetweenCopiesStopsNoRollback(t *testing.T) {
	in, west := startFleet(t)
	in.tell(in.east.put(v3, "Mapping", "web", spec(`"hostname": "*", "prefix": "/web/", "service": "web", "timeout_ms": 5000`)),
		west.put(v3, "Mapping", "web", spec(`"hostname": "*", "prefix": "/web/api/", "service": "web"`)))
	in.is("east:mapping/web", projector.DeliveryServed, "")
	in.is("west:mapping/web", projector.DeliveryServed, "")
	if code, answer := in.ask(in.holderOf("west/default"), `POST /v1/rollback {"objects":["mapping/web"],"reason":"x"}`); code != http.StatusOK {
		t.Errorf("%d %s", code, answer)
	}
}
