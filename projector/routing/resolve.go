package routing

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Destination is a backend as a resource names it.
type Destination struct {
	// Host is an address, a DNS name, or the name of a Service, such as "web.shop". It is in lower case.
	Host string
	Port uint32
	// Endpoints balances requests over the endpoints of a Service, instead of sending them to its address.
	Endpoints bool
	// External means that Host is a name in DNS, even if it looks like that of a Service.
	External bool
	// Absolute means that the externalName of a Service is looked up as it is, and so cannot be the short name of another Service.
	Absolute bool
	// Sticky means that the route hashes its requests, whatever a policy says about balancing.
	Sticky bool
	// Consul, unless it is zero, is the Consul in which Host is registered.
	Consul ir.Consul

	// From is the namespace of the resource, Path the field that names the backend, and Text its value.
	From, Path, Text string

	// TLS is the source of the upstream's TLS settings, if they have one.
	TLS *TLS
	// Stat names the upstream in statistics, and Tag keeps it apart from equal ones. Both are optional.
	Stat, Tag string
}

// Resolve completes a backend whose Upstream has only its policy: it decides how the addresses are
// found, and names the upstream. ok is false if the destination has an address that upstreams may not have.
func (n *Backend) Resolve(w Objects, d Destination) (found []projector.Finding, ok bool) {
	r := resolver{w: w, backend: n, Destination: d}
	own := n.Upstream
	r.applyPolicies()
	if d.Sticky {
		n.Upstream.LB.Policy = "ring_hash"
	}
	ok = r.discover()

	// A policy holds for all upstreams of its Service, so their names need not tell it. An edit then changes them in place.
	// Under a new name, the requests that wait for authorisation would lose theirs.
	named := Backend{Upstream: n.Upstream, Endpoints: n.Endpoints}
	u := &named.Upstream
	u.Health, u.Outlier, u.Breakers, u.Keepalive = own.Health, own.Outlier, own.Breakers, own.Keepalive
	named.setName(w, d)
	n.Upstream.Name, n.Upstream.AltStat = u.Name, u.AltStat
	n.Upstream.Addresses = addresses(w)
	return r.found, ok
}

// AssignOwner makes the upstream for a Destination.Host that of a namespace's tenant.
func (n *Backend) AssignOwner(w Objects, host, namespace string) {
	s := w.Settings()
	home, _, ok := kubernetesName(host, s.Namespace, s.ClusterDomain)
	if !ok {
		home = s.Namespace
	}
	n.Own(s.Tenants, namespace, home)
}

// CheckAddress returns an error if a host is known to have an address that upstreams may not have, and
// otherwise nil. what names the host in the message.
func CheckAddress(w Objects, path, what, host string, port uint32) *projector.Finding {
	ip, ok := knownAddress(host)
	if !ok || addresses(w).Allows(ip, port) {
		return nil
	}
	return LocalAddress(path, what, ip, port)
}

// addresses returns the cluster's policy on which IP addresses upstreams may have.
func addresses(w Objects) ir.AddressPolicy {
	return w.Settings().Addresses(ledger.ClusterName(w.Cluster()))
}

// Federated reports whether the cluster shares traffic with others.
func Federated(w Objects) bool {
	return w.Settings().Federation(ledger.ClusterName(w.Cluster())) != nil
}

// resolver holds the state of one call of Resolve.
type resolver struct {
	Destination
	w       Objects
	backend *Backend
	found   []projector.Finding
	service *ledger.ObjectKey // the Service that was looked up, or nil
}

func (r *resolver) warnf(code projector.Code, format string, args ...any) {
	r.found = append(r.found, projector.Finding{Code: code, Severity: projector.Warning, Path: r.Path, Message: message.Sprintf(format, args...), Refers: r.service})
}

// allowed reports whether upstreams may have the address of host. If not, it adds an error, which names the host as what.
func (r *resolver) allowed(what, host string) bool {
	local := CheckAddress(r.w, r.Path, what, host, r.Port)
	if local != nil {
		r.found = append(r.found, *local)
	}
	return local == nil
}

// applyPolicies applies to the backend the settings that policies have for its Service or ServiceImport. If these concern
// single endpoints, it switches from the address of the Service to its endpoints.
func (r *resolver) applyPolicies() {
	if r.Consul != (ir.Consul{}) || r.backend.UDP || r.External || IsIP(r.Host) {
		return
	}
	settings, kind, lookUp := r.w.Settings(), "Service", r.w.Service
	host, imported := strings.CutSuffix(strings.TrimSuffix(r.Host, "."), importSuffix)
	if imported {
		kind, lookUp = "ServiceImport", r.w.Import
	}
	namespace, name, ok := kubernetesName(host, settings.Namespace, settings.ClusterDomain)
	if !ok {
		return
	}
	var port ServicePort
	service, exists := lookUp(namespace, name)
	if exists {
		port, _ = service.Port(r.Port)
	}
	// At the address of a Service, Envoy would see one endpoint for all pods.
	if r.w.BackendSettings(kind, namespace, name, port.Name).Apply(r.backend, name+"."+namespace) && exists && service.SelectsPods {
		r.Endpoints = true
	}
}

// importSuffix ends the name of a ServiceImport.
const importSuffix = ".svc.clusterset.local"

// discover sets how the upstream finds its addresses: in Consul, as a fixed address, by DNS, or from the endpoints of a
// Service. It returns false if an address is one that upstreams may not have.
func (r *resolver) discover() bool {
	what := fmt.Sprintf("service %q", r.Text)
	switch {
	case r.Consul != ir.Consul{}:
		set := &ir.EndpointSet{Cluster: r.w.Cluster(), Service: r.Host, Consul: r.Consul}
		set.Name = ir.Name(consulName(set)...)
		r.useEndpointSet(set)
		return true
	case IsIP(r.Host):
		r.useAddress(r.Host)
		return r.allowed(what, r.Host)
	case r.External:
		return r.useDNS(what, r.Host)
	case r.useImport():
		return true
	}
	settings := r.w.Settings()
	namespace, name, ok := kubernetesName(r.Host, settings.Namespace, settings.ClusterDomain)
	// The edges of a fleet must not ask DNS for a Service: each would get that of its own cluster.
	fleet := Federated(r.w)
	r.backend.Shared = fleet && ok && settings.Shares(ledger.ClusterName(r.w.Cluster()), namespace)
	if !ok || r.Host == "localhost" {
		return r.useDNS(what, r.Host)
	}
	service, _ := r.w.Service(namespace, name)
	r.service = &ledger.ObjectKey{Cluster: ledger.ClusterName(r.w.Cluster()), Kind: "Service", Namespace: namespace, Name: name}
	switch {
	case service == nil:
		mayBeDomain := namespace != r.From && strings.Count(strings.TrimSuffix(r.Host, "."), ".") == 1
		if !r.Endpoints && (!fleet || mayBeDomain) {
			r.warnf(projector.CodeNoService, "there is no Service %s/%s in cluster %s; the name %q is left to DNS", namespace, name, r.w.Cluster(), r.Host)
			if !mayBeDomain && !strings.HasSuffix(r.Host, ".") {
				r.found[len(r.found)-1].WaitsFor = "Service " + namespace + "/" + name
			}
			return r.useDNS(what, r.Host)
		}
		r.warnf(projector.CodeNoService, "there is no Service %s/%s in cluster %s, so there are no endpoints; create it or correct the name",
			namespace, name, r.w.Cluster())
		if !r.backend.Shared || !r.w.FleetHasService(namespace, name) {
			r.found[len(r.found)-1].WaitsFor = "Service " + namespace + "/" + name
		}
		r.useEndpoints(namespace, name, ServicePort{Port: r.Port})
	case service.Type == "ExternalName":
		what = fmt.Sprintf("%s, the externalName of Service %s/%s", service.ExternalName, namespace, name)
		host, external := r.Host, CanonicalHost(service.ExternalName)
		switch {
		case r.Absolute && !IsIP(external):
			host = strings.TrimSuffix(external, ".") + "."
		case r.Absolute, fleet:
			host = external
		}
		return r.useDNS(what, host) && r.allowed(what, external)
	case r.Endpoints, service.ClusterIP == "None", fleet && service.ClusterIP != SomeAddress:
		port, ok := service.Port(r.Port)
		if !ok {
			r.warnf(projector.CodeNoPort, "Service %s/%s has no port %d; there will be no endpoints", namespace, name, r.Port)
		}
		r.useEndpoints(namespace, name, port)
	case service.ClusterIP == SomeAddress:
		if !service.Has(r.Port) {
			r.warnf(projector.CodeNoPort, "Service %s/%s has no port %d", namespace, name, r.Port)
		}
		r.backend.Service = NamespacedName{Namespace: namespace, Name: name}
		r.useAddress("") // see Backend.At
	default:
		return r.useDNS(what, r.Host)
	}
	return true
}

// useImport reports whether the host is the name of a ServiceImport in a fleet, and if so uses its
// endpoints. Otherwise the name is left to DNS, where another implementation may answer.
func (r *resolver) useImport() bool {
	short, ok := strings.CutSuffix(strings.TrimSuffix(r.Host, "."), importSuffix)
	if !ok || !Federated(r.w) {
		return false
	}
	name, namespace, _ := strings.Cut(short, ".")
	service, ok := r.w.Import(namespace, name)
	if !ok {
		r.warnf(projector.CodeNoService, "there is no ServiceImport %s/%s in cluster %s; the name %q is left to DNS", namespace, name, r.w.Cluster(), r.Host)
		return false
	}
	port, ok := service.Port(r.Port)
	if !ok {
		r.warnf(projector.CodeNoPort, "ServiceImport %s/%s has no port %d", namespace, name, r.Port)
	}
	r.backend.Imported = true
	r.useEndpoints(namespace, name, port)
	return true
}

func (r *resolver) useAddress(ip string) {
	u := &r.backend.Upstream
	u.Discovery, u.Hosts, u.DNS = ir.DiscoverStatic, []ir.HostPort{{Host: ip, Port: r.Port}}, nil
}

// useDNS makes the upstream look up host in DNS, and reports whether that host is allowed.
func (r *resolver) useDNS(what, host string) bool {
	u := &r.backend.Upstream
	if u.Discovery != ir.DiscoverLogicalDNS {
		u.Discovery = ir.DiscoverDNS
	}
	u.Hosts = []ir.HostPort{{Host: host, Port: r.Port}}
	return r.allowed(what, host)
}

func (r *resolver) useEndpoints(namespace, service string, port ServicePort) {
	r.useEndpointSet(&ir.EndpointSet{
		Name:    ir.Name(r.w.Cluster(), namespace, service, strconv.FormatUint(uint64(port.Port), 10)),
		Cluster: r.w.Cluster(), Namespace: namespace, Service: service, PortName: port.Name, Port: port.Port,
	})
}

// useEndpointSet makes the upstream take its addresses from a set of endpoints in the live data.
func (r *resolver) useEndpointSet(set *ir.EndpointSet) {
	set.Addresses = addresses(r.w)
	r.backend.Endpoints = set
	u := &r.backend.Upstream
	u.Discovery, u.Endpoints, u.DNS = ir.DiscoverEndpoints, set.Name, nil
}
