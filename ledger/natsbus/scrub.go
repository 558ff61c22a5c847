package natsbus

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/minio/highwayhash"
)

// nats-server believes its files until it reads a message: it takes the sequence
// in a record's header as it stands and fills the gap before it with an entry
// for each sequence (filestore.go: indexCacheBuf). One flipped bit there takes
// all memory of the process. So the store is read, and the sums of messages and
// settings are computed, before the server may see it. It would not be enough to
// discard the store after an unclean stop: bits flip after a clean one, too.

// errDamaged says that a store is not as the server wrote it: changed, cut short or
// incomplete.
var errDamaged = errors.New("the nats store is damaged")

// A record of a message block is, with numbers in little endian:
//
//	4  length of the record; the highest bit says that there are headers
//	8  sequence
//	8  time
//	2  length of the subject
//	   subject
//	4  length of the headers, and the headers: only if there are any
//	   payload
//	8  sum of all of this but the lengths
const (
	recordHead    = 22
	recordSum     = highwayhash.Size64
	recordHeaders = 1 << 31
)

// scrub reads the store of a server that does not run. The error is an
// errDamaged where a message or a stream's settings are not what their sums say,
// also where a kill cut the last write short, or came between settings and their
// sum: what that was to bring is not acknowledged, and what else the stream had is
// in the ledger or comes again from the outboxes.
func scrub(storeDir string) error {
	accounts, err := directories(filepath.Join(storeDir, "jetstream"))
	if err != nil {
		return err
	}
	for _, account := range accounts {
		streams, err := directories(filepath.Join(account, "streams"))
		if err != nil {
			return err
		}
		for _, dir := range streams {
			if err := scrubStream(dir); err != nil {
				return err
			}
		}
	}
	return nil
}

// directories returns the directories in one, but for those that are being
// deleted, which the server removes. One that is missing has none.
func directories(path string) (out []string, err error) {
	entries, err := os.ReadDir(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("nats store: %w", err)
	}
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), ".") {
			out = append(out, filepath.Join(path, e.Name()))
		}
	}
	return out, nil
}

func scrubStream(dir string) error {
	name := filepath.Base(dir)
	if err := scrubMeta(dir, name); err != nil {
		return err
	}
	messages := filepath.Join(dir, "msgs")
	files, err := os.ReadDir(messages)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("nats store: %w", err)
	}
	for _, f := range files {
		if filepath.Ext(f.Name()) != ".blk" {
			continue
		}
		if err := scrubBlock(filepath.Join(messages, f.Name()), name); err != nil {
			return err
		}
	}
	return nil
}

// scrubMeta compares a stream's settings with their sum.
func scrubMeta(dir, stream string) error {
	meta, err := readRegular(filepath.Join(dir, "meta.inf"))
	if err != nil {
		return err
	}
	sum, err := readRegular(filepath.Join(dir, "meta.sum"))
	if err != nil {
		return err
	}
	hash, err := hashOf(stream)
	if err != nil {
		return err
	}
	hash.Write(meta) //nolint:errcheck // a hash takes all
	if hex.EncodeToString(hash.Sum(nil)) != string(sum) {
		return fmt.Errorf("%w: %s does not match its checksum", errDamaged, filepath.Join(dir, "meta.inf"))
	}
	return nil
}

// scrubBlock compares each record of a message block with its sum.
func scrubBlock(path, stream string) error {
	b, err := readRegular(path)
	if err != nil {
		return err
	}
	hash, err := hashOf(stream + "-" + strings.TrimSuffix(filepath.Base(path), ".blk"))
	if err != nil {
		return err
	}
	for at := 0; at < len(b); {
		size := recordAt(b[at:], hash)
		if size == 0 {
			return fmt.Errorf("%w: %s at byte %d of %d", errDamaged, path, at, len(b))
		}
		at += size
	}
	return nil
}

// recordAt returns the length of the whole record that b begins with, 0 when
// there is none.
func recordAt(b []byte, hash *highwayhash.Digest64) int {
	if len(b) < recordHead+recordSum {
		return 0
	}
	length, subject := binary.LittleEndian.Uint32(b), int(binary.LittleEndian.Uint16(b[20:]))
	headers := 0
	if length&recordHeaders != 0 {
		headers = 4
	}
	size := int(length &^ recordHeaders)
	if size > len(b) || size < recordHead+subject+headers+recordSum {
		return 0
	}
	body, sum := b[recordHead:size-recordSum], b[size-recordSum:size]
	hash.Reset()
	hash.Write(b[4:20])                   //nolint:errcheck // a hash takes all
	hash.Write(body[:subject])            //nolint:errcheck // a hash takes all
	hash.Write(body[subject+headers:])    //nolint:errcheck // a hash takes all
	if !bytes.Equal(hash.Sum(nil), sum) { // of erased records too
		return 0
	}
	return size
}

// hashOf returns the hash that nats-server keys by what it sums.
func hashOf(what string) (*highwayhash.Digest64, error) {
	key := sha256.Sum256([]byte(what))
	return highwayhash.NewDigest64(key[:])
}

// readRegular reads a file; one that is missing, or no file, is damage.
func readRegular(path string) ([]byte, error) {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%w: %s is missing", errDamaged, path)
	case err != nil:
		return nil, fmt.Errorf("nats store: %w", err)
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%w: %s is not a file", errDamaged, path)
	}
	b, err := os.ReadFile(path)
	switch {
	case errors.Is(err, syscall.EIO):
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	case err != nil:
		return nil, fmt.Errorf("nats store: %w", err)
	}
	return b, nil
}
