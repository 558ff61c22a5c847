package boltstore_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/klauspost/compress/zstd"
	bolt "go.etcd.io/bbolt"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
)

// versions returns a ledger with several versions of a few objects, one of
// which holds a secret, and a checkpoint.
func versions(t *testing.T, path string) *boltstore.Store {
	t.Helper()
	s, h, east := open(t, path), ledgertest.NewHub(), ledgertest.NewCollector("east")
	ms := append(ledgertest.Opening(h, "one", "east"), east.Begin())
	for _, v := range []string{"first", "second", "third"} {
		ms = append(ms, east.Put("web", v), east.Put("api", v))
	}
	ms = append(ms, east.Put("secret", "hunter2"), east.Delete("secret"), h.Decide(ledger.DecisionType("hold"), map[string]string{"id": "h1"}), east.Put("last", "v"))
	ledgertest.MustAppend(t, s, ms...)
	saveCheckpoint(t, s)
	return s
}

// dropped returns which records have no payload.
func dropped(t *testing.T, s *boltstore.Store) map[ledger.Position]ledger.DropReason {
	t.Helper()
	es, err := s.Read(1, 1000)
	if err != nil || len(es) != int(s.Size()) {
		t.Fatalf("read %d records of %d, %v", len(es), s.Size(), err)
	}
	out := map[ledger.Position]ledger.DropReason{}
	for _, e := range es {
		_, err := ledger.DecodeEvent(e.Record.Event)
		d, gone := e.Dropped()
		if gone != errors.Is(err, ledger.ErrDropped) || err != nil && !gone {
			t.Errorf("record %d: dropped is %v, and decoding it says %v", e.Position, gone, err)
		}
		if gone {
			out[e.Position] = d.Why
			for _, part := range []string{d.Event.ID.String(), d.Event.Object.String(), string(d.Why), "checkpoint"} {
				if !strings.Contains(err.Error(), part) {
					t.Errorf("%q does not say %q", err, part)
				}
			}
		}
	}
	return out
}

// TestCompact: a compacted ledger is the same ledger, without the payloads that
// were to go: its root and proofs are as before, it verifies, and it goes on.
func TestCompact(t *testing.T) {
	secret := ledgertest.NewCollector("east").Object("secret")
	for name, c := range map[string]struct {
		compaction boltstore.Compaction
		want       map[ledger.Position]ledger.DropReason
	}{
		"nothing dropped": {boltstore.Compaction{}, map[ledger.Position]ledger.DropReason{}},
		// 5 and 6 are the first versions of web and api, 7 and 8 the second, 9 and 10 the third.
		"retention": {boltstore.Compaction{Before: 9}, map[ledger.Position]ledger.DropReason{5: "retention", 6: "retention"}},
		"retention of all": {boltstore.Compaction{Before: 1000}, map[ledger.Position]ledger.DropReason{
			5: "retention", 6: "retention", 7: "retention", 8: "retention", 11: "retention",
		}},
		"shredded": {boltstore.Compaction{Shred: []ledger.ObjectKey{secret}}, map[ledger.Position]ledger.DropReason{11: "shredded", 12: "shredded"}},
		"both": {boltstore.Compaction{Before: 8, Shred: []ledger.ObjectKey{secret}}, map[ledger.Position]ledger.DropReason{
			5: "retention", 11: "shredded", 12: "shredded",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := versions(t, filepath.Join(dir, "ledger.db"))
			path := filepath.Join(dir, "new.db")
			got, err := s.Compact(t.Context(), path, c.compaction)
			if err != nil {
				t.Fatal(err)
			}
			if _, shredded := c.want[11]; holds(t, path, "hunter2") == shredded {
				t.Errorf("the file holds the secret: %v", !shredded)
			}
			n := open(t, path)
			if d := cmp.Diff(c.want, dropped(t, n)); d != "" {
				t.Errorf("dropped (-want +got):\n%s", d)
			}
			if got.Dropped != uint64(len(c.want)) || got.Size != s.Size() || got.BytesAfter > got.BytesBefore {
				t.Errorf("%+v", got)
			}
			if d := cmp.Diff(checkpoint(t, s), checkpoint(t, n)); d != "" {
				t.Errorf("(-was +is):\n%s", d)
			}
			proveAll(t, s, n)
			if es, err := n.Object(secret, 10); err != nil || len(es) != 2 {
				t.Errorf("history of an object: %d records, %v", len(es), err)
			}
			// It goes on.
			a, first := resume(n)
			ledgertest.MustAppend(t, n, append(first, a.batch(3, "v")...)...)
			if err := n.Verify(t.Context(), nil); err != nil {
				t.Error(err)
			}
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
			if v, err := verifyFile(t, path, "read", boltstore.Evidence{Against: sign(t, s, 8)}); err != nil || v.Dropped > uint64(len(c.want)) {
				t.Errorf("%+v, %v", v, err)
			}
		})
	}
}

// proveAll proves each record of one ledger to be in another.
func proveAll(t *testing.T, was, is *boltstore.Store) {
	t.Helper()
	cp := checkpoint(t, is)
	es, err := was.Read(1, 1000)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range es {
		p, err := is.InclusionProof(cp.Size, e.Position)
		if err != nil {
			t.Fatal(err)
		}
		if err := tlog.CheckRecord(p, int64(cp.Size), tlog.Hash(cp.Root), int64(e.Position-1), tlog.RecordHash(e.Record.Leaf())); err != nil {
			t.Errorf("inclusion of %d: %v", e.Position, err)
		}
	}
}

// TestCompactRefuses: nothing is written over, and nothing is dropped that no
// checkpoint covers.
func TestCompactRefuses(t *testing.T) {
	dir := t.TempDir()
	s := versions(t, filepath.Join(dir, "ledger.db"))
	if _, err := s.Compact(t.Context(), s.Path(), boltstore.Compaction{}); err == nil || !strings.Contains(err.Error(), "name another") {
		t.Errorf("over itself: %v", err)
	}
	a, _ := resume(s)
	ledgertest.MustAppend(t, s, a.batch(40, "v")...)
	path := filepath.Join(dir, "new.db")
	if _, err := s.Compact(t.Context(), path, boltstore.Compaction{Before: 1000}); !errors.Is(err, boltstore.ErrRange) || !strings.Contains(err.Error(), "no signed checkpoint") {
		t.Errorf("beyond the checkpoint: %v", err)
	}
	if des, err := os.ReadDir(dir); err != nil || len(des) != 1 {
		t.Errorf("left: %v, %v", des, err)
	}
	saveCheckpoint(t, s)
	if _, err := s.Compact(t.Context(), path, boltstore.Compaction{Before: 1000}); err != nil {
		t.Error(err)
	}
}

// TestDroppedTampered: what stands for a payload cannot be changed by a damaged
// disk, made where there is a payload, or taken for one.
func TestDroppedTampered(t *testing.T) {
	dir := t.TempDir()
	s := versions(t, filepath.Join(dir, "ledger.db"))
	path := filepath.Join(dir, "new.db")
	if _, err := s.Compact(t.Context(), path, boltstore.Compaction{Before: 9}); err != nil {
		t.Fatal(err)
	}
	good := mustRead(t, path)
	stand := func(pos ledger.Position) []byte {
		es, err := s.Read(pos, 1)
		if err != nil {
			t.Fatal(err)
		}
		e, err := ledger.DecodeEvent(es[0].Record.Event)
		if err != nil {
			t.Fatal(err)
		}
		d, err := ledger.Drop(e, ledger.Retention)
		if err != nil {
			t.Fatal(err)
		}
		b, err := d.Encode()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for name, change := range map[string]func(*bolt.Bucket) error{
		"a bit of it changed": func(b *bolt.Bucket) error {
			v := bytes.Clone(b.Get(positionBytes(5)))
			v[60] ^= 1
			return b.Put(positionBytes(5), v)
		},
		"another in its place":  func(b *bolt.Bucket) error { return b.Put(positionBytes(5), bytes.Clone(b.Get(positionBytes(6)))) },
		"one more than counted": func(b *bolt.Bucket) error { return b.Put(positionBytes(7), stand(7)) },
		"two exchanged": func(b *bolt.Bucket) error {
			x, y := bytes.Clone(b.Get(positionBytes(5))), bytes.Clone(b.Get(positionBytes(6)))
			return errors.Join(b.Put(positionBytes(5), y), b.Put(positionBytes(6), x))
		},
		"a zero byte": func(b *bolt.Bucket) error { return b.Put(positionBytes(5), []byte{0}) },
	} {
		t.Run(name, func(t *testing.T) {
			bad := filepath.Join(t.TempDir(), "bad.db")
			if err := os.WriteFile(bad, good, 0o600); err != nil {
				t.Fatal(err)
			}
			db, err := bolt.Open(bad, 0o600, nil)
			if err != nil {
				t.Fatal(err)
			}
			err = db.Update(func(tx *bolt.Tx) error {
				if _, err := unseal(tx); err != nil {
					return err
				}
				return change(tx.Bucket([]byte("events")))
			})
			if err := errors.Join(err, db.Close()); err != nil {
				t.Fatal(err)
			}
			if _, err := contents(bad); !errors.Is(err, boltstore.ErrCorrupt) {
				t.Errorf("%v, want ErrCorrupt", err)
			}
		})
	}
}

// TestDroppedForged: who has no key cannot have a payload dropped, nor change what
// stands for one.
func TestDroppedForged(t *testing.T) {
	dir := t.TempDir()
	path, compacted := filepath.Join(dir, "ledger.db"), filepath.Join(dir, "new.db")
	s := versions(t, path)
	if _, err := s.Compact(t.Context(), compacted, boltstore.Compaction{Before: 9}); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	stand := func(_ *rand.Rand, leaves [][]byte) {
		r, err := ledger.ParseLeaf(leaves[5])
		if err != nil {
			t.Fatal(err)
		}
		e, err := ledger.DecodeEvent(r.Event)
		if err != nil {
			t.Fatal(err)
		}
		e.Actor.Name = "mallory"
		d, err := ledger.Drop(e, ledger.Retention)
		if err != nil {
			t.Fatal(err)
		}
		if leaves[5], err = d.Encode(); err != nil {
			t.Fatal(err)
		}
	}
	blame := func(_ *rand.Rand, leaves [][]byte) {
		d, err := ledger.DecodeDropped(leaves[5])
		if err != nil {
			t.Fatal(err)
		}
		d.Event.Actor.Name = "mallory"
		if leaves[5], err = d.Encode(); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		path   string
		sound  bool // the records are: a compaction leaves out what is wrong
		change func(*bolt.Tx) error
	}{
		"dropped by somebody": {path: path, change: func(tx *bolt.Tx) error {
			leaves, err := unseal(tx)
			if err != nil {
				return err
			}
			stand(nil, leaves)
			return tx.Bucket([]byte("events")).Put(positionBytes(6), leaves[5])
		}},
		"another actor": {path: compacted, change: func(tx *bolt.Tx) error { return segmentOf(blame)(rand.New(rand.NewPCG(1, 1)), tx) }},
		"another actor, and no proof": {path: compacted, change: func(tx *bolt.Tx) error {
			b := tx.Bucket([]byte("dropped"))
			last, _ := b.Cursor().First()
			return errors.Join(segmentOf(blame)(rand.New(rand.NewPCG(1, 1)), tx), b.Delete(last))
		}},
		"a proof of another segment": {path: compacted, sound: true, change: func(tx *bolt.Tx) error {
			b := tx.Bucket([]byte("dropped"))
			_, proof := b.Cursor().First()
			return b.Put(positionBytes(3), bytes.Clone(proof))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bad := filepath.Join(t.TempDir(), "bad.db")
			if err := os.WriteFile(bad, mustRead(t, c.path), 0o600); err != nil {
				t.Fatal(err)
			}
			db, err := bolt.Open(bad, 0o600, nil)
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(db.Update(c.change), db.Close()); err != nil {
				t.Fatal(err)
			}
			if _, err := verifyFile(t, bad, "read", boltstore.Evidence{}); !errors.Is(err, boltstore.ErrCorrupt) {
				t.Errorf("verify: %v, want ErrCorrupt", err)
			}
			// Nor does the hub sign for it later.
			_, err = open(t, bad).Compact(t.Context(), filepath.Join(t.TempDir(), "again.db"), boltstore.Compaction{Before: 9})
			if !c.sound && !errors.Is(err, boltstore.ErrCorrupt) || c.sound && err != nil {
				t.Errorf("compact: %v", err)
			}
		})
	}
}

// positionBytes is the key of a position.
func positionBytes(n int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }

// holds reports whether text is anywhere in a ledger file, its free pages and
// what its segments hold included.
func holds(t *testing.T, path, text string) bool {
	t.Helper()
	found := bytes.Contains(mustRead(t, path), []byte(text))
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	err = db.View(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte("segments")).ForEach(func(_, v []byte) error {
			leaves, err := unpack(v)
			for _, leaf := range leaves {
				found = found || bytes.Contains(leaf, []byte(text))
			}
			return err
		})
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	return found
}

// TestFormat: a file that an earlier build wrote is read, and written to.
func TestFormat(t *testing.T) {
	golden, root := filepath.Join("testdata", "format1.db.zst"), filepath.Join("testdata", "format1.root")
	if os.Getenv("UPDATE_GOLDEN") != "" {
		makeFormat(t, golden, root)
	}
	d, err := zstd.NewReader(bytes.NewReader(mustRead(t, golden)))
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	b, err := io.ReadAll(d)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "ledger.db")
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	s := open(t, path)
	if err := s.Verify(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	if got := checkpoint(t, s).Root.String(); got != strings.TrimSpace(string(mustRead(t, root))) {
		t.Errorf("root %s, want that of %s", got, root)
	}
	if n, err := s.Dropped(); err != nil || n != 3 {
		t.Errorf("%d payloads dropped, %v; want 3", n, err)
	}
	a, first := resume(s)
	ledgertest.MustAppend(t, s, append(first, a.batch(3, "v")...)...)
	if err := s.Verify(t.Context(), nil); err != nil {
		t.Error(err)
	}
}

func makeFormat(t *testing.T, golden, root string) {
	t.Helper()
	dir := t.TempDir()
	s, path := versions(t, filepath.Join(dir, "ledger.db")), filepath.Join(dir, "new.db")
	if _, err := s.Compact(t.Context(), path, boltstore.Compaction{Before: 10}); err != nil {
		t.Fatal(err)
	}
	id := checkpoint(t, s).Root.String()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	trim(t, path)
	var b bytes.Buffer
	z, err := zstd.NewWriter(&b)
	if err != nil {
		t.Fatal(err)
	}
	_, err = z.Write(mustRead(t, path))
	if err := errors.Join(err, z.Close(), os.MkdirAll("testdata", 0o755), os.WriteFile(golden, b.Bytes(), 0o644), os.WriteFile(root, []byte(id+"\n"), 0o644)); err != nil {
		t.Fatal(err)
	}
}

func mustRead(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
