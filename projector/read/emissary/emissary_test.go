package emissary_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/api/getambassador"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/emissary"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

func TestParseService(t *testing.T) {
	for _, tt := range []struct {
		in        string
		want      emissary.ServiceName
		complaint bool
	}{
		{"web", emissary.ServiceName{Host: "web"}, false},
		{"web:8080", emissary.ServiceName{Host: "web", Port: 8080}, false},
		{"http://web.ns", emissary.ServiceName{Scheme: "http", Host: "web.ns"}, false},
		{"HTTPS://web:443", emissary.ServiceName{Scheme: "https", Host: "web", Port: 443}, false},
		{"https://web/", emissary.ServiceName{Scheme: "https", Host: "web"}, false},
		{"web/path", emissary.ServiceName{Host: "web"}, true},
		{"web?q=1", emissary.ServiceName{Host: "web"}, true},
		{"user@web", emissary.ServiceName{Host: "web"}, true},
		{"ftp://web", emissary.ServiceName{Host: "web"}, true},
		{"[::1]:80", emissary.ServiceName{Host: "::1", Port: 80}, false},
		{"[::1]", emissary.ServiceName{Host: "::1"}, false},
		{"[::1", emissary.ServiceName{}, true},
		{"[::1]80", emissary.ServiceName{}, true},
		{"::1", emissary.ServiceName{}, true},
		{"web%2dx:1", emissary.ServiceName{Host: "web-x", Port: 1}, false},
		{"web%zz", emissary.ServiceName{}, true},
		{"web:0", emissary.ServiceName{Host: "web"}, false},
		{"Web.Shop:8080", emissary.ServiceName{Host: "web.shop", Port: 8080}, false},
		{"web:65536", emissary.ServiceName{}, true},
		{"web:http", emissary.ServiceName{}, true},
		{"", emissary.ServiceName{}, true},
		{"http://", emissary.ServiceName{}, true},
		{"we b", emissary.ServiceName{}, true},
	} {
		got, complaint := emissary.ParseService(tt.in)
		if diff := cmp.Diff(tt.want, got); diff != "" || (complaint != "") != tt.complaint {
			t.Errorf("ParseService(%q) complains %q:\n%s", tt.in, complaint, diff)
		}
	}
}

func FuzzParseService(f *testing.F) {
	for _, s := range []string{"web", "https://web.ns:80/x", "[::1]:80", "%41", "a@b:c"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		name, complaint := emissary.ParseService(s)
		if name.Host == "" && complaint == "" {
			t.Errorf("ParseService(%q) has no host and no complaint", s)
		}
		if name.Port > 65535 {
			t.Errorf("ParseService(%q) has port %d", s, name.Port)
		}
	})
}

// world is a cluster with nothing in it but selectors.
type world struct{ selectors []map[string]string }

func (w world) Settings() projector.Settings       { return projector.DefaultSettings() }
func (w world) Cluster() string                    { return "east" }
func (w world) RuleDefaults() any                  { return emissary.Reader{}.Defaults().Rules }
func (w world) Class(string) (routing.Class, bool) { return routing.Class{}, false }

func (w world) Resolver(string, string) (kind string, ok, near bool) { return "", false, false }
func (w world) Consul(string, string) (ir.Consul, bool)              { return ir.Consul{}, false }
func (w world) TLS(ns, name string) (*routing.TLS, bool) {
	return &routing.TLS{Namespace: ns, Name: name}, true
}
func (w world) Granted(routing.Referrer, string, string) bool   { return false }
func (w world) Service(string, string) (*routing.Service, bool) { return nil, false }

func (w world) FleetHasService(string, string) bool { return false }

func (w world) Secret(string, string) (*routing.Secret, bool)                    { return nil, false }
func (w world) BackendSettings(_, _, _, _ string) (none routing.BackendSettings) { return none }
func (w world) Protection(routing.UnitKey, string) string                        { return "" }
func (w world) Import(_, _ string) (*routing.Service, bool)                      { return nil, false }

func (w world) Config(_, _ string) (map[string]string, bool)         { return nil, false }
func (w world) HostSettings(_, _ string) (none routing.HostSettings) { return none }
func (w world) BehindProxy() bool                                    { return false }
func (w world) RateLimitDomain() string                              { return "" }
func (w world) GRPCBefore(string, routing.UnitKey) (routing.UnitKey, bool) {
	return routing.UnitKey{}, false
}
func (w world) Selectors() []map[string]string { return w.selectors }

func mapping(t *testing.T, w routing.World, name, spec, labels string) *routing.Rule {
	t.Helper()
	m, ok := readMapping(t, w, name, `"service":"web",`+spec, labels)
	if !ok {
		t.Fatalf("%s is not served", spec)
	}
	return m
}

func readMapping(t *testing.T, w routing.World, name, spec, labels string) (*routing.Rule, bool) {
	t.Helper()
	raw := fmt.Sprintf(`{"apiVersion":"getambassador.io/v3alpha1","kind":"Mapping","metadata":{"name":%q,"namespace":"default","labels":{%s}},"spec":{%s}}`, name, labels, spec)
	o := &projector.Object{
		Key: ledger.ObjectKey{Cluster: "east", Group: getambassador.Group, Kind: "Mapping", Namespace: "default", Name: name},
		Raw: []byte(raw), Digest: ledger.DigestOf([]byte(raw)), Position: 1, FirstPosition: 1,
	}
	d := emissary.Reader{}.Decode(o, "default")
	if d.Bad {
		t.Fatalf("%s: %v", raw, d.Findings)
	}
	m, _, ok := d.Units[0].Resource.Read(w, d.Units[0])
	return m.(*routing.Rule), ok
}

// TestGroupID holds which Mappings share a group. As in Emissary those do whose
// prefix, headers, query, selectors and precedence are the same; unlike there, none
// whose fields only look the same when they are written one after the other.
func TestGroupID(t *testing.T) {
	red := world{selectors: []map[string]string{{"team": "red"}}}
	base := mapping(t, red, "m", `"hostname":"*","prefix":"/a/"`, "").GroupID
	for _, tt := range []struct {
		name, spec, labels string
		same               bool
	}{
		{"the same", `"hostname":"*","prefix":"/a/"`, ``, true},
		{"exact", `"hostname":"*","prefix":"/a/","prefix_exact":true`, ``, true},
		{"selector and host", `"hostname":"*","prefix":"/a/"`, `"team":"red"`, true},
		{"host", `"hostname":"a.com","prefix":"/a/"`, ``, false},
		{"no host", `"prefix":"/a/"`, ``, false},
		{"method", `"hostname":"*","prefix":"/a/","method":"PUT"`, ``, false},
		{"query", `"hostname":"*","prefix":"/a/","query_parameters":{"q":"1"}`, ``, false},
		{"precedence", `"hostname":"*","prefix":"/a/","precedence":5`, ``, false},
		{"header that looks like the path", `"hostname":"*","prefix":"/","headers":{"a/":""}`, ``, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := mapping(t, red, "m", tt.spec, tt.labels).GroupID; (got == base) != tt.same {
				t.Errorf("shares the group: %t, want %t", got == base, tt.same)
			}
		})
	}
	labelled := mapping(t, red, "m", `"prefix":"/a/"`, `"team":"red"`).GroupID
	if other := mapping(t, red, "m", `"prefix":"/a/"`, `"team":"blue"`).GroupID; other == labelled {
		t.Error("Mappings that different Hosts select share a group")
	}
}

// TestNamesTellApart draws Mappings whose fields hold each other's separators: what
// is different has another name, and what has one name is the same.
func TestNamesTellApart(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	word := func() string {
		parts := []string{"a", "b", "/", "-", ":", "=", ".", "1", "h2", "tls", "%2F", ""}
		s := ""
		for range 1 + r.IntN(3) {
			s += parts[r.IntN(len(parts))]
		}
		return s
	}
	groups, upstreams := map[string]string{}, map[string]ir.Upstream{}
	for range 5000 {
		spec := map[string]any{
			"hostname": "*", "prefix": "/" + word(), "service": []string{"", "https://"}[r.IntN(2)] + "x" + url.PathEscape(word()),
			"tls": word(), "cluster_tag": word(), "stats_name": word(),
		}
		match := map[string]any{"prefix": spec["prefix"]}
		for _, field := range []string{"headers", "query_parameters"} {
			if r.IntN(2) == 0 {
				continue
			}
			pairs := map[string]string{}
			for range r.IntN(3) {
				pairs["x"+word()] = word()
			}
			if len(pairs) > 0 {
				spec[field], match[field] = pairs, pairs
			}
		}
		if r.IntN(3) == 0 {
			spec["precedence"], match["precedence"] = 1, 1
		}
		text, err := json.Marshal(spec)
		if err != nil {
			t.Fatal(err)
		}
		m, ok := readMapping(t, world{}, "m", strings.Trim(string(text), "{}"), "")
		if !ok {
			continue // the service is no name
		}
		b, err := json.Marshal(match)
		if err != nil {
			t.Fatal(err)
		}
		if was, ok := groups[m.GroupID]; ok && was != string(b) {
			t.Fatalf("%s and %s share a group", was, b)
		}
		groups[m.GroupID] = string(b)
		u := m.Backend.Upstream
		if was, ok := upstreams[u.Name]; ok && !cmp.Equal(was, u) {
			t.Fatalf("two upstreams are called %s: %s", u.Name, cmp.Diff(was, u))
		}
		upstreams[u.Name] = u
	}
	if len(groups) < 1000 || len(upstreams) < 1000 {
		t.Errorf("only %d groups and %d upstreams were compared", len(groups), len(upstreams))
	}
}

// TestOrder lists Mappings in the order in which their routes are tried.
func TestOrder(t *testing.T) {
	specs := []string{
		`"hostname":"*","prefix":"/","precedence":1`,
		`"hostname":"*","prefix":"/abc","headers":{"x":"y"}`,
		`"hostname":"a.com","prefix":"/abc"`, // its host is a header of 15, that of * one of 11
		`"hostname":"*","prefix":"/abc","query_parameters":{"q":"longest of all"}`,
		`"hostname":"*","prefix":"/abd"`,
		`"hostname":"*","prefix":"/abc"`,
		`"hostname":"*","prefix":"/é"`, // two characters, three bytes
		`"hostname":"*","prefix":"/","precedence":-1`,
	}
	specs[1], specs[2] = specs[2], specs[1]
	for i := 1; i < len(specs); i++ {
		before := mapping(t, world{}, "m", specs[i-1], "").Rank
		after := mapping(t, world{}, "m", specs[i], "").Rank
		if before.Compare(after) <= 0 {
			t.Errorf("%s does not come before %s: %+v, %+v", specs[i-1], specs[i], before, after)
		}
	}
}

// TestWeights holds the shares of a group's routes, in their order.
func TestWeights(t *testing.T) {
	for _, tt := range []struct {
		weights []int // -1 for none
		want    []int
	}{
		{[]int{-1}, []int{100}},
		{[]int{7}, []int{100}},
		{[]int{-1, -1}, []int{50, 100}},
		{[]int{-1, -1, -1}, []int{33, 66, 100}},
		{[]int{-1, 10}, []int{10, 100}},
		{[]int{10, 20, -1, -1}, []int{10, 30, 65, 100}},
		{[]int{95, -1, -1}, []int{95, 97, 100}}, // half of 5 is rounded to even
		{[]int{100, -1, -1}, []int{100, 100, 100}},
		{[]int{10, 20}, []int{10, 30}},
		{[]int{60, 70, -1}, []int{60, 130, 0}},
		{[]int{10, 120}, []int{10, 0}},
		{[]int{0, -1}, []int{0, 100}},
	} {
		var group []*routing.Rule
		for i, w := range tt.weights {
			spec := `"hostname":"*","prefix":"/"`
			if w >= 0 {
				spec += fmt.Sprintf(`,"weight":%d`, w)
			}
			group = append(group, mapping(t, world{}, fmt.Sprintf("m%d", i), spec, ""))
		}
		g, _ := emissary.Reader{}.Group(group)
		var got []int
		for _, r := range g.Routes {
			share := 100
			if f := r.Match.Fraction; f != nil {
				share = int(f.Percent)
				if want := "routing.traffic_shift." + r.Action.Forward[0].Upstream; f.RuntimeKey != want {
					t.Errorf("the runtime key is %q, want %q", f.RuntimeKey, want)
				}
			}
			got = append(got, share)
		}
		var want []int
		for _, w := range tt.want {
			want = append(want, min(w, 100))
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("weights %v:\n%s", tt.weights, diff)
		}
	}
}
