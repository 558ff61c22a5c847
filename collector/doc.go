// Package collector turns the objects of a cluster into signed events.
//
// A cluster is a directory of YAML or a Kubernetes cluster. Normaliser makes its objects canonical.
// Core compares them with the versions last reported to the ledger and decides which events to
// record. Run is the loop that connects them: cluster → Core → outbox → Window → hub.
//
// Normaliser, Core and Window are pure: they use no clock, disk, network, goroutines or randomness. Core
// gets the time as a value and returns what it wants done as Effects.
//
// An event is on disk before it is published. Events are published in order and without gaps, and
// again until the hub has them. A delete is sent only on positive evidence: an object that cannot be
// read is unknown and stays as it was. Keys and the bodies of certificates never leave this
// package; see SecretFacts.
//
// Each namespace has a Share of the outbox and of the ledger. Beyond it, the changes of that
// namespace wait, others overtake them, and only the newest version of each object is recorded.
//
// Package projector interprets the objects, package ledger decides whether an event is recorded,
// and the hub says when a collector may forget it.
package collector
