package routing

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Rule says what to do with the requests of one match, as one resource has it. Rules with the same
// GroupID form a Group.
type Rule struct {
	Key           UnitKey
	FirstPosition ledger.Position
	Digest        ledger.Digest // of the version of its object
	Created       string        // creationTimestamp of the object of an inline rule, in RFC 3339; "" if it has none
	GroupID       string
	// Matches identifies what the rule matches, with its precedence. GroupID adds the labels that
	// Hosts select.
	Matches string
	Rank    Rank
	// Host is the rule's host glob or regular expression, or "" if it has none.
	Host      string
	HostRegex bool
	Labels    map[string]string
	// ACME means that certificate authorities ask for the path.
	ACME bool
	// Inline marks a rule that needs no Host resource, as the path of an Ingress does. If no Host covers its
	// hostname, it is served in cleartext. Among inline rules, a more specific hostname comes first.
	Inline bool
	// Cleartext says how the rule treats insecure requests.
	Cleartext Cleartext

	// Route is the rule's route. What it leaves nil, others of its group may set.
	Route ir.Route
	// Routes, unless it is empty, has the complete routes of an inline rule. Each has the match of Route, or a narrower one, and
	// the last has no other condition but its scheme. Services are those that their protections ask.
	Routes   []ir.Route
	Services []*Backend
	// Basis, unless it is empty, has the claims from which the rule follows, in place of PathClaim. It is as old as the youngest.
	// That is for rules that depend on other objects, because an object's claims must follow from it alone.
	Basis []string
	Handling
	// The booleans of Route, nil where the rule does not set them.
	HighPriority, IgnoreCase, DisableAuth, KeepReplies *bool
	// Agree has the values in which the rules of a group may not differ, by field.
	Agree map[string]string

	// Stated says which settings its author has written, and no policy may replace.
	Stated Stated
	// PolicyCost is what its own policies add to its route, in plain routes.
	PolicyCost int

	Backend Backend // unset if the proxy answers by itself
	Target  Target
	Weight  *int
	Shadow  bool // the backend gets copies of the group's requests
	// Known is the name of the backend in requests to a rate limit service.
	Known string

	// Fallback is the last good version, in case this version does not fit the group. It is nil if
	// there is none with the same match.
	Fallback *Rule
}

// Handling says how the binder treats an inline rule, and its group.
type Handling struct {
	// Implied marks a rule that nobody wrote, such as one for other spellings of a path. Conflicts give it no findings.
	Implied bool
	// Yields means that it gets only the requests that no route of another tenant matches.
	Yields bool
	// OwnHostOnly means that only the default Host and the Fallback Host of the same object take it.
	OwnHostOnly bool
	// ToHTTPS, unless it is nil, is the redirect for insecure requests, if they get one.
	ToHTTPS *ir.Redirect
	// Clients, unless it is nil, has the check of clients' certificates without which the rule is not served over TLS.
	Clients *ir.ServerTLS
	// Protection is "" unless the routes have protections of their own that keep clients out. It is equal for equal ones.
	Protection string
}

// Stated says which settings of a route are its own, and not defaults.
type Stated struct{ Timeout, Idle, Retry bool }

// Or returns the settings that either route states.
func (s Stated) Or(o Stated) Stated {
	return Stated{Timeout: s.Timeout || o.Timeout, Idle: s.Idle || o.Idle, Retry: s.Retry || o.Retry}
}

// Cleartext is the treatment of insecure requests that a rule asks for.
type Cleartext uint8

// The treatments. A Host that rejects insecure requests does so for all of them.
const (
	CleartextAsHost          Cleartext = iota // the action of the Host applies
	CleartextRedirectWithTLS                  // redirect to HTTPS if the Host terminates TLS
	CleartextRedirect                         // always redirect to HTTPS
)

// Bypasses reports whether the rule asks that its requests are not authenticated.
func (r *Rule) Bypasses() bool { return r.DisableAuth != nil && *r.DisableAuth }

// Answers reports whether the proxy answers the requests by itself.
func (r *Rule) Answers() bool { return r.Backend.Upstream.Name == "" }

// Forwarding returns Route with an action that forwards to the backend, unless the proxy answers by itself.
func (r *Rule) Forwarding() ir.Route {
	route := r.Route
	if r.Answers() {
		return route
	}
	route.Action.Forward = []ir.Weighted{{Upstream: r.Backend.Upstream.Name}}
	route.Retry = cmp.Or(route.Retry, r.Backend.Retry())
	if r.Backend.Hash != nil {
		route.Hash = r.Backend.Hash
	}
	return route
}

// PathClaim is the claim to the paths of the rule. An expression or an exact path has a claim of its own, so that it cannot
// gain the age of a prefix, nor lend its age to one.
func (r *Rule) PathClaim() string {
	m, path := &r.Route.Match, r.Literal()
	isExpression := m.PathKind == ir.PathRegex && !match.IsPrefix(m.Path, path)
	if isExpression || m.IgnoreCase || m.PathKind == ir.PathExact {
		path += " " + m.Path
	}
	return PathClaim(r.ClaimedHost(), path)
}

// LabelClaims are the claims of the rule's paths by labels that a Host selects. Only a rule without a hostname has
// any: its labels say where it is served.
func (r *Rule) LabelClaims(selected map[string]string) (claims []string) {
	if r.Host != "" && !r.HostRegex {
		return nil
	}
	if len(selected) == 0 {
		return nil
	}
	path := r.Literal()
	for k, v := range selected {
		claims = append(claims, LabelClaim(k, v, path))
	}
	return claims
}

// Claims returns what the rule claims for the tenant of its namespace.
func (r *Rule) Claims() []string {
	claims := append(r.LabelClaims(r.Labels), r.PathClaim(), MatchClaim(r.Matches))
	if r.Target.Claim != "" {
		claims = append(claims, r.Target.Claim)
	}
	if host := r.ClaimedHost(); host != "" && !r.ACME { // whoever gets a certificate for others is not the owner
		claims = append(claims, HostnameClaim(host))
	}
	return claims
}

// ClaimedHost returns the hosts that the rule is about: an expression can be about all.
func (r *Rule) ClaimedHost() string {
	if r.HostRegex || r.Host == "*" {
		return ""
	}
	return r.Host
}

// Literal returns what all paths that the rule matches begin with.
func (r *Rule) Literal() string {
	m := &r.Route.Match
	path := match.Literal(m.Path, m.PathKind)
	if i := strings.IndexAny(path, "?#"); i >= 0 { // what follows is no longer path
		path = path[:i]
	}
	if m.IgnoreCase {
		if i := strings.IndexFunc(path, unicode.IsLetter); i >= 0 {
			path = path[:i]
		}
	}
	return path
}

// Rank is the place of a Rule among others. Greater values come first.
type Rank struct {
	Precedence, Path, Headers, Query int
	Rest                             []string
}

// Compare returns a negative number if o comes after p.
func (o Rank) Compare(p Rank) int {
	return cmp.Or(
		cmp.Compare(o.Precedence, p.Precedence), cmp.Compare(o.Path, p.Path),
		cmp.Compare(o.Headers, p.Headers), cmp.Compare(o.Query, p.Query), slices.Compare(o.Rest, p.Rest),
	)
}

// Group is a set of rules with the same match. It has their routes, in order, before they are
// assigned to Hosts.
type Group struct {
	Cluster       ledger.ClusterName
	ID            string
	Rank          Rank
	First         UnitKey         // the rule that created the group
	FirstPosition ledger.Position // the smallest position of its rules
	Host          string
	HostRegex     bool
	Labels        map[string]string
	ACME          bool
	Inline        bool
	Cleartext     Cleartext
	Stated        Stated // by any member
	Handling
	Members  []UnitKey
	Backends []Backend
	Services []*Backend // see Rule.Services
	// Kept lists the members that are served in their last good versions.
	Kept map[UnitKey]ledger.Digest
	// Routes has the routes for secure requests, without a match on X-Forwarded-Proto.
	Routes []ir.Route
}

// Compare compares groups by the order in which their routes are tried. The first is less.
func (g *Group) Compare(o *Group) int {
	if c := o.Rank.Compare(g.Rank); c != 0 {
		return c
	}
	return o.First.Compare(g.First) // Emissary sorts and then reverses: of equal ones the later is first
}
