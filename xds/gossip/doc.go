// Package gossip replicates targets and snapshots among the edges of one network.
//
// Edges whose certificates have the same name form a pool. They find each other with memberlist,
// which carries only signed targets and checkpoints, and the serials of break-glass
// orders. Snapshots and orders are fetched from peers, with mutual TLS. A peer also relays the messages
// of an edge that cannot reach NATS.
//
// The package guarantees that:
//
//   - nothing is returned that was not verified, by the hub's signature or by its digest;
//   - a target that an Envoy of the pool is known to have refused is neither passed on nor returned;
//   - a peer that is slow, wrong or gone only delays a fetch that the hub can answer;
//   - the member list grants nothing: peers are identified by their certificates.
//
// Gossip elects nobody. Package xds/edge decides whether a target applies. docs/format/gossip.md
// describes the messages.
package gossip
