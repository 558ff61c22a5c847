package binder

import (
	"fmt"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/gateway"
)

// listenerID is equal for the listeners that count as one. A Gateway in a namespace that the clusters of a fleet share is
// one Gateway, so the routes of each cluster are served on the listeners of all. That holds only for listeners with equal
// settings: no cluster may serve another's routes with less protection, or get routes that it does not allow.
type listenerID struct {
	owner    ledger.ObjectKey // without a cluster if it is shared
	name     string
	settings ledger.Digest // zero unless it is shared
}

func (b *Binder) idOf(owner ledger.ObjectKey, g *resolvedGateway, l *gateway.Listener) listenerID {
	id := listenerID{owner: owner, name: l.Name}
	if s := b.stages.Tenants.Settings(); !s.Shares(owner.Cluster, g.key.Namespace) || !s.Shares(owner.Cluster, owner.Namespace) {
		return id
	}
	settings := fmt.Appendln(nil, g.key.Namespace, g.key.Name, g.platform, l.Protocol, l.Port, l.Hostname, l.Terminates, l.Kinds, l.Namespaces)
	if c := g.clientsOf(l); c != nil {
		settings = fmt.Appendln(settings, c.optional, c.anchors.digest)
	}
	id.owner.Cluster, id.settings = "", ledger.DigestOf(settings)
	return id
}

// sameRoute reports whether two routes are one route of a shared namespace, in different clusters.
func (b *Binder) sameRoute(x, y ledger.ObjectKey) bool {
	other := y.Cluster
	y.Cluster = x.Cluster
	return x == y && other != x.Cluster && b.stages.Tenants.Settings().Shares(x.Cluster, x.Namespace)
}

// actionOf returns the action of a rule, to compare it with other clusters' copies. It returns "" outside shared namespaces.
func (bs *backends) actionOf(r *gateway.Rule) string {
	if !bs.view.Settings().Shares(bs.route.Cluster, bs.route.Namespace) {
		return ""
	}
	return r.Action()
}

// overruledBy returns the finding for a rule whose traffic goes to a different copy of its route.
func overruledBy(winner ledger.ObjectKey) projector.Finding {
	f := gateway.Warningf(projector.CodeOverruled, "",
		"the copy of this route in cluster %s differs, and is served instead because it takes precedence; make the two agree", winner.Cluster)
	f.Other, f.Inactive = &winner, true
	return f
}
