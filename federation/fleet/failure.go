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
	search rollout.Search
	// refusedTarget is a revision that all Envoys refused, until its changes are suspects. It is 0 otherwise.
	refusedTarget uint64
	// failed has versions that were found to be at fault, and for which no hold could be made. They are left out.
	failed selection.Versions
	// suspected has the version with which each suspect failed last.
	suspected selection.Versions
	// failedAlone has the versions that no other change shared a failure with.
	failedAlone selection.Versions
	// sidelined has the versions that a suspect had brought into service. They stay out of the rings until it is judged.
	sidelined map[ledger.ObjectKey]sidelining
	// evicted has the keys that the next pass takes out of the last ring, where no Envoy has accepted them. The values are nil.
	evicted selection.Versions
}

type sidelining struct {
	by      ledger.ObjectKey
	failure rollout.Failure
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

// failureOf returns the reason why a failure keeps a change back, or 0.
func (c *Core) failureOf(k ledger.ObjectKey, of change) Reason {
	_, failed := c.failed[k]
	_, sidelined := c.sidelined[k]
	_, bisected := c.bisection.tenants[of.tenant]
	switch {
	case failed:
		return Failed
	case bisected:
		return Bisecting
	case of.kind.Urgent() && !hasVersion(c.suspected, k, of.version):
		return 0 // a rollback waits for the search only if it has failed itself
	case sidelined:
		return Sidelined
	case c.search.Suspects(k) && !c.search.OnTrial(k):
		return Search
	}
	return 0
}

// hasVersion reports whether some changes have a version of a key, which may be its absence.
func hasVersion(changes selection.Versions, k ledger.ObjectKey, version *projector.Object) bool {
	o, ok := changes[k]
	return ok && selection.Same(o, version)
}

// updateSearch brings the search up to date, and reports whether other changes may move now.
func (c *Core) updateSearch(p *pass) bool {
	changed := c.suspectRefusedTarget() || len(c.evicted) > 0
	if len(c.evicted) > 0 {
		p.rings.Last = p.rings.Last.With(c.evicted, c.Source)
	}
	if c.search.Len()+len(c.sidelined) == 0 {
		clear(c.suspected)
		clear(c.failedAlone)
		return changed
	}
	hasCanary := func(f rollout.Failure) bool {
		return !f.Canary || p.situation.gated || c.now.Sub(f.At) >= canaryPatience
	}
	changed = c.search.Update(c.exposure(p.wanted, p.rings), hasCanary, c.now) || changed

	due, failure := selection.Versions{}, rollout.Failure{}
	for _, k := range slices.SortedFunc(maps.Keys(c.sidelined), ledger.ObjectKey.Compare) {
		if s := c.sidelined[k]; !c.search.Suspects(s.by) {
			due[k], failure = c.Source(k), s.failure
			delete(c.sidelined, k)
		}
	}
	c.search.Add(c.asSuspects(due), failure)
	return changed || len(due) > 0
}

// skipTrial ends the trial if a pass could not begin it.
func (c *Core) skipTrial() {
	if c.search.Len() == 0 || c.last() == nil {
		return
	}
	if rings, err := c.rings(); err == nil { // the next pass reports the error
		c.search.SkipTrial(c.exposure(c.wanted(), rings), c.now)
	}
}

// exposure returns the function that says how far a suspect has come.
func (c *Core) exposure(wanted selection.Selection, rings selection.Rings) func(ledger.ObjectKey, rollout.Failure) rollout.Exposure {
	served := c.known[c.decided().LastServed]
	return func(k ledger.ObjectKey, failure rollout.Failure) rollout.Exposure {
		if w := c.waits[k]; w.Reason == Hidden || w.indefinite() && w.Reason != Sidelined {
			return rollout.Cleared // it cannot be tried, so it must not keep its tenant waiting
		}
		version := wanted.Of(k, c.Source)
		r, inRollout := rings.Carrying(k, c.Source)
		if !inRollout && selection.Same(rings.Last.Of(k, c.Source), version) {
			if served != nil && selection.Same(served.selection.Of(k, c.Source), version) {
				return rollout.Cleared
			}
			return rollout.Exposed
		}
		switch cleared := c.gates.of(r.ID).Cleared(); {
		case !inRollout || r.Ring < 0 || !selection.Same(r.Changes[k], version):
			return rollout.Unexposed
		case r.Ring > failure.Ring || r.Ring == failure.Ring && cleared:
			return rollout.Cleared
		case cleared: // it may wait for long, so others have their turn
			return rollout.Unexposed
		}
		return rollout.Exposed
	}
}

// suspect gives changes to the search. It returns the culprit, if that is found. activatedBy returns the versions that a
// change has brought into service.
func (c *Core) suspect(
	changes selection.Versions, activatedBy func(ledger.ObjectKey) selection.Versions, f rollout.Failure, calm time.Duration,
) (culprit ledger.ObjectKey, found bool) {
	c.replan, f.At = true, c.now
	maps.Copy(c.suspected, changes)
	k, found := c.search.Failed(c.asSuspects(changes), f, calm)
	if !found {
		if len(changes) == 1 {
			maps.Copy(c.failedAlone, changes)
		}
		return k, false
	}
	failedBefore := hasVersion(c.failedAlone, k, changes[k])
	c.failedAlone[k] = changes[k]
	switch activated := activatedBy(k); {
	case len(activated) > 0:
		// A Host, say, has failed with the routes of others, which no Envoy had seen before. They leave the last ring, where they
		// have no effect. It is tried without them, and they after it.
		for other, version := range activated {
			c.sidelined[other] = sidelining{by: k, failure: f}
			if selection.Same(version, c.last().selection.Of(other, c.Source)) {
				c.evict(other)
			}
		}
		delete(c.failedAlone, k)
		f.Ring = projector.MaxRings // the others have routes only in rings that have it
	case f.Gate.Refusal != "" && !failedBefore:
		// A refusal is recorded for good, and trying again harms no request. So this very version has to be refused twice by
		// itself. In between, the edges show whether they refuse without it too.
	default:
		return k, true
	}
	c.search.Add(c.asSuspects(selection.Versions{k: changes[k]}), f)
	return k, false
}

func (c *Core) evict(k ledger.ObjectKey) {
	if c.evicted == nil {
		c.evicted = selection.Versions{}
	}
	c.evicted[k] = nil
}

// asSuspects returns changes in the order in which they can be applied.
func (c *Core) asSuspects(changes selection.Versions) []rollout.Suspect {
	all := make([]rollout.Suspect, len(changes))
	for i, k := range sortChanges(changes) {
		tenant, _ := c.classify(k)
		all[i] = rollout.Suspect{Key: k, Tenant: tenant}
	}
	return all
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
	if refused == last && f.Served == 0 {
		for o := range c.Objects.AllServed() {
			c.evict(o.Key)
		}
	}
	changes := selection.Versions{}
	for _, k := range selection.Differences(refused.selection, last.selection.With(c.evicted, c.Source), c.Source) {
		changes[k] = refused.selection.Of(k, c.Source)
	}
	activated := func(ledger.ObjectKey) selection.Versions {
		return activatedIn(refused.Compiled, last.Compiled, changes, c.Source)
	}
	gate := rollout.Gate{Name: rollout.Served, State: rollout.Failed, Detail: r.Nacked.Message, Refusal: cmp.Or(r.Nacked.Message, "no reason given")}
	if k, found := c.suspect(changes, activated, rollout.Failure{Gate: gate, Ring: projector.MaxRings}, 0); found {
		c.queued = append(c.queued, c.convict(selection.Versions{k: changes[k]}, gate, nil)...)
	}
	return true
}

// activatedIn returns the versions that a compile serves and an earlier one has without serving them. changes has the
// versions in which they differ.
func activatedIn(later, earlier *Compiled, changes selection.Versions, source selection.Source) selection.Versions {
	unchanged := func(k ledger.ObjectKey) bool {
		_, changed := changes[k]
		return !changed
	}
	out := selection.Versions{}
	for _, k := range effect.Activated(earlier.Snapshot, later.Snapshot, unchanged) {
		out[k] = later.Selection.Of(k, source)
	}
	return out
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
		carried, _ := c.partsOf(r)
		maps.Copy(changes, carried)
		failure.Ring = max(failure.Ring, c.gates.index(r.Wave().Ring))
	}
	c.gates.explained(c.now)
	rolloutOf := func(k ledger.ObjectKey) *federation.Rollout {
		return failed[slices.IndexFunc(failed, func(r *federation.Rollout) bool {
			carried, _ := c.partsOf(r)
			_, has := carried[k]
			return has
		})]
	}
	activatedBy := func(k ledger.ObjectKey) selection.Versions {
		carried, activated := c.partsOf(rolloutOf(k))
		if changes[k] == nil || kinds.All.Routes(changes[k]) > 0 {
			return activated
		}
		// A Host also takes along routes that the last ring lacks, because they were on their way without any effect.
		maps.DeleteFunc(carried, func(other ledger.ObjectKey, o *projector.Object) bool {
			return kinds.All.Routes(o) == 0 || c.tenantOf(other) == c.tenantOf(k)
		})
		return overlaid(carried, activated)
	}
	if k, found := c.suspect(changes, activatedBy, failure, maxCalm); found {
		return c.halt(failed, rolloutOf(k), selection.Versions{k: changes[k]})
	}
	return c.halt(failed, nil, nil)
}

// partsOf divides the versions of a rollout into those that the last ring lacks, and those that it has without serving them.
func (c *Core) partsOf(r *federation.Rollout) (carried, activated selection.Versions) {
	all := c.changes[r.ID]
	if c.Outdated() {
		return all, nil // it has the same settings as the last ring, for another build
	}
	carried = selection.Rings{Last: c.last().selection}.Carried(selection.Rollout{Changes: all}, c.Source)
	return carried, without(all, carried)
}

// owned returns the changes of a failed rollout that are known to be at fault, or nil.
func (c *Core) owned(f *federation.FleetState, r *federation.Rollout) selection.Versions {
	carried, activated := c.partsOf(r)
	if r.State == federation.Aborted {
		return carried
	}
	gate := c.gates.of(r.ID).First(rollout.Failed)
	if gate.Doubtful || slices.ContainsFunc(f.UnderWay(), func(other *federation.Rollout) bool { return c.mayShare(r, other, gate) }) {
		return nil
	}
	among := func(changes selection.Versions, keys []ledger.ObjectKey) selection.Versions {
		changes = maps.Clone(changes)
		maps.DeleteFunc(changes, func(k ledger.ObjectKey, _ *projector.Object) bool { return !slices.Contains(keys, k) })
		return changes
	}
	// If the failed requests went to a version that the rollout only brought into service, that one alone is held. The rest
	// begins again.
	if guilty := among(activated, gate.Objects); len(guilty) > 0 {
		return guilty
	}
	if len(carried) == 1 {
		return carried
	}
	return among(carried, gate.Objects)
}

// mayShare reports whether another rollout may be the cause of what a gate has seen.
func (c *Core) mayShare(r, other *federation.Rollout, gate *rollout.Gate) bool {
	if other.ID == r.ID || other.Tenant == r.Tenant {
		return false
	}
	for _, route := range r.Effect.Routes {
		affects := func(o effect.Route) bool { return effect.Matches(o.Counter, route.Counter) }
		if slices.Contains(gate.Objects, route.Source) && slices.ContainsFunc(other.Watch().Effect.Routes, affects) {
			return true
		}
	}
	return len(gate.Objects) == 0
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
	if aborted {
		gate = rollout.Gate{}
	}
	if refusals := c.refuse(guilty, gate.Refusal); len(refusals) > 0 {
		return refusals
	}

	maps.Copy(c.failed, guilty)
	body := c.holdOf(f.Revision(f.Target.Revision), guilty, func(k ledger.ObjectKey) *projector.Object { return c.before(k, guilty[k]) })
	body.Gate = gate.Name
	hold := c.decide(federation.HoldDecision, nil)
	if r != nil {
		body.Rollout = r.ID
	}
	if aborted {
		body.Authority, body.Within, hold.Actor = federation.OfOperator, nil, r.By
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

// before returns the version of an object that the rings serve without a bad one, or nil for none.
func (c *Core) before(k ledger.ObjectKey, bad *projector.Object) *projector.Object {
	last := c.last()
	if selection.Same(bad, last.selection.Of(k, c.Source)) {
		return nil // the last ring has it without serving it
	}
	return cmp.Or(last.lastGood(k, c.Source), last.selection.Of(k, c.Source))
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

// refuse returns the decision that records that an Envoy refuses versions with a message, or nil if that says nothing new. It
// also forgets the refusals of objects that no longer exist, unless a hold keeps them.
func (c *Core) refuse(versions selection.Versions, message string) []federation.Decision {
	refused := map[ledger.ObjectKey]projector.Refusal{}
	for _, k := range slices.SortedFunc(maps.Keys(versions), ledger.ObjectKey.Compare) {
		known := c.decided().Refused[k]
		if o := versions[k]; o != nil && message != "" && known.Of(o.Digest) == nil {
			refused[k] = projector.Refusal{Digest: o.Digest, Message: message}
			c.log(slog.LevelWarn, "an Envoy refuses an object", slog.String("object", k.String()), slog.String("message", message))
		}
	}
	if len(refused) == 0 {
		return nil
	}
	wanted := c.wanted()
	for _, k := range slices.SortedFunc(maps.Keys(c.decided().Refused), ledger.ObjectKey.Compare) {
		gone := c.Source(k) == nil && wanted[k] == nil
		if _, again := refused[k]; !again && gone && len(refused) < maxForgotten {
			refused[k] = projector.Refusal{}
		}
	}
	return []federation.Decision{c.decide(federation.RefusalDecision, federation.Refusals{Fleet: c.cfg.Name, Refused: refused})}
}

// holdOf returns a gate's hold, which serves the good version of each object for as long as the source has the bad one. It
// leaves out objects that cannot be held, or that a person holds. If all are of one namespace, its team may release it.
func (c *Core) holdOf(point *federation.RevisionState, bad selection.Versions, good selection.Source) federation.Hold {
	f := c.decided()
	h := federation.Hold{
		ID: f.NextHold(), Kind: federation.ObjectHold, Fleet: f.Name, Authority: federation.OfGate, Labels: projector.SelectedLabels(c.Objects),
		Revision: point.Revision, From: point.Revision, Position: point.Position, Fingerprint: point.Fingerprint,
	}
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
	}
	c.extendToCopies(&h, good)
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
