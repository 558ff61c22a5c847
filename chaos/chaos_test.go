package chaos_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/chaos"
)

func run(t *testing.T, o chaos.Options) chaos.Result {
	t.Helper()
	r, err := chaos.Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func explain(t *testing.T, r chaos.Result) {
	t.Helper()
	t.Errorf("%s\n%s\n%s\n%+v", r.Options.Command(), r.Plan, strings.Join(r.Trace, "\n"), *r.Violation)
}

// TestHolds runs seeds under all faults, until everything that is to be survived has happened.
func TestHolds(t *testing.T) {
	seen := map[string]bool{}
	seed := uint64(0)
	for missing := []string{""}; len(missing) > 0; seed++ {
		if seed == 200 {
			t.Fatalf("no %s in %d seeds", strings.Join(missing, ", no "), seed)
		}
		r := run(t, chaos.Options{Seed: seed, Steps: 3000})
		if r.Violation != nil {
			explain(t, r)
		}
		if s := r.Stats; s.Events < 50 || s.Served == 0 || s.Reports == 0 || s.Full == 0 {
			t.Errorf("seed %d: too little happened: %+v", seed, s)
		}
		missing = nil
		for what, n := range happenings(r.Stats) {
			seen[what] = seen[what] || n > 0
			if !seen[what] {
				missing = append(missing, what)
			}
		}
		t.Logf("after seed %d, missing: %q", seed, missing)
	}
}

// happenings counts what some run of TestHolds must have.
func happenings(s chaos.Stats) map[string]int {
	return map[string]int{
		"second term": int(s.Terms) - 1, "crash": s.Crashes, "lost disk": s.Wipes, "partition": s.Partitions, "handover": s.Resizes,
		"lost message": s.Lost, "late message": s.Late, "doubled message": s.Doubled, "second snapshot": s.Snapshots,

		"operator's rollback": s.Commanded["operator object"], "operator's freeze": s.Commanded["operator freeze"],
		"pin": s.Commanded["operator pin"], "team's rollback": s.Commanded["team object"], "team's freeze": s.Commanded["team freeze"],
		"team's release": s.Commanded["team release"], "forbidden command": s.Forbidden,

		"held object": s.Held, "hold on another cluster's object": s.Reached,
		"hold ended by hand": s.Ended["hand"], "hold ended at its time": s.Ended["until"],
		"hold ended by the source": s.Ended["source"], "hold ended by an edit": s.Ended["edited"],

		"three rollouts side by side": s.SideBySide - 2, "halted rollout": s.Halts, "approval": s.Approvals,
		"overtaken rollout": s.Overtaken, "path handed over": s.HandOvers, "refusal": s.Refusals, "crash of an Envoy": s.Restarts,
		"copy that lags": s.Lagged,
	}
}

// TestInputs runs the first seed with written rings for each API, with and without a shared namespace.
func TestInputs(t *testing.T) {
	for _, gateway := range []bool{false, true} {
		for _, shares := range []bool{false, true} {
			o := chaos.Options{Steps: 2000}
			want := regexp.MustCompile(fmt.Sprintf(`warm true;[^;]*; Gateway API %v;[^;]*; [^;]* [12] written rings[^;]* shared namespace %v;`, gateway, shares))
			for !want.MatchString(chaos.Plan(o)) {
				o.Seed++
			}
			r := run(t, o)
			if r.Violation != nil {
				explain(t, r)
			}
			if s := r.Stats; s.Reports == 0 || s.Rollouts == 0 || shares != (s.Lagged > 0) {
				t.Errorf("%s: too little happened: %+v", o.Command(), s)
			}
		}
	}
}

// TestSameSeedSameTrace also shows that it makes no difference that replicas share what they decode.
func TestSameSeedSameTrace(t *testing.T) {
	digests := map[string]uint64{}
	for seed := range uint64(3) {
		o := chaos.Options{Seed: seed, Steps: 1500}
		first := run(t, o)
		second, err := chaos.Simulate(t.Context(), o, false)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(first, second); diff != "" {
			t.Errorf("seed %d differs from itself (-first +second):\n%s", seed, diff)
		}
		if other, ok := digests[first.Digest]; ok {
			t.Errorf("seeds %d and %d have the same digest", seed, other)
		}
		digests[first.Digest] = seed
	}
}

// TestPlantedBugs: each check is seen to fail, on a bug of its own, and on
// nothing else. Which seeds meet the bug changes with the parts that run.
func TestPlantedBugs(t *testing.T) {
	for _, tc := range []struct {
		bug   chaos.Bug
		want  chaos.Invariant
		steps int
		first uint64 // the seed that found it last; later ones are tried if it no longer does
	}{
		{chaos.BugTrim, chaos.I1, 3000, 1},
		{chaos.BugEarly, chaos.I1, 3000, 16},
		{chaos.BugSameID, chaos.I1, 3000, 10},
		{chaos.BugClock, chaos.I2, 3000, 2},
		{chaos.BugEdge, chaos.I3, 3000, 1},
		{chaos.BugBlind, chaos.I4, 3000, 1},
		{chaos.BugEager, chaos.I5, 3000, 1},
		{chaos.BugDeaf, chaos.I6, 1000, 1}, // it is healing that finds it
		{chaos.BugRefusal, chaos.I7, 3000, 1},
		{chaos.BugOverrule, chaos.I8, 4000, 5},
		{chaos.BugReplay, chaos.I9, 3000, 8},
		{chaos.BugWave, chaos.I10, 1000, 1},
		{chaos.BugErrors, chaos.I11, 1000, 11},
		{chaos.BugQueue, chaos.I12, 100, 4}, // it is healing that finds it
		{chaos.BugRestart, chaos.I13, 3000, 65},
		{chaos.BugGreen, chaos.I14, 1000, 1},
		{chaos.BugRights, chaos.I15, 4000, 1},
		{chaos.BugRings, chaos.I16, 1000, 2},
		{chaos.BugIdle, chaos.I17, 3000, 8},
	} {
		t.Run(string(tc.bug), func(t *testing.T) {
			for seed := tc.first; seed < tc.first+200; seed++ {
				o := chaos.Options{Seed: seed, Steps: tc.steps, Bug: tc.bug}
				r := run(t, o)
				if r.Violation == nil {
					continue
				}
				t.Log(o.Command())
				if r.Violation.Invariant != tc.want || len(r.Trace) == 0 {
					t.Errorf("%d lines of trace, %+v, want a violation of %s", len(r.Trace), *r.Violation, tc.want)
				}
				o.Bug = chaos.NoBug
				if r := run(t, o); r.Violation != nil {
					explain(t, r)
				}
				return
			}
			t.Error("not found")
		})
	}
}

func TestADayWithoutHubs(t *testing.T) {
	o := chaos.Options{Seed: 1, Steps: 2000}
	for !strings.Contains(chaos.Plan(o), "order=") {
		o.Seed++
	}
	o.Outage = 24 * time.Hour
	r := run(t, o)
	if r.Violation != nil {
		explain(t, r)
	}
	if r.Stats.Virtual < 24*time.Hour || r.Stats.Orders == 0 {
		t.Errorf("too little happened: %+v", r.Stats)
	}
}

func TestShrink(t *testing.T) {
	var found chaos.Result
	for seed := uint64(1); found.Violation == nil && seed <= 20; seed++ {
		found = run(t, chaos.Options{Seed: seed, Steps: 4000, Bug: chaos.BugTrim})
	}
	if found.Violation == nil {
		t.Fatal("the bug was not found")
	}
	small := chaos.Shrink(t.Context(), found) // some twenty runs, however long they take
	if small.Violation == nil || small.Violation.Invariant != chaos.I1 {
		t.Fatalf("shrunk to %s, which gives %+v", small.Options.Command(), small.Violation)
	}
	if len(small.Options.Without) == 0 || small.Options.Steps >= found.Options.Steps {
		t.Errorf("shrunk to %s only", small.Options.Command())
	}
	if diff := cmp.Diff(small, run(t, small.Options)); diff != "" {
		t.Errorf("the shrunk run is not what it says (-shrunk +again):\n%s", diff)
	}
}

func TestBadOptions(t *testing.T) {
	for _, o := range []chaos.Options{
		{Seed: 1},
		{Seed: 1, Steps: 10, Bug: "no such"},
		{Seed: 1, Steps: 10, Without: []chaos.Fault{"no such"}},
	} {
		if _, err := chaos.Run(t.Context(), o); err == nil {
			t.Errorf("%+v is run", o)
		}
	}
}

func TestRunStops(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := chaos.Run(ctx, chaos.Options{Seed: 1, Steps: 1 << 30}); !errors.Is(err, context.Canceled) {
		t.Errorf("err = %v", err)
	}
}

// TestSeedsThatBroke runs seeds that each showed a fault. They show it for as long as the simulator draws the same.
func TestSeedsThatBroke(t *testing.T) {
	for fault, seed := range map[string]uint64{
		"a deletion without effect kept its whole rollout from staying in a ring":    91000061,
		"a new hub left a gap after its predecessor had halted the heir":             91000192,
		"a stream of new suspects kept older ones from their trial":                  91000141,
		"a Host that had TLS in one cluster served only that cluster's routes there": 91000595,
		"a GatewayClass was refused for the copy of an invalid route":                92000437,
	} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			if r := run(t, chaos.Options{Seed: seed, Steps: 1000}); r.Violation != nil {
				explain(t, r)
			}
		})
	}
}
