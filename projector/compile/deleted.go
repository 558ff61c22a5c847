package compile

import (
	"fmt"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
)

// What a cluster deleted suspiciously is compiled like what is there, until its deletion
// is approved (projector.Deletions). It yields to what is there and has the same claim.

// deletedButServed returns the remark on such an object. It takes out of it what must not
// be served on: Kubernetes gives the address of a deleted Service to another.
func deletedButServed(o *projector.Object, d *routing.Decoded) projector.Finding {
	if o.UID != "" {
		d.Service, d.Address = nil, ""
	}
	return projector.Finding{
		Code: projector.CodeDeleted, Severity: projector.Warning,
		Message: fmt.Sprintf("cluster %s deleted it; it is served until chancery approve %s", o.Key.Cluster, o.Key),
	}
}

// gone reports whether an object with this FirstPosition was deleted.
func gone(first ledger.Position) bool {
	_, is := projector.Deleted(first)
	return is
}

// partition parts what is there from what was deleted, by the FirstPosition of each.
func partition[T any](claims []T, first func(T) ledger.Position) (there, deleted []T) {
	isDeleted := func(c T) bool { return gone(first(c)) }
	if !slices.ContainsFunc(claims, isDeleted) {
		return claims, nil
	}
	for _, c := range claims {
		if isDeleted(c) {
			deleted = append(deleted, c)
		} else {
			there = append(there, c)
		}
	}
	return there, deleted
}

// yield leaves out what was deleted, unless that is all.
func yield[T any](claims []T, first func(T) ledger.Position) []T {
	there, deleted := partition(claims, first)
	if len(there) == 0 {
		return deleted
	}
	return there
}

func hostSince(e *entry[attachKey, routing.Attachment]) ledger.Position {
	return e.value.Host.FirstPosition
}
