package pki

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
)

const fileSigning = "signing.key"

// SaveDecisionKey writes the key for decisions into the directory of a hub's credentials. All
// replicas of a hub share it.
func (a *Authority) SaveDecisionKey(dir string) error {
	text, err := encodePrivate(a.decision())
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, fileDecision), text)
}

// LoadDecisionKey reads the key for decisions from the directory of a hub's credentials.
func LoadDecisionKey(dir string) (ed25519.PrivateKey, error) {
	return loadKey(dir, fileDecision, Hub)
}

// MakeSigningKey creates a signing key in the directory of a collector's credentials. All replicas
// of a collector share it.
func MakeSigningKey(dir string) (ed25519.PrivateKey, error) {
	return SigningKey(filepath.Join(dir, fileSigning))
}

// LoadSigningKey reads the signing key from the directory of a collector's credentials.
func LoadSigningKey(dir string) (ed25519.PrivateKey, error) {
	return loadKey(dir, fileSigning, Collector)
}

// loadKey reads a key that a folder of credentials holds, which may be a
// mounted Kubernetes Secret.
func loadKey(dir, name string, role Role) (ed25519.PrivateKey, error) {
	path := filepath.Join(dir, name)
	text, err := readPrivate(path, othersAndGroupWrite)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("credentials of a %s: %w; issue them with: chancery pki issue --role %s", role, err, role)
	}
	if err != nil {
		return nil, fmt.Errorf("credentials of a %s: %w", role, err)
	}
	k, err := decodePrivate[ed25519.PrivateKey](text)
	if err != nil {
		return nil, fmt.Errorf("credentials of a %s: %s: %w; issue them again with: chancery pki issue --role %s", role, path, err, role)
	}
	return k, nil
}
