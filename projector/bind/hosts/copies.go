package hosts

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/bound"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// The copies of an object in a shared namespace are one object. Where they apply to the same requests, the newest content
// counts. Its upstreams have the pods of all clusters.

// copyRank ranks a group among its copies in other clusters, by how new its members are. The members divide the group's
// requests, so a copy wins or loses as a whole.
type copyRank struct {
	Newest   projector.Precedence // of its members
	Contents []ledger.Position    // those of its members, the newest first
}

func (gs *groups) copyRankOf(g *routing.Group, rules []*routing.Rule) *copyRank {
	var all []projector.Precedence
	for _, m := range rules {
		if slices.Contains(g.Members, m.Key) {
			all = append(all, gs.objects.Precedence(m.Key.Object, cmp.Or(g.Kept[m.Key], m.Digest)))
		}
	}
	slices.SortFunc(all, projector.Precedence.Compare)
	s := &copyRank{Newest: all[0]}
	for _, p := range all {
		s.Contents = append(s.Contents, p.Recency.Content)
	}
	return s
}

// dropSuperseded removes from r each group of a shared namespace whose requests all match a newer copy from another cluster.
func (vh *vhosts) dropSuperseded(r *routed) {
	shared := slices.DeleteFunc(slices.Clone(r.groups), func(g *group) bool { return g.shared == nil })
	slices.SortStableFunc(shared, func(a, b *group) int { return a.shared.Newest.Compare(b.shared.Newest) })
	r.groups = slices.DeleteFunc(r.groups, func(g *group) bool { return g.shared != nil })

	type match struct{ namespace, id string }
	// These have indexes of r.groups.
	withMatch, ofObject := map[match]int{}, map[ledger.ObjectKey][]int{}
	for _, g := range shared {
		id, _, _ := strings.Cut(g.ID, "@") // see groups.separateTenant
		m, object := match{g.First.Object.Namespace, id}, projector.WithoutCluster(g.First.Object)
		if i, ok := withMatch[m]; ok && r.groups[i].Cluster != g.Cluster {
			vh.reportSuperseded(g, r.groups[i])
			r.groups[i] = vh.inPlaceOf(g, r.groups[i], r)
			continue
		}
		if i := slices.IndexFunc(ofObject[object], func(i int) bool { return g.coveredBy(r.groups[i]) }); i >= 0 {
			vh.reportSuperseded(g, r.groups[ofObject[object][i]])
			continue
		}
		withMatch[m] = len(r.groups)
		ofObject[object] = append(ofObject[object], len(r.groups))
		r.groups = append(r.groups, g)
	}
}

// inPlaceOf returns the group to serve instead of the superseded copy g. That is newer, with the older of the two groups'
// claims, so that an edit in another cluster does not change what the tenant owns.
func (vh *vhosts) inPlaceOf(g, newer *group, r *routed) *group {
	if vh.tenants.GroupAge(&g.Claimant).Before(vh.tenants.GroupAge(&newer.Claimant)) {
		heir := *newer
		heir.Route, heir.runs = g.Route, nil
		heir.Route.Members = newer.Members
		newer = r.treatLike(&heir, newer)
	}
	return r.treatLike(newer, g)
}

// reportSuperseded adds a finding to the members of g, which a newer copy replaces, unless the two treat requests alike.
func (vh *vhosts) reportSuperseded(g, newer *group) {
	sameContents := g.shared.Contents[0] > 0 && slices.Equal(g.shared.Contents, newer.shared.Contents)
	if sameContents || vh.sameRoutes(g, newer) {
		return
	}
	vh.reportAll(g.Members, projector.Superseded(newer.First.Object))
}

// reportNotShared adds the finding NotShared to each member of g for which the cluster owner has a rule of that name.
func (vh *vhosts) reportNotShared(g *group, owner ledger.ClusterName) {
	for _, m := range g.Members {
		namesake := m
		namesake.Object.Cluster = owner
		if _, ok := vh.groups.units.ruleUnits.Get(namesake); ok {
			vh.reports.Add(m, projector.NotShared(namesake.Object))
		}
	}
}

// coveredBy reports whether o is of another cluster, and matches all requests of g by a path prefix.
func (g *group) coveredBy(o *group) bool {
	under := g.coverage.path
	if g.coverage.covers != "" {
		under = g.coverage.covers
	} else if !g.coverage.literal {
		return false
	}
	sameHosts := o.Host == g.Host && o.HostRegex == g.HostRegex && o.coverage.host == g.coverage.host
	return o.Cluster != g.Cluster && sameHosts && match.Covers(o.coverage.covers, under)
}

// sameRoutes reports whether the groups of two clusters treat requests alike.
func (vh *vhosts) sameRoutes(a, b *group) bool {
	return slices.EqualFunc(vh.groups.whole(a).Routes, vh.groups.whole(b).Routes, func(x, y ir.Route) bool {
		return reflect.DeepEqual(withoutCluster(x), withoutCluster(y))
	})
}

// withoutCluster removes the cluster-specific parts of a route, so that the copies of an object can be compared.
func withoutCluster(r ir.Route) ir.Route {
	r.Name, r.Metadata = "", ir.Source{}
	r.Action.Forward = targetsWithoutCluster(r.Action.Forward)
	if r.Match.Fraction != nil {
		r.Match.Fraction = &ir.Fraction{Percent: r.Match.Fraction.Percent}
	}
	if r.CORS != nil {
		r.CORS = new(*r.CORS)
		r.CORS.RuntimeKey = ""
	}
	r.Mirrors = slices.Clone(r.Mirrors)
	for i := range r.Mirrors {
		_, r.Mirrors[i].Upstream, _ = strings.Cut(r.Mirrors[i].Upstream, "/")
	}
	return r
}

// targetsWithoutCluster returns targets without the cluster with which the name of each upstream begins.
func targetsWithoutCluster(targets []ir.Weighted) []ir.Weighted {
	targets = slices.Clone(targets)
	for i := range targets {
		_, targets[i].Upstream, _ = strings.Cut(targets[i].Upstream, "/")
	}
	return targets
}

// servedKey records that a virtual host serves a group of a shared namespace.
type servedKey struct {
	group named
	host  bound.HostKey
}

func (servedKey) Hasher() func(servedKey) uint64 {
	return func(k servedKey) uint64 { return incr.Mix(k.host.Hash(), k.group) }
}

// noteServed records which groups of shared namespaces a virtual host serves, so that their backends are written.
func (vh *vhosts) noteServed(k bound.HostKey, groups []*group) {
	for _, g := range groups {
		if served := (servedKey{g.key, k}); g.shared != nil && !vh.served.Written(served) {
			vh.served.Put(served, struct{}{})
		}
	}
}

// useSharedBackends adds the upstreams of a served group of a shared namespace to the output. A group that is superseded
// everywhere has no part in the snapshot, so it can catch up without a rollout.
func (vh *vhosts) useSharedBackends(k named) {
	g, _ := vh.reader.Group(vh.groups.members(k))
	vh.groups.useBackends("shared "+string(k.cluster)+"/"+k.name, g.Backends, g.Members)
}

func byHostKey(a, b *incr.Entry[servedKey, struct{}]) int {
	x, y := a.Key.host, b.Key.host
	return cmp.Or(strings.Compare(x.Chain.Table(), y.Chain.Table()), strings.Compare(x.Hostname, y.Hostname))
}

// withTLSOfCopies gives a shared Host without TLS that of its newest copy which has some. Otherwise the routes that only its own
// cluster has would be missing there, while the request policy of that copy may keep them from cleartext.
func (at *attachments) withTLSOfCopies(h *routing.Host) *routing.Host {
	if h.Shared == nil || h.TLS != nil {
		return h
	}
	var newest *routing.Host
	for _, e := range at.hosts.copiesWithTLS.Bucket(projector.WithoutCluster(h.Key.Object)) {
		other := e.Value
		if _, refusal := at.rivals.rival(other); other.Hostname != h.Hostname || refusal != "" {
			continue
		}
		if newest == nil || other.Shared.Compare(*newest.Shared) < 0 {
			newest = other
		}
	}
	if newest == nil {
		return h
	}
	if newest.Shared.Compare(*h.Shared) < 0 {
		at.reports.Add(h.Key, projector.Superseded(newest.Key.Object))
	}
	with := *h
	with.TLS, with.Secrets, with.Context = newest.TLS, newest.Secrets, newest.Context
	return &with
}

// followNewestHosts gives the Hosts of a hostname the TLS settings and the request policy of their newest copies. Which
// cluster has the hostname does not change, because that decides about the routes of namespaces that are not shared.
func (vh *vhosts) followNewestHosts(attached []*attachment) []*attachment {
	out := slices.Clone(attached)
	for i, e := range attached {
		h, newest := e.Value.Host, e.Value.Host
		for _, other := range attached {
			o := other.Value.Host
			isCopy := projector.WithoutCluster(o.Key.Object) == projector.WithoutCluster(h.Key.Object)
			if isCopy && h.Shared != nil && o.Shared != nil && o.Shared.Compare(*newest.Shared) < 0 {
				newest = o
			}
		}
		if newest == h {
			continue
		}
		if !reflect.DeepEqual(policyOf(h), policyOf(newest)) {
			vh.reports.Add(h.Key, projector.Superseded(newest.Key.Object))
		}
		following := *h
		following.Action, following.TLS, following.Secrets = newest.Action, newest.TLS, newest.Secrets
		out[i] = &attachment{Key: e.Key, Value: e.Value}
		out[i].Value.Host = &following
	}
	return out
}

// policyOf returns a Host's insecure action, TLS settings and Secrets without its cluster's name, to compare its copies.
func policyOf(h *routing.Host) []any {
	policy := []any{h.Action}
	if h.TLS != nil {
		tls := *h.TLS
		tls.Certificates, tls.ClientCA = nil, ""
		policy = append(policy, tls)
	}
	for _, s := range h.Secrets {
		s.Name, s.Cluster = "", ""
		policy = append(policy, s)
	}
	return policy
}

// newestTCP returns the newest copy of a group of TCPMappings, and reports the others that differ from it.
func (tc *tcp) newestTCP(owner *routing.TCPGroup, groups []*incr.Entry[tcpKey, *routing.TCPGroup]) *routing.TCPGroup {
	precedence := func(g *routing.TCPGroup) projector.Precedence {
		all := make([]projector.Precedence, len(g.Members))
		for i, k := range g.Members {
			m, _ := tc.tcpMappings.Get(k)
			all[i] = m.Precedence
		}
		return slices.MinFunc(all, projector.Precedence.Compare)
	}
	newest := owner
	for _, e := range groups {
		if tc.tenants.Together(e.Value.First, owner.First) && precedence(e.Value).Compare(precedence(newest)) < 0 {
			newest = e.Value
		}
	}
	for _, e := range groups {
		g := e.Value
		if tc.tenants.Together(g.First, owner.First) && !reflect.DeepEqual(targetsWithoutCluster(g.Targets), targetsWithoutCluster(newest.Targets)) {
			tc.reportAll(g.Members, projector.Superseded(newest.First.Object))
		}
	}
	return newest
}
