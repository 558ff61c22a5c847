package history_test

import (
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/traffic"
)

func TestUpgradedEdges(t *testing.T) {
	hour := func(n int) time.Time { return time.Date(2026, 1, 1, n, 0, 0, 0, time.UTC) }
	edge := func(build string, first, last int) federation.SeenEdge {
		return federation.SeenEdge{EdgeStatus: federation.EdgeStatus{Build: build}, First: hour(first), At: hour(last)}
	}
	well, failing := traffic.Onset{GoodAt: hour(6)}, traffic.Onset{BadAt: hour(6)}
	for name, c := range map[string]struct {
		other        federation.SeenEdge
		own, ofOther traffic.Onset
		want         int
	}{
		"an old edge answers well":        {edge("old", 1, 6), failing, well, 1},
		"it has replaced an old edge":     {edge("old", 1, 5), failing, traffic.Onset{}, 1},
		"the old edge stopped long ago":   {edge("old", 1, 2), failing, traffic.Onset{}, 0},
		"an old edge fails too":           {edge("old", 1, 6), failing, failing, 0},
		"it has replaced the same build":  {edge("new", 1, 5), failing, traffic.Onset{}, 0},
		"it answered well with the build": {edge("old", 1, 6), traffic.Onset{GoodAt: hour(5), BadAt: hour(6)}, well, 0},
		"nothing fails":                   {edge("old", 1, 6), well, well, 0},
	} {
		seen := map[string]federation.SeenEdge{"own": edge("new", 5, 6), "other": c.other}
		build, got := history.UpgradedEdges(seen, map[string]traffic.Onset{"own": c.own, "other": c.ofOther})
		if got != c.want || got > 0 && build != "new" {
			t.Errorf("%s: %d edges of build %q, want %d", name, got, build, c.want)
		}
	}
}
