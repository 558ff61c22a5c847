package audit

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log/slog"
	"math/big"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
)

// Registration has a self-signed certificate and a token for a webhook, and registers them with the
// API server. Both are derived from the cluster's signing key. All of its collectors therefore have
// the same, there is nothing to store or renew, and the install's authority need not certify a name
// that a member chose.
type Registration struct {
	Token string
	cert  tls.Certificate
}

// NewRegistration returns the registration of a webhook that the API server calls by a DNS name.
func NewRegistration(signing ed25519.PrivateKey, host string) (*Registration, error) {
	secret, err := hkdf.Key(sha256.New, signing.Seed(), nil, "chancery webhook v1", 32+16)
	if err != nil {
		return nil, err
	}
	secret[0] &= 0x7f // less than the order of the curve
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), secret[:32])
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "chancery webhook"}, DNSNames: []string{host},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), // RFC 5280, 4.1.2.5
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	// Without a source of randomness, the signature is deterministic (RFC 6979).
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("certificate of the webhook %s: %w", host, err)
	}
	return &Registration{Token: hex.EncodeToString(secret[32:]), cert: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}}, nil
}

// TLS returns the configuration of the webhook's server.
func (r *Registration) TLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{"h2", "http/1.1"}, Certificates: []tls.Certificate{r.cert}}
}

const (
	// registerPeriod is how often a registration is repeated, and registerRetry how soon after an error.
	registerPeriod = time.Minute
	registerRetry  = 5 * time.Second
)

var configurations = schema.GroupVersionResource{Group: "admissionregistration.k8s.io", Version: "v1", Resource: "validatingwebhookconfigurations"}

// Keep keeps the certificate and the path in the first webhook of a ValidatingWebhookConfiguration
// until ctx ends.
func (r *Registration) Keep(ctx context.Context, client dynamic.Interface, name string, log *slog.Logger) error {
	patch, err := json.Marshal([]map[string]any{
		{"op": "add", "path": "/webhooks/0/clientConfig/service/path", "value": Path + r.Token},
		{"op": "add", "path": "/webhooks/0/clientConfig/caBundle", "value": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: r.cert.Certificate[0]})},
	})
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		wait := registerPeriod
		try, cancel := context.WithTimeout(ctx, registerPeriod)
		_, err := client.Resource(configurations).Patch(try, name, types.JSONPatchType, patch, metav1.PatchOptions{FieldManager: "chancery-webhook"})
		cancel()
		if err != nil && ctx.Err() == nil {
			log.WarnContext(ctx, "the webhook is not registered; history may name no users", slog.String("configuration", name), slog.Any("err", err))
			wait = registerRetry
		}
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
	return nil
}
