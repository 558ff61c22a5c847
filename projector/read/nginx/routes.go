package nginx

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Place says where a location is served.
type Place struct {
	Hostname      string               // exact, with a wildcard, or "" if it is not known
	Service, Port string               // of the backend, if there is one
	Clients       *routing.ClientCheck // nil, or with a CA
}

// expand replaces the variables in a text whose values are the same for all requests at the place.
func (at Place) expand(text string, s *Settings) string {
	values := map[string]string{
		"$host": match.ExactOnly(at.Hostname), "$namespace": s.key.Namespace, "$ingress_name": s.key.Name,
		"$service_name": at.Service, "$service_port": at.Port,
	}
	return variable.ReplaceAllStringFunc(text, func(name string) string { return cmp.Or(values[name], name) })
}

// Redirect returns the redirect with which a location answers, or nil. As in nginx, it comes before all protections.
func (s *Settings) Redirect(l Location, at Place) (*ir.Redirect, error) {
	if redirect := cmp.Or(l.redirect, s.redirects.fixed()); redirect != nil || l.answer != 0 {
		return redirect, nil
	}
	_, redirect, err := s.rewrite(l.path, at)
	return redirect, err
}

// Apply gives a rule its routes, and its handling of insecure requests. out.Route has the match and the action of the location,
// with the defaults of the cluster. After an error, the requests must be refused.
func (s *Settings) Apply(w routing.World, l Location, at Place, out *routing.Rule) (found []projector.Finding, _ error) {
	base := out.Route
	if base.Action.Redirect == nil && !s.controller.exempts("no-tls-redirect-locations", l.path) {
		out.Cleartext, out.ToHTTPS = s.redirects.cleartext, &ir.Redirect{Code: s.controller.redirectCode(), HTTPS: true, Host: match.ExactOnly(at.Hostname)}
	}
	if c := at.Clients; c != nil {
		out.Clients = &ir.ServerTLS{ClientCA: c.CA.Name, RequireCert: !c.Optional}
	}
	isPath := base.Action.Redirect == nil && l.answer == 0
	// Strangers are refused on all paths of a hostname, and so cannot tell which of them exist.
	if hidesPaths := base.Action.Redirect == nil && at.Hostname != "" && s.Protects(); isPath || hidesPaths {
		var err error
		if found, err = s.protect(w, l.path, at, &base, out); err != nil {
			return nil, err
		}
	}
	forwards := len(base.Action.Forward) > 0
	if forwards {
		if err := s.forward(l.path, at, &base); err != nil {
			return nil, err
		}
		out.Stated = s.stated
	}
	if base.Rewrite.Regex != nil {
		// nginx resolves /app/..%2Fadmin before it chooses a location. Passed on, it could lead out of the target.
		refusal := ir.Route{Match: base.Match, Action: routing.SpellingRefusal(ir.Source{}).Action}
		refusal.Match.Headers = append(slices.Clip(base.Match.Headers), ir.HeaderMatch{Name: ":path", Value: dotSegment})
		out.Routes = append(out.Routes, refusal)
	}
	for _, scheme := range []string{"https", "http"} {
		r := base
		r.Match.Scheme = scheme
		if scheme == "https" {
			r.AddResponseHeaders = slices.Concat(r.AddResponseHeaders, s.controller.hsts())
		}
		if forwards {
			s.controller.setHeaders(&r)
		}
		if forwards && len(s.hash) > 0 {
			r.Hash = s.hashFor(l.path, scheme)
		}
		if isPath && s.cors != nil {
			out.Routes = append(out.Routes, s.cors.routes(r)...)
		} else {
			out.Routes = append(out.Routes, r)
		}
	}
	return found, nil
}

// dotSegment matches the paths with a segment ".." that Envoy has not resolved, because a slash beside it is escaped.
var dotSegment = ir.StringMatch{Regex: `[^?]*(?:/|%2f)\.\.(?:[/?]|%2f|$).*`, IgnoreCase: true}

// protect gives a route the protections of a path, in the order of nginx: strangers use up a rate limit too.
func (s *Settings) protect(w routing.World, p Path, at Place, r *ir.Route, out *routing.Rule) (found []projector.Finding, _ error) {
	a, source := &s.access, routing.KeyOf(s.key).Source()
	first := ir.Protection{Policy: source, Allow: a.allow, Deny: a.deny, MaxBodyBytes: s.maxBody, Enforcer: a.limits}
	r.Protections = []*ir.Protection{&first}
	var logins []*ir.Enforcer
	if !s.controller.exempts("no-auth-locations", p) {
		if a.passwords != nil {
			logins = append(logins, a.passwords)
			r.DelRequestHeaders = append(slices.Clip(r.DelRequestHeaders), "authorization")
		}
		if s.auth != nil {
			service := &routing.Backend{}
			asked, warnings, err := s.subrequest(w, at, service)
			if err != nil {
				return nil, err
			}
			logins, out.Services, found = append(logins, asked), []*routing.Backend{service}, warnings
		}
	}
	for _, e := range logins {
		r.Protections = append(r.Protections, &ir.Protection{Policy: source, Enforcer: e})
	}
	if s.JudgesAddresses() || a.limits != nil || len(logins) > 0 {
		out.Protection = ir.ShortDigest(a.allow, a.deny, a.limits, logins)
	}
	return found, nil
}

// forward gives a route that forwards requests its rewrites, timeouts and retries.
func (s *Settings) forward(p Path, at Place, r *ir.Route) error {
	rewrite, _, err := s.rewrite(p, at)
	if err != nil {
		return err
	}
	r.Rewrite.Regex = rewrite
	if r.Rewrite.Regex != nil && s.prefix != "" {
		r.AddRequestHeaders = append(slices.Clip(r.AddRequestHeaders), ir.HeaderValue{Name: "x-forwarded-prefix", Value: s.prefix})
	}
	if s.vhost != "$host" && s.vhost != "$http_host" {
		r.Rewrite.Host = at.expand(s.vhost, s)
	}
	if strings.Contains(r.Rewrite.Host, "$") {
		return fmt.Errorf("upstream-vhost %.100q has a variable that is not supported; use $service_name, $service_port or $namespace", s.vhost)
	}
	if at.Clients != nil || s.namesClientCA {
		r.DelRequestHeaders = slices.Concat(r.DelRequestHeaders, clientHeaderNames)
		r.AddRequestHeaders = slices.Concat(r.AddRequestHeaders, clientHeaders(at.Clients))
	}
	r.IdleTimeout, r.Retry = new(s.idle), s.retry
	if !s.Backend.HTTP2 { // nginx passes on any upgrade; kubectl exec uses this one
		r.Upgrades = append(slices.Clip(r.Upgrades), ir.Upgrade{Protocol: "spdy/3.1"})
	}
	return nil
}
