package attach

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector/ir"
)

// shade is what of a group's routes says whether others can be reached.
type shade struct {
	under   string // the path that is asked for first
	isUnder bool   // under is a prefix, or a whole path
	over    string // none is left of the paths that begin with this text; "" if some are
	host    string // for which that is so
}

// shadeOf looks at the first route, and whether the last takes every request under
// its prefix, so that nothing under it gets to routes that come later.
func shadeOf(routes []ir.Route) shade {
	first, last := &routes[0].Match, &routes[len(routes)-1].Match
	s := shade{under: first.Path, isUnder: first.PathKind == ir.PathPrefix || first.PathKind == ir.PathExact, host: last.Host}
	if last.Fraction != nil || last.GRPC || len(last.Headers) > 0 || len(last.Query) > 0 {
		return s
	}
	switch last.PathKind { //nolint:exhaustive // the others match single paths
	case ir.PathPrefix:
		s.over = cmp.Or(last.Path, "/")
	case ir.PathElement:
		s.over = strings.TrimSuffix(last.Path, "/") + "/"
	}
	return s
}

// shadowed returns those of a Host's groups whose routes can never be reached. Each is mapped to
// the earlier group that matches all its requests.
func shadowed(groups []*group) map[*group]*group {
	out := map[*group]*group{}
	covering := map[string]*group{}
	var lengths []int // of the keys of covering, in order
	for _, g := range groups {
		if g.shade.isUnder {
			for _, i := range lengths {
				if i > len(g.shade.under) {
					break
				}
				if by := covering[g.shade.under[:i]]; by != nil {
					out[g] = by
					break
				}
			}
		}
		if g.shade.over != "" && g.shade.host == "" && covering[g.shade.over] == nil {
			covering[g.shade.over] = g
			if i, found := slices.BinarySearch(lengths, len(g.shade.over)); !found {
				lengths = slices.Insert(lengths, i, len(g.shade.over))
			}
		}
	}
	return out
}
