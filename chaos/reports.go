package chaos

import (
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// hearing is the time for which a hub has heard from an edge without a long pause, and without complaints.
type hearing struct{ since, last time.Duration }

// longPause is much shorter than the time after which a hub takes an edge to be offline.
const longPause = 4 * time.Second

// and returns the hearing after another status.
func (h hearing) and(now time.Duration, s federation.EdgeStatus) hearing {
	complains := s.Envoys[0].Kind == projector.Nacked || len(s.Orders) > 0
	if h.last == 0 || now-h.last > longPause || complains {
		h.since = now
	}
	h.last = now
	return h
}

// checkReports checks I14 on the Mappings that the hub now reports as served for the first time.
func (h *hub) checkReports(f *fleetModel) {
	w := h.w
	v, ok := h.core.View(f.name)
	if !ok || v.Following {
		return
	}
	progress := v.Core.Progress()
	wanted := func(k ledger.ObjectKey) *projector.Object {
		if held, ok := v.HeldVersions.Held(k); ok {
			return held.Object
		}
		return v.Objects.Served(k)
	}
	for _, s := range f.members {
		if !w.routesIn(v.Fleet.Target.Fingerprint).anchored(s.cluster) {
			continue // its Mappings are reported as inactive
		}
		for _, slot := range s.slots {
			k := w.routeKey(s.cluster, slot)
			o := wanted(k)
			r, valid := w.routeOf(o)
			refusals := v.Fleet.Refused[k]
			if !valid || f.reported[k] == r || refusals.Of(o.Digest) != nil || !progress.Where(k).Served {
				continue
			}
			// While the copies of a shared route differ, all but one are reported as superseded.
			differs := func(other ledger.ObjectKey) bool {
				its, _ := w.routeOf(wanted(other))
				return its != r || !progress.Where(other).Served
			}
			if slices.ContainsFunc(f.copiesOf(k), differs) {
				continue
			}
			f.reported[k] = r
			w.stats.Reports++
			h.checkServed(f, r, o)
		}
	}
}

// checkServed checks a report that a version is served. Some Envoy must have served it. So must every Envoy that the hub has
// heard from since before the version was written, unless that is so long ago that the hub may have given up on it.
func (h *hub) checkServed(f *fleetModel, r route, o *projector.Object) {
	w, written := h.w, o.Time.Sub(start)
	if !slices.ContainsFunc(f.edges, func(e *edge) bool { return e.hasServed(r, o.Position) }) {
		w.violate(I14, "%s reports %s as served, and no Envoy has served it", h.instance, r)
	}
	for _, e := range f.edges {
		heard, ok := h.heard[e]
		counts := ok && heard.since < written && w.now-heard.last < longPause
		counts = counts && w.now-e.currentAt < federation.EdgePatience/2
		counts = counts && len(e.envoy.accepted) > 0 // else it is not ready
		if counts && e.orders.Pinned == nil && !e.hasServed(r, o.Position) {
			w.violate(I14, "%s reports %s as served, and the Envoy of %s has not served it", h.instance, r, e.name)
		}
	}
}

// hasServed reports whether the Envoy has served a route that was written at a position.
func (e *edge) hasServed(r route, written ledger.Position) bool {
	for _, a := range slices.Backward(e.envoy.accepted) {
		if e.w.serves(a.fingerprint, r) {
			return true
		}
		if a.position < written {
			break
		}
	}
	return false
}

// noteProgress writes to the trace what the changes of a fleet wait for.
func (h *hub) noteProgress(f *fleetModel) {
	c := h.core.Fleet(f.name)
	if c == nil {
		return
	}
	progress := c.Progress()
	for _, r := range f.state().UnderWay() {
		h.w.note("rollout %d of %s is %s in ring %s: %v", r.ID, r.Tenant, r.State, r.Wave().Ring, progress.Gates[r.ID])
	}
	for _, k := range progress.Pending() {
		h.w.note("%s: %s", k, progress.Where(k).Wait)
	}
}
