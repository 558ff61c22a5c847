package consensus

import (
	"slices"
	"sort"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chancery-dev/chancery/ledger"
)

// Storage is the disk of a hub: its ledger, its log and its State. boltstore.Store implements it.
type Storage interface {
	// State returns the state of the last Commit, or the zero value.
	State() (State, error)
	// Entries returns the entries of the log from index lo up to, but not including, hi. It stops before an
	// entry that would exceed maxBytes, unless that is the first. The log may end before hi.
	Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error)
	// Commit makes all of a Write durable. After an error, State and Entries say whether it did.
	Commit(Write) error
	// Size and Root are those of the ledger.
	Size() ledger.Position
	Root(size ledger.Position) (ledger.Digest, error)
}

// Write is one transaction.
type Write struct {
	// State replaces the stored one. The entries up to State.Compacted leave the log.
	State State
	// Entries replace the log from the index of the first one on.
	Entries []*raftpb.Entry
	// Batches are appended to the ledger, in order, with Batch.Take.
	Batches []Batch
}

// State is what a hub stores about its group, besides the log. The zero value is that of an empty disk, and
// of a ledger that was restored from a backup.
type State struct {
	// ID identifies this disk. A hub that loses its disk gets a new one, because it can no longer keep the
	// promises that were made under the old one.
	ID uint64 `json:"id,omitempty"`
	// Group identifies the group, and is the incarnation of the ledger. It is "" until the hub has founded a
	// group, or has received a snapshot from one.
	Group string `json:"group,omitempty"`
	// Term and Vote are Raft's. They are unrelated to the terms in the ledger.
	Term uint64 `json:"term,omitempty"`
	Vote uint64 `json:"vote,omitempty"`
	// Applied is the last entry that the ledger and Members reflect. It is also the commit index, because an
	// entry is applied in the transaction in which it is found to be committed.
	Applied Point `json:"applied,omitzero"`
	// Compacted is the entry before the first one of the log. It is never after Applied.
	Compacted Point `json:"compacted,omitzero"`
	// Members is never modified in place.
	Members []Member `json:"members,omitempty"`
}

// Point identifies an entry of the log.
type Point struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// Member is a hub in a group.
type Member struct {
	ID   uint64 `json:"id"`
	Name string `json:"name"`
	// Voter is false for a learner, which receives the log but counts for no majority.
	Voter bool `json:"voter,omitempty"`
}

func (s State) equal(o State) bool {
	sameHub := s.ID == o.ID && s.Group == o.Group
	sameVote := s.Term == o.Term && s.Vote == o.Vote
	sameLog := s.Applied == o.Applied && s.Compacted == o.Compacted
	return sameHub && sameVote && sameLog && slices.Equal(s.Members, o.Members)
}

// member returns the member with an id, or the zero value.
func (s State) member(id uint64) Member {
	if i := slices.IndexFunc(s.Members, func(m Member) bool { return m.ID == id }); i >= 0 {
		return s.Members[i]
	}
	return Member{}
}

// named returns the member with a name, or the zero value.
func (s State) named(name string) Member {
	if i := slices.IndexFunc(s.Members, func(m Member) bool { return m.Name == name }); i >= 0 {
		return s.Members[i]
	}
	return Member{}
}

func (s State) confState() *raftpb.ConfState {
	conf := &raftpb.ConfState{AutoLeave: new(false)}
	for _, m := range s.Members {
		if m.Voter {
			conf.Voters = append(conf.Voters, m.ID)
		} else {
			conf.Learners = append(conf.Learners, m.ID)
		}
	}
	return conf
}

// snapshot describes the ledger at a point to Raft. It has no data: the receiver fetches that.
func (s State) snapshot(at Point) *raftpb.Snapshot {
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{ConfState: s.confState(), Index: new(at.Index), Term: new(at.Term)}}
}

// MemoryLog is the state and the log of a Storage that is in memory, for simulations. The zero value is an
// empty disk. A copy is independent of the original.
type MemoryLog struct {
	state   State
	entries []*raftpb.Entry // after state.Compacted
}

// NewMemoryLog returns a log with a state and no entries.
func NewMemoryLog(s State) MemoryLog { return MemoryLog{state: s} }

// State implements Storage.
func (m *MemoryLog) State() (State, error) { return m.state, nil }

// Entries implements Storage.
func (m *MemoryLog) Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	return limitBytes(m.entries[m.countBefore(lo):m.countBefore(hi)], maxBytes), nil
}

// Save stores the state and the entries of a Write.
func (m *MemoryLog) Save(w Write) {
	if len(w.Entries) > 0 {
		m.entries = slices.Concat(m.entries[:m.countBefore(w.Entries[0].GetIndex())], w.Entries)
	}
	m.entries = m.entries[m.countBefore(w.State.Compacted.Index+1):]
	m.state = w.State
}

// countBefore returns the number of entries before an index.
func (m *MemoryLog) countBefore(index uint64) int {
	return sort.Search(len(m.entries), func(i int) bool { return m.entries[i].GetIndex() >= index })
}
