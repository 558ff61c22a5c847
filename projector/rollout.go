package projector

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"
	"time"
)

// RolloutPolicy says how changes reach the edges of a fleet. Its fields are those of a Fleet's
// spec.rollout, with the defaults filled in.
type RolloutPolicy struct {
	Rings []Ring `json:"rings"`
	// Quorum is the percentage of a ring's edges that must serve a change. With 0, edges that refuse
	// it are not counted, and all others must.
	Quorum       int           `json:"quorum"`
	MinRequests  uint64        `json:"minRequests"`
	Tolerance    float64       `json:"tolerance"` // a fraction of the requests
	OnNoData     NoData        `json:"onNoData"`
	ProceedAfter time.Duration `json:"proceedAfter"`
	Synthetic    []string      `json:"synthetic,omitempty"` // URLs
	Prometheus   string        `json:"prometheus,omitempty"`
	Queries      []Query       `json:"queries,omitempty"`
}

// Ring is a part of a fleet that gets a change before the rest.
type Ring struct {
	Name     string        `json:"name"`
	Labels   string        `json:"labels,omitempty"` // as in Selector
	Share    int           `json:"share"`            // in percent
	Soak     time.Duration `json:"soak"`
	Approval bool          `json:"approval,omitempty"`
}

// Query is a gate in PromQL.
type Query struct {
	Name string `json:"name"`
	Expr string `json:"expr"`
}

// NoData says what a rollout does while a gate has too little data.
type NoData string

// The choices.
const (
	Wait         NoData = "wait"
	Synthetic    NoData = "synthetic"
	ProceedAfter NoData = "proceedAfter"
)

// MaxRings is the number of rings that a fleet may have, including the last. Each ring that differs from the others
// costs the hub a snapshot.
const MaxRings = 8

// Selector selects the edges of a ring.
type Selector struct {
	// Labels lists, with commas, the key=value pairs that an edge must have.
	Labels string `json:"labels,omitempty"`
	// MaxRank is the highest Rank that it may have.
	MaxRank uint32 `json:"rank"`
}

// RingTarget is the part of a target for one ring.
type RingTarget struct {
	Name string `json:"name"`
	Selector
	Revision    uint64      `json:"revision"`
	Fingerprint Fingerprint `json:"fingerprint"`
}

// ClusterLabel is the label that every edge has, with the cluster of its certificate.
const ClusterLabel = "cluster"

// Selects reports whether an edge matches.
func (s Selector) Selects(edge string, labels map[string]string) bool {
	return HasLabels(edge, labels, s.Labels) && Rank(edge) <= s.MaxRank
}

// RingOf returns the index of the first of t.Rings that selects an edge, or len(t.Rings) if none does.
func (t Target) RingOf(edge string, labels map[string]string) int {
	for i, r := range t.Rings {
		if r.Selects(edge, labels) {
			return i
		}
	}
	return len(t.Rings)
}

// FingerprintFor returns the fingerprint of the snapshot that the target has for an edge.
func (t Target) FingerprintFor(edge string, labels map[string]string) Fingerprint {
	if i := t.RingOf(edge, labels); i < len(t.Rings) {
		return t.Rings[i].Fingerprint
	}
	return t.Fingerprint
}

// RingNamed returns the index of a ring in t.Rings, or -1.
func (t Target) RingNamed(name string) int {
	return slices.IndexFunc(t.Rings, func(r RingTarget) bool { return r.Name == name })
}

// Revisions returns the revisions that the target names, the last ring's first. It may repeat some.
func (t Target) Revisions() []uint64 {
	out := []uint64{t.Revision}
	for _, r := range t.Rings {
		out = append(out, r.Revision)
	}
	return out
}

// HasLabels reports whether an edge has all key=value pairs of a list with commas.
func HasLabels(edge string, labels map[string]string, want string) bool {
	for pair := range strings.SplitSeq(want, ",") {
		key, value, ok := strings.Cut(pair, "=")
		have := labels[key]
		if key == ClusterLabel {
			have = string(ClusterOfEdge(edge))
		}
		if ok && have != value {
			return false
		}
	}
	return true
}

// Rank returns an edge's place in the order of rollouts. It depends on the name only, and is
// distributed evenly.
func Rank(edge string) uint32 {
	sum := sha256.Sum256([]byte(edge))
	return binary.BigEndian.Uint32(sum[:])
}

// For returns the target as it applies to an edge. h must be as it was signed.
func (h SignedTarget) For(edge string, labels map[string]string) SignedTarget {
	return h.In(h.Target.RingOf(edge, labels) + 1)
}

// In returns the target with the revision of a ring, numbered as in SignedTarget.Ring, in place of the last ring's.
// h must be as it was signed.
func (h SignedTarget) In(ring int) SignedTarget {
	h.Ring = 0
	if ring < 1 || ring > len(h.Target.Rings) {
		return h
	}
	if r := h.Target.Rings[ring-1]; r.Fingerprint != h.Target.Fingerprint {
		h.Ring, h.Target.Revision, h.Target.Fingerprint = ring, r.Revision, r.Fingerprint
	}
	return h
}
