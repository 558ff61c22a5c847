// Package ledger defines the ordered, Merkle-hashed record of every event and every decision.
//
// The package is the pure core of the ledger. It defines the encoding of events, which events may
// be appended (Admission), how records are hashed, and the format of checkpoints. The same sequence
// of records gives the same ledger, byte for byte, on every hub.
//
// The package uses no clock, disk or network. Package ledger/consensus puts records in order, and package
// ledger/boltstore stores them.
package ledger
