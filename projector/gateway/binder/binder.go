// Package binder decides what Gateways serve, by the rules of Gateway API. It is the binder for the objects that
// package gateway reads. Each stage reads only what the stages above it have written:
//
//	classes, Gateways    accepted listeners, certificates, claims to ports       gateways.go
//	  │
//	routes               attachment to listeners, backends, costs                routes.go, backends.go
//	  │
//	(the other binder, which takes the ports to which it has an older claim)
//	  │
//	ports                the Gateway that has each port  ──▶ bound.Socket, Chain  ports.go
//	  │
//	served routes        a run for each match            ──▶ bound.Use            serve.go
//	  │
//	hosts                the runs of a listener in order ──▶ bound.VirtualHost    hosts.go
//
// Each listener is one virtual host, which isolates it from the others. Its routes compare the hostname where
// theirs is narrower, so a route for many hostnames is written once. ADR 31 and ADR 32 have the decisions.
//
// The package is pure.
package binder

import (
	"cmp"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/compile/bound"
	"github.com/chancery-dev/chancery/projector/gateway"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/tenancy"
)

// Neighbour is the other binder of a compile.
type Neighbour interface {
	// PortHolder returns a resource that has a TCP port. ok is false if the port is left to Gateways.
	PortHolder(port uint32) (holder routing.UnitKey, ok bool)
	// Restricts reports whether its ports authenticate the requests of a cluster or restrict their addresses.
	Restricts(cluster ledger.ClusterName) bool
}

// Binder turns Gateways and HTTPRoutes into bound configuration.
type Binder struct {
	stages    compile.Stages
	http      ir.HTTP
	neighbour Neighbour
	targets   targets

	classUnits, gatewayUnits, routeUnits, policyUnits *incr.Table[ledger.ObjectKey, routing.Unit]
	policiesIn                                        *incr.Index[projector.Place, ledger.ObjectKey, routing.Unit]

	classes   *incr.Table[ledger.ObjectKey, bool] // of this installation: whether they are accepted
	classesIn *incr.Index[ledger.ClusterName, ledger.ObjectKey, bool]
	parents   *incr.Table[ledger.ObjectKey, parent]
	gateways  *incr.Table[ledger.ObjectKey, *resolvedGateway]
	claims    *incr.Table[portKey, tenancy.PortClaim]
	claimsTo  *incr.Index[uint32, portKey, tenancy.PortClaim] // the oldest first
	routes    *incr.Table[ledger.ObjectKey, *route]

	open      *incr.Table[openKey, struct{}] // the listeners that are served
	hosts     *incr.Table[bound.HostKey, routing.UnitKey]
	entries   *incr.Table[entryKey, entry]
	entriesOf *incr.Index[routing.UnitKey, entryKey, entry] // by listener, in the order in which they are tried
	noRoutes  *bound.Run
}

// New returns a Binder, and adds the rules that read its objects and claim ports. http has the settings of all
// connections. Call BindAfter before the graph is updated.
func New(c compile.Stages, http ir.HTTP) *Binder {
	g := c.Graph
	units := func(name string) *incr.Table[ledger.ObjectKey, routing.Unit] {
		return incr.NewTable[ledger.ObjectKey](g, name, sameUnit)
	}
	b := &Binder{
		stages: c, http: http, targets: newTargets(g), noRoutes: bound.NewRun("", 0, func() []ir.Route { return nil }),

		classUnits:   units("gateway classes"),
		gatewayUnits: units("gateways"),
		routeUnits:   units("http routes"),
		policyUnits:  units("backend tls policies"),
		classes:      incr.NewTable[ledger.ObjectKey](g, "read gateway classes", incr.Equal[bool]),
		parents:      incr.NewTable[ledger.ObjectKey](g, "parents", incr.DeepEqual[parent]),
		gateways:     incr.NewTable[ledger.ObjectKey](g, "resolved gateways", incr.DeepEqual[*resolvedGateway]),
		claims:       incr.NewTable[portKey](g, "claims of gateways", incr.Equal[tenancy.PortClaim]),
		routes:       incr.NewTable[ledger.ObjectKey](g, "attached http routes", incr.DeepEqual[*route]),
		open:         incr.NewTable[openKey](g, "open listeners", incr.Equal[struct{}]),
		hosts:        incr.NewTable[bound.HostKey](g, "hosts of listeners", incr.Equal[routing.UnitKey]),
		entries:      incr.NewTable[entryKey](g, "matches on listeners", incr.Equal[entry]),
	}
	b.policiesIn = incr.IndexBy(b.policyUnits,
		func(k ledger.ObjectKey, _ routing.Unit) projector.Place { return projector.PlaceOf(k) },
		byKey)
	b.classesIn = incr.IndexBy(b.classes, func(k ledger.ObjectKey, _ bool) ledger.ClusterName { return k.Cluster }, byKey)
	b.claimsTo = incr.IndexBy(b.claims,
		func(k portKey, _ tenancy.PortClaim) uint32 { return k.port },
		func(x, y *incr.Entry[portKey, tenancy.PortClaim]) int { return x.Value.Compare(y.Value) })
	b.entriesOf = incr.IndexBy(b.entries, func(_ entryKey, e entry) routing.UnitKey { return e.listener.Value() }, compareEntries)

	incr.Each(b.classUnits, "gateway class", b.readClass)
	incr.Each(b.policyUnits, "backend tls policy", b.reportPolicy)
	incr.Each(b.gatewayUnits, "gateway", b.readGateway).Recover(b.panicked)
	c.Tenants.AddQuota(routing.RoleListener)
	incr.Each(b.gateways, "claim ports", b.claimPorts)
	incr.Each(b.routeUnits, "http route", b.readRoute).Recover(b.panicked)
	return b
}

// BindAfter adds the rules that serve Gateways on the ports that another binder leaves. That binder must have added its
// rules, including the quota for routing.RoleRule.
func (b *Binder) BindAfter(n Neighbour) {
	b.neighbour = n
	incr.EachBucket(b.claimsTo, "port of gateways", b.bindPort)
	each := incr.IndexBy(b.gateways, func(k ledger.ObjectKey, _ *resolvedGateway) ledger.ObjectKey { return k }, byKey) // a table has one rule
	incr.EachBucket(each, "service of gateway", b.describeService)
	incr.Each(b.routes, "serve http route", b.serveRoute).Recover(b.panicked)
	incr.Each(b.hosts, "host of listener", b.bindHost)
}

// Take takes the units of an object of Gateway API. It must be called within a rule.
func (b *Binder) Take(units []routing.Unit) {
	for _, u := range units {
		switch u.Resource.(type) {
		case *gateway.Class:
			b.classUnits.Put(u.Key.Object, u)
		case *gateway.Gateway:
			b.gatewayUnits.Put(u.Key.Object, u)
		case *gateway.TargetPort:
			b.targets.units.Put(u.Key.Object, u)
		case *gateway.Route:
			b.routeUnits.Put(u.Key.Object, u)
		case *gateway.TLSPolicy:
			b.policyUnits.Put(u.Key.Object, u)
		}
	}
}

// Contributors returns the routes of a listener. A whole Gateway, which owns ports and chains, has none.
func (b *Binder) Contributors(owner routing.UnitKey) (routes []ledger.ObjectKey) {
	for _, e := range b.entriesOf.Bucket(owner) {
		routes = append(routes, e.Key.route)
	}
	return routes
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

// findingsOf returns what was found when a unit was decoded. Resources of Gateway API look nothing up by themselves.
func findingsOf(u routing.Unit) (found []projector.Finding, ok bool) {
	_, found, ok = u.Resource.Read(nil, u)
	return slices.Clone(found), ok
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
