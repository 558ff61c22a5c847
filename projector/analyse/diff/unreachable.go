package diff

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Reached returns the routes of a snapshot that some request reaches, or may reach, in no order and perhaps more than
// once. If objects is not nil, it returns at least those of Options.Objects. cache may be nil.
func Reached(s *projector.Snapshot, objects []ledger.ObjectKey, cache *Cache) (out []Route) {
	for _, g := range Compare(projector.EmptySnapshot(), s, Options{Objects: objects, Cache: cache}).Groups {
		if g.After.Name != "" && g.After.Name != ir.SpellingRoute {
			out = append(out, g.After)
		}
	}
	return out
}

// RequestFor returns a request that a route of an object takes, over HTTP. ok is false if none is found.
func RequestFor(s *projector.Snapshot, owner ledger.ObjectKey, route string) (_ explain.Request, ok bool) {
	groups := Compare(projector.EmptySnapshot(), s, Options{Objects: []ledger.ObjectKey{owner}}).Groups
	i := slices.IndexFunc(groups, func(g Group) bool {
		// The redirect of cleartext requests has the name of the route too.
		return g.After.Name == route && g.After.Action != ToHTTPS && g.Protocol == "http" && g.Curl != "" && !g.Minor
	})
	if i < 0 {
		return explain.Request{}, false
	}
	return groups[i].Example, true
}

// DeadRoute is a route that Envoy has, and that no request can reach.
type DeadRoute struct {
	Name   string
	Source ledger.ObjectKey
	Path   string // see Route.Path
	// Takers has the routes that get the requests which it matches. It is empty if it matches none.
	Takers []Route
}

// Unreachable returns the dead routes of a snapshot, sorted by source and name. A route that weights leave without
// requests is not among them: that is a step of a canary release.
//
// It also returns the objects of which the snapshot has any route. Those for TCP and UDP are among the sources of listeners.
//
// If objects is not nil, it looks only at their routes, and leaves out the routes of other namespaces that have private
// conditions. Otherwise a plan could guess those.
func Unreachable(
	s *projector.Snapshot, objects []ledger.ObjectKey, sources func(projector.ResourceType, string) []ledger.ObjectKey,
) (dead []DeadRoute, present map[ledger.ObjectKey]bool) {
	type identity struct {
		name   string
		source ledger.ObjectKey
	}
	cache, reached := &Cache{}, map[identity]bool{}
	options := Options{Objects: objects, Cache: cache}
	if objects != nil {
		options.leftOut = func(r *route) bool {
			sameNamespace := func(k ledger.ObjectKey) bool { return k.Namespace == r.owner().Namespace }
			return slices.ContainsFunc(r.conditions, isPrivate) && !slices.ContainsFunc(objects, sameNamespace)
		}
	}
	for _, g := range Compare(projector.EmptySnapshot(), s, options).Groups {
		reached[identity{g.After.Name, g.After.Source}] = true
	}
	present = map[ledger.ObjectKey]bool{}
	for listener := range s.All(projector.Listeners) {
		for _, k := range sources(projector.Listeners, listener.Name) {
			present[k] = true
		}
	}
	c := newComparison(s, s, options)
	found := map[identity]*DeadRoute{}
	// The takers are found by a comparison with a snapshot that has only the dead routes.
	c.only = func(r *route) bool {
		id := identity{r.encoded.Name(), r.owner()}
		present[id.source] = true
		written := id.source != ledger.ObjectKey{} && id.name != ir.SpellingRoute
		asked := objects == nil || slices.Contains(objects, id.source)
		if reached[id] || r.weighted || !written || !asked {
			return false
		}
		found[id] = cmp.Or(found[id], &DeadRoute{Name: id.name, Source: id.source, Path: r.shown})
		return true
	}
	c.compareSockets()
	for _, g := range c.groups {
		id := identity{g.Before.Name, g.Before.Source}
		switch r := found[id]; {
		case r == nil || g.After.Name == "":
		case g.After.Encoded != nil && cache.route(g.After.Encoded).weighted:
			delete(found, id)
		case !slices.ContainsFunc(r.Takers, func(taker Route) bool { return taker.Name == g.After.Name }):
			r.Takers = append(r.Takers, g.After)
		}
	}
	order := func(a, b identity) int { return cmp.Or(a.source.Compare(b.source), strings.Compare(a.name, b.name)) }
	for _, id := range slices.SortedFunc(maps.Keys(found), order) {
		dead = append(dead, *found[id])
	}
	return dead, present
}
