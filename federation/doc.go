// Package federation decides which fleet serves which snapshot. It defines terms, revisions,
// validations, targets, results and holds.
//
// Every decision is an event in the ledger, and State is the fold of all decisions, so a replay
// shows each decision again. Next is a pure function. From the fold and what the caller has learned
// since (a compile, a validation, the answers of edges, the time), it computes the decisions to
// record. HeldVersions is the fold of what holds and freezes serve in place of the source.
//
// Package federation/hub records decisions, compiles and validates. Package xds/live
// provides endpoints and certificates, and package internal/pki identities.
package federation
