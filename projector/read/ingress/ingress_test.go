package ingress_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"sigs.k8s.io/yaml"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/ingress"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// world has the classes chancery and emissary, every Secret, and the same Service under every name.
type world struct {
	routing.World
	id           string
	defaultClass bool
	service      *routing.Service
	defaults     routing.RouteDefaults
}

var web = &routing.Service{ClusterIP: routing.SomeAddress, Ports: []routing.ServicePort{{Name: "web", Port: 80}}}

func (w world) Settings() projector.Settings {
	s := projector.DefaultSettings()
	s.AmbassadorID = w.id
	return s
}

func (w world) BackendSettings(_, _, _, _ string) (none routing.BackendSettings) { return none }
func (w world) Protection(routing.UnitKey, string) string                        { return "" }

func (w world) Class(name string) (routing.Class, bool) {
	known := name == "chancery" || name == "emissary"
	return routing.Class{Emissary: name == "emissary"}, known || name == routing.DefaultClass && w.defaultClass
}

func (world) Secret(string, string) (*routing.Secret, bool) {
	return &routing.Secret{Keys: []string{"tls.crt", "tls.key"}}, true
}

func (world) Cluster() string                                   { return "east" }
func (world) Granted(routing.Referrer, string, string) bool     { return true }
func (w world) Service(string, string) (*routing.Service, bool) { return w.service, w.service != nil }

func (w world) FleetHasService(string, string) bool { return false }
func (w world) RuleDefaults() any                   { return w }

func (w world) RouteDefaults(routing.World, routing.Destination) routing.RouteDefaults {
	return w.defaults
}

func object(t testing.TB, kind, text string) *projector.Object {
	t.Helper()
	raw, err := yaml.YAMLToJSON([]byte(text))
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return &projector.Object{Key: ledger.ObjectKey{Cluster: "east", Group: ingress.APIGroup, Kind: kind, Namespace: "n", Name: "i"}, Raw: raw}
}

func decode(o *projector.Object, id string) (d routing.Decoded) {
	ingress.Decode(o, id, &d)
	return d
}

// model is all that an Ingress stands for.
type model struct {
	Ignored routing.Ignored
	Hosts   []*routing.Host
	Rules   []*routing.Rule
	Guards  []string // hostname, path and kind
	Found   []projector.Finding
}

func (m *model) add(w world, u routing.Unit) {
	part, found, _ := u.Resource.Read(w, u)
	m.Found = append(m.Found, found...)
	switch part := part.(type) {
	case routing.Ignored:
		m.Ignored = part
	case []routing.Unit:
		for _, u := range part {
			m.add(w, u)
		}
	case *routing.Host:
		m.Hosts = append(m.Hosts, part)
	case *routing.Rule:
		m.Rules = append(m.Rules, part)
	case []routing.Guard:
		for _, g := range part {
			end := map[ir.PathKind]string{ir.PathPrefix: "*", ir.PathElement: "/**"}[g.Kind]
			m.Guards = append(m.Guards, g.Hostname+" "+g.Path+end)
		}
	}
}

func read(t testing.TB, w world, text string) (m model) {
	t.Helper()
	for _, u := range decode(object(t, "Ingress", text), w.id).Units {
		m.add(w, u)
	}
	return m
}

func (m *model) codes() (out []projector.Code) {
	for _, f := range m.Found {
		out = append(out, f.Code)
	}
	return out
}

func path(pathType, path string) string {
	return fmt.Sprintf(`{path: %q, pathType: %s, backend: {service: {name: w, port: {number: 80}}}}`, path, pathType)
}

// annotated returns an Ingress of the class chancery with paths for the host h.
func annotated(annotations string, paths ...string) string {
	return fmt.Sprintf(`{metadata: {annotations: {%s}}, spec: {ingressClassName: chancery, rules: [{host: h, http: {paths: [%s]}}]}}`,
		annotations, strings.Join(paths, ", "))
}

func TestWhichIngressesAreServed(t *testing.T) {
	const class, id = "kubernetes.io/ingress.class: ", "getambassador.io/ambassador-id: "
	for _, c := range []struct {
		annotations, className string
		w                      world
		want                   bool
	}{
		{"", "", world{}, false},
		{"", "", world{defaultClass: true}, true},
		{class + "nginx", "", world{defaultClass: true}, false},
		{"", "nginx", world{defaultClass: true}, false},
		{class + "AMBASSADOR", "", world{}, true},
		{class + "ambassador", "", world{id: "b"}, false},
		{class + "chancery", "", world{}, true},
		{class + "nginx", "chancery", world{}, true},
		{"", "chancery", world{id: "b"}, true},
		{id + "c", "chancery", world{id: "b"}, false},
		{"", "emissary", world{id: "default"}, true},
		{"", "emissary", world{id: "b"}, false},
		{id + "b", "emissary", world{id: "b"}, true},
	} {
		m := read(t, c.w, fmt.Sprintf(`{metadata: {annotations: {%s}}, spec: {ingressClassName: %q}}`, c.annotations, c.className))
		if served := m.Ignored == ""; served != c.want {
			t.Errorf("%+v: ignored is %q", c, m.Ignored)
		}
	}
}

func TestClass(t *testing.T) {
	for _, c := range []struct {
		annotations, controller string
		want                    *routing.Class
	}{
		{"", ingress.Controller, &routing.Class{}},
		{`ingressclass.kubernetes.io/is-default-class: "true"`, ingress.Controller, &routing.Class{Default: true}},
		{"getambassador.io/ambassador-id: default", "getambassador.io/Ingress-Controller", &routing.Class{Emissary: true}},
		{"getambassador.io/ambassador-id: b", ingress.Controller, nil},
		{"", "k8s.io/ingress-nginx", nil},
	} {
		d := decode(object(t, "IngressClass", fmt.Sprintf(`{metadata: {annotations: {%s}}, spec: {controller: %s}}`, c.annotations, c.controller)), "")
		if !cmp.Equal(d.Class, c.want) || (d.Ignored == "") != (c.want != nil) {
			t.Errorf("%+v: %+v", c, d)
		}
	}
	if d := decode(object(t, "IngressClass", `{spec: []}`), ""); !d.Bad || !strings.Contains(d.Findings[0].Message.String(), "spec") {
		t.Errorf("a class with a list for a spec: %+v", d)
	}
}

func TestBalancing(t *testing.T) {
	pods := *web
	pods.SelectsPods = true
	for name, c := range map[string]struct {
		w           world
		annotations string
		want        ir.Discovery
	}{
		"with a selector":    {world{service: &pods}, "", ir.DiscoverEndpoints},
		"without a selector": {world{service: web}, "", ir.DiscoverStatic},
		"by annotation":      {world{service: &pods}, `nginx.ingress.kubernetes.io/service-upstream: "true"`, ir.DiscoverStatic},
		"default of address": {world{service: &pods, defaults: routing.RouteDefaults{Endpoints: new(false)}}, "", ir.DiscoverStatic},
		"default of pods":    {world{service: web, defaults: routing.RouteDefaults{Endpoints: new(true)}}, "", ir.DiscoverEndpoints},
	} {
		if got := read(t, c.w, annotated(c.annotations, path("Prefix", "/"))).Rules[0].Backend.Upstream.Discovery; got != c.want {
			t.Errorf("%s: discovery %d, want %d", name, got, c.want)
		}
	}
}

func TestOnlyTheClusterSetsATimeout(t *testing.T) {
	for want, set := range map[time.Duration]*time.Duration{0: nil, time.Minute: new(time.Minute)} {
		w := world{service: web, defaults: routing.RouteDefaults{Route: ir.Route{Timeout: set}}}
		if got := read(t, w, annotated("", path("Prefix", "/"))).Rules[0].Route.Timeout; got == nil || *got != want {
			t.Errorf("timeout %v, want %v", got, want)
		}
	}
}

func TestDifferencesFromEmissary(t *testing.T) {
	for _, c := range []struct {
		class, tls, host, path string
		want                   int
	}{
		{"emissary", "", "h", "/api", 1},
		{"emissary", "{secretName: s}", "", "/", 1},
		{"emissary", "{secretName: s}", "h", "/", 0},
		{"emissary", "", "h", projector.ChallengePrefix + "token", 0},
		{"chancery", "{secretName: s}", "", "/api", 0},
	} {
		m := read(t, world{service: web}, fmt.Sprintf(`{spec: {ingressClassName: %s, tls: [%s], rules: [{host: %q, http: {paths: [%s, %s]}}]}}`,
			c.class, c.tls, c.host, path("Exact", c.path), path("Prefix", c.path)))
		if want := slices.Repeat([]projector.Code{projector.CodeUnlikeEmissary}, c.want); !slices.Equal(m.codes(), want) {
			t.Errorf("%+v: %v", c, m.Found)
		}
	}
}

// TestLimit checks that the paths beyond the limit are not served, and are still guarded.
func TestLimit(t *testing.T) {
	var paths []string
	for n := range ingress.MaxParts + 1 {
		paths = append(paths, path("Prefix", fmt.Sprint("/", n)))
	}
	m := read(t, world{service: web}, annotated("nginx.ingress.kubernetes.io/auth-url: x", paths...))
	if len(m.Rules) != ingress.MaxParts || !slices.Contains(m.codes(), projector.CodeLimit) || !slices.Equal(m.Guards, []string{"h *"}) {
		t.Errorf("%d rules, guards %q, %v", len(m.Rules), m.Guards, m.Found)
	}
}

// TestV1beta1 checks that the version before v1 means the same.
func TestV1beta1(t *testing.T) {
	const text = `{spec: {ingressClassName: chancery, %s, rules: [{host: h, http: {paths: [{path: /x, backend: %s}, {path: /y, backend: %s}]}}]}}`
	w := world{service: web}
	was := read(t, w, fmt.Sprintf(text, "backend: {serviceName: a, servicePort: web}", "{serviceName: b, servicePort: 80}", "{serviceName: b}"))
	is := read(t, w, fmt.Sprintf(text,
		"defaultBackend: {service: {name: a, port: {name: web}}}", "{service: {name: b, port: {number: 80}}}", "{service: {name: b}}"))
	if diff := cmp.Diff(is, was); diff != "" || len(is.Rules) != 3 {
		t.Errorf("%d rules, want /x and the default backend twice (-v1 +v1beta1):\n%s", len(is.Rules), diff)
	}
}

func TestMisspeltField(t *testing.T) {
	d := decode(object(t, "Ingress", `{spec: {ingressClassName: chancery, tls: [{hosts: [h], secretNmae: s}]}}`), "default")
	if len(d.Findings) != 1 || d.Findings[0].Path != "spec.tls[0].secretNmae" || !strings.Contains(d.Findings[0].Message.String(), "did you mean secretName?") {
		t.Errorf("%+v", d.Findings)
	}
}

// FuzzRead checks that no Ingress causes a panic, that parts have distinct keys, and that a closed Ingress forwards nothing.
func FuzzRead(f *testing.F) {
	f.Add(annotated("nginx.ingress.kubernetes.io/auth-url: x", path("Exact", "/a"), "{}", "{path: /b}"))
	f.Add(`{spec: {defaultBackend: {service: {name: w, port: {name: web}}}, tls: [{secretName: s}, {hosts: [a, a], secretName: s}],` +
		` rules: [{host: "a*"}, {http: {}}, {host: "*.x"}, {host: "*.X"}]}}`)
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := yaml.YAMLToJSON([]byte(text)); err != nil {
			return
		}
		m := read(t, world{service: web, defaultClass: true}, text)
		keys := map[routing.UnitKey]bool{}
		for _, h := range m.Hosts {
			keys[h.Key] = true
		}
		for _, r := range m.Rules {
			keys[r.Key] = true
			if !strings.HasPrefix(r.Route.Match.Path, "/") || len(m.Guards) > 0 && !r.Answers() {
				t.Errorf("%+v", r)
			}
		}
		if len(keys) != len(m.Hosts)+len(m.Rules) {
			t.Errorf("%d keys for %d parts", len(keys), len(m.Hosts)+len(m.Rules))
		}
	})
}
