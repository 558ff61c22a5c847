package fleet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// waves is the progress of the target through the rings. See batches for what is rolled out.
type waves struct {
	policy  projector.RolloutPolicy
	written bool           // the policy is that of a Fleet
	members []rollout.Edge // the edges that count, in order
	// fading means that some are about to count as offline. vanished has those that do since the wave
	// reached them, unless others do too.
	fading   bool
	vanished []string
	// staged means that new revisions go out in waves.
	staged bool
	// listening means that the core has just started, and has not heard all edges yet.
	listening bool
	started   time.Time

	wave     rollout.Wave // zero unless the target is one
	gates    rollout.Gates
	begun    time.Time // when this core first saw the wave
	servedAt time.Time // when it first saw the ring serve it, or zero
	querying bool
	queryAt  time.Time // when the queries are due again
}

// Query requests that the PromQL gates of a wave are evaluated.
type Query struct {
	Wave       projector.Wave
	Prometheus string
	Queries    []projector.Query
}

// Queried answers a Query. Results is as in rollout.Wave.
type Queried struct {
	Wave    projector.Wave
	Results rollout.Gates
}

// overdue is the time after which the status of an edge is missed.
const overdue = 3 * time.Second

// queryPeriod is how often PromQL gates are evaluated while a wave waits.
const queryPeriod = 5 * time.Second

// setPolicy determines how the fleet rolls out.
func (c *Core) setPolicy(f *federation.FleetState) {
	w := &c.waves
	var described *projector.Fleet
	if s := c.state.Settings; s != nil {
		described = s.Compile.Fleet(c.cfg.Name)
	}
	w.written = described != nil && described.Rollout != nil
	switch {
	case w.written:
		w.policy = *described.Rollout
	case max(len(c.seen), f.Edges) > 1 && c.oneCluster():
		w.policy = rollout.Canary()
	case described != nil && len(described.Members) > 1 && described.Pause > 0:
		w.policy = rollout.ByCluster(described)
	case f.Rollout() != nil: // it ends by the rules with which it began
	default:
		w.policy = projector.RolloutPolicy{}
	}
}

// oneCluster reports whether the fleet has one cluster, and all its edges are of the same. Otherwise a canary
// would give one cluster's credential a say in the changes of others.
func (c *Core) oneCluster() bool {
	var only ledger.ClusterName
	for name, e := range c.seen {
		if !e.Online(c.now) {
			continue
		}
		if only = cmp.Or(only, projector.ClusterOfEdge(name)); only != projector.ClusterOfEdge(name) {
			return false
		}
	}
	return len(c.state.ClustersOf(c.cfg.Name)) == 1
}

// byCluster reports whether the policy is rollout.ByCluster, which is for shared namespaces only.
func (w *waves) byCluster() bool { return !w.written && w.policy.Quorum > 0 }

// setMembers determines the edges that count for rollouts. Those do not that were in trouble before.
func (c *Core) setMembers(f *federation.FleetState) {
	w, since := &c.waves, c.now
	if r := f.Rollout(); r != nil {
		since = r.Waves[0].At
	}
	w.members, w.fading, w.vanished = w.members[:0], false, nil
	others := false // have fallen silent too
	for _, name := range c.edgeNames() {
		e := c.seen[name]
		if c.now.Sub(e.At) > overdue && !e.Stopping && e.At.After(since.Add(-overdue)) {
			if w.fading = w.fading || e.Online(c.now); f.Rollout() == nil || !f.Target.Wave.Selects(name, e.Labels) {
				others = true
			} else if !e.Online(c.now) && e.Rollout.Rollout == f.Target.Wave.Rollout {
				w.vanished = append(w.vanished, name)
			}
		}
		idle := len(e.Envoys) == 0 && e.Rollout.Reached == 0
		if !e.Online(c.now) || e.Stopping || idle || e.Generation > f.Target.Generation || since.Sub(e.Current) >= federation.EdgeSilence {
			continue
		}
		w.members = append(w.members, c.member(e, f.Target))
	}
	if others || len(w.members) == 0 {
		w.vanished = nil
	}
}

// member returns what gates need to know of an edge.
func (c *Core) member(e federation.SeenEdge, target projector.Target) rollout.Edge {
	m := rollout.Edge{Name: e.Edge, Labels: e.Labels, Report: e.Rollout, Served: e.Serves(target), Late: c.now.Sub(e.Current) >= federation.EdgePatience}
	for _, n := range e.Envoys {
		if n.Kind == projector.Nacked && n.Generation == target.Generation {
			m.Refusal = n.Type.String() + ": " + n.Message
		}
	}
	return m
}

// judge determines whether the fleet has rings, and the gates of the target's wave.
func (c *Core) judge(queried *Queried) {
	w, f := &c.waves, c.decided()
	if w.started.IsZero() {
		w.started = c.now
	}
	if queried != nil {
		if w.querying = false; sameWave(queried.Wave, w.wave.Wave) {
			w.wave.Queries, w.queryAt = queried.Results, c.now.Add(queryPeriod)
		}
	}
	c.setPolicy(f)
	r := f.Rollout()
	if w.staged, w.gates = false, nil; len(w.policy.Rings) == 0 {
		return
	}
	c.setMembers(f)
	w.listening = len(c.seen) < f.Edges && c.now.Sub(w.started) < federation.EdgeSilence
	w.staged = f.Follows() && (r != nil || w.written || len(w.members) > 1 || w.listening && f.Edges > 1 || c.batches.troubled())
	if r == nil {
		return
	}
	if !sameWave(w.wave.Wave, f.Target.Wave) {
		w.wave, w.begun, w.servedAt, w.queryAt = rollout.Wave{}, c.now, time.Time{}, time.Time{}
	}
	is := &w.wave
	is.Wave, is.Policy, is.Kind, is.Age = f.Target.Wave, w.policy, r.Kind, c.now.Sub(w.begun)
	is.Ring, is.Promoted = w.policy.Rings[min(is.Number, len(w.policy.Rings))-1], r.Full || r.Promoted == is.Number
	if !w.servedAt.IsZero() {
		is.Soaked = c.now.Sub(w.servedAt)
	}
	is.Vanished, is.Full = w.vanished, r.Full
	w.gates = append(is.Judge(w.members), shrinks(f, r)...)
	if w.servedAt.IsZero() && w.gates[:1].Open() {
		w.servedAt = c.now
	}
	c.query()
}

// shrinks returns a failed gate if new settings or a new compiler take away a listener, or most routes. No
// traffic would show that, because requests to a closed port are not counted. When objects are deleted instead,
// the deletion has waited for approval.
func shrinks(f *federation.FleetState, r *federation.Rollout) rollout.Gates {
	was, is := f.Revision(r.Stable), f.Revision(r.Revision)
	if r.Kind != rollout.Change || r.Changed > 0 || was.Settings == is.Settings && was.Build == is.Build ||
		is.Listeners >= was.Listeners && 2*is.Routes >= was.Routes {
		return nil
	}
	return rollout.Gates{{Name: "size", State: rollout.Failed, Detail: fmt.Sprintf("%s and %s are left of %d and %d",
		federation.Count(is.Listeners, "listener"), federation.Count(is.Routes, "route"), was.Listeners, was.Routes)}}
}

func sameWave(a, b projector.Wave) bool {
	return a.Rollout == b.Rollout && a.Number == b.Number && a.MaxRank == b.MaxRank && a.Labels == b.Labels
}

// query requests the results of PromQL gates once the wave has soaked. Before that, they would be about
// the revision before.
func (c *Core) query() {
	w := &c.waves
	if !c.leads || w.querying || len(w.policy.Queries) == 0 || w.wave.Kind != rollout.Change ||
		w.servedAt.IsZero() || w.wave.Soaked < w.wave.Ring.Soak || c.now.Before(w.queryAt) {
		return
	}
	q := &Query{Wave: w.wave.Wave, Prometheus: w.policy.Prometheus, Queries: slices.Clone(w.policy.Queries)}
	for i := range q.Queries {
		q.Queries[i].Expr = strings.ReplaceAll(q.Queries[i].Expr, "$ring", w.wave.Ring.Name)
	}
	w.querying, c.out.Query = true, q
}

// after returns the wave that follows another, and the name of its ring. The name is "" if all edges
// follow. Rings that nobody has written are skipped if they are empty or have all remaining edges.
func (w *waves) after(wave projector.Wave) (projector.Wave, string) {
	done := min(wave.Number, len(w.policy.Rings))
	parts := rollout.Assign(w.policy.Rings, w.members)
	if done > 0 { // the edges of the next ring may have stood in for those of an earlier one
		parts = append(parts[:done], rollout.Assign(w.policy.Rings[done:], w.unreached(wave))...)
	}
	inhabited := func(p rollout.Part) bool { return len(p.Edges) > 0 }
	for i := wave.Number; i < len(w.policy.Rings); i++ {
		if w.written || inhabited(parts[i]) && slices.ContainsFunc(parts[i+1:], inhabited) {
			wave.Number, wave.Labels, wave.MaxRank = i+1, w.policy.Rings[i].Labels, parts[i].MaxRank
			return wave, w.policy.Rings[i].Name
		}
	}
	return projector.Wave{}, ""
}

// unreached returns the edges that no wave up to this one has reached.
func (w *waves) unreached(wave projector.Wave) []rollout.Edge {
	return slices.DeleteFunc(slices.Clone(w.members), func(e rollout.Edge) bool {
		return e.Rollout == wave.Rollout && e.Reached > 0 && e.Reached <= wave.Number
	})
}

// dueWave returns the decisions that end the target's wave, or nil if it goes on.
func (c *Core) dueWave(f *federation.FleetState) []federation.Decision {
	w, r := &c.waves, f.Rollout()
	switch {
	case r == nil:
		return nil
	case r.State == federation.Aborted || w.gates.First(rollout.Failed) != nil:
		return c.halt(f, r)
	case r.State == federation.Paused, w.listening, c.urgent(f), c.stage.offer != nil && c.stage.offer.use == forRollout:
		return nil
	case c.resettled(f) && (c.outdated() || c.stage.done[forRollout] != c.occasion(f)):
		return nil // it is about to be superseded
	}
	step := federation.RolloutStep{ID: r.ID, Step: federation.Pass, Gates: w.gates}
	next := f.NextTarget(f.Revision(f.Target.Revision), "rollout")
	switch wave := f.Target.Wave; {
	case wave.Fingerprint == f.Target.Fingerprint: // the fast lane has brought all that makes a difference
	case w.wave.Ring.Name != r.Wave().Ring || w.wave.Ring.Labels != wave.Labels: // the rings were changed
		wave.Number = 0
		next.Wave, step.Ring = w.after(wave)
	case !slices.ContainsFunc(w.members, w.wave.Has): // others may take the place of the ring's edges
		if w.fading || f.Edges > 0 && c.answers.Envoys == 0 {
			return nil // it may be the hub that is cut off
		}
		wave.Number--
		if next.Wave, step.Ring = w.after(wave); next.Wave != f.Target.Wave {
			break
		}
		fallthrough
	default:
		if next.Wave, step.Ring = (projector.Wave{}), ""; !w.gates.Open() {
			return nil
		}
		if r.Kind != rollout.Emergency {
			next.Wave, step.Ring = w.after(f.Target.Wave)
		}
	}
	if step.Ring == "" {
		step.Step = federation.Complete
		for _, k := range c.batches.running.keys {
			delete(c.batches.failedAt, projector.PlaceOf(k))
		}
	}
	return []federation.Decision{c.decideStep(step), c.decide(projector.TargetDecision, next)}
}

func (c *Core) decide(name string, body any) federation.Decision {
	return federation.Decision{Scope: string(c.cfg.Name), Name: name, Body: body, Actor: federation.HubActor}
}

// decideStep returns the decision for a step, which a target must follow.
func (c *Core) decideStep(s federation.RolloutStep) federation.Decision {
	s.Fleet = c.cfg.Name
	d := c.decide(federation.RolloutDecision, s)
	d.WithNext = true
	return d
}

// WaveDue returns the time at which the soak of the target's wave ends, or zero.
func (c *Core) WaveDue() time.Time {
	if c.waves.gates == nil || c.waves.servedAt.IsZero() {
		return time.Time{}
	}
	return c.waves.servedAt.Add(c.waves.wave.Ring.Soak)
}
