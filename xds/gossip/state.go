package gossip

import (
	"fmt"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

const (
	// maxCheckpoints is how many checkpoints a member compares others with.
	maxCheckpoints = 64
	// forkShown is how long a fork is reported after it was last seen.
	forkShown = 10 * time.Minute
)

// state is what a member knows. Its methods take verified values, and use no clock.
type state struct {
	accepted projector.SignedTarget // by this edge's Envoys
	heard    projector.SignedTarget // the newest that a peer accepted
	holder   string                 // that peer
	refused  projector.SignedTarget // the newest that an Envoy refused

	checkpoint  string              // this edge's, signed
	checkpoints []ledger.Checkpoint // recently seen, the oldest first
	fork        string
	forkAt      time.Time
}

// usable returns the target, or zero if it was refused.
func (s *state) usable(t projector.SignedTarget) projector.SignedTarget {
	if !t.Newer(s.refused) && t.Target.Fingerprint == s.refused.Target.Fingerprint {
		return projector.SignedTarget{}
	}
	return t
}

// hear notes that a peer has a target, and reports whether the target is news.
func (s *state) hear(t projector.SignedTarget, from string) bool {
	if !s.heard.Newer(t) {
		s.holder = from // the last one who spoke is most likely alive
	}
	return advance(&s.heard, t)
}

// advance replaces a target with a newer one, and reports whether it did.
func advance(old *projector.SignedTarget, t projector.SignedTarget) bool {
	newer := t.Newer(*old)
	if newer {
		*old = t
	}
	return newer
}

// witness compares a checkpoint with those seen before, and reports whether it is news.
func (s *state) witness(c ledger.Checkpoint, from string, now time.Time) bool {
	for _, seen := range s.checkpoints {
		if seen.Size == c.Size && seen.Root != c.Root {
			s.forkAt = now
			s.fork = fmt.Sprintf("the hub signed two ledgers of %d records: %s has root %s, and another edge had %s; unless a backup was restored, history was rewritten: run chancery verify --against edge:%[2]s",
				c.Size, from, c.Root.Short(), seen.Root.Short())
		}
	}
	if slices.Contains(s.checkpoints, c) {
		return false
	}
	s.checkpoints = append(s.checkpoints[max(0, len(s.checkpoints)+1-maxCheckpoints):], c)
	return true
}
