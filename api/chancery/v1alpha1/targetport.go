package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TargetPortKind is the kind of [TargetPort].
const TargetPortKind = "TargetPort"

// The range of target ports. It ends below the ports that Linux gives to outgoing connections.
const (
	FirstTargetPort = 20000
	LastTargetPort  = 32767
)

// TargetPorts is the resource of [TargetPort].
var TargetPorts = GroupVersion.WithResource("targetports")

// TargetPort records that a port of the Envoys belongs to one port of a Gateway. Its name is the
// number of the Envoys' port. The collector creates and deletes it.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster
// +kubebuilder:printcolumn:name="Namespace",type=string,JSONPath=`.spec.namespace`
// +kubebuilder:printcolumn:name="Gateway",type=string,JSONPath=`.spec.gateway`
// +kubebuilder:printcolumn:name="Port",type=integer,JSONPath=`.spec.port`
// +kubebuilder:printcolumn:name="Protocol",type=string,JSONPath=`.spec.protocol`
type TargetPort struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec says whose port it is.
	//
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="a target port keeps its Gateway"
	Spec TargetPortSpec `json:"spec"`
}

// TargetPortSpec names a port of a Gateway.
type TargetPortSpec struct {
	// ambassadorID is that of the Envoys.
	//
	// +kubebuilder:validation:MaxLength=253
	AmbassadorID string `json:"ambassadorID"`
	// namespace is the namespace of the Gateway.
	//
	// +kubebuilder:validation:MaxLength=63
	Namespace string `json:"namespace"`
	// gateway is the name of the Gateway.
	//
	// +kubebuilder:validation:MaxLength=253
	Gateway string `json:"gateway"`
	// port is the port that clients connect to.
	//
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port"`
	// protocol is TCP or UDP.
	//
	// +kubebuilder:validation:Enum=TCP;UDP
	Protocol string `json:"protocol"`
}
