package main

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/history/archive"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/snapshots"
)

// stored is a data directory that this process holds.
type stored struct {
	lock  *os.File
	store *boltstore.Store
	hub   ed25519.PublicKey  // that its decisions are verified with
	key   ed25519.PrivateKey // that signed them; nil in a copy for reading
}

// openStored is holdStored for a command that can ask a running install too.
func openStored(data string) (*stored, error) {
	s, err := holdStored(data)
	if errors.Is(err, errDataInUse) {
		return nil, fmt.Errorf("%w; or omit --offline to query the running process", err)
	}
	return s, err
}

// holdStored opens the ledger of a data directory that nobody holds.
func holdStored(data string) (*stored, error) {
	path := ledgerPath(data)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("there is no ledger in %s; name the data directory of a chancery serve with --data", data)
	}
	hub, key, err := storedKeys(data)
	if err != nil {
		return nil, err
	}
	s := &stored{hub: hub, key: key}
	if s.lock, err = lockData(data); err != nil {
		return nil, err
	}
	child, err := ledgerChild()
	if err == nil {
		s.store, err = boltstore.Open(path, boltstore.Options{
			Hub: hub, Key: s.key, Child: child,
		})
	}
	if err != nil {
		return nil, errors.Join(err, s.lock.Close())
	}
	return s, nil
}

// storedKeys returns the keys of a data directory's decisions. A copy for reading has decision.pub
// in place of the folder pki, and no private key.
func storedKeys(data string) (ed25519.PublicKey, ed25519.PrivateKey, error) {
	dir := filepath.Join(data, "pki")
	if b, err := os.ReadFile(filepath.Join(data, "decision.pub")); err == nil && !exists(dir) {
		hub, err := pki.DecodePublicKey(b)
		return hub, nil, err
	}
	authority, err := pki.Open(dir)
	if err != nil {
		return nil, nil, err
	}
	key := authority.DecisionKey()
	return key.Public().(ed25519.PublicKey), key, nil
}

// archive opens the state checkpoints of the data directory.
func (s *stored) archive(data string) (*archive.Archive, error) {
	return archive.Open(archive.Options{Dir: checkpointsPath(data), Ledger: s.store, Hub: s.hub, Key: s.key})
}

// openArchive opens the state checkpoints of a data directory, which the key
// signs. log may be nil.
func openArchive(data string, store *boltstore.Store, key ed25519.PrivateKey, log *slog.Logger) (*archive.Archive, error) {
	return archive.Open(archive.Options{
		Dir: checkpointsPath(data), Ledger: store, Hub: key.Public().(ed25519.PublicKey), Key: key, Logger: log,
	})
}

// ledgerPath is where the ledger is in a data directory, and checkpointsPath where
// state checkpoints of it are.
func ledgerPath(data string) string      { return filepath.Join(data, "ledger.db") }
func checkpointsPath(data string) string { return filepath.Join(data, "checkpoints") }

func (s *stored) close() error { return errors.Join(s.store.Close(), s.lock.Close()) }

// offlineGC is by how much the heap of a process grows between two collections
// that rebuilds one moment and ends, in percent: what it makes is kept, and looking
// for garbage in it would take a quarter of its time.
const offlineGC = 400

// connectOffline returns a client of an API of this process, on a data
// directory that nobody holds.
func (g globals) connectOffline() (*console.Client, func() error, error) {
	data, err := g.needData("--offline")
	if err != nil {
		return nil, nil, err
	}
	s, err := openStored(data)
	if err != nil {
		return nil, nil, err
	}
	var base history.Base
	var index console.Index // made anew where the data directory has no checkpoints
	if exists(checkpointsPath(data)) {
		checkpoints, err := s.archive(data)
		if err != nil {
			return nil, nil, errors.Join(err, s.close())
		}
		base, index = checkpoints.Base, checkpoints.Finder()
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(offlineGC)
	}
	cfg := console.Config{Hub: console.NewStoredHub(s.store, base), Ledger: s.store, Snapshots: noSnapshots{}, Base: base, Index: index, Build: buildVersion()}
	done := s.close
	if path := filepath.Join(data, "snapshots.db"); exists(path) {
		kept, err := snapshots.Open(path)
		if err != nil {
			return nil, nil, errors.Join(err, s.close())
		}
		cfg.Snapshots, done = kept, func() error { return errors.Join(kept.Close(), s.close()) }
	}
	return console.Local(cfg, "offline"), done, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// noSnapshots is the snapshot store of a data directory that has none.
type noSnapshots struct{}

// Get finds nothing.
func (noSnapshots) Get(projector.Fingerprint) (*projector.Snapshot, error) {
	return nil, snapshots.ErrNotFound
}

// Manifest finds nothing.
func (noSnapshots) Manifest(projector.Fingerprint) ([]byte, error) { return nil, snapshots.ErrNotFound }

// Chunk finds nothing.
func (noSnapshots) Chunk(ledger.Digest) ([]byte, error) { return nil, snapshots.ErrNotFound }
