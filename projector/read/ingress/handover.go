package ingress

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/read/nginx"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// This file has the parts of an Ingress whose class was handed over from ingress-nginx. Package nginx says what they do.
//
// A claim must follow from its object alone, but these parts depend on the class and on other Ingresses. So an Ingress claims its
// paths as they are written, and each setting by which they get more requests. A part is as old as the youngest claim that it
// needs: a team cannot give an old path the requests of others by adding use-regex or an alias.

// optionsIn returns what the annotations mean in a class.
func (i *ingress) optionsIn(w routing.World, u routing.Unit, class routing.Class) *options {
	if !class.Nginx {
		return i.readAnnotations()
	}
	annotations := i.Metadata.texts()
	controller := nginx.ParseFlags(class.NginxFlags).Load(w)
	s := nginx.Read(w, controller, u.Key.Object, annotations)
	o := &options{nginx: s, controller: controller, found: slices.Clip(s.Found), aliases: s.Aliases, regex: nginx.MayUseRegex(annotations)}
	for _, f := range s.Faults {
		o.protections = append(o.protections, setting{key: f.Key, fault: f.Why, annotation: annotation{protection: protection{remedy: f.Remedy}}})
		o.wholeHosts = o.wholeHosts || f.WholeHosts
	}
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		a, controller, ok := lookUp(key)
		other := setting{annotation: a, key: key, text: annotations[key], controller: controller}
		switch {
		case nginx.IsOther(key):
			o.apply(other)
		case ok && !strings.HasPrefix(key, nginx.Prefix) && a.effect != informs:
			f := warningAt(other.field(), projector.CodeForeign, "as in ingress-nginx, this setting of %s has no effect", controller)
			if a.effect != protects || a.read(other.text) == off {
				f.Severity = projector.Info
			}
			o.found = append(o.found, f)
		}
	}
	return o
}

func (m *metadata) texts() map[string]string {
	out := make(map[string]string, len(m.Annotations))
	for key, value := range m.Annotations {
		out[key] = string(value)
	}
	return out
}

// The settings that an Ingress claims for a hostname. An alias is claimed by its name.
const regexSetting, appRootSetting, wwwSetting = "regex", "app-root", "www"

// nginxClaims returns the claims on which the parts rest if the class is one of ingress-nginx.
func (i *ingress) nginxClaims(u routing.Unit) (claims []string) {
	annotations := i.Metadata.texts()
	if boolean(annotations[nginx.Prefix+"canary"]) == on {
		return nil
	}
	aliases, _ := nginx.Aliases(annotations)
	addName := func(name string) {
		if strings.HasPrefix(name, "~") {
			return
		}
		claims = append(claims, routing.HostnameClaim(name))
		if len(i.Spec.TLS) > 0 {
			claims = append(claims, routing.HostClaim(name), routing.NameClaim(u.Key.Kind, u.Key.Name))
		}
	}
	for _, site := range i.sites() {
		for _, p := range site.paths {
			written, _ := p.rule.Claims(u)
			claims = append(claims, written...)
		}
		if site.onlyChallenges() {
			continue
		}
		if site.hostname != anyHost {
			addName(site.hostname)
		}
		for _, alias := range aliases {
			claims = append(claims, routing.SettingClaim(site.hostname, alias))
			addName(alias)
		}
		if nginx.MayUseRegex(annotations) {
			claims = append(claims, routing.SettingClaim(site.hostname, regexSetting))
		}
		if annotations[nginx.Prefix+"app-root"] != "" {
			claims = append(claims, routing.SettingClaim(site.hostname, appRootSetting))
		}
		if nginx.MayRedirectWWW(annotations) && !match.IsGlob(site.hostname) {
			claims = append(claims, routing.SettingClaim(site.hostname, wwwSetting))
			addName(nginx.Counterpart(site.hostname))
		}
	}
	return claims
}

// site is what an Ingress has for one hostname.
type site struct {
	hostname, field string
	paths           []sitePath
}

// sitePath is a valid path or a default backend, with the rule that it is in other classes.
type sitePath struct {
	nginx.Path
	field   string
	backend *backend
	rule    *rule
}

// sites returns the valid hostnames and paths of the Ingress, up to MaxParts of them.
func (i *ingress) sites() (sites []*site) {
	byName, count := map[string]*site{}, 0
	siteFor := func(hostname, field string) *site {
		if byName[hostname] == nil {
			byName[hostname] = &site{hostname: hostname, field: field}
			sites, count = append(sites, byName[hostname]), count+1
		}
		return byName[hostname]
	}
	for n, entry := range i.Spec.Rules {
		hostname, port, err := parseHost(entry.Host)
		if err != nil || count >= MaxParts {
			continue
		}
		s := siteFor(hostname, fmt.Sprintf("spec.rules[%d]", n))
		for m, p := range entry.HTTP.Paths {
			path, kind, err := p.parse()
			if err != nil || count >= MaxParts {
				continue
			}
			count++
			s.paths = append(s.paths, sitePath{
				Path: nginx.Path{Text: cmp.Or(p.Path, "/"), Exact: kind == ir.PathExact}, field: fmt.Sprintf("spec.rules[%d].http.paths[%d]", n, m),
				backend: p.Backend, rule: &rule{of: &i.Metadata, pathMatch: pathMatch{hostname: hostname, port: port, path: path, kind: kind}},
			})
		}
	}
	if i.Spec.DefaultBackend == nil {
		return sites
	}
	if len(i.Spec.Rules) == 0 { // only then does it get the requests for all hostnames
		siteFor(anyHost, "spec")
	}
	for _, s := range sites {
		if !s.hasRoot() {
			s.paths = append(s.paths, sitePath{
				Path: nginx.Path{Text: "/"}, field: "spec.defaultBackend[" + s.hostname + "]", backend: i.Spec.DefaultBackend,
				rule: &rule{of: &i.Metadata, pathMatch: pathMatch{hostname: s.hostname, path: "/", fallback: true}},
			})
		}
	}
	return sites
}

func (s *site) hasRoot() bool {
	return slices.ContainsFunc(s.paths, func(p sitePath) bool { return p.Text == "/" && !p.Exact })
}

// onlyChallenges reports whether the site only answers a certificate authority. It then sets nothing for its hostname.
func (s *site) onlyChallenges() bool {
	isOther := func(p sitePath) bool { return !strings.HasPrefix(p.Text, projector.ChallengePrefix) }
	return len(s.paths) > 0 && !slices.ContainsFunc(s.paths, isOther)
}

// HostSettings implements routing.HostSetter.
func (i *ingress) HostSettings(w routing.World, u routing.Unit) map[string]routing.HostSettings {
	class, ignored := i.class(w, u)
	if ignored != "" || !class.Nginx {
		return nil
	}
	o, all := i.optionsIn(w, u, class), map[string]routing.HostSettings{}
	for _, s := range i.sites() {
		if !o.canary && !o.nginx.Dropped && !s.onlyChallenges() {
			all[s.hostname] = i.hostSettings(u, o.nginx, s)
		}
	}
	return all
}

func (i *ingress) hostSettings(u routing.Unit, settings *nginx.Settings, s *site) routing.HostSettings {
	return routing.HostSettings{
		Oldest: u.Key, Created: i.Metadata.Created, HasRoot: s.hasRoot(), HasTLS: len(i.Spec.TLS) > 0,
		Regex:   slices.ContainsFunc(s.paths, func(p sitePath) bool { return settings.UsesRegex(p.Path) }),
		Aliases: settings.Aliases, Clients: settings.Clients,
	}
}

// maxNginxParts bounds the parts of an Ingress. A path may have two for each name of its hostname.
const maxNginxParts = 4 * MaxParts

// nginxParts returns the Hosts and the Rules that the Ingress stands for in a class of ingress-nginx, and the findings on them.
func (i *ingress) nginxParts(w routing.World, u routing.Unit, o *options) *parts {
	// The plain reading finds the hostnames, paths and backends that are invalid in any class.
	plain := i.split(u, o)
	p := &parts{ingress: i, whole: u, options: o}
	p.found = slices.DeleteFunc(plain.found, func(f projector.Finding) bool {
		return f.Code != projector.CodeForeign && f.Severity != projector.Error
	})
	if o.canary || o.nginx.Dropped {
		return p
	}
	for _, s := range i.sites() {
		shared := w.HostSettings(u.Key.Namespace, s.hostname)
		if !s.onlyChallenges() { // the table lacks this version if it is the last good one
			shared = shared.With(i.hostSettings(u, o.nginx, s))
		}
		p.addSite(w, s, shared)
	}
	if len(p.units) > maxNginxParts {
		p.errorf("spec", projector.CodeLimit, "with its aliases it has more than %d routes: the last ones are not served; split the Ingress", maxNginxParts)
		p.units = p.units[:maxNginxParts]
	}
	isCut := func(f projector.Finding) bool { return f.Code == projector.CodeLimit }
	if (o.nginx.Protects() || o.closed()) && slices.ContainsFunc(p.found, isCut) { // a wider path must not take the requests of the rest
		p.add("spec", "beyond the limit", routing.RoleGuard, routing.Guards(i.guardsFor("its annotations", o)))
	}
	return p
}

// addSite adds the parts for one hostname, and for its other names.
func (p *parts) addSite(w routing.World, s *site, shared routing.HostSettings) {
	settings := p.options.nginx
	names := []string{s.hostname}
	for _, alias := range shared.Aliases {
		if w.HostSettings(p.whole.Key.Namespace, alias).Oldest == (routing.UnitKey{}) { // a hostname's own rules take precedence
			names = append(names, alias)
		}
	}
	// add adds a location under one name. basis has the claims that it needs, besides those of the written rule.
	add := func(field, name string, written *rule, l nginx.Location, basis ...string) {
		if name != s.hostname {
			field += "[" + name + "]"
		}
		if l.Implied != "" {
			field += "[" + l.Implied + "]"
		}
		r := &nginxRule{rule: written, location: l, name: name, basis: basis, clients: shared.Clients}
		p.add(field, fmt.Sprint(written.pathMatch, l.Text, l.Implied, name), routing.RoleRule, r)
	}
	addToAll := func(field string, written *rule, l nginx.Location, basis ...string) {
		add(field, s.hostname, written, l, basis...)
		for _, alias := range names[1:] {
			add(field, alias, written, l, append(slices.Clip(basis), routing.SettingClaim(s.hostname, alias))...)
		}
	}

	for _, path := range s.paths {
		to, ok := (&parts{options: p.options}).service("", path.backend) // the plain reading has reported it
		if !ok || len(p.units) > maxNginxParts {
			continue
		}
		path.rule.to, path.rule.options = to, p.options
		for _, l := range p.locations(path, names, shared.Regex) {
			if l.Match.PathKind == ir.PathRegex || l.Match.IgnoreCase {
				addToAll(path.field, path.rule, l, routing.SettingClaim(s.hostname, regexSetting))
			} else {
				addToAll(path.field, path.rule, l)
			}
		}
	}
	if s.onlyChallenges() {
		return
	}

	whole := &rule{of: &p.Metadata, pathMatch: pathMatch{hostname: s.hostname, path: "/"}, options: p.options, unwritten: true}
	if l, ok := settings.AppRoot(); ok && !p.options.closed() {
		addToAll(s.field, whole, l, routing.SettingClaim(s.hostname, appRootSetting))
	}
	if shared.Oldest == p.whole.Key && !shared.HasRoot && s.hostname != anyHost {
		addToAll(s.field, whole, nginx.NotFound(), routing.HostnameClaim(s.hostname))
	}
	// An Ingress claims only its own aliases, and so has Hosts only for those.
	others := slices.DeleteFunc(slices.Clone(names[1:]), func(name string) bool { return !slices.Contains(settings.Aliases, name) })
	if settings.WWW && !p.options.closed() && !match.IsGlob(s.hostname) {
		others = append(others, nginx.Counterpart(s.hostname))
		add(s.field, nginx.Counterpart(s.hostname), whole, settings.RedirectTo(s.hostname), routing.SettingClaim(s.hostname, wwwSetting))
	}
	p.addNginxHosts(w, s, others, shared)
}

// locations returns the locations of a path, and adds the findings on it. names has its hostname and the aliases.
func (p *parts) locations(path sitePath, names []string, regex bool) []nginx.Location {
	if path.rule.fallback {
		return []nginx.Location{nginx.DefaultBackend()}
	}
	locations, err := nginx.Locations(path.Path, regex)
	switch {
	case err != nil:
		p.warnf(path.field+".path", projector.CodeInvalid, "%v; the path is not served", err)
		if p.options.nginx.Protects() && path.Text != "/" { // a wider path must not take its requests
			var guards routing.Guards
			for _, name := range names {
				if !strings.HasPrefix(name, "~") {
					guards = append(guards, routing.Guard{Hostname: name, Path: match.Intended(path.Text, ir.PathRegex), Protection: "its annotations"})
				}
			}
			p.add(path.field, path.field, routing.RoleGuard, guards)
		}
	case !regex && looksLikeRegex(path.Text):
		p.warnf(path.field+".path", projector.CodeLiteralPath,
			"%.100q looks like a pattern, but is compared character by character: annotate the Ingress with %suse-regex", path.Text, nginx.Prefix)
	}
	return locations
}

// addNginxHosts adds the Host of a site, and those of its other names for which its certificate is valid.
func (p *parts) addNginxHosts(w routing.World, s *site, others []string, shared routing.HostSettings) {
	c := p.options.controller
	if p.options.nginx.Clients != nil && !shared.HasTLS {
		p.warnf("spec.tls", projector.CodeClosed, "it asks for client certificates, so %s is not served over TLS until it is listed here", s.hostname)
	}
	if len(p.Spec.TLS) == 0 || s.hostname == anyHost {
		return
	}
	secret, field := p.certificateFor(w, s.hostname)
	h := host{of: &p.Metadata, hostname: s.hostname, secret: secret, clients: shared.Clients}
	h.tls, _ = c.TLS()
	switch {
	case secret != "":
	case c.DefaultCertificate.Name == "":
		p.warnf("spec.tls", projector.CodeNoSecret,
			"no Secret is for %s, and the class has no default certificate; name one. ingress-nginx showed a certificate that it had made up", s.hostname)
	default: // a Host of its own, so that no younger wildcard takes the hostname from the Host of the class
		h.namespace, h.secret = c.DefaultCertificate.Namespace, c.DefaultCertificate.Name
	}
	p.add(field+"["+s.hostname+"]", s.hostname, routing.RoleHost, &h)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(others))) {
		if secret != "" && covers(w, p.whole.Key.Namespace, secret, name) {
			other := h
			other.hostname = name
			p.add(field+"["+s.hostname+"]["+name+"]", name, routing.RoleHost, &other)
		}
	}
}

// certificateFor returns the Secret under spec.tls for a hostname, or "", and the field that names it. That is the one that lists
// the hostname, or else one whose certificate is valid for it.
func (p *parts) certificateFor(w routing.World, hostname string) (secret, field string) {
	_, domain, _ := strings.Cut(hostname, ".")
	lists := func(name string) func(tlsEntry) bool {
		return func(t tlsEntry) bool {
			return slices.ContainsFunc(t.Hosts, func(listed string) bool { return strings.EqualFold(listed, name) })
		}
	}
	for _, fits := range []func(tlsEntry) bool{
		lists(hostname),
		func(t tlsEntry) bool { return covers(w, p.whole.Key.Namespace, t.SecretName, hostname) },
		lists("*." + domain), // the Secret is missing, and gets a finding
	} {
		if n := slices.IndexFunc(p.Spec.TLS[:min(len(p.Spec.TLS), MaxParts)], fits); n >= 0 {
			return p.Spec.TLS[n].SecretName, fmt.Sprintf("spec.tls[%d]", n)
		}
	}
	return "", "spec.tls"
}

// covers reports whether the certificate in a Secret is valid for a hostname.
func covers(w routing.World, namespace, secret, hostname string) bool {
	s, ok := w.Secret(namespace, secret)
	_, domain, _ := strings.Cut(hostname, ".")
	return ok && slices.ContainsFunc(s.Names, func(name string) bool {
		return strings.EqualFold(name, hostname) || strings.EqualFold(name, "*."+domain)
	})
}

// nginxRule is one location of a path, under one name of its hostname.
type nginxRule struct {
	*rule    // as it is written
	location nginx.Location
	name     string // the hostname, an alias, or the counterpart with or without "www."
	basis    []string
	clients  *routing.ClientCheck
}

// Read returns a *routing.Rule. It never fails, so that no older version without a protection takes its place.
func (r *nginxRule) Read(w routing.World, u routing.Unit) (any, []projector.Finding, bool) {
	out, name := r.withoutAction(u)
	found, err := r.addRoutes(w, u, out)
	if err != nil {
		found = append(found, errorAt(u.Key.Field, projector.CodeInvalid, "%v; until then the path answers 503", err))
		out.Backend, out.Services, out.Routes = routing.Backend{}, nil, routing.CloseAll.Routes(&out.Route)
	}
	for n := range out.Routes {
		route := &out.Routes[n]
		// An answer for no path has no name and no source, as if there were no route.
		if route.Action.Direct == nil || !r.location.Yields {
			route.Name, route.Metadata = name+route.Name, u.Key.Source()
		}
	}
	if r.location.Implied != "" || r.name != r.hostname {
		found = nil // the path itself has them
	}
	return out, found, true
}

var errNoProxy = errors.New("its address list would see the address of the load balancer; " +
	"the platform team has to give the Listeners the PROXY protocol or trustedCIDRs, as the ConfigMap of the class has them")

// addRoutes gives a rule its routes and its backend.
func (r *nginxRule) addRoutes(w routing.World, u routing.Unit, out *routing.Rule) (found []projector.Finding, err error) {
	o, l := r.options, r.location
	at := nginx.Place{Hostname: out.ClaimedHost(), Clients: r.clients}
	if r.to != nil {
		at.Service, at.Port = r.to.Name, cmp.Or(r.to.Port.Name, strconv.Itoa(r.to.Port.Number))
	}
	redirect, err := o.nginx.Redirect(l, at)
	switch { // what refuses comes before what answers
	case r.clients != nil && r.clients.CA == nil, o.closed() && !r.unwritten:
		out.Routes = routing.CloseAll.Routes(&out.Route)
		if r.clients != nil && r.clients.CA == nil {
			out.Routes[0].Action.Direct.Status = 403
		}
		if !o.closed() {
			found = append(found, warningAt(u.Key.Field, projector.CodeClosed,
				"it answers 403, because another Ingress asks for client certificates on %s, and these cannot be checked", r.hostname))
		}
		return found, nil
	case err != nil:
		return nil, err
	case !r.unwritten && o.nginx.JudgesAddresses() && o.controller.BehindProxy() && !w.BehindProxy():
		return nil, errNoProxy
	case redirect != nil && !o.closed():
		out.Route.Action.Redirect = redirect
	case r.unwritten:
		out.Route.Action.Direct = &ir.Direct{Status: l.Answer()}
	default:
		var ok bool
		if found, ok = r.forward(w, u, out); !ok {
			out.Backend, out.Route.Action.Direct = routing.Backend{}, &ir.Direct{Status: 503}
		}
		out.Route = out.Forwarding()
	}
	ofProtections, err := o.nginx.Apply(w, l, at, out)
	return append(found, ofProtections...), err
}

// withoutAction returns a routing.Rule that has the match, the rank and the group of r, and the name of its routes.
func (r *nginxRule) withoutAction(u routing.Unit) (_ *routing.Rule, routeName string) {
	out, l := r.rule.withoutAction(u), r.location
	written := out.Route.Match
	out.Basis = r.basis
	if !r.unwritten {
		out.Basis = append(slices.Clip(r.basis), out.PathClaim(), routing.MatchClaim(out.Matches))
	}
	m := l.Match
	switch {
	case r.name == r.hostname:
		m.Host, m.Headers = written.Host, slices.Concat(written.Headers, m.Headers)
	case strings.HasPrefix(r.name, "~"):
		out.Host, out.HostRegex, m.Headers = r.name, true, append(slices.Clip(m.Headers), nginx.AliasMatch(r.name))
	default:
		out.Host, m.Host = r.name, r.name
	}
	out.Route.Match = m
	out.ACME = out.ACME && m.PathKind != ir.PathRegex && !m.IgnoreCase && l.Implied == ""
	out.Implied, out.Yields, out.OwnHostOnly = l.Implied != "", l.Yields, u.Key.Kind == classKind

	// The locations of a path have one name, because together they stand for it.
	id := func(parts ...any) string {
		sum := sha256.Sum256(fmt.Appendf(nil, "%#v", parts))
		return "ingress-" + hex.EncodeToString(sum[:16])
	}
	name := out.GroupID
	if r.name != r.hostname || r.unwritten {
		name = id(name, r.name, r.unwritten && l.Text == "")
	}
	if same := m.Path == written.Path && m.PathKind == written.PathKind; !same || r.name != r.hostname || l.Implied != "" {
		out.GroupID = id(out.Host, m.Host, m.Path, m.PathKind, l.Implied, l.Text, r.fallback)
	}
	out.Rank.Path, out.Rank.Headers = len(l.Text), len(":authority")+len(cmp.Or(m.Host, anyHost))
	out.Rank.Rest = []string{l.Text, l.Tier}
	if r.options.closed() && !r.unwritten {
		out.Rank.Rest = append(out.Rank.Rest, "closed")
	}
	if r.hostname != anyHost {
		out.Rank.Precedence = 0 // a default backend comes before the rules for a wildcard
	}
	return out, routeNameOf(u.Key, name)
}

// Claims returns those of the written rule, which the Ingress has made.
func (r *nginxRule) Claims(u routing.Unit) ([]string, bool) {
	if r.unwritten {
		return nil, true
	}
	return r.rule.Claims(u)
}

// Guards returns the requests that a policy or an annotation protects. They are refused while the location is not served.
func (r *nginxRule) Guards(w routing.World, u routing.Unit) []routing.Guard {
	protection := w.Protection(u.Key, cmp.Or(r.hostname, anyHost))
	if r.options.closed() || r.options.nginx.Protects() {
		protection = "its annotations"
	}
	if protection == "" || r.fallback || r.unwritten || strings.HasPrefix(r.name, "~") {
		return nil
	}
	m := r.location.Match
	if m.PathKind == ir.PathRegex {
		m.Path, m.PathKind = match.Intended(r.location.Text, ir.PathRegex), ir.PathPrefix
	}
	return []routing.Guard{{Hostname: r.name, Path: m.Path, Kind: m.PathKind, Protection: protection}}
}
