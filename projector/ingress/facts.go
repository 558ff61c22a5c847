package ingress

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
)

// Kinds returns the entries of Ingress, IngressClass and ingress-nginx's ConfigMap for the table of kinds.
// They do not cover the resources of other APIs that an Ingress may have in an annotation.
func Kinds() projector.Kinds {
	return projector.Kinds{
		{Group: APIGroup, Kind: "Ingress"}: {
			Routing: true, Status: true, Partial: true, Annotation: hasEffect, Read: readFacts, Access: readAccess, IfServed: annotationFindings,
			Lists: map[string][]projector.ListKey{
				"spec.rules":              {{Field: "host"}},
				"spec.rules.*.http.paths": {{Field: "path"}, {Field: "pathType", Usual: "Prefix"}},
				"spec.tls":                {{Field: "secretName"}},
			},
		},
		{Group: APIGroup, Kind: "IngressClass"}: {Essential: projector.AlwaysEssential, Annotation: hasEffect, Access: classAccess},
		{Kind: "ConfigMap"}:                     {Access: configMapAccess},
	}
}

// hasEffect reports whether the reader looks at an annotation.
func hasEffect(key string) bool {
	if a, _, ok := lookUp(key); ok {
		return a.effect != informs
	}
	return key == classAnnotation || key == idAnnotation || key == defaultAnnotation
}

func readFacts(o *projector.Object) (projector.Facts, error) {
	var f projector.Facts
	i, err := parse(o.Raw)
	for _, t := range i.Spec.TLS {
		f.Refs = append(f.Refs, projector.Ref{Kind: "Secret", Namespace: o.Key.Namespace, Name: t.SecretName})
	}
	onlyChallenges := true
	for _, entry := range i.Spec.Rules {
		f.Routes += len(entry.HTTP.Paths)
		onlyChallenges = onlyChallenges && len(entry.HTTP.Paths) > 0
		for _, p := range entry.HTTP.Paths {
			onlyChallenges = onlyChallenges && strings.HasPrefix(p.Path, projector.ChallengePrefix)
		}
	}
	onlyPaths := f.Routes > 0 && i.Spec.DefaultBackend == nil && len(i.Spec.TLS) == 0
	// A protection can close other paths than those of its Ingress.
	f.Challenge = onlyPaths && onlyChallenges && !i.readAnnotations().closed()
	if i.Spec.DefaultBackend != nil {
		f.Routes++
	}
	f.Routes = max(f.Routes, 1)
	return f, err
}

func readAccess(o *projector.Object) (projector.Access, error) {
	i, err := parse(o.Raw)
	if err != nil {
		return projector.Access{}, err
	}
	a := projector.Access{For: string(i.Metadata.Annotations[idAnnotation]) + " " + i.className()}
	options := i.readAnnotations()
	if options.canary {
		return a, nil // nothing of it is served
	}
	for _, s := range slices.Concat(options.protections, options.supported) {
		a.Protections = append(a.Protections, projector.Protection{Field: s.field(), Value: s.text})
	}
	const leftToOthers = "requests that it guards are left to other routes (spec.rules)"
	for _, g := range i.guards(options) {
		a.Protections = append(a.Protections, projector.Protection{Field: "spec.rules", Value: guardValue(g), Loss: leftToOthers})
	}
	for _, entry := range i.Spec.TLS {
		hosts := entry.Hosts
		if len(hosts) == 0 {
			hosts = append(i.hostnames(), anyHost)
		}
		for _, host := range hosts {
			// Its own chain replaces that of a wider Host, which may ask for client certificates.
			a.Openings = append(a.Openings, projector.Opening{Effect: "host " + host + " is served again with TLS settings of its own"})
			if options.cleartext == routing.CleartextRedirectWithTLS {
				a.Protections = append(a.Protections, projector.Protection{Field: "spec.tls", Value: host, Loss: "host " + host + " may be served in cleartext"})
			}
		}
	}
	serves := func(host string) {
		a.Openings = append(a.Openings, projector.Opening{Effect: "host " + cmp.Or(host, anyHost) + " is served again"})
	}
	if i.Spec.DefaultBackend != nil {
		serves(anyHost)
		if options.closed() {
			a.Protections = append(a.Protections, projector.Protection{Field: "spec.defaultBackend"})
		}
	}
	for _, entry := range i.Spec.Rules {
		serves(entry.Host)
	}
	return a, nil
}

// guardValue identifies the requests of a guard.
func guardValue(g routing.Guard) string {
	return fmt.Sprintf("%s %q %d %t %t", g.Hostname, g.Path, g.Kind, g.Insecure, g.Certified)
}

func classAccess(o *projector.Object) (projector.Access, error) {
	var c ingressClass
	err := json.Unmarshal(o.Raw, &c)
	a := projector.Access{
		For: c.Metadata.id() + " " + c.Spec.Controller,
		// Without the class its Ingresses are gone, with their protections, and others get their requests.
		Protections: []projector.Protection{{Loss: "the protections of its Ingresses are gone"}},
		Openings:    []projector.Opening{{Effect: "its Ingresses are served again"}},
	}
	if c.isDefault() {
		a.Protections = append(a.Protections, projector.Protection{Field: defaultAnnotation, Loss: "the protections of Ingresses without a class are gone"})
		a.Openings = append(a.Openings, projector.Opening{Effect: "Ingresses without a class are served again"})
	}
	return a, err
}

func configMapAccess(o *projector.Object) (a projector.Access, err error) {
	guards, _ := parseConfigMap(o).guards(o.Key.Namespace + "/" + o.Key.Name)
	for _, g := range guards {
		a.Protections = append(a.Protections, projector.Protection{Field: "data", Value: guardValue(g), Loss: "all Ingresses are served without " + g.Protection})
	}
	return a, nil
}
