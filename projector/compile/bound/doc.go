// Package bound is the seam of the compiler, and all that lies below it.
//
// A binder, which knows an API, decides what is served where. Within its rules it puts the result into a Config:
//
//   - a Socket for each address to listen on,
//   - a Chain for each way into a socket: cleartext, or a server name,
//   - a VirtualHost for each hostname on a chain, with its routes in order,
//   - a Use for each backend that routes lead to.
//
// Each names the resources that it comes from, which get the finding if it cannot be written. From these
// the Config makes Envoy's resources, in the same way for all APIs: listeners (listener.go), route tables
// (table.go) and their shards (shards.go), upstreams with their endpoints (upstream.go, federate.go,
// budget.go), and secrets (secret.go). writable.go lets a binder try a part before it uses it.
package bound
