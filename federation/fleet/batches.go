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
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// A rollout takes a batch of changes through the rings. Usually that is all that the stable revision
// lacks. When a gate fails, the batch is split, and each half gets a rollout of its own, until one change
// fails alone and is held. A new leader begins with all changes again.

// batches is what waits for a rollout.
type batches struct {
	suspects []batch // parts of batches that failed, in the order in which they are tried
	running  batch   // of the newest rollout
	// ordered has the objects that somebody rolled back, or released from a gate's hold.
	ordered map[ledger.ObjectKey]order
	// hurried has the namespaces whose team has rolled something back since other changes last had their turn.
	hurried map[projector.Place]bool
	// failed has the versions that failed alone, until a hold or a change replaces them, or a hold on them ends.
	failed map[ledger.ObjectKey]failure
	// failedAt says when a batch with changes of a namespace failed last, unless one has passed since.
	failedAt map[projector.Place]time.Time
	// entire means that the next batch must have all changes, because no part of them can be compiled.
	entire   bool
	replaced int       // rollouts in a row that newer changes replaced
	calmAt   time.Time // when the requests that a halted rollout harmed have ended
}

func newBatches() batches {
	return batches{
		running: batch{kind: rollout.Change}, ordered: map[ledger.ObjectKey]order{}, hurried: map[projector.Place]bool{},
		failed: map[ledger.ObjectKey]failure{}, failedAt: map[projector.Place]time.Time{},
	}
}

// batch is a set of changes.
type batch struct {
	keys    []ledger.ObjectKey
	kind    rollout.Kind
	suspect bool // it comes from batches.suspects
	doubted bool // it has failed once, perhaps by chance
	entire  bool
}

type order struct {
	kind    rollout.Kind
	version *projector.Object
	// patient means that it takes turns with other changes. Otherwise one team could keep them waiting for ever.
	patient bool
}

type failure struct {
	version *projector.Object
	held    bool // the object has been held since
}

const (
	maxReplaced = 3
	maxCalm     = 5 * time.Second
	// maxGateHolds leaves room for the holds of teams, and operatorHolds for those of operators.
	maxGateHolds, operatorHolds = federation.MaxHolds / 2, federation.MaxHolds / 8
	// maxGateHeld is the number of objects in one hold of a gate.
	maxGateHeld = 1000
)

// troubled reports whether changes have failed lately. They must not go to all edges because too few are left
// for a canary.
func (b *batches) troubled() bool { return len(b.failedAt)+len(b.failed) > 0 }

// mayRetry reports whether suspects can be tried.
func (c *Core) mayRetry() bool {
	return c.waves.written || len(c.waves.members) > 1 || len(c.batches.failedAt) == 0
}

// noteOrders notes the objects whose version a person changed with a decision. gated has those that were
// held by gates before it.
func (c *Core) noteOrders(e ledger.Event, changed []ledger.ObjectKey, gated map[ledger.ObjectKey]bool) {
	if len(changed) == 0 {
		return
	}
	b := &c.batches
	hurried := maps.Clone(b.hurried)
	for _, k := range changed {
		held, isHeld := c.HeldVersions.Held(k)
		if f, failed := b.failed[k]; failed && isHeld {
			b.failed[k] = failure{f.version, true}
		}
		switch hold := c.Fleet().Hold(held.By); {
		case gated[k]:
			b.ordered[k] = order{rollout.Override, c.version(k), true}
		case e.Type.Decision() != federation.HoldDecision || hold == nil || hold.Rollout > 0:
		case hold.Emergency && hold.By == federation.HubActor:
			b.ordered[k] = order{rollout.Revert, held.Object, false}
		case hold.Emergency:
			b.ordered[k] = order{rollout.Emergency, held.Object, false}
		case len(hold.Within) == 0:
			b.ordered[k] = order{rollout.Rollback, held.Object, false}
		case wasServed(c.Fleet(), held.Object, hold.Hold.Position):
			b.ordered[k], b.hurried[projector.PlaceOf(k)] = order{rollout.Rollback, held.Object, hurried[projector.PlaceOf(k)]}, true
		}
	}
}

// wasServed reports whether all edges have served a version that counted at a restore point. A team's rollback
// to any other has to pass all gates.
func wasServed(f *federation.FleetState, o *projector.Object, point ledger.Position) bool {
	if o == nil {
		return true
	}
	for r := range f.Revisions.Since(o.Position) {
		if r.Position > point {
			break
		}
		held, isHeld := r.Held[o.Key]
		kept, isKept := r.Kept[o.Key]
		replaced := isHeld && held != o.Digest || isKept && kept != o.Digest
		if r.Served && !replaced {
			return true
		}
	}
	return false
}

// heldByGates returns the objects that gates hold, if the event is a release by a person.
func (c *Core) heldByGates(e ledger.Event) (out map[ledger.ObjectKey]bool) {
	if e.Type.Decision() != federation.ReleaseDecision || e.Actor == federation.HubActor {
		return nil
	}
	out = map[ledger.ObjectKey]bool{}
	for k, held := range c.HeldVersions.All() {
		hold := c.Fleet().Hold(held.By)
		out[k] = hold != nil && hold.Rollout > 0 && hold.By == federation.HubActor
	}
	return out
}

// forgetOrders forgets what all edges were told, and what has changed since.
func (c *Core) forgetOrders() {
	target := c.versions.of[c.decided().Target.Fingerprint]
	maps.DeleteFunc(c.batches.ordered, func(k ledger.ObjectKey, o order) bool {
		return !same(o.version, c.version(k)) || c.stable(k) && target != nil && same(c.versions.in(target, k), o.version)
	})
	if f := c.decided(); f.Rollout() == nil && (c.batches.running.kind == rollout.Change && len(c.batches.ordered) == 0 || c.UpToDate() && c.compiled.Fingerprint == f.Target.Fingerprint) {
		clear(c.batches.hurried)
	}
	maps.DeleteFunc(c.batches.failedAt, func(_ projector.Place, at time.Time) bool { return c.now.Sub(at) > probation })
	maps.DeleteFunc(c.batches.failed, func(k ledger.ObjectKey, f failure) bool {
		if _, held := c.HeldVersions.Held(k); f.held && !held {
			c.stage.done[forRollout] = occasion{}
			return true
		}
		// What failed is the version that was compiled. For an object in quarantine, that is not the source.
		return c.UpToDate() && !same(f.version, c.versions.current[k])
	})
}

// urgent reports whether a rollback takes precedence over the rollout under way.
func (c *Core) urgent(f *federation.FleetState) bool {
	r, target := f.Rollout(), c.versions.of[f.Target.Fingerprint]
	for k, o := range c.batches.ordered {
		if o.patient || r != nil && o.kind != rollout.Revert && (r.Kind == rollout.Emergency || r.Kind == c.kindOf(o)) {
			continue
		}
		if target == nil || !same(c.versions.in(target, k), o.version) {
			return true
		}
	}
	return false
}

// kindOf returns the kind of an order's rollout. Only written rings delay a rollback.
func (c *Core) kindOf(o order) rollout.Kind {
	if o.kind == rollout.Rollback && !c.waves.written {
		return rollout.Emergency
	}
	return o.kind
}

// nextBatch chooses among the changes that wait. The batch is empty if all of them have failed.
func (c *Core) nextBatch(waiting []ledger.ObjectKey) batch {
	b := &c.batches
	rest := map[ledger.ObjectKey]bool{}
	for _, k := range waiting {
		if f, failed := b.failed[k]; !failed || !same(f.version, c.versions.in(c.versions.of[c.compiled.Fingerprint], k)) {
			rest[k] = true
		}
	}
	those := func(keep func(ledger.ObjectKey) bool) []ledger.ObjectKey {
		return slices.DeleteFunc(slices.Clone(waiting), func(k ledger.ObjectKey) bool { return !rest[k] || !keep(k) })
	}
	for _, kind := range []rollout.Kind{rollout.Revert, rollout.Emergency, rollout.Rollback, rollout.Override} {
		if keys := those(func(k ledger.ObjectKey) bool { return c.kindOf(b.ordered[k]) == kind }); len(keys) > 0 {
			patient := !slices.ContainsFunc(keys, func(k ledger.ObjectKey) bool { return !b.ordered[k].patient })
			if !patient || b.running.kind == rollout.Change || len(keys) == len(rest) || !c.mayRetry() {
				return batch{keys: keys, kind: kind}
			}
			for _, k := range keys { // it is the turn of others
				delete(rest, k)
			}
		}
	}
	suspected := map[ledger.ObjectKey]bool{}
	for i, s := range b.suspects {
		b.suspects[i].keys = slices.DeleteFunc(slices.Clone(s.keys), func(k ledger.ObjectKey) bool { return !rest[k] })
		for _, k := range s.keys {
			suspected[k] = true
		}
	}
	b.suspects = slices.DeleteFunc(b.suspects, func(s batch) bool { return len(s.keys) == 0 })
	// A namespace whose changes keep failing is tried apart from others, and after them.
	failedAt := func(k ledger.ObjectKey) time.Time { return b.failedAt[projector.PlaceOf(k)] }
	if keys := those(func(k ledger.ObjectKey) bool { return !suspected[k] && !failedAt(k).IsZero() }); len(keys) > 0 {
		b.suspects = append(b.suspects, batch{keys: keys, kind: rollout.Change, suspect: true})
	}
	slices.SortStableFunc(b.suspects, func(x, y batch) int { return failedAt(x.keys[0]).Compare(failedAt(y.keys[0])) })
	// Other changes and suspects take turns.
	fresh := those(func(k ledger.ObjectKey) bool { return !suspected[k] && failedAt(k).IsZero() })
	if len(b.suspects) > 0 && c.mayRetry() && (len(fresh) == 0 || !b.running.suspect) {
		return b.suspects[0]
	}
	return batch{keys: fresh, kind: rollout.Change}
}

// halt returns all edges to the stable revision, and holds the changes if they are known to be at fault.
func (c *Core) halt(f *federation.FleetState, r *federation.Rollout) []federation.Decision {
	b, gate := &c.batches, c.waves.gates.First(rollout.Failed)
	out := []federation.Decision{c.decideStep(federation.RolloutStep{ID: r.ID, Step: federation.Halt, Gates: c.waves.gates})}
	back := c.decide(projector.TargetDecision, f.NextTarget(f.Revision(f.Target.Wave.Stable), "halt"))
	b.calmAt = c.now.Add(min(c.waves.wave.Ring.Soak, maxCalm))
	stable, target := c.versions.of[f.Target.Wave.Fingerprint], c.versions.of[f.Target.Fingerprint]
	if stable == nil || target == nil {
		return append(out, back)
	}
	keys, _ := c.changes(stable, target)
	if r.Kind == rollout.Change {
		keys = c.batches.own(keys)
	}
	hold := c.decide(federation.HoldDecision, nil)
	if hold.WithNext = true; r.State == federation.Aborted {
		hold.Actor, hold.Reason = r.By, fmt.Sprintf("rollout %d was aborted: %s", r.ID, r.Reason)
	} else {
		c.log(slog.LevelWarn, "a rollout is halted", slog.Uint64("rollout", r.ID), slog.String("gate", gate.Name), slog.String("detail", gate.Detail))
		hold.Reason = fmt.Sprintf("rollout %d failed the gate %s in ring %s: %s", r.ID, gate.Name, r.Wave().Ring, gate.Detail)
		keys = c.blame(keys, r.Kind, gate.Doubtful)
	}
	for _, k := range keys {
		_, held := c.HeldVersions.Held(k)
		b.failed[k] = failure{c.versions.in(target, k), held}
		delete(b.ordered, k)
	}
	body := c.holdOf(f, f.Revision(r.Stable), keys, stable, target)
	if body.Rollout = r.ID; r.State == federation.Aborted {
		body.Within = nil // an operator made it
	}
	ofGates := 0
	for _, h := range f.Holds {
		if h.Rollout > 0 {
			ofGates++
		}
	}
	if hold.Body = body; ofGates < maxGateHolds && len(f.Holds) < federation.MaxHolds-operatorHolds && body.Validate() == nil {
		return slices.Concat(out, []federation.Decision{hold, back}, c.replaceHolds(f, body))
	}
	return append(out, back)
}

// own returns the changes of a rollout without those that had to come along: a rollback, which goes on, and
// what has failed already. If there are no others, it returns all, so that the same is not tried again.
func (b *batches) own(keys []ledger.ObjectKey) []ledger.ObjectKey {
	own := slices.DeleteFunc(slices.Clone(keys), func(k ledger.ObjectKey) bool {
		_, failed := b.failed[k]
		return failed || b.ordered[k].kind != ""
	})
	if len(own) == 0 {
		return keys
	}
	return own
}

// replaceHolds returns the decisions that end the earlier holds of rollouts on the objects of a new one.
func (c *Core) replaceHolds(f *federation.FleetState, by federation.Hold) (out []federation.Decision) {
	for _, h := range f.Holds {
		end := federation.Release{Fleet: f.Name, ID: h.ID, Cause: federation.ByGate}
		for _, o := range h.Objects {
			if h.Rollout > 0 && slices.ContainsFunc(by.Objects, func(n federation.HeldObject) bool { return n.Object == o.Object }) {
				end.Objects = append(end.Objects, o.Object)
			}
		}
		if len(end.Objects) > 0 {
			out = append(out, c.decide(federation.ReleaseDecision, end))
		}
	}
	return out
}

// blame returns the changes of a failed batch that are at fault, which are of one namespace. If that is
// not known yet, it returns nil and plans the rollouts that find out.
func (c *Core) blame(keys []ledger.ObjectKey, kind rollout.Kind, doubtful bool) []ledger.ObjectKey {
	b := &c.batches
	retry := func(keys []ledger.ObjectKey, doubted bool) {
		b.suspects = append(b.suspects, batch{keys: keys, kind: kind, suspect: true, doubted: doubted})
		for _, k := range keys {
			delete(b.ordered, k)
		}
	}
	size := map[projector.Place]int{}
	for _, k := range keys {
		size[projector.PlaceOf(k)]++
		b.failedAt[projector.PlaceOf(k)] = c.now
	}
	// Namespaces with few changes come first. Deletions come last, because a new object may replace them.
	deleted := func(k ledger.ObjectKey) int {
		if c.version(k) == nil {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(keys, func(x, y ledger.ObjectKey) int {
		return cmp.Or(size[projector.PlaceOf(x)]-size[projector.PlaceOf(y)], cmp.Compare(x.Cluster, y.Cluster), cmp.Compare(x.Namespace, y.Namespace), deleted(x)-deleted(y))
	})
	var starts []int // of each namespace
	for i := 0; i < len(keys); i += size[projector.PlaceOf(keys[i])] {
		starts = append(starts, i)
	}
	switch {
	case len(keys) == 0:
	case len(keys) > 1 && !b.running.entire:
		half := cmp.Or(starts[len(starts)/2], len(keys)/2)
		retry(keys[:half], false)
		retry(keys[half:], false)
	case doubtful && !b.running.doubted:
		retry(keys, true)
	default:
		return keys[starts[len(starts)-1]:]
	}
	return nil
}
