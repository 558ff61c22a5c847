package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// FleetKind is the kind of [Fleet].
const FleetKind = "Fleet"

// Fleet names clusters whose edges serve the objects of all of them. It has an effect only in the
// hub's home namespace.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:categories=chancery
// +kubebuilder:printcolumn:name="State",type=string,JSONPath=`.status.state`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.message`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type Fleet struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec describes the fleet.
	Spec FleetSpec `json:"spec"`
	// status says whether the fleet's edges serve these settings.
	//
	// +optional
	Status FleetStatus `json:"status,omitzero"`
}

// The values of a Fleet's status.state.
const (
	FleetReady   = "Ready"   // every ring was proved to serve its settings
	FleetPending = "Pending" // they are on their way
	FleetError   = "Error"   // it is not in force as it is written
)

// FleetStatus is the state of a Fleet.
type FleetStatus struct {
	// state is Ready when every ring serves the settings.
	//
	// +kubebuilder:validation:Enum=Ready;Pending;Error
	// +optional
	State string `json:"state,omitempty"`
	// message says why the state is not Ready, or has a warning.
	//
	// +optional
	Message string `json:"message,omitempty"`
	// observedGeneration is the generation of the spec that the status describes.
	//
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
}

// FleetSpec describes a fleet.
type FleetSpec struct {
	// clusters lists the members in the order in which they get changes to shared namespaces. A
	// cluster must be named before it joins.
	//
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=64
	// +optional
	Clusters []FleetCluster `json:"clusters,omitempty"`
	// clusterSelector adds the clusters whose ClusterProfiles in the Fleet's namespace match.
	//
	// +optional
	ClusterSelector *metav1.LabelSelector `json:"clusterSelector,omitempty"`
	// namespaces limits the fleet to the resources of these namespaces and of the platform's. The default
	// is all. Routes may still refer to Services elsewhere.
	//
	// +listType=set
	// +optional
	Namespaces []string `json:"namespaces,omitempty"`
	// ambassadorID selects resources by their ambassador_id, and Ingresses by that of their class. The
	// default is the hub's.
	//
	// +kubebuilder:validation:MaxLength=253
	// +optional
	AmbassadorID string `json:"ambassadorID,omitempty"`
	// maxRoutes replaces the hub's --max-routes for this fleet.
	//
	// +kubebuilder:validation:Minimum=0
	// +optional
	MaxRoutes int32 `json:"maxRoutes,omitempty"`
	// namespaceQuota replaces the hub's --namespace-quota for this fleet.
	//
	// +kubebuilder:validation:Minimum=0
	// +optional
	NamespaceQuota int32 `json:"namespaceQuota,omitempty"`
	// sharedNamespaces belong to the same team in all members. Services of the same name there are
	// one upstream.
	//
	// +listType=set
	// +optional
	SharedNamespaces []string `json:"sharedNamespaces,omitempty"`
	// sharedNamespaceSelector shares the namespaces whose labels match in every member that has them.
	//
	// +optional
	SharedNamespaceSelector *metav1.LabelSelector `json:"sharedNamespaceSelector,omitempty"`
	// slowStart is how long a cluster that had no endpoints takes to get its full share again. The
	// default is 30s.
	//
	// +optional
	SlowStart *metav1.Duration `json:"slowStart,omitempty"`
	// pause is how long one cluster has a change to a shared namespace before the next gets it. The
	// default is 5s. With 0s all get it at once.
	//
	// +optional
	Pause *metav1.Duration `json:"pause,omitempty"`
	// rollout says how all changes reach the edges. It replaces pause.
	//
	// +optional
	Rollout *Rollout `json:"rollout,omitempty"`
}

// FleetCluster is a member of a fleet.
type FleetCluster struct {
	// name is the name of the cluster.
	//
	// +kubebuilder:validation:MaxLength=63
	Name string `json:"name"`
	// weight is the cluster's share of the requests for Services that several clusters have. A
	// cluster without one stands by. If none has one, each edge prefers its own cluster.
	//
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=1000
	// +optional
	Weight int32 `json:"weight,omitempty"`
	// network names the network of the cluster's pods. Clusters with the same value reach each
	// other's pods directly.
	//
	// +kubebuilder:validation:MaxLength=63
	// +optional
	Network string `json:"network,omitempty"`
	// gateway is the host:port at which other networks reach the gateway of the cluster's edges.
	//
	// +kubebuilder:validation:MaxLength=260
	// +optional
	Gateway string `json:"gateway,omitempty"`
}
