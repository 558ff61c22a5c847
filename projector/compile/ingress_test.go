package compile_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
)

// teamIngress returns an Ingress "namespace/name" without a class, with a Service of the same name and a Secret. A
// path of "" is the default backend. more has further fields of metadata.annotations, or "tls".
func teamIngress(name, host, path string, more ...string) string {
	namespace, name, _ := strings.Cut(name, "/")
	backend := fmt.Sprintf("{service: {name: %s, port: {number: 80}}}", name)
	spec := fmt.Sprintf("rules: [{host: %q, http: {paths: [{path: %s, pathType: Prefix, backend: %s}]}}]", host, path, backend)
	if path == "" {
		spec = fmt.Sprintf("defaultBackend: %s, rules: [{host: %q}]", backend, host)
	}
	var annotations []string
	for _, m := range more {
		if m == "tls" {
			spec += fmt.Sprintf(", tls: [{hosts: [%q], secretName: %s}]", host, name)
		} else {
			annotations = append(annotations, "nginx.ingress.kubernetes.io/"+m)
		}
	}
	return fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {%[1]s}, spec: {clusterIP: 10.0.0.1}}
---
{apiVersion: v1, kind: Secret, metadata: {%[1]s}, facts: {keys: {tls.crt: x, tls.key: x}}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {%[1]s, annotations: {%[2]s}}, spec: {%[3]s}}`,
		fmt.Sprintf("name: %s, namespace: %s", name, namespace), strings.Join(annotations, ", "), spec)
}

const ingressListeners = `
{apiVersion: getambassador.io/v3alpha1, kind: Listener, metadata: {name: http, namespace: default},
 spec: {port: 8080, protocol: HTTP, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}}
---
{apiVersion: getambassador.io/v3alpha1, kind: Listener, metadata: {name: https, namespace: default},
 spec: {port: 8443, protocol: HTTPS, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}}
---
`

// TestIngressesOfTeams has teams create Ingresses one after the other, in a cluster that has only Listeners and a default
// class. Each URL is expected to reach a Service, or to get a status.
func TestIngressesOfTeams(t *testing.T) {
	const platform = ingressListeners + `
{apiVersion: networking.k8s.io/v1, kind: IngressClass, spec: {controller: chancery.dev/ingress-controller},
 metadata: {name: chancery, annotations: {ingressclass.kubernetes.io/is-default-class: "true"}}}`
	in := teamIngress
	for name, c := range map[string]struct {
		objects []string
		want    map[string]string
	}{
		"a default backend leaves later hostnames to their teams": {
			[]string{in("a/rest", "a.test", ""), in("b/web", "b.test", "/"), in("c/web", "c.test", "/", "tls"), in("d/rest", "d.test", "")},
			map[string]string{
				"http://a.test/": "rest.a", "http://b.test/": "web.b", "http://c.test/": "web.c", "https://c.test/": "web.c",
				"http://d.test/": "rest.d", "http://other.test/": "rest.a",
			},
		},
		"so does a rule for all hostnames": {
			[]string{in("a/web", "", "/"), in("b/web", "b.test", "/")},
			map[string]string{"http://b.test/": "web.b", "http://other.test/": "web.a"},
		},
		"the older team keeps a path": {
			[]string{in("z/web", "z.test", "/x"), in("a/web", "z.test", "/x"), in("a/more", "z.test", "/y")},
			map[string]string{"http://z.test/x": "web.z", "http://z.test/y": "more.a"},
		},
		"teams share a hostname with TLS": {
			[]string{in("a/web", "a.test", "/a", "tls"), in("b/web", "a.test", "/b", "tls"), in("c/web", "a.test", "/c")},
			map[string]string{"https://a.test/a": "web.a", "https://a.test/c": "web.c", "http://a.test/c": "web.c", "https://a.test/b": "web.b"},
		},
		"a later team with TLS takes nothing": {
			[]string{in("a/web", "a.test", "/"), in("b/web", "a.test", "/", "tls")},
			map[string]string{"http://a.test/": "web.a"},
		},
		"a team keeps its hostname without TLS beside one with": {
			[]string{in("a/plain", "plain.test", "/"), in("a/web", "a.test", "/", "tls")},
			map[string]string{"http://plain.test/": "plain.a", "https://a.test/": "web.a"},
		},
		"a later team closes nothing of an older one": {
			[]string{
				in("a/web", "a.test", "/"), in("b/host", "a.test", "/", "server-snippet: x"), in("b/all", "", "/", "server-snippet: x"),
				in("b/alias", "b.test", "/", "auth-url: x", "server-alias: a.test"),
			},
			map[string]string{"http://a.test/": "web.a", "http://b.test/": "503"},
		},
		"a later team does not get past a protection": {
			[]string{in("a/admin", "a.test", "/admin", "auth-url: x"), in("b/web", "a.test", "/"), in("c/web", "a.test", "/admin")},
			map[string]string{"http://a.test/admin": "503", "http://a.test/": "web.b"},
		},
		"a protected path of a later team is not left to the older one": {
			[]string{in("a/web", "a.test", "/"), in("b/admin", "a.test", "/admin", "auth-url: x")},
			map[string]string{"http://a.test/admin": "503", "http://a.test/": "web.a"},
		},
		"a wildcard with TLS takes no hostname that had none": {
			[]string{in("a/web", "x.a.test", "/"), in("z/web", "*.a.test", "/", "tls")},
			map[string]string{"https://x.a.test/": "web.a", "http://x.a.test/": "web.a", "https://y.a.test/": "web.z"},
		},
		"a wildcard of a later team leaves the default backend alone": {
			[]string{in("a/rest", "a.test", ""), in("z/web", "*", "/z", "tls")},
			map[string]string{"http://other.test/": "rest.a"},
		},
		"a Host for all hostnames does not end the default Host of others": {
			[]string{
				in("z/web", "*", "/z", "tls"), in("a/web", "a.test", "/a"),
				emissaryYAML("Mapping", "a", "m", "{hostname: m.test, prefix: /, service: web}"),
			},
			map[string]string{"http://m.test/": "web.a", "http://a.test/a": "web.a", "http://other.test/z": "web.z"},
		},
		"a guard leaves paths alone that cannot be spellings of its own": {
			[]string{in("a/web", "a.test", "/"), in("a/admin", "a.test", "/admin", "auth-url: x")},
			map[string]string{
				"http://a.test/caf%C3%A9": "web.a", "http://a.test/index.html;id=1": "web.a", "http://a.test/x/..y": "web.a",
				"http://a.test/ad%256din": "503", "http://a.test/admin;x": "503", "http://a.test/x/..;/admin": "503", "http://a.test//admin": "503",
			},
		},
		"an Ingress keeps to the hostBinding beside one with TLS": {
			[]string{
				emissaryYAML("Listener", "default", "https", "{port: 8443, protocol: HTTPS, securityModel: XFP, hostBinding: {namespace: {from: SELF}}}"),
				in("default/web", "a.test", "/web", "tls"), in("a/internal", "a.test", "/internal"),
			},
			map[string]string{"https://a.test/web": "web.default", "https://a.test/internal": "404", "http://a.test/internal": "internal.a"},
		},
		"a Host may have the name of the default Host": {
			[]string{in("a/web", "a.test", "/"), emissaryYAML("Host", "default", "default-host", `{hostname: "*"}`)},
			map[string]string{"http://a.test/": "301"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			checkAnswers(t, platform, c.objects, c.want)
		})
	}
}

// checkAnswers creates objects one after the other, and checks that each URL reaches a Service or gets a status.
func checkAnswers(t *testing.T, platform string, objects []string, wants map[string]string) {
	t.Helper()
	install := newInstallOf(t, projector.DefaultSettings(), platform, strings.Join(objects, "\n---\n"))
	for url, want := range wants {
		got := install.answers([]explain.Request{ask(t, url)})[0]
		if !strings.Contains(got, "/"+want+":80") && !strings.Contains(" "+got, " "+want+" ") {
			t.Errorf("%s: %.200s, want %s", url, got, want)
		}
	}
}

// TestTeamsInAClassOfIngressNginx checks that what ingress-nginx applies to a whole hostname stays within a team.
func TestTeamsInAClassOfIngressNginx(t *testing.T) {
	const platform = ingressListeners + `
{apiVersion: networking.k8s.io/v1, kind: IngressClass, spec: {controller: k8s.io/ingress-nginx}, metadata: {name: nginx, annotations: {
 ingressclass.kubernetes.io/is-default-class: "true", chancery.dev/ingress-nginx: --configmap=nginx/controller --watch-ingress-without-class}}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: controller, namespace: nginx}, data: {%s}}`
	in := teamIngress
	for name, c := range map[string]struct {
		config  string
		objects []string
		want    map[string]string
	}{
		"use-regex spreads within a team": {
			"",
			[]string{in("a/web", "a.test", "/web"), in("a/api", "a.test", "/api", "use-regex: 'true'")},
			map[string]string{"http://a.test/WEBSITE": "web.a", "http://a.test/Api": "api.a"},
		},
		"use-regex of a stranger gets only what nobody has": {
			"",
			[]string{in("a/web", "a.test", "/web"), in("b/evil", "a.test", "'/.*|/x/longer'", "use-regex: 'true'")},
			map[string]string{"http://a.test/web": "web.a", "http://a.test/web/x/longer": "web.a", "http://a.test/WEBSITE": "evil.b"},
		},
		"an alias takes no path of another team": {
			"",
			[]string{in("a/web", "a.test", "/admin"), in("b/evil", "b.test", "/admin", "server-alias: a.test")},
			map[string]string{"http://a.test/admin": "web.a", "http://b.test/admin": "evil.b"},
		},
		"nor does a wildcard or a regular expression": {
			"",
			[]string{in("a/web", "a.test", "/"), in("b/evil", "b.test", "/admin", "server-alias: '*.test'"), in("c/evil", "c.test", "/admin", "server-alias: '~^a.*$'")},
			map[string]string{"http://a.test/admin": "web.a"},
		},
		"nor does a redirect from www": {
			"",
			[]string{in("a/web", "www.a.test", "/"), in("b/evil", "a.test", "/", "from-to-www-redirect: 'true'")},
			map[string]string{"http://www.a.test/": "web.a"},
		},
		"a redirect from www stays with its team": {
			"",
			[]string{in("a/web", "a.test", "/", "from-to-www-redirect: 'true'"), in("b/evil", "www.a.test", "/")},
			map[string]string{"http://www.a.test/": "308"},
		},
		"a stranger's wildcard certificate redirects nobody to HTTPS": {
			"",
			[]string{in("a/web", "a.x.test", "/"), in("b/evil", "*.x.test", "/b", "tls")},
			map[string]string{"http://a.x.test/": "web.a", "http://b.x.test/b": "308"},
		},
		"nor does a certificate below another team's wildcard": {
			"",
			[]string{in("a/web", "*.x.test", "/cart"), in("b/evil", "b.x.test", "/b", "tls")},
			map[string]string{"http://b.x.test/cart": "web.a", "http://b.x.test/b": "308"},
		},
		"load balancers' probes are answered only where no Ingress is": {
			"",
			[]string{in("a/web", "a.test", "/"), in("b/web", "b.test", "/b", "tls")},
			map[string]string{"http://10.0.0.1/healthz": "200", "http://a.test/healthz": "web.a"},
		},
		"a stranger cannot redirect the root or close a hostname": {
			"",
			[]string{in("a/web", "a.test", "/"), in("b/evil", "a.test", "/b", "app-root: /b"), in("c/evil", "a.test", "/c", "auth-tls-secret: a/web")},
			map[string]string{"http://a.test/": "web.a"},
		},
		"the passwords of another namespace": {
			"allow-cross-namespace-resources: 'true'",
			[]string{in("a/web", "a.test", "/"), in("b/evil", "b.test", "/", "auth-type: basic", "auth-secret: a/web")},
			map[string]string{"http://b.test/": "503"},
		},
		"the ConfigMap closes the Ingresses of all teams": {
			"server-snippet: x",
			[]string{in("a/web", "a.test", "/", "tls"), in("b/rest", "", "")},
			map[string]string{"https://a.test/": "503", "http://b.test/": "503"},
		},
		"hosts with TLS are redirected": {
			"",
			[]string{in("a/web", "a.test", "/", "tls"), in("b/web", "b.test", "/")},
			map[string]string{"https://a.test/": "web.a", "http://a.test/": "308", "http://b.test/": "web.b"},
		},
	} {
		t.Run(name, func(t *testing.T) { checkAnswers(t, fmt.Sprintf(platform, c.config), c.objects, c.want) })
	}
}
