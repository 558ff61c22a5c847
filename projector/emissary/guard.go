package emissary

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/api/getambassador"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

const clientCertificate = "client certificates"

// Guards returns the requests that the resource protects. They are refused while it cannot be served.
// The resource may be invalid.
func (r resource) Guards(w World, _ routing.Unit) []routing.Guard {
	if w.Settings().FailOpen {
		return nil
	}
	faulty := ""
	if len(r.faults) > 0 {
		faulty = r.faults[0].protection
	}
	switch o := r.Object.(type) {
	case *getambassador.Mapping:
		return mappingGuards(&o.Spec, faulty)
	case *getambassador.Host:
		return hostGuards(w, o, faulty)
	case *getambassador.TLSContext:
		s := &o.Spec
		if s.CASecret != "" || s.CACertChainFile != "" || isTrue(s.CertRequired) {
			faulty = clientCertificate
		}
		return hostnameGuards(s.Hosts, faulty)
	case *getambassador.Module:
		return everything(cmp.Or(moduleProtection(o), faulty))
	case *getambassador.AuthService:
		return everything("authentication")
	case *getambassador.RateLimitService:
		if isTrue(o.Spec.FailureModeDeny) || faulty == "failure_mode_deny" {
			return everything("rate limits with failure_mode_deny")
		}
	}
	return nil
}

// everything returns the guard of a protection for all requests, or none if protection is "".
func everything(protection string) []routing.Guard { return hostnameGuards([]string{"*"}, protection) }

// hostnameGuards returns the guards of a protection for whole hostnames, or none if protection is "".
func hostnameGuards(hostnames []string, protection string) (guards []routing.Guard) {
	if protection == "" {
		return nil
	}
	for _, name := range hostnames {
		guards = append(guards, routing.Guard{Hostname: guardedName(name), Subdomains: true, Protection: protection})
	}
	return guards
}

// guardedName returns a hostname or glob as a guard has it. One that cannot be read may be meant for any.
func guardedName(s string) string {
	name, _, err := routing.ParseHostname(s)
	if err != nil || name == "" {
		return "*"
	}
	if first, last := strings.IndexByte(name, '*'), strings.LastIndexByte(name, '*'); first != last || first > 0 && first < len(name)-1 {
		return "*" + name[last+1:]
	}
	return name
}

// moduleProtection returns one of the protections that a Module asks for, or "".
func moduleProtection(o *getambassador.Module) string {
	config := o.Spec.Config
	if o.Name == "tls" {
		if client, ok := config["client"].(map[string]any); config["client"] != nil && (!ok || client["enabled"] != false) {
			return clientCertificate
		}
		return protectionIn("", config)
	}
	for _, key := range sortedKeys(config) {
		if isOff(config[key]) {
			continue
		}
		if protections[key] != "" || o.Name == "ambassador" && slices.Contains(withoutSafeDefault, key) {
			return key
		}
	}
	if defaults, _ := config["defaults"].(map[string]any); defaults["remove_request_headers"] != nil {
		return "remove_request_headers"
	}
	return ""
}

// mappingGuards returns the guard for the paths of a Mapping with a protection that is not read.
func mappingGuards(s *getambassador.MappingSpec, protection string) []routing.Guard {
	if protection == "" || isTrue(s.Shadow) {
		return nil
	}
	rule := &routing.Rule{}
	rule.Route.Match.Path = s.Prefix
	guard := routing.Guard{Hostname: guardedName(cmp.Or(s.Hostname, s.Host, s.Headers[":authority"])), Path: s.Prefix, Protection: protection}
	if s.Hostname == "" && isTrue(s.HostRegex) {
		guard.Hostname = "*"
	}
	switch {
	case isTrue(s.PrefixRegex):
		rule.Route.Match.PathKind = ir.PathRegex
		guard.Path = rule.Literal()
	case isTrue(s.PrefixExact):
		guard.Kind = ir.PathExact
	}
	return []routing.Guard{guard}
}

// hostGuards returns what a Host protects. Without the Host, one with a wildcard would serve its hostname.
func hostGuards(w World, o *getambassador.Host, faulty string) []routing.Guard {
	s := &o.Spec
	guard := routing.Guard{Hostname: guardedName(s.Hostname), Subdomains: true, Protection: faulty}
	switch {
	case verifiesClients(w, o):
		guard.Protection = clientCertificate
	case faulty != "":
	case restrictsTLS(w, o):
		guard.Protection = "TLS versions and cipher suites"
	case s.RequestPolicy != nil && s.RequestPolicy.Insecure != nil && s.RequestPolicy.Insecure.Action == routing.ActionRoute:
		return nil
	case guard.Hostname == "*" && cmp.Or(s.Hostname, "*") != "*":
		return nil // no request has such a hostname
	default:
		guard.Insecure, guard.Protection = true, "the redirect to HTTPS"
	}
	return []routing.Guard{guard}
}

// contextOf returns the TLSContext of a Host, or nil. unknown means that the Host has one that is missing or broken.
func contextOf(w World, o *getambassador.Host) (context *routing.TLS, unknown bool) {
	if ref := o.Spec.TLSContext; ref != nil && ref.Name != "" {
		context, ok := w.TLS(o.Namespace, ref.Name)
		return context, !ok
	}
	context, ok := w.TLS(o.Namespace, o.Name+"-context")
	if context == nil || context.Namespace != o.Namespace {
		return nil, false
	}
	return context, !ok
}

// verifiesClients reports whether a Host asks, or may ask, for the certificates of clients.
func verifiesClients(w World, o *getambassador.Host) bool {
	if t := o.Spec.TLS; t != nil && (isTrue(t.CertRequired) || cmp.Or(t.CASecret, t.CACertChainFile, t.CRLSecret) != "") {
		return true
	}
	context, unknown := contextOf(w, o)
	return unknown || context != nil && (context.RequireCert || context.CA != nil)
}

// restrictsTLS reports whether a Host refuses clients by their version of TLS or their cipher suites.
func restrictsTLS(w World, o *getambassador.Host) bool {
	if t := o.Spec.TLS; t != nil && (t.MinTLSVersion != "" || len(t.CipherSuites) > 0) {
		return true
	}
	context, _ := contextOf(w, o)
	return context != nil && (context.MinVersion != "" || len(context.Ciphers) > 0)
}
