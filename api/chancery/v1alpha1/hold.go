package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// HoldKind is the kind of [Hold].
const HoldKind = "Hold"

// MaxHeldObjects is the maximum number of objects in one Hold.
const MaxHeldObjects = 64

// Hold declares a hold on objects of its own namespace and cluster: an object hold on a bad change,
// or a freeze. It creates the same hold as chancery rollback OBJECT or chancery freeze, and is
// listed with those. Deleting the Hold releases it.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:categories=chancery
// +kubebuilder:printcolumn:name="Kind",type=string,JSONPath=`.spec.kind`
// +kubebuilder:printcolumn:name="State",type=string,JSONPath=`.status.state`
// +kubebuilder:printcolumn:name="Hold",type=string,JSONPath=`.status.hold`
// +kubebuilder:printcolumn:name="Until",type=date,JSONPath=`.spec.until`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.spec.reason`
type Hold struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec describes the hold. Changing it releases the previous hold and creates another.
	Spec HoldSpec `json:"spec"`
	// status is the state of the hold, written by Chancery.
	//
	// +optional
	Status HoldStatus `json:"status,omitzero"`
}

// HoldList is a list of holds.
//
// +kubebuilder:object:root=true
type HoldList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Hold `json:"items"`
}

// HoldSpec describes the requested hold.
//
// +kubebuilder:validation:XValidation:rule="self.kind != 'Object' || (has(self.objects) && size(self.objects) > 0)",message="an Object hold must name objects"
// +kubebuilder:validation:XValidation:rule="self.kind != 'Freeze' || !(has(self.objects) || has(self.to))",message="a Freeze cannot name objects or a restore point"
// +kubebuilder:validation:XValidation:rule="self.kind != 'Object' || has(self.to)",message="an Object hold needs to.revision or to.time"
type HoldSpec struct {
	// kind is Object or Freeze. Object serves objects as they were at a restore point until the
	// source no longer has the bad change. Freeze keeps serving the namespace as it is.
	//
	// +kubebuilder:validation:Enum=Object;Freeze
	Kind HoldSpecKind `json:"kind"`
	// objects lists the objects in the Hold's namespace that are rolled back to the restore point.
	//
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=64
	// +optional
	Objects []HeldObject `json:"objects,omitempty"`
	// to is the restore point of an Object hold.
	//
	// +optional
	To *HoldPoint `json:"to,omitempty"`
	// until is the time at which the hold ends at the latest.
	//
	// +optional
	Until metav1.Time `json:"until,omitzero"`
	// reason is the reason for the hold. It is recorded in the history.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=1000
	Reason string `json:"reason"`
}

// The types of a Hold's conditions.
const (
	// HoldAccepted is true if the Hold became a hold, and false if it was refused. The message says
	// why.
	HoldAccepted = "Accepted"
	// HoldInForce is true while the hold is active. Afterwards the reason says how it ended.
	HoldInForce = "Active"
)

// HoldStatus is the state of a Hold.
type HoldStatus struct {
	// state summarises the conditions in one word.
	//
	// +kubebuilder:validation:Enum=Pending;Active;Released;Refused
	// +optional
	State string `json:"state,omitempty"`
	// hold is the id of the hold, as in chancery hold ls.
	//
	// +optional
	Hold string `json:"hold,omitempty"`
	// observedGeneration is the generation of the spec that the status describes.
	//
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// conditions are Accepted and Active.
	//
	// +listType=map
	// +listMapKey=type
	// +kubebuilder:validation:MaxItems=8
	// +optional
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// HoldSpecKind is the kind of a declared hold.
type HoldSpecKind string

// The kinds of declared holds.
const (
	ObjectHold HoldSpecKind = "Object"
	Freeze     HoldSpecKind = "Freeze"
)

// HeldObject names an object in the Hold's namespace.
type HeldObject struct {
	// group is empty for the core group.
	//
	// +kubebuilder:validation:MaxLength=253
	// +optional
	Group string `json:"group,omitempty"`
	// kind is the kind of the object, such as Mapping or HTTPRoute.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Kind string `json:"kind"`
	// name is the name of the object.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
}

// HoldPoint is a moment in the past. Exactly one field must be set.
//
// +kubebuilder:validation:XValidation:rule="has(self.revision) != has(self.time)",message="one of revision and time"
type HoldPoint struct {
	// revision is the number N of the fleet's revision rN.
	//
	// +kubebuilder:validation:Minimum=1
	// +optional
	Revision int64 `json:"revision,omitempty"`
	// time is the time at which the objects were as they should be served.
	//
	// +optional
	Time metav1.Time `json:"time,omitzero"`
}
