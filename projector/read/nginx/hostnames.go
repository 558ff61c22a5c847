package nginx

import (
	"cmp"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// maxAliases bounds the aliases of a hostname. Each has a copy of all its routes.
const maxAliases = 32

// Aliases returns the entries of the annotation server-alias that can be served, and the others. One that begins with "~" is a
// regular expression.
func Aliases(annotations map[string]string) (valid, invalid []string) {
	seen := map[string]bool{}
	for _, alias := range list(annotations[Prefix+"server-alias"]) {
		usable := false
		if pattern, isRegex := strings.CutPrefix(alias, "~"); isRegex {
			usable = ir.CheckRegex(pattern) == nil && ir.CheckRegex("(?i)"+AliasMatch(alias).Value.Regex) == nil
		} else {
			alias = strings.ToLower(alias)
			usable = plainName.MatchString(strings.TrimPrefix(alias, "*.")) && routing.GuardedName(alias) == alias
		}
		switch {
		case seen[alias]:
		case usable && len(valid) < maxAliases:
			valid = append(valid, alias)
		default:
			invalid = append(invalid, alias)
		}
		seen[alias] = true
	}
	return valid, invalid
}

// AliasMatch returns the condition for an alias that is a regular expression.
func AliasMatch(alias string) ir.HeaderMatch {
	pattern, anchored := strings.CutSuffix(alias[1:], "$")
	end := ".*"
	if anchored {
		end = ir.AnyPort
	}
	return ir.HeaderMatch{Name: ":authority", Value: ir.StringMatch{Regex: ".*(?:" + pattern + ")" + end, IgnoreCase: true}}
}

func (r *reader) readAliases() {
	r.annotation("server-alias")
	valid, invalid := Aliases(r.annotations)
	r.Aliases = valid
	if len(invalid) > 0 {
		r.notef(projector.Warning, "server-alias",
			"%.100q is not served: write at most %d hostnames, wildcards such as *.example.com, or expressions after ~", invalid[0], maxAliases)
	}
}

// MayRedirectWWW reports whether annotations can ask for the redirect from Counterpart.
func MayRedirectWWW(annotations map[string]string) bool {
	return annotations[Prefix+"from-to-www-redirect"] != ""
}

// Counterpart returns a hostname without its "www.", or with one if it has none.
func Counterpart(hostname string) string {
	if bare, ok := strings.CutPrefix(hostname, "www."); ok {
		return bare
	}
	return "www." + hostname
}

// The locations below get the requests for a hostname that no path matches. Without them, these would go on to the rules for a
// wildcard. They have no Text, and so come last.

// DefaultBackend returns the location of spec.defaultBackend.
func DefaultBackend() Location {
	return Location{Tier: "c", Match: ir.Match{Path: "/"}, path: Path{Text: "/"}}
}

// NotFound returns the location that answers 404, unless its Ingress redirects all requests or its protections refuse them.
func NotFound() Location {
	return Location{Tier: "b", Implied: "other paths", Yields: true, Match: ir.Match{Path: "/"}, answer: 404}
}

// RedirectTo returns the location that redirects the Counterpart of a hostname.
func (s *Settings) RedirectTo(hostname string) Location {
	return Location{Tier: "a", Implied: "www", Match: ir.Match{Path: "/"}, redirect: &ir.Redirect{Code: s.controller.redirectCode(), Host: hostname}}
}

// Health returns the location that load balancers probe. It is for the hostnames that no Ingress names.
func Health() Location {
	const path = "/healthz"
	return Location{Text: path, Implied: "health", Yields: true, Match: ir.Match{Path: path, PathKind: ir.PathExact}, answer: 200}
}

// Answer returns the status with which a location answers that has no backend, unless it redirects.
func (l Location) Answer() uint32 { return cmp.Or(l.answer, 404) }
