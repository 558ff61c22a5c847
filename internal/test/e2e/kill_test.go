package e2e_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// witness follows the history over the API for as long as it answers, and keeps
// what it was told is recorded.
type witness struct {
	mu   sync.Mutex
	seen map[uint64]httpapi.Event // guarded by mu
}

// follow follows the running serve until ctx ends or the API is gone.
func (w *witness) follow(ctx context.Context, s *System) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for ctx.Err() == nil {
		if c, err := s.Client(); err == nil {
			// The error says that serve was killed, which is the point.
			_ = c.FollowHistory(ctx, url.Values{}, func(e httpapi.Event) error {
				w.mu.Lock()
				defer w.mu.Unlock()
				w.seen[e.Position] = e
				return nil
			})
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// targets returns the targets that a ledger records, in order.
func targets(t *testing.T, r Record) []projector.Target {
	t.Helper()
	var out []projector.Target
	for _, e := range r.Events {
		if e.Type != ledger.DecisionType(projector.TargetDecision) {
			continue
		}
		d, err := ledger.DecodeDecision(e.Data)
		must(t, err)
		var h projector.Target
		must(t, json.Unmarshal(d.Body, &h))
		out = append(out, h)
	}
	return out
}

// extends fails the test if the ledger does not begin with all that it held
// before.
func extends(t *testing.T, before, now Record) {
	t.Helper()
	if n := eventsLost(t, before, now); n > 0 {
		t.Fatalf("%d of the ledger's %d records are missing or became others; it has %d now", n, len(before.Entries), len(now.Entries))
	}
}

// edgeGeneration returns the generation that the edge would begin with.
func (s *System) edgeGeneration() uint64 {
	s.TB.Helper()
	b, err := os.ReadFile(filepath.Join(s.Data, "edge", "targets.json"))
	if os.IsNotExist(err) {
		return 0
	}
	must(s.TB, err)
	var file struct {
		Current projector.SignedTarget `json:"current"`
	}
	must(s.TB, json.Unmarshal(b, &file))
	authority, err := pki.Open(filepath.Join(s.Data, "pki"))
	must(s.TB, err)
	h, err := projector.OpenTarget(file.Current.Record, file.Current.Position, authority.DecisionKey().Public().(ed25519.PublicKey))
	must(s.TB, err)
	return h.Target.Generation
}

func TestKillUnderLoad(t *testing.T) {
	t.Parallel()
	drill(t, "control plane killed again and again during changes")
	c := newChurn(t)
	c.begin()
	pid := c.EnvoyPID()
	load := c.StartLoad(50, 2, c.steady...)
	count := c.StartLoad(100, 1, c.counter)
	w := &witness{seen: map[uint64]httpapi.Event{}}
	ctx, cancel := context.WithCancel(t.Context())
	var following sync.WaitGroup
	following.Go(func() { w.follow(ctx, c.System) })
	defer following.Wait()
	defer cancel()

	var before Record
	generation := uint64(0)
	var restarted time.Time
	kills := Count(10, 100)
	for k := range kills {
		// A random number of changes, some of them unseen by the serve that is
		// about to die, which may be about to start.
		wait := time.NewTimer(time.Duration(c.rng.IntN(3000)) * time.Millisecond)
		for running := true; running; {
			c.change()
			pause := time.NewTimer(time.Duration(c.rng.IntN(150)) * time.Millisecond)
			select {
			case <-pause.C:
			case <-wait.C:
				running = false
			}
		}
		c.Kill()

		now := c.Ledger()
		extends(t, before, now)
		before = now
		if g := c.edgeGeneration(); g < generation {
			t.Errorf("kill %d: the edge kept generation %d and has %d", k, generation, g)
		} else {
			generation = g
		}
		restarted = time.Now()
		c.Start()
	}
	c.Ready()
	c.settle()
	recovered(t, restarted)
	c.InSync()
	if got := c.EnvoyPID(); got != pid || !alive(pid) {
		t.Errorf("the Envoy was %d and is %d: it was not adopted", pid, got)
	}
	load.Stop()
	served := neverBack(t, count, c.counter)
	count.Stop()
	cancel()
	following.Wait()
	c.Stop()

	final := c.Ledger()
	extends(t, before, final)
	for pos, e := range w.seen {
		if pos > uint64(len(final.Events)) || final.Events[pos-1].ID.String() != e.ID {
			t.Errorf("the API told that position %d is %s; it is not in the ledger", pos, e.ID)
		}
	}
	have := recorded(final)
	for n := range served {
		if !have[n] {
			t.Errorf("version %d of the counter was served and is not in the ledger", n)
		}
	}
	last := uint64(0)
	for _, h := range targets(t, final) {
		if h.Generation <= last {
			t.Errorf("the ledger records generation %d after %d", h.Generation, last)
		}
		last = h.Generation
	}
	if last == 0 || len(w.seen) == 0 || len(served) == 0 {
		t.Errorf("targets %d, events seen %d, versions served %d: nothing was compared", last, len(w.seen), len(served))
	}
	if s := federationState(t, final); s.Fleet(federation.DefaultFleet).Target.Generation != last {
		t.Errorf("the fold of the ledger has generation %d, its newest target is %d", s.Fleet(federation.DefaultFleet).Target.Generation, last)
	}
	t.Logf("kill -9: %d, ledger: %d events, seen over the API before: %d, versions of the counter: %d written, %d served", kills, len(final.Events), len(w.seen), c.count, len(served))
}

// federationState folds the decisions of a ledger.
func federationState(t *testing.T, r Record) *federation.State {
	t.Helper()
	s := federation.NewState()
	for i, e := range r.Events {
		must(t, s.Apply(ledger.Position(i+1), e, r.Entries[i].Record.Event))
	}
	return s
}

// alive reports whether a process runs.
func alive(pid int) bool {
	b, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "stat"))
	if err != nil {
		return false
	}
	i := bytes.LastIndexByte(b, ')')
	return i >= 0 && i+2 < len(b) && b[i+2] != 'Z'
}
