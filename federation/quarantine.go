package federation

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// QuarantineDecision is the name of the decision with a Quarantine body.
const QuarantineDecision = "quarantine"

// Quarantine says which namespaces are in quarantine, because an Envoy refused a revision with their
// changes. Their newest changes are not served, so that those of others can be. They are tried a few
// at a time, each time in a new revision, until what Envoy refuses is found.
type Quarantine struct {
	Fleet ledger.FleetName `json:"fleet"`
	// Revision is the newest refused revision that was taken into account.
	Revision   uint64                 `json:"revision"`
	Namespaces []QuarantinedNamespace `json:"namespaces,omitempty"`
	// Refused has the versions of objects that were found to be refused. A Refusal without a digest
	// forgets those of an object.
	Refused map[ledger.ObjectKey]projector.Refusal `json:"refused,omitempty"`
	// Settings is set while the newest settings are not used.
	Settings *RefusedSettings `json:"settings,omitempty"`
}

// QuarantinedNamespace is a namespace of a cluster in quarantine.
type QuarantinedNamespace struct {
	Cluster   ledger.ClusterName `json:"cluster"`
	Namespace string             `json:"namespace"` // AllNamespaces means the whole cluster
	// After is the position of the newest change that is served.
	After ledger.Position `json:"after"`
	// Until is set once an Envoy refused an object of the namespace. All changes are tried apart from
	// others' until then.
	Until time.Time `json:"until,omitzero"`
}

// AllNamespaces stands for all other namespaces of a cluster, if MaxQuarantined are named already.
const AllNamespaces = "*"

// MaxQuarantined bounds the namespaces in quarantine that are named one by one.
const MaxQuarantined = 2000

// Of returns the namespace in quarantine that an object belongs to, or nil.
func (q *Quarantine) Of(k ledger.ObjectKey) *QuarantinedNamespace {
	for _, name := range []string{k.Namespace, AllNamespaces} {
		if i := slices.IndexFunc(q.Namespaces, func(n QuarantinedNamespace) bool { return n.Cluster == k.Cluster && n.Namespace == name }); i >= 0 {
			return &q.Namespaces[i]
		}
	}
	return nil
}

// Add puts the changes of a namespace after a position into quarantine.
func (q *Quarantine) Add(cluster ledger.ClusterName, namespace string, after ledger.Position) {
	if n := q.Of(ledger.ObjectKey{Cluster: cluster, Namespace: namespace}); n != nil {
		n.After = min(n.After, after)
		return
	}
	if len(q.Namespaces) >= MaxQuarantined {
		namespace = AllNamespaces
	}
	q.Namespaces = append(q.Namespaces, QuarantinedNamespace{Cluster: cluster, Namespace: namespace, After: after})
}

// Objects returns those of the objects whose newest version is in quarantine.
func (q *Quarantine) Objects(objects iter.Seq[*projector.Object]) map[ledger.ObjectKey]bool {
	out := map[ledger.ObjectKey]bool{}
	if len(q.Namespaces) == 0 {
		return out
	}
	type place struct {
		cluster   ledger.ClusterName
		namespace string
	}
	after := map[place]ledger.Position{}
	for _, n := range q.Namespaces {
		after[place{n.Cluster, n.Namespace}] = n.After
	}
	for o := range objects {
		pos, ok := after[place{o.Key.Cluster, o.Key.Namespace}]
		if !ok {
			pos, ok = after[place{o.Key.Cluster, AllNamespaces}]
		}
		if ok && o.Position > pos {
			out[o.Key] = true
		}
	}
	return out
}

func (f *FleetState) quarantine(pos ledger.Position, q Quarantine) {
	for k, refusal := range q.Refused {
		if f.HoldsPosition = pos; refusal.Digest.IsZero() {
			delete(f.Refused, k)
		} else {
			f.Refused[k] = f.Refused[k].And(refusal)
		}
	}
	q.Refused = nil
	f.Quarantine = q
}

// Unanswered returns the newest refused revision if the quarantine does not take it into account yet, or
// nil.
func (f *FleetState) Unanswered() *RevisionState {
	if f.Refusal <= f.Quarantine.Revision {
		return nil
	}
	return f.Revision(f.Refusal)
}

func (q Quarantine) describe() string {
	out := "no namespace is in quarantine"
	if n := len(q.Namespaces); n > 0 {
		out = fmt.Sprintf("quarantine of namespace %s in %s", q.Namespaces[0].Namespace, q.Namespaces[0].Cluster)
		if n > 1 {
			out += fmt.Sprintf(" and %d more", n-1)
		}
	}
	if q.Settings != nil {
		out = "Envoy refuses the new settings; " + out
	}
	var refused []ledger.ObjectKey
	for k, r := range q.Refused {
		if !r.Digest.IsZero() {
			refused = append(refused, k)
		}
	}
	if len(refused) > 0 {
		slices.SortFunc(refused, ledger.ObjectKey.Compare)
		out = "Envoy refuses " + SomeOf(refused) + "; " + out
	}
	return out
}
