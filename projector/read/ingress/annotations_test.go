package ingress_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/ingress"
	"github.com/chancery-dev/chancery/projector/routing"
)

const nginx = "nginx.ingress.kubernetes.io/"

// treatment describes in one word what became of an Ingress with the path /x on the host h.
func treatment(m model) string {
	switch {
	case len(m.Rules) == 0:
		return "absent"
	case slices.Contains(m.Guards, "h *") && m.Rules[0].Answers():
		return "host"
	case len(m.Guards) > 0 && m.Rules[0].Answers():
		return "path"
	case m.Rules[0].Cleartext != routing.CleartextAsHost:
		return "redirect"
	case m.Rules[0].Backend.Upstream.TLS != nil:
		return "tls"
	case len(m.Found) > 0:
		return "warning"
	}
	return "open"
}

func TestAnnotations(t *testing.T) {
	for want, annotations := range map[string][]string{
		"path": {
			nginx + "auth-url=http://auth", nginx + "auth-secret=incomplete", nginx + "satisfy=any", nginx + "limit-rps=5",
			nginx + "whitelist-source-range=10.0.0.0/8", nginx + "whitelist-source-range=::/0", nginx + "allowlist-source-range=0.0.0.0/0,",
			nginx + "denylist-source-range=0.0.0.0/0", nginx + "enable-modsecurity=T", nginx + "enable-modsecurity=yes",
			nginx + "configuration-snippet=deny all;", nginx + "permanent-redirect=https://elsewhere", nginx + "made-up=false",
			"ingress.kubernetes.io/auth-type=basic", "traefik.ingress.kubernetes.io/router.middlewares=n-auth@kubernetescrd",
			"traefik.ingress.kubernetes.io/router.entrypoints=internal", "haproxy.org/allow-list=10.0.0.1", "haproxy.org/deny-list=0.0.0.0/0",
			"haproxy-ingress.github.io/auth-secret=s", "haproxy.router.openshift.io/ip_whitelist=10.0.0.1", "konghq.com/plugins=key-auth",
			"ingress.pomerium.io/policy=[]", "ingress.pomerium.io/allow_public_unauthenticated_access=false",
			// Controllers that are not listed.
			"example.com/requireAuth=true", "example.com/ip-allow-list=10.0.0.1", "auth.example.com/enabled=true", "oidc=on",
			"ingress.example.com/policy=staff", "example.com/limit-rps=5", "example.com/skip-auth=false",
		},
		"host": {
			nginx + "auth-tls-secret=n/ca", nginx + "auth-tls-verify-client=optional", nginx + "server-snippet=x", nginx + "ssl-passthrough=1",
			nginx + "made-up-tls=x", "nginx.org/basic-auth-secret=s", "projectcontour.io/tls-minimum-protocol-version=1.3",
			"alb.ingress.kubernetes.io/inbound-cidrs=10.0.0.0/8", "alb.ingress.kubernetes.io/scheme=internal",
			"k8s.ngrok.com/traffic-policy=p", "example.com/mtls=required", "example.com/server-snippet=x",
		},
		"absent": {nginx + "canary=true", nginx + "canary=True", nginx + "canary=1"},
		"redirect": {
			nginx + "ssl-redirect=true", nginx + "force-ssl-redirect=True", "kubernetes.io/ingress.allow-http=false",
			"alb.ingress.kubernetes.io/ssl-redirect=443", `alb.ingress.kubernetes.io/listen-ports=[{"HTTPS":443}]`, "konghq.com/protocols=https",
		},
		"tls": {nginx + "backend-protocol=HTTPS", nginx + "backend-protocol=GRPCS"},
		"warning": {
			nginx + "rewrite-target=/", nginx + "proxy-body-size=8m", nginx + "cors-allow-origin=*", nginx + "canary=yes",
			nginx + "backend-protocol=FCGI", nginx + "limit-whitelist=10.0.0.0/8", "traefik.ingress.kubernetes.io/router.priority=7",
			"ingress.example.com/timeout=5s",
		},
		"open": {
			nginx + "whitelist-source-range=0.0.0.0/0,::/0", nginx + "whitelist-source-range=", nginx + "enable-modsecurity=false",
			nginx + "enable-global-auth=False", nginx + "ssl-redirect=false", nginx + "canary=false", nginx + "auth-tls-verify-client=off",
			"kubernetes.io/ingress.allow-http=true", "alb.ingress.kubernetes.io/scheme=internet-facing", "ingress.kubernetes.io/backends={}",
			"example.com/author=someone", "example.com/auth=false", "helm.sh/resource-policy=keep", "backup.example.com/policy=daily",
			"cert-manager.io/cluster-issuer=authority", "pingdom.monitor.stakater.com/basic-auth-user=u", "kubernetes.io/tls-acme=true",
		},
	} {
		for _, a := range annotations {
			key, value, _ := strings.Cut(a, "=")
			m := read(t, world{service: web}, annotated(fmt.Sprintf("%q: %q", key, value), path("Prefix", "/x")))
			if got := treatment(m); got != want {
				t.Errorf("%s: %s, want %s; %v", a, got, want, m.Found)
			}
			refused := map[string]string{"path": "/x and below on h", "host": "all paths of h", "absent": "not served"}[want]
			explained := slices.ContainsFunc(m.Found, func(f projector.Finding) bool {
				return f.Severity == projector.Error && strings.Contains(f.Path, key) && strings.Contains(f.Message.String(), refused)
			})
			if explained != (refused != "") {
				t.Errorf("%s: findings %v", a, m.Found)
			}
			counts := ingress.Kinds().Of(object(t, "Ingress", "{}").Key).Annotation(key)
			if want != "open" && !counts {
				t.Errorf("%s has an effect, but is no part of the object's meaning", a)
			}
		}
	}
}

func TestGuards(t *testing.T) {
	const auth = nginx + "auth-url: x"
	for _, c := range []struct {
		text string
		want []string
	}{
		{annotated(auth, path("Prefix", "/a/"), path("Exact", "/b"), path("ImplementationSpecific", "/c")), []string{"h /a/**", "h /b", "h /c*"}},
		{annotated(auth+", "+nginx+`use-regex: "true"`, path("Exact", "/a")), []string{"h /a*"}},
		{annotated(auth+", "+nginx+"rewrite-target: /", path("Prefix", "/a"), path("Prefix", "/a.b")), []string{"h *"}},
		{annotated(auth, path("Prefix", "/a/*")), []string{"h *"}},
		{annotated(auth, path("Regex", "/a")), []string{"h *"}},
		{annotated(auth+", "+nginx+`server-alias: "a, *.b"`, path("Exact", "/a")), []string{"h /a", "a *", "*.b *"}},
		// Objects that cannot be decoded.
		{annotated(auth, path("Prefix", "/a"), "7"), []string{"h *"}},
		{annotated(nginx+"enable-modsecurity: true", path("Prefix", "/a")), []string{"h /a/**"}},
		{strings.Replace(annotated(auth, "7"), "chancery", "nginx", 1), nil},
	} {
		if got := read(t, world{service: web}, c.text).Guards; !slices.Equal(got, c.want) {
			t.Errorf("%s: guards %q, want %q", c.text, got, c.want)
		}
	}
}
