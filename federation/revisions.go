package federation

import (
	"encoding/json"
	"iter"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/chancery-dev/chancery/ledger"
)

const (
	// RevisionWindow is how many of a fleet's newest revisions stay in memory, at least. Package history finds older ones.
	RevisionWindow = 16 * wholeEvery
	// recentRevisions is how many of them are changed in place.
	recentRevisions = 64
)

// RevisionList has a window of a fleet's newest revisions, and the older ones that the fleet still refers to. The zero value is
// empty. Callers must not change the revisions that it returns.
//
// Decisions seldom concern an old revision. So copies of a list share the old ones, and making a copy
// takes the same time however many there are. A pointer to an old revision does not show later decisions.
type RevisionList struct {
	old    []*RevisionState // shared with copies: appended to, and otherwise never changed
	recent []*RevisionState
	// These are about the revisions before the window. Copies share them, so they are replaced and never changed.
	dropped  uint64
	referred map[uint64]*RevisionState // with all their overrides
	marks    []RevisionMark
}

// RevisionMark says when the last of some revisions that left the window together was compiled and recorded.
type RevisionMark struct {
	Revision        uint64
	Position, Event ledger.Position
	At              time.Time
}

// First returns the number of the oldest revision in the window.
func (l RevisionList) First() uint64 { return l.dropped + 1 }

// Marks yields a mark for every few hundred revisions before the window, and for each in it, oldest first.
func (l RevisionList) Marks() iter.Seq[RevisionMark] {
	return func(yield func(RevisionMark) bool) {
		for _, m := range l.marks {
			if !yield(m) {
				return
			}
		}
		for r := range l.All() {
			if !yield(r.mark()) {
				return
			}
		}
	}
}

func (r *RevisionState) mark() RevisionMark {
	return RevisionMark{Revision: r.Revision, Position: r.Position, Event: r.Event, At: r.At}
}

// Covers reports whether the window has all revisions that were compiled at a position or later.
func (l RevisionList) Covers(pos ledger.Position) bool {
	return len(l.marks) == 0 || l.marks[len(l.marks)-1].Position < pos
}

// slideWindow forgets old revisions, if the window has grown enough. It then begins with one that has all its overrides.
func (f *FleetState) slideWindow() {
	l := &f.Revisions
	if l.Len() <= RevisionWindow || l.Len()%wholeEvery != 0 {
		return
	}
	last := l.Len() - RevisionWindow - 1
	numbers := slices.AppendSeq(append(f.Target.Revisions(), f.LastGood, f.LastServed), maps.Values(f.Labels))
	for _, h := range f.Holds {
		numbers = append(numbers, h.Revision)
	}
	referred := map[uint64]*RevisionState{}
	for _, n := range numbers {
		if r := l.get(n); r != nil && n <= last {
			r = new(*r)
			r.Overrides, r.Whole = f.OverridesOf(n), true
			referred[n] = r
		}
	}
	l.referred, l.marks = referred, append(slices.Clip(l.marks), l.get(last).mark())
	l.old, l.dropped = slices.Clone(l.old[last-l.dropped:]), last
}

// Len returns the number of revisions, which is also the number of the newest.
func (l RevisionList) Len() uint64 { return l.dropped + uint64(len(l.old)+len(l.recent)) }

// get returns the revision rN, or nil if there is none or the list has forgotten it.
func (l RevisionList) get(n uint64) *RevisionState {
	switch old := l.dropped + uint64(len(l.old)); {
	case n > l.Len():
		return nil
	case n < l.First():
		return l.referred[n]
	case n <= old:
		return l.old[n-l.First()]
	default:
		return l.recent[n-1-old]
	}
}

// All yields the revisions of the window, oldest first.
func (l RevisionList) All() iter.Seq[*RevisionState] { return l.from(1) }

// Last yields up to n of the newest revisions, oldest first.
func (l RevisionList) Last(n uint64) iter.Seq[*RevisionState] {
	return l.from(l.Len() - min(n, l.Len()) + 1)
}

// Since yields the revisions that were compiled at a position or later, oldest first.
func (l RevisionList) Since(pos ledger.Position) iter.Seq[*RevisionState] {
	return l.from(l.Search(pos))
}

// Search returns the number of the window's first revision that was compiled at a position or later, or Len()+1
// if there is none.
func (l RevisionList) Search(pos ledger.Position) uint64 {
	before := sort.Search(len(l.old)+len(l.recent), func(i int) bool { return l.get(l.First()+uint64(i)).Position >= pos })
	return l.First() + uint64(before)
}

func (l RevisionList) from(first uint64) iter.Seq[*RevisionState] {
	return func(yield func(*RevisionState) bool) {
		for n := max(first, l.First()); n <= l.Len(); n++ {
			if !yield(l.get(n)) {
				return
			}
		}
	}
}

// Backward yields the revisions of the window, newest first.
func (l RevisionList) Backward() iter.Seq[*RevisionState] {
	return func(yield func(*RevisionState) bool) {
		for n := l.Len(); n >= l.First(); n-- {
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
	last = min(last, l.dropped+uint64(len(l.old)))
	if first > last {
		return
	}
	l.old, l.referred = slices.Clone(l.old), maps.Clone(l.referred)
	for n := first; n <= last; n++ {
		if copied := new(*l.get(n)); n < l.First() {
			l.referred[n] = copied
		} else {
			l.old[n-l.First()] = copied
		}
	}
}

// clone returns an independent copy. It does not write to l, so several goroutines may call it at once.
func (l RevisionList) clone() RevisionList {
	c := l
	c.old, c.recent = slices.Clip(l.old), slices.Clone(l.recent)
	for i, r := range c.recent {
		c.recent[i] = new(*r)
	}
	return c
}

type savedRevisions struct {
	Window   []*RevisionState
	Dropped  uint64                    `json:",omitempty"`
	Referred map[uint64]*RevisionState `json:",omitempty"`
	Marks    []RevisionMark            `json:",omitempty"`
}

// MarshalJSON encodes the list.
func (l RevisionList) MarshalJSON() ([]byte, error) {
	return json.Marshal(savedRevisions{Window: slices.Concat(l.old, l.recent), Dropped: l.dropped, Referred: l.referred, Marks: l.marks})
}

// UnmarshalJSON decodes the result of MarshalJSON.
func (l *RevisionList) UnmarshalJSON(b []byte) error {
	var saved savedRevisions
	if err := json.Unmarshal(b, &saved); err != nil {
		return err
	}
	*l = RevisionList{dropped: saved.Dropped, referred: saved.Referred, marks: saved.Marks}
	for _, r := range saved.Window {
		l.add(r)
	}
	return nil
}
