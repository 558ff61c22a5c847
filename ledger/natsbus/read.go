package natsbus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// Stored is a message in the stream.
type Stored struct {
	StreamSeq uint64
	Event     []byte
}

// readSubject is where the stream's leader answers with one message. It wraps
// it in an answer of its own: a direct get does not, and who may use it can have
// what it wrote sent to any subject, as the answer to its question.
const readSubject = "$JS.API.STREAM.MSG.GET." + StreamName

// readTimeout bounds one question.
const readTimeout = 5 * time.Second

// ReadLast returns the newest message on a subject. ok is false if there is none. The stream's
// leader answers, so the message is not older than the last acknowledged one.
func ReadLast(ctx context.Context, conn *Conn, subject string) (m Stored, ok bool, err error) {
	return read(ctx, conn, map[string]any{"last_by_subj": subject})
}

// ReadFrom returns the first message on a subject at or after a sequence number. ok is false if
// there is none.
func ReadFrom(ctx context.Context, conn *Conn, subject string, from uint64) (m Stored, ok bool, err error) {
	return read(ctx, conn, map[string]any{"next_by_subj": subject, "seq": max(from, 1)})
}

func read(ctx context.Context, conn *Conn, question map[string]any) (Stored, bool, error) {
	b, err := json.Marshal(question)
	if err != nil {
		return Stored{}, false, err
	}
	// Nobody answers while the stream has no leader.
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	ctx, done := conn.watchRefusal(ctx, readSubject)
	defer done()
	reply, err := conn.RequestWithContext(ctx, readSubject, b)
	if err != nil {
		if cause := context.Cause(ctx); errors.Is(cause, ErrRefused) {
			err = cause
		}
		return Stored{}, false, fmt.Errorf("read stream %s: %w", StreamName, err)
	}
	var answer struct {
		Error   *jetstream.APIError `json:"error"`
		Message *struct {
			Seq  uint64 `json:"seq"`
			Data []byte `json:"data"`
		} `json:"message"`
	}
	switch err := json.Unmarshal(reply.Data, &answer); {
	case err != nil:
		return Stored{}, false, fmt.Errorf("read stream %s: %w", StreamName, err)
	case answer.Error != nil && answer.Error.ErrorCode == jetstream.JSErrCodeMessageNotFound:
		return Stored{}, false, nil
	case answer.Error != nil:
		return Stored{}, false, fmt.Errorf("read stream %s: %w", StreamName, answer.Error)
	case answer.Message == nil:
		return Stored{}, false, fmt.Errorf("read stream %s: the answer holds no message", StreamName)
	}
	return Stored{StreamSeq: answer.Message.Seq, Event: answer.Message.Data}, true, nil
}
