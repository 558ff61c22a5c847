package bound

import (
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// Envoy finds a virtual host in one step, but tries its routes one after the other. So the routes that a wildcard host has
// for a narrower hostname move to a virtual host of that name. Envoy searches only one virtual host, so the routes of wider
// hostnames, to which a request may fall back, are copied there. With routes for
//
//	a.example.com/api    b.example.com/    *.example.com/static
//
// the host *.example.com becomes three:
//
//	a.example.com    /api, and a copy of /static
//	b.example.com    /, which leaves no request for /static
//	*.example.com    /static
//
// If the copies would cost too much, the routes of a hostname stay in the wider host, and compare the Host header.

// maxFallbackCost limits the total copyCost of the wider routes copied into one narrower host. One team's wildcard routes
// are copied for all teams' hostnames; at this limit they cost an Envoy less than an upstream for each hostname does.
const maxFallbackCost = 8

// hostSplit is the state for dividing a wildcard host's runs of routes among narrower hosts. It refers to runs by index.
type hostSplit struct {
	runs []*Run
	// groups has the runs by hostname, as these first appear. The first group is the wildcard host's own, with the hostname "".
	groups     []runGroup
	byHostname map[string]int // indexes of groups
	groupOf    []int          // the group of each run
	wildcards  bool           // some hostnames are wildcards
}

// runGroup has the runs for one hostname.
type runGroup struct {
	hostname string
	own      []int
	// members has the runs of the hostname's virtual host, including copies. It is nil if the hostname gets none.
	members []int
}

// newHostSplit groups the runs of a wildcard host by hostname. It runs for each change of one route among thousands, and
// so allocates nothing for a hostname with one run.
func newHostSplit(wildcard string, v VirtualHost) *hostSplit {
	n := len(v.Runs)
	s := &hostSplit{runs: v.Runs, groups: make([]runGroup, 1, n+1), byHostname: make(map[string]int, n), groupOf: make([]int, n)}
	firsts := make([]int, n)
	for i, run := range v.Runs {
		// Envoy would try a new domain "*.example.com" before another host's "api.*".
		takesFromPrefix := v.BesidePrefixWildcards && !run.exact()
		if !run.canSplit(wildcard) || takesFromPrefix {
			s.groups[0].own = append(s.groups[0].own, i)
			continue
		}
		g, known := s.byHostname[run.hostname]
		if known {
			s.groups[g].own = append(s.groups[g].own, i)
		} else {
			g, firsts[i] = len(s.groups), i
			s.groups = append(s.groups, runGroup{hostname: run.hostname, own: firsts[i : i+1 : i+1]})
			s.byHostname[run.hostname] = g
			s.wildcards = s.wildcards || match.IsGlob(run.hostname)
		}
		s.groupOf[i] = g
	}
	return s
}

// splitHost puts a virtual host for each narrower hostname of a wildcard host, and returns the runs that stay in it.
func (c *Config) splitHost(k HostKey, v VirtualHost) (staying []*Run) {
	s := newHostSplit(k.Hostname, v)
	wildcard, narrower := &s.groups[0], s.groups[1:]
	if len(narrower) == 0 {
		return v.Runs
	}

	wildcard.members = slices.Clone(wildcard.own)
	var tooCostly []runGroup
	for i, g := range narrower {
		switch copies, ok := s.fallbacks(g); {
		case !ok:
			tooCostly = append(tooCostly, g)
		case len(copies) == 0:
			narrower[i].members = slices.Clip(g.own)
		default:
			narrower[i].members = append(copies, g.own...)
		}
	}
	for _, g := range tooCostly {
		wider := s.wider(g.hostname)
		home := &s.groups[wider[slices.IndexFunc(wider, func(w int) bool { return w == 0 || s.groups[w].members != nil })]]
		home.members = append(home.members, g.own...)
	}

	for _, g := range narrower {
		if g.members == nil {
			continue
		}
		host := v
		host.Runs = s.runsFor(g)
		host.encodeRuns() // the binder asks for their errors before the host is written
		c.narrower.Put(HostKey{Chain: k.Chain, Hostname: g.hostname, splitFrom: k.Hostname}, host)
	}
	return s.runsFor(*wildcard)
}

// canSplit reports whether the run's hostname can become a virtual host of its own, apart from the virtual host wildcard.
func (r *Run) canSplit(wildcard string) bool {
	return r.isDomain && r.hostname != wildcard && match.Within(r.hostname, wildcard)
}

// isDomain reports whether a hostname can be the domain of a virtual host. Tenants choose it, and Envoy refuses the whole table
// for one domain that is invalid or appears twice.
func isDomain(hostname string) bool {
	if hostname == "" || envoy.IsSentinelHost(hostname) {
		return false
	}
	return !strings.ContainsFunc(strings.TrimPrefix(hostname, "*."), func(c rune) bool {
		letter := 'a' <= c && c <= 'z'
		digit := '0' <= c && c <= '9'
		return !letter && !digit && !strings.ContainsRune("-._", c)
	})
}

// wildcardHostOnly is the result of wider if no run has a wildcard. It must not be changed.
var wildcardHostOnly = []int{0}

// wider returns the groups of the wildcards that cover hostname, narrowest first, and then 0 for the host being split.
func (s *hostSplit) wider(hostname string) (groups []int) {
	if !s.wildcards {
		return wildcardHostOnly
	}
	for _, wildcard := range match.Above(hostname)[1:] {
		if g, ok := s.byHostname[wildcard]; ok {
			groups = append(groups, g)
		}
	}
	return append(groups, 0)
}

// fallbacks returns the indexes of the runs for wider hostnames that a request for g's hostname can reach, and that its virtual
// host therefore needs copies of. ok is false if the copies would cost more than maxFallbackCost.
func (s *hostSplit) fallbacks(g runGroup) (copies []int, ok bool) {
	hostname := g.hostname
	var candidates []int
	for _, wider := range s.wider(hostname) {
		limit := len(candidates) + maxFallbackCost + 1 // each costs at least 1, so the loop below cannot get beyond these
		for _, i := range s.groups[wider].own {
			if len(candidates) == limit {
				break
			}
			if other := s.runs[i].hostname; other == "" || match.GlobsOverlap(other, hostname) {
				candidates = append(candidates, i)
			}
		}
	}
	if len(candidates) == 0 {
		return nil, true
	}
	slices.Sort(candidates)
	end := len(s.runs) // no request for the hostname gets past this run
	for _, i := range g.own {
		if s.runs[i].matchesAll() {
			end = i
			break
		}
	}
	cost := 0
	for _, i := range candidates {
		if i > end {
			break
		}
		if cost += s.runs[i].copyCost(); cost > maxFallbackCost {
			return nil, false
		}
		copies = append(copies, i)
		if s.runs[i].matchesAll() && match.Within(hostname, s.runs[i].hostname) {
			break
		}
	}
	return copies, true
}

// runsFor sorts the members of a group, and returns them adapted to its virtual host.
func (s *hostSplit) runsFor(g runGroup) []*Run {
	hostname := g.hostname
	slices.Sort(g.members)
	runs := make([]*Run, len(g.members))
	for n, i := range g.members {
		switch run, key := s.runs[i], s.groups[s.groupOf[i]].hostname; {
		case hostname == "":
			runs[n] = run
		case key == hostname:
			runs[n] = run.forOwnHost()
		case key != "" && match.Within(key, hostname): // it has stayed in this wider host
			runs[n] = run
		default:
			runs[n] = run.asFallback()
		}
	}
	return runs
}

// withoutHidden drops from hosts those that were split from a wildcard host, if their requests would not have reached that
// wildcard: because a more specific host takes them, or because a hostname in elsewhere sends them to another connection.
func withoutHidden(hosts []*incr.Entry[HostKey, hostRow], elsewhere []string) []*incr.Entry[HostKey, hostRow] {
	if !slices.ContainsFunc(hosts, func(e *incr.Entry[HostKey, hostRow]) bool { return e.Key.splitFrom != "" }) {
		return hosts
	}
	exact, wildcards := map[string]bool{}, []string(nil)
	add := func(hostname string) {
		if match.IsGlob(hostname) {
			wildcards = append(wildcards, hostname)
		} else {
			exact[strings.TrimSuffix(hostname, ".")] = true
		}
	}
	for _, hostname := range elsewhere {
		add(hostname)
	}
	for _, e := range hosts {
		if e.Key.splitFrom == "" {
			add(e.Key.Hostname)
		}
	}
	return slices.DeleteFunc(slices.Clone(hosts), func(e *incr.Entry[HostKey, hostRow]) bool {
		hides := func(wildcard string) bool {
			return triedBefore(wildcard, e.Key.splitFrom) && match.Within(e.Key.Hostname, wildcard)
		}
		return e.Key.splitFrom != "" && (exact[e.Key.Hostname] || slices.ContainsFunc(wildcards, hides))
	})
}

// triedBefore reports whether Envoy tries one wildcard domain before another: suffixes before prefixes, the longer first,
// and "*" last.
func triedBefore(a, b string) bool {
	isSuffix := func(wildcard string) bool { return wildcard != "*" && wildcard[0] == '*' }
	if isSuffix(a) != isSuffix(b) {
		return isSuffix(a)
	}
	return len(a) > len(b)
}
