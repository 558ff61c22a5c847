// Package hub is the shell around the core in package install. It passes inputs to the core and
// carries out its effects.
//
// The hub follows the ledger, compiles, stores snapshots for edges, validates them, publishes
// decisions, announces targets, and sends the status of objects to their collectors. It passes
// operators' commands through package command. Slow work runs outside the goroutine that owns the
// core, so no command and no reader waits for it. Other goroutines read an immutable copy of the
// core's state, from View, or look something up with Inspect.
//
// The leading replica decides, in a term that it claimed in the ledger. The others follow, so each
// can serve edges and take over at once. A target is announced, and a command answered, only when the
// decision is in the ledger, and so on the disks of a majority. The packages of ledger store and
// transport records, and those of xds serve Envoys.
package hub
