package show

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/projector/analyse/explain"
)

// Explanation writes what happens to a request and why: first the outcome, then each choice on the
// way.
func Explanation(w io.Writer, e explain.Explanation, o Options) error {
	var names []string
	for _, t := range e.Destinations {
		names = append(names, t.Upstream)
	}
	if len(names) == 0 {
		names = []string{string(e.Outcome)}
	}
	return view{kind: "Explanation", data: e, names: names, text: func(b *strings.Builder) {
		p := steps{b: b, wide: o.Format == Wide}
		p.outcome(e)
		p.connection(e)
		p.routes(e)
		p.filters(e)
		p.targets(e)
		for _, n := range e.Notes {
			p.line("note", n.String())
		}
	}}.write(w, o)
}

// steps writes lines that begin with a word.
type steps struct {
	b    *strings.Builder
	wide bool
}

const stepWidth = 11

func (p steps) line(word string, parts ...string) {
	var said []string
	for _, s := range parts {
		if s != "" {
			said = append(said, Clean(s))
		}
	}
	fmt.Fprintf(p.b, "%-*s%s\n", stepWidth, word, strings.Join(said, "   "))
}

// origin names an object with its last change.
func origin(o *explain.Origin) string {
	if o == nil {
		return ""
	}
	s := o.Key
	var known []string
	if o.Where != "" {
		known = append(known, o.Where)
	}
	if o.Position > 0 {
		known = append(known, "position "+strconv.FormatUint(o.Position, 10))
	}
	if o.At != nil {
		known = append(known, clock(*o.At))
	}
	if by := who(o.By, o.BySource); by != "" {
		known = append(known, "by "+by)
	}
	if o.Hold != "" {
		known = append(known, "held by "+o.Hold.String())
	}
	if len(known) > 0 {
		s += " [" + strings.Join(known, ", ") + "]"
	}
	return s
}

func origins(os []explain.Origin) string {
	var out []string
	for i := range os {
		out = append(out, origin(&os[i]))
	}
	return strings.Join(out, ", ")
}

func (p steps) outcome(e explain.Explanation) {
	p.b.WriteString(Clean(e.Sentence) + "\n")
	for _, ring := range e.Rings {
		fmt.Fprintf(p.b, "but in ring %s, with r%d: %s\n", Clean(ring.Name), ring.Revision, Clean(ring.Sentence))
	}
	p.b.WriteByte('\n')
	r := e.Request
	p.line("request", r.Method+" "+r.Scheme+"://"+r.Authority+r.Path)
	if p.wide {
		for _, h := range r.Headers {
			p.line("", h.Name+": "+h.Value)
		}
	}
	if e.Of != nil && (e.Of.Revision > 0 || p.wide) {
		p.line("snapshot", revision(e.Of.Revision), short(e.Of.Fingerprint))
	}
}

func (p steps) connection(e explain.Explanation) {
	// Other ports and connections matter only if this one fails.
	if !p.wide && e.Outcome != explain.Closed {
		e.Listeners, e.Chains = nil, nil
	}
	if l := e.Listener; l != nil {
		security := ""
		if e.Chain != nil && e.Chain.TLS {
			security = "TLS"
		}
		p.line("listener", fmt.Sprintf("port %d", l.PublicPort), security, origins(l.From))
	}
	p.lost(slices.Concat(e.Listeners, e.Chains))
	if h := e.Host; h != nil {
		p.line("host", h.Domain, origin(h.From))
	}
	p.lost(e.Hosts)
}

// lost lists the first few of the choices that lost, or all in the wide format.
func (p steps) lost(choices []explain.Choice) {
	const few = 5
	choices = slices.DeleteFunc(slices.Clone(choices), func(c explain.Choice) bool { return c.Won })
	for i, c := range choices {
		if i == few && !p.wide {
			p.line("  not", fmt.Sprintf("%d more; --all lists them", len(choices)-few))
			return
		}
		p.line("  not", c.Match, c.Why)
	}
}

func (p steps) routes(e explain.Explanation) {
	for _, r := range e.Routes {
		if r.OfAnotherTeam() {
			r.Match = "a route outside your namespaces"
		}
		match := fmt.Sprintf("%d. %s", r.Index, r.Match)
		if r.Share > 0 {
			if !p.wide && slices.ContainsFunc(e.Destinations, func(d explain.Destination) bool { return d.Route == r.Index }) {
				r.Action = "" // its upstreams follow
			}
			p.line("route", match, r.Action, partOf(r.Share), origin(r.From))
			continue
		}
		if r.From != nil && !p.wide {
			r.From = &explain.Origin{Key: r.From.Key, Where: r.From.Where}
		}
		p.line("  lost", match, r.Action, origin(r.From))
		p.line("", "  "+r.Why)
	}
	if e.Unlisted > 0 && p.wide {
		p.line("  lost", fmt.Sprintf("not listed: %d of %s; --all adds other hostnames and paths, and --limit allows more", e.Unlisted, count(e.Tried, "route")))
	}
}

// partOf formats a percentage. It is "" for all.
func partOf(share float64) string {
	if share >= 100 {
		return ""
	}
	return fmt.Sprintf("%g %%", share)
}

func (p steps) filters(e explain.Explanation) {
	for _, f := range e.Filters {
		if f.On {
			p.line("filter", f.Name, f.What, origins(f.From))
		} else if p.wide {
			p.line("  off", f.Name, f.What, origins(f.From))
		}
	}
}

func (p steps) targets(e explain.Explanation) {
	for _, t := range e.Destinations {
		if !p.wide {
			t.From = nil // they are all that lead to the upstream
			t.Upstream = t.Backend()
		}
		p.line("upstream", t.Upstream, partOf(t.Share), origins(t.From))
		if t.Path != "" {
			host := "host " + t.Host
			if t.Host == "" {
				host = "host set to the endpoint's"
			}
			p.line("", "gets "+t.Path, host)
		}
		if len(t.Policy) > 0 {
			p.line("", strings.Join(t.Policy, ", "))
		}
		switch {
		case !t.EndpointsKnown:
			p.line("endpoints", "unknown here: the edges watch them, and they are always current")
		case len(t.Health) > 0:
			p.health(t)
		case len(t.Endpoints) == 0 && t.Asked > 0:
			p.line("endpoints", "none", "no Pod of "+t.Service+" is ready")
		case len(t.Endpoints) == 0:
			p.line("endpoints", "none")
		default:
			p.line("endpoints", strings.Join(t.Endpoints, ", "), t.EndpointsFrom)
		}
	}
}

// health lists the endpoints of a destination as the edges see them, the worst first.
func (p steps) health(t explain.Destination) {
	const few = 10
	p.line("endpoints", "as seen by "+count(t.Asked, "edge"))
	listed := t.Health
	if !p.wide {
		listed = listed[:min(len(listed), few)]
	}
	for _, e := range listed {
		state := e.Health
		if e.Edges < t.Asked {
			state += " at " + count(e.Edges, "edge")
		}
		failures := ""
		if e.Errors+e.ConnectFailures > 0 {
			failures = fmt.Sprintf("%d of %d requests failed; %s failed", e.Errors, e.Requests, count(int(e.ConnectFailures), "connection"))
		}
		p.line("", e.Address, state, strings.TrimSpace(e.Cluster+" "+e.Zone), failures)
	}
	if more := len(t.Health) - len(listed) + t.More; more > 0 {
		p.line("", fmt.Sprintf("and %d more", more))
	}
}
