package access

import (
	"context"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/federation/query"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/message"
)

// A caller may be limited to some namespaces. Three steps keep the objects of others from such a caller:
//
//  1. Only the TeamOperations are allowed, so that a new one is closed until somebody has looked at it.
//  2. Operations get a narrowed state of the hub (Sight.Narrow), and narrowed events of the ledger (selector). So
//     searches, pages, counts and suggestions never see the rest.
//  3. Every answer is redacted (redact.go), for what comes from compiled configuration or is an argument of a message.
//
// Clusters, fleets, edges, revisions and pins are the platform's, and affect everybody. They are shown without
// what they say about objects.

// TeamOperations has the ids of the operations that a caller with a limited view may use. TestATeamSeesOnlyItsOwn calls
// each of them.
var TeamOperations = []string{
	"whoami", "status", "changes", "edges", "clusters", "revisions", "revision", "story",
	"objects", "object", "findings", "names", "routes", "gateways", "certificates", "traffic", "series",
	"history", "request-history", "export", "blame", "request-blame", "manifest-at", "diff", "explain", "plan-files", "wait", "wait-files",
	"rollouts", "holds", "hold",
	"planRollback", "rollback", "freeze", "extend", "release",
}

// Sight is what a caller may see.
type Sight struct {
	Limited bool
	scopes  []decision.Scope // if limited
	hosts   ownHosts         // if limited; nil means none
}

type unlimitedKey struct{}

// Unlimited returns a context in which the hub's whole state is read. What is read must not reach the caller.
func Unlimited(ctx context.Context) context.Context {
	return context.WithValue(ctx, unlimitedKey{}, true)
}

// SightOf returns what the caller of a request may see.
func SightOf(ctx context.Context) Sight {
	who, known := ctx.Value(callerKey{}).(httpapi.Caller)
	if !known || ctx.Value(unlimitedKey{}) != nil {
		return Sight{} // the hub reads for itself, as when a cluster joins
	}
	if who.MayEverywhere(httpapi.RightView) || who.MayEverywhere(httpapi.RightFetch) {
		return Sight{}
	}
	hosts, _ := ctx.Value(ownHostsKey{}).(ownHosts)
	return Sight{Limited: true, scopes: who.Grants[httpapi.RightView], hosts: hosts}
}

// Sees reports whether an object may be seen.
func (v Sight) Sees(k ledger.ObjectKey) bool {
	// A gate names a route after the cluster of its newest copy, and is shown only to those whose change it judged.
	if k.Kind == traffic.RouteKind && slices.ContainsFunc(v.scopes, func(s decision.Scope) bool { return s.Namespace == k.Namespace }) {
		return true
	}
	return !v.Limited || len(v.scopes) > 0 && decision.Within(v.scopes).Has(k)
}

// Hides is the opposite of Sees.
func (v Sight) Hides(k ledger.ObjectKey) bool { return !v.Sees(k) }

// includesOtherTeam reports whether objects include another team's, in which case a decision's reason may reveal something
// about them. A namespace in which the caller sees one of the objects counts as the caller's in all clusters.
func includesOtherTeam(objects []ledger.ObjectKey, sees func(ledger.ObjectKey) bool) bool {
	own := map[string]bool{}
	for _, k := range objects {
		own[k.Namespace] = own[k.Namespace] || sees(k)
	}
	return slices.Contains(slices.Collect(maps.Values(own)), false)
}

// sharesEvent reports whether an event is about an object of another team. x may be nil if the sight is not limited.
func (v Sight) sharesEvent(x *history.Index, pos ledger.Position, e ledger.Event) bool {
	return v.Limited && includesOtherTeam(x.About(pos, e), v.Sees)
}

// Event describes an event for the API, as query.Event does. It withholds the reason of a decision that is also about
// another team's objects.
func (v Sight) Event(x *history.Index, pos ledger.Position, e ledger.Event) httpapi.Event {
	out := query.Event(pos, e)
	if v.sharesEvent(x, pos, e) {
		out.Reason = message.Withheld
	}
	return out
}

// Overlaps reports whether a scope has anything that may be seen.
func (v Sight) Overlaps(s decision.Scope) bool {
	if !v.Limited {
		return true
	}
	_, some := decision.Within(v.scopes).Narrow(s)
	return some && len(v.scopes) > 0
}

// Narrow returns the state without what may not be seen. The compiler's reports stay: they are looked up by key.
func (v Sight) Narrow(in hub.Inside) hub.Inside {
	if !v.Limited {
		return in
	}
	in.Declined = slices.DeleteFunc(slices.Clone(in.Declined), func(d hub.Declined) bool { return v.Hides(d.Object) })
	current := in.Fleet.Name
	in.Views = slices.Clone(in.Views)
	for i, view := range in.Views {
		in.Views[i] = v.narrowFleet(view)
		if view.Fleet.Name == current {
			in.View = in.Views[i]
		}
	}
	return in
}

// narrowFleet returns a copy of a fleet's view with only the objects, holds and rollouts that concern the caller, and
// without messages that may name other teams.
func (v Sight) narrowFleet(view install.View) install.View {
	f := *view.Fleet
	f.Holds, f.Rollouts = nil, nil
	concerns := v.withCopies(view.Objects)
	for _, h := range view.Fleet.Holds {
		if narrowed, seen := v.narrowHold(h, concerns); seen || slices.ContainsFunc(objectsOfHold(h), concerns) {
			f.Holds = append(f.Holds, narrowed)
		}
	}
	tenants := map[string]bool{}
	for _, r := range view.Fleet.Rollouts {
		if narrowed, seen := v.narrowRollout(r, concerns); seen || slices.ContainsFunc(query.RolloutKeys(r), concerns) {
			f.Rollouts, tenants[r.Tenant] = append(f.Rollouts, narrowed), true
		}
	}
	f.Paused = maps.Clone(f.Paused)
	maps.DeleteFunc(f.Paused, func(tenant string, _ federation.Pausing) bool { return !tenants[tenant] })
	view.Fleet, view.Core, view.Fold = &f, nil, nil
	view.Objects, view.HeldVersions, view.Progress = view.Objects.Only(v.Sees), view.HeldVersions.Only(v.Sees), view.Progress.Only(concerns)
	view.Progress.Gates = maps.Clone(view.Progress.Gates)
	for id, gates := range view.Progress.Gates {
		view.Progress.Gates[id] = narrowGates(gates)
	}
	if view.Progress.Stopped != nil {
		stopped := *view.Progress.Stopped
		stopped.Message = message.Withheld
		view.Progress.Stopped = &stopped
	}
	view.Edges = maps.Clone(view.Edges)
	for name, e := range view.Edges {
		view.Edges[name] = narrowEdge(e)
	}
	return view
}

// narrowEdge returns a copy of an edge's status without its problems and its Envoys' error messages and resource names.
func narrowEdge(e federation.SeenEdge) federation.SeenEdge {
	e.Problems, e.Envoys = nil, slices.Clone(e.Envoys)
	for i := range e.Envoys {
		envoy := &e.Envoys[i]
		envoy.Resources = nil
		if envoy.Message != "" {
			envoy.Message = message.Withheld
		}
	}
	return e
}

// narrowHold returns a hold with only the objects that may be seen, and whether there are any. concerns is from withCopies.
func (v Sight) narrowHold(h *federation.ActiveHold, concerns func(ledger.ObjectKey) bool) (*federation.ActiveHold, bool) {
	out := *h
	if h.Declared != nil && v.Hides(h.Declared.Object) {
		out.Declared = nil
	}
	if h.Kind != decision.ObjectHold {
		return &out, v.Overlaps(h.Scope) // the scope of a pin is everything
	}
	if includesOtherTeam(objectsOfHold(h), concerns) {
		out.Reason = message.Withheld
	}
	out.Objects = slices.DeleteFunc(slices.Clone(h.Objects), func(o decision.HeldObject) bool { return v.Hides(o.Object) })
	out.Released = maps.Clone(h.Released)
	maps.DeleteFunc(out.Released, func(k ledger.ObjectKey, _ decision.ReleaseCause) bool { return v.Hides(k) })
	return &out, len(out.Objects)+len(out.Released) > 0
}

// objectsOfHold returns the objects that a hold names or named.
func objectsOfHold(h *federation.ActiveHold) []ledger.ObjectKey {
	if h.Kind != decision.ObjectHold {
		return nil
	}
	keys := slices.Collect(maps.Keys(h.Released))
	for _, o := range h.Objects {
		keys = append(keys, o.Object)
	}
	return keys
}

// narrowRollout returns a rollout with only the changes that may be seen, and whether there are any.
func (v Sight) narrowRollout(r federation.Rollout, concerns func(ledger.ObjectKey) bool) (federation.Rollout, bool) {
	if r.Reason != "" && includesOtherTeam(query.RolloutKeys(r), concerns) {
		r.Reason = message.Withheld
	}
	r.Waves = slices.Clone(r.Waves)
	for i, wave := range r.Waves {
		r.Waves[i].Gates = narrowGates(wave.Gates)
	}
	named := len(r.Objects)
	r.Objects = slices.DeleteFunc(slices.Clone(r.Objects), v.Hides)
	if len(r.Objects) < named {
		r.Changed = len(r.Objects)
	}
	r.Changes = maps.Clone(r.Changes)
	for k := range r.Changes {
		if v.Hides(k) {
			delete(r.Changes, k)
		}
	}
	return r, len(r.Objects)+len(r.Changes) > 0
}

// narrowGates returns a copy of a rollout's gates without the traffic figures that include other teams.
func narrowGates(gates rollout.Gates) rollout.Gates {
	gates = slices.Clone(gates)
	for i, gate := range gates {
		gates[i] = gate.ForTeams()
	}
	return gates
}

// HidesHold reports whether a command is about a hold that exists, and that may not be seen. in is the whole state.
func (v Sight) HidesHold(in hub.Inside, r command.Request) (id string, hidden bool) {
	id = r.HoldID()
	if !v.Limited || id == "" {
		return id, false
	}
	exists := func(in hub.Inside) bool {
		for in := range in.Each() {
			meant := r.Fleet == "" || r.Fleet == in.Fleet.Name
			if meant && in.Fleet.Hold(id) != nil {
				return true
			}
		}
		return false
	}
	return id, exists(in) && !exists(v.Narrow(in))
}

// Viewer returns the sight as the viewer of messages, or nil if it has no limits.
func (v Sight) Viewer() message.Viewer {
	if !v.Limited {
		return nil
	}
	return v
}
