// Package fleet follows the ledger for one fleet and determines the due decisions.
//
// A Fold is everything that follows from a prefix of the ledger. Package history rebuilds moments with the same Fold.
//
// A Core brings the wanted selection (see package selection) to the rings, in one loop. Each turn of it is a pass:
//
//  1. plan.go finds the wanted versions that some ring lacks, and the rollouts whose gates are open (gates.go).
//  2. pass.go compiles, beside the core. It takes each change to all rings at once or into a rollout, or else gives it a Wait
//     (wait.go). contain.go keeps rollouts independent of each other, and untried.go keeps idle routes from coming into
//     service unseen. Begin with the example in pass.go.
//  3. store.go has the new snapshots stored and validated. If the validator refuses one, bisect.go finds the cause.
//  4. record.go turns the result into decisions: revisions, the steps of rollouts, and a target.
//
// When a gate fails, failure.go takes the rollout out of the rings, and holds the change or searches for it. crashes.go
// watches the fleet after the last ring. A core that does not lead compiles the recorded revisions instead (follow.go).
//
// The package is pure, except that it reads the ledger and snapshots that it is given. Compiling and validating are effects
// that the caller carries out.
package fleet
