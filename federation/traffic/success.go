package traffic

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/projector/analyse/effect"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// Apart from server errors, a change is judged by whether the successes of its routes go on. The share of 4xx or of slow
// requests would not do: any client can add such requests. But no client can take away the successes of others.
//
// A route had 20 successes in 10 s. With the change, these are the verdicts after another 10 s:
//
//	successes  4xx   on the other edges
//	20         200   as before            no harm: somebody sends nonsense
//	6          0     as before            no harm: the load balancer sends fewer
//	0          20    as before            harm: the successes have turned into 4xx
//	0          0     as before            harm: the requests hang, or do not arrive
//	0          0     no successes either  no harm: the backend is down, or the clients have left

// measure is one definition of a successful request, such as "no error" or "faster than a bound".
type measure struct {
	// had counts the successes without the change, and has those with it.
	had, has func(Answers) uint64
	// instead counts the requests that ended otherwise, and outcome says how.
	instead func(Answers) uint64
	outcome string
}

func answered(a Answers) uint64  { return less(a.Requests, a.ClientErrors+a.ServerErrors) }
func delivered(a Answers) uint64 { return less(answered(a), a.Redirects+a.Silent) }

// measures returns the definitions of a successful request, from the most lenient, which is any answer that is not an error.
func measures() []measure {
	all := []measure{
		{
			had: answered, has: answered, outcome: "got an error or no answer",
			instead: func(a Answers) uint64 { return a.ClientErrors + a.ServerErrors + a.Abandoned },
		},
		{
			had: delivered, has: delivered, outcome: "were redirected, or got nothing",
			instead: func(a Answers) uint64 { return a.Redirects + a.Silent },
		},
	}
	// A class of durations is left out between the two, so that a request which was near a bound may cross it.
	for i := 1; i < len(envoy.SlowBounds); i++ {
		all = append(all, measure{
			had:     func(a Answers) uint64 { return less(delivered(a), a.Slower[i-1]) },
			has:     func(a Answers) uint64 { return less(delivered(a), a.Slower[i]) },
			instead: func(a Answers) uint64 { return a.Slower[i] },
			outcome: fmt.Sprintf("took over %s in place of less than %s", envoy.SlowBounds[i], envoy.SlowBounds[i-1]),
		})
	}
	return all
}

var allMeasures = measures()

// decline returns how many expected successes got lacks, if by some measure that is over three quarters, or else 0.
func decline(expected, got Answers) uint64 {
	for _, m := range allMeasures {
		if had, has := m.had(expected), m.has(got); had >= fewRequests && 4*has < had {
			return had - has
		}
	}
	return 0
}

// family is a route and those that take requests from it after a change. Together they have its former requests.
type family struct {
	name string
	// past has the route's answers on the edges with the change before it came, and control those on the other edges.
	past    Answers
	control Windows[Answers]
	// changed has the answers of the members that the change alters, and counters their names. If the route itself is not
	// altered, untouched has its answers: how they end is not the change's doing.
	changed, untouched Windows[Answers]
	counters           []string
	// mayStop means that requests may stay away without harm, because the change gives some up or turns connections away.
	mayStop bool
	// handshakes means that requests which fail in the handshake are among them.
	handshakes bool
}

// familyOf returns the family of a route of the effect. It has no counters if the change alters none of the route's answers.
func (j *judge) familyOf(counter string) family {
	e := j.watch.Effect
	f := family{name: counter, past: j.changed.of(counter).Before, control: j.control.of(counter), untouched: j.changed.of(counter)}
	f.mayStop, f.handshakes = e.GivesUp(counter), e.Handshakes
	for _, r := range e.Routes {
		if !slices.Contains(r.From, counter) {
			continue
		}
		if r.Counter == counter {
			f.untouched = Windows[Answers]{}
		}
		f.add(r, j.changed.of(r.Counter))
	}
	return f
}

// memberOf returns the family of a route that edges have listed for a pattern.
func (j *judge) memberOf(pattern effect.Route, counter string) family {
	counts := j.changed.of(counter)
	control := cmp.Or(j.control.of(counter), j.control.of(unlisted(pattern.Counter)))
	// Among thousands of routes, the clients of some leave at any moment.
	f := family{name: counter, past: counts.Before, control: control, mayStop: true}
	f.add(pattern, counts)
	return f
}

// add adds the answers of a route that the change alters to the family. Refusals that the change intends count as successes.
func (f *family) add(r effect.Route, counts Windows[Answers]) {
	if r.Refuses {
		for _, a := range []*Answers{&counts.During, &counts.Latest} {
			a.ClientErrors, a.Redirects, a.Silent = 0, 0, 0 // these count as successes
		}
		f.mayStop, f.handshakes = true, false
	}
	f.changed, f.counters = plus(f.changed, counts), append(f.counters, r.Counter)
}

const (
	// coldStart is how long the first answers of a backend may take. Before that, missing successes are no proof of harm.
	coldStart = 5 * time.Second
	// lastCall is when a route without successes fails on weaker evidence, a few reports before Patience ends.
	lastCall = Patience - 10*time.Second
)

// successes marks the verdict as harmful or pending if a family has far fewer successful requests than without the change.
func (j *judge) successes(f family) {
	if len(f.counters) == 0 {
		return
	}
	j.awaitSlowAnswers(f)
	for i, m := range allMeasures {
		s := j.shortfall(f, m, i == 0)
		if !s.suspicious(f) {
			continue
		}
		what := message.Sprintf("%.0f requests for %s succeeded, and about %.0f were expected; ", s.got, routeName(f.name), s.expected)
		switch {
		case s.instead >= 1:
			what += message.Sprintf("%.0f %s", s.instead, s.outcome)
		case i == 0:
			what += "the others hang, or do not arrive"
		default:
			continue // the first measure has found that
		}
		hasControl := s.othersHad || m.had(f.control.Before) >= someRequests
		significant := fallsShort(s.got, s.expected/2) && j.changed.settled >= uint64(coldStart.Milliseconds())
		// A quiet route gives little evidence, and so does a client that waits for each answer. In the end, less has to do.
		none := s.got == 0 && j.waited >= lastCall && (s.expected >= lenient || min(s.instead, s.expected) >= fewRequests)
		noOutage := (s.othersGoOn || !hasControl) && !j.controlIsLate()
		if (significant || none) && noOutage && !s.recovered {
			j.harm(what, !hasControl, f.counters...)
			return
		}
		j.await("%s; more are needed to decide", what)
	}
}

// shortfall compares the successes of a family, by one measure, with those that it would have without the change.
type shortfall struct {
	got, expected float64
	// underWay is how many requests may have begun before the change, and succeeded after it.
	underWay float64
	// instead is how many more requests than usual have ended otherwise, and outcome says how.
	instead float64
	outcome string
	// open is how many more requests than before the whole Envoys have under way.
	open float64
	// These are about the last second or two: the family has no successes, or most of the usual ones; the other edges have theirs.
	none, recovered, othersGoOn bool
	// othersHad means that the other edges have had successes since the change.
	othersHad bool
	// gained is how many more successes than before the other edges with the change have had.
	gained float64
}

// shortfall compares a family's successes by m with the expected ones. widest adds open requests and TLS failures.
func (j *judge) shortfall(f family, m measure, widest bool) shortfall {
	has := func(changed, untouched Answers) float64 {
		return float64(m.has(changed) + untouched.Requests + untouched.Abandoned)
	}
	ring := j.changed.whole
	rate, othersGoOn := j.expectedRate(f, m)
	latest := has(f.changed.Latest, f.untouched.Latest)
	usual := f.past.scaled(ring.During.Millis, ring.Before.Millis)
	s := shortfall{
		got: has(f.changed.During, f.untouched.During), expected: rate * float64(ring.During.Millis),
		underWay: rate * float64(usualDuration(f.past).Milliseconds()) * float64(j.changed.reported),
		instead:  float64(less(m.instead(f.changed.During), m.instead(usual))), outcome: m.outcome,
		none: latest == 0, recovered: latest > rate*float64(ring.Latest.Millis)/2, othersGoOn: othersGoOn,
		othersHad: m.has(f.control.During) >= someRequests,
	}
	peers, times := j.peers.of(f.counters...), j.peers.whole
	s.gained = float64(less(m.has(peers.During), m.had(peers.Before.scaled(times.During.Millis, times.Before.Millis))))
	if !widest {
		return s
	}
	s.open = float64(ring.During.Open)
	if failures := float64(ring.During.TLSFailures); f.handshakes && failures > s.instead {
		s.instead, s.outcome = failures, "failed in the handshake"
	}
	return s
}

// suspicious reports whether most successes are missing, and have either turned into something else or stopped altogether.
func (s shortfall) suspicious(f family) bool {
	if s.got >= s.expected/2 {
		return false
	}
	// The expectation is rough, so a quarter of the missing requests is enough to show where they went.
	some := (s.expected - s.got) / 4
	if s.instead >= some {
		return true
	}
	if s.gained >= some {
		return false // its clients have reconnected to edges of another ring, and succeed with the change there
	}
	// Something has to show that there still are clients: the other edges, or requests that failed or are waiting.
	hasClients := s.othersHad || s.instead > 0 || s.open >= some
	stopped := s.none && s.got <= s.expected/50+s.underWay && s.expected >= someRequests
	return stopped && hasClients && !f.mayStop
}

// expectedRate returns how many successes a millisecond each edge with the change would have without it: as many as
// before, or fewer if the other edges have fewer than before too. goesOn means that these have successes now.
func (j *judge) expectedRate(f family, m measure) (rate float64, goesOn bool) {
	rateOf := func(n uint64, c Counts) float64 { return float64(n) / float64(max(c.Millis, 1)) }
	ring, control := j.changed.whole, j.control.whole
	own := rateOf(m.had(f.past), ring.Before)
	othersBefore, othersNow := rateOf(m.had(f.control.Before), control.Before), rateOf(m.has(f.control.During), control.During)
	switch {
	case ring.Before.Millis == 0:
		// The edges have only just begun to count. They may get no requests at all, but those that they get should succeed.
		arrived := f.changed.During.Requests + f.changed.During.Abandoned
		own = min(rateOf(m.had(f.control.During), control.During), rateOf(arrived, ring.During))
	case m.had(f.control.Before) >= someRequests:
		// More than before is not expected: the other edges may have gained what the ring has lost.
		own *= min(1, othersNow/othersBefore)
	}
	latest := rateOf(m.has(f.control.Latest), control.Latest)
	return own, latest > 0 && latest >= othersNow/2
}

// usualDuration returns the lowest of envoy.SlowBounds within which most of a route's successes finish, or else coldStart.
func usualDuration(past Answers) time.Duration {
	for i, bound := range envoy.SlowBounds {
		if 2*past.Slower[i] <= delivered(past) {
			return bound
		}
	}
	return coldStart
}

// awaitSlowAnswers keeps the verdict pending until a slow route's answers are to requests that came after the change.
func (j *judge) awaitSlowAnswers(f family) {
	usual := usualDuration(f.past)
	if usual > envoy.SlowBounds[0] && j.early() && j.changed.settled < uint64(usual.Milliseconds()) {
		j.await("the requests of %s take up to %s", routeName(f.name), usual)
	}
}
