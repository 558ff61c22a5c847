package federation

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// maxHeldElements bounds HeldField.Added and Removed. It is the most matches that an HTTPRoute can have.
const maxHeldElements = 128

// HeldField is a field with a bad value. If neither Bad nor Digest is set, the absence of the field
// is bad.
type HeldField struct {
	Path   string          `json:"path"`
	Bad    json.RawMessage `json:"bad,omitempty"`
	Digest ledger.Digest   `json:"digest,omitzero"` // digest of a bad value that is too long to keep
	// Added and Removed have short digests of the elements by which a bad list differs from the good one.
	Added   []string `json:"added,omitempty"`
	Removed []string `json:"removed,omitempty"`
}

// HeldFields returns the bad values of the changed fields.
func HeldFields(changed []projector.Field) []HeldField {
	out := make([]HeldField, len(changed))
	for i, c := range changed {
		f := HeldField{Path: c.Path, Bad: c.Bad}
		if len(c.Bad) > MaxHeldValueBytes {
			f.Bad, f.Digest = nil, ledger.DigestOf(c.Bad)
		}
		before, after := elementsOf(c.Good), elementsOf(c.Bad)
		f.Added, f.Removed = before.missing(after), after.missing(before)
		out[i] = f
	}
	return out
}

// in reports whether the field has exactly its bad value in m.
func (f HeldField) in(m projector.Meaning) bool {
	v := m.At(f.Path)
	switch {
	case !f.Digest.IsZero():
		return v != nil && ledger.DigestOf(v) == f.Digest
	case f.Bad == nil:
		return v == nil
	}
	return bytes.Equal(v, f.Bad)
}

// remainsIn reports whether m still has the bad value. A list has it until an element that the change touched is edited again.
func (f HeldField) remainsIn(m projector.Meaning) bool {
	if f.in(m) {
		return true
	}
	list := elementsOf(m.At(f.Path))
	if len(list) == 0 || len(f.Added)+len(f.Removed) == 0 {
		return false
	}
	return len(list.missing(f.Added)) == 0 && !slices.ContainsFunc(f.Removed, list.has)
}

// elements has the short digests of a list's elements, sorted.
type elements []string

// elementsOf returns the elements of a value, or nil if it is not a list.
func elementsOf(value json.RawMessage) (out elements) {
	var list []json.RawMessage
	if json.Unmarshal(value, &list) != nil {
		return nil
	}
	for _, element := range list {
		out = append(out, ledger.DigestOf(element).Short())
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func (e elements) has(digest string) bool {
	_, found := slices.BinarySearch(e, digest)
	return found
}

// missing returns up to maxHeldElements of the digests that e lacks.
func (e elements) missing(digests []string) (out []string) {
	for _, digest := range digests {
		if !e.has(digest) && len(out) < maxHeldElements {
			out = append(out, digest)
		}
	}
	return out
}
