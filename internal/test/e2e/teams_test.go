package e2e_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/test/e2e/load"
)

// TestTeamsRollOutSideBySide has six Envoys in three rings, under load. Ten teams change a route at once, while one more
// team's change is bad and another's waits for approval. In a soak, none may take a fifth longer than a single change.
func TestTeamsRollOutSideBySide(t *testing.T) {
	g := startGated(t, 6, "east")
	soak := time.Duration(Count(1, 30)) * time.Second
	a, b := g.Backend("a")+":8080", g.Backend("b")+":8080"
	var good []string
	for i := range 10 {
		good = append(good, fmt.Sprint("team", i))
	}
	all := slices.Concat(good, []string{"single", "bad", "waiting"})
	routeOf := func(team string) Route { return Route{Name: team, Host: team + ".example.com", Path: "/"} }
	write := func(team, service string) {
		host := routeOf(team).Host
		g.writeIn(team, team+".yaml", Host(team, host, ""), Mapping("web", host, "/", service))
	}
	loads := map[string][]*load.Load{} // by team, one for each edge
	for _, team := range all {
		write(team, a)
	}
	for _, team := range all {
		for _, edge := range g.edges {
			g.Eventually(team+" is served", func() error { return load.Get(edge, routeOf(team)).Err })
		}
	}
	for _, team := range all {
		loads[team] = g.send(Count(2, 5), routeOf(team), g.edges...)
	}
	g.Write("east", "fleet.yaml", fmt.Sprintf(`apiVersion: chancery.dev/v1alpha1
kind: Fleet
metadata: {name: east, namespace: platform}
spec:
  rollout:
    rings: [{name: first, labels: {pair: "0"}, approval: true}, {name: second, labels: {pair: "1"}}]
    soak: %s
`, soak))
	g.awaitRing("second")

	// change points the routes of teams at b, approves their rollouts, and returns the longest time until all edges serve one.
	change := func(teams ...string) time.Duration {
		began := time.Now()
		for _, team := range teams {
			write(team, b)
		}
		var approved time.Time
		g.Eventually("all edges serve the changes", func() (err error) {
			if time.Since(approved) > 250*time.Millisecond {
				g.approveExcept("waiting")
				approved = time.Now()
			}
			for _, team := range teams {
				err = errors.Join(err, answerAll(loads[team], routeOf(team), "b"))
			}
			return err
		})
		return time.Since(began)
	}
	single := change("single")
	write("bad", g.IP(99)+":8080")
	write("waiting", b)
	together := change(good...)
	t.Logf("with a soak of %s, one change took %s, and the slowest of ten %s", soak, single, together)
	if limit := single * 6 / 5; Count(0, 1) == 1 && together > limit {
		t.Errorf("the limit is %s", limit)
	}

	g.Eventually("only the bad change is held", func() error {
		if holds := g.holds(); len(holds) != 1 {
			return fmt.Errorf("%+v", holds)
		}
		return errors.Join(answerAll(loads["bad"], routeOf("bad"), "a"), answerAll(loads["waiting"][:2], routeOf("waiting"), "b"))
	})
	for team, each := range loads {
		for edge, l := range each {
			for _, o := range l.Since(team, time.Time{}) {
				failed := o.Err != nil && (team != "bad" || edge >= 2)
				if failed || team == "waiting" && edge >= 2 && o.Backend != "a" {
					t.Fatalf("%s on edge %d: %s", team, edge, o.Answer())
				}
			}
		}
	}
}

// approveExcept approves the rollouts that wait for nothing else, except those of a namespace.
func (g *gated) approveExcept(namespace string) {
	var rollouts httpapi.List[httpapi.Rollout]
	must(g.TB, g.client.Get(g.TB.Context(), "/v1/rollouts", nil, &rollouts))
	var approvals sync.WaitGroup
	defer approvals.Wait()
	for _, r := range rollouts.Items {
		excepted := slices.ContainsFunc(r.Changes, func(key string) bool { return strings.Contains(key, "/"+namespace+"/") })
		if r.State != "running" || !r.NeedsApproval() || excepted {
			continue
		}
		command := httpapi.RolloutCommand{Step: "promote", ID: r.ID, Reason: "test"}
		approvals.Go(func() {
			if err := g.client.Post(g.TB.Context(), "/v1/rollouts/steer", command, new(any)); err != nil {
				g.TB.Logf("rollout %d: %v", r.ID, err) // it may have moved on; if not, it is tried again
			}
		})
	}
}

// BenchmarkRings adds a route to 10,000 routes of 100 teams, in a fleet of three edges. It reports the time until all serve
// the change and the hub's memory, first without rings and then with three that have no soak.
func BenchmarkRings(b *testing.B) {
	const teams, routes, changes = 100, 100, 20
	g := startGated(b, 3, "east")
	service := g.Backend("web") + ":8080"
	setRings := func(rings string) {
		g.Write("east", "fleet.yaml", `apiVersion: chancery.dev/v1alpha1
kind: Fleet
metadata: {name: east, namespace: platform}
spec: {rollout: {soak: 0s, rings: `+rings+"}}")
	}
	await := func(r Route, edges ...load.Target) {
		for _, edge := range edges {
			g.Eventually(r.Host+r.Path+" is served", func() error { return load.Get(edge, r).Err })
		}
	}
	setRings("[]")
	for i := range teams {
		team := fmt.Sprint("team", i)
		objects := []string{Host(team, team+".example.com", "")}
		for j := range routes {
			objects = append(objects, Mapping(fmt.Sprint("m", j), team+".example.com", fmt.Sprintf("/m%d/", j), service))
		}
		g.writeIn(team, team+".yaml", objects...)
	}
	for i := range teams {
		await(Route{Host: fmt.Sprintf("team%d.example.com", i), Path: fmt.Sprintf("/m%d/", routes-1)}, g.edges...)
	}

	version := 0
	measure := func(phase string) {
		var took []time.Duration
		for range changes {
			version++
			r, began := Route{Host: "team0.example.com", Path: fmt.Sprintf("/v%d/", version)}, time.Now()
			name := fmt.Sprint("v", version)
			g.writeIn("team0", name+".yaml", Mapping(name, r.Host, r.Path, service))
			await(r, g.edges...)
			took = append(took, time.Since(began))
		}
		slices.Sort(took)
		b.ReportMetric(float64(took[changes/2].Milliseconds()), phase+"-p50-ms")
		b.ReportMetric(g.gauge("process_resident_memory_bytes")/(1<<20), phase+"-hub-rss-MiB")
		b.ReportMetric(g.gauge("go_memstats_next_gc_bytes")/(1<<20), phase+"-hub-heap-goal-MiB")
	}
	measure("one-ring")
	setRings("[{name: first, share: 1}, {name: second, share: 2}]")
	g.awaitRing("second")
	measure("three-rings")
	b.ReportMetric(0, "ns/op")
}

// awaitRing waits until a ring has an edge.
func (g *gated) awaitRing(name string) {
	g.Eventually("the rings apply", func() error {
		var edges httpapi.List[httpapi.Edge]
		must(g.TB, g.client.Get(g.TB.Context(), "/v1/edges", nil, &edges))
		if !slices.ContainsFunc(edges.Items, func(e httpapi.Edge) bool { return e.Ring == name }) {
			return errors.New("no edge is in the ring " + name)
		}
		return nil
	})
}
