package traffic

import (
	"fmt"
	"slices"

	"github.com/chancery-dev/chancery/projector"
)

// wholeEnvoys judges a change by the signals of whole Envoys. As for a route, the ring's latest counts do not decide,
// and those of the other edges can show that an outage has begun.
func (j *judge) wholeEnvoys() {
	all := comparison{j.policy, j.changed.whole, j.control.whole}
	settled := all
	settled.changed.During = all.changed.During.Since(all.changed.Latest)
	latest := settled
	latest.control.During = all.control.Latest
	if j.early() && j.changed.settled == 0 && all.changed.During.Requests > 0 {
		j.await("the first requests are being counted")
	}
	for _, s := range projector.Signals() {
		what := all.signal(s)
		if what == "" || s == projector.NoRoute && !j.routedLess() {
			continue
		}
		hasLatest := trials(all.control.Latest) >= j.policy.MinRequests && s != projector.Latency
		if j.controlIsLate() || settled.signal(s) == "" || hasLatest && latest.signal(s) == "" || j.outageBegins() {
			j.await("%s; more are needed to decide", what)
			continue
		}
		j.harm(s, what, trials(all.control.During) < j.policy.MinRequests)
	}
}

// outageBegins reports whether requests have just begun to fail on the edges without the change.
func (j *judge) outageBegins() bool {
	control := j.control.whole
	return !j.overdue() && control.Latest.answers().serverErrors().exceeds(control.Before.answers().serverErrors(), j.policy.Tolerance)
}

// routedLess reports whether fewer requests find a route than would without the change. Stray requests do not cause that.
func (j *judge) routedLess() bool {
	routed := func(c Counts) uint64 { return less(c.Requests, c.NoRoute) }
	changed, control := j.changed.whole, j.control.whole
	withTrend := j.expected(routed(changed.Before), routed(control.Before), routed(control.During))
	asBefore := j.expected(routed(changed.Before), 0, routed(control.During))
	return fallsShort(float64(routed(changed.During)), min(withTrend, asBefore))
}

// comparison compares whole Envoys that have a change with those that do not.
type comparison struct {
	projector.RolloutPolicy
	changed, control Windows[Counts]
}

// trials returns the size of a sample. TCP has connections only.
func trials(c Counts) uint64 { return max(c.Requests, c.Connects, c.TLSFailures) }

// failed returns the fraction of the requests that got a 4xx or a 5xx.
func failed(c Counts) float64 { return c.answers().failures().fraction() }

// references returns the counts that the changed edges are compared with, as far as they are large enough: those of the
// other edges at the same time, and their own before. Their own are no excuse if all edges failed then, and the others
// have recovered.
func (c comparison) references() []Counts {
	all := []Counts{c.control.During, c.changed.Before}
	past := failed(c.control.Before)
	recovered := trials(c.control.During) >= c.MinRequests && past-failed(c.control.During) > c.Tolerance
	if recovered && failed(c.changed.Before) < 2*past {
		all = all[:1]
	}
	return slices.DeleteFunc(all, func(t Counts) bool { return trials(t) < c.MinRequests })
}

// signal describes how a signal is worse with the change. It returns "" if it is not, or if the policy ignores it.
func (c comparison) signal(s projector.Signal) string {
	if slices.Contains(c.Ignore, s) {
		return ""
	}
	switch s {
	case projector.ServerErrors:
		return c.failures("requests got a 5xx", func(t Counts) share { return share{t.ServerErrors, t.Requests} })
	case projector.NoRoute:
		return c.failures("requests had no route", func(t Counts) share { return share{t.NoRoute, t.Requests} })
	case projector.ClientErrors:
		return c.failures("routed requests got a 4xx", func(t Counts) share {
			return share{less(t.ClientErrors, t.NoRoute), less(t.Requests, t.NoRoute)}
		})
	case projector.TLSFailures:
		return c.worse("connections failed in the handshake", func(t Counts) share { return share{t.TLSFailures, t.Connections} })
	case projector.ConnectFailures:
		// Those that ended in a 5xx are judged as such.
		return c.worse("attempts to reach an upstream failed", func(t Counts) share {
			return share{less(t.ConnectFailures, t.ServerErrors), trials(t)}
		})
	case projector.Latency:
		return c.latency()
	case projector.Volume:
		return c.volume()
	case projector.Membership:
		return c.membership()
	}
	return ""
}

// worse describes a share that exceeds that of all references, or returns "".
func (c comparison) worse(what string, of func(Counts) share) string {
	is, references := of(c.changed.During), c.references()
	if trials(c.changed.During) < c.MinRequests || len(references) == 0 {
		return ""
	}
	if slices.ContainsFunc(references, func(t Counts) bool { return !is.exceeds(of(t), c.Tolerance) }) {
		return ""
	}
	return fmt.Sprintf("%d of %d %s (%.1f%%), against %.1f%% without the change",
		min(is.bad, is.of), is.of, what, 100*is.fraction(), 100*of(references[0]).fraction())
}

// failures is like worse, unless the requests only fail in another way than before: a new route whose backend is not
// ready yet turns a 404 into a 503.
func (c comparison) failures(what string, of func(Counts) share) string {
	is := c.changed.During
	for _, t := range c.references() {
		if failed(is)-failed(t) < (of(is).fraction()-of(t).fraction())/2 {
			return ""
		}
	}
	return c.worse(what, of)
}

// latency looks at the requests that take at least twice as long as 90% of those without the change.
func (c comparison) latency() string {
	for i := 1; i < len(SlowBounds); i++ {
		if !slices.ContainsFunc(c.references(), func(t Counts) bool { return share{t.Slower[i-1], t.Timed}.fraction() > 0.1 }) {
			c.Tolerance = max(c.Tolerance, 0.1)
			return c.worse(fmt.Sprintf("requests took over %g ms", SlowBounds[i]), func(t Counts) share { return share{t.Slower[i], t.Timed} })
		}
	}
	return ""
}

// volume looks at whether the changed edges get less than half of what follows from their rate before and the trend of
// the others.
func (c comparison) volume() string {
	rate := func(t Counts) float64 { return float64(t.Requests) / float64(max(t.Millis, 1)) }
	if min(c.changed.Before.Requests, c.control.Before.Requests, c.control.During.Requests) < max(c.MinRequests, 1) {
		return ""
	}
	got := float64(c.changed.During.Requests)
	want := rate(c.changed.Before) * float64(c.changed.During.Millis) * min(1, rate(c.control.During)/rate(c.control.Before))
	if !fallsShort(got, want/2) {
		return ""
	}
	return fmt.Sprintf("%.0f requests were answered, and %.0f expected", got, want)
}

// membership looks at whether only the changed edges lost more than half of their healthy endpoints.
func (c comparison) membership() string {
	lost := func(w Windows[Counts]) bool { return w.During.Millis > 0 && 2*w.During.Healthy < w.Before.Healthy }
	if !lost(c.changed) || c.control.During.Millis == 0 || lost(c.control) {
		return ""
	}
	return fmt.Sprintf("%d endpoints are healthy, against %d before", c.changed.During.Healthy, c.changed.Before.Healthy)
}
