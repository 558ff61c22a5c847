package compile

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
)

// ownedRow is the served Host of a team.
type ownedRow struct {
	hostname, tenant string
	whole            bool // others have no older claims there: it is a founder's, or given
	// Since when the tenant has had a Host for the hostname, and the hostname.
	since, named projector.Standing
}

// own notes whose a Host is, for wider Hosts.
func (c *compiler) own(k unitID, h *routing.Host) {
	w := world{c, h.Key.Object.Cluster}
	wider := c.wider(h)
	if tenant := w.owner(h); tenant != "" && len(wider) > 0 {
		since := w.had(h.Key, routing.HostClaim(h.Hostname), wider)
		c.t.owned.put(k, ownedRow{h.Hostname, tenant, w.given(h) || c.entitled(h) || since.Founder(), since, w.had(h.Key, routing.HostnameClaim(h.Hostname), wider)})
	}
}

// owners returns a function that finds routing.Route.Owner of the groups on a Host.
func (c *compiler) owners(h *routing.Host) func(*group) string {
	w := world{c, h.Key.Object.Cluster}
	if !routing.IsGlob(h.Hostname) {
		return func(*group) string { return "" }
	}
	wildcards := map[string]*ownedRow{}
	for _, e := range c.x.owned.bucket(named{cluster: w.cluster}) {
		if !routing.Within(h.Hostname, e.value.hostname) {
			wildcards[e.value.hostname] = &e.value
		}
	}
	return func(g *group) string {
		if g.route.Founder || g.route.Host == "" || g.Cluster != w.cluster {
			return ""
		}
		var o *ownedRow
		if es := c.x.owned.bucket(named{w.cluster, g.route.Host}); len(es) > 0 {
			o = &es[0].value
		} else if len(wildcards) > 0 {
			for _, pattern := range above(g.route.Host) {
				o = cmp.Or(o, wildcards[pattern])
			}
		}
		if o == nil || o.tenant == g.route.Tenant || !o.whole && w.precedes(g, o.hostname, o.since, o.named) {
			return ""
		}
		return o.tenant
	}
}

// certifier returns the wider Host with whose valid certificate, or check of clients, others were served
// at the hostname of a team's Host before the team came, and one of their groups. Both are nil if there
// is none.
func (c *compiler) certifier(h *routing.Host, wider []*routing.Host) (*routing.Host, *group) {
	w := world{c, h.Key.Object.Cluster}
	claim := routing.HostClaim(h.Hostname)
	if h.TLS == nil || w.owner(h) == "" || w.given(h) || c.entitled(h) || w.claim(h.Key.Object, claim).Founder() {
		return nil, nil
	}
	if wide := c.former(h, wider, claim, true); wide == nil || !verifies(wide) && !w.certified(wide, h.Hostname) {
		return nil, nil
	}
	named := w.had(h.Key, routing.HostnameClaim(h.Hostname), wider)
	wide, groups := c.settled(h, wider, claim, true)
	for _, g := range groups {
		if g.route.Host != "" && routing.Within(g.route.Host, h.Hostname) || g.route.Standing.Compare(named) <= 0 {
			return wide, g
		}
	}
	return nil, nil
}

// presented returns a Host with the TLS settings of its chain. They stay as they are where others are served
// with a valid certificate.
func (c *compiler) presented(k chainKey, h *routing.Host) *routing.Host {
	w := world{c, h.Key.Object.Cluster}
	if w.owner(h) == "" {
		return h
	}
	wide, g := c.certifier(h, c.wider(h))
	if wide == nil || c.x.hostAttached.empty(hostKey{chain: k}.of(wide)) {
		return h
	}
	f := projector.Finding{
		Code: projector.CodeHostTaken, Severity: projector.Warning, Path: "spec.tlsSecret", Other: &g.First.Object,
		Message: fmt.Sprintf("the Host is served with the certificate and TLS settings of %s, with which %s was served at %q first; to use your own, ask the platform team for a Host with the annotation %s: %s",
			wide.Key, g.First, h.Hostname, projector.GivenAnnotation, w.owner(h)),
	}
	with := *h
	if w.Settings().Open {
		f.Severity, f.Message = projector.Info, guardedWould+f.Message
	} else {
		with.TLS, with.Secrets = wide.TLS, wide.Secrets
	}
	c.report(h.Key.Object, "certificate", h.Key.String(), []projector.Finding{f})
	return &with
}

// mergedKey is where Hosts of a cluster are merged into wider ones.
type mergedKey struct {
	cluster ledger.ClusterName
	bound   routing.Bound
	tls     bool
}

// merges reports whether a Host beyond its namespace's limit is merged into a wider one on a Listener: the
// wider Host served the hostname there, so that its routes must stay.
func (c *compiler) merges(l *routing.Listener, a routing.Attachment, remote bool) bool {
	h := a.Host
	wide := c.former(h, c.wider(h), routing.HostClaim(h.Hostname), a.TLS)
	if wide == nil || a.TLS && (verifies(h) || !(world{c, h.Key.Object.Cluster}).certified(wide, h.Hostname)) {
		return false
	}
	return slices.ContainsFunc(l.Attach(wide, remote), func(o routing.Attachment) bool { return o.TLS == a.TLS })
}

// addMerged adds to what a Host with a wildcard serves what the Hosts that are merged into it have of their
// own tenants, with their treatment of insecure requests.
func (c *compiler) addMerged(k hostKey, wide *routing.Host, r *routed) {
	w := world{c, wide.Key.Object.Cluster}
	if !routing.IsGlob(wide.Hostname) {
		return
	}
	merged := c.x.merged.bucket(mergedKey{w.cluster, k.chain.bound.Value(), k.chain.tls})
	if len(merged) == 0 {
		return
	}
	has := make(map[*group]bool, len(r.groups))
	for _, g := range r.groups {
		has[g] = true
	}
	if r.as == nil {
		r.as = map[*group]*routing.Host{}
	}
	for _, e := range merged { // the most specific last
		h := e.value
		if !routing.Within(h.Hostname, wide.Hostname) {
			continue
		}
		as, tenant := *wide, w.owner(h)
		as.Action = h.Action
		for _, g := range c.spared(h, c.groupsOn(h)) {
			switch {
			case g.route.Tenant != tenant:
				continue
			case g.route.Host != "" && routing.Within(g.route.Host, h.Hostname):
			case has[g]:
				continue // it is for other hostnames too
			default:
				g = c.derive(g, h.Key.String()+" "+h.Key.Object.String())
				g.Host, g.HostRegex, g.route.Host = h.Hostname, false, h.Hostname
				for i := range g.Routes {
					g.Routes[i].Match.Host = h.Hostname
				}
			}
			if r.as[g] = &as; !has[g] {
				has[g], r.groups = true, append(r.groups, g)
			}
		}
	}
	slices.SortStableFunc(r.groups, (*group).compare)
}
