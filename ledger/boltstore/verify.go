package boltstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"slices"
	"sync/atomic"

	bolt "go.etcd.io/bbolt"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-dev/chancery/ledger"
)

// Verify verifies the whole ledger. It recomputes every Merkle hash from the bytes of the records,
// compares the indexes with the records, and admits every record again from an empty ledger, which
// checks all signatures. For a record whose payload was dropped it checks the position and the
// hash. The error is a DamageError with the first bad position.
//
// Verify calls progress, if it is not nil, with the position reached. Appends continue meanwhile;
// new records are not verified.
func (s *Store) Verify(ctx context.Context, progress func(ledger.Position)) error {
	return s.verify(ctx, 0, progress, nil)
}

// Replay verifies the ledger like VerifyBy, and calls use with each event once its record has been
// checked by itself and against those before it. The bytes belong to the caller.
//
// The results of use are valid only if Replay returns nil, because the records are compared with
// the checkpoints at the end. The error is ledger.ErrDropped if the payload of a record was
// dropped.
func (s *Store) Replay(ctx context.Context, by Evidence, use func(ledger.Entry, ledger.Event) error) error {
	return s.verifyBy(ctx, by, nil, use)
}

// verify is Verify that does not check signatures again up to position trusted,
// which a signed checkpoint covers, and calls use as Replay does.
func (s *Store) verify(ctx context.Context, trusted ledger.Position, progress func(ledger.Position), use func(ledger.Entry, ledger.Event) error) error {
	goal := s.current()
	v := newVerifier(s.path, s.about, 1)
	v.whole, v.trusted, v.use = true, trusted, use
	v.admission = ledger.NewAdmission(s.about.Hub)
	if err := v.run(ctx, s, goal.size, progress); err != nil {
		return err
	}
	return s.view(func(tx *bolt.Tx) error {
		if err := v.checkpoints(tx, s.about); err != nil {
			return err
		}
		if err := checkLog(tx, s.path); err != nil {
			return err
		}
		saved, err := readState(tx, s.path, s.about.Hub)
		if err != nil {
			return err
		}
		if err := v.indexes(tx, goal.size); err != nil || saved.size != goal.size {
			return err // what was appended meanwhile is there too
		}
		if err := v.totals(tx, goal.size); err != nil {
			return err
		}
		return v.admitted(goal.admission)
	})
}

// verifier goes over records in order.
type verifier struct {
	path      string
	about     about
	whole     bool              // all records are looked at
	next      ledger.Position   // next record to look at
	trusted   ledger.Position   // last record whose signature is not checked
	admission *ledger.Admission // after next-1 records; nil where records are not admitted again
	// keys is what admission was not long ago, for who prepares records that come
	// later.
	keys   atomic.Pointer[ledger.Admission]
	edge   *ledger.Frontier // after next-1 records; nil before the first
	hashes []tlog.Hash      // that the last record added
	proofs int              // of segments so far
	// use, which may be nil, gets each event. Then the bytes of records are used
	// for nothing else.
	use func(ledger.Entry, ledger.Event) error

	// When all records are looked at, the indexes are compared with them as a
	// whole; else each record is looked for.
	times, objects tally
}

// newVerifier returns a verifier of the records from one on.
func newVerifier(path string, a about, from ledger.Position) *verifier {
	return &verifier{path: path, about: a, next: from, times: newTally(), objects: newTally()}
}

// tally is what a set of keys comes to, in whatever order. Two sets that differ
// have the same tally by chance only, for the seeds are drawn anew each time.
type tally struct {
	seeds [2]maphash.Seed
	sums  [2]uint64
	count uint64
}

func newTally() tally { return tally{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}} }

// like returns an empty tally that can be compared with t.
func (t *tally) like() tally { return tally{seeds: t.seeds} }

func (t *tally) add(key []byte) {
	for i, seed := range t.seeds {
		t.sums[i] += maphash.Bytes(seed, key)
	}
	t.count++
}

func (t *tally) equal(o tally) bool { return t.sums == o.sums && t.count == o.count }

// Limits for one batch of verification.
const (
	stageBytes   = 4 << 20 // before it is taken out of segments, the last excepted
	stageRecords = 1000    // outside of segments
)

// stage is a run of records that are read in one transaction.
type stage struct {
	from, to ledger.Position
	packed   []packedSegment
	items    []item // those outside of segments; after prepare, all
	proofs   int    // of the segments
	err      error  // why it could not be read
}

// packedSegment is a copy of a segment as it is stored, and what is in it.
type packedSegment struct {
	last  ledger.Position
	bytes []byte
	proof []byte // of what stands for payloads, nil for none
	*segment
	err error
}

// again makes room in a stage for other records.
func (st *stage) again() {
	st.packed, st.items, st.proofs, st.err = st.packed[:0], st.items[:0], 0, nil
}

// add appends a copy of a segment, in the room of an earlier one.
func (st *stage) add(last ledger.Position, packed, proof []byte) {
	n := len(st.packed)
	st.packed = slices.Grow(st.packed, 1)[:n+1]
	p := &st.packed[n]
	p.last, p.bytes, p.proof = last, append(p.bytes[:0], packed...), bytes.Clone(proof)
}

// put appends a record, in the room of an earlier one.
func (st *stage) put(pos ledger.Position, value []byte) {
	n := len(st.items)
	st.items = slices.Grow(st.items, 1)[:n+1]
	st.items[n] = item{pos: pos, value: value, in: st.items[n].in}
}

// item is a record that is verified.
type item struct {
	pos    ledger.Position
	value  []byte
	gone   bool // its payload is not kept
	in     ledger.Incoming
	leaf   tlog.Hash // unless gone
	event  *ledger.Event
	time   moment
	object []byte // its key in objects, nil for none
	err    error  // why it is not a record
}

// run verifies the records up to and including to. Records are read and prepared
// while those before are looked at.
func (v *verifier) run(ctx context.Context, s *Store, to ledger.Position, progress func(ledger.Position)) error {
	if v.next > to {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	stages, spare := make(chan *stage), make(chan *stage, 3)
	for range cap(spare) {
		spare <- &stage{}
	}
	v.publish()
	next := v.next
	go func() {
		defer close(stages)
		for next <= to {
			var st *stage
			select {
			case st = <-spare:
			case <-ctx.Done():
				return
			}
			st.again()
			st.err = s.view(func(tx *bolt.Tx) error { return v.collect(tx, st, next, to) })
			if st.err == nil {
				v.prepare(st)
				next = st.to + 1
			}
			select {
			case stages <- st:
			case <-ctx.Done():
				return
			}
			if st.err != nil {
				return
			}
		}
	}()
	defer func() {
		stop()
		for range stages {
			continue // until who reads has ended
		}
	}()
	for v.next <= to {
		if err := ctx.Err(); err != nil {
			return err
		}
		st, ok := <-stages
		if !ok {
			return ctx.Err()
		}
		if st.err != nil {
			return st.err
		}
		if err := s.view(func(tx *bolt.Tx) error { return v.check(tx, st.items) }); err != nil {
			return err
		}
		if err := v.pass(st.items); err != nil {
			return err
		}
		v.proofs += st.proofs
		spare <- st
		v.publish()
		if progress != nil {
			progress(v.next - 1)
		}
	}
	return nil
}

// pass calls use with records that were looked at.
func (v *verifier) pass(items []item) error {
	if v.use == nil {
		return nil
	}
	for i := range items {
		it := &items[i]
		if it.gone {
			_, err := ledger.DecodeEvent(it.value)
			return fmt.Errorf("event %d: %w", it.pos, err)
		}
		if err := v.use(ledger.Entry{Position: it.pos, Record: it.in.Record}, *it.event); err != nil {
			return err
		}
	}
	return nil
}

// publish tells who prepares records what the admission is.
func (v *verifier) publish() {
	if v.admission != nil {
		v.keys.Store(v.admission.Clone())
	}
}

// records verifies the records up to and including to in one transaction.
func (v *verifier) records(tx *bolt.Tx, to ledger.Position) error {
	st := &stage{}
	for v.next <= to {
		st.again()
		if err := v.collect(tx, st, v.next, to); err != nil {
			return err
		}
		v.publish()
		v.prepare(st)
		if err := v.check(tx, st.items); err != nil {
			return err
		}
	}
	return nil
}

// collect copies the next records out of the file into a stage, at least one.
func (v *verifier) collect(tx *bolt.Tx, st *stage, next, to ledger.Position) error {
	st.from = next
	all := recordsOf(tx, v.path, nil)
	total := 0
	for next <= to && total < stageBytes {
		last, packed, err := all.packed(next)
		if err != nil {
			return err
		}
		if packed == nil {
			break
		}
		st.add(last, packed, proofOf(tx, last))
		total += segmentBytes
		next = last + 1
	}
	if next <= to && len(st.packed) == 0 {
		k, value := all.events.Seek(positionKey(next))
		for ; next <= to && len(st.items) < stageRecords && total < stageBytes; next++ {
			if len(k) != 8 || binary.BigEndian.Uint64(k) != uint64(next) {
				break // what is before is looked at first
			}
			if ledger.IsDropped(value) {
				return damaged(v.path, next, "the payload is gone, and the hub has not signed that it dropped it")
			}
			st.put(next, bytes.Clone(value))
			total += len(value)
			k, value = all.events.Next()
		}
	}
	if next == st.from {
		return damaged(v.path, next, "the record is missing")
	}
	st.to = min(next-1, to)
	return nil
}

// prepare takes the records out of their segments, decodes them, hashes them
// and checks their signatures, on all processors. It reads nothing of the file,
// so that a fault of it stays where it is caught.
func (v *verifier) prepare(st *stage) {
	spread(st.packed, 1, func(p *packedSegment) {
		if v.use != nil {
			p.segment = nil
		}
		if p.segment, p.err = unpack(p.last, p.bytes, p.segment); p.err == nil {
			p.err = v.about.checkGone(p.segment, p.proof)
		}
	})
	total := 0
	for _, p := range st.packed {
		if p.proof != nil {
			st.proofs++
		}
		if p.err == nil {
			total += len(p.ends)
		}
	}
	st.items = slices.Grow(st.items, total)
	for _, p := range st.packed {
		if p.err != nil {
			st.items = append(st.items, item{pos: st.from, err: fmt.Errorf("segment up to %d: %w", p.last, p.err)})
			break
		}
		for pos := max(p.first, st.from); pos <= min(p.last, st.to); pos++ {
			st.put(pos, p.value(pos))
		}
	}
	spread(st.items, 32, v.prepareItem)
}

func (v *verifier) prepareItem(it *item) {
	if it.err != nil {
		return
	}
	if it.gone = ledger.IsDropped(it.value); it.gone {
		var e ledger.Event
		e, it.err = eventOf(it.value)
		it.event = &e
	} else {
		it.leaf = tlog.RecordHash(it.value)
		if it.in.Record, it.err = ledger.ParseLeaf(it.value); it.err != nil {
			return
		}
		if keys := v.keys.Load(); keys != nil {
			it.event, it.err = it.in.PrepareRecorded(keys, it.pos <= v.trusted)
		} else {
			var e ledger.Event
			e, it.err = ledger.DecodeRecorded(it.in.Record.Event)
			it.event = &e
		}
	}
	if it.err != nil {
		return
	}
	it.time = momentOf(it.event.Time, it.pos)
	if it.event.Object != (ledger.ObjectKey{}) {
		it.object = idOf(it.event.Object).key(it.pos)
	}
}

// check looks at records that are prepared, in order.
func (v *verifier) check(tx *bolt.Tx, items []item) error {
	if v.edge == nil {
		edge, err := ledger.NewFrontier(v.next-1, hashReader(tx))
		if err != nil {
			return damaged(v.path, v.next-1, "%v", err)
		}
		v.edge = edge
	}
	stored := &treeReader{tx: tx}
	for i := range items {
		it := &items[i]
		if it.err == nil && it.pos != v.next {
			it.err = fmt.Errorf("record %d is in its place", it.pos)
		}
		if it.err != nil {
			return damaged(v.path, v.next, "%v", it.err)
		}
		if err := v.admit(it); err != nil { // by the tree without it
			return err
		}
		if err := v.tree(stored, it); err != nil {
			return err
		}
		if err := v.indexed(tx, it); err != nil {
			return err
		}
		v.next++
	}
	return nil
}

// tree compares the hashes that a record adds with those that are stored.
func (v *verifier) tree(stored *treeReader, it *item) error {
	n := int64(it.pos - 1)
	if it.gone {
		// Of the leaf there is its hash: that it is the right one, the root says.
		if h, _ := stored.stored(0, n); copy(it.leaf[:], h) == 0 {
			return damaged(v.path, it.pos, "the Merkle hash of the record is missing")
		}
	}
	v.hashes = v.edge.Add(it.leaf, v.hashes[:0])
	for level := range v.hashes {
		if h, made := stored.stored(level, n>>level); !made && !bytes.Equal(h, v.hashes[level][:]) {
			return damaged(v.path, it.pos, "the Merkle hash of level %d is not that of the records", level)
		}
	}
	return nil
}

// indexed looks for a record in the indexes, or notes that it must be there.
func (v *verifier) indexed(tx *bolt.Tx, it *item) error {
	if v.whole {
		v.times.add(it.time.key())
		if it.object != nil {
			v.objects.add(it.object)
		}
		return nil
	}
	if m, err := lastUpTo(tx, it.time, it.pos); err != nil || m != it.time {
		return damaged(v.path, it.pos, "by-time does not have the record (%v)", err)
	}
	if it.object == nil {
		return nil
	}
	found := false
	err := backwards(tx, objectID(it.object[:16]), it.pos, func(pos ledger.Position) (bool, error) {
		found = pos == it.pos
		return false, nil
	})
	if err != nil {
		return damaged(v.path, it.pos, "index of objects: %v", err)
	}
	if !found {
		return damaged(v.path, it.pos, "the index of objects does not have the record")
	}
	return nil
}

// admit admits a record again, where all before it were.
func (v *verifier) admit(it *item) (err error) {
	if v.admission == nil {
		return nil
	}
	var out ledger.Admitted
	if it.gone {
		out = v.admission.AdmitDropped(ledger.Dropped{Event: *it.event})
	} else {
		out = v.admission.AdmitIncoming(&it.in, it.pos-1, v.edge.Root)
	}
	if out.Outcome != ledger.Append {
		return damaged(v.path, it.pos, "the record would not be appended (%s): %s", out.Outcome, out.Reason)
	}
	return nil
}

// indexes compares the indexes with the records up to size, when all of these
// were looked at.
func (v *verifier) indexes(tx *bolt.Tx, size ledger.Position) error {
	if !v.whole {
		return nil
	}
	times, objects := v.times.like(), v.objects.like()
	if err := eachMoment(tx, func(m moment) error {
		if m.pos <= size {
			times.add(m.key())
		}
		return nil
	}); err != nil {
		return damaged(v.path, 0, "by-time: %v", err)
	}
	err := eachObject(tx, func(id objectID, positions []ledger.Position) error {
		for _, pos := range positions {
			if pos <= size {
				objects.add(id.key(pos))
			}
		}
		return nil
	})
	switch {
	case err != nil:
		return damaged(v.path, 0, "index of objects: %v", err)
	case times.equal(v.times) && objects.equal(v.objects):
		return nil
	}
	// Which record it is takes another look.
	if err := newVerifier(v.path, v.about, 1).records(tx, size); err != nil {
		return err
	}
	return damaged(v.path, 0, "the indexes have entries without a record: by-time %d of %d, objects %d of %d", times.count, v.times.count, objects.count, v.objects.count)
}

// totals checks that there is nothing beside what records has seen.
func (v *verifier) totals(tx *bolt.Tx, size ledger.Position) error {
	sealed := sealedUpTo(tx)
	if sealed > size {
		return damaged(v.path, 0, "a segment up to %d, but %d records", sealed, size)
	}
	if k, _ := tx.Bucket(bucketEvents).Cursor().Last(); size == sealed && k != nil || size > sealed && !bytes.Equal(k, positionKey(size)) {
		return damaged(v.path, 0, "the last record is not %d", size)
	}
	if err := checkTree(tx, v.path, size, v.whole); err != nil || !v.whole {
		return err
	}
	n := ledger.Position(0)
	if err := ascending(tx.Bucket(bucketEvents), func(_, _ []byte) error { n++; return nil }); err != nil {
		return damaged(v.path, 0, "events: %v", err)
	}
	if n != size-sealed {
		return damaged(v.path, 0, "%d records outside of segments, want %d", n, size-sealed)
	}
	if err := v.segmentCounts(tx, sealed); err != nil {
		return err
	}
	if n := tx.Bucket(bucketDropped).Stats().KeyN; n != v.proofs {
		return damaged(v.path, 0, "proofs of %d segments without payloads, want %d", n, v.proofs)
	}
	return nil
}

// segmentCounts checks that the segments hold each record once.
func (v *verifier) segmentCounts(tx *bolt.Tx, sealed ledger.Position) error {
	n := ledger.Position(0)
	if err := ascending(tx.Bucket(bucketSegments), func(_, packed []byte) error {
		count, _, _, err := header(packed)
		n += ledger.Position(count)
		return err
	}); err != nil {
		return damaged(v.path, 0, "%v", err)
	}
	if n != sealed {
		return damaged(v.path, 0, "%d records in segments, want %d", n, sealed)
	}
	return nil
}

// ascending calls use with the keys of a bucket. Those of a damaged one can come
// again and again: they must ascend.
func ascending(b *bolt.Bucket, use func(k, v []byte) error) error {
	var before []byte
	c := b.Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		if before != nil && bytes.Compare(k, before) <= 0 {
			return fmt.Errorf("key %x after %x", k, before)
		}
		before = k
		if err := use(k, v); err != nil {
			return err
		}
	}
	return nil
}

// checkpoints checks each stored checkpoint against the tree.
func (v *verifier) checkpoints(tx *bolt.Tx, a about) error {
	hashes := hashReader(tx)
	return ascending(tx.Bucket(bucketCheckpoints), func(k, signed []byte) error {
		cp, err := ledger.OpenCheckpoint(signed, ledger.CheckpointOrigin(a.Install), a.Hub)
		if err != nil {
			return damaged(v.path, 0, "checkpoint: %v", err)
		}
		if !bytes.Equal(k, positionKey(cp.Size)) {
			return damaged(v.path, cp.Size, "checkpoint under another size")
		}
		root, err := ledger.Root(cp.Size, hashes)
		if err != nil {
			return damaged(v.path, cp.Size, "root: %v", err)
		}
		if root != cp.Root {
			return damaged(v.path, cp.Size, "root %s is not the checkpoint's %s", root.Short(), cp.Root.Short())
		}
		return nil
	})
}

// admitted compares the admission that the file stores with that of its
// records.
func (v *verifier) admitted(stored *ledger.Admission) error {
	if v.admission == nil {
		return nil
	}
	want, err := v.admission.Save()
	if err != nil {
		return err
	}
	have, err := stored.Save()
	if err != nil {
		return err
	}
	if !bytes.Equal(want, have) {
		return damaged(v.path, 0, "the stored admission state is not that of the records")
	}
	return nil
}
