package xds

import (
	"log/slog"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// firstLocal is the generation of the first snapshot that an edge serves in place of the hub's target:
// one that it compiled itself, or that an operator pinned. No hub gets that far,
// so a result about one is never taken for a result about a target.
const firstLocal = 1 << 52

// ServeAlone stores and serves a snapshot that no hub has named, instead of the target at a
// position. It does nothing if the edge has another target by now, or is held. Targets are
// ignored until Rejoin.
func (e *Edge) ServeAlone(instead ledger.Position, s *projector.Snapshot) error {
	e.turning.Lock()
	defer e.turning.Unlock()
	h := e.Target()
	if h.Position != instead || e.Held() || e.opts.Store.Orders().Pinned != nil {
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
	e.alone.Store(true)
	e.offerLocal(instead, 0, s)
	e.opts.Log.Info("serving what was compiled alone", slog.String("fingerprint", s.Fingerprint().Short()))
}

func (e *Edge) offerLocal(instead projector.SignedTarget, revision uint64, s *projector.Snapshot) {
	own := projector.SignedTarget{Target: projector.Target{
		Fleet: instead.Target.Fleet, Ring: instead.Target.Ring, Generation: firstLocal + e.servedLocal, Revision: revision, Fingerprint: s.Fingerprint(),
	}}
	e.servedLocal++
	e.replaced.Store(&instead)
	e.cache.Offer(own, s)
	e.note(own, false)
}

// Alone reports whether the edge serves a snapshot of ServeAlone, or would without a pin.
func (e *Edge) Alone() bool { return isLocal(e.Serving()) && e.alone.Load() }

func isLocal(h projector.SignedTarget) bool { return h.Target.Generation >= firstLocal }

// Rejoin lets an edge that is alone apply the targets from a position on, when they are offered.
func (e *Edge) Rejoin(from ledger.Position) { e.rejoin.Store(&from) }

// Snapshot returns the snapshot that is served, or nil.
func (e *Edge) Snapshot() *projector.Snapshot {
	if g, _ := e.cache.Current(); g != nil {
		return g.Snapshot
	}
	return nil
}
