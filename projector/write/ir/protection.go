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

	Limits      []Limit
	LimitStatus uint32 // of the answer beyond Limits; 0 means 429
	// Service, unless it is nil, is asked about each of Descriptors.
	Service     *RateLimitService
	Descriptors []LimitKey

	// Subrequest, unless it is nil, is the only check.
	Subrequest *Subrequest
}

// Subrequest asks a service about each request, as nginx's auth_request does. The service gets the client's headers, and no body.
// Any 2xx admits the request, 401 and 403 are passed on, and all else answers 500. ExtAuthz cannot do this: it keeps the
// request's method, and takes only 200.
type Subrequest struct {
	Upstream, Method, Host string
	// Path has the query too. SignIn, unless it is "", is the URL to which 401 redirects. Both may have RequestVariables.
	Path, SignIn string
	// Headers are set for the service, and ToBackend are those that it sets for the backend, in lower case.
	Headers   []HeaderValue
	ToBackend []string
	// AlwaysSetCookie passes the service's cookies to the client with refusals too.
	AlwaysSetCookie bool
}

// RequestVariables are the names that may follow a "$" in the URLs of a Subrequest. They mean what they do in nginx.
var RequestVariables = []string{
	"scheme", "host", "http_host", "request_method", "request_uri", "escaped_request_uri", "uri", "args", "is_args", "remote_addr",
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
	case e.Subrequest != nil:
		set = e.Subrequest.ToBackend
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
	Burst    uint32   // how many may come at once; 0 means Requests
	Exempt   []string // ranges of clients' addresses that are not counted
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
	return EnforcerPrefix + Name(p.Policy.Cluster, p.Policy.Namespace, p.Policy.PolicyName(), ShortDigest(parts...))
}

// usualPolicy is the kind of the objects whose protections go by their name alone.
const usualPolicy = "RoutePolicy"

// PolicyName returns a name for an object with protections, which no object of another kind in its namespace has.
func (s Source) PolicyName() string {
	if s.Kind == usualPolicy {
		return s.Name
	}
	return s.Kind + "~" + s.Name
}

// ParsePolicyName is the inverse of PolicyName.
func ParsePolicyName(text string) (kind, name string) {
	if kind, name, ok := strings.Cut(text, "~"); ok {
		return kind, name
	}
	return usualPolicy, text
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
