package replica

import (
	"cmp"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// action is what a replica does to make its ledger match the stream.
type action int

const (
	nothing action = iota
	create         // create the stream
	open           // begin its incarnation
	renew          // give it a new incarnation, and begin that
	refill         // fetch the missing records from a peer
	extend         // like refill, but keep the ledger if the peer's has diverged
	rebuild        // move the ledger aside, and fetch all records from a peer
	stop           // an operator has to decide which ledger is right
)

func (a action) String() string {
	return [...]string{"nothing", "create", "open", "renew", "refill", "extend", "rebuild", "stop"}[a]
}

// fetches reports whether the action fetches records from a peer. The follower must be stopped for that.
func (a action) fetches() bool { return a == refill || a == extend || a == rebuild }

// plan is an action with its parameters.
type plan struct {
	do    action
	peers []string        // the peers to fetch from, best first
	upTo  ledger.Position // the last record to fetch, or 0 for all
	size  ledger.Position // for rebuild, the size of the ledger when the plan was made
}

// planInputs is the state that a plan is made from.
type planInputs struct {
	members []string
	self    string
	reports Reports       // the recent reports, including this replica's
	loss    *natsbus.Loss // the follower's unresolved problem, or nil
	leading bool
}

// next returns the plan. Only the leading replica changes the stream, and each replica repairs its own
// ledger.
func (p planInputs) next() plan {
	own := p.reports[p.self]
	if majority := outvoted(p.members, p.self, p.reports); len(majority) > 0 && !own.Primary.Complete {
		return plan{do: rebuild, peers: majority, size: own.Size}
	}
	if p.loss == nil {
		if p.leading && p.lostByOther(own) {
			return plan{do: renew}
		}
		if ahead := p.readMore(own); len(ahead) > 0 {
			return plan{do: extend, peers: ahead}
		}
		return plan{}
	}
	begun := p.peers(func(r Report) bool { return p.loss.Incarnation != "" && r.Begun == p.loss.Incarnation && !r.Lost })
	majorityReports := len(p.reports) >= Majority(len(p.members))
	switch p.loss.Kind {
	case natsbus.StreamMissing:
		if longest := p.rejoin(own); len(longest) > 0 {
			return plan{do: refill, peers: longest}
		}
		return p.lead(create)
	case natsbus.NotBegun:
		if len(begun) > 0 {
			return p.from(begun, own)
		}
		if longest := p.rejoin(own); len(longest) > 0 {
			return plan{do: refill, peers: longest}
		}
		return p.lead(open)
	case natsbus.StreamRegressed:
		return p.lead(renew)
	case natsbus.MessagesMissing:
		further := p.peers(func(r Report) bool {
			return r.Begun == p.loss.Incarnation && !r.Lost && r.Consumed > own.Consumed
		})
		switch {
		case len(further) > 0:
			return p.from(further, own)
		case majorityReports:
			return p.lead(renew)
		}
	case natsbus.Behind:
		long := p.peers(func(r Report) bool { return r.Size >= p.loss.Base })
		switch {
		case len(begun) > 0:
			return p.from(begun, own)
		case len(long) > 0:
			return plan{do: refill, peers: long, upTo: p.loss.Base}
		case majorityReports:
			return p.lead(renew)
		}
	case natsbus.Diverged:
		switch {
		case len(p.members) == 1:
			return plan{do: stop}
		case len(begun) > 0:
			return plan{do: rebuild, peers: begun, size: own.Size}
		}
	case natsbus.TailSetAside: // the follower has already handled it
	}
	return plan{}
}

// lead returns a plan with the action if this replica leads, and otherwise an empty plan.
func (p planInputs) lead(a action) plan {
	if !p.leading {
		return plan{}
	}
	return plan{do: a}
}

// from returns a plan to fetch records from peers that have read more of the stream. If this ledger is longer
// than theirs, the stream began without some of its records, and it is rebuilt.
func (p planInputs) from(peers []string, own Report) plan {
	if own.Size > p.reports[peers[0]].Size {
		return plan{do: rebuild, peers: peers, size: own.Size}
	}
	return plan{do: refill, peers: peers}
}

// rejoin returns the peers from which a replica that lost its ledger can fetch all records that it may have
// acknowledged. It cannot wait for the stream, because the stream may not begin until this replica has caught
// up.
func (p planInputs) rejoin(own Report) []string {
	goal, ok := joinGoal(p.members, p.self, p.reports)
	if !own.Joining || !ok || own.Size >= goal {
		return nil
	}
	if anyDiverged(p.others()) {
		return nil // it is unknown which of the diverged ledgers this replica had
	}
	return p.peers(func(r Report) bool { return r.Size >= goal })
}

// others returns the reports of the other members.
func (p planInputs) others() (out []Report) {
	for _, name := range p.peers(func(Report) bool { return true }) {
		out = append(out, p.reports[name])
	}
	return out
}

// peers returns the other members for whose reports fits is true, those with the longest ledgers first.
func (p planInputs) peers(fits func(Report) bool) []string {
	var out []string
	for _, name := range p.members {
		if r, ok := p.reports[name]; ok && name != p.self && fits(r) {
			out = append(out, name)
		}
	}
	slices.SortStableFunc(out, func(a, b string) int { return cmp.Compare(p.reports[b].Size, p.reports[a].Size) })
	return out
}

// lostByOther reports whether another replica has found that messages it consumed are gone from the stream
// that this one reads. If the stream was set back and refilled, a replica that had not read that far cannot
// notice.
func (p planInputs) lostByOther(own Report) bool {
	return len(p.peers(func(r Report) bool { return r.Lost && r.Stream == own.Stream })) > 0
}

// readMore returns the peers whose ledgers extend this one although they have consumed no more messages of
// the same incarnation. This happens when the stream was set back and refilled unnoticed, so that their
// additional records are gone from it. This replica must fetch them from the peers: it cannot ask the
// collectors to publish them again, because only a replica with all records knows the gaps.
func (p planInputs) readMore(own Report) []string {
	if own.Begun == "" || own.Begun != own.Stream {
		return nil
	}
	return p.peers(func(r Report) bool {
		root, ok := r.At(own.Size)
		extends := r.Size > own.Size && ok && root == own.Root
		sameStream := r.Begun == own.Begun && !r.Lost
		return extends && sameStream && r.Consumed <= own.Consumed
	})
}
