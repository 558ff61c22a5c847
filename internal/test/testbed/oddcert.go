package testbed

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"math/big"
	"testing"
	"time"
)

// Oddity is why Envoy refuses a certificate that is valid.
type Oddity string

// The oddities.
const (
	MustStaple Oddity = "must-staple" // refused as a server's, and accepted as a client's
	SmallRSA   Oddity = "rsa-1024"
	SmallCurve Oddity = "p-224"
)

// OddCertificate returns a self-signed certificate for a host, valid for a year, and its key, as PEM.
func OddCertificate(tb testing.TB, host string, oddity Oddity) (cert, key []byte) {
	tb.Helper()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: host}, DNSNames: []string{host},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0), KeyUsage: x509.KeyUsageDigitalSignature,
	}
	var private crypto.Signer
	var err error
	switch oddity {
	case MustStaple:
		tlsFeature, statusRequest := asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 24}, []byte{0x30, 3, 2, 1, 5} // RFC 7633
		template.ExtraExtensions = []pkix.Extension{{Id: tlsFeature, Value: statusRequest}}
		private, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case SmallRSA:
		private, err = rsa.GenerateKey(rand.Reader, 1024)
	case SmallCurve:
		private, err = ecdsa.GenerateKey(elliptic.P224(), rand.Reader)
	}
	if err != nil {
		tb.Fatal(err)
	}
	if cert, err = x509.CreateCertificate(rand.Reader, template, template, private.Public(), private); err != nil {
		tb.Fatal(err)
	}
	if key, err = x509.MarshalPKCS8PrivateKey(private); err != nil {
		tb.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
}
