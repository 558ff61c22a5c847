package policies

import (
	"reflect"
	"slices"
	"strings"

	api "github.com/chancery-dev/chancery/api/chancery/policies"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/read/policy"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Set has the policies of a port or a route, the most specific first. Sets of wider targets are appended to it with
// slices.Concat. Its methods do not modify it.
type Set []attached

// attached is a policy on one of its targets.
type attached struct {
	policy  ledger.ObjectKey
	target  policy.Target
	content *policy.Content // nil if it closes the target
	cost    int
	// surplus means that the target has maxPerTarget older policies, and lost that it has no such section.
	surplus, lost bool
	// guest means that the route is another team's, so the policy may only refuse its requests.
	guest bool
	// required means that there is no such policy for the target, which has asked for it.
	required bool

	spec       string // see row
	precedence *projector.Precedence
}

// protects reports whether the target must not be served without the policy.
func (a *attached) protects() bool {
	c := a.content
	if c == nil {
		return true
	}
	port := c.Listener.Clients != nil || c.Listener.ProxyProtocol != nil || c.Listener.TLS != nil
	return port || c.Protection != nil && !c.Protection.Audit
}

// inForce reports whether the policy applies to the target.
func (a *attached) inForce() bool { return a.content != nil && !a.surplus && !a.lost && !a.intrudes() }

// intrudes reports whether the protection would show another team's requests to a service, or set their headers.
func (a *attached) intrudes() bool {
	if !a.guest || a.content == nil || a.content.Protection == nil {
		return false
	}
	p := a.content.Protection
	e := p.Enforcer
	if p.Auth != nil || e == nil {
		return p.Auth != nil
	}
	_, set := e.Headers()
	removesHeaders := e.Credentials != nil && e.Credentials.Sanitize
	return e.Service != nil || e.Login != nil || len(set) > 0 || removesHeaders
}

// clash returns why no request can pass the logins of two policies, or "". One token can meet the rules of both.
func clash(a, b *ir.Enforcer) string {
	onlyToken := func(e *ir.Enforcer) bool { return e.Tokens != nil && e.Login == nil }
	if a.Login != nil && b.Login != nil {
		return "redirects to a login"
	}
	if onlyToken(a) && onlyToken(b) {
		return ""
	}
	readA, setA := a.Headers()
	readB, setB := b.Headers()
	for _, name := range slices.Concat(readA, setA) {
		if slices.Contains(readB, name) || slices.Contains(readA, name) && slices.Contains(setB, name) {
			return "uses the header " + name
		}
	}
	return ""
}

// conflict returns two policies whose logins clash, and why. Neither may be dropped, so the route is closed. The loser is the more
// specific or the younger one, and is nil if there is no conflict.
func (s Set) conflict() (loser, winner *attached, why string) {
	enforced := s.where(func(a *attached) bool {
		return a.inForce() && a.content.Protection != nil && !a.content.Protection.Audit && a.content.Protection.Enforcer != nil
	})
	for i := range enforced {
		for j := range i {
			a, b := &enforced[j], &enforced[i]
			if projector.WithoutCluster(a.policy) == projector.WithoutCluster(b.policy) {
				continue // it names several levels
			}
			if why = clash(a.content.Protection.Enforcer, b.content.Protection.Enforcer); why == "" {
				continue
			}
			if a.target == b.target {
				return b, a, why
			}
			return a, b, why
		}
	}
	return nil, nil, ""
}

func (s Set) where(keep func(*attached) bool) Set {
	var out Set
	for i := range s {
		if keep(&s[i]) {
			out = append(out, s[i])
		}
	}
	return out
}

// Section returns those of an object's policies that are for one of its listeners, rules or ports, followed by those for all of
// it. name is "" for a section that has none.
func (s Set) Section(name string) Set {
	if name == "" {
		return s.Only("")
	}
	return append(s.Only(name), s.Only("")...)
}

// Only returns those of an object's policies that name a section, or with "" those that name none.
func (s Set) Only(section string) Set {
	return s.where(func(a *attached) bool { return a.target.Section == section })
}

// Lost returns those of an object's policies that name none of its sections. Those that protect close what they are added to.
func (s Set) Lost(sections []string) Set {
	lost := s.where(func(a *attached) bool { return a.target.Section != "" && !slices.Contains(sections, a.target.Section) })
	for i := range lost {
		lost[i].lost = true
	}
	return lost
}

// Same reports whether two sets have the same policies for the same targets.
func (s Set) Same(o Set) bool {
	return slices.EqualFunc(s, o, func(a, b attached) bool { return a.policy == b.policy && a.target == b.target })
}

// Identical reports whether two sets do the same. It may miss that they do.
func (s Set) Identical(o Set) bool { return slices.Equal(s, o) }

// On returns the policies that name an object of some kind.
func (s Set) On(kind string) Set {
	return s.where(func(a *attached) bool { return a.target.Kind == kind })
}

// ForGuests returns a team's policies as they apply to the routes of others: without their settings. A protection that does more
// than refuse requests is not in force there, and so closes the routes.
func (s Set) ForGuests() Set {
	out := slices.Clone(s)
	for i := range out {
		out[i].guest = true
	}
	return out
}

// Intruding returns the policies that close a route only because it is another team's.
func (s Set) Intruding() Set {
	return s.where(func(a *attached) bool { return a.protects() && a.intrudes() })
}

// Rule is what exceptions select. One for connections has no matches.
type Rule struct {
	Objects []ledger.ObjectKey
	Matches []*ir.Match
	// rewritten means that its backends may get other paths than those that it matches.
	rewritten bool
}

// Rewriting returns r with a note of whether its paths are changed, by its own rewrites or by one of all its policies.
func (r Rule) Rewriting(own []ir.Rewrite, all Set) Rule {
	for _, m := range r.Matches {
		if slices.ContainsFunc(own, func(to ir.Rewrite) bool { return changesPath(to, m) }) {
			r.rewritten = true
		}
	}
	r.rewritten = r.rewritten || all.For(r).Settings().Rewrite != nil
	return r
}

// changesPath reports whether a rewrite may change a path of a match. Certificate solvers replace their prefix with itself.
func changesPath(to ir.Rewrite, m *ir.Match) bool {
	switch {
	case to.Regex != nil:
		return true
	case to.Path != "":
		return m.PathKind != ir.PathExact || to.Path != m.Path
	case to.Prefix == nil:
		return false
	case m.PathKind == ir.PathElement:
		return strings.TrimRight(*to.Prefix, "/") != strings.TrimRight(m.Path, "/")
	}
	return m.PathKind == ir.PathRegex || *to.Prefix != m.Path
}

// For returns the policies that do not except a rule. Each of its objects, and each of its matches, must be excepted. No
// protection excepts a rewritten rule by its path, since that could lead from the excepted path to any other.
func (s Set) For(r Rule) Set {
	return s.where(func(a *attached) bool {
		if a.content == nil {
			return true
		}
		byPath := len(r.Matches) > 0 && (!r.rewritten || a.content.Protection == nil)
		return !slices.ContainsFunc(a.content.Except, func(e api.Exception) bool {
			outside := func(m *ir.Match) bool { return !below(m, e.PathPrefix) }
			other := func(k ledger.ObjectKey) bool {
				return e.Namespace != "" && e.Namespace != k.Namespace || e.Name != "" && e.Name != k.Name
			}
			return !slices.ContainsFunc(r.Objects, other) && (e.PathPrefix == "" || byPath && !slices.ContainsFunc(r.Matches, outside))
		})
	})
}

// below reports whether all paths of a match are a prefix, or lie below it.
func below(m *ir.Match, prefix string) bool {
	literal := match.Literal(m.Path, m.PathKind)
	if m.PathKind == ir.PathExact || m.PathKind == ir.PathElement {
		literal += "/"
	}
	return strings.HasPrefix(literal, strings.TrimRight(prefix, "/")+"/")
}

// Keys returns the keys of the policies.
func (s Set) Keys() (keys []ledger.ObjectKey) {
	for i := range s {
		if !s[i].required {
			keys = append(keys, s[i].policy)
		}
	}
	return keys
}

func nameOf(s Set) string {
	if len(s) == 0 {
		return ""
	}
	name := routing.KeyOf(s[0].policy).String()
	if s[0].required {
		name += " (which " + projector.RequiresAnnotation + " asks for)"
	}
	return name
}

// ClosedBy names a protecting policy that is not in force, or returns "". The port or the route must then refuse all requests.
func (s Set) ClosedBy() string {
	if loser, _, _ := s.conflict(); loser != nil {
		return nameOf(Set{*loser})
	}
	return nameOf(s.where(func(a *attached) bool { return a.protects() && !a.inForce() }))
}

// Protection names a policy that keeps requests from the route, or returns "".
func (s Set) Protection() string { return nameOf(s.where((*attached).protects)) }

// Excepting returns the policies that have exceptions, and so may protect one route of a listener and not another.
func (s Set) Excepting() Set {
	return s.where(func(a *attached) bool { return a.content != nil && len(a.content.Except) > 0 })
}

// ExceptingObjects returns the policies that except a namespace or an object. A request that they would check on one route may
// pass unchecked on another.
func (s Set) ExceptingObjects() Set {
	named := func(e api.Exception) bool { return e.Namespace != "" }
	return s.where(func(a *attached) bool { return a.content != nil && slices.ContainsFunc(a.content.Except, named) })
}

// JudgesAddresses reports whether a policy refuses requests by the client's address.
func (s Set) JudgesAddresses() bool {
	for _, a := range s.where((*attached).inForce) {
		p := a.content.Protection
		if p == nil || p.Audit {
			continue
		}
		if len(p.Allow)+len(p.Deny) > 0 {
			return true
		}
		if e := p.Enforcer; e != nil {
			local := slices.ContainsFunc(e.Limits, func(l ir.Limit) bool { return l.Key.Address })
			if local || slices.ContainsFunc(e.Descriptors, func(k ir.LimitKey) bool { return k.Address }) {
				return true
			}
		}
	}
	return false
}

// Replaced returns the foreign policies that those in force replace, each as KIND/NAMESPACE/NAME.
func (s Set) Replaced() (foreign []string) {
	for _, a := range s.where((*attached).inForce) {
		foreign = append(foreign, a.content.Replaces...)
	}
	return foreign
}

// Cost returns what the policies add to each route, in plain routes.
func (s Set) Cost() (cost int) {
	for _, a := range s.where((*attached).inForce) {
		cost += a.cost
	}
	return cost
}

// merged returns settings in which each field is that of the first policy that sets it. The fields of T are pointers or slices.
func merged[T any](s Set, settingsOf func(*policy.Content) *T) T {
	var none T
	if len(s) == 0 {
		return none
	}
	out := reflect.New(reflect.TypeFor[T]()).Elem()
	for _, a := range slices.Backward(s.where(func(a *attached) bool { return a.inForce() && !a.guest })) {
		own := reflect.ValueOf(settingsOf(a.content)).Elem()
		for i := range own.NumField() {
			if !own.Field(i).IsNil() {
				out.Field(i).Set(own.Field(i))
			}
		}
	}
	return out.Interface().(T)
}

// fieldsSet returns the fields of the spec that have the settings of a policy.
func fieldsSet(c *policy.Content) (fields []string) {
	for _, settings := range []any{c.Route, c.Listener, c.Backend} {
		for field, value := range reflect.ValueOf(settings).Fields() {
			if !value.IsNil() {
				fields = append(fields, field.Tag.Get("field"))
			}
		}
	}
	return fields
}

// Port returns the settings of a port.
func (s Set) Port() policy.ListenerSettings {
	return merged(s, func(c *policy.Content) *policy.ListenerSettings { return &c.Listener })
}

// Settings returns the settings of a route.
func (s Set) Settings() policy.RouteSettings {
	return merged(s, func(c *policy.Content) *policy.RouteSettings { return &c.Route })
}

// Apply gives a route the protections and the settings of the policies, or closes it. Without policies, r may be nil.
func (s Set) Apply(r *ir.Route, stated routing.Stated) {
	if len(s) == 0 {
		return
	}
	refuses := r.Action.Direct != nil && (strings.HasSuffix(r.Name, ir.ClosedSuffix) || r.Name == ir.SpellingRoute)
	if refuses {
		return
	}
	if s.ClosedBy() != "" {
		fraction := r.Match.Fraction
		*r = routing.CloseAll.Routes(r)[0]
		r.Match.Fraction = fraction
		return
	}
	// The widest policy comes first, so that a team's services see only what the platform admits. The route's own come last.
	own := r.Protections
	r.Protections = nil
	for _, a := range slices.Backward(s.where((*attached).inForce)) {
		again := func(p *ir.Protection) bool { return p.Policy == a.content.Protection.Policy } // it names several levels
		if a.content.Protection != nil && !slices.ContainsFunc(r.Protections, again) {
			r.Protections = append(slices.Clip(r.Protections), a.content.Protection)
		}
	}
	r.Protections = append(r.Protections, own...)
	settings := s.Settings()
	settings.Apply(r, stated)
}
