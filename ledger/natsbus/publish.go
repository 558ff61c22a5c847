package natsbus

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/ledger"
)

// MaxBatch is the maximum number of messages in an atomic batch. The server has the same limit.
const MaxBatch = 1000

// maxBatchBytes bounds the bytes of one atomic batch, which the server holds
// until it commits.
const maxBatchBytes = 16 << 20

// Errors of publishing.
var (
	// ErrRefused: the message is not in the stream and will never be accepted as it is, because the
	// client lacks permission or the message is too large.
	ErrRefused = errors.New("publish refused")
	// ErrUnavailable: the message is not in the stream. Try again later.
	ErrUnavailable = errors.New("stream unavailable")
	// ErrUnknown: the message may or may not be in the stream. Check before continuing, or publish
	// it again with the same message id.
	ErrUnknown = errors.New("outcome of publish unknown")
)

// Message is a record to be published.
type Message struct {
	Record  ledger.Record
	Subject string
	// MsgID identifies the message. The stream drops a message if it saw the same id within its
	// window for duplicates. Keep the id for a retry after ErrUnknown. Use a new one for a message
	// that the hub requested again.
	MsgID string
}

// Ack says where published messages are in the stream.
type Ack struct {
	// StreamSeq is the sequence number of the last message. For a duplicate it is the server's
	// answer, which may be 0.
	StreamSeq uint64
	// Duplicates is the number of messages that the stream already had.
	Duplicates int
}

// Publisher publishes records to the stream. It is safe for concurrent use, but concurrent
// publishes have no defined order.
type Publisher struct {
	conn    *Conn
	timeout time.Duration
}

// NewPublisher returns a publisher on a connection. The outcome of a publish is unknown if there is
// no answer within timeout. 0 means 10 seconds. A batch has as long again for each 100 messages.
func NewPublisher(conn *Conn, timeout time.Duration) *Publisher {
	if timeout <= 0 {
		timeout = 10 * time.Second
	}
	return &Publisher{conn: conn, timeout: timeout}
}

// Publish publishes one record and returns once it is on disk. The error is ErrRefused,
// ErrUnavailable or ErrUnknown.
func (p *Publisher) Publish(ctx context.Context, m Message) (Ack, error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	ack, err := p.request(ctx, m.wire())
	if err != nil {
		return Ack{}, fmt.Errorf("publish %s: %w", m.MsgID, err)
	}
	out := Ack{StreamSeq: ack.Seq}
	if ack.Duplicate {
		out.Duplicates = 1
	}
	return out, nil
}

// PublishBatch publishes up to MaxBatch records atomically, and returns once they are on disk. If
// the stream already has some of them, the batch is split: the duplicates are skipped one by one,
// and the rest is published as a new batch. After an error, part of such a split batch may be
// stored.
func (p *Publisher) PublishBatch(ctx context.Context, ms []Message) (Ack, error) {
	if len(ms) > MaxBatch {
		return Ack{}, fmt.Errorf("publish batch of %d: %w: at most %d", len(ms), ErrRefused, MaxBatch)
	}
	var out Ack
	for len(ms) > 0 {
		n := fitting(ms)
		seq, err := p.batch(ctx, ms[:n])
		if err == nil {
			out.StreamSeq, ms = seq, ms[n:]
			continue
		}
		if !errors.Is(err, errDuplicateInBatch) {
			return out, fmt.Errorf("publish batch of %d from %s: %w", n, ms[0].MsgID, err)
		}
		for duplicate := true; duplicate && len(ms) > 0; ms = ms[1:] {
			ack, err := p.Publish(ctx, ms[0])
			if err != nil {
				return out, err
			}
			out.StreamSeq, duplicate = ack.StreamSeq, ack.Duplicates > 0
			out.Duplicates += ack.Duplicates
		}
	}
	return out, nil
}

// fewSingly is up to how many records PublishInOrder publishes one by one. The
// server makes a store of its own for each atomic batch, so that a batch of two
// takes as long as about a dozen single publishes.
const fewSingly = 12

// PublishInOrder publishes up to MaxBatch records in order, and returns once they are on disk. It
// publishes a few records one by one, and more with PublishBatch. After an error the first of them
// may be stored.
//
// A stream takes 50 batches at a time, and any client can keep that many open. While there is no room
// for another, the records go one by one.
func (p *Publisher) PublishInOrder(ctx context.Context, ms []Message) (Ack, error) {
	var out Ack
	for i, m := range ms {
		if i%fewSingly == 0 && len(ms)-i > fewSingly {
			if ack, err := p.PublishBatch(ctx, ms[i:]); !errors.Is(err, errTooManyBatches) {
				ack.Duplicates += out.Duplicates
				return ack, err
			}
		}
		ack, err := p.Publish(ctx, m)
		if err != nil {
			return out, err
		}
		out.StreamSeq = ack.StreamSeq
		out.Duplicates += ack.Duplicates
	}
	return out, nil
}

// fitting returns how many of the messages one batch holds, at least 1.
func fitting(ms []Message) int {
	total := 0
	for i, m := range ms {
		total += len(m.Record.Event)
		if total > maxBatchBytes && i > 0 {
			return i
		}
	}
	return len(ms)
}

// batch stores the messages atomically with the headers of ADR-50 of NATS.
func (p *Publisher) batch(ctx context.Context, ms []Message) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout*time.Duration(1+len(ms)/100))
	defer cancel()
	if len(ms) == 1 {
		ack, err := p.request(ctx, ms[0].wire())
		return ack.Seq, err
	}
	subjects := make([]string, len(ms))
	for i, m := range ms {
		subjects[i] = m.Subject
	}
	ctx, done := p.conn.watchRefusal(ctx, subjects...)
	defer done()
	id := rand.Text() // whoever can guess it can end the batch
	for i, m := range ms {
		w := m.wire()
		w.Header["Nats-Batch-Id"] = []string{id}
		w.Header["Nats-Batch-Sequence"] = []string{strconv.Itoa(i + 1)}
		switch i {
		case len(ms) - 1:
			w.Header["Nats-Batch-Commit"] = []string{"1"}
			ack, err := p.request(ctx, w)
			if err == nil && (ack.Batch != id || ack.Count != len(ms)) {
				err = fmt.Errorf("%w: acknowledges %d of %d", ErrUnknown, ack.Count, len(ms))
			}
			return ack.Seq, err
		case 0:
			// The first answer says whether batches are taken at all, before the rest is sent.
			if _, err := p.request(ctx, w); err != nil {
				if errors.Is(err, ErrUnknown) && ctx.Err() == nil {
					err = fmt.Errorf("%w: batch not begun: %w", ErrUnavailable, err)
				}
				return 0, err
			}
		default:
			if err := p.conn.PublishMsg(w); err != nil {
				return 0, classify(err)
			}
		}
	}
	return 0, nil
}

// pubAck is the server's answer to a publish.
type pubAck struct {
	Stream    string `json:"stream"`
	Seq       uint64 `json:"seq"`
	Duplicate bool   `json:"duplicate"`
	Batch     string `json:"batch"`
	Count     int    `json:"count"`
	Error     *struct {
		Code        int    `json:"code"`
		ErrCode     int    `json:"err_code"`
		Description string `json:"description"`
	} `json:"error"`
}

// Error codes of the server.
const (
	codeBatchIncomplete  = 10176 // a message of the batch did not arrive
	codeDuplicateInBatch = 10201 // the batch has a message id that the stream knows
	codeTooManyBatches   = 10210
)

// refusalLag is how long after a batch is found incomplete the client may tell
// that a message of it was refused: the server said so before, but the client
// tells of it beside the answers.
const refusalLag = 250 * time.Millisecond

var (
	errDuplicateInBatch = errors.New("batch has a duplicate")
	errTooManyBatches   = fmt.Errorf("%w: too many batches are open", ErrUnavailable)
)

// request sends one message and waits for the answer, which is empty for a
// message that only adds to a batch.
func (p *Publisher) request(ctx context.Context, w *nats.Msg) (pubAck, error) {
	ctx, done := p.conn.watchRefusal(ctx, w.Subject)
	defer done()
	reply, err := p.conn.RequestMsgWithContext(ctx, w)
	if err != nil {
		if cause := context.Cause(ctx); errors.Is(cause, ErrRefused) {
			return pubAck{}, cause
		}
		return pubAck{}, classify(err)
	}
	var ack pubAck
	if len(bytes.TrimSpace(reply.Data)) == 0 {
		return ack, nil
	}
	if err := json.Unmarshal(reply.Data, &ack); err != nil {
		return pubAck{}, fmt.Errorf("%w: answer: %w", ErrUnknown, err)
	}
	switch e := ack.Error; {
	case e == nil:
		return ack, nil
	case e.ErrCode == codeDuplicateInBatch:
		return pubAck{}, errDuplicateInBatch
	case e.ErrCode == codeTooManyBatches:
		return pubAck{}, errTooManyBatches
	case e.ErrCode == codeBatchIncomplete:
		select {
		case <-ctx.Done():
			if cause := context.Cause(ctx); errors.Is(cause, ErrRefused) {
				return pubAck{}, cause
			}
		case <-time.After(refusalLag):
		}
		return pubAck{}, fmt.Errorf("%w: %s (%d)", ErrUnavailable, e.Description, e.ErrCode)
	case e.Code >= 500 || e.Code == 429 || e.Code == 404:
		return pubAck{}, fmt.Errorf("%w: %s (%d)", ErrUnavailable, e.Description, e.ErrCode)
	default:
		return pubAck{}, fmt.Errorf("%w: %s (%d)", ErrRefused, e.Description, e.ErrCode)
	}
}

// classify sorts the client's errors by whether the message can be in the
// stream.
func classify(err error) error {
	switch {
	case errors.Is(err, nats.ErrMaxPayload):
		return fmt.Errorf("%w: %w", ErrRefused, err)
	case errors.Is(err, nats.ErrReconnectBufExceeded), errors.Is(err, nats.ErrHeadersNotSupported):
		// The client's words for that it is not connected and queues nothing, and that it never was.
		return fmt.Errorf("%w: nats is unreachable", ErrUnavailable)
	case errors.Is(err, nats.ErrNoResponders), errors.Is(err, nats.ErrConnectionClosed):
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	default:
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	}
}

func (m Message) wire() *nats.Msg {
	return &nats.Msg{
		Subject: m.Subject,
		Data:    m.Record.Event,
		Header: nats.Header{
			nats.MsgIdHdr:   {m.MsgID},
			HeaderSignature: {base64.StdEncoding.EncodeToString(m.Record.Signature)},
		},
	}
}
