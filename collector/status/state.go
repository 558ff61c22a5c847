package status

import (
	"context"
	"fmt"
	"maps"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/chancery-dev/chancery/api/chancery/v1alpha1"
	"github.com/chancery-dev/chancery/api/getambassador"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// stateKind is a kind whose status has a state in one word, and a reason.
type stateKind struct {
	group, kind, resource string
	reasonField           string
	hasGeneration         bool // its status has observedGeneration
	// The states: for a version that is served, one that waits or is held, any other, and no opinion.
	served, pending, failed, none string
}

// stateKinds are the kinds whose state is written.
var stateKinds = []stateKind{
	{
		group: getambassador.Group, kind: "Mapping", resource: "mappings", reasonField: "reason",
		served: getambassador.MappingRunning, pending: getambassador.MappingInactive, failed: getambassador.MappingInactive,
	},
	{
		group: getambassador.Group, kind: "Host", resource: "hosts", reasonField: "errorReason",
		served: "Ready", pending: "Pending", failed: "Error", none: "Initial",
	},
	{
		group: v1alpha1.GroupVersion.Group, kind: v1alpha1.FleetKind, resource: "fleets", reasonField: "message", hasGeneration: true,
		served: v1alpha1.FleetReady, pending: v1alpha1.FleetPending, failed: v1alpha1.FleetError, none: v1alpha1.FleetPending,
	},
}

func stateKindOf(k ledger.ObjectKey) (_ stateKind, ok bool) {
	for _, kind := range stateKinds {
		if kind.group == k.Group && kind.kind == k.Kind && !projector.Embedded(k) {
			return kind, true
		}
	}
	return stateKind{}, false
}

func (k stateKind) definition() string { return k.resource + "." + k.group }

// The names of the requests for a kind; see attempt.
func (k stateKind) listing() string  { return k.resource + " list" }
func (k stateKind) patching() string { return k.resource + " patch" }

// maxReasonBytes bounds the reason of a state, which kubectl get shows.
const maxReasonBytes = 300

// StateOf returns the state and the reason for the status of a Mapping, a Host or a Fleet. The state is
// Running or Ready only if this version is served. ok is false for other objects.
func StateOf(s projector.ObjectStatus) (state, reason string, ok bool) {
	kind, ok := stateKindOf(s.Object)
	state, reason = kind.failed, whyNot(s)
	switch s.Delivery {
	case projector.DeliveryServed:
		state, reason = kind.served, ""
		if s.SaysSomething() {
			reason = s.Worst().String()
		}
	case projector.DeliveryWaiting, projector.DeliveryHeld:
		state = kind.pending
	case projector.DeliveryRejected, projector.DeliveryInactive:
	}
	return state, cut(reason, maxReasonBytes), ok
}

// readDefinition reads how the state of a kind is written.
func (w *Writer) readDefinition(ctx context.Context, kind stateKind) error {
	e, err := w.server.readEndpoint(ctx, kind)
	if err != nil {
		return err
	}
	w.state.mu.Lock()
	defer w.state.mu.Unlock()
	w.state.endpoints[kind.resource] = e
	return nil
}

// readStates reads the states of all objects of a kind.
func (w *Writer) readStates(ctx context.Context, kind stateKind) error {
	w.state.mu.Lock()
	e := w.state.endpoints[kind.resource]
	w.state.mu.Unlock()
	if e.resource.Empty() {
		return nil
	}
	found, ours := map[ledger.ObjectKey]storedState{}, map[ledger.ObjectKey]struct{}{}
	if err := w.server.each(ctx, e.resource, func(u *unstructured.Unstructured) {
		k := ledger.ObjectKey{Cluster: w.cfg.Cluster, Group: kind.group, Kind: kind.kind, Namespace: u.GetNamespace(), Name: u.GetName()}
		found[k] = readState(kind, u)
		for _, entry := range u.GetManagedFields() {
			if entry.Manager == w.server.stateManager() && found[k].state == kind.served {
				ours[k] = struct{}{}
			}
		}
	}); err != nil {
		return err
	}
	w.state.mu.Lock()
	defer w.state.mu.Unlock()
	maps.Copy(w.state.states, found)
	maps.Copy(w.state.ours, ours)
	return nil
}

// doState writes the state and the reason of an object.
func (w *Writer) doState(ctx context.Context, k ledger.ObjectKey, s projector.ObjectStatus, wanted bool) error {
	kind, ok := stateKindOf(k)
	if !ok {
		return nil
	}
	h := w.state
	h.mu.Lock()
	e, have := h.endpoints[kind.resource], h.states[k]
	_, ours := h.ours[k]
	if wanted {
		h.ours[k] = struct{}{}
	} else {
		delete(h.ours, k)
	}
	h.mu.Unlock()
	want := storedState{uid: s.UID, state: kind.none}
	switch {
	case wanted:
		want.state, want.reason, _ = StateOf(s)
		if kind.hasGeneration {
			want.generation = s.Generation
		}
	case ours && s.State != "":
		// It is another gateway's now, which writes a state of its own: take ours back.
	default: // it is gone
		h.mu.Lock()
		delete(h.states, k)
		h.mu.Unlock()
		return nil
	}
	if want.uid == "" {
		want.uid = have.uid
	}
	if e.resource.Empty() || have == want {
		return nil
	}
	now := storedState{}
	err := w.attempt(kind.patching(), " "+k.String(), func() (err error) {
		now, err = w.server.patchState(ctx, kind, e, k, want, have.state != "")
		return err
	})
	switch {
	case err == nil && (now.state != want.state || now.reason != want.reason):
		return fmt.Errorf("the API server accepted %s %q but stored %q", k, want.state, now.state)
	case err == nil:
	case gone(err):
		now = storedState{} // an object of that name is reported on its own
	default:
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.states[k] = now
	return nil
}
