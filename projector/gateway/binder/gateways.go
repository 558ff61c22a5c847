package binder

import (
	"fmt"
	"slices"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile/objects"
	"github.com/chancery-dev/chancery/projector/gateway"
	"github.com/chancery-dev/chancery/projector/internal/report"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/tenancy"
)

// parent is what routes know of a Gateway. It does not change with Secrets or with the owner of a port.
type parent struct {
	ours      bool
	listeners []gateway.Listener
}

// resolvedGateway is a Gateway of this installation with its references resolved.
type resolvedGateway struct {
	first          ledger.Position
	class          string
	accepted       bool
	infrastructure gateway.Infrastructure
	ports          []uint32
	listeners      []listener
}

// listener is a listener with its references resolved.
type listener struct {
	gateway.Listener
	ready   bool // it is served if its Gateway gets the port
	secrets []ir.SecretRef
}

// portKey is a port that a Gateway wants.
type portKey struct {
	port    uint32 // of the Envoys
	public  uint32 // of its listeners
	gateway ledger.ObjectKey
}

func (b *Binder) readClass(k ledger.ObjectKey, u routing.Unit) {
	found, ok := findingsOf(u)
	b.report(k, found...)
	b.classes.Put(k, ok)
}

func (b *Binder) readGateway(k ledger.ObjectKey, u routing.Unit) {
	g := u.Resource.(*gateway.Gateway)
	class := keyIn(k.Cluster, "GatewayClass", "", g.Class)
	classAccepted, ours := b.classes.Get(class)
	if !ours {
		b.parents.Put(k, parent{})
		b.stages.Reports.Set(k, report.Ignored(fmt.Sprintf("the gateway class %.100s is another controller's, or has no GatewayClass", g.Class)))
		return
	}
	b.parents.Put(k, parent{ours: true, listeners: g.Listeners})
	found, ok := findingsOf(u)
	if !classAccepted {
		f := gateway.Errorf(projector.CodeNotAccepted, "spec.gatewayClassName", "GatewayClass %s is not accepted, so the Gateway is not served", g.Class)
		f.Other = &class
		found = append(found, gateway.WithCondition(f, gatewayv1.GatewayConditionAccepted, gatewayv1.GatewayReasonInvalidParameters))
	}
	if f := b.checkAddresses(k, g.Infrastructure); f != nil {
		found, ok = append(found, *f), false
	}
	b.report(k, found...)

	// A Gateway that is refused keeps its ports, so that a mistake does not give its requests to somebody else.
	out := &resolvedGateway{first: u.FirstPosition, class: g.Class, accepted: ok && classAccepted, infrastructure: g.Infrastructure, ports: g.Ports()}
	for _, in := range g.Listeners {
		l := listener{Listener: in, ready: ok && classAccepted && in.Accepted}
		if l.ready && b.stages.Tenants.Trespasses(partOf(k, l.Field), l.Hostname, "") {
			l.ready = false
		}
		if l.ready && l.TLS {
			var problems []projector.Finding
			l.secrets, problems = certificates(b.stages.Objects.For(&u), &in)
			l.ready = len(l.secrets) > 0
			b.report(k, problems...)
		}
		out.listeners = append(out.listeners, l)
	}
	b.stages.Tenants.ChargePorts(u, len(out.ports), len(out.listeners))
	b.gateways.Put(k, out)
}

// certificates returns the usable certificates of a listener: the first for each type of key.
func certificates(v objects.View, l *gateway.Listener) (secrets []ir.SecretRef, found []projector.Finding) {
	by := routing.Referrer{Group: gateway.APIGroup, Kind: "Gateway", Namespace: v.Namespace()}
	var algorithms []string
	for _, ref := range l.Certificates {
		if f := checkCertificate(v, by, ref); f != nil {
			found = append(found, *f)
			if f.Severity == projector.Error {
				continue
			}
		}
		secret, _ := v.Secret(ref.Namespace, ref.Name)
		if slices.Contains(algorithms, secret.KeyAlgorithm) {
			found = append(found, projector.Finding{
				Code: projector.CodeHostTLS, Severity: projector.Warning, Path: ref.Field,
				Message: "is not used, because an earlier certificate has the same type of key; give its hostnames a listener of their own",
			})
			continue
		}
		algorithms = append(algorithms, secret.KeyAlgorithm)
		need := routing.SecretNeed(v.Cluster(), ref.Namespace, ref.Name, ir.UseCertificate)
		if l.Hostname != gateway.AnyHostname {
			need.Hosts = []string{l.Hostname}
		}
		secrets = append(secrets, need)
	}
	return secrets, found
}

// checkCertificate is routing.CheckCertificate with the conditions of a listener.
func checkCertificate(v objects.View, by routing.Referrer, ref gateway.Reference) *projector.Finding {
	f := new(gateway.Errorf(projector.CodeBadSecret, ref.Field, "a certificate must be in a Secret of the core group"))
	if ref.Group == "" && ref.Kind == "Secret" {
		f = routing.CheckCertificate(v, by, ref.Field, ref.Namespace, ref.Name)
	}
	if f == nil || f.Severity != projector.Error {
		return f
	}
	reason := gatewayv1.ListenerReasonInvalidCertificateRef
	if f.Code == projector.CodeNotGranted {
		reason = gatewayv1.ListenerReasonRefNotPermitted
	}
	return new(gateway.WithCondition(*f, gatewayv1.ListenerConditionResolvedRefs, reason))
}

func (b *Binder) claimPorts(k ledger.ObjectKey, g *resolvedGateway) {
	key := routing.KeyOf(k)
	if b.stages.Tenants.Exceeds(key) {
		return
	}
	for _, port := range g.ports {
		target, ok := b.target(k, port, false)
		if !ok {
			continue
		}
		claim := b.stages.Tenants.PortClaim(key, g.first, routing.ListenerClaim(port))
		if reserved, owner, _ := b.reservation(target); owner == k && b.hasServices(k.Cluster) {
			claim = reserved
		}
		b.claims.Put(portKey{target, port, k}, claim)
	}
}

func (b *Binder) describeService(k ledger.ObjectKey) {
	g, _ := b.gateways.Get(k)
	if !g.accepted || b.stages.Tenants.Exceeds(routing.KeyOf(k)) {
		return
	}
	var ports []gateway.Port
	for _, port := range g.ports {
		ports = append(ports, gateway.Port{Number: port})
	}
	b.requestService(k, g.first, g.class, g.infrastructure, ports)
}

// OldestClaim returns the oldest claim of a Gateway to a port. ok is false if there is none.
func (b *Binder) OldestClaim(port uint32) (claim tenancy.PortClaim, ok bool) {
	if claim, _, ok = b.reservation(port); ok {
		return claim, true
	}
	claims := b.claimsTo.Bucket(port)
	if len(claims) == 0 {
		return claim, false
	}
	return claims[0].Value, true
}
