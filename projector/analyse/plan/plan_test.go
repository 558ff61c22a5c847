package plan_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/diff"
	"github.com/chancery-dev/chancery/projector/analyse/plan"
	"github.com/chancery-dev/chancery/projector/apis"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/message"
)

// object makes an object; a spec is JSON.
func object(kind, name, spec string) *projector.Object {
	group, version := "getambassador.io", "getambassador.io/v3alpha1"
	if kind == "Service" {
		group, version = "", "v1"
	}
	raw := fmt.Appendf(nil, `{"apiVersion":%q,"kind":%q,"metadata":{"name":%q,"namespace":"default"},"spec":%s}`, version, kind, name, spec)
	k := ledger.ObjectKey{Cluster: "east", Group: group, Kind: kind, Namespace: "default", Name: name}
	return compile.Objects([]ledger.ObjectKey{k}, [][]byte{raw})[0]
}

func mapping(name, prefix, service string) *projector.Object {
	return object("Mapping", name, fmt.Sprintf(`{"hostname":"*","prefix":%q,"service":%q}`, prefix, service))
}

// base is a gateway with two Mappings.
func base(more ...*projector.Object) compile.Inputs {
	objects := []*projector.Object{
		object("Listener", "http", `{"port":8080,"protocol":"HTTP","securityModel":"XFP","hostBinding":{"namespace":{"from":"ALL"}}}`),
		object("Host", "all", `{"hostname":"*","requestPolicy":{"insecure":{"action":"Route"}}}`),
		object("Service", "web", `{"ports":[{"port":80}]}`), object("Service", "shop", `{"ports":[{"port":80}]}`),
		mapping("web", "/web/", "web"), mapping("shop", "/shop/", "shop"),
	}
	for i, o := range slices.Concat(objects, more) {
		o.Position, o.FirstPosition = ledger.Position(i+1), ledger.Position(i+1)
	}
	return compile.Inputs{Settings: projector.DefaultSettings(), Objects: slices.Concat(objects, more)}
}

// lines writes a plan as short lines.
func lines(p plan.Plan) []string {
	var out []string
	for _, o := range p.Objects {
		key := strings.NewReplacer("east:", "", ".getambassador.io/default", "").Replace(o.Key)
		out = append(out, strings.TrimSpace(fmt.Sprintf("%s %s: %s→%s", key, o.What, o.Before, o.State)))
		for _, d := range o.Parts {
			out = append(out, strings.TrimRight(fmt.Sprintf("  %s %s %s %s", d.Kind, d.Change, d.Name, message.Join(d.Details, "; ").String()), " "))
		}
		for _, f := range o.Findings {
			out = append(out, fmt.Sprintf("  says %s %s", f.Severity, f.Code))
		}
		for _, f := range o.Fixed {
			out = append(out, fmt.Sprintf("  mended %s", f.Code))
		}
	}
	return out
}

func TestMake(t *testing.T) {
	wrong := object("Mapping", "wrong", `{"hostname":"*","prefix":7,"service":"web"}`)
	for name, c := range map[string]struct {
		base   compile.Inputs
		change plan.Change
		want   []string
		errors int
	}{
		"nothing": {base(), plan.Change{Put: []*projector.Object{mapping("web", "/web/", "web")}}, nil, 0},
		"a route changes": {
			base(),
			plan.Change{Put: []*projector.Object{object("Mapping", "web", `{"hostname":"*","prefix":"/web/","service":"web","timeout_ms":500}`)}},
			[]string{"Mapping/web changed: accepted→accepted", "  route changed prefix /web/ to east/web:80 timeout 3s → timeout 500ms"},
			0,
		},
		"a new Mapping without a Service": {
			base(),
			plan.Change{Put: []*projector.Object{mapping("new", "/new/", "nobody")}},
			[]string{"Mapping/new new: →accepted", "  route added", "  upstream added", "  says warning CHY1001"},
			0,
		},
		"one that is wrong": {
			base(),
			plan.Change{Put: []*projector.Object{wrong}},
			[]string{"Mapping/wrong new: →rejected", "  says error CHY0002"},
			1,
		},
		"one that is wrong already": {
			base(wrong),
			plan.Change{Put: []*projector.Object{wrong}},
			[]string{"Mapping/wrong : rejected→rejected", "  says error CHY0002"},
			1,
		},
		"one that was wrong": {
			base(wrong),
			plan.Change{Put: []*projector.Object{mapping("wrong", "/right/", "web")}},
			[]string{"Mapping/wrong changed: rejected→accepted", "  route added", "  mended CHY0002"},
			0,
		},
		"what goes": {
			base(),
			plan.Change{Put: []*projector.Object{mapping("web", "/web/", "web")}, Prune: true},
			[]string{"Mapping/shop deleted: accepted→", "  route removed", "  upstream removed"},
			0,
		},
		"what another object loses": {
			base(),
			plan.Change{Put: []*projector.Object{object("Service", "web", `{"ports":[{"port":80}]}`)}, Prune: true},
			[]string{"Mapping/shop : accepted→accepted", "  says warning CHY1001", "Service/default/shop deleted: accepted→"},
			0,
		},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := plan.Make(c.base, c.change)
			if err != nil {
				t.Fatal(err)
			}
			got := lines(p)
			ok := len(got) == len(c.want)
			for i := 0; ok && i < len(got); i++ {
				ok = strings.HasPrefix(got[i], c.want[i])
			}
			if !ok {
				t.Errorf("got\n%s\nwant lines that begin\n%s", strings.Join(got, "\n"), strings.Join(c.want, "\n"))
			}
			if p.Errors() != c.errors {
				t.Errorf("%d errors, want %d", p.Errors(), c.errors)
			}
			exported := cmpopts.IgnoreUnexported(diff.Diff{})
			if again, err := plan.Make(c.base, c.change); err != nil || !cmp.Equal(p, again, exported) {
				t.Errorf("another plan of the same: %v, %s", err, cmp.Diff(p, again, exported))
			}
		})
	}
}

// TestPlanIsWhatHappens: a plan's fingerprint is that of compiling what there
// is after the change, and what a plan has put changes nothing a second time.
func TestPlanIsWhatHappens(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func(label string) []*projector.Object {
			out := map[string]*projector.Object{}
			for i := range rapid.IntRange(0, 6).Draw(t, label) {
				name := fmt.Sprintf("m%d", rapid.IntRange(0, 5).Draw(t, "name"))
				spec := rapid.SampledFrom([]string{
					`{"hostname":"*","prefix":"/a/","service":"web"}`, `{"hostname":"*","prefix":"/b/","service":"shop"}`,
					`{"hostname":"*","prefix":"/a/","service":"none","weight":20}`, `{"hostname":"*","prefix":7,"service":"web"}`,
					`{"hostname":"x.example.com","prefix":"/","service":"web","timeout_ms":10}`,
				}).Draw(t, fmt.Sprint("spec", i))
				out[name] = object("Mapping", name, spec)
			}
			var list []*projector.Object
			for _, o := range out {
				list = append(list, o)
			}
			slices.SortFunc(list, func(a, b *projector.Object) int { return a.Key.Compare(b.Key) })
			return list
		}
		in := base(draw("before")...)
		change := plan.Change{Put: draw("change"), Prune: rapid.Bool().Draw(t, "prune")}
		p, err := plan.Make(in, change)
		if err != nil {
			t.Fatal(err)
		}
		claims := compile.NewClaims(apis.All)
		tell := func(pos ledger.Position, e ledger.Type, changes ...projector.Change) {
			claims.Apply(pos, ledger.Event{ID: ledger.Origin{Cluster: "east"}, Type: e}, changes)
		}
		for _, o := range in.Objects {
			tell(o.Position, ledger.ObjectPut, projector.Change{Key: o.Key, After: o})
		}
		tell(0, ledger.SyncEnd)
		after := map[ledger.ObjectKey]*projector.Object{}
		put := map[ledger.ObjectKey]bool{}
		pos := ledger.Position(0)
		for _, o := range change.Put {
			put[o.Key] = true
		}
		for _, o := range in.Objects {
			pos = max(pos, o.Position)
			if !change.Prune || len(put) == 0 || o.Key.Kind != "Mapping" || put[o.Key] {
				after[o.Key] = o
			} else {
				tell(pos, ledger.ObjectDelete, projector.Change{Key: o.Key, Before: o})
			}
		}
		for _, o := range change.Put {
			n := *o
			pos++
			n.FirstPosition = pos
			was := after[o.Key]
			if was != nil {
				n.FirstPosition = was.FirstPosition
			}
			tell(pos, ledger.ObjectPut, projector.Change{Key: o.Key, Before: was, After: &n})
			after[o.Key] = &n
		}
		var list []*projector.Object
		for _, o := range after {
			list = append(list, o)
		}
		slices.SortFunc(list, func(a, b *projector.Object) int { return a.Key.Compare(b.Key) })
		in.Overlay.Claims = claims.All()
		want, _ := compile.Full(apis.All, in.Settings, slices.Values(list), in.Overlay)
		if got := want.Snapshot.Fingerprint().String(); got != p.Fingerprint || want.Routes != p.Routes {
			t.Fatalf("planned %s with %d routes, came to %s with %d", p.Fingerprint, p.Routes, got, want.Routes)
		}
		in.Objects = list
		again, err := plan.Make(in, change)
		if err != nil || !again.Same || len(again.Objects) > again.Errors() {
			b, _ := json.Marshal(again)
			t.Fatalf("the second time: %s, %v", b, err)
		}
	})
}

func TestUnknownSecrets(t *testing.T) {
	host := func(name, more string) *projector.Object {
		return object("Host", name, `{"hostname":"`+name+`.test","tlsSecret":{"name":"em-tls"}`+more+`}`)
	}
	ingress := compile.Objects(
		[]ledger.ObjectKey{{Cluster: "east", Group: "networking.k8s.io", Kind: "Ingress", Namespace: "default", Name: "em"}},
		[][]byte{[]byte(`{"apiVersion":"networking.k8s.io/v1","kind":"Ingress","metadata":{"name":"em","namespace":"default",
			"annotations":{"kubernetes.io/ingress.class":"ambassador"}},"spec":{"tls":[{"hosts":["em.test"],"secretName":"em-tls"}],
			"rules":[{"host":"em.test","http":{"paths":[{"path":"/","pathType":"Prefix",
			"backend":{"service":{"name":"web","port":{"number":80}}}}]}}]}}`)})[0]
	for name, c := range map[string]struct {
		base     compile.Inputs
		put      *projector.Object
		warnings int // 0 if the Secret is known to be missing
	}{
		"an Ingress":           {base(), ingress, 1},
		"a Host":               {base(), host("new", ""), 1},
		"a CA and a CRL":       {base(), host("new", `,"tls":{"ca_secret":"ca","crl_secret":"crl"}`), 3},
		"a Secret that is due": {base(host("old", "")), host("new", ""), 0},
	} {
		p, err := plan.MakeForInstall(c.base, plan.Change{Put: []*projector.Object{c.put}})
		if err != nil {
			t.Fatal(err)
		}
		warnings := 0
		for _, o := range p.Objects {
			for _, f := range o.Findings {
				if strings.Contains(f.Message.String(), "cannot know") {
					warnings++
				}
			}
			if strings.Contains(o.Key, "Secret") {
				t.Errorf("%s: the plan lists %s", name, o.Key)
			}
		}
		if warnings != c.warnings || (p.Errors() > 0) != (c.warnings == 0) {
			t.Errorf("%s: %d warnings, %d errors:\n%s", name, warnings, p.Errors(), strings.Join(lines(p), "\n"))
		}
	}
}

func TestFieldsOfTheExperimentalChannel(t *testing.T) {
	gatewayAPI := func(kind, namespace, spec string) *projector.Object {
		k := ledger.ObjectKey{Cluster: "east", Group: "gateway.networking.k8s.io", Kind: kind, Namespace: namespace, Name: "a"}
		raw := fmt.Appendf(nil, `{"apiVersion":"%s/v1","kind":%q,"metadata":{"name":"a","namespace":%q},"spec":%s}`, k.Group, kind, namespace, spec)
		return compile.Objects([]ledger.ObjectKey{k}, [][]byte{raw})[0]
	}
	const auth = `"filters":[{"type":"ExternalAuth","externalAuth":{"protocol":"HTTP","backendRef":{"name":"shop","port":80}}}]`
	p, err := plan.Make(base(), plan.Change{Put: []*projector.Object{
		gatewayAPI("GatewayClass", "", `{"controllerName":"chancery.dev/gateway-controller"}`),
		gatewayAPI("Gateway", "default", `{"gatewayClassName":"a","listeners":[{"name":"a","port":80,"protocol":"HTTP"}]}`),
		gatewayAPI("HTTPRoute", "default", `{"parentRefs":[{"name":"a"}],"rules":[{"timeouts":{"request":"1s"}},{"retry":{},`+auth+`},`+
			`{"backendRefs":[{"name":"web","port":80,`+auth+`}]}]}`),
	}})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, o := range p.Objects {
		for _, f := range o.Findings {
			if f.Code == projector.CodeExperimental {
				got = append(got, f.Path)
			}
		}
	}
	want := []string{"spec.rules[1].retry", "spec.rules[1].filters[0].externalAuth", "spec.rules[2].backendRefs[0].filters[0].externalAuth"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("want (-), got (+):\n%s", diff)
	}
}

func TestUnreachableRoutes(t *testing.T) {
	route := func(namespace, name, fields string) *projector.Object {
		o := object("Mapping", name, `{"hostname":"*","service":"10.0.0.1",`+fields+`}`)
		o.Key.Namespace = namespace
		return compile.Objects([]ledger.ObjectKey{o.Key}, [][]byte{[]byte(strings.Replace(string(o.Raw), "default", namespace, 1))})[0]
	}
	const (
		first     = `"prefix":"/x.*","prefix_regex":true,"precedence":1`
		second    = `"prefix":"/xy/"`
		withToken = `,"headers":{"x-token":"secret"}`
	)
	for name, c := range map[string]struct {
		served, put *projector.Object
		want        string // the object that is warned of
	}{
		"a new route is dead":                 {route("default", "first", first), route("default", "second", second), "second"},
		"a new route takes all of an old one": {route("default", "second", second), route("default", "first", first), "second"},
		"it takes only some":                  {route("default", "second", second), route("default", "first", first+withToken), ""},
		"a header of the same namespace":      {route("default", "first", first+withToken), route("default", "second", second+withToken), "second"},
		"a guess of another's header":         {route("other", "first", first+withToken), route("default", "second", second+withToken), ""},
	} {
		inputs := base(c.served)
		inputs.Settings.Open = true
		p, err := plan.Make(inputs, plan.Change{Put: []*projector.Object{c.put}})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, o := range p.Objects {
			if slices.ContainsFunc(o.Findings, func(f plan.Remark) bool { return f.Code == projector.CodeShadowed }) {
				got += o.Key[strings.LastIndexByte(o.Key, '/')+1:]
			}
		}
		if got != c.want {
			t.Errorf("%s: warned of %q, want %q:\n%s", name, got, c.want, strings.Join(lines(p), "\n"))
		}
	}
}

func TestAMeteredPlanHasALimit(t *testing.T) {
	large := mapping("large", "/"+strings.Repeat("a", 6<<20), "web")
	if _, err := plan.Make(base(), plan.Change{Put: []*projector.Object{large}, Metered: true}); !errors.Is(err, plan.ErrTooLarge) {
		t.Errorf("a large change: %v", err)
	}
	if _, err := plan.Make(base(), plan.Change{Put: []*projector.Object{mapping("small", "/a", "web")}, Metered: true}); err != nil {
		t.Errorf("a small change: %v", err)
	}
}

// A Gateway with a Service is served only once a collector has recorded its target ports.
func TestANewGatewayGetsItsPorts(t *testing.T) {
	const group = "gateway.networking.k8s.io"
	ofGatewayAPI := func(kind, namespace, spec string) *projector.Object {
		raw := fmt.Appendf(nil, `{"apiVersion":"%s/v1","kind":%q,"metadata":{"name":"web","namespace":%q},"spec":%s}`, group, kind, namespace, spec)
		k := ledger.ObjectKey{Cluster: "east", Group: group, Kind: kind, Namespace: namespace, Name: "web"}
		return compile.Objects([]ledger.ObjectKey{k}, [][]byte{raw})[0]
	}
	in := base(ofGatewayAPI("GatewayClass", "", `{"controllerName":"chancery.dev/gateway-controller"}`))
	in.Settings.GatewayServices = true
	p := planOf(t, in, plan.Change{Put: []*projector.Object{
		ofGatewayAPI("Gateway", "default", `{"gatewayClassName":"web","listeners":[{"name":"http","port":80,"protocol":"HTTP"}]}`),
		ofGatewayAPI("HTTPRoute", "default", `{"parentRefs":[{"name":"web"}],"rules":[{"backendRefs":[{"name":"web","port":80}]}]}`),
	}})
	hasFindings := func(o plan.Effect) bool { return len(o.Findings) > 0 }
	if p.Diff.Summarise(diff.Reader{}).Counts[diff.New] != 1 || len(p.Objects) != 2 || slices.ContainsFunc(p.Objects, hasFindings) {
		t.Errorf("the plan is %q", lines(p))
	}
}

func TestAPolicyIsAppliedWithItsDefaults(t *testing.T) {
	policy := func(metadata, mode string) *projector.Object {
		return &projector.Object{
			Key: ledger.ObjectKey{Cluster: "east", Group: "chancery.dev", Kind: "RoutePolicy", Namespace: "default", Name: "web"},
			Raw: fmt.Appendf(nil, `{"metadata": {%s}, "spec": {%s "targetRefs": [{"kind": "HTTPRoute", "name": "web"}]}}`, metadata, mode),
		}
	}
	for mode, want := range map[string]bool{"Enforce": true, "Audit": false} {
		recorded := policy(`"creationTimestamp": "2026-01-01T00:00:00Z"`, `"mode": "`+mode+`",`)
		if got := plan.IsApplied(policy("", ""), recorded, ""); got != want {
			t.Errorf("a file without a mode, and %s in the cluster: IsApplied = %t", mode, got)
		}
	}
}
