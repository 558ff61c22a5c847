package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
)

// FleetStatus is the status of one of several fleets, in short.
type FleetStatus struct {
	Fleet    string   `json:"fleet"`
	Clusters []string `json:"clusters"`
	State    Word     `json:"state"`
	InSync   bool     `json:"inSync"`
	Healthy  bool     `json:"healthy"`
	Revision uint64   `json:"revision,omitempty" doc:"revision that should be served"`
	Envoys   int      `json:"envoys" doc:"number of connected Envoys"`
	Served   int      `json:"served" doc:"number of Envoys that serve the target"`
	Sentence string   `json:"sentence"`

	Recovering bool `json:"recovering,omitempty" doc:"as in the status"`
}

// choose returns the state with the named fleet, or the only one.
func choose(in hub.Inside, fleet string) (hub.Inside, error) {
	of, ok := in, fleet == ""
	if !ok {
		of, ok = in.Of(ledger.FleetName(fleet))
	}
	switch {
	case !ok:
		return in, noFleet(fleet, in.Fleets())
	case fleet == "" && len(in.Views) > 1:
		return in, severalFleets(in.Fleets())
	}
	return of, nil
}

func noFleet(fleet string, known []ledger.FleetName) error {
	return huma.Error404NotFound(fmt.Sprintf("there is no fleet %q here; there is %s", fleet, federation.SomeFleets(known)))
}

func severalFleets(known []ledger.FleetName) error {
	return huma.Error422UnprocessableEntity("there are several fleets; name one with --fleet: " + federation.SomeFleets(known))
}

// inspectAll calls look with what the hub knows of the named fleet or, without a name, of each. It is like
// inspect otherwise.
func (s *server) inspectAll(ctx context.Context, fleet string, look func(hub.Inside)) error {
	if fleet != "" || momentOf(ctx) != nil {
		return s.inspect(ctx, fleet, look)
	}
	return s.inspectInstall(ctx, func(in hub.Inside) {
		for in := range in.Each() {
			look(in)
		}
	})
}

// listAll lists things of the named fleet or, without a name, of all.
func listAll[T any](ctx context.Context, s *server, fleet string, items func(hub.Inside) []T) (List[T], error) {
	out := List[T]{Items: []T{}}
	err := s.inspectAll(ctx, fleet, func(in hub.Inside) { out = listOf(in, append(out.Items, items(in)...)) })
	return out, err
}

// pageOfAll returns a page of what listAll lists.
func pageOfAll[T item](ctx context.Context, s *server, p *fleetListParams, items func(hub.Inside) []T) (*body[List[T]], error) {
	all, err := listAll(ctx, s, p.Fleet, items)
	if err != nil {
		return nil, err
	}
	return paged(p.PageParam, all)
}

// fleetOf returns the name of the fleet that a request is about: the one that it names or, if it names a
// cluster, the cluster's. Otherwise it returns "".
func (s *server) fleetOf(ctx context.Context, fleet, cluster string) (string, error) {
	if fleet != "" || cluster == "" || momentOf(ctx) != nil {
		return fleet, nil
	}
	err := s.inspectLive(ctx, func(in hub.Inside) {
		if _, known := in.State.Clusters[ledger.ClusterName(cluster)]; known && len(in.Views) > 1 {
			fleet = string(in.State.FleetOf(ledger.ClusterName(cluster)))
		}
	})
	return fleet, err
}

// statusOfAll sums up several fleets.
func statusOfAll(all []Status) Status {
	out := all[0]
	if len(all) == 1 {
		return out
	}
	out.Fleet, out.Target, out.Compiled, out.Newest, out.LastGood = "", nil, "", 0, 0
	out.Rollouts, out.Stopped, out.Waiting = nil, nil, 0
	out.BehindSince, out.Missing, out.MissingSince = time.Time{}, 0, time.Time{}
	out.Envoys, out.Served, out.Behind, out.Errors, out.Warnings = 0, 0, 0, 0, 0
	out.Clusters, out.Edges, out.Holds, out.PendingDeletions = []Cluster{}, []Edge{}, []Hold{}, []PendingDeletion{}
	out.Objects, out.Ignored, out.Notes = map[string]int{}, map[string]int{}, []Note{}
	inSync, noted := 0, map[string]int{}
	for _, s := range all {
		one := FleetStatus{Fleet: s.Fleet, Clusters: []string{}, State: s.State, InSync: s.InSync, Envoys: s.Envoys, Served: s.Served, Sentence: s.Sentence}
		one.Healthy, out.Healthy = s.Healthy, out.Healthy && s.Healthy
		one.Recovering, out.Recovering = s.Recovering, out.Recovering || s.Recovering
		if s.Target != nil {
			one.Revision = s.Target.Revision
		}
		for _, c := range s.Clusters {
			one.Clusters = append(one.Clusters, c.Cluster)
		}
		if s.InSync {
			inSync++
		}
		out.Fleets = append(out.Fleets, one)
		out.Envoys += s.Envoys
		out.Served += s.Served
		out.Behind += s.Behind
		out.Missing += s.Missing
		out.Waiting += s.Waiting
		out.Rollouts = append(out.Rollouts, s.Rollouts...)
		out.Errors += s.Errors
		out.Warnings += s.Warnings
		out.Clusters = append(out.Clusters, s.Clusters...)
		out.Edges = append(out.Edges, s.Edges...)
		out.Holds = append(out.Holds, s.Holds...)
		out.PendingDeletions = append(out.PendingDeletions, s.PendingDeletions...)
		for state, n := range s.Objects {
			out.Objects[state] += n
		}
		for why, n := range s.Ignored {
			out.Ignored[why] += n
		}
		for _, n := range s.Notes {
			noted[n.Text]++
		}
	}
	for _, s := range all {
		for _, n := range s.Notes {
			if noted[n.Text] < len(all) {
				out.Notes = append(out.Notes, Note{Text: "fleet " + s.Fleet + ": " + n.Text, Next: n.Next})
			} else if !slices.ContainsFunc(out.Notes, func(o Note) bool { return o.Text == n.Text }) {
				out.Notes = append(out.Notes, n) // it is about the install
			}
		}
	}
	slices.SortFunc(out.Clusters, func(a, b Cluster) int { return strings.Compare(a.Cluster, b.Cluster) })
	out.State = slices.MinFunc(out.Fleets, func(a, b FleetStatus) int { return cmp.Compare(severityOf(a.State), severityOf(b.State)) }).State
	out.InSync = inSync == len(all)
	out.Sentence = fmt.Sprintf("%d of %d fleets are in sync; %d of %d Envoys serve what they should%s.", inSync, len(all), out.Served, out.Envoys+out.Missing, out.also())
	return out
}

// severityOf orders states, the worst first.
func severityOf(w Word) int {
	return slices.Index([]Word{Rejected, Behind, Offline, Applying, Held, Serving}, w)
}
