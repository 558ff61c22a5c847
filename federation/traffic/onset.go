package traffic

import (
	"maps"
	"math"
	"time"

	"github.com/chancery-dev/chancery/projector/analyse/effect"
)

// Onset says when a route last answered well on one edge, and when it began to fail.
type Onset struct {
	// Good is the newest revision with which the route answered well, and GoodAt is when. Both are zero if the edge has
	// not seen that.
	Good   uint64    `json:"good,omitempty"`
	GoodAt time.Time `json:"goodAt,omitzero"`
	// Bad is the revision that the edge had when it first saw the route fail, and BadAt is when. Both are zero
	// unless the route still fails.
	Bad   uint64    `json:"bad,omitempty"`
	BadAt time.Time `json:"badAt,omitzero"`
	// Slow means that the route's answers succeed, and that it fails only by being much slower than it was.
	Slow bool `json:"slow,omitempty"`
	// Since counts the answers since then.
	Since Answers `json:"since,omitzero"`
	// Failed and Recovered are the revisions with which the last failure that is over began and ended, or 0.
	Failed    uint64 `json:"failed,omitempty"`
	Recovered uint64 `json:"recovered,omitempty"`
}

// Failing reports whether the route fails.
func (o Onset) Failing() bool { return !o.BadAt.IsZero() }

// ServerErrors reports whether it fails with server errors, as opposed to client errors.
func (o Onset) ServerErrors() bool { return o.Since.serverErrors().fraction() >= failingServerErrors }

const (
	// A route fails if these shares of its requests get a 5xx or a 4xx. Clients earn many of the latter by themselves.
	failingServerErrors = 0.05
	failingClientErrors = 0.5
	// recoveredChance is how improbable a run of good answers must be, if the route still failed as it did, to end the failure.
	recoveredChance = 0.02
	// luckyChance is how improbable the good answers before a failure must be, had it begun already, to clear their revision.
	luckyChance = 0.001
	// relapseWithin is how soon a route that had failed in part must fail again, without a change, for it to be one failure.
	relapseWithin = time.Minute
	// maxPause is the longest time between two server errors of one failure. Without requests, an edge sees no recovery.
	maxPause = 2 * time.Minute
	// onsetMemory is how long a route without requests is remembered.
	onsetMemory = 24 * time.Hour
	// maxOnsets bounds the routes that are remembered. Further ones have no onset.
	maxOnsets = 50_000
)

// Onsets follows the routes of one Envoy. The zero value is ready to use. It is not safe for concurrent use.
type Onsets struct {
	routes map[string]routeOnset // by counter
	// newest has the counter that had requests last, by namespace and name. An edit of a route that several
	// clusters have moves its requests to the counter of the copy that was edited first.
	newest map[[2]string]string
	swept  time.Time
}

type routeOnset struct {
	Onset
	pace  pace
	seen  time.Time
	clean uint64 // requests in the good samples since the last failing one
	// lastError is when the failure last had server errors, and longestPause the longest time between two such samples.
	lastError    time.Time
	longestPause time.Duration
	// vouching counts the requests that answered well with the revision Good, and sinceEarlier those since earlier was set.
	vouching, sinceEarlier uint64
	// earlier is the newest Good before this one up to which many requests had answered well.
	earlier struct {
		revision uint64
		at       time.Time
	}
	// ended is the route as it was before it seemed to recover from a partial failure, at endedAt. It may be nil.
	ended   *routeOnset
	endedAt time.Time
}

// Add counts a sample that ends now. first is the revision that was proved to be served when the sample began, or 0,
// and last the one that is offered at its end.
func (o *Onsets) Add(routes map[string]Answers, first, last uint64, now time.Time) {
	if o.routes == nil {
		o.routes, o.newest = map[string]routeOnset{}, map[[2]string]string{}
	}
	if now.Sub(o.swept) > time.Hour {
		maps.DeleteFunc(o.routes, func(_ string, r routeOnset) bool { return now.Sub(r.seen) > onsetMemory })
		maps.DeleteFunc(o.newest, func(_ [2]string, counter string) bool { return o.routes[counter].seen.IsZero() })
		o.swept = now
	}
	for counter, a := range routes {
		a = a.Reported()
		r, known := o.routes[counter]
		if a.Requests == 0 || !known && len(o.routes) >= maxOnsets {
			continue
		}
		_, namespace, name := effect.SplitCounter(counter)
		copies := [2]string{namespace, name}
		if !known { // it is as slow as usual only if its copy was
			namesake := o.routes[o.newest[copies]]
			r.pace = pace{usual: namesake.pace.usual, quickWith: namesake.pace.quickWith}
		}
		r.add(a, first, last, now)
		o.routes[counter], o.newest[copies] = r, counter
	}
}

func (r *routeOnset) add(a Answers, first, last uint64, now time.Time) {
	r.seen = now
	r.pace.add(a, first, last, now)
	hasServerErrors := a.serverErrors().fraction() >= failingServerErrors
	fails := hasServerErrors || a.clientErrors().fraction() >= failingClientErrors
	if r.ended != nil && (now.Sub(r.endedAt) > relapseWithin || last != r.Recovered) {
		r.ended = nil
	}
	if fails && r.ended != nil {
		// Sooner or later, a route that fails for a share of its requests has a run of good ones that looks like a recovery.
		r.ended.pace, r.ended.seen = r.pace, now
		*r = *r.ended
	}
	begins := fails && !r.Failing()
	if hasServerErrors {
		// They are a failure of their own after a long pause, and after mere client errors, such as those of a new login.
		pause := now.Sub(r.lastError)
		begins = begins || pause > maxPause
		r.lastError, r.longestPause = now, max(r.longestPause, pause)
	}
	switch {
	case begins:
		r.Bad, r.BadAt, r.Since, r.clean, r.longestPause = last, now, a, 0, 0
	case fails:
		r.Since, r.clean = r.Since.Plus(a), 0
	case r.Failing():
		// A route that fails for a share of its requests has good samples too, if they are small.
		failed := float64(r.Since.ServerErrors+r.Since.ClientErrors) / float64(r.Since.Requests-r.clean+1)
		partial := r.Since.failures().bad < r.Since.Requests-r.clean && failed < 0.9
		r.Since, r.clean = r.Since.Plus(a), r.clean+a.Requests
		if math.Pow(1-failed, float64(r.clean)) >= recoveredChance {
			return
		}
		before := *r
		*r = routeOnset{Onset: Onset{Good: last, GoodAt: now, Failed: r.Bad, Recovered: last}, pace: r.pace, seen: now}
		if partial {
			r.ended, r.endedAt = &before, now
		}
	case first > 0:
		// The requests may all have come before a change in this sample, so they vouch only for its first revision.
		if first != r.Good {
			if r.sinceEarlier >= manyRequests || r.earlier.revision == 0 {
				r.earlier.revision, r.earlier.at = r.Good, r.GoodAt
				r.sinceEarlier = 0
			}
			r.vouching = 0
		}
		r.Good, r.GoodAt = first, now
		r.vouching += a.Requests
		r.sinceEarlier += a.Requests
	}
}

// Of returns the onset of a route. ok is false if it has had no requests.
func (o *Onsets) Of(counter string) (_ Onset, ok bool) {
	r, ok := o.routes[counter]
	// If only a share of the requests fail, the first few with the bad revision may have been lucky.
	lucky := math.Pow(1-r.Since.failures().fraction(), float64(r.vouching)) >= luckyChance
	if r.Failing() && lucky && r.earlier.revision > 0 {
		r.Good, r.GoodAt = r.earlier.revision, r.earlier.at
	}
	if p := r.pace; !r.Failing() && !p.slowSince.IsZero() {
		r.Good, r.GoodAt, r.Bad, r.BadAt, r.Slow = p.quickWith, time.Time{}, p.slowWith, p.slowSince, true
	}
	return r.Onset, ok
}
