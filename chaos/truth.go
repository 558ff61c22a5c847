package chaos

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// truth is what the checker knows: the acknowledged prefix, which only grows,
// and its folds.
type truth struct {
	w *world
	records
	events   []ledger.Event
	recorded map[ledger.Digest]ledger.Position // by digest of the event's bytes
	pending  map[ledger.Digest]collector.Item  // left their outbox and are not in the prefix
	claims   map[claim]string                  // instance that the epoch is recorded as
	state    *federation.State
	objects  *projector.State
	targets  map[uint64]target             // accepted, by generation
	waves    map[uint64][]projector.Target // by rollout
	promoted uint64                        // the rollout that an operator promoted last
	harmAt   ledger.Position               // of the first harmful change
	holds    *holds
	declined map[int64]bool // of all recorded orders
	taken    []takenOrder
	hubs     int // that ever were

	checkpoints []*history.Checkpoint // of the prefix, by position
	copies      []*projector.State    // of objects, after every copyEvery events from 0 on
}

// claim is an epoch of a cluster.
type claim struct {
	cluster ledger.ClusterName
	epoch   uint64
}

// target is an accepted target decision.
type target struct {
	pos    ledger.Position
	term   uint64
	record ledger.Record
}

func newTruth(w *world) *truth {
	return &truth{
		w: w, records: records{objects: map[ledger.ObjectKey][]ledger.Position{}}, holds: newHolds(w), recorded: map[ledger.Digest]ledger.Position{}, pending: map[ledger.Digest]collector.Item{}, claims: map[claim]string{},
		state: federation.NewState(), objects: projector.NewState(kinds.All), targets: map[uint64]target{}, waves: map[uint64][]projector.Target{}, declined: map[int64]bool{},
	}
}

// acknowledge takes into account that a process knows a quorum to have
// recorded its first size records.
func (t *truth) acknowledge(p *proc, size ledger.Position) {
	if size <= t.Size() {
		return
	}
	from := t.Size()
	for pos := t.Size() + 1; pos <= size; pos++ {
		if err := t.add(pos, p.disk.leaves[pos-1]); err != nil {
			t.w.violate(Broken, "acknowledged record %d: %v", pos, err)
			return
		}
	}
	for _, o := range t.w.procs {
		t.compare(o, from)
	}
	t.quorum()
	t.checkpoint(p.disk.root(size))
}

// checkpointEvery is about how many events there are to a checkpoint.
const checkpointEvery = 400

// checkpoint makes a checkpoint of what is acknowledged if one is due, as the hub does.
func (t *truth) checkpoint(root ledger.Digest) {
	last := ledger.Position(0)
	if n := len(t.checkpoints); n > 0 {
		last = t.checkpoints[n-1].Position
	}
	if t.Size() < last+checkpointEvery {
		return
	}
	c, err := history.MakeCheckpoint(t, t.Size(), root, t.checkpointAt)
	if err != nil {
		t.w.violate(Broken, "%v", err)
		return
	}
	t.checkpoints = append(t.checkpoints, c)
}

// checkpointAt is the history.Base of the acknowledged prefix.
func (t *truth) checkpointAt(pos ledger.Position) *history.Checkpoint {
	for _, c := range slices.Backward(t.checkpoints) {
		if c.Position <= pos {
			return c
		}
	}
	return nil
}

// checkpoint is the history.Base of a replica, whose ledger may have other records.
func (p *proc) checkpoint(pos ledger.Position) *history.Checkpoint {
	c := p.w.truth.checkpointAt(min(pos, p.disk.Size()))
	for c != nil && p.disk.root(c.Position) != c.Root {
		c = p.w.truth.checkpointAt(c.Position - 1)
	}
	return c
}

func (t *truth) add(pos ledger.Position, leaf []byte) error {
	r, err := ledger.ParseLeaf(leaf)
	if err != nil {
		return err
	}
	e, err := ledger.Entry{Record: r, Memo: t.w.memo(leaf)}.Event()
	if err != nil {
		return err
	}
	d := ledger.DigestOf(r.Event)
	t.records.add(leaf, e.Memo, e.Object)
	t.events = append(t.events, e)
	t.recorded[d] = pos
	delete(t.pending, d)
	if e.Type == ledger.SyncBegin && e.ID.N == 0 {
		t.claims[claim{e.ID.Cluster, e.ID.Epoch}] = e.ID.Instance
	}
	t.w.stats.Events++
	ignored, before := t.state.Ignored, t.state.Fleet(fleetName).Target
	if err := t.state.Apply(pos, e, r.Event); err != nil {
		return err
	}
	if t.objects.Position()%copyEvery == 0 {
		t.copies = append(t.copies, t.objects.Clone())
	}
	changes, err := t.objects.Apply(pos, e)
	if err != nil {
		return err
	}
	if t.harmAt == 0 && bytes.Contains(e.Data, []byte(harmfulPath)) {
		t.harmAt = pos
	}
	t.holds.apply(t, e, e.Type.IsDecision() && t.state.Ignored == ignored, t.objects.ServedChanges(changes))
	if e.Type.Decision() == federation.BreakGlassDecision && t.state.Ignored == ignored {
		t.order(pos, e)
	}
	f := t.state.Fleet(federation.DefaultFleet)
	if n := f.Newest(); n != nil && n.Event == pos {
		t.w.stats.Revisions++
		if t.w.rng.IntN(againEvery) == 0 {
			t.again(n, t.checkpointAt)
		}
	}
	if f.TargetPosition == pos {
		t.targets[f.Target.Generation] = target{pos: pos, term: t.state.Term, record: r}
		t.w.stats.Targets++
		t.gated(f, before)
	}
	t.w.stats.Terms = t.state.Term
	return nil
}

// copyEvery is how many events there are to a copy of the objects.
const copyEvery = 64

// objectsAt returns the objects as of an acknowledged position.
func (t *truth) objectsAt(to ledger.Position) *projector.State {
	p := t.copies[min(int(to/copyEvery), len(t.copies)-1)].Clone()
	for pos := p.Position() + 1; pos <= to; pos++ {
		if _, err := p.Apply(pos, t.events[pos-1]); err != nil {
			panic(err)
		}
	}
	return p
}

// compare checks I1 on a replica: what is acknowledged and what it has from
// position from+1 on are the same. A minority may differ for a while: in what
// it has beyond the base on which the stream began anew, until it reads that;
// and where the stream was set back to an older copy, so that two replicas may
// have read different things from it, until that is fixed.
func (t *truth) compare(p *proc, from ledger.Position) {
	if p.diverged > from {
		p.diverged = 0
	}
	to := min(t.Size(), p.disk.Size())
	for pos := from + 1; pos <= to && p.diverged == 0; pos++ {
		if !bytes.Equal(p.disk.leaves[pos-1], t.leaves[pos-1]) {
			p.diverged = pos
			t.w.note("%s has another record than the acknowledged one at %d", p.name, pos)
			if !t.w.stream.regressed && p.disk.admission.Incarnation() == t.state.Incarnation {
				t.w.violate(I1, "acknowledged event %s at %d is another in the ledger of %s", t.events[pos-1].ID, pos, p.name)
			}
		}
	}
}

// quorum checks I1: a quorum of the ledgers holds what is acknowledged.
func (t *truth) quorum() {
	n := 0
	for _, p := range t.w.procs {
		if p.disk.Size() >= t.Size() && p.diverged == 0 {
			n++
		}
	}
	if n < t.w.majority() {
		t.w.violate(I1, "%d events are acknowledged, %d of %d ledgers hold them", t.Size(), n, len(t.w.procs))
	}
}

// released notes that an item left its outbox as recorded. It is not missed if
// its epoch is recorded as another instance's: nothing of it ever will be.
func (t *truth) released(it collector.Item) {
	d := ledger.DigestOf(it.Record.Event)
	if t.recorded[d] > 0 {
		return
	}
	e, err := ledger.DecodeEvent(it.Record.Event)
	if err != nil {
		t.w.violate(Broken, "item %v: %v", it.At, err)
		return
	}
	if who, ok := t.claims[claim{e.ID.Cluster, e.ID.Epoch}]; !ok || who == e.ID.Instance {
		t.pending[d] = it
	}
}

// sweep checks I1: what left an outbox before it was acknowledged is at least
// on its way.
func (t *truth) sweep() {
	if len(t.pending) == 0 {
		return
	}
	there := map[ledger.Digest]bool{}
	for _, m := range t.w.stream.messages {
		there[m.digest] = true
	}
	for _, p := range t.w.procs {
		for _, leaf := range p.disk.leaves[min(int(t.Size()), len(p.disk.leaves)):] {
			if r, err := ledger.ParseLeaf(leaf); err == nil {
				there[ledger.DigestOf(r.Event)] = true
			}
		}
	}
	var lost []collector.Item
	for d, it := range t.pending {
		if !there[d] {
			lost = append(lost, it)
		}
	}
	if len(lost) == 0 {
		return
	}
	slices.SortFunc(lost, func(a, b collector.Item) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Subject, b.Subject), bytes.Compare(a.Record.Event, b.Record.Event))
	})
	t.w.violate(I1, "event %d of epoch %d on %s left its outbox and is neither in a ledger nor in the stream; %d such", lost[0].At.N, lost[0].At.Epoch, lost[0].Subject, len(lost))
}

// serve checks I3 on what an edge puts into service.
func (t *truth) serve(e *edge, was, is projector.SignedTarget) {
	h, ok := t.targets[is.Target.Generation]
	switch {
	case was.Target.Generation > 0 && (is.Term < was.Term || is.Target.Generation < was.Target.Generation):
		t.w.violate(I3, "%s goes back from term %d generation %d to term %d generation %d", e.name, was.Term, was.Target.Generation, is.Term, is.Target.Generation)
	case !ok || h.term != is.Term || !same(h.record, is.Record): // admission has verified the recorded one
		t.w.violate(I3, "%s serves generation %d of term %d, which is not recorded so", e.name, is.Target.Generation, is.Term)
	}
}

// unsettled says what was decided and is not in force.
func (t *truth) unsettled() string {
	f := t.state.Fleet(federation.DefaultFleet)
	n := f.NewestFull()
	if n == nil || n.Validation == nil {
		return "the newest compile is no revision, or was not validated"
	}
	var leader *hub
	for _, p := range t.w.procs {
		if p.up && p.hub.decides() {
			leader = p.hub
		}
	}
	switch {
	case leader == nil:
		return "nobody leads"
	case leader.core.State().Position != t.Size() || leader.core.Views()[0].Unsent > 0 || !leader.core.Fleet(fleetName).UpToDate():
		return leader.instance + " has not folded everything"
	case leader.core.Views()[0].Compiled != n.Fingerprint:
		return fmt.Sprintf("%s compiles %s, the newest revision is %s", leader.instance, leader.core.Views()[0].Compiled.Short(), n.Fingerprint.Short())
	case f.Rollout() != nil:
		return fmt.Sprintf("rollout %d is %s: %v", f.Rollout().ID, f.Rollout().State, leader.core.Fleet(fleetName).Progress().Gates)
	case len(t.releasable(f)) > 0:
		return "a hold is in force"
	case !n.Refused() && leader.core.Fleet(fleetName).Untried() > 0:
		return "changes are in quarantine"
	case f.Blocking() != nil && t.refused(f.Blocking().ID):
	case n.Validation.OK && !nacked(f, n) && f.Target.Fingerprint != n.Fingerprint:
		return fmt.Sprintf("the newest revision %s is good and not the target", n.Fingerprint.Short())
	}
	return ""
}

// nacked reports whether Envoys refused the snapshot of a revision. A rollout may have offered it under a later number.
func nacked(f *federation.FleetState, r *federation.RevisionState) bool {
	for n := r.Revision; f.Revision(n) != nil; n++ {
		if later := f.Revision(n); later.Nacked != nil && later.Fingerprint == r.Fingerprint {
			return true
		}
	}
	return false
}

// final checks what must hold of the ledgers in the end.
func (t *truth) final() {
	t.sweep()
	if len(t.pending) > 0 {
		t.w.violate(I1, "%d events left their outbox and are in no ledger", len(t.pending))
	}
	roots := map[ledger.Digest]bool{}
	for _, p := range t.w.procs {
		t.compare(p, 0)
		if p.diverged > 0 {
			t.w.violate(I1, "acknowledged event %s at %d is another in the ledger of %s", t.events[p.diverged-1].ID, p.diverged, p.name)
		}
		root, err := ledger.Root(p.disk.Size(), p.disk)
		if err != nil {
			t.w.violate(Broken, "root of %s: %v", p.name, err)
			return
		}
		roots[root] = true
		t.w.note("%s: %d records, root %s", p.name, p.disk.Size(), root.Short())
	}
	t.again(t.state.Fleet(fleetName).Newest(), nil)
	if len(roots) != 1 {
		t.w.violate(I1, "the ledgers have the same size and %d roots", len(roots))
	}
}

// againEvery is how many revisions there are to one that is compiled from nothing.
const againEvery = 10

// again checks I2 on a revision: compiled from nothing, as its record says, it is the
// same.
func (t *truth) again(n *federation.RevisionState, base history.Base) {
	m, err := history.Open(t, fleetName, history.Point{Position: n.Event, Revision: n.Revision}, base)
	if err != nil {
		t.w.violate(Broken, "r%d: %v", n.Revision, err)
		return
	}
	t.w.stats.Compiles++
	t.w.stats.Full++
	if got := m.Result.Snapshot.Fingerprint(); got != n.Fingerprint {
		t.w.violate(I2, "r%d is %s compiled from position %d, and %s from nothing", n.Revision, n.Fingerprint.Short(), n.Position, got.Short())
	}
}
