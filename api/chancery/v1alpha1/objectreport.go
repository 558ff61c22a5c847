package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The types of an ObjectReport's conditions.
const (
	// Served is true if every connected Envoy was proved to serve this version of the object.
	// Otherwise status.served has the version that they serve.
	Served = "Served"
	// Rejected is true if this version is not served because of an error in it.
	Rejected = "Rejected"
	// Shadowed is true if another object handles the requests for this one.
	Shadowed = "Shadowed"
	// Held is true if a hold serves another version.
	Held = "Held"
)

// ObjectReportKind is the kind of [ObjectReport].
const ObjectReportKind = "ObjectReport"

// MaxFindings is the maximum number of findings in a report. MoreFindings counts the others.
const MaxFindings = 16

// MaxMessageBytes is the maximum length of a message in a report.
const MaxMessageBytes = 1024

// ObjectReport is Chancery's report on one object. It exists only if the object is not served as
// written, or has warnings. It is in the namespace of the object and is deleted with it. Only
// Chancery writes it.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:shortName=objr,categories=chancery
// +kubebuilder:printcolumn:name="Kind",type=string,JSONPath=`.status.object.kind`
// +kubebuilder:printcolumn:name="Object",type=string,JSONPath=`.status.object.name`
// +kubebuilder:printcolumn:name="State",type=string,JSONPath=`.status.state`
// +kubebuilder:printcolumn:name="Served",type=string,JSONPath=`.status.conditions[?(@.type=="Served")].status`
// +kubebuilder:printcolumn:name="Code",type=string,JSONPath=`.status.findings[0].code`
// +kubebuilder:printcolumn:name="Revision",type=string,JSONPath=`.status.served.revision`,priority=1
// +kubebuilder:printcolumn:name="Since",type=date,JSONPath=`.status.since`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.message`
type ObjectReport struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// status has the report. There is no spec.
	Status ObjectReportStatus `json:"status,omitempty"`
}

// ObjectReportList is a list of reports.
//
// +kubebuilder:object:root=true
type ObjectReportList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []ObjectReport `json:"items"`
}

// ObjectReportStatus is the content of a report.
type ObjectReportStatus struct {
	// object is the object that the report is about.
	Object ReportedObject `json:"object"`
	// state summarises the conditions in one word.
	//
	// +kubebuilder:validation:Enum=Rejected;Held;Shadowed;Waiting;Inactive;Warning
	State State `json:"state"`
	// message has the most important finding in one line, with what to do about it.
	//
	// +kubebuilder:validation:MaxLength=1024
	// +optional
	Message string `json:"message,omitempty"`
	// since is the time at which the state began.
	//
	// +optional
	Since metav1.Time `json:"since,omitzero"`
	// conditions are Served, Rejected, Shadowed and Held. If a finding is the cause, its code is
	// the reason.
	//
	// +listType=map
	// +listMapKey=type
	// +kubebuilder:validation:MaxItems=8
	// +optional
	Conditions []metav1.Condition `json:"conditions,omitempty"`
	// served is the version of the object that Envoys were proved to serve. It is absent if they
	// serve none.
	//
	// +optional
	Served *ServedVersion `json:"served,omitempty"`
	// findings lists the findings, errors first.
	//
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=16
	// +optional
	Findings []Finding `json:"findings,omitempty"`
	// moreFindings is the number of findings that are not listed.
	//
	// +optional
	MoreFindings int32 `json:"moreFindings,omitempty"`
}

// State is the state of a reported object.
type State string

// The states, the gravest first.
const (
	StateRejected State = "Rejected" // not served, because of what is wrong with it
	StateHeld     State = "Held"     // a hold serves another version
	StateShadowed State = "Shadowed" // another object answers instead
	StateWaiting  State = "Waiting"  // valid, and not served yet
	StateInactive State = "Inactive" // valid, but it gets no requests, or not as it is written
	StateWarning  State = "Warning"  // served, but probably not as meant
)

// ReportedObject names an object and its version.
type ReportedObject struct {
	// group is empty for the core group.
	//
	// +optional
	Group string `json:"group,omitempty"`
	// kind is the kind of the object.
	Kind string `json:"kind"`
	// namespace is empty for cluster-scoped objects.
	//
	// +optional
	Namespace string `json:"namespace,omitempty"`
	// name is the name of the object.
	Name string `json:"name"`
	// uid is the object's metadata.uid.
	//
	// +optional
	UID string `json:"uid,omitempty"`
	// generation is the object's metadata.generation.
	//
	// +optional
	Generation int64 `json:"generation,omitempty"`
	// digest identifies the version that the report is about, as in chancery history.
	//
	// +optional
	Digest string `json:"digest,omitempty"`
}

// ServedVersion is the version of an object that Envoys serve.
type ServedVersion struct {
	// revision is the first revision that served this version, as in chancery history.
	Revision string `json:"revision"`
	// fingerprint is the fingerprint of the revision.
	//
	// +optional
	Fingerprint string `json:"fingerprint,omitempty"`
	// digest identifies the served version of the object.
	//
	// +optional
	Digest string `json:"digest,omitempty"`
	// since is the time at which the revision was recorded.
	//
	// +optional
	Since metav1.Time `json:"since,omitzero"`
}

// Finding is a finding about an object.
type Finding struct {
	// code is CHYnnnn. chancery get findings explains it.
	Code string `json:"code"`
	// severity says how serious the finding is.
	//
	// +kubebuilder:validation:Enum=error;warning;info
	Severity string `json:"severity"`
	// path is the path of the field, such as spec.prefix.
	//
	// +optional
	Path string `json:"path,omitempty"`
	// message says what was found.
	//
	// +kubebuilder:validation:MaxLength=1024
	Message string `json:"message"`
	// other is the other object concerned, if there is one, as in chancery get.
	//
	// +optional
	Other string `json:"other,omitempty"`
	// remedy says what to do.
	//
	// +kubebuilder:validation:MaxLength=1024
	// +optional
	Remedy string `json:"remedy,omitempty"`
}
