package fleet

import (
	"math"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/projector"
)

// Edges of the canary's cluster and of another one.
const canaryEdge, lastEdge = "east/a", "west/b"

// scene is a fleet whose last ring has had r2 since generation 2, and what its edges have reported.
type scene struct {
	fleet *federation.FleetState
	edges edges
	now   time.Time
}

func newScene() *scene {
	target := projector.Target{Fleet: "default", Generation: 2, Revision: 2, Fingerprint: projector.Fingerprint{2}}
	f := &federation.FleetState{Name: "default", Target: target, TargetPosition: 1, Since: 2}
	return &scene{fleet: f, edges: newEdges(), now: time.Unix(1e9, 0)}
}

// beginRollout gives the canary another snapshot.
func (s *scene) beginRollout() {
	selector := projector.Selector{Labels: "cluster=east", MaxRank: math.MaxUint32}
	s.fleet.Target.Generation++
	s.fleet.Target.Rings = []projector.RingTarget{{Name: "canary", Selector: selector, Revision: 3, Fingerprint: projector.Fingerprint{3}}}
}

func (s *scene) report(edge string, envoy federation.EnvoyStatus, restarts int) {
	s.now, envoy.Generation = s.now.Add(time.Second), s.fleet.Target.Generation
	status := federation.EdgeStatus{Edge: edge, Fleet: "default", Generation: envoy.Generation, Restarts: restarts, Envoys: []federation.EnvoyStatus{envoy}}
	s.edges.take([]federation.EdgeStatus{status}, s.fleet, time.Time{}, s.now)
	s.edges.tally(s.fleet, 1, s.now)
}

func TestTheCanaryDoesNotPromoteWhatTheLastRingRefuses(t *testing.T) {
	for _, last := range []federation.EnvoyStatus{{Kind: projector.Served}, {Kind: projector.Nacked}} {
		s := newScene()
		s.beginRollout()
		s.report(canaryEdge, federation.EnvoyStatus{Kind: projector.Served}, 0)
		s.report(lastEdge, last, 0)
		var p promotion
		p.update(s.fleet, s.edges.answers, 0, s.now)
		if promoted := p.due(s.fleet, s.edges.answers, 0, s.now) != nil; promoted != (last.Kind == projector.Served) {
			t.Errorf("the last ring says %v, and promoted = %t", last.Kind, promoted)
		}
	}
}

func TestTheLastRingsOwnRefusalIsRecorded(t *testing.T) {
	s := newScene()
	s.beginRollout()
	s.report(canaryEdge, federation.EnvoyStatus{Kind: projector.Nacked, Node: "a"}, 0)
	s.report(lastEdge, federation.EnvoyStatus{Kind: projector.Nacked, Node: "b"}, 0)
	if nack := s.edges.answers.Nack; nack == nil || nack.Edge != lastEdge {
		t.Errorf("the refusal is %+v, want that of %s", nack, lastEdge)
	}
}

// TestCrashesWhileTheLastRingIsEmpty: a rollout is suspected only if the Envoys did not crash without it.
func TestCrashesWhileTheLastRingIsEmpty(t *testing.T) {
	serves := federation.EnvoyStatus{Kind: projector.Served}
	for before := range 2 {
		s := newScene()
		s.report(canaryEdge, serves, 0)
		down := federation.EdgeStatus{Edge: canaryEdge, Fleet: "default", Generation: s.fleet.Target.Generation}
		s.edges.take([]federation.EdgeStatus{down}, s.fleet, time.Time{}, s.now)
		s.report(canaryEdge, serves, before)
		s.beginRollout()
		s.report(canaryEdge, serves, before)
		s.report(canaryEdge, serves, before+1)
		rings := survey{seen: [][]federation.SeenEdge{{s.edges.seen[canaryEdge]}, nil}}
		if got := rings.crashAnyway(s.now); got != (before > 0) {
			t.Errorf("after %d restarts without the rollout, crashAnyway = %t", before, got)
		}
		s.now = s.now.Add(time.Minute)
		s.report(canaryEdge, serves, before+2)
		rings.seen[0][0] = s.edges.seen[canaryEdge]
		if rings.crashAnyway(s.now) {
			t.Error("a restart of over a minute ago excuses the rollout")
		}
	}
}
