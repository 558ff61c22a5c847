package hosts

import (
	"slices"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/bind/tenancy"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// The rules between tenants that apply within one group, and to one rule.

// claimingMember returns the member of g whose claim to a path counts for the whole group: the first that ignores case,
// because the whole group then does, or else g.First.
func claimingMember(mappings []*routing.Rule, g *routing.Group) *routing.Rule {
	for _, m := range mappings {
		if _, kept := g.Kept[m.Key]; kept {
			m = m.Fallback
		}
		if m.Route.Match.IgnoreCase && slices.Contains(g.Members, m.Key) {
			return m
		}
	}
	return mappings[slices.IndexFunc(mappings, func(m *routing.Rule) bool { return m.Key == g.First })]
}

func regionOf(m *routing.Rule) tenancy.Region {
	return tenancy.RegionOf(m.ClaimedHost(), &m.Route.Match, m.Literal())
}

// ownership returns what package tenancy needs to know about a group. claiming is the member whose claim counts.
func (gs *groups) ownership(g *routing.Group, claiming *routing.Rule) tenancy.Route {
	w, namespace := gs.tenants.In(g.Cluster), claiming.Key.Object.Namespace
	r := tenancy.Route{Region: regionOf(claiming), Members: g.Members, Tenant: w.Tenant(namespace), Platform: w.Platform(namespace)}
	r.Founder, r.Standing = gs.claimAge(claiming)
	r.CatchAll, r.HostRegex = g.Inline && r.Host == "", g.HostRegex
	r.Conditional = len(claiming.Route.Match.Headers)+len(claiming.Route.Match.Query) > 0
	r.Implied, r.Guest = g.Implied, g.Yields
	r.Sole = !g.Inline && match.ExactOnly(r.Host) != ""
	return r
}

// claimAge returns the age of a rule's claim to its paths. founder is true if its tenant has had both the paths and this exact
// match since the cluster was first read.
func (gs *groups) claimAge(m *routing.Rule) (founder bool, s projector.Standing) {
	o := m.Key.Object
	w := gs.tenants.In(o.Cluster)
	if len(m.Basis) == 0 {
		s = w.Standing(o, m.PathClaim())
	}
	for _, what := range m.Basis {
		if by := w.Standing(o, what); s.Compare(by) < 0 {
			s = by
		}
	}
	if m.Host == "" || m.HostRegex { // its labels say where it is served
		for _, selected := range gs.hosts.selectorsFor(o.Cluster, o.Namespace) {
			if !routing.Selects(selected, m.Labels) {
				continue
			}
			for _, what := range m.LabelClaims(selected) {
				if by := w.Standing(o, what); s.Compare(by) < 0 {
					s = by
				}
			}
		}
	}
	s.Later = nil
	return s.Founder() && (len(m.Basis) > 0 || w.Standing(o, routing.MatchClaim(m.Matches)).Founder()), s
}

// separateTenant appends the tenant to a rule's GroupID unless the rule is a founder, so that it cannot join another
// tenant's group and take a share of its requests.
func (gs *groups) separateTenant(m *routing.Rule) {
	w := gs.tenants.In(m.Key.Object.Cluster)
	if w.Settings().Open {
		return
	}
	if founder, _ := gs.claimAge(m); !founder {
		m.GroupID += "@" + w.Tenant(m.Key.Object.Namespace)
	}
}

// byAge sorts the members of a group by when they joined it. If two are incompatible, the newcomer is refused and the one that
// was served stays.
func (gs *groups) byAge(mappings []*routing.Rule) []*routing.Rule {
	if len(mappings) < 2 || gs.tenants.Settings().Open {
		return mappings
	}
	w := gs.tenants.In(mappings[0].Key.Object.Cluster)
	joined, read := map[ledger.ObjectKey]int{}, map[[2]string]bool{}
	for _, m := range mappings {
		if claim := [2]string{m.Key.Object.Namespace, m.Matches}; !read[claim] {
			read[claim] = true
			for i, k := range w.Standing(m.Key.Object, routing.MatchClaim(m.Matches)).Later {
				joined[k] = 1 + i
			}
		}
	}
	out := slices.Clone(mappings)
	slices.SortStableFunc(out, func(a, b *routing.Rule) int { return joined[a.Key.Object] - joined[b.Key.Object] })
	return out
}

// An Envoy does not start until the first health checks of its upstreams have ended. So a team's timeouts have a bound, which
// is higher for a founder.
const maxCheck, maxFoundersCheck = 3 * time.Second, 10 * time.Second

// limitCheckTimeouts caps the timeouts of a team's health checks, and returns a warning if that lowered any.
func (gs *groups) limitCheckTimeouts(m *routing.Rule) []projector.Finding {
	w := gs.tenants.In(m.Key.Object.Cluster)
	u, limit := &m.Backend.Upstream, maxCheck
	if len(u.Health) == 0 || w.Platform(m.Key.Object.Namespace) || w.Settings().Open {
		return nil
	}
	if founder, _ := gs.claimAge(m); founder {
		limit = maxFoundersCheck
	}
	if !slices.ContainsFunc(u.Health, func(h ir.HealthCheck) bool { return h.Timeout > limit }) {
		return nil
	}
	f := projector.Finding{
		Code: projector.CodeSlowCheck, Severity: projector.Warning, Path: "spec.health_checks",
		Message: message.Sprintf("checks time out after %s, because an Envoy that starts waits for the first ones; set a timeout of at most that", limit),
	}
	u.Name += "/" + limit.String() // upstreams with one name are equal
	for i := range u.Health {
		u.Health[i].Timeout = min(u.Health[i].Timeout, limit)
	}
	return []projector.Finding{f}
}
