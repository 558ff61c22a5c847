package plan

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/diff"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// maxTakers bounds the objects that are named for having the requests of one route.
const maxTakers = 3

// Unreachable returns, by object, a warning for each route that no request can reach, unless the compiler has said why. The
// compiler sees only a route with the same match or a shorter prefix; this sees any routes that take all requests together.
//
// reports and sources are of the compile that made s. Those of the objects that have no route in it at all get a warning too.
// See diff.Unreachable for only.
func Unreachable(
	s *projector.Snapshot, reports map[ledger.ObjectKey]projector.ObjectReport, sources Sources, objects []*projector.Object, only []ledger.ObjectKey,
) map[ledger.ObjectKey][]projector.Finding {
	if s.Len(projector.Routes) == 0 {
		return nil
	}
	out := map[ledger.ObjectKey][]projector.Finding{}
	warn := func(k ledger.ObjectKey, other *ledger.ObjectKey, m message.Text) {
		out[k] = append(out[k], projector.Finding{Code: projector.CodeShadowed, Severity: projector.Warning, Other: other, Message: m})
	}
	deadRoutes, present := diff.Unreachable(s, only, sources)
	// A copy that is equal to another cluster's has no routes of its own. One that is not shared has a finding.
	for _, k := range slices.Collect(maps.Keys(present)) {
		present[projector.WithoutCluster(k)] = true
	}
	for _, o := range objects {
		report := reports[o.Key]
		flawless := report.State == projector.Accepted && len(report.Findings) == 0
		if flawless && !present[projector.WithoutCluster(o.Key)] && needsRoute(o) {
			warn(o.Key, nil, "no request can reach its routes: a more specific listener or Host takes their hostnames")
		}
	}
	for _, dead := range deadRoutes {
		if slices.ContainsFunc(reports[dead.Source].Findings, explainsDeadRoute) {
			continue
		}
		unreachable := message.Sprintf("no request can reach its route for %s", dead.Path)
		if len(dead.Takers) == 0 {
			warn(dead.Source, nil, unreachable)
		}
		var named []ledger.ObjectKey
		for _, taker := range dead.Takers {
			if !slices.Contains(named, taker.Source) && len(named) < maxTakers {
				named = append(named, taker.Source)
				warn(dead.Source, &taker.Source, message.Sprintf("%s: they go to %s", unreachable, taker.Source))
			}
		}
	}
	return out
}

// unreachableAfter is Unreachable for the objects that a change puts, and for those of their namespaces that lose requests.
func unreachableAfter(
	c compile.Compiler, s *projector.Snapshot, changes []projector.Change, d diff.Diff,
) map[ledger.ObjectKey][]projector.Finding {
	var put []*projector.Object
	var keys []ledger.ObjectKey
	namespaces := map[string]bool{}
	for _, change := range changes {
		if change.After != nil {
			put, keys = append(put, change.After), append(keys, change.Key)
			namespaces[change.Key.Namespace] = true
		}
	}
	if len(put) == 0 {
		return nil
	}
	for _, g := range slices.Concat(d.Groups, d.Renamed) {
		if k := g.Before.Source; k != g.After.Source && k.Name != "" && namespaces[k.Namespace] {
			keys = append(keys, k)
		}
	}
	return Unreachable(s, reports(c, keys), c.Sources, put, keys)
}

func explainsDeadRoute(f projector.Finding) bool {
	return f.Code == projector.CodeShadowed || f.Code == projector.CodeClosed || f.Code == projector.CodeSameRoute
}

// needsRoute reports whether an object does nothing unless the snapshot has a route of its own. One that is a mirror, or
// has a weight, may do without.
func needsRoute(o *projector.Object) bool {
	var route struct {
		Spec struct {
			Shadow bool `json:"shadow"`
			Weight *int `json:"weight"`
		} `json:"spec"`
	}
	return kinds.All.Routes(o) > 0 && json.Unmarshal(o.Raw, &route) == nil && !route.Spec.Shadow && route.Spec.Weight == nil
}
