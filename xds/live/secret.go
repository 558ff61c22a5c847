package live

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/internal/safex509"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Secret is the answer to an ir.SecretRef. It has a private key, which is never printed, marshalled
// or logged.
type Secret struct {
	Name    string        // name of the SecretRef
	Version ledger.Digest // digest of the public part, which determines the key

	// NotBefore and NotAfter limit the validity of the certificate. For trust anchors they are
	// those of the one that expires last.
	NotBefore, NotAfter time.Time
	Issuer              string   // issuer of the certificate; "" for trust anchors
	SANs                []string // SANs of the certificate, or its common name if it has none

	content func() ir.Secret // a function, because fmt can print what a pointer points to
}

// Reveal returns the content with the private key. The caller owns the struct but not the bytes.
func (s Secret) Reveal() ir.Secret {
	if s.content == nil {
		return ir.Secret{Name: s.Name}
	}
	return s.content()
}

// conceal wraps a secret's content in a function, where fmt cannot print it.
func conceal(s ir.Secret) func() ir.Secret { return func() ir.Secret { return s } }

// Format writes only the name and the public facts, whatever the verb.
func (s Secret) Format(f fmt.State, _ rune) {
	fmt.Fprintf(f, "secret %s %s until %s (redacted)", s.Name, s.Version.Short(), s.NotAfter.UTC().Format(time.RFC3339))
}

// String returns the name and the public facts.
func (s Secret) String() string { return fmt.Sprint(s) }

// MarshalJSON returns only the public facts.
func (s Secret) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		Name      string        `json:"name"`
		Version   ledger.Digest `json:"version"`
		NotBefore time.Time     `json:"notBefore"`
		NotAfter  time.Time     `json:"notAfter"`
		Issuer    string        `json:"issuer,omitempty"`
		SANs      []string      `json:"sans,omitempty"`
	}{s.Name, s.Version, s.NotBefore, s.NotAfter, s.Issuer, s.SANs})
}

// The keys of a Secret's data, in order of preference. Those other than tls.crt and tls.key are
// written by Istio and Emissary-ingress.
var (
	chainKeys   = []string{"tls.crt", "cert-chain.pem"}
	privateKeys = []string{"tls.key", "user.key", "key.pem"}
	caKeys      = []string{"ca.crt", "root-cert.pem"}
)

const crlKey = "crl.pem"

// maxChainBytes bounds a certificate chain in PEM. Envoy keeps a copy for each Host that uses it.
const maxChainBytes = 64 << 10

// pick returns the first value in a Secret's data that one of the keys has, and that key. If there is none, it returns nil
// and the keys joined by "or".
func pick(data map[string][]byte, keys []string) ([]byte, string) {
	for _, k := range keys {
		if len(data[k]) > 0 {
			return data[k], k
		}
	}
	return nil, strings.Join(keys, " or ")
}

// readCertificate reads a certificate and its key, and checks that they belong together. Whether
// they are acceptable is left to Envoy. Its errors hold nothing of the key.
func readCertificate(name string, data map[string][]byte) (Secret, error) {
	chainPEM, at := pick(data, chainKeys)
	if chainPEM == nil {
		return Secret{}, fmt.Errorf("it has no %s", at)
	}
	chain, certs, err := parseCertificates(chainPEM, at)
	if err != nil {
		return Secret{}, err
	}
	if len(chain) > maxChainBytes {
		return Secret{}, fmt.Errorf("the chain in %s has %d bytes, more than %d: use fewer certificates or names", at, len(chain), maxChainBytes)
	}
	keyPEM, at := pick(data, privateKeys)
	if keyPEM == nil {
		return Secret{}, fmt.Errorf("it has no %s", at)
	}
	key, signer, err := parseKey(keyPEM, at)
	if err != nil {
		return Secret{}, err
	}
	leaf := certs[0]
	public, ok := signer.Public().(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !public.Equal(leaf.PublicKey) {
		for _, c := range certs[1:] {
			if ok && public.Equal(c.PublicKey) {
				return Secret{}, errors.New("the chain does not begin with the certificate that the key belongs to")
			}
		}
		return Secret{}, errors.New("the key does not belong to the certificate")
	}
	return Secret{
		Name: name, Version: ledger.DigestOf(chain), NotBefore: leaf.NotBefore, NotAfter: leaf.NotAfter,
		Issuer: leaf.Issuer.String(), SANs: names(leaf),
		content: conceal(ir.Secret{Name: name, Chain: chain, Key: key}),
	}, nil
}

// readCA reads and checks trust anchors. A Secret that holds a CA has them in tls.crt, where Emissary-ingress reads them. A
// Secret with an issued certificate has its issuer in ca.crt.
func readCA(name string, data map[string][]byte) (Secret, error) {
	caPEM, at := pick(data, caKeys)
	if own, ownAt := pick(data, chainKeys); own != nil {
		if _, certs, err := parseCertificates(own, ownAt); caPEM == nil || err == nil && certs[0].IsCA {
			caPEM, at = own, ownAt
		}
	}
	if caPEM == nil {
		return Secret{}, fmt.Errorf("it has no %s or tls.crt", at)
	}
	anchors, certs, err := parseCertificates(caPEM, at)
	if err != nil {
		return Secret{}, err
	}
	s := Secret{
		Name: name, Version: ledger.DigestOf(anchors), NotBefore: certs[0].NotBefore, NotAfter: certs[0].NotAfter,
		content: conceal(ir.Secret{Name: name, CA: anchors}),
	}
	for _, c := range certs {
		if c.NotAfter.After(s.NotAfter) {
			s.NotBefore, s.NotAfter = c.NotBefore, c.NotAfter
		}
	}
	return s, nil
}

// addCRL adds a revocation list to trust anchors.
func (s *Secret) addCRL(data map[string][]byte) error {
	var out []byte
	rest, _ := pick(data, []string{crlKey, "ca.crl"})
	for {
		var b *pem.Block
		if b, rest = pem.Decode(rest); b == nil {
			break
		}
		if b.Type != "X509 CRL" {
			continue
		}
		if _, err := x509.ParseRevocationList(b.Bytes); err != nil {
			return fmt.Errorf("%s holds no certificate revocation list that parses", crlKey)
		}
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: b.Type, Bytes: b.Bytes})...)
	}
	if out == nil {
		return fmt.Errorf("it has no %s with a PEM block X509 CRL", crlKey)
	}
	content := s.content()
	content.CRL = out
	s.content, s.Version = conceal(content), ledger.DigestOf(append(bytes.Clone(content.CA), out...))
	return nil
}

// parseCertificates returns the certificates in a PEM text, and a PEM text with only those. So a private key in the same text
// is not passed on.
func parseCertificates(text []byte, at string) ([]byte, []*x509.Certificate, error) {
	var out []byte
	var certs []*x509.Certificate
	for rest := text; ; {
		var b *pem.Block
		if b, rest = pem.Decode(rest); b == nil {
			break
		}
		if b.Type != "CERTIFICATE" {
			continue
		}
		c, err := safex509.ParseCertificate(b.Bytes)
		if err != nil {
			return nil, nil, fmt.Errorf("certificate %d in %s does not parse: %w", len(certs)+1, at, err)
		}
		certs = append(certs, c)
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: b.Type, Bytes: b.Bytes})...)
	}
	if certs == nil {
		return nil, nil, fmt.Errorf("%s holds no PEM block CERTIFICATE", at)
	}
	return out, certs, nil
}

// parseKey returns the private key in a PEM text, and a PEM text with only that key. Its errors omit the parsers' messages,
// which could quote the key.
func parseKey(text []byte, at string) ([]byte, crypto.Signer, error) {
	for rest := text; ; {
		var b *pem.Block
		if b, rest = pem.Decode(rest); b == nil {
			return nil, nil, fmt.Errorf("%s holds no PEM block PRIVATE KEY", at)
		}
		if !strings.HasSuffix(b.Type, "PRIVATE KEY") {
			continue
		}
		if b.Type == "ENCRYPTED PRIVATE KEY" || b.Headers["DEK-Info"] != "" {
			return nil, nil, fmt.Errorf("the key in %s is encrypted, and there is no one to ask for the password", at)
		}
		signer, err := safex509.ParseKey(b.Bytes)
		if err != nil {
			return nil, nil, fmt.Errorf("the key in %s %w", at, err)
		}
		return pem.EncodeToMemory(&pem.Block{Type: b.Type, Bytes: b.Bytes}), signer, nil
	}
}

// names returns the names that a certificate is for: its SANs, or its common
// name if it has none.
func names(c *x509.Certificate) []string {
	out := append([]string(nil), c.DNSNames...)
	for _, ip := range c.IPAddresses {
		out = append(out, ip.String())
	}
	if len(out) == 0 && len(c.URIs) == 0 && c.Subject.CommonName != "" {
		out = append(out, c.Subject.CommonName)
	}
	return out
}

// uncovered returns the first host that none of the certificate's names covers, or "". A wildcard name covers one label. A
// wildcard host needs the same wildcard, and the host "*" needs no name.
func uncovered(certNames, hosts []string) string {
	for _, h := range hosts {
		if !covered(certNames, h) {
			return h
		}
	}
	return ""
}

// covered reports whether one of a certificate's names is valid for host; see uncovered.
func covered(certNames []string, host string) bool {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if host == "*" || host == "" || strings.HasSuffix(host, "*") {
		return true
	}
	ip, ipErr := netip.ParseAddr(strings.Trim(host, "[]"))
	_, parent, hasParent := strings.Cut(host, ".")
	for _, n := range certNames {
		n = strings.ToLower(strings.TrimSuffix(n, "."))
		switch {
		case n == host:
			return true
		case ipErr == nil:
			if other, err := netip.ParseAddr(n); err == nil && other == ip {
				return true
			}
		case hasParent && n == "*."+parent:
			return true
		}
	}
	return false
}
