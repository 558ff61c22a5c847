// Package objects is the first stage of a compile. It selects a version of each object, decodes it, and
// passes its resources to a Sink. It also keeps the objects that resources of all APIs refer to: Services,
// Secrets, the labels of Namespaces, classes and ReferenceGrants. Resources look these up through a View.
//
// The selected version is the held one if there is a hold, and otherwise the source. If that version cannot
// be decoded, or Envoy refused it, the last good version is used. Choose falls back in the same way for a
// resource that cannot be read.
package objects
