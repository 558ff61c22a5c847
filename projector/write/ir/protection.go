package ir

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Protection has the checks that one policy makes of a route's requests, in their order. It is shared, and must not be modified.
type Protection struct {
	Policy Source
	// Audit means that the checks only count whom they would refuse.
	Audit bool
	// Allow and Deny have ranges of clients' addresses. An empty Allow admits all.
	Allow, Deny  []string
	MaxBodyBytes int64 // 0 means no limit
	Enforcer     *Enforcer
	Auth         *ExtAuthz // as Route.Auth
}

// Enforcer is a listener inside the proxy that authenticates and counts the requests of one policy. The proxy builds a route's
// filters anew whenever its table changes, and each route has its own. So the keys and the counts are kept here, where no other
// team's edit touches them. See ADR 55.
type Enforcer struct {
	// It has Tokens or Credentials, or neither. With a Login, Tokens are the ID tokens of its sessions.
	Tokens      *Tokens
	Login       *Login
	Credentials *Credentials

	Limits []Limit
	// Service, unless it is nil, is asked about each of Descriptors.
	Service     *RateLimitService
	Descriptors []LimitKey
}

// Needs returns the keys that the edge has to supply.
func (e *Enforcer) Needs() (needs []SecretRef) {
	if e.Tokens != nil {
		for _, p := range e.Tokens.Providers {
			needs = append(needs, p.Keys)
		}
	}
	if e.Login != nil {
		needs = append(needs, e.Login.ClientSecret, e.Login.CookieKey)
	}
	if e.Credentials != nil {
		needs = append(needs, e.Credentials.Secrets...)
	}
	return needs
}

// Headers returns the headers in which the enforcer looks for a client's proof, apart from Cookie, and those that it sets for the
// backend. All are in lower case.
func (e *Enforcer) Headers() (read, set []string) {
	switch {
	case e.Login != nil && e.Login.ForwardAccessToken:
		set = []string{"authorization"}
	case e.Login != nil:
	case e.Tokens != nil:
		read = []string{cmp.Or(e.Tokens.Header, "authorization")}
	case e.Credentials != nil:
		read = slices.Clone(e.Credentials.Headers)
		if e.Credentials.ToHeader != "" {
			set = []string{e.Credentials.ToHeader}
		}
	}
	if e.Tokens != nil {
		for _, h := range e.Tokens.ToHeaders {
			set = append(set, h.Header)
		}
	}
	return read, set
}

// Login sends browsers without a session to a provider of OpenID Connect.
type Login struct {
	ClientID                string
	ClientSecret, CookieKey SecretRef
	Scopes                  []string
	// TokenUpstream leads to the token endpoint. Endpoints that are "" are discovered.
	TokenUpstream, TokenEndpoint, EndSessionEndpoint string
	// The provider sends browsers back to CallbackPath at CallbackOrigin, or at the origin of their request if that is "".
	CallbackOrigin, CallbackPath string
	LogoutPath, CookieDomain     string
	ForwardAccessToken           bool
}

// Credentials asks for a password or an API key.
type Credentials struct {
	Secrets []SecretRef // one with UsePasswords, or some with UseAPIKeys
	Realm   string      // for passwords
	// These are the places where a request may have it.
	Headers, Params, Cookies []string
	ToHeader                 string // gets the name of the user or the client, unless it is ""
	Sanitize                 bool   // Headers and Params are removed afterwards
}

// Tokens asks for a JSON Web Token.
type Tokens struct {
	Providers []TokenProvider // any one is enough
	Header    string          // that has the token; "" means Authorization
	Cookie    string          // that may have it too, or ""
	Claims    []Claim         // all are needed
	ToHeaders []ClaimHeader
}

// TokenProvider issues tokens.
type TokenProvider struct {
	Issuer    string
	Audiences []string
	Keys      SecretRef
	// Upstream leads to Keys.Provider.KeysURL, if there is one. Envoy fetches the keys itself only if it has no edge.
	Upstream string
}

// Claim requires that a claim is one of some values, or is a list with one of them.
type Claim struct {
	Path   []string
	Values []string
}

// ClaimHeader passes a claim to the upstream.
type ClaimHeader struct {
	Path   []string
	Header string
}

// Limit admits a number of requests in a period, for each value of its key.
type Limit struct {
	Requests uint32
	Period   time.Duration
	Key      LimitKey
}

// LimitKey has the properties by which requests count together.
type LimitKey struct {
	Route, Address bool
	Header         string
	Claim          []string // its path
}

// controlHeaders control a connection.
var controlHeaders = []string{
	"authority", "connection", "content-length", "expect", "host", "http2-settings", "keep-alive", "proxy-authenticate",
	"proxy-authorization", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade",
}

// ControlsProxy reports whether a header of requests controls their connection, or the proxy. A service that could set it could
// smuggle requests, or hide a loop.
func ControlsProxy(header string) bool {
	name := strings.ToLower(header)
	own := strings.HasPrefix(name, "x-envoy-") || strings.HasPrefix(name, "x-chancery-")
	return own || slices.Contains(controlHeaders, name) || HeaderValue{Name: header}.HidesLoops()
}

// EnforcerPrefix begins the names of enforcers' listeners and upstreams. No cluster has such a name.
const EnforcerPrefix = "_enforcer/"

// EnforcerName returns the name of the listener and the upstream of the protection's Enforcer. It changes with the Enforcer, so
// that a route names the very checks that its requests get.
func (p *Protection) EnforcerName() string {
	parts := []any{p.Enforcer}
	if p.Audit { // its refusals have other counters
		parts = append(parts, "audit")
	}
	return EnforcerPrefix + Name(p.Policy.Cluster, p.Policy.Namespace, p.Policy.Name, ShortDigest(parts...))
}

// ShortDigest returns 32 hexadecimal digits that identify parts of the model.
func ShortDigest(parts ...any) string {
	b, err := json.Marshal(parts)
	if err != nil {
		panic(fmt.Sprintf("encode a part of the model: %v", err)) // it has only plain values
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:16])
}
