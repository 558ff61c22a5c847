package objects

import (
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Shared reports whether an object is in a namespace that the clusters of its fleet share.
func (st *Store) Shared(k ledger.ObjectKey) bool {
	return st.tenants.Settings().Shares(k.Cluster, k.Namespace)
}

// Precedence returns the precedence of an object among its copies. version is the digest of its selected version, or of its
// last good one: an edit that is rejected gains no precedence.
func (st *Store) Precedence(k ledger.ObjectKey, version ledger.Digest) projector.Precedence {
	s, _ := st.slots.Get(k)
	for _, o := range []*projector.Object{s.selected(), s.good} {
		if o != nil && o.Digest == version {
			return o.Precedence()
		}
	}
	return projector.Precedence{}
}
