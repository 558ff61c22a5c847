package chaos

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/xds"
	"github.com/chancery-dev/chancery/xds/gossip"
)

// edge is an edge server with one Envoy: the real rule for targets, and a model
// of what xds.Edge does around it.
type edge struct {
	w         *world
	fleet     *fleetModel
	name      string
	disk      projector.SignedTarget // the last known good one; outlives the process
	high      projector.SignedTarget // what the checker saw it serve last
	currentAt time.Duration          // when it last reported that it serves the newest target
	envoy     proxy                  // outlives the process

	member

	life      int
	up        bool
	serving   projector.SignedTarget
	pending   *projector.SignedTarget
	fetching  bool
	meter     traffic.Meter
	countedAt time.Duration
	restarts  int                  // of the Envoy
	proved    projector.ResultKind // of what is served, "" while unknown
	refusal   string               // the Envoy's message, if it refused that
}

// proxy is the state of an Envoy.
type proxy struct {
	serves   projector.Fingerprint // the last snapshot that it accepted
	accepted []acceptance          // oldest first
}

// acceptance is a snapshot that an Envoy accepted, and the size of the ledger at that time.
type acceptance struct {
	fingerprint projector.Fingerprint
	position    ledger.Position
}

func (e *edge) start() {
	e.life++
	e.up = true
	e.serving, e.pending, e.fetching, e.proved = projector.SignedTarget{}, nil, false, ""
	e.rumors, e.refused, e.meter = gossip.State{}, nil, traffic.Meter{}
	e.countedAt, e.restarts = e.w.now, 0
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
	case e.w.opt.Bug != BugOverrule && !e.orders.Allows(offered.Target):
		return false
	}
	return xds.Applies(current, offered, e.fleet.name)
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

// forEdge returns a target as it applies to the edge.
func (e *edge) forEdge(h projector.SignedTarget) projector.SignedTarget {
	if e.w.opt.Bug == BugWave {
		return h.In(1)
	}
	return h.For(e.name, nil)
}

// serve offers a target to the Envoy, or what an order pins in its place.
func (e *edge) serve(h projector.SignedTarget) {
	e.w.stats.Served++
	e.w.note("%s serves generation %d of term %d, %s", e.name, h.Target.Generation, h.Term, h.Target.Fingerprint.Short())
	e.movesOn(h)
	e.keepsRing(h)
	e.high, e.serving, e.proved = h, h, ""
	e.then(e.w.between(time.Millisecond, 100*time.Millisecond), "envoy", func() {
		if e.serving.Target.Generation != h.Target.Generation {
			return
		}
		if pinned := e.orders.Pinned; pinned != nil {
			e.configure(*pinned)
			return
		}
		e.proved, e.refusal = projector.Served, e.configure(h)
		if e.refusal != "" {
			e.proved = projector.Nacked
		} else {
			e.meter.Serve(h.Target.Generation, e.w.wall())
		}
		e.judged(h)
		e.status()
	})
}

// configure gives the Envoy the snapshot of a target. It returns the message of a refusal, or "".
func (e *edge) configure(h projector.SignedTarget) string {
	flaws := []flaw{refused}
	if e == e.fleet.edges[0] {
		if e.w.opt.Bug == BugGreen && !e.envoy.serves.IsZero() {
			return ""
		}
		flaws = append(flaws, exotic)
	}
	fp := h.Target.Fingerprint
	if message := e.w.routesIn(fp).refusal(flaws...); message != "" {
		e.w.stats.Refusals++
		e.w.note("the Envoy of %s refuses %s: %s", e.name, fp.Short(), message)
		return message
	}
	e.envoy.serves, e.envoy.accepted = fp, append(e.envoy.accepted, acceptance{fp, e.w.truth.Size()})
	return ""
}

// movesOn checks I3 on what the edge puts into service.
func (e *edge) movesOn(is projector.SignedTarget) {
	was := e.high
	h, ok := e.fleet.targets[is.Target.Generation]
	switch {
	case was.Target.Generation > 0 && (is.Term < was.Term || is.Target.Generation < was.Target.Generation):
		e.w.violate(I3, "%s goes back from term %d generation %d to term %d generation %d",
			e.name, was.Term, was.Target.Generation, is.Term, is.Target.Generation)
	case !ok || h.term != is.Term || !same(h.record, is.Record): // admission has verified the recorded one
		e.w.violate(I3, "%s serves generation %d of term %d, which is not recorded so", e.name, is.Target.Generation, is.Term)
	}
}

// keepsRing checks I10 on what the edge puts into service.
func (e *edge) keepsRing(is projector.SignedTarget) {
	t := e.fleet.targets[is.Target.Generation].Target
	want := t.Fingerprint
	if i := slices.IndexFunc(t.Rings, func(r projector.RingTarget) bool { return r.Selects(e.name, nil) }); i >= 0 {
		want = t.Rings[i].Fingerprint
	}
	if e.orders.Pinned == nil && e.held.Serial == 0 && is.Target.Fingerprint != want {
		e.w.violate(I10, "%s serves r%d, which generation %d does not name for its ring", e.name, is.Target.Revision, t.Generation)
	}
	for _, r := range e.w.routesIn(is.Target.Fingerprint) {
		if of := e.w.truth.state.FleetOf(r.key.Cluster); of != e.fleet.name {
			e.w.violate(I10, "%s of fleet %s serves %s of fleet %s", e.name, e.fleet.name, r, of)
		}
	}
}

// requestRate is how many requests a second each path gets at each edge.
const requestRate = 50

// run lets the Envoy answer requests, or crash, for the time since the last call.
func (e *edge) run() {
	millis := uint64((e.w.now - e.countedAt).Milliseconds())
	e.countedAt = e.w.now
	served := e.w.tableOf(e.envoy.serves)
	rs := served.routes
	if _, crashes := rs.flawed(crashing); crashes {
		e.restarts++
		e.w.stats.Restarts++
	}
	s := traffic.Sample{Routes: make(map[string]traffic.Answers, len(rs)), Whole: traffic.Counts{Millis: millis}}
	for _, r := range rs {
		// A snapshot has two versions of a shared route only if each has ports of its own. Both get requests then.
		if first, _ := rs.answering(r.key.Cluster, r.path); first.key != r.key {
			continue
		}
		a := traffic.Answers{Requests: requestRate * millis / 1000}
		if r.flaw == harmful && e.w.opt.Bug != BugErrors {
			a.ServerErrors = a.Requests
		}
		s.Routes[served.names[r]] = a
	}
	e.meter.Add(s, e.w.wall())
}

// talk sends a status, and passes the target on to another edge, about once a second.
func (e *edge) talk() {
	e.then(e.w.between(500*time.Millisecond, 1500*time.Millisecond), "talk", func() {
		if e.w.now >= e.w.hubsBack {
			e.run()
		}
		e.status()
		e.gossip()
		e.talk()
	})
}

func (e *edge) status() {
	if !e.linked() || e.w.now < e.w.hubsBack {
		return
	}
	h := e.serving.Target
	if e.proved == projector.Served && h.Generation == e.fleet.state().Target.Generation {
		e.currentAt = e.w.now
	}
	s := federation.EdgeStatus{
		Edge: e.name, Fleet: e.fleet.name, Generation: h.Generation, Revision: h.Revision, Fingerprint: h.Fingerprint,
		Envoys: []federation.EnvoyStatus{{Node: e.name + "-envoy", Kind: e.proved, Generation: h.Generation, Message: e.refusal}},
		Orders: e.unrecorded(), Restarts: e.restarts, Watched: e.meter.Report(),
	}
	for _, p := range e.w.procs {
		p.hear("status", func() { p.hub.takeStatus(e, s) })
	}
}

func (e *edge) unsettled() string {
	t := e.fleet.state().Target
	if !e.up || e.serving.Target.Generation != t.Generation || e.serving.Target.Fingerprint != t.Fingerprint {
		return fmt.Sprintf("%s serves generation %d, the target is %d", e.name, e.serving.Target.Generation, t.Generation)
	}
	if e.envoy.serves != t.Fingerprint {
		return fmt.Sprintf("the Envoy of %s does not serve generation %d: %s", e.name, t.Generation, e.refusal)
	}
	return e.unsettledOrders()
}
