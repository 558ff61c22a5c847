package federation

import (
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
)

// Reason says why a selection has another version of a key than the source.
type Reason string

// The reasons. Package selection says which of them wins.
const (
	Held    Reason = "held"    // by an object hold
	Frozen  Reason = "frozen"  // by a freeze
	Waiting Reason = "waiting" // the version that should be served has not reached the ring
)

// Override is where a revision departs from the source for one key.
type Override struct {
	// Reason is "" if the selection has the source's version. Otherwise it has Version.
	Reason  Reason  `json:"reason,omitempty"`
	By      string  `json:"by,omitempty"` // the id of the hold
	Version Version `json:"version,omitzero"`
	// Kept is the last good version, if the compiler rejected the selected one and served that in its place.
	Kept Version `json:"kept,omitzero"`
}

// Overrides has overrides by key. Callers must not change those that a FleetState returns.
type Overrides map[ledger.ObjectKey]Override

// with returns the overrides together with others, which take precedence.
func (o Overrides) with(others Overrides) Overrides {
	out := make(Overrides, len(o)+len(others))
	maps.Copy(out, o)
	maps.Copy(out, others)
	return out
}

// OverridesOf returns all overrides of the revision rN, which must be 0 or one that Revision returns.
func (f *FleetState) OverridesOf(n uint64) Overrides {
	first := n
	for first > f.Revisions.First() && !f.Revision(first).Whole {
		first--
	}
	all := Overrides{}
	for i := max(first, 1); i <= n; i++ {
		for k, o := range f.Revision(i).Overrides {
			if o == (Override{}) {
				delete(all, k)
			} else {
				all[k] = o
			}
		}
	}
	return all
}

// OverrideOf returns the override of one key in a revision, or zero if there is none.
func (l RevisionList) OverrideOf(n uint64, k ledger.ObjectKey) Override {
	for r := l.get(n); r != nil; r = l.get(r.Revision - 1) {
		if o, ok := r.Overrides[k]; ok || r.Whole {
			return o
		}
	}
	return Override{}
}

// Has reports whether a revision was compiled from the version of an object that was put at a position, or from a later one.
func (l RevisionList) Has(r *RevisionState, k ledger.ObjectKey, version ledger.Position) bool {
	if o := l.OverrideOf(r.Revision, k); o.Reason == Waiting {
		return o.Version.Position >= version
	}
	return r.Position >= version
}

// ServedBefore returns the newest revision that the last ring served, and in which no object is newer than its position. It
// returns nil if the window has none.
func (l RevisionList) ServedBefore(positions map[ledger.ObjectKey]ledger.Position) *RevisionState {
	for r := range l.Backward() {
		fits := r.Served
		for k, pos := range positions {
			fits = fits && !l.Has(r, k, pos+1)
		}
		if fits {
			return r
		}
	}
	return nil
}

// PositionOf returns a position at which the source had the version of an object that a revision selects. It is 0 if an
// override leaves the object out.
func (l RevisionList) PositionOf(r *RevisionState, k ledger.ObjectKey) ledger.Position {
	if o := l.OverrideOf(r.Revision, k); o.Reason != "" {
		return o.Version.Position
	}
	return r.Position
}

// OverridesDecision is the name of the decision with an OverridesChunk body.
const OverridesDecision = "overrides"

// OverridesChunk has overrides of the next revision, if they do not all fit into its event.
type OverridesChunk struct {
	Fleet     ledger.FleetName `json:"fleet"`
	Number    int              `json:"number"` // from 1
	Overrides Overrides        `json:"overrides"`
}

// ahead folds a chunk. A first chunk discards those of a revision that was never recorded.
func (f *FleetState) ahead(c OverridesChunk) {
	if f.Ahead != nil && c.Number == f.Ahead.Number+1 {
		c.Overrides = f.Ahead.Overrides.with(c.Overrides)
	} else if c.Number != 1 {
		return
	}
	f.Ahead = &c
}

const (
	// wholeEvery bounds the number of revisions that have to be read for the overrides of one.
	wholeEvery = 256
	// maxListBytes bounds the keys and versions in one event.
	maxListBytes = ledger.MaxEventBytes / 2
)

// keyBytes returns the size of a key in JSON, at most.
func keyBytes(k ledger.ObjectKey) int {
	return len(k.Cluster) + len(k.Group) + len(k.Kind) + len(k.Namespace) + len(k.Name) + len(`"":./_/,`)
}

// Revise returns the decisions that record a revision, whose overrides are all. before has those of the previous
// revision. Revise sets the fields of r that are about overrides.
func Revise(r RevisionData, all, before Overrides) []Decision {
	changed := Overrides{}
	for k := range before {
		if _, ok := all[k]; !ok {
			changed[k] = Override{}
		}
	}
	for k, o := range all {
		if before[k] != o {
			changed[k] = o
		}
	}
	r.Whole = len(all) <= len(changed) || r.Revision%wholeEvery == 0
	if r.Whole {
		changed = all
	}

	const overrideBytes = 520 // with two versions
	var out []Decision
	chunk, bytes := Overrides{}, 0
	for _, k := range slices.SortedFunc(maps.Keys(changed), ledger.ObjectKey.Compare) {
		if bytes > maxListBytes {
			out = append(out, Decide(r.Fleet, OverridesDecision, OverridesChunk{Fleet: r.Fleet, Number: len(out) + 1, Overrides: chunk}))
			chunk, bytes = Overrides{}, 0
		}
		chunk[k] = changed[k]
		bytes += keyBytes(k) + overrideBytes
	}
	r.Overrides, r.Chunks = chunk, len(out)
	return append(out, Decide(r.Fleet, RevisionDecision, r))
}
