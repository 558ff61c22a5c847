package hosts

import (
	"cmp"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/bound"
)

// hosts is the stage that reads Hosts, applies their quota, and adds the default Host to clusters that need one.
type hosts struct {
	*env
	units *units

	readHosts *incr.Table[unitID, *routing.Host]
	stars     *hostIndex[ledger.ClusterName]     // of readHosts: those for "*"
	admitted  *incr.Table[unitID, *routing.Host] // those within their quota, and the default Hosts
	selectors *incr.Table[ledger.ClusterName, []selector]

	// The indexes of admitted.
	hostsAll       *hostIndex[ledger.ClusterName]
	hostsOf        *hostIndex[named] // by namespace
	hostsNamed     *hostIndex[named] // by hostname
	hostsGlob      *hostIndex[ledger.ClusterName]
	eachWildcard   *hostIndex[unitID]             // the same, each by itself
	hostsBelow     *hostIndex[string]             // "*" and "*.suffix", of all clusters
	hostsRequiring *hostIndex[ledger.ClusterName] // a client certificate
	copiesWithTLS  *hostIndex[ledger.ObjectKey]   // by their key without a cluster
	selectorHosts  *hostIndex[ledger.ClusterName]
	hostsLabel     *hostIndex[label] // by the first label of their selector
}

type hostIndex[B comparable] = incr.Index[B, unitID, *routing.Host]

// selector is the mappingSelector of a Host, with the tenant whose Mappings it may select.
type selector struct {
	tenant string // "" for all
	labels map[string]string
}

func newHosts(e *env, units *units, platform *platform) *hosts {
	hs := &hosts{
		env: e, units: units,

		readHosts: incr.NewTable[unitID](e.g, "read hosts", incr.DeepEqual[*routing.Host]),
		admitted:  incr.NewTable[unitID](e.g, "admitted hosts", incr.DeepEqual[*routing.Host]),
		selectors: incr.NewTable[ledger.ClusterName](e.g, "selectors", incr.DeepEqual[[]selector]),
	}
	inCluster := func(which func(*routing.Host) bool) func(unitID, *routing.Host) (ledger.ClusterName, bool) {
		return func(_ unitID, h *routing.Host) (ledger.ClusterName, bool) { return h.Key.Object.Cluster, which(h) }
	}
	hs.stars = incr.IndexSome(hs.readHosts, inCluster(func(h *routing.Host) bool { return h.Hostname == "*" }), byHost)
	hs.hostsAll = incr.IndexSome(hs.admitted, inCluster(func(*routing.Host) bool { return true }), byHost)
	hs.hostsOf = incr.IndexBy(hs.admitted, func(_ unitID, h *routing.Host) named { return namespaceOf(h.Key.Object) }, byHost)
	hs.hostsNamed = incr.IndexBy(hs.admitted, func(_ unitID, h *routing.Host) named { return named{h.Key.Object.Cluster, h.Hostname} }, byHost)
	hs.hostsGlob = incr.IndexSome(hs.admitted, inCluster(func(h *routing.Host) bool { return match.IsGlob(h.Hostname) }), byHost)
	hs.eachWildcard = incr.IndexSome(hs.admitted, func(k unitID, h *routing.Host) (unitID, bool) { return k, match.IsGlob(h.Hostname) }, byHost)
	hs.hostsBelow = incr.IndexSome(hs.admitted, func(_ unitID, h *routing.Host) (string, bool) {
		return h.Hostname, h.Hostname == "*" || strings.HasPrefix(h.Hostname, "*.")
	}, byHost)
	hs.hostsRequiring = incr.IndexSome(hs.admitted, inCluster(func(h *routing.Host) bool { return requiresCertificate(h.TLS) }), byHost)
	hs.copiesWithTLS = incr.IndexSome(hs.admitted, func(_ unitID, h *routing.Host) (ledger.ObjectKey, bool) {
		return projector.WithoutCluster(h.Key.Object), h.Shared != nil && h.TLS != nil
	}, byHost)
	hs.selectorHosts = incr.IndexSome(hs.admitted, inCluster(func(h *routing.Host) bool { return h.Selector != nil }),
		func(a, b *incr.Entry[unitID, *routing.Host]) int {
			return cmp.Or(strings.Compare(a.Value.Hostname, b.Value.Hostname), byHost(a, b))
		})
	hs.hostsLabel = incr.IndexSome(hs.admitted, func(_ unitID, h *routing.Host) (label, bool) {
		return firstLabel(h.Key.Object.Cluster, h.Selector), h.Selector != nil
	}, byHost)

	incr.Each(units.hostUnits, "host", hs.readHost).Recover(e.hostPanicked)
	e.tenants.AddQuota(routing.RoleHost)
	incr.Each(hs.readHosts, "admit host", hs.admitHost)
	incr.EachBucket(platform.listenersOf, "default host", hs.implyHost)
	incr.EachBucket(hs.selectorHosts, "selectors", hs.listSelectors)
	return hs
}

func (e *env) hostPanicked(k unitID, recovered any) { e.reports.Panicked(k.Value(), recovered) }

func (hs *hosts) readHost(k unitID, row unitRow) {
	u := hs.units.unit(k.Value(), row)
	var awaiting *routing.Host // a certificate; it is served without, if there is no last good version
	h, ok := read(hs.units, u, func(w world, u routing.Unit) (*routing.Host, []projector.Finding, bool) {
		h, found, ok := part(w, u, func(h *routing.Host) error { return bound.TryTLS(h.TLS) })
		if k := u.Key.Object; ok && !h.Inline && hs.objects.Shared(k) {
			h.Shared = new(hs.objects.Precedence(k, u.Digest))
		}
		if !ok && h != nil && h.TLS == nil && awaiting == nil {
			awaiting = h
		}
		return h, found, ok
	})
	if !ok {
		h = awaiting
	}
	if h != nil && (hs.tenants.OwnsPrefix(h) || !hs.tenants.Trespasses(h.Key, h.Hostname, "")) {
		hs.readHosts.Put(k, h)
		hs.tenants.ChargeHost(u, h)
	}
}

// admitHost adds a Host to hs.admitted or, if it is beyond its namespace's quota, closes its guards.
func (hs *hosts) admitHost(k unitID, h *routing.Host) {
	if !hs.tenants.Exceeds(h.Key) {
		hs.admitted.Put(k, h)
		return
	}
	row, _ := hs.units.hostUnits.Get(k)
	hs.units.close(hs.units.unit(h.Key, row))
}

// implyHost adds Emissary's default Host to a cluster with Listeners, unless it has a Host that may affect all tenants. Even
// an unusable one counts, so that a bad certificate does not expose everything in cleartext. The paths of Ingresses, which
// need no Host, then still get a default one. A team's Host does not count here: forDefaultHost leaves out its namespace.
func (hs *hosts) implyHost(cluster ledger.ClusterName) {
	ended := !hs.units.explicitIn.Empty(cluster)
	if ended && !hs.needsInlineDefault(cluster) {
		return
	}
	h := hs.reader.ImpliedHost(hs.world(cluster))
	if ended {
		h = &routing.Host{Key: h.Key, Hostname: h.Hostname, Action: routing.ActionRoute, Implied: true, Inline: true}
	}
	h.Key.Field = "(default)" // somebody may have written a Host with its name
	hs.admitted.Put(incr.Intern(h.Key), h)
}

func (hs *hosts) listSelectors(cluster ledger.ClusterName) {
	w := hs.tenants.In(cluster)
	var out []selector
	for _, e := range hs.selectorHosts.Bucket(cluster) {
		s := selector{labels: e.Value.Selector}
		if !w.General(e.Value.Key) {
			s.tenant = w.Tenant(e.Value.Key.Object.Namespace)
		}
		out = append(out, s)
	}
	hs.selectors.Put(cluster, out)
}

// selectorsFor returns the selectors of the Hosts that select the rules of a namespace.
func (hs *hosts) selectorsFor(cluster ledger.ClusterName, namespace string) (out []map[string]string) {
	all, _ := hs.selectors.Get(cluster)
	for _, s := range all {
		if s.tenant == "" || s.tenant == hs.tenants.In(cluster).Tenant(namespace) {
			out = append(out, s.labels)
		}
	}
	return out
}

// asksForCertificates reports whether a Host asks clients for certificates.
func asksForCertificates(h *routing.Host) bool {
	return h.TLS != nil && (h.TLS.ClientCA != "" || h.TLS.RequireCert)
}
