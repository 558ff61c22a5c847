package gateways

import (
	"slices"
	"strings"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile/objects"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/gateway"
	"github.com/chancery-dev/chancery/projector/read/policy"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// dialling holds the settings of a listener that affect how its routes connect to backends.
type dialling struct {
	identity    identity
	passthrough bool // the client's TLS reaches the backend, so no BackendTLSPolicy applies
}

// backends resolves the backendRefs of one version of a route into upstreams, and collects the findings on them.
type backends struct {
	binder *Binder
	view   objects.View
	route  ledger.ObjectKey
	notes  *gateway.Notes
	work   *incr.Meter

	dialling dialling                        // of the variant that is being resolved
	settings policy.RouteSettings            // of the rule that is being resolved
	used     []*routing.Backend              // each upstream once
	policies map[ledger.ObjectKey]bool       // that name one of the backends
	resolved map[backendKey]*routing.Backend // nil for one that cannot be used
	// anchorBytes is the size of the trust anchors in used.
	anchorBytes int
}

// backendKey is the key under which a resolved backend is cached. It has everything that the result depends on.
type backendKey struct {
	ref      gateway.Reference
	call     callOptions
	dialling dialling
}

// share is the part of a rule's traffic that goes to one of its backendRefs.
type share struct {
	// route is for requests, and has no match but for the fraction.
	route *ir.Route
	// weight and backend are for connections and datagrams. backend is nil if the target is invalid.
	weight  uint32
	backend *routing.Backend
}

// callOptions has the settings of a rule that affect the upstream of its backend, such as gRPC or retries.
type callOptions struct {
	grpc       bool
	retried    bool
	mirror     bool
	sticky     bool
	external   bool // it may be a Service of type ExternalName
	weightless bool // it gets no traffic
}

// shares returns a share for each target of a rule that gets traffic. Envoy draws one random number for a request,
// so the fractions are cumulative, and the last route takes the rest. Unlike weighted upstreams, this lets
// a share answer 500 and have filters of its own.
func (bs *backends) shares(r *gateway.Rule) (shares []share) {
	const million = 1_000_000
	var total, sum uint64
	for _, t := range r.Targets {
		total += uint64(t.Weight)
	}
	for i := range r.Targets {
		t := &r.Targets[i]
		s := bs.share(t, r) // also without a weight: it has findings, and its upstream is ready for a later one
		if t.Weight == 0 {
			continue
		}
		sum += uint64(t.Weight)
		if sum < total && s.route != nil {
			s.route.Match.Fraction = &ir.Fraction{Percent: uint32(sum * million / total), PerMillion: true}
		}
		shares = append(shares, s)
	}
	if total == 0 {
		shares = append(shares, bs.share(&gateway.Target{Weight: 1}, r))
	}
	return shares
}

func (bs *backends) share(t *gateway.Target, r *gateway.Rule) share {
	var backend *routing.Backend
	if t.Backend != nil {
		backend = bs.resolve(*t.Backend, callOptions{
			grpc: bs.route.Kind == "GRPCRoute", retried: r.Retry != nil || bs.settings.Retry != nil, sticky: r.Session != nil,
			external: bs.settings.ExternalNames != nil && *bs.settings.ExternalNames, weightless: t.Weight == 0,
		})
	}
	if !gateway.RoutesRequests(bs.route.Kind) {
		return share{weight: t.Weight, backend: backend}
	}
	return share{route: bs.routeTo(backend, t, r)}
}

// routeTo returns the Envoy route, without a match, for one target of a rule. It forwards to backend, or redirects; if the
// target is closed or invalid, it answers with an error. backend is nil if the target has no valid one.
func (bs *backends) routeTo(backend *routing.Backend, t *gateway.Target, r *gateway.Rule) *ir.Route {
	k, grpc := bs.route, bs.route.Kind == "GRPCRoute"
	out := &ir.Route{
		Name: ir.Name(string(k.Cluster), k.Namespace, k.Name) + "/" + r.ID, Metadata: routing.KeyOf(k).Source(), // answers are counted by name
		AddResponseHeaders: t.Response.Add, DelResponseHeaders: t.Response.Remove, CORS: t.CORS,
	}
	if t.Closed {
		return &routing.CloseAll.Routes(out)[0]
	}
	valid := backend != nil || t.Redirect != nil
	if t.Auth != nil {
		if service := bs.resolve(t.Auth.Backend, callOptions{grpc: t.Auth.Config.GRPC}); service == nil {
			valid = false
		} else {
			out.Auth = new(t.Auth.Config)
			out.Auth.Upstream = service.Upstream.Name
			out.AddBeforeAuth, out.DelBeforeAuth = t.Auth.Before.Add, t.Auth.Before.Remove
		}
	}
	switch {
	case !valid && grpc:
		out.Action.Direct = &ir.Direct{Status: 503} // Envoy makes it UNAVAILABLE
		return out
	case !valid:
		out.Action.Direct = &ir.Direct{Status: 500}
		return out
	case t.Redirect != nil:
		out.Action.Redirect = t.Redirect
		return out
	}
	out.Action.Forward = []ir.Weighted{{Upstream: backend.Upstream.Name}}
	out.AddRequestHeaders, out.DelRequestHeaders = t.Request.Add, t.Request.Remove
	out.Rewrite, out.Retry = t.Rewrite, r.Retry
	out.Timeout, out.IdleTimeout = new(r.Timeout), new(r.Idle)
	if r.Retry == nil {
		out.Retry = backend.Retry()
	}
	out.Hash = backend.Hash
	if r.Session != nil {
		out.Hash = []ir.Hash{{Cookie: r.Session}}
	}
	if !backend.Upstream.HTTP2 {
		out.Upgrades = []ir.Upgrade{{Protocol: "websocket"}}
	}
	for _, m := range t.Mirrors {
		if to := bs.resolve(m.Backend, callOptions{grpc: grpc, mirror: true}); to != nil {
			out.Mirrors = append(out.Mirrors, mirrorTo(to.Upstream.Name, m, len(r.Targets) > 1))
		}
	}
	return out
}

// mirrorTo returns the settings that mirror a target's requests to an upstream. weighted means the rule has other targets.
func mirrorTo(upstream string, m gateway.Mirror, weighted bool) ir.Mirror {
	out := ir.Mirror{Upstream: upstream, Percent: m.Numerator, Denominator: m.Denominator, KeepHost: true, DelHeaders: m.Omit}
	if weighted && m.Denominator != 100 && m.Numerator > 0 {
		// Envoy chooses the target and the mirrors by one random number. If both took it modulo a million, only the
		// requests of the first targets would be mirrored.
		const fewer = 10_000
		out.Percent, out.Denominator = uint32(max(1, uint64(m.Numerator)*fewer/uint64(m.Denominator))), fewer
	}
	return out
}

// refusal says why a backend cannot be used.
type refusal struct {
	code   projector.Code
	reason gatewayv1.RouteConditionReason
	why    message.Text
}

func refusalf(code projector.Code, reason gatewayv1.RouteConditionReason, format string, args ...any) *refusal {
	return &refusal{code, reason, message.Sprintf(format, args...)}
}

// resolve returns the backend that a reference names. If it cannot be used, resolve notes why and returns nil.
func (bs *backends) resolve(ref gateway.Reference, c callOptions) *routing.Backend {
	bs.work.Spend(1)
	key := backendKey{ref, c, bs.dialling}
	if backend, known := bs.resolved[key]; known {
		return backend
	}
	backend, refused := bs.backend(ref, c)
	if refused != nil {
		consequence := "its share of the traffic is " + gateway.Refusal(bs.route.Kind)
		if c.mirror {
			consequence = "no requests are mirrored to it"
		}
		f := gateway.Errorf(refused.code, ref.Field, "%s: %s", consequence, refused.why)
		f.Refuses = !c.mirror && !c.weightless
		if refused.reason == gatewayv1.RouteReasonBackendNotFound { // it may be about to be created
			f.Severity = projector.Warning
		}
		if refused.code == projector.CodeNoService && !c.mirror {
			f.WaitsFor = ref.Kind + " " + ref.Namespace + "/" + ref.Name
		}
		gateway.Fail(bs.notes, f, gatewayv1.RouteConditionResolvedRefs, refused.reason)
	}
	if backend != nil {
		backend = bs.intern(backend)
	}
	bs.resolved[key] = backend
	return backend
}

// intern returns the backend in bs.used with the same upstream as n. If there is none, it adds and returns n.
func (bs *backends) intern(n *routing.Backend) *routing.Backend {
	if i := slices.IndexFunc(bs.used, func(o *routing.Backend) bool { return o.Upstream.Name == n.Upstream.Name }); i >= 0 {
		return bs.used[i]
	}
	bs.used = append(bs.used, n)
	if tls := n.Upstream.TLS; tls != nil {
		for _, pem := range tls.Anchors {
			bs.anchorBytes += len(pem)
		}
	}
	return n
}

// The values of appProtocol that are not HTTP/1.1 in cleartext.
var (
	http2Protocols = []string{"kubernetes.io/h2c", "h2c", "http2", "grpc", "grpcs"}
	tlsProtocols   = []string{"kubernetes.io/wss", "wss", "https", "grpcs"}
)

// concurrentRetries is how many requests to a backend may be retried at a time. Envoy's default is 3.
const concurrentRetries = 128

// backend builds the backend for a reference, or returns why it cannot be used. Both results are nil if the backend's
// address is forbidden for upstreams; that finding has then been noted.
func (bs *backends) backend(ref gateway.Reference, c callOptions) (*routing.Backend, *refusal) {
	s, refused := bs.service(ref, c.external)
	if refused != nil {
		return nil, refused
	}
	var port *routing.ServicePort
	var appProtocol string
	if s != nil {
		p, _ := s.Port(ref.Port)
		port, appProtocol = &p, strings.ToLower(p.AppProtocol)
	}
	to := routing.Destination{Host: ref.Name + "." + ref.Namespace, Port: ref.Port, From: bs.route.Namespace, Path: ref.Field, Text: ref.Name}
	// At the address of a Service, all requests on one connection would go to one pod.
	to.Endpoints = s == nil || s.SelectsPods && s.ClusterIP != ""
	to.Sticky, to.Absolute = c.sticky, true
	n := &routing.Backend{Upstream: ir.Upstream{Connect: routing.DefaultConnect, DNS: &ir.DNS{V4: true}}, UDP: bs.route.Kind == "UDPRoute"}
	requests := gateway.RoutesRequests(bs.route.Kind)
	n.Upstream.HTTP2 = requests && (c.grpc || slices.Contains(http2Protocols, appProtocol))
	if c.retried {
		n.Upstream.Breakers = []ir.Breaker{{Retries: new(uint32(concurrentRetries))}}
	}
	if !n.UDP && !bs.dialling.passthrough {
		if refused := bs.applyTLSPolicy(n, &to, ref, port); refused != nil {
			return nil, refused
		}
	}
	if requests && n.Upstream.TLS == nil && slices.Contains(tlsProtocols, appProtocol) {
		return nil, refusalf(projector.CodeBackendRef, gatewayv1.RouteReasonUnsupportedProtocol,
			"port %d of %s %s/%s has the appProtocol %s; give it a BackendTLSPolicy", ref.Port, ref.Kind, ref.Namespace, ref.Name, appProtocol)
	}
	if !requests { // its circuit breakers are lower than those of an upstream for requests
		to.Tag += bs.route.Kind
	}
	if ref.Kind == "ServiceImport" {
		to.Host += ".svc.clusterset.local"
	}
	found, ok := n.Resolve(withService{bs.view, s}, to)
	bs.notes.Add(found...)
	if !ok {
		return nil, nil
	}
	n.AssignOwner(bs.view, to.Host, bs.route.Namespace)
	return n, nil
}

// withService is a View whose Service method always returns one given Service, reduced to the ports of one protocol.
type withService struct {
	objects.View
	service *routing.Service
}

func (w withService) Service(string, string) (*routing.Service, bool) {
	return w.service, w.service != nil
}

// service returns the Service or ServiceImport that ref names, with the ports of the route's protocol, or why it cannot be
// used. Both are nil for a shared Service that only other clusters have. external allows the type ExternalName.
func (bs *backends) service(ref gateway.Reference, external bool) (*routing.Service, *refusal) {
	v, udp := bs.view, bs.route.Kind == "UDPRoute"
	if !ref.IsBackend() || udp && !ref.Is("Service") {
		return nil, refusalf(projector.CodeBackendRef, gatewayv1.RouteReasonInvalidKind, "a backend must be a Service, or without UDP a ServiceImport")
	}
	if why := checkGrant(v, bs.route.Kind, ref); why != "" {
		return nil, &refusal{projector.CodeNotGranted, gatewayv1.RouteReasonRefNotPermitted, why}
	}
	lookUp, name := v.Service, ref.Kind+" "+ref.Namespace+"/"+ref.Name
	if !ref.Is("Service") {
		lookUp = v.Import
	}
	s, exists := lookUp(ref.Namespace, ref.Name)
	shared := ref.Is("Service") && routing.Federated(v) && v.Settings().Shares(bs.route.Cluster, ref.Namespace)
	switch {
	case !exists && shared && !udp && v.FleetHasService(ref.Namespace, ref.Name):
		return nil, nil
	case !exists:
		return nil, refusalf(projector.CodeNoService, gatewayv1.RouteReasonBackendNotFound,
			"there is no %s in cluster %s; create it or correct the name", name, v.Cluster())
	case s.Type == "ExternalName" && !external:
		return nil, refusalf(projector.CodeBackendRef, gatewayv1.RouteReasonInvalidKind,
			"%s has the type ExternalName, which only the platform can allow, by allowExternalNames in a RoutePolicy", name)
	case s.Type == "ExternalName" && routing.InCluster(s.ExternalName, v.Settings().ClusterDomain):
		return nil, refusalf(projector.CodeBackendRef, gatewayv1.RouteReasonRefNotPermitted,
			"the externalName of %s is a name within the cluster; refer to that Service itself, with its grant", name)
	case s.Type == "ExternalName" && routing.IsIP(routing.CanonicalHost(s.ExternalName)):
		return nil, refusalf(projector.CodeBackendRef, gatewayv1.RouteReasonRefNotPermitted,
			"the externalName of %s is an address, which may be that of another team's Service; use a hostname", name)
	}
	s, ok := s.Only(udp)
	if !ok || !s.Has(ref.Port) {
		protocol := gateway.TCP
		if udp {
			protocol = gateway.UDP
		}
		return nil, refusalf(projector.CodeNoPort, gatewayv1.RouteReasonBackendNotFound,
			"%s has no %s port %d; use a port of the Service, not its targetPort", name, protocol, ref.Port)
	}
	return s, nil
}

// applyTLSPolicy sets the TLS of n's upstream from its BackendTLSPolicy, if any, or returns why it cannot. port may be nil.
func (bs *backends) applyTLSPolicy(n *routing.Backend, to *routing.Destination, ref gateway.Reference, port *routing.ServicePort) *refusal {
	target := targetKey{projector.Place{Cluster: bs.route.Cluster, Namespace: ref.Namespace}, ref.Kind, ref.Name}
	winner, all := bs.binder.policyFor(target, port)
	for _, k := range all {
		bs.policies[k] = true
	}
	id := bs.dialling.identity
	switch {
	case winner == nil:
		return nil
	case winner.Value.tls == nil:
		return refusalf(projector.CodeBackendRef, gatewayv1.RouteReasonUnsupportedProtocol,
			"its BackendTLSPolicy %s/%s cannot be applied; see the findings of the policy", ref.Namespace, winner.Key.Name)
	case id.unusable:
		return refusalf(projector.CodeBackendRef, gatewayv1.RouteReasonUnsupportedProtocol,
			"it is called with TLS, and the client certificate of the Gateway cannot be used; see the findings of the Gateway")
	}
	tls := *winner.Value.tls
	if n.Upstream.HTTP2 {
		tls.ALPN = []string{"h2"}
	}
	if id != (identity{}) {
		need := routing.SecretNeed(bs.view.Cluster(), id.secret.Namespace, id.secret.Name, ir.UseCertificate)
		tls.Certificate, n.Secrets = need.Name, []ir.SecretRef{need}
	}
	// Only with a tag does the name of the upstream cover all its settings. The digest is empty for the system's anchors.
	n.Upstream.TLS, to.Tag = &tls, "anchors "+winner.Value.anchors.digest.String()
	return nil
}
