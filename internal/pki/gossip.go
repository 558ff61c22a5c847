package pki

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/chancery-dev/chancery/internal/disk"
)

const (
	fileGossip     = "gossip.keys"
	gossipKeyBytes = 32 // AES-256
)

// MakeGossipKey creates a key for gossip in the directory of an edge's credentials, unless there is
// one. All edges of a pool share it.
func MakeGossipKey(dir string) error {
	path := filepath.Join(dir, fileGossip)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	key := make([]byte, gossipKeyBytes)
	rand.Read(key)
	return disk.Replace(path, []byte(base64.StdEncoding.EncodeToString(key)+"\n"))
}

// LoadGossipKeys reads the keys for gossip from the directory of an edge's credentials. The file has
// one on each line, in base64.
func LoadGossipKeys(dir string) (keys [][]byte, err error) {
	path := filepath.Join(dir, fileGossip)
	text, err := readPrivate(path, othersAndGroupWrite)
	if err != nil {
		return nil, fmt.Errorf("%w; copy the file from another edge of the pool", err)
	}
	for i, line := range strings.Fields(string(text)) {
		key, err := base64.StdEncoding.DecodeString(line)
		if err != nil || len(key) != gossipKeyBytes {
			return nil, fmt.Errorf("%s: key %d is not the base64 of %d bytes; make one with: openssl rand -base64 %[3]d", path, i+1, gossipKeyBytes)
		}
		keys = append(keys, key)
	}
	return keys, nil
}
