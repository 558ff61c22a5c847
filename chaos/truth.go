package chaos

import (
	"bytes"
	"slices"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/consensus"
)

// truth is what the checker knows: the acknowledged prefix, which only grows,
// and its folds.
type truth struct {
	w *world
	records
	events   []ledger.Event
	recorded map[ledger.Digest]ledger.Position // by digest of the event's bytes
	claims   map[claim]string                  // instance that the epoch is recorded as
	state    *federation.State
	hubs     int      // that ever were
	applied  uint64   // the last entry of the Raft log that any hub has applied
	lostIDs  []uint64 // of the disks that were lost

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
		recorded: map[ledger.Digest]ledger.Position{}, claims: map[claim]string{},
	}
}

// committed checks I1 after a transaction of a hub, which had the given state and size before. Every ledger is a prefix of
// the longest, and no hub applies an entry before a majority has it.
func (t *truth) committed(p *proc, was consensus.State, size ledger.Position) {
	if is := p.disk.state(); is.Applied.Index > t.applied {
		t.applied = is.Applied.Index
		if slices.Equal(is.Members, was.Members) { // otherwise it is not plain whose majority counted
			t.checkMajority(is)
		}
	}
	t.compare(p, size)
	if p.disk.Size() <= t.Size() {
		return
	}
	for pos := t.Size() + 1; pos <= p.disk.Size(); pos++ {
		if err := t.add(pos, p.disk.leaves[pos-1]); err != nil {
			t.w.violate(Broken, "acknowledged record %d: %v", pos, err)
			return
		}
	}
	t.checkpoint(p.disk.root(t.Size()))
}

func (t *truth) checkMajority(s consensus.State) {
	voters, holders := 0, 0
	for _, m := range s.Members {
		if !m.Voter {
			continue
		}
		voters++
		holds := func(p *proc) bool { return p.disk.state().ID == m.ID && p.disk.has(s.Applied) }
		if slices.ContainsFunc(t.w.procs, holds) || slices.Contains(t.lostIDs, m.ID) {
			holders++
		}
	}
	if holders <= voters/2 {
		t.w.violate(I1, "entry %d is applied, and only %d of %d voters have it on disk", s.Applied.Index, holders, voters)
	}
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

// checkpoint is the history.Base of a hub.
func (p *proc) checkpoint(pos ledger.Position) *history.Checkpoint {
	return p.w.truth.checkpointAt(min(pos, p.disk.Size()))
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

// compare checks I1 on the records of a hub after a position.
func (t *truth) compare(p *proc, from ledger.Position) {
	for pos := from + 1; pos <= min(t.Size(), p.disk.Size()); pos++ {
		if !bytes.Equal(p.disk.leaves[pos-1], t.leaves[pos-1]) {
			t.w.violate(I1, "acknowledged event %s at %d is another in the ledger of %s", t.events[pos-1].ID, pos, p.name)
		}
	}
}

// released checks I1 on an item that has left its outbox. It is not missed if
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
		t.w.violate(I1, "event %s left its outbox and is in no ledger", e.ID)
	}
}

// final checks what must hold of the ledgers in the end.
func (t *truth) final() {
	roots := map[ledger.Digest]bool{}
	for _, p := range t.w.procs {
		t.compare(p, 0)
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
