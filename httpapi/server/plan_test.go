package server_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/analyse/plan"
)

// TestPlanFiles asks a running install what objects would do, puts them, and
// asks again, also against the revision from before.
func TestPlanFiles(t *testing.T) {
	in := start(t)
	c := in.client(pki.Operator)
	ctx := t.Context()
	in.tell(in.east.gateway()...)
	before := in.served(1)
	other := httpapi.PlanObject{
		Group: "getambassador.io", Kind: "Mapping", Namespace: "default", Name: "other",
		Object: json.RawMessage(`{"apiVersion":"getambassador.io/v3alpha1","kind":"Mapping","metadata":{"name":"other","namespace":"default"},"spec":{"hostname":"*","prefix":"/other/","service":"web"}}`),
	}
	command := httpapi.PlanFilesCommand{Objects: []httpapi.PlanObject{other}}
	added := func(p httpapi.FilePlan) bool {
		i := slices.IndexFunc(p.Objects, func(o plan.Effect) bool {
			return o.Key == "east:Mapping.getambassador.io/default/other" && o.What == plan.New
		})
		return i >= 0 && slices.ContainsFunc(p.Objects[i].Parts, func(d explain.Difference) bool { return d.Kind == explain.RoutePart && d.Change == explain.Added })
	}
	p, err := c.PlanFiles(ctx, command)
	if err != nil {
		t.Fatal(err)
	}
	if p.Same || p.Cluster != "east" || p.Against != "live" || p.Routes != p.RoutesBefore+1 || !added(p) {
		t.Errorf("plan %+v", p)
	}
	if s := in.waitStatus(func(s httpapi.Status) bool { return s.InSync }); s.Target.Revision != before.Target.Revision {
		t.Errorf("a plan changed what is served: r%d", s.Target.Revision)
	}

	in.tell(in.east.put(v3, "Mapping", "other", map[string]any{"spec": map[string]any{"hostname": "*", "prefix": "/other/", "service": "web"}}))
	in.waitStatus(func(s httpapi.Status) bool {
		p, err = c.PlanFiles(ctx, command)
		return err == nil && p.Same && s.InSync && s.Target.Revision > 1
	})
	if len(p.Objects) > 0 {
		t.Errorf("after it was done: %+v", p.Objects)
	}
	command.Against = 1
	if p, err = c.PlanFiles(ctx, command); err != nil || p.Same || p.Against != "r1" || !added(p) {
		t.Errorf("against r1: %+v, %v", p, err)
	}

	for _, wrong := range []struct {
		change func(*httpapi.PlanFilesCommand)
		err    error
		says   string
	}{
		{func(p *httpapi.PlanFilesCommand) { p.Against = 77 }, httpapi.ErrNotFound, "no revision r77"},
		{func(p *httpapi.PlanFilesCommand) { p.Cluster = "west" }, httpapi.ErrNotFound, "known: east"},
		{func(p *httpapi.PlanFilesCommand) { p.Objects = []httpapi.PlanObject{{Kind: "Mapping"}} }, httpapi.ErrInvalid, ""},
	} {
		command := command
		wrong.change(&command)
		if _, err := c.PlanFiles(ctx, command); !errors.Is(err, wrong.err) || !strings.Contains(err.Error(), wrong.says) {
			t.Errorf("%+v: %v", command, err)
		}
	}
	for _, misspelt := range []string{`{"objects":[],"prnue":true}`, `{"objects":[{"kind":"Mapping","name":"a","nmaespace":"b","object":{}}]}`} {
		if code, answer := in.ask(in.web(pki.Operator), "POST "+httpapi.PlanPath+" "+misspelt); code/100 != 4 || !strings.Contains(answer, "unknown field") {
			t.Errorf("%s: %d %s", misspelt, code, answer)
		}
	}
	// More than other requests may bring.
	large := other
	large.Object = json.RawMessage(strings.Replace(string(other.Object), `"spec":{`, `"spec":{"docs":{"display_name":"`+strings.Repeat("x", 200<<10)+`"},`, 1))
	command = httpapi.PlanFilesCommand{Objects: []httpapi.PlanObject{large}}
	if p, err = c.PlanFiles(ctx, command); err != nil || !p.Same || len(p.Objects) != 1 || p.Objects[0].What != plan.Changed {
		t.Errorf("a large object: %+v, %v", p, err)
	}
}

// TestPlanFilesAgainstWhatWasHeld: of a revision in which a hold served another
// version, that version is what a change is compared with.
func TestPlanFilesAgainstWhatWasHeld(t *testing.T) {
	in := start(t)
	c, ctx := in.client(pki.Operator), t.Context()
	good, s := in.broken()
	if _, err := c.Rollback(ctx, httpapi.RollbackCommand{To: good, Objects: []string{"mapping/web"}, Reason: "5xx"}); err != nil {
		t.Fatal(err)
	}
	s = in.settled(s.Newest)
	p, err := c.PlanFiles(ctx, httpapi.PlanFilesCommand{Against: s.Target.Revision, Objects: []httpapi.PlanObject{{
		Group: "getambassador.io", Kind: "Mapping", Namespace: "default", Name: "web",
		Object: json.RawMessage(`{"apiVersion":"getambassador.io/v3alpha1","kind":"Mapping","metadata":{"name":"web","namespace":"default"},"spec":{"hostname":"*","prefix":"/web/","service":"web","timeout_ms":5000}}`),
	}}})
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range p.Objects {
		if len(o.Parts) > 0 {
			t.Errorf("%s would change %+v, but it is held", o.Key, o.Parts)
		}
	}
}

func TestAPlanSaysWhetherAHoldEnds(t *testing.T) {
	in := start(t)
	c := in.client(pki.Operator)
	in.serve(in.east.gateway()...)
	in.serve(in.east.mapping("web", "10.0.0.2"))
	if _, err := c.Rollback(t.Context(), httpapi.RollbackCommand{Objects: []string{"mapping/web"}, Reason: "5xx"}); err != nil {
		t.Fatal(err)
	}
	in.arrives(httpapi.Wait{Object: "mapping/web"}, projector.DeliveryHeld, "h1")
	for service, note := range map[string]string{"10.0.0.2": "stays held", "10.0.0.3": "hold h1 ends"} {
		p, err := c.PlanFiles(t.Context(), httpapi.PlanFilesCommand{Objects: []httpapi.PlanObject{{
			Group: "getambassador.io", Kind: "Mapping", Namespace: "default", Name: "web",
			Object: json.RawMessage(`{"apiVersion":"getambassador.io/v3alpha1","kind":"Mapping","metadata":{"name":"web","namespace":"default"},
				"spec":{"hostname":"*","prefix":"/web/","service":"` + service + `","timeout_ms":5000}}`),
		}}})
		if err != nil || len(p.Notes) != 1 || !strings.Contains(p.Notes[0].String(), note) || p.Same != (note == "stays held") {
			t.Errorf("%s: %+v, %v", service, p, err)
		}
	}
}
