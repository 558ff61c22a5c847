package chaos

import (
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-dev/chancery/ledger"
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

// store is the model of a replica's ledger file: each commit is there wholly
// or not at all after a crash.
type store struct {
	records
	hashes    []tlog.Hash
	cursor    ledger.Cursor
	admission *ledger.Admission
	marks     []mark // admissions after the newest commits
	cuts      uint64 // how often records were taken out

	roots map[ledger.Position]ledger.Digest // some that were asked for
}

// Cuts implements command.Ledger.
func (s *store) Cuts() uint64 { return s.cuts }

type mark struct {
	size      ledger.Position
	admission *ledger.Admission
}

// maxRoots bounds the roots that a store remembers.
const maxRoots = 100

// maxMarks bounds how many admissions a store remembers to go back to; further
// back it admits every record again.
const maxMarks = 64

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

// commit makes an intake durable.
func (s *store) commit(w *world, in ledger.Intake) {
	leaves := in.Leaves
	for _, r := range in.Results {
		if r.Outcome == ledger.Append {
			s.add(leaves[0], w.memo(leaves[0]), r.Event.Object)
			leaves = leaves[1:]
		}
	}
	s.hashes = append(s.hashes, in.Hashes...)
	s.cursor, s.admission = in.Cursor, in.Admission
	if len(in.Leaves) > 0 {
		s.marks = append(s.marks, mark{s.Size(), in.Admission.Clone()})
		if len(s.marks) > maxMarks {
			s.marks = s.marks[len(s.marks)-maxMarks:]
		}
	}
}

// setAside takes the records after base out, as boltstore does: admission is
// that of the records that stay, the cursor stays where it is.
func (s *store) setAside(w *world, base ledger.Position, root ledger.Digest) error {
	if s.root(base) != root {
		return ledger.ErrOtherRoot
	}
	from := mark{0, w.admission()}
	for _, m := range s.marks {
		if m.size <= base {
			from = m
		}
	}
	a := from.admission.Clone()
	for pos := from.size + 1; pos <= base; pos++ {
		r, err := ledger.ParseLeaf(s.leaves[pos-1])
		if err != nil {
			return err
		}
		e, err := ledger.DecodeEvent(r.Event)
		if err != nil {
			return err
		}
		out, err := a.Admit(r, e.Subject, pos-1, func() (ledger.Digest, error) { return s.root(pos - 1), nil })
		if err != nil {
			return err
		}
		if out.Outcome != ledger.Append {
			return fmt.Errorf("record %d is not admitted again: %s", pos, out.Reason)
		}
	}
	for len(s.marks) > 0 && s.marks[len(s.marks)-1].size > base {
		s.marks = s.marks[:len(s.marks)-1]
	}
	s.records = s.upTo(base)
	n := tlog.StoredHashCount(int64(base))
	s.hashes = s.hashes[:n:n]
	s.admission, s.roots = a, nil
	s.cuts++
	return nil
}

// adopt takes over all of another replica's ledger, its place in the stream
// included.
func (s *store) adopt(o *store) {
	*s = store{
		records: o.upTo(o.Size()), hashes: o.hashes[:len(o.hashes):len(o.hashes)],
		cursor: o.cursor, admission: o.admission.Clone(), cuts: s.cuts + 1,
	}
}
