package fleet

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/kinds"
	"github.com/chancery-dev/chancery/projector/readers"
)

// Scratch is a copy of the inputs of a compile, for work beside the core.
type Scratch struct {
	basis     *Basis
	source    selection.Versions
	claims    map[projector.Claim]projector.Standing
	selection selection.Selection
	good      selection.Versions
	kept      selection.Versions // the last good versions that were served
	compiled  *Compiled          // the core's compile of this source, or nil
	compiler  compile.Compiler   // nil until it is needed
}

// Scratch returns a copy of the inputs for the wanted selection.
func (c *Core) Scratch() *Scratch {
	s := c.scratch(c.wanted())
	if c.compiled != nil {
		s.kept = c.compiled.Kept
	}
	if c.UpToDate() {
		s.compiled = c.compiled
	}
	return s
}

func (c *Core) scratch(selected selection.Selection) *Scratch {
	s := &Scratch{
		basis: c.Basis(c.cfg.Settings), source: make(selection.Versions, c.Objects.Len()), claims: c.Claims.All(),
		selection: selected, good: goodVersions(selected, c.last(), c.heldVersions(), c.Source),
	}
	for o := range c.Objects.AllServed() {
		s.source[o.Key] = o
	}
	return s
}

// Served returns the version of an object from which something is served, or nil. For a rejected object that is
// its last good version, if it has one.
func (s *Scratch) Served(k ledger.ObjectKey) *projector.Object {
	return cmp.Or(s.kept[k], s.selection.Of(k, func(k ledger.ObjectKey) *projector.Object { return s.source[k] }))
}

// Compiler returns a new compiler with the copied inputs. Its first compile is a full one.
func (s *Scratch) Compiler() compile.Compiler {
	if s.compiler != nil {
		return s.compiler
	}
	s.compiler = compile.New(readers.All, s.basis.settingsOf(s.selection))
	s.compiler.Apply(s.changes())
	overlay := new(Compiler).switchTo(s.basis, s.selection, s.good)
	overlay.Claims = s.claims
	s.compiler.SetOverlay(overlay)
	return s.compiler
}

// changes returns the source as changes for a new compiler.
func (s *Scratch) changes() []projector.Change {
	changes := make([]projector.Change, 0, len(s.source))
	for k, o := range s.source {
		changes = append(changes, projector.Change{Key: k, After: o})
	}
	return changes
}

// If no change explains a refusal, the validator refuses an object that was accepted before: it is another Envoy, or this is
// another build. That is also so for the very first revision. Nothing can be served meanwhile, so the search needs no rings.

// Bisect searches all objects for the versions that make the validator refuse a snapshot.
type Bisect struct {
	*Scratch
	message string
	first   bool // nothing has been served
}

// Bisected answers a Bisect.
type Bisected struct {
	Refused map[ledger.ObjectKey]projector.Refusal
	Err     error // why nothing was found; nil if something was, or if the snapshot was accepted
}

// bisectRetry is the time after which a search that found nothing is repeated.
const bisectRetry = time.Minute

// bisect begins a search in a selection of a pass, unless one is under way.
func (c *Core) bisect(p *pass, refused *Compiled, message string) {
	if c.bisecting || c.now.Before(c.bisectAfter) {
		return
	}
	s := c.scratch(p.drift.With(refused.Selection, c.Source))
	s.kept = refused.Kept
	c.bisecting, c.out.Bisect = true, &Bisect{Scratch: s, message: cmp.Or(message, "no reason given"), first: c.last() == nil}
}

func (c *Core) takeBisected(b Bisected) {
	c.bisecting = false
	switch {
	case !c.leads:
	case b.Err != nil:
		c.bisectAfter = c.now.Add(bisectRetry)
		c.log(slog.LevelError, "an Envoy refuses a revision, and no object explains it", slog.Any("err", b.Err))
	case len(b.Refused) > 0:
		c.queued = append(c.queued, c.refuse(b.Refused))
	default:
		c.dirty = true
	}
}

// Culprits returns those of n objects without which the others are accepted. It calls build for the snapshot with only the
// given objects.
type Culprits func(n int, build func(included []int) (*projector.Snapshot, error)) ([]int, error)

// Run runs the search, first among the versions that the last ring does not serve.
func (b *Bisect) Run(culprits Culprits) Bisected {
	var doubtful, others []ledger.ObjectKey
	versions := selection.Versions{}
	for _, keys := range []selection.Versions{b.source, b.selection} {
		for k := range keys {
			versions[k] = b.Served(k)
		}
	}
	// Of objects that are refused only together, the search blames the last. That must be the route, and not its Host.
	for _, k := range slices.SortedFunc(maps.Keys(versions), func(x, y ledger.ObjectKey) int { return compareChanges(x, y, versions) }) {
		_, changed := b.good[k]
		switch {
		case k == federation.SettingsKey || b.Served(k) == nil:
		case changed || b.first:
			doubtful = append(doubtful, k)
		case !kinds.All.Of(k).Base:
			others = append(others, k)
		}
	}
	found, err := b.among(doubtful, culprits)
	if err == nil || len(found) > 0 {
		return Bisected{Refused: found}
	}
	if found, err = b.among(others, culprits); err != nil {
		return Bisected{Err: err} // what was served stays, unless the search explains everything
	}
	return Bisected{Refused: found}
}

// among returns those of the suspects without which the validator accepts the snapshot.
func (b *Bisect) among(suspects []ledger.ObjectKey, culprits Culprits) (map[ledger.ObjectKey]projector.Refusal, error) {
	refusal := func(k ledger.ObjectKey) projector.Refusal {
		return projector.Refusal{Digest: b.Served(k).Digest, Message: b.message}
	}
	found, err := culprits(len(suspects), func(included []int) (*projector.Snapshot, error) {
		change := compile.OverlayChange{Refused: map[ledger.ObjectKey]projector.Refusal{}}
		for _, k := range suspects {
			change.Refused[k] = b.basis.refused[k].And(refusal(k))
		}
		for _, i := range included {
			change.Refused[suspects[i]] = b.basis.refused[suspects[i]]
		}
		b.Compiler().SetOverlay(change)
		return b.Compiler().Compile().Snapshot, nil
	})
	out := map[ledger.ObjectKey]projector.Refusal{}
	for _, i := range found {
		out[suspects[i]] = refusal(suspects[i])
	}
	return out, err
}
