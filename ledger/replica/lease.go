package replica

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// LeaseBucket is the NATS key-value bucket with the lease of the decision-maker.
const LeaseBucket = "CHANCERY_LEASE"

// leaseKey is the bucket's only key.
const leaseKey = "decision-maker"

// LeaseOptions are the options of a Lease.
type LeaseOptions struct {
	// Holder identifies this process.
	Holder Holder
	// Key signs the contents of the bucket, and is the same on all replicas. It is required,
	// because clients other than hubs can make a server write its answers into the bucket.
	Key ed25519.PrivateKey
	// Replicas is the number of replicas of the bucket: 3 on a cluster of NATS servers. 0 means 1.
	Replicas int
	// Renew is how often the holder renews the lease, and how often others check it. 0 means 1 s.
	Renew time.Duration
	// Expire is how long a lease lasts without renewal. 0 means 4 s. It is at least twice Renew.
	Expire time.Duration
	// Logger receives messages for the operator. Nil means slog.Default.
	Logger *slog.Logger
}

// Holder identifies the holder of a lease.
type Holder struct {
	Replica  string `json:"replica"`
	Instance string `json:"instance"` // unique for each start of a process
}

// leaseHistory is how many revisions the bucket keeps, the most that NATS allows. It lets a hub's revision be
// found behind those that other clients wrote.
const leaseHistory = 64

// leaseTries is how often a write of the lease is tried in a row while other clients overwrite it.
const leaseTries = 8

// leaseValue is the value that a replica writes. It has no time, so clocks need not agree: an observer
// considers the lease expired when it has seen no new signed revision for Expire.
type leaseValue struct {
	Holder
	Released bool `json:"released,omitempty"`
}

// signedLease is the content of the bucket: the JSON of a leaseValue, and the signature of leaseContext
// followed by that JSON.
type signedLease struct {
	Lease     []byte `json:"lease"`
	Signature []byte `json:"signature"`
}

// leaseContext distinguishes a lease from the other messages that the key signs.
const leaseContext = "chancery lease v1\x00"

// seal signs and encodes a value for the bucket.
func (l *Lease) seal(v leaseValue) ([]byte, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("lease: %w", err)
	}
	return json.Marshal(signedLease{Lease: b, Signature: ed25519.Sign(l.o.Key, append([]byte(leaseContext), b...))})
}

// open decodes the result of seal. ok is false if no hub signed it.
func (l *Lease) open(b []byte) (v leaseValue, ok bool) {
	var s signedLease
	if json.Unmarshal(b, &s) != nil {
		return v, false
	}
	message := append([]byte(leaseContext), s.Lease...)
	if !ed25519.Verify(l.o.Key.Public().(ed25519.PublicKey), message, s.Signature) {
		return v, false
	}
	return v, json.Unmarshal(s.Lease, &v) == nil
}

// Lease selects the replica that should decide. It is a key in NATS that is updated with
// compare-and-swap. At most one process holds it at a time, as long as clocks run equally fast. If
// they do not, nothing is lost, because a decision counts only by its term in the ledger.
//
// While NATS is unreachable nobody can renew the lease. The holder then stops leading after at most
// Expire, even if the process was suspended meanwhile. Without NATS it could not record anything
// anyway.
//
// A Lease is safe for concurrent use.
type Lease struct {
	nc  *nats.Conn
	o   LeaseOptions
	log *slog.Logger

	// Owned by the goroutine of Run.
	kv       jetstream.KeyValue // nil if it has to be looked up
	revision uint64             // the newest revision seen, or 0 if the key does not exist
	signed   uint64             // the newest revision seen that a hub has signed
	value    leaseValue         // the value of that revision
	seenAt   time.Time          // when that revision was first seen
	warned   time.Time          // when an unsigned revision was last logged
	leading  bool               // as of the last notification

	mu      sync.Mutex
	until   time.Time     // guarded by mu; until when this process holds the lease
	holder  Holder        // guarded by mu; the holder, if known
	changed chan struct{} // guarded by mu; closed when holder or leadership changes
}

// NewLease returns a lease. Run requests it.
func NewLease(nc *nats.Conn, o LeaseOptions) *Lease {
	if o.Replicas <= 0 {
		o.Replicas = 1
	}
	if o.Renew <= 0 {
		o.Renew = time.Second
	}
	if o.Expire <= 0 {
		o.Expire = 4 * time.Second
	}
	o.Expire = max(o.Expire, 2*o.Renew)
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return &Lease{nc: nc, o: o, log: o.Logger, changed: make(chan struct{})}
}

// Leading reports whether this process holds the lease now.
func (l *Lease) Leading() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Now().Before(l.until)
}

// Leader returns the known holder of the lease, or the zero value if none is known.
func (l *Lease) Leader() Holder {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.holder
}

// Changed returns a channel that is closed when Leading or Leader may have
// changed.
func (l *Lease) Changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}

// Run requests and renews the lease, and releases it when ctx ends. Errors are logged and retried.
func (l *Lease) Run(ctx context.Context) error {
	if len(l.o.Key) != ed25519.PrivateKeySize {
		return errors.New("lease: no signing key")
	}
	js, err := jetstream.New(l.nc)
	if err != nil {
		return fmt.Errorf("lease: %w", err)
	}
	failing := false
	for {
		begun := time.Now()
		err := l.step(ctx, js)
		switch {
		case ctx.Err() != nil:
			return l.release(js)
		case err != nil && !failing:
			l.log.WarnContext(ctx, "cannot read the leader lease; retrying", slog.Any("err", err))
		case err == nil && failing:
			l.log.InfoContext(ctx, "the leader lease is readable again")
		}
		failing = err != nil
		l.notify()
		wait := l.o.Renew - time.Since(begun)
		if l.leading { // wake up no later than the lease expires
			l.mu.Lock()
			wait = min(wait, time.Until(l.until))
			l.mu.Unlock()
		}
		timer := time.NewTimer(max(wait, l.o.Renew/10))
		select {
		case <-ctx.Done():
			timer.Stop()
			return l.release(js)
		case <-timer.C:
		}
	}
}

// notify wakes the waiters of Changed if the holder or the leadership has changed.
func (l *Lease) notify() {
	l.mu.Lock()
	defer l.mu.Unlock()
	leading := time.Now().Before(l.until)
	holder := l.value.Holder
	expired := !leading && time.Since(l.seenAt) > l.o.Expire
	if l.value.Released || l.revision == 0 || expired {
		holder = Holder{}
	}
	if leading == l.leading && holder == l.holder {
		return
	}
	if leading != l.leading {
		l.log.Info("leadership", slog.Bool("leading", leading), slog.String("holder", holder.Replica))
	}
	l.leading, l.holder = leading, holder
	close(l.changed)
	l.changed = make(chan struct{})
}

// step reads the lease, and acquires or renews it if it can.
func (l *Lease) step(ctx context.Context, js jetstream.JetStream) error {
	ctx, cancel := context.WithTimeout(ctx, max(l.o.Renew, l.o.Expire/2))
	defer cancel()
	err := l.renew(ctx, js)
	if err != nil {
		l.kv = nil
	}
	return err
}

func (l *Lease) renew(ctx context.Context, js jetstream.JetStream) error {
	if err := l.bucket(ctx, js); err != nil {
		return err
	}
	if l.revision == 0 || !l.mine() {
		if err := l.read(ctx, false); err != nil {
			return err
		}
	}
	v := leaseValue{Holder: l.o.Holder}
	b, err := l.seal(v)
	if err != nil {
		return err
	}
	for range leaseTries {
		now := time.Now()
		if l.heldByAnother(now) {
			return nil
		}
		var revision uint64
		if l.revision == 0 {
			revision, err = l.kv.Create(ctx, leaseKey, b)
		} else {
			revision, err = l.kv.Update(ctx, leaseKey, b, l.revision)
		}
		switch {
		case err == nil:
			l.setSigned(revision, v)
			l.mu.Lock()
			l.until = now.Add(l.o.Expire)
			l.mu.Unlock()
			return nil
		case !isWrongRevision(err):
			return fmt.Errorf("lease: %w", errors.Join(err, l.reread(ctx))) // the write may have succeeded
		}
		if err := l.reread(ctx); err != nil {
			return err
		}
		if l.signed == l.revision {
			return nil // another replica was faster
		}
	}
	return errors.New("lease: clients other than hubs overwrite it faster than it is renewed; check who has credentials for nats")
}

// heldByAnother reports whether another replica has a lease that has not expired. An earlier process of
// this replica does not count.
func (l *Lease) heldByAnother(now time.Time) bool {
	if l.revision == 0 || l.value.Released || l.mine() {
		return false
	}
	return l.value.Replica != l.o.Holder.Replica && now.Sub(l.seenAt) < l.o.Expire
}

// isWrongRevision reports whether a write failed because the key does not have the expected revision.
func isWrongRevision(err error) bool {
	return errors.Is(err, jetstream.ErrKeyExists) || errors.Is(err, jetstream.ErrKeyRevisionMismatch)
}

// mine reports whether this process wrote the newest signed revision, and has not released the lease.
func (l *Lease) mine() bool { return !l.value.Released && l.value.Instance == l.o.Holder.Instance }

// read reads the lease. A server may return a stale value, so a revision older than the known one is ignored,
// unless afterFailure is set: a failed write suggests that the known revision is wrong.
func (l *Lease) read(ctx context.Context, afterFailure bool) error {
	e, err := l.kv.Get(ctx, leaseKey)
	switch {
	case errors.Is(err, jetstream.ErrKeyNotFound):
		if afterFailure || l.revision == 0 {
			l.revision, l.signed, l.value = 0, 0, leaseValue{}
		}
		return nil
	case err != nil:
		return fmt.Errorf("lease: %w", err)
	}
	stale := e.Revision() < l.revision && !afterFailure
	if e.Revision() == l.revision || stale {
		return nil
	}
	if v, ok := l.open(e.Value()); ok {
		l.setSigned(e.Revision(), v)
		return nil
	}
	return l.skipUnsigned(ctx, e.Revision())
}

// skipUnsigned handles a revision that no hub has signed. Only its number is used, for the next write. The
// newest signed revision in the key's history names the holder.
func (l *Lease) skipUnsigned(ctx context.Context, revision uint64) error {
	now := time.Now()
	if now.Sub(l.warned) >= time.Minute {
		l.warned = now
		l.log.WarnContext(ctx, "the leader lease was not written by a hub; ignoring it", slog.Uint64("revision", revision))
	}
	history, err := l.kv.History(ctx, leaseKey)
	if err != nil {
		return fmt.Errorf("lease: %w", err)
	}
	if l.revision == 0 || revision < l.revision {
		// The lease is unknown, or the bucket was replaced. Give a possible holder time to renew it.
		l.signed, l.value, l.seenAt = 0, leaseValue{}, now
	}
	for _, e := range slices.Backward(history) {
		if e.Revision() <= l.signed {
			break
		}
		if v, ok := l.open(e.Value()); ok {
			l.signed, l.value, l.seenAt = e.Revision(), v, now
			revision = max(revision, e.Revision())
			break
		}
	}
	l.revision = revision
	return nil
}

// reread reads the lease after a failed write.
func (l *Lease) reread(ctx context.Context) error {
	err := l.read(ctx, true)
	if l.signed != l.revision && l.mine() && !l.Leading() {
		// Another replica may have acquired the lease in a revision that is no longer in the history.
		l.value, l.seenAt = leaseValue{}, time.Now()
	}
	return err
}

func (l *Lease) setSigned(revision uint64, v leaseValue) {
	l.revision, l.signed, l.value, l.seenAt = revision, revision, v, time.Now()
}

// bucket looks up the bucket, and creates it if it is missing.
func (l *Lease) bucket(ctx context.Context, js jetstream.JetStream) (err error) {
	if l.kv != nil {
		return nil
	}
	l.kv, err = js.KeyValue(ctx, LeaseBucket)
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		l.kv, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{
			Bucket: LeaseBucket, Description: "Chancery: which hub should decide", Replicas: l.o.Replicas,
			MaxBytes: 1 << 20, MaxValueSize: 4 << 10, History: leaseHistory,
		})
		if errors.Is(err, jetstream.ErrBucketExists) {
			l.kv, err = js.KeyValue(ctx, LeaseBucket) // another replica was faster
		}
		l.revision, l.signed, l.value = 0, 0, leaseValue{}
	}
	if err == nil {
		err = l.replicate(ctx, js)
	}
	if err != nil {
		l.kv = nil
		return fmt.Errorf("lease bucket %s: %w", LeaseBucket, err)
	}
	return nil
}

// replicate raises the bucket's number of replicas to the configured one, because NATS may have become a
// cluster since the bucket was created. As for the stream, the number is never lowered.
func (l *Lease) replicate(ctx context.Context, js jetstream.JetStream) error {
	status, err := l.kv.Status(ctx)
	if err != nil {
		return err
	}
	config := status.Config()
	if config.Replicas >= l.o.Replicas && config.History >= leaseHistory {
		return nil
	}
	config.Replicas, config.History = max(config.Replicas, l.o.Replicas), leaseHistory
	_, err = js.UpdateKeyValue(ctx, config)
	return err
}

// release releases the lease, so that another replica need not wait until it expires.
func (l *Lease) release(js jetstream.JetStream) error {
	held := l.Leading()
	l.mu.Lock()
	l.until = time.Time{}
	l.mu.Unlock()
	l.notify()
	if !held || l.nc.IsClosed() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), l.o.Expire/2)
	defer cancel()
	b, err := l.seal(leaseValue{Holder: l.o.Holder, Released: true})
	if err != nil {
		return err
	}
	if err = l.bucket(ctx, js); err == nil {
		_, err = l.kv.Update(ctx, leaseKey, b, l.revision)
	}
	for n := 0; n < leaseTries && isWrongRevision(err); n++ {
		// The last renewal was cancelled but succeeded, or another client has written to the key.
		if err = l.read(ctx, true); err == nil && l.mine() {
			_, err = l.kv.Update(ctx, leaseKey, b, l.revision)
		}
	}
	if err != nil {
		l.log.Info("cannot release the leader lease; it will expire", slog.Any("err", err))
	}
	return nil
}
