// Package consultest implements, for tests, the part of Consul's HTTP API that registers and reads
// services. It also has Conform, a test suite for what clients rely on.
//
// Server passes Conform, and so should any real Consul. Set CHANCERY_CONSUL=http://127.0.0.1:8500
// to run the tests of package consul against a real one. A Server can also simulate situations that
// a real one's API cannot provoke, such as an index that goes backwards.
package consultest
