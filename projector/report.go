package projector

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// ObjectState is the state of an object after a compile.
type ObjectState string

// The states of an object.
const (
	Accepted ObjectState = "accepted" // in the snapshot, as far as it has an effect
	Rejected ObjectState = "rejected" // not in the snapshot; its last good version is, if it had one
	Held     ObjectState = "held"     // a hold serves another version of it
	Ignored  ObjectState = "ignored"  // it is not served, and ObjectReport.Why says why
)

// Severity is the severity of a finding.
type Severity string

// The severities.
const (
	Error   Severity = "error"   // the object, or the named part of it, is not served
	Warning Severity = "warning" // it is served, but probably not as intended
	Info    Severity = "info"    // worth knowing, such as a field without effect
)

// Code identifies a kind of finding, such as "CHY0001". Codes lists them.
type Code string

// Finding is a message of the compiler about an object. The message says what to do.
type Finding struct {
	Code     Code              `json:"code"`
	Severity Severity          `json:"severity"`
	Path     string            `json:"path,omitempty"` // "spec.prefix"
	Message  message.Text      `json:"message"`
	Other    *ledger.ObjectKey `json:"other,omitempty"` // the other party, which the object's team may know
	// Inactive means that the object is valid, but gets no requests or not as it is written. It then does
	// not count as served.
	Inactive bool `json:"inactive,omitempty"`
	// Refuses means that a route is served all the same, and that Envoy itself fails the requests of the faulty part.
	Refuses bool `json:"refuses,omitempty"`
	// WaitsFor names something that does not exist, or is "". An edit that brings this finding to a served object is not rolled
	// out until it does.
	WaitsFor string `json:"-"`
	// Refers is the Service or the Secret that is missing or lacks something, or nil.
	Refers *ledger.ObjectKey `json:"-"`
	// Site is zero unless an edge made the finding.
	Site Site `json:"site,omitzero"`
}

// Site says where an edge has found a problem. Edges know Secrets and ports, but not the listeners of Gateways.
type Site struct {
	Secret string `json:"secret,omitempty"` // "namespace/name" of the Secret at fault, or ""
	Port   uint32 `json:"port,omitempty"`   // on which Envoy listens, or 0
}

// Disclosed returns the message, in which the other party may be shown to the object's team.
func (f Finding) Disclosed() message.Text {
	if f.Other == nil {
		return f.Message
	}
	return f.Message.Disclose(*f.Other)
}

// ObjectReport is the compiler's report on one object.
type ObjectReport struct {
	Object   ledger.ObjectKey `json:"object"`
	State    ObjectState      `json:"state"`
	Why      string           `json:"why,omitempty"`     // why it is ignored, such as another ambassador_id
	Digest   ledger.Digest    `json:"digest"`            // digest of the source version
	Serving  ledger.Digest    `json:"serving,omitempty"` // digest of the compiled version, if it is another
	Findings []Finding        `json:"findings,omitempty"`
	// ForeignStatus means that another controller writes the status of the object.
	ForeignStatus bool `json:"foreignStatus,omitempty"`
	// Outcomes has the conditions of the compiled version, if its API has any. See MergeOutcomes for their order.
	Outcomes []Outcome `json:"outcomes,omitempty"`
}

// Settings are the operator's settings that affect a compile. They are recorded as a decision.
type Settings struct {
	// AmbassadorID selects the resources whose ambassador_id names it.
	AmbassadorID string `json:"ambassadorID"`
	// Namespaces lists those whose resources are served, besides the platform's. Empty means all.
	Namespaces []string `json:"namespaces,omitempty"`
	// Namespace is Emissary's own namespace. Names without a namespace refer to it.
	Namespace string `json:"namespace"`
	// BindAddress is the address that listeners bind to. The default is "0.0.0.0".
	BindAddress string `json:"bindAddress"`
	// LuaNamespaces lists the namespaces whose Modules may run Lua in Envoys.
	LuaNamespaces []string `json:"luaNamespaces,omitempty"`
	// LogFolders lists the directories in which access logs may be written, in addition to the
	// proxy's standard streams.
	LogFolders []string `json:"logFolders,omitempty"`
	// AllowFiles allows resources to name certificate files. An edge reads them only if its own
	// settings allow it too.
	AllowFiles bool `json:"allowFiles,omitempty"`
	// FailOpen serves Emissary's resources without the protections that are not in force, as Emissary does.
	FailOpen bool `json:"failOpen,omitempty"`
	// SharedSecretsFrom lists the namespaces whose Secrets every namespace may use.
	SharedSecretsFrom []string `json:"sharedSecretsFrom,omitempty"`
	// ClusterDomain is the suffix of the DNS names of Services, such as "cluster.local".
	ClusterDomain string `json:"clusterDomain"`
	// AllowUpstreams lists ranges of addresses local to an Envoy that upstreams may have.
	AllowUpstreams []string `json:"allowUpstreams,omitempty"`
	// Directories lists the clusters that are directories on the machine of their Envoy. Their
	// upstreams may have loopback addresses, except with OwnPorts.
	Directories []ledger.ClusterName `json:"directories,omitempty"`
	// GatewayServices gives each Gateway a Service and target ports, except in Directories. Without it, Envoys
	// listen on the ports of its listeners.
	GatewayServices bool `json:"gatewayServices,omitempty"`
	// OwnPorts lists the ports on that machine that the install itself uses.
	OwnPorts []uint16 `json:"ownPorts,omitempty"`
	// Open applies Emissary's rules between tenants too, so each can take what others serve.
	Open bool `json:"open,omitempty"`
	// PlatformNamespaces lists the namespaces whose resources may apply to all namespaces. If it is
	// empty, package routing chooses them.
	PlatformNamespaces []string `json:"platformNamespaces,omitempty"`
	// AlwaysShard divides the hosts of each chain that has scopes into shards, however few they are.
	// It is for tests and benchmarks: no flag sets it, and it is not recorded.
	AlwaysShard bool `json:"-"`
	// Tenants are namespaces that are counted as one, by the name of the tenant.
	Tenants map[string][]string `json:"tenants,omitempty"`
	// SharedNamespaces are counted as one tenant with those of the same name in other clusters. An
	// object that two clusters have there is served as one, by both.
	SharedNamespaces []string `json:"sharedNamespaces,omitempty"`
	// Home is the namespace whose Fleets and HostClaims are used, or zero.
	Home       Place       `json:"home,omitzero"`
	Fleets     []Fleet     `json:"fleets,omitempty"`
	HostClaims []HostClaim `json:"hostClaims,omitempty"`
	// MaxRoutes is how many routes the Mappings of a tenant without an exact hostname may have on all
	// Hosts of a cluster together. A route with a regular expression, or a long one, counts as several.
	// 0 means DefaultMaxRoutes. Founders and the platform have no limit.
	MaxRoutes int `json:"maxRoutes,omitempty"`
	// Quota is how many plain routes the Mappings of a namespace may cost an Envoy. Its Hosts may cost as
	// much, and so may its TCPMappings. 0 means DefaultQuota. Founders and the platform have no quota.
	Quota int `json:"quota,omitempty"`
	// Budget is what the upstreams of a tenant may cost an Envoy, in plain endpoints; see ir.Charge and
	// ir.Allowance. 0 means DefaultBudget.
	Budget int `json:"budget,omitempty"`
}

// DefaultBudget is the default of Settings.Budget. It allows 100,000 endpoints, or 5,800 with a health
// check, and 4,000 requests in flight.
const DefaultBudget = 100_000

// DefaultQuota is the default of Settings.Quota.
const DefaultQuota = 5_000

// WorkLimit is how much work the hub does for the routes of one namespace, for one plan of a team, and for one explanation.
// The unit is that of the quota. A plain route takes 3, so a namespace within its quota does not reach the limit.
func (s Settings) WorkLimit() int { return 4 * max(s.Quota, DefaultQuota) }

// DefaultMaxRoutes is the default of Settings.MaxRoutes. An Envoy on a busy machine reads that many
// in half a second.
const DefaultMaxRoutes = 5_000

// Addresses returns the policy for the addresses of a cluster's upstreams.
func (s Settings) Addresses(cluster ledger.ClusterName) ir.AddressPolicy {
	var entries []string
	if slices.Contains(s.Directories, cluster) {
		entries = append(entries, "127.0.0.0/8", "::1/128")
		for _, port := range s.OwnPorts {
			entries = append(entries, fmt.Sprintf("!%d", port))
		}
	}
	return ir.AddressPolicy(strings.Join(append(entries, s.AllowUpstreams...), " "))
}

// DefaultSettings returns Emissary's defaults.
func DefaultSettings() Settings {
	return Settings{AmbassadorID: "default", Namespace: "default", BindAddress: "0.0.0.0", ClusterDomain: "cluster.local"}
}

// Overlay says what is compiled in place of the source: the fold of holds, last good versions and
// refusals. A nil map is empty.
type Overlay struct {
	// Held replaces an object with another version. A nil Object removes it.
	Held map[ledger.ObjectKey]*Object
	// LastGood has the versions that are served in place of rejected ones.
	LastGood map[ledger.ObjectKey]*Object
	// Refused has the versions that Envoys refused, with their messages.
	Refused map[ledger.ObjectKey]Refusal
	// Departed has the deleted Secrets whose last good version is still served.
	Departed map[ledger.ObjectKey]Departed
	// Claims has the claims that do not belong to founders.
	Claims map[Claim]Standing
}

// KeepDeleted is how long the last good version of a deleted Secret is served to objects that refer
// to it.
const KeepDeleted = 24 * time.Hour

// Departed is a Secret that was deleted while something referred to it.
type Departed struct {
	Object   *Object         // its last good version
	Position ledger.Position // position of the event that deleted it
	At       time.Time       // time of that event
	// By lists, in order, the objects that referred to it then and still exist.
	By []ledger.ObjectKey
}

// Until returns the time until which the Secret is served.
func (d Departed) Until() time.Time { return d.At.Add(KeepDeleted) }

// Refusal records that an Envoy refused one version of an object.
type Refusal struct {
	Digest  ledger.Digest `json:"digest"`
	Message string        `json:"message"`
	// Before is the refusal of another version of the object, or nil. The version that is served in
	// place of a refused one can be refused too.
	Before *Refusal `json:"before,omitempty"`
}

// maxRefusals is the maximum number of refused versions that are remembered for one object.
const maxRefusals = 8

// Of returns the refusal of a version, or nil if there is none.
func (r *Refusal) Of(version ledger.Digest) *Refusal {
	for ; r != nil; r = r.Before {
		if r.Digest == version {
			return r
		}
	}
	return nil
}

// And returns r with an additional refusal. A version that was already refused changes nothing.
func (r Refusal) And(next Refusal) Refusal {
	if r.Of(next.Digest) != nil {
		return r
	}
	if !r.Digest.IsZero() {
		next.Before = r.newest(maxRefusals - 1)
	}
	return next
}

// newest returns a copy of the chain of refusals that begins at r, cut to its n newest entries.
func (r Refusal) newest(n int) *Refusal {
	if n == 1 {
		r.Before = nil
	} else if r.Before != nil {
		r.Before = r.Before.newest(n - 1)
	}
	return &r
}

// Result is the result of a compile.
type Result struct {
	Snapshot *Snapshot
	// Kept has the served version of every rejected object with a last good version, and of every
	// deleted Secret that is still served.
	Kept map[ledger.ObjectKey]ledger.Digest
	// Routes is the number of routes in the snapshot, without sentinels.
	Routes int
}
