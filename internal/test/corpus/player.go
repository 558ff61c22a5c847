package corpus

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/internal/loopback"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
	"github.com/chancery-dev/chancery/xds"
)

// A Player is one edge and its Envoy. It serves one configuration after the other by delta ADS, as the next target of its
// fleet.
type Player struct {
	edge     *xds.Edge
	key      ed25519.PrivateKey
	source   *memory
	results  chan projector.EnvoyResult
	target   uint64 // generation
	answered []projector.Update
}

// StartPlayer starts a Player, which ends with the test.
func StartPlayer(t testing.TB) *Player {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// Socket paths are short; those of test folders are not.
	dir, err := os.MkdirTemp("", "corpus-") //nolint:usetesting // as said
	must(err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	public, private, err := ed25519.GenerateKey(nil)
	must(err)
	p := &Player{key: private, source: &memory{}, results: make(chan projector.EnvoyResult, 64)}
	store, err := xds.OpenStore(filepath.Join(dir, "edge"), public)
	must(err)
	ctx, end := context.WithCancel(context.WithoutCancel(t.Context()))
	p.edge, err = xds.NewEdge(xds.EdgeOptions{
		Name: "edge", Fleet: federation.DefaultFleet, Hub: public,
		Source: p.source, Store: store, Prober: &xds.Prober{}, Log: slog.New(slog.DiscardHandler),
		OnResult: func(v projector.EnvoyResult) {
			select {
			case p.results <- v:
			case <-ctx.Done():
			}
		},
	})
	must(err)
	socket := filepath.Join(dir, "x", "xds.sock")
	l, err := xds.ListenUnix(socket)
	must(err)
	var running sync.WaitGroup
	running.Go(func() {
		if err := errors.Join(p.edge.Run(ctx), store.Close()); err != nil {
			t.Error(err)
		}
	})
	running.Go(func() { _ = xds.Serve(ctx, xds.Endpoint{Listener: l, Registry: xds.Only(p.edge.Cache(), "envoy")}) })
	t.Cleanup(func() {
		end()
		running.Wait()
	})
	network, err := loopback.Claim()
	must(err)
	t.Cleanup(func() { _ = network.Close() })
	const adminPort = 9901
	bootstrap, err := envoy.BootstrapADS(envoy.ADSOptions{
		NodeID: "envoy", NodeCluster: "corpus", Socket: socket, Admin: envoy.Admin{Address: network.IP(1), Port: adminPort},
	})
	must(err)
	// Until it has a target the edge has nothing to say, and Envoy would wait for it.
	must(p.offer(projector.EmptySnapshot()))
	e, err := StartEnvoy(t.Context(), testbed.Envoy(t), bootstrap, fmt.Sprintf("%s:%d", network.IP(1), adminPort), dir)
	must(err)
	t.Cleanup(func() {
		if t.Failed() {
			log, err := os.ReadFile(filepath.Join(dir, "envoy.log"))
			t.Logf("envoy said (%v):\n%s", err, log[max(0, len(log)-8<<10):])
		}
		e.Stop()
	})
	return p
}

// Play serves a configuration on a Stage, and returns when that is proved.
func (p *Player) Play(ctx context.Context, c Config, stage *Stage) error {
	s, answers, err := c.on(stage)
	if err != nil {
		return err
	}
	updates := slices.Clone(answers)
	for _, u := range p.answered { // what only the case before had
		if !slices.ContainsFunc(answers, func(o projector.Update) bool { return o.Type == u.Type && o.Name == u.Name }) {
			updates = append(updates, projector.Update{Type: u.Type, Name: u.Name})
		}
	}
	p.edge.Answer(updates...)
	p.answered = answers
	if err := p.offer(s); err != nil {
		return err
	}
	return p.served(ctx)
}

// offer gives the edge the next target.
func (p *Player) offer(s *projector.Snapshot) error {
	p.target++
	p.source.newest.Store(s)
	author := decision.Author{Term: 1, Instance: "corpus", NextN: p.target, Previous: map[string]ledger.Digest{}}
	_, b, err := author.Encode(decision.Decision{
		Scope: string(federation.DefaultFleet), Name: projector.TargetDecision,
		Body: projector.Target{Fleet: federation.DefaultFleet, Generation: p.target, Revision: p.target, Fingerprint: s.Fingerprint(), Why: "rollout"},
	}, ledger.Position(p.target), time.Unix(1_700_000_000, 0))
	if err != nil {
		return err
	}
	target, err := projector.OpenTarget(ledger.Sign(b, p.key), ledger.Position(p.target+1), p.key.Public().(ed25519.PublicKey))
	if err != nil {
		return err
	}
	return p.edge.Offer(target)
}

// served waits until the edge has proved its newest target.
func (p *Player) served(ctx context.Context) error {
	limit := time.After(time.Minute)
	last := "it has said nothing"
	for {
		select {
		case v := <-p.results:
			switch {
			case v.Generation != p.target:
			case v.Kind == projector.Served:
				return nil
			case v.Kind == projector.Nacked:
				return fmt.Errorf("refused by Envoy: %s %v: %s", v.Type, v.Resources, v.Message)
			default:
				last = string(v.Kind) // and not proved yet
			}
		case <-limit:
			return fmt.Errorf("not proved to be served within a minute; last result: %s", last)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// A Config is a snapshot with the answers to its needs.
type Config struct {
	Snapshot  *projector.Snapshot
	Endpoints map[string]ir.Endpoints
	Secrets   map[string]ir.Secret
	Uses      map[string]ir.SecretUse // of the Secrets
}

// on returns the snapshot and the answers, with all addresses turned towards the stage.
func (c Config) on(stage *Stage) (*projector.Snapshot, []projector.Update, error) {
	var updates, answers []projector.Update
	for _, t := range []projector.ResourceType{projector.Upstreams, projector.Listeners} {
		for r := range c.Snapshot.All(t) {
			m, err := envoy.Message(r, t)
			if err != nil {
				return nil, nil, err
			}
			turned, err := stage.Rewrite(m)
			if err != nil {
				return nil, nil, err
			}
			u := projector.Update{Type: t, Name: r.Name}
			if turned != nil {
				b, err := proto.MarshalOptions{Deterministic: true}.Marshal(turned)
				if err != nil {
					return nil, nil, err
				}
				changed := projector.NewResource(r.Name, b)
				u.Resource = &changed
			}
			updates = append(updates, u)
		}
	}
	for name, e := range c.Endpoints {
		e.Addresses = slices.Clone(e.Addresses) // answers share them
		for i, a := range e.Addresses {
			backend, err := stage.Backend(a.IP, int(a.Port))
			if err != nil {
				return nil, nil, err
			}
			host, port, err := net.SplitHostPort(backend)
			if err != nil {
				return nil, nil, err
			}
			n, err := strconv.ParseUint(port, 10, 16)
			if err != nil {
				return nil, nil, err
			}
			e.Addresses[i].IP, e.Addresses[i].Port = host, uint32(n)
		}
		r, err := envoy.Endpoints(e)
		if err != nil {
			return nil, nil, err
		}
		answers = append(answers, projector.Update{Type: projector.EndpointNeeds, Name: name, Resource: &r})
	}
	for name, s := range c.Secrets {
		if s.Chain == nil && s.CA == nil && s.Keys == nil {
			continue
		}
		r, err := envoy.Secret(s, c.Uses[name])
		if err != nil {
			return nil, nil, err
		}
		answers = append(answers, projector.Update{Type: projector.SecretNeeds, Name: name, Resource: &r})
	}
	return c.Snapshot.With(updates), answers, nil
}

// memory is a hub's snapshot store with one snapshot.
type memory struct {
	newest atomic.Pointer[projector.Snapshot]
}

// Manifest returns the snapshot's manifest.
func (m *memory) Manifest(context.Context, projector.Fingerprint) ([]byte, error) {
	return m.newest.Load().Manifest(), nil
}

// Chunk returns a chunk of the snapshot.
func (m *memory) Chunk(_ context.Context, d ledger.Digest) ([]byte, error) {
	for c := range m.newest.Load().Chunks() {
		if c.Digest() == d {
			return c.Encode(), nil
		}
	}
	return nil, fmt.Errorf("no chunk %s", d.Short())
}
