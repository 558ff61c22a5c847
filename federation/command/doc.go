// Package command turns an operator's commands into decisions.
//
// A command passes two stages. A Planner prepares it outside the core, because the plan of a rollback
// takes seconds. A Queue then checks it against the core's current state, between two steps, and
// returns the decisions that the core is to record. A command that cannot be carried out is refused
// with the reason and the remedy, and nothing is recorded.
//
// The package is pure, except that it uses the ledger and the snapshots that it is given. The hub and
// the simulator run the same code.
package command
