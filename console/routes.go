package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
)

func routes(v *visit) (page, error) {
	filters := v.params("q", "host", "namespace", "cluster", "object", "state", "sort", "continue")
	list, err := get[httpapi.List[httpapi.Route]](v, "/v1/routes", append(filters, "limit", pageSize)...)
	return page{template: "routes", Section: "/routes", Title: "Routes", data: list}, err
}

type routePage struct {
	// Routes has the route once for each of its hosts and paths. It is empty if the route is not served.
	Routes  []httpapi.Route
	Changes []httpapi.Event
	Traffic *traffic // nil for the past
}

// route shows one route with its traffic, and the changes of its object.
func route(v *visit) (page, error) {
	v.oneFleet()
	out := &routePage{}
	p := page{template: "route", Section: "/routes", Title: "Route", data: out}
	found, err := get[httpapi.List[httpapi.Route]](v, "/v1/routes", "name", v.Param("name"), "diagnose", true, "limit", pageSize)
	if err != nil || len(found.Items) == 0 || !v.Filtered("name") {
		return p, err
	}
	out.Routes = found.Items
	// A redirect to HTTPS, or a share that answers 500, says less about the route than its backends do.
	slices.SortStableFunc(out.Routes, func(a, b httpapi.Route) int { return len(b.Backends) - len(a.Backends) })
	first := out.Routes[0]
	p.Title = first.Host + first.Path
	if first.Owner != "" {
		// Without its cluster, the name stands for all copies of the object.
		changes, err := v.changes("object", strings.TrimPrefix(first.Owner, first.Cluster+":"), "limit", objectVersions)
		if err != nil && !errors.Is(err, httpapi.ErrNotFound) {
			return p, err
		}
		out.Changes = changes.Items
	}
	if v.At != "" {
		return p, nil
	}
	marked := out.Changes
	if d := first.Diagnosis; d != nil && d.Cause != nil {
		marked = slices.Concat(marked, d.Cause.Changes)
	}
	out.Traffic, err = v.traffic(marked, "route", first.Name)
	return p, err
}

type explainPage struct {
	explain.Explanation
	Way []stage
}

// Tone returns the class for the outcome.
func (p explainPage) Tone() string { return p.Way[len(p.Way)-1].Tone }

// A stage is a choice on the way of a request, with the candidates that won and lost.
type stage struct {
	Name       string
	Candidates []candidate
	// Tone is bad where the request ends without an answer from a route.
	Tone string
	Last bool
}

type candidate struct {
	Title, Why string
	Lost       bool
	From       []explain.Origin
	Endpoints  []explain.Endpoint
}

func explanation(v *visit) (page, error) {
	p := page{template: "explain", Section: "/explain", Title: "Explain", Still: true}
	if !v.Filtered("url") {
		return p, nil
	}
	about, err := v.request()
	if err != nil {
		return p, err
	}
	ask := httpapi.ExplainCommand{Fleet: v.Fleet, At: v.At, Request: about.Request, EitherScheme: about.EitherScheme, All: v.Filtered("all")}
	e, err := v.api.Explain(v.r.Context(), ask)
	p.data = explainPage{Explanation: e, Way: wayOf(e, ask.All)}
	return p, err
}

// request returns the request that the address of a page names, and limits the visit to one fleet.
func (v *visit) request() (httpapi.AboutRequest, error) {
	var headers []explain.Header
	for line := range strings.Lines(v.Param("headers")) {
		if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(line) != "" {
			headers = append(headers, explain.Header{Name: strings.TrimSpace(name), Value: strings.TrimSpace(value)})
		}
	}
	request, err := explain.NewRequest(v.Param("method"), v.Param("url"), headers)
	if err != nil {
		return httpapi.AboutRequest{}, inputError(err.Error())
	}
	v.oneFleet()
	return httpapi.AboutRequest{Request: request, EitherScheme: !strings.Contains(v.Param("url"), "://")}, nil
}

// wayOf returns the stages that a request goes through, from the client to its outcome. Other ports and connections
// are listed only with all, or if the connection fails.
func wayOf(e explain.Explanation, all bool) []stage {
	if !all && e.Outcome != explain.Closed {
		e.Listeners, e.Chains = nil, nil
	}
	var way []stage
	add := func(name string, candidates ...candidate) {
		if len(candidates) > 0 {
			way = append(way, stage{Name: name, Candidates: candidates, Tone: "busy"})
		}
	}
	r := e.Request
	add("Request", candidate{Title: r.Method + " " + r.Scheme + "://" + r.Authority + r.Path})
	var listeners, chains, hosts, routes, filters, upstreams []candidate
	if l := e.Listener; l != nil {
		listeners = []candidate{{Title: fmt.Sprintf("port %d", l.PublicPort), From: l.From}}
	}
	if c := e.Chain; c != nil && c.TLS {
		chains = []candidate{{Title: "TLS"}}
	} else if c != nil {
		chains = []candidate{{Title: "cleartext"}}
	}
	if h := e.Host; h != nil {
		hosts = []candidate{{Title: h.Domain, From: origins(h.From)}}
	}
	for _, route := range e.Routes {
		if route.OfAnotherTeam() {
			routes = append(routes, candidate{Title: "a route outside your namespaces", Why: route.Why})
			continue
		}
		routes = append(routes, candidate{
			Title: route.Match, Why: route.Action + ": " + route.Why, Lost: route.Share == 0, From: origins(route.From),
		})
	}
	for _, f := range e.Filters {
		filters = append(filters, candidate{Title: f.Name, Why: f.What, Lost: !f.On, From: f.From})
	}
	for _, d := range e.Destinations {
		upstreams = append(upstreams, upstream(d))
	}
	add("Port", withLosers(listeners, e.Listeners)...)
	add("Connection", withLosers(chains, e.Chains)...)
	add("Virtual host", withLosers(hosts, e.Hosts)...)
	add("Route", routes...)
	add("Filters", filters...)
	add("Upstream", upstreams...)
	if len(upstreams) == 0 {
		answer := strings.ReplaceAll(string(e.Outcome), "-", " ")
		if e.Status > 0 {
			answer = fmt.Sprintf("%d, %s", e.Status, answer)
		}
		if slices.ContainsFunc(e.Routes, explain.Route.OfAnotherTeam) {
			answer = "decided by a route outside your namespaces"
		}
		add("Answer", candidate{Title: answer, Why: cmp.Or(e.Location, e.Body)})
	}
	last := &way[len(way)-1]
	last.Last, last.Tone = true, tone(e.Outcome)
	empty := func(d explain.Destination) bool { return d.EndpointsKnown && len(d.Endpoints) == 0 }
	if slices.ContainsFunc(e.Destinations, empty) || e.Status >= http.StatusInternalServerError {
		last.Tone = "bad"
	}
	return way
}

func upstream(d explain.Destination) candidate {
	var facts []string
	if d.Path != "" {
		facts = append(facts, "gets "+d.Host+d.Path)
	}
	facts = append(facts, d.Policy...)
	switch {
	case len(d.Health) > 0:
	case !d.EndpointsKnown:
		facts = append(facts, "its endpoints are not known here")
	case len(d.Endpoints) == 0:
		facts = append(facts, "it has no endpoints, so the answer is 503")
	default:
		facts = append(facts, "endpoints "+strings.Join(d.Endpoints, ", "))
	}
	return candidate{Title: cmp.Or(d.Service, d.Upstream) + share(d.Share), Why: strings.Join(facts, "; "), From: d.From, Endpoints: d.Health}
}

// withLosers adds the choices that lost to the one that won. Of many, only the first few are named.
func withLosers(out []candidate, choices []explain.Choice) []candidate {
	const few = 8
	lost := slices.DeleteFunc(slices.Clone(choices), func(c explain.Choice) bool { return c.Won })
	for _, c := range lost[:min(len(lost), few)] {
		out = append(out, candidate{Title: c.Match, Why: c.Why, Lost: true, From: c.From})
	}
	if len(lost) > few {
		out = append(out, candidate{Title: fmt.Sprintf("%d more", len(lost)-few), Lost: true})
	}
	return out
}

func origins(o *explain.Origin) []explain.Origin {
	if o == nil {
		return nil
	}
	return []explain.Origin{*o}
}

// share formats a percentage for the end of a title. It is "" for all and for none.
func share(percentage float64) string {
	if percentage == 0 || percentage == 100 {
		return ""
	}
	return fmt.Sprintf(" (%g%%)", percentage)
}
