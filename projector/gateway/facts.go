package gateway

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
)

// Kinds returns the entries of Gateway API for the table of kinds.
func Kinds() projector.Kinds {
	t := projector.Kinds{}
	for name, kind := range map[string]projector.Kind{
		"GatewayClass": {
			Essential: projector.AlwaysEssential, Annotation: func(key string) bool { return key == idAnnotation }, Access: classAccess,
		},
		"Gateway": {
			Routing: true, Base: true, Essential: projector.AlwaysEssential, Read: gatewayFacts, Access: gatewayAccess,
			Lists: map[string][]projector.ListKey{"spec.listeners": {{Field: "name"}}},
		},
		"HTTPRoute": {
			Routing: true, Partial: true, Weight: "spec.rules.*.backendRefs.*.weight", Read: routeFacts, Access: routeAccess,
			Lists: map[string][]projector.ListKey{
				"spec.rules":               {{Field: "name"}},
				"spec.rules.*.backendRefs": {{Field: "name"}},
				"spec.rules.*.filters":     {{Field: "type"}},
			},
		},
		"ReferenceGrant":   {Current: true, Access: grantAccess},
		"BackendTLSPolicy": {Access: tlsPolicyAccess},
		// These have no effect yet.
		"GRPCRoute":   {Access: projector.NoAccess},
		"ListenerSet": {Access: projector.NoAccess},
		"TCPRoute":    {Access: projector.NoAccess},
		"TLSRoute":    {Access: projector.NoAccess},
		"UDPRoute":    {Access: projector.NoAccess},
	} {
		t[projector.GroupKind{Group: APIGroup, Kind: name}] = kind
	}
	return t
}

func gatewayFacts(o *projector.Object) (projector.Facts, error) {
	g, err := decodeGateway(o)
	var f projector.Facts
	for _, s := range g.secrets() {
		f.Refs = append(f.Refs, projector.Ref{Kind: "Secret", Namespace: s.Namespace, Name: s.Name})
	}
	for _, l := range g.Listeners {
		f.Labels = append(f.Labels, l.Routes.labels()...)
	}
	return f, err
}

func routeFacts(o *projector.Object) (projector.Facts, error) {
	r, err := decodeRoute(o)
	faultless := !slices.ContainsFunc(r.found, func(f projector.Finding) bool { return f.Severity == projector.Error })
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
	a := projector.Access{For: c.id + " " + c.controller}
	if len(c.found) == 0 {
		a.Openings = []projector.Opening{{Effect: "its Gateways are served again"}}
	}
	return a, err
}

func gatewayAccess(o *projector.Object) (projector.Access, error) {
	g, err := decodeGateway(o)
	a := projector.Access{For: g.Class}
	for _, l := range g.Listeners {
		where := fmt.Sprintf("host %s on port %d", l.Hostname, l.Port)
		if l.Accepted && !g.refused {
			// The name counts, because routes attach by it.
			value := fmt.Sprint(l.Name, " ", l.TLS, " ", l.Routes.selector)
			a.Openings = append(a.Openings, projector.Opening{Effect: where + " is served again, or for other routes", Value: value})
		}
		covers := func(o Listener) bool {
			return o.Port == l.Port && o.Hostname != l.Hostname && routing.Within(l.Hostname, o.Hostname)
		}
		if slices.ContainsFunc(g.Listeners, covers) {
			a.Protections = append(a.Protections, projector.Protection{Field: "spec.listeners", Value: where, Loss: where + " is left to a wider listener"})
		}
	}
	return a, err
}

// routeAccess counts as protections the matches that refuse requests or redirect them to HTTPS. Changes of request
// headers, CORS and mirrors are settings. Backends, weights, rewrites, timeouts and response headers are harmless.
func routeAccess(o *projector.Object) (projector.Access, error) {
	r, err := decodeRoute(o)
	var a projector.Access
	for _, p := range r.Parents {
		for _, hostname := range r.Hostnames {
			a.Openings = append(a.Openings, projector.Opening{
				Effect: fmt.Sprintf("host %s is served again on Gateway %s/%s", hostname, p.Namespace, p.Name), Value: fmt.Sprint(p.Section, " ", p.Port),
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
	if p.illegible {
		a.Protections = append(a.Protections, projector.Protection{Field: "spec.targetRefs"})
	}
	for _, service := range p.services {
		a.Protections = append(a.Protections, projector.Protection{Field: "spec.targetRefs", Value: service, Loss: "Service " + service + " is called in cleartext"})
	}
	return a, nil
}
