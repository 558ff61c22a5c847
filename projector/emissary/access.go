package emissary

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/api/getambassador"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
)

// The functions in this file list the fields that are harmless. Every other field, also one that is added
// later, counts as a protection or a setting. Mappings are the exception: nearly all their fields only route.

// readAccess returns what a resource protects and opens.
func readAccess(o *projector.Object) (projector.Access, error) {
	r, problems, err := getambassador.DecodeLegible(o.Raw)
	// An invalid Mapping refuses requests only for its faults and its TLS, which are legible.
	if _, isMapping := r.(*getambassador.Mapping); err != nil && !isMapping {
		return projector.Access{}, err
	}
	var a projector.Access
	switch r := r.(type) {
	case *getambassador.Mapping:
		a = mappingAccess(&r.Spec)
	case *getambassador.TCPMapping:
		s := &r.Spec
		a.Openings = []projector.Opening{{Effect: "its port is served again", Value: tcpPort(s)}}
		a.Settings = upstreamTLS(s.Service, s.TLS)
	case *getambassador.Host:
		a = hostAccess(&r.Spec)
	case *getambassador.Listener:
		a.Openings = []projector.Opening{{Effect: fmt.Sprintf("port %d is served again", r.Spec.Port)}}
		a.Settings = projector.FieldsOf("spec.", r.Spec, "ambassador_id", "port", "statsPrefix")
	case *getambassador.TLSContext:
		a.Protections = tlsProtections("spec.", r.Spec)
		a.Openings = []projector.Opening{{Effect: "what needs this TLSContext is served again"}}
		if len(a.Protections) > 0 {
			a.Settings = projector.FieldsOf("spec.", map[string]any{"hosts": r.Spec.Hosts, "secret_namespacing": r.Spec.SecretNamespacing})
		}
	case *getambassador.Module:
		a = moduleAccess(r.Spec.Config)
	case *getambassador.AuthService:
		a.Protections = []projector.Protection{{Loss: "authentication is gone"}}
		if isTrue(r.Spec.FailureModeAllow) {
			a.Openings = []projector.Opening{{Effect: "requests pass while the AuthService fails"}}
		}
		a.Settings = projector.FieldsOf("spec.", r.Spec,
			"ambassador_id", "failure_mode_allow", "timeout_ms", "status_on_error", "circuit_breakers", "stats_name", "add_linkerd_headers")
	case *getambassador.RateLimitService:
		a.Protections = []projector.Protection{{Loss: "rate limits are gone"}}
		a.Settings = projector.FieldsOf("spec.", r.Spec, "ambassador_id", "timeout_ms", "grpc", "stats_name")
	}
	// A protection that is misspelt or invalid refuses the requests that it was meant for.
	for _, f := range unitOf(o, routing.KeyOf(o.Key), r, problems, "").Resource.(resource).faults {
		a.Protections = append(a.Protections, projector.Protection{Field: f.path, Loss: "requests that it refuses may pass (" + f.path + ")"})
	}
	ids := slices.Sorted(slices.Values(r.AmbassadorIDs()))
	a.For = cmp.Or(strings.Join(ids, " "), getambassador.DefaultAmbassadorID)
	return a, nil
}

func mappingAccess(s *getambassador.MappingSpec) (a projector.Access) {
	match := encoded([]any{
		s.Prefix, s.PrefixRegex, s.PrefixExact, s.CaseSensitive, s.Hostname, s.Host, s.HostRegex, s.Method, s.MethodRegex, s.Headers,
		s.RegexHeaders, s.QueryParameters, s.RegexQueryParameters, s.V2BoolHeaders, s.V2BoolQueryParameters, s.Precedence,
	})
	if isTrue(s.BypassAuth) {
		// Another rewrite lets the same requests reach other paths of the service.
		value := match + encoded([]any{s.Rewrite, s.RegexRewrite})
		a.Openings = []projector.Opening{{Effect: "requests pass without authentication (spec.bypass_auth)", Value: value}}
	}
	for domain, groups := range s.Labels {
		for _, g := range groups {
			a.Protections = append(a.Protections, projector.Protection{
				Field: "spec.labels", Value: match + domain + encoded(g), Loss: "a rate limit is removed or changed (spec.labels)",
			})
		}
	}
	if s.TLS != "" { // without the TLSContext its requests are refused; without the Mapping another one gets them
		a.Protections = append(a.Protections, projector.Protection{Field: "spec.tls", Value: s.TLS})
	}
	a.Settings = upstreamTLS(s.Service, s.TLS)
	a.Settings["spec.auth_context_extensions"] = json.RawMessage(encoded(s.AuthContextExtensions))
	a.Settings["spec.remove_request_headers"] = json.RawMessage(encoded(s.RemoveRequestHeaders))
	if c := s.CORS; c != nil {
		a.Settings["spec.cors"] = json.RawMessage(encoded([]any{c.Origins, c.Credentials}))
	}
	return a
}

// upstreamTLS returns the settings that say whether a service is reached with TLS, and how it is verified.
func upstreamTLS(service, context string) map[string]json.RawMessage {
	secure := strings.HasPrefix(strings.ToLower(service), "https://")
	return projector.FieldsOf("spec.", map[string]any{"service": secure, "tls": context})
}

func hostAccess(s *getambassador.HostSpec) (a projector.Access) {
	hostname := cmp.Or(s.Hostname, "*")
	a.Openings = []projector.Opening{{Effect: "host " + hostname + " is served again"}}
	if p := s.RequestPolicy; p != nil && p.Insecure != nil && p.Insecure.Action == "Route" {
		a.Openings = append(a.Openings, projector.Opening{Effect: "host " + hostname + " is served without TLS (spec.requestPolicy.insecure.action)"})
	}
	if s.TLS != nil {
		a.Protections = tlsProtections("spec.tls.", s.TLS)
	}
	if s.TLSContext != nil {
		a.Protections = append(a.Protections, projector.Protection{Field: "spec.tlsContext", Value: s.TLSContext.Name})
	}
	a.Settings = projector.FieldsOf("spec.", s,
		"ambassador_id", "hostname", "acmeProvider", "tlsSecret", "tlsContext", "tls", "requestPolicy", "previewUrl")
	return a
}

// tlsProtections returns the protections among the fields of a TLSContext, or of a Host's tls.
func tlsProtections(prefix string, settings any) (out []projector.Protection) {
	fields := projector.FieldsOf(prefix, settings,
		"ambassador_id", "hosts", "secret", "secret_namespacing", "cert_chain_file", "private_key_file", "alpn_protocols", "max_tls_version")
	for field, value := range fields {
		if string(value) != "false" {
			out = append(out, projector.Protection{Field: field, Value: string(value)})
		}
	}
	return out
}

// harmlessModule lists the fields of a Module that have no bearing on which requests pass.
var harmlessModule = []string{
	"add_linkerd_headers", "admin_port", "circuit_breakers", "cluster_idle_timeout_ms", "cluster_max_connection_lifetime_ms",
	"cluster_request_timeout_ms", "diagnostics", "enable_ipv4", "enable_ipv6", "envoy_log_format", "envoy_log_path", "envoy_log_type",
	"envoy_validation_timeout", "error_response_overrides", "grpc_stats", "gzip", "header_case_overrides", "keepalive",
	"listener_idle_timeout_ms", "load_balancer", "proper_case", "resolver", "retry_policy", "server_name", "suppress_envoy_headers",
}

func moduleAccess(config map[string]any) (a projector.Access) {
	for field, value := range projector.FieldsOf("spec.config.", config, harmlessModule...) {
		var entries []json.RawMessage
		isList := json.Unmarshal(value, &entries) == nil
		loss := "more addresses are let in (" + field + ")"
		switch {
		case isList && field == "spec.config.ip_allow":
			p := projector.Protection{Field: field, Value: fmt.Sprint(len(entries) > 0), Loss: loss}
			for _, e := range entries {
				p.Allows = append(p.Allows, string(e))
			}
			a.Protections = append(a.Protections, p)
		case isList && field == "spec.config.ip_deny":
			for _, e := range entries {
				a.Protections = append(a.Protections, projector.Protection{Field: field, Value: string(e), Loss: loss})
			}
		default:
			// Without the Module the default applies, so a setting counts when it comes and when it goes.
			effect := projector.MayLetIn(field)
			a.Protections = append(a.Protections, projector.Protection{Field: field, Value: string(value), Loss: effect})
			a.Openings = append(a.Openings, projector.Opening{Effect: effect, Value: string(value)})
		}
	}
	return a
}

// encoded returns a decoded value as JSON, for comparison.
func encoded(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("a value that was decoded does not encode: %v", err))
	}
	return string(b)
}
