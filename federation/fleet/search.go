package fleet

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// If no change explains a refusal, an object is refused that was good before: by another Envoy, from
// another build, or together with what was deleted. All objects are suspects then.

// Search searches for the versions of objects that make an Envoy refuse a revision.
type Search struct {
	*Scratch
	validation federation.Validation
}

// Searched answers a Search.
type Searched struct {
	Validation federation.Validation
	Err        error // why nothing was found; nil if something was, or if the revision was accepted
}

// search begins a search if nothing else explains why the newest revision was refused.
func (c *Core) search() {
	f := c.decided()
	r := f.NewestFull()
	if c.searching || r == nil || r.Revision == c.searched || r.Nacked != nil || r.Validation == nil || r.Validation.OK || len(r.Validation.Refused) > 0 ||
		c.state.SettingsOnTrial(f) || f.Unanswered() != nil || c.outdated() || c.compiled.Fingerprint != r.Fingerprint || c.now.Before(c.searchAfter) {
		return
	}
	c.searching, c.searched = true, r.Revision
	c.out.Search = &Search{Scratch: c.Scratch(), validation: *r.Validation}
}

// takeSearched takes the result of a search.
func (c *Core) takeSearched(s Searched) {
	c.searching = false
	if s.Err != nil {
		c.searched, c.searchAfter = 0, c.now.Add(searchRetry)
		c.log(slog.LevelError, "an Envoy refuses a revision, and no object explains it", slog.Uint64("revision", s.Validation.Revision), slog.String("message", s.Validation.Message), slog.Any("err", s.Err))
		return
	}
	if c.leads {
		c.extra = append(c.extra, federation.Decision{Scope: string(c.cfg.Name), Name: federation.ValidationDecision, Actor: federation.HubActor, Body: s.Validation.Bounded()})
	}
}

// Run runs the search. culprits returns those of n objects without which the others are accepted; it
// calls build for the snapshot with only the given objects.
func (s *Search) Run(culprits func(n int, build func(included []int) (*projector.Snapshot, error)) ([]int, error)) Searched {
	var doubtful, good []ledger.ObjectKey
	for _, k := range slices.SortedFunc(maps.Keys(s.served), ledger.ObjectKey.Compare) {
		if s.doubtful[k] {
			doubtful = append(doubtful, k)
		} else if !kinds.All.Of(k).Base {
			good = append(good, k)
		}
	}
	found, err := s.among(doubtful, culprits)
	if err != nil && len(found) == 0 {
		if found, err = s.among(good, culprits); err != nil {
			return Searched{s.validation, err} // what was good stays, unless the search explains everything
		}
	}
	out := s.validation
	out.OK, out.Refused = len(found) == 0, found
	return Searched{Validation: out}
}

// among returns those of the suspects without which the Envoy accepts the revision.
func (s *Search) among(suspects []ledger.ObjectKey, culprits func(int, func([]int) (*projector.Snapshot, error)) ([]int, error)) (map[ledger.ObjectKey]projector.Refusal, error) {
	found, err := culprits(len(suspects), func(included []int) (*projector.Snapshot, error) {
		back := make(map[int]bool, len(suspects))
		for i := range suspects {
			back[i] = true
		}
		for _, i := range included {
			delete(back, i)
		}
		return s.without(suspects, back), nil
	})
	out := map[ledger.ObjectKey]projector.Refusal{}
	for _, i := range found {
		out[suspects[i]] = projector.Refusal{Digest: s.served[suspects[i]].Digest, Message: s.validation.Message}
	}
	return out, err
}
