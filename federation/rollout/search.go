package rollout

import (
	"cmp"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/ledger"
)

// Search finds the change that causes a failure without an owner, such as a refusal or a crash.
//
// All changes that may have caused it become suspects, and wait. They are divided into groups, by tenant first, and one
// group at a time is on trial: it is rolled out again, beside the changes that are not suspects. A group that passes is
// cleared, and one that fails is halved. A change that fails as a group of its own is the culprit. So no change is blamed
// the first time that it fails.
//
// The zero Search has no suspects. A search is not recorded: a new hub begins it again.
type Search struct {
	groups []*group // those of one tenant are in the order in which they must be tried
	of     map[ledger.ObjectKey]*group
	trial  *group // nil for none
	// retry has failed its trial beside other suspects. These have left the rings, so it is tried next, and alone.
	retry      *group
	narrowedAt time.Time // when a group was last halved or blamed
	calmAt     time.Time
}

// Suspect is a change that may have caused a failure.
type Suspect struct {
	Key    ledger.ObjectKey
	Tenant string
}

// Failure describes a failure without an owner.
type Failure struct {
	Gate Gate
	// Ring is the index of the ring that a suspect has to pass to be cleared.
	Ring int
	// Canary means that the failure was kept to a ring. Its suspects should not be tried on all edges at once.
	Canary bool
	At     time.Time
}

type group struct {
	suspects  []Suspect
	failure   Failure
	halved    int       // how often it, or what it comes from, failed with changes of its tenant only
	excused   int       // how often it has failed beside other changes, which may have been the cause
	skipped   int       // how often it could not be rolled out
	skippedAt time.Time // when that happened last
}

// maxExcuses is how often a group's failure is blamed on other changes beside it. In a busy fleet it might never fail alone.
const maxExcuses = 3

// Failed takes the changes that were exposed to a failure, each tenant's in the order in which they can be applied. No
// trial begins for the time calm. ok is true if the culprit is found.
func (s *Search) Failed(changes []Suspect, f Failure, calm time.Duration) (culprit ledger.ObjectKey, ok bool) {
	trial := s.trial
	s.trial, s.calmAt = nil, f.At.Add(calm)
	var fresh []Suspect
	var involved []*group
	for _, c := range changes {
		if g := s.of[c.Key]; g == nil {
			fresh = append(fresh, c)
		} else if !slices.Contains(involved, g) {
			involved = append(involved, g)
			g.failure = f
		}
	}
	if len(involved) == 0 {
		s.insert(len(s.groups), group{failure: f}, halves(fresh)...)
		return culprit, false
	}
	s.insert(len(s.groups), group{failure: f}, fresh)
	g := involved[0]
	if len(involved) > 1 {
		if !slices.Contains(involved, trial) {
			return culprit, false
		}
		if g = trial; g.excused < maxExcuses {
			g.excused++
			s.retry = g
			return culprit, false
		}
	}
	if len(g.suspects) == 1 && len(fresh) > 0 && g.excused < maxExcuses {
		g.excused++
		return culprit, false
	}

	s.narrowedAt = f.At
	i := slices.Index(s.groups, g)
	s.groups = slices.Delete(s.groups, i, i+1)
	if len(g.suspects) == 1 {
		delete(s.of, g.suspects[0].Key)
		return g.suspects[0].Key, true
	}
	parts := group{failure: f}
	if g.ofOneTenant() {
		parts.halved = g.halved + 1
	}
	s.insert(i, parts, halves(g.suspects)...)
	return culprit, false
}

// Add makes suspects of changes that are none yet. It does not disturb the trial.
func (s *Search) Add(changes []Suspect, f Failure) {
	changes = slices.DeleteFunc(changes, func(c Suspect) bool { return s.Suspects(c.Key) })
	s.insert(0, group{failure: f}, halves(changes)...)
}

// insert inserts at the index at one group for each non-empty list of suspects, with its other fields copied from like.
func (s *Search) insert(at int, like group, parts ...[]Suspect) {
	if s.of == nil {
		s.of = map[ledger.ObjectKey]*group{}
	}
	for _, part := range parts {
		if len(part) == 0 {
			continue
		}
		g := like
		g.suspects = part
		for _, c := range part {
			s.of[c.Key] = &g
		}
		s.groups = slices.Insert(s.groups, at, &g)
		at++
	}
}

// halves splits suspects in two, between tenants or, if there is only one, in the middle. Small tenants come first.
func halves(suspects []Suspect) [][]Suspect {
	size := map[string]int{}
	for _, c := range suspects {
		size[c.Tenant]++
	}
	sorted := slices.SortedStableFunc(slices.Values(suspects), func(a, b Suspect) int {
		return cmp.Or(size[a.Tenant]-size[b.Tenant], cmp.Compare(a.Tenant, b.Tenant))
	})
	half := len(sorted) / 2
	if len(size) > 1 {
		half = 0
		for range len(size) / 2 {
			half += size[sorted[half].Tenant]
		}
	}
	return [][]Suspect{slices.Clip(sorted[:half]), sorted[half:]}
}

func (g *group) ofOneTenant() bool {
	return !slices.ContainsFunc(g.suspects, func(c Suspect) bool { return c.Tenant != g.suspects[0].Tenant })
}

// Exposure says how far the trial of a suspect has come.
type Exposure int

// The exposures.
const (
	Unexposed Exposure = iota // it is not on its way to where it failed
	Exposed                   // it is, or it is there and may still fail
	Cleared                   // it has passed there, or is no change any more
)

// Update forgets the suspects that are cleared, and chooses the next trial. It reports whether a trial has begun or a
// suspect was cleared. mayTry says whether the suspects of a failure can be tried now.
func (s *Search) Update(exposure func(ledger.ObjectKey, Failure) Exposure, mayTry func(Failure) bool, now time.Time) (changed bool) {
	may := func(g *group) bool { return len(g.suspects) > 0 && mayTry(g.failure) }
	for _, g := range s.groups {
		g.suspects = slices.DeleteFunc(g.suspects, func(c Suspect) bool {
			if exposure(c.Key, g.failure) != Cleared {
				return false
			}
			delete(s.of, c.Key)
			changed = true
			return true
		})
	}
	s.groups = slices.DeleteFunc(s.groups, func(g *group) bool { return len(g.suspects) == 0 })
	if s.trial != nil && may(s.trial) {
		return changed
	}
	s.trial = nil
	if now.Before(s.calmAt) {
		return changed
	}
	ready := slices.DeleteFunc(slices.Clone(s.groups), func(g *group) bool {
		return g.skipped > 0 && now.Sub(g.skippedAt) < skipFor || !may(g)
	})
	if len(ready) == 0 {
		return changed
	}
	s.trial, s.retry = s.first(ready, now), nil
	return true
}

// overdueAfter is how long a group lets others go first. Otherwise a stream of new failures could keep it waiting for good.
const overdueAfter = time.Minute

// first returns the group among ready whose suspects are tried next.
func (s *Search) first(ready []*group, now time.Time) *group {
	if slices.Contains(ready, s.retry) {
		return s.retry
	}
	// A group that was skipped goes to the end of the queue, until the search makes progress.
	queued := func(g *group) time.Time {
		if g.skippedAt.After(s.narrowedAt) {
			return g.skippedAt
		}
		return s.narrowedAt
	}
	// A tenant with many bad changes has its turn after others.
	halved := map[string]int{}
	for _, g := range s.groups {
		halved[g.suspects[0].Tenant] = max(halved[g.suspects[0].Tenant], g.halved)
	}
	rank := func(g *group) int {
		switch {
		case now.Sub(g.failure.At) >= overdueAfter:
			return -1
		case !g.ofOneTenant():
			return 0
		}
		return halved[g.suspects[0].Tenant]
	}
	return slices.MinFunc(ready, func(a, b *group) int {
		return cmp.Or(queued(a).Compare(queued(b)), rank(a)-rank(b))
	})
}

// skipFor is how long a group that could not be rolled out leaves the trial to others.
const skipFor = time.Second

// stuckAfter is how often the trial of every group must have been skipped for the search to count as stuck. A trial then
// takes along the other suspects that it needs.
const stuckAfter = 3

// SkipTrial ends the trial if none of its suspects is exposed, although they have had the chance.
func (s *Search) SkipTrial(exposure func(ledger.ObjectKey, Failure) Exposure, now time.Time) {
	g := s.trial
	if g == nil || slices.ContainsFunc(g.suspects, func(c Suspect) bool { return exposure(c.Key, g.failure) != Unexposed }) {
		return
	}
	g.skipped++
	g.skippedAt, s.trial = now, nil
}

// Suspects reports whether a change is a suspect.
func (s *Search) Suspects(k ledger.ObjectKey) bool { return s.of[k] != nil }

// OnTrial reports whether a change is a suspect that is to be rolled out now.
func (s *Search) OnTrial(k ledger.ObjectKey) bool { return s.trial != nil && s.of[k] == s.trial }

// Stuck reports whether all groups have been skipped several times. They may need each other.
func (s *Search) Stuck() bool {
	return !slices.ContainsFunc(s.groups, func(g *group) bool { return g.skipped < stuckAfter })
}

// Tenants returns the tenants that have a suspect for which counts returns true.
func (s *Search) Tenants(counts func(ledger.ObjectKey) bool) map[string]bool {
	out := map[string]bool{}
	for _, g := range s.groups {
		for _, c := range g.suspects {
			out[c.Tenant] = out[c.Tenant] || counts(c.Key)
		}
	}
	return out
}

// Len returns the number of suspects.
func (s *Search) Len() int { return len(s.of) }
