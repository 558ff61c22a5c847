package nginx

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// ciphers are those that Envoy offers for TLS 1.2.
var ciphers = []string{
	"ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384", "ECDHE-RSA-AES256-GCM-SHA384",
	"ECDHE-ECDSA-CHACHA20-POLY1305", "ECDHE-RSA-CHACHA20-POLY1305",
}

// TLS returns the versions and ciphers of the class's hostnames. ok is false if none of its ciphers can be offered.
func (c *Controller) TLS() (t ir.ServerTLS, ok bool) {
	if versions := c.config["ssl-protocols"]; strings.Contains(versions, "TLSv1.3") && !strings.Contains(versions, "TLSv1.2") {
		t.MinVersion = "1.3"
		return t, true
	}
	named := strings.TrimSpace(c.config["ssl-ciphers"])
	t.Ciphers = slices.DeleteFunc(strings.Split(named, ":"), func(name string) bool { return !slices.Contains(ciphers, name) })
	return t, named == "" || len(t.Ciphers) > 0
}

var verifyFormat = regexp.MustCompile(`^(?:on|off|optional|optional_no_ca)$`)

func (r *reader) readClients() {
	const name = "auth-tls-secret"
	if r.annotation(name) == "" {
		return
	}
	r.namesClientCA = true
	verify := r.value("auth-tls-verify-client", verifyFormat, "on")
	if verify == "off" {
		return
	}
	r.Clients = &routing.ClientCheck{Optional: verify == "optional", PassCertificate: r.enabled("auth-tls-pass-certificate-to-upstream", false)}
	if verify == "optional_no_ca" {
		r.fault("auth-tls-verify-client", "optional_no_ca is not supported", "use optional, or a Gateway with AllowInsecureFallback")
		return
	}
	r.Clients.CA, _ = r.authority(name)
}

// authority returns the trust anchors in the Secret that an annotation names, with their revocation list. If they cannot be used,
// it closes the Ingress and returns nil.
func (r *reader) authority(name string) (*ir.SecretRef, *routing.Secret) {
	need, ok := r.secret(name, ir.UseCA, "ca.crt")
	if !ok {
		return nil, nil
	}
	secret, ok := r.w.Secret(need.Namespace, need.Secret)
	if !ok || !secret.Has("ca.crt") {
		r.fault(name, fmt.Sprintf("Secret %s/%s does not exist, or has no ca.crt", need.Namespace, need.Secret), "create it or correct the name")
		return nil, nil
	}
	need.SizeClass = secret.SizeClass
	if secret.Has("ca.crl") {
		need.CRL, need.SizeClass = need.Secret, 2*secret.SizeClass
	}
	need.Name = ir.Name(need.Cluster, need.Namespace, need.Secret, need.Key, need.CRL, fmt.Sprint(need.SizeClass, "KiB"), string(need.Use))
	return &need, secret
}

// ifCertificate is a format that yields SUCCESS if the client has a certificate, and otherwise nothing. Its argument is a layout
// for a date, without any part of the date.
const ifCertificate = "%DOWNSTREAM_PEER_CERT_V_START(SUCCESS)%"

// clientHeaderNames are the headers that describe a client's certificate. A client must not set them.
var clientHeaderNames = []string{"ssl-client-verify", "ssl-client-subject-dn", "ssl-client-issuer-dn", "ssl-client-cert"}

// clientHeaders returns the headers that describe the certificate of a client. c may be nil. Envoy sets no empty header.
func clientHeaders(c *routing.ClientCheck) []ir.HeaderValue {
	if c == nil {
		return nil
	}
	headers := []ir.HeaderValue{
		{Name: "ssl-client-verify", Value: "NONE"},
		{Name: "ssl-client-verify", Value: ifCertificate},
		{Name: "ssl-client-subject-dn", Value: "%DOWNSTREAM_PEER_SUBJECT%"},
		{Name: "ssl-client-issuer-dn", Value: "%DOWNSTREAM_PEER_ISSUER%"},
	}
	if c.PassCertificate {
		headers = append(headers, ir.HeaderValue{Name: "ssl-client-cert", Value: "%DOWNSTREAM_PEER_CERT%"})
	}
	return headers
}
