package natsbus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/time/rate"

	"github.com/chancery-dev/chancery/ledger"
)

const (
	maxCommitBytes  = 8 << 20  // of events in one commit, the last excepted
	maxPendingBytes = 32 << 20 // of messages that the server has sent and nobody has committed

	// requestLimit bounds the small requests of a follower. NATS does not answer one that was meant for a dead server, so it is
	// quicker to ask again than to wait.
	requestLimit = 2 * time.Second
)

// Store is the ledger that a Follower writes to. ledger/boltstore implements it.
type Store interface {
	Append(ctx context.Context, batch []ledger.Incoming) ([]ledger.Result, error)
	Size() ledger.Position
	Cursor() ledger.Cursor
	Admission() *ledger.Admission
	// Updated returns a channel that is closed when the store changes.
	Updated() <-chan struct{}
	// SetAside moves the records after base from the ledger to a file, and returns its path.
	SetAside(ctx context.Context, base ledger.Position, root ledger.Digest) (string, error)
}

// LossKind is the way in which stream and ledger do not fit together.
type LossKind int

// The kinds of loss.
const (
	// StreamMissing: there is no stream. Create it with EnsureStream and open it with Bootstrap.
	StreamMissing LossKind = iota
	// NotBegun: the stream's incarnation has not begun, as far as it was read. The decision-maker
	// opens it with Bootstrap. If that happened long ago, this replica needs the ledger of another.
	NotBegun
	// StreamRegressed: the stream ends before the last message that this replica consumed, has
	// something else there, or is back at an earlier incarnation. Renew it with Bootstrap and Renew.
	StreamRegressed
	// MessagesMissing: messages that this replica has not consumed are gone from the stream. Either
	// this replica gets the ledger of another, or the stream is renewed.
	MessagesMissing
	// Behind: the incarnation begins at a size that this replica does not have. It needs the ledger
	// of another.
	Behind
	// TailSetAside: the incarnation begins at a smaller size than this replica has. The records
	// beyond it were moved from the ledger to the file Aside. The follower continues.
	TailSetAside
	// Diverged: this replica has another root at the size at which the incarnation begins. Move its
	// ledger away and rebuild it.
	Diverged
)

// String returns a description of the kind.
func (k LossKind) String() string {
	return [...]string{"stream missing", "stream not begun", "stream regressed", "messages missing", "behind", "tail set aside", "diverged"}[k]
}

// Loss reports that events may be lost. The follower does not continue by itself, unless the kind
// says so.
type Loss struct {
	Kind        LossKind
	Incarnation string // incarnation of the stream, or "" if it is missing
	Reason      string
	Base        ledger.Position // size at which the incarnation begins, if relevant
	Aside       string          // path of the file, for TailSetAside
}

// FollowerOptions are the options of a Follower. The callbacks run on the follower's goroutine, one
// at a time, and should not block. Each may be nil.
type FollowerOptions struct {
	// MaxBatch is the maximum number of messages in one commit, 1 to ledger.MaxAppend. 0 means
	// ledger.MaxAppend.
	MaxBatch int
	// Linger is how long a commit waits for messages that the stream has but that have not arrived
	// yet. 0 means 2 ms. The last message of the stream is committed at once.
	Linger time.Duration
	// CheckEvery is how often the stream is compared with what was consumed. 0 means 2 s.
	CheckEvery time.Duration
	// OnCommit receives the results of messages, in order, once they are on disk.
	OnCommit func([]ledger.Result)
	// OnGap reports which event of a cluster would be appended next. It is called when another
	// event came, when a claim failed (n is 0: the cluster must claim the epoch), and for every
	// cluster when an incarnation begins. The same report is not repeated within CheckEvery.
	OnGap func(cluster ledger.ClusterName, epoch, n uint64)
	// OnStream reports the incarnation of the stream that is read from now on, "" if there is no
	// stream, and whether the ledger has its beginning. Until it has, nothing is appended.
	OnStream func(incarnation string, begun bool)
	// OnLoss reports that events may be lost. The same loss is not reported again until something
	// was consumed, or the stream had another incarnation.
	OnLoss func(Loss)
	// Logger receives messages for the operator. Nil means slog.Default.
	Logger *slog.Logger
}

// Follower copies the stream into a store, in order, with many messages in one commit. It continues
// where the store ends.
type Follower struct {
	conn  *Conn
	store Store
	o     FollowerOptions

	loss Loss // what OnLoss was last told
	lost bool // whether that still holds
	gaps map[ledger.ClusterName]reportedGap

	refused uint64        // events, since the start
	logged  *rate.Limiter // of these: a collector can send any number
}

// reportedGap is what OnGap was last told of a cluster.
type reportedGap struct {
	epoch, n uint64
	at       time.Time
}

// NewFollower returns a follower of the stream on the given connection.
func NewFollower(conn *Conn, store Store, o FollowerOptions) *Follower {
	if o.MaxBatch <= 0 || o.MaxBatch > ledger.MaxAppend {
		o.MaxBatch = ledger.MaxAppend
	}
	if o.Linger <= 0 {
		o.Linger = 2 * time.Millisecond
	}
	if o.CheckEvery <= 0 {
		o.CheckEvery = 2 * time.Second
	}
	if o.OnCommit == nil {
		o.OnCommit = func([]ledger.Result) {}
	}
	if o.OnGap == nil {
		o.OnGap = func(ledger.ClusterName, uint64, uint64) {}
	}
	if o.OnStream == nil {
		o.OnStream = func(string, bool) {}
	}
	if o.OnLoss == nil {
		o.OnLoss = func(Loss) {}
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return &Follower{conn: conn, store: store, o: o, gaps: map[ledger.ClusterName]reportedGap{}, logged: rate.NewLimiter(1, 100)}
}

// Run follows the stream until the context ends, and returns the context's error. It reports
// problems to the callbacks and the log, and retries from where the store is.
func (f *Follower) Run(ctx context.Context) error {
	const least, most = 50 * time.Millisecond, 5 * time.Second
	backoff := least
	for ctx.Err() == nil {
		changed := f.store.Updated()
		before := f.store.Cursor()
		err := f.session(ctx)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			backoff = least
			continue
		case f.store.Cursor() != before:
			backoff = least
		}
		var l *lossError
		if !errors.As(err, &l) {
			f.o.Logger.WarnContext(ctx, "following the stream interrupted", slog.Any("err", err), slog.Duration("retry_in", backoff))
		}
		wait := time.NewTimer(backoff)
		select {
		case <-ctx.Done():
		case <-wait.C:
		case <-changed:
		}
		wait.Stop()
		backoff = min(2*backoff, most, f.o.CheckEvery)
	}
	return ctx.Err()
}

// lossError ends a session on a loss that was reported.
type lossError struct{ Loss }

func (e *lossError) Error() string { return e.Kind.String() + ": " + e.Reason }

// report tells OnLoss, unless it knows.
func (f *Follower) report(l Loss) error {
	if same := f.loss.Kind == l.Kind && f.loss.Incarnation == l.Incarnation && f.loss.Base == l.Base; !f.lost || !same {
		f.loss, f.lost = l, true
		switch size := f.store.Size(); {
		case size == 0 && l.Kind == StreamMissing:
			f.o.Logger.Info("there is no stream yet; creating one")
		case size == 0 && l.Kind == NotBegun:
			f.o.Logger.Info("the stream has not begun for this ledger yet", slog.String("incarnation", l.Incarnation))
		default:
			f.o.Logger.Warn("events may be lost", slog.String("kind", l.Kind.String()), slog.String("incarnation", l.Incarnation),
				slog.String("reason", l.Reason), slog.Uint64("size", uint64(size)))
		}
		f.o.OnLoss(l)
	}
	return &lossError{l}
}

// announce calls OnStream. The loss of another incarnation no longer holds.
func (f *Follower) announce(incarnation string, begun bool) {
	f.lost = f.lost && f.loss.Incarnation == incarnation
	f.o.OnStream(incarnation, begun)
}

// session is one reading of the stream, from the store's cursor until
// something does not fit.
type session struct {
	incarnation string
	begun       bool   // the ledger has the incarnation's StreamBegun
	next        uint64 // stream sequence that must come; 0: any
	readTo      uint64 // the last message in the stream when the session began; 0: it was empty
	inlet       *inlet
	reconnected chan nats.Status
}

// session returns nil when the stream should be looked at anew at once.
func (f *Follower) session(ctx context.Context) error {
	js, err := jetstream.New(f.conn.Conn)
	if err != nil {
		return err
	}
	s, start, err := f.look(ctx, js)
	if err != nil {
		return err
	}
	s.reconnected = f.conn.StatusChanged(nats.CONNECTED)
	defer f.conn.RemoveStatusListener(s.reconnected)
	it, err := messagesFrom(ctx, js, start)
	if err != nil {
		return fmt.Errorf("consume stream %s: %w", StreamName, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	s.inlet = newInlet(f.store.Admission())
	defer func() {
		cancel()
		it.Stop()
		s.inlet.wait()
	}()
	s.inlet.run(ctx, s.incarnation, it)
	return f.consume(ctx, js, s)
}

// messagesFrom returns the stream's messages from a sequence number on. They end if the consumer's server falls silent.
//
// An ordered consumer would replace itself then. But NATS may place the new one on the dead server too, and the client
// waits ten seconds for each such attempt.
func messagesFrom(ctx context.Context, js jetstream.JetStream, start uint64) (jetstream.MessagesContext, error) {
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	consumer, err := js.CreateConsumer(ctx, StreamName, jetstream.ConsumerConfig{
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: max(start, 1),
		AckPolicy: jetstream.AckNonePolicy, Replicas: 1, MemoryStorage: true, InactiveThreshold: time.Minute,
	})
	if err != nil {
		return nil, err
	}
	return consumer.Messages(jetstream.PullMaxMessagesWithBytesLimit(2*ledger.MaxAppend, maxPendingBytes), jetstream.PullHeartbeat(requestLimit))
}

// inspect returns the stream with its present state.
func inspect(ctx context.Context, js jetstream.JetStream) (jetstream.Stream, error) {
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	return js.Stream(ctx, StreamName)
}

// look compares the stream with what was consumed and says where to go on.
func (f *Follower) look(ctx context.Context, js jetstream.JetStream) (s session, start uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // the last message may be large, and the link slow
	defer cancel()
	stream, err := inspect(ctx, js)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		f.announce("", false)
		return s, 0, f.report(Loss{Kind: StreamMissing, Reason: "there is no stream " + StreamName})
	}
	if err != nil {
		return s, 0, fmt.Errorf("inspect stream %s: %w", StreamName, err)
	}
	info, cur := stream.CachedInfo(), f.store.Cursor()
	s = session{incarnation: info.Config.Metadata[metaIncarnation]}
	if info.State.Msgs > 0 {
		s.readTo = info.State.LastSeq
	}
	s.begun = s.incarnation == f.store.Admission().Incarnation()
	if s.incarnation == "" {
		return s, 0, fmt.Errorf("inspect stream %s: %w: it has no incarnation", StreamName, ErrStreamSettings)
	}
	lost := func(k LossKind, format string, args ...any) error {
		return f.report(Loss{Kind: k, Incarnation: s.incarnation, Reason: fmt.Sprintf(format, args...)})
	}
	if f.store.Admission().Replaced(s.incarnation) {
		return s, 0, lost(StreamRegressed, "it is back at an earlier incarnation")
	}
	if cur.Incarnation != s.incarnation || !s.begun {
		f.announce(s.incarnation, s.begun)
		return s, 0, nil
	}
	switch first, last := info.State.FirstSeq, info.State.LastSeq; {
	case last < cur.StreamSeq:
		return s, 0, lost(StreamRegressed, "it ends at message %d, %d was consumed", last, cur.StreamSeq)
	case first > cur.StreamSeq+1:
		return s, 0, lost(MessagesMissing, "it starts at message %d, %d was consumed", first, cur.StreamSeq)
	case first <= cur.StreamSeq && cur.StreamSeq > 0:
		m, err := stream.GetMsg(ctx, cur.StreamSeq)
		if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
			return s, 0, fmt.Errorf("inspect stream %s: message %d: %w", StreamName, cur.StreamSeq, err)
		}
		if err == nil && lastDigest(m) != cur.Last {
			return s, 0, lost(StreamRegressed, "message %d is not the one that was consumed", cur.StreamSeq)
		}
	}
	s.next = cur.StreamSeq + 1
	f.announce(s.incarnation, true)
	return s, cur.StreamSeq + 1, nil
}

// consume commits messages until the session ends.
func (f *Follower) consume(ctx context.Context, js jetstream.JetStream, s session) error {
	check := time.NewTicker(f.o.CheckEvery)
	defer check.Stop()
	linger := time.NewTimer(0)
	defer linger.Stop()
	var batch []ledger.Incoming
	for {
		if !s.begun && f.caughtUp(s) {
			// Not an end: the message that begins the incarnation can come at any time.
			_ = f.report(Loss{Kind: NotBegun, Incarnation: s.incarnation, Reason: "nothing in it begins its incarnation"})
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-s.inlet.ended:
			return fmt.Errorf("consume stream %s: %w", StreamName, err)
		case <-s.reconnected:
			return nil // messages may have been lost with the connection
		case <-check.C:
			if f.moved(ctx, js, s) {
				return nil
			}
		case m := <-s.inlet.messages:
			batch = batch[:0]
			bytes := 0
			linger.Reset(f.o.Linger)
			var stop error
			for more := true; more; {
				records, waiting, err := s.admit(s.inlet.take(m))
				if err != nil && !s.begun {
					stop = err // what is passed over may go
					break
				}
				if err != nil {
					stop = f.report(Loss{Kind: MessagesMissing, Incarnation: s.incarnation, Reason: err.Error()})
					break
				}
				if len(batch)+len(records) > f.o.MaxBatch { // a message is committed whole
					if again, err := f.commit(ctx, &s, batch); again || err != nil {
						return err
					}
					batch, bytes = batch[:0], 0
				}
				batch, bytes = append(batch, records...), bytes+int(m.bytes)
				if len(batch) >= f.o.MaxBatch || bytes >= maxCommitBytes {
					break
				}
				m, more = nextOf(s.inlet.messages, linger, waiting)
			}
			if again, err := f.commit(ctx, &s, batch); again || err != nil {
				return err
			}
			if stop != nil {
				return stop
			}
		}
	}
}

// nextOf returns a message that is there, or, when the stream has more, comes
// before linger ends. The last message of the stream is not held up.
func nextOf(msgs <-chan *arrival, linger *time.Timer, waiting bool) (*arrival, bool) {
	select {
	case m := <-msgs:
		return m, true
	default:
	}
	if !waiting {
		return nil, false
	}
	select {
	case m := <-msgs:
		return m, true
	case <-linger.C:
		return nil, false
	}
}

// admit returns the records of a message, whether the stream had more when it was sent, and an
// error when it is not the next.
func (s *session) admit(m *arrival) (records []ledger.Incoming, waiting bool, err error) {
	if s.next != 0 && m.seq != s.next {
		return nil, false, fmt.Errorf("received message %d, want %d", m.seq, s.next)
	}
	s.next = m.seq + 1
	return m.records, m.waiting, nil
}

// caughtUp reports whether all has been consumed that was in the stream when
// the session began.
func (f *Follower) caughtUp(s session) bool {
	c := f.store.Cursor()
	return s.readTo == 0 || c.Incarnation == s.incarnation && c.StreamSeq >= s.readTo
}

// moved reports whether the stream is no longer the one of the session.
func (f *Follower) moved(ctx context.Context, js jetstream.JetStream, s session) bool {
	stream, err := inspect(ctx, js)
	if err != nil {
		return errors.Is(err, jetstream.ErrStreamNotFound) // else the consumer tells
	}
	info, cur := stream.CachedInfo(), f.store.Cursor()
	first, last := info.State.FirstSeq, info.State.LastSeq
	switch {
	case info.Config.Metadata[metaIncarnation] != s.incarnation:
		return true
	case cur.Incarnation == s.incarnation && last < cur.StreamSeq:
		return true
	case s.begun:
		return cur.Incarnation == s.incarnation && first > cur.StreamSeq+1
	default: // the message that the session wants to reach is gone
		return !f.caughtUp(s) && (s.readTo < first || s.readTo > last)
	}
}

// commit appends a batch and tells what became of it. again says that the
// stream should be looked at anew.
func (f *Follower) commit(ctx context.Context, s *session, batch []ledger.Incoming) (again bool, err error) {
	if len(batch) == 0 {
		return false, nil
	}
	results, err := f.store.Append(ctx, batch)
	if err != nil {
		return false, err
	}
	if n := len(results); n > 0 && results[n-1].Halt {
		if n > 1 {
			f.notify(s, results[:n-1])
		}
		return f.halted(ctx, *s, results[n-1])
	}
	f.lost = f.lost && !s.begun
	f.notify(s, results)
	return len(results) < len(batch), nil
}

// notify calls the callbacks.
func (f *Follower) notify(s *session, results []ledger.Result) {
	f.o.OnCommit(results)
	for _, r := range results {
		if r.Event.Type == ledger.StreamBegun && r.Outcome == ledger.Append {
			s.begun, f.lost = true, false
			f.announce(s.incarnation, true)
			a := f.store.Admission()
			for _, c := range a.Clusters() {
				p, _ := a.Progress(c)
				f.ask(c, max(p.Epoch, 1), p.NextN)
			}
			continue
		}
		if r.Event.Type == ledger.ClusterAdded && r.Outcome == ledger.Append {
			s.inlet.keys.Store(f.store.Admission()) // until now its key was looked for in each commit
		}
		if cluster, epoch, n, ok := wanted(r); ok {
			f.ask(cluster, epoch, n)
		}
		if r.Outcome == ledger.Refuse {
			if f.refused++; f.logged.Allow() {
				f.o.Logger.Warn("event refused", slog.String("event", r.Event.ID.String()), slog.Uint64("stream_seq", r.StreamSeq), slog.String("reason", r.Reason), slog.Uint64("total", f.refused))
			}
		}
	}
}

// wanted returns what a collector has to publish instead of the event.
func wanted(r ledger.Result) (cluster ledger.ClusterName, epoch, n uint64, ok bool) {
	id := r.Event.ID
	if id.Cluster == "" || id.Cluster == ledger.InstallScope || r.WantEpoch == 0 {
		return "", 0, 0, false
	}
	switch {
	case r.Outcome == ledger.Gap, r.Outcome == ledger.Refuse:
		return id.Cluster, r.WantEpoch, r.WantN, true
	case r.Outcome == ledger.Skip && id.N == 0 && r.ByOther:
		return id.Cluster, r.WantEpoch + 1, 0, true
	}
	return "", 0, 0, false
}

// ask tells OnGap, unless it was told the same a moment ago.
func (f *Follower) ask(cluster ledger.ClusterName, epoch, n uint64) {
	now := time.Now()
	reported := f.gaps[cluster]
	if reported.epoch == epoch && reported.n == n && now.Sub(reported.at) < f.o.CheckEvery {
		return
	}
	f.gaps[cluster] = reportedGap{epoch: epoch, n: n, at: now}
	f.o.OnGap(cluster, epoch, n)
}

// halted deals with a StreamBegun that the ledger cannot follow.
func (f *Follower) halted(ctx context.Context, s session, r ledger.Result) (again bool, err error) {
	d, err := ledger.DecodeStreamBegun(r.Event)
	if err != nil {
		return false, err
	}
	l := Loss{Incarnation: s.incarnation, Reason: r.Reason, Base: d.BaseSize}
	switch size := f.store.Size(); {
	case d.BaseSize > size:
		l.Kind = Behind
	case d.BaseSize == size:
		l.Kind = Diverged
	default:
		path, err := f.store.SetAside(ctx, d.BaseSize, d.BaseRoot)
		if err == nil {
			l.Kind, l.Aside = TailSetAside, path
			_ = f.report(l)
			return true, nil
		}
		if !errors.Is(err, ledger.ErrOtherRoot) {
			return false, err
		}
		l.Kind, l.Reason = Diverged, err.Error()
	}
	return false, f.report(l)
}
