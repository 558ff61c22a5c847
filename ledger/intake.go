package ledger

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"
)

// MaxAppend is the maximum number of records that one call appends.
const MaxAppend = 1000

// ErrOtherRoot means that a ledger has an unexpected root at some size, so that there are two
// histories of one install.
var ErrOtherRoot = errors.New("ledger has another root")

// Incoming is a record that is offered to a ledger.
type Incoming struct {
	Record  Record
	Subject string // subject on which it was published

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
	Position Position // position in the ledger if the record was appended, otherwise 0
}

// Intake is the effect of a batch of records on a ledger. A store commits all of it in one
// transaction, or nothing.
type Intake struct {
	Results []Result    // one for each record of the batch
	Leaves  [][]byte    // to be stored from position size+1
	Hashes  []tlog.Hash // to be stored from index tlog.StoredHashCount(size)
	// Size and Admission are the values after the batch.
	Size      Position
	Admission *Admission
}

// Take computes the effect of a batch on a ledger of the given size. It reads the ledger's Merkle
// hashes from stored. It does not modify its arguments. The returned leaves are copies and must not
// be modified.
func Take(a *Admission, size Position, stored tlog.HashReader, batch []Incoming) (Intake, error) {
	if len(batch) > MaxAppend {
		return Intake{}, fmt.Errorf("append %d records: at most %d", len(batch), MaxAppend)
	}
	in := Intake{Size: size, Admission: a.Clone(), Results: make([]Result, 0, len(batch))}
	edge, err := NewFrontier(size, stored)
	if err != nil {
		return Intake{}, fmt.Errorf("hashes of %d records: %w", size, err)
	}
	for _, rec := range batch {
		res := Result{Admitted: in.Admission.AdmitIncoming(&rec, in.Size, edge.Root)}
		if res.Outcome == Append {
			p := rec.prepared
			in.Leaves, in.Hashes = append(in.Leaves, p.leaf), edge.Add(p.hash, in.Hashes)
			in.Size++
			res.Position = in.Size
		}
		in.Results = append(in.Results, res)
	}
	return in, nil
}

// Wanted names the event that a cluster's collector must publish next. N is 0 if it must claim the epoch.
type Wanted struct {
	Cluster  ClusterName
	Epoch, N uint64
}

// Sifted is the result of Sift.
type Sifted struct {
	Accepted []Incoming
	Refused  []Admitted
	// Wanted has, at most once for each cluster, what is missing after the accepted events.
	Wanted []Wanted
}

// Sift sorts events from collectors by what a ledger with the given admission would do with them. A leader
// replicates only the accepted ones, so that repeated and forged events cost no hub a write. Sift does not
// modify its arguments.
func Sift(a *Admission, events []Incoming) Sifted {
	a = a.Clone()
	var s Sifted
	for _, in := range events {
		// Only a StreamBegun depends on the size and the root, and no collector can publish on its subject.
		out := a.AdmitIncoming(&in, 0, func() Digest { return Digest{} })
		id := out.Event.ID
		ofCluster := func(w Wanted) bool { return w.Cluster == id.Cluster }
		want := Wanted{Cluster: id.Cluster, Epoch: out.WantEpoch, N: out.WantN}
		switch out.Outcome {
		case Append:
			s.Accepted, s.Wanted = append(s.Accepted, in), slices.DeleteFunc(s.Wanted, ofCluster)
			continue
		case Refuse:
			s.Refused = append(s.Refused, out)
		case Skip:
			if !out.ByOther {
				continue
			}
			want.Epoch, want.N = out.WantEpoch+1, 0
		case Gap:
		}
		// WantEpoch is set only for an event with the cluster's own signature.
		if out.WantEpoch > 0 {
			s.Wanted = append(slices.DeleteFunc(s.Wanted, ofCluster), want)
		}
	}
	return s
}
