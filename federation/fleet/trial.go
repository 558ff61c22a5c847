package fleet

import (
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/readers"
)

// trial is what Envoys made of snapshots, and the search for what they refuse.
type trial struct {
	validations     map[projector.Fingerprint]federation.Validation
	validated       []projector.Fingerprint // validations has these, oldest first
	validating      projector.Fingerprint   // zero for none
	dropped         projector.Fingerprint   // validating, when its validation is not waited for any more
	validationAfter time.Time               // not before: a snapshot could not be stored
	accepted        time.Time               // when a snapshot was accepted last
	unpruned        int                     // snapshots since the snapshot store was pruned
	refusal         Refusal                 // the newest one by the validator
	searched        uint64                  // the newest revision for which a search began
	searching       bool
	searchAfter     time.Time
	extra           []federation.Decision // due before all others
	sent            *Compiled             // that the newest revision of this core came from
}

// Refusal describes what an Envoy refused.
type Refusal struct {
	Type      projector.ResourceType
	Resources []string // names in the refused response; empty if unknown
	Message   string
}

// Save requests that a snapshot is stored for edges.
type Save struct {
	Snapshot *projector.Snapshot
	// Prune means that it is time to remove the snapshots that no fleet needs: see Core.Needed.
	Prune bool
	// Validate requests that a resident Envoy also validates the snapshot.
	Validate bool
}

// Saved answers Save and Fetch.
type Saved struct {
	Fingerprint projector.Fingerprint
	Err         error // why the snapshot could not be stored; nil if it was
	Fetched     bool
	// Validation is the result of the validation, or nil if none was requested. Refusal says what
	// was refused.
	Validation *federation.Validation
	Refusal    *Refusal
}

const (
	storeRetry     = 250 * time.Millisecond // after which a snapshot is stored again
	searchRetry    = time.Minute
	maxValidations = 16
	// How many revisions stay on disk, and after how many new ones it is pruned.
	// An older one is compiled again when it is wanted.
	keptRevisions = 256
	pruneEvery    = 64
)

// validation has the newest compile stored and validated.
func (c *Core) validate() {
	if c.outdated() || !c.validating.IsZero() || c.stage.offer != nil || c.now.Before(c.validationAfter) {
		return
	}
	fp := c.compiled.Fingerprint
	if _, ok := c.validations[fp]; ok {
		return
	}
	if n := c.decided().NewestFull(); n != nil && n.Fingerprint == fp && n.Validation != nil {
		if _, err := c.cfg.Snapshots.Get(fp); err == nil {
			return
		}
	}
	c.validating = fp
	c.out.Save = append(c.out.Save, Save{Snapshot: c.compiled.Snapshot, Prune: c.pruneDue(), Validate: true})
}

// pruneDue counts a saved snapshot, and reports whether the store should be pruned.
func (c *Core) pruneDue() bool {
	c.unpruned = (c.unpruned + 1) % pruneEvery
	return c.unpruned == 0
}

// Needed returns the snapshots to keep when the store is pruned: those of the newest compile and
// revisions, of the target, of the last good revision, of holds and of labels. The core no longer
// assumes that any other is stored.
func (c *Core) Needed() map[projector.Fingerprint]bool {
	f := c.decided()
	keep := map[projector.Fingerprint]bool{f.Target.Fingerprint: true, f.Target.Wave.Fingerprint: true, c.validating: true}
	if o := c.stage.offer; o != nil && o.compiled != nil {
		keep[o.compiled.Fingerprint] = true
	}
	for _, compiled := range []*Compiled{c.compiled, c.sent} {
		if compiled != nil {
			keep[compiled.Fingerprint] = true
		}
	}
	for r := range f.Revisions.Last(keptRevisions) {
		keep[r.Fingerprint] = true
	}
	if r := f.Revision(f.LastGood); r != nil {
		keep[r.Fingerprint] = true
	}
	for _, hold := range f.Holds {
		keep[hold.Fingerprint] = true
	}
	for _, n := range f.Labels {
		if r := f.Revision(n); r != nil {
			keep[r.Fingerprint] = true
		}
	}
	maps.DeleteFunc(c.stored, func(fp projector.Fingerprint, _ bool) bool { return !keep[fp] })
	return keep
}

// dropValidation ends the validation under way: what a new hold gives is validated at once, and
// not after what it takes back.
func (c *Core) dropValidation() {
	if !c.validating.IsZero() {
		c.dropped, c.out.StopValidation = c.validating, true
	}
}

func (c *Core) takeValidation(s Saved) {
	if c.validating == s.Fingerprint { // else the ledger was folded anew since
		c.validating = projector.Fingerprint{}
	}
	short := slog.String("fingerprint", s.Fingerprint.Short())
	switch {
	case c.dropped == s.Fingerprint:
		c.dropped = projector.Fingerprint{}
		return
	case s.Err != nil:
		c.validationAfter = c.now.Add(storeRetry)
		c.log(slog.LevelError, "snapshot cannot be stored; it is tried again", short, slog.Any("err", s.Err))
		return
	case s.Validation.OK:
		c.accepted = c.now
	default:
		c.log(slog.LevelWarn, "an Envoy refused a revision", short, slog.String("message", s.Validation.Message))
		c.refusal = *s.Refusal
	}
	c.validations[s.Fingerprint] = *s.Validation
	c.validated = append(slices.DeleteFunc(c.validated, func(fp projector.Fingerprint) bool { return fp == s.Fingerprint }), s.Fingerprint)
	for len(c.validated) > maxValidations {
		delete(c.validations, c.validated[0])
		c.validated = c.validated[1:]
	}
}

// Scratch is a copy of the compiled state, for work in parallel to the core.
type Scratch struct {
	settings projector.Settings
	changes  []projector.Change
	overlay  compile.OverlayChange
	compiler compile.Compiler                       // nil until it is needed
	served   map[ledger.ObjectKey]*projector.Object // the versions from which something is served
	// doubtful are objects whose served version is not known to be good: it was not promoted yet, is
	// rejected in part, or stands in for one that is rejected.
	doubtful map[ledger.ObjectKey]bool
}

// Scratch returns a copy of what is compiled now.
func (c *Core) Scratch() *Scratch {
	s := &Scratch{
		settings: c.settings(), served: make(map[ledger.ObjectKey]*projector.Object, c.Objects.Len()), doubtful: map[ledger.ObjectKey]bool{},
		overlay: compile.OverlayChange{
			Hold: c.HeldVersions.Objects(), LastGood: map[ledger.ObjectKey]*projector.Object{}, Refused: maps.Clone(c.refused), Quarantined: maps.Clone(c.quarantined),
			Departed: map[ledger.ObjectKey]projector.Departed{}, Claims: c.Claims.All(),
		},
	}
	for k := range c.good.objects {
		s.overlay.LastGood[k] = c.lastGood(k)
	}
	for _, k := range c.overridden {
		s.overlay.LastGood[k] = c.lastGood(k)
	}
	for k := range c.quarantined {
		s.overlay.LastGood[k] = c.lastGood(k)
	}
	for _, k := range c.Departures.Keys() {
		s.overlay.Departed[k] = c.departed(k)
	}
	for o := range c.Objects.AllServed() {
		s.changes = append(s.changes, projector.Change{Key: o.Key, After: o})
		is, good := c.version(o.Key), c.lastGood(o.Key)
		if is == nil {
			continue
		}
		s.served[o.Key], s.doubtful[o.Key] = is, good == nil || good.Digest != is.Digest
		if r, ok := c.compiled.Report(o.Key); ok && r.State == projector.Rejected && good != nil && r.Serving == good.Digest {
			s.served[o.Key] = good
		}
	}
	return s
}

// Served returns the version of an object from which something is served, or nil. For a rejected object that is
// its last good version, if it has one.
func (s *Scratch) Served(k ledger.ObjectKey) *projector.Object {
	if o, ok := s.served[k]; ok {
		return o
	}
	return s.overlay.Hold[k] // its source is deleted
}

func (c *Core) settings() projector.Settings {
	if s := c.state.SettingsOf(c.decided()); s != nil {
		return s.Compile
	}
	return c.cfg.Settings
}

// Compiler returns a new compiler with the copied inputs. Its first compile is a full one.
func (s *Scratch) Compiler() compile.Compiler {
	if s.compiler == nil {
		s.compiler = compile.New(readers.All, s.settings)
		s.compiler.Apply(s.changes)
		s.compiler.SetOverlay(s.overlay)
	}
	return s.compiler
}

// without compiles with the suspects in back, by index, refused besides what is
// refused anyway.
func (s *Scratch) without(suspects []ledger.ObjectKey, back map[int]bool) *projector.Snapshot {
	change := compile.OverlayChange{Refused: map[ledger.ObjectKey]projector.Refusal{}}
	for i, k := range suspects {
		refused := s.overlay.Refused[k]
		change.Refused[k] = refused
		if o := s.served[k]; o != nil && back[i] {
			change.Refused[k] = refused.And(projector.Refusal{Digest: o.Digest, Message: "suspected"})
		}
	}
	compiler := s.Compiler()
	compiler.SetOverlay(change)
	return compiler.Compile().Snapshot
}
