package traffic_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/effect"
	"github.com/chancery-dev/chancery/projector/write/envoy"
)

const (
	tick  = 100 * time.Millisecond
	soak  = 2 * time.Second
	web   = "east/shop/web"
	fresh = "east/shop/fresh"
	other = "east/blog/all"
)

var (
	policy = projector.RolloutPolicy{MinRequests: 20, Tolerance: 0.01}

	webKey  = ledger.ObjectKey{Cluster: "east", Kind: "Mapping", Namespace: "shop", Name: "web"}
	altered = []effect.Route{{Counter: web, Source: webKey, From: []string{web}}}
	removed = []effect.Route{{Counter: web, Source: webKey, Unrouted: true}}
	takes   = []effect.Route{{Counter: other}, {Counter: fresh, From: []string{other}}}
	yields  = []effect.Route{{Counter: other}, {Counter: web, To: []string{other}}}
	guarded = []effect.Route{{Counter: web, Source: webKey, From: []string{web}, Refuses: true}}
	narrows = []effect.Route{{Counter: web, Source: webKey, From: []string{web}, Unrouted: true}}
	renamed = []effect.Route{{Counter: fresh, From: []string{web}}, {Counter: web, To: []string{fresh}}}
	all     = []effect.Route{{Counter: "*", From: []string{"*"}}}
	many    = []effect.Route{{Counter: "east/shop/*", From: []string{"east/shop/*"}}}
)

// flow is a stream of requests.
type flow struct {
	counter string  // "" if they have no route
	rate    float64 // a second
	fails   float64 // the fraction that gets the status
	status  int     // 503 unless set, or one of the constants below
	takes   time.Duration
	exact   bool // there is no chance in when they come
}

// Ways to fail without a status.
const (
	handshake = -1 - iota
	hangs     // for longer than the test
	abandoned
)

// moment is where and when requests are made.
type moment struct {
	canary  bool
	changed bool          // the edge serves the change
	since   time.Duration // since the rollout began; negative before
}

type edge struct {
	traffic.Meter
	sample traffic.Sample
	phase  int            // of its samples, in ticks
	sent   traffic.Report // as the hub has it
}

// world is a canary and another edge, whose samples, proofs and reports are all late by different times.
type world struct {
	random     *rand.Rand
	regular    bool // requests come at equal intervals
	edges      [2]edge
	now        time.Time
	ticks      int
	generation uint64
}

func newWorld(seed uint64) *world {
	w := &world{random: rand.New(rand.NewPCG(seed, 0)), regular: seed%4 == 0}
	for i := range w.edges {
		w.edges[i].phase = w.random.IntN(5)
	}
	return w
}

func (w *world) arrivals(f flow) (n int) {
	mean := f.rate * tick.Seconds()
	if w.regular || f.exact {
		return int(mean*float64(w.ticks+1)) - int(mean*float64(w.ticks))
	}
	for limit, p := math.Exp(-mean), w.random.Float64(); p > limit; p *= w.random.Float64() {
		n++
	}
	return n
}

func (w *world) request(s *traffic.Sample, f flow) {
	status := 200
	if w.random.Float64() < f.fails {
		status = cmp.Or(f.status, 503)
	}
	a := traffic.Answers{Requests: 1}
	switch {
	case f.counter == "":
		return
	case status == handshake:
		s.Whole.TLSFailures++
		return
	case status == hangs:
		s.Whole.Open++
		return
	case status == abandoned:
		a = traffic.Answers{Abandoned: 1}
	case status >= 500:
		a.ServerErrors++
	case status >= 400:
		a.ClientErrors++
	case status >= 300:
		a.Redirects++
	}
	for i, bound := range envoy.SlowBounds {
		if status == 200 && f.takes >= bound {
			a.Slower[i]++
		}
	}
	s.Routes[f.counter] = s.Routes[f.counter].Plus(a)
}

func (w *world) step(flows func(moment) []flow, since time.Duration, changed bool) {
	w.now, w.ticks = w.now.Add(tick), w.ticks+1
	for i := range w.edges {
		e := &w.edges[i]
		if e.sample.Routes == nil {
			e.sample.Routes = map[string]traffic.Answers{}
		}
		for _, f := range flows(moment{canary: i == 0, changed: i == 0 && changed, since: since}) {
			for range w.arrivals(f) {
				w.request(&e.sample, f)
			}
		}
		e.sample.Whole.Millis += uint64(tick.Milliseconds())
		switch (w.ticks + e.phase) % 5 {
		case 0:
			e.Add(e.sample, w.now)
			e.sample = traffic.Sample{}
		case 1 + 3*i:
			e.sent = e.Report()
		}
	}
}

func (w *world) idle(flows func(moment) []flow, d time.Duration) {
	for left := d; left > 0; left -= tick {
		w.step(flows, -left, false)
	}
}

// rollOut serves a change on the canary until it has soaked and the verdict is not pending, or until it does harm. Other
// rollouts make a new generation every 300 ms.
func (w *world) rollOut(p projector.RolloutPolicy, watch traffic.Watch, flows func(moment) []flow, soak time.Duration) (traffic.Verdict, time.Duration) {
	w.generation++
	watch.Rollout, watch.Generation = w.generation, w.generation
	proof := [2]int{w.random.IntN(3), w.random.IntN(8)}
	asked := [2]int{w.random.IntN(12), w.random.IntN(12)}
	defer func() {
		w.generation++
		for i := range w.edges {
			w.edges[i].Serve(w.generation, w.now)
			w.edges[i].Watch(nil)
		}
	}()
	for n := 0; ; n++ {
		if n%3 == 2 {
			w.generation++
		}
		for i := range w.edges {
			if n >= proof[i] {
				w.edges[i].Serve(w.generation, w.now)
			}
			if n >= asked[i] {
				w.edges[i].Watch([]traffic.Watch{watch})
			}
		}
		waited := time.Duration(n) * tick
		w.step(flows, waited, true)
		v := traffic.Judge(p, watch, traffic.Groups{Ring: []traffic.Report{w.edges[0].sent}, Others: []traffic.Report{w.edges[1].sent, {}}}, waited)
		if v.Harm != "" || waited >= soak && !v.Pending {
			return v, waited
		}
	}
}

func seeds() uint64 {
	if os.Getenv("CHANCERY_SOAK") != "" {
		return 2000
	}
	return 16
}

func when(condition bool, value float64) float64 {
	if condition {
		return value
	}
	return 0
}

// noise is traffic that no change of shop affects: a busy route, and neighbours that begin to fail and to hang on the
// canary with the rollout.
func noise(m moment) []flow {
	return []flow{
		{counter: "east/news/busy", rate: 150},
		{counter: "east/news/bad", rate: 48, fails: when(m.canary && m.since >= 0, 1)},
		{counter: "east/news/slow", rate: 10, fails: when(m.canary && m.since >= 0, 1), status: hangs},
	}
}

// siblings are other routes of shop.
func siblings(n int, rate, fails float64) (out []flow) {
	for i := range n {
		out = append(out, flow{counter: fmt.Sprint("east/shop/", i), rate: rate, fails: fails})
	}
	return out
}

// either returns a flow with the change, and another without.
func either(m moment, with, without flow) flow {
	if m.changed {
		return with
	}
	return without
}

type scenario struct {
	routes  []effect.Route
	flows   func(moment) []flow
	harm    string        // a part of its description; "" for none
	history time.Duration // before the change; 30 s unless set
	soak    time.Duration
	alone   bool // there is no noise
}

const (
	errors5xx = "got a 5xx"
	turned    = "got an error or no answer"
	stopped   = "hang, or do not arrive"
	slow      = "took over"
)

// failing returns a scenario in which the change gives all requests of a route another outcome.
func failing(routes []effect.Route, rate float64, status int, harm string) scenario {
	return scenario{routes: routes, harm: harm, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: rate, fails: when(m.changed, 1), status: status}}
	}}
}

// slowed returns a scenario in which the change makes requests take longer. None ends until the first slow ones do.
func slowed(rate float64, before, after time.Duration, harm string) scenario {
	return scenario{routes: altered, harm: harm, flows: func(m moment) []flow {
		gap := m.changed && m.since > before && m.since < after
		return []flow{either(m, flow{counter: web, rate: when(!gap, rate), takes: after}, flow{counter: web, rate: rate, takes: before})}
	}}
}

// misbehaving is a client that sends the canary whatever does not succeed, once it has the change.
func misbehaving(m moment) []flow {
	return []flow{
		{counter: web, rate: when(m.changed, 10), fails: 1, status: 404},
		{counter: web, rate: when(m.changed, 10), fails: 1, status: 302},
		{counter: web, rate: when(m.changed, 10), fails: 1, status: abandoned},
		{counter: web, rate: when(m.changed, 10), takes: time.Minute},
	}
}

var scenarios = map[string]scenario{
	"every request of a quiet route fails": {routes: altered, harm: errors5xx, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 2, fails: when(m.changed, 1)}}
	}},
	"it fails soon after the edges started": {routes: altered, harm: errors5xx, history: time.Second, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 4, fails: when(m.changed, 1)}}
	}},
	"the canary has known only the bad change before it": {
		routes: altered, harm: errors5xx, history: 3 * time.Second,
		flows: func(m moment) []flow { return []flow{{counter: web, rate: 50, fails: when(m.canary, 1)}} },
	},
	"the canary has known little else": {
		routes: altered, harm: errors5xx, history: 5 * time.Second,
		flows: func(m moment) []flow {
			return []flow{{counter: web, rate: 2, fails: when(m.canary && m.since > -4*time.Second, 1)}}
		},
	},
	"the canary's last seconds were those of a bad change": {
		routes: altered, harm: errors5xx, history: time.Minute,
		flows: func(m moment) []flow {
			return []flow{{counter: web, rate: 50, fails: when(m.canary && m.since > -12*time.Second, 1)}}
		},
	},
	"only the canary has its requests": {routes: altered, harm: errors5xx, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: when(m.canary, 2), fails: when(m.changed, 1)}}
	}},
	"it was flaky before": {routes: altered, harm: errors5xx, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 2, fails: 0.1 + when(m.changed, 1)}}
	}},
	"its requests time out after 3 s": {routes: altered, harm: errors5xx, flows: func(m moment) []flow {
		hangs := m.changed && m.since > 600*time.Millisecond && m.since < 3*time.Second
		return []flow{{counter: web, rate: when(!hangs, 50), fails: when(m.changed && m.since >= 3*time.Second, 1)}}
	}},
	"after an outage that has ended": {routes: altered, harm: errors5xx, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 2, fails: when(m.changed || m.since < 0, 1)}}
	}},
	"a tenth of a busy route fails": {routes: altered, harm: errors5xx, soak: 5 * time.Second, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 100, fails: when(m.changed, 0.1)}}
	}},
	"its requests are refused":          failing(altered, 2, 403, turned),
	"the backend redirects them":        failing(altered, 2, 302, "were redirected"),
	"its handshakes fail":               failing(altered, 2, handshake, "failed in the handshake"),
	"its requests hang":                 failing(altered, 2, hangs, stopped),
	"those of a busy route hang":        failing(altered, 200, hangs, stopped),
	"its clients give up":               failing(altered, 2, abandoned, turned),
	"they do, and it gives up a host":   failing(narrows, 2, abandoned, turned),
	"a new login answers with a 5xx":    failing(guarded, 2, 500, errors5xx),
	"clients give up behind the login":  failing(guarded, 2, abandoned, turned),
	"a quick route takes 2 s":           slowed(2, 0, 2*time.Second, slow),
	"a busy one does":                   slowed(100, 0, 2*time.Second, slow),
	"it took 300 ms, and now takes 2 s": slowed(2, 300*time.Millisecond, 2*time.Second, slow),
	"only the canary has requests, and they hang": {routes: altered, harm: stopped, alone: true, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: when(m.canary, 2), fails: when(m.changed, 1), status: hangs}}
	}},
	"one client waits for each answer, and gives up after 3 s": {routes: altered, harm: turned, flows: func(m moment) []flow {
		due := m.since%(3*time.Second) == time.Second
		if m.since < 0 {
			return []flow{{counter: web, rate: 2}}
		}
		return []flow{{counter: web, rate: when(due, 10), fails: when(m.changed, 1), status: abandoned, exact: true}}
	}},
	"its clients came only seconds ago, and hang": {routes: altered, harm: stopped, history: time.Minute, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: when(m.since > -6*time.Second, 2), fails: when(m.changed, 1), status: hangs, exact: true}}
	}},
	"a slow route hangs": {routes: altered, harm: stopped, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 20, takes: time.Second, fails: when(m.changed && m.since > time.Second, 1), status: hangs}}
	}},
	"a renamed route hangs": {routes: renamed, harm: stopped, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 2, fails: when(m.changed, 1), status: hangs}}
	}},
	"one of many altered routes answers 404": {routes: many, harm: turned, flows: func(m moment) []flow {
		return append(siblings(30, 7, 0.02), flow{counter: web, rate: 4, fails: when(m.changed, 1), status: 404})
	}},
	"a client earns 404 on the other edges, to hide harm": {routes: altered, harm: errors5xx, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 8, fails: when(m.changed, 0.5)}, {counter: web, rate: when(!m.canary, 40), fails: 1, status: 404}}
	}},
	"a new route takes requests and fails them": {routes: takes, harm: errors5xx, flows: func(m moment) []flow {
		return []flow{{counter: other, rate: 100, fails: 0.03}, either(m, flow{counter: fresh, rate: 2, fails: 1}, flow{counter: other, rate: 2})}
	}},
	"one of many altered routes fails": {routes: many, harm: errors5xx, flows: func(m moment) []flow {
		return append(siblings(30, 7, 0.02), flow{counter: web, rate: 2, fails: when(m.changed, 1)})
	}},
	"many very quiet routes fail": {routes: many, harm: errors5xx, flows: func(m moment) []flow {
		return siblings(30, 0.15, when(m.changed, 1))
	}},
	"the platform breaks a route": {routes: all, alone: true, harm: errors5xx, flows: func(m moment) []flow {
		return []flow{{counter: other, rate: 100}, {counter: web, rate: 30, fails: when(m.changed, 1)}}
	}},

	"a good change": {routes: altered, flows: func(moment) []flow { return []flow{{counter: web, rate: 2}} }},
	"a flaky route": {routes: altered, soak: 20 * time.Second, flows: func(moment) []flow {
		return []flow{{counter: web, rate: 10, fails: 0.3}}
	}},
	"it failed before too": {routes: altered, soak: 10 * time.Second, flows: func(moment) []flow {
		return []flow{{counter: web, rate: 20, fails: 1}}
	}},
	"the canary always has more errors": {routes: altered, soak: 20 * time.Second, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 20, fails: when(m.canary, 0.3)}}
	}},
	"the canary has long failed all its requests": {routes: altered, history: time.Minute, soak: 10 * time.Second, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 20, fails: when(m.canary, 1)}}
	}},
	"it has failed since the edges started": {routes: altered, history: 3 * time.Second, soak: 10 * time.Second, flows: func(moment) []flow {
		return []flow{{counter: web, rate: 20, fails: 1}}
	}},
	"an outage begins with the rollout": {routes: altered, soak: 10 * time.Second, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 200, fails: when(m.since > 500*time.Millisecond, 1)}}
	}},
	"an outage of a quiet route": {routes: altered, soak: 10 * time.Second, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 2, fails: when(m.since >= 0, 1)}}
	}},
	"a short outage": {routes: altered, soak: 10 * time.Second, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 200, fails: when(m.since >= 0 && m.since < time.Second, 1)}}
	}},
	"an outage of many routes": {routes: many, soak: 10 * time.Second, flows: func(m moment) []flow {
		return siblings(30, 5, when(m.since > time.Second, 1))
	}},
	"an outage while the platform changes": {routes: all, alone: true, soak: 10 * time.Second, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 200, fails: when(m.since > 500*time.Millisecond, 1)}}
	}},
	"a new route turns 404 into 503": {routes: []effect.Route{{Counter: fresh}}, flows: func(m moment) []flow {
		return []flow{either(m, flow{counter: fresh, rate: 20, fails: 1}, flow{rate: 20})}
	}},
	"it does so beside many altered routes": {routes: many, soak: 10 * time.Second, flows: func(m moment) []flow {
		return append(siblings(10, 5, 0), either(m, flow{counter: fresh, rate: 20, fails: 1}, flow{rate: 20}))
	}},
	"it turns a default route's 404 into 503": {routes: takes, soak: 10 * time.Second, flows: func(m moment) []flow {
		notFound := flow{counter: other, rate: 20, fails: 1, status: 404}
		return []flow{notFound, either(m, flow{counter: fresh, rate: 20, fails: 1}, notFound)}
	}},
	"it takes the requests that failed before": {routes: takes, soak: 10 * time.Second, flows: func(m moment) []flow {
		return []flow{{counter: other, rate: 100}, either(m, flow{counter: fresh, rate: 10, fails: 1}, flow{counter: other, rate: 10, fails: 1})}
	}},
	"the route that it takes from begins to fail": {routes: takes, soak: 10 * time.Second, flows: func(m moment) []flow {
		return []flow{{counter: other, rate: 100, fails: when(m.changed, 1)}, either(m, flow{counter: fresh, rate: 5}, flow{counter: other, rate: 5})}
	}},
	"a rule is deleted, and its requests fall to a route that fails": {routes: yields, flows: func(m moment) []flow {
		return []flow{either(m, flow{counter: other, rate: 20, fails: 1}, flow{counter: web, rate: 20})}
	}},
	"a route in use is removed":           failing(removed, 20, hangs, ""),
	"it gives up the host that is in use": failing(narrows, 20, hangs, ""),
	"a new login refuses everybody":       failing(guarded, 20, 401, ""),
	"it redirects everybody":              failing(guarded, 20, 302, ""),
	"it wants a client's certificate":     failing(guarded, 20, handshake, ""),
	"requests take a little longer":       slowed(20, 400*time.Millisecond, 600*time.Millisecond, ""),
	"the backend needs 3 s to warm up": {routes: altered, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: when(!m.changed || m.since > 3*time.Second, 50)}}
	}},
	"all requests hang, with or without it": {routes: altered, soak: 10 * time.Second, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 200, fails: when(m.since > 500*time.Millisecond, 1), status: abandoned}}
	}},
	"the backend slows down for all edges": {routes: altered, soak: 10 * time.Second, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: 20, takes: time.Duration(when(m.since > 0, float64(2*time.Second)))}}
	}},
	"a very quiet route": {routes: altered, history: time.Minute, flows: func(moment) []flow { return []flow{{counter: web, rate: 0.4}} }},
	"its clients leave": {routes: altered, soak: 10 * time.Second, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: when(m.since < 0, 20)}}
	}},
	"its clients moved to another edge a while ago": {routes: altered, history: time.Minute, flows: func(m moment) []flow {
		return []flow{{counter: web, rate: when(m.canary == (m.since < -12*time.Second), 20)}}
	}},
	"the load balancer sends the canary a fifth": {routes: altered, soak: 20 * time.Second, flows: func(m moment) []flow {
		return []flow{either(m, flow{counter: web, rate: 4}, flow{counter: web, rate: 20 + when(m.since >= 0, 16)})}
	}},
	"a client misbehaves": {routes: altered, soak: 20 * time.Second, flows: func(m moment) []flow {
		return append(misbehaving(m), flow{counter: web, rate: 2})
	}},
	"it does while the traffic halves": {routes: altered, soak: 20 * time.Second, flows: func(m moment) []flow {
		return append(misbehaving(m), flow{counter: web, rate: 10 + when(m.since < 0, 10)})
	}},
	"it does while the traffic doubles elsewhere": {routes: altered, soak: 20 * time.Second, flows: func(m moment) []flow {
		return append(misbehaving(m), flow{counter: web, rate: 10 + when(m.since > 0 && !m.canary, 10)})
	}},
	"it does while the canary gets half": {routes: altered, soak: 20 * time.Second, flows: func(m moment) []flow {
		return append(misbehaving(m), flow{counter: web, rate: 20 - when(m.changed, 10)})
	}},
}

func TestScenarios(t *testing.T) {
	for name, s := range scenarios {
		t.Run(name, func(t *testing.T) {
			flows := func(m moment) []flow {
				if s.alone {
					return s.flows(m)
				}
				return append(noise(m), s.flows(m)...)
			}
			for seed := range seeds() {
				w := newWorld(seed)
				w.idle(flows, cmp.Or(s.history, 30*time.Second))
				e := effect.Effect{Routes: s.routes, Handshakes: true}
				v, took := w.rollOut(policy, traffic.Watch{Effect: e}, flows, cmp.Or(s.soak, soak))
				if (v.Harm == "") != (s.harm == "") || !strings.Contains(v.Harm.String(), s.harm) || took > traffic.Patience {
					t.Errorf("seed %d: after %s: %+v", seed, took, v)
				}
			}
		})
	}
}

// TestOneBadChangeAfterAnother: the failures of earlier changes excuse no later one, and get no good one held.
func TestOneBadChangeAfterAnother(t *testing.T) {
	for seed := range seeds() / 4 {
		w, bad, status := newWorld(seed), false, []int{503, 404, hangs, abandoned}[seed%4]
		flows := func(m moment) []flow {
			return []flow{{counter: web, rate: 2, fails: when(m.changed && bad, 1), status: status}}
		}
		w.idle(flows, 10*time.Second)
		for round := range 25 {
			bad = round < 20
			v, took := w.rollOut(policy, traffic.Watch{Effect: effect.Effect{Routes: altered}}, flows, soak)
			if (v.Harm != "") != bad || bad && (v.Doubtful || !slices.Equal(v.Objects, []ledger.ObjectKey{webKey})) {
				t.Fatalf("seed %d, round %d: after %s: %+v", seed, round, took, v)
			}
			w.idle(flows, time.Duration(round%2)*time.Second)
		}
	}
}

func TestGoodChangesAreQuick(t *testing.T) {
	for rate, limit := range map[float64]time.Duration{0: soak + 500*time.Millisecond, 50: 2 * soak} {
		for seed := range seeds() {
			w := newWorld(seed)
			flows := func(m moment) []flow { return append(noise(m), flow{counter: web, rate: rate}) }
			w.idle(flows, 5*time.Second)
			v, took := w.rollOut(policy, traffic.Watch{Effect: effect.Effect{Routes: altered}}, flows, soak)
			if v.Harm != "" || v.Enough != (rate > 0) || took > limit {
				t.Errorf("%g requests a second, seed %d: after %s: %+v", rate, seed, took, v)
			}
		}
	}
}

// second adds a second in which a route had 100 requests.
func second(m *traffic.Meter, now *time.Time, generation, failures uint64) {
	*now = now.Add(time.Second)
	m.Serve(generation, *now)
	routes := map[string]traffic.Answers{web: {Requests: 100, ServerErrors: failures}}
	m.Add(traffic.Sample{Routes: routes, Whole: traffic.Counts{Millis: 1000}}, *now)
}

func TestEarlierRingsStillShowHarm(t *testing.T) {
	var first, next traffic.Meter
	var now, same time.Time
	watch := traffic.Watch{Rollout: 1, Effect: effect.Effect{Routes: altered}}
	for generation := range uint64(4) {
		if watch.Generation = generation; generation >= 2 {
			first.Watch([]traffic.Watch{watch})
			next.Watch([]traffic.Watch{watch})
		}
		for range 20 {
			second(&first, &now, generation, 100*(generation/2))
			second(&next, &same, generation, 0)
		}
	}
	v := traffic.Judge(policy, watch, traffic.Groups{Ring: []traffic.Report{next.Report()}, Earlier: []traffic.Report{first.Report()}}, soak)
	if v.Harm == "" || !v.Doubtful {
		t.Errorf("want harm without a control group: %+v", v)
	}
}

func TestOnlyEdgesThatCountAreWaitedFor(t *testing.T) {
	watch := traffic.Watch{Rollout: 1, Generation: 1, Effect: effect.Effect{Routes: altered}}
	var remote, local traffic.Meter
	remote.Serve(1, time.Time{})
	remote.Watch([]traffic.Watch{watch})
	local.Add(traffic.Sample{}, time.Time{})
	for _, c := range []struct {
		meter   *traffic.Meter
		waited  time.Duration
		pending bool
	}{{&remote, 0, false}, {&local, 0, true}, {&local, traffic.Patience, false}} {
		if v := traffic.Judge(policy, watch, traffic.Groups{Ring: []traffic.Report{c.meter.Report()}}, c.waited); v.Pending != c.pending || v.Enough {
			t.Errorf("counting %v, after %s: %+v", c.meter.Report().Counting, c.waited, v)
		}
	}
}

func TestReportIsBounded(t *testing.T) {
	var m traffic.Meter
	var watches []traffic.Watch
	routes := map[string]traffic.Answers{}
	for i := range uint64(2 * traffic.MaxWatches) {
		w := traffic.Watch{Rollout: i + 1, Generation: 1}
		for j := range effect.MaxRoutes {
			counter := fmt.Sprint("east/shop/", i, "-", j)
			routes[counter] = traffic.Answers{Requests: 1e6, ClientErrors: 1e5, ServerErrors: 1e5, Redirects: 1e5, Silent: 1e5, Abandoned: 1e5}
			w.Effect.Routes = append(w.Effect.Routes, effect.Route{Counter: counter})
		}
		watches = append(watches, w)
	}
	watches[0].Effect.Routes = many
	m.Watch(watches)
	for _, generation := range []uint64{0, 1, 1} {
		m.Serve(generation, time.Time{})
		m.Add(traffic.Sample{Routes: routes, Whole: traffic.Counts{Millis: 500}}, time.Time{})
	}
	b, err := json.Marshal(m.Report())
	if err != nil || len(b) > traffic.MaxReportBytes || len(m.Report().Watches) < 20 {
		t.Errorf("%d watches in %d bytes: %v", len(m.Report().Watches), len(b), err)
	}
	m.Watch(nil)
	if got := m.Report().Bytes(); got != 0 {
		t.Errorf("%d bytes without watches", got)
	}
}

// TestClientsMayMoveBetweenRingsThatHaveTheChange has a client that keeps its connection, and so uses one edge at a time.
func TestClientsMayMoveBetweenRingsThatHaveTheChange(t *testing.T) {
	watch := traffic.Watch{Rollout: 1, Generation: 1, Effect: effect.Effect{Routes: altered}}
	// edge has had so many successes in the 20 s before the change, and in the 20 s with it.
	edge := func(before, during uint64) []traffic.Report {
		was, whole := traffic.Answers{Requests: before}, traffic.Counts{Millis: 20_000}
		counts := traffic.Windows[traffic.Answers]{Start: was, Before: was, During: traffic.Answers{Requests: during}, Latest: traffic.Answers{Requests: during / 20}}
		return []traffic.Report{{Counting: true, Watches: []traffic.Watched{{
			Rollout: 1, Generation: 1, Routes: map[string]traffic.Windows[traffic.Answers]{web: counts},
			Whole: traffic.Windows[traffic.Counts]{Start: whole, Before: whole, During: whole, Latest: traffic.Counts{Millis: 1000}},
		}}}}
	}
	for name, c := range map[string]struct {
		earlier, ring []traffic.Report
		harm          bool
	}{
		"to the earlier ring":    {earlier: edge(0, 40), ring: edge(40, 0)},
		"from the earlier ring":  {earlier: edge(40, 0), ring: edge(0, 40)},
		"they hang in this ring": {earlier: edge(40, 40), ring: edge(40, 0), harm: true},
	} {
		v := traffic.Judge(policy, watch, traffic.Groups{Earlier: c.earlier, Ring: c.ring, Others: edge(40, 40)}, 20*time.Second)
		if (v.Harm != "") != c.harm {
			t.Errorf("%s: %+v", name, v)
		}
	}
}
