package status_test

import (
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/chancery-dev/chancery/api/chancery/v1alpha1"
	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/collectortest"
	"github.com/chancery-dev/chancery/collector/kube"
	"github.com/chancery-dev/chancery/collector/status"
	apiserver "github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// What a writer writes makes no event of the collector that follows the same
// cluster: else each status would be a change, which has a status.
func TestStatusIsNoEvent(t *testing.T) {
	k := testbed.APIServer(t)
	k.ApplyFiles(t, charts(t, "definitions"))
	c := cluster{Kube: k, t: t, client: k.Dynamic(t), namespace: k.Namespace(t), version: "v3alpha1"}
	rig := collectortest.NewRig(t, func() collector.Source {
		client, err := apiserver.NewClient(k.Config(), apiserver.Options{Part: "collector", Cluster: "east"})
		if err != nil {
			t.Fatal(err)
		}
		cluster, err := kube.NewSource(kube.Options{Client: client, Normaliser: collectortest.Normaliser()})
		if err != nil {
			t.Fatal(err)
		}
		return cluster
	})
	defer rig.Stop()
	rig.Start()
	rig.Wait(collectortest.Syncs(1))
	web := c.mapping("web")
	seen := func(key ledger.ObjectKey) func(*collectortest.Fold) error {
		return func(f *collectortest.Fold) error {
			if _, ok := f.Objects[key]; !ok {
				return fmt.Errorf("%s is not told", key)
			}
			return nil
		}
	}
	rig.Wait(seen(web.Object))

	w, _, _ := c.run(nil)
	for range 3 {
		w.Handle(true, []projector.ObjectStatus{bad(web)})
		c.state("web", "Inactive CHY0002 spec.prefix: must begin with a slash")
		c.says("mapping-web", v1alpha1.StateRejected)
		w.Handle(true, []projector.ObjectStatus{web})
		c.state("web", "Running")
		c.says("mapping-web", "")
	}
	// A change after all that is told, and with it what came before.
	last := c.mapping("last")
	rig.Wait(seen(last.Object))
	told := map[string]int{}
	for _, e := range rig.Hub.Events() {
		if e.Type == ledger.ObjectPut || e.Type == ledger.ObjectDelete {
			if e.Object.Group == status.Rules()[0].APIGroups[0] || e.Object.Kind == "Event" {
				t.Errorf("the collector tells of %s", e.Object)
			}
			told[e.Object.Kind+"/"+e.Object.Name]++
		}
	}
	if told["Mapping/web"] != 1 || told["Mapping/last"] != 1 {
		t.Errorf("events about the Mappings, once each: %v", told)
	}
	// A change of the user's is one.
	if _, err := c.mappings().Patch(t.Context(), "web", types.MergePatchType, []byte(`{"spec":{"prefix":"/changed/"}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	rig.Wait(collectortest.Mappings(map[string]string{"web": "/changed/", "last": "/last/"}))
}
