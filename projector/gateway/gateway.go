package gateway

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
)

// Gateway is a Gateway with its listeners. It is shared, and must not be modified.
type Gateway struct {
	Class          string
	Listeners      []Listener
	Infrastructure Infrastructure

	refused bool
	found   []projector.Finding
}

// Listener is one listener of a Gateway.
type Listener struct {
	Field    string // such as "spec.listeners[0]"
	Name     string
	Port     uint32
	Hostname string // exact, "*.suffix" or AnyHostname
	// HTTP means that the protocol is HTTP or HTTPS, and TLS that it is HTTPS.
	HTTP, TLS bool
	// Accepted means that the listener can be served if it gets its port and a certificate.
	Accepted     bool
	Certificates []Reference
	Routes       AllowedRoutes
}

// AllowedRoutes says which namespaces may attach HTTPRoutes to a listener. The zero value allows none.
type AllowedRoutes struct {
	selector labels.Selector
}

// Allows reports whether the routes of a namespace may attach. lookUp returns the labels of a Namespace, and is called
// only if they matter. While they are unknown, the namespace is selected only by its name.
func (a AllowedRoutes) Allows(namespace string, lookUp func(string) (map[string]string, bool)) bool {
	if a.selector == nil {
		return false
	}
	if len(a.labels()) == 0 {
		return a.selector.Matches(labels.Set{nameLabel: namespace})
	}
	set, known := lookUp(namespace)
	return known && a.selector.Matches(labels.Set(set))
}

// labels returns the keys of the labels that are compared, apart from the name.
func (a AllowedRoutes) labels() (keys []string) {
	if a.selector == nil {
		return nil
	}
	requirements, _ := a.selector.Requirements()
	for _, r := range requirements {
		if r.Key() != nameLabel {
			keys = append(keys, r.Key())
		}
	}
	return keys
}

// decodeGateway returns an error for what an API server would refuse. The Gateway then has what is legible.
func decodeGateway(o *projector.Object) (*Gateway, error) {
	var spec gatewayv1.GatewaySpec
	_, unknown, err := parse(o, &spec)
	g := &Gateway{Class: string(spec.GatewayClassName)}
	malformed := tooMany("spec.listeners", spec.Listeners)
	if len(spec.Listeners) == 0 {
		malformed = faultf("spec.listeners", "is required")
	}
	for i := range spec.Listeners[:min(len(spec.Listeners), maxItems)] {
		field := fmt.Sprintf("spec.listeners[%d]", i)
		malformed = cmp.Or(malformed, g.addListener(field, o.Key.Namespace, &spec.Listeners[i]))
		l := &g.Listeners[i]
		if f := cmp.Or(unknown.take(field), checkTLS(l, &spec, &spec.Listeners[i])); f != nil && l.HTTP {
			g.refuseListener(l, f, gatewayv1.ListenerConditionAccepted, gatewayv1.ListenerReasonUnsupportedValue)
		}
	}
	g.refuseConflicts()
	g.readSettings(&spec, unknown.take("spec"))
	if err == nil && malformed != nil {
		err = fmt.Errorf("%s: %s", malformed.field, malformed.why)
	}
	return g, err
}

// addListener appends a listener. It returns a fault if the listener is malformed.
func (g *Gateway) addListener(field, namespace string, in *gatewayv1.Listener) *fault {
	l := Listener{Field: field, Name: string(in.Name), Port: uint32(in.Port), Hostname: AnyHostname, TLS: in.Protocol == gatewayv1.HTTPSProtocolType}
	l.HTTP = l.TLS || in.Protocol == gatewayv1.HTTPProtocolType
	l.Accepted = l.HTTP
	malformed := checkPort(field+".port", in.Port)
	if in.Hostname != nil {
		l.Hostname = string(*in.Hostname)
		malformed = cmp.Or(malformed, checkHostname(field+".hostname", l.Hostname))
	}
	if !isPreciseHostname(l.Name) || slices.ContainsFunc(g.Listeners, func(o Listener) bool { return o.Name == l.Name }) {
		malformed = cmp.Or(malformed, faultf(field+".name", "must be a name in lower case that no other listener has"))
	}
	if l.HTTP {
		malformed = cmp.Or(malformed, g.readAllowedRoutes(&l, namespace, valueOr(in.AllowedRoutes, gatewayv1.AllowedRoutes{})))
	} else {
		f := faultf(field+".protocol", "this version serves HTTP and HTTPS, not %.40q", in.Protocol)
		g.refuseListener(&l, f, gatewayv1.ListenerConditionAccepted, gatewayv1.ListenerReasonUnsupportedProtocol)
	}
	if in.TLS != nil && l.TLS {
		malformed = cmp.Or(malformed, tooMany(field+".tls.certificateRefs", in.TLS.CertificateRefs))
		for i, ref := range in.TLS.CertificateRefs {
			l.Certificates = append(l.Certificates, Reference{
				Field: fmt.Sprintf("%s.tls.certificateRefs[%d]", field, i), Group: string(valueOr(ref.Group, "")), Kind: string(valueOr(ref.Kind, "Secret")),
				Namespace: string(valueOr(ref.Namespace, gatewayv1.Namespace(namespace))), Name: string(ref.Name),
			})
		}
	}
	g.Listeners = append(g.Listeners, l)
	return malformed
}

// readAllowedRoutes sets l.Routes. It returns a fault if the field is malformed.
func (g *Gateway) readAllowedRoutes(l *Listener, namespace string, in gatewayv1.AllowedRoutes) *fault {
	field := l.Field + ".allowedRoutes"
	if f := tooMany(field+".kinds", in.Kinds); f != nil {
		return f
	}
	takesHTTPRoutes := len(in.Kinds) == 0
	for i, k := range in.Kinds {
		if valueOr(k.Group, APIGroup) == APIGroup && k.Kind == "HTTPRoute" {
			takesHTTPRoutes = true
			continue
		}
		f := unsupported(fmt.Sprintf("%s.kinds[%d]", field, i), "only HTTPRoutes attach")
		g.found = append(g.found, WithCondition(f, gatewayv1.ListenerConditionResolvedRefs, gatewayv1.ListenerReasonInvalidRouteKinds))
	}

	var selector labels.Selector
	namespaces := valueOr(in.Namespaces, gatewayv1.RouteNamespaces{})
	switch valueOr(namespaces.From, gatewayv1.NamespacesFromSame) {
	case gatewayv1.NamespacesFromSame:
		selector = labels.SelectorFromValidatedSet(labels.Set{nameLabel: namespace})
	case gatewayv1.NamespacesFromAll:
		selector = labels.Everything()
	case gatewayv1.NamespacesFromSelector:
		var err error
		selector, err = metav1.LabelSelectorAsSelector(namespaces.Selector)
		if err != nil || namespaces.Selector == nil {
			f := faultf(field+".namespaces.selector", "is missing, or has an invalid key, operator or value")
			g.refuseListener(l, f, gatewayv1.ListenerConditionAccepted, gatewayv1.ListenerReasonUnsupportedValue)
			return nil
		}
	case gatewayv1.NamespacesFromNone:
	default:
		return faultf(field+".namespaces.from", "must be Same, All or Selector")
	}
	if takesHTTPRoutes {
		l.Routes.selector = selector
	}
	return nil
}

// checkTLS returns a fault if a listener cannot have the TLS settings that it asks for.
func checkTLS(l *Listener, spec *gatewayv1.GatewaySpec, in *gatewayv1.Listener) *fault {
	field := l.Field + ".tls"
	switch {
	case !l.TLS && in.TLS != nil:
		return faultf(field, "needs the protocol HTTPS")
	case !l.TLS:
		return nil
	case len(l.Certificates) == 0:
		return faultf(field+".certificateRefs", "is required")
	case valueOr(in.TLS.Mode, gatewayv1.TLSModeTerminate) != gatewayv1.TLSModeTerminate:
		return faultf(field+".mode", "must be Terminate")
	case len(in.TLS.Options) > 0:
		return faultf(field+".options", "this version has no options, such as %.100q", slices.Min(slices.Collect(maps.Keys(in.TLS.Options))))
	case verifiesClients(spec, in.Port):
		return faultf("spec.tls.frontend", "this version cannot verify client certificates")
	}
	return nil
}

// verifiesClients reports whether a Gateway asks for client certificates on a port.
func verifiesClients(spec *gatewayv1.GatewaySpec, port int32) bool {
	if spec.TLS == nil || spec.TLS.Frontend == nil {
		return false
	}
	for _, p := range spec.TLS.Frontend.PerPort {
		if p.Port == port {
			return p.TLS.Validation != nil
		}
	}
	return spec.TLS.Frontend.Default.Validation != nil
}

// refuseConflicts refuses all listeners that cannot be told from another one. The specification lets none of them win.
func (g *Gateway) refuseConflicts() {
	for i := range g.Listeners {
		l := &g.Listeners[i]
		for j, other := range g.Listeners {
			bothHTTP := l.HTTP && other.HTTP
			if i == j || !bothHTTP || l.Port != other.Port {
				continue
			}
			if l.TLS != other.TLS {
				f := faultf(l.Field+".protocol", "listener %s has the same port with another protocol", other.Name)
				g.refuseListener(l, f, gatewayv1.ListenerConditionConflicted, gatewayv1.ListenerReasonProtocolConflict)
				break
			}
			if l.Hostname == other.Hostname {
				f := faultf(l.Field+".hostname", "listener %s has the same port and hostname", other.Name)
				g.refuseListener(l, f, gatewayv1.ListenerConditionConflicted, gatewayv1.ListenerReasonHostnameConflict)
				break
			}
		}
	}
}

func (g *Gateway) refuseListener(l *Listener, f *fault, condition gatewayv1.ListenerConditionType, reason gatewayv1.ListenerConditionReason) {
	l.Accepted = false
	g.found = append(g.found, WithCondition(Errorf(projector.CodeNotAccepted, f.field, "%s; listener %s is not served", f.why, l.Name), condition, reason))
}

// readSettings reads the fields beside the listeners. unknown is an unknown one, or nil.
func (g *Gateway) readSettings(spec *gatewayv1.GatewaySpec, unknown *fault) {
	refuse := func(f *fault, reason gatewayv1.GatewayConditionReason) {
		g.refused = true
		refusal := Errorf(projector.CodeNotAccepted, f.field, "%s, so the Gateway is not served; remove it", f.why)
		g.found = append(g.found, WithCondition(refusal, gatewayv1.GatewayConditionAccepted, reason))
	}
	infrastructure := valueOr(spec.Infrastructure, gatewayv1.GatewayInfrastructure{})
	if unknown != nil {
		refuse(unknown, gatewayv1.GatewayReasonInvalid)
	}
	var address *fault
	g.Infrastructure, address = readInfrastructure(spec)
	if address != nil {
		refuse(address, gatewayv1.GatewayReasonUnsupportedAddress)
	}
	if infrastructure.ParametersRef != nil {
		refuse(faultf("spec.infrastructure.parametersRef", "this version takes no parameters"), gatewayv1.GatewayReasonInvalidParameters)
	}
	if spec.TLS != nil && spec.TLS.Backend != nil {
		g.found = append(g.found, unsupported("spec.tls.backend", "no backend is called with TLS"))
	}
	if allowed := spec.AllowedListeners; allowed != nil && allowed.Namespaces != nil {
		if valueOr(allowed.Namespaces.From, gatewayv1.NamespacesFromNone) != gatewayv1.NamespacesFromNone {
			g.found = append(g.found, unsupported("spec.allowedListeners", "no ListenerSet attaches"))
		}
	}
	if spec.DefaultScope == gatewayv1.GatewayDefaultScopeAll {
		g.found = append(g.found, unsupported("spec.defaultScope", "only routes that name the Gateway attach"))
	}
}

// Read returns the Gateway itself. ok is false if it is not accepted.
func (g *Gateway) Read(routing.World, routing.Unit) (any, []projector.Finding, bool) {
	return g, g.found, !g.refused
}

// Ports returns, in order, the ports of the listeners for HTTP and HTTPS. A listener that is not served
// counts, so that a mistake does not give its port away.
func (g *Gateway) Ports() (ports []uint32) {
	for _, l := range g.Listeners {
		if l.HTTP {
			ports = append(ports, l.Port)
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// Claims returns the claims to its Ports. They are those of an Emissary Listener, so a namespace that
// replaces one by the other keeps the port.
func (g *Gateway) Claims(routing.Unit) (claims []string, ok bool) {
	for _, port := range g.Ports() {
		claims = append(claims, routing.ListenerClaim(port))
	}
	return claims, true
}

// secrets returns the Secrets that the listeners refer to.
func (g *Gateway) secrets() (names []routing.NamespacedName) {
	for _, l := range g.Listeners {
		for _, ref := range l.Certificates {
			if ref.Group == "" && ref.Kind == "Secret" {
				names = append(names, routing.NamespacedName{Namespace: ref.Namespace, Name: ref.Name})
			}
		}
	}
	return names
}
