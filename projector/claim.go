package projector

import (
	"cmp"

	"github.com/chancery-dev/chancery/ledger"
)

// Claim is something that one tenant of a cluster wants to have: a hostname, a path
// below one, a port. Package routing says what claims there are.
type Claim struct {
	Cluster ledger.ClusterName
	Tenant  string // a namespace, or what the operator calls several
	What    string
}

// Standing says how old a claim is. The zero Standing is that of founders: of what was
// there when the cluster was first read whole. Among founders Emissary's rules hold.
type Standing struct {
	// Since is the event that made the claim, or the sync in which it came.
	Since ledger.Position
	// Created is the creationTimestamp of the object, which orders what came in one sync.
	Created string
	// Later are the objects that joined the claim after it was made, in order: the first MaxLater.
	Later []ledger.ObjectKey
	// Known tells a founder's claim from one that has ended, once its cluster has such.
	Known bool
}

// MaxLater bounds Standing.Later. Shares are whole percents, so more Mappings with one match get no requests.
const MaxLater = 100

// Founder reports whether the claim is a founder's.
func (s Standing) Founder() bool { return s.Since == 0 }

// Zero reports whether the claim is a founder's alone, which is what a claim without a
// Standing is.
func (s Standing) Zero() bool { return s.Founder() && len(s.Later) == 0 && !s.Known }

// Compare orders standings: the older is less.
func (s Standing) Compare(o Standing) int {
	return cmp.Or(cmp.Compare(s.Since, o.Since), cmp.Compare(s.Created, o.Created))
}
