package routing

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Guard describes the requests that a protection is meant for. While the protection is not in force,
// the guard is closed, and these requests are refused whichever rule matches them.
type Guard struct {
	// Hostname is exact, has a wildcard, or is "*".
	Hostname string
	// Subdomains extends a guard with a wildcard to the rules that name a more specific hostname.
	Subdomains bool
	// Fallback limits the guard to the Hosts that would get its requests by default: those with the same or a
	// wider hostname. Such a guard for all paths also closes the TCP routes whose TLS these Hosts terminate.
	Fallback bool
	// TLS limits the guard to TLS connections.
	TLS bool
	// Unverified limits the guard to the Hosts and TCP routes that require no client certificate.
	Unverified bool
	// Path limits the guard to some paths, in any case and spelling. Rules with a longer path for the
	// same hostname stay open. "" means all paths. Kind must not be ir.PathRegex.
	Path string
	Kind ir.PathKind
	// Subpaths extends the guard to the rules with a longer path.
	Subpaths bool
	// Insecure limits the guard to insecure requests, which are redirected to HTTPS.
	Insecure bool
	// Protection names the protection in findings, such as "client certificates".
	Protection string
	// Remedy is appended to the finding on the guard's resource. It may be "".
	Remedy string
}

// guardable matches a hostname or a glob that has only the characters, and at most the length, of a Host header.
var guardable = lazyregexp.New(`^[-a-z0-9._*:\[\]]{1,255}$`)

// GuardedName returns a hostname or glob as a guard has it. One that cannot be read may be meant for any.
func GuardedName(s string) string {
	name, _, err := ParseHostname(s)
	if err != nil || !guardable.MatchString(name) {
		return "*"
	}
	if first, last := strings.IndexByte(name, '*'), strings.LastIndexByte(name, '*'); first != last || first > 0 && first < len(name)-1 {
		return "*" + name[last+1:]
	}
	return name
}

// Describe says which requests a guard refuses.
func (g *Guard) Describe() string {
	where := fmt.Sprintf("%q", g.Hostname+g.Path)
	if g.Hostname == "*" {
		where = "every hostname"
		if g.Path != "" {
			where = fmt.Sprintf("%q of every hostname", g.Path)
		}
	}
	if g.Unverified {
		where += " on Hosts that require no client certificate"
	}
	switch {
	case g.Insecure:
		return fmt.Sprintf("a protection is not in force (%s), so insecure requests for %s are redirected to HTTPS", g.Protection, where)
	case g.TLS:
		return fmt.Sprintf("a protection is not in force (%s), so requests over TLS for %s answer 503", g.Protection, where)
	case g.Path != "":
		return fmt.Sprintf("a protection is not in force (%s), so requests for %s, and for paths that could be another spelling of it, answer 503",
			g.Protection, where)
	}
	return fmt.Sprintf("a protection is not in force (%s), so requests for %s answer 503", g.Protection, where)
}

// Meets reports whether a rule for a hostname can get requests for the hostnames of the guard, and is not exempt for
// having a narrower one.
func (g *Guard) Meets(hostname string) bool {
	narrower := hostname != g.Hostname && match.Within(hostname, g.Hostname)
	return match.GlobsOverlap(hostname, g.Hostname) && (g.Subdomains || !narrower)
}

// MeetsPath reports whether a rule can get requests for the path of the guard, and is not exempt for having a longer one.
// All paths of the rule begin with literal.
func (g *Guard) MeetsPath(hostname, literal string) bool {
	if match.CoversInAnyCase(literal, g.Path) {
		return true
	}
	wider := !match.Within(hostname, g.Hostname)
	return (wider || g.Subpaths) && match.CoversInAnyCase(strings.TrimSuffix(g.Path, "/"), literal)
}

// Closure is the set of requests that closed guards keep from one rule. The zero Closure is empty.
type Closure struct {
	all        bool
	conditions []ir.StringMatch // on :path
}

// CloseAll is the Closure of all requests.
var CloseAll = Closure{all: true}

// Add adds the requests of a guard that Meets the rule's hostname. It reports whether the rule loses more to this guard
// than ambiguous paths. All paths of the rule begin with literal.
func (c *Closure) Add(g *Guard, hostname, literal string) bool {
	if g.Path == "" {
		*c = CloseAll
		return true
	}
	c.refuse(AmbiguousPath) // these reach the guarded path through any rule
	if !g.MeetsPath(hostname, literal) {
		return false
	}
	spellings, _ := PathSpellings(g.Path, g.Kind)
	c.refuse(spellings)
	return true
}

// refuse adds to the Closure the requests whose :path meets a condition.
func (c *Closure) refuse(condition ir.StringMatch) {
	if !c.all && !slices.Contains(c.conditions, condition) {
		c.conditions = append(c.conditions, condition)
	}
}

// All reports whether the Closure has all requests of the rule.
func (c Closure) All() bool { return c.all }

// Len returns the number of routes that Routes returns.
func (c Closure) Len() int {
	if c.all {
		return 1
	}
	return len(c.conditions)
}

// Routes returns the routes that refuse the requests of the Closure. They belong directly before the rule's route. They have
// its match and at most one condition more, so they take no request from any other route.
func (c Closure) Routes(rule *ir.Route) (routes []ir.Route) {
	refusal := ir.Route{
		Name: rule.Name + ir.ClosedSuffix, Match: rule.Match, Metadata: rule.Metadata,
		Action: ir.Action{Direct: &ir.Direct{Status: 503, Body: "a protection of this route is not in force\n"}},
	}
	refusal.Match.Fraction = nil
	if c.all {
		return []ir.Route{refusal}
	}
	for _, condition := range c.conditions {
		refusal.Match.Headers = append(slices.Clip(rule.Match.Headers), ir.HeaderMatch{Name: ":path", Value: condition})
		routes = append(routes, refusal)
	}
	return routes
}

// ClientCertificates is the Protection of the guards for client certificates.
const ClientCertificates = "client certificates"

// UnlessFailOpen ends the findings on the protections that projector.Settings.FailOpen leaves out.
const UnlessFailOpen = " (--fail-open serves without it, as Emissary does)"

// Guarding is a Resource that protects requests.
type Guarding interface {
	// Guards returns the guards that close if no version of the resource can be served.
	Guards(w World, u Unit) []Guard
}

// Guards is the Resource of a unit with RoleGuard whose guards are known when it is decoded.
type Guards []Guard

// Read returns the guards as a []Guard.
func (g Guards) Read(World, Unit) (any, []projector.Finding, bool) { return []Guard(g), nil, true }

// Claims returns the GuardClaim of each guard.
func (g Guards) Claims(Unit) (claims []string, ok bool) {
	for _, guard := range g {
		claims = append(claims, GuardClaim(guard.Hostname))
	}
	return claims, true
}

// Closing returns the unit with RoleGuard that takes the place of a resource that is not served. ok is
// false if the resource is not Guarding.
func (u *Unit) Closing() (closed Unit, ok bool) {
	if _, ok := u.Resource.(Guarding); !ok || u.Role == RoleGuard {
		return closed, false
	}
	closed = *u
	closed.Role, closed.Resource = RoleGuard, unserved{u.Resource, u.Role}
	return closed, true
}

// unserved wraps a Guarding resource that cannot be served, so that Read returns its guards. role is its original role.
type unserved struct {
	Resource
	role Role
}

// Unserved returns the resource whose place the unit takes, or nil; see Closing.
func (u *Unit) Unserved() Resource {
	r, _ := u.Resource.(unserved)
	return r.Resource
}

// Replaces reports whether the unit takes the place of a resource with the given role; see Closing.
func (u *Unit) Replaces(role Role) bool {
	r, ok := u.Resource.(unserved)
	return ok && r.role == role
}

func (r unserved) Read(w World, u Unit) (any, []projector.Finding, bool) {
	return r.Resource.(Guarding).Guards(w, u), nil, true
}
