package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Rollout says how changes reach the edges of a fleet.
type Rollout struct {
	// rings get a change one after the other, and then all other edges do. An edge belongs to the
	// first ring that selects it. Without rings, all edges get changes at once.
	//
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=7
	Rings []Ring `json:"rings"`
	// soak is how long a ring serves a change before the next gets it. The default is 30s.
	//
	// +optional
	Soak *metav1.Duration `json:"soak,omitempty"`
	// quorum is the percentage of a ring's edges that must serve a change. The default is 80.
	//
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=100
	// +optional
	Quorum int32 `json:"quorum,omitempty"`
	// minRequests is how many requests with and without a change are needed to judge it. The default
	// is 100.
	//
	// +kubebuilder:validation:Minimum=1
	// +optional
	MinRequests int32 `json:"minRequests,omitempty"`
	// tolerance is the share of requests that a change may make fail with a 5xx. The default is "1%".
	//
	// +kubebuilder:validation:Pattern=`^[0-9]{1,2}(\.[0-9]+)?%$`
	// +optional
	Tolerance string `json:"tolerance,omitempty"`
	// onNoData says what happens while a gate has too little data. The default is proceedAfter.
	//
	// +kubebuilder:validation:Enum=wait;synthetic;proceedAfter
	// +optional
	OnNoData string `json:"onNoData,omitempty"`
	// proceedAfter is how long a ring waits for data. The default is its soak.
	//
	// +optional
	ProceedAfter *metav1.Duration `json:"proceedAfter,omitempty"`
	// synthetic lists the URLs that each edge requests of its own Envoy during a rollout, if onNoData
	// is synthetic. Their ports are those of Gateways or Listeners.
	//
	// +listType=set
	// +kubebuilder:validation:MaxItems=16
	// +optional
	Synthetic []string `json:"synthetic,omitempty"`
	// prometheus is the URL of the server that answers the queries.
	//
	// +optional
	Prometheus string `json:"prometheus,omitempty"`
	// queries are evaluated when a ring has soaked.
	//
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=16
	// +optional
	Queries []Query `json:"queries,omitempty"`
}

// Ring is a part of a fleet's edges. It needs labels, a share, or both.
type Ring struct {
	// name is the name of the ring.
	//
	// +kubebuilder:validation:MaxLength=63
	Name string `json:"name"`
	// labels selects the edges that have all of these. Each edge has the label "cluster", and those
	// that it was started with.
	//
	// +optional
	Labels map[string]string `json:"labels,omitempty"`
	// share is about the percentage of those edges that has the change after this ring, including
	// earlier rings. The ring has at least one edge.
	//
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=100
	// +optional
	Share int32 `json:"share,omitempty"`
	// soak replaces that of the rollout.
	//
	// +optional
	Soak *metav1.Duration `json:"soak,omitempty"`
	// approval keeps a change in this ring until an operator promotes it.
	//
	// +optional
	Approval bool `json:"approval,omitempty"`
}

// Query is a gate in PromQL.
type Query struct {
	// name is the name of the gate.
	//
	// +kubebuilder:validation:MaxLength=63
	Name string `json:"name"`
	// expr must return 1 for each series if the change is good, as a comparison with "bool" does.
	// $ring stands for the name of the ring.
	//
	// +kubebuilder:validation:MaxLength=2000
	Expr string `json:"expr"`
}
