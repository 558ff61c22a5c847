package gossip

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

const (
	version = 1
	// maxBroadcastBytes bounds an encoded broadcast. memberlist silently keeps back one that does
	// not fit into a packet beside its own messages.
	maxBroadcastBytes = 1000
	// maxMessageBytes bounds a message when it is decompressed.
	maxMessageBytes = 16 << 10
)

// message is the wire form of a member's news about targets, orders and checkpoints. A broadcast has one of the optional
// fields, and an exchange of state has all.
type message struct {
	From       string `json:"from"`
	Accepted   record `json:"accepted,omitzero"` // a target whose snapshot the sender has
	Refused    record `json:"refused,omitzero"`  // a target that an Envoy refused
	Order      int64  `json:"order,omitempty"`   // as in Rumor
	Checkpoint string `json:"checkpoint,omitempty"`
}

// record is a signed target. The event is text, which compresses better than base64.
type record struct {
	Position  ledger.Position `json:"position"`
	Event     string          `json:"event"`
	Signature []byte          `json:"signature"`
}

func recordOf(t projector.SignedTarget) record {
	return record{Position: t.Position, Event: string(t.Record.Event), Signature: t.Record.Signature}
}

// open verifies the record and returns its target, or zero if it is empty. Gossip repeats each message many times, so a
// record that equals the target opened is not verified again.
func (r record) open(hub ed25519.PublicKey, opened projector.SignedTarget) (projector.SignedTarget, error) {
	if r.Position == 0 {
		return projector.SignedTarget{}, nil
	}
	if r.Position == opened.Position && r.Event == string(opened.Record.Event) && bytes.Equal(r.Signature, opened.Record.Signature) {
		return opened, nil
	}
	return projector.OpenTarget(ledger.Record{Event: []byte(r.Event), Signature: r.Signature}, r.Position, hub)
}

// The options are valid, and without a stream there are no goroutines.
var (
	// An encoder has more than a megabyte of tables, which the pool gives up while nothing changes.
	encoders = sync.Pool{New: func() any {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<18), zstd.WithSingleSegment(true))
		return e
	}}
	messageDecoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxMessageBytes))
	pieceDecoder, _   = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxPieceBytes))
)

func (m message) encode() []byte {
	b, _ := json.Marshal(m) // of strings and numbers
	return appendCompressed([]byte{version}, b)
}

func appendCompressed(to, b []byte) []byte {
	encoder := encoders.Get().(*zstd.Encoder)
	defer encoders.Put(encoder)
	return encoder.EncodeAll(b, to)
}

func decode(b []byte) (m message, err error) {
	if len(b) == 0 || b[0] != version {
		return m, errors.New("gossip message of an unknown version")
	}
	if b, err = messageDecoder.DecodeAll(b[1:], nil); err == nil {
		err = json.Unmarshal(b, &m)
	}
	if err != nil {
		return m, fmt.Errorf("gossip message: %w", err)
	}
	return m, nil
}
