package chaos

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// certificate is a certificate and its key in base64 of PEM, as a Secret holds
// them.
type certificate struct{ crt, key string }

// makeCertificates makes the certificates that Secrets of a run hold. They are
// the same in every run: ed25519 signs without randomness.
func makeCertificates() ([]certificate, error) {
	out := make([]certificate, 3)
	for i := range out {
		k := key(fmt.Sprintf("certificate %d", i))
		template := &x509.Certificate{
			SerialNumber: big.NewInt(int64(i + 1)), Subject: pkix.Name{CommonName: "chaos"},
			DNSNames:  []string{"east.example.com", "west.example.com", "north.example.com", "shared.example.com"},
			NotBefore: start, NotAfter: start.Add(1000 * time.Hour),
		}
		der, err := x509.CreateCertificate(rand.Reader, template, template, k.Public().(ed25519.PublicKey), k)
		if err != nil {
			return nil, fmt.Errorf("chaos: %w", err)
		}
		p8, err := x509.MarshalPKCS8PrivateKey(k)
		if err != nil {
			return nil, fmt.Errorf("chaos: %w", err)
		}
		encode := func(kind string, b []byte) string {
			return base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: b}))
		}
		out[i] = certificate{crt: encode("CERTIFICATE", der), key: encode("PRIVATE KEY", p8)}
	}
	return out, nil
}

// The namespaces of each cluster.
const (
	platform = "platform"
	noisy    = "noisy" // the team that makes most changes, and most mistakes
)

// teams lists the namespaces besides the platform's.
var teams = []string{"shop", "blog", noisy}

// slot is a file of a directory, and the object in it.
type slot struct{ namespace, name string }

func (s slot) String() string { return s.namespace + "/" + s.name }

func (s slot) isMapping() bool { return strings.HasPrefix(s.name, "mapping-") }

// Names of objects.
const (
	// anchor is a Mapping of the platform that never changes. Where it is served, the platform's Listener and Host
	// work, so every valid Mapping of that cluster can be served.
	anchor = "mapping-anchor"
	// moving is the Mapping with which a team serves movingPath. Teams hand that path over to each other.
	moving     = "mapping-moving"
	movingPath = "/moving/"
)

// slotsOf returns the files that a namespace may have.
func slotsOf(namespace string) []slot {
	names := []string{"mapping-0", "mapping-1", moving, "service"}
	if namespace == platform {
		names = []string{"listener", "host", "secret", anchor, "service"}
	}
	out := make([]slot, len(names))
	for i, name := range names {
		out[i] = slot{namespace, name}
	}
	return out
}

// slots lists the files that a directory may have.
var slots = slices.Concat(slotsOf(platform), slotsOf(teams[0]), slotsOf(teams[1]), slotsOf(teams[2]))

// routeKey returns the key of the Mapping or HTTPRoute in a slot.
func (w *world) routeKey(cluster ledger.ClusterName, s slot) ledger.ObjectKey {
	kind := w.routeKind()
	return ledger.ObjectKey{Cluster: cluster, Group: kind.Group, Kind: kind.Kind, Namespace: s.namespace, Name: s.name}
}

// flaw is a mistake in a Mapping that the compiler cannot see. It is written as the Mapping's rewrite, so the models
// of Envoy find it in the route.
type flaw string

// The flaws.
const (
	flawless flaw = "/"
	harmful  flaw = "/harmful/"  // every request fails
	invalid  flaw = "/invalid/"  // the validator and all Envoys refuse it
	clashing flaw = "/clashing/" // they refuse it if another namespace has one too
	refused  flaw = "/refused/"  // all Envoys refuse it, but the validator does not
	exotic   flaw = "/exotic/"   // the Envoy of the fleet's first edge refuses it
	crashing flaw = "/crashing/" // Envoys accept it, and crash again and again
	mistyped flaw = "/mistyped/" // its path is not the usual one, and its team has not confirmed that
)

// route is a version of a Mapping, as an object describes it or a snapshot has it.
type route struct {
	key    ledger.ObjectKey // see asOne
	serial int              // identifies the version; it is written as the timeout in milliseconds
	path   string
	flaw   flaw
}

func (r route) String() string {
	return fmt.Sprintf("version %d of %s/%s/%s", r.serial, r.key.Cluster, r.key.Namespace, r.key.Name)
}

// routeOf returns the route of a Mapping. It returns false if o is nil, no Mapping, or one that the compiler rejects.
func (w *world) routeOf(o *projector.Object) (route, bool) {
	if o == nil || o.Key.Kind != w.routeKind().Kind {
		return route{}, false
	}
	r, known := w.described[o.Digest]
	if !known {
		var m struct {
			Spec struct {
				Prefix  string `json:"prefix"`
				Rewrite flaw   `json:"rewrite"`
				Timeout int    `json:"timeout_ms"`
			} `json:"spec"`
		}
		if w.plan.gateway {
			r = describedByHTTPRoute(o.Raw)
		} else if json.Unmarshal(o.Raw, &m) == nil {
			r = route{serial: m.Spec.Timeout, path: m.Spec.Prefix, flaw: m.Spec.Rewrite}
		}
		w.described[o.Digest] = r
	}
	r.key = asOne(o.Key)
	return r, r.path != ""
}

// object makes a random version of the object in a slot. If careful is false, it may have a mistake.
func (w *world) object(cluster ledger.ClusterName, s slot, careful bool) map[string]any {
	r := w.rng
	meta := map[string]any{"name": s.name, "namespace": s.namespace}
	getambassador := func(kind string, spec map[string]any) map[string]any {
		return map[string]any{"apiVersion": "getambassador.io/v3alpha1", "kind": kind, "metadata": meta, "spec": spec}
	}
	switch s.name {
	case "listener":
		model := "XFP"
		if !careful && r.IntN(3) == 0 {
			model = "SECURE"
		}
		return getambassador("Listener", map[string]any{
			"port": 8080, "protocol": "HTTPS", "securityModel": model,
			"hostBinding": map[string]any{"namespace": map[string]any{"from": "ALL"}},
		})
	case "host":
		spec, insecure := map[string]any{"hostname": hostname(cluster)}, "Route"
		if r.IntN(3) > 0 {
			spec["tlsSecret"], insecure = map[string]any{"name": "secret"}, []string{"Route", "Redirect", "Reject"}[r.IntN(3)]
		}
		spec["requestPolicy"] = map[string]any{"insecure": map[string]any{"action": insecure}}
		return getambassador("Host", spec)
	case "secret":
		c := w.certs[r.IntN(len(w.certs))]
		data := map[string]any{"tls.crt": c.crt, "tls.key": c.key}
		if !careful && r.IntN(12) == 0 {
			delete(data, "tls.key")
		}
		return map[string]any{"apiVersion": "v1", "kind": "Secret", "metadata": meta, "type": "kubernetes.io/tls", "data": data}
	case "service":
		spec := map[string]any{
			"clusterIP": fmt.Sprintf("10.0.%d.%d", r.IntN(200), 1+r.IntN(200)),
			"ports":     []any{map[string]any{"port": 80, "protocol": "TCP"}},
		}
		return map[string]any{"apiVersion": "v1", "kind": "Service", "metadata": meta, "spec": spec}
	case anchor:
		w.confirmMoves(meta, flawless)
		return getambassador("Mapping", map[string]any{
			"hostname": hostname(cluster), "prefix": "/anchor/", "service": "service", "rewrite": string(flawless), "timeout_ms": firstSerial,
		})
	}
	spec := w.mapping(cluster, s, careful)
	w.confirmMoves(meta, flaw(spec["rewrite"].(string)))
	return getambassador("Mapping", spec)
}

func hostname(cluster ledger.ClusterName) string { return string(cluster) + ".example.com" }

// firstSerial is the serial of the anchors. Those of other Mappings follow.
const firstSerial = 1000

// mapping makes the spec of a new version of a team's Mapping. Most versions keep the usual path.
func (w *world) mapping(cluster ledger.ClusterName, s slot, careful bool) map[string]any {
	r := w.rng
	w.serials++
	spec := map[string]any{
		"hostname": []string{"*", hostname(cluster)}[r.IntN(2)], "prefix": fmt.Sprintf("/%s/", s), "service": "service",
		"rewrite": string(flawless), "timeout_ms": firstSerial + w.serials,
	}
	if s.namespace == shared {
		spec["hostname"] = hostname(everyCluster)
	}
	switch {
	case s.name == moving:
		spec["prefix"] = movingPath
	case r.IntN(6) == 0:
		spec["prefix"] = fmt.Sprintf("/other/%s/", s)
		if w.plan.counted && !careful && r.IntN(2) == 0 {
			spec["prefix"], spec["rewrite"] = fmt.Sprintf("/mistyped/%s/", s), string(mistyped)
			return spec
		}
	}
	if careful {
		return spec
	}
	odds := 30
	if s.namespace == noisy {
		odds = 15
	}
	switch r.IntN(odds) {
	case 0:
		delete(spec, "prefix")
	case 1:
		spec["timeout_ms"] = "soon"
	case 2:
		spec["rewrite"] = string(harmful)
	case 3:
		spec["rewrite"], spec["service"] = string(harmful), "missing"
	default:
		if w.hit(FaultRefuse) {
			spec["rewrite"] = string([]flaw{invalid, clashing, clashing, refused, exotic, crashing}[r.IntN(6)])
		}
	}
	return spec
}
