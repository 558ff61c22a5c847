package pki

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Adopt is like Init, for an authority whose certificate and key, both in PEM, come from elsewhere,
// such as cert-manager. The key must be an ECDSA key, and the subject's organization becomes the
// install's id. Only the first certificate of a chain is trusted, never its issuer.
//
// An existing authority in the directory adopts the certificate if key and subject are the same.
// Otherwise it stays as it is, and Adopt returns an error.
func Adopt(dir string, cert, key []byte) (*Authority, error) {
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, err
	}
	ca := pair.Leaf
	private, ok := pair.PrivateKey.(*ecdsa.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("the key is an %s key; want ECDSA", ca.PublicKeyAlgorithm)
	}
	if _, err := installOf(ca); err != nil || ca.KeyUsage&x509.KeyUsageCertSign == 0 {
		return nil, fmt.Errorf("certificate of %q: want a CA that may sign certificates, with one organization of 8 to 64 lower-case letters and digits", ca.Subject)
	}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		if err := create(dir, ca.Raw, private); err != nil {
			return nil, fmt.Errorf("make certificate authority %s: %w", dir, err)
		}
	}
	a, err := Open(dir)
	switch {
	case err != nil || a.ca.Equal(ca):
		return a, err
	case !a.key.Equal(private) || string(a.ca.RawSubject) != string(ca.RawSubject):
		return nil, errors.New("its key or subject is not that of the install's authority, so no part would trust it; restore them, and renew with rotationPolicy: Never")
	}
	if err := writeFile(filepath.Join(dir, fileCA), pem.EncodeToMemory(&pem.Block{Type: typeCertificate, Bytes: ca.Raw})); err != nil {
		return nil, err
	}
	return Open(dir)
}
