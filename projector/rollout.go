package projector

import (
	"crypto/sha256"
	"encoding/binary"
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
	Ignore       []Signal      `json:"ignore,omitempty"`
	OnNoData     NoData        `json:"onNoData"`
	ProceedAfter time.Duration `json:"proceedAfter"`
	Synthetic    []string      `json:"synthetic,omitempty"` // URLs
	Prometheus   string        `json:"prometheus,omitempty"`
	Queries      []Query       `json:"queries,omitempty"`
}

// Ring is a part of a fleet that gets a change before the rest.
type Ring struct {
	Name     string        `json:"name"`
	Labels   string        `json:"labels,omitempty"` // as in Wave
	Share    int           `json:"share"`            // in percent
	Soak     time.Duration `json:"soak"`
	Approval bool          `json:"approval,omitempty"`
}

// Query is a gate in PromQL.
type Query struct {
	Name string `json:"name"`
	Expr string `json:"expr"`
}

// Signal is a kind of harm that Envoy's statistics show.
type Signal string

// The signals.
const (
	ServerErrors    Signal = "serverErrors"
	NoRoute         Signal = "noRoute"
	ClientErrors    Signal = "clientErrors"
	TLSFailures     Signal = "tlsFailures"
	ConnectFailures Signal = "connectFailures"
	Latency         Signal = "latency"
	Volume          Signal = "volume"
	Membership      Signal = "membership"
)

// Signals returns all signals, in the order in which they are checked.
func Signals() []Signal {
	return []Signal{ServerErrors, NoRoute, ClientErrors, TLSFailures, ConnectFailures, Latency, Volume, Membership}
}

// NoData says what a rollout does while a gate has too little data.
type NoData string

// The choices.
const (
	Wait         NoData = "wait"
	Synthetic    NoData = "synthetic"
	ProceedAfter NoData = "proceedAfter"
)

// Wave is the part of a target that says which edges a rollout has reached. These are the edges that
// it selects, and those that an earlier wave of the same rollout selected. The zero Wave reaches all.
type Wave struct {
	Rollout uint64 `json:"id"`
	Number  int    `json:"wave"` // from 1
	// Labels lists, with commas, the key=value pairs that an edge must have.
	Labels string `json:"labels,omitempty"`
	// MaxRank is the highest Rank that it may have.
	MaxRank uint32 `json:"rank"`
	// Stable and Fingerprint name the revision that all other edges serve.
	Stable      uint64      `json:"stable"`
	Fingerprint Fingerprint `json:"fingerprint"`
}

// ClusterLabel is the label that every edge has, with the cluster of its certificate.
const ClusterLabel = "cluster"

// Selects reports whether the wave selects an edge.
func (w Wave) Selects(edge string, labels map[string]string) bool {
	return HasLabels(edge, labels, w.Labels) && Rank(edge) <= w.MaxRank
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

// For returns a target as it applies to an edge whose previous one is given.
func (h SignedTarget) For(edge string, labels map[string]string, previous SignedTarget) SignedTarget {
	switch w := h.Target.Wave; {
	case w.Rollout == previous.Target.Wave.Rollout && previous.Reached > 0:
		return h.ReachedIn(previous.Reached)
	case w.Selects(edge, labels):
		return h.ReachedIn(w.Number)
	}
	return h.ReachedIn(0)
}

// ReachedIn returns a target as it applies to an edge that its rollout reached in the given wave. For
// 0, the result names the stable revision.
func (h SignedTarget) ReachedIn(wave int) SignedTarget {
	if h.Reached = wave; wave == 0 {
		h.Target.Revision, h.Target.Fingerprint = h.Target.Stable()
	}
	return h
}
