package history

import (
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/traffic"
)

// UpgradedEdges returns the number of edges on which a route fails, and their build, if their upgrade explains the failure.
// It does if they took the place of edges of another build, and the route has never answered well with the new one.
// An edge's build includes its Envoy. Both maps are by edge, and seen also has the edges that have stopped.
func UpgradedEdges(seen map[string]federation.SeenEdge, onsets map[string]traffic.Onset) (build string, edges int) {
	var firstStart time.Time
	for name, o := range onsets {
		if !o.Failing() {
			continue
		}
		e := seen[name]
		if edges > 0 && e.Build != build {
			return "", 0
		}
		if edges == 0 || e.First.Before(firstStart) {
			firstStart = e.First
		}
		build = e.Build
		edges++
	}
	replaced := false
	for name, e := range seen {
		if e.Build == build && !onsets[name].GoodAt.IsZero() {
			return "", 0
		}
		ranUntilThen := e.First.Before(firstStart) && firstStart.Sub(e.At) < federation.EdgeSilence
		replaced = replaced || e.Build != build && ranUntilThen
	}
	if !replaced {
		return "", 0
	}
	return build, edges
}
