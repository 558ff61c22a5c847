package hosts

import (
	"cmp"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/bound"
)

// attachments binds each served Host to the Listeners that select it, and indexes the results by chain and hostname.
type attachments struct {
	*env
	platform *platform
	spreads  *spreads
	rivals   *rivals
	hosts    *hosts

	attached   *incr.Table[attachKey, routing.Attachment]
	attachedAt *incr.Index[bound.HostKey, attachKey, routing.Attachment]
	// prefixWildcardsOn has the Hosts with hostnames such as "api.*".
	prefixWildcardsOn *incr.Index[bound.ChainKey, attachKey, routing.Attachment]
	owned             *incr.Table[unitID, ownedRow]
	ownedNamed        *incr.Index[named, unitID, ownedRow] // by hostname; "" has those with a wildcard
}

// attachKey identifies one Host on one filter chain.
type attachKey struct {
	host bound.HostKey
	unit unitID
}

func (attachKey) Hasher() func(attachKey) uint64 {
	return func(k attachKey) uint64 { return incr.Mix(k.host.Hash(), k.unit.Value()) }
}

type attachment = incr.Entry[attachKey, routing.Attachment]

func hostSince(e *attachment) ledger.Position { return e.Value.Host.FirstPosition }

// ownedRow records which team owns a served Host whose hostname a wildcard Host covers, and since when.
type ownedRow struct {
	hostname, tenant string
	whole            bool // others have no older claims there: it is a founder's, or has a HostClaim
	// since is the age of the tenant's claim to a Host for the hostname, and named that of its claim to the hostname by any
	// resource.
	since, named projector.Standing
}

func newAttachments(e *env, platform *platform, hosts *hosts, spreads *spreads, rivals *rivals) *attachments {
	at := &attachments{
		env: e, platform: platform, spreads: spreads, rivals: rivals, hosts: hosts,

		attached: incr.NewTable[attachKey](e.g, "attachments", incr.DeepEqual[routing.Attachment]),
		owned:    incr.NewTable[unitID](e.g, "owned hosts", incr.DeepEqual[ownedRow]),
	}
	at.prefixWildcardsOn = incr.IndexSome(at.attached, func(k attachKey, _ routing.Attachment) (bound.ChainKey, bool) {
		return k.host.Chain, k.host.Hostname != "*" && strings.HasSuffix(k.host.Hostname, "*")
	}, func(a, b *attachment) int {
		return cmp.Or(strings.Compare(a.Key.host.Hostname, b.Key.host.Hostname), a.Key.unit.Value().Compare(b.Key.unit.Value()))
	})
	at.attachedAt = incr.IndexBy(at.attached,
		func(k attachKey, _ routing.Attachment) bound.HostKey { return k.host },
		func(a, b *attachment) int { return a.Value.Host.Key.Compare(b.Value.Host.Key) })
	at.ownedNamed = incr.IndexBy(at.owned, func(k unitID, o ownedRow) named {
		if match.IsGlob(o.hostname) {
			return named{cluster: k.Value().Object.Cluster}
		}
		return named{k.Value().Object.Cluster, o.hostname}
	}, byHost)

	incr.Each(hosts.admitted, "attach", at.attach).Recover(e.hostPanicked)
	return at
}

// attach binds a Host to each Listener of its cluster that selects it, unless rivals or spreads refuse the Host.
func (at *attachments) attach(k unitID, h *routing.Host) {
	cluster := h.Key.Object.Cluster
	if at.spreads.refuses(h) || at.rivals.refuses(h) {
		return
	}
	at.recordOwner(k, h)
	h = at.withTLSOfCopies(h)
	remote, ok := at.platform.remoteAddress.Get(cluster)
	if !ok {
		remote = true
	}
	seen := map[routing.Bound]bool{}
	attached := false
	for _, e := range at.platform.listenersOf.Bucket(cluster) {
		if seen[e.Value.Bound] {
			continue // not the first on its port
		}
		seen[e.Value.Bound] = true
		for _, a := range e.Value.Attach(h, remote) {
			key := bound.ChainKey{Socket: incr.Intern(e.Value.Bound), TLS: a.TLS}
			if a.TLS {
				key.ServerName = h.Hostname
			}
			attached = true
			at.attached.Put(attachKey{key.Host(h.Hostname), k}, a)
		}
	}
	if !attached && !h.Implied {
		at.reports.Add(h.Key, projector.Finding{
			Code: projector.CodeNoListener, Severity: projector.Warning, Inactive: true,
			Message: message.Sprintf("no Listener's hostBinding covers the %s; create one that does", h.Key.Kind),
		})
	}
}

// recordOwner records the team that owns h, if a wildcard Host covers h's hostname. See hostnameOwners.
func (at *attachments) recordOwner(k unitID, h *routing.Host) {
	w := at.tenants.In(h.Key.Object.Cluster)
	wider := at.rivals.wider(h)
	if tenant := w.Owner(h); tenant != "" && len(wider) > 0 {
		since := w.Had(h.Key, routing.HostClaim(h.Hostname), wider)
		at.owned.Put(k, ownedRow{
			hostname: h.Hostname, tenant: tenant, whole: at.tenants.OwnsHostname(h) || since.Founder(),
			since: since, named: w.Had(h.Key, routing.HostnameClaim(h.Hostname), wider),
		})
	}
}

// hostnameOwners returns a test of whether a group on the wildcard Host h is for a hostname that another team's Host owns.
// Such requests can still reach h: on a connection for another name, or by a Listener of only h.
func (at *attachments) hostnameOwners(h *routing.Host) (isForeign func(*group) bool) {
	w := at.tenants.In(h.Key.Object.Cluster)
	if !match.IsGlob(h.Hostname) {
		return func(*group) bool { return false }
	}
	wildcards := map[string]*ownedRow{}
	for _, e := range at.ownedNamed.Bucket(named{cluster: w.Cluster}) {
		if !match.Within(h.Hostname, e.Value.hostname) {
			wildcards[e.Value.hostname] = &e.Value
		}
	}
	return func(g *group) bool {
		if g.Route.Founder || g.Route.Host == "" || g.Cluster != w.Cluster {
			return false
		}
		var o *ownedRow
		if es := at.ownedNamed.Bucket(named{w.Cluster, g.Route.Host}); len(es) > 0 {
			o = &es[0].Value
		} else if len(wildcards) > 0 {
			for _, pattern := range match.Above(g.Route.Host) {
				o = cmp.Or(o, wildcards[pattern])
			}
		}
		if o == nil || o.tenant == g.Route.Tenant {
			return false
		}
		return o.whole || !w.Precedes(&g.Claimant, o.hostname, o.since, o.named)
	}
}

// onChain returns the attached Hosts whose hostname is the server name of the TLS chain k.
func (at *attachments) onChain(k bound.ChainKey) []*attachment {
	return at.attachedAt.Bucket(k.Host(k.ServerName))
}

// sharesPort reports whether a Host is served on the same port as the chain k, and both use TLS or neither does.
func (at *attachments) sharesPort(k bound.ChainKey, h *routing.Host) bool {
	if k.TLS {
		k.ServerName = h.Hostname
	}
	return !at.attachedAt.Empty(k.Host(h.Hostname))
}
