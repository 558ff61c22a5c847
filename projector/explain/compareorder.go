package explain

import (
	"cmp"
	"slices"
	"strings"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"

	"github.com/chancery-dev/chancery/projector/envoy"
)

// findMoves compares the order of routes in all lists that the same request can reach before and after.
func (c *comparison) findMoves(routes routePairs, before, after hostVersion) error {
	was, is := &listReader{pairs: routes.before}, &listReader{pairs: routes.after}
	for _, shard := range allKeys(before, after) {
		a, b := before.in(shard), after.in(shard)
		if a == nil || b == nil {
			continue
		}
		// A path reaches the same lists as the longest of these beginnings that it has.
		for _, path := range append(allKeys(beginnings(a), beginnings(b)), "") {
			old, err := was.list(a, path)
			if err != nil {
				return err
			}
			current, err := is.list(b, path)
			if err != nil {
				return err
			}
			c.compareOrder(old, current)
		}
	}
	return nil
}

// beginnings returns the keys of a virtual host's tree.
func beginnings(v *routev3.VirtualHost) map[string]bool {
	out := map[string]bool{}
	for key := range v.GetMatcher().GetMatcherTree().GetPrefixMatchMap().GetMap() {
		out[key] = true
	}
	return out
}

// places has the position of each route in a list.
type places map[*routePair]int

// listReader reads the lists of one version of a host. It remembers them, because a list that is not
// divided is compared with many of the other version.
type listReader struct {
	pairs map[string]*routePair
	read  map[listKey]places
}

type listKey struct {
	host      *routev3.VirtualHost
	beginning string
}

func (l *listReader) list(v *routev3.VirtualHost, path string) (places, error) {
	path = longestPrefix(v.GetMatcher().GetMatcherTree().GetPrefixMatchMap().GetMap(), path)
	key := listKey{v, path}
	if known, ok := l.read[key]; ok {
		return known, nil
	}
	routes, err := envoy.RoutesFor(v, path)
	if err != nil {
		return nil, err
	}
	out := places{}
	for i, r := range slices.Backward(routes) {
		if !envoy.IsOverlap(r) {
			out[l.pairs[content(r)]] = i
		}
	}
	if l.read == nil {
		l.read = map[listKey]places{}
	}
	l.read[key] = out
	return out, nil
}

// placed is a route that is in both of two lists.
type placed struct {
	*routePair
	was, is int
	edited  bool
	reach   reach
}

// compareOrder notes the routes that have changed places with one that may match the same request. Of
// two such routes it notes those whose objects were edited, or else the one that now comes first.
func (c *comparison) compareOrder(before, after places) {
	shorter := before
	if len(after) < len(before) {
		shorter = after
	}
	var common []placed
	for p := range shorter {
		was, had := before[p]
		if is, has := after[p]; had && has {
			common = append(common, placed{routePair: p, was: was, is: is})
		}
	}
	slices.SortFunc(common, func(a, b placed) int { return a.is - b.is })
	if slices.IsSortedFunc(common, func(a, b placed) int { return a.was - b.was }) {
		return
	}
	for i, p := range common {
		common[i].edited, common[i].reach = len(c.onlyEdited(p.objects())) > 0, reachOf(p.after.Match)
	}
	for i := range common {
		for j := i + 1; j < len(common); j++ {
			first, second := &common[i], &common[j]
			if first.was < second.was || !first.reach.overlaps(second.reach) {
				continue
			}
			if first.edited || !second.edited {
				first.overtook.add(second.routePair)
			}
			if second.edited {
				second.overtakenBy.add(first.routePair)
			}
		}
	}
}

// passed stands for the routes that one has changed places with.
type passed struct {
	example *routePair // nil if there are none
	more    bool
}

func (p *passed) add(route *routePair) {
	p.example = cmp.Or(p.example, route)
	p.more = p.more || route != p.example
}

// describe returns a line that begins with the words, or none.
func (p *passed) describe(words string) []string {
	switch {
	case p.example == nil:
		return nil
	case p.more:
		return []string{words + " " + p.example.name() + ", and other routes"}
	}
	return []string{words + " " + p.example.name()}
}

// reach has what the path and the host of every request that a route matches begin with, in lower case.
type reach struct{ path, host string }

func reachOf(m *routev3.RouteMatch) reach {
	r := reach{path: lowerASCII(m.GetPrefix() + m.GetPath() + m.GetPathSeparatedPrefix())}
	for _, h := range m.Headers {
		if prefix := h.GetStringMatch().GetPrefix(); h.Name == ":authority" && !h.InvertMatch && prefix != "" {
			r.host = lowerASCII(prefix)
		}
	}
	return r
}

// overlaps reports whether a request may match both routes.
func (r reach) overlaps(o reach) bool {
	related := func(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }
	return related(r.path, o.path) && related(r.host, o.host)
}
