package traffic

import (
	"cmp"
	"time"

	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// Trouble says since when a route has failed, or has been slower than usual. The zero Trouble is that of a route that is well.
type Trouble struct {
	FailingSince time.Time `json:"failing,omitzero"`
	SlowSince    time.Time `json:"slow,omitzero"`
	// Bound is the index in envoy.SlowBounds of the duration that most answers now exceed, and that few did before.
	Bound int `json:"bound,omitempty"`
}

// Merge returns the trouble that two edges have seen together. Each kind began when the first of them saw it.
func (t Trouble) Merge(other Trouble) Trouble {
	isEarlier := func(a, b time.Time) bool { return !a.IsZero() && (b.IsZero() || a.Before(b)) }
	if isEarlier(other.FailingSince, t.FailingSince) {
		t.FailingSince = other.FailingSince
	}
	if isEarlier(other.SlowSince, t.SlowSince) {
		t.SlowSince, t.Bound = other.SlowSince, other.Bound
	}
	return t
}

const (
	// minTroubled is the least number of failed or slow requests that make a Trouble. Fewer may be typing errors.
	minTroubled = 3
	// troubledSlowShare is the share of a minute's requests that must be slow. It is reached well before the minute is over.
	troubledSlowShare = 0.1
)

// ShownBy returns the part of the trouble that a route's answers of the last minute confirm.
func (t Trouble) ShownBy(a Answers) Trouble {
	if a.ServerErrors < minTroubled || a.serverErrors().fraction() < failingServerErrors {
		t.FailingSince = time.Time{}
	}
	isBound := t.Bound >= 0 && t.Bound < len(a.Slower) // an edge may send anything
	if !isBound || a.Slower[t.Bound] < minTroubled || (share{a.Slower[t.Bound], a.Requests}).fraction() < troubledSlowShare {
		t.SlowSince, t.Bound = time.Time{}, 0
	}
	return t
}

// pace compares the durations of a route's newest answers with its usual ones.
type pace struct {
	usual, recent durations
	// previous is the batch before recent. It becomes usual only after the next quick one, because slowness may have begun in it.
	previous  durations
	slowSince time.Time // zero unless the route is slow
	bound     int       // see Trouble
	// The revisions with which the recent batch began, the last quick one began, and the first slow one ended.
	recentWith, quickWith, slowWith uint64
}

// durations counts requests, and those that took at least each of envoy.SlowBounds.
type durations struct {
	requests uint64
	slower   [len(envoy.SlowBounds)]uint64
}

func (d *durations) add(requests uint64, slower [len(envoy.SlowBounds)]uint64) {
	d.requests += requests
	for i, n := range slower {
		d.slower[i] += n
	}
}

const (
	// paceBatch is the number of requests that are judged together, and the least that make a route's usual pace.
	paceBatch = 10
	// paceMemory is the number of requests after which older ones count half.
	paceMemory = 10_000
	// slowBecomesUsual is how long a route is called slow. After that its new pace is the usual one.
	slowBecomesUsual = time.Hour
)

// add counts a sample. A route is slow while more than half of its answers exceed a bound that at most a tenth used to.
// first and last are as in Onsets.Add.
func (p *pace) add(a Answers, first, last uint64, now time.Time) {
	if p.recent.requests == 0 {
		p.recentWith = first
	}
	p.recent.add(a.Requests, a.Slower)
	if p.recent.requests < paceBatch {
		return
	}
	batch := p.recent
	p.recent = durations{}
	for i := len(batch.slower) - 1; i >= 0 && p.usual.requests >= paceBatch; i-- {
		if 2*batch.slower[i] <= batch.requests || 10*p.usual.slower[i] > p.usual.requests {
			continue
		}
		if p.slowSince.IsZero() {
			p.slowSince, p.slowWith = now, last
		}
		p.bound, p.previous = i, durations{}
		if now.Sub(p.slowSince) >= slowBecomesUsual {
			*p = pace{usual: batch}
		}
		return // slow answers must not become usual meanwhile
	}
	p.slowSince, p.bound, p.quickWith = time.Time{}, 0, cmp.Or(p.recentWith, p.quickWith)
	if p.usual.requests >= paceBatch {
		batch, p.previous = p.previous, batch
	}
	p.usual.add(batch.requests, batch.slower)
	if p.usual.requests > paceMemory {
		p.usual.requests /= 2
		for i := range p.usual.slower {
			p.usual.slower[i] /= 2
		}
	}
}

// minSilence is the least time without server errors that ends a failure.
const minSilence = 30 * time.Second

// Troubles returns the troubles of those routes of a summary that have any.
func (o *Onsets) Troubles(s Summary, now time.Time) map[string]Trouble {
	out := map[string]Trouble{}
	for counter := range s.Routes {
		r := o.routes[counter]
		t := Trouble{SlowSince: r.pace.slowSince, Bound: r.pace.bound}
		// Its clients may have moved to other edges, so a failure is also over when its errors are overdue.
		if now.Sub(r.lastError) <= max(minSilence, 2*r.longestPause) {
			t.FailingSince = r.BadAt
		}
		if t != (Trouble{}) {
			out[counter] = t
		}
	}
	return out
}
