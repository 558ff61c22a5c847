package measure_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// estate is a cluster of n Mappings, and two more that keep the upstreams between
// which one of them changes. With tls there is a Host, which ends TLS with
// the one wildcard certificate, for each ten of them; in cleartext each has a
// Host of its own.
type estate struct {
	n   int
	tls bool
	// shared is how many Mappings that never change share a Service.
	shared int
	// endpoints gives each of these Services an EndpointSlice, and has every other
	// one reached by its endpoints.
	endpoints bool
	// literal has the Mapping that changes name its upstreams by address, for an API
	// server takes no loopback address in a Service.
	literal  bool
	backends [2]string // host:port of the upstreams that the changed Mapping goes to in turns
	cert     certificate
}

func (e *estate) hostOf(mapping int) string {
	if e.tls {
		mapping /= 10
	}
	return fmt.Sprintf("h%05d.example.com", mapping)
}

// changing is the Mapping that the benchmark changes.
func (e *estate) changing() int { return e.n / 2 }

func (e *estate) path() string { return fmt.Sprintf("/m%05d/", e.changing()) }

// answer is what a request gets after the change.
func (e *estate) answer(change int) string { return fmt.Sprintf("backend %d", change%2) }

// backend is how a Mapping names an upstream.
func (e *estate) backend(i int) string {
	if e.literal {
		return e.backends[i]
	}
	_, port, _ := net.SplitHostPort(e.backends[i])
	return fmt.Sprintf("backend-%d:%s", i, port)
}

// manifest is the changing Mapping after a change. Each has a time-out of its
// own, so that no two changes compile to the same snapshot.
func (e *estate) manifest(change int) []byte {
	return fmt.Appendf(nil, `apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: m%05d, namespace: default, labels: {team: checkout, tier: web}}
spec:
  hostname: %s
  prefix: %s
  service: %q
  timeout_ms: %d
  add_request_headers: {x-change: {value: "%d"}}
`, e.changing(), e.hostOf(e.changing()), e.path(), e.backend(change%2), 5000+change, change)
}

// write writes the estate before any change, with its listener on the port.
// What never changes is in files of a hundred Mappings.
func (e *estate) write(tb testing.TB, dir string, port int) {
	tb.Helper()
	var b bytes.Buffer
	protocol := "HTTP"
	if e.tls {
		protocol = "HTTPS"
		fmt.Fprintf(&b, "apiVersion: v1\nkind: Secret\nmetadata: {name: wildcard, namespace: default}\ntype: kubernetes.io/tls\ndata: {tls.crt: %s, tls.key: %s}\n---\n",
			base64.StdEncoding.EncodeToString(e.cert.chain), base64.StdEncoding.EncodeToString(e.cert.key))
	}
	fmt.Fprintf(&b, "apiVersion: getambassador.io/v3alpha1\nkind: Listener\nmetadata: {name: all, namespace: default}\nspec: {port: %d, protocol: %s, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}\n", port, protocol)
	for i, address := range e.backends {
		if !e.literal {
			host, port, _ := net.SplitHostPort(address)
			fmt.Fprintf(&b, "---\n"+serviceYAML, fmt.Sprintf("backend-%d", i), host, port)
		}
		// A Mapping that never changes keeps the upstream.
		fmt.Fprintf(&b, "---\napiVersion: getambassador.io/v3alpha1\nkind: Mapping\nmetadata: {name: keep-%d, namespace: default}\nspec: {hostname: %s, prefix: /keep-%d/, service: %q}\n", i, e.hostOf(0), i, e.backend(i))
	}
	put(tb, filepath.Join(dir, "gateway.yaml"), b.Bytes())
	put(tb, filepath.Join(dir, changingFile), e.manifest(0))
	b.Reset()
	for i := range e.n {
		if !e.tls || i%10 == 0 {
			policy := "requestPolicy: {insecure: {action: Route}}"
			if e.tls {
				policy = "tlsSecret: {name: wildcard}"
			}
			fmt.Fprintf(&b, "---\napiVersion: getambassador.io/v3alpha1\nkind: Host\nmetadata: {name: h%05d, namespace: default}\nspec: {hostname: %s, %s}\n", i, e.hostOf(i), policy)
		}
		nth := i / e.shared
		service := fmt.Sprintf("s%05d", nth)
		if i%e.shared == 0 {
			fmt.Fprintf(&b, "---\n"+serviceYAML, service, fmt.Sprintf("10.0.%d.%d", 1+nth/250, 1+nth%250), "8080")
			if e.endpoints {
				b.WriteString("---\n")
				b.Write(e.slice(nth, 0))
			}
		}
		resolver := ""
		if e.endpoints && nth%2 == 1 {
			resolver = ", resolver: endpoint"
		}
		if i != e.changing() {
			fmt.Fprintf(&b, "---\napiVersion: getambassador.io/v3alpha1\nkind: Mapping\nmetadata: {name: m%05d, namespace: default}\nspec: {hostname: %s, prefix: /m%05d/, service: %q%s}\n", i, e.hostOf(i), i, service+":8080", resolver)
		}
		if i%100 == 99 || i == e.n-1 {
			put(tb, filepath.Join(dir, fmt.Sprintf("team-%03d.yaml", i/100)), b.Bytes())
			b.Reset()
		}
	}
}

// slice is the EndpointSlice of the nth Service after a change of its two
// endpoints, which nobody asks.
func (e *estate) slice(nth, change int) []byte {
	at := func(member int) string {
		return fmt.Sprintf("10.%d.%d.%d", 64+2*(change%32)+member, nth/250, 1+nth%250)
	}
	return fmt.Appendf(nil, `apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: s%05d-x7k2p, namespace: default, labels: {kubernetes.io/service-name: s%05d}}
addressType: IPv4
ports: [{port: 8080, protocol: TCP}]
endpoints:
- {addresses: [%s], conditions: {ready: true, serving: true, terminating: false}, nodeName: node-1, zone: a}
- {addresses: [%s], conditions: {ready: true, serving: true, terminating: false}, nodeName: node-2, zone: b}
`, nth, nth, at(0), at(1))
}

const (
	changingFile = "changing.yaml"
	serviceYAML  = "apiVersion: v1\nkind: Service\nmetadata: {name: %s, namespace: default}\nspec: {clusterIP: %s, ports: [{port: %s}]}\n"
)

func put(tb testing.TB, path string, b []byte) {
	tb.Helper()
	if err := os.WriteFile(path, b, 0o600); err != nil {
		tb.Fatal(err)
	}
}

// newEstate makes an estate with backends that run until the benchmark ends. Ten
// Mappings share a Service.
func newEstate(tb testing.TB, n int, tls bool) *estate {
	tb.Helper()
	e := &estate{n: n, tls: tls, shared: 10}
	for i := range e.backends {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintf(w, "backend %d", i) }))
		tb.Cleanup(s.Close)
		e.backends[i] = s.Listener.Addr().String()
	}
	if tls {
		e.cert = newCertificate(tb)
	}
	return e
}

// certificate is a wildcard certificate for the estate's hosts, in PEM.
type certificate struct{ chain, key []byte }

func newCertificate(tb testing.TB) certificate {
	tb.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		tb.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "*.example.com"}, DNSNames: []string{"*.example.com"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(30 * 24 * time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		tb.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		tb.Fatal(err)
	}
	return certificate{
		chain: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		key:   pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
	}
}

// freePort returns a TCP port of the loopback that nobody has now, and that no
// connection is given.
func freePort(tb testing.TB) int {
	tb.Helper()
	return testbed.FreePort(tb, "127.0.0.1")
}

// shortDir returns a directory whose path leaves room for the names of Unix
// sockets. TMPDIR says on which disk it is.
func shortDir(tb testing.TB) string {
	tb.Helper()
	dir, err := os.MkdirTemp("", "chy") //nolint:usetesting // tb.TempDir is too long for the path of a socket
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			tb.Error(err)
		}
	})
	return dir
}
