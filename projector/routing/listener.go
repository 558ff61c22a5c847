package routing

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// The security models of a Listener. They define which requests count as secure.
const (
	ModelXFP      = "XFP"
	ModelSecure   = "SECURE"
	ModelInsecure = "INSECURE"
)

// DefaultServerName is the ir.HTTP.ServerName unless the platform sets another.
const DefaultServerName = "envoy"

// Bound is a bound address. Listeners of several clusters may share one.
type Bound struct {
	Address string
	Port    uint32
	UDP     bool
}

// Name returns the name of the bound listener.
func (b Bound) Name() string {
	proto := "tcp"
	if b.UDP {
		proto = "udp"
	}
	return proto + "-" + b.Address + "-" + strconv.FormatUint(uint64(b.Port), 10)
}

// Listener is a Listener resource, ready to be bound to Hosts.
type Listener struct {
	Key           UnitKey
	FirstPosition ledger.Position
	Bound         Bound
	TLS           bool
	HTTP          bool
	Proxy         ir.Layer
	Model         string
	Depth         uint32
	Stats         string
	// AllNamespaces means that Hosts of other namespaces are bound too.
	AllNamespaces bool
	Selector      map[string]string
}

// Binds reports whether the Listener serves a Host of its cluster.
func (l *Listener) Binds(h *Host) bool {
	if !l.HTTP {
		return false
	}
	if h.Implied {
		return true
	}
	if !l.AllNamespaces && h.Key.Namespace != l.Key.Namespace {
		return false
	}
	return len(l.Selector) == 0 || Selects(l.Selector, h.Labels)
}

// StatsPrefix returns the prefix for the statistics of a chain.
func (l *Listener) StatsPrefix() string {
	switch {
	case l.Stats != "":
		return l.Stats
	case l.HTTP && l.TLS:
		return "ingress_https"
	case l.HTTP:
		return "ingress_http"
	case l.TLS:
		return "ingress_tls_" + strconv.FormatUint(uint64(l.Bound.Port), 10)
	}
	return "ingress_tcp_" + strconv.FormatUint(uint64(l.Bound.Port), 10)
}

// Attach returns the attachments of a Host to the Listener. remote means that the proxy uses the
// peer's address as the client's, and therefore overwrites X-Forwarded-Proto.
func (l *Listener) Attach(h *Host, remote bool) []Attachment {
	if !l.Binds(h) {
		return nil
	}
	a := Attachment{Host: h, Model: l.Model, Trusted: l.Depth > 0 || !remote}
	var out []Attachment
	if l.TLS && h.TLS != nil {
		tls := a
		tls.TLS = true
		out = append(out, tls)
	}
	if !l.Bound.UDP && (l.Model != ModelInsecure || h.Action != ActionReject) {
		out = append(out, a)
	}
	return out
}

// Probe is a path on which every Host answers that the proxy is running.
type Probe struct {
	Name   string
	Prefix string
	Body   string
}

// Attachment is a Host on a Listener, either for TLS or for cleartext.
type Attachment struct {
	Host *Host
	// The properties of the Listener that a virtual host depends on.
	Model string
	TLS   bool
	// Trusted means that X-Forwarded-Proto may come from a proxy in front, so that the transport
	// alone does not say whether a request is secure.
	Trusted bool
	// Unauthenticated means that the chain's authentication does not apply to the routes, because
	// it belongs to another cluster.
	Unauthenticated bool
	// ToHTTPS is that of the routes' Handling.
	ToHTTPS *ir.Redirect
}

// Routes returns routes as secure and insecure requests see them. action is for insecure requests.
func (a Attachment) Routes(routes []ir.Route, action string) []ir.Route {
	out := make([]ir.Route, 0, len(routes))
	for i := range routes {
		out = a.variants(out, &routes[i], action)
	}
	return out
}

// variants appends to routes the forms of r for secure requests and for insecure ones, which get the Host's action. If the
// transport or the security model says whether a request is secure, only that form is appended.
func (a Attachment) variants(routes []ir.Route, r *ir.Route, action string) []ir.Route {
	if a.Unauthenticated {
		without := *r
		without.DisableAuth = true
		r = &without
	}
	secure, insecure := a.Model != ModelInsecure, a.Model != ModelSecure
	byHeader := a.Model == ModelXFP
	if byHeader && !a.Trusted {
		secure, insecure, byHeader = a.TLS, !a.TLS, false
	}
	if scheme := r.Match.Scheme; scheme != "" {
		secure, insecure = secure && scheme == "https", insecure && scheme == "http"
		r = new(*r)
		r.Match.Scheme = ""
		if !a.TLS { // a proxy in front has ended TLS, and HSTS is for it to send
			r.AddResponseHeaders = slices.DeleteFunc(slices.Clone(r.AddResponseHeaders), func(h ir.HeaderValue) bool { return h.Name == HSTS })
		}
	}
	if secure {
		s := *r
		if a.Model == ModelXFP {
			s.Match.Headers = withoutProto(s.Match.Headers)
		}
		if byHeader {
			s.Match.Headers = append(slices.Clip(s.Match.Headers), ir.HeaderMatch{Name: ForwardedProto, Value: ir.StringMatch{Exact: "https"}})
		}
		routes = append(routes, s)
	}
	if !insecure {
		return routes
	}
	i := *r
	if a.Model == ModelXFP {
		if others := withoutProto(i.Match.Headers); len(others) > 0 || i.Match.Host != "" {
			i.Match.Headers = others
		}
	}
	switch action {
	case ActionRoute:
		routes = append(routes, i)
	case ActionRedirect:
		routes = append(routes, ir.Route{
			Name: i.Name, Match: i.Match, Metadata: i.Metadata, DisableAuth: true,
			AddResponseHeaders: i.AddResponseHeaders, DelResponseHeaders: i.DelResponseHeaders,
			Action: ir.Action{Redirect: cmp.Or(a.ToHTTPS, &ir.Redirect{Code: 301, HTTPS: true})},
		})
	}
	return routes
}

// ProbeRoutes returns the routes that answer probes. They need no authentication.
func ProbeRoutes(probes []Probe) []ir.Route {
	out := make([]ir.Route, len(probes))
	for i, p := range probes {
		out[i] = ir.Route{
			Name: "probe/" + p.Name, Match: ir.Match{Path: p.Prefix}, DisableAuth: true,
			Action: ir.Action{Direct: &ir.Direct{Status: 200, Body: p.Body}},
		}
	}
	return out
}

// HSTS is the header that tells browsers to use only HTTPS.
const HSTS = "strict-transport-security"

// ForwardedProto is the header by which a Listener of model XFP distinguishes secure requests from
// others.
const ForwardedProto = "x-forwarded-proto"

// withoutProto removes a Mapping's own conditions on X-Forwarded-Proto. As in Emissary, a Listener with the security model XFP
// replaces them with its own.
func withoutProto(headers []ir.HeaderMatch) []ir.HeaderMatch {
	isProto := func(h ir.HeaderMatch) bool { return strings.EqualFold(h.Name, ForwardedProto) }
	if !slices.ContainsFunc(headers, isProto) {
		return headers
	}
	return slices.DeleteFunc(slices.Clone(headers), isProto)
}

// TableName returns the name of a chain's route table. There is one table for cleartext, and one
// for each server name.
func TableName(b Bound, sni string, tls bool) string {
	if !tls {
		return b.Name()
	}
	return b.Name() + "/" + sni
}
