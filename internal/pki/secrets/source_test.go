package secrets_test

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
	"log/slog"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/chancery-dev/chancery/internal/pki/secrets"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestSource takes the authority from a Secret as cert-manager's CA issuer writes it: an intermediate
// certificate with its chain, and a key in SEC 1 form.
func TestSource(t *testing.T) {
	k := testbed.SharedAPIServer(t)
	namespace := k.Namespace(t)
	get := func(secret, key string) []byte {
		o := must(k.Dynamic(t).Resource(schema.GroupVersionResource{Version: "v1", Resource: "secrets"}).Namespace(namespace).Get(t.Context(), secret, metav1.GetOptions{}))
		return must(base64.StdEncoding.DecodeString(o.Object["data"].(map[string]any)[key].(string)))
	}
	template := func(organization string) *x509.Certificate {
		return &x509.Certificate{
			Subject: pkix.Name{Organization: []string{organization}}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
			IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		}
	}
	newKey := func() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }
	rootKey, key := newKey(), newKey()
	sign := func(organization string, key *ecdsa.PrivateKey) []byte {
		der := must(x509.CreateCertificate(rand.Reader, template(organization), template("Example"), key.Public(), rootKey))
		return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	}
	issue := func(organization string, key *ecdsa.PrivateKey) []byte {
		cert := sign(organization, key)
		k.Apply(t, fmt.Sprintf("apiVersion: v1\nkind: Secret\nmetadata: {name: source, namespace: %s}\ntype: kubernetes.io/tls\nstringData: {tls.crt: %q, tls.key: %q}\n",
			namespace, string(cert)+string(sign("Example", rootKey)), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(key))})))
		return cert
	}
	sync := func(wantParts int, wantErr string) {
		t.Helper()
		expire, err := secrets.New(secrets.Options{
			Client: k.Dynamic(t), Namespace: namespace, Authority: "authority", Source: "source", Parts: parts,
			Server: "https://hub:7443", Lifetime: time.Hour, Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
		}).Sync(t.Context())
		if len(expire) != wantParts || (err == nil) != (wantErr == "") || !strings.Contains(fmt.Sprint(err), wantErr) {
			t.Fatalf("%d parts have credentials, %v; want %d, %q", len(expire), err, wantParts, wantErr)
		}
	}

	sync(0, "kubectl describe certificate")
	issue("Example Inc.", key)
	sync(0, "one organization of 8 to 64")
	first := issue("install1", key)
	sync(len(parts), "")
	if !bytes.Equal(get("hub", "ca.crt"), first) {
		t.Errorf("the hub trusts\n%s\nwant only\n%s", get("hub", "ca.crt"), first)
	}
	decision := get("hub", "decision.pub")

	renewed := issue("install1", key)
	sync(len(parts), "")
	if !bytes.Equal(get("hub", "ca.crt"), renewed) || !bytes.Equal(get("hub", "decision.pub"), decision) {
		t.Error("after a renewal the hub has the old certificate, or another key for decisions")
	}
	old := x509.NewCertPool()
	old.AppendCertsFromPEM(first)
	leaf, _ := pem.Decode(get("hub", "tls.crt"))
	if _, err := must(x509.ParseCertificate(leaf.Bytes)).Verify(x509.VerifyOptions{Roots: old}); err != nil {
		t.Errorf("a member that has not heard of the renewal: %v", err)
	}

	issue("install1", newKey())
	sync(len(parts), "rotationPolicy: Never")
	if !bytes.Equal(get("hub", "ca.crt"), renewed) {
		t.Error("the hub trusts another key")
	}
}
