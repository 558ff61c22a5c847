package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Outcome is what happens to a request.
type Outcome string

// The outcomes. A filter may have another outcome; see Filter.
const (
	Forwarded  Outcome = "forwarded"  // to Destinations
	Redirected Outcome = "redirected" // with Status, to Location
	Answered   Outcome = "answered"   // by the proxy itself, with Status and Body
	NotFound   Outcome = "not-found"  // no virtual host or route matches: 404
	Refused    Outcome = "refused"    // by the proxy, whatever the route says, with Status
	Closed     Outcome = "closed"     // the connection, or its TLS handshake, fails
	Raw        Outcome = "tcp"        // the bytes of the connection go to Destinations
	Unknown    Outcome = "unknown"    // it cannot be predicted; Sentence says why
)

// Explanation says what an Envoy does with a request, and why.
type Explanation struct {
	Request  Request `json:"request"`
	Outcome  Outcome `json:"outcome" enum:"forwarded,redirected,answered,not-found,refused,closed,tcp,unknown"`
	Sentence string  `json:"sentence" doc:"the outcome for people"`
	Status   uint32  `json:"status,omitempty"`
	// GRPCStatus is the status that a gRPC client gets, with Status 200, when the proxy itself
	// answers. It is 0 for other clients.
	GRPCStatus uint32 `json:"grpcStatus,omitempty"`
	Location   string `json:"location,omitempty"`
	Body       string `json:"body,omitempty"`

	Listeners    []Choice       `json:"listeners,omitempty" doc:"all that were considered"`
	Listener     *Listener      `json:"listener,omitempty"`
	Chains       []Choice       `json:"chains,omitempty" doc:"all that were considered"`
	Chain        *Chain         `json:"chain,omitempty"`
	Hosts        []Choice       `json:"hosts,omitempty" doc:"virtual hosts whose domains fit"`
	Host         *Host          `json:"host,omitempty"`
	Routes       []Route        `json:"routes,omitempty" doc:"in the order in which they are tried, those whose hostname and path fit; if none takes the request, also the nearest"`
	Tried        int            `json:"tried" doc:"routes of the virtual host"`
	Unlisted     int            `json:"unlisted,omitempty" doc:"of them, that are not listed: their hostname or path does not fit, or there are too many"`
	Filters      []Filter       `json:"filters,omitempty" doc:"in order"`
	Destinations []Destination  `json:"destinations,omitempty"`
	Notes        []message.Text `json:"notes,omitempty" doc:"what was assumed, and what it depends on"`
	Of           *Snapshot      `json:"of,omitempty"`
	Rings        []Ring         `json:"rings,omitempty" doc:"earlier rings that handled the request differently; all else is about the last ring"`
}

// Ring says what the edges of one ring did with a request.
type Ring struct {
	Name     string `json:"name" doc:"name of the ring"`
	Revision uint64 `json:"revision" doc:"revision that it was to serve"`
	Sentence string `json:"sentence" doc:"the outcome for people"`
}

// Snapshot identifies the snapshot.
type Snapshot struct {
	Revision    uint64 `json:"revision,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
}

// Origin is an object that a part of the configuration comes from.
type Origin struct {
	Key string `json:"key"`
	// The last change of the version that is served, if a ledger is available.
	Position uint64       `json:"position,omitempty"`
	At       *time.Time   `json:"at,omitempty"`
	By       string       `json:"by,omitempty"`
	BySource string       `json:"bySource,omitempty"`
	Where    string       `json:"where,omitempty" doc:"file and line, where it was read from one"`
	Hold     message.Text `json:"hold,omitempty" doc:"the hold that serves this version in place of the source's: its id, who made it, and why"`

	key ledger.ObjectKey
}

// Choice is a listener, chain or virtual host that was considered.
type Choice struct {
	Name  string   `json:"name"`
	Match string   `json:"match"`
	Won   bool     `json:"won"`
	Why   string   `json:"why"`
	From  []Origin `json:"from,omitempty"`
}

// Listener is the listener that accepts the connection.
type Listener struct {
	Name       string   `json:"name"`
	Address    string   `json:"address"`
	Port       uint32   `json:"port"`
	PublicPort uint32   `json:"publicPort" doc:"the port of a Gateway's Service that leads to it, or else the same"`
	From       []Origin `json:"from,omitempty"`
}

// Chain is the filter chain for the connection.
type Chain struct {
	Name  string `json:"name"`
	TLS   bool   `json:"tls"`
	Table string `json:"table,omitempty" doc:"route configuration"`
}

// Host is the virtual host that matches the request.
type Host struct {
	Name   string  `json:"name"`
	Domain string  `json:"domain" doc:"that fits best"`
	From   *Origin `json:"from,omitempty"`
}

// Route is a route that was tried.
type Route struct {
	Index int    `json:"index" doc:"position in the virtual host, from 1"`
	Name  string `json:"name"`
	Match string `json:"match"`
	// Share is the percentage of such requests that use the route.
	Share  float64 `json:"share"`
	Action string  `json:"action"`
	Why    string  `json:"why" doc:"why it won or lost"`
	From   *Origin `json:"from,omitempty"`
}

// Filter is an HTTP filter that the request passes.
type Filter struct {
	Name string   `json:"name"`
	On   bool     `json:"on" doc:"it acts on this request"`
	What string   `json:"what"`
	From []Origin `json:"from,omitempty"`
	// MayAnswer means that the filter may answer the request itself.
	MayAnswer bool `json:"mayAnswer,omitempty"`
	// Upstream is the service that the filter calls.
	Upstream string `json:"upstream,omitempty"`
}

// Destination is an upstream that the request goes to.
type Destination struct {
	Upstream string  `json:"upstream"`
	Service  string  `json:"service,omitempty" doc:"NAME.NAMESPACE:PORT of a Service, or else the upstream's addresses"`
	Share    float64 `json:"share" doc:"percentage of requests like this one"`
	// Route is the position of the route that leads here, or 0 for TCP.
	Route     int      `json:"route,omitempty"`
	Path      string   `json:"path,omitempty" doc:"as the upstream gets it"`
	Host      string   `json:"host,omitempty" doc:"as the upstream gets it, \"\" for the endpoint's own"`
	Policy    []string `json:"policy,omitempty" doc:"timeouts, retries, mirrors and the like"`
	Discovery string   `json:"discovery"`
	// Endpoints has the addresses. EndpointsKnown is false if they are live data that was not
	// available.
	Endpoints      []string `json:"endpoints,omitempty"`
	EndpointsKnown bool     `json:"endpointsKnown"`
	EndpointsFrom  string   `json:"endpointsFrom,omitempty"`
	From           []Origin `json:"from,omitempty"`
	// Health has the endpoints as the Envoys of a live install see them, the worst first. Asked is the number of edges
	// that answered; without any, the health is unknown.
	Health []Endpoint `json:"health,omitempty"`
	Asked  int        `json:"asked,omitempty" doc:"number of edges whose Envoys reported on the upstream"`
	More   int        `json:"more,omitempty" doc:"number of endpoints that are not listed"`
}

// Backend names the destination for people. Envoy's name has the cluster of the route, wherever the endpoints are.
func (d Destination) Backend() string { return cmp.Or(d.Service, d.Upstream) }

// Endpoint is an address of an upstream in one state. An address on which edges disagree is listed once for each state.
type Endpoint struct {
	Address string `json:"address"`
	Cluster string `json:"cluster,omitempty"`
	Zone    string `json:"zone,omitempty"`
	Health  string `json:"health" enum:"healthy,draining,unreachable,failed-check,ejected,unhealthy" doc:"unreachable: every connection to it has failed"`
	Edges   int    `json:"edges" doc:"number of edges that see it in this state"`
	// The counts are sums over these edges, since their Envoys learnt the address.
	Requests        uint64 `json:"requests"`
	Errors          uint64 `json:"errors"`
	ConnectFailures uint64 `json:"connectFailures"`
}

// EachObject calls f for every object in the explanation.
func (e *Explanation) EachObject(f func(ledger.ObjectKey, *Origin)) {
	one := func(o *Origin) {
		if o != nil {
			f(o.key, o)
		}
	}
	all := func(os []Origin) {
		for i := range os {
			one(&os[i])
		}
	}
	for _, cs := range [][]Choice{e.Listeners, e.Chains, e.Hosts} {
		for i := range cs {
			all(cs[i].From)
		}
	}
	if e.Listener != nil {
		all(e.Listener.From)
	}
	if e.Host != nil {
		one(e.Host.From)
	}
	for i := range e.Routes {
		one(e.Routes[i].From)
	}
	for i := range e.Filters {
		all(e.Filters[i].From)
	}
	for i := range e.Destinations {
		all(e.Destinations[i].From)
	}
}

// Question is a request, with the configuration that it is sent to.
type Question struct {
	Request  Request
	Snapshot *projector.Snapshot
	// Sources returns the objects that a resource comes from. Nil means that they are unknown.
	Sources func(projector.ResourceType, string) []ledger.ObjectKey
	// Endpoints returns the live data for an EndpointSet. Nil means that it is not available.
	Endpoints func(name string) (ir.Endpoints, bool)
	// Limit is the maximum number of listed routes. 0 means DefaultLimit.
	Limit int
	// All also lists the routes for other hostnames and paths, and says how Envoy arranges its tables.
	All bool
	// Nearest lists the hostname's routes with the most similar paths, if no route takes the request.
	Nearest bool
	// Cache may be nil.
	Cache Cache
	// Viewer is the team that asks, or nil for somebody who may see everything. See redact.go.
	Viewer message.Viewer

	work *incr.Meter // shared by all listeners that are tried
}

// DefaultLimit is the default number of listed routes, chains and virtual hosts.
const DefaultLimit = 50

// Explain answers a question. It returns an error if the request is invalid or a resource cannot be
// read.
//
// Gateways with Services of their own share ports such as 80, and a request does not say to which address it is sent.
// Unless it names a port of Envoy, it is explained for the first listener that has a route for it.
func Explain(q Question) (Explanation, error) {
	x, err := explainBest(q)
	if err != nil {
		return Explanation{}, err
	}
	if q.Viewer != nil {
		x.redact()
	}
	return *x.e, nil
}

// explainBest explains the request on the listener that its port leads to. If several Gateways share the port, it takes the
// first that has a route for the request.
func explainBest(q Question) (*explainer, error) {
	q.work = incr.NewMeter(projector.Settings{}.WorkLimit())
	x, err := explainOn(q, 0)
	if err != nil || q.Request.Listener > 0 && x.e.Listener != nil || q.Request.HTTP3 {
		return x, err
	}
	all, err := q.listeners()
	if err != nil {
		return nil, err
	}
	var others []string
	public := cmp.Or(q.Request.Listener, q.Request.publicPort())
	guessed := x.e.Listener != nil && x.e.Listener.Port != public // such as 8080 for 80
	for _, l := range all {
		if envoy.PublicPort(l) != public {
			continue
		}
		next, err := explainOn(q, portOf(l))
		switch {
		case err != nil:
			return nil, err
		case next.e.routed() && x.e.routed():
			if next.e.Sentence != x.e.Sentence { // the copies of a Gateway in other clusters do the same
				others = append(others, fmt.Sprint(portOf(l)))
			}
		case next.e.routed(), x.e.Listener == nil, guessed && !x.e.routed() && next.e.Host != nil:
			x, guessed = next, false
		}
	}
	if len(others) > 0 {
		x.note("other Gateways, or this one in other clusters, handle it differently, on Envoy's port %s", strings.Join(others, " or "))
	}
	return x, nil
}

// routed reports whether the request reached a route: the outcome is not Closed or NotFound, nor the status 421.
func (e *Explanation) routed() bool {
	const misdirected = 421
	return e.Outcome != Closed && e.Outcome != NotFound && e.Status != misdirected
}

// explainOn explains the request on the listener at Envoy's port target, or, if that is 0, at the request's own port.
func explainOn(q Question, target uint32) (*explainer, error) {
	if err := q.Request.Validate(); err != nil {
		return nil, err
	}
	if q.Limit <= 0 {
		q.Limit = DefaultLimit
	}
	x := &explainer{Question: q, target: target, e: &Explanation{Request: q.Request}, headers: headersOf(q.Request)}
	if err := x.run(); err != nil {
		return nil, err
	}
	if x.doubt != "" {
		x.overrule(Unknown, 0, "unknown: %s", x.doubt)
	}
	if x.e.Status != 0 && x.isGRPC() {
		x.e.GRPCStatus = grpcStatus(x.e.Status)
		x.note("a gRPC client gets this as 200 with grpc-status %d", x.e.GRPCStatus)
	}
	return x, nil
}

// explainer holds the state of one request while it is followed through the configuration, and builds its Explanation.
type explainer struct {
	Question
	target   uint32 // the port that a Gateway's Service leads to, or 0
	e        *Explanation
	headers  headers
	hcm      *hcmv3.HttpConnectionManager
	port     uint32 // of the listener
	proxied  bool   // the connection begins with the PROXY protocol
	secure   bool   // the connection has TLS
	proto    string // X-Forwarded-Proto as routes see it
	path     string // as routes see it, with the query
	host     string // as routes see it
	filtered bool   // a filter is certain to answer
	doubt    string // why the outcome is unknown, "" if it is known
	way      way
}

func (x *explainer) run() error {
	l, err := x.listener()
	if err != nil || l == nil {
		return err
	}
	chain, err := x.chain(l)
	if err != nil || chain == nil {
		return err
	}
	x.way.chain = chain
	done, err := x.enter(chain)
	if err != nil || done {
		return err
	}
	table, err := x.table()
	if err != nil || table == nil {
		return err
	}
	if field := unknownField(table, tableFields); field != "" {
		x.unknown("route configuration %s has the setting %s", table.Name, field)
	}
	var route *routev3.Route
	v := x.virtualHost(table)
	if v != nil {
		if route, err = x.route(v); err != nil {
			return err
		}
	}
	// The filters run after the route has been chosen, even if there is none. The first of them checks for loops.
	if x.e.Outcome == Refused || x.loops() {
		return nil
	}
	return x.filters(l, v, route)
}

// grpcStatus returns the gRPC status into which Envoy translates the HTTP status of a response that it makes itself.
func grpcStatus(status uint32) uint32 {
	switch status {
	case 400:
		return 13
	case 401:
		return 16
	case 403:
		return 7
	case 404:
		return 12
	case 429, 502, 503, 504:
		return 14
	}
	return 2
}

func (x *explainer) note(format string, args ...any) {
	if n := message.Sprintf(format, args...); !slices.Contains(x.e.Notes, n) {
		x.e.Notes = append(x.e.Notes, n)
	}
}

func (x *explainer) end(o Outcome, status uint32, format string, args ...any) {
	x.e.Outcome, x.e.Status, x.e.Sentence = o, status, fmt.Sprintf(format, args...)
}

// overrule replaces the explanation's outcome, status and sentence, and clears its destinations, location and body.
func (x *explainer) overrule(o Outcome, status uint32, format string, args ...any) {
	x.e.Destinations, x.e.Location, x.e.Body = nil, "", ""
	x.end(o, status, format, args...)
}

// unknown makes the outcome Unknown, whatever is found later. The first reason is kept.
func (x *explainer) unknown(format string, args ...any) {
	x.e.Outcome = Unknown
	if x.doubt == "" {
		x.doubt = fmt.Sprintf(format, args...)
	}
}

// noteOnAll adds a note that may reveal other teams' hosts, but only if the asker may see everything.
func (x *explainer) noteOnAll(format string, args ...any) {
	if x.Viewer == nil {
		x.note(format, args...)
	}
}

// sources returns the objects that a resource comes from. If kinds are given, it returns only objects of those kinds.
func (x *explainer) sources(t projector.ResourceType, name string, kinds ...string) []Origin {
	if x.Sources == nil {
		return nil
	}
	var out []Origin
	for _, k := range x.Sources(t, name) {
		if len(kinds) == 0 || slices.Contains(kinds, k.Kind) {
			out = append(out, Origin{Key: k.String(), key: k})
		}
	}
	return out
}
