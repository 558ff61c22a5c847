package rollout

import (
	"fmt"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/projector"
)

// State is the state of a gate.
type State string

// The states.
const (
	Passed  State = "passed"
	Waiting State = "waiting"
	Failed  State = "failed"
	// Skipped lets the rollout go on, although the gate has not passed.
	Skipped State = "skipped"
)

// Gate is a condition for the next wave, with the evidence for its state.
type Gate struct {
	Name   string `json:"name"`
	State  State  `json:"state"`
	Detail string `json:"detail,omitempty"`
	// Doubtful marks a failure that often has other causes than the change, such as a crash.
	Doubtful bool `json:"doubtful,omitempty"`
}

// Approval is the name of the gate that an operator opens. It is the last of its wave.
const Approval = "approval"

// Gates are the gates of a wave.
type Gates []Gate

// First returns the first gate in a state, or nil.
func (gs Gates) First(s State) *Gate {
	if i := slices.IndexFunc(gs, func(g Gate) bool { return g.State == s }); i >= 0 {
		return &gs[i]
	}
	return nil
}

// Open reports whether the next wave may begin.
func (gs Gates) Open() bool { return gs.First(Failed) == nil && gs.First(Waiting) == nil }

// Kind says why something is rolled out, and so which gates apply.
type Kind string

// The kinds.
const (
	// Change has all gates.
	Change Kind = "change"
	// Override is a change that failed a gate, and that somebody wants all the same. Its traffic is not
	// judged.
	Override Kind = "override"
	// Rollback needs no approval either.
	Rollback Kind = "rollback"
	// Emergency only has to be served by the first ring.
	Emergency Kind = "emergency"
	// Revert undoes changes with which most Envoys crash. It goes to all edges at once.
	Revert Kind = "revert"
	// Upgrade replaces edges instead of their configuration, and has all gates.
	Upgrade Kind = "upgrade"
)

// emergencyPatience is how long an emergency waits for edges that neither serve nor refuse it.
const emergencyPatience = 3 * time.Second

// Wave is a wave under way.
type Wave struct {
	projector.Wave
	Policy projector.RolloutPolicy
	Ring   projector.Ring
	Kind   Kind
	// Age is the time since it began, and Soaked the time since its ring first served it.
	Age, Soaked time.Duration
	// Promoted means that an operator has let it pass, and Full all waves.
	Promoted, Full bool
	// Vanished lists the edges that went offline after it reached them.
	Vanished []string
	// Queries has the newest results of the policy's queries. Waiting means that there is no data.
	Queries Gates
}

// Has reports whether an edge belongs to the wave's ring.
func (w Wave) Has(e Edge) bool {
	if e.Rollout == w.Rollout && e.Reached > 0 {
		return e.Reached == w.Number
	}
	return w.Selects(e.Name, e.Labels)
}

// Judge returns the gates of a wave. The first says whether the ring serves the change.
func (w Wave) Judge(edges []Edge) Gates {
	var ring, earlier, others []*Edge
	for i := range edges {
		switch e := &edges[i]; {
		case w.Has(*e):
			ring = append(ring, e)
		case e.Rollout == w.Rollout && e.Reached > 0:
			earlier = append(earlier, e)
		default:
			others = append(others, e)
		}
	}
	gates := Gates{w.served(ring, earlier, others), w.running(ring, earlier)}
	if w.Kind == Change || w.Kind == Upgrade {
		gates = append(gates, w.traffic(ring, earlier, others))
		for _, q := range w.Policy.Queries {
			gates = append(gates, w.query(q.Name))
		}
	}
	if w.Kind != Emergency {
		gates = append(gates, until("soak", w.Soaked >= w.Ring.Soak, fmt.Sprintf("%s of %s", min(w.Soaked.Truncate(time.Second), w.Ring.Soak), w.Ring.Soak)))
	}
	switch {
	case !w.Ring.Approval:
	case w.Kind == Change || w.Kind == Override:
		gates = append(gates, until(Approval, w.Promoted, fmt.Sprint("by chancery rollout promote ", w.Rollout)))
	case w.Kind == Upgrade:
		gates = append(gates, until(Approval, w.Promoted, "by chancery rollout promote --upgrade"))
	}
	// An approval does not shorten the soak, in which the other gates get their data.
	hurry := w.Full || w.Promoted && (!w.Ring.Approval || w.Soaked >= w.Ring.Soak && len(w.Queries) == len(w.Policy.Queries))
	for i, g := range gates {
		if hurry && g.State == Waiting && (i > 0 || len(ring) == 0) {
			gates[i].State = Skipped
		}
	}
	return gates
}

func until(name string, passed bool, detail string) Gate {
	if passed {
		return Gate{Name: name, State: Passed, Detail: detail}
	}
	return Gate{Name: name, State: Waiting, Detail: detail}
}

// noData returns a gate that has had too little data for some time.
func (w Wave) noData(name, detail string, waited time.Duration) Gate {
	g := Gate{Name: name, State: Waiting, Detail: "no data: " + detail}
	if w.Policy.OnNoData == projector.ProceedAfter && waited >= max(w.Policy.ProceedAfter, w.Ring.Soak) || w.Kind == Rollback || w.Kind == Emergency {
		g.State = Skipped
	}
	return g
}

// served checks that a quorum of the ring has acknowledged the change, has nothing warming, and
// answers for it.
func (w Wave) served(ring, earlier, others []*Edge) Gate {
	const name = "served"
	if len(ring) == 0 {
		return w.noData(name, "the ring has no edge", w.Age)
	}
	served, refused, late, why := 0, 0, 0, ""
	for _, e := range ring {
		switch {
		case e.Refusal != "":
			refused++
			why = fmt.Sprintf("; %s refuses it: %.500s", e.Name, e.Refusal)
		case e.Served:
			served++
		case e.Late:
			if late++; refused == 0 {
				why = "; " + e.Name + " does not answer for it"
			}
		}
	}
	need := (len(ring)*w.Policy.Quorum + 99) / 100
	if w.Policy.Quorum == 0 {
		need = len(ring) - refused
	}
	g := until(name, served >= need, fmt.Sprintf("by %d of %d edges%s", served, len(ring), why))
	switch {
	case need == 0:
		g.State = Skipped
	case g.State == Passed:
	case len(ring)-refused-late < need:
		serves := func(e *Edge) bool { return e.Served }
		switch {
		case len(others) == 0 || slices.ContainsFunc(others, serves):
			g.State, g.Doubtful = Failed, refused == 0
		case refused > 0 && slices.ContainsFunc(earlier, serves):
			// Nobody serves the stable revision, so the change may not be the cause. But while earlier rings
			// serve it, the target is not refused as a whole, and nothing else would end the wave. Edges that
			// are only late may still recover.
			g.State, g.Doubtful = Failed, true
		}
	case w.Kind == Emergency && w.Age >= emergencyPatience:
		g.State = Skipped
	}
	return g
}

// running checks that no Envoy has crashed with the change.
func (w Wave) running(ring, earlier []*Edge) Gate {
	if len(ring) == 0 && len(w.Vanished) > 0 {
		return Gate{Name: "running", State: Failed, Doubtful: true, Detail: slices.Min(w.Vanished) + " fell silent"}
	}
	for _, e := range slices.Concat(ring, earlier) {
		if e.Rollout == w.Rollout && e.Reached > 0 && e.Restarts > 0 {
			return Gate{Name: "running", State: Failed, Doubtful: true, Detail: "an Envoy of " + e.Name + " restarted"}
		}
	}
	return Gate{Name: "running", State: Passed, Detail: "no Envoy restarted"}
}

// traffic compares the ring's statistics with those of the edges that do not have the change. Earlier
// rings can still fail.
func (w Wave) traffic(ring, earlier, others []*Edge) Gate {
	const name = "traffic"
	sum := func(edges []*Edge) (g group) {
		for _, e := range edges {
			if e.Rollout == w.Rollout && e.Wave == w.Number && e.During.Millis > 0 {
				g.add(e.Report)
			}
		}
		return g
	}
	c := comparison{w.Policy, sum(ring), sum(others)}
	if c.control.during.Millis == 0 && slices.ContainsFunc(others, func(e *Edge) bool { return e.Before.Millis > 0 }) {
		return w.noData(name, "the other edges have not reported yet", w.Soaked)
	}
	for _, c := range []comparison{c, {w.Policy, sum(earlier), c.control}} {
		if harm := c.harm(); harm != "" {
			return Gate{Name: name, State: Failed, Detail: harm, Doubtful: samples(c.control.during) < c.MinRequests}
		}
	}
	detail := fmt.Sprintf("%d requests with the change, %d without", samples(c.changed.during), max(samples(c.control.during), samples(c.changed.before)))
	if !c.enough() {
		return w.noData(name, fmt.Sprintf("%s; %d of each are needed", detail, w.Policy.MinRequests), w.Soaked)
	}
	return Gate{Name: name, State: Passed, Detail: detail}
}

func (w Wave) query(name string) Gate {
	i := slices.IndexFunc(w.Queries, func(g Gate) bool { return g.Name == name })
	switch {
	case i < 0:
		return Gate{Name: name, State: Waiting, Detail: "asked when the soak ends"}
	case w.Queries[i].State == Waiting:
		return w.noData(name, w.Queries[i].Detail, w.Soaked)
	}
	return w.Queries[i]
}
