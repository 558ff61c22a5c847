// Package replica keeps the replicas of an install's ledger consistent. Replicas report to each
// other how far their ledgers are, and one that lost records fetches them from another.
//
// The package guarantees that:
//
//   - a record counts as acknowledged only when a majority of the configured replicas has it on
//     disk under the same root;
//   - a new incarnation of the stream begins above all acknowledged records, as long as fewer than
//     a majority of the replicas have lost their disks or cannot be asked;
//   - a replica that fell behind, lost its disk or was misled ends up with the same ledger as the
//     others, even if it is killed at any moment;
//   - no acknowledged record is lost when replicas are added or removed (see Primary);
//   - two ledgers with different roots are reported.
//
// A Lease selects the replica that should decide. It is only a hint: authority comes from the terms
// in the ledger.
//
// Package ledger decides which records are appended, and package federation makes the decisions.
package replica
