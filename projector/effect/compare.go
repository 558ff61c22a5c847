package effect

import (
	"bytes"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/envoy"
)

// comparison collects the differences between two snapshots.
type comparison struct {
	before, after *reader

	changed      map[string]*Route // by counter
	examples     map[string]*route // a route of each counter that was noted
	unrouted     []loss
	gained       map[*route]bool // are new in their list, or may have ceased to be idle
	upstreams    map[string]bool // that both snapshots have, and that differ
	altersShared bool            // something differs that is not a route, and that both snapshots have
	handshakes   bool
}

// loss is a set of requests that had a route, and of which some may have none now.
type loss struct {
	chain    string
	shard    int
	requests requests
}

// compare compares the routes of all chains that differ.
func compare(before, after *projector.Snapshot) *comparison {
	d := decoder{}
	c := &comparison{
		before: newReader(before, d), after: newReader(after, d),
		changed: map[string]*Route{}, examples: map[string]*route{}, upstreams: map[string]bool{}, gained: map[*route]bool{},
	}
	chains := map[string]bool{}
	for _, u := range projector.Diff(before, after) {
		_, had := before.Get(u.Type, u.Name)
		altered := had && u.Resource != nil
		switch u.Type {
		case projector.Routes:
			if shard, ok := envoy.ParseShard(u.Name); ok {
				u.Name = shard.Table
			}
			chains[u.Name] = true
		case projector.Listeners:
			c.compareListener(u.Name, chains)
		case projector.Upstreams, projector.EndpointNeeds: // an upstream's endpoints have its name
			if altered {
				c.upstreams[u.Name] = true
			}
		default: // scopes follow from the tables, and the name of a secret says what it holds
		}
	}
	c.altersShared = c.altersShared || len(c.upstreams) > 0
	for _, chain := range slices.Sorted(maps.Keys(chains)) {
		c.compareChain(chain)
	}
	return c
}

// note returns the entry of a route that the change affects.
func (c *comparison) note(r *route) *Route {
	if c.changed[r.counter] == nil {
		c.changed[r.counter] = &Route{Counter: r.counter}
		c.examples[r.counter] = r
	}
	return c.changed[r.counter]
}

// takes notes that r now answers requests that another route answered, or that it answers its own differently.
func (c *comparison) takes(r, from *route) {
	entry := c.note(r)
	if from.counter == r.counter && !slices.Contains(entry.From, r.counter) {
		entry.From = slices.Insert(entry.From[:min(len(entry.From), maxRelated-1)], 0, r.counter)
	}
	entry.From = relate(entry.From, from.counter)
	c.examples[from.counter] = from
}

// compareListener notes the routes of chains whose settings differ, and adds the chains that come or go to a set.
func (c *comparison) compareListener(name string, chains map[string]bool) {
	before, after := c.before.listener(name), c.after.listener(name)
	for _, chain := range unionOfKeys(before.chains, after.chains) {
		a, b := before.chains[chain], after.chains[chain]
		switch {
		case a == nil || b == nil || a.TCP() != b.TCP():
			chains[chain] = true
		case !bytes.Equal(before.settings, after.settings):
			c.handshakes = true
			c.alterChain(chain)
		case !bytes.Equal(a, b):
			c.handshakes = c.handshakes || !bytes.Equal(a.TLS(), b.TLS())
			c.alterChain(chain)
		}
	}
}

// alterChain notes that all routes that a chain had, and still has, are altered.
func (c *comparison) alterChain(chain string) {
	c.altersShared = true
	had := map[string]bool{}
	c.before.eachRoute(chain, nil, func(r *route) { had[r.counter] = true })
	c.after.eachRoute(chain, nil, func(r *route) {
		if had[r.counter] {
			c.takes(r, r)
		}
	})
}

// eachRoute calls f, in no order, for the routes of a chain that pass a test, which may be nil.
func (s *reader) eachRoute(chain string, test func(envoy.EncodedRoute) bool, f func(*route)) {
	for shard := range shardsOf(chain, s) {
		for _, h := range s.table(chain, shard).hosts {
			if h.tcp != nil && test == nil {
				f(h.tcp)
			}
			for _, list := range h.lists() {
				if test != nil {
					list = slices.DeleteFunc(slices.Clone(list), func(r envoy.EncodedRoute) bool { return !test(r) })
				}
				for _, r := range s.decoder.list(list) {
					f(r)
				}
			}
		}
	}
}

// shardsOf returns the number of shards of a chain: 1 unless one of the snapshots divides it.
func shardsOf(chain string, snapshots ...*reader) int {
	if slices.ContainsFunc(snapshots, func(s *reader) bool { return envoy.Divided(s.Snapshot, chain) }) {
		return envoy.Shards
	}
	return 1
}

// findAlteredByUpstreams notes the routes that use an altered upstream, themselves or by the filters of their chain.
func (c *comparison) findAlteredByUpstreams() {
	if len(c.upstreams) == 0 {
		return
	}
	forwards := func(r envoy.EncodedRoute) bool { return r.ForwardsTo(c.upstreams) }
	uses := map[string]bool{} // by the settings of a filter
	for l := range c.before.All(projector.Listeners) {
		for name, chain := range c.before.listener(l.Name).chains {
			if !c.after.hasChain(name) {
				continue
			}
			filter := string(chain.Filter())
			if _, known := uses[filter]; !known {
				uses[filter] = slices.ContainsFunc(chain.Upstreams(), func(u string) bool { return c.upstreams[u] })
			}
			if uses[filter] {
				c.alterChain(name)
			} else {
				c.before.eachRoute(name, forwards, func(r *route) { c.takes(r, r) })
			}
		}
	}
}

// place is the part of the requests that two lists of routes are compared for.
type place struct {
	chain    string
	shard    int
	hostname string
	// elsewhere reports whether the requests for a hostname that the place's wildcard covers reach another place.
	elsewhere func(hostname string) bool
}

// compareChain compares how the requests for a chain are routed. One of the snapshots may give them to a chain with
// a wildcard.
func (c *comparison) compareChain(chain string) {
	listener, serverName := splitChain(chain)
	from, to := c.before.chainFor(chain), c.after.chainFor(chain)
	shards := shardsOf(chain, c.before, c.after)
	for shard := range shards {
		if shards > 1 && c.sameShard(chain, shard) {
			continue
		}
		before, after := c.before.table(from, shard), c.after.table(to, shard)
		otherShard := func(hostname string) bool {
			return shards > 1 && !isWildcard(hostname) && envoy.ShardOf(hostname) != shard
		}
		otherChain := func(hostname string) bool {
			own := listener + "/" + hostname
			return isWildcard(serverName) && own != chain && c.before.hasRoutes(own) != c.after.hasRoutes(own)
		}
		p := place{chain: chain, shard: shard, elsewhere: func(hostname string) bool {
			return otherShard(hostname) || otherChain(hostname) || before.hosts[hostname] != nil || after.hosts[hostname] != nil
		}}
		for _, hostname := range unionOfKeys(before.hosts, after.hosts) {
			own := from == chain && before.hosts[hostname] != nil || to == chain && after.hosts[hostname] != nil
			switch {
			case otherShard(hostname):
				continue
			case from != to && hostCovers(hostname, serverName):
				hostname = serverName
			case !own && !hostCovers(serverName, hostname):
				continue
			}
			if a, b := before.hostFor(hostname), after.hostFor(hostname); !a.equal(b) && !otherChain(hostname) {
				p.hostname = hostname
				c.compareHosts(p, a, b, from != to)
			}
		}
	}
}

func (c *comparison) sameShard(chain string, shard int) bool {
	name := envoy.Shard{Table: chain, Number: shard}.String()
	a, _ := c.before.Get(projector.Routes, name)
	b, _ := c.after.Get(projector.Routes, name)
	return a.Version == b.Version
}

func (h *host) equal(o *host) bool { return h.tcp == o.tcp && bytes.Equal(h.encoded, o.encoded) }

// compareHosts compares the lists that each request reaches in two virtual hosts. newChain means that the hosts are
// on different chains, so clients get another certificate.
func (c *comparison) compareHosts(p place, before, after *host, newChain bool) {
	altersAll := newChain || !bytes.Equal(before.encoded.Settings(), after.encoded.Settings())
	prefixes := unionOfKeys(before.lists(), after.lists())
	for _, prefix := range prefixes {
		same := slices.EqualFunc(before.encodedFor(prefix), after.encodedFor(prefix), func(a, b envoy.EncodedRoute) bool {
			return bytes.Equal(a, b)
		})
		if same && before.tcp == after.tcp && !altersAll {
			continue
		}
		outside := func(r *route) bool {
			narrower := r.requests.host != p.hostname && hostCovers(p.hostname, r.requests.host)
			if !hostsOverlap(p.hostname, r.requests.host) || narrower && p.elsewhere(r.requests.host) {
				return true
			}
			own := r.requests.path.prefix
			return !strings.HasPrefix(prefix, own) && longestPrefix(prefixes, own) != prefix
		}
		a, b := slices.DeleteFunc(before.routesFor(prefix), outside), slices.DeleteFunc(after.routesFor(prefix), outside)
		c.handshakes = c.handshakes || newChain && len(a) > 0 && len(b) > 0
		c.compareLists(p, a, b, altersAll)
	}
}

// longestPrefix returns the longest of some sorted strings, of which the first is "", that begins s.
func longestPrefix(sorted []string, s string) string {
	for {
		if _, found := slices.BinarySearch(sorted, s); found {
			return s
		}
		s = s[:len(s)-1]
	}
}

// compareLists compares two lists of routes, in each of which the first route that matches a request answers it.
func (c *comparison) compareLists(p place, before, after []*route, altersAll bool) {
	was, is := pair(before, after)
	moved := outOfOrder(was)
	for j, r := range after {
		i := was[j]
		if i < 0 || before[i] != r && before[i].encoded.Redirects() {
			c.gained[r] = true
		}
		if i >= 0 && (altersAll || before[i] != r) {
			c.takes(r, r)
		}
		if i >= 0 && !moved[j] {
			continue
		}
		if i < 0 {
			c.note(r)
		}
		answering(before, r.requests.on(p.hostname), func(k int) {
			keeps := is[k] >= 0 && is[k] <= j
			if !keeps {
				c.takes(r, before[k])
			}
		})
	}
	for i, r := range before {
		j := is[i]
		if j >= 0 && !moved[j] {
			continue
		}
		requests := r.requests.on(p.hostname)
		covered := answering(after, requests, func(k int) {
			if was[k] >= 0 && serviceOf(before, was[k]) == idle {
				c.gained[after[k]] = true
			}
			switch had := was[k] >= 0 && was[k] <= i; {
			case had:
			case j >= 0:
				c.takes(after[k], r)
			case after[k].counter != r.counter:
				c.note(r).To = relate(c.note(r).To, after[k].counter)
				c.examples[after[k].counter] = after[k]
			}
		})
		if !covered {
			c.note(r).Unrouted = true
			c.unrouted = append(c.unrouted, loss{p.chain, p.shard, requests})
		}
	}
}

// answering calls f with the index of each route of a list that may answer some of the requests. It reports whether
// one certainly matches them all.
func answering(list []*route, some requests, f func(index int)) (covered bool) {
	for i, r := range list {
		if !r.requests.overlaps(some) {
			continue
		}
		f(i)
		if r.requests.covers(some) {
			return true
		}
	}
	return false
}

// pair pairs the routes that have the same counter and match. was has, for each route of after, its index in before,
// and is the reverse. Both have -1 for a route without a partner.
func pair(before, after []*route) (was, is []int) {
	type identity struct {
		counter, host, conditions string
		path                      path
	}
	identify := func(r *route) identity {
		return identity{r.counter, r.requests.host, strings.Join(r.requests.conditions, "\n"), r.requests.path}
	}
	unpaired := make(map[identity][]int, len(before))
	for i, r := range before {
		id := identify(r)
		unpaired[id] = append(unpaired[id], i)
	}
	was, is = slices.Repeat([]int{-1}, len(after)), slices.Repeat([]int{-1}, len(before))
	for j, r := range after {
		id := identify(r)
		if same := unpaired[id]; len(same) > 0 {
			was[j], is[same[0]] = same[0], j
			unpaired[id] = same[1:]
		}
	}
	return was, is
}

// outOfOrder marks the fewest numbers without which the others increase. It ignores negative ones.
func outOfOrder(numbers []int) []bool {
	var ends []int // of the increasing subsequence of each length that has the lowest end
	previous, out := make([]int, len(numbers)), make([]bool, len(numbers))
	for i, n := range numbers {
		if n < 0 {
			continue
		}
		out[i], previous[i] = true, -1
		length := sort.Search(len(ends), func(k int) bool { return numbers[ends[k]] > n })
		if length > 0 {
			previous[i] = ends[length-1]
		}
		if length == len(ends) {
			ends = append(ends, i)
		}
		ends[length] = i
	}
	if len(ends) > 0 {
		for i := ends[len(ends)-1]; i >= 0; i = previous[i] {
			out[i] = false
		}
	}
	return out
}

// unionOfKeys returns the keys of two maps, sorted.
func unionOfKeys[V any](a, b map[string]V) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}
