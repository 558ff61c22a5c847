package explain

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/proto"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// Kind is the kind of a part of the configuration, for display.
type Kind string

// The kinds of parts.
const (
	ListenerPart Kind = "listener"
	RoutePart    Kind = "route"
	UpstreamPart Kind = "upstream"
	ServicePart  Kind = "service" // whose endpoints are used
	SecretPart   Kind = "secret"  // whose certificates are used
)

// Kinds lists the kinds of parts, in the order of display.
var Kinds = []Kind{ListenerPart, RoutePart, UpstreamPart, ServicePart, SecretPart}

// Change says how a part changed.
type Change string

// The changes.
const (
	Added   Change = "added"
	Removed Change = "removed"
	Changed Change = "changed"
)

// Difference is one part of the configuration that differs.
type Difference struct {
	Kind   Kind   `json:"kind" enum:"listener,route,upstream,service,secret"`
	Change Change `json:"change" enum:"added,removed,changed"`
	Name   string `json:"name"`
	// On is the hostname of a route.
	On string `json:"on,omitempty"`
	// Details describe the differences of a changed part.
	Details []message.Text `json:"details,omitempty"`
}

// ObjectDifference has the differences caused by one object.
type ObjectDifference struct {
	// Object is the object's key, or "" for parts that do not come from a single object.
	Object string       `json:"object"`
	Parts  []Difference `json:"parts,omitempty"`
	// More is the number of parts that are not listed.
	More int `json:"more,omitempty"`
}

// MaxParts is the maximum number of parts listed for one object.
const MaxParts = 100

// RouteChange is a route before and after, for some hostnames. Either may be nil.
type RouteChange struct {
	Hosts         []string
	Before, After envoy.EncodedRoute
	// Overtook, unless nil, is a route that has lost requests to this one because they have changed places.
	Overtook envoy.EncodedRoute
}

// Compare returns the parts in which two snapshots differ, grouped by object, in order. Which routes differ is for package
// diff to say; plan.Compare calls both.
//
// A route is listed under the object that it names as its source. Other resources name none: sources returns the objects
// that a resource of either snapshot comes from, and may be nil. edited has the objects that are known to have changed.
// They are preferred where several objects could be the cause. An edited object may also be the cause of differences that
// are listed under others.
//
// The cost is proportional to the resources that differ; if an upstream does, to all routes.
func Compare(
	from, to *projector.Snapshot, routes []RouteChange,
	sources func(projector.ResourceType, string) []ledger.ObjectKey, edited ...ledger.ObjectKey,
) ([]ObjectDifference, error) {
	c := &comparison{from: from, to: to, sources: sources, edited: map[string]bool{}, parts: map[string][]Difference{}}
	for _, k := range edited {
		c.edited[k.String()] = true
	}
	updates := projector.Diff(from, to)
	for _, u := range updates {
		if u.Type == projector.Upstreams {
			c.upstreams = append(c.upstreams, u.Name)
		}
	}
	for _, u := range updates {
		if envoy.IsEnforcer(u.Name) {
			continue // the routes that ask it differ too
		}
		var err error
		switch u.Type {
		case projector.Scopes, projector.Routes:
		case projector.Upstreams:
			err = c.upstream(u.Name)
		case projector.Listeners:
			err = c.listener(u.Name)
		default:
			_, had := from.Get(u.Type, u.Name)
			need := Difference{Kind: ServicePart, Change: changeOf(had, u.Resource != nil), Name: u.Name}
			if u.Type == projector.SecretNeeds {
				need.Kind = SecretPart
			}
			c.add(c.sourced(u.Type, u.Name), need)
		}
		if err != nil {
			return nil, err
		}
	}
	seen := map[[4]string]bool{}
	for _, r := range routes {
		if err := c.route(r, seen); err != nil {
			return nil, err
		}
	}
	return c.result(), nil
}

func changeOf(had, has bool) Change {
	switch {
	case !had:
		return Added
	case !has:
		return Removed
	}
	return Changed
}

type comparison struct {
	from, to  *projector.Snapshot
	sources   func(projector.ResourceType, string) []ledger.ObjectKey
	edited    map[string]bool
	parts     map[string][]Difference // by object
	upstreams []string                // those that differ
	users     map[string][]string     // objects by upstream, nil until it is needed
}

func (c *comparison) result() []ObjectDifference {
	var out []ObjectDifference
	for _, object := range slices.Sorted(maps.Keys(c.parts)) {
		parts := c.parts[object]
		slices.SortStableFunc(parts, func(a, b Difference) int {
			return cmp.Or(
				cmp.Compare(slices.Index(Kinds, a.Kind), slices.Index(Kinds, b.Kind)),
				strings.Compare(a.On, b.On), strings.Compare(a.Name, b.Name),
			)
		})
		listed := min(len(parts), MaxParts)
		out = append(out, ObjectDifference{Object: object, Parts: parts[:listed], More: len(parts) - listed})
	}
	return out
}

// add lists d under each of the objects, or under the key "" if there are none.
func (c *comparison) add(objects []string, d Difference) {
	if len(objects) == 0 {
		objects = []string{""}
	}
	for _, o := range slices.Compact(slices.Sorted(slices.Values(objects))) {
		c.parts[o] = append(c.parts[o], d)
	}
}

// sourced returns the keys of the objects that an Envoy resource comes from, or nil if they are unknown.
func (c *comparison) sourced(t projector.ResourceType, name string) []string {
	if c.sources == nil {
		return nil
	}
	var out []string
	for _, k := range c.sources(t, name) {
		out = append(out, k.String())
	}
	return out
}

func (c *comparison) onlyEdited(objects []string) []string {
	return slices.DeleteFunc(slices.Clone(objects), func(o string) bool { return !c.edited[o] })
}

// objectsOf returns the keys of the objects that the metadata of routes or virtual hosts name as their sources.
func objectsOf(metadata ...*corev3.Metadata) []string {
	var out []string
	for _, m := range metadata {
		if k, ok := sourceOf(m); ok {
			out = append(out, k.String())
		}
	}
	return out
}

// decode returns a resource of a snapshot as a message, or nil if it has none with the name.
func decode[M proto.Message](s *projector.Snapshot, t projector.ResourceType, name string) (M, error) {
	var none M
	r, ok := s.Get(t, name)
	if !ok {
		return none, nil
	}
	m, err := envoy.Message(r, t)
	if err != nil {
		return none, err
	}
	return m.(M), nil
}

// versions decodes a resource from both snapshots of a comparison. Either result is nil if its snapshot lacks the resource.
func versions[M proto.Message](c *comparison, t projector.ResourceType, name string) (a, b M, err error) {
	if a, err = decode[M](c.from, t, name); err != nil {
		return a, b, err
	}
	b, err = decode[M](c.to, t, name)
	return a, b, err
}

// route lists a route's change under the objects that it comes from, once for each hostname. seen prevents duplicates.
func (c *comparison) route(change RouteChange, seen map[[4]string]bool) error {
	if bytes.Equal(change.Before, change.After) && change.Overtook == nil {
		return nil
	}
	var decoded [3]*routev3.Route
	for i, encoded := range [...][]byte{change.Before, change.After, change.Overtook} {
		if encoded != nil {
			decoded[i] = &routev3.Route{}
			if err := proto.Unmarshal(encoded, decoded[i]); err != nil {
				return err
			}
		}
	}
	a, b, overtaken := decoded[0], decoded[1], decoded[2]
	list := func(d Difference, objects []string) {
		for _, d.On = range change.Hosts {
			if key := [4]string{fmt.Sprint(objects, d.Change), d.Name, d.On, fmt.Sprint(d.Details)}; !seen[key] {
				seen[key] = true
				c.add(objects, d)
			}
		}
	}
	name := func(r *routev3.Route) string { return describeMatch(r.Match) + " " + describeAction(r) }
	objects := objectsOf(a.GetMetadata(), b.GetMetadata())
	if a != nil && b != nil {
		a.Metadata = b.Metadata // it also marks the copies of a route
	}
	if !proto.Equal(a, b) {
		d := Difference{Kind: RoutePart, Change: changeOf(a != nil, b != nil), Name: name(cmp.Or(b, a))}
		if d.Change == Changed {
			d.Details = plainly(routeDetails(a, b))
		}
		list(d, objects)
	}
	if overtaken == nil {
		return nil
	}
	if others := objectsOf(overtaken.Metadata); len(c.onlyEdited(others)) > 0 && len(c.onlyEdited(objects)) == 0 {
		list(Difference{Kind: RoutePart, Change: Changed, Name: name(overtaken), Details: []message.Text{"now tried after " + anyonesRoute(name(b))}}, others)
	} else {
		list(Difference{Kind: RoutePart, Change: Changed, Name: name(b), Details: []message.Text{"now tried before " + anyonesRoute(name(overtaken))}}, objects)
	}
	return nil
}

// upstream lists an added, removed or changed upstream under the objects whose routes use it (if none, under its sources),
// and a changed one also under its edited sources.
func (c *comparison) upstream(name string) error {
	a, b, err := versions[*clusterv3.Cluster](c, projector.Upstreams, name)
	if err != nil {
		return err
	}
	d := Difference{Kind: UpstreamPart, Change: changeOf(a != nil, b != nil), Name: name}
	if d.Change == Changed {
		d.Details = plainly(others(differing(a, b)))
	}
	if c.users == nil {
		c.users = map[string][]string{}
		if err := errors.Join(c.use(c.from), c.use(c.to)); err != nil {
			return err
		}
	}
	switch users := c.users[name]; {
	case len(users) == 0:
		c.add(c.sourced(projector.Upstreams, name), d)
	case d.Change == Changed:
		c.add(append(c.onlyEdited(c.sourced(projector.Upstreams, name)), users...), d)
	default: // it has come or gone with its routes, and asking for sources may cost a compile of the past
		c.add(users, d)
	}
	return nil
}

// routesThatMayName returns the routes of a virtual host that refer to one of the upstreams, and possibly others. In a large
// host it decodes only those whose bytes contain an upstream's name.
func routesThatMayName(v *routev3.VirtualHost, upstreams []string) ([]*routev3.Route, error) {
	const few = 32 // searching for more takes longer than decoding
	if v.Matcher == nil || len(upstreams) > few {
		return envoy.HostRoutes(v)
	}
	all, err := encodedRoutes(v)
	if err != nil {
		return nil, err
	}
	var out []*routev3.Route
	for _, encoded := range all {
		if !slices.ContainsFunc(upstreams, func(name string) bool { return bytes.Contains(encoded, []byte(name)) }) {
			continue
		}
		route := &routev3.Route{}
		if err := proto.Unmarshal(encoded, route); err != nil {
			return nil, err
		}
		out = append(out, route)
	}
	return out, nil
}

// use adds to c.users, for each upstream that differs, the objects whose routes in s forward or mirror to it.
func (c *comparison) use(s *projector.Snapshot) error {
	for r := range s.All(projector.Routes) {
		m, err := envoy.Message(r, projector.Routes)
		if err != nil {
			return err
		}
		for _, v := range m.(*routev3.RouteConfiguration).VirtualHosts {
			routes, err := routesThatMayName(v, c.upstreams)
			if err != nil {
				return err
			}
			for _, route := range routes {
				objects := objectsOf(route.Metadata)
				for _, w := range weighted(route.GetRoute()) {
					c.users[w.name] = append(c.users[w.name], objects...)
				}
				for _, mirror := range route.GetRoute().GetRequestMirrorPolicies() {
					c.users[mirror.Cluster] = append(c.users[mirror.Cluster], objects...)
				}
			}
		}
	}
	return nil
}

// listener lists a listener, with the chains that differ, under the edited objects that it comes from.
func (c *comparison) listener(name string) error {
	a, b, err := versions[*listenerv3.Listener](c, projector.Listeners, name)
	if err != nil {
		return err
	}
	d := Difference{Kind: ListenerPart, Change: changeOf(a != nil, b != nil), Name: fmt.Sprint("on port ", cmp.Or(envoy.PublicPort(cmp.Or(b, a)), portOf(cmp.Or(b, a))))}
	if cmp.Or(b, a).UdpListenerConfig != nil {
		d.Name += " (UDP)"
	}
	if d.Change == Changed {
		d.Details = plainly(others(differing(a, b, "filter_chains")))
		chains := map[string][2]*listenerv3.FilterChain{}
		for side, l := range []*listenerv3.Listener{a, b} {
			for _, f := range l.FilterChains {
				pair := chains[f.Name]
				pair[side] = f
				chains[f.Name] = pair
			}
		}
		for _, chain := range slices.Sorted(maps.Keys(chains)) {
			x, y := chains[chain][0], chains[chain][1]
			switch match := chainMatch(cmp.Or(y, x).GetFilterChainMatch()); {
			case x == nil || y == nil:
				d.Details = append(d.Details, message.Sprintf("chain (%s) %s", match, changeOf(x != nil, y != nil)))
			case !proto.Equal(x, y):
				d.Details = append(d.Details, message.Sprintf("chain (%s): %s", match, strings.Join(differing(x, y), ", ")))
			}
		}
	}
	c.add(c.onlyEdited(c.sourced(projector.Listeners, name)), d)
	return nil
}

// anyonesRoute returns a route's name as a text that is redacted to "another route" for a team.
func anyonesRoute(name string) message.Text {
	return message.Either(message.Plain(name), "another route")
}

func plainly(details []string) (out []message.Text) {
	for _, d := range details {
		out = append(out, message.Plain(d))
	}
	return out
}
