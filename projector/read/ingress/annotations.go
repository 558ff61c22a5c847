package ingress

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/nginx"
	"github.com/chancery-dev/chancery/projector/routing"
)

// annotation describes what one annotation of another ingress controller does, and how its value is read.
type annotation struct {
	effect effect
	value  valueType // nil for anyText
	// protection and scope are set for the effect protects.
	protection protection
	scope      scope
}

// effect is what another controller's annotation does when its value turns it on.
type effect uint8

const (
	// protects means that the annotation keeps requests away and is not supported. It is the zero value,
	// so an entry has to state that it is harmless.
	protects effect = iota
	// tunes means that it is not supported, and that no request is let in without it.
	tunes
	// informs means that it is not a setting, such as a status that the controller wrote.
	informs
	redirects        // it redirects insecure requests
	redirectsWithTLS // it redirects them if the hostname has TLS
	makesCanary      // the Ingress takes a share of another's requests
	makesRegex       // paths are regular expressions; not supported
	addsAliases      // it lists more hostnames; not supported
	setsProtocol     // it names the protocol of the backends
	usesAddress      // requests go to the address of the Service, not to its endpoints
)

// scope says which requests an annotation that is a protection applies to.
type scope uint8

const (
	ownPaths   scope = iota // the paths of the Ingress
	wholeHosts              // its hostnames, with the paths of all other Ingresses
)

// protection describes a kind of protection, and what to use in its place.
type protection struct{ what, remedy string }

var (
	authentication     = protection{"asks for authentication", "use an AuthService"}
	clientCertificates = protection{"asks for client certificates", "use a Host whose TLSContext has ca_secret and cert_required"}
	addressList        = protection{"limits the addresses of clients", "use an AuthService, or the Module's ip_allow or ip_deny, which apply to every hostname"}
	rateLimit          = protection{"limits requests or connections", "use the rateLimit of a RoutePolicy"}
	firewall           = protection{"inspects requests", "use an AuthService that inspects them"}
	upstreamTLS        = protection{"secures the connection to the backend", "use a Mapping whose tls names a TLSContext"}
	tlsSettings        = protection{"restricts TLS", "use a Host with a TLSContext"}
	passthrough        = protection{"leaves TLS to the backend", "use a TLSRoute"}
	privateNetwork     = protection{"keeps the Ingress off the public network", "use a Listener that only private addresses reach"}
	redirection        = protection{"answers in place of the backend", "use a Mapping with host_redirect"}
	customCode         = protection{"can refuse any request", "use a RoutePolicy, or an HTTPRoute with filters, that does the same"}
	unknown            = protection{"is not known to be harmless", "check what it does"}
)

// state says whether an annotation's value turns it on or off, or is invalid.
type state uint8

const (
	on state = iota
	off
	invalid // a protection with an invalid value is on, and any other annotation is off
)

// valueType reads a value as the annotation's controller does.
type valueType func(value string) state

func onIf(condition bool) state {
	if condition {
		return on
	}
	return off
}

func anyText(value string) state { return onIf(strings.TrimSpace(value) != "") }

func anyValue(string) state { return on }

// boolean is the valueType that accepts what strconv.ParseBool does, such as "True" and "1".
func boolean(value string) state {
	b, err := strconv.ParseBool(value)
	if err != nil {
		return invalid
	}
	return onIf(b)
}

// unlessFalse is the valueType that is off for a boolean false, and on for any other value, even an invalid one.
func unlessFalse(value string) state { return onIf(boolean(value) != off) }

// unless returns a valueType that is off if the value is empty or one of the words, and on otherwise.
func unless(words ...string) valueType {
	return func(value string) state {
		return onIf(anyText(value) == on && !slices.Contains(words, strings.ToLower(strings.TrimSpace(value))))
	}
}

// unlessListed returns a valueType that is off if the value contains one of the listed words, and on otherwise.
func unlessListed(listed ...string) valueType {
	return func(value string) state {
		return onIf(!slices.ContainsFunc(words(value), func(w string) bool { return slices.Contains(listed, w) }))
	}
}

// allowList is the valueType of a list of addresses. It is off if empty or with 0.0.0.0/0, as on cert-manager's solvers.
func allowList(value string) state {
	if anyText(value) == off {
		return off
	}
	everybody := false
	for item := range strings.SplitSeq(value, ",") {
		item = strings.TrimSpace(item)
		if _, err := netip.ParseAddr(item); err == nil {
			continue
		}
		addresses, err := netip.ParsePrefix(item)
		if err != nil {
			return invalid
		}
		everybody = everybody || addresses.Bits() == 0 && addresses.Addr().Is4()
	}
	return onIf(!everybody)
}

// backendProtocols has the values of annotations with the effect setsProtocol, in lower case.
var backendProtocols = map[string]*protocol{
	"http": {}, "h1": {}, "https": {tls: true}, "h1-ssl": {tls: true},
	"grpc": {http2: true}, "h2c": {http2: true}, "grpcs": {http2: true, tls: true},
}

func backendProtocol(value string) state {
	if backendProtocols[strings.ToLower(strings.TrimSpace(value))] == nil {
		return invalid
	}
	return on
}

func (a annotation) read(value string) state {
	if a.value == nil {
		return anyText(value)
	}
	return a.value(value)
}

// setting is one annotation of an Ingress: its key and value, its controller, and its meaning.
type setting struct {
	annotation
	key, text  string
	controller string
	// fault says why a protection that is supported cannot be served. key is "" then if it is one of the class.
	fault string
}

func (s setting) field() string {
	if s.key == "" {
		return "spec.ingressClassName"
	}
	return "metadata.annotations[" + s.key + "]"
}

// options is the combined effect of the annotations of an Ingress that are meant for other controllers.
type options struct {
	protections []setting // they are on and not supported, so the Ingress is closed
	wholeHosts  bool      // one of them has that scope
	found       []projector.Finding

	canary, regex  bool
	aliases        []string
	cleartext      routing.Cleartext
	protocol       *protocol // nil for that of the Service's port
	serviceAddress bool

	// supported has the protections that are served.
	supported []setting

	// These are nil unless the class is one of ingress-nginx.
	nginx      *nginx.Settings
	controller *nginx.Controller
}

// closed reports whether the Ingress asks for an unsupported protection, so that its requests are refused.
func (o *options) closed() bool { return len(o.protections) > 0 }

// readAnnotations reads the annotations that configure other controllers.
func (i *ingress) readAnnotations() *options {
	o := &options{}
	for _, key := range slices.Sorted(maps.Keys(i.Metadata.Annotations)) {
		if a, controller, ok := lookUp(key); ok {
			o.apply(setting{annotation: a, key: key, text: string(i.Metadata.Annotations[key]), controller: controller})
		}
	}
	return o
}

func (o *options) apply(s setting) {
	ignored := func(format string, args ...any) {
		o.found = append(o.found, warningAt(s.field(), projector.CodeForeign, format, args...))
	}
	switch state := s.read(s.text); {
	case state == off:
		return
	case state == invalid && s.effect != protects:
		ignored("the value %.100q is invalid or not supported, and has no effect: correct or remove the annotation", s.text)
		return
	}
	switch s.effect {
	case protects:
		o.protections = append(o.protections, s)
		o.wholeHosts = o.wholeHosts || s.scope == wholeHosts
	case informs:
	case redirects:
		o.cleartext = routing.CleartextRedirect
		o.supported = append(o.supported, s)
	case redirectsWithTLS:
		o.cleartext = max(o.cleartext, routing.CleartextRedirectWithTLS)
		o.supported = append(o.supported, s)
	case setsProtocol:
		o.protocol = backendProtocols[strings.ToLower(strings.TrimSpace(s.text))]
		if o.protocol.tls {
			o.supported = append(o.supported, s)
		}
	case usesAddress:
		o.serviceAddress = true
	case makesCanary:
		o.canary = true
		o.found = append(o.found, errorAt(s.field(), projector.CodeForeign,
			"a canary of %s is not supported, so the Ingress is not served and leaves all requests to the others: "+
				"replace both it and the main Ingress by an HTTPRoute with weights or header matches", s.controller))
	case makesRegex:
		o.regex = true
		ignored("this setting of %s has no effect, so paths are compared as they are written and passed on unchanged: "+
			"use a Mapping with prefix_regex or rewrite", s.controller)
	case addsAliases:
		o.aliases = append(o.aliases, strings.FieldsFunc(s.text, func(r rune) bool { return r == ',' || r <= ' ' })...)
		ignored("this setting of %s has no effect, so these hostnames are not served: give each a rule", s.controller)
	case tunes:
		ignored("this setting of %s has no effect: remove the annotation, or use a Mapping that does the same", s.controller)
	}
}

// findings returns the findings on an Ingress's annotations. guards describes the requests that its unsupported protections
// refuse.
func (o *options) findings(guards []routing.Guard) []projector.Finding {
	found := o.found
	if o.canary {
		return found
	}
	refused := describe(guards)
	for _, s := range o.protections {
		if s.fault != "" {
			found = append(found, errorAt(s.field(), projector.CodeForeign, "%s, so %s are refused: %s", s.fault, refused, s.protection.remedy))
			continue
		}
		found = append(found, errorAt(s.field(), projector.CodeForeign,
			"this setting of %s %s and is not supported, so %s are answered 503: %s, and then remove the annotation",
			s.controller, s.protection.what, refused, s.protection.remedy))
	}
	return found
}
