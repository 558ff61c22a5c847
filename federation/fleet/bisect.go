package fleet

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/effect"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// Validation is part of compiling: no edge gets a snapshot that the validator refuses, so finding the cause needs no rings
// and no trials. The pass is dropped, and its changes are bisected beside the core. Their tenants wait meanwhile, and all
// others go on.

// bisection is the state of the search for the objects that make the validator refuse a snapshot.
type bisection struct {
	running bool
	// accepted means that the last search found nothing to refuse.
	accepted bool
	retryAt  time.Time // after a search that has found nothing; zero otherwise
	// tenants has those whose changes wait. The value is true if a culprit was theirs. They then sit out the next pass too,
	// so that a tenant whose changes are refused all the time cannot spoil every pass of the others.
	tenants map[string]bool
}

func (b *bisection) underWay() bool { return b.running || !b.retryAt.IsZero() }

// bisectRetry is the time after which a search that has found nothing is repeated.
const bisectRetry = 15 * time.Second

// takeRefusal handles the validator's refusal of a snapshot: it drops the pass, makes its tenants wait, and bisects.
func (c *Core) takeRefusal(fp projector.Fingerprint, v decision.Validation) {
	p, b := c.pass, &c.bisection
	c.pass, c.progress = nil, nil
	ring := p.ringWith(fp)
	c.recordRefused(p, ring, v)
	for _, k := range p.moved {
		tenant, _ := c.classify(k)
		if _, waits := b.tenants[tenant]; !waits {
			b.tenants[tenant], c.replan = false, true
		}
	}
	if b.underWay() {
		return // its result begins another pass
	}
	search := &Bisect{
		Scratch: c.scratch(p.drift.With(p.compiled[ring].Selection, c.Source)), settings: c.Source(decision.SettingsKey),
		refused: p.compiled[ring], message: cmp.Or(v.Message, "no reason given"),
	}
	search.kept, search.accepted = search.refused.Kept, selection.Versions{}
	for _, changes := range c.changes {
		maps.Copy(search.accepted, changes)
	}
	if last := c.last(); last != nil {
		search.last = &known{Compiled: last.Compiled, selection: maps.Clone(last.selection)}
	}
	b.running, c.out.Bisect = true, search
}

// recordRefused queues the decisions that record a ring's snapshot, which the validator refused, as a revision. It does
// nothing if one of the last few revisions records the same refusal.
func (c *Core) recordRefused(p *pass, ring int, v decision.Validation) {
	const lately = 4
	for r := range c.decided().Revisions.Last(lately) {
		if r.Fingerprint == p.compiled[ring].Fingerprint && r.Refused() {
			return
		}
	}
	name := ""
	if ring < len(p.compiled)-1 {
		name = p.situation.rings[ring].Name
	}
	w := c.newRevisions(p)
	w.add(name, p.compiled[ring], v)
	c.queued = append(c.queued, w.decisions...)
}

func (c *Core) takeBisected(result Bisected) {
	b := &c.bisection
	if !c.leads || !b.running {
		return
	}
	b.running, c.dirty, c.progress = false, true, nil
	var verdict []decision.Decision
	if c.last() == nil { // without a last ring there is nothing for a hold to serve
		verdict = c.refuse(result.Culprits, result.Message)
	} else if len(result.Culprits) > 0 {
		gate := rollout.Gate{Name: rollout.Validator, State: rollout.Failed, Detail: message.Plain(result.Message), Refusal: result.Message}
		verdict = c.convict(result.Culprits, gate, nil)
	}
	if len(verdict) == 0 && result.Err == nil && len(result.Culprits) > 0 {
		result.Err = errors.New("the objects at fault can be neither left out nor held")
	}
	// A refusal may not repeat, so the pass is tried again at once. If it does, doing so without end would take all the hub's time.
	accepted := result.Err == nil && len(result.Culprits) == 0
	if accepted && b.accepted {
		result.Err = errors.New("the validator accepts the same configuration during the search")
	}
	b.accepted = accepted
	if result.Err != nil {
		b.retryAt = c.now.Add(bisectRetry)
		c.log(slog.LevelError, "an Envoy refuses a revision, and no object explains it", slog.Any("err", result.Err))
		return
	}
	c.queued = append(c.queued, verdict...)
	for k := range result.Culprits {
		tenant, _ := c.classify(k)
		b.tenants[tenant] = true
	}
	maps.DeleteFunc(b.tenants, func(_ string, guilty bool) bool { return !guilty })
}

// endBisection lets the changes of the tenants that waited for a bisection move again, unless one is still under way.
func (c *Core) endBisection() {
	if b := &c.bisection; !b.underWay() && len(b.tenants) > 0 {
		clear(b.tenants)
		c.replan = true
	}
}

// Bisect searches for the versions that make the validator refuse a snapshot.
type Bisect struct {
	*Scratch
	settings *projector.Object // the source's
	refused  *Compiled
	last     *known // the last ring, or nil if nothing has been served
	message  string
	// accepted has the changes of the rollouts under way, which the validator has accepted before.
	accepted selection.Versions
}

// Bisected answers a Bisect.
type Bisected struct {
	Culprits selection.Versions
	Message  string // of the validator
	Err      error  // why nothing was found; nil if something was, or if the snapshot was accepted
}

// Culprits returns those of n objects without which the others are accepted. It calls build for the snapshot with only the
// given objects.
type Culprits func(n int, build func(included []int) (*projector.Snapshot, error)) ([]int, error)

// Run runs the search. It takes a full compile.
func (b *Bisect) Run(culprits Culprits) Bisected {
	compiler := newCompiler(b.changes(), b.claims)
	// among searches the keys of instead, which has the version to compile while a key is left out.
	among := func(base selection.Selection, instead selection.Versions) (selection.Versions, error) {
		keys := b.inOrderOfBlame(instead)
		found, err := culprits(len(keys), func(included []int) (*projector.Snapshot, error) {
			left := maps.Clone(instead)
			for _, i := range included {
				delete(left, keys[i])
			}
			return compiler.Compile(b.basis, base.With(left, b.sourceOf), b.good).Snapshot, nil
		})
		out := selection.Versions{}
		for _, i := range found {
			out[keys[i]] = cmp.Or(b.kept[keys[i]], base.Of(keys[i], b.sourceOf))
		}
		return out, err
	}

	changes := b.newInService()
	found, err := among(b.selection, changes)
	if edits := b.editedRoutes(found, changes); len(edits) > 0 {
		// The earlier version of a route may only have covered the route at fault. Then it does not help to leave it out altogether.
		if others, err := among(b.selection, overlaid(changes, edits)); err == nil && len(others) > 0 {
			found = others
		}
	}
	if idle := b.idleRoutes(found); len(idle) > 0 {
		// Leaving out the route at fault may have uncovered another, such as its copy. That is no fault of what both are built on.
		if others, err := among(b.selection, overlaid(idle, changes)); err == nil && len(others) > 0 {
			found = others
		}
	}
	if err != nil && len(found) == 0 && b.last != nil {
		// It refuses what it had accepted before: it is another Envoy, or this is another build.
		found, err = among(b.selection.With(changes, b.sourceOf), b.served())
		if err != nil {
			found = nil // what was served stays, unless the search explains everything
		}
	}
	if len(found) > 0 {
		err = nil // the next search finds the others
	}
	return Bisected{Culprits: found, Message: b.message, Err: err}
}

func (b *Bisect) sourceOf(k ledger.ObjectKey) *projector.Object {
	if k == decision.SettingsKey {
		return b.settings
	}
	return b.source[k]
}

// newInService returns the objects that the refused snapshot serves in another version than the last ring does. It maps
// each to the last ring's version, or to nil if that ring does not serve it.
func (b *Bisect) newInService() selection.Versions {
	out := selection.Versions{}
	if b.last == nil {
		for k := range overlaid(b.source, b.selection) {
			if k != decision.SettingsKey && b.Served(k) != nil {
				out[k] = nil
			}
		}
		return out
	}
	for _, k := range selection.Differences(b.last.selection, b.selection, b.sourceOf) {
		out[k] = b.last.selection.Of(k, b.sourceOf)
	}
	for _, k := range activatedIn(b.refused, b.last.Compiled, out) {
		out[k] = nil
	}
	return out
}

// editedRoutes returns the culprits that are routes with an earlier version in instead. Each has the version nil, so that a
// search can try to leave it out altogether. The result is nil if all changes are culprits.
func (b *Bisect) editedRoutes(culprits, instead selection.Versions) selection.Versions {
	if len(culprits) == len(instead) {
		return nil
	}
	out := selection.Versions{}
	for k, version := range culprits {
		if kinds.All.Routes(version) > 0 && instead[k] != nil {
			out[k] = nil
		}
	}
	return out
}

// idleRoutes returns the routes that have no part in the refused snapshot, each with the version nil, so that a search can try
// without them. The result is nil if all culprits are routes.
func (b *Bisect) idleRoutes(culprits selection.Versions) selection.Versions {
	isOther := func(o *projector.Object) bool { return kinds.All.Routes(o) == 0 }
	if !slices.ContainsFunc(slices.Collect(maps.Values(culprits)), isOther) {
		return nil
	}
	idle := selection.Versions{}
	for k := range overlaid(b.source, b.selection) {
		if k != decision.SettingsKey && kinds.All.Routes(b.Served(k)) > 0 {
			idle[k] = nil
		}
	}
	for _, k := range effect.Activated(projector.EmptySnapshot(), b.refused.Snapshot, func(ledger.ObjectKey) bool { return true }) {
		delete(idle, k)
	}
	return idle
}

// served returns the last ring's objects, other than the settings and the kinds that all routes are built on. Each has the
// version nil, so that a search can try without it.
func (b *Bisect) served() selection.Versions {
	out := selection.Versions{}
	for k := range overlaid(b.source, b.last.selection) {
		if k != decision.SettingsKey && b.last.selection.Of(k, b.sourceOf) != nil && !kinds.All.Of(k).Base {
			out[k] = nil
		}
	}
	return out
}

// inOrderOfBlame returns the keys of versions, the likeliest culprit last. Of those that are refused only together, the
// search blames the last. That must be a route rather than its Host or a deletion that uncovers it. Of two routes it is the
// newer one, unless edges serve that already.
func (b *Bisect) inOrderOfBlame(versions selection.Versions) []ledger.ObjectKey {
	written := map[ledger.ObjectKey]ledger.Position{} // of routes
	for k := range versions {
		switch o := b.Served(k); {
		case k == decision.SettingsKey || kinds.All.Routes(o) == 0:
		case selection.Same(o, b.accepted[k]):
			written[k] = 1 // before any position of an object
		default:
			written[k] = o.Position
		}
	}
	return slices.SortedFunc(maps.Keys(versions), func(x, y ledger.ObjectKey) int {
		return cmp.Or(cmp.Compare(written[x], written[y]), x.Compare(y))
	})
}
