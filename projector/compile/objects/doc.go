// Package objects is the first stage of a compile. It decides which version of each object counts, decodes it,
// and hands the resources in it to a Sink. It keeps what resources of all APIs refer to: Services, Secrets,
// classes and ReferenceGrants, which they look up through a View.
//
// The version that counts is the held one, else the source. If that cannot be decoded, or Envoy refused it,
// the last good version counts. Choose falls back in the same way for a resource that cannot be read.
package objects
