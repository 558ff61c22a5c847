package chaos

// Simulate is Run with the choice whether replicas share what they decode.
var Simulate = simulate
