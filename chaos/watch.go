package chaos

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// watch checks I11, I13, I15 and I16 on the targets of a fleet. It compares the routes in their snapshots with what teams
// wrote and what people decided. It does not look at how the hub explains a revision.
type watch struct {
	f        *fleetModel
	previous projector.Target
	rings    []ringState // in the order of ringNames

	written map[route]*projector.Object // the first version of the source that had each route
	// steady has the requests that are answered whatever becomes of teams' mistakes, and since when that is so.
	steady map[request]ledger.Position
	// heirs has the Mappings that answer each of those, and since when. needsPerson has the newest position at which a
	// Mapping waited for one.
	heirs       map[request]map[ledger.ObjectKey]ledger.Position
	needsPerson map[ledger.ObjectKey]ledger.Position
	// tried has the routes that the first ring has had.
	tried map[route]bool
	// dark is the newest position at which a ring lacked the anchor of a cluster, so that gates could see no traffic.
	dark map[ledger.ClusterName]ledger.Position
	// rebuilt is the newest position at which the Host or the Listener of a cluster changed.
	rebuilt map[ledger.ObjectKey]ledger.Position
	// failing is when a harmful route of a Mapping was last served where no gate watched it.
	failing map[ledger.ObjectKey]time.Duration
	// unproved is the newest position at which no target had been served yet. Until then, changes need no gates.
	unproved ledger.Position
	// proved is the position at which the first target was recorded as served, or 0.
	proved ledger.Position

	// What people decided about versions.
	approved map[route]bool                 // may leave the ring that needs an approval
	ungated  map[route]bool                 // may pass all gates
	promoted map[uint64][]*projector.Object // by rollout
	restored map[route]bool                 // by an operator's rollback
}

// request is a path on the hostname of a cluster.
type request struct {
	cluster ledger.ClusterName
	path    string
}

func newWatch(f *fleetModel) *watch {
	return &watch{
		f: f, rings: make([]ringState, len(ringNames)), written: map[route]*projector.Object{}, steady: map[request]ledger.Position{},
		dark: map[ledger.ClusterName]ledger.Position{}, failing: map[ledger.ObjectKey]time.Duration{},
		rebuilt: map[ledger.ObjectKey]ledger.Position{}, approved: map[route]bool{}, ungated: map[route]bool{}, restored: map[route]bool{},
		promoted: map[uint64][]*projector.Object{}, needsPerson: map[ledger.ObjectKey]ledger.Position{}, tried: map[route]bool{},
	}
}

// change notes changes of the source.
func (c *watch) change(pos ledger.Position, changes []projector.Change) {
	for _, change := range changes {
		if k := change.Key; k.Name == "host" || k.Name == "listener" {
			c.rebuilt[k] = pos
		}
		if r, ok := c.f.w.routeOf(change.After); ok && c.written[r] == nil {
			c.written[r] = change.After
		}
	}
}

// allow adds the route of a version to a set, if it has one.
func (c *watch) allow(set map[route]bool, o *projector.Object) {
	if r, ok := c.f.w.routeOf(o); ok {
		set[r] = true
	}
}

// decide notes an accepted decision. The model of holds does not have it yet.
func (c *watch) decide(e ledger.Event, d ledger.Decision) {
	holds := c.f.holds
	switch e.Type.Decision() {
	case decision.NameRollout:
		var s decision.RolloutStep
		decode(d.Body, &s)
		c.step(s)
	case "term":
		// Edges that no hub has asked to watch a route take its failures for its past.
		for _, ring := range ringNames {
			c.noteFailing(c.f.w.routesOfRing(c.previous, ring))
		}
	case decision.NameHold:
		var h decision.Hold
		decode(d.Body, &h)
		c.staysWithin(e.Actor, h)
		c.restore(e.Actor, h.Objects)
	case decision.NameReach:
		var r decision.Reach
		decode(d.Body, &r)
		if h := holds.find(r.ID); h != nil {
			c.restore(h.by, r.Objects)
		}
	case decision.NameExtend:
		var x decision.Extend
		decode(d.Body, &x)
		c.mayEnd(e.Actor, holds.find(x.ID))
	case decision.NameRelease:
		var r decision.Release
		decode(d.Body, &r)
		h := holds.find(r.ID)
		c.mayEnd(e.Actor, h)
		if h != nil && h.by == decision.HubActor && e.Actor != decision.HubActor {
			for k := range h.objects {
				c.allow(c.ungated, c.f.objects.Served(k))
			}
		}
	}
}

func (c *watch) step(s decision.RolloutStep) {
	stats := &c.f.w.stats
	set := c.ungated
	switch {
	case s.Step == decision.Begin:
		stats.Rollouts++
		stats.SideBySide = max(stats.SideBySide, len(c.f.state().UnderWay()))
		return
	case s.Step == decision.Halt:
		stats.Halts++
		c.halt()
		return
	case s.Step == decision.Promote && c.f.approval && s.Ring == firstRing:
		stats.Approvals++
		set = c.approved
	case s.Gates.Named(rollout.Traffic).State == rollout.Skipped: // an approval ends the wait for data too
		for _, o := range c.promoted[s.ID] {
			c.allow(c.ungated, o)
		}
		return
	case s.Step != decision.Promote && s.Step != decision.PromoteFull:
		return
	}
	if r := c.f.state().Rollout(s.ID); r != nil {
		for k, v := range r.Changes {
			if k != decision.SettingsKey {
				o := c.f.holds.version(k, v)
				c.allow(set, o)
				c.promoted[s.ID] = append(c.promoted[s.ID], o)
			}
		}
	}
}

// restore notes the versions that a hold serves.
func (c *watch) restore(by ledger.Actor, objects []decision.HeldObject) {
	for _, o := range objects {
		versions := map[ledger.ClusterName]decision.Version{o.Object.Cluster: o.Good}
		maps.Copy(versions, o.Elsewhere)
		for cluster, v := range versions {
			k := o.Object
			k.Cluster = cluster
			good := c.f.holds.version(k, v)
			c.allow(c.ungated, good)
			if by == operator {
				c.allow(c.restored, good)
			}
		}
	}
}

// staysWithin checks I15: a team holds only its own objects.
func (c *watch) staysWithin(by ledger.Actor, h decision.Hold) {
	if by.Source != teamSource {
		return
	}
	foreign := func(o decision.HeldObject) bool { return o.Object.Namespace != by.Name }
	freezesOthers := h.Kind == decision.Freeze && h.Scope.Namespace != by.Name
	if h.Kind == decision.Pin || freezesOthers || slices.ContainsFunc(h.Objects, foreign) {
		c.f.w.violate(I15, "team %s holds objects of others with %s", by.Name, h.ID)
	}
}

// mayEnd checks I15: a team neither ends an operator's hold, nor changes its end. h may be nil.
func (c *watch) mayEnd(by ledger.Actor, h *heldBy) {
	if h != nil && h.by == operator && by.Source == teamSource {
		c.f.w.violate(I15, "team %s decides when %s ends, which an operator made", by.Name, h.ID)
	}
}

// findSteady updates the steady requests after an event.
func (c *watch) findSteady(pos ledger.Position) {
	w, f := c.f.w, c.f.state()
	if f.Served == 0 {
		c.unproved = pos
	} else if c.proved == 0 {
		c.proved = pos
	}
	if f.Pinned() != nil {
		clear(c.steady)
		return
	}
	last, first := w.routesIn(f.Target.Fingerprint), w.routesOfRing(f.Target, firstRing)
	steady := make(map[request]ledger.Position, len(c.steady))
	heirs := make(map[request]map[ledger.ObjectKey]ledger.Position, len(c.steady))
	for k, o := range c.f.holds.served {
		if o == nil || k.Kind != w.routeKind().Kind {
			continue
		}
		r, valid := w.routeOf(o)
		written := r
		service := ledger.ObjectKey{Cluster: k.Cluster, Kind: "Service", Namespace: k.Namespace, Name: "service"}
		lacksBackend := w.plan.gateway && c.f.holds.served[service] == nil // a Mapping falls back to DNS
		if !valid || r.flaw != flawless || lacksBackend {                  // the last good version may be served instead, or a hold's
			good, has := last.of(k)
			_, stays := first.of(k)
			kept, moved := has && stays, valid && r.path != good.path
			if !kept || moved || c.f.holds.on(k) {
				continue
			}
			r = good
		}
		q := request{r.key.Cluster, r.path}
		since, was := c.steady[q]
		if !was {
			since = pos
		}
		if heirs[q] == nil {
			heirs[q] = map[ledger.ObjectKey]ledger.Position{}
		}
		steady[q], heirs[q][k] = since, cmp.Or(c.heirs[q][k], pos)
		if !valid {
			written = r // nothing will replace the last good version
		}
		if (!last.canAnswer(written) || !first.canAnswer(written)) && c.waitsForPerson(k, o) {
			c.needsPerson[k] = pos
		}
	}
	c.steady, c.heirs = steady, heirs
}

// canAnswer reports whether a ring needs no rollout of a route to answer its path: it has this very version, or an earlier one
// is in service for that path. An earlier one that is idle does not count, because it may not overtake its successor.
func (rs routes) canAnswer(r route) bool {
	has, _ := rs.of(r.key)
	inService, _ := rs.answering(r.key.Cluster, r.path)
	return has == r || has.path == r.path && inService.key == r.key
}

// waitsForPerson reports whether a version cannot reach the last ring unless somebody approves or resumes a rollout.
func (c *watch) waitsForPerson(k ledger.ObjectKey, o *projector.Object) bool {
	state := c.f.state()
	for _, r := range state.UnderWay() {
		if v, has := r.Changes[k]; has && v.Digest == o.Digest {
			mayLeave := r.Promoted || r.Full || r.Kind.Urgent()
			unapproved := c.f.approval && r.Wave().Ring == firstRing && !mayLeave
			return unapproved || r.State == federation.Paused
		}
	}
	for tenant := range state.Paused {
		if strings.HasSuffix(tenant, ":"+k.Namespace) {
			return true
		}
	}
	return c.f.approval
}

// unawaited reports whether a team has given up a request whose heirs at a position all were of other teams, and have waited
// for a person since then. had has the routes that answered it.
func (c *watch) unawaited(q request, had routes, at ledger.Position) bool {
	return slices.ContainsFunc(had, func(given route) bool {
		for heir, since := range c.heirs[q] {
			known := since <= at // a compile cannot wait for what is written after it began
			if known && (heir.Namespace == given.key.Namespace || c.needsPerson[heir] < at) {
				return false
			}
		}
		return given.path == q.path
	})
}

// routesOfRing returns the routes that a target has for a ring. "" is the last ring.
func (w *world) routesOfRing(t projector.Target, ring string) routes {
	return w.routesIn(fingerprintOf(t, ring))
}

func fingerprintOf(t projector.Target, ring string) projector.Fingerprint {
	if i := t.RingNamed(ring); i >= 0 {
		return t.Rings[i].Fingerprint
	}
	return t.Fingerprint
}

// ringNames has the names of all rings that a fleet may have, beginning with "" for the last.
var ringNames = []string{"", firstRing, secondRing}

// ringState is the newest snapshot of a ring that Envoys accept.
type ringState struct {
	routes routes
	halted bool // whether a change has been halted or refused since
}

// target checks a new target.
func (c *watch) target(pos ledger.Position, t projector.Target) {
	w, before := c.f.w, c.previous
	c.previous = t
	var had routes // by any ring
	for _, ring := range ringNames {
		was, is := w.routesOfRing(before, ring), w.routesOfRing(t, ring)
		had = had.with(was...)
		for _, cluster := range allClusters {
			if !was.anchored(cluster) || !is.anchored(cluster) {
				c.dark[cluster] = pos
			}
		}
	}
	// A pin, and the return from a revision that all Envoys refuse, name a whole revision that was served before.
	returns := c.f.state().Pinned() != nil || t.Why == "nack"
	next := slices.Clone(c.rings)
	for i, ring := range ringNames {
		if is := w.routesOfRing(t, ring); is.refusal(refused) == "" {
			next[i] = ringState{routes: is, halted: next[i].halted && slices.Equal(is, next[i].routes)}
		}
		if !returns {
			c.keepsRoutes(before, t, i, next[i].routes)
			c.obeysOperators(t, ring, had)
		}
	}
	c.rings = next
	if t.Why == "nack" {
		c.halt()
	}
	if !returns {
		c.passedFirstRing(t)
		c.keepsBusyPaths(before, t)
		c.passedGates(before, t)
	}
	for _, r := range w.routesOfRing(t, firstRing) {
		c.tried[r] = true
	}
	for _, r := range w.routesIn(t.Fingerprint) {
		c.tried[r] = true // by a rule that exempts it, if not otherwise
	}
	c.noteFailing(slices.Concat(w.routesIn(before.Fingerprint), w.routesIn(t.Fingerprint)))
}

func (c *watch) noteFailing(rs routes) {
	for _, r := range rs {
		if r.flaw == harmful {
			c.failing[r.key] = c.f.w.now
		}
	}
}

func (c *watch) halt() {
	for i := range c.rings {
		c.rings[i].halted = true
	}
}

// keepsRoutes checks I13 on the new routes of a ring: it goes on answering a request that all versions since its own answer.
func (c *watch) keepsRoutes(before, t projector.Target, ring int, is routes) {
	w, was := c.f.w, c.rings[ring]
	for _, r := range was.routes {
		heir, answered := is.answering(r.key.Cluster, r.path)
		if _, stays := is.of(r.key); answered && !stays && heir.key.Namespace != r.key.Namespace {
			w.stats.HandOvers++
		}
		if answered || !was.routes.anchored(r.key.Cluster) || !is.anchored(r.key.Cluster) {
			continue
		}
		q := request{r.key.Cluster, r.path}
		since, steady := c.steady[q]
		if !steady || c.written[r].Position < since || c.rebuilding(r.key.Cluster, before, t) {
			continue
		}
		if w.answers(fingerprintOf(t, ringNames[ring]), q) {
			continue
		}
		// A rollback does not wait for the change that takes over a path. It may have reached this ring before the heir left.
		rolledBack := func(other route) bool { return other.path == r.path && c.f.holds.on(other.key) }
		if slices.ContainsFunc(was.routes, rolledBack) || was.halted && slices.ContainsFunc(c.rings[0].routes, rolledBack) {
			continue
		}
		// Nor does any change wait for another team's that needs a person.
		if c.unawaited(q, slices.Concat(was.routes, c.rings[0].routes), c.compiledAt(t, ringNames[ring])) {
			continue
		}
		// A route goes with its rollout if that has added it, or brought it back. It also goes with its ring.
		dissolved := ring > 0 && t.RingNamed(ringNames[ring]) < 0 && c.f.rings == 0
		stable, has := c.rings[0].routes.answering(r.key.Cluster, r.path)
		if (was.halted || dissolved) && (!has || c.written[stable].Position < since) {
			continue
		}
		w.violate(I13, "with generation %d of fleet %s, ring %q no longer answers %s; it had %s, and all versions since event %d have that path",
			t.Generation, t.Fleet, ringNames[ring], r.path, r, since)
	}
}

// rebuilding reports whether a ring of the targets lacks the newest Host or Listener of a cluster. One version may then answer a path
// only with TLS and another only without, so that no request is answered by both.
func (c *watch) rebuilding(cluster ledger.ClusterName, targets ...projector.Target) bool {
	revisions := c.f.state().Revisions
	for k, at := range c.rebuilt {
		for _, t := range targets {
			for _, n := range t.Revisions() {
				lacks := c.f.state().Revision(n).Position < at || revisions.OverrideOf(n, k) != decision.Override{}
				if lacks && (asOne(k).Cluster == cluster || cluster == everyCluster && k.Name == "listener") {
					return true
				}
			}
		}
	}
	return false
}

// obeysOperators checks I15 on a ring: it gets no version that an operator's hold keeps back. Versions that some
// ring had already are on their way out, or were on their way in before a freeze.
func (c *watch) obeysOperators(t projector.Target, ring string, had routes) {
	compiledAt := c.compiledAt(t, ring)
	for _, r := range c.f.w.routesOfRing(t, ring) {
		if slices.Contains(had, r) || c.restored[r] || !had.anchored(r.key.Cluster) || c.dark[r.key.Cluster] == c.f.w.truth.Size() {
			continue
		}
		for _, h := range c.f.holds.all {
			if h.by == operator && h.pos <= compiledAt && c.keepsBack(h, r, compiledAt) {
				c.f.w.violate(I15, "with generation %d of fleet %s, ring %q gets %s, which the operator's %s %s keeps back",
					t.Generation, t.Fleet, ring, r, h.Kind, h.ID)
			}
		}
	}
}

// compiledAt returns the position from which the revision of a ring was compiled.
func (c *watch) compiledAt(t projector.Target, ring string) ledger.Position {
	revision := t.Revision
	if i := t.RingNamed(ring); i >= 0 {
		revision = t.Rings[i].Revision
	}
	return c.f.state().Revision(revision).Position
}

// keepsBack reports whether a hold is meant to keep a route from being served by what is compiled at a position.
func (c *watch) keepsBack(h *heldBy, r route, at ledger.Position) bool {
	o := c.written[r]
	if h.Kind == decision.Freeze {
		return h.Scope.Has(r.key) && (o.Position > h.pos || h.unserved[r.key] == o.Digest)
	}
	held, has := h.objects[o.Key]
	return has && c.f.holds.judgeAmong(c.f.objectsAt(at), h, held, o) == hasBad
}

// passedFirstRing checks I16: the last ring gets only routes that the first ring has had, whichever change brings them into
// service. The default rings exempt new routes, so only written ones are checked.
func (c *watch) passedFirstRing(t projector.Target) {
	state := c.f.state()
	if c.f.rings == 0 || c.proved == 0 || c.compiledAt(t, "") < c.proved || t.Why == "restore" {
		return // there is nothing to compare with until something has been served
	}
	undoesCrashes := slices.ContainsFunc(state.Holds, func(h *federation.ActiveHold) bool { return h.Gate == rollout.Watch })
	for _, r := range c.f.w.routesIn(t.Fingerprint) {
		lastGood := slices.ContainsFunc(c.f.copiesOf(r.key), func(k ledger.ObjectKey) bool {
			return state.Revisions.OverrideOf(t.Revision, k).Kept != decision.Version{}
		})
		if !c.tried[r] && !lastGood && (!undoesCrashes || !c.ungated[r]) {
			c.f.w.violate(I16, "with generation %d, all edges of fleet %s are to serve %s, which the first ring has never had", t.Generation, t.Fleet, r)
		}
	}
}

// gateMemory is how long gates remember that a route has failed.
const gateMemory = 3 * time.Minute

// passedGates checks I11 on the edits of served routes that reach the last ring. The default rings let changes pass
// without data, so only written ones are checked.
func (c *watch) passedGates(before, t projector.Target) {
	if c.f.rings == 0 {
		return
	}
	w := c.f.w
	was := w.routesIn(before.Fingerprint)
	for _, r := range w.routesIn(t.Fingerprint) {
		old, ok := was.answering(r.key.Cluster, r.path)
		edited := ok && old.key == r.key && old != r && r.path != movingPath
		if !edited || c.ungated[r] || c.written[r].Position <= max(c.dark[r.key.Cluster], c.unproved+1) {
			continue
		}
		if c.f.approval && !c.approved[r] {
			w.violate(I11, "all edges of fleet %s are to serve %s, which nobody approved", t.Fleet, r)
		}
		at, failed := c.failing[r.key]
		failedBefore := old.flaw == harmful || failed && w.now-at < gateMemory
		if r.flaw == harmful && !failedBefore && w.shareRequests(before.Fingerprint, old, t.Fingerprint, r) {
			w.violate(I11, "all edges of fleet %s are to serve the harmful %s, and nobody asked for that", t.Fleet, r)
		}
	}
}
