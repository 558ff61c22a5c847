package gateway

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/routing"
)

// Kinds returns the entries of Gateway API for the table of kinds.
func Kinds() projector.Kinds {
	route := projector.Kind{
		Routing: true, Partial: true, IgnoresLabels: true, Weight: "spec.rules.*.backendRefs.*.weight", Read: routeFacts, Access: routeAccess,
		IfApplied:  experimentalFields,
		SplitKeys:  []string{"name", "matches"},
		Annotation: func(key string) bool { return key == IgnoreAnnotation },
		Lists:      routeLists(""),
	}
	httpRoute := route
	httpRoute.Lists = routeLists("/")
	t := projector.Kinds{}
	for name, kind := range map[string]projector.Kind{
		"GatewayClass": {
			Essential: projector.AlwaysEssential, Access: classAccess,
			Annotation: func(key string) bool { return key == idAnnotation || key == PlatformAnnotation },
		},
		"Gateway": {
			Routing: true, Base: true, Partial: true, Essential: projector.AlwaysEssential, Read: gatewayFacts, Access: gatewayAccess,
			Annotation: func(key string) bool { return key == PlatformAnnotation || key == IgnoreAnnotation },
		},
		"ListenerSet":      {Routing: true, Partial: true, Read: listenerSetFacts, Access: listenerSetAccess},
		"ReferenceGrant":   {Current: true, Access: grantAccess},
		"BackendTLSPolicy": {Partial: true, Read: tlsPolicyFacts, Access: tlsPolicyAccess, Lists: policyLists},

		"HTTPRoute": httpRoute, "GRPCRoute": route, "TLSRoute": route, "TCPRoute": route, "UDPRoute": route,
	} {
		t[projector.GroupKind{Group: APIGroup, Kind: name}] = kind
	}
	for gk := range foreignKinds { // no hold may keep a protection from taking effect
		t[gk] = projector.Kind{Current: true, Outline: outlineForeignPolicy}
	}
	return t
}

func gatewayFacts(o *projector.Object) (projector.Facts, error) {
	g, err := decodeGateway(o)
	f := factsOf(g.Listeners, g.references())
	f.Labels = append(f.Labels, g.ListenerSets.labels()...)
	return f, err
}

func listenerSetFacts(o *projector.Object) (projector.Facts, error) {
	s, err := decodeListenerSet(o)
	return factsOf(s.Listeners, certificatesOf(s.Listeners)), err
}

func tlsPolicyFacts(o *projector.Object) (projector.Facts, error) {
	return factsOf(nil, decodeTLSPolicy(o, false).Anchors), nil
}

func factsOf(listeners []Listener, refs []Reference) (f projector.Facts) {
	for _, ref := range refs {
		if ref.Is("Secret") || ref.Is("ConfigMap") {
			f.Refs = append(f.Refs, projector.Ref{Kind: ref.Kind, Namespace: ref.Namespace, Name: ref.Name})
		}
	}
	for i := range listeners {
		f.Labels = append(f.Labels, listeners[i].Namespaces.labels()...)
	}
	return f
}

func routeFacts(o *projector.Object) (projector.Facts, error) {
	r, err := decodeRoute(o)
	faultless := !slices.ContainsFunc(r.Notes.Findings, func(f projector.Finding) bool { return f.Severity == projector.Error })
	f := projector.Facts{Challenge: faultless, Weighted: faultless} // a backend without a weight has the weight 1
	for _, rule := range r.Rules {
		f.Routes += len(rule.Matches)
		for _, m := range rule.Matches {
			f.Challenge = f.Challenge && strings.HasPrefix(m.Literal, projector.ChallengePrefix)
		}
	}
	f.Routes = max(f.Routes, 1)
	return f, err
}

func classAccess(o *projector.Object) (projector.Access, error) {
	c, err := decodeClass(o)
	a := projector.Access{For: c.id + " " + c.controller, Protections: platformProtections(c.Platform)}
	if len(c.Notes.Findings) == 0 {
		a.Openings = []projector.Opening{{Effect: "its Gateways are served again"}}
	}
	return a, err
}

func gatewayAccess(o *projector.Object) (projector.Access, error) {
	g, err := decodeGateway(o)
	a := listenerAccess(g.Listeners)
	if !g.Accepted {
		a.Openings = nil
	}
	a.Openings = append(a.Openings, g.Meta.openings()...)
	a.For, a.Protections = g.Class, append(a.Protections, platformProtections(g.Platform)...)
	a.Settings = map[string]json.RawMessage{
		"spec.tls.backend": encode(g.ClientCertificate), "spec.addresses": encode(g.Infrastructure.Addresses),
		// These tell a cloud whether the load balancer is internal.
		"spec.infrastructure": encode([]any{g.Infrastructure.Labels, g.Infrastructure.Annotations}),
	}
	if s := g.ListenerSets.selector; s != nil {
		a.Openings = append(a.Openings, projector.Opening{Effect: "other ListenerSets may add listeners", Value: s.String()})
	}
	for _, v := range g.Validations {
		// A default covers the ports of ListenerSets too, and a port's own validation is an exception to it.
		if len(v.Anchors) > 0 {
			a.Protections = append(a.Protections, projector.Protection{
				Field: "spec.tls.frontend", Value: digest(v), Loss: "clients are verified otherwise, or not at all (spec.tls.frontend)",
			})
		}
		if v.Port != 0 && g.ValidationOn(0) >= 0 {
			a.Openings = append(a.Openings, projector.Opening{Effect: fmt.Sprintf("port %d is exempt from the default validation", v.Port), Value: digest(v)})
		}
	}
	return a, err
}

func listenerSetAccess(o *projector.Object) (projector.Access, error) {
	s, err := decodeListenerSet(o)
	a := listenerAccess(s.Listeners)
	a.For = s.Parent.Namespace + "/" + s.Parent.Name
	return a, err
}

func listenerAccess(listeners []Listener) (a projector.Access) {
	for i := range listeners {
		l := &listeners[i]
		where := fmt.Sprintf("host %s on port %d", l.Hostname, l.Port.Number)
		if l.Accepted {
			// The name counts, because routes attach by it.
			value := fmt.Sprintln(l.Name, l.Protocol, l.Terminates, l.Kinds, l.Namespaces)
			a.Openings = append(a.Openings, projector.Opening{Effect: where + " is served again, or for other routes", Value: value})
		}
		covers := func(o Listener) bool {
			return o.Port == l.Port && o.Hostname != l.Hostname && match.Within(l.Hostname, o.Hostname)
		}
		if slices.ContainsFunc(listeners, covers) {
			a.Protections = append(a.Protections, projector.Protection{Field: "spec.listeners", Value: where, Loss: where + " is left to a wider listener"})
		}
	}
	return a
}

func platformProtections(roles []routing.Role) (protections []projector.Protection) {
	for _, role := range roles {
		if kind := PlatformKinds[role]; role != routing.RoleTracing && role != routing.RoleLogging {
			protections = append(protections, projector.Protection{Field: PlatformField, Value: kind, Loss: "requests no longer pass the " + kind})
		}
	}
	return protections
}

// routeAccess counts as protections the matches that refuse requests, authorise them or redirect them to HTTPS. Changes of request
// headers, CORS and mirrors are settings. Backends, weights, rewrites, timeouts and response headers are harmless.
func routeAccess(o *projector.Object) (projector.Access, error) {
	r, err := decodeRoute(o)
	a := projector.Access{Openings: r.Meta.openings()}
	for _, p := range r.Parents {
		for _, hostname := range r.Hostnames {
			a.Openings = append(a.Openings, projector.Opening{
				Effect: fmt.Sprintf("host %s is served again on %s %s/%s", hostname, p.Kind, p.Namespace, p.Name), Value: fmt.Sprint(p.Section, " ", p.Port),
			})
		}
		a.For += p.Namespace + "/" + p.Name + " "
	}
	var settings []string
	for _, rule := range r.Rules {
		requests := digest(r.Parents, r.Hostnames, rule.Matches)
		for _, t := range rule.Targets {
			switch {
			case t.Backend == nil && t.Redirect == nil:
				a.Protections = append(a.Protections, projector.Protection{Field: "spec.rules", Value: requests, Loss: "requests that it refuses may pass (spec.rules)"})
			case t.Redirect != nil && t.Redirect.Scheme == "https":
				a.Protections = append(a.Protections, projector.Protection{Field: "redirect", Value: requests, Loss: "requests may be served in cleartext (spec.rules)"})
			}
			if t.Auth != nil {
				a.Protections = append(a.Protections, projector.Protection{
					Field: "externalAuth", Value: digest(requests, t.Auth), Loss: "requests may pass without their ExternalAuth (spec.rules)",
				})
			}
			if s := t.accessSettings(); len(s) > 0 {
				settings = append(settings, digest(requests, s))
			}
		}
	}
	slices.Sort(settings)
	a.Settings = map[string]json.RawMessage{"spec.rules.filters": encode(slices.Compact(settings))}
	return a, err
}

// accessSettings returns the filters that decide what a backend trusts, and who else sees requests and responses.
func (f *Filters) accessSettings() (settings []any) {
	if len(f.Request.Add)+len(f.Request.Remove) > 0 {
		settings = append(settings, f.Request)
	}
	if f.CORS != nil {
		settings = append(settings, f.CORS)
	}
	for _, m := range f.Mirrors {
		settings = append(settings, m.Backend)
	}
	return settings
}

// grantAccess returns what a ReferenceGrant opens. No hold brings back a grant that was withdrawn, but a pin does.
func grantAccess(o *projector.Object) (projector.Access, error) {
	m, err := projector.Kinds{}.MeaningOf(&projector.Object{Key: o.Key, Raw: o.Raw}, nil)
	return projector.Access{Openings: []projector.Opening{{Effect: "what it granted is granted again", Value: string(m.At("spec"))}}}, err
}

func tlsPolicyAccess(o *projector.Object) (a projector.Access, err error) {
	p := decodeTLSPolicy(o, false)
	for _, t := range p.Targets {
		a.Protections = append(a.Protections, projector.Protection{
			Field: "spec.targetRefs", Value: digest(t, p.TLS, p.Anchors),
			Loss: cmp.Or(t.Name, "a Service") + " is called in cleartext, or is verified otherwise",
		})
	}
	return a, nil
}
