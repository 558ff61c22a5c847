package natsbus

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"golang.org/x/time/rate"

	"github.com/chancery-dev/chancery/ledger"
)

// The budget of a cluster's collectors at one server.
const (
	budgetMessages = 2000    // per second
	budgetBytes    = 4 << 20 // per second
	budgetSeconds  = 100     // of both can be saved up
	maxConnections = 100
	// blockTime is how long a cluster that exceeded its budget is refused.
	blockTime = 10 * time.Minute
	// countPeriod is how often a server counts what it has received.
	countPeriod = time.Second
)

// Budget bounds the messages and bytes of a cluster. It is safe for concurrent use.
type Budget struct{ messages, bytes *rate.Limiter }

func newBudget(messages, bytes int) Budget {
	return Budget{rate.NewLimiter(rate.Limit(messages), messages*budgetSeconds), rate.NewLimiter(rate.Limit(bytes), bytes*budgetSeconds)}
}

// EventBudget returns the budget that a collector keeps by itself. It is half of what servers allow,
// which leaves room for headers and other messages.
func EventBudget() Budget { return newBudget(budgetMessages/2, budgetBytes/2) }

// Wait waits until the budget has room for a message of some bytes.
func (b Budget) Wait(ctx context.Context, bytes int) error {
	return cmp.Or(b.messages.Wait(ctx), b.bytes.WaitN(ctx, bytes))
}

// guard keeps out the collectors of clusters that exceeded their budget or have left. It counts by
// connection, not by subject: any client can have the server's answers sent to another's subject.
type guard struct {
	mu       sync.Mutex // guards all
	accounts map[ledger.ClusterName]*account
	left     []string
}

// account is what a guard knows of a cluster.
type account struct {
	Budget
	counted map[uint64]usage // by connection
	until   time.Time        // when it is no longer blocked
}

type usage struct{ messages, bytes int64 }

// admit reports whether a collector may connect, and begins to count if so.
func (g *guard) admit(cluster ledger.ClusterName, connection uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	a := g.account(cluster)
	if g.refuses(cluster, time.Now()) || len(a.counted) >= maxConnections {
		return false
	}
	a.counted[connection] = usage{}
	return true
}

func (g *guard) account(cluster ledger.ClusterName) *account {
	if g.accounts[cluster] == nil {
		g.accounts[cluster] = &account{Budget: newBudget(budgetMessages, budgetBytes), counted: map[uint64]usage{}}
	}
	return g.accounts[cluster]
}

func (g *guard) block(cluster ledger.ClusterName, now time.Time, log *slog.Logger, reason string) {
	if a := g.account(cluster); !g.refuses(cluster, now) {
		a.until = now.Add(blockTime)
		log.Error("a cluster is blocked; its changes wait, and its credentials may be stolen",
			slog.String("cluster", string(cluster)), slog.String("reason", reason), slog.Time("until", a.until))
	}
}

func (g *guard) refuses(cluster ledger.ClusterName, now time.Time) bool {
	return now.Before(g.account(cluster).until) || slices.Contains(g.left, string(cluster))
}

// run enforces the budgets until stop is closed.
func (g *guard) run(ns *server.Server, stop <-chan struct{}, log *slog.Logger) {
	for tick := time.Tick(countPeriod); ; {
		select {
		case <-stop:
			return
		case <-tick:
		}
		for _, id := range g.count(ns, time.Now(), log) {
			_ = ns.DisconnectClientByID(id) // it may be gone
		}
	}
}

// count charges clusters with what they have sent, and returns the connections to close.
func (g *guard) count(ns *server.Server, now time.Time, log *slog.Logger) (refused []uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	open := usages(ns, server.ConnOpen)
	closed := sync.OnceValue(func() map[uint64]usage { return usages(ns, server.ConnClosed) })
	for cluster, a := range g.accounts {
		var sent usage
		for id, was := range a.counted {
			is, ok := open[id]
			if a.counted[id] = is; !ok {
				is = cmp.Or(closed()[id], was)
				delete(a.counted, id)
			}
			sent = usage{sent.messages + is.messages - was.messages, sent.bytes + is.bytes - was.bytes}
		}
		if !a.messages.AllowN(now, int(sent.messages)) || !a.bytes.AllowN(now, int(sent.bytes)) {
			g.block(cluster, now, log, fmt.Sprintf("its last %d messages of %d bytes exceed its budget", sent.messages, sent.bytes))
		}
		if g.refuses(cluster, now) {
			refused = slices.AppendSeq(refused, maps.Keys(a.counted))
		}
	}
	return refused
}

// usages returns what the server has received on each connection.
func usages(ns *server.Server, state server.ConnState) map[uint64]usage {
	all, _ := ns.Connz(&server.ConnzOptions{State: state, Limit: math.MaxInt32}) // only invalid options fail
	out := make(map[uint64]usage, len(all.Conns))
	for _, c := range all.Conns {
		out[c.Cid] = usage{c.InMsgs, c.InBytes}
	}
	return out
}

// Blocked reports, for each cluster that has connected, whether it is blocked.
func (s *Server) Blocked() map[ledger.ClusterName]bool {
	s.guard.mu.Lock()
	defer s.guard.mu.Unlock()
	out := map[ledger.ClusterName]bool{}
	for cluster, a := range s.guard.accounts {
		out[cluster] = time.Now().Before(a.until)
	}
	return out
}

// The hub's list of the clusters that have left. The header distinguishes it from a server's reply
// that a client directed to the same subject.
const (
	leftSubject = "chancery.left"
	headerLeft  = "Chancery-Left"
)

// SendLeft tells the servers which clusters have left the install. The message may be lost.
func SendLeft(conn *Conn, clusters []ledger.ClusterName) error {
	m := &nats.Msg{Subject: leftSubject, Header: nats.Header{headerLeft: {"1"}}}
	for _, c := range clusters {
		m.Data = fmt.Appendln(m.Data, c)
	}
	return conn.PublishMsg(m)
}

// Guard makes the server refuse the collectors that SendLeft names, and those that misdirect answers, while
// conn is open.
//
// NATS answers the start of a batch with an empty message, on any subject that the client names, and
// JetStream treats that as a request to purge or delete a stream. No permission prevents it. Such a
// request has no reply subject itself. After the first one, the server inspects every event to find
// the sender.
func (s *Server) Guard(conn *Conn) error {
	watch := sync.OnceFunc(func() {
		conn.log.Error("a client directed a reply to JetStream; a collector that does it again will be blocked")
		for _, subject := range []string{"chancery.event.*.>", "chancery.sync.*"} {
			_, _ = conn.Subscribe(subject, func(m *nats.Msg) { s.guard.checkReply(m, conn.log) }) // it fails only if conn is closed
		}
	})
	if _, err := conn.Subscribe("$JS.API.STREAM.>", func(m *nats.Msg) {
		if m.Reply == "" {
			watch()
		}
	}); err != nil {
		return err
	}
	_, err := conn.Subscribe(leftSubject, s.guard.setLeft)
	return err
}

func (g *guard) setLeft(m *nats.Msg) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m.Header.Get(headerLeft) != "" {
		g.left = strings.Fields(string(m.Data))
	}
}

// checkReply blocks a cluster whose event is to be answered outside of the inboxes. The subject
// names the sender, because misdirected answers have no reply subject.
func (g *guard) checkReply(m *nats.Msg, log *slog.Logger) {
	if m.Reply == "" || strings.HasPrefix(m.Reply, nats.InboxPrefix) {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.block(ledger.ClusterName(strings.Split(m.Subject, ".")[2]), time.Now(), log, "it directed a reply to "+m.Reply)
}
