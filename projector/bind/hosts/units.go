package hosts

import (
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/routing"
)

// units is the stage that files the decoded resources of this install in one table for each role.
type units struct {
	*env

	templates *incr.Table[ledger.ObjectKey, []routing.Unit] // of objects that are more than one resource
	made      *incr.Table[routing.UnitKey, struct{}]        // resources inside an object of another kind
	madeNamed *incr.Index[identity, routing.UnitKey, struct{}]

	hostSetters  *unitTable
	hostSettings *incr.Table[tenantHostname, routing.HostSettings]

	hostUnits  *incr.Table[unitID, unitRow]
	hostsIn    *incr.Index[named, unitID, unitRow]    // by namespace
	explicit   *incr.Table[routing.UnitKey, struct{}] // Hosts that end the default Host, usable or not
	explicitIn *incr.Index[ledger.ClusterName, routing.UnitKey, struct{}]

	ruleUnits *incr.Table[routing.UnitKey, unitRow]
	inlineIn  *incr.Index[ledger.ClusterName, routing.UnitKey, unitRow] // rules that are parts of an object
	grpc      *incr.Table[routing.UnitKey, grpcRow]
	grpcNamed *incr.Index[named, routing.UnitKey, grpcRow]

	// Of these there are few.
	modules        *unitTable
	resolvers      *unitTable
	consulUnits    *unitTable // resolvers as well
	tlsUnits       *unitTable
	listenerUnits  *unitTable
	tcpUnits       *unitTable
	policyUnits    *unitTable
	guardUnits     *incr.Table[guardKey, routing.Unit]
	unusableTLS    *incr.Table[guardKey, struct{}] // TLSContexts of which no version is served
	unusableNamed  *incr.Index[named, guardKey, struct{}]
	modulesOf      *incr.Index[ledger.ClusterName, routing.UnitKey, routing.Unit]
	resolversNamed *incr.Index[named, routing.UnitKey, routing.Unit]
	policiesOf     *incr.Index[policyKey, routing.UnitKey, routing.Unit]
}

type unitTable = incr.Table[routing.UnitKey, routing.Unit]

// identity is the kind and name of a resource, which may be an object of its own or be embedded in another.
type identity struct {
	cluster               ledger.ClusterName
	kind, namespace, name string
}

func identityOf(k routing.UnitKey) identity {
	return identity{k.Object.Cluster, k.Kind, k.Namespace, k.Name}
}

// unitRow is a Host or a rule that has been decoded but not yet read. If it is a whole object, it is freed once it is read.
type unitRow struct {
	digest ledger.Digest
	first  ledger.Position
	unit   *transient[routing.Unit]
}

// transient holds a value that is freed to save memory, and made again if it is needed. v is nil while it is freed.
type transient[T any] struct{ v *T }

func (r unitRow) equal(o unitRow) bool {
	if r.unit.v != nil && o.unit.v != nil {
		return sameUnit(*r.unit.v, *o.unit.v)
	}
	return r.digest == o.digest && r.first == o.first
}

func rowOf(u routing.Unit) unitRow {
	return unitRow{u.Digest, u.FirstPosition, &transient[routing.Unit]{&u}}
}

// grpcRow is a Mapping that says its upstream speaks gRPC.
type grpcRow struct {
	cluster string // routing.Unit.GRPC
	founder bool
}

func sameUnit(a, b routing.Unit) bool {
	sameVersion := a.Key == b.Key && a.Role == b.Role && a.Digest == b.Digest && a.FirstPosition == b.FirstPosition
	// The parts of a template depend on other objects too, such as its class.
	return sameVersion && (a.Part == "" || incr.DeepEqual(a.Resource, b.Resource))
}

func newUnits(e *env) *units {
	few := func(name string) *unitTable { return incr.NewTable[routing.UnitKey](e.g, name, sameUnit) }
	us := &units{
		env:       e,
		templates: incr.NewTable[ledger.ObjectKey](e.g, "templates", func(a, b []routing.Unit) bool { return slices.EqualFunc(a, b, sameUnit) }),
		made:      incr.NewTable[routing.UnitKey](e.g, "made units", incr.Equal[struct{}]),
		hostUnits: incr.NewTable[unitID](e.g, "hosts", unitRow.equal),
		explicit:  incr.NewTable[routing.UnitKey](e.g, "explicit hosts", incr.Equal[struct{}]),
		ruleUnits: incr.NewTable[routing.UnitKey](e.g, "rules", unitRow.equal),
		grpc:      incr.NewTable[routing.UnitKey](e.g, "grpc rules", incr.Equal[grpcRow]),

		modules:       few("modules"),
		resolvers:     few("resolvers"),
		consulUnits:   few("consul resolvers"),
		tlsUnits:      few("tls contexts"),
		listenerUnits: few("listeners"),
		tcpUnits:      few("tcp mappings"),
		policyUnits:   few("policies"),
		guardUnits:    incr.NewTable[guardKey](e.g, "guards", sameUnit),
		unusableTLS:   incr.NewTable[guardKey](e.g, "unusable tls contexts", incr.Equal[struct{}]),
	}
	us.unusableNamed = incr.IndexBy(us.unusableTLS, func(k guardKey, v struct{}) named { return nameOf(k.unit, v) }, byGuardKey)
	us.madeNamed = incr.IndexBy(us.made, func(k routing.UnitKey, _ struct{}) identity { return identityOf(k) }, byUnit)
	us.hostsIn = incr.IndexBy(us.hostUnits, func(k unitID, _ unitRow) named { return namespaceOf(k.Value().Object) }, byHost)
	us.explicitIn = incr.IndexBy(us.explicit, clusterOf, byUnit)
	us.inlineIn = incr.IndexSome(us.ruleUnits, func(k routing.UnitKey, _ unitRow) (ledger.ClusterName, bool) {
		return k.Object.Cluster, k.Field != ""
	}, byUnit)
	us.grpcNamed = incr.IndexBy(us.grpc, func(k routing.UnitKey, r grpcRow) named { return named{k.Object.Cluster, r.cluster} }, byUnit)
	us.modulesOf = incr.IndexBy(us.modules, clusterOf, byUnit)
	us.resolversNamed = incr.IndexBy(us.resolvers, nameOf, byUnit)
	us.policiesOf = incr.IndexBy(us.policyUnits, func(k routing.UnitKey, u routing.Unit) policyKey { return policyKey{k.Object.Cluster, u.Role} }, byUnit)

	us.shareHostSettings()
	incr.Each(us.templates, "template", us.expand).Recover(func(k ledger.ObjectKey, recovered any) {
		us.reports.Panicked(routing.KeyOf(k), recovered)
	})
	return us
}

// take files the resource of a plain object by its role. It leaves objects with templates or several resources to expand.
func (us *units) take(k ledger.ObjectKey, units []routing.Unit) {
	if len(units) == 1 && units[0].Key.Own() && units[0].Role != routing.RoleTemplate {
		us.putUnit(units[0])
		return
	}
	us.templates.Put(k, units)
	for _, u := range units {
		if _, ok := u.Resource.(routing.HostSetter); ok {
			us.hostSetters.Put(u.Key, u)
		}
	}
}

func (us *units) putUnit(u routing.Unit) {
	if u.Role != routing.RoleGuard && us.tenants.Oversteps(u) {
		us.close(u)
		return
	}
	// An object may have the same kind and name as a part of another one, or as an embedded one.
	if (u.Key.Kind != u.Key.Object.Kind || projector.Embedded(u.Key.Object)) && u.Role != routing.RoleGuard {
		us.made.Put(u.Key, struct{}{})
	}
	switch u.Role {
	case routing.RoleHost:
		us.hostUnits.Put(incr.Intern(u.Key), rowOf(u))
		us.endImplied(u.Key)
	case routing.RoleRule:
		us.ruleUnits.Put(u.Key, rowOf(u))
		if u.GRPC != "" {
			us.grpc.Put(u.Key, grpcRow{u.GRPC, us.tenants.In(u.Key.Object.Cluster).Founded(u)})
		}
	case routing.RoleGuard:
		us.putGuard(u)
	case routing.RoleConsul:
		us.consulUnits.Put(u.Key, u)
		us.resolvers.Put(u.Key, u)
	default:
		us.tableOf(u.Role).Put(u.Key, u)
	}
}

// tableOf returns the table for the units of a role other than RoleHost, RoleRule and RoleGuard.
func (us *units) tableOf(r routing.Role) *unitTable {
	switch r { //nolint:exhaustive // the others are policies
	case routing.RoleDefaults:
		return us.modules
	case routing.RoleResolver, routing.RoleConsul:
		return us.resolvers
	case routing.RoleTLS:
		return us.tlsUnits
	case routing.RoleListener:
		return us.listenerUnits
	case routing.RoleTCP:
		return us.tcpUnits
	}
	return us.policyUnits
}

// endImplied records that a Host ends its cluster's default Host, if it may affect all tenants (tenancy.View.General).
func (us *units) endImplied(host routing.UnitKey) {
	if us.tenants.In(host.Object.Cluster).General(host) {
		us.explicit.Put(host, struct{}{})
	}
}

// unit returns the Host or rule of a row. A whole object is freed by the first call, and decoded again by later ones.
func (us *units) unit(k routing.UnitKey, r unitRow) routing.Unit {
	if u := r.unit.v; u != nil {
		if k.Own() {
			r.unit.v = nil
		}
		return *u
	}
	u := us.objects.DecodeAgain(k.Object, r.digest)
	u.FirstPosition = r.first
	return u
}

// effectiveUnit returns the key of the unit that takes effect among all with u's kind and name. That is the last by key.
func (us *units) effectiveUnit(u routing.Unit) routing.UnitKey {
	last := u.Key
	if u.Key.Field != "" && u.Key.Kind == u.Key.Object.Kind {
		return last // a part has no name of its own
	}
	for _, e := range us.madeNamed.Bucket(identityOf(u.Key)) {
		if e.Key.Compare(last) > 0 {
			last = e.Key
		}
	}
	if own := u.OwnKey(); own.Compare(last) > 0 && us.has(own, u.Role) {
		last = own
	}
	return last
}

func (us *units) has(k routing.UnitKey, r routing.Role) (has bool) {
	switch r {
	case routing.RoleHost:
		_, has = us.hostUnits.Get(incr.Intern(k))
	case routing.RoleRule:
		_, has = us.ruleUnits.Get(k)
	default:
		_, has = us.tableOf(r).Get(k)
	}
	return has
}
