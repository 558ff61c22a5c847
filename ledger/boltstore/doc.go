// Package boltstore keeps a ledger in one bbolt file.
//
// A batch is appended completely or not at all, in one transaction with its Merkle hashes, its
// indexes and the state of Raft. A batch that Commit has returned survives a kill or a power
// cut. Open and Verify detect a damaged file, and the error says what to do. A full disk leaves the
// store usable. There is one writer, and readers never see part of a batch.
//
// Package ledger decides which records are appended. docs/format/ledger.md describes the file.
package boltstore
