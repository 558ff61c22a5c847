package ingress_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/emissary"
	"github.com/chancery-dev/chancery/projector/ingress"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

// world has one Service, in every namespace, and the class "ours".
type world struct {
	routing.World
	id   string
	port uint32 // of the Service; 0 for no Service
}

func (w world) Settings() projector.Settings {
	s := projector.DefaultSettings()
	s.AmbassadorID = w.id
	return s
}
func (world) Cluster() string                                      { return "east" }
func (world) RuleDefaults() any                                    { return emissary.Reader{}.Defaults().Rules }
func (world) Class(name string) bool                               { return name == "ours" }
func (world) Resolver(string, string) (kind string, ok, near bool) { return "", false, false }
func (world) TLS(string, string) (*routing.TLS, bool)              { return nil, false }
func (world) Granted(routing.Referrer, string, string) bool        { return true }
func (world) Selectors() []map[string]string                       { return nil }
func (world) Import(_, _ string) (*routing.Service, bool)          { return nil, false }
func (world) RateLimitDomain() string                              { return "" }
func (world) GRPCBefore(string, routing.UnitKey) (routing.UnitKey, bool) {
	return routing.UnitKey{}, false
}

func (world) Secret(string, string) (*routing.Secret, bool) {
	return &routing.Secret{Keys: []string{"tls.crt", "tls.key"}}, true
}

func (w world) Service(string, string) (*routing.Service, bool) {
	return &routing.Service{ClusterIP: "None", Ports: []routing.ServicePort{{Name: "web", Port: w.port}}}, w.port > 0
}

func decode(kind, text string) routing.Decoded {
	o := &projector.Object{Key: ledger.ObjectKey{Cluster: "east", Group: ingress.Group, Kind: kind, Namespace: "n", Name: "i"}, Raw: []byte(text)}
	var d routing.Decoded
	ingress.Decode(o, "", &d)
	return d
}

// expand returns what an Ingress stands for, and whether an older version may be served in its place.
func expand(t testing.TB, w world, text string) (units []routing.Unit, found []projector.Finding, closed bool) {
	t.Helper()
	d := decode("Ingress", text)
	if d.Bad {
		t.Fatal(d.Findings)
	}
	part, found, _ := d.Units[0].Resource.Read(w, d.Units[0])
	units, _ = part.([]routing.Unit)
	return units, found, d.Units[0].Closed
}

// rule reads a unit as a Rule.
func rule(t testing.TB, w world, u routing.Unit) *routing.Rule {
	t.Helper()
	part, found, ok := u.Resource.Read(w, u)
	if !ok {
		t.Fatalf("%s: %v", u.Key, found)
	}
	return part.(*routing.Rule)
}

func TestOurs(t *testing.T) {
	for _, c := range []struct {
		meta, spec, id string
		want           bool
	}{
		{`{}`, `{}`, "", false},
		{`{"annotations":{"kubernetes.io/ingress.class":"AMBASSADOR"}}`, `{}`, "", true},
		{`{"annotations":{"kubernetes.io/ingress.class":"nginx"}}`, `{}`, "", false},
		{`{"annotations":{"kubernetes.io/ingress.class":"nginx"}}`, `{"ingressClassName":"ours"}`, "", true},
		{`{}`, `{"ingressClassName":"ours"}`, "default", true},
		{`{}`, `{"ingressClassName":"ours"}`, "other", false},
		{`{"annotations":{"getambassador.io/ambassador-id":"other"}}`, `{"ingressClassName":"ours"}`, "other", true},
		{`{}`, `{"ingressClassName":"theirs"}`, "", false},
	} {
		u := decode("Ingress", `{"metadata":`+c.meta+`,"spec":`+c.spec+`}`).Units[0]
		part, _, _ := u.Resource.Read(world{id: c.id}, u)
		if _, ignored := part.(routing.Ignored); ignored == c.want {
			t.Errorf("metadata %s, spec %s is ignored for id %q: %v, want %v", c.meta, c.spec, c.id, ignored, !c.want)
		}
	}
}

func TestClass(t *testing.T) {
	const class = `{"metadata":{"annotations":{"getambassador.io/ambassador-id":%q}},"spec":{"controller":"getambassador.io/Ingress-Controller"}}`
	if d := decode("IngressClass", fmt.Sprintf(class, "default")); !d.Class || d.Ignored != "" {
		t.Errorf("our class: %+v", d)
	}
	if d := decode("IngressClass", fmt.Sprintf(class, "b")); d.Class || d.Ignored == "" {
		t.Errorf("the class of another installation: %+v", d)
	}
	if d := decode("IngressClass", `{"spec":[]}`); !d.Bad || !strings.Contains(d.Findings[0].Message, "spec") {
		t.Errorf("a class with a list for a spec: %+v", d)
	}
}

const ours = `"annotations":{"kubernetes.io/ingress.class":"ambassador"}`

// TestHostsSelectTheirPaths holds that the Hosts of an Ingress with TLS select its paths, and no others.
func TestHostsSelectTheirPaths(t *testing.T) {
	w := world{port: 1}
	units, found, _ := expand(t, w, `{"metadata":{"name":"i","namespace":"n","labels":{"a":"b"},`+ours+`},"spec":{
		"tls":[{"secretName":"s"}],
		"rules":[{"http":{"paths":[{"path":"/x","pathType":"Prefix","backend":{"service":{"name":"w","port":{"number":1}}}}]}}]}}`)
	if len(found) > 0 || len(units) != 2 {
		t.Fatalf("%d units, %v", len(units), found)
	}
	part, _, _ := units[0].Resource.Read(w, units[0])
	h, r := part.(*routing.Host), rule(t, w, units[1])
	want := map[string]string{"a": "b", "a10r-k8s-ingress": "n/i"}
	if diff := cmp.Diff(want, r.Labels); diff != "" {
		t.Errorf("labels (-want +got):\n%s", diff)
	}
	if h.Hostname != "*" || h.TLS == nil || h.Selector["a10r-k8s-ingress"] != "n/i" || h.Labels["a10r-k8s-ingress"] != "" {
		t.Errorf("host %+v", h)
	}
	if r.Host != "" || r.Route.Match.PathKind != ir.PathElement || r.Route.Rewrite.Prefix != nil || r.Backend.Endpoints.Service != "w" {
		t.Errorf("rule %+v", r)
	}
}

func TestLimit(t *testing.T) {
	path := `{"path":"/%d","pathType":"Prefix","backend":{"service":{"name":"w","port":{"number":1}}}}`
	var paths []string
	for n := range ingress.MaxResources + 1 {
		paths = append(paths, fmt.Sprintf(path, n))
	}
	units, found, _ := expand(t, world{}, `{"metadata":{`+ours+`},"spec":{"rules":[{"http":{"paths":[`+strings.Join(paths, ",")+`]}}]}}`)
	if len(units) != ingress.MaxResources || len(found) != 1 || found[0].Code != projector.CodeLimit {
		t.Errorf("%d units, %v", len(units), found)
	}
}

// FuzzRead holds that an Ingress that can be read never panics, and that its paths begin with a slash.
func FuzzRead(f *testing.F) {
	f.Add(`{"metadata":{"name":"i",` + ours + `},"spec":{"defaultBackend":{"resource":{}},"tls":[{"hosts":["*"],"secretName":"s"}],"rules":[{"host":"*.x","http":{"paths":[{"path":"/","pathType":"Exact","backend":{"service":{"name":"w","port":{"name":"web"}}}}]}}]}}`)
	f.Add(`{"metadata":{` + ours + `},"spec":{"rules":[{"host":"a*"},{"http":{}},{"host":"*","http":{"paths":[{},{"pathType":"Prefix","path":"/a"}]}}]}}`)
	f.Fuzz(func(t *testing.T, text string) {
		d := decode("Ingress", text)
		if d.Bad {
			return
		}
		w := world{port: 80}
		part, _, _ := d.Units[0].Resource.Read(w, d.Units[0])
		units, _ := part.([]routing.Unit)
		for _, u := range units {
			part, _, ok := u.Resource.Read(w, u)
			r, is := part.(*routing.Rule)
			if u.Path == "" || ok && is && !strings.HasPrefix(r.Route.Match.Path, "/") {
				t.Errorf("%s: %+v", u.Path, part)
			}
		}
	})
}

// TestV1beta1 holds that the version before v1 means the same.
func TestV1beta1(t *testing.T) {
	w := world{port: 8080}
	was, wasFound, _ := expand(t, w, `{"metadata":{"name":"i","namespace":"n",`+ours+`},"spec":{"backend":{"serviceName":"a","servicePort":"web"},"rules":[{"host":"h","http":{"paths":[
		{"path":"/x","pathType":"Exact","backend":{"serviceName":"b","servicePort":81}},
		{"path":"/y","backend":{"serviceName":"b"}}]}}]}}`)
	is, isFound, _ := expand(t, w, `{"metadata":{"name":"i","namespace":"n",`+ours+`},"spec":{"defaultBackend":{"service":{"name":"a","port":{"name":"web"}}},"rules":[{"host":"h","http":{"paths":[
		{"path":"/x","pathType":"Exact","backend":{"service":{"name":"b","port":{"number":81}}}},
		{"path":"/y","backend":{"service":{"name":"b"}}}]}}]}}`)
	for i := range min(len(is), len(was)) {
		if diff := cmp.Diff(rule(t, w, is[i]), rule(t, w, was[i])); diff != "" {
			t.Errorf("rules differ (-v1 +v1beta1):\n%s", diff)
		}
	}
	if diff := cmp.Diff(isFound, wasFound); diff != "" {
		t.Errorf("findings differ (-v1 +v1beta1):\n%s", diff)
	}
	if len(is) != 2 || len(was) != 2 {
		t.Errorf("%d and %d units, want the default backend and /x", len(is), len(was))
	}
}

// TestForeignAnnotations holds that what protects an Ingress elsewhere closes it, and that nothing is ignored.
func TestForeignAnnotations(t *testing.T) {
	const (
		open   = "open"
		closed = "closed"
		absent = "absent"
	)
	for _, c := range []struct{ key, value, tls, want string }{
		{"nginx.ingress.kubernetes.io/auth-url", "http://auth", "", closed},
		{"nginx.ingress.kubernetes.io/auth-tls-secret", "n/ca", "", closed},
		{"nginx.ingress.kubernetes.io/whitelist-source-range", "10.0.0.0/8", "", closed},
		{"nginx.ingress.kubernetes.io/whitelist-source-range", "0.0.0.0/0,::/0", "", open},
		{"nginx.ingress.kubernetes.io/denylist-source-range", "10.0.0.0/8", "", closed},
		{"nginx.ingress.kubernetes.io/satisfy", "any", "", closed},
		{"nginx.ingress.kubernetes.io/limit-rps", "5", "", closed},
		{"nginx.ingress.kubernetes.io/enable-modsecurity", "true", "", closed},
		{"nginx.ingress.kubernetes.io/enable-modsecurity", "false", "", open},
		{"nginx.ingress.kubernetes.io/configuration-snippet", "deny all;", "", closed},
		{"nginx.ingress.kubernetes.io/force-ssl-redirect", "true", "", closed},
		{"nginx.ingress.kubernetes.io/ssl-redirect", "true", `{"hosts":["h"]}`, closed},
		{"nginx.ingress.kubernetes.io/rewrite-target", "/", "", open},
		{"nginx.ingress.kubernetes.io/canary", "true", "", absent},
		{"nginx.org/basic-auth-secret", "s", "", closed},
		{"traefik.ingress.kubernetes.io/router.middlewares", "n-auth@kubernetescrd", "", closed},
		{"traefik.ingress.kubernetes.io/router.priority", "7", "", open},
		{"haproxy.org/allow-list", "10.0.0.1", "", closed},
		{"haproxy-ingress.github.io/auth-secret", "s", "", closed},
		{"projectcontour.io/tls-minimum-protocol-version", "1.3", "", closed},
		{"projectcontour.io/num-retries", "3", "", open},
		{"kubernetes.io/ingress.allow-http", "false", "", closed},
		{"kubernetes.io/ingress.allow-http", "true", "", open},
		{"alb.ingress.kubernetes.io/inbound-cidrs", "10.0.0.0/8", "", closed},
		{"alb.ingress.kubernetes.io/scheme", "internal", "", closed},
		{"alb.ingress.kubernetes.io/scheme", "internet-facing", "", open},
		{"alb.ingress.kubernetes.io/ssl-redirect", "443", "", closed},
	} {
		units, found, shut := expand(t, world{}, fmt.Sprintf(`{"metadata":{"annotations":{"kubernetes.io/ingress.class":"ambassador",%q:%q}},"spec":{"tls":[%s],"rules":[{"host":"h","http":{"paths":[{"path":"/x","pathType":"Prefix","backend":{"service":{"name":"w","port":{"number":1}}}}]}}]}}`, c.key, c.value, c.tls))
		got := absent
		if len(units) == 1 {
			got = open
			if rule(t, world{}, units[0]).Route.Action.Direct != nil {
				got = closed
			}
		}
		severity := projector.Error
		if c.want == open {
			severity = projector.Warning
		}
		n := 0
		for _, f := range found {
			if f.Code == projector.CodeForeign && f.Severity == severity && strings.Contains(f.Path, c.key) {
				n++
			}
		}
		if got != c.want || n != 1 || shut != (c.want != open) {
			t.Errorf("%s: %s: the path is %s, want %s; %v", c.key, c.value, got, c.want, found)
		}
	}
	// What ssl-redirect asks for is served.
	units, found, _ := expand(t, world{}, `{"metadata":{"annotations":{"kubernetes.io/ingress.class":"ambassador","nginx.ingress.kubernetes.io/ssl-redirect":"true"}},"spec":{"tls":[{"hosts":["h"],"secretName":"s"}]}}`)
	part, _, _ := units[0].Resource.Read(world{}, units[0])
	if len(found) > 0 || part.(*routing.Host).Action != routing.ActionRedirect {
		t.Errorf("ssl-redirect: %+v, %v", part, found)
	}
}
