package federation

import (
	"encoding/json"
	"iter"
	"slices"
	"sort"

	"github.com/chancery-dev/chancery/ledger"
)

// recentRevisions is how many of a fleet's newest revisions are changed in place.
const recentRevisions = 64

// RevisionList has a fleet's revisions, from r1 on. The zero value is empty. Callers must not change
// the revisions that it returns.
//
// Decisions seldom concern an old revision. So copies of a list share the old ones, and making a copy
// takes the same time however many there are. A pointer to an old revision does not show later decisions.
type RevisionList struct {
	old    []*RevisionState // shared with copies: appended to, and otherwise never changed
	recent []*RevisionState
}

// Len returns the number of revisions, which is also the number of the newest.
func (l RevisionList) Len() uint64 { return uint64(len(l.old) + len(l.recent)) }

// get returns the revision rN, or nil if there is none.
func (l RevisionList) get(n uint64) *RevisionState {
	switch old := uint64(len(l.old)); {
	case n == 0 || n > l.Len():
		return nil
	case n <= old:
		return l.old[n-1]
	default:
		return l.recent[n-1-old]
	}
}

// All yields the revisions, oldest first.
func (l RevisionList) All() iter.Seq[*RevisionState] { return l.from(1) }

// Last yields up to n of the newest revisions, oldest first.
func (l RevisionList) Last(n uint64) iter.Seq[*RevisionState] {
	return l.from(l.Len() - min(n, l.Len()) + 1)
}

// Since yields the revisions that were compiled at a position or later, oldest first.
func (l RevisionList) Since(pos ledger.Position) iter.Seq[*RevisionState] {
	return l.from(l.Search(pos))
}

// Search returns the number of the first revision that was compiled at a position or later, or Len()+1
// if there is none.
func (l RevisionList) Search(pos ledger.Position) uint64 {
	before := sort.Search(int(l.Len()), func(i int) bool { return l.get(uint64(i)+1).Position >= pos })
	return uint64(before) + 1
}

func (l RevisionList) from(first uint64) iter.Seq[*RevisionState] {
	return func(yield func(*RevisionState) bool) {
		for n := first; n <= l.Len(); n++ {
			if !yield(l.get(n)) {
				return
			}
		}
	}
}

// Backward yields the revisions, newest first.
func (l RevisionList) Backward() iter.Seq[*RevisionState] {
	return func(yield func(*RevisionState) bool) {
		for n := l.Len(); n > 0; n-- {
			if !yield(l.get(n)) {
				return
			}
		}
	}
}

func (l *RevisionList) add(r *RevisionState) {
	if len(l.recent) == recentRevisions {
		l.old = append(l.old, l.recent[0])
		l.recent = slices.Delete(l.recent, 0, 1)
	}
	l.recent = append(l.recent, r)
}

// edit returns the revision rN, which must exist, so that the caller can change it.
func (l *RevisionList) edit(n uint64) *RevisionState {
	l.unshare(n, n)
	return l.get(n)
}

// unshare makes the revisions from first to last, which must exist, safe to change. first is at least 1.
func (l *RevisionList) unshare(first, last uint64) {
	last = min(last, uint64(len(l.old)))
	if first > last {
		return
	}
	l.old = slices.Clone(l.old)
	for i := first - 1; i < last; i++ {
		l.old[i] = new(*l.old[i])
	}
}

// clone returns an independent copy. It does not write to l, so several goroutines may call it at once.
func (l RevisionList) clone() RevisionList {
	c := RevisionList{old: slices.Clip(l.old), recent: slices.Clone(l.recent)}
	for i, r := range c.recent {
		c.recent[i] = new(*r)
	}
	return c
}

// MarshalJSON encodes the list as an array, oldest first.
func (l RevisionList) MarshalJSON() ([]byte, error) {
	return json.Marshal(slices.Concat(l.old, l.recent))
}

// UnmarshalJSON decodes the result of MarshalJSON.
func (l *RevisionList) UnmarshalJSON(b []byte) error {
	var all []*RevisionState
	if err := json.Unmarshal(b, &all); err != nil {
		return err
	}
	*l = RevisionList{}
	for _, r := range all {
		l.add(r)
	}
	return nil
}
