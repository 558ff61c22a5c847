// Package consensus makes the hubs of an install one Raft group, with the ledger as its state machine.
// The algorithm is that of go.etcd.io/raft. This package adds the log, the timers and the membership.
//
// A record is in a ledger only after a majority of the voters has it on disk, and is never taken out.
//
// A Core has no goroutine, clock or socket, so the simulator runs the same code as a hub. Its caller
// passes in ticks, messages and proposals, calls Flush, and sends the messages that Flush returns:
//
//	leader                          follower
//	Propose(records)
//	Flush: commit the entry   ───►  Step, Flush: commit the entry
//	Step                      ◄───  "I have it"
//	Flush: append the records ───►  Step, Flush: append the records
//
// Each Flush is at most one transaction, and nothing leaves a Core before that is on disk. A hub that is
// alone is its own majority, so its entry is appended to the ledger in the first transaction.
//
// Hubs also ask each other for a Hello. From these the first hub founds the group, and the leader makes
// the membership follow the configured peers (members.go).
//
// Package ledger/boltstore stores the state, and package ledger/group runs a Core in a hub.
package consensus
