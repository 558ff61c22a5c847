package routing

import (
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// An object that a cluster deleted suspiciously is compiled like one that exists, until its deletion is
// approved (projector.Deletions). It yields to an existing object with the same claim.

// Deleted reports whether the object with this FirstPosition is such an object.
func Deleted(first ledger.Position) bool {
	_, is := projector.Deleted(first)
	return is
}
