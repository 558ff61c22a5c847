package chart_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// TestUpgrade runs docs/platform/upgrades.md under load, and each build's edges and collectors with the
// other's hub.
func TestUpgrade(t *testing.T) {
	const previous, current = "chancery-testbed/previous", "chancery-dev/chancery"
	s := newGateway(t, testbed.OpenLab(t).Cluster(1))
	t.Parallel()
	chart := filepath.Join(testbed.ModuleRoot(t), ".cache", "previous", "charts", "chancery")
	if _, err := os.Stat(chart); err != nil {
		t.Fatalf("%v; run make previous", err)
	}
	s.run(s.helm, "install", "chancery", chart, "--namespace", "chancery", "--set", "image.tag=test,edge.drain.minSeconds=2,image.repository="+previous)
	requests := s.startLoad()

	s.kubectl("set", "image", "deployment/chancery-collector", "collector="+current+":test")
	s.kubectl("set", "image", "deployment/chancery-edge", "edge="+current+":test")
	s.kubectl("rollout", "status", "deployment", "--timeout", Patience.String())
	s.change("the edges are ahead")
	s.open("docs/platform/upgrades.md", map[string]string{"IMAGE": current}).follow("Upgrading a cluster")
	s.change("all are upgraded")
	s.kubectl("rollout", "undo", "deployment/chancery-collector", "deployment/chancery-edge", "--to-revision", "1")
	s.kubectl("rollout", "status", "deployment", "--timeout", Patience.String())
	s.change("the hub is ahead")
	requests.More(20)
	requests.Stop()
	s.uninstall()
}

// TestExternalNATS runs docs/platform/external-nats.md.
func TestExternalNATS(t *testing.T) {
	s := newGateway(t, testbed.OpenLab(t).Cluster(2))
	t.Parallel()
	const here = testbed.OutsideAddress
	guide := s.open("docs/platform/external-nats.md", map[string]string{"NATS_1": here, "NATS_2": here, "NATS_3": here})
	guide.Marks = map[string]func(){"NATS": func() { guide.Own["NATS"] = strings.Join(testbed.ExampleNATS(t, s.dir).URLs(), ",") }}
	guide.follow("Installing")
	s.change("NATS is external")
	s.uninstall()
}
