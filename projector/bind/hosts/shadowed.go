package hosts

import (
	"slices"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// coverage describes which paths a group matches, to find the groups that an earlier one leaves no requests for.
type coverage struct {
	path    string // of its first route
	literal bool   // path is a prefix or a whole path, and no expression
	covers  string // the group takes every path that begins with this; "" if it leaves some
	host    string // the hostname to which covers is limited, or ""
}

func coverageOf(routes []ir.Route) coverage {
	first, last := &routes[0].Match, &routes[len(routes)-1].Match
	return coverage{
		path:    first.Path,
		literal: first.PathKind == ir.PathPrefix || first.PathKind == ir.PathExact,
		covers:  match.Covered(last),
		host:    last.Host,
	}
}

// reportShadowed reports the groups whose requests all go to an earlier group of the same owner. Only a precedence can cause
// that, because longer prefixes are tried first otherwise. Conflicts between owners are reported by package tenancy.
func (vh *vhosts) reportShadowed(hostname string, r routed) {
	if !slices.ContainsFunc(r.groups, func(g *group) bool { return g.Rank.Precedence != r.groups[0].Rank.Precedence }) {
		return
	}
	const founders = ""
	earlier := map[string]*match.Prefixes[*group]{} // by tenant, or founders
	for _, g := range r.groups {
		owners := []string{g.Route.Tenant}
		if g.Route.Founder || vh.tenants.Settings().Open {
			owners = append(owners, founders)
		}
		var by *group
		for _, owner := range owners {
			if earlier[owner] == nil {
				earlier[owner] = &match.Prefixes[*group]{}
			}
			if covering, ok := earlier[owner].Covering(g.coverage.path); ok && g.coverage.literal {
				by = covering
			}
			if g.coverage.host == "" {
				earlier[owner].Add(g.coverage.covers, g)
			}
		}
		isDefaultBackend := g.Route.CatchAll && g.Route.Root()
		getsChallenges := g.ACME && r.barred[by]
		isWideGuest := r.guests[g] && !g.hasExactHost()
		comesLastOnPurpose := g.Implied || isDefaultBackend || isWideGuest
		if by == nil || comesLastOnPurpose || getsChallenges {
			continue
		}
		remedy := "raise the precedence or change the match"
		if g.Inline {
			remedy = "change or remove one of the two"
		}
		vh.reportAll(g.Members, projector.Finding{
			Code: projector.CodeShadowed, Severity: projector.Warning, Path: "spec.precedence", Other: &by.First.Object, Inactive: g.Route.Sole,
			Message: message.Sprintf("%s comes first and matches all of its requests for %q; %s", by.First, message.Hostname(hostname), remedy),
		})
	}
}
