package federation

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Waves is what decides how a change to a shared namespace goes out. Such a change concerns the
// routes that are to survive the loss of a cluster, so the edges of one cluster get it after another.
type Waves struct {
	// Clusters lists, in order, those that have an Envoy that serves. It is empty if all get changes at
	// once.
	Clusters []ledger.ClusterName
	Pause    time.Duration
	// Shared is the position of the newest change to a shared namespace.
	Shared ledger.Position
	// Passed means that the edges that the target is for serve it, or that none is online.
	Passed bool
	// Begun is when targets last ceased to be for all clusters.
	Begun time.Time
}

// maxRestarts bounds how long newer changes begin at the first cluster again, in the times of a whole
// rollout.
const maxRestarts = 3

// inWaves returns the target to record, or nil. next is the one that would be due if all clusters got
// it at once, or nil.
func (f *FleetState) inWaves(next *projector.Target, in Inputs) *projector.Target {
	w, r := in.Waves, f.Revision(f.Target.Revision)
	if r == nil || next != nil && (next.Why != "rollout" || f.heldSince(r.Position)) {
		return next // what an operator orders does not wait
	}
	shared := next != nil && w.Shared > r.Position
	age := in.Now.Sub(f.TargetAt).Abs()
	overdue := in.Now.Sub(w.Begun) > maxRestarts*time.Duration(len(w.Clusters))*max(w.Pause, maxArrival)
	switch {
	case f.Target.Wave == "" && !shared:
		return next
	case f.Target.Wave == "", shared && !overdue, next != nil && !w.Passed && age >= EdgePatience:
		next.Wave = w.after("")
		return next
	case !w.Passed || age < w.Pause || in.Outdated || f.open():
		return nil
	case next == nil || shared:
		if r.Nacked != nil || r.Undone && f.Newest() != r {
			return nil
		}
		next = new(f.next(r, "rollout"))
	}
	next.Wave = w.after(f.Target.Wave)
	return next
}

func (f *FleetState) heldSince(pos ledger.Position) bool {
	return slices.ContainsFunc(f.Holds, func(h *ActiveHold) bool { return h.Position > pos })
}

// after returns the wave that has one more cluster. The last one is for all.
func (w Waves) after(wave string) string {
	rest := slices.DeleteFunc(slices.Clone(w.Clusters), func(c ledger.ClusterName) bool {
		return wave != "" && projector.Target{Wave: wave}.Reaches(c)
	})
	if len(rest) < 2 {
		return ""
	}
	return strings.TrimPrefix(wave+","+string(rest[0]), ",")
}

// TallyWave is like Tally, for the edges that a target reaches. passed is as in Waves. Each cluster
// has to prove the target: one whose Envoys refuse it, crash or hang stops it.
func TallyWave(t projector.Target, edges map[string]SeenEdge, now time.Time) (passed bool, nack *projector.EnvoyResult) {
	passed = true
	for cluster := range strings.SplitSeq(t.Wave, ",") {
		online := map[string]SeenEdge{}
		for name, e := range edges {
			if string(projector.ClusterOfEdge(name)) == cluster && e.Online(now) {
				online[name] = e
			}
		}
		a := Tally(t, online, now)
		passed, nack = passed && (len(online) == 0 || a.Proven()), cmp.Or(nack, a.Nack)
	}
	return passed, nack
}
