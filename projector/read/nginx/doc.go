// Package nginx reads the annotations of ingress-nginx, its ConfigMap and its flags into the model that policies use. Package
// ingress calls it for the Ingresses of a class that was handed over by ClassAnnotation.
//
// A Controller has what holds for the class, and Read turns the annotations of one Ingress into Settings, with one file for each
// family of annotations. Locations says which requests a path gets, and Settings.Apply what happens to them.
//
// The behaviour is that of ingress-nginx 1.15, also for invalid values. docs/reference/ingress.md lists the differences, and
// ADR 59 has the decisions. A protection that cannot be served closes the Ingress.
//
// The package is pure.
package nginx
