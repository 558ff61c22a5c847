package effect

import (
	"fmt"
	"slices"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/envoy"
)

// Gap names requests, by hostname and path, that have a route in before and in wanted, but none in after. It returns
// "" if it finds none, and always if after is equal to one of the others.
func Gap(before, after, wanted *projector.Snapshot) string {
	if after.Fingerprint() == wanted.Fingerprint() {
		return ""
	}
	lost := compare(before, after)
	if len(lost.unrouted) == 0 {
		return ""
	}
	// Requests that both answer are those of the narrower route, and either snapshot may have that.
	if gap := lost.answeredBy(newReader(wanted, lost.before.decoder)); gap != "" {
		return gap
	}
	return compare(wanted, after).answeredBy(lost.before)
}

// answeredBy names requests that have lost their route, and have one in another snapshot. It returns "" if there are none.
func (c *comparison) answeredBy(other *reader) string {
	for _, l := range c.unrouted {
		for _, r := range other.routesFor(l) {
			both, ok := l.requests.intersect(r.requests)
			if !ok {
				continue
			}
			gap := loss{l.chain, l.shard, both}
			if c.before.answers(gap) && other.answers(gap) && !c.after.answers(gap) {
				listener, _ := splitChain(l.chain)
				return fmt.Sprintf("%s%s on %s", both.host, both.path.text, listener)
			}
		}
	}
	return ""
}

// routesFor returns the routes that Envoy tries for a set of requests, or for the most general of them.
func (s *reader) routesFor(l loss) []*route {
	host := l.requests.host
	listener, serverName := splitChain(l.chain)
	if serverName != "" && hostCovers(serverName, host) {
		l.chain = listener + "/" + host
	}
	if !isWildcard(host) {
		l.shard = envoy.ShardOf(host)
	}
	return s.table(s.chainFor(l.chain), l.shard).hostFor(host).routesFor(l.requests.path.prefix)
}

// answers reports whether one route matches all of the requests.
func (s *reader) answers(l loss) bool {
	return slices.ContainsFunc(s.routesFor(l), func(r *route) bool { return r.requests.covers(l.requests) })
}
