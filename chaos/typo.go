package chaos

import (
	"fmt"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Recent implements fleet.Traffic.
func (w *world) Recent(ledger.FleetName, string) (requests uint64, ok bool) {
	if !w.plan.counted || w.opt.Bug == BugIdle {
		return 0, true
	}
	return 60 * requestRate, true
}

// confirmMoves annotates the metadata of a route, so that its Gateway may move to other ports. Unless it is mistyped, the
// route itself may move too.
func (w *world) confirmMoves(metadata map[string]any, f flaw) {
	if !w.plan.counted {
		return
	}
	var givenUp []string
	for offset := -1; offset < len(allClusters); offset++ { // see gatewaySpec
		givenUp = append(givenUp, fmt.Sprintf(":%d :%d :%d", 8080+offset, 8443+offset, 9443+offset))
	}
	if f != mistyped {
		givenUp = append(givenUp, "*", hostname(everyCluster))
		for _, cluster := range allClusters {
			givenUp = append(givenUp, hostname(cluster))
		}
	}
	metadata["annotations"] = map[string]any{projector.GivesUpAnnotation: strings.Join(givenUp, " ")}
}

// keepsBusyPaths checks I17 on the versions that the first ring gets for the first time.
func (c *watch) keepsBusyPaths(before, t projector.Target) {
	w := c.f.w
	if c.f.rings == 0 || c.proved == 0 || c.compiledAt(before, "") < c.proved {
		return
	}
	for _, r := range w.routesOfRing(t, firstRing) {
		// Another copy of a shared route keeps its path.
		if r.flaw != mistyped || c.tried[r] || c.ungated[r] || r.key.Namespace == shared {
			continue
		}
		old, served := w.routesIn(t.Fingerprint).of(r.key)
		if !served || old.path == r.path || c.written[old].FirstPosition != c.written[r].FirstPosition {
			continue // it is no edit of a route with requests
		}
		if !c.rebuilding(r.key.Cluster, before, t) {
			w.violate(I17, "with generation %d of fleet %s, the first ring gets %s, which drops %s", t.Generation, t.Fleet, r, old.path)
		}
	}
}
