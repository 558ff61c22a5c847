// Package xds serves snapshots to Envoys and proves that they are served.
//
// Server implements delta ADS on Unix sockets and with mutual TLS. Edge receives targets, fetches
// their snapshots, stores them on disk (Store), serves them through a cache.Cache, and reports the
// results: acknowledged, refused, or served. Served means proven by a request through the real
// listener.
//
// An edge applies a target only if the hub signed it and it is newer than the current one. An edge
// that has only its own disk serves what it served last. The fleet of a connection is never taken
// from what the client says about itself.
//
// Package federation decides what is served, package xds/live provides live data, and
// package xds/process runs Envoys.
package xds
