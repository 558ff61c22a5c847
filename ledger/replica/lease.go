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

// leaseHistory is how many revisions the bucket keeps, so that one of a hub is
// found behind others. NATS keeps no more.
const leaseHistory = 64

// leaseTries is how often a lease is asked for at once while what no hub wrote
// comes between.
const leaseTries = 8

// leaseValue is what a replica writes. Nobody compares its clocks: a lease is
// over for an observer that saw no new revision of a hub for Expire.
type leaseValue struct {
	Holder
	Released bool `json:"released,omitempty"`
}

// signedLease is what the bucket holds: the JSON of a leaseValue, and its
// signature behind leaseContext.
type signedLease struct {
	Lease     []byte `json:"lease"`
	Signature []byte `json:"signature"`
}

// leaseContext keeps a signed lease apart from all else that the key signs.
const leaseContext = "chancery lease v1\x00"

// seal returns what the bucket is to hold.
func (l *Lease) seal(v leaseValue) ([]byte, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("lease: %w", err)
	}
	return json.Marshal(signedLease{Lease: b, Signature: ed25519.Sign(l.o.Key, append([]byte(leaseContext), b...))})
}

// open reads what seal wrote; not ok is what no hub wrote.
func (l *Lease) open(b []byte) (v leaseValue, ok bool) {
	var s signedLease
	if json.Unmarshal(b, &s) != nil || !ed25519.Verify(l.o.Key.Public().(ed25519.PublicKey), append([]byte(leaseContext), s.Lease...), s.Signature) {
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
	kv       jetstream.KeyValue // nil: to be looked up
	revision uint64             // newest that was seen, 0: the key is not there
	signed   uint64             // newest that was seen of a hub; not revision while another's is newer
	value    leaseValue         // of signed
	seenAt   time.Time          // when signed was first seen
	warned   time.Time          // when it was last said that another wrote
	leading  bool               // as it was said last

	mu      sync.Mutex
	until   time.Time     // guarded by mu; until when this process holds the lease
	holder  Holder        // guarded by mu; who holds it, as far as is known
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
		return errors.New("lease: no key to sign it with")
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
		l.say()
		wait := l.o.Renew - time.Since(begun)
		if l.leading { // no later than the lease ends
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

// say notifies waiters of a change.
func (l *Lease) say() {
	l.mu.Lock()
	defer l.mu.Unlock()
	leading := time.Now().Before(l.until)
	holder := l.value.Holder
	if l.value.Released || l.revision == 0 || !leading && time.Since(l.seenAt) > l.o.Expire {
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

// step looks at the lease and takes or renews it where that is due.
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
		if err := l.look(ctx, false); err != nil {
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
		if l.revision > 0 && !l.mine() && !l.value.Released && now.Sub(l.seenAt) < l.o.Expire && l.value.Replica != l.o.Holder.Replica {
			return nil // it is another's
		}
		var revision uint64
		if l.revision == 0 {
			revision, err = l.kv.Create(ctx, leaseKey, b)
		} else {
			revision, err = l.kv.Update(ctx, leaseKey, b, l.revision)
		}
		switch {
		case err == nil:
			l.saw(revision, v)
			l.mu.Lock()
			l.until = now.Add(l.o.Expire)
			l.mu.Unlock()
			return nil
		case !isWrongRevision(err):
			return fmt.Errorf("lease: %w", errors.Join(err, l.lookAnew(ctx))) // it may be ours all the same
		}
		if err := l.lookAnew(ctx); err != nil {
			return err
		}
		if l.signed == l.revision {
			return nil // another was faster
		}
	}
	return errors.New("lease: clients other than hubs overwrite it faster than it is renewed; check who has credentials for nats")
}

// isWrongRevision reports whether a key was not changed because it has another
// revision than was thought.
func isWrongRevision(err error) bool {
	return errors.Is(err, jetstream.ErrKeyExists) || errors.Is(err, jetstream.ErrKeyRevisionMismatch)
}

// mine reports whether the newest revision that was seen is this process's.
func (l *Lease) mine() bool { return !l.value.Released && l.value.Instance == l.o.Holder.Instance }

// look reads who holds the lease. A server may answer with what was there a
// moment ago: an older revision counts only where anew is set, for a key that
// cannot have the one that is known.
func (l *Lease) look(ctx context.Context, anew bool) error {
	e, err := l.kv.Get(ctx, leaseKey)
	switch {
	case errors.Is(err, jetstream.ErrKeyNotFound):
		if anew || l.revision == 0 {
			l.revision, l.signed, l.value = 0, 0, leaseValue{}
		}
		return nil
	case err != nil:
		return fmt.Errorf("lease: %w", err)
	}
	if e.Revision() == l.revision || e.Revision() < l.revision && !anew {
		return nil
	}
	if v, ok := l.open(e.Value()); ok {
		l.saw(e.Revision(), v)
		return nil
	}
	return l.passOver(ctx, e.Revision())
}

// passOver notes a revision that no hub wrote. Of such only the number counts,
// for the next change: who holds the lease says the newest that a hub wrote.
func (l *Lease) passOver(ctx context.Context, revision uint64) error {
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
		// Nothing is known, or the bucket is another: who holds it gets the time to say so.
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

// lookAnew looks after a change that did not come about.
func (l *Lease) lookAnew(ctx context.Context) error {
	err := l.look(ctx, true)
	if l.signed != l.revision && l.mine() && !l.Leading() {
		// Another may have taken it meanwhile, and the history not reach so far.
		l.value, l.seenAt = leaseValue{}, time.Now()
	}
	return err
}

func (l *Lease) saw(revision uint64, v leaseValue) {
	l.revision, l.signed, l.value, l.seenAt = revision, revision, v, time.Now()
}

// bucket looks the bucket up and makes it where it is missing.
func (l *Lease) bucket(ctx context.Context, js jetstream.JetStream) (err error) {
	if l.kv != nil {
		return nil
	}
	if l.kv, err = js.KeyValue(ctx, LeaseBucket); errors.Is(err, jetstream.ErrBucketNotFound) {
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

// replicate gives a bucket the copies that it has to have: NATS may have become
// a cluster since it was made. Copies are not given up, as those of the stream.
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

// release gives the lease back, so that another need not wait for its end.
func (l *Lease) release(js jetstream.JetStream) error {
	held := l.Leading()
	l.mu.Lock()
	l.until = time.Time{}
	l.mu.Unlock()
	l.say()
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
		// The last renewal was broken off and came about all the same, or no hub wrote.
		if err = l.look(ctx, true); err == nil && l.mine() {
			_, err = l.kv.Update(ctx, leaseKey, b, l.revision)
		}
	}
	if err != nil {
		l.log.Info("cannot release the leader lease; it will expire", slog.Any("err", err))
	}
	return nil
}
