package xds

import (
	"log/slog"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// firstAlone is the generation of the first snapshot that an edge compiled itself. No hub gets that
// far, so a result about one is never taken for a result about a target.
const firstAlone = 1 << 52

// ServeAlone stores and serves a snapshot that no hub has named, instead of the target at a
// position. It does nothing if the edge has another target by now. Targets are ignored until Rejoin.
func (e *Edge) ServeAlone(instead ledger.Position, s *projector.Snapshot) error {
	e.turning.Lock()
	defer e.turning.Unlock()
	h := e.Target()
	if h.Position != instead {
		return nil
	}
	e.rejoin.Store(nil)
	if err := e.opts.Store.PutAlone(s); err != nil {
		return err
	}
	e.offerAlone(h, s)
	return nil
}

func (e *Edge) offerAlone(instead projector.SignedTarget, s *projector.Snapshot) {
	own := projector.SignedTarget{Target: projector.Target{
		Fleet: instead.Target.Fleet, Ring: instead.Target.Ring, Generation: firstAlone + e.servedAlone, Fingerprint: s.Fingerprint(),
	}}
	e.servedAlone++
	e.replaced.Store(&instead)
	e.cache.Offer(own, s)
	e.note(own, false)
	e.opts.Log.Info("serving what was compiled alone", slog.String("fingerprint", s.Fingerprint().Short()))
}

// Alone reports whether the edge serves a snapshot of ServeAlone.
func (e *Edge) Alone() bool { return isAlone(e.Serving()) }

func isAlone(h projector.SignedTarget) bool { return h.Target.Generation >= firstAlone }

// Rejoin lets an edge that is alone apply the targets from a position on, when they are offered.
func (e *Edge) Rejoin(from ledger.Position) { e.rejoin.Store(&from) }

// Snapshot returns the snapshot that is served, or nil.
func (e *Edge) Snapshot() *projector.Snapshot {
	if g, _ := e.cache.Current(); g != nil {
		return g.Snapshot
	}
	return nil
}
