package tenancy

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/message"
)

// The first use of a hostname and a path prefix claims them. Claims are ranked one by one, the oldest first:
//
//	shop   shop.test/        is the first
//	news   */news/           comes after it, so shop.test/news/ stays with shop
//	cart   shop.test/cart/   lies inside "/", which yields: it goes directly before that claim
//	blog   shop.test/cart/x  lies inside cart's claim, and is refused
//
// A claim either goes last, or directly before one that contains it. So it takes requests from that claim alone, and the
// ranks of older claims never change.

// pathClaim is a namespace's claim, by first use, to one hostname and path, with its routes for them.
type pathClaim struct {
	*Route
	number int   // in the order of age
	routes []int // their indexes, in their API's order
	// rank has the numbers of the claims that it lies in, from the outermost one, and then its own. It is nil while the
	// claim has no rank, and if the claim is refused.
	rank []int
	// copies has the owner's routes from later claims that their API puts before some of routes.
	copies []int
	// Each claim gets at most one finding of each sort.
	lossReported, gainReported bool
}

// compareRanks orders claims by age, except that a claim comes before the wider claim that contains it.
func compareRanks(a, b *pathClaim) int {
	common := min(len(a.rank), len(b.rank))
	return cmp.Or(slices.Compare(a.rank[:common], b.rank[:common]), len(b.rank)-len(a.rank))
}

// yieldsTo reports whether r lets inner, a younger and narrower route of another owner, take some of its requests.
func (r *Route) yieldsTo(inner *Route) bool {
	if inner.Guest && !r.Guest {
		return false
	}
	if inner.Host != r.Host && (r.YieldsHostnames() || inner.answersChallenges()) {
		return true
	}
	sameAge := r.Standing.Founder() && inner.Standing.Founder()
	privileged := inner.Platform || inner.answersChallenges()
	return hasLongerPath(inner, r) && (r.Root() || r.Platform || privileged || sameAge)
}

// hasLongerPath reports whether a's path is longer than b's, ignoring slashes at the end.
func hasLongerPath(a, b *Route) bool {
	return len(strings.TrimRight(a.Path, "/")) > len(strings.TrimRight(b.Path, "/"))
}

// claimsOf groups the routes with the given indexes into claims, and returns these by priority: the platform's for
// certificate challenges, founders', other teams', guests', and implied guests', each from the oldest.
func (a *arrangement) claimsOf(routes []int) []*pathClaim {
	type key struct {
		Region
		namespace                          string
		since                              ledger.Position
		founder, guest, hostRegex, implied bool
	}
	byKey, storage := make(map[key]*pathClaim, len(routes)), make([]pathClaim, len(routes))
	claims := make([]*pathClaim, 0, len(routes))
	for n, i := range routes {
		r := a.routes[i]
		k := key{r.Region, r.Members[0].Object.Namespace, r.Standing.Since, r.Founder, r.Guest, r.HostRegex, r.Implied}
		c := byKey[k]
		if c == nil {
			c = &storage[n]
			c.Route = r
			byKey[k] = c
			claims = append(claims, c)
		}
		c.routes = append(c.routes, i)
	}
	class := func(c *pathClaim) int {
		switch {
		case c.Platform && c.answersChallenges():
			return 0
		case c.Guest && c.Implied:
			return 4
		case c.Guest:
			return 3
		case c.Founder:
			return 1
		}
		return 2
	}
	slices.SortFunc(claims, func(a, b *pathClaim) int {
		return cmp.Or(class(a)-class(b), a.Standing.Compare(b.Standing), a.routes[0]-b.routes[0])
	})
	for i, c := range claims {
		c.number = i
	}
	return claims
}

// claimIndex indexes claims by hostname and path, to find those that may overlap with a given one.
type claimIndex struct {
	buckets map[bucketKey][]*pathClaim
	lengths []int // of the paths, in order
}

// bucketKey is a key of claimIndex. host is an exact hostname, "" for all wildcards, or everyName.
type bucketKey struct{ host, path string }

// everyName is the bucketKey.host under which every claim with an exact hostname is indexed a second time.
const everyName = "*"

func indexClaims(claims []*pathClaim) claimIndex {
	ix := claimIndex{buckets: make(map[bucketKey][]*pathClaim, len(claims))}
	for _, c := range claims {
		k := bucketKey{match.ExactOnly(c.Host), c.Path}
		ix.buckets[k] = append(ix.buckets[k], c)
		if k.host != "" {
			k.host = everyName
			ix.buckets[k] = append(ix.buckets[k], c)
		}
		if i, found := slices.BinarySearch(ix.lengths, len(c.Path)); !found {
			ix.lengths = slices.Insert(ix.lengths, i, len(c.Path))
		}
	}
	return ix
}

// eachWider calls f for each claim whose path is a prefix of c's, and that may share a hostname with c.
func (ix claimIndex) eachWider(c *pathClaim, f func(other *pathClaim)) {
	hosts := [...]string{"", cmp.Or(match.ExactOnly(c.Host), everyName)}
	literal := c.Literal()
	for _, n := range ix.lengths {
		if n > len(literal) {
			return
		}
		for _, host := range hosts {
			for _, other := range ix.buckets[bucketKey{host, literal[:n]}] {
				if other != c {
					f(other)
				}
			}
		}
	}
}

// pairs calls f once for each pair of claims that may overlap. The path of narrow begins with that of wide.
func (ix claimIndex) pairs(claims []*pathClaim, f func(wide, narrow *pathClaim)) {
	for _, narrow := range claims {
		ix.eachWider(narrow, func(wide *pathClaim) {
			seenBothWays := strings.HasPrefix(wide.Literal(), narrow.Path)
			if !seenBothWays || wide.number < narrow.number {
				f(wide, narrow)
			}
		})
	}
}

// maxExpressions is how many regular expressions are compared with other paths in one virtual host. The others are taken
// to overlap, which can cause a needless finding or copy, but changes no request.
const maxExpressions = 2000

// overlap reports whether two claims have requests in common. The path of narrow begins with that of wide.
func (a *arrangement) overlap(wide, narrow *pathClaim) bool {
	if !hostsOverlap(wide.Host, narrow.Host) {
		return false
	}
	if wide.Pattern != "" {
		if a.expressions++; a.expressions > maxExpressions {
			return true
		}
	}
	return wide.Path == narrow.Path || wide.hasPathBelow(narrow.Literal())
}

// byFirstUse returns the steps that order the given routes by their claims, so that an older claim keeps its requests. It
// leaves out the routes of refused claims, and reports the conflicts.
func (a *arrangement) byFirstUse(routes []int) []Step {
	claims := a.claimsOf(routes)
	index := indexClaims(claims)
	for i, c := range claims {
		a.rank(c, claims[:i], index)
	}
	index.pairs(claims, func(wide, narrow *pathClaim) {
		if wide.rank == nil || narrow.rank == nil {
			return
		}
		earlier, later := wide, narrow
		if compareRanks(narrow, wide) < 0 {
			earlier, later = narrow, wide
		}
		outOfOrder := later.routes[0] < earlier.routes[len(earlier.routes)-1]
		switch {
		case earlier.sameOwner(later.Route):
			if outOfOrder && a.overlap(wide, narrow) {
				a.keepOwnOrder(earlier, later)
			}
		case later.lossReported || later.takesLeftovers() || later.Implied:
		case earlier.number > later.number:
			if !earlier.Guest && a.overlap(wide, narrow) {
				a.reportYield(later, earlier)
			}
		case outOfOrder || hasLongerPath(later.Route, earlier.Route): // its author expects it to come first
			if a.overlap(wide, narrow) {
				a.reportOlder(later, earlier, false)
			}
		}
	})
	claims = slices.DeleteFunc(claims, func(c *pathClaim) bool { return c.rank == nil })
	slices.SortFunc(claims, compareRanks)
	steps := make([]Step, 0, len(routes))
	for _, c := range claims {
		from := len(steps)
		for _, i := range c.routes {
			steps = append(steps, Step{Route: i})
		}
		for _, i := range c.copies {
			steps = append(steps, Step{Route: i, Within: []Region{c.Region}})
		}
		slices.SortFunc(steps[from:], func(x, y Step) int { return x.Route - y.Route })
	}
	return steps
}

// takesLeftovers reports whether a route is meant only for requests that no other route matches.
func (r *Route) takesLeftovers() bool { return r.Default() || r.Guest && r.isWildcard() }

// rank sets c.rank, which places c before the older claim that contains it, or last. If an older claim of another owner
// keeps the requests, c.rank stays nil. All older claims must have been ranked already.
func (a *arrangement) rank(c *pathClaim, older []*pathClaim, index claimIndex) {
	var container *pathClaim // the one that has had the requests so far
	index.eachWider(c, func(other *pathClaim) {
		contains := other.rank != nil && !other.HostRegex && other.contains(&c.Region)
		if contains && (container == nil || compareRanks(other, container) < 0) {
			container = other
		}
	})
	switch {
	case container == nil:
		c.rank = []int{c.number}
		return
	case container.sameOwner(c.Route), a.rules.Entitled(c.Route) && !a.rules.Entitled(container.Route):
		c.rank = append(slices.Clip(container.rank), c.number)
		return
	}
	keeper := container // of the requests that c wants
	if container.yieldsTo(c.Route) {
		keeper = a.servedBehind(container, c, older)
	}
	switch {
	case keeper == nil:
		c.rank = append(slices.Clip(container.rank), c.number)
	case !c.takesLeftovers():
		a.reportOlder(c, keeper, true)
	}
}

// servedBehind returns an older claim of a third team that gets some of c's requests although it comes after container, or
// nil. That happens if all of container's routes have conditions; it cannot yield requests that it never had.
func (a *arrangement) servedBehind(container, c *pathClaim, older []*pathClaim) *pathClaim {
	if slices.ContainsFunc(container.routes, func(i int) bool { return !a.routes[i].Conditional }) {
		return nil
	}
	for _, other := range older {
		behind := other.rank != nil && compareRanks(container, other) < 0
		if !behind || other.Guest || other.sameOwner(c.Route) || other.yieldsTo(c.Route) {
			continue
		}
		isWider := strings.HasPrefix(c.Literal(), other.Path) && a.overlap(other, c)
		if isWider || strings.HasPrefix(other.Literal(), c.Path) && a.overlap(c, other) {
			return other
		}
	}
	return nil
}

// keepOwnOrder preserves the order that an owner's API gives its routes, for example by precedence. Where a route of a later
// claim must come before a route of this claim, a copy of it is added to this claim. Moving the route would take requests from
// the claims in between.
func (a *arrangement) keepOwnOrder(earlier, later *pathClaim) {
	for _, i := range later.routes {
		if i > earlier.routes[len(earlier.routes)-1] || !a.mayCopy(i, earlier.Host) {
			return
		}
		earlier.copies = append(earlier.copies, i)
	}
}

// reportConflicts warns both teams wherever one's route takes requests from another's. It leaves the order to the API.
func (a *arrangement) reportConflicts(routes []int) {
	claims := slices.DeleteFunc(a.claimsOf(routes), func(c *pathClaim) bool { return c.isFallback() || c.Implied })
	indexClaims(claims).pairs(claims, func(wide, narrow *pathClaim) {
		taker, loser := wide, narrow
		if narrow.routes[0] < wide.routes[0] {
			taker, loser = narrow, wide
		}
		if taker.Tenant == loser.Tenant || taker.gainReported && loser.lossReported {
			return
		}
		if !a.overlap(wide, narrow) || a.rules.Entitled(taker.Route) || a.rules.Entitled(loser.Route) {
			return // a HostClaim has settled it
		}
		if !loser.lossReported {
			loser.lossReported = true
			a.report(loser, taker, projector.Finding{
				Code: projector.CodeRefined, Severity: projector.Warning,
				Message: message.Sprintf("%s of another team gets the requests that both match; %s", taker.nameForOwner(), a.rules.keepAdvice(loser.Route)),
			})
		}
		if !taker.gainReported {
			taker.gainReported = true
			a.report(taker, loser, projector.Finding{
				Code: projector.CodeRefined, Severity: projector.Warning,
				Message: message.Sprintf("it takes the requests that %s of another team matches too; %s", loser.nameForOwner(), a.rules.takeAdvice(taker.Route)),
			})
		}
	})
}

// isFallback reports whether r is a default route or a wildcard of the platform, which yields hostnames without a finding.
func (r *Route) isFallback() bool { return r.Default() || r.Platform && r.isWildcard() }

// reportYield adds a finding to the routes of c: a younger, more specific claim takes some of their requests.
func (a *arrangement) reportYield(c, younger *pathClaim) {
	c.lossReported = true
	a.report(c, younger, projector.Finding{
		Code: projector.CodeRefined, Severity: projector.Info, Path: "spec.prefix",
		Message: message.Sprintf("%s is more specific than this route, and gets its requests; %s", younger.Members[0], a.rules.keepAdvice(c.Route)),
	})
}

// reportOlder warns the routes of c that an older claim keeps all their requests or, unless all is set, those both match.
func (a *arrangement) reportOlder(c, older *pathClaim, all bool) {
	requests := "its requests"
	if !all {
		requests = "some of its requests"
	}
	first := older.Members[0]
	owner := message.Sprintf("namespace %s, which had them first by %s (%s)", first.Object.Namespace, first, SinceWhen(older.Standing))
	if c.isWildcard() && !all {
		// It overlaps the routes of hostnames that its team does not know, and would list their owners.
		owner = message.Either(owner, "another team, which had them first", first.Object)
	}
	c.lossReported = true
	a.report(c, older, projector.Finding{
		Code: projector.CodeHostTaken, Severity: projector.Warning, Path: "spec.prefix", Inactive: all && c.Sole && !a.reserved[c.Route],
		Message: message.Sprintf("%s belong to %s; %s", requests, owner, a.rules.takeAdvice(c.Route)),
	})
}

// report adds the finding f, which names the claim other, to all resources with routes in c.
func (a *arrangement) report(c, other *pathClaim, f projector.Finding) {
	f.Other = &other.Members[0].Object
	for _, i := range c.routes {
		a.reportRoute(a.routes[i], f)
	}
}

// nameForOwner returns the name of c's first resource, as a text that reads "a route" to anybody who may not see it. A route
// for all hostnames overlaps those of every team, and its findings would otherwise list them.
func (c *pathClaim) nameForOwner() message.Text {
	return message.Either(message.Sprintf("%s", c.Members[0]), "a route", c.Members[0].Object)
}
