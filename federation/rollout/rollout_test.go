package rollout_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

func TestAssignIsStable(t *testing.T) {
	rings := []projector.Ring{{Labels: "zone=0", Share: 100}, {Share: 10}, {Share: 50}}
	var edges []rollout.Edge
	for i := range 2000 {
		edges = append(edges, rollout.Edge{Name: fmt.Sprint("east/", i), Labels: map[string]string{"zone": fmt.Sprint(i % 20)}})
	}
	all, some := rollout.Assign(rings, edges, projector.Target{}, false), rollout.Assign(rings, edges[500:1000], projector.Target{}, false)
	for i, want := range []int{100, 190, 760, 950} {
		if n := len(all[i].Edges); n < want*8/10 || n > want*12/10 {
			t.Errorf("ring %d has %d edges, want about %d", i, n, want)
		}
		if slices.ContainsFunc(some[i].Edges, func(name string) bool { return !slices.Contains(all[i].Edges, name) }) {
			t.Errorf("an edge moved to ring %d because others left", i)
		}
	}
}

func TestQuorum(t *testing.T) {
	for _, c := range []struct {
		served, refused, late int // of 10
		want                  rollout.State
	}{
		{8, 0, 0, rollout.Passed},
		{8, 1, 1, rollout.Passed},
		{7, 0, 0, rollout.Waiting},
		{7, 1, 1, rollout.Waiting},
		{7, 3, 0, rollout.Failed},
		{0, 1, 2, rollout.Failed},
	} {
		w := rollout.Wave{Generation: 2, Kind: rollout.Change, Policy: projector.RolloutPolicy{Quorum: 80}, Others: []rollout.Edge{{Proved: 2}}}
		for i := range 10 {
			e := rollout.Edge{Name: fmt.Sprint(i), Proved: 1, Late: i >= 10-c.late}
			if i < c.served {
				e.Proved = 2
			} else if i < c.served+c.refused {
				e.Refused, e.Refusal = 2, "no"
			}
			w.Edges = append(w.Edges, e)
		}
		if got := w.Judge()[0]; got.State != c.want {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

// TestARefusalWhileTheLastRingRefusesToo ends the wave only if an earlier ring serves the change. Otherwise all Envoys refuse the
// target, and that is not the rollout's fault.
func TestARefusalWhileTheLastRingRefusesToo(t *testing.T) {
	refusing := []rollout.Edge{{Refused: 2, Refusal: "no"}}
	w := rollout.Wave{Generation: 2, Kind: rollout.Change, Policy: projector.RolloutPolicy{Quorum: 80}, Edges: refusing, Others: refusing}
	for proved, want := range map[uint64]rollout.State{2: rollout.Failed, 1: rollout.Waiting} {
		w.Earlier = []rollout.Edge{{Proved: proved}}
		if g := w.Judge()[0]; g.State != want {
			t.Errorf("an earlier ring serves generation %d: got %+v, want %s", proved, g, want)
		}
	}
}

// TestSearch has four tenants with some changes each, of which any one, or all of one tenant, make every trial fail.
func TestSearch(t *testing.T) {
	var all []rollout.Suspect
	for i := range 32 {
		all = append(all, rollout.Suspect{Key: ledger.ObjectKey{Name: fmt.Sprint(i)}, Tenant: fmt.Sprint(i / 8)})
	}
	for first := range all {
		if trials := search(t, all, all[first:first+1]); trials > 11 {
			t.Errorf("change %d is found in %d trials", first, trials)
		}
	}
	search(t, all, all[:8])
	search(t, all, nil) // the failure had another cause
}

// search checks that exactly the bad changes are found, and returns the number of trials.
func search(t *testing.T, all, bad []rollout.Suspect) (trials int) {
	var s rollout.Search
	if _, found := s.Failed(all, rollout.Failure{}, 0); found {
		t.Fatal("a change is blamed for the first failure")
	}
	cleared, blamed := map[ledger.ObjectKey]rollout.Exposure{}, 0
	for ; ; trials++ {
		s.Update(func(k ledger.ObjectKey, _ rollout.Failure) rollout.Exposure { return cleared[k] }, func(rollout.Failure) bool { return true }, time.Time{})
		tried := slices.DeleteFunc(slices.Clone(all), func(c rollout.Suspect) bool { return !s.OnTrial(c.Key) })
		if len(tried) == 0 {
			break
		}
		if !slices.ContainsFunc(tried, func(c rollout.Suspect) bool { return slices.Contains(bad, c) }) {
			for _, c := range tried {
				cleared[c.Key] = rollout.Cleared
			}
		} else if k, found := s.Failed(tried, rollout.Failure{}, 0); found && len(tried) == 1 && k == tried[0].Key {
			blamed++
		}
	}
	if blamed != len(bad) || len(cleared)+blamed != len(all) {
		t.Errorf("%d changes are blamed and %d cleared, but %d of %d are bad", blamed, len(cleared), len(bad), len(all))
	}
	return trials
}

// threeGroups returns a search with one suspect of each of three tenants, and a function that begins the next trial.
func threeGroups(now *time.Time) (s *rollout.Search, all []rollout.Suspect, next func() rollout.Suspect) {
	s = &rollout.Search{}
	for _, name := range []string{"a", "b", "c"} {
		suspect := rollout.Suspect{Key: ledger.ObjectKey{Name: name}, Tenant: name}
		all = append(all, suspect)
		s.Failed([]rollout.Suspect{suspect}, rollout.Failure{At: *now}, 0)
	}
	return s, all, func() rollout.Suspect {
		*now = now.Add(time.Minute)
		s.Update(unexposed, func(rollout.Failure) bool { return true }, *now)
		return all[slices.IndexFunc(all, func(c rollout.Suspect) bool { return s.OnTrial(c.Key) })]
	}
}

func unexposed(ledger.ObjectKey, rollout.Failure) rollout.Exposure { return rollout.Unexposed }

func TestSuspectsThatCannotMoveTakeTurns(t *testing.T) {
	now := time.Unix(1e9, 0)
	s, all, next := threeGroups(&now)
	for _, want := range slices.Concat(all, all) {
		if got := next(); got != want {
			t.Fatalf("%s is on trial, want %s", got.Tenant, want.Tenant)
		}
		s.SkipTrial(unexposed, now)
	}
}

func TestATrialThatFailsBesideAnotherIsRepeatedAlone(t *testing.T) {
	now := time.Unix(1e9, 0)
	s, _, next := threeGroups(&now)
	waiting := next() // it stays in the canary, and waits for an approval
	s.SkipTrial(unexposed, now)
	bad := next()
	if _, found := s.Failed([]rollout.Suspect{waiting, bad}, rollout.Failure{At: now}, 0); found {
		t.Fatal("one of two suspects is blamed")
	}
	if got := next(); got != bad {
		t.Errorf("%s is on trial, want %s", got.Tenant, bad.Tenant)
	}
}

func TestSuspectsThatFailOnlyTogether(t *testing.T) {
	now := time.Unix(1e9, 0)
	s, all, next := threeGroups(&now)
	inCanary := map[rollout.Suspect]bool{}
	for range 50 {
		inCanary[next()] = true
		if !inCanary[all[0]] || !inCanary[all[1]] {
			s.SkipTrial(unexposed, now)
			continue
		}
		inCanary[all[0]], inCanary[all[1]] = false, false
		if _, found := s.Failed(all[:2], rollout.Failure{At: now}, 0); found {
			break
		}
	}
	if s.Len() != 2 || !inCanary[all[2]] {
		t.Errorf("%d of 3 suspects are left, and the third was tried = %t", s.Len(), inCanary[all[2]])
	}
}
