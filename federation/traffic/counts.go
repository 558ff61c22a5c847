// Package traffic judges a change by the requests that it affects.
//
// The hub sends each edge a Watch for each rollout. The edge's Meter keeps what its Envoy counted, and makes a Report.
// Judge compares the reports of the edges that have the change with their own past and with the other edges.
//
// The package is pure. docs/platform/rollouts.md describes the gate for operators, and ADR 29 how Envoy counts.
package traffic

// Answers counts the answers that clients got from a route. For a TCP route it counts connections.
type Answers struct {
	Requests     uint64 `json:"n,omitempty"`
	ClientErrors uint64 `json:"4xx,omitempty"`
	// ServerErrors also has the requests that ended without an answer, and the connections that reached no upstream.
	ServerErrors uint64 `json:"5xx,omitempty"`
}

// Plus returns the sum of two counts.
func (a Answers) Plus(b Answers) Answers {
	return Answers{a.Requests + b.Requests, a.ClientErrors + b.ClientErrors, a.ServerErrors + b.ServerErrors}
}

func (a Answers) minus(b Answers) Answers {
	return Answers{less(a.Requests, b.Requests), less(a.ClientErrors, b.ClientErrors), less(a.ServerErrors, b.ServerErrors)}
}

func (a Answers) serverErrors() share { return share{a.ServerErrors, a.Requests} }
func (a Answers) clientErrors() share { return share{a.ClientErrors, a.Requests} }
func (a Answers) failures() share     { return share{a.ServerErrors + a.ClientErrors, a.Requests} }

// less returns a − b, or 0 if that is negative.
func less(a, b uint64) uint64 { return a - min(a, b) }

// SlowBounds are the durations, in milliseconds, by which Counts.Slower counts requests. They are bounds of Envoy's
// default histograms.
var SlowBounds = [...]float64{25, 50, 100, 250, 500, 1000, 2500, 5000, 10000}

// Counts is what whole Envoys did in some time.
type Counts struct {
	Requests        uint64 `json:"requests,omitempty"` // that were answered
	ServerErrors    uint64 `json:"5xx,omitempty"`
	ClientErrors    uint64 `json:"4xx,omitempty"` // including NoRoute
	NoRoute         uint64 `json:"noRoute,omitempty"`
	Connections     uint64 `json:"connections,omitempty"` // from clients
	TLSFailures     uint64 `json:"tlsFailures,omitempty"`
	Connects        uint64 `json:"connects,omitempty"` // to upstreams
	ConnectFailures uint64 `json:"connectFailures,omitempty"`
	// Timed is the number of requests whose duration is known, and Slower how many of them exceeded each of SlowBounds.
	Timed  uint64                  `json:"timed,omitempty"`
	Slower [len(SlowBounds)]uint64 `json:"slower,omitzero"`
	// Healthy is the number of healthy endpoints at the end of the time.
	Healthy uint64 `json:"healthy,omitempty"`
	// Millis is the time. For several Envoys it is the sum of theirs.
	Millis uint64 `json:"millis,omitempty"`
}

// combine applies op to each pair of numbers.
func (c Counts) combine(d Counts, op func(a, b uint64) uint64) Counts {
	for i := range c.Slower {
		c.Slower[i] = op(c.Slower[i], d.Slower[i])
	}
	return Counts{
		Requests: op(c.Requests, d.Requests), NoRoute: op(c.NoRoute, d.NoRoute),
		ServerErrors: op(c.ServerErrors, d.ServerErrors), ClientErrors: op(c.ClientErrors, d.ClientErrors),
		Connections: op(c.Connections, d.Connections), TLSFailures: op(c.TLSFailures, d.TLSFailures),
		Connects: op(c.Connects, d.Connects), ConnectFailures: op(c.ConnectFailures, d.ConnectFailures),
		Timed: op(c.Timed, d.Timed), Slower: c.Slower, Healthy: op(c.Healthy, d.Healthy), Millis: op(c.Millis, d.Millis),
	}
}

// Plus returns the counts of two Envoys together.
func (c Counts) Plus(d Counts) Counts {
	return c.combine(d, func(a, b uint64) uint64 { return a + b })
}

// Since returns what an Envoy has counted since an earlier total.
func (c Counts) Since(earlier Counts) Counts {
	earlier.Healthy = 0
	return c.combine(earlier, less)
}

// then returns the counts of one Envoy in two successive times.
func (c Counts) then(d Counts) Counts {
	if d.Millis > 0 {
		c.Healthy = 0
	}
	return c.Plus(d)
}

func (c Counts) answers() Answers { return Answers{c.Requests, c.ClientErrors, c.ServerErrors} }

// Sample is what one Envoy counted in some time. Whole.Millis says how long that was.
type Sample struct {
	// Routes has the routes that had requests, by the name of their counter; see effect.Route.
	Routes map[string]Answers
	Whole  Counts
}

// add adds a later sample, or the part of it that a test selects. A nil test selects all routes.
func (s *Sample) add(later Sample, selects func(counter string) bool) {
	if s.Routes == nil {
		s.Routes = map[string]Answers{}
	}
	s.Whole = s.Whole.then(later.Whole)
	for counter, a := range later.Routes {
		if selects == nil || selects(counter) {
			s.Routes[counter] = s.Routes[counter].Plus(a)
		}
	}
}

// halve halves the counts, and forgets the routes that have none left.
func (s *Sample) halve() {
	half := func(n, _ uint64) uint64 { return n/2 + n&(n/2)&1 } // rounds to even, so small counts are not biased
	healthy := s.Whole.Healthy
	s.Whole = s.Whole.combine(s.Whole, half)
	s.Whole.Healthy = healthy
	for counter, a := range s.Routes {
		s.Routes[counter] = Answers{half(a.Requests, 0), half(a.ClientErrors, 0), half(a.ServerErrors, 0)}
		if a.Requests <= 1 {
			delete(s.Routes, counter)
		}
	}
}
