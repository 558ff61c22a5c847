package replica

import (
	"cmp"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsstream"
)

// action is what a replica does so that stream and ledger fit together.
type action int

const (
	nothing action = iota
	create         // make the stream
	open           // begin its incarnation
	renew          // give it a new incarnation, and begin that
	refill         // take the records that are missing from a peer
	extend         // the same, of one that has all of this ledger, or leave it
	rebuild        // move the ledger aside, and take all records from a peer
	stop           // only an operator can tell what is right
)

func (a action) String() string {
	return [...]string{"nothing", "create", "open", "renew", "refill", "extend", "rebuild", "stop"}[a]
}

// takes reports whether records are taken from a peer, for which the follower is
// stopped.
func (a action) takes() bool { return a == refill || a == extend || a == rebuild }

// plan is an action with what it needs.
type plan struct {
	do    action
	peers []string        // to take records from, best first
	upTo  ledger.Position // of those records, 0: all
	size  ledger.Position // of the ledger that is to be moved aside
}

// position is all that a plan rests on.
type position struct {
	members []string
	self    string
	reports Reports          // those that are not old, its own among them
	loss    *natsstream.Loss // that stands, nil: none
	leading bool
}

// next says what to do. Only the leading replica touches the stream; every
// replica looks after its own ledger.
func (p position) next() plan {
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
	heard := len(p.reports) >= Majority(len(p.members))
	switch p.loss.Kind {
	case natsstream.StreamMissing:
		if longest := p.rejoin(own); len(longest) > 0 {
			return plan{do: refill, peers: longest}
		}
		return p.lead(create)
	case natsstream.NotBegun:
		if len(begun) > 0 {
			return p.from(begun, own)
		}
		if longest := p.rejoin(own); len(longest) > 0 {
			return plan{do: refill, peers: longest}
		}
		return p.lead(open)
	case natsstream.StreamRegressed:
		return p.lead(renew)
	case natsstream.MessagesMissing:
		further := p.peers(func(r Report) bool {
			return r.Begun == p.loss.Incarnation && !r.Lost && r.Consumed > own.Consumed
		})
		switch {
		case len(further) > 0:
			return p.from(further, own)
		case heard:
			return p.lead(renew)
		}
	case natsstream.Behind:
		long := p.peers(func(r Report) bool { return r.Size >= p.loss.Base })
		switch {
		case len(begun) > 0:
			return p.from(begun, own)
		case len(long) > 0:
			return plan{do: refill, peers: long, upTo: p.loss.Base}
		case heard:
			return p.lead(renew)
		}
	case natsstream.Diverged:
		switch {
		case len(p.members) == 1:
			return plan{do: stop}
		case len(begun) > 0:
			return plan{do: rebuild, peers: begun, size: own.Size}
		}
	case natsstream.TailSetAside: // the follower has done what there was to do
	}
	return plan{}
}

// lead is for what only the leading replica may do.
func (p position) lead(a action) plan {
	if !p.leading {
		return plan{}
	}
	return plan{do: a}
}

// from takes records from peers that are further. A ledger that is longer than
// theirs holds records that the stream began without.
func (p position) from(peers []string, own Report) plan {
	if own.Size > p.reports[peers[0]].Size {
		return plan{do: rebuild, peers: peers, size: own.Size}
	}
	return plan{do: refill, peers: peers}
}

// rejoin returns the peers from which a replica that lost its ledger gets all
// that it can have acknowledged, while the stream cannot give it: the stream may
// be waiting for just that before it begins.
func (p position) rejoin(own Report) []string {
	goal, ok := joinGoal(p.members, p.self, p.reports)
	if !own.Joining || !ok || own.Size >= goal || parted(p.others()) {
		return nil // of two that have parted, this one may have had what the other has
	}
	return p.peers(func(r Report) bool { return r.Size >= goal })
}

// others returns what the other members say.
func (p position) others() (out []Report) {
	for _, name := range p.peers(func(Report) bool { return true }) {
		out = append(out, p.reports[name])
	}
	return out
}

// peers returns the other members that fit, the longest ledger first.
func (p position) peers(fits func(Report) bool) []string {
	var out []string
	for _, name := range p.members {
		if r, ok := p.reports[name]; ok && name != p.self && fits(r) {
			out = append(out, name)
		}
	}
	slices.SortStableFunc(out, func(a, b string) int { return cmp.Compare(p.reports[b].Size, p.reports[a].Size) })
	return out
}

// lostByOther reports whether another replica misses what it has consumed of the
// stream that this one reads. A stream that was set back and filled again looks
// whole to who was not that far.
func (p position) lostByOther(own Report) bool {
	return len(p.peers(func(r Report) bool { return r.Lost && r.Stream == own.Stream })) > 0
}

// readMore returns the peers that recorded more than this replica of no more
// messages of the same incarnation, and have all that it has. What they read more
// is gone: the stream was set back and filled again before anybody looked. This
// replica cannot ask for it, for only a ledger that lacks nothing of what the
// others have can tell what collectors have to publish again.
func (p position) readMore(own Report) []string {
	if own.Begun == "" || own.Begun != own.Stream {
		return nil
	}
	return p.peers(func(r Report) bool {
		root, ok := r.At(own.Size)
		return r.Begun == own.Begun && !r.Lost && r.Consumed <= own.Consumed && r.Size > own.Size && ok && root == own.Root
	})
}
