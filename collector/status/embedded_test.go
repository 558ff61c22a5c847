package status_test

import (
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/chancery-dev/chancery/collector/status"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// TestAnEmbeddedObjectIsReportedAtItsCarrier, which is the only one of the two that the API server knows.
func TestAnEmbeddedObjectIsReportedAtItsCarrier(t *testing.T) {
	k := ledger.ObjectKey{Cluster: "east", Group: "getambassador.io", Kind: "Mapping", Namespace: "shop", Name: "cart@service.web"}
	s := projector.ObjectStatus{ObjectReport: projector.ObjectReport{Object: k, State: projector.Rejected}, APIVersion: "v1", UID: "u"}
	s.Delivery = projector.DeliveryRejected
	r := status.Render(s, "chancery", nil)
	if problems := validation.IsDNS1123Subdomain(r.Name); len(problems) > 0 || r.Status.Object.Name != k.Name {
		t.Errorf("the report %q is about %+v: %v", r.Name, r.Status.Object, problems)
	}
	if owner := r.OwnerReferences[0]; owner.Kind != "Service" || owner.Name != "web" {
		t.Errorf("its owner is %+v", owner)
	}
	e := status.Transition(nil, &r.Status, s, "", time.Unix(1e9, 0))
	if e.Regarding.Kind != "Service" || e.Regarding.Name != "web" || !strings.Contains(e.Note, "Mapping cart@service.web") {
		t.Errorf("the Event regards %+v: %s", e.Regarding, e.Note)
	}
}
