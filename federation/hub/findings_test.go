package hub_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

func TestAnEdgesFindingsReachTheirObjects(t *testing.T) {
	w := newWorld(t)
	c := w.report()
	h, stop := w.start("a", nil)
	defer stop()
	w.sync(h)
	w.wait(h, "r1 to be good", good(1))
	snapshot, err := w.snapshots.Get(w.targets[0].Target.Fingerprint)
	if err != nil {
		t.Fatal(err)
	}
	upstream := slices.Collect(snapshot.All(projector.Upstreams))[0].Name
	find := func(findings ...federation.EdgeFinding) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.status.Findings = findings
	}
	web, all := key("Mapping", "web"), key("Host", "all")

	find(
		federation.EdgeFinding{Type: projector.Upstreams, Resource: upstream, Code: projector.CodeEndpointsRefused, Severity: projector.Error},
		federation.EdgeFinding{Object: all, Code: projector.CodeUnproved, Severity: projector.Warning},
	)
	w.until(h, c, web, "rejected rejected r0 older=false CHY1013")
	w.wait(h, "the API's reports", func(i hub.Inside) bool {
		mapping, _ := i.Report(web)
		host, _ := i.Report(all)
		return mapping.State == projector.Rejected && host.State == projector.Accepted && host.SaysSomething()
	})

	find()
	w.until(h, c, web, fmt.Sprintf("accepted %s r1 older=false ", projector.DeliveryServed))
	w.until(h, c, all, "accepted served r1 older=false ")
}

func TestOneNamespaceDoesNotHideAnothersFindings(t *testing.T) {
	finding := func(namespace string, n int) federation.EdgeFinding {
		return federation.EdgeFinding{Object: ledger.ObjectKey{Cluster: "east", Kind: "Secret", Namespace: namespace, Name: fmt.Sprint("s", n)}}
	}
	all := []federation.EdgeFinding{finding("quiet", 0)}
	for n := range 2 * federation.MaxEdgeFindings {
		all = append(all, finding("noisy", n))
	}
	got := federation.BoundFindings(all)
	if len(got) != federation.MaxEdgeFindings || !slices.Contains(got, all[0]) {
		t.Errorf("%d findings are kept, and that of the quiet namespace: %t", len(got), slices.Contains(got, all[0]))
	}
}
