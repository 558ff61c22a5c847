// Package kube makes a Kubernetes cluster the source of a collector.
//
// Source watches every kind in collector.Kinds at its stored version, so events have the object as
// it was stored, and no conversion webhook is involved. For custom resources, the
// CustomResourceDefinition determines the version. Source starts and stops watching a kind when its
// definition appears or disappears.
//
// Source reads only Secrets that something refers to, in one of the ways defined by SecretAccess.
// When an object begins to refer to a Secret, it is reported together with the Secret or after it,
// but after at most 2 s. Other objects do not wait.
//
// What cannot be read is unknown, and a finding says how to fix it. That may be a kind that RBAC
// forbids, a kind for which the API server does not answer or returns invalid answers, or a single
// object. Everything else continues. An object is deleted only when a watch says so, when a
// complete list does not have it, or when the definition of its kind is deleted.
//
// Lead lets one of a cluster's collectors run at a time. This only saves work: if a collector
// continues without noticing that it was replaced, the ledger refuses its events because of their
// epoch.
//
// Package internal/kube follows resources reliably, and package collector decides on events.
// EndpointSlices and private keys, which never leave their cluster, are read by xds/live.
package kube
