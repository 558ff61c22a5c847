package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// Delays after a failure, and time limits for opening an incarnation of the stream.
const (
	leastRetry = 100 * time.Millisecond
	mostRetry  = 5 * time.Second
	baseLimit  = 10 * time.Second
	beginLimit = 2 * time.Second
)

// askEvery is how often the collectors are asked for unrecorded events even without a known gap, because a
// request may be lost.
const askEvery = 30 * time.Second

// errAgain means that the follower has to be restarted.
var errAgain = errors.New("inspect the stream again")

// keep copies the stream into the ledger, and repairs the ledger if the two do not match. It stops the
// follower while it fetches records from a peer, so that the ledger has one writer at a time.
func (r *Replica) keep(ctx context.Context) error {
	for {
		p, err := r.follow(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil && !errors.Is(err, errAgain) {
			return err
		}
		// If the follower has set records aside meanwhile, the plan to rebuild was made for another ledger.
		outdated := p.do == rebuild && r.cfg.Store.Size() < p.size
		if p.do.fetches() && !outdated {
			if err := r.repair(ctx, p); err != nil {
				r.log.WarnContext(ctx, "cannot fetch records from another replica; retrying", slog.Any("err", err))
				if !sleep(ctx, r.cfg.Every) {
					return ctx.Err()
				}
			}
		}
		r.reset()
	}
}

func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}

// reset forgets the state of the stream and the ledger before a new follower starts.
func (r *Replica) reset() {
	r.resetProgress()
	r.change(func() { r.loss, r.begun, r.asked = nil, false, false })
	r.wake()
}

func (r *Replica) resetProgress() {
	// Read the admission first, so that the size covers all events that it counts.
	admission := r.cfg.Store.Admission()
	size := r.cfg.Store.Size()
	r.progressMu.Lock()
	defer r.progressMu.Unlock()
	r.progress.Reset(admission, size)
}

// follow runs a follower and carries out the plans that allow it to keep running. It returns the first plan
// for which the follower must stop, or errAgain.
func (r *Replica) follow(ctx context.Context) (plan, error) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	follower := natsbus.NewFollower(r.cfg.Conn, r.cfg.Store, r.followerOptions(ctx))
	go func() { done <- follower.Run(ctx) }()
	defer func() {
		cancel()
		<-done //nolint:errcheck // it only reports that its context ended
	}()

	k := &keeper{Replica: r, retry: leastRetry}
	for {
		changed, wait := r.Changed(), r.cfg.Every
		p, err := k.step(ctx)
		if err == nil {
			k.retry = leastRetry
		}
		switch {
		case ctx.Err() != nil:
			return plan{}, ctx.Err()
		case err != nil:
			misconfigured := errors.Is(err, natsbus.ErrStreamSettings) && len(r.cfg.Members) == 1
			if misconfigured || errors.Is(err, errAgain) || errors.Is(err, errStop) {
				return plan{}, err
			}
			wait = k.retry
			r.log.WarnContext(ctx, "cannot maintain the stream; retrying", slog.Any("err", err), slog.Duration("retry_in", wait))
			k.retry = min(2*k.retry, mostRetry)
			changed = nil
		case p.do != nothing:
			return p, nil
		case !k.due.IsZero():
			wait = min(wait, max(time.Until(k.due), time.Millisecond))
		}
		var lease <-chan struct{}
		if r.cfg.Lease != nil {
			lease = r.cfg.Lease.Changed()
		}
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-changed:
		case <-lease:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// errStop means that an operator has to decide which ledger is right.
var errStop = errors.New("the ledger does not match the stream")

// keeper supervises one follower.
type keeper struct {
	*Replica
	led     bool          // this replica was leading in the last step
	askedAt time.Time     // when the collectors were last asked
	retry   time.Duration // the delay after the next failure
	plan    action        // the action of the last plan
	due     time.Time     // when that action may be carried out; zero for at once
}

// step makes a plan and carries it out. If the follower must stop for the plan, step returns it instead.
func (k *keeper) step(ctx context.Context) (plan, error) {
	leading := k.Leading()
	if leading && !k.led {
		if err := k.lead(ctx); err != nil {
			return plan{}, err
		}
	}
	k.led = leading
	k.mu.Lock()
	k.asked = k.asked && leading
	askedLately := k.asked && time.Since(k.askedAt) < askEvery
	due := leading && !askedLately && k.knowsGaps()
	k.mu.Unlock()
	if due && k.cfg.Follow.OnGap != nil {
		k.ask()
	}
	k.mu.Lock()
	at := planInputs{members: k.cfg.Members, self: k.cfg.Name, reports: maps.Clone(k.reports), loss: k.loss, leading: leading}
	k.mu.Unlock()
	if _, ok := at.reports[at.self]; !ok {
		return plan{}, nil // the exchange has not made the first report yet
	}
	p := at.next()
	if !k.isDue(p) {
		return plan{}, nil
	}
	k.plan = nothing // to be repeated, it has to become due again
	switch p.do {
	case nothing:
		return plan{}, nil
	case create, open:
		return plan{}, k.open(ctx, natsbus.Opening{}, at.loss)
	case renew:
		return plan{}, k.open(ctx, natsbus.Opening{Renew: true}, at.loss)
	case stop:
		return plan{}, fmt.Errorf("%w: %s; move %s away: it is rebuilt from the stream", errStop, at.loss.Reason, k.cfg.Store.Path())
	default:
		return p, nil
	}
}

// isDue reports whether a plan may be carried out now. With other replicas, a plan to fetch records or to
// renew the stream must first stay the same for Config.Every, because the next reports or messages often make
// it unnecessary.
func (k *keeper) isDue(p plan) bool {
	now := time.Now()
	if p.do != k.plan {
		k.plan, k.due = p.do, time.Time{}
		if len(k.cfg.Members) > 1 && (p.do.fetches() || p.do == renew) {
			k.due = now.Add(k.cfg.Every)
		}
	}
	return !now.Before(k.due)
}

// lead checks the stream's settings when this replica begins to lead.
func (k *keeper) lead(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, baseLimit)
	defer cancel()
	_, err := natsbus.EnsureStream(ctx, k.cfg.Conn, k.cfg.Stream)
	return err
}

// ask asks all collectors to resend their unrecorded events. Gaps may have appeared while no replica was
// leading.
func (k *keeper) ask() {
	k.askedAt = time.Now()
	k.change(func() { k.asked = true })
	admission := k.cfg.Store.Admission()
	for _, c := range admission.Clusters() {
		p, _ := admission.Progress(c)
		k.cfg.Follow.OnGap(c, max(p.Epoch, 1), p.NextN)
	}
}

// open creates the stream if it is missing, renews it if o says so, and begins its incarnation at a base that
// includes all acknowledged records.
func (k *keeper) open(ctx context.Context, o natsbus.Opening, loss *natsbus.Loss) error {
	ctx, cancel := context.WithTimeout(ctx, 2*baseLimit)
	defer cancel()
	if o.Renew {
		reason := "another replica found that messages it had consumed are missing"
		if loss != nil {
			reason = loss.Kind.String() + ": " + loss.Reason
		}
		k.log.WarnContext(ctx, "starting a new stream; collectors will publish again", slog.String("reason", reason))
	}
	incarnation, err := natsbus.EnsureStream(ctx, k.cfg.Conn, k.cfg.Stream)
	if err != nil {
		return err
	}
	if !o.Renew && k.cfg.Store.Admission().Incarnation() == incarnation {
		return errAgain // the incarnation has begun meanwhile, or the old stream is back
	}
	o.Base, o.Sign = k.base, k.cfg.SignStream
	if incarnation, err = natsbus.Bootstrap(ctx, k.cfg.Conn, k.cfg.Publisher, o); err != nil {
		return err
	}
	k.log.InfoContext(ctx, "opened the stream's incarnation", slog.String("incarnation", incarnation))
	return k.begin(ctx, incarnation)
}

// begin waits until the incarnation has begun in this ledger, or the follower has found that the two do not
// match.
func (k *keeper) begin(ctx context.Context, incarnation string) error {
	ctx, cancel := context.WithTimeout(ctx, beginLimit)
	defer cancel()
	for {
		changed := k.Changed()
		k.mu.Lock()
		mismatch := k.loss != nil && k.loss.Incarnation == incarnation && !awaitsBeginning(k.loss)
		ready := k.stream == incarnation && (k.begun || mismatch)
		k.mu.Unlock()
		if ready {
			return nil
		}
		select {
		case <-ctx.Done():
			return errAgain
		case <-changed:
		}
	}
}

// awaitsBeginning reports whether a loss ends as soon as an incarnation begins. loss may be nil.
func awaitsBeginning(loss *natsbus.Loss) bool {
	return loss != nil && (loss.Kind == natsbus.StreamMissing || loss.Kind == natsbus.NotBegun)
}

// base waits until enough replicas have seen the incarnation, and returns the size and the root at which it
// may begin.
func (k *keeper) base(ctx context.Context, incarnation string) (ledger.Position, ledger.Digest, error) {
	ctx, cancel := context.WithTimeout(ctx, baseLimit)
	defer cancel()
	// Each replica that has not seen the incarnation raises the base, and the others may then have to fetch
	// records from each other. So wait a moment for all of them.
	patience := time.Now().Add(3 * k.cfg.Every)
	for {
		changed := k.Changed()
		k.mu.Lock()
		base, missing, ok := Base(k.voters(), k.reports, incarnation)
		unsettled := !k.reports.settled()
		k.mu.Unlock()
		unheard := unsettled || slices.ContainsFunc(missing, func(name string) bool { return !k.isPeerJoining(name) })
		if ok && (!unheard || time.Now().After(patience)) {
			if !k.Leading() {
				return 0, ledger.Digest{}, errors.New("another replica leads now")
			}
			if len(missing) > 0 {
				k.log.WarnContext(ctx, "starting the stream without reports from all replicas", slog.Any("missing", missing), slog.Uint64("base", uint64(base.Size)))
			}
			return base.Size, base.Root, nil
		}
		timer := time.NewTimer(k.cfg.Every)
		select {
		case <-ctx.Done():
			timer.Stop()
			if len(missing) == 0 {
				return 0, ledger.Digest{}, errors.New("cannot determine where the stream may begin: no majority of the replicas has the same ledger; see chancery status, and move away the ledgers that are wrong")
			}
			return 0, ledger.Digest{}, fmt.Errorf("cannot determine where the stream may begin without reports from %q; start these replicas, or let them fetch their records", missing)
		case <-changed:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// isPeerJoining reports whether a replica is joining. The base does not wait for such a replica.
func (k *keeper) isPeerJoining(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.reports[name].Joining
}

// repair fetches records from peers. If this ledger has diverged from theirs, repair moves it aside first.
func (r *Replica) repair(ctx context.Context, p plan) error {
	var urls []string
	for _, name := range p.peers {
		if u := r.cfg.Peers[name]; u != "" {
			urls = append(urls, u)
		}
	}
	if len(urls) == 0 {
		return fmt.Errorf("replicas %q have the records that are missing here, but none of their addresses is configured", p.peers)
	}
	if p.do == rebuild {
		if err := r.moveAside(ctx); err != nil {
			return err
		}
	}
	before := r.cfg.Store.Size()
	r.log.WarnContext(ctx, "fetching records from another replica", slog.Uint64("size", uint64(before)), slog.Any("replicas", p.peers))
	err := Refill(ctx, r.cfg.Client, urls, r.cfg.Store, r.cfg.Hub, p.upTo)
	// With extend, the peer had all of this ledger a moment ago. These records may be acknowledged, so they stay.
	if errors.Is(err, ErrDiverged) && before > 0 && p.do != extend {
		r.log.ErrorContext(ctx, "this replica's ledger differs from that of the others", slog.Any("err", err))
		if err := r.moveAside(ctx); err != nil {
			return err
		}
		err = Refill(ctx, r.cfg.Client, urls, r.cfg.Store, r.cfg.Hub, p.upTo)
	}
	r.cfg.Metrics.refilled(err)
	if err == nil {
		r.log.InfoContext(ctx, "fetched records from another replica", slog.Uint64("before", uint64(before)), slog.Uint64("size", uint64(r.cfg.Store.Size())))
	}
	return err
}

// moveAside moves the ledger's records to a separate file. The replica is joining from then on.
func (r *Replica) moveAside(ctx context.Context) error {
	if err := markJoining(r.cfg.Store.Path()); err != nil {
		return err
	}
	r.change(func() { r.joining = true })
	root, err := r.cfg.Store.Root(0)
	if err != nil {
		return err
	}
	path, err := r.cfg.Store.SetAside(ctx, 0, root)
	if err != nil {
		return err
	}
	r.log.ErrorContext(ctx, "the ledger differed from that of the other replicas; setting it aside and fetching theirs", slog.String("file", path))
	return nil
}

// knowsGaps reports whether this replica has all records that may be acknowledged, and therefore knows which
// events are missing. A replica that is catching up would ask for events that were recorded long ago. The
// caller holds mu.
func (r *Replica) knowsGaps() bool {
	if r.joining || !r.begun || r.loss != nil {
		return false
	}
	most, _, ok := Base(r.voters(), r.reports, r.stream)
	return ok && r.cfg.Store.Size() >= most.Size
}

// followerOptions returns the configured options, with callbacks that also update this replica.
func (r *Replica) followerOptions(ctx context.Context) natsbus.FollowerOptions {
	o := r.cfg.Follow
	if o.Logger == nil {
		o.Logger = r.log
	}
	o.OnCommit = func(results []ledger.Result) {
		r.progressMu.Lock()
		r.progress.Committed(results)
		r.progressMu.Unlock()
		r.mu.Lock()
		recovered := r.loss != nil && r.begun
		r.mu.Unlock()
		if recovered {
			r.change(func() { r.loss = nil })
		}
		r.wake()
		if r.cfg.Follow.OnCommit != nil {
			r.cfg.Follow.OnCommit(results)
		}
	}
	o.OnGap = func(c ledger.ClusterName, epoch, n uint64) {
		r.mu.Lock()
		knowsGaps := r.knowsGaps()
		r.asked = r.asked && knowsGaps // otherwise step asks when the gaps are known
		r.mu.Unlock()
		if knowsGaps && r.Leading() && r.cfg.Follow.OnGap != nil {
			r.cfg.Follow.OnGap(c, epoch, n)
		}
	}
	o.OnStream = func(incarnation string, begun bool) {
		r.change(func() {
			r.stream, r.begun = incarnation, begun
			replaced := r.loss != nil && r.loss.Incarnation != incarnation
			if replaced || begun && awaitsBeginning(r.loss) {
				r.loss = nil
			}
		})
		r.wake()
		if r.cfg.Follow.OnStream != nil {
			r.cfg.Follow.OnStream(incarnation, begun)
		}
	}
	o.OnLoss = func(l natsbus.Loss) {
		if l.Kind == natsbus.TailSetAside {
			r.resetProgress()
			r.log.ErrorContext(ctx, "the stream begins at a smaller size; later records of this ledger are set aside, and the collectors will send them again",
				slog.Uint64("base", uint64(l.Base)), slog.String("file", l.Aside))
		}
		r.change(func() {
			if l.Incarnation != "" {
				r.stream = l.Incarnation
			}
			if l.Kind != natsbus.TailSetAside {
				r.loss = &l
			}
		})
		r.wake()
		if r.cfg.Follow.OnLoss != nil {
			r.cfg.Follow.OnLoss(l)
		}
	}
	return o
}
