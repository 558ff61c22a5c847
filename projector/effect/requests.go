package effect

import (
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector/envoy"
	"github.com/chancery-dev/chancery/projector/ir"
)

// requests is a set of requests: those that a route matches.
type requests struct {
	host       string // a name, "*suffix", "prefix*" or "*"
	path       path
	conditions []string // on headers and the like; see envoy.EncodedRoute.Match
}

// covers reports whether r certainly has all requests of o.
func (r requests) covers(o requests) bool {
	return hostCovers(r.host, o.host) && r.path.covers(o.path) && subset(r.conditions, o.conditions)
}

// overlaps reports whether a request may be in both sets.
func (r requests) overlaps(o requests) bool {
	return r.path.overlaps(o.path) && hostsOverlap(r.host, o.host)
}

// intersect returns the requests that are in both sets. ok is false unless there certainly are some.
func (r requests) intersect(o requests) (both requests, ok bool) {
	both = r
	switch {
	case hostCovers(r.host, o.host):
		both.host = o.host
	case !hostCovers(o.host, r.host):
		return both, false
	}
	switch {
	case r.path.covers(o.path):
		both.path = o.path
	case !o.path.covers(r.path):
		return both, false
	}
	switch {
	case subset(r.conditions, o.conditions):
		both.conditions = o.conditions
	case !subset(o.conditions, r.conditions):
		return both, false
	}
	return both, true
}

// on returns the requests that are for a hostname, which may have a wildcard.
func (r requests) on(hostname string) requests {
	if hostCovers(r.host, hostname) {
		r.host = hostname
	}
	return r
}

func subset(some, all []string) bool {
	return !slices.ContainsFunc(some, func(s string) bool { return !slices.Contains(all, s) })
}

func isWildcard(host string) bool { return strings.Contains(host, "*") }

// hostCovers reports whether every hostname that b matches is matched by a.
func hostCovers(a, b string) bool {
	if suffix, ok := strings.CutPrefix(a, "*"); ok {
		return strings.HasSuffix(b, suffix)
	}
	if prefix, ok := strings.CutSuffix(a, "*"); ok {
		return strings.HasPrefix(b, prefix)
	}
	return a == b
}

func hostsOverlap(a, b string) bool {
	crossed := isWildcard(a) && isWildcard(b) && (a[0] == '*') != (b[0] == '*') // such as "*.com" and "shop.*"
	return crossed || hostCovers(a, b) || hostCovers(b, a)
}

// path is a set of paths.
type path struct {
	text       string
	kind       ir.PathKind
	ignoreCase bool
	// prefix begins every path of the set, as it does in the tree of a large host. folded does so in lower case.
	prefix, folded string
}

func pathOf(m ir.Match) path {
	p := path{text: m.Path, kind: m.PathKind, ignoreCase: m.IgnoreCase, prefix: envoy.PathPrefix([]ir.Route{{Match: m}})}
	p.folded = strings.ToLower(p.prefix)
	if p.kind != ir.PathRegex {
		p.folded = strings.ToLower(p.text)
	}
	return p
}

// covers reports whether p certainly has all paths of o.
func (p path) covers(o path) bool {
	if p == o || p.kind == ir.PathPrefix && (p.text == "" || p.text == "/") {
		return true
	}
	mine, theirs := p.text, o.text
	switch {
	case p.ignoreCase:
		mine, theirs = p.folded, o.folded
	case o.ignoreCase || o.kind == ir.PathRegex:
		theirs = o.prefix
	}
	whole := len(theirs) == len(o.text) && o.kind != ir.PathRegex
	switch p.kind {
	case ir.PathPrefix:
		return strings.HasPrefix(theirs, mine)
	case ir.PathElement:
		return strings.HasPrefix(theirs, mine+"/") || whole && theirs == mine && o.kind != ir.PathPrefix
	case ir.PathExact:
		return whole && theirs == mine && o.kind == ir.PathExact
	default:
		return false
	}
}

// overlaps reports whether a path may be in both sets.
func (p path) overlaps(o path) bool {
	if len(p.folded) > len(o.folded) {
		p, o = o, p
	}
	rest, related := strings.CutPrefix(o.folded, p.folded)
	switch {
	case !related || rest == "":
		return related
	case p.kind == ir.PathElement:
		return rest[0] == '/'
	}
	return p.kind != ir.PathExact
}
