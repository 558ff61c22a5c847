package fleet

import (
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// A core that follows compiles each revision of the one that leads from the same
// prefix, and must get the same fingerprint. So it can serve edges, take over with a
// warm compiler, and prove that compiling is a function of the ledger.

// following is how far a core has followed.
type following struct {
	followed   uint64                         // the newest revision that was followed, or made here
	again      *federation.RevisionState      // that is compiled again from its record, nil for none
	adopted    *projector.Snapshot            // what came of the one that was compiled again last
	differs    *Difference                    // nil: what was compiled of others' revisions was equal
	stored     map[projector.Fingerprint]bool // known to be on disk; bounded
	want       projector.Fingerprint          // to be fetched from another replica, zero for none
	fetching   bool
	fetchAfter time.Time
}

// fetchRetry is how long a core waits before it asks again for a snapshot.
const fetchRetry = time.Second

// maxSaved bounds the snapshots that are known to be on disk.
const maxSaved = 64

// Difference is a revision that two replicas compiled differently.
type Difference struct {
	Fleet    ledger.FleetName      `json:"fleet"`
	Revision uint64                `json:"revision"`
	Recorded projector.Fingerprint `json:"recorded"`
	Build    string                `json:"build"` // build that compiled the recorded revision
	Ours     projector.Fingerprint `json:"ours"`  // zero if it could not be compiled here
}

// Again is the result of compiling a revision again from its record.
type Again struct {
	Start
	Err error
}

// follow compiles the revisions that were recorded since, and once it is quiet what no
// revision has come from.
func (c *Core) follow(in Input) error {
	if c.compiling != nil || c.again != nil {
		return nil
	}
	f := c.decided()
	for r := f.Revision(c.followed + 1); r != nil; r = f.Revision(c.followed + 1) {
		if c.Position() <= r.Position {
			// A replica that missed records may have fewer than the revision was compiled from.
			if err := c.advance(min(r.Position, c.state.Position)); err != nil {
				return err
			}
			c.over(c.Departures.Record(r.Position, r.Kept))
		}
		switch {
		case r.Partial:
			c.recompilePartial(r)
			return nil
		case c.compiled == nil, c.dirty && c.Position() <= r.Position:
			c.compile()
			return nil
		case c.compiled.Fingerprint != r.Fingerprint && (c.adopted == nil || c.adopted.Fingerprint() != r.Fingerprint):
			// Events were projected that the revision does not have, or other versions
			// were taken for last good ones. What is recorded of the revision says what
			// it was compiled from.
			c.again, c.out.Again = r, r
			return nil
		}
		c.equal(r)
	}
	if in.Quiet {
		if err := c.advance(c.state.Position); err != nil {
			return err
		}
	}
	if in.Read && c.dirty && c.Position() == c.state.Position && !c.nothingYet() {
		c.compile()
	}
	if !c.want.IsZero() && !c.fetching && !c.now.Before(c.fetchAfter) {
		c.fetching, c.out.Fetch = true, c.want
	}
	return nil
}

// equal takes a revision that is compiled to the same here.
func (c *Core) equal(r *federation.RevisionState) {
	s := c.compiled.Snapshot
	if s.Fingerprint() != r.Fingerprint {
		s = c.adopted
	}
	c.revision(r.Revision, c.compiled)
	c.followed, c.differs = r.Revision, nil
	c.out.Equal++
	c.out.Save = append(c.out.Save, Save{Snapshot: s, Prune: c.pruneDue()})
}

// recompilePartial begins to compile a partial revision: from the fold if possible, or else from its record.
func (c *Core) recompilePartial(r *federation.RevisionState) {
	deferred, err := c.deferredBy(r)
	if err != nil || c.Position() != r.Position {
		c.again, c.out.Again = r, r
		return
	}
	c.updateVersions()
	c.compilePartial(&offer{deferred: deferred, following: r})
}

// followPartial takes the snapshot that a partial revision was compiled to here.
func (c *Core) followPartial(r *federation.RevisionState, s *projector.Snapshot) {
	if s.Fingerprint() != r.Fingerprint {
		c.again, c.out.Again = r, r
		return
	}
	c.followed = r.Revision
	c.out.Equal++
	c.out.Save = append(c.out.Save, Save{Snapshot: s, Prune: c.pruneDue()})
}

// takeAgain takes a revision that was compiled from its record.
func (c *Core) takeAgain(a Again) {
	r := c.again
	if r == nil {
		return // the ledger was folded anew since
	}
	c.again = nil
	revision, pos := slog.Uint64("revision", r.Revision), slog.Uint64("position", uint64(r.Position))
	var ours projector.Fingerprint
	if a.Err != nil {
		c.log(slog.LevelError, "a revision cannot be compiled here", revision, slog.Any("err", a.Err))
	} else if ours = a.Snapshot.Fingerprint(); ours == r.Fingerprint && r.Partial {
		c.followPartial(r, a.Snapshot)
		return
	} else if ours == r.Fingerprint {
		c.adopt(a.Start)
		c.adopted = a.Snapshot
		return
	}
	c.followed, c.want = r.Revision, r.Fingerprint
	c.out.Different++
	c.differs = &Difference{Fleet: c.cfg.Name, Revision: r.Revision, Recorded: r.Fingerprint, Build: r.Build, Ours: ours}
	recorded, got := slog.String("recorded", r.Fingerprint.Short()), slog.String("ours", ours.Short())
	if r.Build == c.cfg.Build {
		c.log(slog.LevelError, "two replicas of one build compile one ledger to different bytes", revision, pos, recorded, got)
	} else {
		c.log(slog.LevelWarn, "the deciding replica's build compiles to other bytes", revision, pos, slog.String("build", r.Build), recorded, got)
	}
}

// adopt goes on from a revision that was compiled from its record.
func (c *Core) adopt(from Start) {
	c.Fold, c.compiler, c.told, c.quarantined = from.Fold, from.Compiler, nil, from.Quarantined
	c.refused = map[ledger.ObjectKey]projector.Refusal{}
	for o := range c.Objects.AllServed() {
		if r, ok := from.Compiler.Report(o.Key); !ok || r.State != projector.Rejected {
			continue
		}
		// Of what is rejected, the record says what is served in its place.
		if good := from.Kept[o.Key]; good != nil {
			c.good.objects[o.Key] = good
		} else {
			delete(c.good.objects, o.Key)
		}
	}
	for _, k := range c.Departures.Keys() {
		c.good.objects[k] = from.Kept[k]
	}
	c.setLastGood(slices.Collect(maps.Keys(c.good.objects)))
	c.setRefused(c.Fleet())
	c.holdAnew(from.Held)
	for k := range c.versions.current {
		c.versions.moved[k] = struct{}{}
	}
	c.moveAll()
}

// takeSaved takes what became of a snapshot that was to be kept or fetched.
func (c *Core) takeSaved(s Saved) {
	short := slog.String("fingerprint", s.Fingerprint.Short())
	if s.Fetched {
		c.fetching = false
	}
	switch {
	case s.Err == nil:
		c.noteStored(s.Fingerprint)
		if c.want == s.Fingerprint {
			c.want = projector.Fingerprint{}
		}
	case s.Fetched:
		c.fetchAfter = c.now.Add(fetchRetry)
		c.log(slog.LevelWarn, "a snapshot cannot be fetched from another replica; it is tried again", short, slog.Any("err", s.Err))
	default:
		c.want = s.Fingerprint
		c.log(slog.LevelError, "snapshot cannot be stored; it is fetched from another replica", short, slog.Any("err", s.Err))
	}
}

// Followed returns the newest revision that the core has compiled or already knew.
func (c *Core) Followed() uint64 { return c.followed }

// Has reports whether the snapshot store has a snapshot.
func (c *Core) Has(fp projector.Fingerprint) bool {
	if c.stored[fp] {
		return true
	}
	if _, err := c.cfg.Snapshots.Get(fp); err != nil {
		return false
	}
	c.noteStored(fp)
	return true
}

func (c *Core) noteStored(fp projector.Fingerprint) {
	if len(c.stored) >= maxSaved {
		clear(c.stored)
	}
	c.stored[fp] = true
}

// Want requests a snapshot from another replica.
func (c *Core) Want(fp projector.Fingerprint) { c.want = fp }
