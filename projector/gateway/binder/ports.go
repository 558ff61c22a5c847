package binder

import (
	"fmt"
	"net/netip"
	"slices"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile/bound"
	"github.com/chancery-dev/chancery/projector/gateway"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/tenancy"
)

// manager is the name of a socket's only connection manager.
const manager = "gateway"

// openKey is a listener that is served. It includes the port, because each port has a node of its own.
type openKey struct {
	port     uint32
	listener routing.UnitKey
}

// bindPort gives a port to the Gateway with the oldest claim, unless the other binder has it.
func (b *Binder) bindPort(port uint32) {
	claims := b.claimsTo.Bucket(port)
	holder, taken := b.neighbour.PortHolder(port)
	if oldest, _ := b.OldestClaim(port); !taken && oldest != claims[0].Value {
		holder = oldest.By // a TargetPort keeps it
	} else if !taken {
		b.openPort(claims[0].Key.gateway, claims[0].Key.public, port)
		holder, claims = oldest.By, claims[1:]
	}
	for _, loser := range claims {
		for _, l := range b.listenersOn(loser.Key.gateway, loser.Key.public) {
			f := tenancy.PortTaken(l.Field+".port", port, holder)
			b.report(loser.Key.gateway, gateway.WithCondition(f, gatewayv1.ListenerConditionAccepted, gatewayv1.ListenerReasonPortUnavailable))
		}
	}
}

func (b *Binder) listenersOn(k ledger.ObjectKey, port uint32) []listener {
	g, _ := b.gateways.Get(k)
	return slices.DeleteFunc(slices.Clone(g.listeners), func(l listener) bool { return l.Port != port })
}

// openPort puts the socket and the chains of a Gateway's port. A listener that is not served keeps its hostname, so
// that its requests do not go to the routes of a wider one.
func (b *Binder) openPort(k ledger.ObjectKey, port, target uint32) {
	listeners := b.listenersOn(k, port)
	i := slices.IndexFunc(listeners, func(l listener) bool { return l.ready })
	if i < 0 {
		return
	}
	secure := listeners[i].TLS // listeners with different protocols conflict, and are not ready
	socket := routing.Bound{Address: b.stages.Tenants.Settings().BindAddress, Port: target}
	owners := []bound.Owner{incr.Intern(routing.KeyOf(k))}
	b.putSocket(socket, secure, owners)
	if !secure {
		b.stages.Out.PutChain(bound.Cleartext(socket), bound.Chain{Manager: manager, Owners: owners}, nil)
	}

	for _, l := range listeners {
		if !l.ready {
			continue
		}
		chain := bound.Cleartext(socket)
		if secure {
			chain = bound.ChainKey{Socket: chain.Socket, TLS: true, ServerName: l.Hostname}
			b.stages.Out.PutChain(chain, secureChain(&l, listeners, owners), l.secrets)
		}
		b.open.Put(openKey{port, partOf(k, l.Field)}, struct{}{})
		b.hosts.Put(chain.Host(l.Hostname), partOf(k, l.Field))
	}
	for _, l := range listeners {
		if host := bound.Cleartext(socket).Host(l.Hostname); !secure && !b.hosts.Written(host) {
			b.hosts.Put(host, partOf(k, l.Field))
		}
	}
	if b.neighbour.Restricts(k.Cluster) {
		b.report(k, projector.Finding{
			Code: projector.CodeUnprotected, Severity: projector.Warning, Path: "spec.listeners",
			Message: fmt.Sprintf("the cluster has an AuthService or address lists in its Module, and requests to port %d do not pass them", port),
		})
	}
}

// putSocket puts a socket. Its settings depend on no object, because Envoy ends the connections of a chain that changes.
func (b *Binder) putSocket(socket routing.Bound, secure bool, owners []bound.Owner) {
	http := b.http
	http.StatsPrefix = (&routing.Listener{HTTP: true, TLS: secure}).StatsPrefix()
	http.Filters = []ir.Filter{{Name: "cors"}}
	address, _ := netip.ParseAddr(socket.Address) // an invalid one cannot be written
	b.stages.Out.PutSocket(socket, bound.Socket{
		DualStack: address == netip.IPv6Unspecified(), InspectTLS: secure, Managers: map[string]*ir.HTTP{manager: &http}, Owners: owners,
		Idle: gateway.Errorf(projector.CodeInternal, "spec.listeners", "no listener of port %d could be written; please report it with the object", socket.Port),
	})
}

// secureChain returns the chain of an HTTPS listener. It answers 421 for the hostnames of narrower listeners on its port.
func secureChain(l *listener, onPort []listener, owners []bound.Owner) bound.Chain {
	chain := bound.Chain{TLS: &ir.ServerTLS{ALPN: []string{"h2", "http/1.1"}}, Manager: manager, Owners: owners}
	for _, s := range l.secrets {
		chain.TLS.Certificates = append(chain.TLS.Certificates, s.Name)
	}
	for _, other := range onPort {
		if other.Hostname != l.Hostname && routing.Within(other.Hostname, l.Hostname) {
			chain.Elsewhere = append(chain.Elsewhere, other.Hostname)
		}
	}
	slices.Sort(chain.Elsewhere)
	chain.Elsewhere = slices.Compact(chain.Elsewhere)
	return chain
}
