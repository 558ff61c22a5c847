package install_test

import (
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/federation/selection"
)

func TestAPreviewBorrowsTheCompiler(t *testing.T) {
	w := newWorld(t)
	core, web := w.core.Fleet(federation.DefaultFleet), key("Mapping", "web")
	back := selection.Versions{web: core.Source(web)}
	w.mapping("/bad/")
	w.step(install.Input{})

	scratch := core.Scratch()
	wantBefore, wantAfter := scratch.Preview(back)
	before, after, ok := scratch.PreviewInPlace(back)
	if !ok || before.Fingerprint != wantBefore.Fingerprint || after.Fingerprint != wantAfter.Fingerprint {
		t.Fatalf("a preview in place (%t) differs from a full compile", ok)
	}
	if !contains(before.Snapshot, "/bad/") || contains(after.Snapshot, "/bad/") {
		t.Error("the preview does not take the change back")
	}
	if _, _, ok := scratch.PreviewInPlace(selection.Versions{key("Listener", "http"): nil}); ok {
		t.Error("the fleet's compiler was borrowed for a Listener, which has a part in all routes")
	}

	w.put("Mapping", "other", `{"hostname":"*","prefix":"/other/","service":"10.0.0.1:9000"}`)
	w.step(install.Input{})
	if routes := w.routes(); !strings.Contains(routes, "/bad/") || !strings.Contains(routes, "/other/") {
		t.Error("the preview has changed what the fleet serves")
	}
	if _, _, ok := scratch.PreviewInPlace(back); ok {
		t.Error("the fleet's compiler was borrowed although it has a newer source")
	}
}
