package fleet

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile"
)

// When an Envoy refuses a revision, the namespaces of all that changed in it go into quarantine, and a
// revision without their changes follows. The changes are then tried again, each time in a new revision:
// half of those among which the culprit is, until one is refused alone, and then the others.

// trials is the progress of trying what is in quarantine.
type trials struct {
	quarantined map[ledger.ObjectKey]bool              // objects in quarantine, as the compiler was told
	released    map[ledger.ObjectKey]ledger.Position   // objects that left it, and the position of that decision
	lastRefused uint64                                 // the newest refused revision that was seen
	suspects    map[ledger.ObjectKey]*projector.Object // what it and later ones served of what had changed
	cleared     map[ledger.ObjectKey]ledger.Digest     // versions that made no difference when they were tried last
	accused     ledger.Digest                          // the version that was refused last, with new changes of others
	batch       int                                    // how many changes are tried next, 0 for all
	bad         int                                    // among so many of the next ones is one that was refused
	tried       time.Time                              // when the trial under way began, zero for none
	tryAfter    time.Time                              // when the next one may begin
}

const (
	// probation is how long the changes of a namespace are tried apart from others' after one was
	// refused.
	probation = 10 * time.Minute
	// trialPause is the least time between a refused trial and the next one. If a trial takes longer, or is
	// accepted after longTrial, others' changes have as much time for themselves.
	trialPause    = 50 * time.Millisecond
	longTrial     = time.Second
	maxTrialPause = 5 * time.Second
)

// quarantine returns the due change of the quarantine, or nil.
func (c *Core) quarantine() *federation.Quarantine {
	f := c.decided()
	if r := f.Unanswered(); r != nil {
		if c.compiling != nil {
			return nil // it knows soon what is behind the refused resources
		}
		return c.suspect(f, r)
	}
	next := f.Quarantine
	next.Fleet = f.Name
	switch r := f.NewestFull(); {
	case next.Settings != nil && next.Settings.Term != c.state.Term:
		next.Settings = nil
		return &next
	case r != nil && r.Refused() && !c.outdated() && c.compiled.Fingerprint == r.Fingerprint && c.state.SettingsOnTrial(f):
		next.Settings = c.refuseSettings(r) // the quarantine made no difference
		return &next
	}
	return c.try(f)
}

// refuseSettings blames the new settings for a refusal.
func (c *Core) refuseSettings(r *federation.RevisionState) *federation.RefusedSettings {
	c.log(slog.LevelError, "an Envoy refuses the new settings; those of before are used", slog.String("message", messageOf(r)))
	return &federation.RefusedSettings{Term: c.state.Term, Message: messageOf(r)}
}

// suspect puts what may have caused a refusal into quarantine. A single change that was tried is the
// cause.
func (c *Core) suspect(f *federation.FleetState, r *federation.RevisionState) *federation.Quarantine {
	next := f.Quarantine
	next.Fleet, next.Revision, next.Namespaces = f.Name, r.Revision, slices.Clone(next.Namespaces)
	good, later := proven(f, r)
	if later {
		return &next
	}
	suspects, alone := c.suspectsOf(f, r, good)
	if len(suspects) == 0 && c.state.SettingsOnTrial(f) {
		next.Settings = c.refuseSettings(r)
	}
	c.bad, c.batch = len(suspects), max(1, len(suspects)/2)
	c.pause(c.now.Sub(r.At))
	first := r.Nacked != nil && good == 0 // edges serve what their Envoys accepted of it; there is nothing else yet
	if len(suspects) == 1 && (first || next.Of(suspects[0].Key) != nil && (alone || c.accused == suspects[0].Digest)) {
		k := suspects[0].Key
		c.log(slog.LevelWarn, "an Envoy refuses an object", slog.String("object", k.String()), slog.String("message", messageOf(r)))
		if q := next.Of(k); q != nil {
			q.Until = c.now.Add(probation).UTC()
		}
		c.bad, c.batch = 0, 0
		next.Refused = c.forgotten(f)
		next.Refused[k] = projector.Refusal{Digest: suspects[0].Digest, Message: messageOf(r)}
		return &next
	}
	if c.accused = (ledger.Digest{}); len(suspects) == 1 {
		c.accused = suspects[0].Digest
	}
	if first {
		return &next
	}
	for _, o := range suspects {
		next.Add(o.Key.Cluster, o.Key.Namespace, min(good, o.Position-1))
	}
	return &next
}

// pause ends a trial that took some time.
func (c *Core) pause(took time.Duration) {
	c.tried, c.tryAfter = time.Time{}, c.now.Add(max(trialPause, min(took, maxTrialPause)))
}

// suspectsOf returns what changed between a refused revision and the position up to which everything was
// good. If some of that was in quarantine before, it is only that, and if the refused resources come
// from some of it, only those. alone means that nothing else changed.
func (c *Core) suspectsOf(f *federation.FleetState, r *federation.RevisionState, good ledger.Position) (out []*projector.Object, alone bool) {
	changed := map[ledger.ObjectKey]*projector.Object{}
	for o := range c.Objects.AllServed() {
		at := o.Position
		if refusal := f.Refused[o.Key]; refusal.Of(o.Digest) == nil {
			at = max(at, c.released[o.Key]) // to leave quarantine is a change
		}
		if at > good && at <= r.Position && !c.quarantined[o.Key] {
			changed[o.Key] = o
		}
	}
	for k, o := range c.suspects {
		if _, held := c.HeldVersions.Held(k); o != nil && !held {
			changed[k] = o
		}
	}
	others := maps.Clone(changed)
	maps.DeleteFunc(others, func(k ledger.ObjectKey, o *projector.Object) bool { return c.cleared[k] == o.Digest })
	if len(others) > 0 {
		changed = others
	}
	behind := map[ledger.ObjectKey]bool{}
	refusal := c.refusal
	if r.Nacked != nil {
		refusal = Refusal{Type: r.Nacked.Type, Resources: r.Nacked.Resources}
	}
	for _, name := range refusal.Resources {
		for _, k := range c.compiled.Sources(refusal.Type, name) {
			behind[k] = true
		}
	}
	out = slices.SortedFunc(maps.Values(changed), func(a, b *projector.Object) int { return a.Key.Compare(b.Key) })
	for _, is := range []func(*projector.Object) bool{
		func(o *projector.Object) bool { return f.Quarantine.Of(o.Key) != nil },
		func(o *projector.Object) bool { return behind[o.Key] },
	} {
		if slices.ContainsFunc(out, is) {
			out = slices.DeleteFunc(out, func(o *projector.Object) bool { return !is(o) })
		}
	}
	return out, len(changed) == 1
}

// proven returns the position of the newest revision that was good: one that the validator accepted or, if
// an edge's Envoy refused r, one whose snapshot all of them served. later means that it is newer than r.
func proven(f *federation.FleetState, r *federation.RevisionState) (pos ledger.Position, later bool) {
	// A revision that repeats the served snapshot never becomes a target, but its changes are cleared too.
	var served projector.Fingerprint
	for b := range f.Revisions.Backward() {
		if b.Served && !b.Refused() {
			served = b.Fingerprint
			break
		}
	}
	for b := range f.Revisions.Backward() {
		accepted := !b.Refused() && len(b.Deferred) == 0 && b.Validation != nil
		if accepted && (r.Nacked == nil || b.Served || b.Fingerprint == served) {
			return b.Position, b.Revision > r.Revision
		}
	}
	return 0, false
}

// firstSuspect returns the oldest revision whose changes may have caused the newest refusal. With rollouts
// in waves, edges get the changes of many revisions at once.
func firstSuspect(f *federation.FleetState) uint64 {
	n := f.Refusal
	if len(f.Rollouts) == 0 || f.Revision(n).Nacked == nil {
		return n
	}
	for n > 1 && (!f.Revision(n-1).Served || len(f.Revision(n-1).Deferred) > 0) {
		n--
	}
	return n
}

func messageOf(r *federation.RevisionState) string {
	if r.Nacked != nil {
		return r.Nacked.Message
	}
	return r.Validation.Message
}

// maxForgotten bounds the objects that are forgotten at once.
const maxForgotten = 100

// forgotten returns entries that forget what was refused of objects that do not exist any more.
func (c *Core) forgotten(f *federation.FleetState) map[ledger.ObjectKey]projector.Refusal {
	out := map[ledger.ObjectKey]projector.Refusal{}
	for _, k := range slices.SortedFunc(maps.Keys(f.Refused), ledger.ObjectKey.Compare) {
		if c.Objects.Served(k) == nil && len(out) < maxForgotten {
			out[k] = projector.Refusal{}
		}
	}
	return out
}

// try lets the next changes out of quarantine, once the newest revision is served. A namespace leaves it
// when all its changes are served, unless it is on probation.
func (c *Core) try(f *federation.FleetState) *federation.Quarantine {
	r := f.NewestFull()
	if len(f.Quarantine.Namespaces) == 0 || r == nil || r.Validation == nil || r.Refused() || c.now.Before(c.tryAfter) ||
		c.outdated() || c.compiled.Fingerprint != r.Fingerprint ||
		f.TargetPosition > 0 && f.Pinned() == nil && !c.triedOut(f) {
		return nil
	}
	if took := c.now.Sub(c.tried); !c.tried.IsZero() && took > longTrial {
		c.pause(took)
		return nil
	}
	c.tried = time.Time{}
	c.cleared = map[ledger.ObjectKey]ledger.Digest{}
	for k := range c.good.changed {
		if o := c.Objects.Served(k); o != nil && !c.quarantined[k] {
			c.cleared[k] = o.Digest
		}
	}
	next, changed := f.Quarantine, false
	next.Fleet, next.Namespaces = f.Name, slices.Clone(f.Quarantine.Namespaces)
	waiting := c.untried()
	of := make(map[ledger.ObjectKey]*federation.QuarantinedNamespace, len(waiting))
	until := func(o *projector.Object) time.Time { // when the probation of its namespace ends
		if q := of[o.Key]; q != nil {
			return q.Until
		}
		return time.Time{}
	}
	count, first := map[*federation.QuarantinedNamespace]int{}, map[*federation.QuarantinedNamespace]ledger.Position{}
	for _, o := range waiting {
		q := next.Of(o.Key)
		of[o.Key], first[q] = q, min(cmp.Or(first[q], o.Position), o.Position)
		count[q]++
	}
	// Namespaces on probation are tried last, and those with few changes first: they do not wait for a
	// search among the many changes of another.
	slices.SortFunc(waiting, func(a, b *projector.Object) int {
		p, q := of[a.Key], of[b.Key]
		return cmp.Or(until(a).Compare(until(b)), cmp.Compare(count[p], count[q]), cmp.Compare(first[p], first[q]), cmp.Compare(a.Position, b.Position))
	})
	now := len(waiting)
	if c.batch > 0 {
		now = min(now, c.batch)
	}
	for i, o := range waiting[:now] {
		// A part of a namespace's changes is not tried together with those of others.
		split := now < len(waiting) && of[o.Key] == of[waiting[now].Key] && of[o.Key] != of[waiting[0].Key]
		if split || !until(o).Equal(until(waiting[0])) {
			now = i
			break
		}
	}
	stays := map[*federation.QuarantinedNamespace]bool{}
	for i, o := range waiting {
		q := of[o.Key]
		if q == nil {
			continue
		}
		if stays[q] = true; i < now {
			q.After, changed = max(q.After, o.Position), true
		}
	}
	var left []federation.QuarantinedNamespace
	for i := range next.Namespaces {
		if q := &next.Namespaces[i]; stays[q] || c.now.Before(q.Until) {
			left = append(left, *q)
		}
	}
	if !changed && len(left) == len(next.Namespaces) {
		return nil
	}
	next.Namespaces = left
	c.tried, c.bad = c.now, max(0, c.bad-now)
	if c.batch = 2 * now; c.bad > 0 {
		c.batch = max(1, c.bad/2)
	}
	return &next
}

// Untried returns the number of changes in quarantine that were not refused.
func (c *Core) Untried() int { return len(c.untried()) }

func (c *Core) untried() []*projector.Object {
	var out []*projector.Object
	f := c.decided()
	for k := range c.quarantined {
		refusal := f.Refused[k]
		if o := c.Objects.Served(k); o != nil && refusal.Of(o.Digest) == nil {
			out = append(out, o)
		}
	}
	return out
}

// TrialDue returns the time at which the next trial may begin, or zero if nothing is in quarantine.
func (c *Core) TrialDue() time.Time {
	if len(c.quarantined) == 0 || !c.leads {
		return time.Time{}
	}
	return c.tryAfter
}

// noteReleased notes the objects that a decision has just let out of quarantine. It is part of the fold, so that
// a hub that restarts still knows what was tried.
func (c *Core) noteReleased(before federation.Quarantine) {
	f := c.Fleet()
	if c.released == nil {
		c.released = map[ledger.ObjectKey]ledger.Position{}
	}
	if good := f.Revision(f.LastGood); good != nil {
		maps.DeleteFunc(c.released, func(_ ledger.ObjectKey, at ledger.Position) bool { return at <= good.Position })
	}
	still := f.Quarantine.Objects(c.Objects.AllServed())
	for k := range before.Objects(c.Objects.AllServed()) {
		if !still[k] {
			c.released[k] = c.Position()
		}
	}
}

// setQuarantined tells the compiler what is in quarantine.
func (c *Core) setQuarantined() {
	before, now := c.quarantined, c.Fleet().Quarantine.Objects(c.Objects.AllServed())
	if len(before) == 0 && len(now) == 0 || maps.Equal(before, now) {
		return
	}
	c.quarantined = now
	change := compile.OverlayChange{Quarantined: map[ledger.ObjectKey]bool{}}
	for k := range before {
		if !now[k] {
			change.Quarantined[k] = false
		}
	}
	for k := range now {
		if !before[k] {
			change.Quarantined[k] = true
		}
	}
	c.overlay(change)
	for k := range change.Quarantined {
		c.touch(k, time.Time{})
	}
	c.setLastGood(slices.Collect(maps.Keys(change.Quarantined)))
}
