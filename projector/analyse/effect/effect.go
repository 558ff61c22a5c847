// Package effect tells rollouts what a change does to requests, from the groups of package diff.
//
// Of names the routes whose requests may fare differently, so that a rollout can be judged by these alone. Gap finds
// requests that would go unanswered between two snapshots that both answer them. Activated finds the objects that a
// change brings into service. Dropped and Loops find the harm that can be seen before any edge has a change.
//
// What the diff leaves undecided passes the rings and is watched, but is never a gap: it makes no change wait for
// another. The package is pure.
package effect

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/diff"
	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// Effect is what a change does to requests. Its JSON has at most about MaxBytes.
type Effect struct {
	// Routes has the routes that the change adds, alters or removes, and those that exchange requests with them, in
	// the order of their counters. If they are too many, patterns stand for some of them.
	Routes []Route `json:"routes,omitempty"`
	// Additive means that the change only adds routes that take no request from another route. A change that no
	// request notices is additive.
	Additive bool `json:"additive,omitempty"`
	// Handshakes means that the change alters how clients connect, so it may harm them before they reach a route.
	Handshakes bool `json:"handshakes,omitempty"`
}

// Bytes returns about how many bytes the effect has in JSON.
func (e Effect) Bytes() int { return 64 + sizeOf(e.Routes) }

// MayRemove reports whether a route may lose requests, which then have another route or none.
func (e Effect) MayRemove() bool {
	return slices.ContainsFunc(e.Routes, func(r Route) bool { return r.Unrouted || len(r.To) > 0 || IsPattern(r.Counter) })
}

// Judges reports whether gates compare the answers of a route with those from before the change.
func (e Effect) Judges(counter string) bool {
	return slices.ContainsFunc(e.Routes, func(r Route) bool { return len(r.From) > 0 && Matches(r.Counter, counter) })
}

// Protects reports whether the change adds a protection to a route of some objects. Without objects, any route counts.
func (e Effect) Protects(objects []ledger.ObjectKey) bool {
	return slices.ContainsFunc(e.Routes, func(r Route) bool {
		return r.Protects && (len(objects) == 0 || slices.Contains(objects, r.Source))
	})
}

// GivesUp reports whether a route may lose requests that no route of the effect is known to take.
func (e Effect) GivesUp(counter string) bool {
	for _, r := range e.Routes {
		if r.Takes || len(r.From) == maxRelated {
			return true // the effect does not list all who take requests, or from whom
		}
		isTaker := func(other Route) bool { return slices.Contains(other.From, counter) }
		isHeir := func(to string) bool {
			return !slices.ContainsFunc(e.Routes, func(other Route) bool { return other.Counter == to && isTaker(other) })
		}
		if r.Counter == counter && (r.Unrouted || slices.ContainsFunc(r.To, isHeir)) {
			return true
		}
	}
	return false
}

// Route is the effect of a change on one route.
type Route struct {
	// Counter is the name under which Envoy counts the route's answers: the name of the route, as package explain
	// shows it, or envoy.TCPCounter. It may also be a pattern; see Matches.
	Counter string `json:"counter"`
	// Source is the object that the route comes from. It is zero for a pattern and for a TCP route.
	Source ledger.ObjectKey `json:"source,omitzero"`
	// From has the counters of the routes that answered its requests before the change. An altered route has its own.
	// It is empty if the requests had no route, or if the change does not alter how they are answered.
	From []string `json:"from,omitempty"`
	// To has the counters of the routes that now get requests that this route no longer matches. Those that do not name
	// it in From were in service before: its team has given these requests up.
	To []string `json:"to,omitempty"`
	// Unrouted means that some requests that the route answered have no route any more.
	Unrouted bool `json:"unrouted,omitempty"`
	// Refuses means that the change has it refuse or redirect requests on purpose, as a new protection does.
	Refuses bool `json:"refuses,omitempty"`
	// Protects means that the change gives it a protection, or makes one stricter.
	Protects bool `json:"protects,omitempty"`
	// Takes is set for a pattern if some of its routes take requests from others, and so may have no past of their own.
	Takes bool `json:"takes,omitempty"`
}

// IsPattern reports whether a counter stands for many: "CLUSTER/NAMESPACE/*" for the routes of a namespace, and "*"
// for all routes.
func IsPattern(counter string) bool { return strings.HasSuffix(counter, "*") }

// Matches reports whether a counter is the given one, or is among those of the given pattern.
func Matches(pattern, counter string) bool {
	if prefix, ok := strings.CutSuffix(pattern, "*"); ok {
		return strings.HasPrefix(counter, prefix)
	}
	return pattern == counter
}

// Limits of an Effect.
const (
	MaxRoutes = 32
	MaxBytes  = 8 << 10

	maxPatterns = 4 // for namespaces; more become "*"
	maxRelated  = 4 // in From and in To
)

// Everything returns the effect of a change that may alter all routes.
func Everything() Effect {
	return Effect{Routes: []Route{{Counter: "*", From: []string{"*"}}}, Handshakes: true}
}

// Of returns the effect of the change from one snapshot to another.
func Of(before, after *projector.Snapshot) Effect {
	c := &collection{changed: map[string]*Route{}, sources: map[string]ledger.ObjectKey{}}
	d := diff.Compare(before, after, diff.Options{})
	for _, g := range slices.Concat(d.Groups, d.Renamed) {
		c.add(&g)
	}
	c.addUntriedHeirs(before)
	e := Effect{Additive: true, Handshakes: c.handshakes}
	var changed []*Route
	for _, counter := range slices.Sorted(maps.Keys(c.changed)) {
		r := c.changed[counter]
		changed = append(changed, r)
		if !r.isNew() {
			e.Additive = false
		}
	}
	e.Routes = c.bounded(changed)
	return e
}

// collection gathers the groups of a diff into one Route for each affected counter.
type collection struct {
	changed    map[string]*Route
	sources    map[string]ledger.ObjectKey
	handshakes bool
	// inherited has the groups whose requests fall to a route that was there before.
	inherited []*diff.Group
}

func (c *collection) add(g *diff.Group) {
	was, is := g.Before.Name, g.After.Name
	c.sources[was], c.sources[is] = g.Before.Source, g.After.Source
	switch {
	case g.Minor:
	case g.Class == diff.Undecided && was == "" && is == "":
		c.recordTakeover("*", "*")
	case g.Class == diff.Undecided && g.Curl == "": // only one of the routes is known
		c.recordTakeover(was+is, was+is)
	case was == "":
		c.routeFor(is)
	case is == "":
		c.routeFor(was).Unrouted = true
	case was == is:
		c.recordTakeover(is, was)
	default:
		if !g.Before.Stays {
			c.routeFor(was).To = appendRelated(c.routeFor(was).To, is)
		}
		if g.Before.Stays || !g.After.Stays {
			c.recordTakeover(is, was)
		} else {
			c.inherited = append(c.inherited, g)
		}
	}
	if r := c.changed[is]; r != nil && !g.Minor && was != "" {
		r.Protects = r.Protects || protects(g)
		r.Refuses = r.Refuses || r.Protects || refuses(g)
	}
	inHandshake := func(f diff.Facet) bool {
		return f == diff.Certificate || f == diff.Handshake || f == diff.ClientCertificate
	}
	c.handshakes = c.handshakes || !g.Minor && slices.ContainsFunc(g.Changes, inHandshake)
}

// protects reports whether a change gives requests that reached a backend a new or a stricter protection.
func protects(g *diff.Group) bool {
	if g.Before.Action != diff.Forward {
		return false
	}
	if g.After.Action == diff.Refuse {
		return len(g.Before.Protections) == 0 // it stands in for a protection that is broken, which is new if there was none
	}
	isNew := func(p diff.Protection) bool { return !slices.Contains(g.Before.Protections, p) }
	return g.Class == diff.Closed || slices.ContainsFunc(g.After.Protections, isNew)
}

// refuses reports whether a change may be meant to answer g's requests with a 3xx or a 4xx, which is then no harm.
func refuses(g *diff.Group) bool {
	if g.After.Action != diff.Forward {
		return true // Envoy answers as it was told to
	}
	changed := func(f diff.Facet) bool { return slices.Contains(g.Changes, f) }
	return g.Reason == diff.OtherService || changed(diff.RateLimits) || slices.ContainsFunc(g.After.Protections, changed)
}

// addUntriedHeirs records each route that inherits requests as taking them over, if its object was not active before the
// change. No request has tried such a route yet, so the rollout must watch it.
func (c *collection) addUntriedHeirs(before *projector.Snapshot) {
	if len(c.inherited) == 0 {
		return
	}
	var heirs []ledger.ObjectKey
	for _, g := range c.inherited {
		heirs = append(heirs, g.After.Source)
	}
	slices.SortFunc(heirs, ledger.ObjectKey.Compare)
	had := servicesIn(before, slices.Compact(heirs), nil)
	for _, g := range c.inherited {
		if g.After.Source != (ledger.ObjectKey{}) && had[g.After.Source] != active {
			c.recordTakeover(g.After.Name, g.Before.Name)
			r := c.routeFor(g.After.Name)
			r.Refuses = r.Refuses || refuses(g)
		}
	}
}

// routeFor returns the entry in c.changed for the route with a counter, adding an empty one if there is none.
func (c *collection) routeFor(counter string) *Route {
	if c.changed[counter] == nil {
		c.changed[counter] = &Route{Counter: counter}
	}
	return c.changed[counter]
}

// recordTakeover records that the route counter now answers requests of the route from, or was altered if they are equal.
func (c *collection) recordTakeover(counter, from string) {
	entry := c.routeFor(counter)
	if from == counter && !slices.Contains(entry.From, counter) {
		entry.From = slices.Insert(entry.From[:min(len(entry.From), maxRelated-1)], 0, counter)
	}
	entry.From = appendRelated(entry.From, from)
}

// isNew reports whether a changed route only answers requests that had no route.
func (r *Route) isNew() bool { return len(r.From) == 0 && len(r.To) == 0 && !r.Unrouted }

// bounded returns the changed routes and the routes in their From and To, within MaxRoutes and MaxBytes. Routes that do not
// fit are replaced by patterns, or left out if they are new.
func (c *collection) bounded(changed []*Route) []Route {
	// A pattern compares each route with itself, so routes that exchange requests with others need their names most.
	need := func(r *Route) int {
		switch {
		case r.isNew():
			return 0
		case len(r.To) == 0 && !r.Unrouted && slices.Equal(r.From, []string{r.Counter}):
			return 1
		}
		return 2
	}
	slices.SortStableFunc(changed, func(a, b *Route) int { return cmp.Compare(need(b), need(a)) })

	const patternBytes = 3 << 10
	named, bytes := map[string]Route{}, 0
	var unnamed []*Route
	for _, r := range changed {
		if len(named) < MaxRoutes-2*maxPatterns {
			entries := c.withRelated(r)
			if size := sizeOf(entries); len(named)+len(entries) <= MaxRoutes-2*maxPatterns && bytes+size <= MaxBytes-patternBytes {
				bytes += size
				addAll(named, entries)
				continue
			}
		}
		if !r.isNew() {
			unnamed = append(unnamed, r)
		}
	}
	all := patterns(unnamed, namespacePattern)
	if len(all) > maxPatterns {
		all = patterns(unnamed, func(string) string { return "*" })
	}
	maps.Copy(all, named)
	return slices.SortedFunc(maps.Values(all), func(a, b Route) int { return strings.Compare(a.Counter, b.Counter) })
}

// withRelated returns r, followed by a bare entry for each other route in its From and To, all with their sources.
func (c *collection) withRelated(r *Route) []Route {
	out := []Route{*r}
	for _, counter := range slices.Concat(r.From, r.To) {
		if counter != r.Counter {
			out = append(out, Route{Counter: counter})
		}
	}
	for i := range out {
		out[i].Source = c.sources[out[i].Counter]
	}
	return out
}

// addAll adds entries, a result of withRelated, to routes. Only the first, the changed route, replaces an existing entry.
func addAll(routes map[string]Route, entries []Route) {
	for i, e := range entries {
		if _, has := routes[e.Counter]; !has || i == 0 {
			routes[e.Counter] = e
		}
	}
}

// sizeOf returns about how many bytes routes have in JSON.
func sizeOf(routes []Route) (bytes int) {
	for _, r := range routes {
		bytes += 64 + len(r.Counter) + len(r.Source.String())
		for _, counter := range slices.Concat(r.From, r.To) {
			bytes += 3 + len(counter)
		}
	}
	return bytes
}

// patterns merges routes into one entry for each wildcard counter that patternOf gives them or their From and To.
func patterns(routes []*Route, patternOf func(counter string) string) map[string]Route {
	out := map[string]Route{}
	for _, r := range routes {
		p := out[patternOf(r.Counter)]
		p.Counter = patternOf(r.Counter)
		p.Unrouted = p.Unrouted || r.Unrouted
		p.Refuses = p.Refuses || r.Refuses
		p.Protects = p.Protects || r.Protects
		if len(r.From) > 0 {
			p.From = appendRelated(p.From, p.Counter)
		}
		for _, counter := range r.From {
			p.From = appendRelated(p.From, patternOf(counter))
			p.Takes = p.Takes || counter != r.Counter
		}
		for _, counter := range r.To {
			p.To = appendRelated(p.To, patternOf(counter))
		}
		out[p.Counter] = p
		for _, related := range slices.Concat(p.From, p.To) {
			if _, has := out[related]; !has {
				out[related] = Route{Counter: related}
			}
		}
	}
	return out
}

// SplitCounter splits the counter of a route that somebody wrote. For others, such as that of a TCP route, name is
// the whole counter.
func SplitCounter(counter string) (cluster, namespace, name string) {
	parts := strings.SplitN(counter, "/", 3)
	if len(parts) < 3 || strings.HasPrefix(counter, envoy.TCPCounter("")) {
		return "", "", counter
	}
	return parts[0], parts[1], parts[2]
}

// namespacePattern returns the pattern for the namespace of a counter.
func namespacePattern(counter string) string {
	cluster, namespace, _ := SplitCounter(counter)
	if cluster == "" {
		return envoy.TCPCounter("*")
	}
	return cluster + "/" + namespace + "/*"
}

// appendRelated returns counters with counter appended, unless the list already has it or has maxRelated elements.
func appendRelated(counters []string, counter string) []string {
	if len(counters) >= maxRelated || slices.Contains(counters, counter) {
		return counters
	}
	return append(counters, counter)
}
