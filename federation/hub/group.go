package hub

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/consensus"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// Member is a hub's part in the Raft group of its install. group.Member implements it.
type Member interface {
	// Append returns nil once the ledger has admitted or refused each record.
	Append(ctx context.Context, records []ledger.Incoming) error
	Status() consensus.Status
	// Changed returns a channel that is closed when the group or its leader may have changed.
	Changed() <-chan struct{}
}

const (
	// announcePeriod is how often a hub announces itself on NATS. One that has heard no other hub for rivalSilence does so
	// every lonePeriod, and at once when it hears one or connects to NATS again.
	announcePeriod, lonePeriod = 250 * time.Millisecond, 3 * time.Second
	// listenTime is how long a hub listens for another group before it first leads.
	listenTime = time.Second
	// rivalSilence is how long another group must be silent before this one leads again.
	rivalSilence = 5 * time.Second
	// entryBytes is the size at which a Raft entry is full. Only decisions that belong together are added beyond it.
	entryBytes = 4 << 20
)

// LeaderConfig configures a Leader.
type LeaderConfig struct {
	Member Member
	Ledger *boltstore.Store
	Key    ed25519.PrivateKey
	// Name and Instance identify this hub and this start of it.
	Name, Instance string
	// Shared is the connection to NATS if other hubs could use that too, and otherwise nil.
	Shared *natsbus.Conn
	Logger *slog.Logger
}

// Leader says when this hub may decide and talk to collectors: while it leads its group, the ledger has the beginning of
// that group, and no other group uses the same NATS. Two groups would tell each collector to forget events that
// only one of them has. Leader implements Leadership and Publisher, and is safe for concurrent use.
type Leader struct {
	cfg   LeaderConfig
	heard chan struct{} // another hub has announced itself

	mu      sync.Mutex // guards what follows
	leading bool
	leader  string
	rival   natsbus.Announcement // the last one that keeps this hub from leading
	rivalAt time.Time
	changed chan struct{}
}

// NewLeader returns a Leader. Run keeps it current.
func NewLeader(cfg LeaderConfig) *Leader {
	return &Leader{cfg: cfg, heard: make(chan struct{}, 1), changed: make(chan struct{})}
}

// Run follows the group until ctx ends.
func (l *Leader) Run(ctx context.Context) error {
	conn := l.cfg.Shared
	if conn != nil {
		sub, err := natsbus.SubscribeAnnouncements(conn, func(a natsbus.Announcement) { l.onAnnouncement(ctx, a) })
		if err != nil {
			return err
		}
		defer func() { _ = sub.Unsubscribe() }() // the connection may be closed
	}
	tick := time.NewTicker(announcePeriod)
	defer tick.Stop()
	var listened time.Duration
	company := time.Now() // when another hub was last heard, or may have come within reach
	lone := false         // tick has lonePeriod
	for {
		var reconnected <-chan struct{}
		if conn != nil {
			reconnected = conn.NextConnection()
		}
		changed, s := l.cfg.Member.Changed(), l.cfg.Member.Status()
		mayLead := (conn == nil || listened >= listenTime) && l.rivalProblem() == ""
		leading := s.Leading && mayLead && l.recordGroupStart(ctx, s.Group)
		l.set(s, leading)
		if isLone := leading && time.Since(company) > rivalSilence; isLone != lone {
			lone = isLone
			if lone {
				tick.Reset(lonePeriod)
			} else {
				tick.Reset(announcePeriod)
				l.announce(s)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-l.heard:
			company = time.Now()
		case <-reconnected:
			company = time.Now()
		case <-tick.C:
			// Without NATS the hub cannot detect a rival, but it cannot reach collectors or edges either. It can still take commands.
			listened = min(listened+announcePeriod, listenTime)
			l.announce(s)
		}
	}
}

// announce tells other hubs on the same NATS about this one.
func (l *Leader) announce(s consensus.Status) {
	if l.cfg.Shared != nil {
		a := natsbus.Announcement{Group: s.Group, Voters: s.Voters, Leads: s.Leading, Hub: l.cfg.Name, Instance: l.cfg.Instance}
		_ = natsbus.Announce(l.cfg.Shared, a) // it is repeated
	}
}

// recordGroupStart records the beginning of a group unless the ledger has it, and reports whether it does now. It marks the
// place from which a restored ledger may differ from the one that edges have seen.
func (l *Leader) recordGroupStart(ctx context.Context, group string) bool {
	store := l.cfg.Ledger
	admission, size := store.Admission(), store.Size()
	if admission.Incarnation() == group {
		return true
	}
	root, err := store.Root(size)
	var in ledger.Incoming
	if err == nil {
		in, err = decision.BeginIncarnation(ledger.StreamBegunData{Incarnation: group, BaseSize: size, BaseRoot: root},
			admission.Term().Epoch, l.cfg.Instance, l.cfg.Key, time.Now())
	}
	if err == nil {
		err = l.cfg.Member.Append(ctx, []ledger.Incoming{in})
	}
	if err != nil && ctx.Err() == nil {
		l.cfg.Logger.WarnContext(ctx, "cannot record the beginning of the group; retrying", slog.Any("err", err))
	}
	return store.Admission().Incarnation() == group
}

func (l *Leader) set(s consensus.Status, leading bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	leader := s.Leader
	if leader == l.cfg.Name && !leading {
		leader = ""
	}
	if leading != l.leading || leader != l.leader {
		l.leading, l.leader = leading, leader
		close(l.changed)
		l.changed = make(chan struct{})
	}
}

// onAnnouncement processes the announcement of a hub, to detect rival groups on the same NATS.
func (l *Leader) onAnnouncement(ctx context.Context, a natsbus.Announcement) {
	if a.Instance != l.cfg.Instance {
		trySend(l.heard, struct{}{})
	}
	own := l.cfg.Member.Status()
	// Two leaders of one group overlap only for a moment, unless one runs on a copy of the other's disk.
	twin := a.Leads && a.Hub == l.cfg.Name && a.Instance != l.cfg.Instance
	// A stray hub that was started without its peers does not stop the others, and they stop it also while they have no
	// leader. A lone hub with the disk of another install has no majority, and stops no group of that size.
	outranks := a.Voters > own.Voters || a.Leads && a.Voters == own.Voters
	if (consensus.Compatible(a.Group, own.Group) && !twin) || !outranks {
		return
	}
	isNew := l.rivalProblem() == ""
	l.mu.Lock()
	l.rival, l.rivalAt = a, time.Now()
	l.mu.Unlock()
	if isNew {
		l.cfg.Logger.ErrorContext(ctx, "this hub makes no decisions while another group of hubs uses its NATS", slog.String("reason", l.rivalProblem()))
	}
}

// rivalProblem describes the other group that keeps this hub from leading, or returns "".
func (l *Leader) rivalProblem() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rivalAt.IsZero() || time.Since(l.rivalAt) > rivalSilence {
		return ""
	}
	return fmt.Sprintf("hub %.64s uses this NATS with another ledger; stop it, give it another NATS, "+
		"or empty its data directory and start every hub with the same list of --peer", l.rival.Hub)
}

// Leading reports whether this hub may decide.
func (l *Leader) Leading() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leading
}

// Leader returns the name of the hub that decides, or "".
func (l *Leader) Leader() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leader
}

// Changed returns a channel that is closed when Leading or Leader changes.
func (l *Leader) Changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}

// Status returns the status of the Member, and names a rival group that keeps this hub from leading.
func (l *Leader) Status() consensus.Status {
	s := l.cfg.Member.Status()
	if problem := l.rivalProblem(); problem != "" {
		s.Waiting = problem
	}
	return s
}

// Append is that of the Member.
func (l *Leader) Append(ctx context.Context, records []ledger.Incoming) error {
	return l.cfg.Member.Append(ctx, records)
}

// PublishDecisions proposes decisions. Those that belong together are in one entry.
func (l *Leader) PublishDecisions(ctx context.Context, decisions []install.Signed) error {
	for len(decisions) > 0 {
		var entry []ledger.Incoming
		for _, d := range decisions[:fitInEntry(decisions)] {
			entry = append(entry, ledger.Incoming{Record: d.Record, Subject: d.Subject})
		}
		if err := l.Append(ctx, entry); err != nil {
			return err
		}
		decisions = decisions[len(entry):]
	}
	return nil
}

// fitInEntry returns how many of the decisions, from the first, go into the next Raft entry. Decisions that belong together
// are split only if they exceed one entry.
func fitInEntry(decisions []install.Signed) int {
	most, whole, size := min(len(decisions), ledger.MaxAppend), 0, 0
	for i, d := range decisions[:most] {
		size += len(d.Record.Event)
		if d.WithNext {
			continue
		}
		whole = i + 1
		if size >= entryBytes {
			break
		}
	}
	return cmp.Or(whole, most)
}
