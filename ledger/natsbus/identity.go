package natsbus

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
)

// Identity identifies a client and determines its permissions. One of Hub, Cluster and Edge is set.
type Identity struct {
	// Hub identifies a replica of the hub, which may do everything.
	Hub bool
	// Cluster identifies the collector of a cluster. It may publish the cluster's events and
	// messages to the hub, and receive the hub's messages to it. It may exchange messages with the
	// cluster's other collectors.
	Cluster ledger.ClusterName
	// Edge is an edge's name. An edge may receive targets, request the target, and report what it
	// serves. It may publish the endpoints of the cluster in its name, and receive those of others.
	Edge string
	// Fleet is the edge's fleet. It is empty if the identity does not restrict it, and then any
	// fleet is allowed.
	Fleet ledger.FleetName
}

// ErrStranger means that a certificate belongs to nobody who uses NATS.
var ErrStranger = errors.New("not a part that uses nats")

// IdentityFor returns the identity of a part from the role and name in its certificate: "hub",
// "collector" with a cluster's name, or "edge". The error is ErrStranger for all others.
func IdentityFor(role, name string) (Identity, error) {
	id := Identity{}
	switch role {
	case "hub":
		id.Hub = true
	case "collector":
		id.Cluster = ledger.ClusterName(name)
	case "edge":
		id.Edge = name
	default:
		return id, fmt.Errorf("%w: role %q, name %q", ErrStranger, role, name)
	}
	return id, id.validate()
}

func (i Identity) validate() error {
	kinds := 0
	for _, is := range [...]bool{i.Hub, i.Cluster != "", i.Edge != ""} {
		if is {
			kinds++
		}
	}
	switch {
	case kinds != 1:
		return fmt.Errorf("%w: %+v is not one of hub, collector and edge", ErrStranger, i)
	case i.Cluster != "":
		return i.Cluster.Validate()
	case i.Fleet != "":
		return i.Fleet.Validate()
	}
	return nil
}

// Permissions are the subjects that a client may use. All others are refused.
type Permissions struct {
	Publish, Subscribe []string
}

// Permissions returns the permissions of the identity. The server must enforce them.
func (i Identity) Permissions() Permissions {
	switch {
	case i.validate() != nil:
		return Permissions{}
	case i.Hub:
		return Permissions{Publish: []string{">"}, Subscribe: []string{">"}}
	case i.Cluster != "":
		c := string(i.Cluster)
		return Permissions{
			Publish: []string{
				"chancery.event." + c + ".>", ledger.SyncSubject(i.Cluster), FromSubject(i.Cluster, ">"), AuditSubject(i.Cluster), RenewSubject,
			},
			Subscribe: []string{i.inbox() + ".>", ToSubject(i.Cluster, ">"), AuditSubject(i.Cluster)},
		}
	}
	fleet := i.Fleet
	if fleet == "" {
		fleet = "*"
	}
	return Permissions{
		Publish:   append([]string{AskTargetSubject(fleet, i.Edge), EdgeSubject(fleet, i.Edge), RenewSubject}, livePermissions(i.Edge)...),
		Subscribe: []string{i.inbox() + ".>", TargetSubject(fleet), livePrefix + "*.*", RepublishSubject},
	}
}

// inbox is what the subjects start with on which the client gets answers: its
// own, so that nobody can listen to another's.
func (i Identity) inbox() string {
	switch {
	case i.Cluster != "":
		return "_INBOX.collector." + token(string(i.Cluster))
	case i.Edge != "":
		return edgeInboxes + token(i.Edge)
	default:
		return "_INBOX.hub"
	}
}

// RenewSubject is the subject on which parts ask a hub for a new certificate.
const RenewSubject = "chancery.renew"

// TargetSubject returns the subject on which the hub announces the targets of a fleet.
func TargetSubject(f ledger.FleetName) string { return "chancery.target." + string(f) }

const askTargetPrefix = "chancery.ask.target."

// AskTargetSubject returns the subject on which an edge requests the newest target of a fleet.
func AskTargetSubject(f ledger.FleetName, edge string) string {
	return askTargetPrefix + string(f) + "." + token(edge)
}

// EdgeSubject returns the subject on which an edge of a fleet reports what it serves.
func EdgeSubject(f ledger.FleetName, edge string) string {
	return "chancery.edge." + string(f) + "." + token(edge)
}

// EdgeSubjects matches the reports of all edges of all fleets.
const EdgeSubjects = "chancery.edge.*.*"

// ToSubject returns a subject for messages from the hub to the collector of a cluster.
func ToSubject(c ledger.ClusterName, what string) string {
	return "chancery.to." + string(c) + "." + what
}

// FromSubject returns a subject for messages from the collector of a cluster to the hub that are
// not for the ledger.
func FromSubject(c ledger.ClusterName, what string) string {
	return "chancery.from." + string(c) + "." + what
}

// AuditSubject returns the subject on which the collectors of a cluster share who asked for
// changes. Only they may publish and subscribe.
func AuditSubject(c ledger.ClusterName) string { return "chancery.audit." + string(c) }

// token encodes what may hold any character as one token of a subject.
func token(s string) string {
	var b strings.Builder
	for i := range len(s) {
		switch c := s[i]; {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '-':
			b.WriteByte(c)
		default:
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	return b.String()
}

// ServerUser is a user of an external server.
type ServerUser struct {
	// Name is the URI in the certificate, chancery://<install>/<role>/<name>.
	Name     string
	Identity Identity
}

// maxServerUsers bounds one configuration.
const maxServerUsers = 10_000

// ServerConfig returns configuration for an external nats-server. It defines the account that holds
// the stream, its users and their permissions, and the variable CHANCERY_PEER with the name of the
// servers themselves, for the cluster's authorization. The server identifies users by the URI in
// their certificate (verify_and_map).
func ServerConfig(peer string, users []ServerUser) (string, error) {
	if len(users) > maxServerUsers {
		return "", fmt.Errorf("nats-server configuration: %d users, more than %d", len(users), maxServerUsers)
	}
	if err := checkUser(peer); err != nil {
		return "", err
	}
	users = slices.SortedFunc(slices.Values(users), func(a, b ServerUser) int { return strings.Compare(a.Name, b.Name) })
	var b strings.Builder
	fmt.Fprintf(&b, "# Who may do what; a user is the URI in a certificate.\nCHANCERY_PEER: %s\naccounts {\n  CHANCERY {\n    jetstream: enabled\n    users: [\n", strconv.Quote(peer))
	last := peer // servers are no clients
	for _, u := range users {
		if err := checkUser(u.Name); err != nil {
			return "", err
		}
		if err := u.Identity.validate(); err != nil {
			return "", fmt.Errorf("nats-server configuration: user %s: %w", u.Name, err)
		}
		if u.Name == last || u.Name == peer {
			return "", fmt.Errorf("nats-server configuration: user %s is listed twice", u.Name)
		}
		last = u.Name
		p := u.Identity.Permissions()
		fmt.Fprintf(&b, "      { user: %s, permissions: {\n        publish: { allow: [%s] }\n        subscribe: { allow: [%s] }\n      } }\n",
			strconv.Quote(u.Name), quoted(p.Publish), quoted(p.Subscribe))
	}
	b.WriteString("    ]\n  }\n  SYS {}\n}\nsystem_account: SYS\n")
	return b.String(), nil
}

// checkUser refuses what is not a URI: it could be the DNS name in another
// certificate.
func checkUser(name string) error {
	if scheme, rest, ok := strings.Cut(name, "://"); !ok || scheme == "" || rest == "" || strings.ContainsAny(name, "\"\\ \t\r\n") {
		return fmt.Errorf("nats-server configuration: user %q is not the URI of a certificate", name)
	}
	return nil
}

func quoted(subjects []string) string {
	out := make([]string, len(subjects))
	for i, s := range subjects {
		out[i] = strconv.Quote(s)
	}
	return strings.Join(out, ", ")
}
