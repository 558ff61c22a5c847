package audit

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// maxPending bounds the notes of others that wait to be kept. What is more is lost.
const maxPending = 4096

// Share returns a function that publishes a note for the other collectors of the cluster. The
// function returns when a server has received the note, or with an error; the collectors may still
// miss it. from must be unique to this process.
func Share(conn *natsbus.Conn, cluster ledger.ClusterName, from string) func(context.Context, Note) error {
	subject := natsbus.AuditSubject(cluster)
	return func(ctx context.Context, n Note) error {
		b, err := sent{From: from, Note: n}.encode()
		if err != nil {
			return err
		}
		if err := conn.Publish(subject, b); err != nil {
			return fmt.Errorf("send to collectors of %s: %w", cluster, err)
		}
		if err := conn.FlushWithContext(ctx); err != nil {
			return fmt.Errorf("send to collectors of %s: %w", cluster, err)
		}
		return nil
	}
}

// Subscribe adds the notes of the cluster's other collectors to the book, until stop is called.
// from is the value passed to Share; Subscribe ignores notes from this process. Invalid notes are
// passed to bad, if that is not nil.
func Subscribe(conn *natsbus.Conn, cluster ledger.ClusterName, from string, book *Book, now func() time.Time, bad func(error)) (stop func() error, err error) {
	sub, err := conn.Subscribe(natsbus.AuditSubject(cluster), func(m *nats.Msg) {
		s, err := decodeSent(m.Data)
		switch {
		case err != nil && bad != nil:
			bad(err)
		case err == nil && s.From != from:
			book.Add(s.Note, now())
		}
	})
	if err != nil {
		return nil, fmt.Errorf("subscribe to collectors of %s: %w", cluster, err)
	}
	if err := sub.SetPendingLimits(maxPending, maxPending*MaxNoteBytes); err != nil {
		return nil, errors.Join(fmt.Errorf("subscribe to collectors of %s: %w", cluster, err), sub.Unsubscribe())
	}
	return func() error {
		if err := sub.Unsubscribe(); err != nil && !errors.Is(err, nats.ErrConnectionClosed) {
			return fmt.Errorf("unsubscribe from collectors of %s: %w", cluster, err)
		}
		return nil
	}, nil
}
