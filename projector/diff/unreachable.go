package diff

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/ir"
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

// DeadRoute is a route that Envoy has, and that no request can reach.
type DeadRoute struct {
	Name   string
	Source ledger.ObjectKey
	Path   string // see Route.Path
	// Takers has the routes that get the requests which it matches. It is empty if it matches none.
	Takers []Route
}

// Unreachable returns the dead routes of a snapshot, sorted by source and name.
func Unreachable(s *projector.Snapshot) []DeadRoute {
	type identity struct {
		name   string
		source ledger.ObjectKey
	}
	cache, reached := &Cache{}, map[identity]bool{}
	for _, r := range Reached(s, nil, cache) {
		reached[identity{r.Name, r.Source}] = true
	}
	c := newComparison(s, s, Options{Cache: cache})
	found := map[identity]*DeadRoute{}
	// The takers are found by a comparison with a snapshot that has only the dead routes.
	c.only = func(r *route) bool {
		id := identity{r.encoded.Name(), r.owner()}
		if reached[id] || id.source == (ledger.ObjectKey{}) || id.name == ir.SpellingRoute {
			return false
		}
		found[id] = cmp.Or(found[id], &DeadRoute{Name: id.name, Source: id.source, Path: r.shown})
		return true
	}
	c.compareSockets()
	for _, g := range c.groups {
		dead := found[identity{g.Before.Name, g.Before.Source}]
		if dead != nil && g.After.Name != "" && !slices.ContainsFunc(dead.Takers, func(r Route) bool { return r.Name == g.After.Name }) {
			dead.Takers = append(dead.Takers, g.After)
		}
	}
	var out []DeadRoute
	order := func(a, b identity) int { return cmp.Or(a.source.Compare(b.source), strings.Compare(a.name, b.name)) }
	for _, id := range slices.SortedFunc(maps.Keys(found), order) {
		out = append(out, *found[id])
	}
	return out
}
