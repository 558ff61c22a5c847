package explain_test

import (
	"strings"
	"testing"

	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	"google.golang.org/protobuf/proto"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// TestNormalisePath has examples of the rules that TestAgainstEnvoy checks.
func TestNormalisePath(t *testing.T) {
	merge, unescape := explain.PathOptions{MergeSlashes: true}, explain.PathOptions{UnescapeSlashes: true}
	for _, c := range []struct {
		sent    string
		options explain.PathOptions
		want    string // "" if it is refused
	}{
		{sent: "/pub/..;/admin/x", want: "/admin/x"},
		{sent: "/pub/.;a=b/x?q=/..;/", want: "/pub/x?q=/..;/"},
		{sent: "/pub/%2e%2e;/admin", want: "/pub/..;/admin"},
		{sent: `/pub\%2E./%61dmin`, want: "/admin"},
		{sent: "/%%32e/é|", want: "/%252e/%C3%A9%7C"},
		{sent: "/a%00"},
		{sent: "/a/..;%00", want: "/"},
		{sent: "/a?%00", want: "/a?%00"},
		{sent: "/pub%2F..%2fadmin", want: "/pub%2F..%2fadmin"},
		{sent: "/pub%2F..%2fadmin", options: unescape, want: "/admin"},
		{sent: "//a//b", want: "//a//b"},
		{sent: "//a//b", options: merge, want: "/a/b"},
		{sent: "///", options: merge, want: "//"},
	} {
		if got, ok := explain.NormalisePath(c.sent, c.options); got != c.want || ok != (c.want != "") {
			t.Errorf("%q with %+v is %q, %v; want %q", c.sent, c.options, got, ok, c.want)
		}
	}
}

// oneHost returns a snapshot in which all requests go to the routes.
func oneHost(t *testing.T, routes ...ir.Route) *projector.Snapshot {
	t.Helper()
	return snapshot(t, ir.Listener{Name: "l", Address: "0.0.0.0", Port: 8080, Chains: []ir.Chain{chain("clear", ir.Chain{})}},
		ir.RouteTable{Name: "table-clear", Hosts: []ir.VirtualHost{{Name: "v", Domains: []string{"*"}, Routes: routes}}})
}

// edited returns a snapshot with a change that projector/write/envoy cannot write.
func edited[M proto.Message](t *testing.T, s *projector.Snapshot, kind projector.ResourceType, name string, edit func(M)) *projector.Snapshot {
	t.Helper()
	r, _ := s.Get(kind, name)
	m, err := envoy.Message(r, kind)
	if err != nil {
		t.Fatal(err)
	}
	edit(m.(M))
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	r = projector.NewResource(name, b)
	return s.With([]projector.Update{{Type: kind, Name: name, Resource: &r}})
}

// TestUnknown: what cannot be evaluated makes the outcome unknown, but only if it could decide.
func TestUnknown(t *testing.T) {
	s := oneHost(t, forward("first", "/first", 100), forward("odd", "/", 100), forward("last", "/", 100))
	for want, edit := range map[string]func(*routev3.Route){
		"tls_context": func(r *routev3.Route) { r.Match.TlsContext = &routev3.RouteMatch_TlsContextMatchOptions{} },
		"another way": func(r *routev3.Route) { r.Match.PathSpecifier = &routev3.RouteMatch_ConnectMatcher_{} },
		"range_match": func(r *routev3.Route) {
			r.Match.Headers = []*routev3.HeaderMatcher{{Name: "x-n", HeaderMatchSpecifier: &routev3.HeaderMatcher_RangeMatch{}}}
		},
		"Envoy sets":              func(r *routev3.Route) { r.Match.Headers = []*routev3.HeaderMatcher{{Name: "x-request-id"}} },
		"append_x_forwarded_host": func(r *routev3.Route) { r.GetRoute().AppendXForwardedHost = true },
		"another kind":            func(r *routev3.Route) { r.Action = &routev3.Route_NonForwardingAction{} },
	} {
		odd := edited(t, s, projector.Routes, "table-clear", func(m *routev3.RouteConfiguration) { edit(m.VirtualHosts[0].Routes[1]) })
		if e := ask(t, odd, "http://h/x", nil); e.Outcome != explain.Unknown || !strings.Contains(e.Sentence, want) || len(e.Destinations) > 0 {
			t.Errorf("%s: %s: %s, to %v", want, e.Outcome, e.Sentence, e.Destinations)
		}
		if e := ask(t, odd, "http://h/first", nil); e.Outcome != explain.Forwarded {
			t.Errorf("%s: an earlier route does not decide: %s", want, e.Sentence)
		}
	}
	odd := edited(t, s, projector.Listeners, "l", func(l *listenerv3.Listener) {
		config, m := l.FilterChains[0].Filters[0].GetTypedConfig(), &hcmv3.HttpConnectionManager{}
		if err := config.UnmarshalTo(m); err != nil {
			t.Fatal(err)
		}
		m.StripTrailingHostDot = true
		if err := config.MarshalFrom(m); err != nil {
			t.Fatal(err)
		}
	})
	if e := ask(t, odd, "http://h/first", nil); e.Outcome != explain.Unknown {
		t.Errorf("with a setting of the chain that is not known: %s", e.Sentence)
	}
}

// TestMixedOutcomes: the sentence names a share of the requests that is not forwarded.
func TestMixedOutcomes(t *testing.T) {
	closed := ir.Route{Name: "closed", Match: ir.Match{Path: "/"}, Action: ir.Action{Direct: &ir.Direct{Status: 503}}}
	e := ask(t, oneHost(t, forward("canary", "/", 10), closed), "http://h/", nil)
	if want := "forwarded: 10 % to canary; route 2 takes 90 %: answer 503"; e.Sentence != want {
		t.Errorf("%q, want %q", e.Sentence, want)
	}
}

// TestFilters: a filter that is certain to answer decides the outcome, and one that may is in the sentence.
func TestFilters(t *testing.T) {
	open := forward("open", "/open", 100)
	open.DisableAuth = true
	with := func(f ir.Filter) *projector.Snapshot {
		c := chain("clear", ir.Chain{})
		c.HTTP.Filters = []ir.Filter{f}
		return snapshot(t, ir.Listener{Name: "l", Address: "0.0.0.0", Port: 8080, Chains: []ir.Chain{c}}, ir.RouteTable{
			Name: "table-clear", Hosts: []ir.VirtualHost{{Name: "v", Domains: []string{"*"}, Routes: []ir.Route{open, forward("a", "/a", 100)}}},
		})
	}
	broken := with(ir.Filter{Name: "ext-authz", Direct: &ir.Direct{Status: 500}})
	allow := with(ir.Filter{Name: "ip-allow", IP: []ir.CIDR{{Range: "10.0.0.0/8"}}})
	for _, c := range []struct {
		snapshot           *projector.Snapshot
		path, source, want string
	}{
		{broken, "/a", "", "answered 500 by filter ext_authz: the service that belongs here cannot be used"},
		{broken, "/open", "", "forwarded to open"},
		{allow, "/a", "10.0.0.1", "forwarded to a"},
		{allow, "/none", "192.0.2.1", "answered 403 by filter rbac: the address 192.0.2.1 is refused"},
		{allow, "/a", "", "forwarded to a, unless the client's address is refused (403)"},
	} {
		e := ask(t, c.snapshot, "http://h"+c.path, func(q *explain.Question) { q.Request.Source = c.source })
		if e.Sentence != c.want {
			t.Errorf("%s from %q: %q, want %q", c.path, c.source, e.Sentence, c.want)
		}
	}
}
