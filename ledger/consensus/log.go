package consensus

import (
	"fmt"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// raftLog is the raft.Storage of a Core. It shows Raft the stored log together with the entries of the
// transaction that Flush is preparing. Of the stored entries, only the terms and sizes are in memory.
type raftLog struct {
	storage Storage
	state   *State          // the Core's
	index   []indexed       // one for each entry after state.Compacted, stored or not
	bytes   int             // the sum of their sizes
	unsaved []*raftpb.Entry // the last entries, which are not stored yet
}

type indexed struct {
	term  uint64
	bytes int
}

// loadLog indexes the stored log.
func loadLog(storage Storage, state *State) (*raftLog, error) {
	l := &raftLog{storage: storage, state: state}
	for {
		entries, err := storage.Entries(l.last()+1, math.MaxUint64, maxMessageBytes)
		if err != nil || len(entries) == 0 {
			return l, err
		}
		l.add(entries)
	}
}

func (l *raftLog) first() uint64 { return l.state.Compacted.Index + 1 }
func (l *raftLog) last() uint64  { return l.state.Compacted.Index + uint64(len(l.index)) }

func (l *raftLog) add(entries []*raftpb.Entry) {
	for _, e := range entries {
		l.index = append(l.index, indexed{term: e.GetTerm(), bytes: len(e.GetData())})
		l.bytes += len(e.GetData())
	}
}

// append replaces the log from the first of the entries on.
func (l *raftLog) append(entries []*raftpb.Entry) {
	if len(entries) == 0 {
		return
	}
	from := entries[0].GetIndex()
	for _, replaced := range l.index[from-l.first():] {
		l.bytes -= replaced.bytes
	}
	l.index = l.index[:from-l.first()]
	l.add(entries)
	l.unsaved = slices.DeleteFunc(l.unsaved, func(e *raftpb.Entry) bool { return e.GetIndex() >= from })
	l.unsaved = append(l.unsaved, entries...)
}

// maxCompaction bounds the entries that one transaction deletes, so that it cannot cause an election.
const maxCompaction = 5000

// compact drops the applied entries up to index unneeded, and further ones while the log exceeds maxBytes.
func (l *raftLog) compact(unneeded uint64, maxBytes int) {
	for range maxCompaction {
		first := l.first()
		if first > l.state.Applied.Index || (first > unneeded && l.bytes <= maxBytes) {
			return
		}
		l.state.Compacted = Point{Index: first, Term: l.index[0].term}
		l.bytes -= l.index[0].bytes
		l.index = l.index[1:]
	}
}

// InitialState implements raft.Storage.
func (l *raftLog) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	s := l.state
	return &raftpb.HardState{Term: new(s.Term), Vote: new(s.Vote), Commit: new(s.Applied.Index)}, s.confState(), nil
}

// Entries implements raft.Storage.
func (l *raftLog) Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	if lo < l.first() {
		return nil, raft.ErrCompacted
	}
	if hi > l.last()+1 {
		return nil, raft.ErrUnavailable
	}
	firstUnsaved := l.last() + 1 - uint64(len(l.unsaved))
	if lo >= firstUnsaved {
		return limitBytes(l.unsaved[lo-firstUnsaved:hi-firstUnsaved], maxBytes), nil
	}
	// Raft takes a shorter answer for one that has reached maxBytes, and asks for the rest later.
	entries, err := l.storage.Entries(lo, min(hi, firstUnsaved), maxBytes)
	if err == nil && len(entries) == 0 {
		err = fmt.Errorf("entry %d of the log is missing", lo)
	}
	return entries, err
}

// limitBytes returns a copy of the first entries whose data fits into maxBytes, and at least of one.
func limitBytes(entries []*raftpb.Entry, maxBytes uint64) []*raftpb.Entry {
	var total uint64
	for i, e := range entries {
		total += uint64(len(e.GetData()))
		if i > 0 && total > maxBytes {
			return slices.Clone(entries[:i])
		}
	}
	return slices.Clone(entries)
}

// Term implements raft.Storage.
func (l *raftLog) Term(i uint64) (uint64, error) {
	switch {
	case i == l.state.Compacted.Index:
		return l.state.Compacted.Term, nil
	case i < l.first():
		return 0, raft.ErrCompacted
	case i > l.last():
		return 0, raft.ErrUnavailable
	}
	return l.index[i-l.first()].term, nil
}

// FirstIndex implements raft.Storage.
func (l *raftLog) FirstIndex() (uint64, error) { return l.first(), nil }

// LastIndex implements raft.Storage.
func (l *raftLog) LastIndex() (uint64, error) { return l.last(), nil }

// Snapshot implements raft.Storage. It names the oldest point from which the log can continue. A follower that
// has not reached that point fetches a copy of the ledger as it is then, which is newer.
func (l *raftLog) Snapshot() (*raftpb.Snapshot, error) {
	return l.state.snapshot(l.state.Compacted), nil
}

// quietLogger is a raft.Logger that only panics. Callers log the changes of Status instead.
type quietLogger struct{}

func (quietLogger) Debug(...any)                   {}
func (quietLogger) Debugf(string, ...any)          {}
func (quietLogger) Info(...any)                    {}
func (quietLogger) Infof(string, ...any)           {}
func (quietLogger) Warning(...any)                 {}
func (quietLogger) Warningf(string, ...any)        {}
func (quietLogger) Error(...any)                   {}
func (quietLogger) Errorf(string, ...any)          {}
func (quietLogger) Fatal(v ...any)                 { panic(fmt.Sprint(v...)) }
func (quietLogger) Fatalf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
func (quietLogger) Panic(v ...any)                 { panic(fmt.Sprint(v...)) }
func (quietLogger) Panicf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
