package envoy

import (
	"regexp"
	"slices"
	"strings"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/ir"
)

// This file reads resources piece by piece, so that two versions of a large one can be compared without decoding
// the pieces that are equal. The bytes must have been written by this package: damaged ones read as empty.

// fields returns the values at a path of length-delimited fields. They alias b.
func fields(b []byte, path ...protowire.Number) (values [][]byte) {
	_ = dig(b, path, func(value []byte) error {
		values = append(values, value)
		return nil
	})
	return values
}

// field returns the first value at a path of fields, or nil.
func field(b []byte, path ...protowire.Number) []byte {
	if values := fields(b, path...); len(values) > 0 {
		return values[0]
	}
	return nil
}

// except returns a message without some of its fields.
func except(b []byte, omit ...protowire.Number) (rest []byte) {
	_ = eachField(b, func(num protowire.Number, _, whole []byte) error {
		if !slices.Contains(omit, num) {
			rest = append(rest, whole...)
		}
		return nil
	})
	return rest
}

// EncodedHost is a virtual host.
type EncodedHost []byte

// EncodedHosts returns the virtual hosts of a route table by their first domain, without the sentinel. Their other
// domains are spellings of the first. The one that answers 421 is under each of its domains.
func EncodedHosts(table projector.Resource) map[string]EncodedHost {
	const nameField, domainsField = 1, 2
	out := map[string]EncodedHost{}
	for _, host := range fields(table.Bytes, tableHostField) {
		if isSentinel(host) {
			continue
		}
		misdirected := string(field(host, nameField)) == MisdirectedName
		for i, domain := range fields(host, domainsField) {
			if i == 0 || misdirected {
				out[string(domain)] = host
			}
		}
	}
	return out
}

// Settings returns the fields that apply to all routes of the host.
func (h EncodedHost) Settings() []byte {
	const nameField, domainsField, metadataField = 1, 2, 24
	return except(h, nameField, domainsField, metadataField, RoutesField, MatcherField)
}

// Lists returns the host's lists of routes by their path prefix. A request is compared with the list of the longest
// prefix that its path has. A host without a tree has one list, for "".
func (h EncodedHost) Lists() map[string][]EncodedRoute {
	routes := func(values [][]byte) []EncodedRoute {
		out := make([]EncodedRoute, len(values))
		for i, v := range values {
			out[i] = v
		}
		return out
	}
	tree := field(h, MatcherField)
	if tree == nil {
		return map[string][]EncodedRoute{"": routes(fields(h, RoutesField))}
	}
	out := map[string][]EncodedRoute{"": routes(fields(tree, routesAt[0]...))}
	toEntries, toRoutes := routesAt[1][:3], routesAt[1][3:]
	for _, entry := range fields(tree, toEntries...) {
		out[string(field(entry, mapKeyField))] = routes(fields(entry, toRoutes...))
	}
	return out
}

// EncodedRoute is a route.
type EncodedRoute []byte

// Name returns the route's name, under which Envoy counts its answers.
func (r EncodedRoute) Name() string {
	const nameField = 14
	return string(field(r, nameField))
}

// Source returns the object that the route comes from. It is zero for routes that nobody wrote.
func (r EncodedRoute) Source() ir.Source {
	const metadataField = 4
	m := &corev3.Metadata{}
	if unmarshal(field(r, metadataField), m) != nil {
		return ir.Source{}
	}
	text := func(key string) string { return m.FilterMetadata[sourceMetadata].GetFields()[key].GetStringValue() }
	return ir.Source{Cluster: text("cluster"), Kind: text("kind"), Namespace: text("namespace"), Name: text("name")}
}

// HasSource reports whether Source is not zero.
func (r EncodedRoute) HasSource() bool {
	const metadataField = 4
	return field(r, metadataField) != nil
}

// Redirects reports whether the route answers with a redirect.
func (r EncodedRoute) Redirects() bool {
	const redirectField = 3
	return field(r, redirectField) != nil
}

// ForwardsTo reports whether the route sends requests to one of the upstreams. Mirrors do not count.
func (r EncodedRoute) ForwardsTo(upstreams map[string]bool) bool {
	const actionField, clusterField, weightedField, clustersField, nameField = 2, 1, 3, 1, 1
	action := field(r, actionField)
	names := append(fields(action, clusterField), fields(action, weightedField, clustersField, nameField)...)
	return slices.ContainsFunc(names, func(name []byte) bool { return upstreams[string(name)] })
}

// Match returns the requests that the route matches. Only the path and the hostname, in lower case, are set in m.
// All other conditions are returned in an opaque form, in which equal conditions are equal strings.
func (r EncodedRoute) Match() (m ir.Match, conditions []string) {
	const matchField = 1
	match := &routev3.RouteMatch{}
	if unmarshal(field(r, matchField), match) != nil {
		return m, nil
	}
	m.IgnoreCase = match.CaseSensitive != nil && !match.CaseSensitive.Value
	switch p := match.PathSpecifier.(type) {
	case *routev3.RouteMatch_Prefix:
		m.Path = p.Prefix
	case *routev3.RouteMatch_Path:
		m.Path, m.PathKind = p.Path, ir.PathExact
	case *routev3.RouteMatch_PathSeparatedPrefix:
		m.Path, m.PathKind = p.PathSeparatedPrefix, ir.PathElement
	case *routev3.RouteMatch_SafeRegex:
		m.Path, m.PathKind = p.SafeRegex.Regex, ir.PathRegex
	}
	var headers []*routev3.HeaderMatcher
	m.Host, headers = readHostMatch(Conditions(match))
	for _, h := range headers {
		conditions = append(conditions, "header "+string(must(marshal(h))))
	}
	for _, q := range match.QueryParameters {
		conditions = append(conditions, "query "+string(must(marshal(q))))
	}
	if match.Grpc != nil {
		conditions = append(conditions, "grpc")
	}
	if f := match.RuntimeFraction; f != nil {
		conditions = append(conditions, "fraction "+string(must(marshal(f))))
	}
	return m, conditions
}

// The expressions that hostMatch writes for a name and for a wildcard, without a port.
var (
	countedHost = regexp.MustCompile(`^\[!-~\]\{\d+\}\\\.\?`)
	suffixHost  = regexp.MustCompile(`^\(\?i\)\.\*(.*)\\\.\?(.*)$`)
)

// readHostMatch is the inverse of hostMatch. It also returns the other matchers, and those that ask for a port.
func readHostMatch(headers []*routev3.HeaderMatcher) (host string, rest []*routev3.HeaderMatcher) {
	const anyPort = `(?::[0-9]+)?`
	authority := func(i int) (prefix, regex string) {
		if i >= len(headers) || headers[i].Name != ":authority" || headers[i].InvertMatch {
			return "", ""
		}
		s := headers[i].GetStringMatch()
		return strings.ToLower(s.GetPrefix()), s.GetSafeRegex().GetRegex()
	}
	prefix, regex := authority(0)
	_, next := authority(1)
	suffix := suffixHost.FindStringSubmatch(regex)
	switch {
	case prefix != "" && countedHost.MatchString(next) && strings.HasSuffix(next, anyPort):
		return prefix, headers[2:]
	case prefix != "" && countedHost.MatchString(next):
		return prefix, headers[1:]
	case prefix != "":
		return prefix + "*", headers[1:]
	case suffix == nil:
		return "", headers
	}
	host = "*" + strings.ToLower(strings.ReplaceAll(suffix[1], `\`, ""))
	if suffix[2] == anyPort {
		return host, headers[1:]
	}
	return host, headers
}

// EncodedChain is a filter chain.
type EncodedChain []byte

// EncodedChains returns the filter chains of a listener by name, and its fields that apply to all of them.
func EncodedChains(listener projector.Resource) (chains map[string]EncodedChain, settings []byte) {
	const chainsField, nameField = 3, 7
	chains = map[string]EncodedChain{}
	for _, chain := range fields(listener.Bytes, chainsField) {
		chains[string(field(chain, nameField))] = chain
	}
	return chains, except(listener.Bytes, chainsField)
}

// The fields of FilterChain and Filter.
const (
	chainFiltersField = 3
	chainSocketField  = 6
	filterNameField   = 1
	filterConfigField = 4
)

// TCP reports whether the chain forwards connections, and not HTTP requests.
func (c EncodedChain) TCP() bool {
	return string(field(c, chainFiltersField, filterNameField)) == tcpProxyFilter
}

// TLS returns the chain's settings for TLS, or nil if it has none.
func (c EncodedChain) TLS() []byte { return field(c, chainSocketField) }

// Filter returns the settings of the chain's network filter, without the name of its route table. The HTTP chains
// of a listener have few different ones.
func (c EncodedChain) Filter() []byte {
	const rdsField = 3
	config := field(c, chainFiltersField, filterConfigField, anyValueField)
	if c.TCP() {
		return config
	}
	return except(config, rdsField)
}

// Upstreams returns the upstreams that the chain's filters use, such as an authentication service.
func (c EncodedChain) Upstreams() (names []string) {
	chain := &listenerv3.FilterChain{}
	if unmarshal(c, chain) != nil {
		return nil
	}
	refs, _ := messageRefs(chain)
	for _, ref := range refs {
		if ref.Type == projector.Upstreams {
			names = append(names, ref.Name)
		}
	}
	return names
}
