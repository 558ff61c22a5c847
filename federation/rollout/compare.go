package rollout

import (
	"fmt"
	"math"
	"slices"

	"github.com/chancery-dev/chancery/projector"
)

// critical is the value of the G statistic from which a difference is significant: p is about 4 in a
// million, one-sided. It is that strict because the same traffic is looked at every second, for each
// signal.
const critical = 20

// inFlight is by how much two of Envoy's counters may differ because they are not read at once.
const inFlight = 3

// group is the traffic of several edges.
type group struct{ during, before Traffic }

func (g *group) add(r Report) { g.during, g.before = g.during.plus(r.During), g.before.plus(r.Before) }

// share is how many of some trials went wrong.
type share struct{ bad, of uint64 }

func (s share) fraction() float64 { return float64(min(s.bad, s.of)) / float64(max(s.of, 1)) }

// exceeds reports whether a share is greater than another by more than the tolerance, and
// significantly so. It uses the G-test of independence (Sokal and Rohlf, Biometry, chapter 17), which
// unlike the z-test does not overrate a few events in the smaller sample.
func (s share) exceeds(o share, tolerance float64) bool {
	pooled := share{min(s.bad, s.of) + min(o.bad, o.of), s.of + o.of}
	return s.fraction()-o.fraction() > tolerance && 2*(s.logLikelihood()+o.logLikelihood()-pooled.logLikelihood()) >= critical
}

func (s share) logLikelihood() float64 {
	p := s.fraction()
	if p == 0 || p == 1 {
		return 0
	}
	return float64(s.of) * (p*math.Log(p) + (1-p)*math.Log(1-p))
}

// comparison compares edges that have a change with those that do not.
type comparison struct {
	projector.RolloutPolicy
	changed, control group
}

// samples returns the size of a sample. TCP has connections only.
func samples(t Traffic) uint64 { return max(t.Requests, t.Connects, t.TLSFailures) }

// references returns what the changed edges are compared with, as far as there is enough of it: the
// others at the same time, which rules out an outage, and themselves before, which rules out that they
// always had other traffic. Their own past is no excuse if all edges failed then, and the others have recovered.
func (c comparison) references() []Traffic {
	all := []Traffic{c.control.during, c.changed.before}
	if past := failed(c.control.before); samples(c.control.during) >= c.MinRequests && past-failed(c.control.during) > c.Tolerance && failed(c.changed.before) < 2*past {
		all = all[:1]
	}
	return slices.DeleteFunc(all, func(t Traffic) bool { return samples(t) < c.MinRequests })
}

// failed returns the fraction of the requests that got a 4xx or a 5xx.
func failed(t Traffic) float64 { return share{t.ServerErrors + t.ClientErrors, t.Requests}.fraction() }

// enough reports whether there is enough traffic to pass a change.
func (c comparison) enough() bool {
	return samples(c.changed.during) >= c.MinRequests && len(c.references()) > 0
}

// harm describes the first signal that is worse with the change, or returns "".
func (c comparison) harm() string {
	for _, s := range projector.Signals() {
		if slices.Contains(c.Ignore, s) {
			continue
		}
		if what := c.signal(s); what != "" {
			return string(s) + ": " + what
		}
	}
	return ""
}

func (c comparison) signal(s projector.Signal) string {
	switch s {
	case projector.ServerErrors:
		// Another team's backend that fails for this ring only must not get the change blamed.
		t := c.changed.during
		if own := (share{t.ServerErrors - min(t.ServerErrors, t.Unrelated), t.Requests}); own.fraction() <= c.Tolerance || own.bad <= inFlight {
			return ""
		}
		return c.failures("requests got a 5xx", func(t Traffic) share { return share{t.ServerErrors, t.Requests} })
	case projector.NoRoute:
		return c.failures("requests had no route", func(t Traffic) share { return share{t.NoRoute, t.Requests} })
	case projector.ClientErrors:
		return c.failures("routed requests got a 4xx", func(t Traffic) share { return share{t.ClientErrors - min(t.ClientErrors, t.NoRoute), t.Requests} })
	case projector.TLSFailures:
		return c.worse("connections failed in the handshake", func(t Traffic) share { return share{t.TLSFailures, t.Connections} })
	case projector.ConnectFailures:
		// Those that ended in a 5xx are judged as such.
		return c.worse("attempts to reach an upstream failed", func(t Traffic) share {
			return share{t.ConnectFailures - min(t.ConnectFailures, t.ServerErrors), samples(t)}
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
func (c comparison) worse(what string, of func(Traffic) share) string {
	is, references := of(c.changed.during), c.references()
	if !c.enough() || slices.ContainsFunc(references, func(t Traffic) bool { return !is.exceeds(of(t), c.Tolerance) }) {
		return ""
	}
	return fmt.Sprintf("%d of %d %s (%.1f%%), against %.1f%% without the change", min(is.bad, is.of), is.of, what, 100*is.fraction(), 100*of(references[0]).fraction())
}

// failures is like worse, unless the requests only fail in another way than before: a new route whose
// backend is not ready yet turns a 404 into a 503.
func (c comparison) failures(what string, of func(Traffic) share) string {
	for _, t := range c.references() {
		if is := c.changed.during; failed(is)-failed(t) < (of(is).fraction()-of(t).fraction())/2 {
			return ""
		}
	}
	return c.worse(what, of)
}

// latency looks at the requests that take at least twice as long as 90% of those without the change.
func (c comparison) latency() string {
	for i := 1; i < len(SlowBounds); i++ {
		if !slices.ContainsFunc(c.references(), func(t Traffic) bool { return share{t.Slower[i-1], t.Timed}.fraction() > 0.1 }) {
			c.Tolerance = max(c.Tolerance, 0.1)
			return c.worse(fmt.Sprintf("requests took over %g ms", SlowBounds[i]), func(t Traffic) share { return share{t.Slower[i], t.Timed} })
		}
	}
	return ""
}

// volume looks at whether the changed edges get less than half of what follows from their rate before
// and the trend of the others.
func (c comparison) volume() string {
	rate := func(t Traffic) float64 { return float64(t.Requests) / float64(max(t.Millis, 1)) }
	if min(c.changed.before.Requests, c.control.before.Requests, c.control.during.Requests) < c.MinRequests {
		return ""
	}
	got := float64(c.changed.during.Requests)
	want := rate(c.changed.before) * float64(c.changed.during.Millis) * min(1, rate(c.control.during)/rate(c.control.before))
	if short := want/2 - got; short <= 0 || short*short < critical*want/2 { // the variance of a count is its mean
		return ""
	}
	return fmt.Sprintf("%.0f requests were answered, and %.0f expected", got, want)
}

// membership looks at whether only the changed edges lost more than half of their healthy endpoints.
func (c comparison) membership() string {
	lost := func(g group) bool { return g.during.Millis > 0 && 2*g.during.Healthy < g.before.Healthy }
	if !lost(c.changed) || c.control.during.Millis == 0 || lost(c.control) {
		return ""
	}
	return fmt.Sprintf("%d endpoints are healthy, against %d before", c.changed.during.Healthy, c.changed.before.Healthy)
}
