package e2e_test

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"
)

// rogueTLSHosts is the number of the tenant's Hosts with a Secret of their own.
const rogueTLSHosts = 2

func tlsHostname(i int) string { return fmt.Sprintf("tls-%d.example.com", i) }

// tlsHost returns one of these Hosts, with TLS settings and a Mapping.
func tlsHost(i int, settings []string) string {
	name := fmt.Sprint("tls-", i)
	host := Host(name, tlsHostname(i), name)
	if len(settings) > 0 {
		host += "  tls: {" + strings.Join(settings, ", ") + "}\n"
	}
	return join(host, Mapping(name, tlsHostname(i), "/", "web:8080"))
}

func tlsContext(name string, settings ...string) string {
	return fmt.Sprintf("apiVersion: getambassador.io/v3alpha1\nkind: TLSContext\nmetadata: {name: %s, namespace: default}\nspec: {%s}\n",
		name, strings.Join(settings, ", "))
}

func opaqueSecret(name, key string, value []byte) string {
	return fmt.Sprintf("apiVersion: v1\nkind: Secret\nmetadata: {name: %s, namespace: default}\ndata: {%s: %q}\n",
		name, key, base64.StdEncoding.EncodeToString(value))
}

// oddSecret renews the certificate of a Host of the tenant with an odd one.
func (r *rogue) oddSecret() {
	i := r.rng.IntN(rogueTLSHosts)
	cert, key, what := r.oddCertificate(tlsHostname(i))
	r.did("the Secret tls-%d has %s", i, what)
	r.Team(fmt.Sprintf("secret-%d.yaml", i), TLSSecret(fmt.Sprint("tls-", i), cert, key))
	r.changeShop()
	r.handshake(tlsHostname(i))
}

// oddTLS gives a Host of the tenant odd TLS settings, with an authority for clients.
func (r *rogue) oddTLS() {
	i := r.rng.IntN(rogueTLSHosts)
	settings := r.oddSettings()
	ca, crl, what := r.oddAuthority()
	if r.rng.IntN(2) == 0 {
		settings = append(settings, fmt.Sprint("ca_secret: ca-", i))
		settings = append(settings, someOf(r, "cert_required: true")...)
		settings = append(settings, oneOf(r, nil, []string{fmt.Sprint("crl_secret: crl-", i)})...)
	}
	r.did("the Host tls-%d has %q; %s", i, settings, what)
	r.Team(fmt.Sprintf("host-%d.yaml", i), tlsHost(i, settings),
		opaqueSecret(fmt.Sprint("ca-", i), "tls.crt", ca), opaqueSecret(fmt.Sprint("crl-", i), "crl.pem", crl))
}

// oddClientTLS gives an upstream of the tenant an odd client certificate and odd settings.
func (r *rogue) oddClientTLS() {
	cert, key, what := r.oddCertificate("client.example.com")
	ca, _, authority := r.oddAuthority()
	settings := append(r.oddSettings(), someOf(r, "ca_secret: client-ca", "sni: "+strings.Repeat("a", 256))...)
	r.did("an upstream has %s, and %.200q; %s", what, settings, authority)
	r.Team("client.yaml", TLSSecret("client", cert, key), opaqueSecret("client-ca", "tls.crt", ca),
		tlsContext("client", append(settings, "secret: client")...), Mapping("client", rogueHost, "/client/", "https://web:8080", "tls: client"))
}

// largeAuthority lets an authority and its revocation list change that many Hosts or upstreams use.
func (r *rogue) largeAuthority() {
	users, certificates, upstreams := oneOf(r, 3, 600, 600), oneOf(r, 25, 400, 1100, 1100), r.rng.IntN(2) == 0
	ca, _ := newAuthority(r.TB, time.Now().Add(time.Hour))
	_, crl, _ := r.oddAuthority()
	r.did("%d users (upstreams: %v) of an authority that grows to %d certificates and a list of %d bytes", users, upstreams, certificates, len(crl))
	cert, key, _ := r.roots.Issue(r.TB, "*.verified."+rogueHost, 12*time.Hour)
	const trust = "ca_secret: bundle, crl_secret: bundle-crl"
	documents := []string{TLSSecret("verified", cert, key), tlsContext("verified", "secret: verified", trust)}
	for i := range users {
		name := fmt.Sprint("verified-", i)
		if upstreams {
			documents = append(documents, Mapping(name, rogueHost, "/"+name+"/", "https://web:8080", "tls: verified", "cluster_tag: "+name))
		} else {
			documents = append(documents, Host(name, name+".verified."+rogueHost, "verified")+"  tls: {"+trust+"}\n")
		}
	}
	r.Team("bundle-crl.yaml", opaqueSecret("bundle-crl", "crl.pem", crl))
	r.Team("verified.yaml", documents...)
	for _, n := range []int{1, certificates} {
		r.Team("bundle.yaml", opaqueSecret("bundle", "ca.crt", bytes.Repeat(pemBlock("CERTIFICATE", ca.Raw), n)))
		r.changeShop()
	}
}

// oddSettings returns TLS settings that may be refused by Envoy, or that no handshake may meet.
func (r *rogue) oddSettings() []string {
	return someOf(r,
		"min_tls_version: "+oneOf(r, "v1.0", "v1.2", "v1.3"),
		"max_tls_version: "+oneOf(r, "v1.0", "v1.1", "v1.2", "v1.2"),
		"cipher_suites: ["+oneOf(r, "ECDHE-RSA-AES128-GCM-SHA256", "AES128-SHA", "PSK-AES128-CBC-SHA", "NO-SUCH-CIPHER")+"]",
		"ecdh_curves: ["+oneOf(r, "P-521", "P-224", "X25519MLKEM768", "X25519, X25519", "no-such-curve")+"]",
		"alpn_protocols: "+oneOf(r, "h2", "h3", "no-such-protocol", "','"),
	)
}

// oddCertificate returns a certificate and a key in PEM, and says what is odd about them.
func (r *rogue) oddCertificate(host string) (cert, key []byte, what string) {
	ca, caKey := newAuthority(r.TB, time.Now().Add(time.Hour))
	algorithm := oneOf(r, "P-256", "P-256", "P-256", "P-256", "P-224", "P-384", "P-521", "Ed25519", "RSA 648", "RSA 1128", "RSA 4484", "RSA 8676", "RSA 19630")
	public, key := oddKey(r.TB, algorithm)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: host}, DNSNames: []string{host},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageDigitalSignature,
	}
	extend := func(id asn1.ObjectIdentifier, critical bool, value ...byte) {
		template.ExtraExtensions = []pkix.Extension{{Id: id, Critical: critical, Value: value}}
	}
	oddity := oneOf(r, "nothing else", "must-staple", "must-staple", "expired", "not yet valid", "no names", "2,000 names", "another's name",
		"an unknown critical extension", "a malformed extension", "no use for signatures",
		"another key", "no key", "a long chain", "garbage in the chain", "garbage", "half a certificate")
	switch oddity {
	case "must-staple":
		extend(asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 24}, false, 0x30, 3, 2, 1, 5)
	case "an unknown critical extension":
		extend(asn1.ObjectIdentifier{1, 3, 9999, 1}, true, 5, 0)
	case "a malformed extension":
		extend(asn1.ObjectIdentifier{2, 5, 29, 30}, false, 0x30, 9) // name constraints
	case "expired":
		template.NotAfter = time.Now().Add(-time.Minute)
	case "not yet valid":
		template.NotBefore = time.Now().Add(time.Minute * 30)
	case "no names":
		template.Subject, template.DNSNames = pkix.Name{}, nil
	case "2,000 names":
		for i := range 2000 {
			template.DNSNames = append(template.DNSNames, fmt.Sprintf("n%d.%s", i, host))
		}
	case "another's name":
		template.DNSNames = []string{r.shop.Host, "*.example.com"}
	case "no use for signatures":
		template.KeyUsage = x509.KeyUsageCRLSign
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca, public, caKey)
	must(r.TB, err)
	cert = pemBlock("CERTIFICATE", der)
	switch oddity {
	case "another key":
		_, key = oddKey(r.TB, "P-256")
	case "no key":
		key = nil
	case "a long chain":
		cert = append(cert, bytes.Repeat(pemBlock("CERTIFICATE", ca.Raw), 1000)...)
	case "garbage in the chain":
		cert = append(cert, pemBlock("CERTIFICATE", []byte("garbage"))...)
	case "garbage":
		cert = []byte("\x00\xff garbage")
	case "half a certificate":
		cert = pemBlock("CERTIFICATE", der[:len(der)/2])
	}
	return cert, key, "a key of " + algorithm + " and " + oddity
}

// oddAuthority returns certificates of authorities and a revocation list in PEM, and describes them.
func (r *rogue) oddAuthority() (certs, crl []byte, what string) {
	kind := oneOf(r, "valid", "valid", "expired", "repeated 1,000 times", "followed by garbage", "garbage", "empty")
	list := oneOf(r, "valid", "expired", "long", "of another authority", "garbage")
	notAfter := time.Now().Add(time.Hour)
	if kind == "expired" {
		notAfter = time.Now().Add(-time.Minute)
	}
	ca, key := newAuthority(r.TB, notAfter)
	certs = pemBlock("CERTIFICATE", ca.Raw)
	switch kind {
	case "repeated 1,000 times":
		certs = bytes.Repeat(certs, 1000)
	case "followed by garbage":
		certs = slices.Concat(certs, pemBlock("CERTIFICATE", []byte("garbage")))
	case "garbage":
		certs = []byte("garbage")
	case "empty":
		certs = nil
	}

	template := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now().Add(-time.Hour), NextUpdate: time.Now().Add(time.Hour)}
	switch list {
	case "expired":
		template.NextUpdate = time.Now().Add(-time.Minute)
	case "long":
		for i := range int64(15_000) {
			entry := x509.RevocationListEntry{SerialNumber: big.NewInt(10 + i), RevocationTime: template.ThisUpdate}
			template.RevokedCertificateEntries = append(template.RevokedCertificateEntries, entry)
		}
	case "of another authority":
		ca, key = newAuthority(r.TB, notAfter)
	}
	der, err := x509.CreateRevocationList(rand.Reader, template, ca, key)
	must(r.TB, err)
	if list == "garbage" {
		der = der[:len(der)/2]
	}
	return certs, pemBlock("X509 CRL", der), fmt.Sprintf("the authority is %s, its list %s", kind, list)
}

func pemBlock(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func newAuthority(tb testing.TB, notAfter time.Time) (*x509.Certificate, crypto.Signer) {
	tb.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(tb, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "rogue"}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: notAfter, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(tb, err)
	cert, err := x509.ParseCertificate(der)
	must(tb, err)
	return cert, key
}

// oddKey returns a public key, and its private key in PEM.
func oddKey(tb testing.TB, algorithm string) (crypto.PublicKey, []byte) {
	tb.Helper()
	// Finding large primes takes minutes, so RSA keys are made of known ones: 2ⁿ−1 for these n.
	exponents := map[string][2]uint{
		"RSA 648": {521, 127}, "RSA 1128": {607, 521}, "RSA 4484": {2281, 2203}, "RSA 8676": {4423, 4253}, "RSA 19630": {9941, 9689},
	}
	if n, ok := exponents[algorithm]; ok {
		return rsaKey(tb, prime(1, n[0], 1), prime(1, n[1], 1))
	}
	if algorithm == "RSA 8192" { // the largest that is served
		return rsaKey(tb, prime(1, 4096, 2549), prime(3, 4094, 71))
	}
	var key crypto.Signer
	var err error
	if algorithm == "Ed25519" {
		_, key, err = ed25519.GenerateKey(rand.Reader)
	} else {
		curves := map[string]elliptic.Curve{"P-224": elliptic.P224(), "P-256": elliptic.P256(), "P-384": elliptic.P384(), "P-521": elliptic.P521()}
		key, err = ecdsa.GenerateKey(curves[algorithm], rand.Reader)
	}
	must(tb, err)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	must(tb, err)
	return key.Public(), pemBlock("PRIVATE KEY", der)
}

// prime returns k·2ⁿ−less, which the caller knows to be a prime.
func prime(k int64, n uint, less int64) *big.Int {
	p := new(big.Int).Lsh(big.NewInt(k), n)
	return p.Sub(p, big.NewInt(less))
}

// rsaKey returns the RSA key of two primes. It encodes PKCS #1 itself, because package x509 may refuse
// such keys.
func rsaKey(tb testing.TB, p, q *big.Int) (crypto.PublicKey, []byte) {
	tb.Helper()
	one, e := big.NewInt(1), big.NewInt(65537)
	less := func(x *big.Int) *big.Int { return new(big.Int).Sub(x, one) }
	n := new(big.Int).Mul(p, q)
	d := new(big.Int).ModInverse(e, new(big.Int).Mul(less(p), less(q)))
	dp, dq := new(big.Int).Mod(d, less(p)), new(big.Int).Mod(d, less(q))
	der, err := asn1.Marshal([]*big.Int{new(big.Int), n, e, d, p, q, dp, dq, new(big.Int).ModInverse(q, p)})
	must(tb, err)
	return &rsa.PublicKey{N: n, E: 65537}, pemBlock("RSA PRIVATE KEY", der)
}
