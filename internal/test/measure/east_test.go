package measure_test

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/ledger"
)

// east tells of a cluster as its collector does: Mappings on Hosts with TLS.
type east struct {
	tb     testing.TB
	own    ed25519.PrivateKey
	now    func() time.Time // of the next event
	record func(e ledger.Event, raw []byte, key ed25519.PrivateKey)
	n      uint64                             // of the next event
	items  map[ledger.ObjectKey]ledger.Digest // what the cluster has
}

// sync tells a first full list: a Listener, and so many Mappings on so many Hosts,
// which share the certificates.
func (s *east) sync(mappings, hosts, certs int) {
	s.tell(ledger.Event{Type: ledger.SyncBegin, Subject: ledger.SyncSubject("east"), Data: json.RawMessage(`{}`)})
	for i := range certs {
		s.cert(i, 0)
	}
	s.ambassador("Listener", "https", `{"port":8443,"protocol":"HTTPS","securityModel":"XFP","hostBinding":{"namespace":{"from":"ALL"}}}`)
	for i := range hosts {
		s.host(i, i%certs, "Redirect")
	}
	for i := range mappings {
		s.mapping(i, i%hosts, 0)
	}
	var items []ledger.SyncItem
	for k, d := range s.items {
		items = append(items, ledger.SyncItem{Object: k, Digest: d})
	}
	slices.SortFunc(items, func(a, b ledger.SyncItem) int { return a.Object.Compare(b.Object) })
	data, err := json.Marshal(ledger.SyncEndData{Count: len(items), Inventory: ledger.InventoryDigest(items)})
	if err != nil {
		s.tb.Fatal(err)
	}
	s.tell(ledger.Event{Type: ledger.SyncEnd, Subject: ledger.SyncSubject("east"), Data: data})
}

// mapping tells a version of a Mapping.
func (s *east) mapping(i, host, change int) {
	s.ambassador("Mapping", mappingName(i), fmt.Sprintf(
		`{"hostname":"h%03d.example.com","prefix":"/m%05d/","service":"http://10.0.%d.%d:8080","timeout_ms":%d,"add_request_headers":{"x-change":{"value":"%d"}},"retry_policy":{"retry_on":"5xx","num_retries":3}}`,
		host, i, i/250, 1+i%250, 1000+change%50_000, change))
}

// host tells a version of a Host; insecure is what it does with cleartext.
func (s *east) host(i, cert int, insecure string) {
	s.ambassador("Host", fmt.Sprintf("h%03d", i), fmt.Sprintf(
		`{"hostname":"h%03d.example.com","tlsSecret":{"name":"cert-%02d"},"requestPolicy":{"insecure":{"action":"%s"}}}`, i, cert, insecure))
}

// cert tells a version of a certificate.
func (s *east) cert(i, change int) {
	s.object(certKey(i), "v1", fmt.Sprintf(`"facts":{"keys":{"tls.crt":"x%d","tls.key":"y"}}`, change), `,"type":"kubernetes.io/tls"`)
}

func mappingName(i int) string { return fmt.Sprintf("m%05d", i) }

func ambassadorKey(kind, name string) ledger.ObjectKey {
	return ledger.ObjectKey{Cluster: "east", Group: "getambassador.io", Kind: kind, Namespace: "default", Name: name}
}

func certKey(i int) ledger.ObjectKey {
	return ledger.ObjectKey{Cluster: "east", Kind: "Secret", Namespace: "default", Name: fmt.Sprintf("cert-%02d", i)}
}

func (s *east) ambassador(kind, name, spec string) {
	s.object(ambassadorKey(kind, name), "getambassador.io/v3alpha1", `"spec":`+spec, "")
}

func (s *east) object(k ledger.ObjectKey, version, content, after string) {
	first := `"kind":"` + k.Kind + `","metadata":{"labels":{"app.kubernetes.io/managed-by":"argocd","team":"checkout","tier":"web"},"name":"` + k.Name + `","namespace":"default"}`
	data := json.RawMessage(`{"apiVersion":"` + version + `",` + first + `,` + content + after + `}`)
	if k.Group == "" { // keys in order
		data = json.RawMessage(`{"apiVersion":"` + version + `",` + content + `,` + first + after + `}`)
	}
	e := ledger.Event{
		Type: ledger.ObjectPut, Subject: k.Subject(), Object: k, ObjectDigest: ledger.DigestOf(data), PreviousDigest: s.items[k], Data: data,
		UID: "5f0c2e1a-" + k.Name, Generation: int64(s.n), ResourceVersion: strconv.FormatUint(s.n, 10), Actor: argo,
	}
	s.items[k] = e.ObjectDigest
	s.tell(e)
}

// remove tells that an object is gone.
func (s *east) remove(k ledger.ObjectKey) {
	e := ledger.Event{Type: ledger.ObjectDelete, Subject: k.Subject(), Object: k, PreviousDigest: s.items[k], UID: "5f0c2e1a-" + k.Name, Actor: argo}
	delete(s.items, k)
	s.tell(e)
}

// argo is who changes objects.
var argo = ledger.Actor{Name: "argocd-controller", Source: "managed-fields"}

// tell records something of the cluster.
func (s *east) tell(e ledger.Event) {
	e.ID = ledger.Origin{Cluster: "east", Epoch: 1, Instance: "a", N: s.n}
	e.Source, e.Time = "/collector/east", s.now()
	s.n++
	b, err := e.Encode()
	if err != nil {
		s.tb.Fatal(err)
	}
	s.record(e, b, s.own)
}
