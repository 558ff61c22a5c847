package federation

import (
	"cmp"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// DefaultFleet is the fleet of clusters that were added without one, and of an install without clusters.
const DefaultFleet ledger.FleetName = "default"

// FleetOf returns the fleet that serves a cluster's objects. It is recorded when the cluster is added
// first, and stays.
func (s *State) FleetOf(c ledger.ClusterName) ledger.FleetName {
	return cmp.Or(s.Clusters[c].Fleet, DefaultFleet)
}

// ClustersOf returns, in order, the clusters whose objects a fleet serves.
func (s *State) ClustersOf(f ledger.FleetName) []ledger.ClusterName {
	var out []ledger.ClusterName
	for c := range s.Clusters {
		if s.FleetOf(c) == f {
			out = append(out, c)
		}
	}
	slices.Sort(out)
	return out
}

// FleetNames returns, in order, the fleets of all clusters. There is at least one.
func (s *State) FleetNames() []ledger.FleetName {
	if len(s.Clusters) == 0 {
		return []ledger.FleetName{DefaultFleet}
	}
	names := map[ledger.FleetName]struct{}{}
	for c := range s.Clusters {
		names[s.FleetOf(c)] = struct{}{}
	}
	return slices.Sorted(maps.Keys(names))
}

// Revisions returns the marks of all fleets' revisions, in the order in which they were recorded.
func (s *State) Revisions() []RevisionMark {
	var out []RevisionMark
	for _, f := range s.Fleets {
		out = slices.AppendSeq(out, f.Revisions.Marks())
	}
	slices.SortFunc(out, func(a, b RevisionMark) int { return cmp.Compare(a.Event, b.Event) })
	return out
}

// FleetOfEdge returns the fleet of an edge whose identity says for which cluster it was issued, as in "east"
// and "east.zone-a". ok is false for other edges, which stay in the fleet of their first target.
func (s *State) FleetOfEdge(identity string) (_ ledger.FleetName, ok bool) {
	cluster := projector.ClusterOfEdge(identity)
	_, ok = s.Clusters[cluster]
	return s.FleetOf(cluster), ok
}

// NewStateOf returns the fold of an empty ledger that ignores the decisions about all fleets but one.
func NewStateOf(f ledger.FleetName) *State {
	s := NewState()
	s.only = f
	return s
}

// Only returns an independent copy that ignores the decisions about all fleets but one. "" means
// that it ignores none.
func (s *State) Only(f ledger.FleetName) *State {
	c := *s
	c.only, c.Tokens = f, maps.Clone(s.Tokens)
	c.Clusters, c.Previous, c.Fleets = maps.Clone(s.Clusters), maps.Clone(s.Previous), map[ledger.FleetName]*FleetState{}
	for name, of := range s.Fleets {
		if f == "" || name == f {
			c.Fleets[name] = of.clone()
		} else {
			delete(c.Previous, string(name))
		}
	}
	return &c
}

// Concerns reports whether an event is about a fleet: a decision about it or about the install, or an
// event of one of its clusters.
func (s *State) Concerns(f ledger.FleetName, e ledger.Event) bool {
	if !e.Type.IsDecision() {
		return s.FleetOf(e.ID.Cluster) == f
	}
	scope := scopeOf(e.Subject)
	return scope == ledger.InstallScope || scope == string(f)
}
