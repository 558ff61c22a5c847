package routing

import "github.com/chancery-dev/chancery/projector/ir"

// Guard describes the requests that a protection is meant for. While the protection is not in force,
// the guard is closed, and these requests are refused whichever rule matches them.
type Guard struct {
	// Hostname is exact, has a wildcard, or is "*".
	Hostname string
	// Subdomains extends a guard with a wildcard to the rules that name a more specific hostname.
	Subdomains bool
	// Path limits the guard to some paths, in any case and spelling. Rules with a longer path for the
	// same hostname stay open. "" means all paths. Kind must not be ir.PathRegex.
	Path string
	Kind ir.PathKind
	// Insecure limits the guard to insecure requests, which are redirected to HTTPS.
	Insecure bool
	// Inline limits the guard to inline rules.
	Inline bool
	// Protection names the protection in findings, such as "client certificates".
	Protection string
}

// Guarding is a Resource that protects requests.
type Guarding interface {
	// Guards returns the guards that close if no version of the resource can be served.
	Guards(w World, u Unit) []Guard
}
