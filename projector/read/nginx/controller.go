package nginx

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
)

// ClassAnnotation hands an IngressClass to Chancery. Its value has the flags of the controller, and may be empty.
const ClassAnnotation = "chancery.dev/ingress-nginx"

// Controller is what ingress-nginx's flags and ConfigMap set for all Ingresses of a class.
type Controller struct {
	ConfigMap, DefaultCertificate routing.NamespacedName // zero for none
	Namespace                     string                 // the only one that is served, or ""
	WithoutClass                  bool                   // Ingresses that name no class are served too
	WritesStatus                  bool

	// Found has the findings on the class. If one is an error, all its Ingresses are closed.
	Found []projector.Finding

	validates bool // it refuses values with unusual characters
	config    map[string]string
}

// unservedFlags has the flags that are not served, with their remedies.
var unservedFlags = map[string]string{
	"default-backend-service": "create an Ingress with a defaultBackend",
	"tcp-services-configmap":  "use TCPRoutes",
	"udp-services-configmap":  "use UDPRoutes",
}

// ownFlags has the beginnings of the flags that concern only the controller's own process.
var ownFlags = strings.Fields(`
	apiserver-host controller-class deep-inspect default-server-port disable-full-test disable-leader-election disable-sync-events
	dynamic-configuration-retries election- enable-metrics enable-ssl- enable-topology-aware-routing exclude-socket-metrics health
	http-port https-port ingress-class internal-logger-address kubeconfig length-buckets bucket-factor max-buckets maxmind- metrics-
	monitor-max-batch-size post-shutdown-grace-period profil publish- report- shutdown-grace-period size-buckets ssl-passthrough-proxy-port
	status- stream-port sync- time-buckets update-status-on-shutdown validating-webhook logtostderr v=`)

// DefaultController is the spec.controller of ingress-nginx's classes, unless --controller-class says otherwise.
const DefaultController = "k8s.io/ingress-nginx"

// SplitCommandLine returns the spec.controller of the classes that a controller serves, and their value of ClassAnnotation.
func SplitCommandLine(line string) (controller, flags string) {
	controller = DefaultController
	var kept []string
	for argument := range strings.FieldsSeq(separateValue.ReplaceAllString(line, "$1=$2")) {
		if name, ok := strings.CutPrefix(argument, "--controller-class="); ok {
			controller = name
		}
		if matters(argument) {
			kept = append(kept, argument)
		}
	}
	return controller, strings.Join(kept, " ")
}

// separateValue matches a flag whose value is the next argument.
var separateValue = regexp.MustCompile(`(--[a-z-]+) +([^- ])`)

// matters reports whether an argument of the controller belongs in ClassAnnotation.
func matters(argument string) bool {
	flag, isFlag := strings.CutPrefix(argument, "--")
	isOwn := func(beginning string) bool { return strings.HasPrefix(flag, beginning) }
	return isFlag && !slices.ContainsFunc(ownFlags, isOwn) && flag != "annotations-prefix="+strings.TrimSuffix(Prefix, "/")
}

// ParseFlags returns the controller that has the value of ClassAnnotation as its command line. It has no ConfigMap yet; see Load.
func ParseFlags(text string) *Controller {
	c := &Controller{WritesStatus: true, validates: true}
	switches := map[string]*bool{"watch-ingress-without-class": &c.WithoutClass, "update-status": &c.WritesStatus, "enable-annotation-validation": &c.validates}
	objects := map[string]*routing.NamespacedName{"configmap": &c.ConfigMap, "default-ssl-certificate": &c.DefaultCertificate}
	for argument := range strings.FieldsSeq(text) {
		name, value, hasValue := strings.Cut(strings.TrimPrefix(argument, "--"), "=")
		on, notBoolean := strconv.ParseBool(value)
		switch {
		case !strings.HasPrefix(argument, "--"):
			c.closef("%.100q is no flag; write each as --NAME=VALUE", argument)
		case !matters(argument):
		case switches[name] != nil && (!hasValue || notBoolean == nil):
			*switches[name] = on || !hasValue
		case objects[name] != nil && qualifiedName.MatchString(value):
			objects[name].Namespace, objects[name].Name, _ = strings.Cut(value, "/")
		case objects[name] != nil:
			c.closef("--%s needs NAMESPACE/NAME, without variables", name)
		case name == "watch-namespace" && hasValue:
			c.Namespace = value
		case unservedFlags[name] != "":
			c.note(projector.Warning, "--%s has no effect: %s", name, unservedFlags[name])
		default: // it may be a misspelt --configmap, or keep Ingresses from being served
			c.closef("%.100q is not supported; correct it, or remove it if the Ingresses are safe without it", argument)
		}
	}
	return c
}

// Load reads the controller's ConfigMap, and returns c.
func (c *Controller) Load(w routing.World) *Controller {
	if c.ConfigMap.Name == "" {
		return c
	}
	name := c.ConfigMap.Namespace + "/" + c.ConfigMap.Name
	config, ok := w.Config(c.ConfigMap.Namespace, c.ConfigMap.Name)
	c.config = config
	if !ok {
		c.closef("ConfigMap %s may hold protections, and is missing or cannot be read; create it, or remove --configmap", name)
		c.Found[len(c.Found)-1].WaitsFor = "ConfigMap " + name
	}
	for _, key := range slices.Sorted(maps.Keys(c.config)) {
		value := strings.TrimSpace(c.config[key])
		switch setting := configKeys[key]; {
		case setting.remedy == "", value == "", value == "false", value == setting.usual:
		case setting.protects:
			c.closef("%s in ConfigMap %s can refuse requests, and is not supported; %s, and then remove the key", key, name, setting.remedy)
		default:
			c.note(projector.Warning, "%s in ConfigMap %s has no effect: %s", key, name, setting.remedy)
		}
	}
	if _, ok := c.TLS(); !ok {
		c.closef("ssl-ciphers in ConfigMap %s names none of %s; add one", name, strings.Join(ciphers, ", "))
	}
	return c
}

func (c *Controller) note(severity projector.Severity, format string, args ...any) {
	c.Found = append(c.Found, projector.Finding{
		Code: projector.CodeNginxSettings, Severity: severity, Path: "metadata.annotations[" + ClassAnnotation + "]",
		Message: message.Sprintf(format, args...),
	})
}

func (c *Controller) closef(format string, args ...any) {
	c.note(projector.Error, "the Ingresses of the class answer 503: "+format, args...)
}

func (c *Controller) closed() bool {
	return slices.ContainsFunc(c.Found, func(f projector.Finding) bool { return f.Severity == projector.Error })
}

// enabled returns a boolean of the ConfigMap.
func (c *Controller) enabled(key string, otherwise bool) bool {
	if on, err := strconv.ParseBool(c.config[key]); err == nil {
		return on
	}
	return otherwise
}

// configKey describes a key of the ConfigMap. The zero value is one that is served.
type configKey struct {
	remedy   string
	protects bool   // it can refuse requests
	usual    string // a value that changes nothing
}

// configKeys has the keys of the ConfigMap that change what happens to requests. The others tune nginx. ingress-nginx is no longer
// developed, and ignores keys that it does not know, so the list is complete.
var configKeys = func() map[string]configKey {
	keys := map[string]configKey{}
	add := func(key configKey, names string) {
		for name := range strings.FieldsSeq(names) {
			keys[name] = key
		}
	}
	add(configKey{}, ServedKeys)
	add(configKey{protects: true, remedy: "use a RoutePolicy that does the same"},
		"main-snippet http-snippet server-snippet location-snippet global-auth-snippet plugins")
	add(configKey{protects: true, remedy: "use a RoutePolicy whose extAuth inspects requests"},
		"block-user-agents block-referers enable-modsecurity enable-owasp-modsecurity-crs modsecurity-snippet")
	add(configKey{protects: true, remedy: "use a load balancer that only those addresses reach", usual: "0.0.0.0"}, "bind-address")
	add(configKey{remedy: "use the errorPages of a RoutePolicy"}, "custom-http-errors")
	add(configKey{remedy: "use the compression of a RoutePolicy"}, "use-gzip enable-brotli")
	add(configKey{remedy: "use the header filters of an HTTPRoute"}, "add-headers proxy-set-headers")
	add(configKey{remedy: "use a ListenerPolicy"}, "log-format-upstream enable-opentelemetry forwarded-for-header")
	add(configKey{remedy: "use a TCPRoute"}, "stream-snippet")
	add(configKey{remedy: "Ingresses that it kept from being served are served", usual: "Critical"}, "annotations-risk-level annotation-value-word-blocklist")
	add(configKey{remedy: "remove it if you can do without", usual: "off"},
		"limit-rate proxy-cookie-domain proxy-cookie-path proxy-redirect-from use-port-in-redirects relative-redirects")
	return keys
}()

// ServedKeys lists the keys of the ConfigMap that work, separated by white space.
const ServedKeys = `
	proxy-body-size proxy-connect-timeout proxy-read-timeout proxy-send-timeout proxy-next-upstream proxy-next-upstream-tries
	retry-non-idempotent service-upstream upstream-hash-by ssl-redirect force-ssl-redirect http-redirect-code no-tls-redirect-locations
	hsts hsts-max-age hsts-include-subdomains hsts-preload ssl-protocols ssl-ciphers use-forwarded-headers compute-full-forwarded-for
	enable-real-ip proxy-real-ip-cidr use-proxy-protocol enable-underscores-in-headers hide-headers proxy-add-original-uri-header
	whitelist-source-range denylist-source-range block-cidrs limit-req-status-code no-auth-locations allow-cross-namespace-resources
	global-auth-url global-auth-method global-auth-signin global-auth-signin-redirect-param global-auth-response-headers
	global-auth-request-redirect global-auth-always-set-cookie`

// IsSetting reports whether a key of a ConfigMap has to be recorded.
func IsSetting(key string) bool {
	_, ok := configKeys[key]
	return ok
}

// DecodeConfig returns the data of a recorded ConfigMap, or nil if it cannot be read.
func DecodeConfig(o *projector.Object) map[string]string {
	var recorded struct{ Data map[string]json.RawMessage }
	if o.TooLarge > 0 || json.Unmarshal(o.Raw, &recorded) != nil {
		return nil
	}
	config := map[string]string{}
	for key, raw := range recorded.Data {
		var text string
		if json.Unmarshal(raw, &text) != nil {
			text = string(raw) // a file may have a boolean or a number
		}
		config[key] = text
	}
	return config
}
