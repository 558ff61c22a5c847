package chaos

import (
	"bytes"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/projector"
)

// harmfulPath is in the paths of routes that every Envoy accepts, and that make requests fail.
const harmfulPath = "/harmful/"

// ringed returns a fleet with n rings of one edge each, besides the rest.
func ringed(n int) projector.Fleet {
	p := rollout.Canary()
	p.Rings, p.Quorum, p.OnNoData = nil, 80, projector.Wait
	for i := range n {
		p.Rings = append(p.Rings, projector.Ring{Name: []string{"canary", "early"}[i], Share: 1 + i, Soak: 200 * time.Millisecond})
	}
	return projector.Fleet{Name: fleetName, Rollout: &p}
}

// harms reports whether requests fail with a snapshot.
func (w *world) harms(fp projector.Fingerprint) bool {
	harms, known := w.harmful[fp]
	if s := w.snapshots.snapshots[fp]; !known && s != nil {
		for r := range s.All(projector.Routes) {
			harms = harms || bytes.Contains(r.Bytes, []byte(harmfulPath))
		}
		w.harmful[fp] = harms
	}
	return harms
}

// failedBefore reports whether many of the edge's requests failed before the present rollout.
func (e *edge) failedBefore() bool {
	before := e.meter.Report().Before
	return 10*before.ServerErrors > before.Requests
}

// count counts the traffic of an edge since its last status.
func (e *edge) count() {
	if e.proved != projector.Served {
		return
	}
	t := rollout.Traffic{Requests: 100, Millis: 1000}
	if e.w.harms(e.serving.Target.Fingerprint) && e.w.opt.Bug != BugErrors {
		t.ServerErrors = 30
	}
	e.meter.Add(t, e.w.wall())
}

// forEdge returns a target as it applies to the edge.
func (e *edge) forEdge(h projector.SignedTarget) projector.SignedTarget {
	if e.w.opt.Bug == BugWave {
		return h.ReachedIn(h.Target.Wave.Number)
	}
	return h.For(e.name, nil, e.disk)
}

// reached checks I10 on what an edge puts into service.
func (t *truth) reached(e *edge, is projector.SignedTarget) {
	w := is.Target.Wave
	selects := func(earlier projector.Target) bool { return earlier.Wave.Selects(e.name, nil) }
	if w.Rollout > 0 && e.orders.Pinned == nil && is.Target.Fingerprint != w.Fingerprint && !slices.ContainsFunc(t.waves[w.Rollout], selects) {
		t.w.violate(I10, "%s serves r%d, and no wave of rollout %d has reached it", e.name, is.Target.Revision, w.Rollout)
	}
}

// gated checks I11 on a new target. What makes a Host valid or invalid may take the fast lane, and bring older
// routes into service that no gate has seen. A ring whose requests failed before is expected to go on so.
func (t *truth) gated(f *federation.FleetState, before projector.Target) {
	is, r := f.Target, f.LastRollout()
	if is.Wave.Rollout > 0 {
		t.waves[is.Wave.Rollout] = append(t.waves[is.Wave.Rollout], is)
		t.w.stats.Waves++
	}
	if is.Why == "halt" {
		t.w.stats.Halts++
	}
	n, was := before.Stable()
	_, stable := is.Stable()
	if t.w.plan.rings == 0 || n == 0 || is.Why != "rollout" || t.w.harms(was) || !t.w.harms(stable) {
		return
	}
	excused := t.harmAt <= f.Revision(n).Position
	if r != nil && before.Wave.Rollout == r.ID && r.State == federation.Completed {
		excused = r.Kind != rollout.Change || r.Full || t.promoted == r.ID || slices.ContainsFunc(t.w.edges, (*edge).failedBefore) || slices.ContainsFunc(t.waves[r.ID], func(wave projector.Target) bool {
			return !t.w.harms(wave.Fingerprint) || t.w.harms(wave.Wave.Fingerprint)
		})
	}
	if !excused {
		t.w.violate(I11, "all edges are to serve the harmful r%d, and no operator asked for that", is.Revision)
	}
}

// steer returns the operator's step for the fleet's rollout, or "".
func (w *world) steer(f *federation.FleetState, gates rollout.Gates) federation.Step {
	r := f.Rollout()
	switch {
	case r == nil && f.Blocking() != nil && !f.Blocking().Full && !w.truth.refused(f.Blocking().ID) && (w.calm || w.rng.IntN(3) == 0):
		return federation.PromoteFull
	case r == nil:
	case r.State == federation.Paused && (w.calm || w.rng.IntN(2) == 0):
		return federation.Resume
	case !w.calm && w.rng.IntN(30) == 0:
		return []federation.Step{federation.Pause, federation.Abort}[w.rng.IntN(2)]
	case w.calm && w.wall().Sub(r.Wave().At) > time.Minute && gates.First(rollout.Waiting) != nil && !w.comparable(r.ID):
		w.truth.promoted = r.ID // no edge is left for its ring, or to compare it with
		return federation.Promote
	}
	return ""
}

// comparable reports whether an edge has traffic without the change of a rollout.
func (w *world) comparable(rollout uint64) bool {
	return slices.ContainsFunc(w.edges, func(e *edge) bool {
		return e.proved == projector.Served && (e.serving.Target.Wave.Rollout != rollout || e.serving.Reached == 0)
	})
}

// refused reports whether an Envoy refuses the change of a rollout. It will do so again.
func (t *truth) refused(rollout uint64) bool {
	return slices.ContainsFunc(t.waves[rollout], func(wave projector.Target) bool {
		return t.w.refuses(wave.Fingerprint, 1) || t.w.refuses(wave.Fingerprint, 2)
	})
}

// releasable returns the holds without those of refused rollouts.
func (t *truth) releasable(f *federation.FleetState) []*federation.ActiveHold {
	return slices.DeleteFunc(slices.Clone(f.Holds), func(h *federation.ActiveHold) bool { return t.refused(h.Rollout) })
}
