package kinds_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// object returns an object from "Kind[/name] SPEC [METADATA]", with JSON in single quotes and without spaces, or nil for "".
func object(text string) *projector.Object {
	if text == "" {
		return nil
	}
	parts := append(strings.Fields(strings.ReplaceAll(text, "'", `"`)), "")
	kind, name, named := strings.Cut(parts[0], "/")
	if !named {
		name = "web"
	}
	apiVersion := "getambassador.io/v3alpha1"
	for gk := range kinds.All {
		if gk.Kind == kind && gk.Group != "getambassador.io" {
			apiVersion = gk.Group + "/v1"
		}
	}
	group, _, _ := strings.Cut(apiVersion, "/")
	metadata := strings.TrimSuffix(fmt.Sprintf(`"name":%q,"namespace":"default",%s`, name, parts[2]), ",")
	raw := fmt.Appendf(nil, `{"apiVersion":%q,"kind":%q,"metadata":{%s},"spec":%s}`, apiVersion, kind, metadata, parts[1])
	return &projector.Object{
		Key: ledger.ObjectKey{Cluster: "east", Group: group, Kind: kind, Namespace: "default", Name: name},
		Raw: raw, Digest: ledger.DigestOf(raw),
	}
}

func apply(t *testing.T, p *projector.State, typ ledger.Type, o *projector.Object) {
	t.Helper()
	e := ledger.Event{ID: ledger.Origin{Cluster: "east"}, Type: typ, Time: time.Unix(1e9, 0), Object: o.Key, ObjectDigest: o.Digest, Data: o.Raw}
	if _, err := p.Apply(p.Position()+1, e); err != nil {
		t.Fatal(err)
	}
}

func TestEveryCollectedKindHasAnEntry(t *testing.T) {
	rest := maps.Clone(kinds.All)
	for _, gk := range collector.Kinds() {
		if _, ok := rest[projector.GroupKind(gk)]; !ok {
			t.Errorf("%s is collected and has no entry: add one to Kinds of its reader", gk)
		}
		delete(rest, projector.GroupKind(gk))
	}
	for gk := range rest {
		t.Errorf("%v has an entry and is not collected", gk)
	}
}

func TestAnUnknownKindGetsTheSafeAnswers(t *testing.T) {
	a, b := object(`Policy {'weight':1}`), object(`Policy {'weight':2} 'annotations':{'x':'y'}`)
	served := func(ledger.ObjectKey) *projector.Object { return a }
	if !kinds.All.Holdable(a.Key) || kinds.All.FastLane(a.Key, a, b, served) || kinds.All.FastLane(a.Key, nil, b, served) {
		t.Error("it passes holds, freezes or waves")
	}
	if len(kinds.All.Exposed(a, b, false, nil)) == 0 || len(kinds.All.Exposed(a, nil, false, nil)) == 0 {
		t.Error("it is rolled back without consent")
	}
	if m, err := kinds.All.MeaningOf(b, nil); err != nil || m.At("metadata.annotations.x") == nil {
		t.Errorf("its annotations do not count: %v", err)
	}
	p := projector.NewState(kinds.All)
	apply(t, p, ledger.ObjectPut, a)
	if d := cmp.Diff([]string{projector.AllLabels}, projector.SelectedLabels(p)); d != "" {
		t.Error(d)
	}
	apply(t, p, ledger.ObjectDelete, a)
	if p.Served(a.Key) == nil {
		t.Error("it is deleted without approval")
	}
}

func TestAnUnreadableObjectGetsTheSafeAnswers(t *testing.T) {
	broken, large := object(`Ingress {'rules':7,'tls':[{'secretName':'cert'}]}`), object(`Ingress {}`)
	large.Raw, large.TooLarge = nil, 1<<20
	panics := projector.Kinds{{Group: broken.Key.Group, Kind: "Ingress"}: {
		Routing: true,
		Read:    func(*projector.Object) (projector.Facts, error) { panic("a fault") },
		Access:  func(*projector.Object) (projector.Access, error) { panic("a fault") },
	}}
	for name, c := range map[string]struct {
		table projector.Kinds
		o     *projector.Object
	}{"wrong type": {kinds.All, broken}, "too large": {kinds.All, large}, "panic": {panics, broken}} {
		if c.table.FastLane(c.o.Key, nil, c.o, nil) || len(c.table.Exposed(c.o, nil, false, nil)) == 0 {
			t.Errorf("%s: it takes the fast lane, or is rolled back without consent", name)
		}
		p := projector.NewState(c.table)
		apply(t, p, ledger.ObjectPut, broken)
		apply(t, p, ledger.ObjectDelete, broken)
		if p.Served(broken.Key) == nil {
			t.Errorf("%s: it is deleted without approval", name)
		}
	}
	// Its last good version may need the Secret.
	for _, o := range []*projector.Object{broken, object(`Host {'hostname':7,'tlsSecret':{'name':'cert'}}`)} {
		if refs := kinds.All.Refs(o); len(refs) == 0 || refs[0].Name != "cert" {
			t.Errorf("%s refers to %v", o.Key, refs)
		}
	}
}

func TestAVersionIsDecodedOnce(t *testing.T) {
	reads := 0
	o := object(`Ingress {}`)
	p := projector.NewState(projector.Kinds{{Group: o.Key.Group, Kind: "Ingress"}: {
		Read: func(*projector.Object) (projector.Facts, error) { reads++; return projector.Facts{Routes: 1}, nil },
	}})
	apply(t, p, ledger.ObjectPut, o)
	if reads > 0 {
		t.Error("it is decoded although nothing was deleted, which slows down a replay")
	}
	projector.SelectedLabels(p, p.Clone())
	apply(t, p, ledger.ObjectDelete, o)
	if reads != 1 {
		t.Errorf("decoded %d times", reads)
	}
}

func TestSelectedLabels(t *testing.T) {
	p, other := projector.NewState(kinds.All), projector.NewState(kinds.All)
	apply(t, p, ledger.ObjectPut, object(`Host {'mappingSelector':{'matchLabels':{'team':'x'}},'selector':{'matchLabels':{'old':'x'}}}`))
	apply(t, p, ledger.ObjectPut, object(`Mapping {'selector':{'matchLabels':{'none':'x'}}}`))
	apply(t, p, ledger.ObjectPut, object(`Host/invalid {'hostname':7}`))
	apply(t, other, ledger.ObjectPut, object(`Listener {'hostBinding':{'selector':{'matchLabels':{'listen':'x'}}}}`))
	if d := cmp.Diff([]string{"listen", "old", "team"}, projector.SelectedLabels(p, other)); d != "" {
		t.Error(d)
	}
	for i := range projector.MaxSelectedLabels {
		apply(t, other, ledger.ObjectPut, object(fmt.Sprintf(`Host/h%d {'selector':{'matchLabels':{'k%[1]d':'x'}}}`, i)))
	}
	apply(t, p, ledger.ObjectPut, object(`Host/illegible {'selector':{'matchLabels':7}}`))
	for _, state := range []*projector.State{p, other} {
		if d := cmp.Diff([]string{projector.AllLabels}, projector.SelectedLabels(state)); d != "" {
			t.Error(d)
		}
	}
}

func TestFastLane(t *testing.T) {
	const (
		solver = ` 'labels':{'acme.cert-manager.io/http01-solver':'true'}`
		rule   = `{'http':{'paths':[{'path':'/.well-known/acme-challenge/x'}]}}`
		web    = `Mapping {'prefix':'/','service':'web','weight':10}`
		exact  = `{'matches':[{'path':{'type':'Exact','value':'/.well-known/acme-challenge/x'}}],'backendRefs':[{'name':'s','port':1}]}`
	)
	split := func(second string) string {
		return `HTTPRoute {'rules':[{'backendRefs':[{'name':'a','port':1},{'port':1,` + second + `}]}]}`
	}
	served := func(k ledger.ObjectKey) *projector.Object {
		for _, o := range []*projector.Object{object(web), object(split(`'name':'b'`))} {
			if o.Key == k {
				return o
			}
		}
		return nil
	}
	for _, c := range []struct {
		before, after string
		want          bool
	}{
		{`Service {}`, `Service {'ports':[]}`, true},
		{`Secret {}`, ``, true},
		{`ReferenceGrant {}`, ``, true},
		{``, `Mapping {'prefix':'/.well-known/acme-challenge/x','service':'s'}`, true},
		{``, `Mapping {'prefix':'/.well-known/acme-challenge/x'}`, false},
		{``, `Mapping {'prefix':'/.well-known/acme-challenge/x|/.*','prefix_regex':true,'service':'s'}`, false},
		{web, `Mapping {'prefix':'/.well-known/acme-challenge/x','service':'s'}`, false},
		{``, `Mapping {'prefix':'/','service':'s'}` + solver, false},
		{``, `Ingress {'rules':[` + rule + `]}`, true},
		{`Ingress {'rules':[` + rule + `]}`, ``, true},
		{``, `Ingress {'rules':[` + rule + `,{'http':{'paths':[{'path':'/'}]}}]}` + solver, false},
		{``, `Ingress {'defaultBackend':{},'rules':[` + rule + `]}` + solver, false},
		{``, `Ingress {'backend':{},'rules':[` + rule + `]}` + solver, false},
		{``, `Ingress {'tls':[{}],'rules':[` + rule + `]}` + solver, false},
		{``, `Ingress {'rules':[{'host':'more.test'},` + rule + `]}`, false},
		{``, `Ingress {}` + solver, false},
		{``, `Host {}` + solver, false},
		{``, `HTTPRoute {'rules':[` + exact + `]}`, true},
		{`HTTPRoute {'rules':[` + exact + `]}`, ``, true},
		{``, `HTTPRoute {'rules':[` + exact + `,{}]}` + solver, false},
		{``, `HTTPRoute {'rules':[{'matches':[{'path':{'type':'RegularExpression','value':'/.well-known/acme-challenge/x|/.*'}}]}]}`, false},
		{``, `HTTPRoute {}` + solver, false},
		{split(`'name':'b'`), split(`'name':'b','weight':9`), true},
		{split(`'name':'b'`), split(`'name':'b','weight':-1`), false},
		{split(`'name':'b'`), split(`'name':'c','weight':9`), false},
		{split(`'name':'b'`), split(`'name':'b','weight':9,'namespace':'x'`), false},
		{``, split(`'name':'b'`), false},
		{split(`'name':'b'`), split(`'name':'b','weight':9`) + ` 'labels':{'rollouts.argoproj.io/gatewayapi-canary':'in-progress'}`, true},
		{web, `Mapping {'prefix':'/','service':'web','weight':20}`, true},
		{web, `Mapping {'prefix':'/','service':'web','weight':'many'}`, false},
		{web, `Mapping {'prefix':'/','service':'web'}`, false},
		{web, `Mapping {'prefix':'/','service':'other','weight':20}`, false},
		{``, `Mapping/web-canary {'prefix':'/','service':'other','weight':20}`, true},
		{``, `Mapping/web-canary {'prefix':'/x','service':'other','weight':20}`, false},
		{``, `Mapping/other-canary {'prefix':'/','service':'other','weight':20}`, false},
	} {
		before, after := object(c.before), object(c.after)
		k := object(max(c.before, c.after)).Key
		if got := kinds.All.FastLane(k, before, after, served); got != c.want {
			t.Errorf("%q to %q: %t", c.before, c.after, got)
		}
	}
}

// TestWeightsInLists: an entry is enough for a kind whose weights are as in an HTTPRoute.
func TestWeightsInLists(t *testing.T) {
	route := func(name string, weight int) *projector.Object {
		return object(fmt.Sprintf(`HTTPRoute {'rules':[{'backendRefs':[{'name':'a','weight':1},{'name':'%s','weight':%d}]}]}`, name, weight))
	}
	k := route("b", 1).Key
	table := projector.Kinds{{Group: k.Group, Kind: k.Kind}: {
		Weight: "spec.rules.*.backendRefs.*.weight",
		Read:   func(*projector.Object) (projector.Facts, error) { return projector.Facts{Weighted: true}, nil },
	}}
	served := func(ledger.ObjectKey) *projector.Object { return route("b", 1) }
	if !table.FastLane(k, route("b", 1), route("b", 2), served) || table.FastLane(k, route("b", 1), route("c", 2), served) {
		t.Error("a weight waits, or a backend does not")
	}
	if m, err := table.MeaningOf(route("b", 2), nil); err != nil || string(m.At(table.WeightPath(k))) != "[[1,2]]" {
		t.Errorf("the weights are %s: %v", m.At(table.WeightPath(k)), err)
	}
}

func TestExposed(t *testing.T) {
	const (
		paths    = `Ingress {'rules':[{'host':'a.test','http':{'paths':[{'path':'/admin'}]}}]}`
		auth     = ` 'annotations':{'nginx.ingress.kubernetes.io/auth-url':'http://login'}`
		mapping  = `Mapping {'prefix':'/a/','service':'web'`
		service  = `AuthService {'auth_service':'auth'`
		module   = `Module/ambassador {'config':`
		route    = `HTTPRoute {'parentRefs':[{'name':'edge'}],'rules':[{'backendRefs':[{'name':'web','port':80}],'filters':[`
		gateway  = `Gateway {'listeners':[{'name':'a','port':80,'protocol':'HTTP'`
		login    = `{'type':'ExternalAuth','externalAuth':{'protocol':'HTTP','backendRef':{'name':'auth','port':80}}}`
		verified = `'default':{'validation':{'caCertificateRefs':[{'kind':'ConfigMap','name':'ca'}]}}`
		listens  = `Listener {'port':80,'hostBinding':{},'securityModel':`
	)
	for _, c := range []struct{ now, then, want string }{
		{paths + auth, paths, "auth-url"},
		{paths + auth, ``, "auth-url"},
		{paths + auth, paths + strings.Replace(auth, "login", "other", 1), "auth-url"},
		{paths + auth, strings.Replace(paths, "admin", "other", 1) + auth, "left to other routes"},
		{paths, paths + auth, ""},
		{paths, ``, ""},
		{``, paths, "host a.test is served again"},
		{mapping + `,'timeout_ms':1}`, `Mapping {'prefix':'/b/','service':'old'}`, ""},
		{mapping + `}`, ``, ""},
		{``, mapping + `,'cors':{'origins':['*']}}`, ""},
		{mapping + `}`, mapping + `,'bypass_auth':true}`, "without authentication"},
		{mapping + `,'bypass_auth':true}`, `Mapping {'prefix':'/','service':'web','bypass_auth':true}`, "without authentication"},
		{mapping + `,'bypass_auth':true}`, `Mapping {'prefix':'/a/','service':'old','bypass_auth':true}`, ""},
		{mapping + `,'labels':{'d':[{'g':[{'generic_key':{'value':'v'}}]}]}}`, mapping + `}`, "rate limit"},
		{mapping + `,'tls':'verified'}`, mapping + `}`, "spec.tls"},
		{mapping + `,'tls':'verified'}`, ``, "spec.tls"},
		{mapping + `,'ip_allow':[{'peer':'10.0.0.0/8'}]}`, mapping + `}`, "refuses may pass (spec.ip_allow)"},
		{`Host {'tls':{'certRequired':true}}`, `Host {}`, "refuses may pass"},
		{`Mapping {'prefix':7}`, ``, ""},
		{mapping + `,'remove_request_headers':['x-user']}`, mapping + `}`, "remove_request_headers"},
		{mapping + `} 'labels':{'zone':'inner'}`, mapping + `} 'labels':{'zone':'outer'}`, "metadata.labels"},
		{mapping + `} 'labels':{'version':'2'}`, mapping + `} 'labels':{'version':'1'}`, ""},
		{service + `}`, ``, "authentication is gone"},
		{service + `}`, service + `,'ambassador_id':['other']}`, "authentication is gone"},
		{service + `}`, service + `,'failure_mode_allow':true}`, "while the AuthService fails"},
		{service + `}`, `AuthService {'auth_service':'anybody'}`, "spec.auth_service"},
		{service + `,'failure_mode_allow':true}`, service + `,'timeout_ms':1}`, ""},
		{``, service + `}`, ""},
		{`RateLimitService {'service':'s','failure_mode_deny':true}`, `RateLimitService {'service':'s'}`, "failure_mode_deny"},
		{module + `{'ip_allow':[{'peer':'a'}]}}`, module + `{'ip_allow':[{'peer':'a'},{'peer':'b'}]}}`, "more addresses"},
		{module + `{'ip_allow':[{'peer':'a'}]}}`, module + `{'ip_allow':[]}}`, "more addresses"},
		{module + `{'ip_allow':[{'peer':'a'},{'peer':'b'}]}}`, module + `{'ip_allow':[{'peer':'b'}]}}`, ""},
		{module + `{'ip_allow':'unreadable'}}`, module + `{}}`, "ip_allow"},
		{module + `{'ip_deny':[{'peer':'a'}]}}`, ``, "more addresses"},
		{module + `{}}`, module + `{'ip_deny':[{'peer':'a'}],'gzip':{}}}`, ""},
		{module + `{'lua_scripts':'check'}}`, module + `{}}`, "lua_scripts"},
		{``, module + `{'use_remote_address':false}}`, "use_remote_address"},
		{`Module/tls {'config':{'client':{'cert_required':true}}}`, `Module/tls {'config':{}}`, "spec.config.client"},
		{`Host {'tls':{'min_tls_version':'v1.3'}}`, `Host {}`, "min_tls_version"},
		{`Host {'tlsContext':{'name':'mutual'}}`, ``, "spec.tlsContext"},
		{`Host {'tlsSecret':{'name':'new'}}`, `Host {'tlsSecret':{'name':'old'}}`, ""},
		{`Host {'mappingSelector':{'matchLabels':{'zone':'outer'}}}`, `Host {}`, "mappingSelector"},
		{`TLSContext {'ca_secret':'ca','crl_secret':'crl'}`, `TLSContext {'ca_secret':'ca'}`, "crl_secret"},
		{`TLSContext {'ca_secret':'ca','hosts':['a','b']}`, `TLSContext {'ca_secret':'ca','hosts':['a']}`, "spec.hosts"},
		{`TLSContext {'secret':'new'}`, `TLSContext {'secret':'old'}`, ""},
		{listens + `'XFP'}`, listens + `'SECURE'}`, "securityModel"},
		{`TCPMapping {'port':1,'service':'s','address':'127.0.0.1'}`, `TCPMapping {'port':1,'service':'s'}`, "served again"},
		{``, `ReferenceGrant {'to':[]}`, "granted again"},
		{route + `]}]}`, route + `],'timeouts':{'request':'1s'}}]}`, ""},
		{route + `]}]}`, ``, ""},
		{``, route + `]}]}`, "host * is served again on Gateway default/edge"},
		{route + `{'type':'ExtensionRef'}]}]}`, route + `]}]}`, "refuses may pass"},
		{route + `{'type':'ExtensionRef'}]}]}`, ``, "refuses may pass"},
		{route + `]}]}`, route + `{'type':'ExtensionRef'}]}]}`, ""},
		{route + `{'type':'RequestHeaderModifier','requestHeaderModifier':{'remove':['x-user']}}]}]}`, route + `]}]}`, "spec.rules.filters"},
		{`HTTPRoute {'rules':[{'filters':[{'type':'RequestRedirect','requestRedirect':{'scheme':'https'}}]}]}`, ``, "cleartext"},
		{gateway + `}]}`, ``, ""},
		{gateway + `}]}`, gateway + `,'allowedRoutes':{'namespaces':{'from':'All'}}}]}`, "for other routes"},
		{gateway + `}],'addresses':[{'value':'10.0.0.1'}]}`, gateway + `}]}`, "spec.addresses"},
		{gateway + `}],'infrastructure':{'annotations':{'internal':'true'}}}`, gateway + `}]}`, "spec.infrastructure"},
		{gateway + `},{'name':'b','port':80,'protocol':'HTTP','hostname':'b.test'}]}`, gateway + `}]}`, "left to a wider listener"},
		{route + login + `]}]}`, route + `]}]}`, "without their ExternalAuth"},
		{route + `]}]}`, route + login + `]}]}`, ""},
		{gateway + `}],'tls':{'frontend':{` + verified + `}}}`, gateway + `}]}`, "clients are verified otherwise"},
		{gateway + `}],'tls':{'frontend':{` + verified + `}}}`, gateway + `}],'tls':{'frontend':{` + verified + `,'perPort':[{'port':80}]}}}`, "exempt"},
		{gateway + `}]} 'annotations':{'chancery.dev/platform':'AuthService'}`, gateway + `}]}`, "no longer pass the AuthService"},
		{gateway + `}]} 'annotations':{'chancery.dev/platform':'LogService'}`, gateway + `}]}`, ""},
		{gateway + `}]}`, gateway + `}],'allowedListeners':{'namespaces':{'from':'All'}}}`, "ListenerSets may add"},
		{``, `ListenerSet {'listeners':[{'name':'a','port':80,'protocol':'TCP'}]}`, "served again"},
		{``, `TCPRoute {'parentRefs':[{'name':'edge'}]}`, "served again"},
		{``, `GatewayClass {}`, "served again"},
		{`BackendTLSPolicy {'targetRefs':[{'name':'web'}]}`, ``, "cleartext"},
		{`LogService {}`, ``, ""},
		{`Service {}`, ``, ""},
	} {
		got := strings.Join(kinds.All.Exposed(object(c.now), object(c.then), false, []string{"zone"}), "; ")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%q to %q exposes %q, want %q", c.now, c.then, got, c.want)
		}
	}
	other := object(service + `,'ambassador_id':['other'],'failure_mode_allow':true}`)
	if got := kinds.All.Exposed(other, nil, true, nil); got != nil {
		t.Errorf("the object of another installation exposes %q", got)
	}
}
