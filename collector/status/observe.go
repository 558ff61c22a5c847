package status

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"golang.org/x/time/rate"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/api/chancery/policies"
	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/gateway"
	"github.com/chancery-dev/chancery/projector/read/policy"
)

// The kinds of Gateway API that are not routes.
const (
	kindClass       = "GatewayClass"
	kindGateway     = "Gateway"
	kindListenerSet = "ListenerSet"
	kindPolicy      = "BackendTLSPolicy"
)

// gatewayResources has the resources of the kinds of Gateway API that have a status.
var gatewayResources = map[string]string{
	kindClass: "gatewayclasses", kindGateway: "gateways", kindListenerSet: "listenersets", kindPolicy: "backendtlspolicies",
	"HTTPRoute": "httproutes", "GRPCRoute": "grpcroutes", "TLSRoute": "tlsroutes", "TCPRoute": "tcproutes", "UDPRoute": "udproutes",
}

func hasConditions(k ledger.ObjectKey) bool {
	return resourceOf(k) != "" && !projector.Embedded(k)
}

// policyResources has the resources of Chancery's policies, whose status is that of Gateway API's.
var policyResources = map[string]string{
	policies.ListenerKind: "listenerpolicies", policies.RouteKind: "routepolicies", policies.BackendKind: "backendpolicies",
}

// resourceOf returns the resource of an object that has conditions, or "".
func resourceOf(k ledger.ObjectKey) string {
	switch k.Group {
	case gateway.APIGroup:
		return gatewayResources[k.Kind]
	case policies.Group:
		return policyResources[k.Kind]
	}
	return ""
}

// hasAncestors reports whether an object is a policy of either API.
func hasAncestors(k ledger.ObjectKey) bool { return k.Kind == kindPolicy || policy.Is(k) }

// gatewayObject is an object of Gateway API as the API server has it. Its slices are not modified.
type gatewayObject struct {
	version              string // of the API
	uid, resourceVersion string
	generation           int64
	digest               ledger.Digest
	since                time.Time // when this generation was first seen
	status               []byte    // as JSON

	controller string             // of a GatewayClass
	owner      ledger.ObjectKey   // the class of a Gateway, or the Gateway of a ListenerSet
	listeners  []listenerSpec     // of a Gateway or a ListenerSet
	parents    []projector.Parent // of a route, or the targets of one of Chancery's policies

	current  bool // status is what this process wanted it to be
	replaced bool // this process has written a newer version, which the watch will bring
	released bool // the hub reported on it, and then said that it is another's
	pace     *rate.Limiter
	written  []projector.Parent // those for which this process has last written conditions
	unserved []string           // see verdict.unserved

	currentAt string // the newer resource version of a replaced object, if that one is current
}

// listenerSpec is what the status of a listener needs of its spec.
type listenerSpec struct {
	name    string
	port    uint32
	secrets []string // as "namespace/name"
}

// Observe takes a version of an object from the watch of the cluster, with the status that its canonical form lacks. The
// status of Gateway API is shared with other controllers, so it cannot be written without being read. Observe does
// not block or keep u, and may be called while the writer is not running.
func (w *Writer) Observe(o *collector.Object, u *unstructured.Unstructured) {
	if !hasConditions(o.Key) {
		return
	}
	next := readGatewayObject(o, u)
	w.mu.Lock()
	defer w.mu.Unlock()
	was := w.objects[o.Key]
	if was != nil && was.uid == next.uid {
		if was.resourceVersion == next.resourceVersion && was.version == next.version {
			return
		}
		if was.generation == next.generation {
			next.since = was.since
		}
		next.released, next.pace, next.unserved, next.written = was.released, was.pace, was.unserved, was.written
		next.current = was.currentAt == next.resourceVersion || was.current && bytes.Equal(was.status, next.status)
	}
	w.objects[o.Key] = next
	w.change(o.Key)
	w.nudge()
}

// Forget notes that the object with this UID was deleted.
func (w *Writer) Forget(k ledger.ObjectKey, uid string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if o := w.objects[k]; o != nil && o.uid == uid {
		delete(w.objects, k)
	}
}

func readGatewayObject(o *collector.Object, u *unstructured.Unstructured) *gatewayObject {
	k := o.Key
	out := &gatewayObject{
		version: u.GroupVersionKind().Version, uid: o.Facts.UID, resourceVersion: o.Facts.ResourceVersion,
		generation: o.Facts.Generation, digest: o.Digest, since: time.Now(),
	}
	out.status, _ = json.Marshal(u.Object["status"]) // it was decoded from JSON
	var object struct {
		Spec struct {
			ControllerName, GatewayClassName string

			ParentRef  gatewayv1.ParentReference
			ParentRefs []gatewayv1.ParentReference
			TargetRefs []policies.TargetRef
			Listeners  []struct {
				Name string
				Port uint32
				TLS  struct {
					CertificateRefs []struct{ Namespace, Name string }
				}
			}
		}
	}
	_ = json.Unmarshal(o.Data, &object) // the hub reports on what is not legible
	spec := object.Spec
	out.controller = spec.ControllerName
	switch k.Kind {
	case kindGateway:
		out.owner = ledger.ObjectKey{Cluster: k.Cluster, Group: k.Group, Kind: kindClass, Name: spec.GatewayClassName}
	case kindListenerSet:
		out.owner = keyOf(k.Cluster, parentOf(spec.ParentRef, k.Namespace))
	}
	for _, l := range spec.Listeners {
		listener := listenerSpec{name: l.Name, port: l.Port}
		for _, ref := range l.TLS.CertificateRefs {
			listener.secrets = append(listener.secrets, cmp.Or(ref.Namespace, k.Namespace)+"/"+ref.Name)
		}
		out.listeners = append(out.listeners, listener)
	}
	for _, ref := range spec.ParentRefs {
		if p := parentOf(ref, k.Namespace); !slices.Contains(out.parents, p) {
			out.parents = append(out.parents, p)
		}
	}
	for _, ref := range spec.TargetRefs {
		p := policy.Target{Kind: ref.Kind, Name: ref.Name, Section: ref.SectionName}.Ancestor(k)
		if policy.Is(k) && !slices.Contains(out.parents, p) {
			out.parents = append(out.parents, p)
		}
	}
	return out
}

func (o *gatewayObject) resource(k ledger.ObjectKey) schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: k.Group, Version: o.version, Resource: resourceOf(k)}
}

// parentOf fills in the defaults of a reference. It returns the zero Parent for one to another API group.
func parentOf(ref gatewayv1.ParentReference, namespace string) projector.Parent {
	if valueOr(ref.Group, gateway.APIGroup) != gateway.APIGroup {
		return projector.Parent{}
	}
	return projector.Parent{
		Kind: string(valueOr(ref.Kind, kindGateway)), Namespace: string(valueOr(ref.Namespace, gatewayv1.Namespace(namespace))),
		Name: string(ref.Name), Section: string(valueOr(ref.SectionName, "")), Port: uint32(valueOr(ref.Port, 0)),
	}
}

// referenceTo is the inverse of parentOf.
func referenceTo(p projector.Parent) gatewayv1.ParentReference {
	ref := gatewayv1.ParentReference{
		Group: new(gatewayv1.Group(gateway.APIGroup)), Kind: new(gatewayv1.Kind(p.Kind)), Name: gatewayv1.ObjectName(p.Name),
	}
	if group, isTarget := policy.GroupOf(p.Kind); isTarget {
		ref.Group = new(gatewayv1.Group(group))
	}
	if p.Namespace != "" {
		ref.Namespace = new(gatewayv1.Namespace(p.Namespace))
	}
	if p.Section != "" {
		ref.SectionName = new(gatewayv1.SectionName(p.Section))
	}
	if p.Port != 0 {
		ref.Port = new(gatewayv1.PortNumber(p.Port))
	}
	return ref
}

func keyOf(cluster ledger.ClusterName, p projector.Parent) ledger.ObjectKey {
	return ledger.ObjectKey{Cluster: cluster, Group: gateway.APIGroup, Kind: p.Kind, Namespace: p.Namespace, Name: p.Name}
}

func valueOr[T any](field *T, otherwise T) T { return *cmp.Or(field, &otherwise) }

// ownership says whose a GatewayClass, a Gateway or a ListenerSet is.
type ownership uint8

const (
	foreign ownership = iota // another controller's, or nobody's
	sibling                  // it has Chancery's controller name, but the hub does not report on its class
	own
)

// ownershipOf returns whose an object is, which its class decides. The caller holds mu.
func (w *Writer) ownershipOf(k ledger.ObjectKey) ownership {
	o := w.objects[k]
	switch {
	case o == nil:
		return foreign
	case k.Kind == kindGateway, k.Kind == kindListenerSet && o.owner.Kind == kindGateway:
		return w.ownershipOf(o.owner)
	case o.controller != gateway.Controller:
		return foreign
	case w.classes[k]:
		return own
	}
	return sibling
}

// noteReport takes note of the hub's report on an object of Gateway API. The caller holds mu.
func (w *Writer) noteReport(s projector.ObjectStatus) {
	k := s.Object
	if !hasConditions(k) {
		return
	}
	if o := w.objects[k]; o != nil {
		o.released = s.State == projector.Ignored || s.Gone && s.State != ""
	}
	is := !s.Gone && s.State != projector.Ignored
	if k.Kind != kindClass || w.classes[k] == is {
		return
	}
	if w.classes[k] = is; !is {
		delete(w.classes, k)
	}
	w.changeGatewayObjects()
}

// changeGatewayObjects has all objects of Gateway API looked at. The caller holds mu.
func (w *Writer) changeGatewayObjects() {
	for k := range w.objects {
		w.change(k)
	}
}
