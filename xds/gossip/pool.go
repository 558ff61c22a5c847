package gossip

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/chancery-dev/chancery/federation/breakglass"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/xds"
)

// Network says where and as whom an edge takes part in its pool.
type Network struct {
	// Address is where peers reach this edge: by UDP and TCP for memberlist, and by TCP on the next
	// port for snapshots.
	Address netip.AddrPort
	// Seeds are other members, each host:port. A DNS name may stand for many.
	Seeds []string
	// Keeper has the edge's certificate.
	Keeper *pki.Keeper
	// Keys returns the pool's keys. The first one encrypts, and all of them decrypt.
	Keys func() ([][]byte, error)
	// Refresh is how often Keys is called and unknown seeds are joined. 0 means 5 s.
	Refresh time.Duration
}

// Store has the snapshots of an edge. xds.Store implements it.
type Store interface {
	Manifest(fp projector.Fingerprint) ([]byte, error)
	Chunk(d ledger.Digest) ([]byte, error)
}

// Config configures a Pool. All fields but Metrics are required.
type Config struct {
	Network
	Name   string            // unique in the pool
	Hub    ed25519.PublicKey // signs targets and checkpoints
	Origin xds.Source        // the hub
	Store  Store
	// Fleet returns the edge's fleet, or "" while it is unknown. Targets of others are refused.
	Fleet func() ledger.FleetName
	// Order verifies and takes a peer's break-glass orders.
	Order func(...breakglass.Order) error
	// Relay passes a peer's message on to the hub and returns the answer; see Pool.Relay.
	Relay   func(ctx context.Context, kind string, body []byte) ([]byte, error)
	Metrics prometheus.Registerer
	Log     *slog.Logger
}

// maxWaiting bounds the messages that wait to be verified. More are dropped; gossip repeats them.
const maxWaiting = 256

// Pool is an edge's membership in its pool. It is an xds.Source, and safe for concurrent use.
type Pool struct {
	cfg      Config
	listener net.Listener
	client   *http.Client
	queue    memberlist.TransmitLimitedQueue
	size     atomic.Int64                          // of the pool, with this member
	list     atomic.Pointer[memberlist.Memberlist] // nil while there is no key
	incoming chan []byte
	urgent   chan []byte // broadcasts that do not wait for the next round
	changed  chan struct{}
	ordered  chan peer // has a newer order
	warnings *rate.Limiter
	pieces   pieces

	mu      sync.Mutex // guards what follows
	state   State
	peers   map[string]*peer // by name
	serving map[string]int   // requests in progress, by the peer's address
	problem string           // with the keys or the port

	fetched *prometheus.CounterVec
	invalid prometheus.Counter
	sent    prometheus.Counter
}

// peer is another member.
type peer struct {
	name    string
	address netip.AddrPort
	failed  time.Time // when a fetch from it last failed
	relayed time.Time // when it last relayed a message
}

// Listen opens the port for snapshots. Run must be called, and closes it.
func Listen(cfg Config) (*Pool, error) {
	l, err := net.Listen("tcp", contentAddress(cfg.Address))
	if err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	metrics := promauto.With(cfg.Metrics)
	p := &Pool{
		cfg: cfg, listener: l, client: newClient(cfg.Keeper, cfg.Address.Addr()), peers: map[string]*peer{}, serving: map[string]int{},
		incoming: make(chan []byte, maxWaiting), changed: make(chan struct{}, 1), ordered: make(chan peer, 1),
		urgent: make(chan []byte, maxWaiting), warnings: rate.NewLimiter(rate.Every(10*time.Second), 5),
		fetched: metrics.NewCounterVec(prometheus.CounterOpts{
			Name: "chancery_gossip_fetched_bytes_total", Help: "Uncompressed bytes of snapshots, by source: hub or peer.",
		}, []string{"source"}),
		sent: metrics.NewCounter(prometheus.CounterOpts{
			Name: "chancery_gossip_sent_bytes_total", Help: "Bytes of broadcasts, without memberlist's own.",
		}),
		invalid: metrics.NewCounter(prometheus.CounterOpts{
			Name: "chancery_gossip_invalid_total", Help: "Messages and pieces of snapshots from peers that failed verification.",
		}),
	}
	p.size.Store(1)
	p.queue.NumNodes, p.queue.RetransmitMult = p.Members, memberlist.DefaultLANConfig().RetransmitMult
	metrics.NewGaugeFunc(prometheus.GaugeOpts{Name: "chancery_gossip_members", Help: "Edges in the pool, with this one."},
		func() float64 { return float64(p.Members()) })
	return p, nil
}

// Run takes part in the pool until ctx ends, and then leaves it. While there are no keys, the edge
// is alone and fetches from the hub.
func (p *Pool) Run(ctx context.Context) error {
	defer p.client.CloseIdleConnections()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return p.serve(ctx) })
	g.Go(func() error { p.fetchOrders(ctx); return nil })
	g.Go(func() error { return p.stayJoined(ctx) })
	g.Go(func() error { p.pushUrgent(ctx); return nil })
	for {
		select {
		case <-ctx.Done():
			return g.Wait()
		case b := <-p.incoming:
			if err := p.merge(b); err != nil {
				p.invalid.Inc()
				p.cfg.Log.DebugContext(ctx, "a peer's message was refused", slog.Any("err", err))
			}
		}
	}
}

// Members returns the number of edges in the pool, with this one.
func (p *Pool) Members() int { return int(p.size.Load()) }

// Heard returns the newest target that a peer has accepted, or zero if there is none or an Envoy
// refused it.
func (p *Pool) Heard() projector.SignedTarget {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state.Heard()
}

// Changed returns a channel that receives when Heard may have changed. It is for one receiver.
func (p *Pool) Changed() <-chan struct{} { return p.changed }

// Accept passes on a target that this edge's Envoys have accepted. Its snapshot must be in the store.
func (p *Pool) Accept(t projector.SignedTarget) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state.Accept(t) {
		p.broadcast("accepted", message{Accepted: recordOf(t)})
	}
}

// Refuse tells the pool that an Envoy refused a target.
func (p *Pool) Refuse(t projector.SignedTarget) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state.Refuse(t) {
		p.broadcastRefusal(t)
	}
}

func (p *Pool) broadcastRefusal(t projector.SignedTarget) {
	if p.state.Tell().Accepted.Position == 0 {
		p.broadcast("accepted", message{}) // replaces what still waits to be sent
	}
	p.broadcast("refused", message{Refused: recordOf(t)})
}

// Witness shows the pool the signed checkpoint that the hub gave this edge. It ignores an invalid one.
func (p *Pool) Witness(signed []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state.checkpoint == string(signed) {
		return
	}
	c, err := ledger.OpenCheckpointOf(signed, p.cfg.Hub)
	if err != nil {
		return
	}
	p.state.checkpoint = string(signed)
	if p.state.witness(c, p.cfg.Name, time.Now()) {
		p.broadcast("checkpoint", message{Checkpoint: p.state.checkpoint})
	}
}

// Unproven returns the sizes of the checkpoints for which Audit wants proofs, the newest first.
func (p *Pool) Unproven() (sizes []ledger.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.state.unproven {
		sizes = append(sizes, c.Size)
	}
	return sizes
}

// Audit checks that a signed checkpoint of the hub continues those that the pool has seen, as far as there
// are proofs. It ignores an invalid checkpoint.
func (p *Pool) Audit(signed []byte, proofs ledger.Proofs) {
	if c, err := ledger.OpenCheckpointOf(signed, p.cfg.Hub); err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.state.audit(c, proofs, time.Now())
	}
}

// Problems returns what an operator should know: a fork of the ledger, or why this edge cannot gossip.
func (p *Pool) Problems() (problems []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.state.forkAt) < forkShown {
		problems = append(problems, p.state.fork)
	}
	if p.problem != "" {
		problems = append(problems, p.problem)
	}
	return problems
}

// broadcast queues a message in place of the last one with the same topic.
func (p *Pool) broadcast(topic string, m message) {
	m.From = p.cfg.Name
	b := m.encode()
	if len(b) <= maxBroadcastBytes { // otherwise it is only pushed
		p.queue.QueueBroadcast(&broadcast{topic, b})
	}
	if m.Accepted.Position > 0 || m.Refused.Position > 0 {
		select {
		case p.urgent <- b:
		default:
		}
	}
}

// merge verifies a peer's message and adds it to the state.
func (p *Pool) merge(b []byte) error {
	m, err := decode(b)
	if err != nil {
		return err
	}
	p.mu.Lock()
	heard := p.state.heard
	p.mu.Unlock()
	accepted, acceptedErr := m.Accepted.open(p.cfg.Hub, heard)
	refused, refusedErr := m.Refused.open(p.cfg.Hub, heard)
	var c ledger.Checkpoint
	if m.Checkpoint != "" {
		c, err = ledger.OpenCheckpointOf([]byte(m.Checkpoint), p.cfg.Hub)
	}
	if err := errors.Join(acceptedErr, refusedErr, err); err != nil {
		return err
	}
	for _, t := range []projector.SignedTarget{accepted, refused} {
		if own := p.cfg.Fleet(); t.Position > 0 && own != "" && t.Target.Fleet != own {
			return fmt.Errorf("a target of fleet %s, not of %s", t.Target.Fleet, own)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if m.Checkpoint != "" {
		p.state.witness(c, m.From, time.Now())
	}
	news := p.state.Merge(m.From, Rumor{Accepted: accepted, Refused: refused, Order: m.Order})
	if news.Refused {
		p.broadcastRefusal(refused)
	}
	if from := p.peers[m.From]; news.Order && from != nil {
		select {
		case p.ordered <- *from:
		default: // the broadcast is repeated
		}
	}
	if news.Accepted {
		select {
		case p.changed <- struct{}{}:
		default:
		}
	}
	return nil
}
