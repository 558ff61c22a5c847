// Package address gives each Gateway of a cluster an address. The hub says in its report on a Gateway what it needs, and
// a Controller makes:
//
//   - a TargetPort for each of its ports, by which the fleet reserves a port of the Envoys (ports.go);
//   - a Service without a selector, which the Gateway owns (service.go);
//   - EndpointSlices that lead from that Service to the edge pods, which are in another namespace (endpoints.go).
//
// An EndpointSlice leads to a port only if a TargetPort gives it to that Gateway, whatever somebody writes into the
// Service. It follows the edge pods without the hub. A Service is deleted only if its Gateway has become another
// controller's, and never because a report is missing. A Service that somebody else made is not changed.
//
// The caller runs one Controller for each cluster, on the active collector. Package status writes the addresses into
// the Gateways. ADR 34 has the design.
package address
