package federation

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// KeptDecision is the name of the decision with a Kept body.
const KeptDecision = "kept"

// Kept changes the last good versions that revisions with KeptApart serve: there may be
// more than an event can name.
type Kept struct {
	Fleet ledger.FleetName `json:"fleet"`
	// Set names versions. The zero digest marks one that is no longer served.
	Set map[ledger.ObjectKey]ledger.Digest `json:"set"`
}

// maxKeptBytes bounds what one event names: about 3,000 objects with names of common length.
const maxKeptBytes = ledger.MaxEventBytes / 2

func keptBytes(kept map[ledger.ObjectKey]ledger.Digest) int {
	bytes := 0
	for k := range kept {
		bytes += entryBytes(k)
	}
	return bytes
}

// entryBytes returns the size of a version that is named in JSON, at most.
func entryBytes(k ledger.ObjectKey) int {
	const each = 90 // the digest, and what JSON adds
	return len(k.Cluster) + len(k.Group) + len(k.Kind) + len(k.Namespace) + len(k.Name) + each
}

// keep returns what is to be recorded first of what a revision keeps, nil for nothing.
// more says that another such decision is to follow.
func (f *FleetState) keep(kept map[ledger.ObjectKey]ledger.Digest) (next *Kept, more bool) {
	changed := map[ledger.ObjectKey]ledger.Digest{}
	for k := range f.Kept {
		if _, ok := kept[k]; !ok {
			changed[k] = ledger.Digest{}
		}
	}
	for k, d := range kept {
		if f.Kept[k] != d {
			changed[k] = d
		}
	}
	if len(changed) == 0 {
		return nil, false
	}
	next = &Kept{Fleet: f.Name, Set: map[ledger.ObjectKey]ledger.Digest{}}
	bytes := 0
	for _, k := range slices.SortedFunc(maps.Keys(changed), ledger.ObjectKey.Compare) {
		if bytes += entryBytes(k); bytes > maxKeptBytes {
			return next, true
		}
		next.Set[k] = changed[k]
	}
	return next, false
}

// kept takes a Kept. Revisions share the map, which is not changed afterwards.
func (f *FleetState) kept(b Kept) {
	kept := maps.Clone(f.Kept)
	if kept == nil {
		kept = map[ledger.ObjectKey]ledger.Digest{}
	}
	for k, d := range b.Set {
		if d.IsZero() {
			delete(kept, k)
		} else {
			kept[k] = d
		}
	}
	f.Kept = kept
}

// Bounded returns the validation with as many refused versions as fit into an event. Those that are
// left out are found again with the next revision.
func (v Validation) Bounded() Validation {
	const maxMessageBytes = 4 << 10
	short := func(m string) string { return strings.ToValidUTF8(m[:min(len(m), maxMessageBytes)], "") }
	v.Message = short(v.Message)
	refused, bytes := map[ledger.ObjectKey]projector.Refusal{}, 0
	for _, k := range slices.SortedFunc(maps.Keys(v.Refused), ledger.ObjectKey.Compare) {
		r := v.Refused[k]
		r.Message = short(r.Message)
		b, err := json.Marshal(r)
		if bytes += entryBytes(k) + len(b); err != nil || bytes > maxKeptBytes {
			break
		}
		refused[k] = r
	}
	if v.Refused != nil {
		v.Refused = refused
	}
	return v
}
