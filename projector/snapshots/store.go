package snapshots

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/chancery-dev/chancery/internal/boltfile"
	"github.com/chancery-dev/chancery/internal/disk"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Errors that callers distinguish.
var (
	// ErrNotFound means that the store does not have the snapshot or chunk.
	ErrNotFound = errors.New("not on disk")
	// ErrDamaged means that the stored data is damaged. Put the snapshot again. Other snapshots are
	// not affected.
	ErrDamaged = disk.ErrDamaged
	// ErrNewer means that a newer chancery wrote the file.
	ErrNewer = errors.New("written by a newer chancery")
	// ErrLocked means that another process has the file open.
	ErrLocked = boltfile.ErrLocked
)

const (
	// formatVersion is what this package writes, and the newest that it reads.
	formatVersion = 1

	lockTimeout   = 2 * time.Second
	maxChunkBytes = 512 << 20 // decompressed
	maxCacheBytes = 64 << 20  // decoded chunks in memory
	// windowBytes is how far back compression looks. Most chunks are smaller, and the encoder holds twice as much memory.
	windowBytes = 1 << 20
)

var (
	bucketMeta      = []byte("meta")
	bucketManifests = []byte("manifests") // fingerprint → manifest
	bucketChunks    = []byte("chunks")    // digest → zstd of the chunk's encoding
	keyVersion      = []byte("version")
)

// encoders has megabytes of tables, which the pool gives up while nothing is written.
var encoders = sync.Pool{New: func() any {
	e, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(windowBytes)) // the options are valid
	return e
}}

// Store is an open snapshot store. It is safe for concurrent use.
type Store struct {
	db       *bbolt.DB
	path     string
	setAside string
	dec      *zstd.Decoder
	cache    *cache // locks itself

	// writing is held from a read until the write that depends on it.
	writing sync.Mutex
}

// Open opens the snapshot store in a file, or creates it. If the file is damaged, Open renames it
// to "<path>.damaged-N" and begins a new one; see SetAside. The error is ErrNewer, ErrLocked, or
// one of the system.
func Open(path string) (*Store, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, fmt.Errorf("snapshot store %s: %w", path, err)
	}
	db, err := openFile(path)
	var aside string
	if errors.Is(err, ErrDamaged) {
		if aside, err = disk.SetAside(path); err != nil {
			return nil, fmt.Errorf("snapshots: %w", err)
		}
		db, err = openFile(path)
	}
	if err != nil {
		return nil, fmt.Errorf("snapshot store %s: %w", path, err)
	}
	s := &Store{db: db, path: path, setAside: aside, cache: newCache(maxCacheBytes)}
	s.dec, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxChunkBytes))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("snapshot store %s: %w", path, err), db.Close())
	}
	return s, nil
}

// openFile opens the database and writes or checks its version.
func openFile(path string) (*bbolt.DB, error) {
	db, err := boltfile.Open(path, lockTimeout)
	if errors.Is(err, boltfile.ErrLocked) {
		return nil, fmt.Errorf("%w; stop that process, or use another --data", err)
	}
	if err != nil {
		return nil, err
	}
	// Try without writing first, so that an existing file can be opened on a full disk.
	err = boltfile.Guard(func() error { return db.View(checkOrCreate) })
	if errors.Is(err, bolterrors.ErrTxNotWritable) {
		err = boltfile.Guard(func() error { return db.Update(checkOrCreate) })
	}
	if err == nil {
		err = disk.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

// checkOrCreate creates the buckets of a new file, or checks the format version and the buckets of an existing one.
func checkOrCreate(tx *bbolt.Tx) error {
	meta := tx.Bucket(bucketMeta)
	if meta == nil {
		if k, _ := tx.Cursor().First(); k != nil {
			return fmt.Errorf("%w: no version", ErrDamaged)
		}
		for _, name := range [][]byte{bucketMeta, bucketManifests, bucketChunks} {
			if _, err := tx.CreateBucket(name); err != nil {
				return err
			}
		}
		return tx.Bucket(bucketMeta).Put(keyVersion, []byte(strconv.Itoa(formatVersion)))
	}
	v, err := strconv.Atoi(string(meta.Get(keyVersion)))
	switch {
	case err != nil || v < 1:
		return fmt.Errorf("%w: version %q", ErrDamaged, meta.Get(keyVersion))
	case v > formatVersion:
		return fmt.Errorf("%w: format %d, this one reads up to %d; run the newer chancery, or remove the file: it is filled again from the ledger",
			ErrNewer, v, formatVersion)
	}
	for _, name := range [][]byte{bucketManifests, bucketChunks} {
		if tx.Bucket(name) == nil {
			return fmt.Errorf("%w: no bucket %s", ErrDamaged, name)
		}
	}
	return nil
}

// Close closes the file. Snapshots returned by Get stay usable.
func (s *Store) Close() error {
	s.dec.Close()
	return s.db.Close()
}

// SetAside returns the path to which Open moved a damaged file, or "" if there was none.
func (s *Store) SetAside() string { return s.setAside }

// Put stores a snapshot in one synced transaction: its manifest, and those chunks that are missing.
// After a crash either all of it is there or none.
func (s *Store) Put(snapshot *projector.Snapshot) error {
	fp := snapshot.Fingerprint()
	s.writing.Lock()
	defer s.writing.Unlock()
	missing, same, err := s.missing(snapshot)
	if err != nil {
		return fmt.Errorf("put snapshot %s: %w", fp.Short(), err)
	}
	if same && len(missing) == 0 {
		return nil
	}
	compressed := make([][]byte, len(missing))
	encoder := encoders.Get().(*zstd.Encoder)
	for i, c := range missing {
		compressed[i] = encoder.EncodeAll(c.Encode(), nil)
	}
	encoders.Put(encoder)
	err = s.update(func(tx *bbolt.Tx) error {
		chunks := tx.Bucket(bucketChunks)
		for i, c := range missing {
			d := c.Digest()
			if err := chunks.Put(d[:], compressed[i]); err != nil {
				return err
			}
		}
		return tx.Bucket(bucketManifests).Put(fp[:], snapshot.Manifest())
	})
	if err != nil {
		return fmt.Errorf("put snapshot %s on snapshot store %s: %w", fp.Short(), s.path, err)
	}
	return nil
}

// missing returns the snapshot's chunks that are not on disk. same reports whether its manifest is stored and intact.
func (s *Store) missing(snapshot *projector.Snapshot) (missing []*projector.Chunk, same bool, err error) {
	fp := snapshot.Fingerprint()
	err = s.view(func(tx *bbolt.Tx) error {
		missing = nil
		chunks := tx.Bucket(bucketChunks)
		for c := range snapshot.Chunks() {
			if d := c.Digest(); chunks.Get(d[:]) == nil {
				missing = append(missing, c)
			}
		}
		same = bytes.Equal(tx.Bucket(bucketManifests).Get(fp[:]), snapshot.Manifest())
		return nil
	})
	return missing, same, err
}

// Manifest returns a snapshot's manifest, checked against the fingerprint. The error may be
// ErrNotFound or ErrDamaged. The caller owns the result.
func (s *Store) Manifest(fp projector.Fingerprint) ([]byte, error) {
	var manifest []byte
	err := s.view(func(tx *bbolt.Tx) error {
		manifest = bytes.Clone(tx.Bucket(bucketManifests).Get(fp[:]))
		return nil
	})
	switch {
	case err != nil:
		return nil, fmt.Errorf("snapshot %s: %w", fp.Short(), err)
	case manifest == nil:
		return nil, fmt.Errorf("snapshot %s: %w", fp.Short(), ErrNotFound)
	case ledger.DigestOf(manifest) != ledger.Digest(fp):
		return nil, fmt.Errorf("manifest of snapshot %s: %w", fp.Short(), ErrDamaged)
	}
	return manifest, nil
}

// Chunk returns an encoded chunk, checked against the digest. The error may be ErrNotFound or
// ErrDamaged. The caller owns the result.
func (s *Store) Chunk(d ledger.Digest) ([]byte, error) {
	if c := s.cache.get(d); c != nil {
		return c.Encode(), nil
	}
	// It is not cached: edges ask for the chunks of every revision, and seldom for an old one again.
	_, encoded, err := s.read(d)
	return encoded, err
}

// Get returns a snapshot. The error may be ErrNotFound or ErrDamaged. Snapshots share their common
// chunks in memory.
func (s *Store) Get(fp projector.Fingerprint) (*projector.Snapshot, error) {
	manifest, err := s.Manifest(fp)
	if err != nil {
		return nil, err
	}
	snapshot, err := projector.Assemble(manifest, fp, s.chunk)
	// A chunk that is not found was damaged, and an earlier read has deleted it.
	if errors.Is(err, ErrNotFound) || errors.Is(err, projector.ErrChunk) {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return snapshot, err
}

// chunk returns the decoded chunk with a digest from the cache, or reads it from disk and caches it.
func (s *Store) chunk(d ledger.Digest) (*projector.Chunk, error) {
	if c := s.cache.get(d); c != nil {
		return c, nil
	}
	c, encoded, err := s.read(d)
	if err != nil {
		return nil, err
	}
	s.cache.add(c, len(encoded))
	return c, nil
}

// read returns a chunk from the disk, and the encoding that it aliases. A damaged one is removed, so that
// the next Put writes it again.
func (s *Store) read(d ledger.Digest) (*projector.Chunk, []byte, error) {
	var compressed []byte
	err := s.view(func(tx *bbolt.Tx) error {
		compressed = bytes.Clone(tx.Bucket(bucketChunks).Get(d[:]))
		return nil
	})
	if err != nil {
		return nil, nil, fmt.Errorf("chunk %s: %w", d.Short(), err)
	}
	if compressed == nil {
		return nil, nil, fmt.Errorf("chunk %s: %w", d.Short(), ErrNotFound)
	}
	encoded, err := s.dec.DecodeAll(compressed, nil)
	if err == nil {
		var c *projector.Chunk
		if c, err = projector.DecodeChunk(encoded, d); err == nil {
			return c, encoded, nil
		}
	}
	err = fmt.Errorf("chunk %s: %w: %w", d.Short(), ErrDamaged, err)
	s.writing.Lock()
	defer s.writing.Unlock()
	return nil, nil, errors.Join(err, s.update(func(tx *bbolt.Tx) error {
		chunks := tx.Bucket(bucketChunks)
		if !bytes.Equal(chunks.Get(d[:]), compressed) {
			return nil // put again meanwhile
		}
		return chunks.Delete(d[:])
	}))
}

// Prune removes the snapshots for which keep returns false, and the chunks that no other snapshot
// uses, in one transaction. It returns the number of removed snapshots. keep is called once for
// each snapshot and must not use the store.
func (s *Store) Prune(keep func(projector.Fingerprint) bool) (int, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	var doomed []projector.Fingerprint
	err := s.view(func(tx *bbolt.Tx) error {
		doomed = nil
		return tx.Bucket(bucketManifests).ForEach(func(k, _ []byte) error {
			doomed = append(doomed, projector.Fingerprint(k))
			return nil
		})
	})
	doomed = slices.DeleteFunc(doomed, keep)
	var orphans map[ledger.Digest]bool
	if err == nil && len(doomed) > 0 {
		err = s.update(func(tx *bbolt.Tx) (err error) {
			orphans, err = remove(tx, doomed)
			return err
		})
	}
	if err != nil {
		return 0, fmt.Errorf("prune snapshot store %s: %w", s.path, err)
	}
	for d := range orphans {
		s.cache.remove(d)
	}
	return len(doomed), nil
}

// remove deletes the doomed snapshots, and the chunks that no other snapshot uses. It returns the digests of these chunks.
// It finds them from the manifests each time, so there are no reference counts that could drift.
func remove(tx *bbolt.Tx, doomed []projector.Fingerprint) (map[ledger.Digest]bool, error) {
	manifests := tx.Bucket(bucketManifests)
	orphans := map[ledger.Digest]bool{}
	for _, fp := range doomed {
		// A damaged manifest names no chunk reliably; those that only it
		// referred to stay in the file.
		digests, err := projector.ManifestChunks(manifests.Get(fp[:]))
		if err == nil {
			for _, d := range digests {
				orphans[d] = true
			}
		}
		if err := manifests.Delete(fp[:]); err != nil {
			return nil, err
		}
	}
	err := manifests.ForEach(func(k, v []byte) error {
		digests, err := projector.ManifestChunks(v)
		if err != nil {
			return fmt.Errorf("manifest of snapshot %s: %w: %w", projector.Fingerprint(k).Short(), ErrDamaged, err)
		}
		for _, d := range digests {
			delete(orphans, d)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for d := range orphans {
		if err := tx.Bucket(bucketChunks).Delete(d[:]); err != nil {
			return nil, err
		}
	}
	return orphans, nil
}

func (s *Store) view(f func(*bbolt.Tx) error) error {
	return boltfile.Guard(func() error { return s.db.View(f) })
}

func (s *Store) update(f func(*bbolt.Tx) error) error {
	return boltfile.Guard(func() error { return s.db.Update(f) })
}
