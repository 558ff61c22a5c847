package server_test

import (
	"encoding/json"
	"errors"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/test/hubtest"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/projector"
)

// arrives asks until a wait has the wanted answer, with a text in its message. Any other final answer is an error.
func (in *install) arrives(w httpapi.Wait, want projector.Delivery, text string, files ...httpapi.PlanObject) {
	in.t.Helper()
	c := in.client(pki.Operator)
	w.TimeoutMS = 100
	for deadline := time.Now().Add(patience); ; {
		a, err := c.Wait(in.t.Context(), w, files)
		switch {
		case err != nil:
			in.t.Fatal(err)
		case a.Delivery == want && strings.Contains(a.Text().String(), text):
			return
		case a.Delivery != projector.DeliveryWaiting || time.Now().After(deadline):
			in.t.Fatalf("wait %+v: %s %q, want %s %q", w, a.Delivery, a.Message, want, text)
		}
	}
}

// is checks that wait, get and history give the same answer about an object.
func (in *install) is(object string, want projector.Delivery, text string) {
	in.t.Helper()
	in.isAfter(string(want), object, want, text)
}

// isAfter is like is, for a version that had another outcome at its time.
func (in *install) isAfter(outcome, object string, want projector.Delivery, text string) {
	in.t.Helper()
	in.arrives(httpapi.Wait{Object: object}, want, text)
	c := in.client(pki.Operator)
	var l httpapi.List[httpapi.Object]
	if err := c.Get(in.t.Context(), "/v1/objects", url.Values{"object": {object}}, &l); err != nil {
		in.t.Fatal(err)
	}
	if o := l.Items[0]; o.Delivery != want || !strings.Contains(o.Reason.String(), text) {
		in.t.Errorf("get %s: %s %q, want %s %q", object, o.Delivery, o.Reason, want, text)
	}
	h, err := c.History(in.t.Context(), url.Values{"object": {object}, "type": {"put"}})
	if err != nil {
		in.t.Fatal(err)
	}
	got := strings.Replace(h.Items[0].Result(), "promoted", "served", 1)
	if !strings.HasSuffix(got, outcome) {
		in.t.Errorf("history of %s: %q, want %s", object, got, outcome)
	}
}

func spec(fields string) map[string]any {
	return map[string]any{"spec": json.RawMessage("{" + fields + "}")}
}

func TestAMappingWithoutAHostIsNotServed(t *testing.T) {
	in := start(t)
	in.tell(in.east.gateway()...)
	in.is("mapping/web", projector.DeliveryServed, "")
	in.arrives(httpapi.Wait{Promoted: true}, projector.DeliveryServed, "")

	in.tell(in.east.put(v3, "Host", "all", spec(`"hostname": "a.test", "requestPolicy": {"insecure": {"action": "Route"}}`)))
	in.tell(in.east.put(v3, "Mapping", "b", spec(`"hostname": "b.test", "prefix": "/", "service": "web"`)))
	in.is("mapping/b", projector.DeliveryInactive, `no Host covers hostname "b.test"`)
	in.arrives(httpapi.Wait{}, projector.DeliveryInactive, "default/b is inactive")
	in.arrives(httpapi.Wait{Namespace: "other"}, projector.DeliveryServed, "")

	// A Mapping is judged only when the other objects of its file are recorded too.
	const host = `"hostname": "b.test", "requestPolicy": {"insecure": {"action": "Route"}}`
	file := func(kind, name, fields string) httpapi.PlanObject {
		o := `{"apiVersion": "` + v3 + `", "kind": "` + kind + `", "metadata": {"name": "` + name + `"}, "spec": {` + fields + `}}`
		return httpapi.PlanObject{Group: "getambassador.io", Kind: kind, Namespace: "default", Name: name, Object: json.RawMessage(o)}
	}
	files := []httpapi.PlanObject{file("Mapping", "b", `"hostname": "b.test", "prefix": "/", "service": "web"`), file("Host", "b", host)}
	in.arrives(httpapi.Wait{}, projector.DeliveryWaiting, "Host.getambassador.io/default/b is not recorded yet", files...)
	in.tell(in.east.put(v3, "Host", "b", spec(host)))
	in.arrives(httpapi.Wait{}, projector.DeliveryServed, "", files...)
	in.arrives(httpapi.Wait{}, projector.DeliveryWaiting, "not recorded as the file has it", file("Host", "b", `"hostname": "b.test"`))
}

func TestAWaitEndsWhenTheVersionIsProved(t *testing.T) {
	var in *install
	var withheld atomic.Pointer[projector.Target]
	var mute atomic.Bool
	in = start(t, func(c *hub.Config) {
		c.Announce = func(s projector.SignedTarget) {
			if withheld.Store(&s.Target); !mute.Load() {
				in.Say(hubtest.Serves(s.Target))
			}
		}
	})
	in.tell(in.east.gateway()...)
	in.is("mapping/web", projector.DeliveryServed, "")
	mute.Store(true)
	in.tell(in.east.mapping("web", "10.0.0.9"))
	in.waitStatus(func(s httpapi.Status) bool { return s.Target.Revision == 2 })
	in.is("mapping/web", projector.DeliveryWaiting, "")
	in.arrives(httpapi.Wait{}, projector.DeliveryWaiting, "")
	in.is("host/all", projector.DeliveryServed, "")

	// More clients than may wait at once: all get an answer.
	c, answers := in.client(pki.Operator), make(chan httpapi.Arrival)
	const clients = 70
	for range clients {
		go func() {
			a, err := c.Wait(t.Context(), httpapi.Wait{Object: "mapping/web", TimeoutMS: 20_000}, nil)
			if err != nil {
				t.Error(err)
			}
			answers <- a
		}()
	}
	if a := <-answers; a.Delivery != projector.DeliveryWaiting {
		t.Errorf("before the proof: %+v", a)
	}
	mute.Store(false)
	in.Say(hubtest.Serves(*withheld.Load()))
	served := 0
	for range clients - 1 {
		if a := <-answers; a.Delivery == projector.DeliveryServed {
			served++
		}
	}
	if served == 0 {
		t.Error("no request waited for the proof")
	}
	if _, err := c.Wait(t.Context(), httpapi.Wait{TimeoutMS: 60_000}, nil); !errors.Is(err, httpapi.ErrInvalid) {
		t.Errorf("a wait of a minute: %v", err)
	}
}

func TestAHeldVersionIsNotServed(t *testing.T) {
	in := start(t)
	in.tell(in.east.gateway()...)
	in.served(1)
	in.tell(in.east.mapping("web", "10.0.0.9"))
	in.served(2)
	c := in.client(pki.Operator)
	for _, rollback := range []httpapi.RollbackCommand{{To: 1, Reason: "5xx"}, {To: 1, Pin: true, Reason: "5xx"}} {
		a, err := c.Rollback(t.Context(), rollback)
		if err != nil {
			t.Fatal(err)
		}
		in.arrives(httpapi.Wait{Decision: uint64(a.Position)}, projector.DeliveryServed, "")
		if s, err := c.Status(t.Context(), ""); err != nil || s.Target.Position < uint64(a.Position) {
			t.Errorf("the wait for %s ended before its target: %+v, %v", a.Hold, s.Target, err)
		}
		in.isAfter("served", "mapping/web", projector.DeliveryHeld, "chancery hold release "+a.Hold)
		in.is("host/all", projector.DeliveryServed, "")
		if a, err = c.Release(t.Context(), a.Hold, httpapi.ReleaseCommand{Reason: "over"}); err != nil {
			t.Fatal(err)
		}
		in.arrives(httpapi.Wait{Decision: uint64(a.Position)}, projector.DeliveryServed, "")
		in.is("mapping/web", projector.DeliveryServed, "")
		in.arrives(httpapi.Wait{Promoted: true}, projector.DeliveryServed, "")
	}
}

func TestAVersionIsNotServedInAClusterThatIsCutOff(t *testing.T) {
	var ahead atomic.Int64
	in := start(t, func(c *hub.Config) {
		c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	})
	in.tell(in.east.gateway()...)
	in.served(1)
	own := func() {
		s := in.Said()
		s.Edge = "east/a"
		in.Hub.Status(s)
	}
	own()
	in.waitStatus(func(s httpapi.Status) bool { return len(s.Edges) == 2 })
	ahead.Store(int64(20 * time.Minute))
	in.waitStatus(func(s httpapi.Status) bool { return !s.Clusters[0].CutOff.IsZero() && s.Served == 1 })

	in.tell(in.east.mapping("new", "web"))
	in.is("mapping/new", projector.DeliveryWaiting, "cluster east is cut off")
	own()
	in.is("mapping/new", projector.DeliveryServed, "")
}

const ownAPI = "chancery.dev/v1alpha1"

// startFleet starts an install with the clusters east and west, whose Fleet shares the namespace default.
func startFleet(t *testing.T) (in *install, west *cluster) {
	t.Helper()
	in, west = start(t, func(c *hub.Config) {
		c.Clusters = append(c.Clusters, ledger.ClusterAddedData{Cluster: "west", Key: ledgertest.Public("west"), Source: "dir:west"})
		c.Settings.Compile.Home = projector.Place{Cluster: "east", Namespace: "default"}
	}), newCluster("west")
	in.tell(in.east.put(ownAPI, "Fleet", "default",
		spec(`"clusters": [{"name": "east"}, {"name": "west"}], "sharedNamespaces": ["default"], "pause": "0s"`)))
	in.tell(in.east.gateway()...)
	in.tell(west.Begin())
	in.tell(west.gateway()...)
	in.arrives(httpapi.Wait{}, projector.DeliveryServed, "")
	return in, west
}

func TestDeletingAFleet(t *testing.T) {
	in, _ := startFleet(t)
	in.is("fleet/default", projector.DeliveryServed, "")
	c := in.client(pki.Operator)
	newestSettings := func() httpapi.Event {
		l, err := c.History(t.Context(), url.Values{"type": {"settings"}})
		if err != nil {
			t.Fatal(err)
		}
		return l.Items[0]
	}
	before := newestSettings()

	k := ledger.ObjectKey{Cluster: "east", Group: "chancery.dev", Kind: "Fleet", Namespace: "default", Name: "default"}
	in.tell(in.east.Sign(ledger.Event{Type: ledger.ObjectDelete, Subject: k.Subject(), Object: k, Actor: ledger.Actor{Name: "alice"}}))
	in.arrives(httpapi.Wait{}, projector.DeliveryServed, "")
	findings := get[httpapi.List[httpapi.Finding]](t, c, "/v1/findings?kind=Fleet")
	if len(findings.Items) != 1 || findings.Items[0].Code != string(projector.CodeFleetDeleted) {
		t.Errorf("findings of the deleted Fleet: %+v", findings.Items)
	}
	if now := newestSettings(); now.Position != before.Position {
		t.Errorf("the settings changed before the approval: %+v", now)
	}

	if _, err := c.ApproveDeletions(t.Context(), httpapi.ApproveDeletionsCommand{Reason: "test", Cluster: "east", All: true}); err != nil {
		t.Fatal(err)
	}
	in.waitStatus(func(httpapi.Status) bool { return newestSettings().Position > before.Position })
	if now := newestSettings(); now.By != "tester" || now.Reason != "a deletion was approved" {
		t.Errorf("the author of the settings: %+v", now)
	}
	// The namespace is no longer shared, so the second cluster loses its hostname.
	in.isAfter("served", "west:host/all", projector.DeliveryRejected, "CHY2004")
}
