package plan

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/diff"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/apis"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/kinds"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// Change is a change of the objects in a base.
type Change struct {
	// Put has the objects to create or replace, with Key, Raw and Digest. If two have the same key,
	// the last one counts.
	Put []*projector.Object
	// Prune deletes objects that are missing in Put, for each cluster, kind and namespace of which
	// Put has some. Secrets stay, because whatever refers to a deleted Secret is served for
	// projector.KeepDeleted.
	Prune bool
	// Unhold has the objects whose holds end by the change.
	Unhold []ledger.ObjectKey
	// Metered limits the size of the objects that are new or changed. Make returns ErrTooLarge beyond it.
	Metered bool
}

// ErrTooLarge means that a metered change is too large to be planned.
var ErrTooLarge = errors.New("the changed objects are far beyond the quota of a namespace; plan fewer at once")

// decodingWork estimates the work of reading an object. It grows with the text, and with the number of JSON objects in it.
func decodingWork(raw []byte) int {
	const bytesPerUnit, objectsPerUnit = 256, 2
	return 1 + max(len(raw)/bytesPerUnit, bytes.Count(raw, []byte("{"))/objectsPerUnit)
}

// What says how a change affects an object.
type What string

// The effects on an object.
const (
	New       What = "new"
	Changed   What = "changed"
	Deleted   What = "deleted"
	Unchanged What = "" // not changed itself
)

// Indirect says whether the change of an object without Parts causes those of other objects.
type Indirect string

// The values of Indirect.
const (
	NoEffect    Indirect = ""
	Causes      Indirect = "yes"
	MayBeACause Indirect = "maybe" // it is one of several changes that do so together
)

// Plan is the predicted effect of a change.
type Plan struct {
	// Same means that the configuration would stay the same, byte for byte.
	Same         bool   `json:"same"`
	Fingerprint  string `json:"fingerprint" doc:"of what would be served"`
	RoutesBefore int    `json:"routesBefore"`
	Routes       int    `json:"routes"`
	// Requests has the requests that would fare differently. The caller fills it in, from Diff.
	Requests diff.ChangedRequests `json:"requests"`
	Diff     diff.Diff            `json:"-"`
	// Objects has, sorted by key, the objects that would change, that would be served differently,
	// that would have other findings, or that are put unchanged and have errors.
	Objects []Effect `json:"objects"`
	// Keys is for the caller to check, who alone has the data of the Secrets.
	Keys []Keys `json:"keys,omitempty" doc:"the passwords and keys that policies would read from the Secrets that are put"`
}

// Effect is the predicted effect on one object and on what it causes.
type Effect struct {
	// Key is the object's key, or "" for parts that do not come from a single object.
	Key  string `json:"key"`
	What What   `json:"what,omitempty" enum:"new,changed,deleted"`
	// State is the predicted state of the object, and Before its current state. "" means that it
	// does not exist.
	State  projector.ObjectState `json:"state,omitempty"`
	Before projector.ObjectState `json:"before,omitempty"`
	Why    string                `json:"why,omitempty" doc:"why it is ignored, if it is"`
	Parts  []explain.Difference  `json:"parts,omitempty"`
	More   int                   `json:"more,omitempty" doc:"parts that are not listed"`
	// Indirect is set if the object has no Parts, and its change still has an effect, as that of a default has.
	Indirect Indirect `json:"indirect,omitempty" enum:"yes,maybe"`
	// Findings has all findings of an object that changes, the errors of one that is put unchanged, and
	// the new findings of any other.
	Findings []Remark `json:"findings,omitempty"`
	// Fixed has the current findings that would disappear.
	Fixed []Remark `json:"fixed,omitempty"`
}

// Remark is a finding with the explanation of its code.
type Remark struct {
	Code     projector.Code     `json:"code"`
	Severity projector.Severity `json:"severity" enum:"error,warning,info"`
	Path     string             `json:"path,omitempty"`
	Message  message.Text       `json:"message"`
	Other    string             `json:"other,omitempty"` // key of the other object
	Title    string             `json:"title,omitempty"`
	Remedy   string             `json:"remedy,omitempty"`
	// Refers is as in projector.Finding.
	Refers *ledger.ObjectKey `json:"-"`
}

// Errors returns the number of findings with severity error.
func (p Plan) Errors() int {
	n := 0
	for _, o := range p.Objects {
		for _, f := range o.Findings {
			if f.Severity == projector.Error {
				n++
			}
		}
	}
	return n
}

// Make returns the plan for a change of a base. An object that is put unchanged is not a change.
// The cost is that of a full compile of the base.
func Make(base compile.Inputs, change Change) (Plan, error) {
	changes, what := change.of(base.Objects)
	work := incr.NewMeter(base.Settings.WorkLimit())
	for _, c := range changes {
		if change.Metered && c.After != nil && !work.Spend(decodingWork(c.After.Raw)) {
			return Plan{}, ErrTooLarge
		}
	}
	changes = slices.DeleteFunc(changes, func(c projector.Change) bool {
		same := IsApplied(c.After, c.Before, base.Settings.AmbassadorID)
		if same {
			what[c.Key] = Unchanged
		}
		return same
	})
	for _, o := range change.Put {
		if _, changed := what[o.Key]; !changed {
			what[o.Key] = Unchanged
		}
	}
	shared := copiesIn(base)
	base.Objects = shared.place(base.Objects, changes)
	return of(base, changes, what, compile.OverlayChange{Claims: compile.Planned(apis.All, base, changes), Unhold: change.Unhold}, shared)
}

// IsApplied reports whether an object from a file is one that an API server already has. The server adds defaults and a
// creationTimestamp, so the two are compared as they are read. It returns false if either is nil.
func IsApplied(fromFile, fromServer *projector.Object, ambassadorID string) bool {
	if fromFile == nil || fromServer == nil {
		return false
	}
	var recorded, file map[string]any
	if errors.Join(json.Unmarshal(fromServer.Raw, &recorded), json.Unmarshal(fromFile.Raw, &file)) != nil {
		return false
	}
	recordedMeta, _ := recorded["metadata"].(map[string]any)
	fileMeta, _ := file["metadata"].(map[string]any)
	// Some labels and annotations take effect without being decoded.
	same := func(field string) bool { return reflect.DeepEqual(recordedMeta[field], fileMeta[field]) }
	if recordedMeta["creationTimestamp"] == nil || fileMeta == nil || !same("labels") || !same("annotations") {
		return false
	}
	fileMeta["creationTimestamp"] = recordedMeta["creationTimestamp"]
	read := func(fields map[string]any) routing.Decoded {
		raw, _ := json.Marshal(fields) // it came from JSON
		return apis.All.Decode(&projector.Object{Key: fromFile.Key, Raw: raw}, ambassadorID)
	}
	was := read(recorded)
	return len(was.Units) > 0 && reflect.DeepEqual(was, read(file))
}

// OfRecorded returns the plan for serving recorded objects, or for serving them no longer. claims has the
// standing of what they claim.
func OfRecorded(base compile.Inputs, changes []projector.Change, claims map[projector.Claim]projector.Standing) (Plan, error) {
	what := map[ledger.ObjectKey]What{}
	for _, c := range changes {
		if what[c.Key] = New; c.After == nil {
			what[c.Key] = Deleted
		}
	}
	return of(base, changes, what, compile.OverlayChange{Claims: claims}, nil)
}

func of(
	base compile.Inputs, changes []projector.Change, what map[ledger.ObjectKey]What, overlay compile.OverlayChange, shared copies,
) (Plan, error) {
	before, compiler := compile.Full(apis.All, base.Settings, slices.Values(base.Objects), base.Overlay)
	old := reports(compiler, nil)
	sources := sourcesOf(compiler, before.Snapshot)
	checker := envoy.NewChecker()
	checker.Apply(projector.Diff(projector.EmptySnapshot(), before.Snapshot))
	wrong := map[string]bool{}
	for _, p := range checker.Problems() {
		wrong[p.String()] = true
	}
	compiler.Changed()

	compiler.Apply(changes)
	compiler.SetOverlay(overlay)
	after := compiler.Compile()
	if behind := shared.catchingUp(compiler, changes); len(behind) > 0 {
		compiler.Apply(behind)
		after = compiler.Compile()
	}
	if ports := proposedPorts(compiler, changes); len(ports) > 0 {
		compiler.Apply(ports)
		after = compiler.Compile()
	}
	updates := projector.Diff(before.Snapshot, after.Snapshot)
	checker.Apply(updates)
	out := Plan{
		Same:        before.Snapshot.Fingerprint() == after.Snapshot.Fingerprint(),
		Fingerprint: after.Snapshot.Fingerprint().String(), RoutesBefore: before.Routes, Routes: after.Routes,
		Objects: []Effect{},
	}
	var edited []ledger.ObjectKey
	for _, c := range changes {
		edited = append(edited, c.Key)
	}
	out.Keys = keysIn(after.Snapshot, what)
	requests, parts, err := Compare(before.Snapshot, after.Snapshot, func(t projector.ResourceType, name string) []ledger.ObjectKey {
		return slices.Concat(sources[ref{t, name}], compiler.Sources(t, name))
	}, edited...)
	if err != nil {
		return out, err
	}
	out.Diff = requests
	objects := map[string]*Effect{}
	at := func(key string) *Effect {
		if objects[key] == nil {
			objects[key] = &Effect{Key: key}
		}
		return objects[key]
	}
	for _, k := range edited {
		at(k.String()).What = what[k]
	}
	for _, d := range parts {
		o := at(d.Object)
		o.Parts, o.More = d.Parts, d.More
	}
	now := reports(compiler, compiler.Changed())
	for k := range what {
		if r, ok := compiler.Report(k); ok {
			now[k] = r
		}
	}
	addFindings(now, old, what, at)
	for k, findings := range unreachableAfter(compiler, after.Snapshot, changes, requests) {
		for _, f := range findings {
			o := at(k.String())
			o.Findings = append(o.Findings, remarkOf(f))
		}
	}
	for _, c := range changes {
		ifApplied := kinds.All.Of(c.Key).IfApplied
		if ifApplied == nil || c.After == nil || now[c.Key].State == projector.Ignored {
			continue
		}
		o := at(c.Key.String())
		for _, f := range ifApplied(c.After) {
			o.Findings = append(o.Findings, remarkOf(f))
		}
	}
	for _, p := range checker.Problems() {
		if wrong[p.String()] {
			continue
		}
		key := ""
		if by := compiler.Sources(p.Resource.Type, p.Resource.Name); len(by) > 0 {
			key = by[0].String()
		}
		o := at(key)
		o.Findings = append(o.Findings, remarkOf(projector.Finding{Code: projector.CodeInternal, Severity: projector.Error, Message: message.Plain(p.String())}))
	}
	states(objects, old, compiler)
	if len(parts)+len(requests.Groups) > 0 {
		unlisted := slices.DeleteFunc(slices.Clone(changes), func(c projector.Change) bool { return len(at(c.Key.String()).Parts) > 0 })
		for k, effect := range indirectEffects(compiler, base.Objects, unlisted) {
			at(k.String()).Indirect = effect
		}
	}
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		out.Objects = append(out.Objects, *objects[key])
	}
	return out, nil
}

// addFindings records in each object's Effect, which at returns, the findings that it would get and those it would lose.
func addFindings(now, old map[ledger.ObjectKey]projector.ObjectReport, what map[ledger.ObjectKey]What, at func(string) *Effect) {
	keys := slices.SortedFunc(maps.Keys(now), ledger.ObjectKey.Compare)
	for k, w := range what {
		if w == Deleted {
			keys = append(keys, k)
		}
	}
	for _, k := range keys {
		was, is := old[k].Findings, now[k].Findings
		change, named := what[k]
		for _, f := range is {
			if change != Unchanged || named && f.Severity == projector.Error || !contains(was, f) {
				o := at(k.String())
				o.Findings = append(o.Findings, remarkOf(f))
			}
		}
		for _, f := range was {
			if !contains(is, f) {
				o := at(k.String())
				o.Fixed = append(o.Fixed, remarkOf(f))
			}
		}
		if was, ok := old[k]; ok && was.State != now[k].State && now[k].State != "" {
			at(k.String())
		}
	}
}

// states fills in each Effect's current state from old, and its predicted state and reason from the compiler.
func states(objects map[string]*Effect, old map[ledger.ObjectKey]projector.ObjectReport, compiler compile.Compiler) {
	for k, r := range old {
		if o := objects[k.String()]; o != nil {
			o.Before = r.State
		}
	}
	for r := range compiler.Reports() {
		if o := objects[r.Object.String()]; o != nil && o.What != Deleted {
			o.State, o.Why = r.State, r.Why
		}
	}
}

// reports returns the compiler's reports on the objects with the given keys, or on all objects if keys is nil.
func reports(c compile.Compiler, keys []ledger.ObjectKey) map[ledger.ObjectKey]projector.ObjectReport {
	out := map[ledger.ObjectKey]projector.ObjectReport{}
	if keys == nil {
		for r := range c.Reports() {
			out[r.Object] = r
		}
		return out
	}
	for _, k := range keys {
		if r, ok := c.Report(k); ok {
			out[k] = r
		}
	}
	return out
}

type ref struct {
	t    projector.ResourceType
	name string
}

// sourcesOf returns the source objects of the listeners, upstreams and needs of s. It is called before a change is applied,
// as the compiler forgets the sources of removed resources.
func sourcesOf(c compile.Compiler, s *projector.Snapshot) map[ref][]ledger.ObjectKey {
	out := map[ref][]ledger.ObjectKey{}
	for _, t := range []projector.ResourceType{projector.Listeners, projector.Upstreams, projector.EndpointNeeds, projector.SecretNeeds} {
		for r := range s.All(t) {
			out[ref{t, r.Name}] = c.Sources(t, r.Name)
		}
	}
	return out
}

// of returns the creations, updates and deletions, sorted by key, that c makes to objects, and the kind of each by key.
func (c Change) of(objects []*projector.Object) ([]projector.Change, map[ledger.ObjectKey]What) {
	before := make(map[ledger.ObjectKey]*projector.Object, len(objects))
	var pos ledger.Position
	for _, o := range objects {
		before[o.Key] = o
		pos = max(pos, o.Position)
	}
	type place struct {
		cluster                ledger.ClusterName
		group, kind, namespace string
	}
	placeOf := func(k ledger.ObjectKey) place { return place{k.Cluster, k.Group, k.Kind, k.Namespace} }
	put, places := map[ledger.ObjectKey]*projector.Object{}, map[place]bool{}
	for _, o := range c.Put {
		put[o.Key] = o
		if !projector.Embedded(o.Key) {
			places[placeOf(o.Key)] = true
		}
	}
	what := map[ledger.ObjectKey]What{}
	var out []projector.Change
	for _, k := range slices.SortedFunc(maps.Keys(put), ledger.ObjectKey.Compare) {
		was := before[k]
		if was != nil && was.Digest == put[k].Digest {
			continue
		}
		pos++
		o := *put[k]
		o.Position, o.FirstPosition = pos, pos
		what[k] = New
		if was != nil {
			o.FirstPosition, o.UID, what[k] = was.FirstPosition, was.UID, Changed
		}
		out = append(out, projector.Change{Key: k, Before: was, After: &o})
	}
	pruned := func(k ledger.ObjectKey) bool {
		return c.Prune && put[k] == nil && places[placeOf(k)] && !kinds.All.Of(k).OnDemand
	}
	whole := map[ledger.ObjectKey]bool{} // carriers that are put, and have no other resources than those that are put too
	for k, o := range put {
		_, whole[k] = kinds.All.Split(o)
	}
	for _, o := range objects {
		stored := kinds.All.Carrier(o.Key)
		if put[o.Key] == nil && (pruned(stored) || whole[stored]) {
			what[o.Key] = Deleted
			out = append(out, projector.Change{Key: o.Key, Before: o})
		}
	}
	slices.SortFunc(out, func(a, b projector.Change) int { return a.Key.Compare(b.Key) })
	return out, what
}

func contains(fs []projector.Finding, f projector.Finding) bool {
	return slices.ContainsFunc(fs, func(x projector.Finding) bool {
		return x.Code == f.Code && x.Severity == f.Severity && x.Path == f.Path && x.Message == f.Message
	})
}

func remarkOf(f projector.Finding) Remark {
	out := Remark{Code: f.Code, Severity: f.Severity, Path: f.Path, Message: f.Disclosed(), Refers: f.Refers}
	if f.Other != nil {
		out.Other = f.Other.String()
	}
	info := f.Code.Info()
	out.Title, out.Remedy = info.Title, info.Remedy
	return out
}
