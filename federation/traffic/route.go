package traffic

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/effect"
)

// Numbers of requests.
const (
	someRequests = 3  // show that a route is in use
	fewRequests  = 5  // show that a route works, if none fails
	manyRequests = 20 // give a share of failures that means something
)

// lenient replaces critical when Patience has passed and nearly all requests fail. Three failures against three
// successes reach it.
const lenient = 8

// route judges one route of the effect.
func (j *judge) route(r effect.Route) {
	counts := j.changed.of(r.Counter)
	for _, from := range r.From {
		t := trial{name: r.Counter, counts: counts, past: j.changed.of(from).Before, control: j.control.of(from), weight: 1}
		t.inherited = from != r.Counter && j.failuresMoved(from, counts.During)
		j.failures(t, r.Counter)
	}
	if len(r.From) > 0 {
		j.awaitRequests(r.Counter, counts, r.From...)
	}
	if len(r.To) > 0 && j.inUse(r.Counter) {
		j.heirs(r)
	}
	if r.Unrouted {
		j.lostRequests(r, projector.NoRoute, "now have no route", j.changed.whole.During.NoRoute)
	}
	if slices.Contains(r.From, r.Counter) {
		if j.watch.Effect.Handshakes {
			j.lostRequests(r, projector.TLSFailures, "now fail in the handshake", j.changed.whole.During.TLSFailures)
		}
		if !r.Unrouted && len(r.To) == 0 {
			j.awaitAnswers(r.Counter)
		}
	}
}

// awaitAnswers waits for a route that answers far fewer requests than it should. They are counted when they time out.
func (j *judge) awaitAnswers(counter string) {
	got, expected := j.volume(counter)
	silent := j.changed.of(counter).Latest.Requests == 0 && j.control.of(counter).During.Requests >= fewRequests
	if got < expected/2 && fallsShort(got, expected) && (j.early() || silent) {
		j.await("%s has answered %.0f requests, and %.0f were expected", counter, got, expected)
	}
}

// inUse reports whether one of some routes has traffic without the change.
func (j *judge) inUse(counters ...string) bool {
	return max(j.changed.of(counters...).Before.Requests, j.control.of(counters...).During.Requests) >= someRequests
}

// early reports whether a route that is in use may have had no request yet by chance.
func (j *judge) early() bool {
	return j.changed.reported > 0 && j.changed.millis < uint64(quietPatience.Milliseconds())
}

// awaitRequests waits for a route to answer, if those that had its requests before are in use. The first answers may be
// to requests that came before the change, so some must be recent.
func (j *judge) awaitRequests(name string, counts Windows[Answers], from ...string) {
	answers := counts.During.Requests >= fewRequests && counts.Latest.Requests > 0 && j.changed.settled > 0
	if !answers && j.early() && j.inUse(from...) {
		j.await("%s has had %d requests so far", name, counts.During.Requests)
	}
}

// failuresMoved reports whether a route has lost about as many failures as another now has, which took requests from it.
func (j *judge) failuresMoved(from string, taker Answers) bool {
	old := j.changed.of(from)
	usual := old.Before.Plus(j.control.of(from).During).failures().fraction()
	expected := usual * float64(old.During.Requests+taker.Requests)
	return expected-float64(old.During.failures().bad) > float64(taker.failures().bad)/2
}

// heirs judges a route together with those that get its requests, because these do not count them apart.
func (j *judge) heirs(r effect.Route) {
	all := slices.Compact(slices.Sorted(slices.Values(append([]string{r.Counter}, r.To...))))
	with, without := j.changed.of(all...), j.control.of(all...)
	own := j.changed.of(r.Counter).Before.Plus(j.control.of(r.Counter).During)
	weight := share{own.Requests, with.Before.Requests + without.During.Requests}.fraction()
	name := r.Counter + " and what replaces it (" + strings.Join(r.To[:min(len(r.To), 3)], ", ") + ")"
	j.failures(trial{name: name, counts: with, past: with.Before, control: without, weight: weight}, r.Counter)
	if _, expected := j.volume(r.Counter); j.early() && (expected < manyRequests || j.changed.settled == 0) {
		j.await("few of the requests of %s have come so far", r.Counter)
	}
}

// volume returns how many requests a route and those that take from it have answered, and how many it would have
// answered well without the change.
func (j *judge) volume(counter string) (got, expected float64) {
	got = float64(j.changed.of(counter).During.Requests)
	for _, r := range j.watch.Effect.Routes {
		if r.Counter != counter && slices.Contains(r.From, counter) {
			got += float64(j.changed.of(r.Counter).During.Requests)
		}
	}
	good := func(w Windows[Answers]) (before, during uint64) {
		return less(w.Before.Requests, w.Before.failures().bad), less(w.During.Requests, w.During.failures().bad)
	}
	before, _ := good(j.changed.of(counter))
	controlBefore, controlDuring := good(j.control.of(counter))
	return got, j.expected(before, controlBefore, controlDuring)
}

// expected returns how many events the changed edges would have counted without the change: as many as before, with
// the trend of the other edges.
func (j *judge) expected(before, controlBefore, controlDuring uint64) float64 {
	rate := func(n uint64, c Counts) float64 { return float64(n) / float64(max(c.Millis, 1)) }
	own, others := rate(before, j.changed.whole.Before), rate(controlDuring, j.control.whole.During)
	switch {
	case j.changed.whole.Before.Millis == 0:
		own = others
	case controlBefore >= manyRequests:
		own *= others / rate(controlBefore, j.control.whole.Before)
	case controlBefore >= someRequests:
		own = min(own, others)
	}
	return own * float64(j.changed.whole.During.Millis)
}

// lostRequests looks for requests that no longer reach a route. It takes a fall of the route's own count, and as many
// events of the kind that the change can cause. So events that others cause, such as stray requests without a route,
// are no harm by themselves, and hide none.
func (j *judge) lostRequests(r effect.Route, signal projector.Signal, what string, events uint64) {
	if !j.looksAt(signal) || !j.inUse(r.Counter) {
		return
	}
	got, expected := j.volume(r.Counter)
	lost := expected - got
	control := j.control.of(r.Counter).During.Requests
	switch {
	case lost >= expected/4 && fallsShort(got, expected) && float64(events) >= lost/2 && !j.controlIsLate():
		j.harm(signal, fmt.Sprintf("about %.0f requests for %s %s", lost, r.Counter, what), control == 0, r.Counter)
	case lost > expected/2 && events > 0, j.early() && got < fewRequests:
		j.await("requests for %s may %s", r.Counter, what)
	}
}

// controlIsLate reports whether the reports of the other edges are missing or too old to rule out an outage.
func (j *judge) controlIsLate() bool {
	expected := j.control.reported+j.control.missing > 0
	return expected && !j.overdue() && 4*j.control.millis < 3*max(j.changed.settled, 1)
}

// trial is a comparison of the same requests with and without a change.
type trial struct {
	name    string
	counts  Windows[Answers] // on the edges with the change
	past    Answers          // on these edges before
	control Windows[Answers] // on the other edges
	// weight is the part of the requests that the change affects, by which the tolerance is scaled.
	weight float64
	// inherited means that the failures seem to have come from another route, together with the requests.
	inherited bool
}

// failures judges a trial by the signals for failed requests, and blames the routes with the counters for harm.
func (j *judge) failures(t trial, counters ...string) {
	for _, s := range []struct {
		signal projector.Signal
		what   string
		of     func(Answers) share
	}{
		{projector.ServerErrors, "got a 5xx or no answer", Answers.serverErrors},
		{projector.ClientErrors, "got a 4xx", Answers.clientErrors},
	} {
		is := s.of(t.counts.During)
		if !j.looksAt(s.signal) || is.bad == 0 {
			continue
		}
		what := fmt.Sprintf("%d of %d requests for %s %s", min(is.bad, is.of), is.of, t.name, s.what)
		switch outcome, usual := j.weigh(t, s.of); outcome {
		case harmful, harmfulByPast:
			what = fmt.Sprintf("%s (%.1f%%), against %.1f%% without the change", what, 100*is.fraction(), 100*usual)
			j.harm(s.signal, what, outcome == harmfulByPast, counters...)
		case undecided:
			j.await("%s; more are needed to decide", what)
		case harmless:
		}
	}
}

// outcome is the result of a trial.
type outcome int

const (
	harmless outcome = iota
	undecided
	harmful
	harmfulByPast // there is no control group
)

// tooShortToExcuse reports whether the failures of a past may be those of a change, and not of the edges. A few may be this
// change's own, from before it was proved to be served. And edges that have just started may have known little else than an
// earlier change, which this one replaced before its verdict was due.
func (j *judge) tooShortToExcuse(past share) bool {
	if past.of < fewRequests {
		return past.bad > 0
	}
	millis := j.changed.whole.Before.Millis / uint64(max(j.changed.reported, 1))
	return millis < uint64(Patience.Milliseconds()) && past.fraction() > 0.5
}

// weigh decides whether more requests fail with the change than both before it, which rules out that these edges always
// have more errors, and on the other edges, which rules out an outage. usual is the fraction that fails without it.
func (j *judge) weigh(t trial, of func(Answers) share) (o outcome, usual float64) {
	tolerance := j.policy.Tolerance * t.weight
	// A request that only fails in another way, such as with 503 in place of 404, fares no worse.
	worse := func(a, b Answers) bool {
		excess := of(a).fraction() - of(b).fraction()
		return excess > tolerance && a.failures().fraction()-b.failures().fraction() >= excess/2
	}
	is, control, past := t.counts.During, t.control.During, t.past
	recovered := of(t.control.Before).exceeds(of(control), tolerance) && of(past).fraction() < 2*of(t.control.Before).fraction()
	if recovered {
		past = Answers{} // an outage that has ended on the other edges is no excuse
	}
	hasControl := control.Requests >= fewRequests
	controlComes := !hasControl && (t.control.Before.Requests >= someRequests || j.controlIsLate())
	if j.tooShortToExcuse(of(past)) && (hasControl || controlComes) {
		past = Answers{}
	}
	usual = of(past).fraction()
	if hasControl {
		usual = max(usual, of(control).fraction())
	}
	outage := t.control.Latest.Requests >= fewRequests && of(t.control.Latest).fraction() > 0.5 && !worse(is, t.control.Latest)
	switch {
	case outage, hasControl && !worse(is, control), !hasControl && past.Requests == 0 && j.control.reported+j.control.missing == 0:
		return harmless, usual
	case past.Requests > 0 && !worse(is, past):
		if controlComes && j.early() && of(is).fraction() > 0.5 {
			return undecided, usual
		}
		return harmless, usual
	}

	// Reports are not made at the same time. Without the latest answers, those of the ring are older than the others'.
	settled := of(is.minus(t.counts.Latest))
	needed, neededFailures := float64(critical), uint64(8)
	if j.overdue() && settled.fraction() >= 0.9 {
		needed, neededFailures = lenient, someRequests
	}
	thanPast := settled.evidence(of(past), tolerance) >= needed
	thanControl := settled.evidence(of(control), tolerance) >= needed
	littlePast := past.Requests < manyRequests && settled.bad >= neededFailures && of(past).fraction() <= settled.fraction()/2
	// An outage that has just begun shows in the latest answers of the other edges. One that has ended, in the ring's.
	rise, controlRise := settled.fraction()-of(past).fraction(), of(t.control.Latest).fraction()-of(t.control.Before).fraction()
	begins := controlRise > rise*3/4 || controlRise > rise/4 && !j.overdue()
	ended := t.counts.Latest.Requests > 0 && of(t.counts.Latest).fraction()-usual < (settled.fraction()-usual)/2
	switch {
	case t.inherited || begins || ended || j.controlIsLate():
	case thanControl && (thanPast || littlePast):
		return harmful, usual
	case thanPast && !hasControl && worse(is, control) && (j.overdue() || !controlComes):
		return harmfulByPast, usual
	}

	striking := of(is).fraction()-usual >= t.weight*(1-usual)/4
	significant := of(is).exceeds(of(past), tolerance) || of(is).exceeds(of(control), tolerance) && past.Requests < manyRequests
	if is.Requests < manyRequests || striking || significant {
		return undecided, usual
	}
	return harmless, usual
}
