package chaos

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/ledger"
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
	hubs     int // that ever were

	checkpoints []*history.Checkpoint // of the prefix, by position
}

// claim is an epoch of a cluster.
type claim struct {
	cluster ledger.ClusterName
	epoch   uint64
}

func newTruth(w *world) *truth {
	return &truth{
		w: w, records: records{objects: map[ledger.ObjectKey][]ledger.Position{}}, state: federation.NewState(),
		recorded: map[ledger.Digest]ledger.Position{}, pending: map[ledger.Digest]collector.Item{}, claims: map[claim]string{},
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
	ignored := t.state.Ignored
	if err := t.state.Apply(pos, e, r.Event); err != nil {
		return err
	}
	t.w.stats.Terms = t.state.Term
	for _, f := range t.w.fleets {
		accepted := e.Type.IsDecision() && t.state.Ignored == ignored && t.state.Concerns(f.name, e)
		if err := f.apply(pos, r, e, accepted); err != nil {
			return err
		}
	}
	return nil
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
	for _, f := range t.w.fleets {
		f.again(f.state().Newest(), nil)
	}
	if len(roots) != 1 {
		t.w.violate(I1, "the ledgers have the same size and %d roots", len(roots))
	}
}
