package collector

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/chancery-dev/chancery/internal/disk"
	"github.com/chancery-dev/chancery/ledger"
)

// Source provides the objects of a cluster.
type Source interface {
	// Run calls emit for every change in the cluster, one call at a time, until ctx ends. Changes
	// that happen while emit blocks are part of the next call. Run returns nil when ctx ends, and
	// an error if it cannot continue.
	Run(ctx context.Context, emit func(Update)) error
}

// Outbox stores what must survive a crash. Different goroutines read and write it.
type Outbox interface {
	Load() (State, error)
	// Apply makes a batch durable. After an error, Load returns whether it is.
	Apply(Batch) error
	// Read returns the items from a number on, in order.
	Read(from Number, n, maxBytes int) ([]Item, error)
	// Size returns the bytes of waiting events, and the limit.
	Size() (used, limit int64)
}

// Message is a record to be published.
type Message struct {
	At      Number
	Subject string
	Record  ledger.Record
	// ID stays the same when a publish is retried. It is new when the hub requested the event
	// again.
	ID string
}

// ErrRefused is wrapped by the error of Stream.Publish if the stream will never accept a message as
// it is. All other errors are treated as temporary, with an unknown outcome.
var ErrRefused = errors.New("publish refused")

// Stream is the stream on which events are published. Its methods may block. One goroutine calls
// them.
type Stream interface {
	// Publish publishes the messages in order and returns once they are on disk.
	Publish(ctx context.Context, messages []Message) error
	// NewestEpoch returns the newest epoch that was claimed for the cluster in the stream, or 0 if
	// there is none.
	NewestEpoch(ctx context.Context, cluster ledger.ClusterName) (uint64, error)
	// FirstClaim returns the first claim of the epoch in the stream. ok is false if there is none,
	// for example because it has expired.
	FirstClaim(ctx context.Context, cluster ledger.ClusterName, epoch uint64) (claim Claim, ok bool, err error)
}

// Config configures Run. All fields except Share, Logger, Metrics and Now are required.
type Config struct {
	Cluster  ledger.ClusterName
	Key      ed25519.PrivateKey
	Instance string // unique to this process and part of event ids; without "/"
	Source   Source
	Outbox   Outbox
	Stream   Stream
	// Control delivers the hub's messages. It may drop some, because the hub repeats them.
	Control <-chan Control
	// Share is the share of each namespace. Zero means DefaultShare.
	Share   Share
	Logger  *slog.Logger
	Metrics *Metrics
	Now     func() time.Time
}

func (c *Config) validate() error {
	if err := c.Cluster.Validate(); err != nil {
		return err
	}
	switch {
	case len(c.Key) != ed25519.PrivateKeySize:
		return fmt.Errorf("collector of %s: Key has %d bytes, want %d", c.Cluster, len(c.Key), ed25519.PrivateKeySize)
	case !validInstance(c.Instance):
		return fmt.Errorf("collector of %s: Instance %q: use 1 to 63 letters, digits, dots and hyphens", c.Cluster, c.Instance)
	case c.Source == nil || c.Outbox == nil || c.Stream == nil:
		return fmt.Errorf("collector of %s: Source, Outbox and Stream are required", c.Cluster)
	}
	if c.Share == (Share{}) {
		c.Share = DefaultShare()
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Metrics == nil {
		c.Metrics = NewMetrics(nil)
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	return nil
}

func validInstance(s string) bool {
	for _, r := range s {
		if (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '-' && r != '.' {
			return false
		}
	}
	return s != "" && len(s) <= 63
}

// watchedOutbox tells when what an outbox holds is damaged: trying again does not help.
type watchedOutbox struct {
	Outbox
	damaged func(error)
}

func (o watchedOutbox) watch(err error) error {
	if errors.Is(err, disk.ErrDamaged) {
		o.damaged(err)
	}
	return err
}

func (o watchedOutbox) Load() (State, error) {
	s, err := o.Outbox.Load()
	return s, o.watch(err)
}

func (o watchedOutbox) Apply(b Batch) error { return o.watch(o.Outbox.Apply(b)) }

func (o watchedOutbox) Read(from Number, n, maxBytes int) ([]Item, error) {
	items, err := o.Outbox.Read(from, n, maxBytes)
	return items, o.watch(err)
}

// Run collects a cluster's events until ctx ends, and then returns nil. It returns an error if the
// cluster cannot continue, or if the outbox is damaged (disk.ErrDamaged). While the stream is
// unavailable, events wait in the outbox. While the outbox or its disk is full, changes wait, and
// objects are then reported in their latest version.
func Run(ctx context.Context, cfg Config) error {
	if err := cfg.validate(); err != nil {
		return err
	}
	state, err := cfg.Outbox.Load()
	if err != nil {
		return fmt.Errorf("collector of %s: %w", cfg.Cluster, err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	cfg.Outbox = watchedOutbox{cfg.Outbox, cancel}
	r := &runner{
		Config: cfg, ctx: ctx,
		core:    NewCore(Settings{Cluster: cfg.Cluster, Instance: cfg.Instance, Key: cfg.Key, Share: cfg.Share}, state),
		updates: make(chan Update), inputs: make(chan Input), clusterEnd: make(chan error, 1),
	}
	r.pub = newPublisher(cfg, r.inputs)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(nil)
	wg.Go(func() {
		r.clusterEnd <- cfg.Source.Run(ctx, func(u Update) {
			select {
			case r.updates <- u:
			case <-ctx.Done():
			}
		})
	})
	wg.Go(func() { r.pub.run(ctx) })
	return r.loop()
}

// runner is the one owner of the core, and the only writer of the outbox.
type runner struct {
	Config
	ctx        context.Context //nolint:containedctx // Run's own, for its loop
	core       *Core
	pub        *publisher
	updates    chan Update
	inputs     chan Input // from the publisher
	clusterEnd chan error

	broken    *backoff.ExponentialBackOff // not nil while the outbox cannot be written
	retry     <-chan time.Time
	wake      <-chan time.Time // see Effects.Wake
	waiting   bool
	throttled []string // the namespaces that were logged as over their share
}

func (r *runner) loop() error {
	for {
		select {
		case <-r.ctx.Done():
			return r.cause()
		case err := <-r.clusterEnd:
			if r.ctx.Err() != nil {
				return r.cause()
			}
			if err != nil {
				return fmt.Errorf("cluster of %s: %w", r.Cluster, err)
			}
			return nil
		case u := <-r.updates:
			r.step(Input{Update: &u})
		case in := <-r.inputs:
			r.step(in)
		case m := <-r.Control:
			if r.broken == nil {
				r.step(Input{Control: &m})
			}
		case <-r.wake:
			r.step(Input{})
		case <-r.retry:
			r.reload()
		}
	}
}

// cause returns why the runner's context ended, nil if its caller ended it.
func (r *runner) cause() error {
	if err := context.Cause(r.ctx); errors.Is(err, disk.ErrDamaged) {
		return fmt.Errorf("collector of %s: %w", r.Cluster, err)
	}
	return nil
}

func (r *runner) step(in Input) {
	for {
		used, limit := r.Outbox.Size()
		in.Full = used >= limit || r.broken != nil
		out := r.core.Step(in, r.Now())
		r.note(out, used, limit)
		r.wake = nil
		if out.Wake > 0 {
			r.wake = time.After(out.Wake)
		}
		if r.broken != nil {
			return // what the core made is worth nothing; what the cluster holds, it keeps
		}
		if !out.Persist.IsZero() {
			if err := r.Outbox.Apply(out.Persist); err != nil {
				r.breakdown(err)
				return
			}
			r.Metrics.persisted(r.Cluster, out.Persist)
		}
		r.pub.enqueue(out)
		if !out.More || r.ctx.Err() != nil {
			return
		}
		select {
		case m := <-r.Control: // the publisher may wait for it
			in = Input{Control: &m}
		default:
			in = Input{}
		}
	}
}

func (r *runner) note(out Effects, used, limit int64) {
	r.Metrics.state(r.Cluster, r.core, used, limit)
	r.Metrics.skipped.WithLabelValues(string(r.Cluster)).Add(float64(out.Skipped))
	throttled := r.core.Throttled()
	for _, namespace := range throttled {
		switch {
		case slices.Contains(r.throttled, namespace):
		case r.core.shares.oversized(namespace):
			r.Logger.Warn("a namespace has more objects than its share allows; its changes wait until some are deleted",
				slog.String("cluster", string(r.Cluster)), slog.String("namespace", namespace),
				slog.Int64("bytes", r.core.shares.totals[namespace]), slog.Int64("limit", r.Share.Total))
		default:
			r.Logger.Warn("a namespace is over its share; its changes wait, and only the newest versions are recorded",
				slog.String("cluster", string(r.Cluster)), slog.String("namespace", namespace))
		}
	}
	r.throttled = throttled
	if out.Superseded != nil {
		r.Logger.Warn("another collector has taken over; claiming the cluster again. If two run for one cluster, stop one",
			slog.String("cluster", string(r.Cluster)), slog.Uint64("epoch", out.Superseded.Epoch), slog.String("instance", out.Superseded.Instance))
	}
	if out.Waiting == r.waiting || r.broken != nil {
		return
	}
	r.waiting = out.Waiting
	if r.waiting {
		r.Logger.Error("outbox is full; changes wait until the hub has committed events",
			slog.String("cluster", string(r.Cluster)), slog.Int64("bytes", used), slog.Int64("limit", limit))
		return
	}
	r.Logger.Info("outbox accepts events again", slog.String("cluster", string(r.Cluster)), slog.Int64("bytes", used))
}

// breakdown stops all telling until the outbox has been read back: whether the batch is in it is not known.
func (r *runner) breakdown(err error) {
	if r.broken == nil {
		r.broken = backoff.NewExponentialBackOff()
		r.broken.InitialInterval, r.broken.MaxInterval = 50*time.Millisecond, 5*time.Second
		r.Logger.Error("outbox cannot be written; changes wait",
			slog.String("cluster", string(r.Cluster)), slog.Any("error", err))
	}
	r.Metrics.failures.WithLabelValues(string(r.Cluster), "outbox").Inc()
	r.retry = time.After(r.broken.NextBackOff())
}

func (r *runner) reload() {
	state, err := r.Outbox.Load()
	if err != nil {
		r.breakdown(err)
		return
	}
	r.core.Restart(state)
	r.pub.rewind(Number{}) // what is there may never have been published
	was := r.broken
	r.broken, r.retry = nil, nil
	r.step(Input{})
	if r.broken != nil {
		r.broken = was // go on waiting longer
		return
	}
	r.Logger.Info("outbox is writable again", slog.String("cluster", string(r.Cluster)))
}
