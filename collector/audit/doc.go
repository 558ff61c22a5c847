// Package audit records which user asked a cluster for a change.
//
// A collector can only see which program changed an object, and nothing about who deleted one. The
// API server knows the user, and sends it to admission webhooks. Handler is a webhook that allows
// every request unchanged and notes who made it. Book keeps the notes until the collector reads the
// change; see collector/kube.Auditor. The API server may call any of a cluster's collectors, but only
// one of them is active, so Share and Subscribe give all of them every note.
//
// No answer is delayed by more than shareLimit. A note applies to exactly one version of an object,
// identified by its digest, so nobody is blamed for a version that somebody else wrote, even if
// another webhook refused the noted request. All sizes are limited, and notes are forgotten after a
// few minutes. Without a note, the actor is what the metadata says. A note has nothing of an object
// but its version, uid and digest; for a Secret that is the digest of its facts.
//
// The API server presents no client certificate to webhooks. A token in the path keeps others from
// sending false information. Anybody who may read the webhook's configuration knows the token.
//
// Registration or package internal/pki provides TLS, collector.AskedBy chooses the name for the
// event, and ledger/natsbus restricts the NATS subject.
package audit
