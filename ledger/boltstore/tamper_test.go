package boltstore_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
)

// envUntil is where a tampering child stops; it begins at envFrom.
const envUntil = "BOLTSTORE_TEST_UNTIL"

const pageBytes = 16 << 10

// original is the ledger that is tampered with.
type original struct {
	good  []byte
	older []byte // the same file, some records ago
	used  []int  // pages that hold something
	want  string // all that the ledger says
	last  ledger.Checkpoint
}

// mutation is a way to change a ledger file.
type mutation struct {
	name string
	// always: whatever it does, the ledger is another, and so it must be found.
	always bool
	// alone: the file says it all by itself, without a checkpoint from elsewhere.
	alone bool
	bytes func(o *original, r *rand.Rand) []byte
	// inside changes the file through bbolt, which leaves its pages sound.
	inside func(r *rand.Rand, tx *bolt.Tx) error
}

var mutations = []mutation{
	{name: "a bit flipped", bytes: func(o *original, r *rand.Rand) []byte {
		b := bytes.Clone(o.good)
		b[o.place(r)] ^= 1 << r.IntN(8)
		return b
	}},
	{name: "a byte changed", bytes: func(o *original, r *rand.Rand) []byte {
		b := bytes.Clone(o.good)
		b[o.place(r)] = byte(r.Uint32())
		return b
	}},
	{name: "a range zeroed", bytes: func(o *original, r *rand.Rand) []byte {
		b := bytes.Clone(o.good)
		at := o.place(r)
		clear(b[at:min(len(b), at+1+r.IntN(4096))])
		return b
	}},
	{name: "a range of noise", bytes: func(o *original, r *rand.Rand) []byte {
		b := bytes.Clone(o.good)
		at := o.place(r)
		for i, end := at, min(len(b), at+1+r.IntN(512)); i < end; i++ {
			b[i] = byte(r.Uint32())
		}
		return b
	}},
	{name: "two pages swapped", bytes: func(o *original, r *rand.Rand) []byte {
		b := bytes.Clone(o.good)
		x, y := o.page(r), o.page(r)
		copy(b[x:x+pageBytes], o.good[y:])
		copy(b[y:y+pageBytes], o.good[x:])
		return b
	}},
	{name: "a page copied over another", bytes: func(o *original, r *rand.Rand) []byte {
		b := bytes.Clone(o.good)
		x, y := o.page(r), o.page(r)
		copy(b[x:x+pageBytes], o.good[y:])
		return b
	}},
	{name: "a page of an older copy", bytes: func(o *original, r *rand.Rand) []byte {
		b := bytes.Clone(o.good)
		if x := o.page(r); x+pageBytes <= len(o.older) {
			copy(b[x:x+pageBytes], o.older[x:])
		}
		return b
	}},
	{name: "cut short", always: true, bytes: func(o *original, r *rand.Rand) []byte { return bytes.Clone(o.good[:r.IntN(len(o.good))]) }},
	{name: "an older copy", always: true, bytes: func(o *original, _ *rand.Rand) []byte { return bytes.Clone(o.older) }},
	{name: "a record dropped", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error {
		return tx.Bucket([]byte("events")).Delete(anyKey(r, tx, "events"))
	}},
	{name: "two records swapped", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error { return swap(r, tx, "events") }},
	{name: "a segment dropped", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error {
		return tx.Bucket([]byte("segments")).Delete(anyKey(r, tx, "segments"))
	}},
	{name: "two segments swapped", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error { return swap(r, tx, "segments") }},
	{name: "a segment changed", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error { return change(r, tx, "segments") }},
	{name: "a segment cut short", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error {
		b, k := tx.Bucket([]byte("segments")), anyKey(r, tx, "segments")
		v := bytes.Clone(b.Get(k))
		return b.Put(k, v[:r.IntN(len(v))])
	}},
	{name: "a segment moved", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error {
		b, k := tx.Bucket([]byte("segments")), bytes.Clone(anyKey(r, tx, "segments"))
		v := bytes.Clone(b.Get(k))
		if err := b.Delete(k); err != nil {
			return err
		}
		return b.Put(positionBytes(int(binary.BigEndian.Uint64(k))+1+r.IntN(9)), v)
	}},
	{name: "a record changed in its segment", always: true, inside: segmentOf(func(r *rand.Rand, leaves [][]byte) {
		leaf := leaves[r.IntN(len(leaves))]
		leaf[r.IntN(len(leaf))] ^= 1 << r.IntN(8)
	})},
	{name: "two records swapped in their segment", always: true, inside: segmentOf(func(r *rand.Rand, leaves [][]byte) {
		n := 1 + r.IntN(len(leaves)-1)
		leaves[n-1], leaves[n] = leaves[n], leaves[n-1]
	})},
	{name: "a record of a segment twice", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error {
		b, k := tx.Bucket([]byte("segments")), anyKey(r, tx, "segments")
		leaves, err := unpack(b.Get(k))
		if err != nil {
			return err
		}
		return tx.Bucket([]byte("events")).Put(bytes.Clone(k), leaves[len(leaves)-1])
	}},
	{name: "two hashes swapped", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error {
		var k, page []byte
		for len(page) < 2*32 { // a tile of one hash has nothing to swap
			k = anyKey(r, tx, "tree")
			page = bytes.Clone(tx.Bucket([]byte("tree")).Get(k))
		}
		x := r.IntN(len(page)/32 - 1)
		one, two := page[32*x:32*(x+1)], page[32*(x+1):32*(x+2)]
		other := bytes.Clone(one)
		copy(one, two)
		copy(two, other)
		return tx.Bucket([]byte("tree")).Put(k, page)
	}},
	{name: "a record changed", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error { return change(r, tx, "events") }},
	{name: "a hash changed", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error { return change(r, tx, "tree") }},
	{name: "the state changed", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error { return change(r, tx, "state") }},
	{name: "a checkpoint changed", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error { return change(r, tx, "checkpoints") }},
	{name: "an index entry dropped", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error {
		name := []string{"objects", "by-time"}[r.IntN(2)]
		return tx.Bucket([]byte(name)).Delete(anyKey(r, tx, name))
	}},
	{name: "an index entry made", always: true, inside: func(r *rand.Rand, tx *bolt.Tx) error {
		name := []string{"objects", "by-time"}[r.IntN(2)]
		k := bytes.Clone(anyKey(r, tx, name))
		k[r.IntN(len(k)-8)] ^= 1 << r.IntN(8)
		return tx.Bucket([]byte(name)).Put(k, nil)
	}},
	{name: "a record dropped and all made anew", always: true, alone: true, inside: func(r *rand.Rand, tx *bolt.Tx) error {
		return rewrite(tx, func(leaves [][]byte) {
			gone := r.IntN(len(leaves) - 1)
			copy(leaves[gone:], leaves[gone+1:]) // the last is there twice
		})
	}},
	{name: "an actor changed and all made anew", always: true, alone: true, inside: func(r *rand.Rand, tx *bolt.Tx) error {
		return rewrite(tx, func(leaves [][]byte) {
			for {
				n := r.IntN(len(leaves))
				if other := bytes.Replace(leaves[n], []byte(`"actor":"kubectl"`), []byte(`"actor":"mallory"`), 1); !bytes.Equal(other, leaves[n]) {
					leaves[n] = other
					return
				}
			}
		})
	}},
	{name: "a signature changed and all made anew", always: true, alone: true, inside: func(r *rand.Rand, tx *bolt.Tx) error {
		return rewrite(tx, func(leaves [][]byte) {
			leaf := leaves[r.IntN(len(leaves))]
			leaf[len(leaf)-1-r.IntN(64)] ^= 1 << r.IntN(8)
		})
	}},
}

// page returns where a page begins, mostly one that holds something.
func (o *original) page(r *rand.Rand) int {
	if r.IntN(10) == 0 {
		return r.IntN(len(o.good)/pageBytes) * pageBytes
	}
	return o.used[r.IntN(len(o.used))] * pageBytes
}

// place returns a place in the file.
func (o *original) place(r *rand.Rand) int { return o.page(r) + r.IntN(pageBytes) }

// segmentOf changes the leaves of a segment, and makes a sound segment of them.
func segmentOf(change func(r *rand.Rand, leaves [][]byte)) func(*rand.Rand, *bolt.Tx) error {
	return func(r *rand.Rand, tx *bolt.Tx) error {
		b, k := tx.Bucket([]byte("segments")), anyKey(r, tx, "segments")
		leaves, err := unpack(b.Get(k))
		if err != nil {
			return err
		}
		change(r, leaves)
		return b.Put(k, pack(leaves))
	}
}

func anyKey(r *rand.Rand, tx *bolt.Tx, bucket string) []byte {
	var keys [][]byte
	_ = tx.Bucket([]byte(bucket)).ForEach(func(k, _ []byte) error { keys = append(keys, bytes.Clone(k)); return nil })
	return keys[r.IntN(len(keys))]
}

// swap exchanges two different values of a bucket.
func swap(r *rand.Rand, tx *bolt.Tx, bucket string) error {
	b := tx.Bucket([]byte(bucket))
	for {
		x, y := anyKey(r, tx, bucket), anyKey(r, tx, bucket)
		p, q := bytes.Clone(b.Get(x)), bytes.Clone(b.Get(y))
		if !bytes.Equal(p, q) {
			return errors.Join(b.Put(x, q), b.Put(y, p))
		}
	}
}

// change flips a bit of a value.
func change(r *rand.Rand, tx *bolt.Tx, bucket string) error {
	b := tx.Bucket([]byte(bucket))
	k := anyKey(r, tx, bucket)
	v := bytes.Clone(b.Get(k))
	v[r.IntN(len(v))] ^= 1 << r.IntN(8)
	return b.Put(k, v)
}

// unpack returns copies of the leaves of a segment, docs/format/ledger.md.
func unpack(packed []byte) (leaves [][]byte, err error) {
	b := packed[4:]
	for range 2 {
		_, n := binary.Uvarint(b)
		b = b[n:]
	}
	d, err := zstd.NewReader(nil)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	raw, err := d.DecodeAll(b, nil)
	if err != nil {
		return nil, err
	}
	for len(raw) > 0 {
		n, size := binary.Uvarint(raw)
		leaves = append(leaves, raw[size:size+int(n)])
		raw = raw[size+int(n):]
	}
	return leaves, nil
}

// pack makes a segment of leaves.
func pack(leaves [][]byte) []byte {
	var raw []byte
	for _, leaf := range leaves {
		raw = append(binary.AppendUvarint(raw, uint64(len(leaf))), leaf...)
	}
	e, err := zstd.NewWriter(nil)
	if err != nil {
		panic(err)
	}
	b := binary.AppendUvarint(make([]byte, 4), uint64(len(leaves)))
	b = e.EncodeAll(raw, binary.AppendUvarint(b, uint64(len(raw))))
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// unseal takes all records out of their segments, and returns copies of them.
func unseal(tx *bolt.Tx) (leaves [][]byte, err error) {
	events, segments := tx.Bucket([]byte("events")), tx.Bucket([]byte("segments"))
	var sealed [][]byte
	if err := segments.ForEach(func(k, v []byte) error {
		more, err := unpack(v)
		leaves, sealed = append(leaves, more...), append(sealed, bytes.Clone(k))
		return err
	}); err != nil {
		return nil, err
	}
	for i, leaf := range leaves {
		if err := events.Put(positionBytes(i+1), leaf); err != nil {
			return nil, err
		}
	}
	for _, k := range sealed {
		if err := segments.Delete(k); err != nil {
			return nil, err
		}
	}
	leaves = nil
	err = events.ForEach(func(_, v []byte) error { leaves = append(leaves, bytes.Clone(v)); return nil })
	return leaves, err
}

// rewrite changes the leaves, makes all else of the ledger what it is of the new
// ones, and takes the checkpoints away, as one does who knows the format and has no
// key.
func rewrite(tx *bolt.Tx, change func(leaves [][]byte)) error {
	_, err := emptied(tx, "checkpoints")
	return errors.Join(err, rehash(tx, change))
}

// rehash changes the leaves, and makes hashes and indexes those of the new ones.
func rehash(tx *bolt.Tx, change func(leaves [][]byte)) error {
	leaves, err := unseal(tx)
	if err != nil {
		return err
	}
	change(leaves)
	objects, err := emptied(tx, "objects")
	if err != nil {
		return err
	}
	times, err := emptied(tx, "by-time")
	if err != nil {
		return err
	}
	edge, err := ledger.NewFrontier(0, nil)
	if err != nil {
		return err
	}
	var hashes []tlog.Hash
	for i, leaf := range leaves {
		if err := tx.Bucket([]byte("events")).Put(positionBytes(i+1), leaf); err != nil {
			return err
		}
		hashes = edge.Add(tlog.RecordHash(leaf), hashes)
		record, err := ledger.ParseLeaf(leaf)
		if err != nil {
			return err
		}
		e, err := ledger.DecodeEvent(record.Event)
		if err != nil {
			return err
		}
		at := binary.BigEndian.AppendUint64(nil, uint64(e.Time.UnixNano())^1<<63)
		if err := times.Put(append(at, positionBytes(i+1)...), nil); err != nil {
			return err
		}
		if e.Object != (ledger.ObjectKey{}) {
			id := ledger.DigestOf([]byte(e.Object.String()))
			if err := objects.Put(append(id[:16:16], positionBytes(i+1)...), nil); err != nil {
				return err
			}
		}
	}
	tree, err := emptied(tx, "tree")
	if err != nil {
		return err
	}
	for _, tile := range tlog.NewTiles(5, 0, int64(len(leaves))) {
		b, err := tlog.ReadTileData(tile, tlog.HashReaderFunc(func(indexes []int64) (out []tlog.Hash, err error) {
			for _, x := range indexes {
				out = append(out, hashes[x])
			}
			return out, nil
		}))
		if err != nil {
			return err
		}
		if err := tree.Put(append([]byte{byte(tile.L)}, positionBytes(int(tile.N))...), b); err != nil {
			return err
		}
	}
	return nil
}

// emptied returns a bucket that has nothing any more.
func emptied(tx *bolt.Tx, name string) (*bolt.Bucket, error) {
	if err := tx.DeleteBucket([]byte(name)); err != nil {
		return nil, err
	}
	return tx.CreateBucket([]byte(name))
}

// tamperAll makes mutations from envFrom until envUntil, each in a copy of the
// file, and says on standard output which and what came of it.
func tamperAll(path string) error {
	from, err := strconv.Atoi(os.Getenv(envFrom))
	if err != nil {
		return err
	}
	until, err := strconv.Atoi(os.Getenv(envUntil))
	if err != nil {
		return err
	}
	debug.SetPanicOnFault(true)
	o, err := loadOriginal(path)
	if err != nil {
		return err
	}
	bad := path + ".bad"
	for n := from; n < until; n++ {
		m := mutations[n%len(mutations)]
		fmt.Printf("at %d\n", n)
		r := rand.New(rand.NewPCG(1, uint64(n)))
		b := o.good
		if m.bytes != nil {
			b = m.bytes(o, r)
		}
		// A new file: one whose reader panicked may be held by it still.
		if err := os.Remove(bad); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := os.WriteFile(bad, b, 0o600); err != nil {
			return err
		}
		if m.inside != nil {
			db, err := bolt.Open(bad, 0o600, &bolt.Options{NoSync: true})
			if err != nil {
				return err
			}
			if err := errors.Join(db.Update(func(tx *bolt.Tx) error { return m.inside(r, tx) }), db.Close()); err != nil {
				return fmt.Errorf("mutation %d (%s): %w", n, m.name, err)
			}
		}
		fmt.Println("reading")
		var got string
		if m.alone {
			got, err = contents(bad)
		} else {
			got, err = contentsAgainst(bad, o.last)
		}
		switch {
		case errors.Is(err, boltstore.ErrCorrupt), errors.Is(err, boltstore.ErrNewerFormat), errors.Is(err, boltstore.ErrBehind), errors.Is(err, ledger.ErrOtherRoot):
			fmt.Println("found")
		case err != nil:
			return fmt.Errorf("mutation %d (%s): %w, want ErrCorrupt", n, m.name, err)
		case got != o.want:
			return fmt.Errorf("mutation %d (%s): not found, and the ledger is another", n, m.name)
		case m.always && !bytes.Equal(b, o.good):
			return fmt.Errorf("mutation %d (%s): not found", n, m.name)
		default:
			fmt.Println("harmless")
		}
	}
	fmt.Println("done")
	return nil
}

// contentsAgainst is contents, compared with a checkpoint from elsewhere.
func contentsAgainst(path string, cp ledger.Checkpoint) (string, error) {
	s, err := boltstore.Open(path, options())
	if err != nil {
		return "", err
	}
	err = s.Against(cp, 0, nil)
	if err := errors.Join(err, s.Close()); err != nil {
		return "", err
	}
	return contents(path)
}

func loadOriginal(path string) (*original, error) {
	o := &original{}
	var err error
	if o.good, err = os.ReadFile(path); err != nil {
		return nil, err
	}
	if o.older, err = os.ReadFile(path + ".older"); err != nil {
		return nil, err
	}
	if o.want, err = contents(path); err != nil {
		return nil, err
	}
	s, err := boltstore.Open(path, options())
	if err != nil {
		return nil, err
	}
	root, err := s.Root(s.Size())
	o.last = ledger.Checkpoint{Origin: ledger.CheckpointOrigin(s.Install()), Size: s.Size(), Root: root}
	if err := errors.Join(err, s.Close()); err != nil {
		return nil, err
	}
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true, PreLoadFreelist: true})
	if err != nil {
		return nil, err
	}
	defer db.Close()
	err = db.View(func(tx *bolt.Tx) error {
		for id := 0; id < len(o.good)/pageBytes; id++ {
			info, err := tx.Page(id)
			if errors.Is(err, berrors.ErrFreePagesNotLoaded) {
				return err
			}
			if info != nil && info.Type != "free" {
				for n := 0; n <= info.OverflowCount; n++ {
					o.used = append(o.used, id+n)
				}
				id += info.OverflowCount
			}
		}
		return nil
	})
	return o, err
}

// TestTamper: of many ways to change a ledger file each is found, by what the
// file says itself or by a checkpoint from elsewhere, or has changed nothing
// that is kept. The child reads the damaged files, for they can crash it.
func TestTamper(t *testing.T) {
	want := 10 * len(mutations)
	if soak() {
		want = 100_000
	}
	path := filepath.Join(t.TempDir(), "ledger.db")
	s := told(t, path, 40)
	saveCheckpoint(t, s)
	a, _ := resume(s)
	ledgertest.MustAppend(t, s, a.batch(4, strings.Repeat("v", 3000))...)
	older := filepath.Join(t.TempDir(), "older.db")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	b := mustRead(t, path)
	if err := os.WriteFile(older, b, 0o600); err != nil {
		t.Fatal(err)
	}
	trim(t, older)
	s = open(t, path)
	ledgertest.MustAppend(t, s, a.batch(1, "v")...)
	ledgertest.MustAppend(t, s, a.batch(2, "w")...)
	saveCheckpoint(t, s)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	trim(t, path)
	if err := os.Rename(older, path+".older"); err != nil {
		t.Fatal(err)
	}

	outcomes := map[string]int{}
	byName := map[string]map[string]int{}
	for at := 0; at < want; {
		last, done, how := runTamper(t, path, at, want, func(n int, outcome string) {
			outcomes[outcome]++
			m := mutations[n%len(mutations)].name
			if byName[m] == nil {
				byName[m] = map[string]int{}
			}
			byName[m][outcome]++
		})
		if done {
			break
		}
		// A crash or a hang of the reader: the parent of a check takes it as damage.
		outcomes[how]++
		at = last + 1
	}
	t.Attr("edits", strconv.Itoa(want))
	t.Logf("%d mutations: %v", want, outcomes)
	for _, m := range mutations {
		t.Logf("%s: %v", m.name, byName[m.name])
		if byName[m.name]["found"] == 0 {
			t.Errorf("%s: never found: it changes nothing that is kept", m.name)
		}
	}
	total := 0
	for _, n := range outcomes {
		total += n
	}
	if total < want {
		t.Errorf("%d outcomes of %d mutations", total, want)
	}
}

// runTamper runs one child until it is done, crashes or hangs.
func runTamper(t *testing.T, path string, from, until int, each func(n int, outcome string)) (last int, done bool, how string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cmd := child(t, "tamper", path)
	cmd.Env = append(cmd.Env, envFrom+"="+strconv.Itoa(from), envUntil+"="+strconv.Itoa(until))
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var said bytes.Buffer
	cmd.Stderr = &said
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var hangs atomic.Bool
	const patience = 2 * time.Minute
	watch := time.AfterFunc(patience, func() { hangs.Store(true); _ = cmd.Process.Kill() })
	defer watch.Stop()
	last = from
	reading := false // and not making the mutation
	for lines := bufio.NewScanner(out); lines.Scan() && ctx.Err() == nil; {
		watch.Reset(patience)
		switch line := lines.Text(); line {
		case "reading":
			reading = true
		case "found", "harmless":
			reading = false
			each(last, line)
		case "done":
			done = true
		default:
			if _, err := fmt.Sscanf(line, "at %d", &last); err != nil {
				t.Fatalf("the child says %q", line)
			}
		}
	}
	err = cmd.Wait()
	switch {
	case done && err == nil:
		return last, true, ""
	case reading && hangs.Load():
		return last, false, "hang"
	case reading && cmd.ProcessState.ExitCode() == 2: // a crash of Go's
		t.Logf("mutation %d (%s): %.2000s", last, mutations[last%len(mutations)].name, said.String())
		return last, false, "crash"
	}
	t.Fatalf("mutation %d (%s): %v: %s", last, mutations[last%len(mutations)].name, err, said.String())
	return last, false, ""
}
