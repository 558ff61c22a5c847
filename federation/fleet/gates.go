package fleet

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
)

// gatekeeper divides the fleet into rings, and judges the gates of all rollouts.
type gatekeeper struct {
	policy  projector.RolloutPolicy
	written bool           // the policy is that of a Fleet
	parts   []rollout.Part // the last is the rest
	// deaf means that the fleet has edges, and the hub does not hear them or has only just begun to. Changes that need
	// gates wait.
	deaf bool

	waves     map[uint64]*wave     // by rollout
	unserved  map[string]time.Time // since when each ring has had changes that it does not serve
	stalledAt time.Time            // when it was last so that no edge served its target
	crashesAt time.Time            // earlier crashes are explained
	querying  *queried             // the query under way, or nil
	queried   map[string]queried   // by ring
}

// wave has the gates of a rollout in its present ring, and the times that they depend on.
type wave struct {
	generation uint64
	begun      time.Time
	servedAt   time.Time // since when the ring has served it, or zero
	soak       time.Duration
	gates      rollout.Gates
}

// Query requests that the PromQL gates of a ring are evaluated.
type Query struct {
	Prometheus string
	Queries    []projector.Query
}

// Queried answers a Query. Results is as in rollout.Wave.
type Queried struct {
	Results rollout.Gates
}

type queried struct {
	ring    string
	asked   time.Time
	results rollout.Gates
}

// queryPeriod is how often PromQL gates are evaluated while a rollout waits.
const queryPeriod = 5 * time.Second

// rings returns the rings before the last.
func (g *gatekeeper) rings() []rollout.Part { return g.parts[:max(0, len(g.parts)-1)] }

// index returns the index of a ring before the last, or -1.
func (g *gatekeeper) index(ring string) int {
	return slices.IndexFunc(g.rings(), func(p rollout.Part) bool { return p.Name == ring })
}

// of returns the gates of a rollout, or nil if they cannot be judged.
func (g *gatekeeper) of(id uint64) rollout.Gates {
	if w := g.waves[id]; w != nil {
		return w.gates
	}
	return nil
}

// failed returns the rollouts that have failed a gate or were aborted.
func (g *gatekeeper) failed(f *federation.FleetState) (out []*federation.Rollout) {
	for _, r := range f.UnderWay() {
		if r.State == federation.Aborted || g.of(r.ID).First(rollout.Failed) != nil {
			out = append(out, r)
		}
	}
	return out
}

// ignoreCrashesUntil keeps the Envoy crashes up to a time, which were acted on, from failing any further rollout.
func (g *gatekeeper) ignoreCrashesUntil(until time.Time) {
	if until.After(g.crashesAt) {
		g.crashesAt = until
	}
}

func (g *gatekeeper) soakEnds() (out []time.Time) {
	for _, w := range g.waves {
		if !w.servedAt.IsZero() {
			out = append(out, w.servedAt.Add(w.soak))
		}
	}
	return out
}

// update assigns the edges to rings, and judges the gates of all rollouts. described is the fleet's Fleet resource, or nil.
func (g *gatekeeper) update(f *federation.FleetState, described *projector.Fleet, es *edges, now time.Time) {
	g.written = described != nil && described.Rollout != nil
	switch {
	case g.written:
		g.policy = *described.Rollout
	case described != nil && len(described.Members) > 1 && described.Pause > 0:
		g.policy = rollout.ByCluster(described)
	default:
		g.policy = rollout.Canary()
	}
	for _, r := range f.Rollouts { // another replica may have halted them
		if r.State == federation.Halted && r.Wave().Gates.Named(rollout.Running).State == rollout.Failed {
			g.ignoreCrashesUntil(r.Ended)
		}
	}
	rollouts := f.UnderWay()
	fleet := g.survey(f, rollouts, es, now)
	listening := len(es.seen) < f.Edges && now.Sub(es.started) < federation.EdgeSilence
	g.deaf = (f.Edges > 1 || g.written && f.Edges > 0) && (listening || fleet.online == 0)
	members := slices.Concat(fleet.members...)
	if g.deaf {
		members = nil // the rings stay as they are
	}
	g.parts = rollout.Assign(g.policy.Rings, members, f.Target, !g.written && !g.deaf)

	crashes, waves := g.crashes(f, rollouts, fleet, now), map[uint64]*wave{}
	for _, r := range rollouts {
		if w := g.judge(f, r, fleet, crashes[r.ID], now); w != nil {
			waves[r.ID] = w
		}
	}
	g.waves = waves
}

// survey has the edges of a fleet by their ring in the target. The last entry of each list is for the rest.
type survey struct {
	members [][]rollout.Edge
	reports [][]traffic.Report      // of the members
	seen    [][]federation.SeenEdge // all that are not stopping
	online  int
}

// oldestUnserved returns since when some ring has had changes that it does not serve, or now. A rollout that replaces
// another continues that time, or a version that hangs could be edited until other edges had moved into the ring.
func (g *gatekeeper) oldestUnserved(rollouts []*federation.Rollout, now time.Time) time.Time {
	oldest, unserved := now, map[string]time.Time{}
	for _, r := range rollouts {
		ring := r.Wave().Ring
		exists := slices.ContainsFunc(g.policy.Rings, func(other projector.Ring) bool { return other.Name == ring })
		if w := g.waves[r.ID]; exists && (w == nil || w.servedAt.IsZero()) {
			unserved[ring] = cmp.Or(g.unserved[ring], now)
			if unserved[ring].Before(oldest) {
				oldest = unserved[ring]
			}
		}
	}
	g.unserved = unserved
	return oldest
}

// survey groups the edges by their ring in the target. One that refuses or hangs stays a member of its ring. Otherwise
// whoever makes all Envoys refuse something would dissolve the rings, and everybody's changes would pass untried.
func (g *gatekeeper) survey(f *federation.FleetState, rollouts []*federation.Rollout, es *edges, now time.Time) survey {
	since := g.oldestUnserved(rollouts, now)
	if !es.anyServes(now) {
		g.stalledAt = now
	}
	n := len(f.Target.Rings) + 1
	s := survey{members: make([][]rollout.Edge, n), reports: make([][]traffic.Report, n), seen: make([][]federation.SeenEdge, n)}
	for e := range es.all() {
		if e.Stopping {
			continue
		}
		ring := f.Target.RingOf(e.Edge, e.Labels)
		if len(rollouts) > 0 {
			s.seen[ring] = append(s.seen[ring], e)
		}
		if !e.Online(now) {
			continue
		}
		s.online++
		idle := len(e.Envoys) == 0 && ring == n-1
		pinned := e.Generation > f.Target.Generation
		if idle || pinned {
			continue
		}
		m := ringMember(e, now)
		m.Behind = since.Sub(e.Current) >= federation.EdgeSilence || e.Behind != "" && m.Refusal == e.Behind
		m.Broken = m.Behind && min(now.Sub(e.Current), now.Sub(g.stalledAt)) >= federation.EdgeSilence
		s.members[ring] = append(s.members[ring], m)
		if !m.Behind {
			s.reports[ring] = append(s.reports[ring], e.Watched)
		}
	}
	return s
}

// crashes returns, by rollout ID, a message that names an edge whose Envoy crashed with the rollout's changes. Rollouts that
// reached that Envoy long before are suspected only if there are no others.
func (g *gatekeeper) crashes(f *federation.FleetState, rollouts []*federation.Rollout, s survey, now time.Time) map[uint64]string {
	recent, old := map[uint64]string{}, map[uint64]string{}
	for ring, edges := range s.seen[:len(f.Target.Rings)] {
		for _, e := range edges {
			if !e.Crashes.Last.After(g.crashesAt) {
				continue
			}
			if s.crashAnyway(now) {
				g.ignoreCrashesUntil(now)
				return nil
			}
			for _, r := range rollouts {
				i := slices.IndexFunc(r.Waves, func(w federation.RolloutWave) bool { return w.Ring == f.Target.Rings[ring].Name })
				if i < 0 || r.Waves[i].Generation == 0 || e.Crashes.Generation < r.Waves[i].Generation {
					continue
				}
				suspects := old
				if e.Crashes.Last.Sub(r.Waves[i].At) <= crashWindow {
					suspects = recent
				}
				suspects[r.ID] = "an Envoy of " + e.Edge + " restarted"
			}
		}
	}
	if len(recent) > 0 {
		return recent
	}
	return old
}

// crashAnyway reports whether Envoys crash without the changes of any rollout: those of more than half of the last ring have
// restarted within a minute. If the other rings have taken all its edges, it counts those that crashed before they left it.
func (s survey) crashAnyway(now time.Time) bool {
	edges := s.seen[len(s.seen)-1]
	empty := !slices.ContainsFunc(edges, func(e federation.SeenEdge) bool { return e.Online(now) })
	if empty {
		edges = slices.Concat(s.seen...)
	}
	balance := 0
	for _, e := range edges {
		crashed := e.Crashes.Last
		if empty {
			crashed = e.Crashes.InLastRing
		}
		if now.Sub(crashed) < time.Minute {
			balance++
		} else if e.Online(now) {
			balance--
		}
	}
	return balance > 0
}

// vanished returns a message such as "east/a fell silent" if a ring has no working edge left, one of its edges fell silent
// after since, and no edge of another ring did. Otherwise it returns "".
func (s survey) vanished(ring int, since, now time.Time) string {
	if slices.ContainsFunc(s.members[ring], func(e rollout.Edge) bool { return !e.Behind }) || s.online == 0 {
		return ""
	}
	name := ""
	for i, edges := range s.seen {
		for _, e := range edges {
			if now.Sub(e.At) <= overdue || e.At.Before(since.Add(-overdue)) {
				continue
			}
			if i != ring {
				return ""
			}
			name = cmp.Or(name, e.Edge+" fell silent")
		}
	}
	return name
}

// judge returns the wave of a rollout with its gates, or nil if the target does not have its ring.
func (g *gatekeeper) judge(f *federation.FleetState, r *federation.Rollout, s survey, crash string, now time.Time) *wave {
	entered := r.Wave()
	at := f.Target.RingNamed(entered.Ring)
	i := slices.IndexFunc(g.policy.Rings, func(ring projector.Ring) bool { return ring.Name == entered.Ring })
	if at < 0 || i < 0 || entered.Generation == 0 {
		return nil
	}
	policy, ring, w := g.policy, g.policy.Rings[i], g.waves[r.ID]
	if r.Kind == rollout.Weights {
		policy, ring = rollout.ForWeights(policy, ring)
	}
	if w == nil || w.generation != entered.Generation {
		w = &wave{generation: entered.Generation, begun: now}
	}
	is := rollout.Wave{
		Rollout: r.ID, Kind: r.Kind, Policy: policy, Ring: ring, Generation: w.generation, Age: now.Sub(w.begun), Promoted: r.Promoted, Full: r.Full,
		Edges: s.members[at], Earlier: slices.Concat(s.members[:at]...), Others: slices.Concat(s.members[at+1:]...),
		Crash: cmp.Or(crash, s.vanished(at, w.begun, now)),
	}
	if !w.servedAt.IsZero() {
		is.Soaked = now.Sub(w.servedAt)
	}
	if q := g.queried[ring.Name]; !w.servedAt.IsZero() && !q.asked.Before(w.servedAt.Add(ring.Soak)) {
		is.Queries = q.results
	}
	if r.Kind.Judged() {
		groups := traffic.Groups{Ring: s.reports[at], Earlier: slices.Concat(s.reports[:at]...), Others: slices.Concat(s.reports[at+1:]...)}
		is.Traffic = traffic.Judge(policy, r.Watch(), groups, is.Soaked)
	}
	w.soak, w.gates = ring.Soak, is.Judge()
	for i := range w.gates {
		w.gates[i].Shared = r.Shared && w.gates[i].Name == rollout.Traffic
	}
	if failed := w.gates.First(rollout.Failed); failed != nil && r.Effect.Protects(failed.Objects) {
		failed.Unprotected, failed.Detail = true, rollout.NotProtected+failed.Detail+missingKeys(r, s.seen[at])
	}

	moves := g.index(ring.Name) >= 0 && g.rings()[g.index(ring.Name)].Selector() != f.Target.Rings[at].Selector
	switch served := &w.gates[0]; {
	case served.State == rollout.Failed:
	case moves:
		served.State, served.Detail = rollout.Waiting, "the ring gets other edges"
	case g.deaf && !r.Kind.Urgent():
		served.State, served.Detail = rollout.Waiting, "the hub does not hear the edges"
	}
	if !w.gates[:1].Open() {
		w.servedAt = time.Time{}
	} else if w.servedAt.IsZero() {
		w.servedAt = now
	}
	return w
}

// missingKeys returns the end of a gate's detail if edges lack the keys for a policy in a namespace of the rollout, and otherwise "".
// Once the policy is held, no edge reads its Secret. So the finding would vanish, and nobody would notice a correction.
func missingKeys(r *federation.Rollout, edges []federation.SeenEdge) message.Text {
	namespaces := map[string]bool{}
	for k := range r.Changes {
		namespaces[k.Namespace] = true
	}
	for _, e := range edges {
		for _, f := range e.Findings {
			namespace, _, _ := strings.Cut(f.Site.Secret, "/")
			if f.Code == projector.CodeSecretRefused && f.Severity == projector.Error && namespaces[namespace] {
				return message.Sprintf("; %s %s, and then release the hold", f.Code, f.Message)
			}
		}
	}
	return ""
}

// query returns the next request to evaluate the PromQL gates of a ring, or nil if none is due. One is due only after a
// rollout has soaked in the ring, because earlier results would be about the previous revision.
func (g *gatekeeper) query(f *federation.FleetState, now time.Time) *Query {
	if g.querying != nil || len(g.policy.Queries) == 0 {
		return nil
	}
	for _, r := range f.UnderWay() {
		w, ring := g.waves[r.ID], r.Wave().Ring
		if w == nil || r.Kind != rollout.Change || w.servedAt.IsZero() || now.Sub(w.servedAt) < w.soak {
			continue
		}
		if asked := g.queried[ring].asked; now.Sub(asked) < queryPeriod && !asked.Before(w.servedAt.Add(w.soak)) {
			continue
		}
		q := &Query{Prometheus: g.policy.Prometheus, Queries: slices.Clone(g.policy.Queries)}
		for i := range q.Queries {
			q.Queries[i].Expr = strings.ReplaceAll(q.Queries[i].Expr, "$ring", ring)
		}
		g.querying = &queried{ring: ring, asked: now}
		return q
	}
	return nil
}

func (g *gatekeeper) takeQueried(q Queried) {
	if g.querying == nil {
		return
	}
	if g.queried == nil || len(g.queried) > projector.MaxRings {
		g.queried = map[string]queried{}
	}
	g.querying.results = q.Results
	g.queried[g.querying.ring], g.querying = *g.querying, nil
}
