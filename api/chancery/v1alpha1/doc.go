// Package v1alpha1 holds the resources of chancery.dev as Go types, from which
// their CustomResourceDefinitions are made.
//
// It guarantees that what is written with these types can be read back by kubectl and every client.
// Package collector/status decides when they are written and what they contain.
//
// +kubebuilder:object:generate=true
// +groupName=chancery.dev
package v1alpha1

//go:generate go run -modfile=../../../tools/go.mod sigs.k8s.io/controller-tools/cmd/controller-gen object crd paths=. output:crd:dir=../../../charts/chancery-crds/definitions

import "k8s.io/apimachinery/pkg/runtime/schema"

// GroupVersion is the group and version of every kind in this package.
var GroupVersion = schema.GroupVersion{Group: "chancery.dev", Version: "v1alpha1"}

// AmbassadorIDLabel gives a Hold or an ObjectReport to a further fleet of its cluster. Objects without it belong to the first.
const AmbassadorIDLabel = "chancery.dev/ambassador-id"

// SelectorFor returns the label selector for the objects of the further fleet with an ambassador id, or with "" for
// those of the first fleet.
func SelectorFor(id string) string {
	if id == "" {
		return "!" + AmbassadorIDLabel
	}
	return AmbassadorIDLabel + "=" + id
}

// The resources of [ObjectReport] and [Hold].
var (
	ObjectReports = GroupVersion.WithResource("objectreports")
	Holds         = GroupVersion.WithResource("holds")
)
