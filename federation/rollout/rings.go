// Package rollout divides a fleet into rings, and judges the gates between the waves of a rollout.
//
// The package is pure. Edges count their traffic with a Meter, and report it. Package federation/fleet
// decides what is rolled out, and acts on the gates; package federation records both.
package rollout

import (
	"math"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/projector"
)

// Rest is the name of the edges that no ring has. They get a change last.
const Rest = "rest"

// Edge is what a rollout knows of an edge that is online.
type Edge struct {
	Name   string
	Labels map[string]string
	Report
	// Served means that all its Envoys were proved to serve the newest target.
	Served bool
	// Refusal is an Envoy's message if it refused the target.
	Refusal string
	// Late means that it has not served its target for too long.
	Late bool
}

// Canary returns the policy of a fleet of one cluster for which none is written. It is quick, and
// ignores the signals that intended changes raise too, such as the removal of a route.
func Canary() projector.RolloutPolicy {
	return projector.RolloutPolicy{
		Rings: []projector.Ring{{Name: "canary", Share: 10, Soak: 2 * time.Second}}, MinRequests: 20, Tolerance: 0.01, OnNoData: projector.ProceedAfter,
		Ignore: slices.DeleteFunc(projector.Signals(), func(s projector.Signal) bool { return s == projector.ServerErrors }),
	}
}

// ByCluster returns the policy of a fleet of several clusters for which none is written: each cluster
// is a ring.
func ByCluster(f *projector.Fleet) projector.RolloutPolicy {
	p := Canary()
	p.Rings, p.Quorum = nil, 1
	for _, m := range f.Members {
		p.Rings = append(p.Rings, projector.Ring{Name: string(m.Cluster), Labels: projector.ClusterLabel + "=" + string(m.Cluster), Share: 100, Soak: f.Pause})
	}
	return p
}

// Part is a ring with its edges.
type Part struct {
	Edges   []string
	MaxRank uint32 // as in projector.Wave
}

// Assign returns the edges of each ring, followed by the rest. An edge belongs to the first ring whose
// labels it has and whose share includes its rank. That does not depend on other edges, with one
// exception: a share is widened until the ring has an edge.
func Assign(rings []projector.Ring, edges []Edge) []Part {
	type ranked struct {
		*Edge
		rank uint32
	}
	left := make([]ranked, len(edges))
	for i := range edges {
		left[i] = ranked{&edges[i], projector.Rank(edges[i].Name)}
	}
	slices.SortFunc(left, func(a, b ranked) int { return int(int64(a.rank) - int64(b.rank)) })
	var parts []Part
	for _, ring := range append(slices.Clip(rings), projector.Ring{Share: 100}) {
		p := Part{MaxRank: uint32(math.MaxUint32 * uint64(ring.Share) / 100)}
		left = slices.DeleteFunc(left, func(e ranked) bool {
			if len(p.Edges) > 0 && e.rank > p.MaxRank || !projector.HasLabels(e.Name, e.Labels, ring.Labels) {
				return false
			}
			p.Edges, p.MaxRank = append(p.Edges, e.Name), max(p.MaxRank, e.rank)
			return true
		})
		parts = append(parts, p)
	}
	return parts
}
