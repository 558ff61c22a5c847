// Package group runs a hub's part in the Raft group of its install. It is the shell around consensus.Core: one
// goroutine owns the core and commits to the ledger file, and others exchange messages with the peers over HTTPS.
//
// A hub that is new, or further behind than the leader's log reaches, fetches a backup of the leader's ledger.
// Run then returns ErrReplaced, and the caller opens the new ledger.
package group

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	mathrand "math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/consensus"
)

// Config configures a Member. A hub without peers needs only Name, Store and Logger.
type Config struct {
	Name  string
	Store *boltstore.Store
	// Peers has the base URLs of the other hubs, by name. Client connects to them as a hub.
	Peers  map[string]string
	Client *http.Client
	// Beside is the directory of the files that belong to the ledger, and Belonging lists those that a copy needs.
	Beside    string
	Belonging func() ([]string, error)
	// Verify verifies a fetched copy of the ledger, with the directory of its files, and returns its size and root.
	Verify func(ctx context.Context, path, beside string) (ledger.Position, ledger.Digest, error)
	// Online reports whether this hub is connected to NATS. A leader that is not hands over to a hub that is.
	Online func() bool
	Logger *slog.Logger
}

// maxInputs bounds the messages and proposals that share one transaction.
const maxInputs = 64

// loneTickPeriod replaces consensus.TickPeriod for a leader without peers.
const loneTickPeriod = 3 * time.Second

// Member is one hub in a group. Its methods are safe for concurrent use.
type Member struct {
	cfg     Config
	peers   map[string]*peer
	inputs  chan func() // they run on the goroutine of Run
	stopped chan struct{}

	// Owned by the goroutine of Run.
	core      *consensus.Core
	fetching  bool
	accepted  bool // a copy of the ledger waits for Install
	fatal     error
	problems  []string  // as of the last status
	problemAt time.Time // since when; zero once they are logged

	mu      sync.Mutex // guards what follows
	status  consensus.Status
	hello   consensus.Hello
	changed chan struct{}
}

// New returns the member that a ledger file belongs to. Run starts it.
func New(cfg Config) (*Member, error) {
	m := &Member{
		cfg: cfg, peers: map[string]*peer{}, inputs: make(chan func()), stopped: make(chan struct{}), changed: make(chan struct{}),
	}
	for name, url := range cfg.Peers {
		m.peers[name] = newPeer(name, url, cfg.Client)
	}
	var group [8]byte
	rand.Read(group[:])
	var err error
	m.core, err = consensus.New(consensus.Config{
		Name: cfg.Name, Peers: slices.Sorted(maps.Keys(cfg.Peers)), Storage: cfg.Store,
		NewID: 1 + mathrand.Uint64N(1<<53-1), NewGroup: hex.EncodeToString(group[:]), Rand: mathrand.IntN,
	})
	if err != nil {
		return nil, fmt.Errorf("ledger %s: %w", cfg.Store.Path(), err)
	}
	m.status, m.hello = m.core.Status(), m.core.Hello()
	return m, nil
}

// Run takes part in the group until ctx ends. It returns ErrReplaced, or an error if this hub cannot continue. A full
// disk is not such an error: the hub then waits until there is room.
func (m *Member) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()
	defer close(m.stopped)
	m.discardCopy(ctx)
	for _, p := range m.peers {
		background.Go(func() { p.sendQueued(ctx, p.entries) })
		background.Go(func() { p.sendQueued(ctx, p.others) })
		background.Go(func() { m.greet(ctx, p) })
	}
	tick := time.NewTicker(consensus.TickPeriod)
	defer tick.Stop()
	loneTick := time.NewTicker(loneTickPeriod)
	defer loneTick.Stop()
	for {
		out, err := m.core.Flush()
		if out.Install != nil {
			return m.accept(*out.Install)
		}
		m.publish(ctx)
		if err != nil && !errors.Is(err, boltstore.ErrNoSpace) {
			return err
		}
		for _, msg := range out.Messages {
			m.peers[msg.To].enqueue(msg)
		}
		if out.Fetch != nil && !m.fetching {
			m.fetching = true
			background.Go(func() { m.fetch(ctx, *out.Fetch) })
		}
		ticks := tick.C
		if len(m.peers) == 0 && m.core.Leading() {
			// It has nobody to send heartbeats to, and nobody can depose it. It only has to remove learners that are no peers
			// any more. A failed transaction ends its leadership, and it then ticks quickly until it has elected itself again.
			ticks = loneTick.C
		}
		select {
		case <-ctx.Done():
			m.resign(ctx)
			return nil
		case <-ticks:
			m.core.Tick()
		case input := <-m.inputs:
			input()
			m.takeWaitingInputs()
		}
		if m.fatal != nil {
			return m.fatal
		}
	}
}

func (m *Member) takeWaitingInputs() {
	for range maxInputs {
		select {
		case input := <-m.inputs:
			input()
		default:
			return
		}
	}
}

var errStopped = errors.New("the hub is stopping")

// do passes an input to the goroutine of Run. It does not wait for the result.
func (m *Member) do(ctx context.Context, input func()) error {
	select {
	case m.inputs <- input:
		return nil
	case <-m.stopped:
		return errStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// resignLimit bounds the delay that resigning adds to a shutdown.
const resignLimit = 500 * time.Millisecond

// resign spares the others the election timeout, if this hub leads. If it fails, they elect a leader as after a crash.
func (m *Member) resign(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resignLimit)
	defer cancel()
	m.core.Resign()
	out, _ := m.core.Flush()
	for _, msg := range out.Messages {
		_ = m.peers[msg.To].send(ctx, []consensus.Message{msg})
	}
}

// Append offers up to ledger.MaxAppend records to the ledgers of the group, as one entry. It returns nil once a
// majority has the entry, and this hub's ledger has admitted or refused each record. The error is
// consensus.ErrNotLeader if this hub does not lead. After any error the records may still be appended.
func (m *Member) Append(ctx context.Context, records []ledger.Incoming) error {
	result := make(chan error, 1)
	done := func(err error) { result <- err }
	err := m.do(ctx, func() {
		if err := m.core.Propose(records, done); err != nil {
			done(err)
		}
	})
	if err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-m.stopped:
		return errStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Handover makes this hub the leader and the only member, so that it can be started without peers. It adds no
// member until it is restarted. If ctx ends first, the hubs that were removed are added again.
func (m *Member) Handover(ctx context.Context) error {
	if err := m.do(ctx, func() { m.core.Handover(true) }); err != nil {
		return err
	}
	for {
		changed := m.Changed()
		if m.Status().HandedOver {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			_ = m.do(context.WithoutCancel(ctx), func() { m.core.Handover(false) }) // a hub that stops forgets it anyway
			return fmt.Errorf("hub %s could not take over in time; a majority of the hubs must be running, see chancery status", m.cfg.Name)
		}
	}
}

// Status returns the current status. The caller must not modify it.
func (m *Member) Status() consensus.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.status
}

// Changed returns a channel that is closed when the group, the leader, the term or the voters of Status change.
func (m *Member) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

// publish shows the core's status to other goroutines, and logs what has changed.
func (m *Member) publish(ctx context.Context) {
	now, hello := m.core.Status(), m.core.Hello()
	m.mu.Lock()
	was := m.status
	m.status, m.hello = now, hello
	sameLeader := now.Leader == was.Leader && now.Leading == was.Leading && now.Term == was.Term
	sameGroup := now.Group == was.Group && now.Voters == was.Voters && now.HandedOver == was.HandedOver
	if !sameLeader || !sameGroup {
		close(m.changed)
		m.changed = make(chan struct{})
	}
	m.mu.Unlock()

	if len(m.peers) > 0 && now.Leader != "" && now.Leader != was.Leader {
		m.cfg.Logger.InfoContext(ctx, "the hubs have a leader", slog.String("leader", now.Leader), slog.Uint64("raft_term", now.Term))
	}
	if len(m.peers) > 0 && now.Voters != was.Voters {
		m.cfg.Logger.InfoContext(ctx, "the number of hubs with a vote has changed", slog.Int("voters", now.Voters), slog.String("group", now.Group))
	}
	m.logProblems(ctx, now)
}

// problemPatience is how long a problem must last to be logged. Most end with an election.
const problemPatience = 3 * time.Second

func (m *Member) logProblems(ctx context.Context, s consensus.Status) {
	var problems []string
	if s.Waiting != "" {
		problems = append(problems, s.Waiting)
	}
	for _, r := range s.Replicas {
		if r.Problem != "" {
			problems = append(problems, "hub "+r.Name+" "+r.Problem)
		}
	}
	if !slices.Equal(problems, m.problems) {
		m.problems, m.problemAt = problems, time.Now()
	}
	if m.problemAt.IsZero() || time.Since(m.problemAt) < problemPatience {
		return
	}
	m.problemAt = time.Time{}
	for _, p := range problems {
		m.cfg.Logger.WarnContext(ctx, "this hub cannot do its part in replicating the ledger", slog.String("reason", p))
	}
}
