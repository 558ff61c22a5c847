package explain

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/proto"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/envoy"
)

// Envoy may get the routes of one host in several lists: a host with a wildcard is in every shard of
// its table, and a large host has a tree with a list for each beginning of a path. A request is
// compared with one list. So two versions of a host answer alike if they have the same routes, and if
// any two lists that one request can reach have their routes in the same order.

// hostVersion is a virtual host in one snapshot.
type hostVersion map[int]*routev3.VirtualHost // by the number of its shard, or undivided

const undivided = -1

// any returns the virtual host in one of its shards, which differ only in their routes, or nil.
func (h hostVersion) any() *routev3.VirtualHost {
	if len(h) == 0 {
		return nil
	}
	return h[slices.Min(slices.Collect(maps.Keys(h)))]
}

// in returns the virtual host that the requests of a shard reach, or nil.
func (h hostVersion) in(shard int) *routev3.VirtualHost { return cmp.Or(h[shard], h[undivided]) }

// tableVersion is a route table in one snapshot.
type tableVersion struct {
	settings *routev3.RouteConfiguration // nil if there is no such table
	hosts    map[string]hostVersion
}

// readTable reads a table of s. If it is in shards, those that are the same in other are left out.
func readTable(s, other *projector.Snapshot, name string) (tableVersion, error) {
	out := tableVersion{hosts: map[string]hostVersion{}}
	names := map[int]string{undivided: name}
	if envoy.Divided(s, name) {
		names = maps.Collect(slices.All(envoy.ShardsOf(name)))
	}
	for _, shard := range slices.Sorted(maps.Keys(names)) {
		here, _ := s.Get(projector.Routes, names[shard])
		if there, _ := other.Get(projector.Routes, names[shard]); here.Version == there.Version {
			continue
		}
		t, err := decode[*routev3.RouteConfiguration](s, projector.Routes, names[shard])
		if err != nil {
			return out, err
		}
		out.settings = cmp.Or(out.settings, t)
		for _, v := range t.GetVirtualHosts() {
			if out.hosts[v.Name] == nil {
				out.hosts[v.Name] = hostVersion{}
			}
			out.hosts[v.Name][shard] = v
		}
	}
	delete(out.hosts, envoy.SentinelName)
	return out, nil
}

// table compares a route table, which may be in shards on either side.
func (c *comparison) table(name string) error {
	a, err := readTable(c.from, c.to, name)
	if err != nil {
		return err
	}
	b, err := readTable(c.to, c.from, name)
	if err != nil {
		return err
	}
	if a.settings != nil && b.settings != nil {
		if details := others(differing(a.settings, b.settings, "name", "virtual_hosts")); len(details) > 0 {
			c.add(nil, Difference{Kind: HostPart, Change: Changed, Name: "all hosts", On: name, Details: details})
		}
	}
	for _, host := range allKeys(a.hosts, b.hosts) {
		if host == envoy.MisdirectedName && a.hosts[host] != nil && b.hosts[host] != nil {
			continue // it follows the other chains of the port, whose changes are listed
		}
		if err := c.host(name, a.hosts[host], b.hosts[host]); err != nil {
			return err
		}
	}
	return nil
}

// allKeys returns the keys of two maps, in order.
func allKeys[K cmp.Ordered, V any](a, b map[K]V) []K {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

// host compares two versions of a virtual host, one of which may be empty.
func (c *comparison) host(table string, before, after hostVersion) error {
	if maps.EqualFunc(before, after, func(a, b *routev3.VirtualHost) bool { return proto.Equal(a, b) }) {
		return nil
	}
	a, b := before.any(), after.any()
	name := strings.Join(hostnames(cmp.Or(b, a).Domains), ", ")
	d := Difference{Kind: HostPart, Change: changeOf(a != nil, b != nil), Name: name, On: table}
	if d.Change == Changed {
		d.Details = others(differing(a, b, "routes", "matcher"))
	}
	if d.Change != Changed || len(d.Details) > 0 {
		c.add(objectsOf(a.GetMetadata(), b.GetMetadata()), d)
	}
	if len(before) == 1 && len(after) == 1 {
		dropEqualLists(a, b)
	}
	routes, err := pairRoutes(before, after)
	if err != nil {
		return err
	}
	if err := c.findMoves(routes, before, after); err != nil {
		return err
	}
	for _, p := range routes.all {
		moves := slices.Concat(p.overtook.describe("now tried before"), p.overtakenBy.describe("now tried after"))
		if p.same && len(moves) == 0 {
			continue
		}
		r := Difference{Kind: RoutePart, Change: changeOf(p.before != nil, p.after != nil), Name: p.name(), On: name + " of " + table}
		if r.Change == Changed {
			r.Details = append(routeDetails(p.before, p.after), moves...)
		}
		c.add(p.objects(), r)
	}
	return nil
}

// dropEqualLists removes the lists that both trees have alike, so that the routes of a large host are not all decoded. It keeps
// those that take the place of a list which only one tree has. A route that has merely moved is therefore still found on both sides.
func dropEqualLists(a, b *routev3.VirtualHost) {
	was, is := a.GetMatcher().GetMatcherTree().GetPrefixMatchMap().GetMap(), b.GetMatcher().GetMatcherTree().GetPrefixMatchMap().GetMap()
	if was == nil || is == nil {
		return
	}
	keep := map[string]bool{}
	for _, key := range allKeys(was, is) {
		if proto.Equal(was[key], is[key]) {
			continue
		}
		keep[longestPrefix(was, key)], keep[longestPrefix(is, key)] = true, true
	}
	for _, key := range allKeys(was, is) {
		if !keep[key] {
			delete(was, key)
			delete(is, key)
		}
	}
}

// longestPrefix returns the longest key of a tree with which a path begins, or "".
func longestPrefix[V any](tree map[string]*V, path string) string {
	for path != "" && tree[path] == nil {
		path = path[:len(path)-1]
	}
	return path
}

// routePair is a route before and after. Either may be nil.
type routePair struct {
	before, after *routev3.Route
	same          bool // both are equal
	// These are routes that may match the same requests, and have changed places with it.
	overtook, overtakenBy passed
}

func (p *routePair) name() string {
	r := cmp.Or(p.after, p.before)
	return describeMatch(r.Match) + " " + describeAction(r)
}

func (p *routePair) objects() []string {
	return objectsOf(p.before.GetMetadata(), p.after.GetMetadata())
}

// routePairs are the routes of two versions of a host.
type routePairs struct {
	all           []*routePair
	before, after map[string]*routePair // by content
}

// content returns a key that equal routes share. Of equal routes in one list only the first gets requests.
func content(r *routev3.Route) string {
	b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(r) // it has just been decoded
	return string(b)
}

// distinctRoutes returns the routes in all lists of a host, each once, and their contents. It leaves out derived routes.
func distinctRoutes(h hostVersion) (routes []*routev3.Route, contents []string, err error) {
	seen := map[string]bool{}
	for _, shard := range slices.Sorted(maps.Keys(h)) {
		list, err := envoy.HostRoutes(h[shard])
		if err != nil {
			return nil, nil, err
		}
		for _, r := range list {
			if key := content(r); !seen[key] && !isDerived(r) {
				seen[key] = true
				routes, contents = append(routes, r), append(contents, key)
			}
		}
	}
	return routes, contents, nil
}

// pairRoutes pairs the routes that are equal, and then those that have the same name, in order.
func pairRoutes(before, after hostVersion) (routePairs, error) {
	out := routePairs{before: map[string]*routePair{}, after: map[string]*routePair{}}
	old, oldContents, err := distinctRoutes(before)
	if err != nil {
		return out, err
	}
	current, contents, err := distinctRoutes(after)
	if err != nil {
		return out, err
	}
	for i, r := range current {
		out.after[contents[i]] = &routePair{after: r}
		out.all = append(out.all, out.after[contents[i]])
	}
	for i, r := range old {
		if p := out.after[oldContents[i]]; p != nil {
			p.before, p.same = r, true
			out.before[oldContents[i]] = p
		}
	}
	unpaired := map[string][]*routePair{} // by name
	for _, p := range out.all {
		if !p.same {
			unpaired[p.after.Name] = append(unpaired[p.after.Name], p)
		}
	}
	for i, r := range old {
		if out.before[oldContents[i]] != nil {
			continue
		}
		p := &routePair{}
		if namesakes := unpaired[r.Name]; len(namesakes) > 0 {
			p, unpaired[r.Name] = namesakes[0], namesakes[1:]
		} else {
			out.all = append(out.all, p)
		}
		p.before, out.before[oldContents[i]] = r, p
	}
	return out, nil
}
