package gossip_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/internal/loopback"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/xds/gossip"
)

var oldKey, newKey = bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)

// store has pieces by their digests.
type store struct{ sync.Map }

func (s *store) Manifest(fp projector.Fingerprint) ([]byte, error) { return s.Chunk(ledger.Digest(fp)) }

func (s *store) Chunk(d ledger.Digest) ([]byte, error) {
	if b, ok := s.Load(d); ok {
		return b.([]byte), nil
	}
	return nil, errors.New("not here")
}

// world is a hub with the edges of one network.
type world struct {
	rings []projector.RingTarget // of new targets
	testing.TB
	authority *pki.Authority
	network   *loopback.Network
	author    decision.Author
	refresh   time.Duration
	skew      time.Duration // of the hub's clock
	seeds     []string      // besides the first member
	members   []*member
	hub       store
	down      atomic.Bool
	sent      atomic.Int64 // bytes, by the hub
}

func newWorld(tb testing.TB) *world {
	w := &world{TB: tb, network: testbed.Loopback(tb), refresh: 100 * time.Millisecond}
	w.author = decision.Author{Instance: rand.Text()[:16], Term: 1, Previous: map[string]ledger.Digest{}}
	var err error
	w.authority, err = pki.Init(filepath.Join(tb.TempDir(), "pki"))
	w.must(err)
	return w
}

// address returns that of the nth member, from 1.
func (w *world) address(n int) string { return w.network.IP(n) + ":7946" }

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) until(what string, ok func() bool) {
	w.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(3 * time.Minute); !ok(); <-tick.C {
		if time.Now().After(deadline) {
			w.Fatalf("waited until %s", what)
		}
	}
}

func (w *world) Manifest(ctx context.Context, fp projector.Fingerprint) ([]byte, error) {
	return w.Chunk(ctx, ledger.Digest(fp))
}

func (w *world) Chunk(_ context.Context, d ledger.Digest) ([]byte, error) {
	if w.down.Load() {
		return nil, errors.New("the hub is down")
	}
	b, err := w.hub.Chunk(d)
	w.sent.Add(int64(len(b)))
	return b, err
}

// target returns the next target, whose snapshot the hub has.
func (w *world) target(fleet string) projector.SignedTarget {
	r := projector.NewResource("upstream", []byte(strings.Repeat(rand.Text(), 100)))
	snapshot := projector.EmptySnapshot().With([]projector.Update{{Type: projector.Upstreams, Name: "upstream", Resource: &r}})
	w.hub.Store(ledger.Digest(snapshot.Fingerprint()), snapshot.Manifest())
	for c := range snapshot.Chunks() {
		w.hub.Store(c.Digest(), c.Encode())
	}
	w.author.NextN++
	n := w.author.NextN
	_, b, err := w.author.Encode(decision.Decision{Scope: fleet, Name: projector.TargetDecision, Actor: decision.HubActor, Body: projector.Target{
		Fleet: ledger.FleetName(fleet), Generation: n, Revision: n, Fingerprint: snapshot.Fingerprint(), Why: "rollout",
		Order: time.Now().UnixMicro(), Rings: w.rings,
	}}, ledger.Position(n), time.Now().Add(w.skew))
	w.must(err)
	t, err := projector.OpenTarget(ledger.Sign(b, ledgertest.Key("hub")), ledger.Position(n), ledgertest.Public("hub"))
	w.must(err)
	return t
}

type member struct {
	*gossip.Pool
	store
	metrics *prometheus.Registry
	keys    atomic.Pointer[[][]byte]
	reads   atomic.Int64 // of the keys
	stop    func()
}

func (m *member) counter(name string) (n float64) {
	families, _ := m.metrics.Gather()
	for _, f := range families {
		if f.GetName() == "chancery_gossip_"+name+"_total" {
			n = f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	return n
}

func (w *world) keeper(name string) *pki.Keeper {
	c, err := w.authority.Issue(pki.Edge, name, nil, time.Hour)
	w.must(err)
	k, err := pki.Hold(c, time.Now)
	w.must(err)
	return k
}

// add starts an edge whose seed is the first one.
func (w *world) add(pool string, keys ...[]byte) *member {
	return w.addAs(pool, len(w.members)+1, keys...)
}

func (w *world) addAs(pool string, instance int, keys ...[]byte) *member {
	m := &member{metrics: prometheus.NewRegistry()}
	m.keys.Store(&keys)
	w.members = append(w.members, m)
	name := fmt.Sprint(pool, "/", instance)
	var err error
	m.Pool, err = gossip.Listen(gossip.Config{
		Network: gossip.Network{
			Address: netip.MustParseAddrPort(w.address(len(w.members))), Seeds: append([]string{w.network.IP(1) + ":7946"}, w.seeds...),
			Keeper: w.keeper(pool), Refresh: w.refresh,
			Keys: func() ([][]byte, error) { m.reads.Add(1); return *m.keys.Load(), nil },
		},
		Name: name, Hub: ledgertest.Public("hub"), Origin: w, Store: &m.store, Metrics: m.metrics, Log: slog.New(slog.DiscardHandler),
		Fleet: func() ledger.FleetName { return "east" },
		Relay: func(ctx context.Context, kind string, b []byte) ([]byte, error) {
			if kind == "endless" {
				<-ctx.Done()
			}
			return fmt.Appendf(nil, "%s %s", kind, b), nil
		},
	})
	w.must(err)
	ctx, cancel := context.WithCancel(w.Context())
	ended := make(chan error, 1)
	go func() { ended <- m.Run(ctx) }()
	m.stop = sync.OnceFunc(func() { cancel(); w.must(<-ended) })
	w.Cleanup(m.stop)
	w.refreshed(m, 1)
	return m
}

// refreshed waits until a member has read its keys n times.
func (w *world) refreshed(m *member, n int64) {
	w.until("the keys are read", func() bool { return m.reads.Load() >= n })
}

// pool starts edges that know each other.
func (w *world) pool(n int) []*member {
	for range n {
		w.add("east", oldKey)
	}
	for _, m := range w.members {
		w.until("all know each other", func() bool { return m.Members() == n })
	}
	return w.members
}

// take does what an edge does with a target, and returns the size of its snapshot.
func (m *member) take(ctx context.Context, t projector.SignedTarget) (size int, err error) {
	manifest, err := m.Pool.Manifest(ctx, t.Target.Fingerprint)
	if err != nil {
		return 0, err
	}
	if _, err = projector.Assemble(manifest, t.Target.Fingerprint, func(d ledger.Digest) (*projector.Chunk, error) {
		b, err := m.Pool.Chunk(ctx, d)
		if err != nil {
			return nil, err
		}
		size += len(b)
		m.Store(d, b)
		return projector.DecodeChunk(b, d)
	}); err != nil {
		return 0, err
	}
	m.Store(ledger.Digest(t.Target.Fingerprint), manifest)
	m.Accept(t)
	return size + len(manifest), nil
}

func (w *world) take(m *member, t projector.SignedTarget) (size int) {
	w.Helper()
	w.until("a snapshot is fetched", func() bool { size, _ = m.take(w.Context(), t); return size > 0 })
	return size
}

func (w *world) hears(m *member, t projector.SignedTarget) {
	w.Helper()
	w.until(fmt.Sprint("an edge hears of generation ", t.Target.Generation), func() bool { return reflect.DeepEqual(m.Heard().Target, t.Target) })
}

func TestWithoutTheHub(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	edges, target := w.pool(2), w.target("east")
	w.take(edges[0], target)
	w.down.Store(true)
	for _, m := range []*member{edges[1], w.add("east", oldKey)} {
		w.hears(m, target)
		w.take(m, target)
	}
	w.until("a peer relays", func() bool {
		answer, _ := edges[1].Relay(t.Context(), "question", []byte("x"))
		return string(answer) == "question x"
	})
	edges[1].stop()
	w.until("an edge has left", func() bool { return edges[0].Members() == 2 })
}

func TestTheHubSendsEachPieceOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	edges := w.pool(5)
	w.until("a round goes without a slow peer", func() bool {
		target, size := w.target("east"), 0
		w.sent.Store(0)
		for _, m := range edges {
			size = w.take(m, target)
		}
		return w.sent.Load() <= int64(size)
	})
}

func TestAPeerSendsWrongBytes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	edges, target := w.pool(2), w.target("east")
	for d := range w.hub.Range {
		edges[0].Store(d, []byte("wrong"))
	}
	edges[0].Accept(target)
	w.hears(edges[1], target)
	_, err := edges[1].take(t.Context(), target)
	w.must(err)
}

func TestARefusedTargetIsNotPassedOn(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	edges, bad := w.pool(3), w.target("east")
	w.take(edges[0], bad)
	w.hears(edges[2], bad)
	edges[1].Refuse(bad)
	w.hears(edges[2], projector.SignedTarget{})
	edges[2].Refuse(w.target("east"))                      // which does not make it forget the first
	w.must(edges[2].Merge(gossip.Accepted("east/1", bad))) // replayed
	if edges[2].Heard().Position != 0 {
		t.Error("a refused target came back")
	}
	good := w.target("east")
	w.take(edges[0], good)
	w.hears(edges[2], good)
}

func TestBadMessages(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	m, old, target, forged := w.add("east", oldKey), w.target("east"), w.target("east"), w.target("east")
	w.must(m.Merge(gossip.Accepted("x", target)))
	w.must(m.Merge(gossip.Accepted("x", old)))
	bomb := gossip.Accepted(strings.Repeat("x", 1<<20), forged)
	forged.Record = ledger.Sign(forged.Record.Event, ledgertest.Key("somebody"))
	for name, b := range map[string][]byte{
		"empty": nil, "cut": bomb[:40], "newer": {2}, "bomb": bomb, "forged": gossip.Accepted("x", forged),
		"of another fleet": gossip.Accepted("x", w.target("west")),
	} {
		if m.Merge(b) == nil {
			t.Errorf("%s: no error", name)
		}
	}
	if got := m.Heard().Target; !reflect.DeepEqual(got, target.Target) {
		t.Errorf("heard %+v, want %+v", got, target.Target)
	}
}

func TestTargetsWithRings(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	edges := w.pool(4)
	name := func() string { return strings.ToLower(rand.Text() + rand.Text() + rand.Text())[:63] }
	for n := range projector.MaxRings - 1 {
		ring := projector.RingTarget{Name: fmt.Sprint("canary-", n), Revision: 1 << 20, Fingerprint: projector.Fingerprint(ledger.DigestOf([]byte(name())))}
		if ring.MaxRank = 1 << 31; n >= 3 {
			ring.Name, ring.Labels = name(), (name() + "=" + name())[:80]
		}
		w.rings = append(w.rings, ring)
		target := w.target("east")
		if bytes := len(gossip.Accepted("east/"+name(), target)); n < 3 && bytes > 1000 {
			t.Errorf("a target with %d ordinary rings has %d bytes, and does not fit into a packet", n+1, bytes)
		}
		edges[0].Accept(target)
		w.hears(edges[1], target)
	}
}

func TestKeysAndStrangers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	edges := w.pool(2)
	for _, keys := range [][][]byte{{oldKey, newKey}, {newKey, oldKey}, {newKey}} {
		for _, m := range edges {
			m.keys.Store(&keys)
			w.refreshed(m, m.reads.Load()+2)
			target := w.target("east")
			edges[0].Accept(target)
			w.hears(edges[1], target)
		}
	}
	strangers := map[string]*member{"an old key": w.add("east", oldKey), "no key": w.add("east"), "another pool": w.add("west", newKey)}
	for name, m := range strangers {
		w.refreshed(m, 3)
		if m.Members() != 1 || m.Heard().Position != 0 {
			t.Errorf("an edge with %s joined", name)
		}
	}
	if len(strangers["no key"].Problems()) != 1 {
		t.Error("an edge without a key does not say so")
	}
	strangers["an old key"].keys.Store(&[][]byte{newKey})
	w.hears(strangers["an old key"], edges[1].Heard())

	for name, want := range map[string]int{"east": http.StatusOK, "west": http.StatusForbidden} {
		client := http.Client{Transport: &http.Transport{TLSClientConfig: w.keeper(name).ClientTLS(pki.Edge), DisableKeepAlives: true}}
		resp, err := client.Post("https://"+w.network.IP(1)+":7947/v1/relay/status", "", nil)
		w.must(err)
		w.must(resp.Body.Close())
		if resp.StatusCode != want {
			t.Errorf("the certificate of %s: status %d, want %d", name, resp.StatusCode, want)
		}
	}
}

func TestAForkIsReported(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	edges := w.pool(3)
	for i, m := range edges[:2] {
		signed, err := ledger.SignCheckpoint(ledger.Checkpoint{Origin: ledger.CheckpointOrigin("test"), Size: 7, Root: ledger.Digest{byte(i)}}, ledgertest.Key("hub"))
		w.must(err)
		m.Witness(signed)
		if got := len(m.Problems()); i == 0 && got > 0 {
			t.Errorf("one checkpoint: %q", m.Problems())
		}
	}
	w.until("the third edge reports it", func() bool { return strings.Contains(fmt.Sprint(edges[2].Problems()), "two ledgers of 7 records") })
}

func TestAForkBetweenSizesIsReported(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	sign := func(size ledger.Position, root tlog.Hash) []byte {
		signed, err := ledger.SignCheckpoint(ledger.Checkpoint{Origin: ledger.CheckpointOrigin("test"), Size: size, Root: ledger.Digest(root)}, ledgertest.Key("hub"))
		w.must(err)
		return signed
	}
	edges, first, rewritten, second := w.pool(3), tlog.Hash{1}, tlog.Hash{2}, tlog.Hash{3}
	edges[2].Witness(sign(1, first))
	for forks, leaf := range []tlog.Hash{first, rewritten} {
		m := edges[forks]
		w.until("a peer wants a proof", func() bool { return len(m.Unproven()) == 1 })
		m.Audit(sign(2, tlog.NodeHash(leaf, second)), ledger.Proofs{1: {second}})
		if len(m.Problems()) != forks || len(m.Unproven()) > 0 {
			t.Errorf("want %d forks: %q; unproven: %v", forks, m.Problems(), m.Unproven())
		}
	}
}
