package ingress

import (
	"cmp"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// host is one hostname under spec.tls.
type host struct {
	of               *metadata
	hostname, secret string

	// The other fields are for classes of ingress-nginx. There, secret may be "".
	namespace string // of the Secret, if it is the default certificate
	tls       ir.ServerTLS
	clients   *routing.ClientCheck
}

// Read returns a *routing.Host. While its Secret does not exist, the Host is returned without TLS and is not
// ok: an authority that issues the certificate asks for the hostname in cleartext first.
func (h *host) Read(w routing.World, u routing.Unit) (any, []projector.Finding, bool) {
	out := &routing.Host{
		Key: u.Key, FirstPosition: u.FirstPosition, Created: h.of.Created, Labels: h.of.Labels,
		Hostname: h.hostname, Action: routing.ActionRoute, Inline: true, Fallback: u.Key.Kind == classKind,
	}
	if h.secret == "" {
		return out, nil, true
	}
	namespace := cmp.Or(h.namespace, u.Key.Object.Namespace)
	by := routing.Referrer{Group: APIGroup, Kind: u.Key.Kind, Namespace: namespace}
	var found []projector.Finding
	if f := routing.CheckCertificate(w, by, u.Key.Field, namespace, h.secret); f != nil {
		if f.Code == projector.CodeNoSecret {
			f.Message += message.Sprintf("; until then %s keeps its last good certificate, or has none, and its paths are served", h.hostname)
		}
		found = append(found, *f)
		switch {
		case f.Code == projector.CodeNoSecret:
			return out, found, false
		case f.Severity == projector.Error:
			return nil, found, false
		}
	}
	need := routing.SecretNeed(w.Cluster(), namespace, h.secret, ir.UseCertificate)
	if h.hostname != anyHost && h.namespace == "" {
		need.Hosts = []string{h.hostname}
	}
	out.TLS = new(h.tls)
	out.TLS.Certificates, out.TLS.ALPN = []string{need.Name}, []string{"h2", "http/1.1"}
	out.Secrets, out.Context = []ir.SecretRef{need}, "Ingress"
	if c := h.clients; c != nil && c.CA != nil { // without a CA, the rules refuse all clients
		out.TLS.ClientCA, out.TLS.RequireCert = c.CA.Name, !c.Optional
		out.Secrets = append(out.Secrets, *c.CA)
	}
	return out, found, true
}

// Claims returns the claims to the hostname.
func (h *host) Claims(u routing.Unit) ([]string, bool) {
	return []string{routing.HostClaim(h.hostname), routing.HostnameClaim(h.hostname), routing.NameClaim(u.Key.Kind, u.Key.Name)}, true
}
