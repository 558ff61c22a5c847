// Package consul watches services in Consul for the live data. It uses blocking queries on
// /v1/health/service of Consul's HTTP API, as Consul's documentation recommends.
//
// A service that cannot be read is reported with the reason, never as empty. Requests are limited
// in number, size, rate and time. If an index goes backwards, the watch starts again. A token is
// sent only to the addresses that the operator named for it, and never logged. Redirects are not
// followed, and no proxy is used.
//
// The live data decides what is kept while Consul is unavailable.
package consul
