package fleet

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// Gates see a crash only while a change is rolled out. If most Envoys of a fleet begin to crash soon after
// that, nobody can tell which change it was, and there is no time to search. All recent changes are held.

const (
	// crashWatch is how long before the first crash a change is suspected.
	crashWatch = 2 * time.Minute
	// minCrashes is the number of restarts in a fleet from which they are not taken for chance.
	minCrashes = 3
	// markPeriod is the minimum time between two marks.
	markPeriod = time.Minute
	// revertTime is how long Envoys may go on crashing after changes were held for that.
	revertTime = 10 * time.Second
)

// crashes has what a fleet can return to. A new leader begins without any of it.
type crashes struct {
	stable *federation.RevisionState // as of the last Step
	marks  []mark                    // oldest first
	calmAt time.Time                 // when the last revert has had its effect
}

// count adds restarts to the series of an edge. A revert ends all series.
func (w *crashes) count(series federation.Crashes, restarts int, now time.Time) federation.Crashes {
	if series.First.Before(w.calmAt) && !now.Before(w.calmAt) {
		series = federation.Crashes{}
	}
	return series.Add(restarts, now)
}

// mark is a stable revision with the times at which the first and the last of some others followed it.
type mark struct {
	*federation.RevisionState
	first, last time.Time
}

// markStable notes the stable revision that has been replaced.
func (c *Core) markStable() {
	w, f := &c.crashes, c.decided()
	n, _ := f.Target.Stable()
	was := w.stable
	w.stable = f.Revision(n)
	w.marks = slices.DeleteFunc(w.marks, func(m mark) bool { return c.now.Sub(m.last) > crashWatch+federation.CrashGap })
	switch last := len(w.marks) - 1; {
	case was == nil || was.Revision == n || c.now.Before(w.calmAt):
	case last >= 0 && c.now.Sub(w.marks[last].first) < markPeriod:
		w.marks[last].last = c.now
	default:
		w.marks = append(w.marks, mark{was, c.now, c.now})
	}
}

// crashing returns since when most Envoys have crashed, or zero if they do not. They must do so in most
// clusters, offline ones included, so that one cluster's credentials cannot undo the changes of others.
func (c *Core) crashing() (since time.Time, edges int) {
	var firsts []time.Time
	total, balance := 0, map[ledger.ClusterName]int{} // edges that crash, less the others
	for name, e := range c.seen {
		vote := -1
		switch {
		case !e.Online(c.now) || e.Stopping:
			vote = 0
		case c.now.Sub(e.Crashes.Last) < federation.CrashGap:
			vote, firsts, total = 1, append(firsts, e.Crashes.First), total+e.Crashes.Count
		}
		balance[projector.ClusterOfEdge(name)] += vote
	}
	clusters := 0
	for _, n := range balance {
		if n > 0 {
			clusters++
		}
	}
	if total < minCrashes || 2*clusters <= len(balance) {
		return time.Time{}, 0
	}
	slices.SortFunc(firsts, time.Time.Compare)
	return firsts[len(firsts)/2], len(firsts)
}

// dueRevert returns the hold on the changes that preceded the crashes of most Envoys, or nil.
func (c *Core) dueRevert(f *federation.FleetState) []federation.Decision {
	w, v := &c.crashes, &c.versions
	if len(w.marks) == 0 || !f.Follows() {
		return nil
	}
	since, edges := c.crashing()
	i := slices.IndexFunc(w.marks, func(m mark) bool { return !m.first.After(since) && since.Sub(m.last) <= crashWatch })
	if i < 0 {
		return nil
	}
	good := w.marks[i].RevisionState
	from, to := v.of[good.Fingerprint], v.of[w.stable.Fingerprint]
	if w.marks = nil; from == nil || to == nil {
		return nil
	}
	keys := slices.DeleteFunc(v.between(from, to), func(k ledger.ObjectKey) bool { return c.fastLane(k, from, to) })
	body := c.holdOf(f, good, keys, from, to)
	if body.Emergency = true; len(f.Holds) >= federation.MaxHolds || body.Validate() != nil {
		return nil
	}
	w.calmAt = c.now.Add(revertTime)
	hold := c.decide(federation.HoldDecision, body)
	hold.Reason = fmt.Sprintf("the Envoys of %s began to crash after the changes that followed r%d", federation.Count(edges, "edge"), good.Revision)
	c.log(slog.LevelError, "most Envoys crash; recent changes are held", slog.String("hold", body.ID), slog.Uint64("revision", good.Revision))
	return []federation.Decision{hold}
}

// holdOf returns a hold that serves objects as an earlier revision has them, for as long as the source has
// their versions of a later one. It leaves out those that cannot be held. If they are of one namespace, its
// team may release it.
func (c *Core) holdOf(f *federation.FleetState, good *federation.RevisionState, keys []ledger.ObjectKey, from, to *contents) federation.Hold {
	h := federation.Hold{
		ID: f.NextHold(), Kind: federation.ObjectHold, Fleet: f.Name, Labels: projector.SelectedLabels(c.Objects),
		Revision: good.Revision, From: good.Revision, Position: good.Position, Fingerprint: good.Fingerprint,
	}
	scopes := map[federation.Scope]bool{}
	for _, k := range keys {
		o, _, err := federation.BadChange(k, c.versions.in(from, k), c.versions.in(to, k), h.Labels)
		if _, held := c.HeldVersions.Held(k); err != nil || held || !kinds.All.Holdable(k) || len(h.Objects) == maxGateHeld {
			continue
		}
		o.Fields = nil // any other version is worth a try
		h.Objects, scopes[federation.Scope{Cluster: k.Cluster, Namespace: k.Namespace}] = append(h.Objects, o), true
	}
	for scope := range scopes {
		if len(scopes) == 1 && scope.Namespace != "" {
			h.Within = federation.Within{scope}
		}
	}
	return h
}
