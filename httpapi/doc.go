// Package httpapi provides the HTTP API of an install, and a client for it.
//
// Each operation is restricted to certain roles. Answers consist of the view types in this package,
// filled field by field, so only what they name leaves the process, and never the contents of
// Secrets. Every request is limited in size, time and number. Errors are RFC 9457 problems that say
// what to do.
//
// Package federation/hub makes the decisions, the caller provides ports and TLS, and package
// httpapi/show displays the views.
package httpapi
