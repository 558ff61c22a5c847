package archive_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/history/archive"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
)

// record is a ledger in memory that several may read.
type record struct {
	mu      sync.Mutex
	memory  *ledger.Memory
	updated chan struct{}
}

func newRecord() *record {
	return &record{memory: ledger.NewMemory(ledgertest.Public("hub")), updated: make(chan struct{})}
}

func (r *record) grow(t *testing.T, ms ...ledger.Incoming) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	for part := range slices.Chunk(ms, ledger.MaxAppend) {
		if _, err := r.memory.Append(t.Context(), part); err != nil {
			t.Fatal(err)
		}
	}
	close(r.updated)
	r.updated = make(chan struct{})
}

func (r *record) Size() ledger.Position {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.memory.Size()
}

func (r *record) Read(from ledger.Position, limit int) ([]ledger.Entry, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.memory.Read(from, limit)
}

func (r *record) Root(size ledger.Position) (ledger.Digest, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.memory.Root(size)
}

func (*record) Dropped() (uint64, error) { return 0, nil }

func (r *record) Updated() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.updated
}

func open(t *testing.T, dir string, r *record) *archive.Archive {
	t.Helper()
	a, err := archive.Open(archive.Options{Dir: dir, Ledger: r, Hub: ledgertest.Public("hub"), Key: ledgertest.Key("hub"), Every: 10, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func files(t *testing.T, dir string) []string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, "*.checkpoint"))
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// TestTheyAreFewAndNear: however long the ledger, there are few, and the newer
// the closer together.
func TestTheyAreFewAndNear(t *testing.T) {
	r, dir := newRecord(), t.TempDir()
	r.grow(t, ledgertest.Story(3000)...)
	a := open(t, dir, r)
	for pos := ledger.Position(10); pos <= r.Size(); pos += 10 {
		if err := a.Make(pos); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(files(t, dir)); n > 24 || n < 8 {
		t.Errorf("%d files", n)
	}
	for _, back := range []ledger.Position{0, 5, 25, 100, 700, 2000} {
		pos := r.Size() - back
		c := a.Base(pos)
		if c == nil || c.Position > pos || pos-c.Position > back+20 {
			t.Errorf("for %d events ago there is %+v", back, c)
		}
	}
	if c := a.Base(5); c != nil {
		t.Errorf("before the first there is %d", c.Position)
	}
	again := open(t, dir, r)
	if c := again.Base(r.Size()); c == nil || r.Size()-c.Position >= 10 {
		t.Errorf("another that opens it has %+v", c)
	}
}

// kept returns an archive with checkpoints at 20 and 40, its ledger and its directory.
func kept(t *testing.T) (*archive.Archive, *record, string) {
	t.Helper()
	r, dir := newRecord(), t.TempDir()
	r.grow(t, ledgertest.Story(60)...)
	a := open(t, dir, r)
	for _, pos := range []ledger.Position{20, 40} {
		if err := a.Make(pos); err != nil {
			t.Fatal(err)
		}
	}
	return a, r, dir
}

func TestANewerFormatIsKept(t *testing.T) {
	_, r, dir := kept(t)
	body := []byte("chancery checkpoint 2\nwhatever it has")
	if err := os.WriteFile(files(t, dir)[1], append(body, ed25519.Sign(ledgertest.Key("hub"), body)...), 0o600); err != nil {
		t.Fatal(err)
	}
	if c := open(t, dir, r).Base(50); c == nil || c.Position != 20 {
		t.Errorf("got %+v, want the checkpoint before it", c)
	}
	if n := len(files(t, dir)); n != 2 {
		t.Errorf("%d files are left, want both", n)
	}
}

// TestWhatIsDamagedIsSetAside: a file that is damaged or of another ledger is not
// given, and the one before is.
func TestWhatIsDamagedIsSetAside(t *testing.T) {
	_, r, dir := kept(t)
	newest := files(t, dir)[1]
	b, err := os.ReadFile(newest)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 4
	if err := os.WriteFile(newest, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if c := open(t, dir, r).Base(50); c == nil || c.Position != 20 {
		t.Errorf("past a damaged one there is %+v", c)
	}
	if n := len(files(t, dir)); n != 1 {
		t.Errorf("%d files are left", n)
	}
	other := newRecord()
	c := ledgertest.NewCollector("east")
	ms := append(ledgertest.Opening(ledgertest.NewHub(), "one", "west", "east"), c.Begin())
	for range 40 {
		ms = append(ms, c.Put("x", "y"))
	}
	other.grow(t, ms...)
	if c := open(t, dir, other).Base(other.Size()); c != nil {
		t.Errorf("another ledger is given %d", c.Position)
	}
	if n := len(files(t, dir)); n != 0 {
		t.Errorf("%d files of another ledger are left", n)
	}
	aside := filepath.Join(dir, "*.damaged-1")
	if found, _ := filepath.Glob(aside); len(found) != 2 {
		t.Errorf("set aside are %q, want both", found)
	}

	// They have the contents of old versions, which must not outlast the payloads.
	if _, err := open(t, dir, r).Retain(30); err != nil {
		t.Fatal(err)
	}
	if found, _ := filepath.Glob(aside); !slices.Equal(found, []string{newest + ".damaged-1"}) {
		t.Errorf("after payloads below 30 were dropped, set aside are %q", found)
	}
}

// rootless is a ledger on a disk that fails.
type rootless struct{ *record }

func (rootless) Root(ledger.Position) (ledger.Digest, error) { return ledger.Digest{}, syscall.EIO }

// TestWhatCannotBeReadIsKept: the file may be intact, and the only copy of dropped payloads.
func TestWhatCannotBeReadIsKept(t *testing.T) {
	_, r, dir := kept(t)
	failing, err := archive.Open(archive.Options{Dir: dir, Ledger: rootless{r}, Hub: ledgertest.Public("hub"), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	if c := failing.Base(50); c != nil {
		t.Errorf("got the checkpoint at %d without comparing its root", c.Position)
	}
	if n := len(files(t, dir)); n != 2 {
		t.Fatalf("%d files are left after an error of the ledger, want both", n)
	}

	newest, elsewhere := files(t, dir)[1], filepath.Join(t.TempDir(), "moved")
	if err := errors.Join(os.Rename(newest, elsewhere), os.Symlink(elsewhere+".back", newest)); err != nil {
		t.Fatal(err)
	}
	a := open(t, dir, r)
	if c := a.Base(50); c == nil || c.Position != 20 {
		t.Errorf("past a file that cannot be opened there is %+v", c)
	}
	if err := os.Rename(elsewhere, elsewhere+".back"); err != nil {
		t.Fatal(err)
	}
	if c := a.Base(50); c == nil || c.Position != 40 {
		t.Errorf("when the file can be opened again there is %+v", c)
	}
}

// TestRetainNeedsADurableCheckpoint writes the checkpoint to /dev/null. Like a disk before a power cut, that takes every
// write and keeps none, which only a sync reveals.
func TestRetainNeedsADurableCheckpoint(t *testing.T) {
	a, _, dir := kept(t)
	if err := os.Symlink(os.DevNull, filepath.Join(dir, fmt.Sprintf("%020d.checkpoint.new", 49))); err != nil {
		t.Fatal(err)
	}
	if _, err := a.Retain(50); err == nil {
		t.Error("payloads may be dropped, although their checkpoint is not on disk")
	}
	if c := a.Base(50); c == nil || c.Position != 40 {
		t.Errorf("the newest checkpoint is %+v, want that at 40", c)
	}
}

// run has an archive follow its ledger. What it returns waits for something, and
// ends that.
func run(t *testing.T, a *archive.Archive) (until func(what string, is func() bool)) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	return func(what string, is func() bool) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); !is(); {
			if time.Now().After(deadline) {
				t.Fatalf("not within a minute: %s", what)
			}
			<-time.After(5 * time.Millisecond)
		}
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
}

// TestRunFollows: a checkpoint is made as the ledger grows, and moments are
// rebuilt from it.
func TestRunFollows(t *testing.T) {
	r, dir := newRecord(), t.TempDir()
	a := open(t, dir, r)
	until := run(t, a)
	story := ledgertest.Story(100)
	r.grow(t, story[:50]...)
	r.grow(t, story[50:]...)
	until("a checkpoint is made", func() bool { return a.Base(r.Size()) != nil })
	m, err := history.Open(r, federation.DefaultFleet, history.Point{Position: r.Size()}, a.Base)
	if err != nil {
		t.Fatal(err)
	}
	whole, err := history.Open(r, federation.DefaultFleet, history.Point{Position: r.Size()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if m.Result.Snapshot.Fingerprint() != whole.Result.Snapshot.Fingerprint() || m.Basis.Objects.Len() != whole.Basis.Objects.Len() || m.Basis.Objects.Len() == 0 {
		t.Errorf("%d objects, want %d", m.Basis.Objects.Len(), whole.Basis.Objects.Len())
	}
}

// TestRetain: before payloads go there is a checkpoint right before what is kept,
// and none is left from which nothing can be rebuilt then. The versions that were current then stay.
func TestRetain(t *testing.T) {
	a, r, dir := kept(t)
	need, err := a.Retain(50)
	if err != nil {
		t.Fatal(err)
	}
	if need.Before != 50 || len(need.Payloads) == 0 || !slices.Equal(need.Checkpoints, []ledger.Position{49}) {
		t.Errorf("%+v", need)
	}
	if c := a.Base(r.Size()); c == nil || c.Position != 49 || len(files(t, dir)) != 1 {
		t.Errorf("%d files, the newest is %+v", len(files(t, dir)), c)
	}
}
