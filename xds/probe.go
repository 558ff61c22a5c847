package xds

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/xds/cache"
)

// Prober proves that an Envoy serves what it acknowledged, by sending it requests.
type Prober struct {
	// Reach returns the host at which a node's listeners can be reached. "" means the address that
	// they bind to, or loopback if they bind to all. ok is false if the node cannot be reached from
	// here. A nil Reach returns "" for all nodes.
	Reach func(node string) (host string, ok bool)
	// Warming returns how many of a node's upstreams and listeners are not in use yet. If it is
	// nil, the acknowledgement has to suffice, which an Envoy delays while upstreams are warming.
	Warming func(ctx context.Context, node string) (int, error)
	// Limit is how long to wait for an answer. Zero means DefaultProbeLimit.
	Limit time.Duration

	cache *cache.Cache // that serves the nodes; nil unless the prober belongs to an Edge

	mu     sync.Mutex
	proven map[string]proof // by node; guarded by mu
	forgot uint64           // how often Forget was called; guarded by mu
}

// proof records which filter chains and route tables an Envoy was last proven to serve, and which chains failed.
type proof struct {
	snapshot *projector.Snapshot
	parts    map[part]ledger.Digest // the version that each chain and table was proven to serve
	failed   map[part]failure       // by chain; the map is never changed
	// doubted is the start of the first round of questions that got a wrong answer since the last complete proof. It survives
	// proofs that are cut short.
	doubted time.Time
}

// part identifies a filter chain or a route table. For a table, the listener is empty.
type part struct{ listener, name string }

// mayWarm reports whether a node may be warming something, after it has gone from its last proof to a snapshot.
func (p *Prober) mayWarm(node string, last proof, to *projector.Snapshot) bool {
	if last.snapshot == nil || cache.MayWarmListeners(projector.Diff(last.snapshot, to)) {
		return true
	}
	return p.cache != nil && slices.ContainsFunc(p.cache.Nodes(), func(n cache.Node) bool { return n.ID == node && n.Warming })
}

// DefaultProbeLimit is how long an Envoy may take by default to serve what it acknowledged.
const DefaultProbeLimit = 10 * time.Second

const (
	probesAtOnce = 8
	firstRetry   = time.Millisecond
	lastRetry    = 50 * time.Millisecond
	tryLimit     = 2 * time.Second
	// maxProven bounds the nodes whose proofs are remembered; a node that is
	// forgotten is asked for every table again.
	maxProven = 1024
)

// Causes of wrong answers.
var (
	errNoListener = errors.New("nothing listens")
	errStale      = errors.New("it answers for another version")
	errHandshake  = errors.New("the TLS handshake fails") // although the chain took part in it
)

// errDraining means that an Envoy fails health checks, and so probes, because it is about to stop.
var errDraining = errors.New("it is draining")

// ErrUnreachable means that a node cannot be reached from here.
var ErrUnreachable = errors.New("cannot be probed from here")

// Prove sends requests for everything that changed since the node was last proven. It returns when
// nothing is warming, each filter chain with TLS presents the right certificate, and the sentinel
// of each route table answers with the table's hash.
//
// A chain that fails for reasons of its own does not fail the proof. It becomes one of Edge.Unproved.
// If a namespace has more changed chains than can be asked in time, the rest are left to the watch.
//
// It returns the tables that cannot be checked from outside: those that have no sentinel, and those
// that are reachable only with a client certificate, over QUIC, or from certain clients. For these
// the acknowledgement has to suffice.
func (p *Prober) Prove(ctx context.Context, node string, g *cache.Generation) (unasked []string, err error) {
	host, ok := p.reach(node)
	if !ok {
		return nil, fmt.Errorf("node %s: %w", node, ErrUnreachable)
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(p.Limit, DefaultProbeLimit))
	defer cancel()

	p.mu.Lock()
	before, forgot := p.proven[node], p.forgot
	p.mu.Unlock()
	open, now, unasked := questions(g, before.parts)
	run := &proving{prober: p, node: node, host: host, g: g, doubted: before.doubted, failed: map[part]failure{}}
	open = run.skipFailed(open, before.failed)
	// While a new chain warms, the old one still answers, with the same certificate.
	if p.Warming != nil && p.mayWarm(node, before, g.Snapshot) {
		if err := p.awaitWarm(ctx, node); err != nil {
			return unasked, err
		}
	}
	if err := run.askUntil(ctx, open); err != nil {
		p.keepPartialProof(run, now, forgot)
		return unasked, fmt.Errorf("node %s: %w", node, err)
	}
	for _, f := range run.failed {
		for _, x := range f.parts {
			delete(now, x)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.forgot == forgot {
		p.put(node, proof{snapshot: g.Snapshot, parts: now, failed: run.failed})
	}
	return unasked, nil
}

// proving holds the state of one call of Prove.
type proving struct {
	prober     *Prober
	node, host string
	g          *cache.Generation

	answered []part
	failed   map[part]failure // by chain
	doubted  time.Time        // as in proof
}

// askUntil repeats the open probes until each has succeeded or its chain is recorded as failed. It fails if ctx ends first.
func (r *proving) askUntil(ctx context.Context, open []question) error {
	tries, first := 0, time.Now() // tries are the rounds that count against a chain
	for wait := firstRetry; len(open) > 0; wait = min(2*wait, lastRetry) {
		begin, settled := time.Now(), r.prober.secretsSettled(r.node)
		open = r.round(ctx, open)
		if len(open) > 0 && r.doubted.IsZero() {
			r.doubted = begin
		}
		if (settled || begin.Sub(first) > renewalPatience) && !expired(ctx) {
			tries++
			open = r.recordChainFailures(ctx, open, tries, settled)
		}
		if len(open) > 0 && !sleep(ctx, wait) {
			q := open[0]
			return fmt.Errorf("chain %s of listener %s, route table %s: %w", q.Chain, q.Listener, q.Table, q.err)
		}
	}
	return nil
}

// round sends each open probe once, and returns those that failed. Probes of TCP chains share the short timeout grace,
// because such a chain shakes hands only after a team's upstream has accepted the connection.
func (r *proving) round(ctx context.Context, open []question) (wrong []question) {
	refusals := r.prober.refusals(r.node)
	brief, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	ask := func(ctx context.Context, wanted func(*question) bool) {
		var group errgroup.Group
		group.SetLimit(probesAtOnce)
		for i := range open {
			if q := &open[i]; wanted(q) {
				group.Go(func() error {
					q.try(ctx, r.host, certificatesOf(r.g, q.Front, refusals))
					return nil
				})
			}
		}
		_ = group.Wait() // the errors are in the questions
	}
	turns := newTurns(r.g, cmp.Or(r.doubted, time.Now()))
	var wg sync.WaitGroup
	wg.Go(func() { ask(brief, (*question).tcp) })
	ask(ctx, func(q *question) bool { return !q.tcp() && turns.take(q) })
	wg.Wait()
	for _, q := range open {
		switch {
		case turns.missed[q.chain()]:
			r.failed[q.chain()] = failure{question: q, version: failureVersion(r.g, q.Front)}
		case q.err == nil:
			r.answered = append(r.answered, q.parts...)
		default:
			wrong = append(wrong, q)
		}
	}
	return wrong
}

// secretsSettled reports whether an Envoy has acknowledged or refused all secrets that the edge serves now.
func (p *Prober) secretsSettled(node string) bool {
	return p.cache == nil || slices.ContainsFunc(p.cache.Nodes(), func(n cache.Node) bool { return n.ID == node && n.SecretsSettled })
}

// refusals returns, by name, the older versions or placeholders that a node holds for the secrets that it has refused.
func (p *Prober) refusals(node string) map[string]projector.Resource {
	instead := map[string]projector.Resource{}
	if p.cache != nil {
		for _, r := range p.cache.Refusals(node) {
			instead[r.Name] = r.Instead
		}
	}
	return instead
}

// reach calls p.Reach, or applies its default if that is nil.
func (p *Prober) reach(node string) (host string, ok bool) {
	if p.Reach == nil {
		return "", true
	}
	return p.Reach(node)
}

// questions returns the probes that prove a generation, for the chains and route tables whose versions differ from before.
// It also returns the versions that the proof covers, and the tables that no probe can reach.
func questions(g *cache.Generation, before map[part]ledger.Digest) (ask []question, now map[part]ledger.Digest, unasked []string) {
	fronts := g.Fronts()
	ways := map[string]int{} // by table: the best front to ask it through
	for i, f := range fronts {
		if f.Table == "" {
			continue
		}
		if had, ok := ways[f.Table]; !ok || !askable(g, fronts[had]) && askable(g, f) {
			ways[f.Table] = i
		}
	}
	now = make(map[part]ledger.Digest, 2*len(fronts))
	for i, f := range fronts {
		q := question{Front: f}
		if reachable(f) && hasCertificate(g, f) {
			chain := part{f.Listener, f.Chain}
			if now[chain] = chainVersion(g, f); before[chain] != now[chain] {
				q.parts = append(q.parts, chain)
			}
		}
		table := part{name: f.Table}
		if r, ok := g.Snapshot.Get(projector.Routes, f.Table); ok && ways[f.Table] == i {
			if before[table] == r.Version {
				now[table] = r.Version
			} else if body, err := envoy.SentinelBody(r); err != nil || !askable(g, f) {
				unasked = append(unasked, f.Table)
			} else {
				now[table] = r.Version
				q.parts, q.sentinel = append(q.parts, table), body
			}
		}
		if len(q.parts) > 0 {
			ask = append(ask, q)
		}
	}
	slices.Sort(unasked)
	return ask, now, unasked
}

// reachable reports whether the prober can connect to a filter chain: it is not QUIC, nor limited by address or port.
func reachable(f cache.Front) bool { return !f.UDP && !f.Restricted }

// askable reports whether the prober can send HTTP to a filter chain: it is reachable, and no certificate is lacking.
func askable(g *cache.Generation, f cache.Front) bool {
	return reachable(f) && !f.ClientCert && (!f.TLS || hasCertificate(g, f))
}

// hasCertificate reports whether the live data has an answer for one of the chain's certificates, even the answer that it
// does not exist. Until then the chain is not asked.
func hasCertificate(g *cache.Generation, f cache.Front) bool {
	return slices.ContainsFunc(f.Certificates, func(name string) bool {
		_, ok := g.Wire().Get(projector.SecretNeeds, name)
		return ok
	})
}

// chainVersion returns a digest that changes whenever a filter chain or one of its secrets does.
func chainVersion(g *cache.Generation, f cache.Front) ledger.Digest {
	all := binary.BigEndian.AppendUint64(nil, f.Hash)
	for _, name := range f.Secrets {
		r, _ := g.Wire().Get(projector.SecretNeeds, name)
		all = append(all, r.Version[:]...)
	}
	return ledger.DigestOf(all)
}

// certificatesOf returns the digests of the leaf certificates that a filter chain may present. instead has the
// replacements for secrets that the Envoy refused; see Prober.refusals.
func certificatesOf(g *cache.Generation, f cache.Front, instead map[string]projector.Resource) (leaves []ledger.Digest) {
	for _, name := range f.Certificates {
		r, refused := instead[name]
		if !refused {
			r, _ = g.Wire().Get(projector.SecretNeeds, name)
		}
		if s, err := envoy.ReadSecret(r); err == nil {
			if leaf, _ := pem.Decode(s.Chain); leaf != nil {
				leaves = append(leaves, ledger.DigestOf(leaf.Bytes))
			}
		}
	}
	return leaves
}

// keepPartialProof remembers which parts had answered when a proof was cut short. The next proof skips them, so that a
// stream of new targets cannot keep every proof from finishing.
func (p *Prober) keepPartialProof(run *proving, now map[part]ledger.Digest, forgot uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.forgot != forgot {
		return
	}
	had := p.proven[run.node]
	had.parts, had.failed = merged(had.parts, nil), merged(had.failed, run.failed)
	for _, x := range run.answered {
		had.parts[x] = now[x]
	}
	had.doubted = run.doubted
	p.put(run.node, had)
}

// merged returns a new map with the entries of a and b. It changes neither, because other goroutines may be reading them.
func merged[V any](a, b map[part]V) map[part]V {
	out := make(map[part]V, len(a))
	maps.Copy(out, a)
	maps.Copy(out, b)
	return out
}

// put stores the proof of a node. At maxProven nodes, it first drops all stored proofs. The caller holds p.mu.
func (p *Prober) put(node string, proven proof) {
	if p.proven == nil || len(p.proven) >= maxProven {
		p.proven = map[string]proof{}
	}
	p.proven[node] = proven
}

// Forget makes the next Prove of the node check everything, as after a restart of the Envoy.
func (p *Prober) Forget(node string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.proven, node)
	p.forgot++
}

// awaitWarm waits until none of a node's upstreams and listeners is warming. It fails if ctx ends first.
func (p *Prober) awaitWarm(ctx context.Context, node string) error {
	for wait := firstRetry; ; wait = min(2*wait, lastRetry) {
		n, err := p.Warming(ctx, node)
		if err == nil && n == 0 {
			return nil
		}
		if err == nil {
			err = fmt.Errorf("%d upstreams and listeners are warming", n)
		}
		if !sleep(ctx, wait) {
			return fmt.Errorf("node %s: %w", node, err)
		}
	}
}

// question is one check over one connection. It checks the certificate of a chain, the sentinel of its route table, or both.
// With neither, it checks only that the port accepts connections.
type question struct {
	cache.Front
	parts []part // that a right answer proves
	// certificates are the digests of which the chain is to present one.
	certificates []ledger.Digest
	// sentinel is what the table's sentinel is to answer, "" if it is not asked.
	sentinel string
	// unmarked asks the sentinel as any client would, without envoy.ProbeHeader.
	unmarked bool
	// err is the error of the last try, unless that was cut short and an earlier one was not.
	err error
	// cutShort means that the last try ended with its context, which says nothing of the Envoy.
	cutShort bool
}

func (q *question) chain() part { return part{q.Listener, q.Chain} }

// tcp reports whether the chain leads to an upstream without reading HTTP.
func (q *question) tcp() bool { return q.Table == "" }

// try sends the probe once, for at most tryLimit, expecting one of the given certificates, and stores the outcome in q.
func (q *question) try(ctx context.Context, host string, certificates []ledger.Digest) {
	limited, cancel := context.WithTimeout(ctx, tryLimit)
	defer cancel()
	q.certificates = certificates
	err := q.ask(limited, host)
	q.cutShort = err != nil && expired(ctx)
	if !q.cutShort || q.err == nil {
		q.err = err
	}
	q.unmarked = q.unmarked || errors.Is(err, errDraining)
}

// expired reports whether ctx has ended or its deadline has passed. A connection with that deadline may fail just before
// ctx.Err says so.
func expired(ctx context.Context) bool {
	end, limited := ctx.Deadline()
	return ctx.Err() != nil || limited && !time.Now().Before(end)
}

// dial connects to a filter chain's port, and sends a PROXY header if the listener expects one. host is as in
// Prober.Reach.
func dial(ctx context.Context, f cache.Front, host string) (net.Conn, error) {
	if host == "" {
		host = f.Address
		if a, err := netip.ParseAddr(host); err == nil && a.IsUnspecified() {
			host = "127.0.0.1"
			if a.Is6() {
				host = "::1"
			}
		}
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(int(f.Port))))
	if err == nil && f.ProxyProtocol {
		if _, err := io.WriteString(conn, "PROXY UNKNOWN\r\n"); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
	}
	return conn, err
}

// ask sends the probe once and returns an error unless the answer is right. It opens a new connection, because an older one
// would be served by the version of the listener that accepted it.
func (q *question) ask(ctx context.Context, host string) error {
	conn, err := dial(ctx, q.Front, host)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Errorf("%w: %w", errNoListener, err)
	} else if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // the answer is read by then

	// conn may become a TLS connection just as the context ends.
	tcp := conn
	stop := context.AfterFunc(ctx, func() { _ = tcp.Close() })
	defer stop()
	if q.TLS {
		var leaf ledger.Digest
		c := tls.Client(conn, &tls.Config{
			// The prober compares only the digest of the certificate. Verifying it is up to real clients.
			ServerName: q.ServerName, InsecureSkipVerify: true, NextProtos: []string{"http/1.1"},
			MinVersion: tls.VersionTLS10, CipherSuites: allCiphers, // whatever the chain is restricted to
			VerifyPeerCertificate: func(chain [][]byte, _ [][]*x509.Certificate) error {
				leaf = ledger.DigestOf(chain[0])
				return nil
			},
		})
		// A chain that wants a certificate of the client may end the handshake once
		// it has presented its own.
		if err := c.HandshakeContext(ctx); err != nil && (leaf.IsZero() || !q.ClientCert) {
			if unanswered(err) {
				return fmt.Errorf("the TLS handshake for %q gets no answer: %w", q.ServerName, err)
			}
			return fmt.Errorf("%w for %q: %w", errHandshake, q.ServerName, err)
		}
		if len(q.certificates) > 0 && !slices.Contains(q.certificates, leaf) {
			return fmt.Errorf("%w for %q: it presents certificate %s, want %s", errHandshake, q.ServerName, leaf.Short(), q.certificates[0].Short())
		}
		conn = c
	}
	if q.sentinel == "" {
		if q.TLS {
			return nil
		}
		return askSettings(conn)
	}
	got, err := q.askSentinel(conn)
	if err == nil && got != q.sentinel {
		return fmt.Errorf("%w (%.12s, want %.12s)", errStale, got, q.sentinel)
	}
	return err
}

// unanswered reports whether a handshake ended because the connection did, and not because of
// something that the server sent.
func unanswered(err error) bool {
	ends := []error{io.EOF, io.ErrUnexpectedEOF, net.ErrClosed, syscall.ECONNRESET, syscall.EPIPE, context.Canceled, context.DeadlineExceeded}
	return slices.ContainsFunc(ends, func(end error) bool { return errors.Is(err, end) })
}

// allCiphers lists every cipher suite that Go knows, so that a probe can shake hands with any filter chain.
var allCiphers = func() (ids []uint16) {
	for _, s := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		ids = append(ids, s.ID)
	}
	return ids
}()

// askSentinel returns what the sentinel of a route table answers.
func (q *question) askSentinel(conn net.Conn) (string, error) {
	request := "GET / HTTP/1.1\r\nHost: " + envoy.SentinelHost(q.Table) + "\r\nConnection: close\r\n"
	if !q.unmarked {
		request += envoy.ProbeHeader + ": 1\r\n"
	}
	if _, err := io.WriteString(conn, request+"\r\n"); err != nil {
		return "", err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }()
	b, err := io.ReadAll(io.LimitReader(resp.Body, 4096))
	if err != nil {
		return "", err
	}
	if resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("x-envoy-immediate-health-check-fail") != "" {
		return "", errDraining
	}
	if resp.StatusCode != http.StatusOK {
		return "", statusError(resp.StatusCode)
	}
	return strings.TrimSpace(string(b)), nil
}

// sleep waits for d and returns true, or returns false as soon as ctx ends.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
