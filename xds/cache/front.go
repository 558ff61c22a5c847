package cache

import (
	"crypto/rand"
	"hash/maphash"
	"iter"
	"maps"
	"slices"
	"strings"

	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// Front is a filter chain of a listener, as seen by clients.
type Front struct {
	Listener string
	Chain    string // name of the chain
	// Hash covers the chain and the listener's settings outside its chains. It is meaningful only
	// within this process.
	Hash    uint64
	Address string // IP address that the listener binds to
	Port    uint32
	// PublicPort is the port of the Gateway whose Service leads to Port, or 0.
	PublicPort uint32
	UDP        bool // QUIC
	TLS        bool
	// ServerName is an SNI that leads to the chain, or "" for any. For "*.example.com" it is a name
	// below it.
	ServerName string
	// Certificates lists the secrets from which the chain presents a certificate.
	Certificates []string
	// Secrets lists those and its trust anchors. Both have the names that Envoy subscribes to.
	Secrets []string
	// ClientCert means that the chain requires a client certificate.
	ClientCert bool
	// Restricted means that the chain accepts only connections from certain addresses, or to
	// another port than the listener's.
	Restricted bool
	// ProxyProtocol means that connections begin with a PROXY header.
	ProxyProtocol bool
	// Table is the route table of the chain, or "" if it handles TCP. If the chain has its routes in
	// shards, there is a Front for each.
	Table string

	scoped        bool // scopes lead to Table, or to its shards
	subscriptions []subscription
}

// Fronts returns the filter chains of all listeners, in no particular order.
func (g *Generation) Fronts() []Front { return g.fronts().list }

// tables returns the names of the route tables that listeners refer to.
func (g *Generation) tables() []string { return g.fronts().tables }

// fronts lists the filter chains of a generation, and the sorted names of the route tables that they use.
type fronts struct {
	list   []Front
	tables []string
}

// newFronts joins the filter chains of all listeners. A chain whose routes are divided into shards is listed once for each
// shard.
func newFronts(s *projector.Snapshot, byListener ...[]Front) *fronts {
	f := &fronts{}
	for _, chains := range byListener {
		for _, front := range chains {
			if !front.scoped || !envoy.Divided(s, front.Table) {
				f.list = append(f.list, front)
				continue
			}
			for _, shard := range envoy.ShardsOf(front.Table) {
				front.Table = shard
				f.list = append(f.list, front)
			}
		}
	}
	tables := map[string]struct{}{}
	for _, front := range f.list {
		if front.Table != "" {
			tables[front.Table] = struct{}{}
		}
	}
	f.tables = slices.Sorted(maps.Keys(tables))
	return f
}

// frontsOf returns the fronts of a listener. It skips what cannot be parsed, because Envoy will refuse that and give the
// reason. Chains that are unchanged since the listener's previous version are reused, since there may be thousands.
func frontsOf(r projector.Resource, before []Front) []Front {
	if envoy.IsEnforcer(r.Name) {
		return nil // no client can connect to it
	}
	const chains, defaultChain = 3, 25
	var listed []field
	var rest []byte
	for f := range fields(r.Bytes) {
		if f.num == chains || f.num == defaultChain {
			listed = append(listed, f)
		} else {
			rest = append(rest, f.raw...)
		}
	}
	var l listenerv3.Listener
	if proto.Unmarshal(rest, &l) != nil {
		return nil
	}
	socket := l.GetAddress().GetSocketAddress()
	base := Front{
		Listener: r.Name, Address: socket.GetAddress(), Port: socket.GetPortValue(), PublicPort: envoy.PublicPort(&l),
		UDP: l.GetUdpListenerConfig() != nil,
	}
	for _, f := range l.GetListenerFilters() {
		if f.GetName() == "envoy.filters.listener.proxy_protocol" {
			base.ProxyProtocol = true
		}
	}
	known := make(map[uint64]int, len(before))
	for i := range before {
		known[before[i].Hash] = i
	}
	own := maphash.Bytes(seed, rest)
	out := make([]Front, 0, len(listed))
	for _, f := range listed {
		base.Hash = maphash.Bytes(seed, f.value) ^ own
		if i, ok := known[base.Hash]; ok {
			out = append(out, before[i])
			continue
		}
		var c listenerv3.FilterChain
		if proto.Unmarshal(f.value, &c) != nil {
			return nil
		}
		out = append(out, frontOf(base, &c))
	}
	return out
}

var seed = maphash.MakeSeed()

// probeLabel stands for the "*" of a server name. It is random, so that no Host can take that name and
// answer for the wildcard.
var probeLabel = "probe-" + strings.ToLower(rand.Text()[:12])

// frontOf completes front, which has the settings of a listener, with those of one of its filter chains.
func frontOf(front Front, c *listenerv3.FilterChain) Front {
	front.Chain = c.GetName()
	match := c.GetFilterChainMatch()
	otherPort := match.GetDestinationPort() != nil && match.GetDestinationPort().GetValue() != front.Port
	front.Restricted = len(match.GetSourcePrefixRanges()) > 0 || otherPort
	if names := match.GetServerNames(); len(names) > 0 {
		front.ServerName = names[0]
		if domain, ok := strings.CutPrefix(names[0], "*."); ok {
			front.ServerName = probeLabel + "." + domain
		}
	}
	if t := tlsOf(c.GetTransportSocket()); t.common != nil {
		front.TLS, front.ClientCert = true, t.clientCert
		for _, s := range t.common.GetTlsCertificateSdsSecretConfigs() {
			front.Certificates = append(front.Certificates, s.GetName())
		}
		front.subscriptions = t.subscriptions()
		for _, s := range front.subscriptions {
			front.Secrets = append(front.Secrets, s.name)
		}
	}
	for _, f := range c.GetFilters() {
		const rdsField, scopesField = 3, 31
		var rds hcmv3.Rds
		if proto.Unmarshal(managerField(f.GetTypedConfig(), rdsField), &rds) == nil && rds.GetRouteConfigName() != "" {
			front.Table = rds.GetRouteConfigName()
			front.subscriptions = append(front.subscriptions, subscribe(projector.Routes, front.Table, rds.GetConfigSource()))
		}
		var scopes hcmv3.ScopedRoutes
		if proto.Unmarshal(managerField(f.GetTypedConfig(), scopesField), &scopes) == nil && scopes.GetName() != "" {
			front.Table, front.scoped = scopes.GetName(), true
		}
	}
	for i := range front.subscriptions {
		front.subscriptions[i].user = ref{projector.Listeners, front.Chain}
	}
	return front
}

// managerURL is the type of the filter that routes HTTP.
var managerURL = "type.googleapis.com/" + string((&hcmv3.HttpConnectionManager{}).ProtoReflect().Descriptor().FullName())

// managerField returns a field of an HTTP connection manager, nil if there is
// none. The rest is not parsed: with a chain for each of ten thousand hosts
// that would take most of a second.
func managerField(filter *anypb.Any, num protowire.Number) []byte {
	if filter.GetTypeUrl() == managerURL {
		for f := range fields(filter.GetValue()) {
			if f.num == num {
				return f.value
			}
		}
	}
	return nil
}

// field is a field of a marshalled message.
type field struct {
	num   protowire.Number
	raw   []byte // all of it
	value []byte // of a string, bytes or a message
}

// fields returns the fields of a marshalled message, up to where it is damaged.
func fields(b []byte) iter.Seq[field] {
	return func(yield func(field) bool) {
		for len(b) > 0 {
			num, typ, n := protowire.ConsumeField(b)
			if n < 0 {
				return
			}
			f := field{num: num, raw: b[:n]}
			if typ == protowire.BytesType {
				f.value, _ = protowire.ConsumeBytes(b[protowire.SizeTag(num):n])
			}
			if b = b[n:]; !yield(f) {
				return
			}
		}
	}
}
