// Package pki provides the identities of an install's parts: a certificate authority, the hub's key
// for decisions, certificates that identify parts, and TLS configurations that accept only certain
// roles.
//
// The identity in a certificate is its URI, chancery://<install>/<role>/<name>, with ?namespaces=…
// for a holder; nothing else in the certificate counts. Connections use mutual TLS 1.3 between
// named roles. Private keys are written atomically with mode 0600, are refused if others can read
// them, and print as "redacted". Certificates are renewed when less than a third of their lifetime
// is left, and renewed certificates are used without a restart.
//
// The caller decides who gets a certificate. There are no revocation lists: lifetimes are short, and a
// server can refuse a role and name.
package pki
