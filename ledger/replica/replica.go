package replica

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// reportSubject is the prefix of the subjects for reports. The replica's name follows. Only hubs may publish
// there.
const reportSubject = "chancery.replica."

// Store is the ledger of a Replica. boltstore.Store implements it.
type Store interface {
	natsbus.Store
	Sink
	// Path returns the path of the ledger. The marker file of MarkNew is beside it.
	Path() string
}

// Config configures a Replica. Fields are required unless their comment says otherwise.
type Config struct {
	// Name is the name of this replica. Members has the names of all replicas, including this one,
	// and must be the same on all of them. With a single member, the hub is alone and its own disk
	// is the majority.
	Name    string
	Members []string
	// Instance is unique for each start of a process.
	Instance  string
	Conn      *natsbus.Conn
	Publisher *natsbus.Publisher
	Store     Store
	// Hub is the public key for decisions and checkpoints.
	Hub ed25519.PublicKey
	// Stream has the settings of the stream.
	Stream natsbus.StreamOptions
	// SignStream returns the signed record of the decision that begins an incarnation.
	SignStream func(ledger.StreamBegunData) (ledger.Record, error)
	// Lease selects the replica that creates, renews and opens the stream. Nil means that this one
	// does.
	Lease *Lease
	// Peers has the base URLs of the other replicas' APIs, by name, and Client connects to them.
	// Without them a replica cannot fetch records that it lost.
	Peers  map[string]string
	Client *http.Client
	// Shared means that other processes can use the NATS server. A single replica then listens for
	// other replicas for two and a half times Every before it leads, and sends reports.
	Shared bool
	// Follow has the options for following the stream. Its callbacks may be nil. OnGap is called
	// only while this replica leads, and for every cluster when it begins to lead. It may be called
	// from several goroutines.
	Follow natsbus.FollowerOptions
	// Every is how often an unchanged report is repeated, because reports may be lost. 0 means 1 s.
	// A replica that was silent for five times Every counts as unreachable.
	Every time.Duration
	// Logger receives messages for the operator. Nil means slog.Default.
	Logger *slog.Logger
	// Metrics may be nil.
	Metrics *Metrics
}

func (c Config) validate() error {
	switch {
	case !slices.Contains(c.Members, c.Name):
		return fmt.Errorf("replica %q is not among the replicas %q; give every replica the same list, including its own name", c.Name, c.Members)
	case len(c.Members) > MaxMembers:
		return fmt.Errorf("%d replicas, at most %d", len(c.Members), MaxMembers)
	case len(slices.Compact(slices.Sorted(slices.Values(c.Members)))) != len(c.Members):
		return fmt.Errorf("replicas %q: a name is listed twice", c.Members)
	case len(c.Members) > 1 && c.Lease == nil:
		return errors.New("several replicas need a lease to elect the one that decides")
	}
	for _, name := range c.Members {
		if ledger.ClusterName(name).Validate() != nil {
			return fmt.Errorf("replica name %q: want lower-case letters, digits and dashes", name)
		}
	}
	return nil
}

// Replica keeps one ledger consistent with the stream and with the other replicas. Its methods are
// safe for concurrent use.
type Replica struct {
	cfg Config
	log *slog.Logger

	incoming chan Report
	kick     chan struct{} // wakes the exchange

	progressMu sync.Mutex
	progress   *Progress // guarded by progressMu

	primaryMu sync.Mutex // held while primary is replaced; taken before mu

	mu          sync.Mutex
	changed     chan struct{}   // guarded by mu; closed when one of the following changes
	stream      string          // guarded by mu; the incarnation that is being read
	begun       bool            // guarded by mu; whether it has begun in the ledger
	loss        *natsbus.Loss   // guarded by mu; the follower's unresolved problem, or nil
	joining     bool            // guarded by mu
	acked       ledger.Position // guarded by mu
	asked       bool            // guarded by mu; the collectors were asked to resend since this replica began to lead
	reports     Reports         // guarded by mu; the recent ones
	diverged    []Divergence    // guarded by mu
	leadBlocked string          // guarded by mu; why a stranger keeps this replica from leading, or ""
	listened    bool            // guarded by mu; it has listened long enough for strangers
	primary     Primary         // guarded by mu
	growing     bool            // guarded by mu; it is the primary only until the others have its ledger
	caughtUp    bool            // guarded by mu; it has caught up once since the start
}

// New returns a replica. Run starts it.
func New(cfg Config) (*Replica, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if cfg.Every <= 0 {
		cfg.Every = time.Second
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	joining, err := isJoining(cfg.Store.Path())
	if err != nil {
		return nil, err
	}
	r := &Replica{
		cfg: cfg, log: cfg.Logger, joining: joining,
		incoming: make(chan Report, 256), kick: make(chan struct{}, 1), changed: make(chan struct{}),
		progress: NewProgress(),
		listened: !cfg.Shared || len(cfg.Members) > 1,
	}
	if err := r.loadMembership(); err != nil {
		return nil, err
	}
	r.resetProgress()
	return r, nil
}

// Run exchanges reports, copies the stream into the ledger, and repairs inconsistencies, until ctx
// ends. It returns an error if it cannot continue because the ledger does not belong to the stream,
// or because for ten times Config.Every another replica was heard that uses this one's name, or
// that a hub without other members does not know.
func (r *Replica) Run(ctx context.Context) error {
	r.mu.Lock()
	grows := r.primary.Complete && len(r.cfg.Members) > 1
	r.mu.Unlock()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return r.exchange(ctx) })
	g.Go(func() error {
		if grows {
			if err := r.dropStream(ctx); err != nil {
				return err
			}
		}
		return r.keep(ctx)
	})
	err := g.Wait()
	if ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)) {
		return nil
	}
	return err
}

// Acknowledged returns how many records of the ledger are known to be on the disks of a majority of
// the replicas.
func (r *Replica) Acknowledged() ledger.Position {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.acked
}

// Ready returns nil once this replica has caught up with the others, so that another may be
// restarted. Replicas that wait for a member before they can begin are ready too, because a rolling
// update may start that member only then.
func (r *Replica) Ready() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.caughtUp {
		return nil
	}
	if n := len(r.cfg.Members); len(r.reports) < Majority(n) {
		return fmt.Errorf("%d of %d replicas are reporting", len(r.reports), n)
	}
	if _, heard := r.reports[r.primary.Name]; !heard && r.primary.Name != "" {
		return nil
	}
	size := r.cfg.Store.Size()
	for name, rep := range r.reports {
		if rep.Size > size {
			return fmt.Errorf("the ledger has %d records, and that of %s has %d", size, name, rep.Size)
		}
	}
	if r.growing && r.primary.Complete {
		return errors.New("the new replicas do not have the ledger yet")
	}
	r.caughtUp = r.begun
	return nil
}

// Changed returns a channel that is closed when Acknowledged, Incarnation,
// Leading, Leader or Status may have changed.
func (r *Replica) Changed() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

// Incarnation returns the incarnation of the stream that is being consumed, or "" if there is none.
func (r *Replica) Incarnation() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.begun || r.loss != nil {
		return ""
	}
	return r.stream
}

// Trims returns, for each cluster, the events in the acknowledged part of the ledger, for its
// collector. Only the leading replica should send them.
func (r *Replica) Trims() map[ledger.ClusterName]natsbus.Trim {
	r.progressMu.Lock()
	defer r.progressMu.Unlock()
	out := map[ledger.ClusterName]natsbus.Trim{}
	for c, p := range r.progress.Of() {
		out[c] = natsbus.Trim{Epoch: p.Epoch, Instance: p.Instance, N: p.NextN - 1}
	}
	return out
}

// Status describes the replicas as this one sees them.
type Status struct {
	Acknowledged ledger.Position
	Leading      bool
	// Primary is the name of the primary, or "" if there is none.
	Primary string
	// Replicas has all members, sorted by name.
	Replicas []Member
	Diverged []Divergence
	// Waiting is the reason why the ledger does not grow, or "" if it does.
	Waiting string
}

// Member describes one replica.
type Member struct {
	Report
	Own   bool
	Heard bool // whether it was heard recently
}

// Status returns the status of the replicas.
func (r *Replica) Status() Status {
	leading := r.Leading()
	r.mu.Lock()
	defer r.mu.Unlock()
	s := Status{Acknowledged: r.acked, Leading: leading, Primary: r.primary.Name, Diverged: slices.Clone(r.diverged)}
	for _, name := range slices.Sorted(slices.Values(r.cfg.Members)) {
		rep, heard := r.reports[name]
		rep.Replica = name
		s.Replicas = append(s.Replicas, Member{Report: rep, Own: name == r.cfg.Name, Heard: heard})
	}
	if r.loss != nil {
		s.Waiting = r.loss.Kind.String() + ": " + r.loss.Reason
	}
	if r.leadBlocked != "" {
		s.Waiting = r.leadBlocked
	}
	return s
}

// change calls f with mu held, and wakes the waiters of Changed.
func (r *Replica) change(f func()) {
	r.mu.Lock()
	f()
	close(r.changed)
	r.changed = make(chan struct{})
	r.mu.Unlock()
}

// wake makes the exchange refresh this replica's report.
func (r *Replica) wake() {
	select {
	case r.kick <- struct{}{}:
	default:
	}
}

// heard is a report with the time of its arrival.
type heard struct {
	Report
	at time.Time
}

// exchange is the state of the goroutine that sends and receives reports.
type exchange struct {
	*Replica
	heard       map[string]heard // by replica
	sent        Report           // the last report that was published
	replyDue    bool             // another replica needs a newer report than sent
	goal        ledger.Position  // the size at which this replica has joined, if goalSet
	goalSet     bool
	strangers   strangers
	loggedPairs string // the diverged replicas that were last logged
}

// exchange publishes this replica's reports and receives those of the others, until ctx ends.
func (r *Replica) exchange(ctx context.Context) error {
	x := &exchange{Replica: r, heard: map[string]heard{}, strangers: strangers{heard: map[string]stranger{}}}
	sub, err := r.cfg.Conn.Subscribe(reportSubject+"*", func(m *nats.Msg) {
		rep, err := DecodeReport(m.Data)
		if err != nil || m.Subject != reportSubject+rep.Replica {
			r.log.WarnContext(ctx, "cannot decode a replica's report", slog.String("subject", m.Subject), slog.Any("err", err))
			return
		}
		select {
		case r.incoming <- rep:
		default: // reports are repeated
		}
	})
	if err != nil {
		return fmt.Errorf("subscribe to the replicas' reports: %w", err)
	}
	defer func() { _ = sub.Unsubscribe() }() // the connection may be gone
	tick := time.NewTicker(r.cfg.Every)
	defer tick.Stop()
	due := true
	for {
		updated := r.cfg.Store.Updated()
		var lease <-chan struct{}
		if x.cfg.Lease != nil {
			lease = x.cfg.Lease.Changed()
		}
		now := time.Now()
		if err := x.checkStrangers(now); err != nil {
			return err
		}
		x.refresh(now, due)
		due = false
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-updated:
		case <-r.kick:
		case <-lease:
			x.change(func() {})
		case <-tick.C:
			due = true
		case rep := <-r.incoming:
			x.take(rep)
			for more := true; more; {
				select {
				case rep := <-r.incoming:
					x.take(rep)
				default:
					more = false
				}
			}
		}
	}
}

// take records a received report.
func (x *exchange) take(rep Report) {
	switch {
	case !x.isMember(rep):
		x.noteStranger(rep)
		return
	case rep.Replica == x.cfg.Name:
		return
	}
	before, known := x.heard[rep.Replica]
	x.heard[rep.Replica] = heard{Report: rep, at: time.Now()}
	if !known || before.Instance != rep.Instance || !x.sent.answers(rep) {
		x.replyDue = true
	}
}

// refresh updates this replica's report, publishes it if it is due or has changed, and computes the
// acknowledged size.
func (x *exchange) refresh(now time.Time, due bool) {
	if err := x.updatePrimary(x.nextPrimary); err != nil {
		x.log.Error("cannot change the primary replica; retrying", slog.Any("err", err))
	}
	own, err := x.report()
	if err != nil {
		x.log.Error("cannot read the ledger for a report to the other replicas", slog.Any("err", err))
		return
	}
	fresh, all := Reports{own.Replica: own}, Reports{own.Replica: own}
	for name, h := range x.heard {
		all[name] = h.Report
		if now.Sub(h.at) < max(5*x.cfg.Every, time.Second) {
			fresh[name] = h.Report
		}
	}
	if x.join(fresh, own) {
		own.Joining = false
		fresh[own.Replica], all[own.Replica] = own, own
	}
	needed := due || x.replyDue || !sameState(own, x.sent)
	if needed && x.announces(now) {
		x.publish(own)
	}
	// Old reports count too: a replica that has gone silent still has the records that it reported.
	acked := Acknowledged(x.cfg.Members, own.Replica, all)
	if p := own.Primary.Name; p != "" && p != own.Replica {
		acked = min(acked, Acknowledged([]string{own.Replica, p}, own.Replica, all))
	}
	diverged := Diverged(fresh)
	x.logDiverged(diverged)

	x.mu.Lock()
	if own.Size < x.acked {
		x.log.Error("acknowledged records are no longer in the ledger", slog.Uint64("size", uint64(own.Size)), slog.Uint64("acknowledged", uint64(x.acked)))
		x.acked = own.Size
	}
	acked = max(acked, x.acked)
	moved := acked != x.acked || !maps.EqualFunc(fresh, x.reports, sameReport)
	x.mu.Unlock()
	x.progressMu.Lock()
	advanced := x.progress.Acknowledged(acked)
	x.progressMu.Unlock()
	if moved || len(advanced) > 0 {
		x.change(func() { x.acked, x.reports, x.diverged = acked, fresh, diverged })
		x.cfg.Metrics.observe(x.Status())
	}
}

func sameReport(a, b Report) bool { return sameState(a, b) && slices.Equal(a.Marks, b.Marks) }

// sameState reports whether two reports are equal, apart from their Marks.
func sameState(a, b Report) bool {
	sameLedger := a.Mark == b.Mark && a.Begun == b.Begun && a.Joining == b.Joining
	sameStream := a.Stream == b.Stream && a.Consumed == b.Consumed && a.Lost == b.Lost
	sameRole := a.Instance == b.Instance && a.Primary == b.Primary
	return sameLedger && sameStream && sameRole
}

// report returns this replica's current report.
func (x *exchange) report() (Report, error) {
	x.mu.Lock()
	r := Report{
		Replica: x.cfg.Name, Instance: x.cfg.Instance, Stream: x.stream, Joining: x.joining, Primary: x.primary,
		Lost: x.loss != nil && x.loss.Kind == natsbus.StreamRegressed,
	}
	x.mu.Unlock()
	// readMore needs the size that belongs to the cursor, so read both until the cursor is stable. A few
	// tries suffice, because a commit takes far longer than these reads.
	at := x.cfg.Store.Cursor()
	for range 3 {
		r.Begun, r.Size = x.cfg.Store.Admission().Incarnation(), x.cfg.Store.Size()
		before := at
		at = x.cfg.Store.Cursor()
		if at == before {
			break
		}
	}
	if at.Incarnation == r.Begun {
		r.Consumed = at.StreamSeq
	}
	root, err := x.cfg.Store.Root(r.Size)
	if err != nil {
		return r, err
	}
	r.Root = root
	for _, h := range x.heard {
		if _, ok := r.At(h.Size); ok || h.Size > r.Size {
			continue
		}
		root, err := x.cfg.Store.Root(h.Size)
		if err != nil {
			return r, err
		}
		r.Marks = append(r.Marks, Mark{Size: h.Size, Root: root})
	}
	return r, nil
}

func (x *exchange) publish(own Report) {
	b, err := own.Encode()
	if err == nil {
		err = x.cfg.Conn.Publish(reportSubject+own.Replica, b)
	}
	if err != nil {
		x.log.Debug("cannot send the report to the other replicas; it will be repeated", slog.Any("err", err))
		return
	}
	x.sent, x.replyDue = own, false
}

// join ends the joining state if this replica has caught up with the others, and reports whether it did.
func (x *exchange) join(fresh Reports, own Report) bool {
	if !own.Joining {
		return false
	}
	if goal, ok := joinGoal(x.cfg.Members, own.Replica, fresh); ok {
		if !x.goalSet || goal < x.goal {
			x.goal, x.goalSet = goal, true
		}
	}
	if !x.goalSet || own.Size < x.goal {
		return false
	}
	if err := markJoined(x.cfg.Store.Path()); err != nil {
		x.log.Error("cannot remove the marker file of a joining replica", slog.Any("err", err))
		return false
	}
	x.goalSet = false
	x.change(func() { x.joining = false })
	if len(x.cfg.Members) > 1 {
		x.log.Info("this replica has caught up with the others", slog.Uint64("size", uint64(own.Size)))
	}
	return true
}

// logDiverged logs the replicas whose ledgers have diverged, whenever that set changes.
func (x *exchange) logDiverged(diverged []Divergence) {
	var pairs string
	for _, d := range diverged {
		pairs += d.A + " " + d.B + "\n"
	}
	if pairs == x.loggedPairs {
		return
	}
	x.loggedPairs = pairs
	for _, d := range diverged {
		x.log.Error("two replicas have different ledgers", slog.Uint64("size", uint64(d.Size)),
			slog.String("replica", d.A), slog.String("root", d.RootA.Short()), slog.String("other", d.B), slog.String("other_root", d.RootB.Short()))
	}
	if len(diverged) == 0 {
		x.log.Info("all reporting replicas have the same ledger again")
	}
}
