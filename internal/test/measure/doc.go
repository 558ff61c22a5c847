// Package measure has the benchmarks that need the whole chain: the program chancery with a real
// Envoy. They measure the time from a renamed file in a cluster's directory, or from a real API
// server's answer to an update, to the first request that the new configuration answers. They also
// measure the memory of each part of an install of realistic size, and its requests to the API
// server.
//
// Every time is measured together with its floor, in turns, in the same run. What counts is an
// answered request, never an acknowledgement. No figure is asserted; docs/explanation/performance.md has the
// results and how to repeat them.
//
// Two tests are here too: that every revision of a long history can be compiled again from its ledger,
// and that many simulated clusters join at once, and some misbehave.
// Benchmarks of a single package are in that package.
package measure
