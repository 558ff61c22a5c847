package nginx

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Prefix begins the keys of ingress-nginx's annotations.
const Prefix = "nginx.ingress.kubernetes.io/"

// Settings are what the annotations of an Ingress and its Controller ask for. They are shared, and must not be modified.
type Settings struct {
	Found []projector.Finding
	// Faults has the protections that cannot be served as they are written. If there are any, the Ingress is closed.
	Faults []Fault
	// Dropped means that ingress-nginx refuses the whole Ingress for an invalid value.
	Dropped bool

	Aliases []string
	WWW     bool // the hostnames with or without "www." redirect to those of the Ingress
	Clients *routing.ClientCheck
	Backend Backend

	key        ledger.ObjectKey
	controller *Controller
	useRegex   bool
	target     string // of the rewrite
	redirects  redirects
	vhost      string
	prefix     string // for X-Forwarded-Prefix
	maxBody    int64
	idle       time.Duration
	retry      *ir.Retry
	stated     routing.Stated
	hash       []ir.Hash
	cors       *cors
	access     access
	auth       *authURL

	namesClientCA    bool // even if it does not verify clients
	exemptsAddresses bool // from its rate limits
}

// Fault is a protection that cannot be served as it is written.
type Fault struct {
	Key         string // of the annotation; "" for a setting of the class
	Why, Remedy string
	WholeHosts  bool // it is meant for all paths of the Ingress's hostnames
}

// Family is a group of annotations. Names has them without Prefix, separated by white space.
type Family struct{ Names, Effect string }

// Served lists the annotations that work. Where an invalid value has no effect in ingress-nginx, it has none here.
var Served = []Family{
	{"use-regex rewrite-target x-forwarded-prefix", "Paths, and their rewriting"},
	{"ssl-redirect force-ssl-redirect preserve-trailing-slash permanent-redirect permanent-redirect-code temporal-redirect " +
		"temporal-redirect-code app-root from-to-www-redirect", "Redirects"},
	{"server-alias upstream-vhost", "Hostnames"},
	{
		"proxy-body-size proxy-connect-timeout proxy-read-timeout proxy-send-timeout proxy-next-upstream proxy-next-upstream-tries",
		"Sizes, timeouts and retries",
	},
	{"backend-protocol service-upstream proxy-ssl-secret proxy-ssl-verify proxy-ssl-name proxy-ssl-server-name", "Backends"},
	{"whitelist-source-range allowlist-source-range denylist-source-range", "Address lists"},
	{"limit-rps limit-rpm limit-burst-multiplier limit-whitelist limit-allowlist", "Rate limits, on each Envoy"},
	{"auth-type auth-secret auth-secret-type auth-realm", "Passwords, with the hashes of `htpasswd -s`"},
	{"auth-url auth-method auth-signin auth-signin-redirect-param auth-request-redirect auth-response-headers auth-always-set-cookie " +
		"enable-global-auth", "An authorisation service"},
	{"auth-tls-secret auth-tls-verify-client auth-tls-pass-certificate-to-upstream", "Client certificates"},
	{"enable-cors cors-allow-origin cors-allow-methods cors-allow-headers cors-allow-credentials cors-expose-headers cors-max-age", "CORS"},
	{"affinity affinity-mode session-cookie-name session-cookie-path session-cookie-domain session-cookie-samesite session-cookie-secure " +
		"session-cookie-max-age session-cookie-expires upstream-hash-by", "Affinity"},
}

// Needless lists the annotations that only tune nginx. They get a note.
var Needless = Family{`
	client-body-buffer-size proxy-buffer-size proxy-buffering proxy-buffers-number proxy-busy-buffers-size proxy-max-temp-file-size
	proxy-request-buffering proxy-http-version proxy-next-upstream-timeout connection-proxy-header http2-push-preload load-balance
	auth-cache-key auth-cache-duration auth-keepalive auth-keepalive-requests auth-keepalive-share-vars auth-keepalive-timeout
	session-cookie-change-on-failure session-cookie-conditional-samesite-none affinity-canary-behavior ssl-prefer-server-ciphers
	enable-rewrite-log`, "it tunes nginx, and Envoy needs no such setting"}

// Ignored lists the annotations that are not served, and keep no request away. They get a warning with the Effect.
var Ignored = []Family{
	{"custom-http-errors default-backend disable-proxy-intercept-errors", "use the errorPages of a RoutePolicy"},
	{"custom-headers", "use the header filters of an HTTPRoute"},
	{"mirror-target mirror-host mirror-request-body", "use the filter RequestMirror of an HTTPRoute"},
	{"enable-access-log enable-opentelemetry opentelemetry-operation-name opentelemetry-trust-incoming-span", "use a ListenerPolicy"},
	{"proxy-redirect-from proxy-redirect-to proxy-cookie-domain proxy-cookie-path", "tell the backend its public URL"},
	{"auth-tls-error-page", "a client without a valid certificate is refused in the handshake"},
	{"auth-tls-verify-depth", "chains of any length are accepted; trust only the authority that issues your clients' certificates"},
	{"limit-rate limit-rate-after relative-redirects use-port-in-redirects upstream-hash-by-subset upstream-hash-by-subset-size " +
		"proxy-ssl-ciphers proxy-ssl-protocols proxy-ssl-verify-depth fastcgi-index fastcgi-params-configmap", "remove it if you can do without"},
}

// Others lists the rest of ingress-nginx's annotations. They are treated as in any class: most close their Ingress.
const Others = `
	configuration-snippet server-snippet stream-snippet auth-snippet auth-proxy-set-headers auth-tls-match-cn limit-connections
	enable-modsecurity enable-owasp-core-rules modsecurity-snippet modsecurity-transaction-id ssl-ciphers ssl-passthrough
	canary canary-by-cookie canary-by-header canary-by-header-pattern canary-by-header-value canary-weight canary-weight-total`

func (f Family) has(name string) bool { return slices.Contains(strings.Fields(f.Names), name) }

// IsOther reports whether the annotation with a key is among Others.
func IsOther(key string) bool {
	name, ok := strings.CutPrefix(key, Prefix)
	return ok && Family{Names: Others}.has(name)
}

// reader is the work of Read.
type reader struct {
	*Settings
	w           routing.World
	annotations map[string]string
	asked       map[string]bool // the names that have been looked up
}

// Read returns the settings of the Ingress with a key. It accounts for each annotation with Prefix, but for Others.
func Read(w routing.World, c *Controller, key ledger.ObjectKey, annotations map[string]string) *Settings {
	r := &reader{Settings: &Settings{key: key, controller: c}, w: w, annotations: annotations, asked: map[string]bool{}}
	if c.closed() {
		r.Faults = []Fault{{Why: "a protection of its IngressClass is not in force", Remedy: "the platform team sees why in the findings of the class"}}
	}
	r.readPaths()
	r.readRedirects()
	r.readAliases()
	r.readProxy()
	r.readBackend()
	r.readAffinity()
	r.readCORS()
	r.readAccess()
	r.readAuthURL()
	r.readClients()
	r.checkSatisfy()
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		if name, ok := strings.CutPrefix(key, Prefix); ok && !r.asked[name] && !IsOther(key) {
			r.explainUnused(name)
		}
	}
	return r.Settings
}

// explainUnused adds the finding on an annotation that has no effect.
func (r *reader) explainUnused(name string) {
	has := func(f Family) bool { return f.has(name) }
	switch i := slices.IndexFunc(Ignored, has); {
	case i >= 0:
		r.notef(projector.Warning, name, "this setting of ingress-nginx has no effect: %s", Ignored[i].Effect)
	case has(Needless):
		r.notef(projector.Info, name, "%s", Needless.Effect)
	case slices.ContainsFunc(Served, has):
		r.notef(projector.Info, name, "as in ingress-nginx, it has no effect, because another annotation is missing or takes precedence")
	default:
		r.notef(projector.Info, name, "ingress-nginx 1.15 has no such annotation, so it has no effect here either")
	}
}

func (r *reader) notef(severity projector.Severity, name, format string, args ...any) {
	r.Found = append(r.Found, projector.Finding{
		Code: projector.CodeForeign, Severity: severity, Path: "metadata.annotations[" + Prefix + name + "]", Message: message.Sprintf(format, args...),
	})
}

// fault closes the Ingress because of an annotation or, if it has none of that name, because of the ConfigMap.
func (r *reader) fault(name, why, remedy string) {
	f := Fault{Key: Prefix + name, Why: why, Remedy: remedy, WholeHosts: strings.HasPrefix(name, "auth-tls-")}
	if r.annotations[f.Key] == "" {
		f.Key, f.Why = "", name+" in the ConfigMap of its class: "+why
	}
	r.Faults = append(r.Faults, f)
}

// drop notes that ingress-nginx refuses the Ingress for the value of an annotation. Its paths are closed, so that no other
// route takes their requests.
func (r *reader) drop(name, remedy string) {
	r.Dropped = true
	r.fault(name, "ingress-nginx refuses the whole Ingress for this value", remedy)
}

// skipValidation is the remedy for a value that only the validation of ingress-nginx refuses.
const skipValidation = "correct it; for a controller before 1.12, add --enable-annotation-validation=false to the flags of the class"

// annotation returns the value of an annotation, or "".
func (r *reader) annotation(name string) string {
	r.asked[name] = true
	return strings.TrimSpace(r.annotations[Prefix+name])
}

// value returns the value of an annotation, or else that of the ConfigMap's key with the same name, or else otherwise. Values
// that do not match valid do not count. Of the ConfigMap, only the keys of IsSetting are recorded.
func (r *reader) value(name string, valid interface{ MatchString(string) bool }, otherwise string) string {
	if inherited := strings.TrimSpace(r.controller.config[name]); inherited != "" && valid.MatchString(inherited) {
		otherwise = inherited
	}
	own := r.annotation(name)
	if valid == boolean {
		own = r.annotations[Prefix+name] // ingress-nginx does not trim these
	}
	if own != "" && !valid.MatchString(own) {
		r.notef(projector.Warning, name, "as in ingress-nginx, the value %.100q is invalid and has no effect: correct or remove it", own)
		return otherwise
	}
	return cmp.Or(own, otherwise)
}

func (r *reader) enabled(name string, otherwise bool) bool {
	on, _ := strconv.ParseBool(r.value(name, boolean, strconv.FormatBool(otherwise))) // it has been matched
	return on
}

func (r *reader) number(name string, otherwise int) int {
	n, _ := strconv.Atoi(r.value(name, digits, strconv.Itoa(otherwise))) // it has been matched
	return n
}

var (
	boolean       = regexp.MustCompile(`^(?:[01tTfF]|true|True|TRUE|false|False|FALSE)$`)
	digits        = regexp.MustCompile(`^\d{1,9}$`)
	plainName     = lazyregexp.New(`^[-\w.]{1,253}$`)
	qualifiedName = lazyregexp.New(`^[a-z0-9][-a-z0-9]{0,62}/[a-z0-9][-a-z0-9.]{0,252}$`)
	variable      = regexp.MustCompile(`\$(?:\d|\w+)`)
)

// list returns the entries of a text that has commas between them. It leaves out empty ones.
func list(text string) []string {
	return strings.FieldsFunc(text, func(c rune) bool { return c == ',' || c <= ' ' })
}

// secretName returns the Secret that the value of an annotation names, for an Ingress in a namespace.
func secretName(value, namespace string) (_ routing.NamespacedName, ok bool) {
	if !strings.Contains(value, "/") {
		value = namespace + "/" + value
	}
	namespace, name, _ := strings.Cut(value, "/")
	return routing.NamespacedName{Namespace: namespace, Name: name}, qualifiedName.MatchString(value)
}

// Secrets returns the Secrets that the annotations of an Ingress name: those for TLS, and that with passwords.
func Secrets(namespace string, annotations map[string]string) (forTLS, passwords []routing.NamespacedName) {
	for _, name := range []string{"auth-tls-secret", "proxy-ssl-secret", "auth-secret"} {
		switch secret, ok := secretName(strings.TrimSpace(annotations[Prefix+name]), namespace); {
		case ok && name == "auth-secret":
			passwords = append(passwords, secret)
		case ok:
			forTLS = append(forTLS, secret)
		}
	}
	return forTLS, passwords
}

// secret returns the need for the Secret that an annotation names. ok is false if the Ingress may not use it, which closes it.
func (r *reader) secret(name string, use ir.SecretUse, key string) (need ir.SecretRef, ok bool) {
	s, ok := secretName(r.annotation(name), r.key.Namespace)
	by := routing.Referrer{Group: r.key.Group, Kind: r.key.Kind, Namespace: r.key.Namespace}
	switch {
	case !ok:
		r.fault(name, "it is not the name of a Secret", "correct it")
	case s.Namespace != by.Namespace && !r.controller.enabled("allow-cross-namespace-resources", false):
		r.fault(name, "the Secret is in another namespace", "copy it, or set allow-cross-namespace-resources in the ConfigMap of the class")
	case !r.w.Granted(by, s.Namespace, s.Name):
		r.fault(name, "the Secret belongs to another namespace", "copy it, or ask for a ReferenceGrant there")
	default:
		need = routing.SecretNeed(r.w.Cluster(), s.Namespace, s.Name, use)
		need.Name, need.Key = ir.Name(need.Cluster, s.Namespace, s.Name, key, string(use)), key
		return need, true
	}
	return need, false
}
