// Package natsbus carries the messages between hubs, collectors and edges over NATS, and runs the server.
//
// NATS stores nothing, and any message may be lost or repeated. Senders repeat what matters: collectors their
// events, hubs their acknowledgements and targets, and edges their statuses and endpoints.
//
// The hubs share one NATS account. Every other identity has an account of its own, which imports only its
// subjects; see Identity. So neither a wildcard nor a reply subject reaches anybody else.
//
// Package ledger decides which events are recorded.
package natsbus
