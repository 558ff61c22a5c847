// Package gateways decides what Gateways serve, by the rules of Gateway API. It is the binder for the objects that
// package gateway reads. Each stage reads only what the stages above it have written:
//
//	classes, Gateways    accepted listeners, certificates, trust anchors          gateways.go
//	  │
//	ListenerSets         conflicts; all listeners of a Gateway; claims to ports   listenersets.go, ports.go
//	  │
//	BackendTLSPolicies   settings for backends                                    tlspolicies.go
//	  │
//	routes               attachment to listeners, backends, costs                 routes.go, backends.go
//	  │
//	(the other binder, which takes the ports to which it has an older claim)
//	  │
//	unserved routes      protected rules that refuse their requests               closed.go, foreign.go
//	  │
//	ports                the Gateway that has each port  ──▶ bound.Socket, Chain   ports.go, target.go
//	  │
//	served routes        a run for each match            ──▶ bound.Use             serve.go, fleet.go
//	  │
//	hosts                the runs of a listener in order ──▶ bound.VirtualHost     hosts.go
//	inlets               the route that has a TCP or UDP port, or a server name   streams.go
//
// Each HTTP listener is one virtual host, which isolates it from the others. Its routes compare the hostname where
// theirs is narrower, so a route for many hostnames is written once. ADRs 31, 32 and 36 have the decisions.
//
// The package is pure.
package gateways

import (
	"cmp"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/bind/policies"
	"github.com/chancery-dev/chancery/projector/bind/tenancy"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/gateway"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/bound"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Neighbour is the other binder of a compile.
type Neighbour interface {
	// Restricts reports whether its ports authenticate the requests of a cluster or restrict their addresses.
	Restricts(cluster ledger.ClusterName) bool
	// ClientAddresses reports whether some of its ports in a cluster learn the addresses of clients from a load balancer.
	ClientAddresses(cluster ledger.ClusterName) (proxyProtocol, trustedHops bool)
	// Protects reports whether the platform's filters of the cluster filtering protect routes of cluster as well as its own do.
	Protects(filtering, cluster ledger.ClusterName) bool
	// PlatformHTTP returns the default HTTP settings, changed by the resources of a cluster that have some roles. The caller
	// owns the list of filters. missing lists the roles for which the cluster has nothing valid.
	PlatformHTTP(cluster ledger.ClusterName, roles []routing.Role) (h ir.HTTP, missing []routing.Role)
}

// Binder turns Gateways and their routes into bound configuration.
type Binder struct {
	stages    compile.Stages
	attached  *policies.Stage
	neighbour Neighbour
	targets   targets

	classUnits, gatewayUnits, setUnits, policyUnits *incr.Table[ledger.ObjectKey, routing.Unit]
	routeUnits                                      *incr.Table[ledger.ObjectKey, *routeVersion]

	wideSets *incr.Index[ledger.ObjectKey, ledger.ObjectKey, routing.Unit] // by Gateway; see wideSetOf

	gatewayCopies, setCopies *unitCopies

	foreignUnits *incr.Table[ledger.ObjectKey, routing.Unit] // the policies of other implementations
	foreignIn    *incr.Index[projector.Place, ledger.ObjectKey, routing.Unit]
	foreignFor   *incr.Index[ledger.ObjectKey, ledger.ObjectKey, routing.Unit] // by foreignKeys
	foreignOn    *incr.Table[ledger.ObjectKey, []foreignPolicy]                // by Gateway; only those that protect

	classes   *incr.Table[ledger.ObjectKey, class]
	classesIn *incr.Index[ledger.ClusterName, ledger.ObjectKey, class]
	parents   *incr.Table[ledger.ObjectKey, parent]
	namesakes *incr.Index[ledger.ObjectKey, ledger.ObjectKey, parent] // by their key without the namespace
	own       *incr.Table[ledger.ObjectKey, *resolvedGateway]         // with only their own listeners
	sets      *incr.Table[ledger.ObjectKey, listenerSet]
	setsOf    *incr.Index[ledger.ObjectKey, ledger.ObjectKey, listenerSet] // by Gateway, the oldest first
	gateways  *incr.Table[ledger.ObjectKey, *resolvedGateway]              // within their quota, and with all listeners
	claims    *incr.Table[portKey, tenancy.PortClaim]
	claimsTo  *incr.Index[gateway.Port, portKey, tenancy.PortClaim] // by the port of the Envoys, the oldest first

	policies    *incr.Table[ledger.ObjectKey, *tlsPolicy]
	policiesOf  *incr.Index[targetKey, ledger.ObjectKey, *tlsPolicy] // the oldest first
	policyUses  *incr.Table[policyUse, struct{}]
	ancestorsOf *incr.Index[ledger.ObjectKey, policyUse, struct{}] // by policy, in the order of Gateways

	charged        *incr.Table[ledger.ObjectKey, *route]                  // resolved, and perhaps beyond their quota
	routes         *incr.Table[ledger.ObjectKey, *route]                  // within their quota
	streamRoutesIn *incr.Index[projector.Place, ledger.ObjectKey, *route] // those for connections and datagrams
	attachments    *incr.Table[attachment, struct{}]
	attachedTo     *incr.Index[listenerName, attachment, struct{}]

	unserved   *incr.Table[ledger.ObjectKey, unserved]
	unservedIn *incr.Index[projector.Place, ledger.ObjectKey, unserved] // the oldest first
	protected  *incr.Table[ledger.ObjectKey, *protected]
	guards     *incr.Table[ledger.ObjectKey, *routeGuards]
	guardsOf   *incr.Index[guardedHost, ledger.ObjectKey, *routeGuards]

	open       *incr.Table[openKey, openListener]
	openOf     *incr.Index[listenerID, openKey, openListener]
	listenerAt *incr.Table[inlet, routing.UnitKey]                     // the listener that has a hostname on a socket
	offers     *incr.Table[ledger.ObjectKey, *offer]                   // of shared routes
	offersOf   *incr.Index[ledger.ObjectKey, ledger.ObjectKey, *offer] // without a cluster, the newest first
	hosts      *incr.Table[bound.HostKey, routing.UnitKey]
	entries    *incr.Table[entryKey, entry]
	entriesOf  *incr.Index[routing.UnitKey, entryKey, entry] // by listener, in the order in which they are tried
	streams    *incr.Table[streamKey, stream]
	streamsAt  *incr.Index[inlet, streamKey, stream] // the winner first
	noRoutes   *bound.Run
}

// New returns a Binder, and adds the rules that read its objects and claim ports. Call BindAfter before the graph is updated.
func New(c compile.Stages, attached *policies.Stage) *Binder {
	g := c.Graph
	units := func(name string) *incr.Table[ledger.ObjectKey, routing.Unit] {
		return incr.NewTable[ledger.ObjectKey](g, name, sameUnit)
	}
	b := &Binder{
		stages: c, attached: attached, targets: newTargets(g), noRoutes: bound.NewBuiltin(nil),

		classUnits:   units("gateway classes"),
		gatewayUnits: units("gateways"),
		setUnits:     units("listener sets"),
		routeUnits:   incr.NewTable[ledger.ObjectKey](g, "routes of gateways", (*routeVersion).equal),
		policyUnits:  units("backend tls policies"),
		foreignUnits: units("foreign policies"),
		foreignOn:    incr.NewTable[ledger.ObjectKey](g, "foreign policies of gateways", slices.Equal[[]foreignPolicy]),
		unserved:     incr.NewTable[ledger.ObjectKey](g, "unserved routes", incr.DeepEqual[unserved]),
		protected:    incr.NewTable[ledger.ObjectKey](g, "protected routes", incr.DeepEqual[*protected]),
		guards:       incr.NewTable[ledger.ObjectKey](g, "guards of routes", incr.DeepEqual[*routeGuards]),
		classes:      incr.NewTable[ledger.ObjectKey](g, "read gateway classes", incr.DeepEqual[class]),
		parents:      incr.NewTable[ledger.ObjectKey](g, "parents", incr.DeepEqual[parent]),
		own:          incr.NewTable[ledger.ObjectKey](g, "resolved gateways", incr.DeepEqual[*resolvedGateway]),
		sets:         incr.NewTable[ledger.ObjectKey](g, "allowed listener sets", incr.DeepEqual[listenerSet]),
		gateways:     incr.NewTable[ledger.ObjectKey](g, "merged gateways", incr.DeepEqual[*resolvedGateway]),
		claims:       incr.NewTable[portKey](g, "claims of gateways", incr.Equal[tenancy.PortClaim]),
		policies:     incr.NewTable[ledger.ObjectKey](g, "read backend tls policies", incr.DeepEqual[*tlsPolicy]),
		policyUses:   incr.NewTable[policyUse](g, "ancestors of policies", incr.Equal[struct{}]),
		routes:       incr.NewTable[ledger.ObjectKey](g, "attached routes", incr.DeepEqual[*route]),
		charged:      incr.NewTable[ledger.ObjectKey](g, "charged routes", incr.DeepEqual[*route]),
		attachments:  incr.NewTable[attachment](g, "routes on listeners", incr.Equal[struct{}]),
		open:         incr.NewTable[openKey](g, "open listeners", incr.DeepEqual[openListener]),
		listenerAt:   incr.NewTable[inlet](g, "listeners of hostnames", incr.Equal[routing.UnitKey]),
		offers:       incr.NewTable[ledger.ObjectKey](g, "offers of shared routes", incr.Equal[*offer]),
		hosts:        incr.NewTable[bound.HostKey](g, "hosts of listeners", incr.Equal[routing.UnitKey]),
		entries:      incr.NewTable[entryKey](g, "matches on listeners", incr.Equal[entry]),
		streams:      incr.NewTable[streamKey](g, "bids for inlets", incr.DeepEqual[stream]),
	}
	b.addIndexes()

	incr.Each(b.classUnits, "gateway class", b.readClass)
	incr.Each(b.gatewayUnits, "gateway", b.readGateway).Recover(b.panicked)
	incr.Each(b.setUnits, "listener set", b.readListenerSet).Recover(b.panicked)
	c.Tenants.AddQuota(routing.RoleListener)
	incr.Each(b.own, "merge listeners", b.mergeListeners)
	incr.EachBucket(b.targets.byNumber, "reserve target port", b.reserveTargetPort)
	incr.Each(b.gateways, "claim ports", b.claimPorts)
	incr.Each(b.policyUnits, "backend tls policy", b.readPolicy)
	incr.Each(b.routeUnits, "route of gateway", b.readRoute).Metered(ledger.ObjectKey.Compare).Recover(b.panicked)
	return b
}

func (b *Binder) addIndexes() {
	b.foreignIn = incr.IndexBy(b.foreignUnits, func(k ledger.ObjectKey, _ routing.Unit) projector.Place { return projector.PlaceOf(k) }, byKey)
	b.foreignFor = incr.NewIndex(b.foreignUnits, foreignKeys, byKey)
	b.unservedIn = incr.IndexBy(b.unserved, func(k ledger.ObjectKey, _ unserved) projector.Place { return projector.PlaceOf(k) }, olderUnservedFirst)
	b.guardsOf = incr.NewIndex(b.guards, guardedHosts, byKey)
	b.gatewayCopies = incr.IndexBy(b.gatewayUnits, withoutCluster, byKey)
	b.wideSets = incr.IndexSome(b.setUnits, wideSetOf, byKey)
	b.setCopies = incr.IndexBy(b.setUnits, withoutCluster, byKey)
	b.offersOf = incr.IndexBy(b.offers, withoutCluster, newestFirst)
	b.classesIn = incr.IndexBy(b.classes, func(k ledger.ObjectKey, _ class) ledger.ClusterName { return k.Cluster }, byKey)
	b.namesakes = incr.IndexSome(b.parents, func(k ledger.ObjectKey, p parent) (ledger.ObjectKey, bool) {
		return keyIn(k.Cluster, k.Kind, "", k.Name), p.ours
	}, byKey)
	b.setsOf = incr.IndexBy(b.sets, func(_ ledger.ObjectKey, s listenerSet) ledger.ObjectKey { return s.gateway }, olderSetFirst)
	b.claimsTo = incr.IndexBy(b.claims,
		func(k portKey, _ tenancy.PortClaim) gateway.Port { return k.target },
		func(x, y *incr.Entry[portKey, tenancy.PortClaim]) int { return x.Value.Compare(y.Value) })
	b.policiesOf = incr.NewIndex(b.policies, targetsOfPolicy, olderPolicyFirst)
	b.ancestorsOf = incr.IndexBy(b.policyUses,
		func(k policyUse, _ struct{}) ledger.ObjectKey { return k.policy },
		func(x, y *incr.Entry[policyUse, struct{}]) int {
			return cmp.Or(x.Key.gateway.Compare(y.Key.gateway), x.Key.route.Compare(y.Key.route))
		})
	b.streamRoutesIn = incr.IndexSome(b.routes, func(k ledger.ObjectKey, _ *route) (projector.Place, bool) {
		return projector.PlaceOf(k), !gateway.RoutesRequests(k.Kind)
	}, byKey)
	b.attachedTo = incr.IndexBy(b.attachments,
		func(k attachment, _ struct{}) listenerName { return k.listener },
		func(x, y *incr.Entry[attachment, struct{}]) int { return x.Key.route.Compare(y.Key.route) })
	b.openOf = incr.IndexBy(b.open,
		func(_ openKey, l openListener) listenerID { return l.id },
		func(x, y *incr.Entry[openKey, openListener]) int {
			return cmp.Compare(x.Key.socket.Name(), y.Key.socket.Name())
		})
	b.entriesOf = incr.IndexBy(b.entries, func(_ entryKey, e entry) routing.UnitKey { return e.listener.Value() }, compareEntries)
	b.streamsAt = incr.IndexBy(b.streams, func(k streamKey, _ stream) inlet { return k.inlet }, compareStreams)
}

// BindAfter adds the rules that serve Gateways on the ports that another binder leaves. That binder must have added its
// rules, including the quota for routing.RoleRule.
func (b *Binder) BindAfter(n Neighbour) {
	b.neighbour = n
	incr.Each(b.charged, "admit route", b.admitRoute).Recover(b.panicked)
	incr.EachBucket(b.unservedIn, "close routes", b.closeInPlace)
	incr.Each(b.policies, "report backend tls policy", b.reportPolicy)
	incr.EachBucket(b.attachedTo, "count routes", b.countRoutes)
	incr.EachBucket(b.claimsTo, "port of gateways", b.bindPort)
	each := incr.IndexBy(b.gateways, func(k ledger.ObjectKey, _ *resolvedGateway) ledger.ObjectKey { return k }, byKey) // a table has one rule
	incr.EachBucket(each, "service of gateway", b.requestService)
	incr.Each(b.protected, "guards of route", b.putGuards).Recover(b.panicked)
	incr.Each(b.routes, "serve route", b.serveRoute).Recover(b.panicked)
	incr.EachBucket(b.offersOf, "copies of route", b.serveCopies)
	incr.Each(b.hosts, "host of listener", b.bindHost)
	incr.EachBucket(b.streamsAt, "inlet", b.bindInlet)
}

// Take takes the units of an object of Gateway API. It must be called within a rule.
func (b *Binder) Take(units []routing.Unit) {
	for _, u := range units {
		if version, ok := u.Unserved().(*gateway.Route); ok {
			b.unserved.Put(u.Key.Object, unserved{version, u.Digest, u.FirstPosition})
		}
		switch u.Resource.(type) {
		case *gateway.ForeignPolicy:
			b.foreignUnits.Put(u.Key.Object, u)
		case *gateway.Class:
			b.classUnits.Put(u.Key.Object, u)
		case *gateway.Gateway:
			b.gatewayUnits.Put(u.Key.Object, u)
		case *gateway.TargetPort:
			b.targets.units.Put(u.Key.Object, u)
		case *gateway.ListenerSet:
			b.setUnits.Put(u.Key.Object, u)
		case *gateway.Route:
			b.routeUnits.Put(u.Key.Object, &routeVersion{digest: u.Digest, first: u.FirstPosition, decoded: &u})
		case *gateway.TLSPolicy:
			b.policyUnits.Put(u.Key.Object, u)
		}
	}
}

// Contributors returns the routes of a listener, and the policies of its class. A whole Gateway, which owns ports and chains, has
// no routes.
func (b *Binder) Contributors(owner routing.UnitKey) (keys []ledger.ObjectKey) {
	if g, ok := b.own.Peek(owner.Object); ok {
		keys = slices.Concat(g.policies.classRoutes, g.policies.classPorts).Keys()
	}
	for _, e := range b.entriesOf.Bucket(owner) {
		keys = append(keys, e.Key.route)
	}
	return keys
}

func byKey[V any](a, b *incr.Entry[ledger.ObjectKey, V]) int { return a.Key.Compare(b.Key) }

func sameUnit(a, b routing.Unit) bool {
	return a.Digest == b.Digest && a.FirstPosition == b.FirstPosition
}

func (b *Binder) panicked(k ledger.ObjectKey, recovered any) {
	b.stages.Reports.Panicked(routing.KeyOf(k), recovered)
}

// report adds findings on an object, and rejects it if one of them is an error.
func (b *Binder) report(k ledger.ObjectKey, found ...projector.Finding) {
	if slices.ContainsFunc(found, func(f projector.Finding) bool { return f.Severity == projector.Error }) {
		b.stages.Reports.Reject(routing.KeyOf(k), found...)
		return
	}
	b.stages.Reports.Add(routing.KeyOf(k), found...)
}

// note reports the findings in notes on the object k, and adds their conditions to part, such as a listener's status.
func (b *Binder) note(k ledger.ObjectKey, part projector.Outcome, notes gateway.Notes) {
	b.report(k, notes.Findings...)
	part.Conditions = notes.Conditions
	b.stages.Reports.AddOutcomes(k, part)
}

// unmet returns a condition that is false.
func unmet[T, R ~string](condition T, reason R, text message.Text) projector.Condition {
	return projector.Condition{Type: string(condition), Reason: string(reason), Message: text}
}

func putOnce[K comparable](t *incr.Table[K, struct{}], k K) {
	if !t.Written(k) {
		t.Put(k, struct{}{})
	}
}

// partOf returns the key of a listener or a rule.
func partOf(k ledger.ObjectKey, field string) routing.UnitKey {
	key := routing.KeyOf(k)
	key.Field = field
	return key
}

// keyIn returns the key of an object of Gateway API in a cluster.
func keyIn(cluster ledger.ClusterName, kind, namespace, name string) ledger.ObjectKey {
	return ledger.ObjectKey{Cluster: cluster, Group: gateway.APIGroup, Kind: kind, Namespace: namespace, Name: name}
}

// falseFirst orders booleans.
func falseFirst(a, b bool) int { return cmp.Compare(oneIf(a), oneIf(b)) }

func oneIf(is bool) int {
	if is {
		return 1
	}
	return 0
}
