package chaos

import (
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/consensus"
)

// records are the records of a ledger, with an index like that of boltstore.
type records struct {
	leaves  [][]byte
	memos   []*ledger.Memo                         // one for each leaf
	objects map[ledger.ObjectKey][]ledger.Position // of the records about each object, in order
}

// add appends a record. object may be zero.
func (r *records) add(leaf []byte, memo *ledger.Memo, object ledger.ObjectKey) {
	r.leaves, r.memos = append(r.leaves, leaf), append(r.memos, memo)
	if object != (ledger.ObjectKey{}) {
		r.objects[object] = append(r.objects[object], r.Size())
	}
}

// memo returns the memo that all ledgers share for a leaf, or nil if this run shares nothing.
func (w *world) memo(leaf []byte) *ledger.Memo {
	m := w.memos[&leaf[0]]
	if m == nil && w.memos != nil {
		m = &ledger.Memo{}
		w.memos[&leaf[0]] = m
	}
	return m
}

// upTo returns a copy of the first records.
func (r *records) upTo(size ledger.Position) records {
	out := records{leaves: r.leaves[:size:size], memos: r.memos[:size:size], objects: make(map[ledger.ObjectKey][]ledger.Position, len(r.objects))}
	for k, at := range r.objects {
		n, _ := slices.BinarySearch(at, size+1)
		out.objects[k] = at[:n:n]
	}
	return out
}

// Size returns the position of the last record.
func (r *records) Size() ledger.Position { return ledger.Position(len(r.leaves)) }

// Read returns at most limit records from position from on.
func (r *records) Read(from ledger.Position, limit int) ([]ledger.Entry, error) {
	out := make([]ledger.Entry, 0, min(limit, len(r.leaves)))
	for pos := from; pos <= r.Size() && len(out) < limit; pos++ {
		record, err := ledger.ParseLeaf(r.leaves[pos-1])
		if err != nil {
			return nil, err
		}
		out = append(out, ledger.Entry{Position: pos, Record: record, Memo: r.memos[pos-1]})
	}
	return out, nil
}

// Object implements history.ObjectIndex.
func (r *records) Object(k ledger.ObjectKey, limit int) ([]ledger.Entry, error) {
	var out []ledger.Entry
	at := r.objects[k]
	for _, pos := range at[max(0, len(at)-limit):] {
		one, err := r.Read(pos, 1)
		if err != nil {
			return nil, err
		}
		out = append(out, one...)
	}
	return out, nil
}

// Newest implements history.ObjectIndex.
func (r *records) Newest(objects []ledger.ObjectKey, to ledger.Position, limit int) ([]ledger.Position, error) {
	var out []ledger.Position
	for _, k := range objects {
		n, _ := slices.BinarySearch(r.objects[k], to+1)
		out = append(out, r.objects[k][:n]...)
	}
	slices.Sort(out)
	slices.Reverse(out)
	return out[:min(len(out), limit)], nil
}

// store is the model of a hub's ledger file. Each commit is there wholly or not at all after a crash.
type store struct {
	records
	consensus.MemoryLog
	hashes    []tlog.Hash
	admission *ledger.Admission

	roots map[ledger.Position]ledger.Digest // some that were asked for
}

// maxRoots bounds the roots that a store remembers.
const maxRoots = 100

func newStore(w *world) *store {
	return &store{records: records{objects: map[ledger.ObjectKey][]ledger.Position{}}, admission: w.admission()}
}

// admission returns that of an empty ledger.
func (w *world) admission() *ledger.Admission {
	return ledger.NewSimulatedAdmission(public(w.signer("hub")), w.verify)
}

// ReadHashes implements tlog.HashReader.
func (s *store) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	out := make([]tlog.Hash, len(indexes))
	for i, x := range indexes {
		if x < 0 || x >= int64(len(s.hashes)) {
			return nil, fmt.Errorf("hash %d of %d: out of range", x, len(s.hashes))
		}
		out[i] = s.hashes[x]
	}
	return out, nil
}

// Root returns the Merkle root of the first records.
func (s *store) Root(size ledger.Position) (ledger.Digest, error) { return ledger.Root(size, s) }

func (s *store) root(size ledger.Position) ledger.Digest {
	d, ok := s.roots[size]
	if !ok {
		var err error
		if d, err = ledger.Root(size, s); err != nil {
			panic(err)
		}
		if len(s.roots) >= maxRoots || s.roots == nil {
			s.roots = map[ledger.Position]ledger.Digest{}
		}
		s.roots[size] = d
	}
	return d
}

// state returns the state of Raft.
func (s *store) state() consensus.State {
	st, _ := s.State() // it cannot fail
	return st
}

// has reports whether the log has an entry, or has had it.
func (s *store) has(p consensus.Point) bool {
	if p.Index <= s.state().Compacted.Index {
		return true
	}
	entries, _ := s.Entries(p.Index, p.Index+1, 0) // it cannot fail
	return len(entries) == 1 && entries[0].GetTerm() == p.Term
}

// commit makes a transaction durable.
func (s *store) commit(w *world, write consensus.Write) error {
	for _, b := range write.Batches {
		b.Records = w.prepare(b.Records, s.admission)
		in, err := b.Take(s.admission, s.Size(), s)
		if err != nil {
			return err
		}
		leaves := in.Leaves
		for _, r := range in.Results {
			if r.Outcome == ledger.Append {
				s.add(leaves[0], w.memo(leaves[0]), r.Event.Object)
				leaves = leaves[1:]
			}
		}
		s.hashes, s.admission = append(s.hashes, in.Hashes...), in.Admission
	}
	s.Save(write)
	return nil
}

// prepare returns records that are decoded and hashed once for all hubs, if this run shares that.
func (w *world) prepare(records []ledger.Incoming, a *ledger.Admission) []ledger.Incoming {
	if w.memos == nil {
		return records
	}
	out := make([]ledger.Incoming, len(records))
	for i, in := range records {
		if known, ok := w.prepared[string(in.Record.Signature)]; ok {
			in = known
		}
		in.Prepare(a)
		out[i], w.prepared[string(in.Record.Signature)] = in, in
	}
	return out
}

// backup returns a copy of the store as it is now.
func (s *store) backup() *store {
	return &store{records: s.upTo(s.Size()), MemoryLog: s.MemoryLog, hashes: slices.Clip(s.hashes), admission: s.admission}
}
