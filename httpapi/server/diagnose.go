package server

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/federation/health"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/access"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/analyse/diff"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
)

const (
	// diagnosisLimit bounds the search for the causes of one page, which is worth showing without them.
	diagnosisLimit = 5 * time.Second
	// suspicionAge is how long the result of a search is used again. A search compiles, and during an incident every open
	// console asks every few seconds. That must not keep the plan of a rollback waiting.
	suspicionAge = 15 * time.Second
	// causeWindow is how long before a route's trouble its cause is looked for, at least.
	causeWindow = 30 * time.Minute
)

// diagnose sets the Diagnosis of those routes that belong to the fleet.
func (s *server) diagnose(ctx context.Context, f *fleetRoutes, routes []httpapi.Route) {
	ctx, cancel := context.WithTimeout(ctx, diagnosisLimit)
	defer cancel()
	q := health.Question{Edges: edgesToAsk(f.state)}
	destinations := map[*httpapi.Route][]explain.Destination{}
	for i := range routes {
		r := &routes[i]
		if r.Fleet != string(f.name) {
			continue
		}
		r.Diagnosis = &httpapi.Diagnosis{Policies: s.keyTroubles(context.WithoutCancel(ctx), r.Fleet, routePoliciesWithKeys(*r))}
		if len(r.Diagnosis.Policies) == 0 {
			r.Diagnosis = s.suspect(ctx, f, *r)
		}
		for _, b := range r.Backends {
			d := explain.Destination{Upstream: b.Upstream, Service: b.Service}
			if service, is := serviceOf(d); is && !access.SightOf(ctx).Hides(service) {
				destinations[r], q.Upstreams = append(destinations[r], d), append(q.Upstreams, d.Upstream)
			}
		}
	}
	if len(q.Edges) == 0 || len(q.Upstreams) == 0 {
		return
	}
	q.Upstreams = slices.Compact(q.Upstreams)
	q.Upstreams = q.Upstreams[:min(len(q.Upstreams), health.MaxUpstreams)]
	// The question has a limit of its own, and must be asked even if the searches took all their time.
	reports, _ := s.Hub.Health(context.WithoutCancel(ctx), f.name, q) // then there are none
	for r, all := range destinations {
		for _, d := range all {
			r.Diagnosis.Backends = append(r.Diagnosis.Backends, endpointTroubles(d, reports)...)
		}
	}
}

// suspicions remembers recent searches for the cause of a route's trouble. The zero value is ready to use.
type suspicions struct {
	mu    sync.Mutex
	found map[string]suspicion // by the caller's rights, the route and its trouble; guarded by mu
}

type suspicion struct {
	httpapi.Diagnosis
	at time.Time
}

// suspect returns a diagnosis with the change that a blame of one of a troubled route's requests suspects.
func (s *server) suspect(ctx context.Context, f *fleetRoutes, r httpapi.Route) *httpapi.Diagnosis {
	if r.Trouble == nil {
		return &httpapi.Diagnosis{}
	}
	key := fmt.Sprint(access.CallerIn(ctx).Grants, r.Fleet, r.Name, *r.Trouble)
	s.suspicions.mu.Lock()
	known := s.suspicions.found[key]
	s.suspicions.mu.Unlock()
	if s.Now().Sub(known.at) < suspicionAge || ctx.Err() != nil {
		return &known.Diagnosis
	}

	var found suspicion
	if blame, ok := s.blameRoute(ctx, f, r); ok {
		// A change that only the canary has, or that a gate has just held, may be what the edges still report.
		found.Cause, found.Cleared = blame.Cause, blame.Cause == nil && blame.Canary == nil && blame.Withheld == nil
	}
	found.at = s.Now()
	s.suspicions.mu.Lock()
	defer s.suspicions.mu.Unlock()
	if s.suspicions.found == nil {
		s.suspicions.found = map[string]suspicion{}
	}
	maps.DeleteFunc(s.suspicions.found, func(_ string, old suspicion) bool { return found.at.Sub(old.at) >= suspicionAge })
	s.suspicions.found[key] = found
	return &found.Diagnosis
}

// blameRoute returns the blame of a request that a troubled route takes. ok is false if there is none, or the blame fails.
func (s *server) blameRoute(ctx context.Context, f *fleetRoutes, r httpapi.Route) (_ httpapi.RequestBlame, ok bool) {
	owner, _ := ledger.ParseObjectKey(r.Owner) // without one, no request is found
	request, ok := diff.RequestFor(f.snapshot, owner, r.Name)
	if !ok {
		return httpapi.RequestBlame{}, false
	}
	c := httpapi.RequestBlameCommand{Fleet: r.Fleet, AboutRequest: httpapi.AboutRequest{Request: request}}
	if _, began := r.Symptom(); !began.IsZero() && s.Now().Sub(began) > causeWindow {
		c.Since = began.Add(-causeWindow) // blame would not look back that far by itself
	}
	blame, err := s.blameRequest(ctx, c)
	return blame, err == nil
}
