package alone

import (
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/ledger"
)

// Excerpt is the part of a ledger that concerns one fleet.
type Excerpt struct {
	// Base is the fleet's core as of From, exported and compressed. It is nil if the excerpt
	// continues another one, which ends at From.
	Base []byte          `json:"base,omitempty"`
	From ledger.Position `json:"from"`
	To   ledger.Position `json:"to"`
	Root ledger.Digest   `json:"root"` // of the first To records
	// Events has the fleet's events after From, and earlier ones that these or Base refer to.
	Events map[ledger.Position][]byte `json:"events"`
	More   bool                       `json:"more,omitempty"` // the ledger goes on after To
}

// Ledger is what excerpts are made from.
type Ledger interface {
	ledger.Reader
	Root(size ledger.Position) (ledger.Digest, error)
}

// Bounds on excerpts.
const (
	maxPageRecords = 5000    // read for one
	maxPageBytes   = 4 << 20 // of the events in one
	maxBaseBytes   = 2 << 30 // after decompression
	// An edge asks for a new base when there is so much after the one that it has.
	maxTailRecords = 100_000
	maxTailBytes   = 1 << 20
)

// Extract returns a function that makes the excerpt that continues one with the given To and Root.
// If the ledger does not continue that one, the excerpt has a base. decisions has all decisions.
// Extract is quick. The function may be called later, by any goroutine.
func Extract(l Ledger, core *fleet.Core, decisions *federation.State, after ledger.Position, root ledger.Digest) func() (*Excerpt, error) {
	x := &Excerpt{From: after, Events: map[ledger.Position][]byte{}}
	name, size := core.Name, decisions.Position
	members := &federation.State{Clusters: maps.Clone(decisions.Clusters)}
	var encode func() ([]byte, error)
	var earlier []federation.Version
	if have, err := l.Root(after); err != nil || after == 0 || have != root || after+maxTailRecords < size {
		x.From, encode = core.Position(), core.Export()
		for _, hold := range core.Fleet().Holds {
			earlier = append(earlier, heldVersions(hold.Objects)...)
		}
	}
	return func() (_ *Excerpt, err error) {
		if encode != nil {
			if x.Base, err = compress(encode); err != nil {
				return nil, err
			}
		}
		bytes := 0
		x.To = x.From
		if err := ledger.EachHeader(l, x.From+1, min(size, x.From+maxPageRecords), func(entry ledger.Entry, e ledger.Event) error {
			if bytes > maxPageBytes {
				return nil
			}
			if x.To = entry.Position; members.Concerns(name, e) {
				x.Events[entry.Position] = entry.Record.Event
				bytes += len(entry.Record.Event)
				earlier = append(earlier, referredTo(e)...)
			}
			return nil
		}); err != nil {
			return nil, err
		}
		for _, v := range earlier {
			if v.Position == 0 {
				continue
			}
			entry, err := ledger.EntryAt(l, v.Position)
			if err != nil {
				return nil, err
			}
			x.Events[v.Position] = entry.Record.Event
		}
		x.More = x.To < size
		x.Root, err = l.Root(x.To)
		return x, err
	}
}

// referredTo returns the versions of objects that a core reads when it folds an event.
func referredTo(e ledger.Event) (out []federation.Version) {
	decode := func(body any) bool {
		d, err := e.Decision()
		return err == nil && json.Unmarshal(d.Body, body) == nil
	}
	switch e.Type.Decision() {
	case federation.HoldDecision, federation.ReachDecision:
		var body struct{ Objects []federation.HeldObject }
		if decode(&body) {
			return heldVersions(body.Objects)
		}
	case federation.AloneDecision:
		var body federation.Alone
		if decode(&body) {
			for _, v := range body.Kept {
				out = append(out, v)
			}
		}
	}
	return out
}

func heldVersions(objects []federation.HeldObject) (out []federation.Version) {
	for _, o := range objects {
		out = append(out, o.Good)
		for _, v := range o.Elsewhere {
			out = append(out, v)
		}
	}
	return out
}

// Read implements ledger.Reader. In place of other fleets' events it returns one that every fold
// ignores.
func (x *Excerpt) Read(from ledger.Position, limit int) ([]ledger.Entry, error) {
	omitted, err := ledger.Event{
		ID: ledger.Origin{Cluster: ledger.InstallScope, Instance: instance}, Time: time.Unix(0, 0),
		Type: ledger.DecisionType("omitted"), Subject: ledger.DecisionSubject("_omitted"),
	}.Encode()
	if err != nil {
		return nil, err
	}
	var out []ledger.Entry
	for pos := from; pos <= x.To && len(out) < limit; pos++ {
		b, ok := x.Events[pos]
		if !ok && pos <= x.From {
			return nil, fmt.Errorf("event %d is not in the excerpt of the ledger", pos)
		} else if !ok {
			b = omitted
		}
		out = append(out, ledger.Entry{Position: pos, Record: ledger.Record{Event: b}})
	}
	return out, nil
}

// each calls apply with the events after the base.
func (x *Excerpt) each(apply func(ledger.Position, ledger.Event, []byte) error) error {
	return ledger.Each(x, x.From+1, x.To, func(entry ledger.Entry, e ledger.Event) error {
		return apply(entry.Position, e, entry.Record.Event)
	})
}

// Fold returns the fold as of To.
func (x *Excerpt) Fold() (*fleet.Fold, error) {
	core, _, err := importCore(fleet.Config{Ledger: x}, x.Base)
	if err != nil {
		return nil, err
	}
	return core.Fold, x.each(func(pos ledger.Position, e ledger.Event, raw []byte) error {
		_, err := core.Fold.Apply(pos, e, raw)
		return err
	})
}

// long reports whether a new base is due.
func (x *Excerpt) long() bool {
	bytes := 0
	for pos, b := range x.Events {
		if pos > x.From {
			bytes += len(b)
		}
	}
	return bytes > maxTailBytes || x.To-x.From > maxTailRecords
}

func compress(encode func() ([]byte, error)) ([]byte, error) {
	b, err := encode()
	if err != nil {
		return nil, err
	}
	w, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	return w.EncodeAll(b, nil), w.Close()
}

func importCore(cfg fleet.Config, compressed []byte) (*fleet.Core, *federation.State, error) {
	r, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxBaseBytes))
	if err != nil {
		return nil, nil, err
	}
	defer r.Close()
	b, err := r.DecodeAll(compressed, nil)
	if err != nil {
		return nil, nil, fmt.Errorf("import a fleet: %w", err)
	}
	return fleet.Import(cfg, b)
}
