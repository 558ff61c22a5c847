package status_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/chancery-dev/chancery/api/chancery/v1alpha1"
	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/status"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

func TestOnlyWhatIsServedIsGreen(t *testing.T) {
	for _, d := range []projector.Delivery{
		"", projector.DeliveryWaiting, projector.DeliveryHeld, projector.DeliveryRejected, projector.DeliveryInactive,
	} {
		s := projector.ObjectStatus{Delivery: d, Older: true, Revision: 1, Why: "because"}
		s.Object = ledger.ObjectKey{Group: "getambassador.io", Kind: "Mapping", Namespace: "shop", Name: "web"}
		if state, reason, _ := status.StateOf(s); state != "Inactive" || !strings.HasSuffix(reason, "because") {
			t.Errorf("a Mapping that is %q: %s %q", d, state, reason)
		}
		r := status.Render(s, "home", nil).Status
		if c := r.Conditions[0]; c.Type != v1alpha1.Served || c.Status != metav1.ConditionFalse || r.State == v1alpha1.StateWarning {
			t.Errorf("the report of a Mapping that is %q: %s, %+v", d, r.State, c)
		}
	}
}

func TestHostsAndFleetsGetAStatus(t *testing.T) {
	c := server(t)
	w, _, _ := c.run(nil)
	for _, tt := range []struct {
		resource     schema.GroupVersionResource
		kind, reason string
	}{
		{schema.GroupVersionResource{Group: "getambassador.io", Version: "v3alpha1", Resource: "hosts"}, "Host", "errorReason"},
		{v1alpha1.GroupVersion.WithResource("fleets"), "Fleet", "message"},
	} {
		objects := c.client.Resource(tt.resource).Namespace(c.namespace)
		u, err := objects.Create(t.Context(), &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": tt.resource.GroupVersion().String(), "kind": tt.kind, "metadata": map[string]any{"name": "x"}, "spec": map[string]any{},
		}}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		s := projector.ObjectStatus{UID: string(u.GetUID()), Generation: u.GetGeneration()}
		s.Object = ledger.ObjectKey{Cluster: "east", Group: tt.resource.Group, Kind: tt.kind, Namespace: c.namespace, Name: "x"}
		for delivery, want := range map[projector.Delivery]string{
			projector.DeliveryServed: "Ready ", projector.DeliveryWaiting: "Pending why", projector.DeliveryRejected: "Error why",
		} {
			s.Delivery, s.Why = delivery, "why"
			w.Handle(true, []projector.ObjectStatus{s})
			c.until("the state of the "+tt.kind+" to be "+want, func() (string, bool) {
				if u, err = objects.Get(t.Context(), "x", metav1.GetOptions{}); err != nil {
					return err.Error(), false
				}
				fields, _, _ := unstructured.NestedMap(u.Object, "status")
				got := fmt.Sprint(fields["state"], " ", fields[tt.reason])
				return got, got == want
			})
		}
		if seen, _, _ := unstructured.NestedInt64(u.Object, "status", "observedGeneration"); u.GetGeneration() != 1 || tt.kind == "Fleet" && seen != 1 {
			t.Errorf("the %s has generation %d, and its status %d", tt.kind, u.GetGeneration(), seen)
		}
	}
}

// versions is a cluster that has versions of an object one after the other, and then ends.
type versions []projector.ObjectStatus

func (v versions) Run(_ context.Context, emit func(collector.Update)) error {
	for _, s := range v {
		emit(collector.Update{Put: []*collector.Object{{Key: s.Object, Digest: s.Digest, Facts: collector.Facts{UID: s.UID}}}})
	}
	return nil
}

func TestAnEditIsNotGreenWhileTheHubIsSilent(t *testing.T) {
	const withdrawn = "Inactive an older version is served: the hub has not reported on this version: " +
		"the cluster may be cut off, or the namespace over its share; see chancery status"
	c := server(t)
	w, _, end := c.run(nil)
	edit := func(s projector.ObjectStatus) projector.ObjectStatus {
		next := s
		next.Digest = ledger.DigestOf([]byte(s.Digest.String()))
		if err := w.Watch(versions{s, next}).Run(t.Context(), func(collector.Update) {}); err != nil {
			t.Fatal(err)
		}
		return next
	}
	web, other := c.mapping("web"), c.mapping("other")
	w.Handle(true, []projector.ObjectStatus{web, other})
	c.state("web", "Running")
	web = edit(web)
	c.state("web", withdrawn)
	c.says("mapping-web", v1alpha1.StateWaiting)
	c.state("other", "Running")
	w.Handle(false, []projector.ObjectStatus{web})
	c.state("web", "Running")
	c.says("mapping-web", "")

	// The collector starts again, and hears nothing from the hub.
	end()
	w, _, _ = c.run(nil)
	edit(web)
	c.state("web", withdrawn)
}
