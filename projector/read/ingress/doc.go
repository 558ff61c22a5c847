// Package ingress reads Kubernetes Ingresses into the model of projector/routing, as the Kubernetes
// specification describes them.
//
// An Ingress is a template that stands for these parts:
//
//   - an inline Host for each hostname under spec.tls (host.go);
//   - an inline Rule for each path and for the default backend (rule.go). Of the rules with one match,
//     Group serves the oldest.
//
// If an annotation asks another controller for a protection, the rules answer 503, and a second unit
// has guards, which keep other routes from taking these requests (guard.go).
//
// Annotations are looked up in a table for each controller (controllers.go, nginx.go). The lookup
// fails closed: an annotation that may keep requests away and is not supported closes the Ingress.
//
// In a class that was handed over from ingress-nginx, package nginx reads the annotations, and the parts are others (handover.go).
//
// Everything here is a function of values. Package projector/bind/hosts merges the parts of all Ingresses
// and applies the rules between tenants, and the collector writes the status of Ingresses.
package ingress
