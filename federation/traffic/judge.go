package traffic

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/effect"
	"github.com/chancery-dev/chancery/projector/message"
)

// Groups has the reports of a fleet's edges, by where they are in a rollout.
type Groups struct {
	Ring    []Report // the ring that the rollout is in
	Earlier []Report // rings that it has passed
	Others  []Report // rings that it has not reached: the control group
}

// Verdict is what the traffic says about a change.
type Verdict struct {
	// Harm describes what is worse with the change. It is "" if nothing is.
	Harm message.Text
	// Objects has the sources of the harmed routes, as far as the effect names them.
	Objects []ledger.ObjectKey
	// Doubtful means that no control group confirms the harm, so an outage may be the cause.
	Doubtful bool
	// Enough means that there were enough requests to pass the change, or that it affects none.
	Enough bool
	// Pending means that evidence is on its way, so the change must soak longer. It ends after Patience.
	Pending bool
	// Detail says what was compared, or what is waited for.
	Detail message.Text
}

const (
	// Patience is the longest time for which a verdict is pending.
	Patience = 30 * time.Second
	// quietPatience is how long a route that had traffic may get no requests. One with two requests a second gets
	// some in that time, and they fail within it if the default timeout of 3 s ends them.
	quietPatience = 8 * time.Second
)

// group is the sum of the reports of some edges on one watch.
type group struct {
	routes map[string]Windows[Answers]
	whole  Windows[Counts]
	// millis is the longest time that one of the edges has counted, and settled the same without Windows.Latest.
	millis, settled uint64
	// reported is the number of edges that have reported on the watch, and missing that of the others that count.
	reported, missing int
}

// sum adds up the edges' reports on a watch. For the edges of earlier rings, set earlier: Start then replaces Before.
func sum(w Watch, reports []Report, earlier bool) group {
	g := group{routes: map[string]Windows[Answers]{}}
	for _, report := range reports {
		i := slices.IndexFunc(report.Watches, func(r Watched) bool { return r.Rollout == w.Rollout && r.Generation == w.Generation })
		if i < 0 {
			if report.Counting {
				g.missing++
			}
			continue
		}
		r := report.Watches[i]
		for counter, counts := range r.Routes {
			if earlier {
				counts.Before = counts.Start
			}
			g.routes[counter] = plus(g.routes[counter], counts)
		}
		if earlier {
			r.Whole.Before = r.Whole.Start
		}
		g.whole = plus(g.whole, r.Whole)
		g.millis, g.settled = max(g.millis, r.Whole.During.Millis), max(g.settled, less(r.Whole.During.Millis, r.Whole.Latest.Millis))
		g.reported++
	}
	return g
}

// of returns the sum of the group's answers for the routes with the given counters.
func (g group) of(counters ...string) (total Windows[Answers]) {
	for _, c := range counters {
		total = plus(total, g.routes[c])
	}
	return total
}

// judge decides whether a change harms traffic, by comparing the edges that have it with those that do not.
type judge struct {
	policy           projector.RolloutPolicy
	watch            Watch
	changed, control group
	peers            group // the edges of other rings that have the change too
	waited           time.Duration
	verdict          Verdict
}

// Judge says whether a change harms the requests that it affects. waited is the time for which the ring has served
// it. Edges of earlier rings can show harm too, but are not waited for.
func Judge(p projector.RolloutPolicy, w Watch, g Groups, waited time.Duration) Verdict {
	control := sum(w, g.Others, false)
	ring := judge{policy: p, watch: w, changed: sum(w, g.Ring, false), peers: sum(w, g.Earlier, false), control: control, waited: waited}
	earlier := judge{policy: p, watch: w, changed: sum(w, g.Earlier, true), peers: ring.changed, control: control, waited: waited}
	for _, j := range []*judge{&ring, &earlier} {
		j.run()
		if v := j.verdict; v.Harm != "" {
			return Verdict{Harm: v.Harm, Objects: v.Objects, Doubtful: v.Doubtful, Detail: v.Harm}
		}
	}
	return ring.verdict
}

func (j *judge) run() {
	if !slices.ContainsFunc(j.watch.Effect.Routes, func(r effect.Route) bool { return len(r.From) > 0 }) {
		j.verdict = Verdict{Enough: true, Detail: "it only adds or removes routes"}
		return
	}
	j.awaitReports()
	var altered []string // routes that answered some of their requests before
	for _, r := range j.watch.Effect.Routes {
		j.route(r)
		j.successes(j.familyOf(r.Counter))
		if effect.IsPattern(r.Counter) {
			j.pattern(r)
		}
		if slices.Contains(r.From, r.Counter) {
			altered = append(altered, r.Counter)
		}
	}
	if len(altered) > 1 { // many quiet routes may show together what none shows alone
		with, without := j.changed.of(altered...), j.control.of(altered...)
		j.failures(trial{name: "the altered routes", counts: with, past: with.Before, control: without}, altered...)
	}
	j.countRequests()
}

func (j *judge) overdue() bool { return j.waited >= Patience }

// harm marks the verdict as harmful, and blames the routes with the counters. It keeps the description of the first harm.
func (j *judge) harm(what message.Text, doubtful bool, counters ...string) {
	v := &j.verdict
	v.Doubtful = doubtful && (v.Harm == "" || v.Doubtful)
	if v.Harm != "" && len(counters) > 1 {
		return // a sum says less than the single route that was found
	}
	v.Harm = cmp.Or(v.Harm, what)
	for _, r := range j.watch.Effect.Routes {
		named := slices.Contains(counters, r.Counter) && r.Source != ledger.ObjectKey{}
		if named && !slices.Contains(v.Objects, r.Source) {
			v.Objects = append(v.Objects, r.Source)
		}
	}
}

// await marks the verdict as pending, with a reason, unless Patience has passed. The first reason is kept.
func (j *judge) await(format string, args ...any) {
	if !j.overdue() && !j.verdict.Pending {
		j.verdict.Pending, j.verdict.Detail = true, message.Sprintf(format, args...)
	}
}

func (j *judge) awaitReports() {
	early := j.waited < quietPatience
	if j.changed.missing > 0 && (early || j.changed.reported == 0) {
		j.await("no report yet from %d of the edges in the ring", j.changed.missing)
	}
	if j.control.missing > 0 && j.control.reported == 0 && early {
		j.await("the other edges have not reported yet")
	}
}

// pattern judges each route that matches the wildcard route p, and that edges have reported individually.
func (j *judge) pattern(p effect.Route) {
	for _, counter := range slices.Sorted(maps.Keys(j.changed.routes)) {
		named := slices.ContainsFunc(j.watch.Effect.Routes, func(r effect.Route) bool { return r.Counter == counter })
		if named || counter == unlisted(p.Counter) || !effect.Matches(p.Counter, counter) || len(p.From) == 0 {
			continue
		}
		with := j.changed.routes[counter]
		without, listed := j.control.routes[counter]
		j.successes(j.memberOf(p, counter))
		if !listed && j.control.of(p.From...).During.Requests > 0 {
			// On the other edges, it either fails no more than before, or is among many that do.
			without = cmp.Or(j.control.routes[unlisted(p.Counter)], Windows[Answers]{During: Answers{Requests: with.During.Requests}})
		}
		t := trial{name: routeName(counter), counts: with, past: with.Before, control: without}
		switch {
		case with.Before.Requests > 0 || listed:
			j.awaitRequests(counter, with, counter)
		case p.Takes:
			t.past, t.control = j.changed.of(p.From...).Before, j.control.of(p.From...)
		default:
			continue // a new route
		}
		j.failures(t, p.Counter)
	}
}

// countRequests sets Enough if the affected routes had the policy's MinRequests both with and without the change.
func (j *judge) countRequests() {
	var counters []string
	for _, r := range j.watch.Effect.Routes {
		if len(r.From) > 0 {
			counters = append(append(counters, r.Counter), r.From...)
		}
	}
	slices.Sort(counters)
	counters = slices.Compact(counters)
	changed, control := j.changed.of(counters...), j.control.of(counters...)
	with, without := changed.During.Requests, max(changed.Before.Requests, control.During.Requests)
	detail := message.Sprintf("%d requests with the change, %d without", with, without)
	j.verdict.Enough = min(with, without) >= j.policy.MinRequests
	if !j.verdict.Enough {
		detail += message.Sprintf("; %d of each are needed", j.policy.MinRequests)
	}
	j.verdict.Detail = cmp.Or(j.verdict.Detail, detail)
}

// portCounter matches the counters of connections and datagrams: the protocol, Envoy's port, and the server name, if any.
var portCounter = regexp.MustCompile(`^_(tcp|udp)/[^/]*-(\d+)(/.*)?$`)

// RouteKind is the kind in the key by which a message says whose route it names. No object has it.
const RouteKind = "Route"

// routeName names a route in a message, for those who may see its namespace.
func routeName(counter string) message.Text {
	cluster, namespace, _ := effect.SplitCounter(counter)
	if port := portCounter.FindStringSubmatch(counter); port != nil {
		return message.Sprintf("%s port %s%s", strings.ToUpper(port[1]), port[2], strings.Replace(port[3], "/", " for ", 1))
	}
	if cluster == "" {
		return message.Plain(counter)
	}
	return message.Value(message.Plain(counter), ledger.ObjectKey{Cluster: ledger.ClusterName(cluster), Kind: RouteKind, Namespace: namespace, Name: "*"})
}
