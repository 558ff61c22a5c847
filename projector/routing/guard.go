package routing

import (
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/ir"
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
	// Certified limits the guard to the Hosts that have a certificate.
	Certified bool
	// Inline limits the guard to inline rules.
	Inline bool
	// Protection names the protection in findings, such as "client certificates".
	Protection string
	// Remedy is appended to the finding on the guard's resource. It may be "".
	Remedy string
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

// unserved is a Guarding resource that is not served.
type unserved struct {
	Resource
	role Role
}

// Replaces reports whether the unit takes the place of a resource with the given role; see Closing.
func (u *Unit) Replaces(role Role) bool {
	r, ok := u.Resource.(unserved)
	return ok && r.role == role
}

func (r unserved) Read(w World, u Unit) (any, []projector.Finding, bool) {
	return r.Resource.(Guarding).Guards(w, u), nil, true
}
