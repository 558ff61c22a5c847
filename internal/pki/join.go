package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// A cluster that joins has no certificate yet. It connects to joinName, where a hub presents its own
// certificate with that of the authority, and requests none.
const joinName = "join.chancery"

const typeRequest = "CERTIFICATE REQUEST"

// Pin identifies an install by the public key of its authority.
type Pin [sha256.Size]byte

// PinOf returns the pin of the authority with a certificate in PEM.
func PinOf(ca []byte) (Pin, error) {
	c, err := decodeCertificate(ca)
	if err != nil {
		return Pin{}, err
	}
	return sha256.Sum256(c.RawSubjectPublicKeyInfo), nil
}

// JoinToken lets one cluster join, and tells it which install to trust. Its text is a secret.
type JoinToken struct {
	Secret [16]byte
	Pin    Pin
}

const tokenPrefix = "chy_"

// NewJoinToken returns a token with a random secret.
func NewJoinToken(p Pin) JoinToken {
	t := JoinToken{Pin: p}
	_, _ = rand.Read(t.Secret[:]) // never fails
	return t
}

// Text returns the form that ParseJoinToken parses.
func (t JoinToken) Text() string {
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(append(t.Secret[:], t.Pin[:]...))
}

// Format writes "redacted", whatever the verb.
func (JoinToken) Format(f fmt.State, _ rune) { fmt.Fprint(f, "redacted") }

// ParseJoinToken parses the text of a token. The error does not quote it.
func ParseJoinToken(s string) (t JoinToken, err error) {
	text, ok := strings.CutPrefix(strings.TrimSpace(s), tokenPrefix)
	b, err := base64.RawURLEncoding.DecodeString(text)
	if !ok || err != nil || len(b) != len(t.Secret)+len(t.Pin) {
		return t, fmt.Errorf("this is not a token: want %s and %d characters, as chancery token create prints it", tokenPrefix, base64.RawURLEncoding.EncodedLen(len(t.Secret)+len(t.Pin)))
	}
	copy(t.Pin[:], b[copy(t.Secret[:], b):])
	return t, nil
}

// JoinTLS returns a configuration for a client that has no certificate. It connects to a hub of the install
// with the pin, at any address. The hub's certificate may have expired, or be valid only later: the caller
// compares the clocks.
func JoinTLS(p Pin) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: joinName,
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection does it, by the pin
		VerifyConnection:   func(s tls.ConnectionState) error { return p.verify(s.PeerCertificates) },
	}
}

// ErrPin means that a server does not belong to the install with the pin.
var ErrPin = errors.New("it is not a hub of the install that the token is for")

func (p Pin) verify(chain []*x509.Certificate) error {
	for _, ca := range chain[min(1, len(chain)):] {
		if sha256.Sum256(ca.RawSubjectPublicKeyInfo) != p {
			continue
		}
		id, err := IdentityOf(chain[0])
		if err == nil {
			err = chain[0].CheckSignatureFrom(ca)
		}
		if err == nil && id.Role != Hub {
			err = fmt.Errorf("%w: %s", ErrIdentity, id)
		}
		return err
	}
	return ErrPin
}

// HubTLS is like ServerTLS, and also lets clusters connect that want to join. They have no certificate, and
// Joins reports true for them.
func (k *Keeper) HubTLS(allowed ...Role) *tls.Config {
	c := k.ServerTLS(allowed...)
	others := c.GetConfigForClient
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.ServerName != joinName {
			return others(hello)
		}
		now := k.current.Load()
		cert := now.cert
		cert.Certificate = append(cert.Certificate[:1:1], now.ca.Raw)
		return &tls.Config{
			MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, NextProtos: c.NextProtos, Certificates: []tls.Certificate{cert},
		}, nil
	}
	return c
}

// CertificateOptional makes a configuration from HubTLS accept clients without a certificate too, who have to
// sign in otherwise. A certificate that a client does present is checked as before.
func CertificateOptional(c *tls.Config) *tls.Config {
	forClient := c.GetConfigForClient
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		one, err := forClient(hello)
		if err != nil || one.ClientAuth == tls.NoClientCert {
			return one, err
		}
		admit := one.VerifyConnection
		one.ClientAuth = tls.VerifyClientCertIfGiven
		one.VerifyConnection = func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return nil
			}
			return admit(s)
		}
		return one, nil
	}
	return c
}

// Joins reports whether a connection to a server with HubTLS is that of a cluster that wants to join.
func Joins(s *tls.ConnectionState) bool { return s != nil && s.ServerName == joinName }

// Request returns a request for a certificate, as PEM, for the key in a directory of credentials. If there is no
// key, it creates one.
func Request(dir string) ([]byte, error) {
	path := filepath.Join(dir, fileKey)
	text, err := readPrivate(path, othersAndGroupWrite)
	var key *ecdsa.PrivateKey
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
			return nil, err
		}
		if text, err = encodePrivate(key); err == nil {
			err = os.MkdirAll(dir, 0o700)
		}
		if err == nil {
			err = writeFile(path, text)
		}
	case err == nil:
		key, err = decodePrivate[*ecdsa.PrivateKey](text)
	}
	if err != nil {
		return nil, fmt.Errorf("key for a certificate: %w", err)
	}
	return requestFor(key)
}

// NewRequest returns a new key and a request for its certificate, both as PEM.
func NewRequest() (request []byte, key PrivatePEM, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if key, err = encodePrivate(private); err != nil {
		return nil, nil, err
	}
	request, err = requestFor(private)
	return request, key, err
}

func requestFor(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, fmt.Errorf("request a certificate: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: typeRequest, Bytes: der}), nil
}

// Certify returns a certificate for the key of a request. It takes nothing else from the request.
func (a *Authority) Certify(role Role, name string, request []byte, lifetime time.Duration) ([]byte, error) {
	return a.certifyRequest(Identity{Install: a.install, Role: role, Name: name}, request, lifetime)
}

// CertifyEdge is like Certify, for an edge that is limited to a fleet.
func (a *Authority) CertifyEdge(name, fleet string, request []byte, lifetime time.Duration) ([]byte, error) {
	return a.certifyRequest(Identity{Install: a.install, Role: Edge, Name: name, Fleet: fleet}, request, lifetime)
}

// CertifyPerson is like Certify, but only for the roles of people, who may be limited to some namespaces.
func (a *Authority) CertifyPerson(role Role, name string, namespaces Namespaces, request []byte, lifetime time.Duration) ([]byte, error) {
	if !role.OfPerson() {
		return nil, fmt.Errorf("%.60q is not the role of a person", role)
	}
	return a.certifyRequest(Identity{Install: a.install, Role: role, Name: name, Namespaces: namespaces}, request, lifetime)
}

func (a *Authority) certifyRequest(id Identity, request []byte, lifetime time.Duration) ([]byte, error) {
	r, err := decodeRequest(request)
	if err == nil {
		err = id.validate()
	}
	var cert []byte
	if err == nil {
		cert, err = a.certify(id, nil, lifetime, r.PublicKey)
	}
	if err != nil {
		return nil, fmt.Errorf("issue certificate of %s: %w", id, err)
	}
	return cert, nil
}

func decodeRequest(text []byte) (*x509.CertificateRequest, error) {
	b, _ := pem.Decode(text)
	if b == nil || b.Type != typeRequest {
		return nil, fmt.Errorf("%w: no PEM block %s", ErrDamaged, typeRequest)
	}
	r, err := x509.ParseCertificateRequest(b.Bytes)
	if err == nil {
		err = r.CheckSignature()
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if key, ok := r.PublicKey.(*ecdsa.PublicKey); !ok || key.Curve != elliptic.P256() {
		return nil, fmt.Errorf("%w: the key is not an ECDSA key on P-256", ErrDamaged)
	}
	return r, nil
}

// Member returns the identity in a valid certificate of the install, if the request is signed with
// its key.
func (a *Authority) Member(cert, request []byte) (Identity, error) {
	c, err := decodeCertificate(cert)
	if err != nil {
		return Identity{}, err
	}
	r, err := decodeRequest(request)
	switch {
	case err != nil:
		return Identity{}, err
	case c.CheckSignatureFrom(a.ca) != nil:
		return Identity{}, fmt.Errorf("%w: the certificate belongs to another install", ErrIdentity)
	case a.Now().After(c.NotAfter):
		return Identity{}, fmt.Errorf("%w: the certificate expired %s", ErrIdentity, c.NotAfter.UTC().Format(time.RFC3339))
	case !r.PublicKey.(*ecdsa.PublicKey).Equal(c.PublicKey):
		return Identity{}, fmt.Errorf("%w: the request is not signed with the key of the certificate", ErrIdentity)
	}
	return IdentityOf(c)
}
