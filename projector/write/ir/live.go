package ir

import (
	"cmp"
	"encoding/json"
	"net/url"
	"strconv"
	"time"

	"github.com/chancery-dev/chancery/internal/lazyregexp"
)

// Endpoints has the addresses of an EndpointSet. It is an answer of the live data.
type Endpoints struct {
	Name      string // of the EndpointSet
	Addresses []Endpoint
}

// Endpoint is an address that is ready for requests.
type Endpoint struct {
	IP       string
	Port     uint32
	Zone     string
	Node     string
	Draining bool // terminating, but still serving

	// The other fields are for sets with localities.
	Cluster  string
	Priority uint32 // 1 gets requests only as far as 0 fails
	Weight   uint32 // within the priority; 0 if all are equal
	Gateway  string // host:port of the gateway that it is behind, or ""
	Proxy    string // Unix socket by which Envoy reaches that gateway
}

// Secret is the content of a SecretRef. It is an answer of the live data. It has private keys:
// never log, record or gossip it.
type Secret struct {
	Name  string // of the SecretRef
	Chain []byte // PEM, for UseCertificate
	Key   []byte // PEM, for UseCertificate
	CA    []byte // PEM, for UseCA
	CRL   []byte // PEM, for UseCA
	Keys  []byte // for the other uses
}

// Provider says where an edge fetches what a provider of tokens publishes.
type Provider struct {
	// KeysURL is the URL of its keys. If it is "", they are discovered from Issuer, together with the endpoints for a login.
	KeysURL string `json:"keysURL,omitempty"`
	Issuer  string `json:"issuer,omitempty"`
	// Upstream gets all requests. If it is "", they go to the hosts of their URLs, by HTTPS and within Addresses.
	Upstream  string        `json:"upstream,omitempty"`
	Addresses AddressPolicy `json:"addresses,omitempty"`
	// TokenHost, unless it is "", is the only host to which Envoy can send requests for tokens.
	TokenHost string        `json:"tokenHost,omitempty"`
	Refresh   time.Duration `json:"refresh"`
}

// Published is what an edge has fetched from a Provider. The endpoints are as discovery names them, and IsPlainURL holds for each
// that is not "".
type Published struct {
	Keys          []json.RawMessage `json:"keys"`
	Authorization string            `json:"authorization_endpoint,omitempty"`
	Token         string            `json:"token_endpoint,omitempty"`
	EndSession    string            `json:"end_session_endpoint,omitempty"`
}

var plainURL = lazyregexp.New(`^https?://[-a-zA-Z0-9.]{1,253}(?::[0-9]{1,5})?(?:/[-\w.~/:@+,]{0,512})?(?:\?[-\w.~=&]{1,256})?$`)

// IsPlainURL reports whether a text is a URL that Envoy is sure to accept, and in which it expands nothing.
func IsPlainURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || !plainURL.MatchString(text) {
		return false
	}
	port, err := strconv.ParseUint(cmp.Or(u.Port(), "443"), 10, 16)
	return err == nil && port > 0
}
