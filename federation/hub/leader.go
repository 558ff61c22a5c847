package hub

import (
	"fmt"

	"github.com/chancery-dev/chancery/ledger/replica"
)

// NotDecidingError means that a command was sent to a replica that does not decide. It wraps
// ErrRefused.
type NotDecidingError struct {
	Leader replica.Holder // the zero value if nobody leads
	Term   uint64
}

// Error names the replica that decides.
func (e *NotDecidingError) Error() string {
	if e.Leader.Replica == "" {
		return fmt.Sprintf("this hub does not decide (term %d belongs to another replica) and no replica is known to lead; try again in a few seconds", e.Term)
	}
	return fmt.Sprintf("replica %s of the hub decides now; try again", e.Leader.Replica)
}

// Unwrap returns ErrRefused.
func (e *NotDecidingError) Unwrap() error { return ErrRefused }

func (h *Hub) notDeciding() error {
	return &NotDecidingError{Leader: h.leader(), Term: h.core.State().Term}
}

func (h *Hub) leader() replica.Holder {
	if h.cfg.Leadership == nil {
		return replica.Holder{}
	}
	return h.cfg.Leadership.Leader()
}

func (h *Hub) leading() bool { return h.cfg.Leadership == nil || h.cfg.Leadership.Leading() }

// leadershipChanged returns a channel to wait on, nil when nothing changes.
func (h *Hub) leadershipChanged() <-chan struct{} {
	if h.cfg.Leadership == nil {
		return nil
	}
	return h.cfg.Leadership.Changed()
}

func (h *Hub) quorumChanged() <-chan struct{} {
	if h.cfg.Quorum == nil {
		return nil
	}
	return h.cfg.Quorum.Changed()
}
