package hosts

import (
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/bound"
)

// vhosts is the stage that chooses the Host and the groups for each hostname on a chain, and puts its virtual host.
type vhosts struct {
	*env
	platform    *platform
	hosts       *hosts
	groups      *groups
	spreads     *spreads
	rivals      *rivals
	attachments *attachments
	tcp         *tcp
	guards      *guards

	facts  *incr.Table[ledger.ClusterName, clusterFacts]
	probes map[probeKey]probeRun
	served *incr.Table[servedKey, struct{}]
}

// clusterFacts holds the facts about a cluster that each of its virtual hosts needs. They are one row, so that each virtual host
// records one read.
type clusterFacts struct {
	probes []routing.Probe
	auth   bool // there is an authentication filter
}

// routed has the groups of one virtual host while it is assembled, and the marks that change how their routes are written.
type routed struct {
	groups []*group // in the order of their API
	// previousHosts maps each group that a wildcard Host served here before to that Host. The group keeps that Host's handling of
	// insecure requests.
	previousHosts map[*group]*routing.Host
	// guests has the groups for a hostname whose Host belongs to another team; see tenancy.Route.Guest.
	guests map[*group]bool
	// barred has the groups whose routes must not match the challenges of certificate authorities.
	barred map[*group]bool
	// overridden has the guards of Hosts whose client certificates the chain does not ask for.
	overridden []*guard
}

// setPreviousHost records that the insecure requests of g are handled as Host h says, instead of the Host that serves g now.
func (r *routed) setPreviousHost(g *group, h *routing.Host) {
	if r.previousHosts == nil {
		r.previousHosts = map[*group]*routing.Host{}
	}
	r.previousHosts[g] = h
}

// treatLike gives derived, a copy of the group g, the marks that g has in r, and returns derived.
func (r *routed) treatLike(derived, g *group) *group {
	if as := r.previousHosts[g]; as != nil {
		r.previousHosts[derived] = as
	}
	if r.barred[g] {
		r.barred[derived] = true
	}
	if r.guests[g] {
		r.guests[derived] = true
	}
	return derived
}

func newVhosts(stages vhosts) {
	vh := &stages
	vh.facts = incr.NewTable[ledger.ClusterName](vh.g, "around hosts", incr.DeepEqual[clusterFacts])
	vh.served = incr.NewTable[servedKey](vh.g, "served shared groups", incr.Equal[struct{}])
	servedBy := incr.IndexBy(vh.served, func(k servedKey, _ struct{}) named { return k.group }, byHostKey)
	vh.probes = map[probeKey]probeRun{}

	incr.EachBucket(vh.hosts.hostsAll, "around hosts", func(cluster ledger.ClusterName) { vh.facts.Put(cluster, vh.readClusterFacts(cluster)) })
	incr.EachBucket(vh.attachments.attachedAt, "virtual host", vh.bindHost).Recover(func(k bound.HostKey, recovered any) {
		for _, e := range vh.attachments.attachedAt.Bucket(k) {
			vh.reports.Panicked(e.Value.Host.Key, recovered)
		}
	})
	incr.EachBucket(servedBy, "backends of shared group", vh.useSharedBackends)
}

func (vh *vhosts) readClusterFacts(cluster ledger.ClusterName) clusterFacts {
	_, auth := vh.platform.policies.Get(policyKey{cluster, routing.RoleAuthentication})
	return clusterFacts{vh.platform.moduleOf(cluster).Probes, auth}
}

func (vh *vhosts) factsOf(cluster ledger.ClusterName) clusterFacts {
	if row, ok := vh.facts.Get(cluster); ok {
		return row
	}
	return vh.readClusterFacts(cluster) // it has no Hosts
}

// bindHost decides which Host has a hostname on a chain, and puts its virtual host.
func (vh *vhosts) bindHost(k bound.HostKey) {
	attached := vh.followNewestHosts(preferExisting(vh.attachments.attachedAt.Bucket(k), hostSince))
	es := attached
	var overridden []*guard
	if k.Chain.TLS {
		es, overridden = vh.bindChain(k.Chain, attached)
	}
	if len(es) == 0 {
		return
	}
	if len(es) > 1 && !slices.ContainsFunc(es, func(e *attachment) bool { return !e.Value.Host.Implied }) {
		vh.bindImplied(k, es)
		return
	}
	winner := vh.chooseHost(k, es)
	a := winner.Value
	cluster := a.Host.Key.Object.Cluster
	ok, without := vh.platform.keepsProtections(k.Chain, cluster)
	if !ok {
		vh.reports.Reject(a.Host.Key, otherProtections(k))
		return
	}
	a.Unauthenticated = without
	r := vh.routedBy(k, a.Host)
	r.overridden = overridden
	vh.addDisplaced(k, a.Host, attached, &r)
	for _, e := range attached {
		if e.Value.Host.Key.Object.Cluster != cluster {
			vh.joinFrom(k, a, &r, e.Value.Host)
		}
	}
	r.groups = vh.spreads.withinLimit(a.Host, r.groups)
	vh.arrange(a.Host, &r)
	vh.refuseUnverified(k, a.Host, &r)
	vh.putHost(k, a, r, []unitID{winner.Key.unit})
}

// chooseHost returns the Host that wins a hostname, and adds findings to the others. Of several in one cluster the last
// wins, as in Emissary, unless it is inline; see givesWay.
func (vh *vhosts) chooseHost(k bound.HostKey, es []*attachment) (winner *attachment) {
	cluster := vh.ownerOf(es)
	for _, e := range es {
		if h := e.Value.Host; h.Key.Object.Cluster == cluster && (winner == nil || !givesWay(h, winner.Value.Host)) {
			winner = e
		}
	}
	served := winner.Value.Host
	for _, e := range es {
		switch h := e.Value.Host; {
		case e == winner:
		case h.Key.Object.Cluster != cluster:
			if !vh.tenants.Coexists(h, served) {
				vh.loseHost(h, served)
			}
		case !h.Inline:
			vh.reports.Add(h.Key, projector.Finding{
				Code: projector.CodeSameHost, Severity: projector.Warning, Path: "spec.hostname", Other: &served.Key.Object, Inactive: true,
				Message: message.Sprintf("%s has hostname %q as well and takes precedence; merge the two", served.Key, message.Hostname(k.Hostname)),
			})
		}
	}
	return winner
}

// arrange puts the groups of a virtual host in the order of their API, and marks guests and those barred from challenges.
func (vh *vhosts) arrange(h *routing.Host, r *routed) {
	r.groups = narrowerFirst(r.groups)
	w := vh.tenants.In(h.Key.Object.Cluster)
	if w.Settings().Open {
		return
	}
	isForeign := vh.attachments.hostnameOwners(h)
	vh.barChallenges(h, r, isForeign)
	owner, founded := w.Owner(h), w.Standing(h.Key.Object, routing.HostClaim(h.Hostname)).Founder()
	for _, g := range r.groups {
		wasHereBefore := r.previousHosts[g] != nil || founded && g.Route.Founder
		onOthersHost := owner != "" && g.Route.Tenant != owner
		if onOthersHost && !wasHereBefore || isForeign(g) {
			if r.guests == nil {
				r.guests = map[*group]bool{}
			}
			r.guests[g] = true
		}
	}
}

// routedBy returns the groups that h serves on a chain: those that it takes, and those that it inherits from a wider Host.
func (vh *vhosts) routedBy(k bound.HostKey, h *routing.Host) routed {
	r := routed{groups: vh.bindable(k, h, vh.groups.forDefaultHost(h, vh.groups.groupsOf(h)))}
	if w := vh.tenants.In(h.Key.Object.Cluster); w.Undisputed(h) || w.Settings().Open {
		return r
	}
	wide, inherited := vh.inheritedOn(k, h)
	if len(inherited) == 0 {
		return r
	}
	as := *h
	as.Action, as.Fallback = wide.Action, !wide.HasOwnTLS() // the newcomer's certificate causes no redirect to HTTPS either
	for _, g := range inherited {
		r.setPreviousHost(g, &as)
	}
	r.groups = slices.DeleteFunc(slices.Clone(r.groups), func(g *group) bool { return r.previousHosts[g] != nil })
	r.groups = append(r.groups, inherited...)
	slices.SortStableFunc(r.groups, (*group).compare)
	other := inherited[0].First
	name := message.Sprintf("%s", other)
	if match.IsGlob(h.Hostname) { // it covers hostnames that its team does not know
		name = message.Either(name, "a route of another team", other.Object)
	}
	why := message.Sprintf("%s had requests for %q first, by %s: it is served as before", name, message.Hostname(h.Hostname), wide.Key)
	if vh.tenants.Entitled(&inherited[0].Route) {
		why = message.Sprintf("a HostClaim gives a part of %q to another team: this Host does not apply to its routes", message.Hostname(h.Hostname))
	}
	vh.reports.Add(h.Key, projector.Finding{Code: projector.CodeHostTaken, Severity: projector.Info, Path: "spec.hostname", Other: &other.Object, Message: why})
	return r
}

// inheritedOn returns the groups of other tenants that stay on a team's Host, and the wildcard Host that served them on this
// port. They also stay if the team's Host is a wildcard that adds TLS to hostnames which had only cleartext.
func (vh *vhosts) inheritedOn(k bound.HostKey, h *routing.Host) (*routing.Host, []*group) {
	wider, claim, chain := vh.rivals.wider(h), routing.HostClaim(h.Hostname), k.Chain
	wide, inherited := vh.rivals.inherited(h, wider, claim, chain.TLS)
	if wide == nil && chain.TLS && match.IsGlob(h.Hostname) {
		chain = bound.ChainKey{Socket: chain.Socket}
		wide, inherited = vh.rivals.inherited(h, wider, claim, false)
		if wide != nil && wide.Action != routing.ActionRoute {
			return nil, nil // nobody was served
		}
	}
	if len(inherited) == 0 || !vh.attachments.sharesPort(chain, wide) {
		return nil, nil
	}
	return wide, vh.bindable(k, wide, inherited)
}

// putHost writes a virtual host, with routes that refuse the requests of closed guards, and rejects unwritable groups.
func (vh *vhosts) putHost(k bound.HostKey, a routing.Attachment, r routed, owners []unitID) {
	if a.Host.IsInlineDefault() && len(r.groups) == 0 {
		return // it must not open a port
	}
	vh.reportShadowed(k.Hostname, r)
	vh.noteServed(k, r.groups)
	if a.TLS {
		vh.refuseOtherClients(a.Host, &r)
	}
	vh.refuseGuarded(a, &r)
	cluster := owners[0].Value().Object.Cluster
	base := variantOf(a)
	base.auth = vh.factsOf(vh.platform.filteringCluster(k.Chain, cluster)).auth
	v := bound.VirtualHost{
		Source: a.Host.Key.Source(), Owners: owners, FirstUse: true,
		Builtin: vh.probeRoutes(base, vh.factsOf(cluster).probes), Runs: make([]*bound.Run, len(r.groups)),
		BesidePrefixWildcards: match.IsGlob(k.Hostname) && !vh.attachments.prefixWildcardsOn.Empty(k.Chain),
	}
	byPolicies := vh.govern(k, a.Host, r.groups)
	for i, g := range r.groups {
		v.Runs[i] = vh.run(g, byPolicies[i], base.of(g, a.Host, &r))
	}
	vh.out.PutHost(k, v)
	for i, run := range v.Runs {
		if err := run.Err(); err != nil {
			vh.rejectAll(r.groups[i].Members, bound.Unwritable(err))
		}
	}
}
