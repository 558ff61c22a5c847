package hosts

import (
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/bind/policies"
	"github.com/chancery-dev/chancery/projector/bind/tenancy"
	"github.com/chancery-dev/chancery/projector/compile/objects"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// world implements routing.World, in which readers look up a cluster's resources. Lookups are reads of the running node.
type world struct {
	objects.View
	cluster ledger.ClusterName
	b       *Binder
}

var _ routing.World = world{}

// world returns the world of a cluster. Deleted Secrets do not exist in it, even during their grace period.
func (e *env) world(cluster ledger.ClusterName) world {
	return world{e.objects.In(cluster), cluster, e.binder}
}

func (w world) tenants() tenancy.View { return w.b.units.tenants.In(w.cluster) }

func (w world) RuleDefaults() any {
	if d, ok := w.b.platform.ruleDefaults.Get(w.cluster); ok {
		return d
	}
	return w.b.platform.builtin.Rules
}

func (w world) Resolver(namespace, name string) (kind string, ok, near bool) {
	u, ok, near := nearest(w.tenants(), namespace, w.b.units.resolversNamed.Bucket(named{w.cluster, name}))
	return u.Key.Kind, ok, near
}

func (w world) Consul(namespace, name string) (ir.Consul, bool) {
	consul, ok, _ := nearest(w.tenants(), namespace, w.b.platform.consulsNamed.Bucket(named{w.cluster, name}))
	return consul, ok
}

func (w world) TLS(namespace, name string) (*routing.TLS, bool) {
	usable := w.b.platform.contextsNamed.Bucket(named{w.cluster, name})
	all := slices.Clip(usable)
	for _, e := range w.b.units.unusableNamed.Bucket(named{w.cluster, name}) { // no other may stand in for these
		all = append(all, &incr.Entry[routing.UnitKey, *routing.TLS]{Key: e.Key.unit, Value: &routing.TLS{Namespace: e.Key.unit.Namespace, Name: name}})
	}
	ctx, _, _ := nearest(w.tenants(), namespace, all)
	return ctx, slices.ContainsFunc(usable, func(e *incr.Entry[routing.UnitKey, *routing.TLS]) bool { return e.Value == ctx })
}

// nearest resolves a name among resources of several namespaces. It prefers the given namespace, and then Emissary's; near is
// true for both. Otherwise the oldest wins, and among founders the first that Emissary would load. So a new resource cannot
// replace one that others refer to.
func nearest[V any](w tenancy.View, namespace string, es []*incr.Entry[routing.UnitKey, V]) (v V, ok, near bool) {
	if len(es) == 0 {
		return v, false, false
	}
	for _, ns := range []string{namespace, w.Settings().Namespace} {
		if i := slices.IndexFunc(es, func(e *incr.Entry[routing.UnitKey, V]) bool { return e.Key.Namespace == ns }); i >= 0 {
			return es[i].Value, true, true
		}
	}
	since := func(k routing.UnitKey) projector.Standing {
		return w.Standing(k.Object, routing.NameClaim(k.Kind, k.Name)) // resolvers of several kinds share names
	}
	oldest := slices.MinFunc(es, func(a, b *incr.Entry[routing.UnitKey, V]) int { return since(a.Key).Compare(since(b.Key)) })
	return oldest.Value, true, false
}

func (w world) tenantHostname(namespace, hostname string) tenantHostname {
	return tenantHostname{w.cluster, w.tenants().Tenant(namespace), hostname}
}

func (w world) HostSettings(namespace, hostname string) routing.HostSettings {
	settings, _ := w.b.units.hostSettings.Get(w.tenantHostname(namespace, hostname))
	return settings
}

func (w world) BehindProxy() bool {
	return !slices.ContainsFunc(w.b.platform.listenersOf.Bucket(w.cluster), func(e *incr.Entry[routing.UnitKey, *routing.Listener]) bool {
		return e.Value.HTTP && e.Value.Depth == 0 && e.Value.Proxy == ir.Absent
	})
}

func (w world) Selectors() []map[string]string {
	return w.b.hosts.selectorsFor(w.cluster, w.Namespace())
}

func (w world) Protection(k routing.UnitKey, hostname string) string {
	attached, named := w.b.units.attached, policies.Named(k)
	if own := attached.Routes(named).Protection(); own != "" || hostname == "" {
		return own
	}
	var inherited policies.Set
	for _, e := range w.b.platform.listenersOf.Bucket(w.cluster) {
		inherited = append(inherited, attached.Routes(policies.Named(e.Key))...)
	}
	for _, h := range w.b.hosts.overlapping(w.cluster, hostname) {
		inherited = append(inherited, attached.Routes(policies.Named(h.Key))...)
	}
	// Without an exception, any route that takes the resource's requests has the same protection.
	return inherited.ExceptingObjects().For(policies.Rule{Objects: []ledger.ObjectKey{named}}).Protection()
}

func (w world) RateLimitDomain() string {
	p, _ := w.b.platform.policies.Get(policyKey{w.cluster, routing.RoleRateLimit})
	return p.Domain
}

func (w world) GRPCBefore(cluster string, k routing.UnitKey) (first routing.UnitKey, ok bool) {
	tenants := w.tenants()
	tenant := tenants.Tenant(k.Object.Namespace)
	for _, e := range w.b.units.grpcNamed.Bucket(named{w.cluster, cluster}) {
		if e.Key.Compare(k) >= 0 {
			break
		}
		if tenants.Tenant(e.Key.Object.Namespace) == tenant || w.Settings().Open || e.Value.founder {
			return e.Key, true
		}
	}
	return first, false
}
