package cache

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	gcp "github.com/envoyproxy/go-control-plane/pkg/cache/v3"
	deltaserver "github.com/envoyproxy/go-control-plane/pkg/server/delta/v3"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// ErrStateOfTheWorld refuses clients that do not use the delta protocol. After refusing a state of
// the world, an Envoy would request it again in a hot loop.
var ErrStateOfTheWorld = errors.New("this server speaks delta xDS only: set api_type to DELTA_GRPC in ads_config")

// The server remembers all subscriptions of a stream. A stream that exceeds these limits is closed.
const (
	MaxSubscribed   = 500_000 // names of one type
	maxUnknownTypes = 8
)

// Stream is one Envoy's stream. For each type it remembers the set of resources that the Envoy has,
// and what differs from it.
type Stream struct {
	cache   *Cache
	unknown []string // unknown types that it subscribes to; owned by the goroutine of its requests

	mu      sync.Mutex // guards the fields below; the cache's lock may be taken while it is held
	node    string     // set no later than the first request
	known   bool       // the first request has arrived
	resumed bool       // the client has configuration from an earlier stream
	lanes   [numTypes]lane
	target  *Generation // the generation that upstreams, listeners and routes are moving to
	acked   key         // the last acknowledged target
	nacked  key         // the last refused target
	settled bool        // everything that is served was acknowledged
	behind  bool        // counted in the metric
	// timer runs while the upstreams are unanswered. waited means that it has fired.
	timer  *time.Timer
	waited bool
	// unchecked has the endpoint sets that are sent exempt from health checks until the upstreams are answered. See warm.
	unchecked    map[string]bool
	keysDeadline time.Time // see waitsForKeys
	closed       bool
	results      []projector.EnvoyResult // to be delivered after the lock is released
}

var (
	_ gcp.Cache             = (*Stream)(nil)
	_ deltaserver.Callbacks = (*Stream)(nil)
)

// lane is a stream's state for one type.
type lane struct {
	typ  projector.ResourceType
	open bool
	// watch is the request that waits for changes, or nil if there is none. Each watch is answered at
	// most once.
	watch *watch
	// at is the set that the client was last updated to. It was sent these versions of the names that
	// it subscribes to, except for owed, backlog, lingering, moving and early.
	at *projector.Snapshot
	// owed has the names that must be sent regardless of their version.
	owed map[string]struct{}
	// expected has the names that are owed as soon as the live data answers, even if no newer target needs them.
	expected map[string]struct{}
	// backlog is empty except for secrets.
	backlog backlog
	// lingering has the names that the client has and that must be removed.
	lingering map[string]struct{}
	// retired has the upstreams or enforcers whose removal is postponed, with the time at which it is due.
	retired map[string]time.Time
	// moving has the scopes of shards that the client has in another version. They are sent when it
	// has accepted the route tables that they lead to now.
	moving map[string]struct{}
	// early has the names that were sent before the upstreams and listeners that subscribe to them.
	// They must be sent again afterwards.
	early map[string]struct{}
	// first has the versions that a reconnecting client reported, until they can be compared with a
	// generation. started means that they were compared.
	first   map[string]string
	started bool
	// needsFirstResponse means that the client subscribed to everything and has nothing. It waits for a first
	// response, so it must get one even if that is empty.
	needsFirstResponse bool
	// sent has the unanswered responses, oldest first.
	sent []*response
	// acked is the last acknowledged generation, or nil if there is none.
	acked *Generation
	// sub is the subscription of the last watch.
	sub gcp.Subscription
	// search is under way after a refusal of live data, or nil. The lane sends nothing else meanwhile.
	search *search
	// refused has the live data of which the client holds another version than that in at.
	refused map[string]Refusal
	// doubted has the names in refused responses for which there was no better version to send. The
	// client's versions of them are unknown.
	doubted []string
}

// watch is a client's request that waits for a response, with the channel on which to send it.
type watch struct {
	req *discovery.DeltaDiscoveryRequest
	ch  chan gcp.DeltaResponse
}

// subscribes reports whether the client subscribes to the resource. The lane must be open. Its
// subscription changes while it has no watch, so then only the goroutine of requests may ask.
func (l *lane) subscribes(name string) bool {
	if l.sub.IsWildcard() {
		return true
	}
	if l.typ == projector.Scopes {
		name = envoy.CollectionOf(name)
	}
	_, ok := l.sub.SubscribedResources()[name]
	return ok
}

// live reports whether the lane carries live data: endpoints or secrets.
func (l *lane) live() bool {
	return l.typ == projector.EndpointNeeds || l.typ == projector.SecretNeeds
}

// ready reports whether the client has answered all of the lane's responses and waits for another.
func (l *lane) ready() bool { return l.watch != nil && len(l.sent) == 0 }

// unfinished reports whether the lane has owed resources, a backlog or a search, which it must send even without a change.
func (l *lane) unfinished() bool {
	return len(l.owed) > 0 || len(l.backlog.names) > 0 || l.search != nil
}

// owe notes that a resource must be sent, whatever version the client is thought to have.
func (l *lane) owe(name string) { addName(&l.owed, name) }

// linger notes that the client has a resource whose removal must be sent.
func (l *lane) linger(name string) { addName(&l.lingering, name) }

// addName adds a name to a set, which may be nil.
func addName(set *map[string]struct{}, name string) {
	if *set == nil {
		*set = map[string]struct{}{}
	}
	(*set)[name] = struct{}{}
}

// response is a response for go-control-plane to send. Its resources are encoded bytes that all streams share; only the
// nonce and the type are its own.
type response struct {
	req   *discovery.DeltaDiscoveryRequest
	msg   *discovery.DeltaDiscoveryResponse
	names []string // names of its resources, including removals
	to    *Generation
	wire  *projector.Snapshot
}

var _ gcp.DeltaResponse = (*response)(nil)

// GetDeltaDiscoveryResponse returns the message. The server adds the nonce.
func (r *response) GetDeltaDiscoveryResponse() (*discovery.DeltaDiscoveryResponse, error) {
	return r.msg, nil
}

// GetDeltaRequest returns the request that the response answers.
func (r *response) GetDeltaRequest() *discovery.DeltaDiscoveryRequest { return r.req }

// GetSystemVersion returns the fingerprint.
func (r *response) GetSystemVersion() (string, error) { return r.msg.GetSystemVersionInfo(), nil }

// GetResponseVersion returns the fingerprint.
func (r *response) GetResponseVersion() string { return r.msg.GetSystemVersionInfo() }

// GetNextVersionMap returns an empty map. The stream itself knows what its client has, and the
// server writes into the map.
func (r *response) GetNextVersionMap() map[string]string { return map[string]string{} }

// GetReturnedResources returns an empty map, like GetNextVersionMap.
func (r *response) GetReturnedResources() map[string]string { return map[string]string{} }

// GetContext returns the background context.
func (r *response) GetContext() context.Context { return context.Background() }

// CreateWatch refuses the state-of-the-world protocol.
func (s *Stream) CreateWatch(*gcp.Request, gcp.Subscription, chan gcp.Response) (func(), error) {
	return nil, ErrStateOfTheWorld
}

// Fetch refuses the REST protocol.
func (s *Stream) Fetch(context.Context, *gcp.Request) (gcp.Response, error) {
	return nil, ErrStateOfTheWorld
}

// OnDeltaStreamOpen does nothing: the stream was opened by Cache.Open.
func (s *Stream) OnDeltaStreamOpen(context.Context, int64, string) error { return nil }

// OnDeltaStreamClosed ends the stream.
func (s *Stream) OnDeltaStreamClosed(int64, *corev3.Node) {
	s.mu.Lock()
	s.closed = true
	s.stopWarmTimer()
	for t := range s.lanes {
		s.lanes[t].watch = nil
	}
	if s.behind {
		s.behind = false
		s.cache.opts.Metrics.behind.Dec()
	}
	s.mu.Unlock()
	s.cache.close(s)
}

// OnStreamDeltaResponse does nothing: the server sets the nonce in the very message that lane.sent holds.
func (s *Stream) OnStreamDeltaResponse(int64, *discovery.DeltaDiscoveryRequest, *discovery.DeltaDiscoveryResponse) {
}

// OnStreamDeltaRequest processes the answer to a response, if the request is one. The server then
// creates the watch for the type.
func (s *Stream) OnStreamDeltaRequest(_ int64, req *discovery.DeltaDiscoveryRequest) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.known {
		s.known = true
		if s.node == "" {
			s.node = req.GetNode().GetId()
		}
		if s.cache.opts.OnConnect != nil {
			s.cache.opts.OnConnect(s.node, len(req.GetInitialResourceVersions()) == 0)
		}
	}
	if len(req.GetInitialResourceVersions()) > 0 {
		s.resumed = true
	}
	t, ok := typeOf(req.GetTypeUrl())
	if !ok || req.GetResponseNonce() == "" {
		return nil
	}
	l := &s.lanes[t]
	i := slices.IndexFunc(l.sent, func(r *response) bool { return r.msg.GetNonce() == req.GetResponseNonce() })
	if i < 0 {
		return nil // that response was already answered
	}
	r := l.sent[i]
	l.sent = slices.Delete(l.sent, 0, i+1)
	if t == projector.Upstreams {
		s.stopWarmTimer()
		s.startChecks()
	}
	switch detail := req.GetErrorDetail(); {
	case l.live():
		s.answeredLive(l, r, detail != nil, detail.GetMessage())
	case detail != nil:
		s.refuse(l, r, detail.GetMessage())
	default:
		l.acked = r.to
	}
	return nil
}

// maxNamed is the maximum number of resources that a result names.
const maxNamed = 100

// refuse handles a NACK of a part of the snapshot: it reports the refusal once for each target, and moves the stream to
// the last good generation, or to a newer target if there is one.
func (s *Stream) refuse(l *lane, r *response, message string) {
	s.cache.opts.Metrics.nacks.WithLabelValues(l.typ.String()).Inc()
	k := r.to.key()
	if s.nacked != k {
		s.nacked = k
		for _, name := range r.names {
			if _, ok := r.wire.Get(l.typ, name); !ok {
				l.linger(name) // its removal may have failed; try once more
			}
		}
		s.results = append(s.results, projector.EnvoyResult{
			Fleet: r.to.Target.Target.Fleet, Edge: s.cache.opts.Edge, Node: s.node, Kind: projector.Nacked,
			Generation: k.generation, Fingerprint: k.fingerprint,
			Type: l.typ, Resources: namedInMessage(r.names, message), Message: message,
		})
	}
	s.cache.opts.Log.Warn("envoy refused a response", slog.String("node", s.node), slog.String("type", l.typ.String()),
		slog.Uint64("generation", k.generation), slog.String("fingerprint", k.fingerprint.Short()), slog.String("message", message))
	s.cache.refuse(s.node, k)
	next, _ := s.cache.target(s.node)
	// It is unknown which part of the response was applied, so all of its resources are sent again in
	// their correct versions.
	l.doubted = append(l.doubted, r.names...)
	if next.key() == k {
		return // there is nothing better yet
	}
	// Switch at once, even to a newer target, because the rest of the refused generation depends on
	// what was refused.
	s.setTarget(next)
}

// setTarget makes g the generation that upstreams, listeners and routes are moving to. For a different
// target, it resends the resources that a refusal left unknown. Otherwise equal content would leave
// nothing to send, and silence would count as acceptance.
func (s *Stream) setTarget(g *Generation) {
	s.target = g
	if g.key() == s.nacked {
		return
	}
	for t := range s.lanes {
		l := &s.lanes[t]
		for _, name := range l.doubted {
			if _, ok := g.wire.Get(l.typ, name); ok {
				l.owe(name)
			} else {
				l.linger(name)
			}
		}
		l.doubted = nil
	}
}

// namedInMessage returns the names of resources that an Envoy's error message mentions, or all if it mentions none; at
// most maxNamed.
func namedInMessage(names []string, message string) []string {
	var hit []string
	for _, n := range names {
		if strings.Contains(message, n) {
			hit = append(hit, n)
		}
	}
	if len(hit) == 0 {
		hit = names
	}
	return slices.Clone(hit[:min(len(hit), maxNamed)])
}

// CreateDeltaWatch opens the watch for a type. The server calls it after each request, from one
// goroutine for each stream.
func (s *Stream) CreateDeltaWatch(req *gcp.DeltaRequest, sub gcp.Subscription, ch chan gcp.DeltaResponse) (func(), error) {
	if n := len(sub.SubscribedResources()); n > MaxSubscribed {
		return nil, fmt.Errorf("the stream subscribes to %d resources of type %.100s, more than %d", n, req.GetTypeUrl(), MaxSubscribed)
	}
	t, ok := typeOf(req.GetTypeUrl())
	if !ok { // a type that we do not serve
		if !slices.Contains(s.unknown, req.GetTypeUrl()) {
			s.unknown = append(s.unknown, req.GetTypeUrl())
		}
		if len(s.unknown) > maxUnknownTypes {
			return nil, fmt.Errorf("the stream subscribes to more than %d unknown types", maxUnknownTypes)
		}
		return nil, nil
	}
	w := &watch{req: req, ch: ch}
	s.mu.Lock()
	l := &s.lanes[t]
	l.watch, l.sub = w, sub
	if !l.open {
		l.open = true
		l.first = req.GetInitialResourceVersions()
	}
	for _, name := range req.GetResourceNamesUnsubscribe() {
		for _, name := range l.resourcesOf(name, l.at) {
			delete(l.owed, name)
			delete(l.expected, name)
			delete(l.lingering, name)
			delete(l.moving, name)
			delete(l.refused, name)
		}
		if sub.IsWildcard() && name != "*" {
			l.owe(name) // the protocol requires it to be sent again
		}
	}
	for _, name := range req.GetResourceNamesSubscribe() {
		if l.started && name != "*" {
			for _, name := range l.resourcesOf(name, l.at) {
				l.owe(name)
			}
		}
	}
	s.mu.Unlock()
	s.advance()
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if l.watch == w {
			l.watch = nil
		}
	}, nil
}

// advance sends all responses that the stream may send now, and then passes new results to Options.OnResult.
func (s *Stream) advance() {
	s.mu.Lock()
	s.run()
	results := s.results
	s.results = nil
	s.mu.Unlock()
	if s.cache.opts.OnResult != nil {
		for _, v := range results {
			s.cache.opts.OnResult(v)
		}
	}
}

// run sends responses in the order that Next prescribes until none is due, and then updates s.settled and the metrics. It
// does nothing before the first request, which identifies the node. The caller holds s.mu.
func (s *Stream) run() {
	for s.known && !s.closed {
		want, refused := s.cache.target(s.node)
		if want == nil || s.target == nil && s.waitsForKeys(want) {
			return
		}
		if s.target == nil {
			s.target = want
		}
		step := Next(s.facts(want))
		if step.Settled {
			s.finish(want)
			if s.target != want && !s.waitsForKeys(want) {
				// Switch before sending endpoints, because the endpoints of changed upstreams must
				// follow the upstreams.
				s.setTarget(want)
				continue
			}
		}
		for _, x := range step.Send {
			s.send(x, want)
		}
		if len(step.Send) > 0 {
			continue
		}
		backlog := s.lanes[projector.SecretNeeds].backlog.names
		s.settled = step.Settled && !refused && len(backlog) == 0 && s.ackedAll(want)
		if behind := s.target != want; behind != s.behind {
			s.behind = behind
			if behind {
				s.cache.opts.Metrics.behind.Inc()
			} else {
				s.cache.opts.Metrics.behind.Dec()
			}
		}
		return
	}
}

// targetOf returns the generation that a lane is moving to.
func (s *Stream) targetOf(l *lane, want *Generation) *Generation {
	if !l.live() {
		return s.target
	}
	return want
}

// facts returns the stream's state as the input of Next. It first updates which resources each open lane has to send.
func (s *Stream) facts(want *Generation) Facts {
	secrets := &s.lanes[projector.SecretNeeds]
	f := Facts{WaitedEnough: s.waited, SecretsInDoubt: len(secrets.sent) > 0 || secrets.search != nil}
	for t := range s.lanes {
		l := &s.lanes[t]
		if !l.open {
			continue
		}
		to := s.targetOf(l, want).wire
		if l.watch != nil && !l.started {
			l.start(s.targetOf(l, want), s.resumed)
		}
		s.oweExpected(l, to)
		if len(l.early) > 0 && !s.subscribersPending(l, to) {
			for name := range l.early {
				if l.typ == projector.SecretNeeds {
					l.postpone(name)
				} else {
					l.owe(name)
				}
			}
			l.early = nil
		}
		if l.at != to && len(l.owed) == 0 {
			d := s.cache.deltas.between(l.at, to, l.typ)
			if len(d.changed) == 0 && len(d.removed) == 0 {
				l.at = to
			}
		}
		f.Lanes[t] = Lane{
			Open: true, Ready: l.ready(),
			Behind:    l.at != to || l.needsFirstResponse || l.unfinished(),
			Lingering: len(l.lingering) > 0 && (!l.live() || s.target == want),
		}
	}
	if s.awaitsResubscription(projector.Upstreams) {
		// An Envoy does not ask for upstreams while some are warming. Routes wait, because it may lack theirs.
		f.Lanes[projector.Upstreams] = Lane{Open: true}
	}
	f.Resubscribing = s.awaitsResubscription(projector.Listeners) || s.awaitsResubscription(projector.Scopes) || s.awaitsResubscription(projector.Routes)
	f.Moving = len(s.lanes[projector.Scopes].moving) > 0
	f.Loaded = f.Moving && s.target.key() != s.nacked && s.subscribesToTables(s.target)
	return f
}

// awaitsResubscription reports whether a client that has reconnected has yet to ask for a type that the target needs.
// It asks for one type after another, and keeps using what it has meanwhile.
func (s *Stream) awaitsResubscription(t projector.ResourceType) bool {
	if !s.resumed || s.lanes[t].open || s.target.wire.Len(t) == 0 {
		return false
	}
	return t == projector.Upstreams || t == projector.Listeners || len(s.target.tables()) > 0
}

// subscribers lists, for each type, the types whose resources subscribe to it.
var subscribers = [numTypes][]projector.ResourceType{
	projector.EndpointNeeds: {projector.Upstreams},
	projector.SecretNeeds:   {projector.Upstreams, projector.Listeners},
	projector.Routes:        {projector.Listeners, projector.Scopes},
}

// subscribersPending reports whether upstreams, listeners or scopes of to that may subscribe to the lane's resources are
// still unsent. The lane's resources would then arrive too early, and have to be sent again.
func (s *Stream) subscribersPending(l *lane, to *projector.Snapshot) bool {
	return slices.ContainsFunc(subscribers[l.typ], func(t projector.ResourceType) bool {
		by := &s.lanes[t]
		return len(by.owed) > 0 || by.at != to && len(s.cache.deltas.between(by.at, to, t).changed) > 0
	})
}

// start initialises a lane: it compares the versions that the client reported with g, and notes what to send and remove.
func (l *lane) start(g *Generation, resumed bool) {
	to := g.wire
	l.started = true
	first := l.first
	l.first = nil
	wildcard := l.sub.IsWildcard()
	if wildcard && len(first) == 0 {
		l.needsFirstResponse = true
		return // send everything, from the shared delta
	}
	l.at = to
	if l.typ == projector.Scopes && resumed && !wildcard {
		l.resumeScopes(to)
		return
	}
	stale := func(r projector.Resource) {
		had, has := first[r.Name]
		switch {
		case had == version(r.Version):
		case has && l.movable(r.Name):
			l.move(r.Name)
		default:
			l.owe(r.Name)
		}
	}
	if wildcard {
		for r := range to.All(l.typ) {
			stale(r)
		}
	}
	for subscribed := range l.sub.SubscribedResources() {
		for _, name := range l.resourcesOf(subscribed, to) {
			if r, ok := to.Get(l.typ, name); ok {
				stale(r)
			} else {
				l.owe(name) // it may be in the generation that the client still has
			}
		}
	}
	for name := range first {
		if _, ok := to.Get(l.typ, name); !ok && !g.expects(ref{l.typ, name}) {
			l.linger(name)
		}
	}
}

// dueRemovals returns those of some resources that may be removed now. The others linger again after Options.Linger.
func (s *Stream) dueRemovals(l *lane, names []string) (due []string) {
	delay := s.cache.opts.Linger
	if delay == 0 || l.typ != projector.Upstreams && l.typ != projector.Listeners {
		return names
	}
	if l.retired == nil {
		l.retired = map[string]time.Time{}
	}
	now := time.Now()
	for _, name := range names {
		switch at, postponed := l.retired[name]; {
		case l.typ == projector.Listeners && !envoy.IsEnforcer(name), postponed && !now.Before(at):
			due = append(due, name)
			delete(l.retired, name)
		case !postponed:
			l.retired[name] = now.Add(delay)
		}
	}
	if len(due) < len(names) {
		time.AfterFunc(delay, func() {
			s.mu.Lock()
			for _, name := range names {
				if _, postponed := l.retired[name]; postponed {
					l.linger(name)
				}
			}
			s.mu.Unlock()
			s.advance()
		})
	}
	return due
}

// send sends the response that Next asks for, unless it would be empty. During a search for refused live data, it sends
// the search's next response instead.
func (s *Stream) send(x Send, want *Generation) {
	l := &s.lanes[x.Type]
	if l.search != nil {
		s.sendSearch(l)
		return
	}
	if x.Removals {
		names := slices.Sorted(maps.Keys(l.lingering))
		l.lingering = nil
		s.push(l, s.targetOf(l, want), nil, nil, s.dueRemovals(l, names))
		return
	}
	to := s.targetOf(l, want)
	if l.typ == projector.Scopes {
		s.sendScopes(l, to, x.Moves)
		return
	}
	d := s.cache.deltas.between(l.at, to.wire, l.typ)
	var wire []byte
	names := make([]string, 0, len(d.changed)+len(l.owed))
	all := l.sub.IsWildcard()
	early := !all && s.subscribersPending(l, to.wire)
	for _, c := range d.changed {
		_, owed := l.owed[c.name]
		delete(l.owed, c.name)
		delete(l.lingering, c.name)
		delete(l.retired, c.name)
		switch {
		case all:
			names = append(names, c.name)
		case !l.subscribes(c.name):
		case l.typ == projector.SecretNeeds && !owed:
			l.postpone(c.name)
		case l.typ == projector.SecretNeeds, early, s.unchecked[c.name]:
			l.owe(c.name)
		default:
			names, wire = append(names, c.name), append(wire, c.wire...)
		}
	}
	if all {
		wire = d.all
	}
	for _, name := range d.removed {
		l.linger(name)
		delete(l.refused, name)
	}
	s.release(l)
	var again []subscription
	if len(l.owed) > 0 {
		wire = slices.Clip(wire) // never append in place to bytes that streams share
	}
	for _, name := range slices.Sorted(maps.Keys(l.owed)) {
		if !l.subscribes(name) {
			continue
		}
		r, ok := s.lookUp(l, to.wire, name)
		if !ok {
			s.expect(l, name)
			continue // requested before it exists; it is sent once it does
		}
		if early {
			// Omit the version, so that the resource counts as not sent if the connection closes
			// before it is sent again.
			r.Version = ledger.Digest{}
			addName(&l.early, name)
		}
		if l.typ == projector.EndpointNeeds && s.unchecked[name] {
			r = envoy.WithoutHealthChecks(r)
		}
		if l.typ == projector.SecretNeeds && l.acked == nil {
			// The client may have refused this very content just as its last stream broke. A search pads less.
			r = envoy.PadSecret(r, 64+rand.IntN(256))
		}
		wire = encode(wire, l.typ, r)
		names = append(names, name)
		delete(l.lingering, name)
		delete(l.retired, name)
		again = append(again, subscriptionsOf(l.typ, r)...)
	}
	l.owed = nil
	l.at = to.wire
	var removed []string
	if l.typ == projector.Listeners {
		// Routes refer to enforcers, so these linger as upstreams do.
		removed = slices.DeleteFunc(slices.Sorted(maps.Keys(l.lingering)), envoy.IsEnforcer)
		maps.DeleteFunc(l.lingering, func(name string, _ struct{}) bool { return !envoy.IsEnforcer(name) })
	}
	if !s.push(l, to, wire, names, removed) {
		return
	}
	// The client's versions of these resources are unknown, so their subscriptions may be new to it.
	for _, x := range again {
		s.lanes[x.typ].owe(x.name)
	}
	if l.typ == projector.Upstreams {
		s.warm(d)
	}
}

// push sends the encoded resources and the removals as one response on the lane's watch. It reports whether it sent one.
func (s *Stream) push(l *lane, to *Generation, wire []byte, names, removed []string) bool {
	if !l.sub.IsWildcard() {
		removed = slices.DeleteFunc(removed, func(n string) bool { return !l.subscribes(n) })
	}
	if len(names) == 0 && len(removed) == 0 && !l.needsFirstResponse {
		return false
	}
	l.needsFirstResponse = false
	if len(removed) > 0 {
		wire = slices.Clip(wire)
		for _, n := range removed {
			wire = appendRemoved(wire, n)
		}
		names = append(slices.Clip(names), removed...)
	}
	msg := &discovery.DeltaDiscoveryResponse{
		SystemVersionInfo: to.Snapshot.Fingerprint().Short(),
		TypeUrl:           urls[l.typ],
	}
	// Bytes set as unknown fields are written out as they are. They are the
	// fields resources and removed_resources, which every receiver knows.
	msg.ProtoReflect().SetUnknown(wire)
	r := &response{req: l.watch.req, msg: msg, names: names, to: to, wire: to.wire}
	select {
	case l.watch.ch <- r:
	default:
		// The server has room for two responses of each type, and removes them before it opens a
		// watch.
		panic("xds: no room for the response to a " + l.typ.String() + " watch")
	}
	l.watch = nil
	l.sent = append(l.sent, r)
	m, label := s.cache.opts.Metrics, l.typ.String()
	m.responses.WithLabelValues(label).Inc()
	m.resources.WithLabelValues(label).Add(float64(len(names)))
	m.bytes.WithLabelValues(label).Add(float64(len(wire)))
	return true
}

// ackedAll reports whether the client acknowledged the whole generation and subscribed to everything in
// it that its listeners refer to.
func (s *Stream) ackedAll(g *Generation) bool {
	for _, t := range []projector.ResourceType{projector.Upstreams, projector.Listeners, projector.Scopes, projector.Routes} {
		l := &s.lanes[t]
		if !l.open && g.wire.Len(t) > 0 && t != projector.Routes && t != projector.Scopes {
			return false
		}
		if l.open && (!l.ready() || l.at != s.target.wire || len(l.owed)+len(l.moving) > 0) {
			return false
		}
	}
	for _, t := range []projector.ResourceType{projector.EndpointNeeds, projector.SecretNeeds} {
		l := &s.lanes[t]
		past := l.acked != nil && l.acked.Serial >= g.Serial
		if t == projector.SecretNeeds && s.acked == (key{}) {
			// An Envoy that starts asks for the secrets of upstreams first. If it refuses one of a
			// listener afterwards, it listens without the others until the search has ended.
			past = false
		}
		outstanding := len(l.sent) > 0 || len(l.owed) > 0
		if l.search != nil || l.open && !past && outstanding {
			return false
		}
	}
	return s.subscribesToTables(g)
}

// subscribesToTables reports whether the client is known to subscribe to all route tables that the
// listeners of a generation lead to.
func (s *Stream) subscribesToTables(g *Generation) bool {
	tables := g.tables()
	if len(tables) == 0 {
		return true
	}
	routes := &s.lanes[projector.Routes]
	if routes.watch == nil {
		return false
	}
	for _, table := range tables {
		if !routes.subscribes(table) {
			return false
		}
	}
	return true
}

// finish records the stream's target as good and queues one Acked result for it, if the Envoy has acknowledged all of it.
func (s *Stream) finish(want *Generation) {
	g := s.target
	k := g.key()
	if k == s.nacked || !s.ackedAll(g) {
		return
	}
	s.cache.accept(g)
	if k == s.acked || want.key() != k && s.acked.generation > k.generation {
		return
	}
	s.acked = k
	s.results = append(s.results, projector.EnvoyResult{
		Fleet: g.Target.Target.Fleet, Edge: s.cache.opts.Edge, Node: s.node, Kind: projector.Acked,
		Generation: k.generation, Fingerprint: k.fingerprint,
	})
}

// describe returns the stream's Envoy as Cache.Nodes lists it.
func (s *Stream) describe() Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := Node{ID: s.node, Asked: s.known, Generation: s.acked.generation, Fingerprint: s.acked.fingerprint, Settled: s.settled}
	want, refused := s.cache.target(s.node)
	if want != nil {
		n.Fleet = want.Target.Target.Fleet
		// The stream's last run may have used an older generation than the one served now.
		n.Settled = n.Settled && s.target == want
		n.SecretsSettled = s.answeredAll(&s.lanes[projector.SecretNeeds], want)
	}
	n.Warming, n.Refused = len(s.lanes[projector.Upstreams].sent) > 0, refused
	return n
}

// answeredAll reports whether the client has acknowledged or refused all of g's resources of the lane's type.
func (s *Stream) answeredAll(l *lane, g *Generation) bool {
	if !l.open {
		return true
	}
	if len(l.sent) > 0 || l.unfinished() {
		return false
	}
	return l.at == g.wire || len(s.cache.deltas.between(l.at, g.wire, l.typ).changed) == 0
}
