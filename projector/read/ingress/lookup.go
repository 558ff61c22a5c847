package ingress

import (
	"slices"
	"strings"
	"unicode"
)

// controller is another ingress controller.
type controller struct {
	name     string
	prefixes []string // of its annotations
	table    table
}

// table maps a controller's annotations, without their prefix, to their meaning. A name that ends in "*" matches by prefix.
type table map[string]annotation

// row gives one meaning to several annotations of a table. Their names are separated by spaces.
type row struct {
	annotation
	names string
}

// newTable returns a table of rows. A later row replaces an earlier one for the same name.
func newTable(rows ...row) table {
	t := table{}
	for _, r := range rows {
		for name := range strings.FieldsSeq(r.names) {
			t[name] = r.annotation
		}
	}
	return t
}

// is returns a row that gives the named annotations the effect e. It is not for unsupported protections.
func is(e effect, value valueType, names string) row {
	return row{annotation{effect: e, value: value}, names}
}

// harmless returns a row of annotations that can be ignored without letting requests in.
func harmless(names string) row { return is(tunes, anyText, names) }

// onPaths returns a row of annotations that are unsupported protections, and close the paths of their Ingress.
func onPaths(p protection, value valueType, names string) row {
	return row{annotation{protection: p, value: value}, names}
}

// onHosts returns a row of annotations that are unsupported protections, and close all paths of their Ingress's hostnames.
func onHosts(p protection, value valueType, names string) row {
	return row{annotation{protection: p, value: value, scope: wholeHosts}, names}
}

// find returns the entry for a name, or else that of the longest pattern "prefix*" that matches it.
func (t table) find(name string) (annotation, bool) {
	if a, ok := t[name]; ok {
		return a, true
	}
	const longestFamily = 40
	for n := min(len(name), longestFamily); n > 0; n-- {
		if a, ok := t[name[:n]+"*"]; ok {
			return a, true
		}
	}
	return annotation{}, false
}

// lookUp returns the entry for an annotation and the name of its controller. ok is false for an annotation
// that is not meant for an ingress controller.
//
// An annotation of a listed controller is a protection unless its table says otherwise. An annotation of
// an unlisted one is a protection if its name suggests so.
func lookUp(key string) (a annotation, controllerName string, ok bool) {
	if key == classAnnotation {
		return annotation{}, "", false
	}
	for _, c := range controllers {
		for _, prefix := range c.prefixes {
			name, has := strings.CutPrefix(key, prefix)
			if !has {
				continue
			}
			if a, ok = c.table.find(name); !ok {
				a = assumeProtection(name, anyValue)
			}
			return a, c.name, true
		}
	}
	a, ok = guess(key)
	return a, "another controller", ok
}

// assumeProtection returns an entry that treats an unknown annotation as a protection, of whole hostnames if its name has
// hostWords.
func assumeProtection(name string, value valueType) annotation {
	a := annotation{protection: unknown, value: value}
	if hasAny(words(name), hostWords) {
		a.scope = wholeHosts
	}
	return a
}

// guess classifies an unlisted controller's annotation by the words in its key. It returns false if no proxy seems meant.
func guess(key string) (annotation, bool) {
	domain, name, qualified := strings.Cut(key, "/")
	if !qualified {
		domain, name = "", key
	}
	if slices.ContainsFunc(bystanders, func(b string) bool { return domain == b || strings.HasSuffix(domain, "."+b) }) {
		return annotation{}, false
	}
	// ingress-nginx and its forks can be given any prefix.
	if a, ok := nginxTable[name]; ok && qualified && a.effect == protects {
		return a, true
	}
	all := words(key)
	forProxy := hasAny(words(domain), proxyWords)
	suggestive := hasAny(all, protectionWords) || forProxy && hasAny(all, vagueWords)
	switch {
	case !suggestive:
		return annotation{effect: tunes}, forProxy
	case hasAny(all, negatingWords):
		return assumeProtection(name, anyValue), true
	}
	return assumeProtection(name, unless("false", "off", "no", "none", "disabled", "0")), true
}

var (
	// bystanders are the domains of tools that annotate Ingresses and handle no requests.
	bystanders = strings.Fields(`
		kubectl.kubernetes.io app.kubernetes.io config.kubernetes.io getambassador.io chancery.dev
		external-dns.alpha.kubernetes.io external-dns.kubernetes.io
		cert-manager.io helm.sh argoproj.io fluxcd.io kyverno.io k14s.io cattle.io backstage.io prometheus.io datadoghq.com
		stakater.com gethomepage.dev hajimari.io checkov.io kube-linter.io polaris.fairwinds.com`)

	// protectionWords suggest a protection wherever they are.
	protectionWords = setOf(`
		auth authn authz authenticate authenticated authentication authorize authorise authorization authorisation
		basicauth forwardauth htpasswd oauth oauth2 oidc openid jwt saml sso ldap login apikey mtls clientcert clientca
		allowlist whitelist denylist blacklist blocklist allowed allowip allowips deny denied acl sourcerange sourceranges cidr cidrs ipfilter
		iprestriction accesscontrol ratelimit waf firewall modsecurity`)

	// proxyWords in a domain suggest an ingress controller. There, vagueWords suggest a protection too.
	proxyWords = setOf(`ingress gateway proxy router route lb elb alb slb loadbalancer nginx haproxy envoy traefik caddy`)
	vagueWords = setOf(`
		access allow block restrict restriction restricted policy policies filter filters middleware middlewares plugin plugins
		snippet snippets rule rules limit secure security verify internal private public passthrough ip ips`)

	// negatingWords suggest that false turns the protection on.
	negatingWords = setOf(`allow disable disabled skip bypass no public anonymous unauthenticated insecure`)

	// hostWords suggest that a protection applies to whole hostnames.
	hostWords = setOf(`tls mtls ssl cert certificate certificates clientcert clientca server host sni passthrough frontend`)
)

func setOf(words string) map[string]bool {
	set := map[string]bool{}
	for w := range strings.FieldsSeq(words) {
		set[w] = true
	}
	return set
}

// words splits text at punctuation and where a capital follows a small letter, and returns the words in
// lower case.
func words(s string) []string {
	var b strings.Builder
	previous := ' '
	for _, r := range s {
		if unicode.IsUpper(r) && unicode.IsLower(previous) {
			b.WriteByte(' ')
		}
		b.WriteRune(unicode.ToLower(r))
		previous = r
	}
	return strings.FieldsFunc(b.String(), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

// hasAny reports whether list has one of the wanted words, either as one element or as two adjacent ones, like "allow",
// "list".
func hasAny(list []string, wanted map[string]bool) bool {
	for n, w := range list {
		if wanted[w] || n > 0 && wanted[list[n-1]+w] {
			return true
		}
	}
	return false
}
