package fleet

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/effect"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// failures is what a leading core knows of changes that have failed.
type failures struct {
	// There is a search for refusals by the validator, which takes milliseconds, and one for failures at the edges, which
	// takes a soak for each trial.
	atValidator, atEdges rollout.Search
	// doubt has the changes of a pass that the validator refused, until a pass without them shows that they are the cause.
	doubt *doubt
	// refusedTarget is a revision that all Envoys refused, until its changes are suspects. It is 0 otherwise.
	refusedTarget uint64
	// failed has versions that were found to be at fault, and for which no hold could be made. They are left out.
	failed selection.Versions
	// suspected has the version with which each suspect failed last.
	suspected selection.Versions
	// uncovered has, for suspects that were tried alone, the objects to which they give a route in some ring, and whether
	// each is without one in the last ring.
	uncovered map[ledger.ObjectKey]map[ledger.ObjectKey]bool
	// withheld has the changes that the last pass kept back because of a finding. They cannot be tried, so they are no suspects.
	withheld map[ledger.ObjectKey]bool
	// dormant has those that have become suspects, until the next pass takes them out of the last ring.
	dormant []ledger.ObjectKey

	bisecting   bool
	bisectAfter time.Time
}

type doubt struct {
	changes  selection.Versions
	rollouts []uint64 // that have the changes, if they were not new
	failure  rollout.Failure
}

const (
	// maxCalm is how long the effects of a failed change may outlast it.
	maxCalm = 5 * time.Second
	// canaryPatience is how long suspects wait for a fleet to have a canary again. After that they are tried without.
	canaryPatience = 3 * time.Minute
	// maxGateHolds leaves room for the holds of teams, and operatorHolds for those of operators.
	maxGateHolds, operatorHolds = federation.MaxHolds / 2, federation.MaxHolds / 8
	// maxGateHeld is the number of objects in one hold of a gate, and so in one rollout.
	maxGateHeld = 1000
)

// suspects answers which changes have to wait because of a failure.
type suspects struct {
	*failures
	tenants map[string]bool
}

func (f *failures) suspects() suspects {
	tenants := f.atValidator.Tenants()
	maps.Copy(tenants, f.atEdges.Tenants())
	return suspects{failures: f, tenants: tenants}
}

// whyWait says why a change waits, or returns "". A tenant's other changes follow behind its suspects, except for the fast lane
// and for rollbacks.
func (s suspects) whyWait(k ledger.ObjectKey, version *projector.Object, tenant string, kind rollout.Kind, fast bool) string {
	if _, failed := s.failed[k]; failed {
		return "it has failed a gate"
	}
	suspected, hasFailed := s.suspected[k]
	hasFailed = hasFailed && selection.Same(suspected, version)
	if kind.Urgent() && !hasFailed {
		return ""
	}
	for _, search := range []*rollout.Search{&s.atValidator, &s.atEdges} {
		if search.Suspects(k) && !search.OnTrial(k) {
			return "it was rolled out when an Envoy refused something or failed, and is tried again apart from other changes"
		}
	}
	if s.tenants[tenant] && !fast && !kind.Urgent() && !s.onTrial(k) {
		return "earlier changes of its tenant are tried again, because an Envoy refused something or failed"
	}
	return ""
}

func (s suspects) onTrial(k ledger.ObjectKey) bool {
	return s.atValidator.OnTrial(k) || s.atEdges.OnTrial(k)
}

func (f *failures) stuck(k ledger.ObjectKey) bool {
	suspect := f.atValidator.Suspects(k) || f.atEdges.Suspects(k)
	return suspect && f.atValidator.Stuck() && f.atEdges.Stuck()
}

// updateSearches brings the searches up to date, and reports whether other changes may move now.
func (c *Core) updateSearches(p *pass) bool {
	changed := c.suspectRefusedTarget() || len(c.dormant) > 0
	if last := c.last(); changed {
		none := selection.Versions{}
		for _, k := range c.dormant {
			none[k], last.absorbed = nil, true
		}
		last.selection, c.dormant = last.selection.With(none, c.Source), nil
		p.rings.Last = last.selection
	}
	if c.atValidator.Len()+c.atEdges.Len() == 0 {
		clear(c.uncovered)
		clear(c.suspected)
		c.withheld = nil
		return changed
	}
	validator, edges := c.exposures(p.wanted, p.rings)
	hasCanary := func(_ ledger.ObjectKey, f rollout.Failure) bool {
		return !f.Canary || p.situation.gated || c.now.Sub(f.At) >= canaryPatience
	}
	// A suspect of both searches moves only when it is on trial in both, so the quick one follows the slow one.
	free := func(k ledger.ObjectKey, _ rollout.Failure) bool {
		return !c.atEdges.Suspects(k) || c.atEdges.OnTrial(k)
	}
	changed = c.atEdges.Update(edges, hasCanary, c.now) || changed
	return c.atValidator.Update(validator, free, c.now) || changed
}

// skipTrials ends the trials that a pass could not begin.
func (c *Core) skipTrials() {
	if c.atValidator.Len()+c.atEdges.Len() == 0 || c.last() == nil {
		return
	}
	if rings, err := c.rings(); err == nil { // the next pass reports the error
		validator, edges := c.exposures(c.wanted(), rings)
		c.atValidator.SkipTrial(validator, c.now)
		c.atEdges.SkipTrial(edges, c.now)
	}
}

// exposures returns, for each search, the function that says how far a suspect has come.
func (c *Core) exposures(
	wanted selection.Selection, rings selection.Rings,
) (validator, edges func(ledger.ObjectKey, rollout.Failure) rollout.Exposure) {
	f := c.decided()
	in := func(s selection.Selection, k ledger.ObjectKey) bool {
		return selection.Same(s.Of(k, c.Source), wanted.Of(k, c.Source))
	}
	validator = func(k ledger.ObjectKey, failure rollout.Failure) rollout.Exposure {
		if r, ok := rings.Newest(k); c.withheld[k] || in(rings.Last, k) || ok && r.Ring >= failure.Ring && selection.Same(r.Changes[k], wanted.Of(k, c.Source)) {
			return rollout.Cleared
		}
		return rollout.Unexposed
	}
	edges = func(k ledger.ObjectKey, failure rollout.Failure) rollout.Exposure {
		if c.withheld[k] {
			return rollout.Cleared
		}
		r, ok := rings.Newest(k)
		if !ok && in(rings.Last, k) {
			if served := c.known[f.LastServed]; served != nil && in(served.selection, k) {
				return rollout.Cleared
			}
			return rollout.Exposed
		}
		switch cleared := c.gates.of(r.ID).Cleared(); {
		case !ok || r.Ring < 0 || !selection.Same(r.Changes[k], wanted.Of(k, c.Source)):
			return rollout.Unexposed
		case r.Ring > failure.Ring || r.Ring == failure.Ring && cleared:
			return rollout.Cleared
		case cleared: // it may wait for long, so others have their turn
			return rollout.Unexposed
		}
		return rollout.Exposed
	}
	return validator, edges
}

// suspect gives changes to a search. It returns the culprit, if that is found.
func (c *Core) suspect(search *rollout.Search, changes selection.Versions, f rollout.Failure, calm time.Duration) (ledger.ObjectKey, bool) {
	c.replan, f.At = true, c.now
	maps.Copy(c.suspected, changes)
	k, found := search.Failed(c.asSuspects(changes), f, calm)
	if !found || len(c.uncovered[k]) == 0 {
		return k, found
	}

	// A Host, say, has brought the routes of others into service, and no Envoy has seen these before. They leave their
	// rollouts and the last ring, where they have no effect, and are tried after it.
	others := selection.Versions{}
	for other, dormant := range c.uncovered[k] {
		others[other] = c.Source(other)
		if dormant {
			c.dormant = append(c.dormant, other)
		}
	}
	delete(c.uncovered, k)
	for _, r := range c.decided().UnderWay() {
		if selection.Overlap(c.changes[r.ID], others) {
			c.queued = append(c.queued, c.decide(federation.RolloutDecision, c.haltStep(r.ID, rollout.Gates{f.Gate})))
		}
	}
	search.Reopen(c.asSuspects(selection.Versions{k: changes[k]})[0], c.asSuspects(others), f)
	return k, false
}

// asSuspects returns changes in the order in which they can be applied.
func (c *Core) asSuspects(changes selection.Versions) []rollout.Suspect {
	keys := slices.SortedFunc(maps.Keys(changes), func(a, b ledger.ObjectKey) int { return compareChanges(a, b, changes) })
	all := make([]rollout.Suspect, len(keys))
	for i, k := range keys {
		tenant, _ := c.classify(k)
		all[i] = rollout.Suspect{Key: k, Tenant: tenant}
	}
	return all
}

// takeRefusal takes the validator's refusal of a snapshot of the pass. The next pass leaves out the new changes or, if there
// are none, the rollouts that went on. If nothing moved, an object is refused that was accepted before.
func (c *Core) takeRefusal(fp projector.Fingerprint, v federation.Validation) {
	p := c.pass
	c.pass, c.replan = nil, true
	ring := slices.IndexFunc(p.compiled, func(c *Compiled) bool { return c != nil && c.Fingerprint == fp })
	c.recordRefused(p, ring, v)

	gate := rollout.Gate{Name: rollout.Validator, State: rollout.Failed, Detail: v.Message, Refusal: cmp.Or(v.Message, "no reason given")}
	d := &doubt{changes: selection.Versions{}, failure: rollout.Failure{Gate: gate}}
	for _, k := range p.moved {
		if version := p.wanted.Of(k, p.sourceOf); !selection.Same(version, p.last.selection.Of(k, p.sourceOf)) {
			d.changes[k] = version
		}
	}
	if len(d.changes) == 0 {
		for _, a := range p.advanced {
			d.rollouts, d.failure.Ring = append(d.rollouts, a.id), max(d.failure.Ring, a.to)
		}
		if len(p.advanced) == 0 && len(p.moved) > 0 {
			// A change that was taken back is in the last ring. It has hidden something that a rollout has.
			d.rollouts = slices.Sorted(maps.Keys(c.changes))
		}
		for _, id := range d.rollouts {
			maps.Copy(d.changes, c.changes[id])
		}
	}
	if len(d.changes) > 0 && !p.outdated {
		c.doubt = d
		return
	}
	c.doubt, c.replan = nil, false
	c.bisect(p, p.compiled[ring], v.Message)
}

// recordRefused records a snapshot that the validator refused as a revision, unless it was just recorded.
func (c *Core) recordRefused(p *pass, ring int, v federation.Validation) {
	const lately = 4
	for r := range c.decided().Revisions.Last(lately) {
		if r.Fingerprint == p.compiled[ring].Fingerprint && r.Refused() {
			return
		}
	}
	name := ""
	if ring < len(p.compiled)-1 {
		name = p.situation.rings[ring].Name
	}
	w := c.newRevisions(p)
	w.add(name, p.compiled[ring], v)
	c.queued = append(c.queued, w.decisions...)
}

// settleDoubt makes suspects of the changes without which the validator has accepted the pass.
func (c *Core) settleDoubt() {
	d := c.doubt
	if d == nil {
		return
	}
	c.doubt = nil
	for _, id := range d.rollouts {
		c.queued = append(c.queued, c.decide(federation.RolloutDecision, c.haltStep(id, rollout.Gates{d.failure.Gate})))
	}
	if k, found := c.suspect(&c.atValidator, d.changes, d.failure, 0); found {
		c.queued = append(c.queued, c.convict(selection.Versions{k: d.changes[k]}, d.failure.Gate, nil)...)
	}
}

// dueNack returns the decisions that follow if all Envoys refuse the target.
func (c *Core) dueNack(f *federation.FleetState) []federation.Decision {
	ds := f.DueNack(c.edges.answers)
	if len(ds) > 0 {
		c.refusedTarget = f.Target.Revision
	}
	return ds
}

// suspectRefusedTarget makes suspects of the changes that the last ring had when all Envoys refused it, and has no more.
// If nothing was ever served, all objects are suspects. It reports whether there was such a refusal.
func (c *Core) suspectRefusedTarget() bool {
	f := c.decided()
	r, refused, last := f.Revision(c.refusedTarget), c.known[c.refusedTarget], c.last()
	c.refusedTarget = 0
	if refused == nil || r.Nacked == nil {
		return false
	}
	had := refused.selection
	if refused == last && f.Served == 0 {
		none := selection.Versions{}
		for o := range c.Objects.AllServed() {
			none[o.Key] = nil
		}
		last.selection = had.With(none, c.Source)
	}
	changes := selection.Versions{}
	for _, k := range selection.Differences(had, last.selection, c.Source) {
		changes[k] = had.Of(k, c.Source)
	}
	gate := rollout.Gate{Name: rollout.Served, State: rollout.Failed, Detail: r.Nacked.Message, Refusal: cmp.Or(r.Nacked.Message, "no reason given")}
	if k, found := c.suspect(&c.atEdges, changes, rollout.Failure{Gate: gate, Ring: projector.MaxRings}, 0); found {
		c.queued = append(c.queued, c.convict(selection.Versions{k: changes[k]}, gate, nil)...)
	}
	return true
}

func (c *Core) haltStep(id uint64, gates rollout.Gates) federation.RolloutStep {
	return federation.RolloutStep{Fleet: c.cfg.Name, ID: id, Step: federation.Halt, Gates: gates}
}

// dueHalt returns the decisions that end the rollouts which have failed or were aborted.
func (c *Core) dueHalt(f *federation.FleetState) []federation.Decision {
	failed := c.gates.failed(f)
	if len(failed) == 0 || c.last() == nil {
		return nil
	}
	if _, err := c.rings(); err != nil {
		return nil // the next pass reports it
	}
	for _, r := range failed {
		if guilty := c.owned(f, r); len(guilty) > 0 {
			return c.halt([]*federation.Rollout{r}, r, guilty)
		}
	}

	changes, failure := selection.Versions{}, rollout.Failure{Gate: *c.gates.of(failed[0].ID).First(rollout.Failed), Canary: true}
	for _, r := range failed {
		maps.Copy(changes, c.changes[r.ID])
		failure.Ring = max(failure.Ring, c.gates.index(r.Wave().Ring))
	}
	c.gates.explained(c.now)
	k, found := c.suspect(&c.atEdges, changes, failure, maxCalm)
	for _, r := range slices.Backward(failed) {
		if version, has := c.changes[r.ID][k]; found && has {
			return c.halt(failed, r, selection.Versions{k: version})
		}
	}
	return c.halt(failed, nil, nil)
}

// owned returns the changes of a failed rollout that are known to be at fault, or nil.
func (c *Core) owned(f *federation.FleetState, r *federation.Rollout) selection.Versions {
	changes := c.changes[r.ID]
	if r.State == federation.Aborted {
		return changes
	}
	gate := c.gates.of(r.ID).First(rollout.Failed)
	if gate.Doubtful || slices.ContainsFunc(f.UnderWay(), func(other *federation.Rollout) bool { return c.mayShare(r, other, gate) }) {
		return nil
	}
	guilty := selection.Versions{}
	for k, o := range changes {
		if len(changes) == 1 || slices.Contains(gate.Objects, k) {
			guilty[k] = o
		}
	}
	return guilty
}

// mayShare reports whether another rollout may be the cause of what a gate has seen.
func (c *Core) mayShare(r, other *federation.Rollout, gate *rollout.Gate) bool {
	if other.ID == r.ID || other.Tenant == r.Tenant {
		return false
	}
	if len(gate.Objects) == 0 || other.Whole {
		return true
	}
	return slices.ContainsFunc(other.Effect.Routes, func(route effect.Route) bool { return slices.Contains(gate.Objects, route.Source) })
}

// halt returns the decisions that end rollouts, and hold the changes of one of them that are at fault.
func (c *Core) halt(rollouts []*federation.Rollout, of *federation.Rollout, guilty selection.Versions) (out []federation.Decision) {
	var verdict []federation.Decision
	for _, r := range rollouts {
		gates := c.gates.of(r.ID)
		gate := cmp.Or(gates.First(rollout.Failed), &rollout.Gate{})
		if r.State != federation.Aborted {
			c.log(slog.LevelWarn, "a rollout is halted", slog.Uint64("rollout", r.ID), slog.String("gate", gate.Name), slog.String("detail", gate.Detail))
		}
		if r == of {
			verdict = c.convict(guilty, *gate, r)
		}
		out = append(out, c.decideStep(c.haltStep(r.ID, gates)))
	}
	// A later version may have the same fault, and a later deletion may have relied on the change. These begin again.
	for _, later := range c.decided().UnderWay() {
		buildsOn := func(r *federation.Rollout) bool {
			relies := r.Tenant == later.Tenant && later.Effect.MayRemove()
			return r.ID < later.ID && (relies || selection.Overlap(c.changes[r.ID], c.changes[later.ID]))
		}
		if !slices.Contains(rollouts, later) && later.State != federation.Aborted && slices.ContainsFunc(rollouts, buildsOn) {
			out = append(out, c.decideStep(federation.RolloutStep{ID: later.ID, Step: federation.Replace}))
		}
	}
	out[len(out)-1].WithNext = len(verdict) > 0
	return append(out, verdict...)
}

// stopSettings ends a pass whose settings must reach no ring. Their rollout is recorded as halted, so that an operator can
// overrule that.
func (c *Core) stopSettings(p *pass) {
	settings, first := p.wanted.Of(federation.SettingsKey, p.sourceOf), p.situation.rings[0].Name
	r := &federation.Rollout{ID: c.decided().Begun + 1, Waves: []federation.RolloutWave{{Ring: first}}}
	r.Tenant, r.Kind = federation.SettingsTenant, rollout.Change
	r.Changes = map[ledger.ObjectKey]federation.Version{federation.SettingsKey: federation.ExactVersionOf(settings)}
	if stop := c.convict(selection.Versions{federation.SettingsKey: settings}, *p.tooSmall, r); len(stop) > 0 {
		begin := federation.RolloutStep{ID: r.ID, Step: federation.Begin, Content: &r.RolloutContent, Ring: first}
		c.queued = slices.Concat(c.queued, []federation.Decision{c.decideStep(begin), c.decideStep(c.haltStep(r.ID, rollout.Gates{*p.tooSmall}))}, stop)
	}
	c.dropPass()
}

// convict returns the decisions that keep changes from being served again. r is their rollout, or nil.
func (c *Core) convict(guilty selection.Versions, gate rollout.Gate, r *federation.Rollout) []federation.Decision {
	f, reason := c.decided(), fmt.Sprintf("failed the gate %s: %s", gate.Name, gate.Detail)
	if r != nil {
		reason = fmt.Sprintf("rollout %d failed the gate %s in ring %s: %s", r.ID, gate.Name, r.Wave().Ring, gate.Detail)
	}
	aborted := r != nil && r.State == federation.Aborted
	if aborted {
		reason = fmt.Sprintf("rollout %d was aborted: %s", r.ID, r.Reason)
	}
	if settings, ok := guilty[federation.SettingsKey]; ok {
		c.log(slog.LevelError, "the new settings are stopped; those of before are used", slog.String("reason", reason))
		stopped := federation.Stopped{Fleet: f.Name, Settings: settings.Digest, Build: c.cfg.Build, Term: c.state.Term, Message: reason}
		if r != nil {
			stopped.Rollout = r.ID
		}
		if !selection.Same(settings, c.Source(federation.SettingsKey)) {
			return nil // there are newer ones
		}
		return []federation.Decision{c.decide(federation.StopDecision, stopped)}
	}
	for k, o := range guilty {
		if gate.Refusal != "" && o != nil && !aborted {
			return []federation.Decision{c.refuse(map[ledger.ObjectKey]projector.Refusal{k: {Digest: o.Digest, Message: gate.Refusal}})}
		}
	}

	maps.Copy(c.failed, guilty)
	body := c.holdOf(f.Revision(f.Target.Revision), guilty, func(k ledger.ObjectKey) *projector.Object { return c.before(k, r) })
	body.Gate = gate.Name
	hold := c.decide(federation.HoldDecision, nil)
	if r != nil {
		body.Rollout = r.ID
	}
	if aborted {
		body.Authority, body.Gate, body.Within, hold.Actor = federation.OfOperator, "", nil, r.By
	}
	if !hasRoom(f) || body.Validate() != nil {
		return nil
	}
	for _, o := range body.Objects {
		delete(c.failed, o.Object) // the hold keeps it back, and may be released
	}
	hold.Body, hold.Reason = body, reason
	return append([]federation.Decision{hold}, c.replaceHolds(f, body)...)
}

// before returns the version of an object that the rings serve when a rollout, which may be nil, has left them.
func (c *Core) before(k ledger.ObjectKey, r *federation.Rollout) *projector.Object {
	for _, older := range slices.Backward(c.decided().UnderWay()) {
		if o, ok := c.changes[older.ID][k]; ok && r != nil && older.ID < r.ID {
			return o
		}
	}
	return cmp.Or(c.last().lastGood(k, c.Source), c.last().selection.Of(k, c.Source))
}

func hasRoom(f *federation.FleetState) bool {
	ofGates := 0
	for _, h := range f.Holds {
		if h.Authority == federation.OfGate {
			ofGates++
		}
	}
	return ofGates < maxGateHolds && len(f.Holds) < federation.MaxHolds-operatorHolds
}

// maxForgotten bounds the objects whose refusals one decision forgets.
const maxForgotten = 100

// refuse returns the decision that records refusals. It also forgets those of objects that no longer exist,
// unless a hold keeps them.
func (c *Core) refuse(refused map[ledger.ObjectKey]projector.Refusal) federation.Decision {
	for _, k := range slices.SortedFunc(maps.Keys(refused), ledger.ObjectKey.Compare) {
		c.log(slog.LevelWarn, "an Envoy refuses an object", slog.String("object", k.String()), slog.String("message", refused[k].Message))
	}
	wanted := c.wanted()
	for _, k := range slices.SortedFunc(maps.Keys(c.decided().Refused), ledger.ObjectKey.Compare) {
		gone := c.Source(k) == nil && wanted[k] == nil
		if _, again := refused[k]; !again && gone && len(refused) < maxForgotten {
			refused[k] = projector.Refusal{}
		}
	}
	return c.decide(federation.RefusalDecision, federation.Refusals{Fleet: c.cfg.Name, Refused: refused})
}

// holdOf returns a gate's hold, which serves the good version of each object for as long as the source has the bad one. It
// leaves out objects that cannot be held, or that a person holds. If all are of one namespace, its team may release it.
func (c *Core) holdOf(point *federation.RevisionState, bad selection.Versions, good selection.Source) federation.Hold {
	f := c.decided()
	h := federation.Hold{
		ID: f.NextHold(), Kind: federation.ObjectHold, Fleet: f.Name, Authority: federation.OfGate, Labels: projector.SelectedLabels(c.Objects),
		Revision: point.Revision, From: point.Revision, Position: point.Position, Fingerprint: point.Fingerprint,
	}
	scopes := map[federation.Scope]bool{}
	for _, k := range slices.SortedFunc(maps.Keys(bad), ledger.ObjectKey.Compare) {
		version := bad[k]
		if other := c.holdOn(k); other != nil && other.Rollout > 0 {
			version = c.Source(k) // the new hold replaces that one
		} else if other != nil {
			continue
		}
		o, _, err := federation.BadChange(k, good(k), version, h.Labels)
		if err != nil || k == federation.SettingsKey || !kinds.All.Holdable(k) || len(h.Objects) == maxGateHeld {
			continue
		}
		o.Fields = nil // any other version is worth a try
		h.Objects = append(h.Objects, o)
		scopes[federation.Scope{Cluster: k.Cluster, Namespace: k.Namespace}] = true
	}
	for scope := range scopes {
		if len(scopes) == 1 && scope.Namespace != "" {
			h.Within = federation.Within{scope}
		}
	}
	return h
}

// replaceHolds returns the decisions that end the earlier holds of rollouts on the objects of a new one.
func (c *Core) replaceHolds(f *federation.FleetState, by federation.Hold) (out []federation.Decision) {
	replaced := map[ledger.ObjectKey]bool{}
	for _, o := range by.Objects {
		replaced[o.Object] = true
	}
	for _, h := range f.Holds {
		end := federation.Release{Fleet: f.Name, ID: h.ID, Cause: federation.ByGate}
		for _, o := range h.Objects {
			if h.Rollout > 0 && replaced[o.Object] {
				end.Objects = append(end.Objects, o.Object)
			}
		}
		if len(end.Objects) > 0 {
			out = append(out, c.decide(federation.ReleaseDecision, end))
		}
	}
	return out
}
