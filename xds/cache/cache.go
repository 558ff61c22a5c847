package cache

import (
	"cmp"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Options configure a Cache.
type Options struct {
	// Edge is the edge's name in results.
	Edge string
	// OnResult is called with each result (Acked and Nacked), once for each node and target. It
	// runs on the goroutines of streams and must not block.
	OnResult func(projector.EnvoyResult)
	// OnConnect is called for each node that connects. fresh means that the node has no
	// configuration yet. It must not block, and may be nil.
	OnConnect func(node string, fresh bool)
	// WarmLimit is how long routes wait for upstreams that are still warming. Zero means
	// DefaultWarmLimit.
	WarmLimit time.Duration
	// Linger is how long an Envoy keeps an upstream or an enforcer that nothing refers to any more. Its removal fails the requests
	// that are calling it for authorisation, and those that are about to be sent there.
	Linger time.Duration
	// Bind replaces the address of listeners that bind to 0.0.0.0. The zero value leaves them as they are.
	Bind netip.Addr
	// Metrics may be nil.
	Metrics *Metrics
	// Log receives messages for the operator. Nil means slog.Default.
	Log *slog.Logger
}

// DefaultWarmLimit is how long routes wait for upstreams by default.
const DefaultWarmLimit = 5 * time.Second

// Metrics are the metrics of all caches in a process.
type Metrics struct {
	nacks     *prometheus.CounterVec
	responses *prometheus.CounterVec
	resources *prometheus.CounterVec
	bytes     *prometheus.CounterVec
	streams   prometheus.Gauge
	behind    prometheus.Gauge
}

// NewMetrics registers the metrics. It returns an error if they are already registered.
func NewMetrics(r prometheus.Registerer) (*Metrics, error) {
	byType := []string{"type"}
	m := &Metrics{
		nacks:     prometheus.NewCounterVec(prometheus.CounterOpts{Name: "chancery_xds_nack_total", Help: "Responses that an Envoy refused."}, byType),
		responses: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "chancery_xds_responses_total", Help: "Responses sent to Envoys."}, byType),
		resources: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "chancery_xds_resources_total", Help: "Resources sent to Envoys, removals included."}, byType),
		bytes:     prometheus.NewCounterVec(prometheus.CounterOpts{Name: "chancery_xds_sent_bytes_total", Help: "Bytes of resources sent to Envoys."}, byType),
		streams:   prometheus.NewGauge(prometheus.GaugeOpts{Name: "chancery_xds_streams", Help: "Envoys connected."}),
		behind:    prometheus.NewGauge(prometheus.GaugeOpts{Name: "chancery_xds_streams_behind", Help: "Streams with a newer generation waiting; each has at most one."}),
	}
	for _, c := range []prometheus.Collector{m.nacks, m.responses, m.resources, m.bytes, m.streams, m.behind} {
		if err := r.Register(c); err != nil {
			return nil, err
		}
	}
	for t := range numTypes {
		m.nacks.WithLabelValues(projector.ResourceType(t).String()) // 0 is exported, too
	}
	return m, nil
}

// maxNodes bounds how many nodes' refusals are remembered.
const maxNodes = 4096

// Cache serves one fleet. It is safe for concurrent use.
type Cache struct {
	opts   Options
	empty  *projector.Snapshot
	deltas transitions

	mu      sync.Mutex // guards what follows; no stream's lock is taken under it
	builder *builder
	current *Generation   // nil until there is one
	changed chan struct{} // closed when current changes
	good    *Generation   // the newest that an Envoy acknowledged whole
	// spare builds the last good generation with current live data, while it is served to a node that refused a newer target.
	// Otherwise it is nil.
	spare    *builder
	streams  map[*Stream]struct{}
	refusals map[string]key // the last target that a node refused
	// fallbacks is keyed by the names that Envoys subscribe to. accepts counts how often Envoys have updated it.
	fallbacks map[ref]fallback
	accepts   uint64
}

// New returns a cache without configuration.
func New(opts Options) *Cache {
	opts.WarmLimit = cmp.Or(opts.WarmLimit, DefaultWarmLimit)
	opts.Log = cmp.Or(opts.Log, slog.Default())
	if opts.Metrics == nil {
		// Without a registry, the metrics are counted but not exported.
		opts.Metrics, _ = NewMetrics(prometheus.NewRegistry())
	}
	return &Cache{
		opts: opts, empty: projector.EmptySnapshot(), builder: newBuilder(opts.Bind),
		changed: make(chan struct{}),
		streams: map[*Stream]struct{}{}, refusals: map[string]key{}, fallbacks: map[ref]fallback{},
	}
}

// Offer creates a generation from the target's snapshot and the live data, and serves it. The
// caller must have checked that the target is signed and newer.
func (c *Cache) Offer(target projector.SignedTarget, snapshot *projector.Snapshot, live ...projector.Update) *Generation {
	c.mu.Lock()
	g := c.nextGeneration(target, snapshot, live)
	streams := c.list()
	c.mu.Unlock()
	for _, s := range streams {
		s.advance()
	}
	return g
}

// Answer creates a generation from the current target and new live data. Updates of type
// projector.EndpointNeeds are marshalled ClusterLoadAssignments, by the name of the endpoint set.
// Updates of type projector.SecretNeeds are marshalled Secrets. An update without a resource says
// that there is no data, so nothing waits for it. Answers that are not needed yet are kept. Answer
// returns the generation, or nil if there is no target.
func (c *Cache) Answer(updates ...projector.Update) *Generation {
	c.mu.Lock()
	if c.current == nil {
		for _, u := range updates {
			c.builder.setMissing(u)
		}
		c.builder.live = c.builder.live.With(updates)
		c.mu.Unlock()
		return nil
	}
	g := c.nextGeneration(c.current.Target, c.current.Snapshot, updates)
	streams := c.list()
	c.mu.Unlock()
	for _, s := range streams {
		s.advance()
	}
	return g
}

// nextGeneration applies a snapshot and updates of the live data, makes the result the current generation, and returns it.
// If nothing changes for Envoys, the current one stays. The caller holds c.mu.
func (c *Cache) nextGeneration(target projector.SignedTarget, snapshot *projector.Snapshot, live []projector.Update) *Generation {
	before := c.builder.wire
	c.builder.apply(snapshot, live)
	c.updateFallbacks(before, c.builder.wire)
	g := &Generation{
		Serial: 1, Target: target, Snapshot: snapshot, wire: c.builder.wire, fronts: c.builder.fronts,
		lacksKeys: c.builder.lacksKeys, OverBudget: c.builder.overBudget,
	}
	changed := c.current == nil || g.wire != c.current.wire
	if c.current != nil {
		g.Serial = c.current.Serial + 1
		if g.key() != c.current.key() {
			c.spare = nil // no Envoy has refused the new target yet
			changed = true
		}
	}
	if c.spare != nil {
		c.spare.apply(c.good.Snapshot, live)
		changed = changed || c.spare.wire != c.good.wire
	}
	if !changed {
		return c.current
	}
	if c.spare != nil {
		c.refreshGood(g.Serial)
	}
	c.deltas.sweep()
	c.current = g
	close(c.changed)
	c.changed = make(chan struct{})
	return g
}

// list returns the open streams. The caller holds c.mu.
func (c *Cache) list() []*Stream { return slices.Collect(maps.Keys(c.streams)) }

// Current returns the generation that is served, or nil, and a channel that is closed when it
// changes.
func (c *Cache) Current() (*Generation, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current, c.changed
}

// target returns the generation to serve to a node. That is the current one, unless the node has refused its target and
// there is an earlier good generation: then it is that one, and refused is true.
func (c *Cache) target(node string) (g *Generation, refused bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil {
		return nil, false
	}
	k, ok := c.refusals[node]
	if !ok || k != c.current.key() || c.good == nil || c.good.key() == k {
		return c.current, false
	}
	return c.good, true
}

// refuse records that a node refused the current target, and prepares the last good generation to be served to it instead.
// It ignores the refusal of an older target, such as the last good one itself, because there is nothing to fall back to.
func (c *Cache) refuse(node string, k key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil || k != c.current.key() {
		return
	}
	if len(c.refusals) >= maxNodes {
		clear(c.refusals) // the price is one more refusal by each
	}
	c.refusals[node] = k
	if c.good == nil || c.good.key() == k || c.spare != nil {
		return
	}
	c.spare = newBuilder(c.opts.Bind)
	c.spare.live, c.spare.missing = c.builder.live, maps.Clone(c.builder.missing)
	c.spare.apply(c.good.Snapshot, nil)
	c.refreshGood(c.current.Serial)
}

// refreshGood replaces the last good generation with the one that c.spare has built. The caller holds c.mu.
func (c *Cache) refreshGood(serial uint64) {
	c.good = &Generation{Serial: serial, Target: c.good.Target, Snapshot: c.good.Snapshot, wire: c.spare.wire, fronts: c.spare.fronts}
}

// accept records the newest generation that an Envoy acknowledged completely, as the last good one. The last good one is not
// replaced while it is served in place of a refused generation, because one Envoy may refuse what another has acknowledged.
func (c *Cache) accept(g *Generation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.spare == nil && (c.good == nil || g.Serial > c.good.Serial) {
		c.good = g
	}
}

// Node describes a connected Envoy.
type Node struct {
	// ID is the node's name in the registry, or the name that it gave itself.
	ID string
	// Asked means that its first request has arrived, and Options.OnConnect was called.
	Asked bool
	// Fleet is the fleet of the target that it was offered.
	Fleet ledger.FleetName
	// Generation and Fingerprint are those of the last acknowledged target, or zero.
	Generation  uint64
	Fingerprint projector.Fingerprint
	// Settled means that it acknowledged everything that is served now, including endpoints and
	// secrets.
	Settled bool
	// SecretsSettled means that it has answered all secrets that are served now, and that its Refusals of
	// them are known.
	SecretsSettled bool
	// Warming means that it has not answered some upstreams. An Envoy answers once none is warming.
	Warming bool
	// Refused means that it refused the current target.
	Refused bool
}

// MayWarmListeners reports whether updates may leave an Envoy with listeners that are warming. Only its statistics show that.
// Reading them takes tens of milliseconds among thousands of upstreams, and delays requests to new routes meanwhile.
func MayWarmListeners(updates []projector.Update) bool {
	return slices.ContainsFunc(updates, func(u projector.Update) bool {
		return u.Type == projector.Listeners || u.Type == projector.Scopes || u.Type == projector.SecretNeeds
	})
}

// Nodes returns the connected Envoys, in no particular order.
func (c *Cache) Nodes() []Node {
	c.mu.Lock()
	streams := c.list()
	c.mu.Unlock()
	nodes := make([]Node, 0, len(streams))
	for _, s := range streams {
		nodes = append(nodes, s.describe())
	}
	return nodes
}

// Open returns the state of a new stream, which is the cache and the callbacks for
// go-control-plane's delta server. node is the name in the registry. If it is "", the Envoy's own
// name is used as a label. The stream ends when the server calls OnDeltaStreamClosed.
func (c *Cache) Open(node string) *Stream {
	s := &Stream{cache: c, node: node}
	for t := range s.lanes {
		s.lanes[t].typ = projector.ResourceType(t)
		s.lanes[t].at = c.empty
	}
	c.mu.Lock()
	c.streams[s] = struct{}{}
	c.mu.Unlock()
	c.opts.Metrics.streams.Inc()
	return s
}

func (c *Cache) close(s *Stream) {
	c.mu.Lock()
	_, ok := c.streams[s]
	delete(c.streams, s)
	c.mu.Unlock()
	if ok {
		c.opts.Metrics.streams.Dec()
	}
}
