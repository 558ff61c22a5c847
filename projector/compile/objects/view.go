package objects

import (
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
)

// View lets a resource look up objects in its cluster. The running rule depends on each object that it looks
// up.
type View struct {
	store   *Store
	cluster ledger.ClusterName

	// The version of the object that is being read. by is nil for none.
	by      *ledger.ObjectKey
	version ledger.Digest
	kept    bool // this is a last good version, served in place of a rejected one
}

// In returns the view of a cluster.
func (st *Store) In(cluster ledger.ClusterName) View { return View{store: st, cluster: cluster} }

// For returns the view for reading a unit.
func (st *Store) For(u *routing.Unit) View {
	return View{store: st, cluster: u.Key.Object.Cluster, by: new(u.Key.Object), version: u.Digest}
}

// ForLastGood returns the view for reading the last good version of an object.
func (st *Store) ForLastGood(good *projector.Object) View {
	return View{store: st, cluster: good.Key.Cluster, by: &good.Key, version: good.Digest, kept: true}
}

// Settings returns the settings of the install.
func (v View) Settings() projector.Settings { return v.store.tenants.Settings() }

// Cluster returns the name of the cluster.
func (v View) Cluster() string { return string(v.cluster) }

// Namespace returns the namespace of the object that is being read, or "" for the view of a cluster.
func (v View) Namespace() string {
	if v.by == nil {
		return ""
	}
	return v.by.Namespace
}

// Class returns the class with a name, if it belongs to this install. For routing.DefaultClass it returns a
// default class.
func (v View) Class(name string) (routing.Class, bool) {
	if name != routing.DefaultClass {
		return v.store.classes.Get(objectName{cluster: v.cluster, name: name})
	}
	if all := v.store.defaultClasses.Bucket(v.cluster); len(all) > 0 {
		return all[0].Value, true
	}
	return routing.Class{}, false
}

// NamespaceLabels returns the labels of a Namespace. ok is false if they are unknown.
func (v View) NamespaceLabels(name string) (labels map[string]string, ok bool) {
	return v.store.namespaces.Get(projector.Place{Cluster: v.cluster, Namespace: name})
}

// Service returns a Service.
func (v View) Service(namespace, name string) (*routing.Service, bool) {
	return v.store.services.Get(objectName{v.cluster, namespace, name})
}

// FleetHasService reports whether any cluster of the fleet has a Service.
func (v View) FleetHasService(namespace, name string) bool {
	members := []projector.Member{{Cluster: v.cluster}}
	if fleet := v.Settings().Federation(v.cluster); fleet != nil {
		members = fleet.Members
	}
	return slices.ContainsFunc(members, func(m projector.Member) bool {
		_, exists := v.store.In(m.Cluster).Service(namespace, name)
		return exists
	})
}

// BackendSettings returns what policies set for a port of a Service or a ServiceImport.
func (v View) BackendSettings(kind, namespace, name, port string) routing.BackendSettings {
	return v.store.BackendSettings(ledger.ObjectKey{Cluster: v.cluster, Kind: kind, Namespace: namespace, Name: name}, port)
}

// Anchors returns the trust anchors of a ConfigMap. ok is false if it does not exist.
func (v View) Anchors(namespace, name string) (anchors routing.Anchors, ok bool) {
	return v.store.anchors.Get(objectName{v.cluster, namespace, name})
}

// Config returns routing.Decoded.Config of a ConfigMap. ok is false if it does not exist, or cannot be read.
func (v View) Config(namespace, name string) (config map[string]string, ok bool) {
	return v.store.configs.Get(objectName{v.cluster, namespace, name})
}

// Import returns a ServiceImport.
func (v View) Import(namespace, name string) (*routing.Service, bool) {
	return v.store.imports.Get(objectName{v.cluster, namespace, name})
}

// Secret returns a Secret. If it was deleted, objects that referred to it before get its last good
// version. Objects that referred to it only later, or only in versions that were never good, do
// not.
func (v View) Secret(namespace, name string) (*routing.Secret, bool) {
	st, at := v.store, objectName{v.cluster, namespace, name}
	if s, ok := st.secrets.Get(at); ok || v.by == nil {
		return s, ok
	}
	row, ok := st.departed.Get(at)
	if !ok {
		return nil, false
	}
	_, referred := slices.BinarySearchFunc(row.by, *v.by, ledger.ObjectKey.Compare)
	if !referred && !v.kept && !v.replacesSource() {
		return nil, false
	}
	use := departedUse{object: row.object, node: st.g.Node()}
	if use.node != 0 && !st.departedUses.Written(use) {
		st.departedUses.Put(use, row.digest)
	}
	return row.secret, true
}

// replacesSource reports whether the version being read is served in place of its object's source: it is held, or it is the
// last good version of a source that cannot be decoded. For a held version only the hold matters, so that the result follows
// from what a revision records.
func (v View) replacesSource() bool {
	s, _ := v.store.slots.Get(*v.by)
	if s.source != nil && s.source.Digest == v.version {
		return false
	}
	if s.isHeld && s.held != nil && s.held.Digest == v.version {
		return true
	}
	return s.good != nil && s.good.Digest == v.version && s.source != nil
}
