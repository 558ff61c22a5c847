package ingress

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// pathMatch describes the requests that a rule is for.
type pathMatch struct {
	hostname, port string
	path           string
	kind           ir.PathKind
	fallback       bool // it is a default backend
}

// rule is one path, or the default backend.
type rule struct {
	of *metadata
	pathMatch
	to        *service // nil if the Ingress is closed
	cleartext routing.Cleartext
	options   *options
	// unwritten marks the rule of a hostname as a whole, from which implied rules are made.
	unwritten bool
}

// Read returns a *routing.Rule. It answers 503 if the Ingress is closed, or if the Service or its port is missing.
func (r *rule) Read(w routing.World, u routing.Unit) (any, []projector.Finding, bool) {
	out := r.withoutAction(u)
	if r.to == nil {
		out.Route.Action.Direct = &ir.Direct{Status: 503}
		return out, nil, true
	}
	found, ok := r.forward(w, u, out)
	if !ok {
		return nil, found, false
	}
	return out, found, true
}

// forward gives a rule its backend, and the settings of its route. ok is false if the backend may not be used.
func (r *rule) forward(w routing.World, u routing.Unit, out *routing.Rule) (found []projector.Finding, ok bool) {
	namespace := u.Key.Object.Namespace
	s, _ := w.Service(namespace, r.to.Name)
	port, missing := r.servicePort(w, u, s)
	if missing != nil {
		out.Route.Action.Direct = &ir.Direct{Status: 503}
		return []projector.Finding{*missing}, true
	}
	to := routing.Destination{Host: r.to.Name + "." + namespace, Port: port.Port, From: namespace, Path: u.Key.Field, Text: r.to.Name}
	defaults := routing.RouteDefaultsOf(w, to)
	to.Stat = defaults.Stat
	switch {
	case s == nil:
		to.Endpoints = true
	case r.options.serviceAddress, r.options.nginx != nil && r.options.nginx.Backend.ServiceAddress:
	case defaults.Endpoints != nil:
		to.Endpoints = *defaults.Endpoints
	default:
		// At the address of a Service, all requests on one connection would go to one pod.
		to.Endpoints = s.SelectsPods && s.ClusterIP != ""
	}
	protocol := cmp.Or(r.options.protocol, appProtocols[strings.ToLower(port.AppProtocol)], &protocol{})
	out.Backend.Upstream = defaults.Upstream
	out.Backend.Upstream.HTTP2 = protocol.http2
	if protocol.tls {
		out.Backend.Upstream.TLS = &ir.ClientTLS{}
	}
	if r.options.nginx != nil { // it ignores appProtocol
		b, upstream := r.options.nginx.Backend, &out.Backend.Upstream
		upstream.Connect, upstream.HTTP2, upstream.TLS = b.Connect, b.HTTP2, b.TLS
		out.Backend.Secrets, to.Sticky = b.Secrets, b.Sticky
		if len(b.Secrets) > 0 || b.TLS != nil && b.TLS.SNI != "" {
			to.Tag = "tls" // only with a tag does the name of the upstream cover its TLS
		}
	}
	if found, ok = out.Backend.Resolve(w, to); !ok {
		return found, false
	}
	out.Backend.AssignOwner(w, to.Host, namespace)
	out.Target.Host = to.Host

	route := defaults.Route
	route.Match = out.Route.Match
	route.Timeout = cmp.Or(route.Timeout, new(time.Duration)) // none: downloads and streams take as long as they need
	route.IdleTimeout = cmp.Or(route.IdleTimeout, new(routing.DefaultIdle))
	if !out.Backend.Upstream.HTTP2 {
		route.Upgrades = []ir.Upgrade{{Protocol: "websocket"}}
	}
	out.Route = route
	return found, true
}

// servicePort returns the port that the backend names, or a finding. s is nil if the Service does not exist.
func (r *rule) servicePort(w routing.World, u routing.Unit, s *routing.Service) (routing.ServicePort, *projector.Finding) {
	name, number := r.to.Port.Name, uint32(r.to.Port.Number)
	namespace := u.Key.Object.Namespace
	if s == nil {
		if name == "" && routing.Federated(w) && w.Settings().Shares(ledger.ClusterName(w.Cluster()), namespace) {
			return routing.ServicePort{Port: number}, nil // other clusters may have it
		}
		missing := warningAt(u.Key.Field, projector.CodeNoService,
			"there is no Service %s/%s in cluster %s, so the path answers 503; create it or correct the name", namespace, r.to.Name, w.Cluster())
		missing.Refuses, missing.WaitsFor = true, "Service "+namespace+"/"+r.to.Name
		return routing.ServicePort{}, &missing
	}
	i := slices.IndexFunc(s.Ports, func(p routing.ServicePort) bool {
		if name != "" {
			return p.Name == name
		}
		return p.Port == number
	})
	if i < 0 && name == "" && r.options.nginx != nil { // it takes a port of the pods too
		i = slices.IndexFunc(s.Ports, func(p routing.ServicePort) bool { return p.TargetPort == number })
	}
	if i >= 0 {
		return s.Ports[i], nil
	}
	if name == "" && (s.Type == "ExternalName" || len(s.Ports) == 0) {
		return routing.ServicePort{Port: number}, nil // such a Service need not list its ports
	}
	noPort := warningAt(u.Key.Field, projector.CodeNoPort,
		"Service %s/%s has no port %.100s, so the path answers 503; name one of its ports", namespace, r.to.Name, cmp.Or(name, strconv.Itoa(int(number))))
	noPort.Refuses = true
	return routing.ServicePort{}, &noPort
}

// protocol is the way in which a backend is called. The zero value is HTTP/1.1 in cleartext.
type protocol struct{ http2, tls bool }

// appProtocols has the values of appProtocol in a port of a Service that are not HTTP/1.1 in cleartext.
var appProtocols = map[string]*protocol{
	"kubernetes.io/h2c": {http2: true}, "h2c": {http2: true}, "http2": {http2: true}, "grpc": {http2: true},
	"kubernetes.io/wss": {tls: true}, "wss": {tls: true}, "https": {tls: true},
	"grpcs": {http2: true, tls: true},
}

// Claims returns the claims to the hostname and the path.
func (r *rule) Claims(u routing.Unit) ([]string, bool) { return r.withoutAction(u).Claims(), true }

// withoutAction returns a routing.Rule that has the match, the rank and the group of r, but no backend or response yet.
func (r *rule) withoutAction(u routing.Unit) *routing.Rule {
	out := &routing.Rule{
		Key: u.Key, FirstPosition: u.FirstPosition, Digest: u.Digest, Created: r.of.Created, Labels: r.of.Labels,
		Host: r.hostname, Inline: true, Cleartext: r.cleartext, ACME: strings.HasPrefix(r.path, projector.ChallengePrefix),
	}
	authority := r.hostname
	if r.port != "" {
		authority += ":" + r.port
	}
	m := &out.Route.Match
	m.Path, m.PathKind = r.path, r.kind
	if authority != anyHost {
		m.Host = authority
	}
	if strings.HasPrefix(r.hostname, "*.") {
		m.Headers = []ir.HeaderMatch{sameDepth(r.hostname)}
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %d %t", authority, r.path, r.kind, r.fallback))
	out.GroupID = "ingress-" + hex.EncodeToString(sum[:16])
	out.Matches, out.Rank = out.GroupID, r.rank(authority)
	return out
}

// sameDepth returns a condition that the request's host has as many labels as wildcard. In an Ingress, "*" is one label.
func sameDepth(wildcard string) ir.HeaderMatch {
	const label = `[^.:]+`
	expr := fmt.Sprintf(`%s(?:\.%s){%d}\.?%s`, label, label, strings.Count(wildcard, "."), ir.AnyPort)
	return ir.HeaderMatch{Name: ":authority", Value: ir.StringMatch{Regex: expr}}
}

// rank puts the longest path first, Exact before Prefix, and default backends last. The lengths are
// counted as for Mappings, with which rules share virtual hosts.
func (r *rule) rank(authority string) routing.Rank {
	rank := routing.Rank{Path: utf8.RuneCountInString(r.path), Headers: len(":authority") + len(authority), Rest: []string{r.path, ""}}
	if r.kind == ir.PathExact {
		rank.Rest[1] = "exact"
	}
	if r.to == nil {
		rank.Rest = append(rank.Rest, "closed") // before an open rule with the same match
	}
	if r.fallback {
		rank.Precedence = fallbackPrecedence
	}
	return rank
}

// fallbackPrecedence is the Rank.Precedence of default backends, which come after all other rules.
const fallbackPrecedence = math.MinInt32
