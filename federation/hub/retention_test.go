package hub_test

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/history/archive"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/backup"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/projector"
)

// TestRetention: of versions that were replaced before a time the payload goes,
// later ones stay, and what is there now is rebuilt all the same.
func TestRetention(t *testing.T) {
	dir := t.TempDir()
	store, err := boltstore.Open(filepath.Join(dir, "ledger.db"), boltstore.Options{Hub: ledgertest.Public("hub"), Key: ledgertest.Key("hub"), SegmentBytes: 1 << 10})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	east := ledgertest.NewCollector("east")
	ms := append(ledgertest.Opening(ledgertest.NewHub(), "one", "east"), east.Begin())
	for n := range 60 {
		ms = append(ms, east.Put("web", strings.Repeat("v", n)))
	}
	ledgertest.MustAppend(t, store, ms...)
	root, err := store.Root(store.Size())
	if err != nil {
		t.Fatal(err)
	}
	signed, err := ledger.SignCheckpoint(ledger.Checkpoint{Origin: ledger.CheckpointOrigin(store.Install()), Size: store.Size(), Root: root}, ledgertest.Key("hub"))
	if err != nil {
		t.Fatal(err)
	}
	if err := store.SaveCheckpoint(signed); err != nil {
		t.Fatal(err)
	}
	quiet := slog.New(slog.DiscardHandler)
	checkpoints, err := archive.Open(archive.Options{
		Dir: filepath.Join(dir, "checkpoints"), Ledger: store,
		Hub: ledgertest.Public("hub"), Key: ledgertest.Key("hub"), Logger: quiet,
	})
	if err != nil {
		t.Fatal(err)
	}
	r := &hub.Retention{Ledger: store, Archive: checkpoints, Logger: quiet}
	if files, err := checkpoints.Belonging(); err != nil || len(files) > 0 {
		t.Errorf("to a whole ledger belong %v, %v", files, err)
	}
	middle, err := ledger.EventAt(store, 34)
	if err != nil {
		t.Fatal(err)
	}
	revisions := []federation.RevisionMark{{At: middle.Time, Event: 34}, {At: middle.Time.Add(time.Second), Event: 35}}
	if err := hub.Drop(r, t.Context(), revisions, middle.Time); err != nil {
		t.Fatal(err)
	}
	for pos, gone := range map[ledger.Position]bool{5: true, 33: true, 34: false, 50: false} {
		es, err := store.Read(pos, 1)
		if err != nil {
			t.Fatal(err)
		}
		if _, dropped := es[0].Dropped(); dropped != gone {
			t.Errorf("the payload of %d is gone: %v, want %v", pos, dropped, gone)
		}
	}
	if err := store.Verify(t.Context(), nil); err != nil {
		t.Error(err)
	}
	m, err := history.Fold(store, federation.DefaultFleet, history.Point{Position: store.Size()}, checkpoints.Base)
	if err != nil {
		t.Fatal(err)
	}
	if o := m.Basis.Objects.Get(east.Object("web")); o == nil {
		t.Error("the object is not there any more")
	}
	// A backup has with it what such a ledger is begun from.
	info, err := backup.Write(t.Context(), io.Discard, store, checkpoints.Belonging, middle.Time)
	if err != nil || len(info.Beside) == 0 {
		t.Errorf("a backup has %v beside the ledger, %v", info.Beside, err)
	}
	if err := hub.Drop(r, t.Context(), revisions, middle.Time.Add(-24*time.Hour)); err != nil {
		t.Errorf("before all: %v", err)
	}
	// Without that no hub begins from it, nor from a backup of it: none is made.
	if err := os.RemoveAll(filepath.Join(dir, "checkpoints")); err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if _, err := backup.Write(t.Context(), &b, store, checkpoints.Belonging, middle.Time); !errors.Is(err, ledger.ErrDropped) || !strings.Contains(err.Error(), "copy its checkpoints directory") || b.Len() > 0 {
		t.Errorf("a backup without what belongs to the ledger: %d bytes, %v", b.Len(), err)
	}
}

// TestOneWrongClock: no clock by itself makes old what is not.
func TestOneWrongClock(t *testing.T) {
	const keep = 90 * 24 * time.Hour
	for name, wrong := range map[string]struct{ west, hub time.Duration }{
		"none":                    {},
		"a cluster's is behind":   {west: -keep},
		"a cluster's is ahead":    {west: keep},
		"the hub's was behind":    {hub: -keep},
		"the hub's was far ahead": {hub: 10 * keep},
	} {
		t.Run(name, func(t *testing.T) {
			store, err := boltstore.Open(filepath.Join(t.TempDir(), "ledger.db"), boltstore.Options{Hub: ledgertest.Public("hub")})
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			east, west := ledgertest.NewCollector("east"), ledgertest.NewCollector("west")
			east.Ahead = -keep - time.Hour // long ago
			ms := append(ledgertest.Opening(ledgertest.NewHub(), "one", "east", "west"), east.Begin(), east.Put("web", "old"), east.Put("web", "new"))
			old := ledger.Position(len(ms))
			east.Ahead, west.Ahead = 0, wrong.west
			ms = append(ms, west.Begin())
			for range 9 {
				ms = append(ms, east.Put("web", "v"), west.Put("web", "v"))
			}
			ledgertest.MustAppend(t, store, ms...)
			e, err := ledger.EventAt(store, store.Size()-1) // of east
			if err != nil {
				t.Fatal(err)
			}
			revisions := []federation.RevisionMark{{At: e.Time.Add(-keep - time.Hour), Event: old}}
			for pos := old + 3; pos <= store.Size(); pos += 3 {
				revisions = append(revisions, federation.RevisionMark{At: e.Time.Add(wrong.hub), Event: pos})
			}
			if got, err := hub.RecordedBefore(store, revisions, e.Time.Add(-keep)); err != nil || got != old {
				t.Errorf("up to %d it is old, %v; want %d", got, err, old)
			}
		})
	}
	told := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	clusters := []projector.ClusterState{{Last: told.Add(-keep)}, {Last: told}}
	for now, want := range map[time.Time]time.Time{told.Add(keep): told, told.Add(-time.Hour): told.Add(-time.Hour)} {
		if got := hub.ConfirmedTime(now, clusters); !got.Equal(want) {
			t.Errorf("at %s it is taken to be %s, want %s", now, got, want)
		}
	}
}
