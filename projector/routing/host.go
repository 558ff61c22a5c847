package routing

import (
	"net/netip"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// The actions of a Host for insecure requests.
const (
	ActionRedirect = "Redirect"
	ActionRoute    = "Route"
	ActionReject   = "Reject"
)

// Host is a Host resource, ready to be bound to Listeners.
type Host struct {
	Key           UnitKey
	FirstPosition ledger.Position
	Created       string // creationTimestamp of the object of an inline Host, in RFC 3339; "" if it has none
	Hostname      string // as ParseHostname returns it; also the server name in TLS
	// TLS terminates TLS. Nil means cleartext only.
	TLS     *ir.ServerTLS
	Context string // source of the TLS settings; Hosts with the same context share a chain
	Secrets []ir.SecretRef
	Action  string
	// Selector has the labels that a Mapping must have. Nil means none.
	Selector map[string]string
	Labels   map[string]string
	// Shared is its precedence among its copies. It is nil unless it is a valid resource in a shared namespace.
	Shared *projector.Precedence
	// Implied marks the default Host of a cluster that has no Hosts.
	Implied bool
	// Inline marks a Host that an object declares beside its own rules, as an Ingress does. It takes
	// only inline rules, and yields to a Host resource with the same hostname. Inline Hosts with the same
	// hostname are merged: for each type of key, the oldest certificate counts.
	Inline bool
	// Fallback marks the inline Host of a default certificate. It does not count as TLS of the hostnames that it serves.
	Fallback bool
}

// IsInlineDefault reports whether the Host is the default Host of a cluster with other Hosts. It serves only the inline
// rules that these do not cover.
func (h *Host) IsInlineDefault() bool { return h.Implied && h.Inline }

// Takes reports whether the Host serves the routes of a group, like Emissary's matches_httpgroup.
func (h *Host) Takes(g *Group) bool {
	hasHost := g.HostRegex || g.Host != ""
	hostMatch := g.HostRegex || g.Host != "" && match.GlobsOverlap(h.Hostname, g.Host)
	switch {
	case g.OwnHostOnly:
		return h.Implied || h.Fallback && h.Key.Object == g.First.Object
	case h.Inline && !g.Inline:
		return g.ACME && g.Host == h.Hostname
	case h.Selector != nil && hasHost:
		// A route for ACME challenges is generated, and does not have the labels that the Host selects.
		return hostMatch && (Selects(h.Selector, g.Labels) || g.ACME && g.Host == h.Hostname)
	case h.Selector != nil:
		return Selects(h.Selector, g.Labels)
	}
	return hostMatch
}

// HasOwnTLS reports whether somebody has asked for TLS on the Host's hostnames. An inline Host stands for an entry of spec.tls,
// even while it lacks its certificate.
func (h *Host) HasOwnTLS() bool { return !h.Fallback && (h.TLS != nil || h.Inline && !h.Implied) }

// ActionFor returns what happens to the insecure requests of a group.
func (h *Host) ActionFor(g *Group) string {
	redirects := g.Cleartext == CleartextRedirect || g.Cleartext == CleartextRedirectWithTLS && h.HasOwnTLS()
	switch {
	case g.ACME:
		return ActionRoute
	case redirects && h.Action == ActionRoute:
		return ActionRedirect
	}
	return h.Action
}

// Covers reports whether all requests that the Host gets are for the group's host, so that routes need not compare it.
func (h *Host) Covers(g *Group) bool {
	switch {
	case g.HostRegex || g.Host == "" || h.Hostname == "*":
		return false
	case !match.IsGlob(h.Hostname) || h.Hostname == g.Host:
		return match.GlobsOverlap(h.Hostname, g.Host)
	}
	return h.Hostname[0] == '*' && g.Host[0] == '*' && strings.HasSuffix(h.Hostname, g.Host[1:])
}

// Spellings returns a name or glob as clients may send it: Envoy compares domains and server names
// without regard to case, but a trailing dot makes a different name.
func Spellings(name string) []string {
	if _, err := netip.ParseAddr(strings.Trim(name, "[]")); err == nil || strings.HasSuffix(name, "*") {
		return []string{name}
	}
	return []string{name, name + "."}
}

// Selects reports whether all of a selector's labels are there. An empty
// selector selects nothing.
func Selects(selector, labels map[string]string) bool {
	for k, v := range selector {
		if got, ok := labels[k]; !ok || got != v {
			return false
		}
	}
	return len(selector) > 0
}
