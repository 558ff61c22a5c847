package binder

import (
	"fmt"
	"slices"
	"strings"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile/objects"
	"github.com/chancery-dev/chancery/projector/gateway"
	"github.com/chancery-dev/chancery/projector/internal/report"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

// backends resolves the backends of one version of a route.
type backends struct {
	binder   *Binder
	view     objects.View
	route    ledger.ObjectKey
	resolved map[gateway.Reference]*routing.Backend // nil for one that cannot be used
	used     []*routing.Backend                     // each upstream once
	found    []projector.Finding
}

// shares returns a route for each target of a rule that gets requests. Envoy draws one random number for a request,
// so the fractions are cumulative, and the last route takes the rest. Unlike weighted upstreams, this lets
// a share answer 500 and have filters of its own.
func (bs *backends) shares(r *gateway.Rule) (routes []ir.Route) {
	const million = 1_000_000
	var total, sum uint64
	for _, t := range r.Targets {
		total += uint64(t.Weight)
	}
	for i := range r.Targets {
		t := &r.Targets[i]
		share := bs.share(t, r) // also without a weight: it has findings, and its upstream is ready for a later one
		if t.Weight == 0 {
			continue
		}
		sum += uint64(t.Weight)
		if sum < total {
			share.Match.Fraction = &ir.Fraction{Percent: uint32(sum * million / total), PerMillion: true}
		}
		routes = append(routes, share)
	}
	if total == 0 {
		routes = append(routes, bs.share(&gateway.Target{}, r))
	}
	return routes
}

// share returns the route of a target, without a match.
func (bs *backends) share(t *gateway.Target, r *gateway.Rule) ir.Route {
	k := bs.route
	out := ir.Route{
		Name: ir.Name(string(k.Cluster), k.Namespace, k.Name, r.ID), Metadata: routing.KeyOf(k).Source(), // answers are counted by name
		AddResponseHeaders: t.Response.Add, DelResponseHeaders: t.Response.Remove, CORS: t.CORS,
	}
	var backend *routing.Backend
	if t.Backend != nil {
		backend = bs.resolve(*t.Backend)
	}
	switch {
	case t.Redirect != nil:
		out.Action.Redirect = t.Redirect
		return out
	case backend == nil:
		out.Action.Direct = &ir.Direct{Status: 500}
		return out
	}
	out.Action.Forward = []ir.Weighted{{Upstream: backend.Upstream.Name}}
	out.AddRequestHeaders, out.DelRequestHeaders = t.Request.Add, t.Request.Remove
	out.Rewrite, out.Timeout, out.Retry = t.Rewrite, new(r.Timeout), backend.Retry()
	if !backend.Upstream.HTTP2 {
		out.Upgrades = []ir.Upgrade{{Protocol: "websocket"}}
	}
	for _, m := range t.Mirrors {
		if to := bs.resolve(m.Backend); to != nil {
			out.Mirrors = append(out.Mirrors, ir.Mirror{Upstream: to.Upstream.Name, Percent: m.Numerator, Denominator: m.Denominator})
		}
	}
	return out
}

// resolve returns the backend that a reference names, or nil if it cannot be used.
func (bs *backends) resolve(ref gateway.Reference) *routing.Backend {
	backend, known := bs.resolved[ref]
	if known {
		return backend
	}
	service, refusal := bs.service(ref)
	if refusal == nil {
		backend = bs.upstream(ref, service)
	} else {
		bs.found = append(bs.found, *refusal)
	}
	bs.resolved[ref] = backend
	if backend != nil && !slices.ContainsFunc(bs.used, func(n *routing.Backend) bool { return n.Upstream.Name == backend.Upstream.Name }) {
		bs.used = append(bs.used, backend)
	}
	return backend
}

// The values of appProtocol that are not HTTP/1.1 in cleartext.
var (
	http2Protocols = []string{"kubernetes.io/h2c", "h2c", "http2", "grpc"}
	tlsProtocols   = []string{"kubernetes.io/wss", "wss", "https", "grpcs"}
)

// service returns the Service of a reference, or the finding that says why it cannot be used. The Service is nil if
// only other clusters may have it.
func (bs *backends) service(ref gateway.Reference) (*routing.Service, *projector.Finding) {
	refuse := func(severity projector.Severity, code projector.Code, reason gatewayv1.RouteConditionReason, why string) *projector.Finding {
		consequence := "its share of the requests is answered 500"
		if strings.HasSuffix(ref.Field, ".requestMirror.backendRef") {
			consequence = "no requests are mirrored to it"
		}
		f := projector.Finding{Code: code, Severity: severity, Path: ref.Field, Message: consequence + ": " + why}
		return new(gateway.WithCondition(f, gatewayv1.RouteConditionResolvedRefs, reason))
	}
	if ref.Group != "" || ref.Kind != "Service" {
		return nil, refuse(projector.Error, projector.CodeBackendRef, gatewayv1.RouteReasonInvalidKind, "this version supports only Services as backends")
	}
	v, name := bs.view, "Service "+ref.Namespace+"/"+ref.Name
	by := routing.Referrer{Group: gateway.APIGroup, Kind: bs.route.Kind, Namespace: bs.route.Namespace}
	if ref.Namespace != by.Namespace && !v.HasGrant(by, ref.Kind, ref.Namespace, ref.Name) {
		why := fmt.Sprintf("%s belongs to another namespace, which can allow its use by applying: %s", name, by.Grant(ref.Kind, ref.Namespace, ref.Name))
		return nil, refuse(projector.Error, projector.CodeNotGranted, gatewayv1.RouteReasonRefNotPermitted, why)
	}
	if bs.binder.wantsTLS(bs.route.Cluster, ref) {
		why := name + " has a BackendTLSPolicy, and this version cannot call backends with TLS"
		return nil, refuse(projector.Error, projector.CodeBackendRef, gatewayv1.RouteReasonUnsupportedProtocol, why)
	}

	s, exists := v.Service(ref.Namespace, ref.Name)
	switch {
	case !exists && routing.Federated(v) && v.Settings().Shares(bs.route.Cluster, ref.Namespace):
		return nil, nil
	case !exists:
		why := fmt.Sprintf("there is no %s in cluster %s; create it or correct the name", name, v.Cluster())
		return nil, refuse(projector.Warning, projector.CodeNoService, gatewayv1.RouteReasonBackendNotFound, why)
	case s.Type == "ExternalName":
		why := name + " has the type ExternalName, which could lead to another namespace without its grant"
		return nil, refuse(projector.Error, projector.CodeBackendRef, gatewayv1.RouteReasonInvalidKind, why)
	case !s.Has(ref.Port):
		return nil, refuse(projector.Warning, projector.CodeNoPort, gatewayv1.RouteReasonBackendNotFound, fmt.Sprintf("%s has no port %d", name, ref.Port))
	case slices.Contains(tlsProtocols, appProtocol(s, ref.Port)):
		why := fmt.Sprintf("port %d of %s has the appProtocol %s, and this version cannot call backends with TLS", ref.Port, name, appProtocol(s, ref.Port))
		return nil, refuse(projector.Error, projector.CodeBackendRef, gatewayv1.RouteReasonUnsupportedProtocol, why)
	}
	return s, nil
}

func appProtocol(s *routing.Service, number uint32) string {
	port, _ := s.Port(number)
	return strings.ToLower(port.AppProtocol)
}

// upstream returns the backend for a port of a Service, or nil if upstreams may not have its address.
func (bs *backends) upstream(ref gateway.Reference, s *routing.Service) *routing.Backend {
	to := routing.Destination{Host: ref.Name + "." + ref.Namespace, Port: ref.Port, From: bs.route.Namespace, Path: ref.Field, Text: ref.Name}
	// At the address of a Service, all requests on one connection would go to one pod.
	to.Endpoints = s == nil || s.SelectsPods && s.ClusterIP != ""
	n := &routing.Backend{Upstream: ir.Upstream{Connect: routing.DefaultConnect, DNS: &ir.DNS{V4: true}}}
	n.Upstream.HTTP2 = s != nil && slices.Contains(http2Protocols, appProtocol(s, ref.Port))
	found, ok := n.Resolve(bs.view, to)
	bs.found = append(bs.found, found...)
	if !ok {
		return nil
	}
	n.AssignOwner(bs.view, to.Host, bs.route.Namespace)
	return n
}

// wantsTLS reports whether a BackendTLSPolicy may be meant for a Service.
func (b *Binder) wantsTLS(cluster ledger.ClusterName, service gateway.Reference) bool {
	for _, e := range b.policiesIn.Bucket(projector.Place{Cluster: cluster, Namespace: service.Namespace}) {
		if e.Value.Resource.(*gateway.TLSPolicy).Covers(service.Name) {
			return true
		}
	}
	return false
}

// reportPolicy reports a BackendTLSPolicy. In a cluster that may have Gateways of this installation it is not
// ignored, because it closes backends.
func (b *Binder) reportPolicy(k ledger.ObjectKey, _ routing.Unit) {
	if b.classesIn.Empty(k.Cluster) {
		b.stages.Reports.Set(k, report.Ignored("its cluster has no GatewayClass of this installation"))
		return
	}
	b.report(k, projector.Finding{
		Code: projector.CodeNotServed, Severity: projector.Warning,
		Message: "this version cannot call backends with TLS, so HTTPRoutes on its Gateways answer 500 for the Services that the policy names",
	})
}
