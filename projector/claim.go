package projector

import (
	"cmp"

	"github.com/chancery-dev/chancery/ledger"
)

// Claim is something that one tenant of a cluster wants to have: a hostname, a path below one, a
// port. Package routing defines the kinds of claims.
type Claim struct {
	Cluster ledger.ClusterName
	Tenant  string // a namespace, or what the operator calls several
	What    string
}

// Standing is the age of a claim. The zero Standing belongs to founders: the objects that existed
// when the cluster was first read completely. Emissary's rules apply among founders.
type Standing struct {
	// Since is the event that made the claim, or the sync in which it came.
	Since ledger.Position
	// Created is the creationTimestamp of the object, which orders what came in one sync.
	Created string
	// Later are the objects that joined the claim after it was made, in order: the first MaxLater.
	Later []ledger.ObjectKey
	// Known distinguishes a founder's claim from one that has ended, once its cluster has ended
	// claims.
	Known bool
}

// MaxLater bounds Standing.Later. Shares are whole percents, so more Mappings with one match get no requests.
const MaxLater = 100

// Founder reports whether the claim is a founder's.
func (s Standing) Founder() bool { return s.Since == 0 }

// Zero reports whether the claim belongs to a founder alone, like a claim without a Standing.
func (s Standing) Zero() bool { return s.Founder() && len(s.Later) == 0 && !s.Known }

// Compare orders standings: the older is less.
func (s Standing) Compare(o Standing) int {
	return cmp.Or(cmp.Compare(s.Since, o.Since), cmp.Compare(s.Created, o.Created))
}
