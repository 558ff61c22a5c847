// Package e2e tests the program from outside: the real binary, a real Envoy, echo backends, files
// in a directory, and a constant load while things happen.
//
// A request counts as failed whenever a client would have noticed. The load's client neither
// retries nor reconnects silently, and records the result of each request. Everything that a test
// started is ended by its PID, including Envoys that outlive their parent.
//
// CI runs small counts; CHANCERY_SOAK=1 runs the full ones.
package e2e
