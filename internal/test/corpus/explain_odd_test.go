package corpus_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/internal/test/corpus"
)

// oddResources has Mappings that are told apart by little.
const oddResources = `apiVersion: getambassador.io/v3alpha1
kind: Listener
metadata: {name: http}
spec: {port: 8080, protocol: HTTP, securityModel: XFP, %s hostBinding: {namespace: {from: ALL}}}
---
apiVersion: getambassador.io/v3alpha1
kind: Module
metadata: {name: ambassador}
spec: {config: {%s}}
`

type oddMapping struct{ name, spec string }

var oddMappings = []oddMapping{
	{"root", `hostname: "*", prefix: /`},
	{"a", `hostname: "*", prefix: /a/`},
	{"ab", `hostname: "*", prefix: /a/b, rewrite: /z`},
	{"exact", `hostname: "*", prefix: /a/exact, prefix_exact: true, rewrite: ""`},
	{"fold", `hostname: "*", prefix: /Fold/, case_sensitive: false`},
	{"regex", `hostname: "*", prefix: "/r[0-9]+/.*", prefix_regex: true, regex_rewrite: {pattern: "/r([0-9]+)/(.*)", substitution: "/\\2/\\1"}`},
	{"header", `hostname: "*", prefix: /h/, headers: {x-a: one}`},
	{"headers", `hostname: "*", prefix: /h/, headers: {x-a: one, x-b: two}`},
	{"hregex", `hostname: "*", prefix: /h/, regex_headers: {x-c: "[a-c]+"}`},
	{"hthere", `hostname: "*", prefix: /h/, headers: {x-d: true}`},
	{"method", `hostname: "*", prefix: /h/, method: PUT`},
	{"mregex", `hostname: "*", prefix: /h/, method: "P(OST|ATCH)", method_regex: true`},
	{"query", `hostname: "*", prefix: /q/, query_parameters: {v: "2"}`},
	{"qregex", `hostname: "*", prefix: /q/, regex_query_parameters: {w: "[0-9]+"}`},
	{"qthere", `hostname: "*", prefix: /q/, query_parameters: {t: true}`},
	{"first", `hostname: "*", prefix: /, headers: {x-first: yes}, precedence: 10`},
	{"shop", `hostname: shop.example.com, prefix: /`},
	{"any", `hostname: "*.example.com", prefix: /`},
	{"tail", `hostname: "shop.*", prefix: /`},
	{"port", `hostname: "shop.example.com:8080", prefix: /`},
	{"redirect", `hostname: "*", prefix: /go/, host_redirect: true, service: other.example.com, path_redirect: /there`},
	{"grpc", `hostname: "*", prefix: /g.Svc/, grpc: true, rewrite: ""`},
}

// fillers are so many Mappings more, so that a host that has them all is large
// enough for a tree: some beside the odd ones, some below them.
func fillers(n int) []oddMapping {
	var out []oddMapping
	for i := range n {
		prefix := []string{"/fill", "/a/b/c", "/h", "/r1/x", "/"}[i%5]
		out = append(out, oddMapping{fmt.Sprintf("fill-%d", i), fmt.Sprintf(`hostname: "*", prefix: %s/%d/, service: root`, prefix, i)})
	}
	return out
}

func oddCase(t *testing.T, name, listener, module string, hosts map[string]string, more []oddMapping, probes []*corpus.Probe) *corpus.Case {
	t.Helper()
	var b strings.Builder
	fmt.Fprintf(&b, oddResources, listener, module)
	for i, host := range slices.Sorted(maps.Keys(hosts)) {
		fmt.Fprintf(&b, "---\napiVersion: getambassador.io/v3alpha1\nkind: Host\nmetadata: {name: host-%d}\nspec: {hostname: %q, requestPolicy: {insecure: {action: %s}}}\n", i, host, hosts[host])
	}
	for _, m := range slices.Concat(oddMappings, more) {
		spec := m.spec
		if !strings.Contains(spec, "service:") {
			spec += ", service: " + m.name
		}
		fmt.Fprintf(&b, "---\napiVersion: getambassador.io/v3alpha1\nkind: Mapping\nmetadata: {name: %s}\nspec: {%s}\n", m.name, spec)
		fmt.Fprintf(&b, "---\napiVersion: v1\nkind: Service\nmetadata: {name: %s, namespace: default}\nspec: {ports: [{port: 80}]}\n", m.name)
	}
	raw, err := json.Marshal(probes)
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	dir := filepath.Join(root, name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for file, content := range map[string]string{"resources.yaml": b.String(), "probes.json": string(raw), "notes.md": "odd: what is told apart by little"} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cs, err := corpus.Load(root)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range cs[0].Probes {
		p.Expect = nil // only explain says what is to come
	}
	return cs[0]
}

// oddEach is how many requests are drawn for a case.
const oddEach = 300

// oddProbes makes requests of parts that are drawn.
func oddProbes(seed uint64) []*corpus.Probe {
	r := rand.New(rand.NewPCG(seed, seed))
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	paths := []string{
		"/", "/a", "/a/", "/a/b", "/a/bc", "/a/b/c", "/a/exact", "/a/exact/", "/a/exact?x", "/A/", "/fold/", "/FOLD/x", "/fold", "/r1/x", "/r12/", "/r/x",
		"/r1/x/y?z=1", "/h/", "/h/x", "/q/", "//a/", "/a//b", "/a/./b", "/a/../a/b", "/../../a/b", "/a/b/..", "/a/b/.", "/%61/", "/a/%62", "/a%2Fb", `/a\b`, "/a/%2e%2e/h/",
		"/a/;p", "/a/b;p", "/a/b%20c", "/a/b%3f", "/go/x", "/go/x?y=1", "/ambassador/v0/check_alive", "/a/b?", "/a/b?/h/", "/a/%c3%a9", "/a/%E9", "/a/~x", "/a/%7Ex", "/a/...", "/a/.hidden", "/g.Svc/M",
		"/a/b/../../fold/x", "/a/%2E/b", "/%2e%2e/a/b", "/r1/%0a", "/a/b,c", "/a/'x'", "/a/(x)", "/a/b|c", "/a/b^c", "/a/b[c]",
	}
	queries := []string{"", "", "?v=2", "?v=1", "?v=1&v=2", "?v=2&v=1", "?v", "?V=2", "?v=%32", "?w=12", "?w=1a", "?w=", "?t", "?t=", "?x=1&t=1", "?&v=2", "?v=2&w=3", "?v=2#"[:4], "?a=b?v=2", "?v=+2"}
	hosts := []string{"api.example.net", "shop.example.com", "SHOP.example.com", "shop.example.com:8080", "shop.example.com:80", "x.example.com", ".example.com", "example.com", "shop.test", "shop.", "10.0.0.1", "a.b.example.com", "shop.example.com."}
	var out []*corpus.Probe
	for i := range oddEach {
		path := paths[r.IntN(len(paths))]
		if strings.HasPrefix(path, "/q/") || !strings.Contains(path, "?") && r.IntN(4) == 0 {
			path += queries[r.IntN(len(queries))]
		}
		host := hosts[0]
		if r.IntN(3) == 0 {
			host = hosts[r.IntN(len(hosts))]
		}
		p := &corpus.Probe{
			Name: fmt.Sprintf("%03d of seed %d: %s%s", i, seed, host, path), URL: "http://" + host + path, Connect: 8080,
			Method: pick("GET", "GET", "GET", "POST", "PUT", "PATCH", "DELETE", "HEAD"), Headers: map[string]corpus.Values{}, Expect: &corpus.Expect{},
		}
		if strings.HasPrefix(path, "/h/") || r.IntN(8) == 0 {
			for _, h := range [][2]string{{"x-a", pick("one", "One", "one,two", " one ", "")}, {"x-b", pick("two", "")}, {"x-c", pick("abc", "d", "ad")}, {"x-d", pick("", "1")}, {"X-A", "one"}, {"x-first", pick("yes", "no")}} {
				if r.IntN(3) == 0 {
					p.Headers[h[0]] = corpus.Values{h[1]}
				}
			}
			if r.IntN(4) == 0 {
				p.Headers["x-a"] = corpus.Values{pick("one", "other"), pick("one", "other")}
				delete(p.Headers, "X-A")
			}
		}
		if r.IntN(6) == 0 {
			p.Headers["x-forwarded-proto"] = corpus.Values{pick("https", "http", "HTTPS", "ftp")}
		}
		if r.IntN(8) == 0 || strings.HasPrefix(path, "/g.") {
			p.Headers["content-type"] = corpus.Values{pick("application/grpc", "application/grpc+proto", "application/grpc-web", "application/json")}
		}
		p.Name += fmt.Sprint(" ", p.Headers)
		out = append(out, p)
	}
	return out
}

// TestExplainOdd asks explain and a real Envoy about requests that are drawn,
// on Mappings that are told apart by little: escapes, dots and slashes, letters'
// case, several values, ports, and proxies in front.
func TestExplainOdd(t *testing.T) {
	const seed = 20261125
	every := map[string]string{"*": "Route"}
	several := map[string]string{"*": "Route", "shop.example.com": "Redirect", "*.example.com": "Route", "shop.*": "Reject"}
	cases := []*corpus.Case{
		oddCase(t, "odd-one-host", "", "", every, nil, oddProbes(seed)),
		oddCase(t, "odd-hosts", "", "", several, nil, oddProbes(seed+1)),
		oddCase(t, "odd-trusted", "l7Depth: 1,", "strip_matching_host_port: true, merge_slashes: true", several, nil, oddProbes(seed+2)),
		oddCase(t, "odd-peer", "", "use_remote_address: false", several, nil, oddProbes(seed+3)),
		oddCase(t, "odd-slashes", "", "reject_requests_with_escaped_slashes: true", every, nil, oddProbes(seed+4)),
		oddCase(t, "odd-large", "", "", every, fillers(300), oddProbes(seed+5)),
		oddCase(t, "odd-large-hosts", "l7Depth: 1,", "", several, fillers(300), oddProbes(seed+6)),
	}
	x := newExplained()
	play(t, corpus.Options{Serve: startPlayers(t, 2).serve, Check: x.check}, cases)
	want := len(cases) * oddEach
	t.Logf("agreed: %v", x.kinds())
	if agreed := x.exact(); agreed != want {
		t.Errorf("%d of %d agree exactly", agreed, want)
	}
}
