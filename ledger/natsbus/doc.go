// Package natsbus transports records over NATS JetStream: from collectors and the decision-maker
// into one total order, and from there to every replica of the ledger.
//
// A publisher learns one of three results: stored, not stored, or unknown. A follower hands its
// store every message of the stream in order, or reports that it cannot. An embedded server
// acknowledges only messages that are on disk.
//
// The stream is transport and buffer, never the record. Package ledger decides which records are
// appended, and a store such as ledger/boltstore keeps them.
package natsbus
