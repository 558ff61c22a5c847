package hub

import (
	"fmt"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Deletions returns, in order of their objects, the pending deletions of what is served.
func (i Inside) Deletions() []projector.Deletion {
	return slices.DeleteFunc(i.Objects.Deletions().Pending(), func(d projector.Deletion) bool { return i.displaced(d.Object.Key) })
}

// displaced reports whether nothing is served of an object whose deletion is pending. Another one has its
// place, such as a Listener on the same port.
func (i Inside) displaced(k ledger.ObjectKey) bool {
	r, ok := i.Compiler.Report(k)
	if !ok || r.State != projector.Rejected || !r.Serving.IsZero() {
		return ok && r.State == projector.Ignored
	}
	// These kinds may be rejected in part, and served in part.
	return k.Kind != "Ingress" && k.Kind != "Service" && (k.Kind != "Host" || slices.ContainsFunc(r.Findings, func(f projector.Finding) bool { return f.Other != nil }))
}

// withDisplaced returns the objects and those that they displaced, whose deletions are pending as well.
// They would be served in their place.
func (i Inside) withDisplaced(objects []ledger.ObjectKey) []ledger.ObjectKey {
	leaves := map[ledger.ObjectKey]bool{}
	for _, k := range objects {
		leaves[k] = true
	}
	pending := i.Objects.Deletions().Pending()
	for more := true; more; {
		more = false
		for _, d := range pending {
			k := d.Object.Key
			if leaves[k] || !i.displaced(k) {
				continue
			}
			r, _ := i.Compiler.Report(k)
			if slices.ContainsFunc(r.Findings, func(f projector.Finding) bool { return f.Other != nil && leaves[*f.Other] }) {
				leaves[k], more = true, true
			}
		}
	}
	return slices.SortedFunc(maps.Keys(leaves), ledger.ObjectKey.Compare)
}

// maxNamedDeletions bounds the objects that an approval names. A larger one is of all deletions up to a
// position.
const maxNamedDeletions = 5000

func (h *Hub) prepareDeletions(f *federation.FleetState, r ApproveDeletionsRequest) (waiter, error) {
	in, _ := h.inside().Of(f.Name)
	pending, newest := map[ledger.ClusterName][]ledger.ObjectKey{}, ledger.Position(0)
	asked := map[ledger.ObjectKey]bool{}
	for _, k := range r.Objects {
		asked[k] = true
	}
	for _, d := range in.Deletions() {
		k := d.Object.Key
		if r.Position > 0 && d.Position > r.Position || len(asked) > 0 && !asked[k] || r.Cluster != "" && r.Cluster != k.Cluster {
			continue
		}
		pending[k.Cluster] = append(pending[k.Cluster], k)
		newest = max(newest, d.Position)
	}
	clusters := slices.Sorted(maps.Keys(pending))
	switch {
	case len(clusters) > 1:
		return waiter{}, fmt.Errorf("several clusters have pending deletions; name one with --cluster: %v: %w", clusters, ErrRefused)
	case len(clusters) == 1:
		approved := pending[clusters[0]]
		body := projector.DeletionApproval{Cluster: clusters[0], Position: newest}
		if all := in.withDisplaced(approved); len(all) <= maxNamedDeletions {
			body.Objects, body.Position = all, in.Objects.Position()
		}
		n, names := len(approved), federation.SomeOf(approved)
		return waiter{
			decision: federation.Decision{Scope: ledger.InstallScope, Name: projector.DeletionApprovalDecision, Body: body},
			summary:  "the deletion of " + names,
			answer:   Answer{Objects: n, Message: fmt.Sprintf("%s %s approved: %s", federation.Count(n, "deletion"), isAre(n), names)},
		}, nil
	case r.Cluster != "" || len(r.Objects) > 0:
		return waiter{}, fmt.Errorf("no such deletion is pending; see chancery get --state deleted: %w", ErrRefused)
	case in.Lost != nil:
		return waiter{}, fmt.Errorf("no deletion is pending; changes wait because the ledger lost records, see chancery resume: %w", ErrRefused)
	}
	return waiter{}, fmt.Errorf("no deletion is pending: %w", ErrRefused)
}
