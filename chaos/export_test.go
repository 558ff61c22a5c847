package chaos

// Simulate is Run with the choice whether replicas share what they decode.
var Simulate = simulate

// Plan returns Result.Plan without a run.
func Plan(o Options) string { return o.expand().String() }
