package rollout_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/projector"
)

func TestAssignIsStable(t *testing.T) {
	rings := []projector.Ring{{Labels: "zone=0", Share: 100}, {Share: 10}, {Share: 50}}
	var edges []rollout.Edge
	for i := range 2000 {
		edges = append(edges, rollout.Edge{Name: fmt.Sprint("east/", i), Labels: map[string]string{"zone": fmt.Sprint(i % 20)}})
	}
	all, some := rollout.Assign(rings, edges), rollout.Assign(rings, edges[500:1000])
	for i, want := range []int{100, 190, 760, 950} {
		if n := len(all[i].Edges); n < want*8/10 || n > want*12/10 {
			t.Errorf("ring %d has %d edges, want about %d", i, n, want)
		}
		if slices.ContainsFunc(some[i].Edges, func(name string) bool { return !slices.Contains(all[i].Edges, name) }) {
			t.Errorf("an edge moved to ring %d because others left", i)
		}
	}
}

// judge returns the traffic gate for a canary and another edge that both had the same traffic before.
func judge(before, canary, other rollout.Traffic, ignore ...projector.Signal) rollout.Gate {
	return judgeApart(before, canary, before, other, ignore...)
}

func judgeApart(canaryBefore, canary, otherBefore, other rollout.Traffic, ignore ...projector.Signal) rollout.Gate {
	w := rollout.Wave{
		Wave: projector.Wave{Rollout: 1, Number: 1}, Kind: rollout.Change,
		Policy: projector.RolloutPolicy{Quorum: 100, MinRequests: 100, Tolerance: 0.01, OnNoData: projector.Wait, Ignore: ignore},
	}
	return w.Judge([]rollout.Edge{
		{Name: "canary", Served: true, Report: rollout.Report{Rollout: 1, Wave: 1, Reached: 1, Before: canaryBefore, During: canary}},
		{Name: "other", Served: true, Report: rollout.Report{Rollout: 1, Wave: 1, Before: otherBefore, During: other}},
	})[2]
}

func TestSignals(t *testing.T) {
	usual := rollout.Traffic{Requests: 1000, ClientErrors: 100, NoRoute: 100, Connections: 200, Connects: 100, Timed: 1000, Healthy: 10, Millis: 10_000}
	harms := map[projector.Signal]func(*rollout.Traffic){
		projector.ServerErrors:    func(t *rollout.Traffic) { t.ServerErrors = 30 },
		projector.NoRoute:         func(t *rollout.Traffic) { t.NoRoute, t.ClientErrors = 200, 200 },
		projector.ClientErrors:    func(t *rollout.Traffic) { t.ClientErrors = 200 },
		projector.TLSFailures:     func(t *rollout.Traffic) { t.TLSFailures = 50 },
		projector.ConnectFailures: func(t *rollout.Traffic) { t.ConnectFailures = 50 },
		projector.Latency:         func(t *rollout.Traffic) { t.Slower[0], t.Slower[1] = 300, 300 },
		projector.Volume:          func(t *rollout.Traffic) { t.Millis *= 4 },
		projector.Membership:      func(t *rollout.Traffic) { t.Healthy = 4 },
	}
	for _, s := range projector.Signals() {
		harmed := usual
		harms[s](&harmed)
		if g := judge(usual, harmed, usual); g.State != rollout.Failed || !strings.HasPrefix(g.Detail, string(s)) {
			t.Errorf("%s: %+v", s, g)
		}
		for why, g := range map[string]rollout.Gate{"ignored": judge(usual, harmed, usual, s), "everywhere": judge(usual, harmed, harmed), "as before": judgeApart(harmed, harmed, usual, usual)} {
			if g.State != rollout.Passed {
				t.Errorf("%s, %s: %+v", s, why, g)
			}
		}
	}
	outage := usual
	outage.ServerErrors = 300
	if g := judge(outage, outage, usual); g.State != rollout.Failed {
		t.Errorf("all but the canary have recovered from an outage: %+v", g)
	}
	neighbour := usual
	neighbour.ServerErrors, neighbour.Unrelated = 300, 300
	if g := judge(usual, neighbour, usual); g.State != rollout.Passed {
		t.Errorf("the errors are of another upstream: %+v", g)
	}
	unready := usual
	unready.NoRoute, unready.ClientErrors, unready.ServerErrors, unready.ConnectFailures = 0, 0, 100, 100
	if g := judge(usual, unready, usual); g.State != rollout.Passed {
		t.Errorf("a 404 became a 503: %+v", g)
	}
}

// TestChanceDoesNotFailAGate looks at each of 1,000 waves 30 times, with a small canary.
func TestChanceDoesNotFailAGate(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for wave := range 1000 {
		canary, other := rollout.Traffic{Millis: 1}, rollout.Traffic{Millis: 1}
		send := func(to *rollout.Traffic, n int) {
			for range n {
				if to.Requests++; rng.IntN(1000) <= wave/4 {
					to.ServerErrors++
				}
			}
		}
		for range 30 {
			send(&canary, 20)
			send(&other, 180)
			if g := judge(rollout.Traffic{}, canary, other); g.State == rollout.Failed {
				t.Fatal(g.Detail)
			}
		}
	}
}

func TestAHaltedChangeIsNoBaseline(t *testing.T) {
	for stable, want := range map[byte]uint64{1: 0, 2: 50} {
		var m rollout.Meter
		serve := func(id uint64, stable, next byte) {
			m.Serve(projector.SignedTarget{Reached: 1, Target: projector.Target{
				Fingerprint: projector.Fingerprint{next}, Wave: projector.Wave{Rollout: id, Number: 1, Fingerprint: projector.Fingerprint{stable}},
			}}, time.Time{})
		}
		serve(1, 1, 2)
		m.Add(rollout.Traffic{Requests: 100, ServerErrors: 50, Millis: 1000}, time.Time{})
		m.Restarted()
		serve(2, stable, 3)
		if r := m.Report(); r.Before.ServerErrors != want || r.During.Requests > 0 || r.Restarts > 0 {
			t.Errorf("after %d became stable: %+v", stable, r)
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
		edges := []rollout.Edge{{Name: "other", Served: true, Report: rollout.Report{Rollout: 1, Wave: 1}}}
		for i := range 10 {
			e := rollout.Edge{Name: fmt.Sprint(i), Served: i < c.served, Late: i >= 10-c.late, Report: rollout.Report{Rollout: 1, Wave: 1, Reached: 1}}
			if i >= c.served && i < c.served+c.refused {
				e.Refusal = "no"
			}
			edges = append(edges, e)
		}
		w := rollout.Wave{Wave: projector.Wave{Rollout: 1, Number: 1}, Kind: rollout.Change, Policy: projector.RolloutPolicy{Quorum: 80}}
		if got := w.Judge(edges)[0]; got.State != c.want {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

// TestARefusalWhileNobodyServesTheStableRevision ends the wave only if an earlier ring serves the change. Otherwise
// all Envoys refuse the target, and that is not the rollout's fault.
func TestARefusalWhileNobodyServesTheStableRevision(t *testing.T) {
	w := rollout.Wave{Wave: projector.Wave{Rollout: 1, Number: 2}, Kind: rollout.Change, Policy: projector.RolloutPolicy{Quorum: 80}}
	for earlierServes, want := range map[bool]rollout.State{true: rollout.Failed, false: rollout.Waiting} {
		g := w.Judge([]rollout.Edge{
			{Name: "earlier", Served: earlierServes, Report: rollout.Report{Rollout: 1, Wave: 2, Reached: 1}},
			{Name: "ring", Refusal: "no", Report: rollout.Report{Rollout: 1, Wave: 2, Reached: 2}},
			{Name: "other", Refusal: "no", Report: rollout.Report{Rollout: 1, Wave: 2}},
		})[0]
		if g.State != want || g.Doubtful != earlierServes {
			t.Errorf("an earlier ring serves it: %t: got %+v, want %s", earlierServes, g, want)
		}
	}
}
