// Package status writes results back to a cluster. It creates ObjectReports for objects with
// something to report, creates Events when that changes, and sets state and reason in the status of
// Mappings, Hosts and Fleets. If configured, it also writes the address at which Ingresses are served
// into their status. Objects of Gateway API get their conditions; see Writer.Observe.
//
// The package writes nothing else, and never a user's spec, labels or annotations. It does not
// write what the API server already has, not even after a restart. The number and the rate of
// requests are limited. An object that was created again under the same name does not get the
// status of its predecessor. If a permission is missing, a finding names it, and everything else
// continues. Nothing that the package writes causes an event, because the canonical form of an
// object has no status.
//
// The hub decides what to report, and package natsbus transports it. Only if the hub does not report
// on a new version does the writer say so by itself. The caller makes sure that
// one writer runs for each cluster, on the active collector. Two writers would write the same and
// would not delete each other's objects.
package status
