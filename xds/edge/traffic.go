package edge

import (
	"context"
	"time"

	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/projector"
)

// How often the edge reads its Envoy's statistics, while traffic is watched and otherwise.
const (
	samplePeriod     = 500 * time.Millisecond
	idleSamplePeriod = 10 * time.Second
)

// watchesDue is how long after a target of a rollout the hub may still name a new watch for it. It may record the
// target before the rollout's step, and the replica that answers may be behind.
const watchesDue = 3 * time.Second

// hasRings reports whether a target is part of a rollout.
func hasRings(t projector.Target) bool { return len(t.Rings) > 0 }

// measure counts the traffic of the edge's own Envoy, for rollouts and metrics, until ctx ends.
func (s *Server) measure(ctx context.Context) {
	sampler := NewSampler(s.admin)
	timer := time.NewTimer(samplePeriod)
	defer timer.Stop()
	var target projector.Target
	var earliest time.Time // for the next sample
	for {
		g, changed := s.Cache().Current()
		if g != nil && g.Target.Target.Generation != target.Generation {
			if hasRings(target) || hasRings(g.Target.Target) {
				s.expectWatches()
				timer.Reset(time.Until(earliest)) // a long sample ends now, and so still counts as the past
			}
			target = g.Target.Target
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
			continue
		case <-s.resample:
			timer.Reset(time.Until(earliest))
			continue
		case <-timer.C:
		}
		began := time.Now()
		answered := s.sample(ctx, sampler)
		// With many upstreams, a sample keeps Envoy's main thread busy.
		earliest = began.Add(min(max(samplePeriod, 5*time.Since(began)), idleSamplePeriod))
		if answered && !s.watched() {
			timer.Reset(idleSamplePeriod)
		} else {
			timer.Reset(time.Until(earliest))
		}
	}
}

// sample adds what Envoy has counted since the last sample. An Envoy that does not answer is reported elsewhere.
func (s *Server) sample(ctx context.Context, sampler *Sampler) (answered bool) {
	s.mu.Lock()
	proved := s.proved // before the counters are read, so that the next sample has nothing of earlier generations
	s.mu.Unlock()
	sample, err := sampler.Next(ctx)
	if err != nil {
		return false
	}
	now := time.Now()
	s.answers.add(sample.Routes, now)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.meter.Serve(proved, now)
	s.meter.Add(sample, now)
	if len(s.watches) > 0 {
		notify(s.changed)
	}
	return true
}

// watched reports whether a rollout needs the edge's counts, or soon may.
func (s *Server) watched() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.watches) > 0 || s.watchesAreDue()
}

// expectWatches makes the edge ask the hub which traffic to watch.
func (s *Server) expectWatches() {
	s.targets.moved.Store(new(time.Now()))
	notify(s.targets.watches)
}

func (s *Server) watchesAreDue() bool {
	moved := s.targets.moved.Load()
	return moved != nil && time.Since(*moved) < watchesDue
}

// watch takes the watches of a hub's answer.
func (s *Server) watch(watches []traffic.Watch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.watches) == 0 && len(watches) > 0 {
		notify(s.resample)
	}
	s.watches = watches
	s.meter.Watch(watches)
}
