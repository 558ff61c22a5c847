package corpus_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	sigsyaml "sigs.k8s.io/yaml"

	"github.com/chancery-dev/chancery/internal/test/corpus"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// protection is a way to refuse a request, which TestClosed breaks in all ways that it knows.
type protection struct {
	name string
	// object asks for the protection, in the fields with these paths.
	object, fields string
	// needs are the other objects of the protection. Each is removed in turn, and so is each of secrets.
	needs   []string
	secrets string
	// beside has objects that stay as they are.
	beside string
	// refused is a request that the protection refuses.
	refused corpus.Probe
	// forAll means that the protection is the platform's, for the routes of all teams.
	forAll bool
}

func resource(kind, namespace, name, spec string) string {
	return fmt.Sprintf("---\n{apiVersion: getambassador.io/v3alpha1, kind: %s, metadata: {name: %s, namespace: %s}, spec: %s}\n", kind, name, namespace, spec)
}

// openGateway serves two teams on a Host for "*", which protects nothing.
var openGateway = resource("Listener", "default", "http", `{port: 8080, protocol: HTTP, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}`) +
	resource("Listener", "default", "https", `{port: 8443, protocol: HTTPS, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}`) +
	resource("Host", "default", "any", `{hostname: "*", tlsSecret: {name: server}, requestPolicy: {insecure: {action: Route}}}`) +
	resource("Mapping", "shop", "web", `{hostname: shop.example.com, prefix: /, service: web.example.org, labels: {ambassador: [{all: [{remote_address: {key: remote_address}}]}]}}`) +
	resource("Mapping", "blog", "web", `{hostname: blog.example.com, prefix: /, service: web.example.org}`)

func protections() []protection {
	get := func(url string, tls *corpus.TLSOptions) corpus.Probe {
		p := corpus.Probe{Method: "GET", URL: url, Connect: 8080, TLS: tls}
		if strings.HasPrefix(url, "https") {
			p.Connect = 8443
		}
		return p
	}
	with := func(p corpus.Probe, name, value string) corpus.Probe {
		p.Headers = map[string]corpus.Values{name: {value}}
		return p
	}
	plain, secure := get("http://shop.example.com/", nil), get("https://shop.example.com/", nil)
	revoked := get(secure.URL, &corpus.TLSOptions{ClientCert: "revoked.crt", ClientKey: "revoked.key"})
	otherName, tcp := secure, secure
	otherName.SNI, tcp.Connect = "other.example.com", 9443

	module := func(name, config, fields string, refused corpus.Probe) protection {
		return protection{name: name, object: resource("Module", "default", "ambassador", "{config: {"+config+"}}"), fields: fields, refused: refused, forAll: true}
	}
	host := func(more string) string {
		return resource("Host", "shop", "shop", `{hostname: shop.example.com, tlsSecret: {name: server, namespace: default}`+more+`}`)
	}
	clients := func(name, more string) string {
		return resource("TLSContext", "shop", name, `{ca_secret: ca.default, cert_required: true`+more+`}`)
	}
	const required = `, tls: {ca_secret: ca.default, cert_required: true}`
	verify := resource("TLSContext", "shop", "verify", `{ca_secret: ca.default}`)
	verified := resource("Mapping", "shop", "admin", `{hostname: shop.example.com, prefix: /admin/, service: "https://web.example.org", tls: verify}`)
	stream := resource("TCPMapping", "shop", "stream", `{port: 9443, host: shop.example.com, service: web.example.org}`)
	return []protection{
		module("ip_allow", `ip_allow: [{peer: 192.0.2.0/24}]`, "config.ip_allow config.ip_allow.0.peer", plain),
		module("ip_deny", `ip_deny: [{peer: 192.0.2.0/24}, {remote: 127.0.0.0/8}]`, "config.ip_deny config.ip_deny.1.remote", plain),
		module("escaped slashes", `reject_requests_with_escaped_slashes: true`, "config.reject_requests_with_escaped_slashes", get(plain.URL+"a%2Fb", nil)),
		module("underscores", `headers_with_underscores_action: REJECT_REQUEST`, "config.headers_with_underscores_action", with(plain, "x_user", "root")),
		{
			name: "authentication", object: resource("AuthService", "default", "auth", `{auth_service: "https://auth.example.org", tls: auth}`),
			fields: "auth_service tls", needs: []string{resource("TLSContext", "default", "auth", `{ca_secret: ca}`)}, secrets: "ca", refused: plain, forAll: true,
		},
		{
			name: "rate limit", object: resource("RateLimitService", "default", "limit", `{service: limit.example.org, protocol_version: v3, timeout_ms: 5000, failure_mode_deny: true}`),
			fields: "service protocol_version", refused: plain, forAll: true,
		},
		{name: "redirect", object: host(""), fields: "tlsSecret.name", refused: plain},
		{name: "reject", object: host(`, requestPolicy: {insecure: {action: Reject}}`), fields: "requestPolicy.insecure.action", refused: plain},
		{name: "client certificate", object: host(required), fields: "tls tls.ca_secret tls.cert_required tlsSecret", secrets: "ca", refused: secure},
		{name: "client certificate under another server name", object: host(required), fields: "tls.ca_secret", refused: otherName},
		{
			name: "revocation list", object: host(`, tls: {ca_secret: ca.default, crl_secret: listed.default}`),
			fields: "tls.crl_secret", secrets: "ca listed", refused: revoked,
		},
		{
			name: "version of TLS", object: host(`, tls: {min_tls_version: v1.3}`), fields: "tls.min_tls_version",
			refused: get(secure.URL, &corpus.TLSOptions{MaxVersion: "v1.2"}),
		},
		{name: "link to a context", object: host(`, tlsContext: {name: clients}`), fields: "tlsContext tlsContext.name", needs: []string{clients("clients", "")}, refused: secure},
		{name: "context", object: clients("clients", ""), fields: "ca_secret cert_required", beside: host(`, tlsContext: {name: clients}`), secrets: "ca", refused: secure},
		{name: "context named after its Host", object: clients("shop-context", ""), fields: "ca_secret cert_required", beside: host(""), secrets: "ca", refused: secure},
		{name: "context that no Host uses", object: clients("clients", ", hosts: [shop.example.com]"), fields: "hosts ca_secret", beside: host(""), secrets: "ca", refused: secure},
		{name: "Host that loses its hostname", object: host(required), beside: strings.ReplaceAll(host(""), "name: shop,", "name: a,"), refused: secure},
		{name: "TCPMapping behind a Host", object: host(required), fields: "tls.ca_secret", beside: stream, secrets: "ca", refused: tcp},
		{name: "TCPMapping behind a context", object: clients("clients", ", secret: server.default, hosts: [shop.example.com]"), fields: "ca_secret", beside: stream, refused: tcp},
		{name: "upstream", object: verified, fields: "tls", needs: []string{verify}, secrets: "ca", refused: get(plain.URL+"admin/", nil)},
		{
			// A context of the same name in Emissary's namespace must not stand in.
			name: "context of an upstream", object: verify, fields: "ca_secret", secrets: "ca", refused: get(plain.URL+"admin/", nil),
			beside: verified + resource("TLSContext", "default", "verify", `{sni: web.example.org}`),
		},
		{
			name: "FilterPolicy", object: resource("FilterPolicy", "shop", "login", `{rules: [{host: "*", path: /admin/*, filters: [{name: login}]}]}`),
			fields: "rules rules.0.filters", refused: get(plain.URL+"admin/users/", nil),
			beside: resource("Mapping", "shop", "users", `{hostname: shop.example.com, prefix: /admin/users/, service: web.example.org}`),
		},
		{name: "AuthService of a team", object: resource("AuthService", "shop", "auth", `{auth_service: auth.example.org}`), fields: "auth_service", refused: plain},
	}
}

// damages are the ways to break the field of an object, which is in parent. above is the parent's parent.
var damages = []struct {
	name  string
	apply func(above, parent map[string]any, field string)
}{
	{"is a number", func(_, parent map[string]any, field string) { parent[field] = 7 }},
	{"is nonsense", func(_, parent map[string]any, field string) { parent[field] = "no such" }},
	{"has a line break", func(_, parent map[string]any, field string) { parent[field] = "a\nb" }},
	{"is misspelt", func(_, parent map[string]any, field string) {
		n := len(field)
		parent[field[:n-2]+field[n-1:]+field[n-2:n-1]] = parent[field]
		delete(parent, field)
	}},
	{"is one level up", func(above, parent map[string]any, field string) {
		above[field] = parent[field]
		delete(parent, field)
	}},
}

// damaged returns an object after a change of the field with a path below its spec.
func damaged(t *testing.T, object, path string, apply func(above, parent map[string]any, field string)) string {
	t.Helper()
	var whole map[string]any
	if err := sigsyaml.Unmarshal([]byte(object), &whole); err != nil {
		t.Fatal(err)
	}
	names := strings.Split("spec."+path, ".")
	above, parent := whole, whole
	for i := 0; i < len(names)-1; i++ {
		next := parent[names[i]]
		if list, ok := next.([]any); ok {
			i++
			next = list[names[i][0]-'0']
		}
		above, parent = parent, next.(map[string]any)
	}
	apply(above, parent, names[len(names)-1])
	out, err := sigsyaml.Marshal(whole)
	if err != nil {
		t.Fatal(err)
	}
	return "---\n" + string(out)
}

// TestClosed is the property that closed means closed: however a protection is broken, from the start or after
// it was served, the request that it refused does not reach a backend. Another team's requests still do.
func TestClosed(t *testing.T) {
	player := corpus.StartPlayer(t)
	for _, p := range protections() {
		t.Run(p.name, func(t *testing.T) {
			g := newGateway(t, player, p)
			rest := p.beside + strings.Join(p.needs, "")
			good := g.cluster(p.object+rest, "")
			g.check("it is intact", good, projector.Overlay{})
			unprotected := g.compile(g.cluster(strings.ReplaceAll(p.beside, ", tlsContext: {name: clients}", ""), ""), projector.Overlay{})
			if !strings.Contains(p.beside, "tls: verify") && g.play(unprotected) != forwarded {
				t.Fatal("the request is not forwarded without the protection, so the test shows nothing")
			}
			lastGood := map[ledger.ObjectKey]*projector.Object{}
			for _, o := range good.objects {
				lastGood[o.Key] = o
			}
			check := func(what string, s cluster, refused map[ledger.ObjectKey]projector.Refusal) {
				g.check(what+" from the start", s, projector.Overlay{Refused: refused})
				g.check(what+" later", s, projector.Overlay{Refused: refused, LastGood: lastGood})
			}
			for _, field := range strings.Fields(p.fields) {
				for _, d := range damages {
					check(field+" "+d.name, g.cluster(damaged(t, p.object, field, d.apply)+rest, ""), nil)
				}
			}
			check("another field is invalid", g.cluster(damaged(t, p.object, "ambassador_id", damages[0].apply)+rest, ""), nil)
			if strings.Contains(p.object, "kind: Module") {
				unwritable := func(_, config map[string]any, field string) {
					config[field] = map[string]any{"compression_level": "NONE"}
				}
				check("another setting cannot be written", g.cluster(damaged(t, p.object, "config.gzip", unwritable)+rest, ""), nil)
				check("the Module's name is misspelt", g.cluster(strings.Replace(p.object, "name: ambassador", "name: ambasador", 1)+rest, ""), nil)
				check("another Module comes first", g.cluster(p.object+resource("Module", "a", "ambassador", "{config: {}}"), ""), nil)
			}
			for i := range p.needs {
				others := strings.Join(slices.Delete(slices.Clone(p.needs), i, i+1), "")
				check(fmt.Sprint("object ", i, " is missing"), g.cluster(p.object+p.beside+others, ""), nil)
			}
			for _, secret := range strings.Fields(p.secrets) {
				check("Secret "+secret+" is missing", g.cluster(p.object+rest, secret), nil)
			}
			asking := good.objects[0]
			check("Envoy refuses it", good, map[ledger.ObjectKey]projector.Refusal{asking.Key: {Digest: asking.Digest, Message: "refused"}})
		})
	}
}

// gateway serves the versions of one protection on a real Envoy.
type gateway struct {
	t          *testing.T
	player     *corpus.Player
	protection protection
	c          *corpus.Case
	stage      *corpus.Stage
	secrets    []string                         // YAML documents
	played     map[projector.Fingerprint]string // what was wrong with a snapshot, or ""
}

func newGateway(t *testing.T, player *corpus.Player, p protection) *gateway {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(filepath.Join(dir, "case"), os.DirFS(filepath.Join(ownCases, "tls-revocation-list"))); err != nil {
		t.Fatal(err)
	}
	all, err := corpus.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	g := &gateway{t: t, player: player, protection: p, c: all[0], played: map[projector.Fingerprint]string{}}
	resources, err := os.ReadFile(g.c.ResourcesFile())
	if err != nil {
		t.Fatal(err)
	}
	for document := range strings.SplitSeq(string(resources), "---\n") {
		if strings.Contains(document, "kind: Secret") {
			g.secrets = append(g.secrets, "---\n"+document)
		}
	}
	if g.stage, err = corpus.NewStage(g.c); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.stage.Close() })
	return g
}

// cluster returns the objects, followed by those of openGateway and all Secrets but one.
func (g *gateway) cluster(objects, missingSecret string) cluster {
	objects += openGateway
	for _, secret := range g.secrets {
		if !strings.Contains(secret, "{name: "+missingSecret+",") {
			objects += secret
		}
	}
	if err := os.WriteFile(g.c.ResourcesFile(), []byte(objects), 0o600); err != nil {
		g.t.Fatal(err)
	}
	s, err := readCluster(g.c.ResourcesFile())
	if err != nil {
		g.t.Fatal(err)
	}
	return s
}

func (g *gateway) compile(s cluster, overlay projector.Overlay) corpus.Config {
	settings := s.settings(g.c)
	settings.PlatformNamespaces = []string{"default", "a"}
	settings.FailOpen = os.Getenv("CHANCERY_FAIL_OPEN") != "" // to see the test fail
	config, err := s.compile(g.c, settings, overlay)
	if err != nil {
		g.t.Fatal(err)
	}
	return config
}

// check plays a cluster, unless its snapshot was played before.
func (g *gateway) check(what string, s cluster, overlay projector.Overlay) {
	g.t.Helper()
	config := g.compile(s, overlay)
	problem, played := g.played[config.Snapshot.Fingerprint()]
	if !played {
		problem = g.play(config)
		g.played[config.Snapshot.Fingerprint()] = problem
	}
	if problem != "" {
		g.t.Errorf("%s: %s", what, problem)
	}
}

const forwarded = "the request is forwarded"

// play serves a snapshot, sends the requests, and says what is wrong.
func (g *gateway) play(config corpus.Config) (problem string) {
	if err := g.player.Play(g.t.Context(), config, g.stage); err != nil {
		return err.Error()
	}
	if g.forwards(g.protection.refused) {
		return forwarded
	}
	if !g.protection.forAll && !g.forwards(corpus.Probe{Method: "GET", URL: "http://blog.example.com/admin/", Connect: 8080}) {
		return "another team's request is refused"
	}
	return ""
}

func (g *gateway) forwards(p corpus.Probe) bool {
	got, err := g.stage.Observe(g.t.Context(), &p)
	if err != nil {
		g.t.Fatal(err)
	}
	isWeb := func(backend string) bool { return strings.HasPrefix(backend, "web.") }
	return isWeb(got.Backend) || slices.ContainsFunc(got.Side, func(r *corpus.SideRequest) bool { return isWeb(r.Backend) })
}
