package ingress

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/emissary"
)

// Kinds returns the entries of Ingress and IngressClass for the table of kinds.
func Kinds() projector.Kinds {
	return projector.Kinds{
		{Group: Group, Kind: "Ingress"}: {
			Routing: true, Status: true, Partial: true, Annotation: hasEffect, Read: readFacts, Access: readAccess,
		},
		{Group: Group, Kind: "IngressClass"}: {Essential: projector.AlwaysEssential, Annotation: hasEffect, Access: classAccess},
	}
}

// hasEffect reports whether the reader looks at an annotation.
func hasEffect(key string) bool {
	_, _, foreign := projector.ForeignAnnotation(key)
	return foreign || key == ClassAnnotation || key == IDAnnotation || key == "getambassador.io/config"
}

func readFacts(o *projector.Object) (projector.Facts, error) {
	f, _ := emissary.AnnotationFacts(o)
	var i Ingress
	err := json.Unmarshal(o.Raw, &i) // after a value of the wrong type it goes on
	i.fromV1beta1()
	for _, t := range i.Spec.TLS {
		f.Refs = append(f.Refs, projector.Ref{Kind: "Secret", Namespace: o.Key.Namespace, Name: t.SecretName})
	}
	f.Challenge = len(i.Spec.Rules) > 0 && i.Spec.DefaultBackend == nil && len(i.Spec.TLS) == 0
	for _, r := range i.Spec.Rules {
		if r.HTTP == nil || len(r.HTTP.Paths) == 0 {
			f.Challenge = false
			continue
		}
		for _, p := range r.HTTP.Paths {
			f.Routes++
			f.Challenge = f.Challenge && strings.HasPrefix(p.Path, projector.ChallengePrefix)
		}
	}
	f.Routes = max(f.Routes, 1)
	return f, err
}

func readAccess(o *projector.Object) (a projector.Access, err error) {
	var i Ingress
	if err := json.Unmarshal(o.Raw, &i); err != nil {
		return a, err
	}
	i.fromV1beta1()
	annotations := i.Metadata.Annotations
	a.For = annotations[IDAnnotation] + " " + annotations[ClassAnnotation] + " " + i.Spec.ClassName
	for key, value := range annotations {
		if _, name, ok := projector.ForeignAnnotation(key); ok && (protection(name, value) != "" || name == "canary") {
			a.Protections = append(a.Protections, projector.Protection{Field: "metadata.annotations[" + key + "]", Value: value})
		}
	}
	protected := len(a.Protections) > 0
	serves := func(host, path string) {
		a.Openings = append(a.Openings, projector.Opening{Effect: "host " + cmp.Or(host, "*") + " is served again"})
		if protected { // without the path, its requests go to another Ingress
			a.Protections = append(a.Protections, projector.Protection{
				Field: "spec.rules", Value: host + " " + path, Loss: "requests that it guards are left to other routes (spec.rules)",
			})
		}
	}
	if i.Spec.DefaultBackend != nil {
		serves("", "")
	}
	for _, r := range i.Spec.Rules {
		serves(r.Host, "")
		if r.HTTP != nil {
			for _, p := range r.HTTP.Paths {
				serves(r.Host, p.PathType+" "+p.Path)
			}
		}
	}
	return a, nil
}

func classAccess(o *projector.Object) (projector.Access, error) {
	var c class
	err := json.Unmarshal(o.Raw, &c)
	return projector.Access{
		For: c.Metadata.Annotations[IDAnnotation] + " " + c.Spec.Controller,
		// Without the class its Ingresses are gone, with their protections, and others get their requests.
		Protections: []projector.Protection{{Loss: "the protections of its Ingresses are gone"}},
		Openings:    []projector.Opening{{Effect: "its Ingresses are served again"}},
	}, err
}
