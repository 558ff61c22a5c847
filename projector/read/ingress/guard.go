package ingress

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// maxGuards bounds the guards of one Ingress. It is more than a valid object can have hostnames.
const maxGuards = 5_000

// annotationGuards is the Resource with the guards of an Ingress whose annotations ask for unsupported protections.
type annotationGuards struct {
	routing.Guards
	of *ingress
}

// guardUnits returns a unit with RoleGuard if the annotations keep the Ingress from forwarding requests, and otherwise nil.
// The unit also keeps an older version from being served in its place. whole is the unit of the Ingress.
func (i *ingress) guardUnits(whole routing.Unit, o *options) []routing.Unit {
	if !o.closed() && !o.canary {
		return nil
	}
	u := whole
	u.Key.Field, u.Role, u.Resource = "metadata.annotations", routing.RoleGuard, &annotationGuards{Guards: i.guards(o), of: i}
	return []routing.Unit{u}
}

// Read returns []routing.Guard, which is empty if the Ingress is not for this installation.
func (c *annotationGuards) Read(w routing.World, u routing.Unit) (any, []projector.Finding, bool) {
	switch class, ignored := c.of.class(w, u); {
	case ignored != "":
		return []routing.Guard(nil), nil, true
	case class.Nginx && !c.of.illegible:
		return c.of.guards(c.of.optionsIn(w, u, class)), nil, true
	}
	return c.Guards.Read(w, u)
}

// guards returns the requests that the protections of an Ingress are meant for. Where that is not certain,
// it guards the whole hostname. A default backend needs no guard, because no request gets past it.
func (i *ingress) guards(o *options) []routing.Guard {
	if !o.closed() || o.canary {
		return nil
	}

	protection := "the annotation " + o.protections[0].key
	if o.protections[0].key == "" {
		protection = "a setting of its class"
	}
	if more := len(o.protections) - 1; more > 0 {
		protection += fmt.Sprintf(" and %d more", more)
	}
	return i.guardsFor(protection, o)
}

// Guards returns the requests that a policy protects. They are refused while no version of the Ingress is valid.
func (i *ingress) Guards(w routing.World, u routing.Unit) []routing.Guard {
	policy := ""
	if len(i.Spec.Rules) == 0 {
		policy = w.Protection(u.Key, anyHost)
	}
	for _, entry := range i.Spec.Rules[:min(len(i.Spec.Rules), maxGuards)] {
		policy = cmp.Or(policy, w.Protection(u.Key, routing.GuardedName(entry.Host)))
	}
	if _, ignored := i.class(w, u); policy == "" || ignored != "" {
		return nil
	}
	return i.guardsFor(policy, i.readAnnotations())
}

// Guards returns the requests that a policy protects. They are refused while the path is not served.
func (r *rule) Guards(w routing.World, u routing.Unit) []routing.Guard {
	policy := w.Protection(u.Key, cmp.Or(r.hostname, anyHost))
	if policy == "" || r.fallback {
		return nil
	}
	return []routing.Guard{{Hostname: r.hostname, Path: r.path, Kind: r.kind, Protection: policy}}
}

// guardsFor returns guards, named after protection, for the paths of the Ingress. It guards whole hostnames where the paths
// are uncertain or too many, or where o asks for it.
func (i *ingress) guardsFor(protection string, o *options) []routing.Guard {
	paths := 0
	for _, entry := range i.Spec.Rules {
		paths += len(entry.HTTP.Paths)
	}
	var guards []routing.Guard
	seen := map[routing.Guard]bool{}
	add := func(g routing.Guard) {
		g.Protection = protection
		if !seen[g] && len(guards) < maxGuards {
			seen[g] = true
			guards = append(guards, g)
		}
	}
	if i.illegible && len(i.Spec.Rules) == 0 {
		add(routing.Guard{Hostname: anyHost, Subdomains: true})
	}
	for _, entry := range i.Spec.Rules {
		hostname := routing.GuardedName(entry.Host)
		if hostname == anyHost && (i.illegible || entry.Host != "" && entry.Host != anyHost) { // it may be meant for any
			add(routing.Guard{Hostname: anyHost, Subdomains: true})
			continue
		}
		if o.wholeHosts || i.illegible || paths > MaxParts {
			add(routing.Guard{Hostname: hostname})
			continue
		}
		for _, p := range entry.HTTP.Paths {
			add(p.guard(hostname, o.regex))
		}
	}
	for _, alias := range o.aliases {
		if hostname, _, err := parseHost(alias); err == nil && hostname != anyHost && !strings.HasPrefix(alias, "~") {
			add(routing.Guard{Hostname: hostname})
		}
	}
	return slices.DeleteFunc(guards, func(g routing.Guard) bool {
		return g.Path != "" && seen[routing.Guard{Hostname: g.Hostname, Protection: g.Protection}]
	})
}

// guard returns the guard of one path. regex means that the controller took all paths for regular expressions.
func (e pathEntry) guard(hostname string, regex bool) routing.Guard {
	path, kind, err := e.parse()
	switch {
	case err != nil, looksLikeRegex(e.Path), regex && regexp.QuoteMeta(path) != path:
		return routing.Guard{Hostname: hostname}
	case regex, e.PathType != "Prefix" && e.PathType != "Exact":
		kind = ir.PathPrefix // /admin may have covered /administration
	}
	return routing.Guard{Hostname: hostname, Path: path, Kind: kind}
}

// describe returns a phrase for a finding that names the requests which the guards refuse.
func describe(guards []routing.Guard) string {
	const few = 4
	if len(guards) == 0 {
		return "all requests of the Ingress"
	}
	var names []string
	for _, g := range guards[:min(len(guards), few)] {
		where := g.Hostname
		if where == anyHost {
			where = "any host"
		}
		switch {
		case g.Path == "":
			names = append(names, fmt.Sprintf("all paths of %.100s", where))
		case g.Kind == ir.PathExact:
			names = append(names, fmt.Sprintf("%.100s on %.100s", g.Path, where))
		default:
			names = append(names, fmt.Sprintf("%.100s and below on %.100s", g.Path, where))
		}
	}
	if len(guards) > few {
		names = append(names, fmt.Sprintf("%d more", len(guards)-few))
	}
	return "requests for " + strings.Join(names, ", ")
}
