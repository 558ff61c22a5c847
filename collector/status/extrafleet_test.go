package status_test

import (
	"testing"

	"github.com/chancery-dev/chancery/api/chancery/v1alpha1"
	"github.com/chancery-dev/chancery/collector/status"
	"github.com/chancery-dev/chancery/projector"
)

func TestTheWritersOfTwoFleetsKeepEachOthersReports(t *testing.T) {
	c := server(t)
	public, stale := bad(c.mapping("public")), bad(c.mapping("stale"))
	private := bad(c.mapping("private"))
	private.Object.Cluster = "east--internal"

	first, _, end := c.run(nil)
	first.Handle(true, []projector.ObjectStatus{public, stale})
	c.says("mapping-public", v1alpha1.StateRejected)
	c.says("mapping-stale", v1alpha1.StateRejected)
	end()
	further, _, _ := c.run(func(cfg *status.Config) { cfg.Cluster = private.Object.Cluster })
	further.Handle(true, []projector.ObjectStatus{private})
	c.says("internal.mapping-private", v1alpha1.StateRejected)
	c.says("mapping-stale", v1alpha1.StateRejected)

	first, _, _ = c.run(nil)
	first.Handle(true, []projector.ObjectStatus{public})
	c.until("the stale report to be deleted", func() (string, bool) { return "it exists", c.report("mapping-stale") == nil })
	c.says("internal.mapping-private", v1alpha1.StateRejected)
	c.says("mapping-public", v1alpha1.StateRejected)
}
