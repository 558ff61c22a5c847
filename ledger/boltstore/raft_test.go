package boltstore_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/consensus"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
)

// commitLog commits entries from first to last of a term, with the given indexes compacted and applied.
func commitLog(t *testing.T, s *boltstore.Store, first, last, term, compacted, applied uint64) {
	t.Helper()
	w := consensus.Write{State: consensus.State{ID: 7, Term: term, Vote: 8, Compacted: consensus.Point{Index: compacted}, Applied: consensus.Point{Index: applied}}}
	for i := first; i <= last; i++ {
		w.Entries = append(w.Entries, &raftpb.Entry{Index: new(i), Term: new(term), Data: fmt.Appendf(nil, "<%d/%d>", i, term)})
	}
	if err := s.Commit(w); err != nil {
		t.Fatal(err)
	}
}

func wantLog(t *testing.T, s *boltstore.Store, lo, hi, maxBytes uint64, want string) {
	t.Helper()
	entries, err := s.Entries(lo, hi, maxBytes)
	got := ""
	for _, e := range entries {
		got += string(e.GetData())
	}
	if got != want || err != nil {
		t.Errorf("entries %d to %d: %s, %v; want %s", lo, hi, got, err, want)
	}
}

func TestRaftLog(t *testing.T) {
	s := fresh(t)
	commitLog(t, s, 1, 6, 1, 1, 2)
	commitLog(t, s, 4, 5, 2, 2, 3)
	wantLog(t, s, 3, math.MaxUint64, 100, "<3/1><4/2><5/2>")
	wantLog(t, s, 3, 5, 100, "<3/1><4/2>")
	wantLog(t, s, 4, 6, 0, "<4/2>")

	path := filepath.Join(t.TempDir(), "compacted.db")
	if _, err := s.Compact(t.Context(), path, boltstore.Compaction{}); err != nil {
		t.Fatal(err)
	}
	compacted := open(t, path)
	wantLog(t, compacted, 4, math.MaxUint64, 100, "<4/2><5/2>")
	if state, err := compacted.State(); state.ID != 7 || state.Vote != 8 || state.Compacted.Index != 3 || err != nil {
		t.Errorf("state after compacting: %+v, %v; want the id and the vote, and no applied entry", state, err)
	}
	if file, err := os.ReadFile(path); bytes.Contains(file, []byte("<3/1>")) || err != nil {
		t.Errorf("an applied entry is still in the compacted file, or: %v", err)
	}
}

func TestADamagedEntryIsFound(t *testing.T) {
	s := fresh(t)
	commitLog(t, s, 1, 3, 1, 0, 1)
	file, err := os.ReadFile(s.Path())
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "damaged.db")
	if err := os.WriteFile(path, bytes.ReplaceAll(file, []byte("<2/1>"), []byte("<2/9>")), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := boltstore.Open(path, options()); !errors.Is(err, boltstore.ErrCorrupt) {
		t.Errorf("open: %v, want damage", err)
	}
}

// TestCommitIsAtomic commits two batches, of which the second is from a leader with another ledger.
func TestCommitIsAtomic(t *testing.T) {
	s, story := fresh(t), ledgertest.Story(10)
	err := s.Commit(consensus.Write{State: consensus.State{ID: 7}, Batches: []consensus.Batch{
		{Root: ledger.DigestOf(nil), Records: story[:5]},
		{Size: 5, Root: ledger.DigestOf([]byte("another")), Records: story[5:]},
	}})
	if state, _ := s.State(); !errors.Is(err, ledger.ErrOtherRoot) || s.Size() != 0 || state.ID != 0 {
		t.Errorf("%v, with %d records and the state %+v; want another root, and nothing written", err, s.Size(), state)
	}
}
