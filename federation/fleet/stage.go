package fleet

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// In a fleet with rings, the newest compile does not simply become the target. Edges get it without the
// changes that no rollout has brought to them yet. Such a partial revision is compiled beside the others,
// with the earlier versions held. So a batch is tried alone, and the fast lane passes a rollout that waits.

// stage is the work on the next target of a fleet with rings.
type stage struct {
	offer *offer // nil if there is none
	// done says for what each use was last considered.
	done [uses]occasion
}

// use says what a revision is for.
type use int

const (
	forRollout use = iota // to begin one
	forStable             // to bring the fast lane to the edges that no rollout has reached
	forReached            // and to the others
	uses
)

// occasion is what a use depends on.
type occasion struct {
	compiled                            *Compiled
	rollout                             uint64 // the next one
	inWaves, paused, promoted, mayRetry bool
}

// offer is a revision on its way to become a target.
type offer struct {
	use      use
	batch    batch
	occasion occasion
	existing *federation.RevisionState // nil if a partial revision is made
	// check means that it only finds out whether new settings change the revision in use.
	check bool
	// The rest is of a partial revision.
	deferred   objects
	compiled   *Compiled
	validation *federation.Validation
	following  *federation.RevisionState // of another replica, or nil
}

// maxDeferred bounds the changes that the partial revision leaves out. Rollbacks are rare, and may fill an event.
func (o *offer) maxDeferred() int {
	if o.batch.kind != rollout.Change && o.batch.kind != rollout.Override {
		return 20_000
	}
	return 500
}

// maxNamed is the number of changes that a rollout names.
const maxNamed = 16

func (c *Core) occasion(f *federation.FleetState) occasion {
	last := f.LastRollout()
	return occasion{c.compiled, f.NextRollout(), f.Rollout() != nil, f.Paused != nil, last != nil && last.Full, c.mayRetry()}
}

// changes returns, in order, the objects that differ between two snapshots and need a rollout, and
// whether others differ too.
func (c *Core) changes(from, to *contents) (gated []ledger.ObjectKey, fast bool) {
	all, settings := c.versions.between(from, to), c.settings()
	gated = slices.DeleteFunc(slices.Clone(all), func(k ledger.ObjectKey) bool {
		return c.waves.byCluster() && !settings.Shares(k.Cluster, k.Namespace) || c.fastLane(k, from, to)
	})
	return gated, len(gated) < len(all)
}

// fastLane reports whether the change of an object between two snapshots needs no rollout.
func (c *Core) fastLane(k ledger.ObjectKey, from, to *contents) bool {
	v := &c.versions
	return kinds.All.FastLane(k, v.in(from, k), v.in(to, k), func(k ledger.ObjectKey) *projector.Object {
		if o := v.in(from, k); c.good.has(o) { // a rejected version has passed the gates without any effect
			return o
		}
		return nil
	})
}

// stageNext begins work on the next target, if one is due.
func (c *Core) stageNext() {
	f := c.decided()
	c.forgetOrders()
	full, now := f.NewestFull(), c.occasion(f)
	if o := c.stage.offer; o != nil && (o.existing != nil || o.validation != nil) && (!c.waves.staged || c.outdated() || o.occasion != now) {
		c.stage = stage{}
	}
	if !c.waves.staged || c.waves.listening || c.stage.offer != nil || c.compiling != nil || c.outdated() || f.Unanswered() != nil ||
		full.Fingerprint != c.compiled.Fingerprint || full.Validation == nil || full.Refused() {
		return
	}
	urgent := c.urgent(f)
	if !urgent && (f.Arriving(c.answers, c.now) || f.NewlyServed(c.answers)) || c.now.Before(c.validationAfter) || !c.validating.IsZero() {
		return
	}
	for u := range uses {
		if c.stage.done[u] == now || u == forRollout && !urgent && c.now.Before(c.batches.calmAt) {
			continue
		}
		c.stage.done[u] = now
		if o := c.plan(f, u); o != nil {
			o.occasion = now
			c.prepare(f, o)
			return
		}
	}
}

// plan returns what is due for a use, or nil.
func (c *Core) plan(f *federation.FleetState, u use) *offer {
	_, fp := f.Target.Stable()
	if u == forReached {
		fp = f.Target.Fingerprint
	}
	from, full, r := c.versions.of[fp], c.versions.of[c.compiled.Fingerprint], f.Rollout()
	o := &offer{use: u, batch: batch{kind: rollout.Change}, deferred: objects{}}
	switch {
	case u == forReached && r == nil, u == forRollout && r != nil && !c.superseded(f):
		return nil
	case fp == c.compiled.Fingerprint && (u != forRollout || r == nil):
		return nil
	case from == nil && u != forRollout:
		return nil
	case from == nil:
		clear(c.batches.ordered) // they cannot be told from other changes
		return o
	}
	gated, fast := c.changes(from, full)
	stale := from.stale && !c.waves.byCluster()
	switch {
	case u != forRollout && !fast && (stale || len(gated) > 0):
		return nil
	case u != forRollout && stale:
		gated, o.check = c.versions.between(from, full), true
	case u != forRollout:
	case stale && !c.batches.entire && !c.urgent(f): // new settings and compilers are tried alone
	default:
		if o.batch = c.nextBatch(gated); len(o.batch.keys) == 0 && r == nil && !stale {
			return nil
		}
		if c.batches.entire || len(gated)-len(o.batch.keys) > o.maxDeferred() {
			o.batch.keys, o.batch.kind, o.batch.entire = gated, rollout.Change, true
		}
	}
	for _, k := range gated {
		o.deferred[k] = c.versions.in(from, k)
	}
	for _, k := range o.batch.keys {
		delete(o.deferred, k)
	}
	return o
}

// resettled reports whether the rollout under way is one of settings that have changed again.
func (c *Core) resettled(f *federation.FleetState) bool {
	target := c.versions.of[f.Target.Fingerprint]
	return f.Rollout().Changed == 0 && target != nil && target.stale
}

// SettingsWait reports whether a rollout of new settings or of a new compiler has begun, and not reached all
// edges. Any other revision would take them along.
func (c *Core) SettingsWait() bool {
	f := c.decided()
	_, fp := f.Target.Stable()
	stable, r := c.versions.of[fp], cmp.Or(f.Rollout(), f.Blocking())
	return c.waves.staged && !c.waves.byCluster() && stable != nil && stable.stale && r != nil && r.Changed == 0
}

// superseded reports whether the rollout under way gives way: to a rollback, to newer settings, or because
// there are newer versions of all its changes.
func (c *Core) superseded(f *federation.FleetState) bool {
	stable, target := c.versions.of[f.Target.Wave.Fingerprint], c.versions.of[f.Target.Fingerprint]
	switch {
	case c.urgent(f), c.resettled(f), c.compiled.Fingerprint == f.Target.Wave.Fingerprint:
		return true
	case stable == nil || target == nil || c.batches.replaced >= maxReplaced || f.Rollout().State == federation.Paused:
		return false
	}
	own, _ := c.changes(stable, target)
	newer, _ := c.changes(target, c.versions.of[c.compiled.Fingerprint])
	return len(own) > 0 && !slices.ContainsFunc(own, func(k ledger.ObjectKey) bool {
		_, found := slices.BinarySearchFunc(newer, k, ledger.ObjectKey.Compare)
		return !found
	})
}

// prepare gets the revision for an offer. A rollout never ends with an older revision than the stable one.
func (c *Core) prepare(f *federation.FleetState, o *offer) {
	c.stage.offer = o
	if full := f.NewestFull(); len(o.deferred) == 0 && full == f.Newest() {
		o.existing = full
		return
	}
	c.updateVersions()
	for k, version := range c.versions.of[c.compiled.Fingerprint].except { // they are not validated yet
		if _, ok := o.deferred[k]; !ok && kinds.All.Holdable(k) {
			o.deferred[k] = version
		}
	}
	if len(o.deferred) > o.maxDeferred() {
		c.giveUp("too many changes wait")
		return
	}
	c.compilePartial(o)
}

// compilePartial begins to compile the fold with the earlier versions of what an offer defers.
func (c *Core) compilePartial(o *offer) {
	restore := &compile.OverlayChange{Hold: objects{}}
	for k := range o.deferred {
		if held, ok := c.HeldVersions.Held(k); ok {
			restore.Hold[k] = held.Object
		} else {
			restore.Unhold = append(restore.Unhold, k)
		}
	}
	out := &Compiled{Compiled: federation.Compiled{Position: c.Position(), Held: c.HeldVersions.Digests()}}
	c.compiling = &Compile{compiler: c.compiler, deferred: o.deferred, restore: restore, out: out}
	c.stage.offer, c.out.Compile = o, c.compiling
}

// takePartial takes the result of compilePartial.
func (c *Core) takePartial(r *Compiled) {
	f, o := c.decided(), c.stage.offer
	c.stage.offer = nil
	if o == nil {
		return // the core has stopped leading
	}
	c.noteContents(r.Fingerprint, &contents{except: maps.Clone(o.deferred), stale: r.Position < c.settingsAt})
	_, has := f.Target.Stable()
	if o.use == forReached {
		has = f.Target.Fingerprint
	}
	switch {
	case o.following != nil:
		c.followPartial(o.following, r.Snapshot)
	case o.check:
		if r.Fingerprint == has {
			c.stage.done[o.use] = occasion{}
		}
	case r.Fingerprint != has:
		o.compiled, c.stage.offer = r, o
		c.out.Save = append(c.out.Save, Save{Snapshot: r.Snapshot, Prune: c.pruneDue(), Validate: true})
	case o.use == forRollout && f.Rollout() != nil:
		o.existing, c.stage.offer = f.Revision(f.Target.Wave.Stable), o
	case o.use == forRollout: // the batch makes no difference; the next one may
		c.stage.done[forRollout] = occasion{}
	}
}

// awaits reports whether a snapshot is that of an offer that is being validated.
func (s *stage) awaits(fp projector.Fingerprint) bool {
	return s.offer != nil && s.offer.compiled != nil && s.offer.validation == nil && s.offer.compiled.Fingerprint == fp
}

// takeOffered takes the validation of an offer.
func (c *Core) takeOffered(s Saved) {
	switch o := c.stage.offer; {
	case s.Err != nil:
		c.stage, c.validationAfter = stage{}, c.now.Add(storeRetry)
		c.log(slog.LevelError, "snapshot cannot be stored; it is tried again", slog.String("fingerprint", s.Fingerprint.Short()), slog.Any("err", s.Err))
	case !s.Validation.OK:
		c.giveUp(s.Validation.Message)
	default:
		o.validation = s.Validation
	}
}

// giveUp drops an offer whose partial revision cannot be made.
func (c *Core) giveUp(why string) {
	c.log(slog.LevelWarn, "changes cannot be rolled out apart from others", slog.String("reason", why))
	if o := c.stage.offer; o.use == forRollout && !c.batches.entire {
		c.batches.entire, c.stage.done[forRollout] = true, occasion{}
	}
	c.stage.offer = nil
}

// dueOffer returns the decisions that make a target of the offer, or nil if none is ready.
func (c *Core) dueOffer(f *federation.FleetState) (out []federation.Decision) {
	o := c.stage.offer
	if o == nil || o.existing == nil && o.validation == nil {
		return nil
	}
	r := o.existing
	if r == nil {
		if refusedLately(f, o.compiled.Fingerprint) {
			c.giveUp("an Envoy has refused that")
			return nil
		}
		var data *federation.RevisionData
		if out, data = c.state.Revise(f, o.compiled.Compiled, c.cfg.Build); data == nil {
			return out
		}
		if err := data.Defer(o.deferred); err != nil {
			c.giveUp(err.Error())
			return nil
		}
		r = &federation.RevisionState{RevisionData: *data}
		v := *o.validation
		v.Fleet, v.Revision, v.Fingerprint = f.Name, r.Revision, r.Fingerprint
		out = append(out, c.decide(federation.RevisionDecision, *data), c.decide(federation.ValidationDecision, v.Bounded()))
	}
	c.stage.offer, c.versions.offered = nil, r.Fingerprint
	next := f.NextTarget(r, "rollout")
	switch next.Wave = f.Target.Wave; {
	case o.use == forRollout:
		begin, ok := c.begin(f, o.batch, &next)
		if !ok {
			return nil
		}
		out = append(out, begin...)
	case o.use == forStable && f.Rollout() != nil:
		next.Revision, next.Fingerprint = f.Target.Revision, f.Target.Fingerprint
		next.Wave.Stable, next.Wave.Fingerprint = r.Revision, r.Fingerprint
	}
	return append(out, c.decide(projector.TargetDecision, next))
}

// refusedLately reports whether a snapshot is that of one of the last partial revisions, and an Envoy refused it.
func refusedLately(f *federation.FleetState, fp projector.Fingerprint) bool {
	const lately = 32
	for r := range f.Revisions.Last(lately) {
		if r.Partial && r.Nacked != nil && r.Fingerprint == fp {
			return true
		}
	}
	return false
}

// begin makes a target the first wave of a rollout, and returns the decisions that precede it. ok is false
// if the same was just halted and no change explains that.
func (c *Core) begin(f *federation.FleetState, next batch, t *projector.Target) (_ []federation.Decision, ok bool) {
	if last := f.Blocking(); last != nil && len(next.keys) == 0 && c.repeats(f, f.Revision(last.Revision), t.Fingerprint) {
		if next.kind = rollout.Override; !last.Full {
			return nil, false
		}
	}
	b := &c.batches
	if b.replaced++; f.Rollout() == nil {
		b.replaced = 0
	}
	if b.running, b.entire = next, false; next.suspect {
		b.suspects = b.suspects[1:]
	}
	step := federation.RolloutStep{ID: f.NextRollout(), Step: federation.Begin, Kind: next.kind, Changed: len(next.keys), Changes: next.keys[:min(len(next.keys), maxNamed)]}
	first := projector.Wave{Rollout: step.ID}
	first.Stable, first.Fingerprint = f.Target.Stable()
	if t.Wave, step.Ring = c.waves.after(first); step.Ring == "" || t.Fingerprint == first.Fingerprint || next.kind == rollout.Revert {
		t.Wave, c.stage.done = projector.Wave{}, [uses]occasion{}
		return nil, true
	}
	return []federation.Decision{c.decideStep(step)}, true
}

// repeats reports whether a rollout without changes of objects would try the same as one that was halted.
func (c *Core) repeats(f *federation.FleetState, halted *federation.RevisionState, next projector.Fingerprint) bool {
	return halted.Fingerprint == next ||
		c.versions.of[f.Target.Fingerprint] != nil && halted.Build == c.cfg.Build && halted.Settings == c.state.SettingsOf(f).Digest()
}

// triedOut reports whether edges have got all of the newest revision that they will get.
func (c *Core) triedOut(f *federation.FleetState) bool {
	byEdges := f.Revision(f.Refusal).Nacked != nil
	switch {
	case byEdges && c.answerDue(f):
		return false
	case !c.waves.staged:
		return f.Target.Fingerprint == f.NewestFull().Fingerprint && !f.Arriving(c.answers, c.now)
	case !byEdges:
		return true // the validator refused it, so edges have nothing to add
	}
	return f.Rollout() == nil && c.stage.offer == nil && c.stage.done[forRollout] == c.occasion(f) && !f.Arriving(c.answers, c.now)
}

// answerDue reports whether Envoys may still refuse the target. A search that went on without their answer would
// never narrow its suspects.
func (c *Core) answerDue(f *federation.FleetState) bool {
	a := c.answers
	proven := a.Generation == f.Target.Generation && a.Proven()
	return a.Envoys > 0 && !proven && c.now.Sub(f.TargetAt) < federation.EdgePatience
}
