package ledger

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"

	"golang.org/x/mod/sumdb/tlog"
)

// MaxAppend is the maximum number of records that one call appends.
const MaxAppend = 1000

// ErrOtherRoot means that a ledger has an unexpected root at some size, so that there are two
// histories of one install.
var ErrOtherRoot = errors.New("ledger has another root")

// Incoming is one record as it arrived from the stream.
type Incoming struct {
	Record  Record
	Subject string // subject on which it was published
	// Incarnation is the incarnation of the stream that the record came from. It is "" for a record
	// from another ledger, in which incarnations follow one another.
	Incarnation string
	StreamSeq   uint64 // its sequence number in that incarnation, from 1
	// More means that the next record came in the same message, so the cursor does not pass that yet.
	More bool

	prepared *prepared
}

// prepared is the part of admitting a record that does not depend on the records before it.
type prepared struct {
	event  Event
	err    error // why the event could not be decoded
	leaf   []byte
	hash   tlog.Hash         // hash of the leaf
	key    ed25519.PublicKey // key that the signature was checked with
	signed bool              // whether the signature is valid for key
	// trusted means that the signature is not checked, whatever the key.
	trusted bool
}

// Prepare decodes the record, hashes it, and checks its signature with the key that a has for the
// origin. This is most of the work of admitting a record, and it can be done for many records in
// parallel.
//
// Prepare does not affect the outcome. If the key has changed by the time of the admission, the
// signature is checked again. The record must not be modified after Prepare. Calling Prepare again
// with the same key does nothing.
func (in *Incoming) Prepare(a *Admission) {
	if p := in.prepared; p != nil && p.err == nil && bytes.Equal(p.key, a.keyOf(p.event)) {
		return
	}
	p := &prepared{}
	if p.event, p.err = DecodeEvent(in.Record.Event); p.err == nil {
		p.key = a.keyOf(p.event)
		p.signed = a.verify(in.Record, p.key)
		p.leaf = in.Record.Leaf()
		p.hash = tlog.RecordHash(p.leaf)
	}
	in.prepared = p
}

// PrepareRecorded prepares a record that was read from a ledger, and returns its event. The event
// is valid until in is prepared for another record, which reuses the memory.
//
// If trusted is set, the signature is not checked. Use that for records that were checked before by
// somebody who vouches for them.
func (in *Incoming) PrepareRecorded(a *Admission, trusted bool) (*Event, error) {
	if trusted {
		if in.prepared == nil {
			in.prepared = &prepared{}
		}
		p := in.prepared
		*p = prepared{signed: true, trusted: true}
		p.event, p.err = DecodeRecorded(in.Record.Event)
	} else {
		in.prepared = nil
		in.Prepare(a)
	}
	in.Subject = in.prepared.event.Subject
	return &in.prepared.event, in.prepared.err
}

// signedBy reports whether the record's signature is valid for key.
func (in *Incoming) signedBy(a *Admission, key ed25519.PublicKey) bool {
	if p := in.prepared; p != nil && (p.trusted || bytes.Equal(p.key, key)) {
		return p.signed
	}
	return a.verify(in.Record, key)
}

// Cursor is a store's position in the stream.
type Cursor struct {
	Incarnation string `json:"incarnation,omitempty"`
	StreamSeq   uint64 `json:"streamseq"` // sequence number of the last consumed message
	// Last is the digest of the event in that message. It distinguishes the stream that was read
	// from one that was set back and written again.
	Last Digest `json:"last,omitzero"`
}

// Entry is one record of the ledger. Its payload may have been dropped; see Dropped.
type Entry struct {
	Position Position
	Record   Record
	Memo     *Memo `json:"-"` // nil, except in simulations
}

// Event decodes the record's event. The error is ErrDropped if its payload was dropped.
func (e Entry) Event() (Event, error) {
	return Memoize(e.Memo, "", func() (Event, error) {
		event, err := DecodeEvent(e.Record.Event)
		event.Memo = e.Memo
		return event, err
	})
}

// Result is the result of admitting one Incoming.
type Result struct {
	Admitted
	Position  Position // position in the ledger if the record was appended, otherwise 0
	StreamSeq uint64
}

// Intake is the effect of a batch of records on a ledger. A store commits all of it in one
// transaction, or nothing.
type Intake struct {
	// Results has the results of the batch, in order. It is shorter than the batch if a StreamBegun
	// was not appended. Nothing after that event may be consumed until somebody has looked into it.
	Results []Result
	Leaves  [][]byte    // to be stored from position size+1
	Hashes  []tlog.Hash // to be stored from index tlog.StoredHashCount(size)
	// Size, Cursor and Admission are the values after the batch.
	Size      Position
	Cursor    Cursor
	Admission *Admission
}

// Take computes the effect of a batch on a ledger of the given size. It reads the ledger's Merkle
// hashes from stored. It does not modify its arguments. The returned leaves are copies and must not
// be modified.
//
// Take skips records of an incarnation that the ledger does not know yet, until it finds the
// incarnation's StreamBegun. Replicas may start at different places before that event.
func Take(a *Admission, cursor Cursor, size Position, stored tlog.HashReader, batch []Incoming) (Intake, error) {
	if len(batch) > MaxAppend {
		return Intake{}, fmt.Errorf("append %d records: at most %d", len(batch), MaxAppend)
	}
	in := Intake{Size: size, Cursor: cursor, Admission: a.Clone(), Results: make([]Result, 0, len(batch))}
	edge, err := NewFrontier(size, stored)
	if err != nil {
		return Intake{}, fmt.Errorf("hashes of %d records: %w", size, err)
	}
	var last *Incoming // the last consumed record
	for i := range batch {
		rec := batch[i]
		live := rec.Incarnation != "" && rec.Incarnation == in.Admission.Incarnation()
		if live && rec.Incarnation == in.Cursor.Incarnation && rec.StreamSeq <= in.Cursor.StreamSeq {
			in.Results = append(in.Results, Result{Admitted: Admitted{Outcome: Skip, Reason: "consumed already"}, StreamSeq: rec.StreamSeq})
			continue
		}
		out := in.Admission.admitFrom(&rec, in.Size, edge.Root)
		res := Result{Admitted: out, StreamSeq: rec.StreamSeq}
		if out.Outcome == Append {
			p := rec.prepared
			in.Leaves, in.Hashes = append(in.Leaves, p.leaf), edge.Add(p.hash, in.Hashes)
			in.Size++
			res.Position = in.Size
		}
		in.Results = append(in.Results, res)
		if out.Halt {
			break
		}
		if rec.Incarnation != "" && !rec.More {
			last = &batch[i]
			in.Cursor = Cursor{Incarnation: rec.Incarnation, StreamSeq: rec.StreamSeq}
		}
		if out.Event.Type == StreamBegun && out.Outcome == Refuse {
			break
		}
	}
	if last != nil {
		in.Cursor.Last = DigestOf(last.Record.Event)
	}
	return in, nil
}

// admitFrom admits a record, taking into account the incarnation of the stream that it came from.
func (a *Admission) admitFrom(in *Incoming, size Position, root func() Digest) Admitted {
	if in.prepared == nil {
		in.Prepare(a)
	}
	e, live := in.prepared.event, in.Incarnation == "" || in.Incarnation == a.state.Incarnation
	begins := in.prepared.err == nil && e.Type == StreamBegun && e.ID.Cluster == InstallScope && in.signedBy(a, a.hub)
	if !begins && !live {
		return Admitted{Outcome: Skip, Event: e, Reason: "before the stream's incarnation " + in.Incarnation + " began"}
	}
	if begins && in.Incarnation != "" {
		if d, err := DecodeStreamBegun(e); err == nil && d.Incarnation != in.Incarnation {
			reason := "begins incarnation " + d.Incarnation + ", the stream is " + in.Incarnation
			if !live {
				return Admitted{Outcome: Skip, Event: e, Reason: reason}
			}
			return Admitted{Outcome: Refuse, Event: e, Reason: reason}
		}
	}
	return a.admit(in, size, root)
}
