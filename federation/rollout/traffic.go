package rollout

import (
	"time"

	"github.com/chancery-dev/chancery/projector"
)

// SlowBounds are the durations, in milliseconds, by which Traffic.Slower counts requests. They are
// bounds of Envoy's default histograms.
var SlowBounds = [...]float64{25, 50, 100, 250, 500, 1000, 2500, 5000, 10000}

// Traffic counts what Envoys did in some time.
type Traffic struct {
	Requests     uint64 `json:"requests,omitempty"` // that were answered
	ServerErrors uint64 `json:"5xx,omitempty"`
	// Unrelated is how many of these came from upstreams to which the change does not matter.
	Unrelated       uint64 `json:"unrelated,omitempty"`
	ClientErrors    uint64 `json:"4xx,omitempty"`
	NoRoute         uint64 `json:"noRoute,omitempty"`
	Connections     uint64 `json:"connections,omitempty"` // from clients
	TLSFailures     uint64 `json:"tlsFailures,omitempty"`
	Connects        uint64 `json:"connects,omitempty"` // to upstreams
	ConnectFailures uint64 `json:"connectFailures,omitempty"`
	// Timed is the number of requests whose duration is known, and Slower how many of them exceeded
	// each of SlowBounds.
	Timed  uint64                  `json:"timed,omitempty"`
	Slower [len(SlowBounds)]uint64 `json:"slower,omitzero"`
	// Healthy is the number of healthy endpoints at the end of the time.
	Healthy uint64 `json:"healthy,omitempty"`
	// Millis is the time. For several Envoys it is the sum of theirs.
	Millis uint64 `json:"millis,omitempty"`
}

// combine applies op to each pair of numbers.
func (t Traffic) combine(u Traffic, op func(a, b uint64) uint64) Traffic {
	for i := range t.Slower {
		t.Slower[i] = op(t.Slower[i], u.Slower[i])
	}
	return Traffic{
		op(t.Requests, u.Requests), op(t.ServerErrors, u.ServerErrors), op(t.Unrelated, u.Unrelated),
		op(t.ClientErrors, u.ClientErrors), op(t.NoRoute, u.NoRoute),
		op(t.Connections, u.Connections), op(t.TLSFailures, u.TLSFailures), op(t.Connects, u.Connects), op(t.ConnectFailures, u.ConnectFailures),
		op(t.Timed, u.Timed), t.Slower, op(t.Healthy, u.Healthy), op(t.Millis, u.Millis),
	}
}

// plus returns the traffic of two Envoys together.
func (t Traffic) plus(u Traffic) Traffic {
	return t.combine(u, func(a, b uint64) uint64 { return a + b })
}

// Since returns the traffic that an Envoy has had since an earlier total.
func (t Traffic) Since(earlier Traffic) Traffic {
	earlier.Healthy = 0
	return t.combine(earlier, func(a, b uint64) uint64 { return a - min(a, b) })
}

// then returns the traffic of one Envoy in two successive times.
func (t Traffic) then(u Traffic) Traffic {
	if u.Millis > 0 {
		t.Healthy = 0
	}
	return t.plus(u)
}

// Report is an edge's account of the wave in its target.
type Report struct {
	Rollout uint64 `json:"id"`
	Wave    int    `json:"wave"`
	Reached int    `json:"reached,omitempty"` // as in projector.SignedTarget
	// Restarts is how often its Envoys have started again since the rollout reached it.
	Restarts int `json:"restarts,omitempty"`
	// During is the traffic of this wave. Before is recent traffic of stable revisions.
	During Traffic `json:"during,omitzero"`
	Before Traffic `json:"before,omitzero"`
}

const (
	// memory is about how much traffic Report.Before has.
	memory = 2 * time.Minute
	// histogramLag is how old the durations that Envoy reports may be: it merges histograms when it
	// flushes statistics.
	histogramLag = 5 * time.Second
)

// Meter attributes the traffic of an edge to the revisions that it served. The zero value is ready to
// use.
type Meter struct {
	report  Report
	serving projector.Fingerprint
	trial   Traffic // of finished waves; it counts as Before once its revision is stable
	total   Traffic
	changed time.Time
}

// Serve says which target the edge has now. It reports whether traffic counts for something else
// than before.
func (m *Meter) Serve(h projector.SignedTarget, now time.Time) bool {
	r, w, was := &m.report, h.Target.Wave, m.serving
	if m.serving = h.Target.Fingerprint; r.Rollout == w.Rollout && r.Wave == w.Number && r.Reached == h.Reached {
		return false
	}
	if was != m.serving {
		m.changed = now
	}
	m.trial, r.During = m.trial.then(r.During), Traffic{}
	if _, stable := h.Target.Stable(); r.Reached == 0 || r.Rollout != w.Rollout {
		if r.Reached == 0 || was == stable {
			m.remember(m.trial)
		}
		m.trial, r.Restarts = Traffic{}, 0
	}
	r.Rollout, r.Wave, r.Reached = w.Rollout, w.Number, h.Reached
	return true
}

// Add counts traffic that ended now, and began after the last Serve that returned true.
func (m *Meter) Add(t Traffic, now time.Time) {
	if now.Sub(m.changed) < histogramLag+time.Duration(t.Millis)*time.Millisecond {
		t.Timed, t.Slower = 0, [len(SlowBounds)]uint64{}
	}
	if m.total = m.total.then(t); m.report.Rollout == 0 {
		m.remember(t)
	} else {
		m.report.During = m.report.During.then(t)
	}
}

func (m *Meter) remember(t Traffic) {
	b := m.report.Before.then(t)
	healthy := b.Healthy
	for b.Millis > uint64(memory.Milliseconds()) {
		b = b.combine(b, func(n, _ uint64) uint64 { return n / 2 })
	}
	b.Healthy = healthy
	m.report.Before = b
}

// Total returns all traffic that was added.
func (m *Meter) Total() Traffic { return m.total }

// Restarted counts a restart of an Envoy.
func (m *Meter) Restarted() { m.report.Restarts++ }

// Report returns the account of the current wave, or zero if there is none.
func (m *Meter) Report() Report {
	if m.report.Rollout == 0 {
		return Report{}
	}
	return m.report
}
