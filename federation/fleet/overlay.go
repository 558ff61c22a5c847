package fleet

import (
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/api/chancery/v1alpha1"
	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/multicluster"
)

// What is compiled is the source, with an overlay: what holds serve in place of it,
// last good versions of what is rejected, versions that an Envoy refused, and deleted
// Secrets that are served on.

// Apply folds the next event and records what has to be compiled.
func (c *Core) Apply(entry ledger.Entry, e ledger.Event) error {
	c.recall()
	gated, settings, quarantine := c.heldByGates(e), c.Decisions.SettingsOf(c.Fleet()), c.Fleet().Quarantine
	changes, err := c.Fold.Apply(entry.Position, e, entry.Record.Event)
	if err != nil || !c.Decisions.Concerns(c.Name, e) {
		return err
	}
	if len(changes.Objects) > 0 {
		c.tell(func(to compile.Compiler) { to.Apply(changes.Objects) })
		for _, change := range changes.Objects {
			c.touch(change.Key, e.Time)
			if IsHold(change.Key) || multicluster.Declares(change.Key) {
				c.declaredPosition = entry.Position
			}
		}
	}
	if len(changes.Claims) > 0 {
		c.overlay(c.Standings(changes.Claims))
	}
	c.setDeparted(changes.Departed)
	for _, k := range changes.Over {
		c.touch(k, time.Time{})
	}
	c.setHeld(changes.Held, e.Time)
	c.noteOrders(e, changes.Held, gated)
	f := c.Fleet()
	c.noteListed(changes.Objects)
	if f.Refusal > c.lastRefused {
		c.lastRefused = f.Refusal
		dropped := c.good.drop(firstSuspect(f))
		maps.Copy(dropped, c.suspects)
		c.suspects = dropped
	}
	if e.Type == ledger.SyncEnd && f.Lost != nil && f.Lost.Open {
		c.dirty = true // that the cluster has told all is what a compile waits for
	}
	switch e.Type.Decision() {
	case federation.LostDecision:
		c.dirty = true
	case federation.HoldDecision:
		c.override()
		c.dropValidation()
		c.rule()
	case federation.ReachDecision, federation.ReleaseDecision:
		c.override()
		c.rule()
	case federation.ResultDecision:
		promoted := slices.Collect(maps.Keys(c.good.promote(f, c.isDeparted, c.skipped)))
		c.setLastGood(promoted)
		c.setDeparted(slices.DeleteFunc(promoted, func(k ledger.ObjectKey) bool { return !c.isDeparted(k) }))
	case federation.RevisionDecision:
		if r := f.Newest(); r != nil && r.Event == entry.Position && r.Revision > c.followed {
			c.recorded(r)
		}
	case federation.QuarantineDecision:
		c.suspects = nil
		c.noteReleased(quarantine)
		maps.DeleteFunc(c.validations, func(_ projector.Fingerprint, v federation.Validation) bool { return !v.OK }) // they may be tried again
		c.setRefused(f)
		c.setSettings(settings)
		c.rule()
	case federation.ValidationDecision:
		if c.setRefused(f) {
			c.rule()
		}
	case federation.SettingsDecision:
		c.setSettings(settings)
	}
	return nil
}

// setSettings tells of the settings that count for the fleet.
func (c *Core) setSettings(before *federation.Settings) {
	if s := c.Decisions.SettingsOf(c.Fleet()); s != nil { // else the fold passed the decision over
		c.tell(func(to compile.Compiler) { to.SetSettings(s.Compile) })
		if before == nil || !reflect.DeepEqual(before.Compile, s.Compile) {
			c.settingsAt = c.Position()
			for _, s := range c.versions.of {
				s.stale = true
			}
		}
		c.rule()
	}
}

// rule notes that the newest event asks for another compile than any before.
func (c *Core) rule() { c.ruled, c.dirty = c.Position(), true }

// IsHold reports whether the object is a Hold resource.
func IsHold(k ledger.ObjectKey) bool {
	return k.Kind == v1alpha1.HoldKind && k.Group == v1alpha1.GroupVersion.Group
}

// tell tells the compiler of a change, once the compile under way has ended.
func (c *Core) tell(change func(compile.Compiler)) {
	if c.dirty = true; c.compiling != nil {
		c.told = append(c.told, change)
		return
	}
	c.compiler.tell(change)
}

func (c *Core) overlay(change compile.OverlayChange) {
	c.tell(func(to compile.Compiler) { to.SetOverlay(change) })
}

// touch notes that another version of an object counts, since an event of that time.
func (c *Core) touch(k ledger.ObjectKey, at time.Time) {
	c.touched[k], c.versions.moved[k], c.good.changed[k] = struct{}{}, struct{}{}, c.Position()
	if c.observed.IsZero() {
		c.observed = at
	}
}

// setHeld tells of objects of which holds serve another version now.
func (c *Core) setHeld(keys []ledger.ObjectKey, at time.Time) {
	if len(keys) == 0 {
		return
	}
	change := compile.OverlayChange{Hold: map[ledger.ObjectKey]*projector.Object{}}
	for _, k := range keys {
		c.touch(k, at)
		held, ok := c.HeldVersions.Held(k)
		if !ok {
			change.Unhold = append(change.Unhold, k)
			continue
		}
		change.Hold[k] = held.Object
		if held.Refused != "" && c.leads {
			c.log(slog.LevelWarn, "an Envoy refused the fixed version of an object; its hold stays", slog.String("object", k.String()), slog.String("hold", held.By), slog.String("message", held.Refused))
		}
	}
	c.overlay(change)
}

// holdAnew tells of all that is held; the compiler has what was held before.
func (c *Core) holdAnew(before map[ledger.ObjectKey]*projector.Object) {
	change := compile.OverlayChange{Hold: c.HeldVersions.Objects()}
	for k := range before {
		if _, ok := change.Hold[k]; !ok {
			change.Unhold = append(change.Unhold, k)
		}
	}
	c.overlay(change)
	c.override()
	for id, keys := range c.HeldVersions.Lost() {
		c.log(slog.LevelError, "the ledger does not keep what a hold serves any more; the source is served", slog.String("hold", id), slog.Int("objects", len(keys)), slog.String("first", keys[0].String()))
	}
}

// override has the version of an object hold count as the last good one, for as long as
// that is on the object: a mended version that is invalid must not bring back the bad
// one.
func (c *Core) override() {
	before := c.overridden
	c.overridden = slices.Collect(c.HeldVersions.OnHold())
	c.setLastGood(append(before, c.overridden...))
}

// setLastGood tells of objects whose last good version is another.
func (c *Core) setLastGood(keys []ledger.ObjectKey) {
	if len(keys) == 0 {
		return
	}
	change := compile.OverlayChange{LastGood: make(map[ledger.ObjectKey]*projector.Object, len(keys))}
	for _, k := range keys {
		change.LastGood[k] = c.lastGood(k)
	}
	c.overlay(change)
}

// lastGood returns the version that counts as an object's last good one, nil for
// none.
func (c *Core) lastGood(k ledger.ObjectKey) *projector.Object {
	if o, ok := c.HeldVersions.HeldTo(k); ok {
		return o
	}
	if c.quarantined[k] {
		return c.good.accepted(k)
	}
	return c.good.objects[k]
}

// setRefused tells of refusals that the compiler does not know, and reports whether
// there are any.
func (c *Core) setRefused(f *federation.FleetState) bool {
	change := compile.OverlayChange{Refused: map[ledger.ObjectKey]projector.Refusal{}}
	for k, r := range f.Refused {
		if c.refused[k] != r {
			change.Refused[k], c.refused[k] = r, r
			c.good.refuse(k, r.Digest)
		}
	}
	for k := range c.refused {
		if _, ok := f.Refused[k]; !ok {
			change.Refused[k] = projector.Refusal{}
			delete(c.refused, k)
		}
	}
	if len(change.Refused) == 0 {
		return false
	}
	c.overlay(change)
	return true
}

// version returns the version of an object that counts: the held one, or the source;
// nil for none.
func (c *Core) version(k ledger.ObjectKey) *projector.Object {
	if held, ok := c.HeldVersions.Held(k); ok {
		return held.Object
	}
	return c.Objects.Served(k)
}

// A Secret that is deleted while something refers to it is served on in its last
// good version for projector.KeepDeleted after the event that deleted it. Who may
// have it is a fold of the ledger. That it is over is decided by the replica that
// leads and its clock, and recorded by a revision that does not keep it: of that
// the fold knows, on every replica and after a restart.

func (c *Core) isDeparted(k ledger.ObjectKey) bool {
	_, ok := c.Departures.Get(k)
	return ok
}

// departed returns what is served on of a deleted Secret; without an Object
// nothing is.
func (c *Core) departed(k ledger.ObjectKey) projector.Departed {
	g, ok := c.Departures.Get(k)
	if !ok {
		return projector.Departed{}
	}
	g.Object = c.good.objects[k]
	return g
}

// setDeparted tells of deleted Secrets of which something else is known now.
func (c *Core) setDeparted(keys []ledger.ObjectKey) {
	if len(keys) == 0 {
		return
	}
	change := compile.OverlayChange{Departed: map[ledger.ObjectKey]projector.Departed{}}
	for _, k := range keys {
		g := c.departed(k)
		change.Departed[k] = g
		if g.Object != nil && c.leads {
			c.log(slog.LevelWarn, "a Secret that is still referred to was deleted; its last good version continues to be served", slog.String("secret", k.String()), slog.Time("until", g.Until()), slog.Int("referring", len(g.By)))
		}
	}
	c.overlay(change)
}

// over ends what was served on of deleted Secrets.
func (c *Core) over(keys []ledger.ObjectKey) {
	for _, k := range keys {
		c.touch(k, time.Time{})
	}
	c.setDeparted(keys)
}

// servedOn reports whether an object is served although it was deleted, or as a hold says.
func (c *Core) servedOn(k ledger.ObjectKey) bool {
	_, pending := c.Objects.Deletions().Get(k)
	_, held := c.HeldVersions.Held(k)
	return pending || held
}

// expire ends what was served on long enough. What a pending or held object refers to stays with it.
func (c *Core) expire() {
	keys := c.Departures.Expired(c.now)
	keys = slices.DeleteFunc(keys, func(k ledger.ObjectKey) bool {
		g, _ := c.Departures.Get(k)
		return slices.ContainsFunc(g.By, c.servedOn)
	})
	for _, k := range keys {
		g, _ := c.Departures.Get(k)
		c.log(slog.LevelWarn, "a deleted Secret was served long enough; what refers to it is served no longer", slog.String("secret", k.String()), slog.Time("deleted", g.At))
		c.Departures.End(k)
	}
	c.over(keys)
}
