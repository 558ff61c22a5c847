package group_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/consensus"
	"github.com/chancery-dev/chancery/ledger/group"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
)

const patience = time.Minute

// hub runs a member on a real ledger file, and opens the file again when that is replaced.
type hub struct {
	t       *testing.T
	name    string
	dir     string
	crashes atomic.Int32 // how many more times it stops before it has installed a copy of the ledger
	running atomic.Pointer[running]
	stop    func() error // returns why it has stopped
}

type running struct {
	*group.Member
	store *boltstore.Store
}

func options() boltstore.Options {
	return boltstore.Options{Hub: ledgertest.Public("hub"), Key: ledgertest.Key("hub"), Install: "test", MapBytes: 64 << 20, SegmentBytes: 4 << 10}
}

// newHubs returns hubs that do not run yet, and their URLs.
func newHubs(t *testing.T, names ...string) ([]*hub, map[string]string) {
	var hubs []*hub
	urls := map[string]string{}
	for _, name := range names {
		h := &hub{t: t, name: name, dir: t.TempDir(), stop: func() error { return nil }}
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if m := h.running.Load(); m != nil {
				m.Handler().ServeHTTP(w, r)
				return
			}
			http.Error(w, "stopped", http.StatusBadGateway)
		}))
		t.Cleanup(server.Close)
		t.Cleanup(func() { h.mustStop() })
		urls[name] = server.URL
		hubs = append(hubs, h)
	}
	return hubs, urls
}

func (h *hub) mustStop() {
	if err := h.stop(); err != nil {
		h.t.Errorf("%s: %v", h.name, err)
	}
}

func (h *hub) start(urls map[string]string) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		err := group.ErrReplaced
		for errors.Is(err, group.ErrReplaced) {
			err = h.run(ctx, urls)
		}
		done <- err
	}()
	var once sync.Once
	h.stop = func() (err error) {
		once.Do(func() { cancel(); err = <-done })
		return err
	}
}

func (h *hub) run(ctx context.Context, urls map[string]string) error {
	store, err := boltstore.Open(filepath.Join(h.dir, "ledger.db"), options())
	if err != nil {
		return err
	}
	peers, beside := maps.Clone(urls), filepath.Join(h.dir, "beside")
	delete(peers, h.name)
	m, err := group.New(group.Config{
		Name: h.name, Store: store, Peers: peers, Client: http.DefaultClient, Verify: verify, Online: func() bool { return true },
		Beside: beside, Belonging: func() ([]string, error) { return filepath.Glob(filepath.Join(beside, "*")) },
		Logger: slog.New(slog.NewTextHandler(h.t.Output(), nil)).With(slog.String("on", h.name)),
	})
	if err = errors.Join(err, os.MkdirAll(beside, 0o700)); err != nil {
		return errors.Join(err, store.Close())
	}
	h.running.Store(&running{m, store})
	err = m.Run(ctx)
	h.running.Store(nil)
	if errors.Is(err, group.ErrReplaced) && h.crashes.Add(-1) >= 0 {
		return errors.Join(err, store.Close())
	}
	if err := errors.Join(store.Close(), m.Install()); err != nil {
		return err
	}
	return err
}

func verify(ctx context.Context, path, _ string) (ledger.Position, ledger.Digest, error) {
	s, err := boltstore.Open(path, options())
	if err != nil {
		return 0, ledger.Digest{}, err
	}
	root, err := s.Root(s.Size())
	return s.Size(), root, errors.Join(err, s.Verify(ctx, nil), s.Close())
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !done(); {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain for %s", what)
		}
		<-time.After(10 * time.Millisecond)
	}
}

// record appends records through whichever hub leads, and waits until all hubs have the same ledger and a vote.
func record(t *testing.T, hubs []*hub, records ...ledger.Incoming) (leader *hub) {
	t.Helper()
	var size ledger.Position
	var root ledger.Digest
	await(t, "a leader to record", func() bool {
		return slices.ContainsFunc(hubs, func(h *hub) bool {
			m := h.running.Load()
			if m == nil || m.Append(t.Context(), records) != nil {
				return false
			}
			leader, size = h, m.store.Size()
			root, _ = m.store.Root(size)
			return true
		})
	})
	for _, h := range hubs {
		await(t, h.name+" to have the ledger and a vote", func() bool {
			m := h.running.Load()
			if m == nil {
				return false
			}
			got, _ := m.store.Root(size)
			s := m.Status()
			own := s.Replicas[slices.IndexFunc(s.Replicas, func(r consensus.Replica) bool { return r.Own })]
			return got == root && own.Voter && s.Unready == ""
		})
	}
	return leader
}

func opening() ([]ledger.Incoming, *ledgertest.Collector) {
	east := ledgertest.NewCollector("east")
	return append(ledgertest.Opening(ledgertest.NewHub(), "one", "east"), east.Begin()), east
}

func TestTheLeaderLosesItsDisk(t *testing.T) {
	t.Parallel()
	hubs, urls := newHubs(t, "a", "b", "c")
	for _, h := range hubs {
		h.start(urls)
	}
	first, east := opening()
	lost := record(t, hubs, first...)
	lost.mustStop()
	record(t, slices.DeleteFunc(slices.Clone(hubs), func(h *hub) bool { return h == lost }), east.Put("web", "1"))
	lost.dir = t.TempDir()
	lost.crashes.Store(1)
	lost.start(urls)
	record(t, hubs, east.Put("web", strings.Repeat("large", 100_000)))
	if size := lost.running.Load().store.Size(); size != 6 {
		t.Errorf("%d records, want 6", size)
	}
}

// TestOneThreeOne adds hubs to one that has dropped payloads, and then hands over to one of the new ones.
func TestOneThreeOne(t *testing.T) {
	t.Parallel()
	hubs, urls := newHubs(t, "a", "b", "c")
	a, b := hubs[0], hubs[1]
	a.start(nil)
	records, east := opening()
	for i := range 100 {
		records = append(records, east.Put("web", fmt.Sprint(i)))
	}
	record(t, hubs[:1], records...)
	store := a.running.Load().store
	root, _ := store.Root(store.Size())
	note, err := ledger.SignCheckpoint(ledger.Checkpoint{Origin: ledger.CheckpointOrigin("test"), Size: store.Size(), Root: root}, ledgertest.Key("hub"))
	if err = errors.Join(err, store.SaveCheckpoint(note), os.WriteFile(filepath.Join(a.dir, "beside", "state"), []byte("objects"), 0o600)); err != nil {
		t.Fatal(err)
	}
	dropped, err := store.Drop(t.Context(), store.Size(), nil)
	if dropped == 0 || err != nil {
		t.Fatalf("%d payloads dropped, %v", dropped, err)
	}

	a.mustStop()
	for _, h := range hubs {
		h.start(urls)
	}
	record(t, hubs, east.Put("web", "three"))
	state, err := os.ReadFile(filepath.Join(b.dir, "beside", "state"))
	if n, _ := b.running.Load().store.Dropped(); n != dropped || string(state) != "objects" {
		t.Errorf("b has %d dropped payloads and the file %q, %v; want %d and that of a", n, state, err, dropped)
	}

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := b.running.Load().Handover(ctx); err != nil {
		t.Fatal(err)
	}
	for _, h := range hubs {
		h.mustStop()
	}
	b.start(nil)
	record(t, hubs[1:2], east.Put("web", "one"))
	if size, want := b.running.Load().store.Size(), len(records)+2; int(size) != want {
		t.Errorf("%d records, want %d", size, want)
	}
}

// TestARestoredLedgerIsNotOverwritten restores, on one hub, a ledger that the running group has never had.
func TestARestoredLedgerIsNotOverwritten(t *testing.T) {
	t.Parallel()
	hubs, urls := newHubs(t, "a", "b")
	a, b := hubs[0], hubs[1]
	a.start(nil)
	first, _ := opening()
	record(t, hubs[:1], first...)
	a.mustStop()
	a.start(urls)
	store, err := boltstore.Open(filepath.Join(b.dir, "ledger.db"), options())
	if err != nil {
		t.Fatal(err)
	}
	ledgertest.MustAppend(t, store, ledgertest.Opening(ledgertest.NewHub(), "another")...)
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := b.run(ctx, urls); !errors.Is(err, ledger.ErrOtherRoot) {
		t.Errorf("b stopped with %v, want another root", err)
	}
}

func TestBadMessagesAreRefused(t *testing.T) {
	t.Parallel()
	hubs, urls := newHubs(t, "a", "b")
	for _, h := range hubs {
		h.start(urls)
	}
	first, east := opening()
	record(t, hubs, first...)
	own := hubs[0].running.Load().Status().Group
	for _, c := range []struct {
		group, from, body string
		want              int
	}{
		{"another", "b", "", http.StatusConflict},
		{own, "stranger", "", http.StatusConflict},
		{own, "b", "\x05garbage", http.StatusBadRequest},
		{own, "b", "\xff\xff\xff\xff\x7f", http.StatusBadRequest},
		{own, "b", "\x00", http.StatusOK}, // an empty message is for nobody
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, group.Path+"v1/messages", strings.NewReader(c.body))
		r.Header.Set("Chancery-Group", c.group)
		r.Header.Set("Chancery-From", c.from)
		w := httptest.NewRecorder()
		hubs[0].running.Load().Handler().ServeHTTP(w, r)
		if w.Code != c.want {
			t.Errorf("%q: %d %s", fmt.Sprint(c), w.Code, w.Body)
		}
	}
	record(t, hubs, east.Put("web", "1"))
}
