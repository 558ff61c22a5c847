package objects

import (
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/bind/tenancy"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/internal/report"
	"github.com/chancery-dev/chancery/projector/routing"
)

// Reader decodes the objects of all APIs.
type Reader interface {
	// Decode decodes one version of an object.
	Decode(o *projector.Object, ambassadorID string) routing.Decoded
	// Role returns the role that an object has if it is a single resource, without decoding it.
	Role(k ledger.ObjectKey) (role routing.Role, ok bool)
}

// Sink receives the resources of objects. Its methods are called within a rule, and may write rows.
type Sink interface {
	// Take receives those resources of an object that are meant for this install.
	Take(k ledger.ObjectKey, units []routing.Unit)
	// Unreadable is called for an object that has a role, but no version that can be decoded.
	Unreadable(k ledger.ObjectKey, role routing.Role)
}

// Store has the objects of a compile.
type Store struct {
	// Sink must be set before the graph is updated.
	Sink Sink
	// BackendSettings must be set then too. It answers for View.BackendSettings.
	BackendSettings func(backend ledger.ObjectKey, port string) routing.BackendSettings

	g       *incr.Graph
	reader  Reader
	tenants *tenancy.Rules
	reports *report.Reports

	// The inputs.
	slots *incr.Table[ledger.ObjectKey, slot]
	gone  *incr.Table[ledger.ObjectKey, projector.Departed] // deleted Secrets

	services       *incr.Table[objectName, *routing.Service]
	addresses      *incr.Table[objectName, string] // separate, so that a new address reruns only the rules for upstreams
	imports        *incr.Table[objectName, *routing.Service]
	exports        *incr.Table[objectName, struct{}]
	secrets        *incr.Table[objectName, *routing.Secret]
	anchors        *incr.Table[objectName, routing.Anchors]        // of ConfigMaps
	configs        *incr.Table[objectName, map[string]string]      // of ConfigMaps
	namespaces     *incr.Table[projector.Place, map[string]string] // their labels
	classes        *incr.Table[objectName, routing.Class]
	defaultClasses *incr.Index[ledger.ClusterName, objectName, routing.Class]
	grants         *incr.Table[ledger.ObjectKey, []*grant]
	grantsIn       *incr.Index[projector.Place, ledger.ObjectKey, []*grant]

	departed     *incr.Table[objectName, departedRow]
	departedUses *incr.Table[departedUse, ledger.Digest]
}

// objectName identifies an object by cluster, namespace and name, in a table whose objects are all of one kind.
type objectName struct {
	cluster         ledger.ClusterName
	namespace, name string
}

// New returns a Store without objects, and adds its rules to the graph.
func New(g *incr.Graph, reader Reader, tenants *tenancy.Rules, reports *report.Reports) *Store {
	st := &Store{
		g: g, reader: reader, tenants: tenants, reports: reports,

		slots:        incr.NewTable[ledger.ObjectKey](g, "slots", sameSlot),
		gone:         incr.NewTable[ledger.ObjectKey](g, "deleted secrets", sameDeparted),
		services:     incr.NewTable[objectName](g, "services", incr.DeepEqual[*routing.Service]),
		addresses:    incr.NewTable[objectName](g, "addresses", incr.Equal[string]),
		imports:      incr.NewTable[objectName](g, "service imports", incr.DeepEqual[*routing.Service]),
		exports:      incr.NewTable[objectName](g, "service exports", incr.Equal[struct{}]),
		secrets:      incr.NewTable[objectName](g, "secrets", incr.DeepEqual[*routing.Secret]),
		anchors:      incr.NewTable[objectName](g, "trust anchors", incr.Equal[routing.Anchors]),
		configs:      incr.NewTable[objectName](g, "settings in ConfigMaps", incr.DeepEqual[map[string]string]),
		namespaces:   incr.NewTable[projector.Place](g, "namespaces", incr.DeepEqual[map[string]string]),
		classes:      incr.NewTable[objectName](g, "classes", incr.Equal[routing.Class]),
		grants:       incr.NewTable[ledger.ObjectKey](g, "reference grants", incr.DeepEqual[[]*grant]),
		departed:     incr.NewTable[objectName](g, "read deleted secrets", incr.DeepEqual[departedRow]),
		departedUses: incr.NewTable[departedUse](g, "deleted secret uses", incr.Equal[ledger.Digest]),
	}
	st.defaultClasses = incr.IndexSome(st.classes,
		func(k objectName, c routing.Class) (ledger.ClusterName, bool) { return k.cluster, c.Default },
		func(a, b *incr.Entry[objectName, routing.Class]) int { return strings.Compare(a.Key.name, b.Key.name) })
	st.grantsIn = incr.IndexBy(st.grants,
		func(k ledger.ObjectKey, _ []*grant) projector.Place { return projector.PlaceOf(k) },
		func(a, b *incr.Entry[ledger.ObjectKey, []*grant]) int { return a.Key.Compare(b.Key) })
	st.slots.Watch(func(k ledger.ObjectKey, _, _ *incr.Entry[ledger.ObjectKey, slot]) { reports.Touch(k) })

	incr.Each(st.slots, "decode", st.decode).Recover(func(k ledger.ObjectKey, recovered any) {
		reports.Panicked(routing.KeyOf(k), recovered)
	})
	incr.Each(st.gone, "deleted secret", st.readDeparted)
	return st
}

// Keys returns the keys of all objects, sorted.
func (st *Store) Keys() []ledger.ObjectKey {
	keys := make([]ledger.ObjectKey, 0, st.slots.Len())
	for k := range st.slots.All() {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, ledger.ObjectKey.Compare)
	return keys
}

// Source returns the digest of an object's source, which is zero for a deleted object that is held. ok
// is false for an unknown object.
func (st *Store) Source(k ledger.ObjectKey) (digest ledger.Digest, ok bool) {
	s, _ := st.slots.Get(k)
	if s.source != nil {
		digest = s.source.Digest
	}
	return digest, s.known()
}

// Exists reports whether a version of an object is selected.
func (st *Store) Exists(k ledger.ObjectKey) bool {
	s, _ := st.slots.Get(k)
	return s.selected() != nil
}

// Exported reports whether a cluster exports a Service.
func (st *Store) Exported(cluster ledger.ClusterName, service routing.NamespacedName) bool {
	_, ok := st.exports.Get(objectName{cluster, service.Namespace, service.Name})
	return ok
}

// Address returns the address of a Service, or "" if it has none.
func (st *Store) Address(cluster ledger.ClusterName, service routing.NamespacedName) string {
	address, _ := st.addresses.Get(objectName{cluster, service.Namespace, service.Name})
	return address
}
