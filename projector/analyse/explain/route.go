package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"

	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// route tries the routes of a virtual host in order (in a large host, only the list for the request's path), and records in
// the explanation why each wins or loses, and what the winners do. It returns the first winner, or nil.
func (x *explainer) route(v *routev3.VirtualHost) (*routev3.Route, error) {
	type winner struct {
		index int
		route *routev3.Route
		share float64
	}
	var winners []winner
	var near []nearMiss
	taken := 0.0 // percentage of the requests like this one that earlier routes take
	routes, err := envoy.RoutesFor(v, x.path)
	if err != nil {
		return nil, err
	}
	x.e.Tried = len(routes)
	for i, r := range routes {
		pathFits, result := x.matches(r.Match)
		fraction, hasFraction := 100.0, r.Match.GetRuntimeFraction() != nil
		if hasFraction {
			fraction = percent(r.Match.GetRuntimeFraction().GetDefaultValue())
		}
		// A team's numbers count only the routes that it is shown.
		number, hidden := i+1, x.hidesRoute(r)
		if x.Viewer != nil {
			number = len(x.e.Routes) + 1
		}
		share := 0.0
		why := result.miss
		switch {
		case result.miss != "":
		case result.doubt != "":
			why = "it may match: " + result.doubt
			if fraction > taken {
				x.mayTake(number, hidden, result.doubt)
				x.way.routes = append(x.way.routes, takenRoute{r, 0})
			}
		case taken >= 100:
			why = fmt.Sprintf("it would take the request, but route %d comes first", winners[len(winners)-1].index)
		case fraction <= taken:
			why = fmt.Sprintf("its share ends at %g %%, and earlier routes take %g %%", fraction, taken)
		default:
			share = fraction - taken
			taken = fraction
			why = "everything matches, and no earlier route takes all requests"
			if hasFraction || share < 100 {
				why = fmt.Sprintf("everything matches; its share is %g %%", share)
			}
			winners = append(winners, winner{number, r, share})
			x.way.routes = append(x.way.routes, takenRoute{r, share})
		}
		match := describeMatch(r.Match)
		switch {
		case (hidden || isDerived(r)) && share == 0:
			x.e.Tried--
			continue
		case hidden:
			x.e.Routes = append(x.e.Routes, Route{Index: number, Name: message.Elsewhere, Share: share, Why: why})
			continue
		case envoy.IsOverlap(r):
			match = "those of its requests that are within a narrower claim of its team"
		case r.Name == ir.ReservedRoute:
			match = "requests that a HostClaim reserves, and that none of its owners' routes match"
		case r.Name == ir.SpellingRoute:
			match = "paths that a backend could take for a protected one"
		}
		route := Route{Index: number, Name: r.Name, Match: match, Share: share, Why: why}
		isNear := x.All || pathFits && x.hostFits(r.Match)
		if share == 0 && (!isNear || len(x.e.Routes) >= x.Limit) {
			x.e.Unlisted++
			if x.Nearest && !isNear && x.hostFits(r.Match) {
				near = append(near, nearMiss{route, r, x.commonPath(r.Match)})
			}
			continue
		}
		x.list(route, r)
	}
	if len(winners) == 0 {
		x.listNearest(near)
		x.end(NotFound, 404, "answered 404: no route for %s takes it", x.host)
		return nil, nil
	}
	if taken < 100 {
		x.note("%g %% of such requests are answered 404: no route takes them", 100-taken)
	}
	for _, w := range winners {
		if err := x.act(w.index, w.route, w.share); err != nil {
			return nil, err
		}
	}
	if len(winners) > 1 && x.e.Outcome == Forwarded {
		var parts []string
		for _, t := range x.e.Destinations {
			parts = append(parts, fmt.Sprintf("%g %% to %s", t.Share, t.Backend()))
		}
		x.e.Sentence = "forwarded: " + strings.Join(parts, ", ")
	}
	for _, w := range winners {
		if len(winners) > 1 && (w.route.GetRoute() == nil || x.e.Outcome != Forwarded) {
			x.e.Sentence += fmt.Sprintf("; route %d takes %g %%: %s", w.index, w.share, describeAction(w.route))
		}
	}
	return winners[0].route, nil
}

// list adds a route that was tried to the explanation.
func (x *explainer) list(route Route, r *routev3.Route) {
	route.Action, route.From = describeAction(r), originOf(r.Metadata)
	x.e.Routes = append(x.e.Routes, route)
}

// hostFits reports whether a match may be for the request's hostname. A virtual host with a wildcard has the routes of many.
func (x *explainer) hostFits(m *routev3.RouteMatch) bool {
	return !slices.ContainsFunc(envoy.Conditions(m), func(h *routev3.HeaderMatcher) bool {
		return h.Name == ":authority" && x.matchHeader(h).miss != ""
	})
}

// nearMiss is a route for the request's hostname and another path.
type nearMiss struct {
	listed Route
	route  *routev3.Route
	common int // the number of bytes with which both paths begin
}

func (x *explainer) commonPath(m *routev3.RouteMatch) (n int) {
	path := cmp.Or(m.GetPrefix(), m.GetPath(), m.GetPathSeparatedPrefix())
	for n < min(len(path), len(x.path)) && path[n] == x.path[n] {
		n++
	}
	return n
}

// listNearest lists the few routes whose paths are most like the request's.
func (x *explainer) listNearest(near []nearMiss) {
	const few = 5
	slices.SortStableFunc(near, func(a, b nearMiss) int { return b.common - a.common })
	for _, n := range near[:min(len(near), few)] {
		if x.Viewer != nil {
			n.listed.Index = len(x.e.Routes) + 1
		}
		x.list(n.listed, n.route)
		x.e.Unlisted--
	}
}

func percent(f *typev3.FractionalPercent) float64 {
	switch f.GetDenominator() {
	case typev3.FractionalPercent_TEN_THOUSAND:
		return float64(f.GetNumerator()) / 100
	case typev3.FractionalPercent_MILLION:
		return float64(f.GetNumerator()) / 10_000
	default:
		return float64(f.GetNumerator())
	}
}

// isDerived reports whether the compiler generated r from other routes or claims, whose matches the reader may not see.
func isDerived(r *routev3.Route) bool {
	return envoy.IsOverlap(r) || r.Name == ir.SpellingRoute || r.Name == ir.ReservedRoute
}
