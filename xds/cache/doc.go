// Package cache serves one fleet's configuration to its Envoys with delta ADS.
//
// It implements go-control-plane's cache.Cache for many similar Envoys. A generation combines a
// snapshot with live data (endpoints and certificates). Generations are immutable and share their
// common parts. The delta between two generations is computed and marshalled once, whatever the
// number of streams. A stream remembers its position instead of everything it was sent.
//
// The package guarantees that:
//
//   - Versions are digests of content, so an Envoy that reconnects to a restarted server receives
//     only differences, and live data that the server has read again since.
//   - The versions of endpoints, secrets and route tables cover the upstreams and listeners that
//     subscribe to them, so that a new subscriber receives them.
//   - An upstream that is sent is followed by its endpoints, even if a newer target no longer needs
//     them (Cache.ChangedNeeds).
//   - Additions come before what refers to them, and removals after. Each step waits until the
//     previous one was acknowledged (Next).
//   - A refused generation is followed by the last good one.
//   - Refused live data never counts against a generation. The stream finds the refused secret or
//     endpoints, sends their last accepted version or a placeholder, and reports a Refusal.
//   - Streams have no queues. Everything that arrives while a stream is busy becomes one next
//     generation.
//
// The caller decides which snapshot to serve and who may connect. Package xds proves that what was
// acknowledged is served.
package cache
