package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Role is the role of a part or person in an install.
type Role string

// The roles.
const (
	Hub       Role = "hub"
	Collector Role = "collector"
	Edge      Role = "edge"
	Envoy     Role = "envoy"
	NATS      Role = "nats"     // a server of the NATS cluster
	Operator  Role = "operator" // a person or a pipeline with all permissions
	Holder    Role = "holder"   // may read and hold the objects of some namespaces
	Viewer    Role = "viewer"   // may read everything, or the objects of some namespaces
)

// Roles lists the roles.
var Roles = []Role{Hub, Collector, Edge, Envoy, NATS, Operator, Holder, Viewer}

// OfPerson reports whether the role is one for people and pipelines, not for a part of the install.
func (r Role) OfPerson() bool { return r == Operator || r == Holder || r == Viewer }

// serves reports whether others connect to the role.
func (r Role) serves() bool { return r == Hub || r == Edge || r == NATS }

// serverName is the DNS name that every certificate of a serving role carries,
// so that a client need not know the addresses that it is reached by.
func (r Role) serverName() string { return string(r) + ".chancery" }

// Identity identifies a part or person, by a certificate or another way of signing on.
type Identity struct {
	Install string // the install's id
	Role    Role
	Name    string // unique within the install and role
	// Namespaces are those to which a holder or a viewer is limited. It is "" for all other roles, and for a
	// viewer of everything.
	Namespaces Namespaces
	// Fleet limits an edge to the messages of one fleet, or is "". It is no part of the name: a certificate
	// has it in a URI of its own.
	Fleet string
}

const (
	scheme      = "chancery"
	fleetScheme = "chancery-fleet"
)

// String returns the identity as the URI in certificates.
func (i Identity) String() string {
	s := scheme + "://" + i.Install + "/" + string(i.Role) + "/" + i.Name
	if i.Namespaces != "" {
		s += "?" + namespacesQuery + string(i.Namespaces)
	}
	return s
}

const namespacesQuery = "namespaces="

var (
	namePattern    = regexp.MustCompile(`^[a-z0-9]([-_.a-z0-9]{0,251}[a-z0-9])?$`)
	installPattern = regexp.MustCompile(`^[a-z0-9]{8,64}$`)
)

func (i Identity) validate() error {
	switch {
	case !installPattern.MatchString(i.Install):
		return fmt.Errorf("install id %q is not 8 to 64 of a-z and 0-9", i.Install)
	case !slices.Contains(Roles, i.Role):
		return fmt.Errorf("there is no role %q; it is one of %v", i.Role, Roles)
	case !namePattern.MatchString(i.Name):
		return fmt.Errorf("name %q is not 1 to 253 of a-z, 0-9, '-', '_' and '.', with a letter or digit at both ends", i.Name)
	case i.Fleet != "" && i.Role != Edge:
		return fmt.Errorf("role %s has no fleet; only an edge has", i.Role)
	case i.Fleet != "" && !namePattern.MatchString(i.Fleet):
		return fmt.Errorf("%q is not the name of a fleet", i.Fleet)
	case i.Role == Holder && i.Namespaces == "":
		return errors.New("a holder needs namespaces: name them as CLUSTER/NAMESPACE")
	case i.Role != Holder && i.Role != Viewer && i.Namespaces != "":
		return fmt.Errorf("role %s has no namespaces; only a holder or a viewer has", i.Role)
	case i.Namespaces != "":
		n, err := ParseNamespaces(string(i.Namespaces))
		if err == nil && n != i.Namespaces {
			err = fmt.Errorf("namespaces %q are not in order", i.Namespaces)
		}
		return err
	}
	return nil
}

// ErrIdentity means that a certificate does not identify a part of an install, or not an accepted
// one.
var ErrIdentity = errors.New("not an accepted identity")

// IdentityOf returns the identity in a certificate. It does not check who signed the certificate.
func IdentityOf(cert *x509.Certificate) (Identity, error) {
	var found []*url.URL
	fleet := ""
	for _, u := range cert.URIs {
		switch u.Scheme {
		case scheme:
			found = append(found, u)
		case fleetScheme:
			fleet = u.Host
		}
	}
	if len(found) != 1 {
		return Identity{}, fmt.Errorf("%w: the certificate has %d URIs %s://…, not one", ErrIdentity, len(found), scheme)
	}
	role, name, ok := strings.Cut(strings.TrimPrefix(found[0].Path, "/"), "/")
	id := Identity{
		Install: found[0].Host, Role: Role(role), Name: name, Namespaces: Namespaces(strings.TrimPrefix(found[0].RawQuery, namespacesQuery)),
		Fleet: fleet,
	}
	if err := id.validate(); !ok || err != nil || id.String() != found[0].String() {
		return Identity{}, fmt.Errorf("%w: %q", ErrIdentity, found[0])
	}
	return id, nil
}
