package traffic

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector/effect"
)

// Report is an edge's answer to its watches.
type Report struct {
	// Counting means that the edge can read its Envoy's statistics. Verdicts do not wait for other edges.
	Counting bool      `json:"counting,omitempty"`
	Watches  []Watched `json:"watches,omitempty"`
}

// MaxReportBytes bounds Report.Bytes.
const MaxReportBytes = 384 << 10

// Bytes returns about how much memory the report takes. Its JSON is not larger.
func (r Report) Bytes() (n int) {
	for _, w := range r.Watches {
		n += w.bytes()
	}
	return n
}

// Watched is the traffic of one edge for one Watch.
type Watched struct {
	Rollout    uint64 `json:"rollout"`
	Generation uint64 `json:"generation"`
	// Routes has the routes that had requests, by counter. A pattern has the sum of those of its routes that answered
	// requests well before, and are not named in the effect. The few of them that look worst also have entries of their own.
	Routes map[string]Windows[Answers] `json:"routes,omitempty"`
	// Whole has the counts of the whole Envoy. Those that the watch does not need are zero.
	Whole Windows[Counts] `json:"whole"`
}

func (w Watched) bytes() int {
	n := 704
	for counter := range w.Routes {
		n += 160 + len(counter)
	}
	return n
}

// Windows has counts for the times that are compared.
type Windows[T any] struct {
	// Before is the last minute or two before the watch's generation.
	Before T `json:"before,omitzero"`
	// Start is the same for the generation with which the rollout began. It is zero if that is the present one.
	Start T `json:"start,omitzero"`
	// During is the time since the generation is served, and Latest the last second or two of that.
	During T `json:"during,omitzero"`
	Latest T `json:"latest,omitzero"`
}

func plus[T interface{ Plus(T) T }](a, b Windows[T]) Windows[T] {
	return Windows[T]{a.Before.Plus(b.Before), a.Start.Plus(b.Start), a.During.Plus(b.During), a.Latest.Plus(b.Latest)}
}

// unlisted returns the key for the sum of a pattern's routes that fail more than before, and have no entry of their own.
func unlisted(pattern string) string { return pattern + "+" }

// report returns the account of a watch, given its part of the latest samples.
func (w *watch) report(latest Sample) Watched {
	whole := func(s Sample) Counts {
		if w.Whole {
			return s.Whole
		}
		return Counts{NoRoute: s.Whole.NoRoute, TLSFailures: s.Whole.TLSFailures, Millis: s.Whole.Millis}
	}
	out := Watched{
		Rollout: w.Rollout, Generation: w.Generation, Routes: map[string]Windows[Answers]{},
		Whole: Windows[Counts]{whole(w.before), whole(w.start), whole(w.during), whole(latest)},
	}
	all := map[string]Windows[Answers]{}
	for _, s := range []Sample{w.before, w.start, w.during} {
		for c := range s.Routes {
			all[c] = Windows[Answers]{w.before.Routes[c], w.start.Routes[c], w.during.Routes[c], latest.Routes[c]}
		}
	}
	for counter := range w.named {
		if counts, ok := all[counter]; ok {
			out.Routes[counter] = counts
			delete(all, counter)
		}
	}
	for _, pattern := range w.patterns {
		w.summarise(pattern, all, out.Routes)
	}
	return out
}

// ranked is a route with a measure of how much it needs an entry of its own.
type ranked struct {
	counter string
	score   float64
}

// summarise adds the entries of a pattern to a report.
func (w *watch) summarise(pattern string, all, report map[string]Windows[Answers]) {
	var serverErrors, clientErrors, silent []ranked
	rank := func(list *[]ranked, counter string, is, was share) {
		if is.fraction() > was.fraction() {
			was.of++ // so that a route without a past is ranked too
			*list = append(*list, ranked{counter, is.evidence(was, 0)})
		}
	}
	for counter, counts := range all {
		if !effect.Matches(pattern, counter) {
			continue
		}
		past := w.origin().Routes[counter]
		if past.Requests > past.failures().bad || w.origin().Whole.Requests == 0 {
			report[pattern] = plus(report[pattern], counts)
		}
		rank(&serverErrors, counter, counts.During.serverErrors(), past.serverErrors())
		rank(&clientErrors, counter, counts.During.clientErrors(), past.clientErrors())
		if counts.Before.Requests >= someRequests && (counts.During.Requests < fewRequests || counts.Latest.Requests == 0) {
			silent = append(silent, ranked{counter, float64(counts.Before.Requests)})
		}
	}
	list := func(routes []ranked, n int) {
		slices.SortFunc(routes, func(a, b ranked) int {
			return cmp.Or(cmp.Compare(b.score, a.score), strings.Compare(a.counter, b.counter))
		})
		for _, r := range routes[:min(len(routes), n)] {
			report[r.counter] = all[r.counter]
		}
	}
	list(serverErrors, 6)
	list(clientErrors, 3)
	list(silent, 2)
	summed := map[string]bool{}
	for _, r := range slices.Concat(serverErrors, clientErrors) {
		if _, listed := report[r.counter]; !listed && !summed[r.counter] {
			summed[r.counter] = true
			report[unlisted(pattern)] = plus(report[unlisted(pattern)], all[r.counter])
		}
	}
}
