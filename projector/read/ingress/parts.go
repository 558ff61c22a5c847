package ingress

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// MaxParts limits the paths and the hostnames with TLS of one Ingress, together.
const MaxParts = 500

// Read returns the parts of the Ingress as []routing.Unit, or routing.Ignored. Invalid parts are left out.
func (i *ingress) Read(w routing.World, u routing.Unit) (any, []projector.Finding, bool) {
	class, ignored := i.class(w, u)
	if ignored != "" {
		return ignored, nil, true
	}
	var p *parts
	if o := i.optionsIn(w, u, class); class.Nginx {
		p = i.nginxParts(w, u, o)
	} else {
		p = i.split(u, o)
	}
	if class.Emissary && !p.options.canary {
		p.found = append(p.found, i.differencesFromEmissary()...)
	}
	invalid := slices.ContainsFunc(p.found, func(f projector.Finding) bool { return f.Severity == projector.Error })
	return p.units, p.found, !invalid
}

// Claims returns what the parts claim, in any class.
func (i *ingress) Claims(u routing.Unit) (claims []string, ok bool) {
	p := i.split(u, i.readAnnotations())
	for _, part := range p.units {
		more, _ := part.Resource.Claims(part)
		claims = append(claims, more...)
	}
	return append(claims, i.nginxClaims(u)...), true
}

// parts collects the units that an Ingress stands for.
type parts struct {
	*ingress
	whole   routing.Unit
	options *options
	units   []routing.Unit
	found   []projector.Finding

	matches map[pathMatch]string // the field of each rule so far
	secured map[string]bool      // the hostnames under spec.tls
	named   []string             // the hostnames of the rules
}

// split returns the Hosts and the Rules that the Ingress stands for, as units derived from u, and the findings on them.
func (i *ingress) split(u routing.Unit, o *options) *parts {
	p := &parts{ingress: i, whole: u, options: o, matches: map[pathMatch]string{}, secured: map[string]bool{}}
	p.named = i.hostnames()
	p.found = p.options.findings(i.guards(p.options))
	if p.options.canary {
		return p
	}
	for n, entry := range i.Spec.TLS[:min(len(i.Spec.TLS), MaxParts+1)] {
		p.addHosts(fmt.Sprintf("spec.tls[%d]", n), entry)
	}
	for n, entry := range i.Spec.Rules {
		p.addPaths(fmt.Sprintf("spec.rules[%d]", n), entry)
	}
	if i.Spec.DefaultBackend != nil {
		p.addDefaultBackend()
	}
	if p.full() {
		p.errorf("spec", projector.CodeLimit, "there are more than %d paths and hosts: the last ones are not served; split the Ingress", MaxParts)
		p.units = p.units[:MaxParts]
	}
	return p
}

// full reports whether the Ingress has exceeded MaxParts, so that the rest of it need not be read.
func (p *parts) full() bool { return len(p.units) > MaxParts }

func (p *parts) add(field, identity string, role routing.Role, resource routing.Resource) {
	u := p.whole
	u.Key.Field, u.Part, u.Role, u.Resource = field, identity, role, resource
	p.units = append(p.units, u)
}

func (p *parts) errorf(field string, code projector.Code, format string, args ...any) {
	p.found = append(p.found, errorAt(field, code, format, args...))
}

func (p *parts) warnf(field string, code projector.Code, format string, args ...any) {
	p.found = append(p.found, warningAt(field, code, format, args...))
}

// addHosts adds the Hosts of an entry of spec.tls. An entry without hosts is for those of the rules.
func (p *parts) addHosts(field string, entry tlsEntry) {
	if p.full() {
		return
	}
	if entry.SecretName == "" {
		p.warnf(field+".secretName", projector.CodeNoSecret,
			"is not set, so this Ingress does not terminate TLS for these hosts; name the certificate's Secret")
	}
	add := func(at, hostname string) {
		p.secured[hostname] = true
		if entry.SecretName != "" && !p.full() {
			p.add(at, hostname, routing.RoleHost, &host{of: &p.Metadata, hostname: hostname, secret: entry.SecretName})
		}
	}
	for n, written := range entry.Hosts {
		at := fmt.Sprintf("%s.hosts[%d]", field, n)
		if hostname, _, err := parseHost(written); err != nil {
			p.errorf(at, projector.CodeHostname, "%q is not a hostname: %v", written, err)
		} else {
			add(at, hostname)
		}
	}
	if len(entry.Hosts) > 0 {
		return
	}
	hostnames := p.named
	if len(hostnames) == 0 {
		hostnames = []string{anyHost}
	}
	for _, hostname := range hostnames {
		add(fmt.Sprintf("%s.hosts[%s]", field, hostname), hostname)
	}
}

// anyHost is the hostname of a rule that names none.
const anyHost = "*"

// parseHost reads the host of a rule or of spec.tls. An API server allows no port, but a file may have one.
func parseHost(s string) (hostname, port string, err error) {
	hostname, port, err = routing.ParseHostname(cmp.Or(s, anyHost))
	if err == nil && hostname != anyHost && strings.Contains(strings.TrimPrefix(hostname, "*."), "*") {
		err = errors.New("a wildcard must be the whole first label")
	}
	return hostname, port, err
}

// hostnames returns the valid hostnames that the rules name, sorted and without duplicates.
func (i *ingress) hostnames() []string {
	var out []string
	for _, entry := range i.Spec.Rules {
		if hostname, _, err := parseHost(entry.Host); err == nil && hostname != anyHost {
			out = append(out, hostname)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// addPaths adds the Rules of an entry of spec.rules.
func (p *parts) addPaths(field string, entry hostEntry) {
	hostname, port, err := parseHost(entry.Host)
	if err != nil {
		p.errorf(field+".host", projector.CodeHostname, "%q is not a hostname: %v; its paths are not served", entry.Host, err)
		return
	}
	for n, path := range entry.HTTP.Paths {
		if p.full() {
			return
		}
		at := fmt.Sprintf("%s.http.paths[%d]", field, n)
		m := pathMatch{hostname: hostname, port: port}
		if m.path, m.kind, err = path.parse(); err != nil {
			p.errorf(at, projector.CodeInvalid, "%v; the path is not served", err)
			continue
		}
		if looksLikeRegex(path.Path) {
			p.warnf(at+".path", projector.CodeLiteralPath,
				"%.100q looks like a pattern, but is compared character by character: write the plain beginning of the paths with type Prefix, "+
					"or use a Mapping with prefix_regex", path.Path)
		}
		if strings.ContainsAny(m.path, "?#") {
			continue // the path of a request ends before these, so nothing matches
		}
		if first, taken := p.matches[m]; taken {
			p.warnf(at, projector.CodeSamePath, "%s has the same host and path, and gets its requests: remove one of the two", first)
			continue
		}
		p.matches[m] = at
		if to, ok := p.service(at+".backend", path.Backend); ok {
			p.addRule(at, m, to)
		}
	}
}

// parse returns the normalised path and how it is matched. Prefix and ImplementationSpecific both match whole path elements.
func (e pathEntry) parse() (string, ir.PathKind, error) {
	path, kind := e.Path, ir.PathElement
	switch e.PathType {
	case "Exact":
		kind = ir.PathExact
	case "Prefix":
	case "ImplementationSpecific", "":
		path = cmp.Or(path, "/")
	default:
		return "", 0, fmt.Errorf("pathType %.100q is not Exact, Prefix or ImplementationSpecific", e.PathType)
	}
	if !strings.HasPrefix(path, "/") {
		return "", 0, fmt.Errorf("path %.100q does not begin with /", path)
	}
	if kind == ir.PathExact {
		return path, kind, nil
	}
	if path = strings.TrimRight(path, "/"); path == "" {
		return "/", ir.PathPrefix, nil
	}
	return path, kind, nil
}

// looksLikeRegex reports whether a path has characters that are rare in paths and common in patterns.
func looksLikeRegex(path string) bool {
	hasOperator := strings.ContainsAny(path, `*?#[]{}()|^\`) || strings.Contains(path, ".+")
	return hasOperator || strings.HasSuffix(path, "$")
}

// addDefaultBackend adds a Rule for the requests that match no other. Several Ingresses may have a default
// backend, so each also gets a Rule for each of its own hostnames.
func (p *parts) addDefaultBackend() {
	const field = "spec.defaultBackend"
	to, ok := p.service(field, p.Spec.DefaultBackend)
	if !ok {
		return
	}
	p.addRule(field, pathMatch{hostname: anyHost, path: "/", fallback: true}, to)
	for _, hostname := range p.named {
		if _, hasRoot := p.matches[pathMatch{hostname: hostname, path: "/"}]; !hasRoot && !p.full() {
			p.addRule(fmt.Sprintf("%s[%s]", field, hostname), pathMatch{hostname: hostname, path: "/", fallback: true}, to)
		}
	}
}

func (p *parts) addRule(field string, m pathMatch, to *service) {
	r := &rule{of: &p.Metadata, pathMatch: m, to: to, options: p.options, cleartext: p.options.cleartext}
	if r.cleartext == routing.CleartextRedirectWithTLS && p.listsTLS(m.hostname) {
		r.cleartext = routing.CleartextRedirect // also while the certificate is missing
	}
	p.add(field, fmt.Sprint(m), routing.RoleRule, r)
}

// listsTLS reports whether spec.tls covers a hostname.
func (p *parts) listsTLS(hostname string) bool {
	_, domain, _ := strings.Cut(hostname, ".")
	return p.secured[hostname] || p.secured["*."+domain] || p.secured[anyHost]
}

var serviceName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`)

// service returns a backend's Service, or adds an error and returns false. For a closed Ingress it returns nil and true.
func (p *parts) service(field string, b *backend) (*service, bool) {
	const consequence = "nothing is served there"
	switch {
	case p.options.closed():
		return nil, true
	case b == nil:
		p.errorf(field, projector.CodeInvalid, "is required; %s", consequence)
	case b.Service == nil && len(b.Resource) > 0:
		p.errorf(field+".resource", projector.CodeNotServed, "a backend that is not a Service is not supported; name a service")
	case b.Service == nil:
		p.errorf(field+".service", projector.CodeInvalid, "is required; %s", consequence)
	case !serviceName.MatchString(b.Service.Name):
		p.errorf(field+".service.name", projector.CodeInvalid, "%.100q is not the name of a Service; %s", b.Service.Name, consequence)
	case b.Service.Port.Name == "" && (b.Service.Port.Number < 1 || b.Service.Port.Number > 65535):
		p.errorf(field+".service.port", projector.CodeInvalid, "%d is not a port; give number or name", b.Service.Port.Number)
	default:
		return b.Service, true
	}
	return nil, false
}
