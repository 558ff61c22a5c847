package envoy

import (
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"sync"

	xdscorev3 "github.com/cncf/xds/go/xds/core/v3"
	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	headermutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	luav3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/lua/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	earlyv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/http/early_header_mutation/header_mutation/v3"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/ir"
)

// Envoy rebuilds a whole route table for each change in it. The cleartext hosts of a
// listener are in one table, or in shards: as many tables, of which Envoy chooses one by a
// number that it computes from the Host header. Scoped routes lead from the number to the
// table. See ADR 10.

// MaxShards is the maximum number of shards. Each number is a power of two.
const MaxShards = 128

// shardClasses are seven sets of characters. Each is worth a bit of the number, which is set if
// the host has an even number of characters of the set. Envoy's expressions cannot do more than
// that: they have regular expressions, but no hash. The sets were chosen so that names that only
// differ in a counter spread evenly. Dots are in none, so that a trailing dot changes nothing.
//
// Other sets must come with another separator in Shard.String. The change from one to the other is
// then like a change of the number of shards.
var shardClasses = [...]string{
	"bcdfhmortuwz123468",
	"bdegijklnqrtvxyz123579-",
	"achkmnpqrstuxyz014579",
	"bcfhijlmortuvxz1246",
	"bcefhklmrvw01249",
	"bcdegjklopvxy035679",
	"bfijmnpqrswz024569",
}

const hostCharacters = "-.0123456789abcdefghijklmnopqrstuvwxyz"

// shardBits has the sets of each character. The highest bit says that hosts have it.
var shardBits = func() (table [256]byte) {
	for _, c := range []byte(hostCharacters) {
		table[c] = MaxShards
		for i, class := range shardClasses {
			if strings.IndexByte(class, c) >= 0 {
				table[c] |= 1 << i
			}
		}
		if 'a' <= c && c <= 'z' {
			table[c-'a'+'A'] = table[c]
		}
	}
	return table
}()

// ShardOf returns the number, below MaxShards, that Envoy computes from a Host header. The port and
// the case of letters do not matter. With fewer shards, the number is the remainder.
func ShardOf(host string) int {
	host, _, _ = strings.Cut(host, ":")
	odd := byte(0)
	for i := range len(host) {
		b := shardBits[host[i]]
		if b == 0 {
			return 0
		}
		odd ^= b
	}
	return int(^odd & (MaxShards - 1))
}

// shardExpression makes Envoy compute ShardOf(host) % shards.
func shardExpression(shards int) string {
	var terms []string
	for i, class := range shardClasses[:bits.TrailingZeros(uint(shards))] {
		set := func(in bool) string {
			s := strings.Map(func(c rune) rune {
				if strings.ContainsRune(class, c) == in {
					return c
				}
				return -1
			}, hostCharacters)
			return "[" + s + strings.ToUpper(strings.TrimLeft(s, "-.0123456789")) + "]"
		}
		pattern := fmt.Sprintf("^(%[1]s*%[2]s%[1]s*%[2]s)*%[1]s*(:|$)", set(false), set(true))
		terms = append(terms, fmt.Sprintf("(request.host.matches('%s') ? %d : 0)", pattern, 1<<i))
	}
	return "%CEL(" + strings.Join(terms, " + ") + ")%"
}

// Shard is one of the route tables of a listener's cleartext hosts.
type Shard struct {
	Table  string // of the listener when it is not divided
	Shards int    // how many there are
	Number int    // from 0
}

const shardMark, shardNumber = "#", "."

// String returns the name of the shard's route table. Its scope has the same name, and so does the
// key that leads to the scope.
func (s Shard) String() string { return s.prefix() + strconv.Itoa(s.Number) }

func (s Shard) prefix() string { return s.Table + shardMark + strconv.Itoa(s.Shards) + shardNumber }

// ParseShard parses the name of a route table. ok is false if the table is not a shard.
func ParseShard(table string) (s Shard, ok bool) {
	name, number, ok := strings.Cut(table, shardMark)
	if !ok || strings.Contains(name, "/") { // a server name
		return s, false
	}
	shards, number, _ := strings.Cut(number, shardNumber)
	s.Table = name
	var err, err2 error
	s.Shards, err = strconv.Atoi(shards)
	s.Number, err2 = strconv.Atoi(number)
	return s, err == nil && err2 == nil && ValidShards(s.Shards) && s.Number >= 0 && s.Number < s.Shards
}

// ShardsOf returns the names of the named shard and all of its siblings.
func ShardsOf(table string) []string {
	s, ok := ParseShard(table)
	if !ok {
		return nil
	}
	names := make([]string, s.Shards)
	for s.Number = range names {
		names[s.Number] = s.String()
	}
	return names
}

// ValidShards reports whether a listener's cleartext hosts can be divided into this many tables.
func ValidShards(n int) bool { return 1 < n && n <= MaxShards && bits.OnesCount(uint(n)) == 1 }

// shardDigits returns, by its shard, four hexadecimal digits. What they add to a host changes its
// shard: ShardOf(a+b) is the exclusive or of ShardOf(a), ShardOf(b) and all bits.
var shardDigits = sync.OnceValue(func() (digits [MaxShards]string) {
	for i, missing := 0, MaxShards; missing > 0; i++ {
		s := fmt.Sprintf("%04x", i)
		if n := ShardOf(s); digits[n] == "" {
			digits[n] = s
			missing--
		}
	}
	return digits
})

// Scope returns the resource that leads from the number of a shard to its route table.
func Scope(s Shard) projector.Resource {
	name := s.String()
	return projector.NewResource(name, must(marshal(&routev3.ScopedRouteConfiguration{
		Name: name, RouteConfigurationName: name,
		Key: &routev3.ScopedRouteConfiguration_Key{Fragments: []*routev3.ScopedRouteConfiguration_Key_Fragment{
			{Type: &routev3.ScopedRouteConfiguration_Key_Fragment_StringKey{StringKey: name}},
		}},
	})))
}

// ShardHeader is the request header in which Envoy computes the name of a scope. What a client
// sends in it is replaced. Upstreams and authentication services do not get it.
const ShardHeader = "x-chancery-shard"

// computeShard sets the header.
func computeShard(h *ir.HTTP) *mutationrulesv3.HeaderMutation {
	return &mutationrulesv3.HeaderMutation{Action: &mutationrulesv3.HeaderMutation_Append{Append: &corev3.HeaderValueOption{
		Header: &corev3.HeaderValue{
			Key: ShardHeader, Value: Shard{Table: h.Routes, Shards: h.Shards}.prefix() + shardExpression(h.Shards),
		},
		AppendAction: corev3.HeaderValueOption_OVERWRITE_IF_EXISTS_OR_ADD,
	}}}
}

// shard makes a connection manager choose among the shards of its routes.
func shard(m *hcmv3.HttpConnectionManager, h *ir.HTTP) error {
	if !ValidShards(h.Shards) {
		return fmt.Errorf("%d shards: want a power of two up to %d", h.Shards, MaxShards)
	}
	m.EarlyHeaderMutationExtensions = []*corev3.TypedExtensionConfig{{Name: ShardHeader, TypedConfig: packOwn(
		&earlyv3.HeaderMutation{Mutations: []*mutationrulesv3.HeaderMutation{computeShard(h)}},
	)}}
	// Connection managers with equal sources share a subscription, which is no news to a new one:
	// it would serve before its scopes are there. The name of an authority makes a source of its own.
	own := ads()
	own.Authorities = []*xdscorev3.Authority{{Name: Shard{Table: h.Routes, Shards: h.Shards}.String()}}
	m.RouteSpecifier = &hcmv3.HttpConnectionManager_ScopedRoutes{ScopedRoutes: &hcmv3.ScopedRoutes{
		Name:            Shard{Table: h.Routes, Shards: h.Shards}.String(),
		RdsConfigSource: ads(),
		ScopeKeyBuilder: &hcmv3.ScopedRoutes_ScopeKeyBuilder{Fragments: []*hcmv3.ScopedRoutes_ScopeKeyBuilder_FragmentBuilder{{
			Type: &hcmv3.ScopedRoutes_ScopeKeyBuilder_FragmentBuilder_HeaderValueExtractor_{
				HeaderValueExtractor: &hcmv3.ScopedRoutes_ScopeKeyBuilder_FragmentBuilder_HeaderValueExtractor{
					Name:        ShardHeader,
					ExtractType: &hcmv3.ScopedRoutes_ScopeKeyBuilder_FragmentBuilder_HeaderValueExtractor_Index{Index: 0},
				},
			},
		}}},
		ConfigSpecifier: &hcmv3.ScopedRoutes_ScopedRds{ScopedRds: &hcmv3.ScopedRds{ScopedRdsConfigSource: own}},
	}}
	return nil
}

// shardAgain returns the filters that belong behind a filter that may change the Host header. Envoy
// then chooses the route anew, and the shard has to be that of the new host.
func shardAgain(h *ir.HTTP, after ir.Filter) ([]*hcmv3.HttpFilter, error) {
	if h.Shards == 0 || !changesHost(after) {
		return nil, nil
	}
	var out []*hcmv3.HttpFilter
	if after.Name == "lua" {
		// A script that looked at the route after it changed the host has fixed it. A change of a
		// header from Lua releases it.
		release, err := namedFilter(ShardHeader+".release", &luav3.Lua{DefaultSourceCode: inline(
			"function envoy_on_request(request)\n  request:headers():remove(\"" + ShardHeader + "\")\nend\n")})
		if err != nil {
			return nil, err
		}
		out = append(out, release)
	}
	return append(out, &hcmv3.HttpFilter{Name: ShardHeader + "." + after.Name, ConfigType: &hcmv3.HttpFilter_TypedConfig{TypedConfig: packOwn(
		&headermutationv3.HeaderMutation{
			Mutations: &headermutationv3.Mutations{RequestMutations: []*mutationrulesv3.HeaderMutation{computeShard(h)}},
		},
	)}}), nil
}

// packOwn packs a message with an expression of ours, which packAny would refuse as a user's.
func packOwn(m message) *anypb.Any {
	return &anypb.Any{TypeUrl: typePrefix + string(m.ProtoReflect().Descriptor().FullName()), Value: must(marshal(m))}
}

// changesHost reports whether a filter can change the Host header of a request that goes on.
func changesHost(f ir.Filter) bool {
	switch {
	case f.Direct != nil: // none goes on
		return false
	case f.Name == "lua":
		return true
	case f.Name == "ext-authz":
		return f.ExtAuthz.GRPC || slices.ContainsFunc(f.ExtAuthz.AllowedUpstream, func(name string) bool {
			return strings.EqualFold(name, "host") || strings.EqualFold(name, ":authority")
		})
	}
	return false
}
