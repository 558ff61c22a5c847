// Package lab tests the whole product on real systems: API servers with pods, a NATS cluster of
// three servers, three replicas of the hub, and in each of two clusters two collectors and an edge
// with its Envoy. They use the manifests in examples/kubernetes and cause the failures in
// docs/platform/outages.md. Requests go through the Envoys all the time. Whatever is changed or broken,
// none may fail while a healthy backend is left for it.
//
// The tests run in a lab of internal/test/testbed, in their own network namespaces. They share one
// installation, which each test leaves intact.
package lab
