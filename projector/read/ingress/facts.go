package ingress

import (
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/nginx"
)

// Kinds returns the entries of Ingress and IngressClass for the table of kinds.
// They do not cover the resources of other APIs that an Ingress may have in an annotation.
func Kinds() projector.Kinds {
	return projector.Kinds{
		{Group: APIGroup, Kind: "Ingress"}: {
			Routing: true, Status: true, Partial: true, Annotation: hasEffect, Read: readFacts, IfServed: annotationFindings,
			Addresses: []string{"spec.rules.*.host", "spec.rules.*.http.paths.*.path", "spec.rules.*.http.paths.*.pathType", "spec.tls.*.hosts.*"},
			Lists: map[string][]projector.ListKey{
				"spec.rules":              {{Field: "host"}},
				"spec.rules.*.http.paths": {{Field: "path"}, {Field: "pathType", Usual: "Prefix"}},
				"spec.tls":                {{Field: "secretName"}},
			},
		},
		{Group: APIGroup, Kind: "IngressClass"}: {Essential: projector.AlwaysEssential, Annotation: hasEffect, Read: readClassFacts},
	}
}

// hasEffect reports whether the reader looks at an annotation.
func hasEffect(key string) bool {
	if a, _, ok := lookUp(key); ok {
		return a.effect != informs
	}
	return key == classAnnotation || key == idAnnotation || key == defaultAnnotation || key == nginx.ClassAnnotation
}

func readFacts(o *projector.Object) (projector.Facts, error) {
	var f projector.Facts
	i, err := parse(o.Raw)
	for _, t := range i.Spec.TLS {
		f.Refs = append(f.Refs, projector.Ref{Kind: "Secret", Namespace: o.Key.Namespace, Name: t.SecretName})
	}
	forTLS, _ := nginx.Secrets(o.Key.Namespace, i.Metadata.texts())
	for _, s := range forTLS {
		f.Refs = append(f.Refs, projector.Ref{Kind: "Secret", Namespace: s.Namespace, Name: s.Name})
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
