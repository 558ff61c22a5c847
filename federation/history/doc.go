// Package history rebuilds any moment of an install, and every revision, from the ledger alone.
//
// A Moment is everything recorded as of an event, a time or a revision: the objects, the decisions,
// what they compile to, and what each edge had proved to serve. Replay compiles a range of
// revisions again, one after the other, as their records describe, and compares each fingerprint
// with the recorded one. Blame finds the last change of each field of an object. OpenRequest finds
// the changes that altered what one request gets, and the one that most probably made it fail.
//
// The results depend only on the ledger. The package uses no clock, starts no goroutine, and reads
// nothing else. It compiles exactly as a hub does that compiles a revision again.
//
// Endpoints and certificates are not in the ledger, so a Moment has none. Other packages store
// snapshots, validate them with an Envoy, and parse the names of objects.
package history
