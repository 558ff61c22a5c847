package hub

import (
	"errors"
	"fmt"

	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/install"
)

// NotDecidingError means that a command was sent to a replica that does not decide. It wraps
// command.ErrRefused.
type NotDecidingError struct {
	Leader string // "" if no other replica leads
}

// Error names the replica that decides.
func (e *NotDecidingError) Error() string {
	if e.Leader == "" {
		return "no replica of the hub decides at the moment; try again in a few seconds"
	}
	return fmt.Sprintf("replica %s of the hub decides now; try again", e.Leader)
}

// Unwrap returns command.ErrRefused.
func (e *NotDecidingError) Unwrap() error { return command.ErrRefused }

// nameLeader replaces install.ErrNotDeciding with a NotDecidingError.
func (h *Hub) nameLeader(err error) error {
	switch {
	case !errors.Is(err, install.ErrNotDeciding):
		return err
	case h.leading(): // this replica is about to decide
		return &NotDecidingError{}
	}
	return &NotDecidingError{Leader: h.leader()}
}

func (h *Hub) leader() string {
	if h.cfg.Leadership == nil {
		return ""
	}
	return h.cfg.Leadership.Leader()
}

func (h *Hub) leading() bool { return h.cfg.Leadership == nil || h.cfg.Leadership.Leading() }

// leadershipChanged returns a channel to wait on, or nil for a single hub.
func (h *Hub) leadershipChanged() <-chan struct{} {
	if h.cfg.Leadership == nil {
		return nil
	}
	return h.cfg.Leadership.Changed()
}
