package projector

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/ledger"
)

// TargetDecision is the name of the decision with a Target body.
const TargetDecision = "target"

// Target says which snapshots the edges of a fleet are to serve. Generations only rise: a rollback is a
// new generation.
type Target struct {
	Fleet      ledger.FleetName `json:"fleet"`
	Generation uint64           `json:"generation"`
	// Revision and Fingerprint are those of the last ring: of all edges that none of Rings selects.
	Revision    uint64      `json:"revision"`
	Fingerprint Fingerprint `json:"fingerprint"`
	// Why is "rollout", "halt", "pin", "release", "nack" or "restore".
	Why string `json:"why"`
	// Rings has the earlier rings in order, as far as a rollout has reached them.
	Rings []RingTarget `json:"rings,omitempty"`
	// Order is the serial of the newest break-glass order that the hub has taken over, or 0. The target
	// ends that order and all older ones.
	Order int64 `json:"order,omitempty"`
}

// IsZero reports whether there is no target.
func (t Target) IsZero() bool { return t.Fleet == "" && t.Generation == 0 }

// ClusterOfEdge returns the cluster for which an edge's certificate was issued: "east" for the
// edges "east", "east.zone-a" and "east/pod". There may be no such cluster.
func ClusterOfEdge(edge string) ledger.ClusterName {
	if i := strings.IndexAny(edge, "./"); i >= 0 {
		edge = edge[:i]
	}
	return ledger.ClusterName(edge)
}

// SignedTarget is a target with the signed decision that made it.
type SignedTarget struct {
	Target   Target          `json:"-"`
	Term     uint64          `json:"-"`
	Record   ledger.Record   `json:"record"`
	Position ledger.Position `json:"position"` // position of the decision in the ledger
	// Ring is the number, from 1, of the entry of Target.Rings whose revision the edge serves. It is 0 if the edge
	// serves what the last ring does. It is not signed: the edge sets it with For.
	Ring int `json:"ring,omitempty"`
}

// OpenTarget verifies a decision with the hub's key and decodes the target.
func OpenTarget(r ledger.Record, pos ledger.Position, hub ed25519.PublicKey) (SignedTarget, error) {
	if !r.Verify(hub) {
		return SignedTarget{}, fmt.Errorf("target at position %d is not signed by the hub", pos)
	}
	return ReadTarget(r, pos)
}

// ReadTarget decodes a target whose signature was verified, such as one that a ledger has admitted.
func ReadTarget(r ledger.Record, pos ledger.Position) (SignedTarget, error) {
	e, err := ledger.DecodeEvent(r.Event)
	if err != nil {
		return SignedTarget{}, fmt.Errorf("target at position %d: %w", pos, err)
	}
	if e.Type != ledger.DecisionType(TargetDecision) {
		return SignedTarget{}, fmt.Errorf("position %d is a %s, not a target", pos, e.Type)
	}
	d, err := ledger.DecodeDecision(e.Data)
	if err != nil {
		return SignedTarget{}, fmt.Errorf("target at position %d: %w", pos, err)
	}
	h := SignedTarget{Term: d.Term, Record: r, Position: pos}
	if err := json.Unmarshal(d.Body, &h.Target); err != nil {
		return SignedTarget{}, fmt.Errorf("target at position %d: %w", pos, err)
	}
	return h, nil
}

// Newer reports whether h may replace o on an edge, which requires a greater (term, generation). A
// hub that lost a part of its ledger begins a term above any that edges have seen. Edges therefore
// follow it although its generations are lower.
func (h SignedTarget) Newer(o SignedTarget) bool {
	if h.Term != o.Term {
		return h.Term > o.Term
	}
	return h.Target.Generation > o.Target.Generation
}

// Serving is a line in an edge's log of what it served.
type Serving struct {
	At          time.Time        `json:"at"` // time by the edge's clock
	Fleet       ledger.FleetName `json:"fleet"`
	Term        uint64           `json:"term"`
	Generation  uint64           `json:"generation"`
	Revision    uint64           `json:"revision"`
	Fingerprint Fingerprint      `json:"fingerprint"`
	// Proven means that all connected Envoys proved that they serve it. Otherwise it was only
	// offered to them.
	Proven bool `json:"proven,omitempty"`
}

// ResultKind is the kind of an Envoy's answer to a snapshot.
type ResultKind string

// The kinds of result.
const (
	Acked  ResultKind = "acked"  // the Envoy accepted every response
	Nacked ResultKind = "nacked" // the Envoy refused a response
	Served ResultKind = "served" // acknowledged, sentinels answer, and nothing is warming
)

// EnvoyResult is an Envoy's answer to a snapshot.
type EnvoyResult struct {
	Fleet       ledger.FleetName `json:"fleet"`
	Edge        string           `json:"edge"`
	Node        string           `json:"node"`
	Kind        ResultKind       `json:"kind"`
	Generation  uint64           `json:"generation"`
	Fingerprint Fingerprint      `json:"fingerprint"`
	// Type, Resources and Message say what was refused and why.
	Type      ResourceType `json:"type,omitempty"`
	Resources []string     `json:"resources,omitempty"`
	Message   string       `json:"message,omitempty"`
}
