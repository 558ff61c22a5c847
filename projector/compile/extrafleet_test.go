package compile_test

import (
	"testing"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile"
)

// TestAHoldLeavesAnotherFleetsObjectAlone: all fleets of a cluster record an object, and one writes its status.
func TestAHoldLeavesAnotherFleetsObjectAlone(t *testing.T) {
	in := newInstall(t, projector.DefaultSettings())
	k := in.apply("Mapping shop/private", "ambassador_id: [internal], hostname: '*', prefix: /a/, service: web")
	in.c.SetOverlay(compile.OverlayChange{Hold: map[ledger.ObjectKey]*projector.Object{k: in.objects[k]}})
	in.apply("Mapping shop/private", "ambassador_id: [internal], hostname: '*', prefix: /b/, service: web")
	in.expectState(k, projector.Ignored)
	in.apply("Mapping shop/private", "hostname: '*', prefix: /b/, service: web")
	in.expectState(k, projector.Held)
}
