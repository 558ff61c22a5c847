package chaos

import (
	"bytes"
	"fmt"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/xds"
	"github.com/chancery-dev/chancery/xds/gossip"
)

// edge is an edge server with one Envoy: the real rule for targets, and a model
// of what xds.Edge does around it.
type edge struct {
	w    *world
	name string
	disk projector.SignedTarget // the last known good one; outlives the process
	high projector.SignedTarget // what the checker saw it serve last

	member

	life     int
	up       bool
	serving  projector.SignedTarget
	pending  *projector.SignedTarget
	fetching bool
	meter    rollout.Meter
	proved   projector.ResultKind // of what is served, "" while unknown
}

func newEdge(w *world, i int) *edge { return &edge{w: w, name: fmt.Sprintf("edge-%d", i)} }

func (e *edge) begin() {
	e.start()
}

func (e *edge) start() {
	e.life++
	e.up = true
	e.serving, e.pending, e.fetching, e.proved = projector.SignedTarget{}, nil, false, ""
	e.rumors, e.refused, e.meter = gossip.State{}, nil, rollout.Meter{}
	e.obey()
	if e.disk.Target.Generation > 0 {
		e.serve(e.disk)
	}
	e.talk()
}

func (e *edge) crash() {
	if !e.up {
		return
	}
	e.w.stats.Crashes++
	e.w.note("%s stops at generation %d", e.name, e.serving.Target.Generation)
	e.up = false
	e.life++
	life := e.life
	e.w.after(e.w.between(time.Millisecond, 5*time.Second), "start "+e.name, func() {
		if e.life == life {
			e.start()
		}
	})
}

func (e *edge) then(d time.Duration, what string, do func()) {
	life := e.life
	e.w.after(d, what+" "+e.name, func() {
		if e.life == life {
			do()
		}
	})
}

// hear delivers something over the network. A message may outlive the process
// that it was sent to and reach the next.
func (e *edge) hear(what string, do func()) {
	e.w.send(what+" "+e.name, func() {
		if e.up {
			do()
		}
	})
}

// applies is the edge's rule: the real one, unless a bug is planted.
func (e *edge) applies(current, offered projector.SignedTarget) bool {
	switch {
	case e.w.opt.Bug == BugEdge && e.held.Serial == 0 && offered.Target.Fingerprint != current.Target.Fingerprint:
		return true
	case e.w.opt.Bug == BugDeaf && e == e.w.edges[0]:
		return false
	case e.w.opt.Bug != BugOverrule && !e.orders.Admits(offered.Target):
		return false
	}
	return xds.Applies(current, offered, fleetName, federation.DefaultRing)
}

// openTarget verifies a target, the same one only once.
func (w *world) openTarget(r ledger.Record, pos ledger.Position) (projector.SignedTarget, error) {
	if h, ok := w.opened[pos]; ok && same(h.Record, r) {
		return h, nil
	}
	if !w.verify(r, public(w.signer("hub"))) {
		return projector.SignedTarget{}, fmt.Errorf("target at position %d is not signed by the hub", pos)
	}
	h, err := projector.ReadTarget(r, pos)
	if err == nil {
		w.opened[pos] = h
	}
	return h, err
}

func same(a, b ledger.Record) bool {
	return bytes.Equal(a.Event, b.Event) && bytes.Equal(a.Signature, b.Signature)
}

// offer takes a target, by whatever road it came.
func (e *edge) offer(r ledger.Record, pos ledger.Position) {
	h, err := e.w.openTarget(r, pos)
	if err != nil {
		e.w.violate(Broken, "%s: %v", e.name, err)
		return
	}
	if !e.applies(e.serving, h) || e.pending != nil && !e.applies(*e.pending, h) {
		return
	}
	e.pending = &h
	e.fetch()
}

// fetch gets what the pending target names, and applies it if it is still newer
// then.
func (e *edge) fetch() {
	if e.fetching || e.pending == nil {
		return
	}
	h := e.forEdge(*e.pending)
	e.pending, e.fetching = nil, true
	failed := e.w.hit(FaultLoss)
	e.then(e.w.latency(), "fetched", func() {
		e.fetching = false
		if _, there := e.w.snapshots.snapshots[h.Target.Fingerprint]; there && !failed && e.applies(e.serving, h) {
			e.apply(h)
		}
		if e.up {
			e.fetch()
		}
	})
}

// apply puts a target on disk and then into service. An edge whose disk fails
// stops.
func (e *edge) apply(h projector.SignedTarget) {
	e.keepsOrder(h)
	if e.w.hit(FaultDisk) {
		if e.w.rng.IntN(2) == 0 {
			e.disk, e.orders = h, e.orders.Applied(h.Target)
		}
		e.crash()
		return
	}
	e.disk, e.orders = h, e.orders.Applied(h.Target)
	e.obey()
	if e.w.hit(FaultCrash) {
		e.crash()
		return
	}
	e.serve(h)
}

func (e *edge) serve(h projector.SignedTarget) {
	e.w.stats.Served++
	e.w.note("%s serves generation %d of term %d, %s", e.name, h.Target.Generation, h.Term, h.Target.Fingerprint.Short())
	e.w.truth.serve(e, e.high, h)
	e.w.truth.reached(e, h)
	e.high, e.serving, e.proved = h, h, ""
	e.meter.Serve(h, e.w.wall())
	e.then(e.w.between(time.Millisecond, 100*time.Millisecond), "envoy", func() {
		if e.serving.Target.Generation != h.Target.Generation || e.orders.Pinned != nil {
			return
		}
		e.proved = projector.Served
		if e.w.refuses(h.Target.Fingerprint, 1) || e == e.w.edges[0] && e.w.refuses(h.Target.Fingerprint, 2) {
			e.proved = projector.Nacked
		}
		e.judged(h)
		e.status()
	})
}

// talk says how it is going, and passes the target on to another edge, about once
// a second.
func (e *edge) talk() {
	e.then(e.w.between(500*time.Millisecond, 1500*time.Millisecond), "talk", func() {
		e.status()
		e.gossip()
		e.talk()
	})
}

func (e *edge) status() {
	if e.count(); !e.linked() || e.w.now < e.w.hubsBack {
		return
	}
	h := e.serving.Target
	s := federation.EdgeStatus{
		Edge: e.name, Fleet: fleetName, Ring: federation.DefaultRing, Generation: h.Generation, Revision: h.Revision, Fingerprint: h.Fingerprint,
		Envoys: []federation.EnvoyStatus{{Node: e.name + "-envoy", Kind: e.proved, Generation: h.Generation, Message: "model"}},
		Orders: e.unrecorded(), Rollout: e.meter.Report(),
	}
	for _, p := range e.w.procs {
		p.hear("status", func() {
			p.hub.tell(install.Input{Statuses: []federation.EdgeStatus{s}})
		})
	}
}

func (e *edge) unsettled() string {
	f := e.w.truth.state.Fleet(fleetName)
	if !e.up || e.serving.Target.Generation != f.Target.Generation || e.serving.Target.Fingerprint != f.Target.Fingerprint {
		return fmt.Sprintf("%s serves generation %d, the target is %d", e.name, e.serving.Target.Generation, f.Target.Generation)
	}
	return e.unsettledOrders()
}
