package command

import (
	"fmt"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
)

// quota bounds the holds or the proposals of a fleet. Each team has a limit, and a quarter of the fleet's
// limit is reserved for operators and gates.
type quota struct {
	fleet, team  int
	what, remedy string
}

var (
	holdQuota     = quota{fleet: federation.MaxHolds, team: 16, what: "holds", remedy: "release one first"}
	proposalQuota = quota{fleet: federation.MaxProposals, team: 8, what: "pending proposals", remedy: "approve or reject some"}
)

// check returns an error if there is no room for one more. all is how many the fleet has, and own how many of
// these are within the actor's scope w.
func (q quota) check(fleet ledger.FleetName, all int, w federation.Within, own int) error {
	var full string
	switch {
	case all >= q.fleet:
		full = fmt.Sprintf("fleet %s has %d %s, which is the limit", fleet, all, q.what)
	case len(w) > 0 && own >= q.team:
		full = fmt.Sprintf("%s has %d %s, which is the limit", w, own, q.what)
	case len(w) > 0 && all >= q.fleet*3/4:
		full = fmt.Sprintf("fleet %s has %d %s, and the rest is reserved for operators", fleet, all, q.what)
	default:
		return nil
	}
	return fmt.Errorf("%s; %s; see chancery hold ls: %w", full, q.remedy, ErrRefused)
}
