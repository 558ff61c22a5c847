package server_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

const webKey = "east:Mapping.getambassador.io/default/web"

// stamped is the Mapping web with a timeout, as a tool applies it with a commit.
func (s *cluster) stamped(commit string, timeout int) ledger.Incoming {
	return s.put(v3, "Mapping", "web", map[string]any{
		"metadata": map[string]any{"name": "web", "namespace": "default", "annotations": map[string]any{"example.com/commit": commit}},
		"spec":     map[string]any{"hostname": "*", "prefix": "/web/", "service": "web", "timeout_ms": timeout},
	})
}

// settled waits until the newest revision is served and good, and what is
// recorded is compiled.
func (in *install) settled(after uint64) httpapi.Status {
	in.t.Helper()
	return in.waitStatus(func(s httpapi.Status) bool {
		return s.Target != nil && s.Newest > after && s.Target.Revision == s.Newest && s.InSync && s.LastGood == s.Newest
	})
}

// broken has a Mapping change for the worse, and returns the revision before that and
// the status after.
func (in *install) broken() (good uint64, s httpapi.Status) {
	in.t.Helper()
	in.tell(in.east.gateway()...)
	s = in.settled(0)
	in.tell(in.east.stamped("c1", 5000))
	good = in.settled(s.Newest).Newest
	in.tell(in.east.stamped("c2", 300))
	return good, in.settled(good)
}

// TestRollback goes back for one object, against a source that goes on.
func TestRollback(t *testing.T) {
	in := start(t)
	c, ctx := in.client(pki.Operator), t.Context()
	in.tell(in.east.gateway()...)
	s := in.settled(0)
	in.tell(in.east.stamped("c1", 5000))
	s = in.settled(s.Newest)
	good := s.Newest
	in.tell(in.east.put(v3, "Host", "web", map[string]any{"spec": map[string]any{"hostname": "web.example.com"}}))
	s = in.settled(s.Newest)
	in.tell(in.east.stamped("c2", 300))
	s = in.settled(s.Newest)
	in.tell(in.east.mapping("other", "web"))
	s = in.settled(s.Newest)

	p, err := c.PlanRollback(ctx, httpapi.RollbackCommand{To: good, Objects: []string{"mapping/web"}})
	if err != nil {
		t.Fatal(err)
	}
	want := command.PlannedObject{
		What: "changed", By: "alice", BySource: "file", GitRevision: "c2",
		Fields: []projector.Field{{Path: "spec.timeout_ms", Bad: json.RawMessage("300"), Good: json.RawMessage("5000")}},
	}
	if len(p.Objects) != 1 {
		t.Fatalf("plan: %+v", p)
	}
	got := p.Objects[0]
	if got.Object.String() != webKey || got.Serving.IsZero() || got.ServingPosition == 0 || got.Position <= got.ServingPosition || got.At.IsZero() {
		t.Errorf("planned %+v", got)
	}
	got.Object, got.Serving, got.ServingPosition, got.Position, got.At = ledger.ObjectKey{}, ledger.Digest{}, 0, 0, time.Time{}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("planned (-want +got):\n%s", d)
	}
	if p.To != good || p.From != s.Newest || p.Digest == "" || p.ToAt.IsZero() || p.Edges != 1 || p.Envoys != 1 || !p.Compared || len(p.Effect) == 0 {
		t.Errorf("plan %+v", p)
	}
	if len(p.Effect) != 1 || p.Effect[0].Object != webKey || len(p.Missing)+len(p.Exposes)+len(p.Problems) > 0 {
		t.Errorf("effect %+v, missing %q, exposes %+v, problems %+v", p.Effect, p.Missing, p.Exposes, p.Problems)
	}
	// The same without a restore point: the version before the last change of meaning.
	again, err := c.PlanRollback(ctx, httpapi.RollbackCommand{Objects: []string{"web"}})
	if !errors.Is(err, httpapi.ErrInvalid) || !strings.Contains(err.Error(), "use the full name") || !strings.Contains(err.Error(), "\n  "+webKey) {
		t.Errorf("a word for a Mapping and a Host: %+v, %v", again.Objects, err)
	}
	if again, err = c.PlanRollback(ctx, httpapi.RollbackCommand{Objects: []string{"east:mapping/default/web"}}); err != nil {
		t.Fatal(err)
	}
	if len(again.Objects) != 1 || again.Objects[0].Serving != p.Objects[0].Serving || again.After != p.After {
		t.Errorf("plan without a restore point: %+v", again)
	}
	if _, err = c.Rollback(ctx, httpapi.RollbackCommand{To: good, Objects: []string{"mapping/web"}, Expect: again.Digest + "x", Reason: "5xx"}); !errors.Is(err, httpapi.ErrRefused) {
		t.Errorf("a rollback to another plan than was seen: %v", err)
	}
	a, err := c.Rollback(ctx, httpapi.RollbackCommand{To: good, Objects: []string{"mapping/web"}, Expect: p.Digest, Reason: "5xx", Until: time.Now().Add(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	if a.Hold != "h1" || a.Objects != 1 || a.Position == 0 {
		t.Errorf("answer %+v", a)
	}
	s = in.waitStatus(func(s httpapi.Status) bool { return s.Position >= uint64(a.Position) && s.InSync })
	if s.Target.Fingerprint != p.After.String() {
		t.Errorf("served is %s, planned was %s", s.Target.Fingerprint, p.After)
	}
	if s.State != httpapi.Held || !strings.Contains(s.Sentence, "in sync, 1 hold") || len(s.Holds) != 1 {
		t.Errorf("held: %q %+v", s.Sentence, s.Holds)
	}

	// A new stamp changes nothing of it, and says who holds what.
	in.tell(in.east.stamped("c3", 300))
	s = in.waitStatus(func(now httpapi.Status) bool { return now.Position > s.Position })
	h, err := c.Hold(ctx, "", "h1")
	if err != nil {
		t.Fatal(err)
	}
	if h.Kind != "object" || h.Held != 1 || h.Count != 1 || h.Revision != good || h.By != "tester" || h.Reason != "5xx" || h.Until.IsZero() || h.Next.Command() != "‹chancery hold release h1›" {
		t.Errorf("hold %+v", h)
	}
	if len(h.Objects) != 1 || h.Objects[0].State != "held" || h.Objects[0].Object != webKey || len(h.Objects[0].Fields) != 1 || string(h.Objects[0].Fields[0].Bad) != "300" {
		t.Errorf("held objects %+v", h.Objects)
	}
	one := get[httpapi.Object](t, c, "/v1/objects/east/Mapping.getambassador.io/default/web")
	if one.State != "held" || one.Hold == nil || one.Hold.ID != "h1" || one.Hold.Trial || one.Serving != p.Objects[0].Serving.String() {
		t.Errorf("object %+v, hold %+v", one, one.Hold)
	}

	// Its end is moved.
	until := time.Now().Add(48 * time.Hour).UTC().Truncate(time.Second)
	if _, err = c.Extend(ctx, "h1", httpapi.ExtendCommand{Until: until, Reason: "the weekend"}); err != nil {
		t.Fatal(err)
	}
	if h, err = c.Hold(ctx, "", "h1"); err != nil || !h.Until.Equal(until) {
		t.Errorf("extended to %s, %v; want %s", h.Until, err, until)
	}
	if _, err = c.Extend(ctx, "h9", httpapi.ExtendCommand{Reason: "test", Until: until}); !errors.Is(err, httpapi.ErrRefused) {
		t.Errorf("extend of a hold that is not there: %v", err)
	}

	// The fix ends it.
	in.tell(in.east.stamped("c4", 2000))
	in.waitStatus(func(s httpapi.Status) bool { return len(s.Holds) == 0 && s.State == httpapi.Serving })
	if _, err = c.Hold(ctx, "", "h1"); !errors.Is(err, httpapi.ErrNotFound) || !strings.Contains(err.Error(), "chancery hold ls") {
		t.Errorf("a hold that has ended: %v", err)
	}
	for kind, texts := range map[string][]string{
		"hold": {"h1: hold of " + webKey, "as of r"}, "extend": {"h1 ends at " + until.Format(time.DateTime)}, "release": {"h1", "edited"},
	} {
		l, err := c.History(ctx, url.Values{"type": {kind}})
		if err != nil {
			t.Fatal(err)
		}
		if len(l.Items) != 1 {
			t.Errorf("history of %s: %+v", kind, l.Items)
			continue
		}
		for _, text := range texts {
			if !strings.Contains(l.Items[0].Summary.String(), text) {
				t.Errorf("history of %s says %q, not %q", kind, l.Items[0].Summary, text)
			}
		}
	}
}

// TestRollbackOfADeletion brings a Mapping back that was deleted.
func TestRollbackOfADeletion(t *testing.T) {
	in := start(t)
	c, ctx := in.client(pki.Operator), t.Context()
	in.tell(append(in.east.gateway(), in.east.mapping("gone", "web"))...) // at once: it is one revision
	s := in.settled(0)
	in.tell(in.east.remove("Mapping", "gone"))
	s = in.settled(s.Newest)
	p, err := c.PlanRollback(ctx, httpapi.RollbackCommand{Objects: []string{"mapping/default/gone"}})
	if err != nil {
		t.Fatal(err)
	}
	if len(p.Objects) != 1 || p.Objects[0].What != "deleted" || p.Objects[0].Serving.IsZero() {
		t.Fatalf("plan %+v", p)
	}
	a, err := c.Rollback(ctx, httpapi.RollbackCommand{Objects: []string{"mapping/default/gone"}, Expect: p.Digest, Consent: true, Reason: "an accident"})
	if err != nil {
		t.Fatal(err)
	}
	in.waitStatus(func(s httpapi.Status) bool { return s.Position >= uint64(a.Position) && s.InSync })
	one := get[httpapi.Object](t, c, "/v1/objects/east/Mapping/default/gone")
	if !one.Deleted || one.State != "held" || one.Hold == nil || one.Serving != p.Objects[0].Serving.String() || !strings.Contains(string(one.Canonical), `"/gone/"`) {
		t.Errorf("object %+v", one)
	}
	if l := get[httpapi.List[httpapi.Object]](t, c, "/v1/objects?state=held"); len(l.Items) != 1 {
		t.Errorf("held objects: %+v", l.Items)
	}
	in.tell(in.east.mapping("gone", "web"))
	in.waitStatus(func(s httpapi.Status) bool { return len(s.Holds) == 0 })
}

// TestFreeze lets changes wait, and lets them go.
func TestFreeze(t *testing.T) {
	in := start(t)
	c, ctx := in.client(pki.Operator), t.Context()
	in.tell(in.east.gateway()...)
	s := in.settled(0)
	if _, err := c.Freeze(ctx, httpapi.FreezeCommand{Cluster: "north", Reason: "x"}); !errors.Is(err, httpapi.ErrRefused) {
		t.Errorf("a freeze of a cluster that is not there: %v", err)
	}
	if _, err := c.Freeze(ctx, httpapi.FreezeCommand{Namespace: "nowhere", Reason: "x"}); !errors.Is(err, httpapi.ErrRefused) {
		t.Errorf("a freeze of a namespace that is not there: %v", err)
	}
	a, err := c.Freeze(ctx, httpapi.FreezeCommand{Namespace: "default", Until: time.Now().Add(time.Hour), Reason: "the sale"})
	if err != nil {
		t.Fatal(err)
	}
	in.tell(in.east.mapping("web", "other.example.com"), in.east.mapping("new", "web"))
	s = in.waitStatus(func(s httpapi.Status) bool { return len(s.Holds) == 1 && s.Holds[0].Held == 2 })
	if h := s.Holds[0]; h.ID != a.Hold || h.Kind != "freeze" || h.Namespace != "default" || h.Next.Command().String() != "chancery unfreeze "+a.Hold {
		t.Errorf("hold %+v", h)
	}
	if !strings.Contains(s.Sentence, "1 hold") || s.Target.Revision != 1 {
		t.Errorf("frozen: %q, r%d", s.Sentence, s.Target.Revision)
	}
	h, err := c.Hold(ctx, "", a.Hold)
	if err != nil {
		t.Fatal(err)
	}
	var waiting []string
	for _, o := range h.Objects {
		waiting = append(waiting, o.State+" "+o.Object)
	}
	if d := cmp.Diff([]string{"held east:Mapping.getambassador.io/default/new", "held " + webKey}, waiting); d != "" {
		t.Errorf("the queue (-want +got):\n%s", d)
	}
	if _, err := c.Release(ctx, a.Hold, httpapi.ReleaseCommand{Reason: "over"}); err != nil {
		t.Fatal(err)
	}
	if s = in.settled(1); s.State != httpapi.Serving {
		t.Errorf("unfrozen: %+v", s)
	}
	l, err := c.History(ctx, url.Values{"type": {"hold"}})
	if err != nil || len(l.Items) != 1 || !strings.HasPrefix(l.Items[0].Summary.String(), a.Hold+": freeze of namespace default, until ") {
		t.Errorf("history %+v, %v", l.Items, err)
	}
}

// TestRollbackBounds asks for what there is not, and too much.
func TestRollbackBounds(t *testing.T) {
	in := start(t)
	c, ctx := in.client(pki.Operator), t.Context()
	if _, err := c.PlanRollback(ctx, httpapi.RollbackCommand{}); !errors.Is(err, httpapi.ErrRefused) {
		t.Errorf("with nothing served: %v", err)
	}
	in.tell(in.east.gateway()...)
	in.settled(0)
	if _, err := c.Label(ctx, httpapi.LabelCommand{Reason: "test", Name: "first", Revision: 1}); err != nil {
		t.Fatal(err)
	}
	if p, err := c.PlanRollback(ctx, httpapi.RollbackCommand{Pin: true, Label: "first"}); err != nil || p.To != 1 {
		t.Errorf("a pin to a label: %+v, %v", p, err)
	}
	if _, err := c.PlanRollback(ctx, httpapi.RollbackCommand{Pin: true, Label: "none"}); !errors.Is(err, httpapi.ErrNotFound) {
		t.Errorf("a pin to a label that is not: %v", err)
	}
	if p, err := c.PlanRollback(ctx, httpapi.RollbackCommand{Label: "first"}); err != nil || p.To != 1 || len(p.Objects) != 0 {
		t.Errorf("a plan to a label: %+v, %v", p, err)
	}
	for name, x := range map[string]struct {
		ask  httpapi.RollbackCommand
		want error
	}{
		"an object that never was":        {httpapi.RollbackCommand{Reason: "test", Objects: []string{"mapping/none"}}, httpapi.ErrNotFound},
		"an object without a name":        {httpapi.RollbackCommand{Reason: "test", Objects: []string{"mapping/"}}, httpapi.ErrInvalid},
		"a Secret":                        {httpapi.RollbackCommand{Reason: "test", Objects: []string{"secret/tls"}}, httpapi.ErrNotFound},
		"a long name":                     {httpapi.RollbackCommand{Reason: "test", Objects: []string{strings.Repeat("x", 2000)}}, httpapi.ErrInvalid},
		"too many":                        {httpapi.RollbackCommand{Reason: "test", Objects: strings.Split(strings.Repeat("x,", 200), ",")}, httpapi.ErrInvalid},
		"a revision that is not":          {httpapi.RollbackCommand{Reason: "test", To: 99}, httpapi.ErrRefused},
		"a label that is not":             {httpapi.RollbackCommand{Reason: "test", Label: "none"}, httpapi.ErrNotFound},
		"a revision and a label":          {httpapi.RollbackCommand{Reason: "test", To: 1, Label: "first"}, httpapi.ErrInvalid},
		"the label of what is":            {httpapi.RollbackCommand{Reason: "test", Label: "first", Objects: []string{"mapping/none"}}, httpapi.ErrNotFound},
		"no earlier revision":             {httpapi.RollbackCommand{Reason: "test"}, httpapi.ErrRefused},
		"two restore points":              {httpapi.RollbackCommand{Reason: "test", To: 1, Position: 2}, httpapi.ErrRefused},
		"a restore point that is to come": {httpapi.RollbackCommand{Reason: "test", Position: 1 << 40}, httpapi.ErrRefused},
		"another fleet":                   {httpapi.RollbackCommand{Reason: "test", Fleet: "other", Objects: []string{"mapping/web"}}, httpapi.ErrNotFound},
		"another fleet, all":              {httpapi.RollbackCommand{Reason: "test", Fleet: "other"}, httpapi.ErrNotFound},
		"a digest that is too long":       {httpapi.RollbackCommand{Reason: "test", Expect: strings.Repeat("x", 200)}, httpapi.ErrInvalid},
	} {
		if _, err := c.PlanRollback(ctx, x.ask); !errors.Is(err, x.want) {
			t.Errorf("a plan for %s: %v, want %v", name, err, x.want)
		}
		if _, err := c.Rollback(ctx, x.ask); !errors.Is(err, x.want) {
			t.Errorf("a rollback for %s: %v, want %v", name, err, x.want)
		}
	}
	for _, path := range []string{"/v1/rollback", "/v1/rollback/plan", "/v1/freezes", "/v1/holds/h1/extend"} {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, in.url+path, strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := in.web(pki.Edge).Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if _ = resp.Body.Close(); resp.StatusCode != http.StatusForbidden {
			t.Errorf("%s as an edge: %s", path, resp.Status)
		}
	}
}

// TestANameInDNSIsNotMissing: only a Service that existed at the restore point can be gone.
func TestANameInDNSIsNotMissing(t *testing.T) {
	in := start(t)
	in.tell(in.east.gateway()...)
	in.tell(in.east.mapping("shop", "shop.example"))
	good := in.settled(0).Newest
	in.tell(in.east.mapping("shop", "10.0.0.9"), in.east.mapping("web", "10.0.0.9"),
		in.east.Delete(ledger.ObjectKey{Cluster: "east", Kind: "Service", Namespace: "default", Name: "web"}))
	in.settled(good)
	p, err := in.client(pki.Operator).PlanRollback(t.Context(), httpapi.RollbackCommand{To: good, Objects: []string{"mapping/shop", "mapping/web"}})
	if err != nil || len(p.Objects) != 2 || len(p.Missing) != 1 || !strings.Contains(p.Missing[0].String(), "Service default/web") {
		t.Errorf("%d objects, missing %q: %v", len(p.Objects), p.Missing, err)
	}
}
