package routing

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A claim is a text: one of these prefixes, followed by what is claimed. Package tenancy says how old each is.
const (
	hostClaim    = "host "  // a hostname that a Host serves
	namedClaim   = "named " // a hostname that a Host or a Rule is for
	PathClaims   = "path "  // a hostname and the literal beginning of a path
	labelClaim   = "label " // a label and the literal beginning of a path
	MatchClaims  = "match " // all that a route compares, with its precedence
	PortClaims   = "port "  // an address to listen on, with a server name where there is one
	leadClaim    = "leads " // a route or an ExternalName Service, and the name that it leads to
	settingClaim = "sets "  // a hostname, and a setting by which its paths get more requests
	guardClaim   = "guard " // a hostname that a Guard is for
	nameClaim    = "name "  // a kind and a name that others refer to
	kindClaim    = "kind "  // a kind whose objects hold for everybody
	ClassClaims  = "class " // an IngressClass for the install: it is nobody's, and Ingresses are served because of it
	// No object makes these claims. tenancy.Claims adds them itself, for platform namespaces and for clusters.
	platformClaim = "platform"
	joinedClaim   = "joined"
	expiredClaim  = "expired"
)

// HostClaim is a Host's claim to its hostname.
func HostClaim(hostname string) string { return hostClaim + strings.ToLower(hostname) }

// HostnameClaim is the claim to a hostname by any Host or Rule that names it. It records who had the
// hostname first.
func HostnameClaim(hostname string) string { return namedClaim + strings.ToLower(hostname) }

// PathClaim is the claim to the paths of a hostname that begin with a prefix.
func PathClaim(hostname, literal string) string {
	return PathClaims + strings.ToLower(hostname) + " " + literal
}

// LabelClaim is the claim to the paths that begin with a prefix, on all Hosts that select a label.
func LabelClaim(key, value, literal string) string {
	return labelClaim + key + "=" + value + " " + literal
}

// MatchClaim is the claim to a route's match, identified by its digest.
func MatchClaim(digest string) string { return MatchClaims + digest }

// PortClaim is the claim to an address, or to one server name on it.
func PortClaim(address, serverName string) string { return PortClaims + address + " " + serverName }

// ListenerClaim is the claim to a Listener's port.
func ListenerClaim(port uint32) string { return PortClaim(fmt.Sprintf(":%d", port), "") }

// BackendClaim is the claim that a route, or a Service of type ExternalName, leads to a name. Its
// standing says since when it has done so. from identifies the route or the Service.
func BackendClaim(from, to string) string { return leadClaim + from + " " + to }

// SettingClaim is the claim to a setting that gives the paths of a hostname more requests, such as an alias.
func SettingClaim(hostname, setting string) string { return settingClaim + hostname + " " + setting }

// NameClaim is the claim to a name that others refer to.
func NameClaim(kind, name string) string { return nameClaim + kind + " " + name }

// KindClaim is the claim to have objects of a kind that applies to all namespaces.
func KindClaim(kind string) string { return kindClaim + kind }

// OperatorClaim is the claim of a resource that sets up the gateway itself, such as a Listener. It can make its
// namespace the platform's. stored is false for a resource in an annotation.
func OperatorClaim(stored bool) string {
	if stored {
		return kindClaim + "(operator)"
	}
	return kindClaim + "(operator, in an annotation)"
}

// GuardClaim is the claim to protect a hostname. Its standing says whose routes a closed Guard may refuse.
func GuardClaim(hostname string) string { return guardClaim + strings.ToLower(hostname) }

// ClassClaim is the claim that an IngressClass for the install makes.
func ClassClaim(name string) string { return ClassClaims + name }

// PlatformClaim is the claim of namespaces whose objects apply to all namespaces. It belongs to the
// namespaces that had a Listener or a Module when their cluster was first read completely or, if none
// did, to the first that creates one as an object.
func PlatformClaim() string { return platformClaim }

// JoinedClaim is the claim that a cluster makes, without a tenant, by its first event. For other
// clusters, the claims of its founders have the same age.
func JoinedClaim() string { return joinedClaim }

// ExpiredClaim is the claim that a cluster has, without a tenant, once a claim that was not a
// founder's has ended. From then on all claims have a Standing, including those of founders. A claim
// without one has ended, although a last good or held version may still make it.
func ExpiredClaim() string { return expiredClaim }

// Served reports whether a claim is to requests or connections, not to a name or a kind.
func Served(what string) bool {
	return !strings.HasPrefix(what, nameClaim) && !strings.HasPrefix(what, kindClaim)
}

// Tenants are the namespaces that the operator counts as one, by the name of the
// tenant.
type Tenants map[string][]string

// Of returns the tenant of a namespace. By default that is the namespace itself.
func (t Tenants) Of(namespace string) string {
	for _, name := range slices.Sorted(maps.Keys(t)) {
		if slices.Contains(t[name], namespace) {
			return name
		}
	}
	return namespace
}
