package status_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/dynamic"

	"github.com/chancery-dev/chancery/api/chancery/v1alpha1"
	"github.com/chancery-dev/chancery/collector/status"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

func (c cluster) holds() dynamic.ResourceInterface {
	return c.client.Resource(v1alpha1.Holds).Namespace(c.namespace)
}

// hold makes a Hold and returns what a hub knows of it.
func (c cluster) hold(name string) projector.ObjectStatus {
	c.t.Helper()
	u, err := c.holds().Create(c.t.Context(), &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": v1alpha1.GroupVersion.String(), "kind": v1alpha1.HoldKind, "metadata": map[string]any{"name": name},
		"spec": map[string]any{"kind": "Freeze", "reason": "sale"},
	}}, metav1.CreateOptions{FieldManager: "kubectl"})
	if err != nil {
		c.t.Fatal(err)
	}
	return projector.ObjectStatus{
		ObjectReport: projector.ObjectReport{
			Object: ledger.ObjectKey{Cluster: "east", Group: v1alpha1.GroupVersion.Group, Kind: v1alpha1.HoldKind, Namespace: c.namespace, Name: name},
			State:  projector.Accepted, Digest: ledger.DigestOf([]byte(name)),
		},
		APIVersion: u.GetAPIVersion(), UID: string(u.GetUID()), Generation: u.GetGeneration(), At: time.Date(2026, 11, 20, 9, 0, 0, 0, time.UTC),
	}
}

func held(s projector.ObjectStatus, h projector.HoldStatus) projector.ObjectStatus {
	s.Hold = &h
	return s
}

// stands waits until a Hold says this, and returns it.
func (c cluster) stands(name, want string) v1alpha1.Hold {
	c.t.Helper()
	var h v1alpha1.Hold
	c.until("the Hold "+name+" to be "+want, func() (string, bool) {
		u, err := c.holds().Get(context.Background(), name, metav1.GetOptions{})
		if err != nil {
			return err.Error(), false
		}
		h = v1alpha1.Hold{}
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(u.Object, &h); err != nil {
			return err.Error(), false
		}
		got := h.Status.State + " " + h.Status.Hold
		for _, c := range h.Status.Conditions {
			got += fmt.Sprintf(" %s=%s:%s", c.Type, c.Status, c.Reason)
		}
		return got, got == want
	})
	return h
}

// TestAHoldIsToldWhatBecameOfIt: the status of a Hold says what its hold is, and
// nothing else of it is written.
func TestAHoldIsToldWhatBecameOfIt(t *testing.T) {
	c := server(t)
	sale := c.hold("sale")
	w, count, end := c.run(func(cfg *status.Config) { cfg.Client = userConfig(c, "hold-writer", status.Rules()) })
	w.Handle(true, []projector.ObjectStatus{held(sale, projector.HoldStatus{State: projector.HoldPending, Reason: "Pending", Message: "soon"})})
	c.stands("sale", "Pending  Accepted=Unknown:Pending Active=False:Pending")
	began := time.Date(2026, 11, 20, 10, 0, 0, 0, time.UTC)
	active := held(sale, projector.HoldStatus{State: projector.HoldActive, ID: "h7", Reason: "InForce", Message: "h7: nothing new is served", Since: began})
	w.Handle(false, []projector.ObjectStatus{active})
	h := c.stands("sale", "Active h7 Accepted=True:Accepted Active=True:InForce")
	if a := h.Status.Conditions[1]; !a.LastTransitionTime.Time.Equal(began) || a.Message != "h7: nothing new is served" || a.ObservedGeneration != h.Generation || h.Status.ObservedGeneration != h.Generation {
		t.Errorf("conditions %+v of generation %d", h.Status, h.Generation)
	}
	if h.Spec.Kind != v1alpha1.Freeze || h.Spec.Reason != "sale" || h.Generation != 1 {
		t.Errorf("the Hold itself was written: %+v, generation %d", h.Spec, h.Generation)
	}
	if r := c.report(status.ReportName(sale.Object)); r != nil {
		t.Errorf("a Hold has a report besides: %+v", r.Status)
	}
	// The same again, by this process or the next, is not written.
	count.take()
	w.Handle(true, []projector.ObjectStatus{active})
	refused := c.hold("bad")
	w.Handle(false, []projector.ObjectStatus{held(refused, projector.HoldStatus{State: projector.HoldRefused, Reason: "Refused", Message: strings.Repeat("x", 5000)})})
	c.stands("bad", "Refused  Accepted=False:Refused Active=False:Refused")
	if n := count.take()["PATCH holds/status"]; n != 1 {
		t.Errorf("%d writes, want 1, of the new one", n)
	}
	end()
	w, count, _ = c.run(nil)
	w.Handle(true, []projector.ObjectStatus{active, held(refused, projector.HoldStatus{State: projector.HoldReleased, ID: "h8", Reason: "Fixed", Message: "it was mended", Since: began})})
	c.stands("bad", "Released h8 Accepted=True:Accepted Active=False:Fixed")
	if n := count.take()["PATCH holds/status"]; n != 1 {
		t.Errorf("%d writes by the next process, want 1", n)
	}
	// One that was made anew is another: what is said of the old one is not written to it.
	if err := c.holds().Delete(t.Context(), "sale", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	fresh := c.hold("sale")
	w.Handle(false, []projector.ObjectStatus{held(sale, projector.HoldStatus{State: projector.HoldReleased, ID: "h7", Reason: "ByHand", Message: "over"})})
	last := c.hold("last")
	w.Handle(false, []projector.ObjectStatus{held(last, projector.HoldStatus{State: projector.HoldPending, Reason: "Pending", Message: "soon"})})
	c.stands("last", "Pending  Accepted=Unknown:Pending Active=False:Pending")
	c.stands("sale", " ")
	w.Handle(false, []projector.ObjectStatus{held(fresh, projector.HoldStatus{State: projector.HoldPending, Reason: "Pending", Message: "soon"})})
	c.stands("sale", "Pending  Accepted=Unknown:Pending Active=False:Pending")
}

// TestAReportNamesTheHold: the report on an object that is held, and the Event,
// name who holds which version since when and why.
func TestAReportNamesTheHold(t *testing.T) {
	c := server(t)
	web := c.mapping("web")
	web.Delivery = projector.DeliveryHeld
	web.State, web.Older, web.Serving = projector.Held, true, ledger.DigestOf([]byte("before"))
	web.Why = "h7 of alice (5xx) serves its generation 3 (event 41) in place of generation 4 since 2026-11-20T10:00:00Z; changing spec.timeout_ms, or chancery hold release h7 ends it"
	w, _, _ := c.run(nil)
	w.Handle(true, []projector.ObjectStatus{web})
	c.says("mapping-web", v1alpha1.StateHeld)
	r := c.report("mapping-web")
	var condition string
	for _, c := range r.Status.Conditions {
		if c.Type == v1alpha1.Held && c.Status == metav1.ConditionTrue {
			condition = c.Message
		}
	}
	c.told("Held Mapping/web")
	list, err := c.client.Resource(eventsV1).Namespace(c.namespace).List(t.Context(), metav1.ListOptions{})
	if err != nil || len(list.Items) != 1 {
		t.Fatalf("%d Events, %v", len(list.Items), err)
	}
	note, _, _ := unstructured.NestedString(list.Items[0].Object, "note")
	for _, part := range []string{"h7 of alice", "(5xx)", "generation 3", "generation 4", "2026-11-20T10:00:00Z", "chancery hold release h7"} {
		for where, text := range map[string]string{"message": r.Status.Message, "condition": condition, "Event": note} {
			if !strings.Contains(text, part) {
				t.Errorf("the %s lacks %q: %q", where, part, text)
			}
		}
	}
}
