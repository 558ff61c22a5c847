package tenancy

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
)

// VirtualHost is the input of Arrange.
type VirtualHost struct {
	Hostname string
	Routes   []*Route // in the order of their API
	// FirstUse means that the first use of a hostname and a path claims them. Without it, only HostClaims change the order.
	FirstUse bool
	// Cost returns what a copy of a route costs, in plain routes.
	Cost func(route int) int
}

// Step is an entry in the list of a virtual host's routes.
type Step struct {
	// Route is an index of VirtualHost.Routes, or NotFound.
	Route int
	// Within is empty for the route itself. Otherwise the step is a copy, for the requests that are in all these regions.
	Within []Region
}

// NotFound is the Route of a step that answers 404 in its only region. It keeps the requests that the owners of a
// HostClaim do not match from the wider routes of others.
const NotFound = -1

// Arrange returns the order in which a virtual host tries its routes, so that each request goes to its owner. Among the
// routes of one owner the result is that of their API's order. It reports the conflicts, so it must be called within a rule.
// changed is false if the routes stay as they are.
func (t *Rules) Arrange(v VirtualHost) (steps []Step, changed bool) {
	a := &arrangement{rules: t, routes: v.Routes, cost: v.Cost, firstUse: v.FirstUse && !t.Settings().Open}
	claims := t.claimsOverlapping(v.Hostname)
	isOthers := func(r *Route) bool { return r.Tenant != v.Routes[0].Tenant }
	if len(claims) == 0 && !slices.ContainsFunc(v.Routes, isOthers) {
		return nil, false
	}
	all := make([]int, len(v.Routes))
	for i := range all {
		all[i] = i
	}
	if !v.FirstUse && !t.Settings().Open && a.sharesHostnames() {
		a.reportConflicts(all)
	}
	if reserved, contested := a.reservations(v.Hostname, claims, all); contested {
		return a.byHostClaims(reserved, all), true
	}
	if !a.hasRivals(all) {
		return nil, false
	}
	return a.byFirstUse(all), true
}

// hasRivals reports whether first use applies to the routes, and they have several tenants and are not all founders.
func (a *arrangement) hasRivals(routes []int) bool {
	isLater := func(i int) bool { return !a.routes[i].Founder }
	isOthers := func(i int) bool { return a.routes[i].Tenant != a.routes[routes[0]].Tenant }
	return a.firstUse && slices.ContainsFunc(routes, isLater) && slices.ContainsFunc(routes, isOthers)
}

// inOrder returns the steps for routes that no HostClaim separates: by first use, or without rivals in their API's order.
func (a *arrangement) inOrder(routes []int) []Step {
	if a.hasRivals(routes) {
		return a.byFirstUse(routes)
	}
	steps := make([]Step, len(routes))
	for n, i := range routes {
		steps[n].Route = i
	}
	return steps
}

// sharesHostnames reports whether two tenants may have routes for one hostname. On most Gateways they do not.
func (a *arrangement) sharesHostnames() bool {
	tenants := make(map[string]string, len(a.routes)) // by hostname
	for _, r := range a.routes {
		if r.isFallback() || r.Implied {
			continue
		}
		if tenant, known := tenants[r.Host]; known && tenant != r.Tenant || r.isWildcard() {
			return true
		}
		tenants[r.Host] = r.Tenant
	}
	return false
}

// arrangement holds the state of one call of Arrange.
type arrangement struct {
	rules    *Rules
	routes   []*Route
	cost     func(route int) int
	firstUse bool

	reserved    map[*Route]bool // the routes that serve a HostClaim
	allowance   map[string]int  // what each tenant has left for copies; nil until one is needed
	expressions int             // see maxExpressions
}

// The copies of a tenant's routes in a virtual host may cost minCopies plain routes, and copiesPerRoute more for each of
// its routes there. Founders and the platform get Settings.MaxRoutes in addition.
const minCopies, copiesPerRoute = 64, 8

// mayCopy reports whether route i can be copied for the given hostname, and charges the copy to its tenant's allowance. It
// warns the route that exhausts the allowance.
func (a *arrangement) mayCopy(i int, hostname string) bool {
	r := a.routes[i]
	if !match.Within(r.Host, hostname) && !match.Within(hostname, r.Host) {
		return false // no route can compare both "api.*" and "*.test"
	}
	if a.allowance == nil {
		a.allowance = map[string]int{}
		for _, r := range a.routes {
			if r.Founder || r.Platform {
				a.allowance[r.Tenant] = max(a.allowance[r.Tenant], a.rules.MaxRoutes())
			}
			a.allowance[r.Tenant] = cmp.Or(a.allowance[r.Tenant], minCopies) + copiesPerRoute
		}
	}
	if a.allowance[r.Tenant] < 0 {
		return false // also for a cheaper route: the one that was left out may be its guard
	}
	a.allowance[r.Tenant] -= a.cost(i)
	if a.allowance[r.Tenant] >= 0 {
		return true
	}
	a.reportRoute(r, projector.Finding{
		Code: projector.CodeSpread, Severity: projector.Warning,
		Message: "too many wide routes of this team overlap with its narrower routes and HostClaims, so some get no requests there; " +
			"give them exact hostnames and longer paths",
	})
	return false
}

func (a *arrangement) reportRoute(r *Route, f projector.Finding) {
	if r.Implied {
		return
	}
	for _, m := range r.Members {
		a.rules.reports.Add(m, f)
	}
}

// reservation is the part of a virtual host that an enforced HostClaim gives to its owners.
type reservation struct {
	Region          // its Host is "" if the claim has all hostnames of the virtual host
	owned     []int // the routes of its owners that overlap with it
	contested bool  // a route of somebody else does too
}

// reservations returns the part of a virtual host that each enforced HostClaim reserves, and adds findings to other teams'
// routes that lose requests. contested reports whether a route of a non-owner overlaps with an enforced claim.
func (a *arrangement) reservations(hostname string, claims []*projector.HostClaim, routes []int) (all []reservation, contested bool) {
	if len(claims) == 0 {
		return nil, false
	}
	byHost := map[string][]int{} // "" has the wildcards
	for _, i := range routes {
		host := match.ExactOnly(a.routes[i].Host)
		byHost[host] = append(byHost[host], i)
	}
	reported := map[*Route]bool{}
	for _, claim := range claims {
		claimed := Region{Host: claim.Hostname, Path: claim.Prefix}
		res := reservation{Region: claimed}
		if match.Within(hostname, claim.Hostname) {
			res.Host = ""
		}
		candidates := routes
		if match.ExactOnly(res.Host) != "" {
			candidates = slices.Concat(byHost[res.Host], byHost[""])
			slices.Sort(candidates)
		}
		isOwner := a.rules.ownersOf(claim)
		for _, i := range candidates {
			r := a.routes[i]
			pathsOverlap := strings.HasPrefix(res.Path, r.Path) || strings.HasPrefix(r.Path, res.Path)
			if !pathsOverlap || !hostsOverlap(r.Host, res.Host) {
				continue
			}
			if isOwner(r.Members[0].Object) {
				res.owned = append(res.owned, i)
				continue
			}
			res.contested = true
			// A route inside the claim has a more specific claim of its own, or has a finding from Trespasses.
			losesPart := r.isPrefix() && r.hasPathBelow(res.Path) && !claimed.contains(&r.Region)
			if losesPart && !reported[r] && !r.Implied && !r.takesLeftovers() {
				reported[r] = true
				a.reportRoute(r, partlyClaimed(claim))
			}
		}
		if !claim.Warn {
			all, contested = append(all, res), contested || res.contested
		}
	}
	return all, contested
}

// partlyClaimed returns the finding on a route that is wider than another team's claim. It names no hostname, or a route
// for all hostnames would list those of others.
func partlyClaimed(claim *projector.HostClaim) projector.Finding {
	const text = "a HostClaim gives a part of its hostnames or paths to another team"
	if claim.Warn {
		return projector.Finding{Code: projector.CodeHostTaken, Severity: projector.Warning, Message: text + ", so it loses those requests when the claim is enforced"}
	}
	return projector.Finding{Code: projector.CodeRefined, Severity: projector.Info, Message: text + ", so it does not get those requests"}
}

// byHostClaims returns the steps that enforce the reservations, the most specific first. Each gets its owners' routes, with
// copies of those that are wider than it, and then a 404 if another team's route could match there. All other routes follow.
func (a *arrangement) byHostClaims(reserved []reservation, routes []int) (out []Step) {
	a.reserved = map[*Route]bool{}
	moved := make([]bool, len(a.routes))
	isMoved := func(i int) bool { return moved[i] }
	for _, res := range reserved {
		owned := slices.DeleteFunc(res.owned, isMoved)
		for _, s := range a.inOrder(owned) {
			switch r := a.routes[s.Route]; {
			case res.contains(&r.Region):
				out = append(out, s)
			case a.mayCopy(s.Route, res.Host):
				out = append(out, Step{Route: s.Route, Within: append(s.Within, res.Region)})
				a.reserved[r] = true
			}
		}
		for _, i := range owned {
			moved[i] = res.contains(&a.routes[i].Region)
		}
		if res.Region == (Region{}) {
			return out // it has the whole virtual host
		}
		if res.contested {
			out = append(out, Step{Route: NotFound, Within: []Region{res.Region}})
		}
	}
	return append(out, a.inOrder(slices.DeleteFunc(routes, isMoved))...)
}
