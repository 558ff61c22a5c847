package query

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Canonical returns the canonical form of an object's newest version or, if it was deleted, of the one that is served.
func Canonical(in hub.Inside, k ledger.ObjectKey) json.RawMessage {
	held, _ := in.HeldVersions.Held(k)
	if o := cmp.Or(in.Objects.Get(k), in.Objects.Served(k), held.Object); o != nil {
		return o.Raw
	}
	return nil
}

// Object describes an object: its state, its findings, and how far it has come.
func Object(l hub.Locator, k ledger.ObjectKey) httpapi.Object {
	in := l.Inside
	v := httpapi.Object{
		Fleet: string(in.Fleet.Name), Cluster: string(k.Cluster), Group: k.Group, Kind: k.Kind, Namespace: k.Namespace, Name: k.Name, Key: k.String(),
		State: string(unknownState), Hold: ObjectHold(in, k),
	}
	newest, _ := NewestCopy(in, append(in.Objects.CopyKeys(k), k))
	v.Shared, v.Newest = in.Objects.Shared(k), in.Objects.Shared(k) && newest == k
	s := l.Where(k)
	v.Delivery, v.Reason, v.Revision = s.Delivery, s.Why, s.Revision
	o := in.Objects.Get(k)
	if _, held := in.HeldVersions.Held(k); o == nil && !held {
		o = in.Objects.Served(k)
	}
	if o == nil {
		// A hold serves it on.
		v.Deleted, v.State = true, string(projector.Held)
		if held, ok := in.HeldVersions.Held(k); ok && held.Object != nil {
			v.Serving = held.Object.Digest.String()
		}
		return v
	}
	v.Digest, v.Position, v.At, v.By, v.BySource, v.TooLarge = o.Digest.String(), uint64(o.Position), o.Time, o.Actor.Name, o.Actor.Source, o.TooLarge
	if r, ok := in.Report(k); ok {
		v.State, v.Why = string(r.State), r.Why
		if r.Serving != r.Digest && !r.Serving.IsZero() {
			v.Serving = r.Serving.String()
		}
		for _, f := range r.Findings {
			finding := Finding(f, &k)
			finding.Object = "" // it is this one
			v.Findings = append(v.Findings, finding)
		}
	}
	if in.Objects.Get(k) == nil {
		v.Deleted, v.State, v.Why = true, deletedState, "served until its deletion is approved"
	}
	return v
}

// deletedState is the state of an object whose deletion is pending.
const deletedState = "deleted"

// KnownKeys returns the selected objects that are there, or were deleted and are still served, by a
// hold or until somebody approves the deletion, in order.
func KnownKeys(in hub.Inside, selected func(ledger.ObjectKey) bool) (keys []ledger.ObjectKey) {
	for o := range in.Objects.All() {
		if selected(o.Key) {
			keys = append(keys, o.Key)
		}
	}
	for k, held := range in.HeldVersions.All() {
		if held.Object != nil && in.Objects.Get(k) == nil && selected(k) {
			keys = append(keys, k)
		}
	}
	for _, d := range in.Deletions() {
		if selected(d.Object.Key) {
			keys = append(keys, d.Object.Key)
		}
	}
	slices.SortFunc(keys, ledger.ObjectKey.Compare)
	return slices.Compact(keys)
}

// ThrottledFinding is the finding of a namespace that is over its share.
func ThrottledFinding(cluster ledger.ClusterName, namespace string) httpapi.Finding {
	f := Finding(projector.Finding{
		Code: projector.CodeThrottled, Severity: projector.Warning,
		Message: "its changes are recorded late, and only in their newest version",
	}, nil)
	f.Object = string(cluster) + ":namespace " + namespace
	if namespace == "" {
		f.Object = string(cluster) + ":cluster-scoped objects"
	}
	return f
}

// Revision converts a revision for the API.
func Revision(f *federation.FleetState, r *federation.RevisionState, whole bool) httpapi.Revision {
	v := httpapi.Revision{
		Revision: r.Revision, Fleet: string(r.Fleet), Position: uint64(r.Position), Event: uint64(r.Event), At: r.At,
		Fingerprint: r.Fingerprint.String(), Build: r.Build, Routes: r.Routes, Listeners: r.Listeners, State: f.Fate(r),
		Target: f.TargetPosition > 0 && f.Target.Revision == r.Revision, Ring: r.Ring, Labels: labelsOf(f, r.Revision),
		Changed: r.Changed,
	}
	for _, k := range r.Changes {
		v.Changes = append(v.Changes, k.String())
	}
	for _, ring := range f.Target.Rings {
		if ring.Revision == r.Revision {
			v.Rings = append(v.Rings, ring.Name)
		}
	}
	if r.Validation != nil {
		v.Validator, v.Message = r.Validation.Validator, r.Validation.Message
	}
	if r.Nacked != nil {
		v.Message = fmt.Sprintf("by %s: %s", r.Nacked.Node, r.Nacked.Message)
	}
	if !whole {
		return v
	}
	for k, o := range f.OverridesOf(r.Revision) {
		one, version := httpapi.Override{Object: k.String(), Reason: string(o.Reason), By: o.By}, o.Version
		if o.Kept.Position > 0 {
			one.Reason, version = string(projector.Rejected), o.Kept
		}
		if version.Position > 0 {
			one.Position, one.Digest = uint64(version.Position), version.Digest.String()
		}
		v.Overrides = append(v.Overrides, one)
	}
	slices.SortFunc(v.Overrides, func(a, b httpapi.Override) int { return strings.Compare(a.Object, b.Object) })
	return v
}

// NewestCopy returns the copy that takes precedence. ok is false unless all keys are copies of one object.
func NewestCopy(in hub.Inside, keys []ledger.ObjectKey) (newest ledger.ObjectKey, ok bool) {
	newest = keys[0]
	for _, k := range keys {
		isCopy := projector.WithoutCluster(k) == projector.WithoutCluster(keys[0]) && in.Objects.Shared(k)
		if !isCopy || in.State.FleetOf(k.Cluster) != in.Fleet.Name {
			return newest, false
		}
		if o, best := in.Objects.Served(k), in.Objects.Served(newest); o != nil && (best == nil || o.Precedence().Compare(best.Precedence()) < 0) {
			newest = k
		}
	}
	return newest, true
}

// NewestCopies returns one key for each of some objects. For the copies of a shared object, that is the one that got the
// newest content first, in whichever cluster.
func NewestCopies(in hub.Inside, keys []ledger.ObjectKey) []ledger.ObjectKey {
	var out []ledger.ObjectKey
	copies := map[ledger.ObjectKey][]ledger.ObjectKey{}
	for _, k := range keys {
		if id := projector.WithoutCluster(k); in.Objects.Shared(k) && in.Objects.Served(k) != nil {
			copies[id] = append(copies[id], history.Copies(in.Objects, k)...)
		} else {
			out = append(out, k)
		}
	}
	for _, all := range copies {
		newest, _ := NewestCopy(in, all)
		out = append(out, newest)
	}
	return out
}

// Finding converts a finding for the API. object may be nil.
func Finding(f projector.Finding, object *ledger.ObjectKey) httpapi.Finding {
	out := httpapi.Finding{Code: string(f.Code), Severity: string(f.Severity), Path: f.Path, Message: f.Disclosed(), Refuses: f.Refuses}
	if object != nil {
		out.Object = object.String()
	}
	if f.Other != nil {
		out.Other = f.Other.String()
	}
	info := f.Code.Info()
	out.Title, out.Remedy = info.Title, info.Remedy
	return out
}

// labelsOf returns the labels of the revision rN, sorted.
func labelsOf(f *federation.FleetState, n uint64) (out []string) {
	for name, revision := range f.Labels {
		if revision == n {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}
