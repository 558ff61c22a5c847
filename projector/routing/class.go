package routing

import (
	"cmp"

	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Class is an IngressClass whose Ingresses are for this installation.
type Class struct {
	// Default means that it is also the class of Ingresses that name none.
	Default bool
	// Emissary means that it names Emissary's controller.
	Emissary bool
	// Nginx means that its Ingresses mean what they did to ingress-nginx, which had the command line NginxFlags.
	Nginx      bool
	NginxFlags string
	// ForeignStatus means that another controller serves its Ingresses too, and writes their status.
	ForeignStatus bool
}

// DefaultClass is the name by which an Ingress without a class refers to a default one. No object has this name.
const DefaultClass = "(default)"

// Claims returns a ClassClaim for each name by which Ingresses refer to the class. name is that of its object.
func (c Class) Claims(name string) []string {
	if c.Default {
		return []string{ClassClaim(name), ClassClaim(DefaultClass)}
	}
	return []string{ClassClaim(name)}
}

// HostSettings are the settings that ingress-nginx takes from any Ingress of a hostname, and applies to all its paths. Here they
// apply to the paths of one tenant, so that no team changes what another serves.
type HostSettings struct {
	// Oldest is the oldest Ingress, and Created its creationTimestamp. Oldest is zero if the tenant has none for the hostname.
	Oldest  UnitKey
	Created string
	// HasRoot means that some Ingress takes all paths, and HasTLS that some has spec.tls.
	HasRoot, HasTLS bool
	Regex           bool // all paths are regular expressions
	Aliases         []string
	Clients         *ClientCheck
}

// ClientCheck asks clients for certificates.
type ClientCheck struct {
	CA       *ir.SecretRef // nil if the Secret cannot be used; all clients are refused then
	Optional bool
	// PassCertificate means that backends get the whole certificate.
	PassCertificate bool
}

// With returns the settings together with those of a younger Ingress.
func (s HostSettings) With(younger HostSettings) HostSettings {
	if s.Oldest == (UnitKey{}) {
		return younger
	}
	s.HasRoot = s.HasRoot || younger.HasRoot
	s.HasTLS = s.HasTLS || younger.HasTLS
	s.Regex = s.Regex || younger.Regex
	s.Clients = cmp.Or(s.Clients, younger.Clients)
	if len(s.Aliases) == 0 {
		s.Aliases = younger.Aliases
	}
	return s
}

// HostSetter is a template that may have HostSettings.
type HostSetter interface {
	// HostSettings returns its own settings by hostname. It must not call World.HostSettings.
	HostSettings(w World, u Unit) map[string]HostSettings
}
