package routing

import (
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// UnitKey identifies a resource. It is an object of its own, or a part of another object, such as a
// path of an Ingress. Name is the name by which others refer to it, also if the object is embedded.
type UnitKey struct {
	Object                ledger.ObjectKey
	Kind, Namespace, Name string
	// Field is the field of the object that a part comes from, such as "spec.rules[0].http.paths[1]".
	// It is the path of all findings on the part. It is "" for a whole resource.
	Field string
}

// Rkey returns the name by which Emissary sorts resources.
func (k UnitKey) Rkey() string { return k.Name + "." + k.Namespace }

// Compare compares units by cluster, and then by Emissary's loading order.
func (k UnitKey) Compare(o UnitKey) int {
	if c := strings.Compare(string(k.Object.Cluster), string(o.Object.Cluster)); c != 0 {
		return c
	}
	if c := k.compareRkey(&o); c != 0 {
		return c
	}
	if c := strings.Compare(k.Kind, o.Kind); c != 0 {
		return c
	}
	if embedded := projector.Embedded(k.Object); embedded != projector.Embedded(o.Object) {
		if embedded {
			return -1 // the last of a name counts, and that is the one which is stored by itself
		}
		return 1
	}
	if c := k.Object.Compare(o.Object); c != 0 {
		return c
	}
	return strings.Compare(k.Field, o.Field)
}

// compareRkey orders two keys by their Rkey. It builds that string only if one name is a prefix of the other.
func (k *UnitKey) compareRkey(o *UnitKey) int {
	n := min(len(k.Name), len(o.Name))
	switch {
	case k.Name[:n] != o.Name[:n]:
		return strings.Compare(k.Name, o.Name)
	case len(k.Name) == len(o.Name):
		return strings.Compare(k.Namespace, o.Namespace)
	}
	return strings.Compare(k.Rkey(), o.Rkey())
}

// String returns "Kind namespace/name".
func (k UnitKey) String() string { return k.Kind + " " + k.Namespace + "/" + k.Name }

// Argument implements message.Argument.
func (k UnitKey) Argument() message.Text { return message.Object(k.String(), k.Object) }

// Source returns the object that has the unit, as a source for the ir. That is what somebody wrote.
func (k UnitKey) Source() ir.Source {
	return ir.Source{Cluster: string(k.Object.Cluster), Kind: k.Object.Kind, Namespace: k.Object.Namespace, Name: k.Object.Name}
}

// Own reports whether the resource is an object of its own.
func (k *UnitKey) Own() bool {
	named := k.Name == k.Object.Name || projector.Embedded(k.Object)
	return named && k.Kind == k.Object.Kind && k.Namespace == k.Object.Namespace && k.Field == ""
}

// Role is what a resource is in the model. It says what Resource.Read returns.
type Role uint8

// The roles. Those from RoleListener on apply to all namespaces of a cluster.
const (
	RoleRule           Role = iota // *Rule
	RoleHost                       // *Host
	RoleTCP                        // *TCPRule
	RoleTLS                        // *TLS
	RoleResolver                   // is never read
	RoleConsul                     // ir.Consul; a resolver as well
	RoleTemplate                   // []Unit that the resource stands for, or Ignored
	RoleGuard                      // []Guard of protections that are not supported: they are always closed
	RolePolicy                     // a policy, which package policies attaches to other resources
	RoleListener                   // *Listener
	RoleDefaults                   // *Defaults
	RoleAuthentication             // a Policy, which several resources make together
	RoleRateLimit
	RoleTracing
	RoleLogging
)

// Unit is one decoded resource.
type Unit struct {
	Key           UnitKey
	Group         string // of the resource's API
	Role          Role
	FirstPosition ledger.Position // FirstPosition of its object
	Digest        ledger.Digest
	Resource      Resource
	Ours          bool // whether it is for this installation
	// ForEverybody means that it applies to all namespaces of its cluster.
	ForEverybody bool
	// GRPC is the key by which World.GRPCBefore finds the resource, or "".
	GRPC string
	// Secrets are those that the resource may refer to.
	Secrets []NamespacedName
	// Part identifies a part across the versions of its object, in which its field may differ. It is "" if the key does.
	Part string
	// Class is an IngressClass that must be for this installation for the resource to exist, DefaultClass, or "".
	Class string
}

// OwnKey returns the key that the resource would have as an object of its own.
func (u *Unit) OwnKey() UnitKey {
	k := u.Key
	k.Field = ""
	k.Object = ledger.ObjectKey{Cluster: k.Object.Cluster, Group: u.Group, Kind: k.Kind, Namespace: k.Namespace, Name: k.Name}
	return k
}

// Resource is what a reader decoded.
type Resource interface {
	// Read returns the part of the model that the resource is, as its Role says. ok is false if it
	// cannot be served.
	Read(w World, u Unit) (part any, found []projector.Finding, ok bool)
	// Claims returns what the resource claims for the tenant of its namespace. ok is false if a part
	// of it cannot be read.
	Claims(u Unit) (claims []string, ok bool)
}

// Ignored says why a resource is not for this installation.
type Ignored string

// Decoded is the content of one version of an object.
type Decoded struct {
	Units   []Unit
	Service *Service
	Address string // address of a Service, or "" if it has none
	Secret  *Secret
	Class   *Class   // the object is a class whose Ingresses are for this installation
	Import  *Service // a ServiceImport
	Export  bool     // the object exports the Service with its name
	// Labels has the labels of a Namespace. It is nil for other objects.
	Labels map[string]string
	// Anchors is set for a ConfigMap that is referred to for its certificates.
	Anchors *Anchors
	// Config has the settings of ingress-nginx in a ConfigMap. It is nil if they cannot be read.
	Config map[string]string
	// Setting means that the object takes effect through the settings. Fleet is the one that it describes.
	Setting bool
	Fleet   ledger.FleetName
	// Ignored says why nothing of the object has an effect, or is "".
	Ignored  string
	Findings []projector.Finding
	// Unusable has what is legible of the resource in a Bad object. If there is no last good version, its guards close.
	Unusable []Unit
	// Bad means that at least a part of the object cannot be used.
	Bad bool
}

// Findings has findings by the resource that they concern.
type Findings map[UnitKey][]projector.Finding

// Add adds a finding on a unit; other may be nil.
func (m Findings) Add(k UnitKey, severity projector.Severity, code projector.Code, path, text string, other *UnitKey) {
	f := projector.Finding{Code: code, Severity: severity, Path: path, Message: message.Plain(text)}
	if other != nil {
		key := other.Object
		f.Other = &key
	}
	m[k] = append(m[k], f)
}

// Referrer identifies the resources that refer to something by name: those of one kind in one
// namespace. The namespace is always that of the stored object.
type Referrer struct{ Group, Kind, Namespace string }

// Grant returns, in YAML, the ReferenceGrant that lets the resources refer to an object of the core group.
func (r Referrer) Grant(kind, namespace, name string) message.Text {
	return r.GrantIn("", kind, namespace, name)
}

// GrantIn is Grant for an object of any API group.
func (r Referrer) GrantIn(group, kind, namespace, name string) message.Text {
	return message.Manifest(message.Sprintf(`{apiVersion: gateway.networking.k8s.io/v1beta1, kind: ReferenceGrant, metadata: {name: %q, namespace: %q}, `+
		`spec: {from: [{group: %s, kind: %s, namespace: %q}], to: [{group: %q, kind: %s, name: %q}]}}`,
		name, namespace, r.Group, r.Kind, r.Namespace, group, kind, name))
}

// Objects provides the Services and Secrets of one cluster, to which resources of all APIs refer.
type Objects interface {
	Settings() projector.Settings
	// Cluster returns the name of the cluster, which is part of the names of upstreams, endpoints
	// and secrets.
	Cluster() string
	// Granted reports whether a resource may refer to a Secret. The Secret must be in the
	// resource's own namespace, be shared by the operator, or have a ReferenceGrant.
	Granted(by Referrer, namespace, secret string) bool
	Service(namespace, name string) (*Service, bool)
	// FleetHasService reports whether any cluster of the fleet has a Service.
	FleetHasService(namespace, name string) bool
	// Import returns a ServiceImport.
	Import(namespace, name string) (*Service, bool)
	Secret(namespace, name string) (*Secret, bool)
	// BackendSettings returns what policies set for a port of a Service or a ServiceImport. port is its name.
	BackendSettings(kind, namespace, name, port string) BackendSettings
}

// World provides what a resource may look up, limited to the resource's own cluster. An
// implementation can record the lookups.
type World interface {
	Objects
	// RuleDefaults returns Rules of the cluster's Defaults.
	RuleDefaults() any
	// Resolver returns the kind of the resolver with the given name, as seen from a namespace.
	// Resolvers in the namespace itself and in Emissary's come before those in others, and near is
	// true for them.
	Resolver(namespace, name string) (kind string, ok, near bool)
	// Consul returns the settings of the ConsulResolver with the given name, as seen from a
	// namespace. ok is false if there is none or it cannot be used.
	Consul(namespace, name string) (ir.Consul, bool)
	// TLS returns the TLS settings with the given name, as seen from a namespace. If they exist but cannot
	// be used, ok is false and the result has only their name and namespace.
	TLS(namespace, name string) (*TLS, bool)
	// Class returns the class with the given name, or a default one for DefaultClass. ok is false if
	// its Ingresses are not for this installation.
	Class(name string) (c Class, ok bool)
	// Config returns Decoded.Config of a ConfigMap.
	Config(namespace, name string) (map[string]string, bool)
	// HostSettings returns those of the tenant of a namespace.
	HostSettings(namespace, hostname string) HostSettings
	// BehindProxy reports whether all Listeners for HTTP learn the client's address from a proxy in front. Templates must not ask.
	BehindProxy() bool
	// Selectors returns the selectors of the cluster's Hosts, in the order of the Hosts.
	Selectors() []map[string]string
	// Protection names a policy that protects the requests of a resource for a hostname, and that other routes may lack. It
	// returns "" if there is none. The hostname is "" for a resource that is no route, and so inherits no policy.
	Protection(k UnitKey, hostname string) string
	// RateLimitDomain returns the domain of the cluster's rate limit service, or "" if there is no
	// usable one.
	RateLimitDomain() string
	// GRPCBefore returns the first resource with this value of Unit.GRPC. ok is false if it is not
	// loaded before k.
	GRPCBefore(key string, k UnitKey) (first UnitKey, ok bool)
}

// KeyOf returns the key of the resource that is a whole object.
func KeyOf(o ledger.ObjectKey) UnitKey {
	return UnitKey{Object: o, Kind: o.Kind, Namespace: o.Namespace, Name: o.Name}
}
