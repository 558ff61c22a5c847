package ingress

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/api/getambassador"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/emissary"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

// MaxResources limits the resources derived from one Ingress: its paths, and its hosts with TLS.
const MaxResources = 500

// Read returns a Host for each name under spec.tls, and a Rule for each path and for the default
// backend. Paths that cannot be served are left out and have findings.
func (i *Ingress) Read(w routing.World, u routing.Unit) (any, []projector.Finding, bool) {
	if !i.ours(w.Settings().AmbassadorID, w.Class) {
		return routing.Ignored(i.notOurs()), nil, true
	}
	r := i.units(w, u)
	return r.out, r.found, !slices.ContainsFunc(r.found, func(f projector.Finding) bool { return f.Severity == projector.Error })
}

// Claims returns what the Hosts and the Rules claim.
func (i *Ingress) Claims(u routing.Unit) (claims []string, ok bool) {
	ok = true
	for _, one := range i.units(nil, u).out {
		of, read := one.Resource.Claims(one)
		claims, ok = append(claims, of...), ok && read
	}
	return claims, ok
}

// host is a Host for one name under spec.tls.
type host struct {
	name, secret string
	action       string // for insecure requests
	labels       map[string]string
	selector     map[string]string // of the Ingress's own paths
}

func (h *host) Read(w routing.World, u routing.Unit) (any, []projector.Finding, bool) {
	return emissary.Terminate(w, &routing.Host{
		Key: u.Key, FirstPosition: u.FirstPosition, Labels: h.labels, Action: h.action, Selector: h.selector,
	}, h.name, h.secret)
}

func (h *host) Claims(u routing.Unit) ([]string, bool) {
	hostname := routing.ComparableName(h.name)
	return []string{routing.HostClaim(hostname), routing.HostnameClaim(hostname), routing.NameClaim(u.Key.Kind, u.Key.Name)}, true
}

// path is a Rule for a path, or for the default backend.
type path struct {
	host       string // "" for that of the Hosts that select the path
	path       string
	kind       ir.PathKind
	precedence int
	service    string // "" if requests are answered with 503
	labels     map[string]string
}

// rule returns the Rule but for its backend.
func (p *path) rule(w routing.World, u routing.Unit) (*routing.Rule, error) {
	r := &routing.Rule{Key: u.Key, FirstPosition: u.FirstPosition, Digest: u.Digest, Labels: p.labels}
	r.Route.Match.Path, r.Route.Match.PathKind = p.path, p.kind
	if p.kind == ir.PathExact {
		r.Agree = map[string]string{"prefix_exact": "true"}
	}
	if p.service == "" {
		r.Route.Action.Direct = &ir.Direct{Status: 503}
	}
	host := p.host
	switch {
	case strings.HasPrefix(host, "*."):
		// One label takes the place of the wildcard, as Kubernetes has it.
		host = `^[a-z0-9]([-a-z0-9]*[a-z0-9])?` + regexp.QuoteMeta(host[1:]) + "$"
		r.Host, r.HostRegex = host, true
	case host != "":
		name, port, err := routing.ParseHostname(host)
		if err != nil {
			return nil, fmt.Errorf("%q is not a hostname: %w", host, err)
		}
		r.Host, host = name, name
		if port != "" {
			host += ":" + port
		}
	}
	emissary.Match(w, r, p.precedence, host)
	return r, nil
}

func (p *path) Read(w routing.World, u routing.Unit) (any, []projector.Finding, bool) {
	r, err := p.rule(w, u)
	if err != nil {
		return nil, []projector.Finding{{Code: projector.CodeHostname, Severity: projector.Error, Message: err.Error()}}, false
	}
	if p.service == "" {
		return r, nil, true
	}
	found, ok := emissary.Forward(w, r, p.service)
	if p.kind == ir.PathElement {
		r.Route.Rewrite.Prefix = nil
	}
	return r, found, ok
}

func (p *path) Claims(u routing.Unit) ([]string, bool) {
	r, err := p.rule(nil, u)
	if err != nil {
		return nil, false
	}
	return r.Claims(), true
}

// reader collects the units of an Ingress.
type reader struct {
	*Ingress
	foreign
	unit     routing.Unit  // of the Ingress
	world    routing.World // nil to read only what is claimed
	selected bool          // Hosts select the paths
	out      []routing.Unit
}

func (i *Ingress) units(w routing.World, u routing.Unit) *reader {
	r := &reader{Ingress: i, unit: u, world: w, foreign: i.foreignAnnotations()}
	if r.canary {
		return r
	}
	for n, t := range i.Spec.TLS {
		r.tls(n, t.SecretName, t.Hosts)
	}
	if b := i.Spec.DefaultBackend; b != nil {
		if service, ok := r.service("spec.defaultBackend", b); ok {
			r.add("Mapping", "default-backend", "spec.defaultBackend", routing.RoleRule, &path{host: "*", path: "/", service: service, labels: r.labels(r.selected)})
		}
	}
	for n, rule := range i.Spec.Rules {
		if rule.HTTP == nil {
			continue
		}
		for m, p := range rule.HTTP.Paths {
			r.path(fmt.Sprintf("%d-%d", n, m), fmt.Sprintf("spec.rules[%d].http.paths[%d]", n, m), rule.Host, p)
		}
	}
	if len(r.out) > MaxResources {
		r.errorf(projector.CodeLimit, "spec", fmt.Sprintf("there are more than %d paths and hosts: the last ones are not served; split the Ingress", MaxResources))
		r.out = r.out[:MaxResources]
	}
	return r
}

// full reports whether the Ingress has more than MaxResources, so that the rest need not be read.
func (r *reader) full() bool { return len(r.out) > MaxResources }

func (r *reader) errorf(code projector.Code, path, message string) {
	r.found = append(r.found, projector.Finding{Code: code, Severity: projector.Error, Path: path, Message: message})
}

// add adds a unit, which is named like the resource that Emissary makes of it.
func (r *reader) add(kind, suffix, path string, role routing.Role, resource routing.Resource) {
	u := r.unit
	u.Key.Kind, u.Key.Name = kind, r.Metadata.Name+"-"+suffix
	u.Group, u.Role, u.Resource, u.Key.Field = getambassador.Group, role, resource, path
	u.Digest = ledger.DigestOf(fmt.Appendf(nil, "%s %+v", u.Digest, resource)) // which has the ports that were looked up
	r.out = append(r.out, u)
}

// labels returns those of the Ingress, with the one by which its own Hosts select its paths.
func (r *reader) labels(selected bool) map[string]string {
	labels := maps.Clone(r.Metadata.Labels)
	delete(labels, getambassador.IngressLabel)
	if selected {
		if labels == nil {
			labels = map[string]string{}
		}
		labels[getambassador.IngressLabel] = r.id()
	}
	return labels
}

func (r *reader) id() string { return r.Metadata.Namespace + "/" + r.Metadata.Name }

// tls makes the Hosts of one entry of spec.tls.
func (r *reader) tls(n int, secret string, hosts []string) {
	if r.full() {
		return
	}
	path := fmt.Sprintf("spec.tls[%d]", n)
	if secret == "" {
		r.found = append(r.found, projector.Finding{
			Code: projector.CodeNoSecret, Severity: projector.Warning, Path: path + ".secretName",
			Message: "is not set, so TLS is not terminated for these hosts by this Ingress; name the certificate's Secret",
		})
		return
	}
	if len(hosts) == 0 {
		hosts = r.ruleHosts()
	}
	action := routing.ActionRoute
	if r.redirect {
		action = routing.ActionRedirect
	}
	for m, name := range hosts[:min(len(hosts), MaxResources+1)] {
		r.add("Host", fmt.Sprintf("%d-%d", n, m), fmt.Sprintf("%s.hosts[%d]", path, m), routing.RoleHost, &host{
			name: cmp.Or(name, "*"), secret: secret, action: action, labels: r.labels(false), selector: map[string]string{getambassador.IngressLabel: r.id()},
		})
		r.selected = true
	}
}

// ruleHosts returns the hosts of the rules, or "*" if they name none. TLS without hosts is for
// them, not for everybody's.
func (r *reader) ruleHosts() []string {
	var out []string
	for _, rule := range r.Spec.Rules {
		if rule.Host != "" && len(out) <= MaxResources && !slices.Contains(out, rule.Host) {
			out = append(out, rule.Host)
		}
	}
	if len(out) == 0 {
		return []string{"*"}
	}
	return out
}

// path adds the Rule of one path.
func (r *reader) path(suffix, at, host string, p pathRule) {
	if r.full() {
		return
	}
	rule := &path{host: host, path: p.Path, labels: r.labels(r.selected)}
	switch p.PathType {
	case "Prefix":
		if strings.Trim(p.Path, "/") != "" {
			rule.kind = ir.PathElement
		}
	case "Exact":
		rule.kind, rule.precedence = ir.PathExact, 1
		if rule.path != "/" {
			r.rewritten(at, p.PathType)
		}
	case "ImplementationSpecific", "":
		rule.path = cmp.Or(rule.path, "/")
		if rule.path != "/" {
			r.rewritten(at, "ImplementationSpecific")
		}
	default:
		r.errorf(projector.CodeInvalid, at+".pathType", fmt.Sprintf("%q is not Exact, Prefix or ImplementationSpecific; the path is not served", p.PathType))
		return
	}
	if !strings.HasPrefix(rule.path, "/") {
		r.errorf(projector.CodeInvalid, at+".path", fmt.Sprintf("%q does not begin with /; the path is not served", p.Path))
		return
	}
	if p.Backend == nil {
		r.errorf(projector.CodeInvalid, at+".backend", "is required; the path is not served")
		return
	}
	var ok bool
	if rule.service, ok = r.service(at+".backend", p.Backend); !ok {
		return
	}
	if strings.Contains(strings.TrimPrefix(host, "*."), "*") && host != "*" {
		r.errorf(projector.CodeHostname, at[:strings.Index(at, ".http")]+".host", fmt.Sprintf("%q cannot be served: a wildcard is the whole first label", host))
		return
	}
	if host == "" && !r.selected {
		rule.host = "*"
	}
	r.add("Mapping", suffix, at, routing.RoleRule, rule)
}

func (r *reader) rewritten(at, pathType string) {
	r.found = append(r.found, projector.Finding{
		Code: projector.CodeQuirk, Severity: projector.Info, Path: at + ".pathType",
		Message: "the backend sees the path rewritten: as in Emissary, what a path of type " + pathType + " matches becomes /; with type Prefix it stays as it is",
	})
}

// service names a backend as Emissary's resources do.
func (r *reader) service(at string, b *backend) (string, bool) {
	if r.closed {
		return "", true // whatever the backend, requests do not get there
	}
	if b.Service == nil {
		if len(b.Resource) > 0 {
			r.errorf(projector.CodeNotServed, at+".resource", "a backend that is not a Service is not supported; name a service")
		} else {
			r.errorf(projector.CodeInvalid, at+".service", "is required; nothing is served there")
		}
		return "", false
	}
	s := b.Service
	number := uint32(0)
	switch {
	case s.Name == "":
		r.errorf(projector.CodeInvalid, at+".service.name", "is required; nothing is served there")
		return "", false
	case s.Port.Name != "":
		if number = r.port(at, s); number == 0 {
			return "", false
		}
	case s.Port.Number < 1 || s.Port.Number > math.MaxUint16:
		r.errorf(projector.CodeInvalid, at+".service.port", fmt.Sprintf("%d is not a port; give number or name", s.Port.Number))
		return "", false
	default:
		number = uint32(s.Port.Number)
	}
	return fmt.Sprintf("%s.%s:%d", s.Name, r.Metadata.Namespace, number), true
}

// port looks up a port by its name. It returns 0 if there is none, and says so.
func (r *reader) port(at string, s *service) uint32 {
	if r.world == nil {
		return 80
	}
	code, why := projector.CodeNoService, "there is no such Service"
	if service, ok := r.world.Service(r.unit.Key.Namespace, s.Name); ok {
		code, why = projector.CodeNoPort, "the Service has no port of that name"
		for _, p := range service.Ports {
			if p.Name == s.Port.Name {
				return p.Port
			}
		}
	}
	r.errorf(code, at+".service.port.name", fmt.Sprintf("port %q of Service %s/%s is not known: %s; nothing is served there until it is", s.Port.Name, r.Metadata.Namespace, s.Name, why))
	return 0
}
