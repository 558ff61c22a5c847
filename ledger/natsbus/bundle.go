package natsbus

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/chancery-dev/chancery/ledger"
)

// headerBundle marks a message whose body is a JSON array of bundled.
const headerBundle = "Chancery-Bundle"

// bundled is one of several decisions in a message.
type bundled struct {
	Subject   string `json:"subject"`
	Event     []byte `json:"event"`
	Signature []byte `json:"signature"`
}

// PublishTogether publishes up to MaxBatch decisions, all or none. A stream takes 50 atomic batches at
// a time, and any collector can keep that many open. The decisions then go as one message.
func (p *Publisher) PublishTogether(ctx context.Context, ms []Message) (Ack, error) {
	ack, full := p.PublishBatch(ctx, ms)
	if !errors.Is(full, errTooManyBatches) {
		return ack, full
	}
	parts := make([]bundled, len(ms))
	for i, m := range ms {
		parts[i] = bundled{m.Subject, m.Record.Event, m.Record.Signature}
	}
	body, err := json.Marshal(parts)
	if err != nil {
		return Ack{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	stored, err := p.request(ctx, &nats.Msg{Subject: ms[0].Subject, Data: body, Header: nats.Header{nats.MsgIdHdr: {ms[0].MsgID}, headerBundle: {"1"}}})
	if err != nil {
		return Ack{}, fmt.Errorf("%w; as one message: %w", full, err)
	}
	return Ack{StreamSeq: stored.Seq}, nil
}

// recordsOf returns the records in a message, from 1 to ledger.MaxAppend. Admission refuses what cannot
// be read.
func recordsOf(subject string, header nats.Header, body []byte) []ledger.Incoming {
	var parts []bundled
	if header.Get(headerBundle) == "" || !strings.HasPrefix(subject, "chancery.decision.") ||
		json.Unmarshal(body, &parts) != nil || len(parts) == 0 || len(parts) > ledger.MaxAppend {
		sig, _ := base64.StdEncoding.DecodeString(header.Get(HeaderSignature))
		return []ledger.Incoming{{Record: ledger.Record{Event: body, Signature: sig}, Subject: subject}}
	}
	out := make([]ledger.Incoming, len(parts))
	for i, p := range parts {
		out[i] = ledger.Incoming{Record: ledger.Record{Event: p.Event, Signature: p.Signature}, Subject: p.Subject, More: i < len(parts)-1}
	}
	return out
}

// lastDigest returns what ledger.Cursor.Last is after a message.
func lastDigest(m *jetstream.RawStreamMsg) ledger.Digest {
	records := recordsOf(m.Subject, m.Header, m.Data)
	return ledger.DigestOf(records[len(records)-1].Record.Event)
}
