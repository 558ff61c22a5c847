package ir

import (
	"path"
	"slices"
	"time"
)

// Listener is a bound address with its filter chains.
type Listener struct {
	Name        string // unique and stable: "<fleet-wide name>-<protocol>-<port>"
	Address     string // IP to bind
	DualStack   bool   // an IPv6 socket takes IPv4 connections too
	Port        uint32
	UDP         bool    // QUIC, unless there are Datagrams
	StatsPrefix string  // "" means the proxy's default
	ProxyProto  Layer   // where the PROXY protocol is read, if at all
	InspectTLS  bool    // read SNI and ALPN before choosing a chain
	BufferLimit uint32  // bytes per connection; 0 means the proxy's default
	Chains      []Chain // the most specific match wins, whatever the order
	AccessLogs  []AccessLog
	// PublicPort is the port of a Service that leads to Port, or 0 if that is unknown. Envoy does not use it.
	PublicPort uint32
	// Datagrams makes a UDP listener without chains a proxy for these upstreams. The client's port selects one.
	Datagrams []Weighted
}

// Layer is the position of a protocol in the stack.
type Layer int

// The positions.
const (
	Absent Layer = iota
	BeforeTLS
	AfterTLS
)

// Chain handles the connections that match it.
type Chain struct {
	Name        string
	ServerNames []string // SNI: exact or "*.suffix"; empty: any
	TLSOnly     bool     // match TLS (or QUIC) connections only
	Ports       []uint32 // destination ports, empty: any
	TLS         *ServerTLS
	HTTP        *HTTP // exactly one of HTTP and TCP
	TCP         *TCP
}

// ServerTLS terminates TLS.
type ServerTLS struct {
	Certificates []string // names of SecretRefs
	ClientCA     string   // name of a SecretRef, "" for none
	RequireCert  bool
	MinVersion   string // "", "1.0" … "1.3"
	MaxVersion   string
	Ciphers      []string
	Curves       []string
	ALPN         []string
	// ClientAnchors has trust anchors in PEM, and takes the place of ClientCA.
	ClientAnchors []string
	// AcceptUntrusted admits clients whose certificate ClientAnchors do not verify.
	AcceptUntrusted bool
}

// HTTP terminates HTTP and uses the RouteTable named Routes.
type HTTP struct {
	Routes string
	// Scoped means that scopes lead from the Host header to a route table: to Routes, or to one of
	// its shards. The chain stays the same when the hosts move between the two.
	Scoped           bool
	StatsPrefix      string
	ServerName       string
	KeepServer       bool // leave the header Server to upstreams and routes; ServerName is not used
	UseRemoteAddress bool
	TrustedHops      uint32
	// TrustedCIDRs and ClientHeader are other sources of the client's address. Each excludes all others.
	TrustedCIDRs []string
	ClientHeader string

	HTTP3                bool
	Filters              []Filter
	AccessLogs           []AccessLog
	Tracing              *Tracing
	StripMatchingPort    bool
	MergeSlashes         bool
	EscapedSlashes       string // "", "reject", "unescape-redirect", "unescape-forward", "keep"
	Underscores          string // "", "allow", "reject", "drop"
	PreserveRequestID    bool
	AcceptHTTP10         bool
	AllowChunkedLength   bool
	ProperCase           bool
	HeaderCases          []string // header names in the case to restore
	MaxRequestHeadersKiB uint32
	StreamIdle           *time.Duration // nil means the proxy's default
	ConnectionIdle       *time.Duration
	RequestTimeout       *time.Duration
	HeadersTimeout       *time.Duration
	SuppressEnvoyHeaders bool
	ForwardClientCert    string // "", "sanitize", "forward_only", "append_forward", "sanitize_set", "always_forward_only"
	SetClientCert        *ClientCertDetails
	Upgrades             []string
	AltSvc               string // value of the alt-svc header to add, "" for none
	// LocalReplies apply to the routes that have none of their own.
	LocalReplies []LocalReply
}

// ClientCertDetails selects the parts of a client certificate that are forwarded.
type ClientCertDetails struct {
	Subject, Cert, Chain, DNS, URI bool
}

// TCP proxies bytes to weighted upstreams.
type TCP struct {
	StatsPrefix string
	Targets     []Weighted
	Idle        *time.Duration
	AccessLogs  []AccessLog
}

// RouteTable has the routes of one chain, or of one of its shards. It is the unit in which
// routes are sent to an Envoy.
type RouteTable struct {
	Name  string
	Hosts []VirtualHost // in any order; domains must be disjoint
	// Sentinel means that the table has a route by which an edge proves that the table is served.
	Sentinel bool
	// MaxDirectResponseBytes limits direct responses. 0 means the proxy's default.
	MaxDirectResponseBytes uint32
}

// VirtualHost has the routes of some host names.
type VirtualHost struct {
	Name       string
	Domains    []string // exact, "*.suffix", "prefix.*" or "*"; may include a port
	Routes     []Route  // the first match wins
	CORS       *CORS
	RateLimits []RateLimit
	Metadata   Source
}

// Source identifies the object that a piece of configuration comes from, for access logs and for
// finding the object at fault.
type Source struct {
	Cluster, Kind, Namespace, Name string
}

// Route says what to do with the requests that match it.
type Route struct {
	Name     string
	Match    Match
	Action   Action
	Metadata Source
	// Overlap marks a copy of a later route, narrowed to a HostClaim or to a more specific route of its owner.
	Overlap bool
	// Fallback marks a copy of a route for a wider hostname than that of its virtual host.
	Fallback bool

	Timeout            *time.Duration // for the whole request; nil means the proxy's default, 0 none
	IdleTimeout        *time.Duration
	Retry              *Retry
	Rewrite            Rewrite
	Mirrors            []Mirror
	Hash               []Hash
	CORS               *CORS
	RateLimits         []RateLimit
	Upgrades           []Upgrade
	HighPriority       bool
	AddRequestHeaders  []HeaderValue
	AddResponseHeaders []HeaderValue
	DelRequestHeaders  []string
	DelResponseHeaders []string
	// DelOddHeaders removes the request headers whose names have more than letters, digits and hyphens, before any check.
	DelOddHeaders bool
	// NoteSentFor makes the format SentFor work in AddRequestHeaders.
	NoteSentFor bool
	DisableAuth bool
	AuthContext map[string]string
	// Protections are those of its policies, the outermost first. They come before Auth.
	Protections []*Protection
	// Compression lists the encodings for answers, the preferred one first: "gzip", "brotli" or "zstd".
	Compression []string
	// Auth is a service that this route asks.
	// The client's headers in its AllowedUpstream reach at most the service, and never the upstream.
	Auth *ExtAuthz
	// AddBeforeAuth and DelBeforeAuth change the request's headers before Auth is asked.
	AddBeforeAuth []HeaderValue
	DelBeforeAuth []string
	LocalReplies  []LocalReply
	// KeepReplies passes responses unchanged, whatever the chain replaces.
	KeepReplies bool
	BufferLimit *uint32 // bytes of a request's body that are kept for retries; nil means the proxy's default
}

// SentFor is the format for X-Forwarded-For as the proxy got it, without the address that the proxy has appended.
const SentFor = "%DYNAMIC_METADATA(sent:for)%"

// The names of the routes that keep requests from getting past a protection.
const (
	// ClosedSuffix ends the name of a route that refuses requests because a protection is not in force.
	ClosedSuffix = "/closed"
	// SpellingRoute refuses other spellings of a protected path. It follows from another route of its object.
	SpellingRoute = "other-spelling"
)

// ReservedRoute answers 404 to the requests of a HostClaim that none of its owners' routes match.
const ReservedRoute = "reserved"

// PathKind is the way in which Match.Path is compared.
type PathKind int

// The kinds of path match.
const (
	PathPrefix  PathKind = iota // string prefix
	PathExact                   // whole path
	PathRegex                   // RE2, whole path
	PathElement                 // prefix of whole path elements
)

// AnyPort is an expression for what may follow the hostname in a Host header. It is all that Envoy ignores when it chooses
// a virtual host, and not only a number. Otherwise "admin.example.com:x" would get past the routes for its hostname, to
// those for a wildcard.
const AnyPort = `(?::[^:\]]*)?`

// Match says which requests a route matches. All parts must match.
type Match struct {
	Path       string // "" with PathPrefix matches any path
	PathKind   PathKind
	IgnoreCase bool
	// Host is a name, "*suffix" or "prefix*" that the request must be for. "" matches any host. If
	// it has a port, the request must name that port.
	Host    string
	Headers []HeaderMatch
	Query   []HeaderMatch // by parameter name
	GRPC    bool          // match gRPC requests only
	// Scheme is "https" for secure requests only, "http" for the others, and "" for all.
	Scheme string
	// Fraction matches this share of the requests. Nil means all. The proxy draws one random value
	// per request, so cumulative fractions on successive routes split traffic.
	Fraction *Fraction
}

// Fraction is a percentage, which the proxy can override at run time.
type Fraction struct {
	Percent    uint32
	PerMillion bool   // Percent is in millionths
	RuntimeKey string // "" for none
}

// StringMatch matches a string.
type StringMatch struct {
	Exact, Prefix, Suffix, Regex, Contains string // exactly one is set, unless Present is
	Present                                bool
	IgnoreCase                             bool
	Invert                                 bool
	// MatchEmpty treats an absent value as "".
	MatchEmpty bool
}

// HeaderMatch matches a header, a pseudo-header such as ":method", or a query parameter.
type HeaderMatch struct {
	Name  string
	Value StringMatch
}

// Action is what a route does: exactly one field is set.
type Action struct {
	Forward  []Weighted // one upstream, or several by weight
	Redirect *Redirect
	Direct   *Direct
}

// Weighted is an upstream and its share.
type Weighted struct {
	Upstream string
	Weight   uint32
	// Header changes for this upstream, used by Gateway API.
	AddRequestHeaders  []HeaderValue
	DelRequestHeaders  []string
	AddResponseHeaders []HeaderValue
	DelResponseHeaders []string
	HostRewrite        string
}

// Redirect answers with a Location.
type Redirect struct {
	Code        uint32 // 301, 302, 303, 307, 308
	HTTPS       bool
	Scheme      string
	Host        string
	Port        uint32
	Path        string // replaces the whole path
	Prefix      string // replaces the matched prefix
	Regex       *RegexRewrite
	StripQuery  bool
	PrefixIsSet bool
}

// Direct answers with a fixed response.
type Direct struct {
	Status uint32
	Body   string
}

// Rewrite changes the request that the upstream receives.
type Rewrite struct {
	Prefix     *string // replaces the matched prefix; nil keeps it
	Regex      *RegexRewrite
	Path       string // replaces the whole path; "" keeps it
	Host       string
	AutoHost   bool
	HostHeader string
}

// RegexRewrite replaces matches of an RE2 expression. Substitution uses \1.
type RegexRewrite struct {
	Pattern, Substitution string
}

// HeaderValue adds a header.
type HeaderValue struct {
	Name, Value string
	Append      bool // add to an existing header instead of replacing it
	IfAbsent    bool
}

// Retry repeats failed requests.
type Retry struct {
	On            string // the proxy's conditions, separated by commas
	Count         *uint32
	PerTry        *time.Duration
	PerTryIdle    *time.Duration // how long an upstream may be quiet, once it has the whole request
	StatusCodes   []uint32
	BackoffBase   *time.Duration
	BackoffMax    *time.Duration
	PreviousHosts bool
	Methods       []string // of the requests that are repeated; none means all
}

// Mirror sends copies of requests.
type Mirror struct {
	Upstream string
	Percent  uint32 // in units of Denominator
	// Denominator is 100 if zero.
	Denominator uint32
	KeepHost    bool     // otherwise the proxy appends "-shadow" to the Host of a copy
	DelHeaders  []string // removed from the copies
}

// Hash selects the property that requests of one client share, for ring hash and maglev. Exactly
// one field is set.
type Hash struct {
	Header   string
	SourceIP bool
	Cookie   *HashCookie
}

// HashCookie is a session cookie. If TTL is set, the proxy creates it when it is absent.
type HashCookie struct {
	Name, Path string
	TTL        *time.Duration
	Attributes []KeyValue // further ones, such as SameSite
}

// CORS answers cross-origin requests.
type CORS struct {
	Origins          []StringMatch
	Methods          string
	Headers          string
	ExposeHeaders    string
	MaxAge           string
	Credentials      *bool
	RuntimeKey       string
	ForwardPreflight *bool
}

// RateLimit is one descriptor with its actions, in order.
type RateLimit struct {
	Actions []RateLimitAction
}

// RateLimitAction is one entry of a descriptor. Exactly one field is set.
type RateLimitAction struct {
	SourceCluster, DestinationCluster, RemoteAddress bool
	GenericKey                                       *KeyValue
	Header                                           *HeaderEntry
}

// KeyValue is a fixed descriptor entry, or an attribute of a cookie.
type KeyValue struct{ Key, Value string }

// HeaderEntry is a descriptor entry from a request header.
type HeaderEntry struct {
	Key, Header string
}

// Upgrade allows a protocol upgrade.
type Upgrade struct {
	Protocol string // "websocket"
}

// LocalReply replaces the responses with a status: the proxy's own, and those of upstreams.
type LocalReply struct {
	Status      uint32
	Body        string
	ContentType string
	JSON        map[string]string
}

// Filter is one HTTP filter of a chain. Exactly the field for its kind is set.
type Filter struct {
	Name      string // "grpc-http1-bridge", "grpc-web", "grpc-stats", "lua", "gzip", "buffer", "ip-allow", "ip-deny", "cors", "ext-authz", "rate-limit"
	GRPCStats *GRPCStats
	Lua       string
	Gzip      *Gzip
	Buffer    uint32 // bytes
	IP        []CIDR
	ExtAuthz  *ExtAuthz
	RateLimit *RateLimitService
	Direct    *Direct // answer every request, for a broken authentication service
}

// CIDR is a range of source addresses: of the peer, or of the remote address reported by trusted
// hops.
type CIDR struct {
	Range  string
	Remote bool
}

// GRPCStats counts gRPC calls.
type GRPCStats struct {
	AllMethods    bool
	Services      []GRPCService
	UpstreamStats bool
}

// GRPCService is a service, with the methods to count.
type GRPCService struct {
	Name    string
	Methods []string
}

// Gzip compresses responses. Zero values mean the proxy's defaults.
type Gzip struct {
	MemoryLevel, WindowBits, MinLength uint32
	Level, Strategy                    string
	ContentTypes                       []string
	DisableOnETag                      bool
	RemoveAcceptEncoding               bool
}

// ExtAuthz calls an authentication service.
type ExtAuthz struct {
	Upstream        string
	GRPC            bool
	PathPrefix      string
	Timeout         time.Duration
	AllowedRequest  []string // headers
	AllowedUpstream []string
	AllowedClient   []string
	AddAuthHeaders  []HeaderValue
	BodyBytes       uint32 // 0 sends no body
	PartialBody     bool
	FailOpen        bool
	ErrorStatus     uint32
	ClearRouteCache bool
	HostHeader      string
}

// RateLimitService calls a rate limit service.
type RateLimitService struct {
	Upstream              string
	Domain                string
	Timeout               time.Duration
	FailClosed            bool
	ResourceExhaustedCode bool
}

// Tracing reports spans.
type Tracing struct {
	Upstream                string
	Driver                  string // "zipkin", "datadog", "opentelemetry"
	ServiceName             string
	CollectorPath           string
	Shared128               bool    // trace ids have 128 bits
	CollectorHost           string  // host header for the collector; "" means the upstream's name
	Protobuf                bool    // spans as protobuf, not JSON
	OwnSpans                bool    // client and server use separate span ids
	Client, Random, Overall float64 // percent
	Tags                    []TraceTag
}

// TraceTag adds a tag to spans. Exactly one of the fields after Name is set.
type TraceTag struct {
	Name, Literal, Header, Default string
}

// AccessLog writes a line or a message for each request.
type AccessLog struct {
	File     LogFile // zero for a service
	Text     string  // format
	JSON     map[string]any
	Typed    bool
	Upstream string // gRPC access log service
	LogName  string
	TCP      bool
	Flush    time.Duration
	Bytes    uint32
	Headers  []LogHeader
}

// LogHeader is a header that is sent to a log service.
type LogHeader struct {
	Name                       string
	Request, Response, Trailer bool
}

// Upstream is a destination of requests and the policy for connecting to it. The name is derived
// from its meaning, so equal upstreams are the same.
type Upstream struct {
	Name       string
	AltStat    string // name in statistics; "" means Name
	Hosts      []HostPort
	Discovery  Discovery
	Endpoints  string // name of an EndpointSet, for DiscoverEndpoints
	DNS        *DNS
	Addresses  AddressPolicy `json:"-"` // addresses that Hosts may have; not part of the name
	Connect    time.Duration
	HTTP2      bool
	TLS        *ClientTLS
	LB         LoadBalancer
	Breakers   []Breaker
	Keepalive  *Keepalive
	Idle       *time.Duration
	MaxAge     *time.Duration
	Health     []HealthCheck
	Outlier    *Outlier
	ProxyProto uint32 // version of the PROXY protocol to send, 1 or 2; 0 means none
	// Failover ejects endpoints that cannot be reached, even all of a cluster. Tunnel lets endpoints
	// have a Proxy. Neither is part of the name.
	Failover, Tunnel bool `json:"-"`
	// Allowance is that of the upstream's tenant. It is not part of the name.
	Allowance Allowance `json:"-"`
}

// Discovery is the way in which an upstream's addresses are found.
type Discovery int

// The kinds of discovery.
const (
	// DiscoverStatic uses Hosts, which are IP addresses.
	DiscoverStatic Discovery = iota
	// DiscoverDNS resolves Hosts and uses every address.
	DiscoverDNS
	// DiscoverLogicalDNS resolves the one host for each new connection.
	DiscoverLogicalDNS
	// DiscoverEndpoints uses addresses from the live data.
	DiscoverEndpoints
)

// HostPort is an address.
type HostPort struct {
	Host string // IP or DNS name
	Port uint32
}

// DNS configures name resolution.
type DNS struct {
	V4, V6     bool
	RespectTTL bool
}

// ClientTLS originates TLS.
type ClientTLS struct {
	SNI         string
	Certificate string // name of a SecretRef; "" means none
	CA          string // name of a SecretRef; "" means that the peer is not verified
	SystemCA    bool
	SANs        []StringMatch
	// Anchors has trust anchors in PEM, and takes the place of CA. They may be large, so they are not part of the name.
	Anchors []string `json:"-"`
	// Hostnames and URIs are like SANs, but each matches only names of its own type. They need Anchors or SystemCA.
	Hostnames, URIs []string `json:",omitempty"`
	MinVersion      string
	MaxVersion      string
	Ciphers         []string
	Curves          []string
	ALPN            []string
}

// LoadBalancer selects an endpoint.
type LoadBalancer struct {
	Policy string // "round_robin", "least_request", "ring_hash", "maglev", "random"
}

// Breaker limits concurrent work. Nil means the proxy's defaults.
type Breaker struct {
	High                                    bool
	Connections, Pending, Requests, Retries *uint32
}

// Keepalive probes idle connections. Nil means the system's defaults.
type Keepalive struct {
	Probes, Time, Interval *uint32 // seconds
}

// HealthCheck probes endpoints.
type HealthCheck struct {
	Timeout, Interval  time.Duration
	Unhealthy, Healthy uint32
	HTTP               *HTTPCheck
	GRPC               *GRPCCheck
}

// HTTPCheck sends an HTTP request.
type HTTPCheck struct {
	Path, Host string
	Add        []HeaderValue
	Remove     []string
	Statuses   []StatusRange
}

// StatusRange is Min ≤ status ≤ Max.
type StatusRange struct{ Min, Max uint32 }

// GRPCCheck uses the gRPC health protocol.
type GRPCCheck struct{ Service, Authority string }

// Outlier ejects endpoints that fail. Nil means the proxy's defaults.
type Outlier struct {
	Consecutive5xx, ConsecutiveGateway, MaxEjectionPercent *uint32
	Interval, BaseEjection                                 *time.Duration
}

// EndpointSet identifies the endpoints of a Service's port in its cluster, or of a service in a
// Consul that the cluster's objects name. It is a need of a snapshot, which the live data answers.
// In a snapshot it has the name of its upstream.
type EndpointSet struct {
	Name      string `json:"name"`
	Cluster   string `json:"cluster"`
	Namespace string `json:"namespace"`
	Service   string `json:"service"`
	// PortName is the name of the Service's port, as in EndpointSlices. "" means an unnamed port. See also UDPPort.
	PortName string `json:"portName,omitempty"`
	// Port is the number of the Service's port. It is informational.
	Port uint32 `json:"port"`
	// Consul is the Consul in which the service is registered. It is zero for Kubernetes. If it is
	// set, Namespace, PortName and Port are not used.
	Consul Consul `json:"consul,omitzero"`
	// Addresses says which addresses the endpoints and the Consul may have.
	Addresses AddressPolicy `json:"addresses,omitempty"`
	// Localities lists the clusters of a fleet whose Services supply the endpoints. If there are any,
	// PortName is not used.
	Localities []Locality `json:"localities,omitempty"`
	// ClusterIP, if set, is the only endpoint for the edges of Cluster, with Port.
	ClusterIP string `json:"clusterIP,omitempty"`
	// SlowStart is how long a locality that had no endpoints takes to get its full share.
	SlowStart time.Duration `json:"slowStart,omitempty"`
	// Charge says whose budget the endpoints count against.
	Charge Charge `json:"charge,omitzero"`
}

// UDPPort returns the PortName of a UDP port with the given name. Other values of PortName mean TCP.
func UDPPort(name string) string { return name + "/udp" }

// Locality is one cluster's part of an EndpointSet.
type Locality struct {
	Cluster  string `json:"cluster"`
	PortName string `json:"portName,omitempty"`
	// Weight is its share of the requests. With 0 it stands by. If all have 0, each edge prefers its
	// own cluster.
	Weight uint32 `json:"weight,omitempty"`
	// Network lists the clusters that reach the endpoints directly; nil means all. Others need
	// Gateway, a host:port.
	Network []string `json:"network,omitempty"`
	Gateway string   `json:"gateway,omitempty"`
}

// Consul identifies a datacenter through an agent.
type Consul struct {
	// Address is the agent's address, [http://|https://]host[:port]. "${HOST_IP}" in it stands for
	// the address of the edge's machine.
	Address    string `json:"address"`
	Datacenter string `json:"datacenter"`
}

// SecretUse is the purpose of a secret.
type SecretUse string

// The uses of secrets.
const (
	UseCertificate SecretUse = "certificate" // certificate chain and key
	UseCA          SecretUse = "ca"          // trust anchors, with a CRL if there is one

	// The others are the keys of an Enforcer.
	UsePasswords    SecretUse = "passwords"     // a line "#", and then a line NAME:{SHA}HASH for each user
	UseAPIKeys      SecretUse = "api-keys"      // a line "#", and then a line NAME:KEY for each client
	UseClientSecret SecretUse = "client-secret" // that of a Login at its provider
	UseCookieKey    SecretUse = "cookie-key"    // signs and encrypts sessions; it is derived from the client secret
	UseProvider     SecretUse = "provider"      // Published, in JSON
)

// ForEnforcer reports whether the secret has keys of an Enforcer. The others are for TLS.
func (u SecretUse) ForEnforcer() bool {
	return slices.Contains([]SecretUse{UsePasswords, UseAPIKeys, UseClientSecret, UseCookieKey, UseProvider}, u)
}

// UseOf returns the use of the SecretRef with a name.
func UseOf(name string) SecretUse {
	if use := SecretUse(path.Base(name)); use == UseCA || use.ForEnforcer() {
		return use
	}
	return UseCertificate
}

// FilesNamespace replaces the namespace in a SecretRef to files on the edge's machine. No real
// namespace has this name. The Secret is then the path of the certificate chain, FilesSeparator,
// and the path of the key; or the path of the trust anchors.
const (
	FilesNamespace = "(files)"
	FilesSeparator = "|"
)

// EveryKey is a value of SecretRef.Key.
const EveryKey = "*"

// SecretRef identifies a certificate, trust anchors or keys. It is a need of a snapshot, which
// the live data answers. Its name is "<cluster>/<namespace>/<secret>/<use>", as written by Name.
type SecretRef struct {
	Name      string    `json:"name"`
	Cluster   string    `json:"cluster"`
	Namespace string    `json:"namespace"`
	Secret    string    `json:"secret"`
	Use       SecretUse `json:"use"`
	// Hosts lists the host names that the certificate must cover. While a new certificate does not,
	// the live data keeps the previous one.
	Hosts []string `json:"hosts,omitempty"`
	// Key, unless it is "", is the only key of the Secret that is read. It is part of the name. For UsePasswords, EveryKey
	// means that each key is a user, whose hash it has.
	Key string `json:"key,omitempty"`
	// CRL names a second Secret, with a crl.pem or a ca.crl.
	CRL string `json:"crl,omitempty"`
	// CRLNamespace is the namespace of the CRL. "" means Namespace.
	CRLNamespace string `json:"crlNamespace,omitempty"`
	// SizeClass is the sum of the size classes, in KiB, of the Secrets with the trust anchors and the CRL.
	// Their users were charged for that, so the live data serves nothing larger. Unless it is 0, it is
	// part of the name: chains that Envoy still drains must not get larger content either.
	SizeClass int `json:"sizeClass,omitempty"`
	// Shared means that the edges of other clusters use their own cluster's Secrets of these names.
	Shared bool `json:"shared,omitempty"`
	// Provider is set for UseProvider. No Secret is read then, and Secret is the name of the policy.
	Provider Provider `json:"provider,omitzero"`
}
