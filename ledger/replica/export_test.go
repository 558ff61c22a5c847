package replica

import (
	"fmt"

	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// Situation and its plan, for the tests of plans.
type Situation struct {
	Members []string
	Self    string
	Reports Reports
	Loss    *natsbus.Loss
	Leading bool
}

// Next returns the plan in words: "refill b c to 7".
func (p Situation) Next() string {
	do := planInputs{members: p.Members, self: p.Self, reports: p.Reports, loss: p.Loss, leading: p.Leading}.next()
	out := do.do.String()
	for _, name := range do.peers {
		out += " " + name
	}
	if do.upTo > 0 {
		out += fmt.Sprint(" to ", do.upTo)
	}
	return out
}

// JoinGoal is joinGoal.
var JoinGoal = joinGoal
