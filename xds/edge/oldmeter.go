package edge

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/envoy"
	"github.com/chancery-dev/chancery/xds/process"
)

// This file goes with the gates of waves.

// feedOldMeter counts the traffic of the edge's own Envoy for the gates of rollouts, until ctx ends.
func (s *Server) feedOldMeter(ctx context.Context) {
	timer := time.NewTimer(samplePeriod)
	defer timer.Stop()
	var last *Sample // nil unless the traffic since counts
	var stable, previous *projector.Snapshot
	var unchanged func() map[string]bool // see envoy.UnchangedUpstreams
	var target projector.SignedTarget
	for {
		g, changed := s.Cache().Current()
		if g != nil && g.Target.Target != target.Target {
			target, unchanged = g.Target, nil
			for _, snapshot := range []*projector.Snapshot{previous, g.Snapshot} {
				if _, fp := target.Target.Stable(); snapshot != nil && snapshot.Fingerprint() == fp {
					stable = snapshot
				}
			}
			if previous = g.Snapshot; target.Reached > 0 && stable != nil {
				unchanged = sync.OnceValue(func() map[string]bool { return envoy.UnchangedUpstreams(stable, g.Snapshot) })
			}
		}
		s.mu.Lock()
		turned, report := s.oldMeter.Serve(target, time.Now()), s.oldMeter.Report()
		s.mu.Unlock()
		if turned {
			last = nil
			timer.Reset(samplePeriod / 10)
			notify(s.changed)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
			continue
		case <-timer.C:
		}
		if s.admin == nil {
			continue
		}
		if last == nil && !s.Proven(s.node()) {
			timer.Reset(samplePeriod / 5)
			continue
		}
		began := time.Now()
		now, _ := TakeSample(ctx, s.admin) // an Envoy that does not answer has no data, and is reported otherwise
		if now != nil && last != nil {
			traffic := now.Since(last, unchanged)
			s.mu.Lock()
			s.oldMeter.Add(traffic, now.at)
			s.mu.Unlock()
			notify(s.changed)
		}
		switch {
		case report.Rollout == 0 && s.admissionNow().wave == 0:
			timer.Reset(4 * samplePeriod)
		case last == nil:
			timer.Reset(samplePeriod)
		default: // with many upstreams, a sample keeps Envoy's main thread busy
			timer.Reset(max(samplePeriod, 5*time.Since(began)))
		}
		last = now
	}
}

// Sample has an Envoy's statistics at a time.
type Sample struct {
	at     time.Time
	values map[string]uint64
	// durations has the buckets of each histogram, which count the requests up to a bound.
	durations map[string][]bucket
}

const sampled = `^(http\..*\.(downstream_rq_(completed|4xx|5xx|time)|no_route)|listener\..*\.(downstream_cx_total|no_filter_chain_match|ssl\.connection_error)|` +
	`cluster\..*\.(upstream_cx_(total|connect_fail)|upstream_rq_5xx|membership_healthy))$`

// TakeSample reads the statistics by which gates judge an Envoy.
func TakeSample(ctx context.Context, admin *process.Admin) (*Sample, error) {
	b, err := admin.Get(ctx, "/stats?format=json&usedonly&histogram_buckets=cumulative&filter="+url.QueryEscape(sampled))
	if err != nil {
		return nil, err
	}
	var answer struct {
		Stats []struct {
			Name       string
			Value      uint64
			Histograms []struct {
				Name    string
				Buckets []bucket
			}
		}
	}
	if err := json.Unmarshal(b, &answer); err != nil {
		return nil, fmt.Errorf("envoy's statistics: %w", err)
	}
	out := &Sample{time.Now(), map[string]uint64{}, map[string][]bucket{}}
	for _, stat := range answer.Stats {
		if ofUsers(stat.Name) {
			out.values[stat.Name] = stat.Value
		}
		for _, h := range stat.Histograms {
			if ofUsers(h.Name) && len(h.Buckets) > 0 {
				out.durations[h.Name] = h.Buckets
			}
		}
	}
	return out, nil
}

// ofUsers reports whether a statistic is about users' traffic, and not a part of another.
func ofUsers(name string) bool {
	return !strings.HasPrefix(name, "http.admin.") && !strings.HasPrefix(name, "http.async-client.") && !strings.HasPrefix(name, "listener.admin.") &&
		(!strings.HasPrefix(name, "listener.") || !strings.Contains(name, ".worker_"))
}

// Since returns the traffic since an earlier sample. Statistics come and go with what they are about, so
// each is compared by itself. unchanged returns the upstreams whose errors count as unrelated. It may be nil.
func (s *Sample) Since(before *Sample, unchanged func() map[string]bool) rollout.Traffic {
	t := rollout.Traffic{Millis: uint64(s.at.Sub(before.at).Milliseconds())}
	sums := map[string]*uint64{
		"downstream_rq_completed": &t.Requests, "downstream_rq_4xx": &t.ClientErrors, "downstream_rq_5xx": &t.ServerErrors, "no_route": &t.NoRoute,
		"downstream_cx_total": &t.Connections, "no_filter_chain_match": &t.TLSFailures, "connection_error": &t.TLSFailures,
		"upstream_cx_total": &t.Connects, "upstream_cx_connect_fail": &t.ConnectFailures,
	}
	growth := func(now, was uint64) uint64 { return now - min(now, was) }
	for name, v := range s.values {
		if sum := sums[name[strings.LastIndexByte(name, '.')+1:]]; sum != nil {
			*sum += growth(v, before.values[name])
		} else if upstream, failures := strings.CutSuffix(name, ".upstream_rq_5xx"); !failures {
			t.Healthy += v
		} else if n := growth(v, before.values[name]); n > 0 && unchanged != nil && unchanged()[strings.TrimPrefix(upstream, "cluster.")] {
			t.Unrelated += n
		}
	}
	for name, buckets := range s.durations {
		was := append(slices.Clone(before.durations[name]), make([]bucket, len(buckets))...)
		all := growth(buckets[len(buckets)-1].Count, was[len(buckets)-1].Count)
		t.Timed += all
		for i, b := range buckets {
			if j := slices.Index(rollout.SlowBounds[:], b.Bound); j >= 0 {
				t.Slower[j] += growth(all, growth(b.Count, was[i].Count))
			}
		}
	}
	return t
}
