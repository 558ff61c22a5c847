// Package stream connects a collector to NATS JetStream. It publishes events, reads who claimed an
// epoch, and passes on the hub's messages.
//
// Package ledger/natsbus stores the messages. Package collector decides what to publish and how
// to react to the hub.
package stream

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// Stream implements collector.Stream on a connection to NATS. It serves one collector.
type Stream struct {
	conn   *natsbus.Conn
	pub    *natsbus.Publisher
	budget natsbus.Budget

	mu    sync.Mutex
	below uint64 // guarded by mu: a stream sequence before which no epoch is claimed that is still of interest
}

// New returns a stream on the given connection.
func New(conn *natsbus.Conn, pub *natsbus.Publisher) *Stream {
	return &Stream{conn: conn, pub: pub, budget: natsbus.EventBudget()}
}

// Publish publishes the messages in order: a few one by one, more as atomic batches. It waits
// rather than exceed the cluster's budget.
func (s *Stream) Publish(ctx context.Context, messages []collector.Message) error {
	out := make([]natsbus.Message, len(messages))
	for i, m := range messages {
		out[i] = natsbus.Message{Record: m.Record, Subject: m.Subject, MsgID: m.ID}
		if s.conn.InProcess() {
			continue
		}
		if err := s.budget.Wait(ctx, out[i]); err != nil {
			return err
		}
	}
	for len(out) > 0 {
		n := min(len(out), natsbus.MaxBatch)
		_, err := s.pub.PublishInOrder(ctx, out[:n])
		if errors.Is(err, natsbus.ErrRefused) {
			return fmt.Errorf("%w: %w", collector.ErrRefused, err)
		}
		if err != nil {
			return err
		}
		out = out[n:]
	}
	return nil
}

// How far back to search for the newest epoch, past messages that are not sync events.
const (
	firstWindow = 64  // stream sequences, of the first step back
	widen       = 8   // times as many, of each step after it
	maxReads    = 500 // messages
)

// NewestEpoch returns the epoch of the cluster's newest sync event, or 0 if there is none. It skips
// messages that are not events of the cluster, because other clients can make a server store its
// answers on the subject. After a few hundred such messages it gives up and returns 0; the hub then
// says which epoch to claim.
func (s *Stream) NewestEpoch(ctx context.Context, cluster ledger.ClusterName) (uint64, error) {
	last, ok, err := natsbus.ReadLast(ctx, s.conn, ledger.SyncSubject(cluster))
	if err != nil {
		return 0, fmt.Errorf("newest sync message of %s: %w", cluster, err)
	}
	if !ok {
		return 0, nil
	}
	epoch, at, ok := epochOf(cluster, last)
	if !ok {
		if epoch, at, err = s.epochBehind(ctx, cluster, last.StreamSeq); err != nil {
			return 0, fmt.Errorf("newest sync message of %s: %w", cluster, err)
		}
		s.conn.Logger().WarnContext(ctx, "the newest message on the cluster's sync subject is not a sync event; it is skipped",
			slog.String("cluster", string(cluster)), slog.Uint64("stream_position", last.StreamSeq), slog.Uint64("epoch", epoch), slog.Uint64("epoch_at", at))
	}
	s.mu.Lock()
	s.below = at
	s.mu.Unlock()
	return epoch, nil
}

// epochOf returns the epoch of a sync message of the cluster, and its place.
func epochOf(cluster ledger.ClusterName, m natsbus.Stored) (epoch, at uint64, ok bool) {
	e, err := ledger.DecodeEvent(m.Event)
	if err != nil || e.ID.Cluster != cluster {
		return 0, 0, false
	}
	return e.ID.Epoch, m.StreamSeq, true
}

// epochBehind returns the epoch of the newest sync message before a stream sequence and its place, 0 where none is
// found. The stream is read only forwards: in windows that go further and further back.
func (s *Stream) epochBehind(ctx context.Context, cluster ledger.ClusterName, end uint64) (epoch, at uint64, err error) {
	reads := 0
	for window := uint64(firstWindow); end > 1; window *= widen {
		begin := uint64(1)
		if end > window {
			begin = end - window
		}
		for from := begin; from < end; reads++ {
			m, ok, err := natsbus.ReadFrom(ctx, s.conn, ledger.SyncSubject(cluster), from)
			switch {
			case err != nil:
				return 0, 0, err
			case !ok || m.StreamSeq >= end:
				from = end
				continue
			case reads >= maxReads:
				return epoch, at, nil
			}
			if e, place, ok := epochOf(cluster, m); ok {
				epoch, at = e, place
			}
			from = m.StreamSeq + 1
		}
		if at > 0 {
			return epoch, at, nil
		}
		end = begin
	}
	return 0, 0, nil
}

// FirstClaim returns the first claim of the epoch in the stream.
func (s *Stream) FirstClaim(ctx context.Context, cluster ledger.ClusterName, epoch uint64) (collector.Claim, bool, error) {
	s.mu.Lock()
	from := max(s.below, 1)
	s.mu.Unlock()
	claim, ok, err := s.claimFrom(ctx, cluster, epoch, from)
	if err == nil && !ok && from > 1 {
		claim, ok, err = s.claimFrom(ctx, cluster, epoch, 1) // the stream may have been made anew
	}
	return claim, ok, err
}

func (s *Stream) claimFrom(ctx context.Context, cluster ledger.ClusterName, epoch, from uint64) (collector.Claim, bool, error) {
	subject := ledger.SyncSubject(cluster)
	for {
		m, ok, err := natsbus.ReadFrom(ctx, s.conn, subject, from)
		switch {
		case err != nil:
			return collector.Claim{}, false, fmt.Errorf("claim of epoch %d of %s: %w", epoch, cluster, err)
		case !ok:
			return collector.Claim{}, false, nil
		}
		from = m.StreamSeq + 1
		e, err := ledger.DecodeEvent(m.Event)
		if err != nil || e.ID.N != 0 || e.Type != ledger.SyncBegin {
			continue // the ledger refuses what is malformed
		}
		if e.ID.Epoch == epoch {
			s.mu.Lock()
			s.below = m.StreamSeq
			s.mu.Unlock()
			return collector.Claim{Epoch: epoch, Instance: e.ID.Instance}, true, nil
		}
	}
}

// Subscribe forwards the hub's messages to the cluster's collector, until stop is called. It drops
// messages that cannot be delivered at once, because the hub repeats them.
func Subscribe(conn *natsbus.Conn, cluster ledger.ClusterName, to chan<- collector.Control) (stop func() error, err error) {
	sub, err := natsbus.SubscribeControl(conn.Conn, cluster, func(c natsbus.Control) {
		select {
		case to <- control(c):
		default:
		}
	}, nil)
	if err != nil {
		return nil, err
	}
	return func() error {
		if err := sub.Unsubscribe(); err != nil && !errors.Is(err, nats.ErrConnectionClosed) {
			return fmt.Errorf("unsubscribe from the hub's messages to %s: %w", cluster, err)
		}
		return nil
	}, nil
}

func control(c natsbus.Control) collector.Control {
	switch {
	case c.Trim != nil:
		return collector.Control{Kind: collector.Trim, Epoch: c.Trim.Epoch, Instance: c.Trim.Instance, N: c.Trim.N}
	case c.Resend != nil:
		return collector.Control{Kind: collector.Resend, Epoch: c.Resend.Epoch, Instance: c.Resend.Instance, N: c.Resend.N}
	default:
		return collector.Control{Kind: collector.Reclaim, Epoch: c.Claim.Epoch}
	}
}
