package hosts

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/bind/policies"
	"github.com/chancery-dev/chancery/projector/bind/tenancy"
	"github.com/chancery-dev/chancery/projector/compile/objects"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/internal/report"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/bound"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// groups is the stage that reads rules, such as Mappings, and combines those with the same match into groups of routes.
type groups struct {
	*env
	units    *units
	platform *platform
	hosts    *hosts

	rules   *incr.Table[routing.UnitKey, ruleRow]
	rulesOf *incr.Index[named, routing.UnitKey, ruleRow] // by the ID of their group
	built   *incr.Table[named, *group]

	// The indexes of built, in the order of routes.
	groupsAll    *groupIndex[ledger.ClusterName]
	groupsHost   *groupIndex[named] // by hostname or pattern
	groupsExact  *groupIndex[ledger.ClusterName]
	groupsGlob   *groupIndex[named] // by pattern
	groupsSuffix *groupIndex[named] // by what exact hostnames end with, from a dot on
	groupsRegex  *groupIndex[ledger.ClusterName]
	groupsLabel  *groupIndex[label]

	enforcerUses *incr.Table[enforcerUse, *ir.Protection]

	patterns    *incr.Table[named, struct{}] // of the groups' hostnames
	patternsIn  *incr.Index[ledger.ClusterName, named, struct{}]
	near        *incr.Table[named, []string] // the patterns that a Host's hostname overlaps with
	uncovered   *incr.Table[named, *group]   // inline groups that only the default Host can serve
	uncoveredIn *groupIndex[ledger.ClusterName]

	// These are freed at the end of the update; see release.
	transientRules  []*transient[routing.Rule]
	transientGroups []*group
	digester        incr.Digester
}

type groupIndex[B comparable] = incr.Index[B, named, *group]

// ruleRow is a row of groups.rules: a valid rule, which may have been freed, with the ID of its group.
type ruleRow struct {
	group   string // its ID
	rule    *transient[routing.Rule]
	charged bool // against a quota
}

// equal reports whether two rows have equal rules. It is false if either was freed; the group is then rebuilt and compared.
func (r ruleRow) equal(o ruleRow) bool {
	return r.charged == o.charged && r.rule.v != nil && o.rule.v != nil && incr.DeepEqual(r.rule.v, o.rule.v)
}

// group is a group of routes with the same match. Its Routes may have been freed to save memory; groups.whole rebuilds them.
type group struct {
	tenancy.Claimant
	key      named         // of the group that it is, or is derived from
	shared   *copyRank     // nil unless its namespace is shared
	digest   ledger.Digest // with its routes
	routes   int
	forwards bool // some route leads to a backend
	cost     int  // of the routes on one Host, see tenancy.CostOf
	coverage coverage
	runs     []variantRun
}

func (g *group) equal(o *group) bool {
	return g.digest == o.digest && incr.DeepEqual(g.Route, o.Route) && incr.DeepEqual(g.shared, o.shared)
}

func (g *group) compare(o *group) int { return g.Compare(&o.Group) }

// hasExactHost reports whether the routes of a group are for one hostname only.
func (g *group) hasExactHost() bool { return !g.HostRegex && g.Host != "" && !match.IsGlob(g.Host) }

func byRoute(a, b *incr.Entry[named, *group]) int {
	return cmp.Or(a.Value.compare(b.Value), compareNamed(a.Key, b.Key))
}

func newGroups(e *env, units *units, platform *platform, hosts *hosts) *groups {
	gs := &groups{
		env: e, units: units, platform: platform, hosts: hosts,

		rules:     incr.NewTable[routing.UnitKey](e.g, "read rules", ruleRow.equal),
		built:     incr.NewTable[named](e.g, "groups", (*group).equal),
		patterns:  incr.NewTable[named](e.g, "patterns", incr.Equal[struct{}]),
		near:      incr.NewTable[named](e.g, "patterns of hosts", slices.Equal[[]string]),
		uncovered: incr.NewTable[named](e.g, "uncovered groups", incr.Equal[*group]),
	}
	gs.rulesOf = incr.IndexBy(gs.rules, func(k routing.UnitKey, r ruleRow) named { return named{k.Object.Cluster, r.group} }, byUnit)
	gs.addIndexes()
	gs.enforcerUses = incr.NewTable[enforcerUse](e.g, "uses of enforcers", incr.DeepEqual[*ir.Protection])
	usesOf := incr.IndexBy(gs.enforcerUses,
		func(k enforcerUse, _ *ir.Protection) string { return k.enforcer },
		func(a, b *incr.Entry[enforcerUse, *ir.Protection]) int { return compareNamed(a.Key.group, b.Key.group) })

	incr.Each(units.ruleUnits, "rule", gs.putRule).Metered(routing.UnitKey.Compare).Recover(e.reports.Panicked)
	e.tenants.AddQuota(routing.RoleRule)
	incr.EachBucket(gs.rulesOf, "group", gs.buildGroup).Recover(func(k named, recovered any) {
		for _, rule := range gs.rulesOf.Bucket(k) {
			e.reports.Panicked(rule.Key, recovered)
		}
	})
	incr.EachBucket(usesOf, "enforcer of groups", func(name string) {
		first := usesOf.Bucket(name)[0]
		gs.out.PutEnforcer(first.Key.object, first.Value)
	})
	incr.EachBucket(gs.groupsGlob, "pattern", func(k named) { gs.patterns.Put(k, struct{}{}) })
	incr.EachBucket(hosts.hostsNamed, "patterns of host", func(k named) {
		if near := gs.patternsOf(k); len(near) > 0 {
			gs.near.Put(k, near)
		}
	})
	incr.Each(gs.built, "placement", gs.place)
	return gs
}

// release frees the rules and routes that this update has made. They are rebuilt when they are needed again.
func (gs *groups) release() {
	for _, r := range gs.transientRules {
		r.v = nil
	}
	for _, g := range gs.transientGroups {
		g.Routes = nil
	}
	gs.transientRules, gs.transientGroups = nil, nil
}

// ruleReadCost is the work that reading any one rule charges to its namespace's meter. Nothing in a rule multiplies.
const ruleReadCost = 2

func (gs *groups) putRule(k routing.UnitKey, row unitRow) {
	u := gs.units.unit(k, row)
	if !gs.tenants.Meter(u).Spend(ruleReadCost) {
		gs.reports.Reject(k, gs.tenants.BeyondMeter(k))
		gs.units.close(u)
		return
	}
	o := gs.chooseRule(u)
	gs.reports.Add(k, o.Found...)
	gs.reports.Set(k.Object, o.State)
	if !o.OK || gs.trespasses(o.Value) {
		gs.units.close(u)
		return
	}
	o.Value.PolicyCost = gs.attached.Routes(policies.Named(k)).Cost()
	rule := &transient[routing.Rule]{o.Value}
	gs.transientRules = append(gs.transientRules, rule)
	gs.rules.Put(k, ruleRow{o.Value.GroupID, rule, gs.tenants.ChargeRule(o.Value)})
}

// trespasses reports whether a rule lies inside the HostClaim of others, and rejects it if so.
func (gs *groups) trespasses(m *routing.Rule) bool {
	if len(gs.tenants.Settings().HostClaims) == 0 || m.Implied { // the claim keeps its requests from an implied rule too
		return false // without compiling a regular expression
	}
	region := regionOf(m)
	return gs.tenants.Trespasses(m.Key, region.Host, region.Literal())
}

// chooseRule reads a rule. It attaches the last good version as a fallback, in case the new one does not fit its group. That
// works only if both versions have the same match, because each group is built separately.
func (gs *groups) chooseRule(u routing.Unit) objects.Outcome[*routing.Rule] {
	o := choose(gs.units, u, gs.readRule)
	if !o.OK || o.Value.Inline {
		return o
	}
	old, good, ok := objects.ReadLastGood(gs.objects, u, readFunc[*routing.Rule](gs.readRule).in(gs.binder), gs.units.unitsOf)
	if ok && old.GroupID == o.Value.GroupID && old.Digest != o.Value.Digest {
		old.Digest, o.Value.Fallback = good.Digest, old
	}
	return o
}

// readRule reads one version of a rule, and applies the rules between tenants to it.
func (gs *groups) readRule(w world, u routing.Unit) (*routing.Rule, []projector.Finding, bool) {
	m, found, ok := part(w, u, func(m *routing.Rule) error {
		err := gs.out.TryBackend(w.cluster, &m.Backend)
		for _, service := range m.Services {
			err = cmp.Or(err, gs.out.TryBackend(w.cluster, service))
		}
		if m.Protection != "" {
			err = cmp.Or(err, bound.TryRoute(m.Routes[len(m.Routes)-1]))
		}
		return err
	})
	if !ok {
		return m, found, false
	}
	gs.separateTenant(m)
	refusal, ok := w.checkBypass(u, &m.Target, m.Bypasses())
	return m, slices.Concat(found, gs.limitCheckTimeouts(m), refusal), ok
}

// rule returns the rule of a row, and reads it again if it was freed.
func (gs *groups) rule(k routing.UnitKey, r ruleRow) *routing.Rule {
	if r.rule.v == nil {
		gs.g.Untracked(func() {
			row, _ := gs.units.ruleUnits.Get(k)
			r.rule.v = gs.chooseRule(gs.units.unit(k, row)).Value
		})
		gs.transientRules = append(gs.transientRules, r.rule)
	}
	return r.rule.v
}

// members returns the rules of the group k that are within quota, oldest first. Deleted ones count only if all are.
func (gs *groups) members(k named) []*routing.Rule {
	bucket := gs.rulesOf.Bucket(k)
	out := make([]*routing.Rule, 0, len(bucket))
	for _, e := range bucket {
		if !e.Value.charged || !gs.tenants.Exceeds(e.Key) {
			out = append(out, gs.rule(e.Key, e.Value))
		}
	}
	return gs.byAge(preferExisting(out, func(m *routing.Rule) ledger.Position { return m.FirstPosition }))
}

// buildGroup combines the rules with the group ID k into a group, reports their findings, and puts the group in gs.built.
func (gs *groups) buildGroup(k named) {
	for _, e := range gs.rulesOf.Bucket(k) {
		if e.Value.charged && gs.tenants.Exceeds(e.Key) {
			row, _ := gs.units.ruleUnits.Get(e.Key)
			gs.units.close(gs.units.unit(e.Key, row))
		}
	}
	rules := gs.members(k)
	if len(rules) == 0 {
		return // all are beyond a quota
	}
	g, found := gs.reader.Group(rules)
	for _, e := range gs.rulesOf.Bucket(k) {
		e.Value.rule.v = nil // only its group needed it
	}
	for _, unit := range slices.SortedFunc(maps.Keys(found), routing.UnitKey.Compare) {
		gs.reportMember(unit, g, found[unit])
	}
	if g == nil {
		return
	}
	// Routes have only the names of backends, so a change of a backend does not change the group.
	backends := g.Backends
	gs.useEnforcers(k, g)
	g.Backends, g.Services = nil, nil
	made := &group{key: k, routes: len(g.Routes), forwards: len(backends) > 0, coverage: coverageOf(g.Routes)}
	made.Group, made.Route = *g, gs.ownership(g, claimingMember(rules, g))
	digest, size := gs.digester.Digest(g)
	made.digest, made.cost = digest, tenancy.CostOf(g.Routes, size)
	gs.transientGroups = append(gs.transientGroups, made)
	if gs.objects.Shared(g.First.Object) {
		made.shared = gs.copyRankOf(g, rules) // see useSharedBackends
	} else {
		gs.useBackends(string(k.cluster)+"/"+k.name, backends, g.Members)
	}
	gs.built.Put(k, made)
}

// enforcerUse says that a group needs an enforcer of its own object. The groups of an object share theirs.
type enforcerUse struct {
	enforcer string
	object   ledger.ObjectKey
	group    named
}

// useEnforcers notes the enforcers that the routes of a group have by themselves, and the services that these ask.
func (gs *groups) useEnforcers(k named, g *routing.Group) {
	for _, p := range g.Routes[len(g.Routes)-1].Protections {
		if p.Enforcer != nil {
			gs.enforcerUses.Put(enforcerUse{p.EnforcerName(), g.First.Object, k}, p)
		}
	}
	for _, service := range g.Services {
		gs.out.UseBackend("service of "+string(k.cluster)+"/"+k.name, bound.Use{Backend: service, By: g.Members})
	}
}

func (gs *groups) useBackends(user string, backends []routing.Backend, by []routing.UnitKey) {
	for i := range backends {
		gs.out.UseBackend(user, bound.Use{Backend: &backends[i], By: by, Origin: gs})
	}
}

// reportMember reports the findings on a rule from building its group g, which may be nil, and marks it rejected if it is.
func (gs *groups) reportMember(unit routing.UnitKey, g *routing.Group, found []projector.Finding) {
	gs.reports.Add(unit, found...)
	isError := func(f projector.Finding) bool { return f.Severity == projector.Error }
	switch {
	case g != nil && !g.Kept[unit].IsZero():
		gs.reports.Set(unit.Object, report.State{State: projector.Rejected, Serving: g.Kept[unit]})
		if good, ok := gs.objects.LastGood(unit.Object); ok {
			gs.reports.Add(unit, objects.ServedInstead(good))
		}
	case (g == nil || !slices.Contains(g.Members, unit)) && slices.ContainsFunc(found, isError):
		gs.reports.Reject(unit)
	}
}

// whole returns a group with its routes, and rebuilds them if they were freed.
func (gs *groups) whole(g *group) *routing.Group {
	if g.Routes == nil {
		gs.g.Untracked(func() {
			again, _ := gs.reader.Group(gs.members(named{g.Cluster, g.ID}))
			g.Routes = again.Routes
		})
		gs.transientGroups = append(gs.transientGroups, g)
	}
	return &g.Group
}

// derive returns a copy of a group whose routes the caller may change. id is appended to the ID of the copy.
func (gs *groups) derive(g *group, id string) *group {
	out := *g
	out.Routes = slices.Clone(gs.whole(g).Routes)
	out.ID, out.runs, out.coverage = g.ID+" "+id, nil, coverage{}
	return &out
}

// Backend implements bound.Origin.
func (gs *groups) Backend(upstream string, by []routing.UnitKey) *routing.Backend {
	for _, k := range by {
		row, ok := gs.rules.Peek(k)
		if !ok {
			continue
		}
		for m := gs.rule(k, row); m != nil; m = m.Fallback {
			if m.Backend.Upstream.Name == upstream {
				return &m.Backend
			}
		}
	}
	panic(fmt.Sprintf("upstream %s is used by %s, which does not need it", upstream, by[0]))
}
