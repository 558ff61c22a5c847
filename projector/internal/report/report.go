// Package report collects what the rules of a compile say about objects, and makes each object's report
// from it. A finding or a state lasts as long as the node that gave it gives it again.
package report

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
)

// State is what a rule made of an object.
type State struct {
	State   projector.ObjectState
	Serving ledger.Digest // the version that is served in place of the source
	Why     string        // the reason why the object is ignored
	// ForeignStatus is as in projector.ObjectReport.
	ForeignStatus bool
}

// Ignored returns the state of an object of which nothing is served.
func Ignored(why string) State { return State{State: projector.Ignored, Why: why} }

// Reports has the findings and states of all objects.
type Reports struct {
	g        *incr.Graph
	remarks  *incr.Table[key, remark]
	byObject *incr.Index[ledger.ObjectKey, key, remark]

	run     int                           // the value of Graph.Runs for which counts is valid
	counts  map[ledger.ObjectKey]uint32   // the number of remarks of the running node, by object
	kept    map[key]ledger.Digest         // last good versions that are served
	changed map[ledger.ObjectKey]struct{} // nil until Changed is called
}

// key identifies the nth remark of a node on an object.
type key struct {
	object ledger.ObjectKey
	node   incr.NodeID
	n      uint32
}

// remark is one contribution of a rule to an object's report: findings, outcomes or a state.
type remark struct {
	findings []projector.Finding
	outcomes []projector.Outcome
	state    *State
}

// New returns Reports without findings.
func New(g *incr.Graph) *Reports {
	r := &Reports{g: g, kept: map[key]ledger.Digest{}}
	r.remarks = incr.NewTable[key](g, "remarks", incr.DeepEqual[remark])
	r.byObject = incr.IndexBy(r.remarks, func(k key, _ remark) ledger.ObjectKey { return k.object }, func(a, b *incr.Entry[key, remark]) int {
		return cmp.Or(cmp.Compare(a.Key.node, b.Key.node), cmp.Compare(a.Key.n, b.Key.n))
	})
	r.remarks.Watch(func(k key, _, now *incr.Entry[key, remark]) {
		r.Touch(k.object)
		delete(r.kept, k)
		if now == nil || now.Value.state == nil {
			return
		}
		if s := now.Value.state; s.State == projector.Rejected && !s.Serving.IsZero() {
			r.kept[k] = s.Serving
		}
	})
	return r
}

// Add adds findings on a unit to the report of its object. Findings on a part get its field as their path.
func (r *Reports) Add(u routing.UnitKey, found ...projector.Finding) {
	if len(found) == 0 {
		return
	}
	found = slices.Clone(found)
	for i := range found {
		if !strings.HasPrefix(found[i].Path, u.Field) && !strings.HasPrefix(found[i].Path, "metadata.") {
			found[i].Path = u.Field
		}
	}
	r.put(u.Object, remark{findings: found})
}

// AddOutcomes adds outcomes to the report of an object. Several rules may add some for one part: they are merged by
// projector.MergeOutcomes. The caller must not modify them afterwards.
func (r *Reports) AddOutcomes(o ledger.ObjectKey, outcomes ...projector.Outcome) {
	if len(outcomes) > 0 {
		r.put(o, remark{outcomes: outcomes})
	}
}

// Set notes what a rule made of an object. An object is accepted unless a rule says otherwise.
func (r *Reports) Set(o ledger.ObjectKey, s State) {
	if s != (State{State: projector.Accepted}) {
		r.put(o, remark{state: new(s)})
	}
}

// Reject adds findings on a unit, and notes that its object is not served as it was written.
func (r *Reports) Reject(u routing.UnitKey, found ...projector.Finding) {
	r.Add(u, found...)
	r.Set(u.Object, State{State: projector.Rejected})
}

// Panicked rejects a unit on which a rule panicked.
func (r *Reports) Panicked(u routing.UnitKey, recovered any) { r.Reject(u, Panic(recovered)) }

// Panic returns the finding on an object that made the compiler panic.
func Panic(recovered any) projector.Finding {
	return projector.Finding{
		Code: projector.CodeInternal, Severity: projector.Error,
		Message: message.Sprintf("the compiler failed on this object (%v); it is not served: please report it with the object", recovered),
	}
}

// put adds a remark of the running node to the report of an object.
func (r *Reports) put(o ledger.ObjectKey, v remark) {
	if r.counts == nil || r.run != r.g.Runs() {
		r.run, r.counts = r.g.Runs(), map[ledger.ObjectKey]uint32{}
	}
	r.counts[o]++
	r.remarks.Put(key{o, r.g.Node(), r.counts[o]}, v)
}

// Touch notes that the report of an object may have changed.
func (r *Reports) Touch(o ledger.ObjectKey) {
	if r.changed != nil {
		r.changed[o] = struct{}{}
	}
}

// Changed returns, in order, the objects whose reports may have changed since the last call. On the first
// call all may have, and all is true.
func (r *Reports) Changed() (keys []ledger.ObjectKey, all bool) {
	keys, all = slices.SortedFunc(maps.Keys(r.changed), ledger.ObjectKey.Compare), r.changed == nil
	r.changed = map[ledger.ObjectKey]struct{}{}
	return keys, all
}

// Kept returns the last good versions that are served in place of rejected ones.
func (r *Reports) Kept() map[ledger.ObjectKey]ledger.Digest {
	kept := make(map[ledger.ObjectKey]ledger.Digest, len(r.kept))
	for k, digest := range r.kept {
		kept[k.object] = digest
	}
	return kept
}

// Of returns the report of an object, without the digest of its source.
func (r *Reports) Of(o ledger.ObjectKey) projector.ObjectReport {
	out := projector.ObjectReport{Object: o, State: projector.Accepted}
	states := map[projector.ObjectState]State{}
	for _, e := range r.byObject.Bucket(o) {
		out.Findings = append(out.Findings, e.Value.findings...)
		out.Outcomes = append(out.Outcomes, e.Value.outcomes...)
		out.ForeignStatus = out.ForeignStatus || e.Value.state != nil && e.Value.state.ForeignStatus
		if s := e.Value.state; s != nil && states[s.State].Serving.IsZero() {
			states[s.State] = *s
		}
	}
	for _, state := range []projector.ObjectState{projector.Ignored, projector.Held, projector.Rejected} { // the last one counts
		if s, ok := states[state]; ok {
			out.State, out.Why, out.Serving = state, s.Why, cmp.Or(s.Serving, out.Serving)
		}
	}
	out.Outcomes = projector.MergeOutcomes(out.Outcomes)
	slices.SortFunc(out.Findings, compareFindings)
	out.Findings = projector.BoundFindings(slices.CompactFunc(out.Findings, incr.DeepEqual[projector.Finding]))
	return out
}

func compareFindings(a, b projector.Finding) int {
	none := &ledger.ObjectKey{}
	return cmp.Or(
		cmp.Compare(a.Code, b.Code), cmp.Compare(a.Path, b.Path), cmp.Compare(a.Message.String(), b.Message.String()), cmp.Compare(a.Message, b.Message),
		cmp.Or(a.Other, none).Compare(*cmp.Or(b.Other, none)), cmp.Compare(a.Severity, b.Severity),
	)
}
