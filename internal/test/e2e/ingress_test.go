package e2e_test

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

const ingressClass = `apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: chancery}
spec: {controller: chancery.dev/ingress-controller}
`

// ingressFor returns an Ingress with one path of a host, to the Service web. annotations and secrets may be empty.
func ingressFor(name, host, path, annotations string, secrets ...string) string {
	var entries []string
	for _, s := range secrets {
		entries = append(entries, fmt.Sprintf("{hosts: [%s], secretName: %s}", host, s))
	}
	return fmt.Sprintf(`apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: %s, namespace: default, annotations: {%s}}
spec:
  ingressClassName: chancery
  tls: [%s]
  rules: [{host: %s, http: {paths: [{path: %s, pathType: Prefix, backend: {service: {name: web, port: {name: http}}}}]}}]
`, name, annotations, strings.Join(entries, ", "), host, path)
}

// closedRoute waits until a route is answered with 503.
func (s *System) closedRoute(r Route) {
	s.TB.Helper()
	s.Eventually(r.Name+" is closed", func() error {
		if o := s.Get(r); o.Status != http.StatusServiceUnavailable {
			return errors.New(o.Answer())
		}
		return nil
	})
}

// TestIngressProtections adds protections to what is served: to an Ingress, and to ingress-nginx's ConfigMap.
func TestIngressProtections(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	handedOver := strings.Replace(ingressClass, "name: chancery", "name: chancery, annotations: {chancery.dev/ingress-nginx: --configmap=nginx/controller}", 1)
	route := func(host, path string) Route {
		return Route{Name: host + path, Host: host, Path: path, Expect: []string{"web"}}
	}
	root, admin, mapped := route("app.example.com", "/"), route("app.example.com", "/admin/old"), route("mapped.example.com", "/")
	s.Write("east", "platform.yaml", join(Listeners(), handedOver, Service("web", s.Backend("web")), Mapping("mapped", mapped.Host, "/", "web:8080")))
	s.Write("east", "app.yaml", ingressFor("app", root.Host, "/", ""))
	s.Write("east", "admin.yaml", ingressFor("admin", root.Host, admin.Path, ""))
	configure := func(data string) {
		s.Write("east", "nginx.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: controller, namespace: nginx}, data: {"+data+"}}")
	}
	s.Start()
	s.Ready()
	s.Served(mapped)
	s.closedRoute(root)
	s.Finding("IngressClass", "CHY0030", "cannot be read")

	configure("use-gzip: 'true'")
	s.Served(root)
	s.Served(admin)
	s.InSync()

	// The last good version, which is open and has a longer path, must not be served instead.
	s.Write("east", "admin.yaml", ingressFor("admin", root.Host, "/admin", "nginx.ingress.kubernetes.io/configuration-snippet: 'deny all;'"))
	s.closedRoute(admin)
	s.Served(root)

	configure("block-user-agents: curl")
	s.closedRoute(root)
	s.Served(mapped)
}

// oldClient hides the extension supported_versions in a hello of TLS 1.2. Envoy takes every client that sends it, as Go
// always does, for one that can use ECDSA.
type oldClient struct{ net.Conn }

func (c oldClient) Write(b []byte) (int, error) {
	return c.Conn.Write(bytes.Replace(b, []byte{0, 43, 0, 3, 2, 3, 3}, []byte{0xfa, 0xfa, 0, 3, 2, 3, 3}, 1))
}

// shownToOldClient returns the serial number of the certificate for a client with one cipher suite, or 0. The
// handshake always fails after that, because the hello was changed.
func shownToOldClient(address, host string, suite uint16) (serial int64, err error) {
	conn, err := net.DialTimeout("tcp", address, Patience)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(Patience)); err != nil {
		return 0, err
	}
	err = tls.Client(oldClient{conn}, &tls.Config{
		ServerName: host, InsecureSkipVerify: true, MinVersion: tls.VersionTLS12, MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{suite},
		VerifyConnection: func(c tls.ConnectionState) error {
			serial = c.PeerCertificates[0].SerialNumber.Int64()
			return nil
		},
	}).Handshake()
	return serial, err
}

// TestRSAAndECDSACertificates mends and renews one of two certificates of a hostname.
func TestRSAAndECDSACertificates(t *testing.T) {
	t.Parallel()
	const host = "app.example.com"
	s := newSystem(t, "east")
	shows := func(suite uint16, serial int64) {
		t.Helper()
		s.Eventually(fmt.Sprintf("certificate %d is shown for %s", serial, tls.CipherSuiteName(suite)), func() error {
			if got, err := shownToOldClient(s.address(true), host, suite); got != serial {
				return fmt.Errorf("it is %d: %w", got, err)
			}
			return nil
		})
	}
	const withRSA, withECDSA = tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256
	const rsaSerial = 1000
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(rsaSerial), DNSNames: []string{host}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	must(t, err)
	rsaSecret := TLSSecret("rsa", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(private)}))
	s.Write("east", "app.yaml", join(Listeners(), ingressClass, Service("web", s.Backend("web")), rsaSecret, ingressFor("app", host, "/", "", "ecdsa", "rsa")))

	// A certificate that Envoy refuses does not take the other one with it.
	cert, key := testbed.OddCertificate(t, host, testbed.SmallCurve)
	s.Write("east", "ecdsa.yaml", TLSSecret("ecdsa", cert, key))
	s.Start()
	s.Ready()
	s.Finding("Secret/default/ecdsa", "CHY1012")
	shows(withRSA, rsaSerial)

	for _, valid := range []time.Duration{12 * time.Hour, 24 * time.Hour} {
		cert, key, serial := s.roots.Issue(t, host, valid)
		s.Write("east", "ecdsa.yaml", TLSSecret("ecdsa", cert, key))
		shows(withECDSA, serial)
		shows(withRSA, rsaSerial)
	}
	s.noEdgeFindings()
	s.InSync()
}
