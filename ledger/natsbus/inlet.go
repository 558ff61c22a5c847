package natsbus

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/semaphore"

	"github.com/chancery-dev/chancery/ledger"
)

// maxAhead bounds how many messages are ready before they are committed; of
// their events it is maxCommitBytes.
const maxAhead = ledger.MaxAppend

// inlet prepares the messages of a session, on all processors and in their
// order, while those before them are committed: to check a signature takes longer
// than all else that is done with an event.
type inlet struct {
	messages chan *arrival // in the order of the stream
	ended    chan error    // why there will be no more
	todo     chan *arrival
	room     *semaphore.Weighted // bytes of events
	keys     atomic.Pointer[ledger.Admission]
	running  sync.WaitGroup
}

// arrival is one message.
type arrival struct {
	msg     jetstream.Msg
	seq     uint64        // in the stream
	waiting bool          // whether the stream had more when it was sent
	bytes   int64         // of room
	ready   chan struct{} // closed when what follows is there
	records []ledger.Incoming
}

func newInlet(keys *ledger.Admission) *inlet {
	in := &inlet{
		messages: make(chan *arrival, maxAhead), ended: make(chan error, 1), todo: make(chan *arrival, maxAhead),
		room: semaphore.NewWeighted(maxCommitBytes),
	}
	in.keys.Store(keys)
	return in
}

// run starts reading; it ends with the context or the messages.
func (i *inlet) run(ctx context.Context, incarnation string, from jetstream.MessagesContext) {
	for range runtime.GOMAXPROCS(0) {
		i.running.Go(func() {
			for m := range i.todo {
				i.prepare(m, incarnation)
				close(m.ready)
			}
		})
	}
	i.running.Go(func() {
		defer close(i.todo)
		for delivery := uint64(1); ; delivery++ {
			m, err := receive(ctx, from, delivery)
			if err != nil {
				i.ended <- err
				return
			}
			if i.room.Acquire(ctx, m.bytes) != nil {
				return
			}
			// Neither blocks for long: todo has as much room as messages, and is emptied.
			for _, to := range []chan *arrival{i.todo, i.messages} {
				select {
				case to <- m:
				case <-ctx.Done():
					return
				}
			}
		}
	})
}

// receive returns the next message. It fails unless that is the consumer's delivery with the given number.
func receive(ctx context.Context, from jetstream.MessagesContext, delivery uint64) (*arrival, error) {
	msg, err := from.Next(jetstream.NextContext(ctx))
	if err != nil {
		return nil, err
	}
	meta, err := msg.Metadata()
	if err != nil {
		return nil, fmt.Errorf("message without its place in the stream: %w", err)
	}
	if meta.Sequence.Consumer != delivery {
		return nil, fmt.Errorf("delivery %d was lost on the way", delivery)
	}
	return &arrival{
		msg: msg, seq: meta.Sequence.Stream, waiting: meta.NumPending > 0,
		bytes: min(int64(len(msg.Data())), maxCommitBytes), ready: make(chan struct{}),
	}, nil
}

// wait waits until all that run started has ended.
func (i *inlet) wait() { i.running.Wait() }

// prepare reads a message and does with it what does not depend on those before.
func (i *inlet) prepare(m *arrival, incarnation string) {
	m.records = recordsOf(m.msg.Subject(), m.msg.Headers(), m.msg.Data())
	for n := range m.records {
		in := &m.records[n]
		in.Incarnation, in.StreamSeq = incarnation, m.seq
		in.Prepare(i.keys.Load())
	}
}

// take returns a message from messages when it is ready, and makes room for
// another.
func (i *inlet) take(m *arrival) *arrival {
	<-m.ready
	i.room.Release(m.bytes)
	return m
}
