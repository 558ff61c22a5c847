package decision

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// HoldKind is the kind of a hold.
type HoldKind string

// The kinds of hold.
const (
	// Pin keeps a fleet on a revision.
	Pin HoldKind = "pin"
	// ObjectHold serves objects as they were before a bad change of each, for as long as the source
	// has any part of that change.
	ObjectHold HoldKind = "object"
	// Freeze serves objects as they were served when the freeze began, whatever changes in their
	// meaning. Changes on the fast lane are exempt: see projector.Kinds.FastLane.
	Freeze HoldKind = "freeze"
)

// Limits of a hold.
const (
	MaxHeldObjects    = 10000
	MaxHeldFields     = 256 // for one object
	MaxHeldValueBytes = 256 // for a bad value; for longer ones only the digest is kept
	// MaxHoldBytes is the maximum size of a hold's body, so that it fits into an event.
	MaxHoldBytes = ledger.MaxEventBytes - 16<<10
	MaxHolds     = 256 // active at the same time in one fleet
)

// Authority says in whose name a hold was made. Of several holds on an object, that with the highest authority counts, and
// among equals the newest.
type Authority string

// The authorities. A break-glass order is above them all: edges follow it whatever the hub decides.
const (
	OfOperator Authority = "operator"
	OfGate     Authority = "gate" // the hub, because a change failed
	OfTeam     Authority = "team"
)

// precedence has the authorities, the lowest first.
var precedence = []Authority{OfTeam, OfGate, OfOperator}

// Compare returns a positive number if a is higher than b.
func (a Authority) Compare(b Authority) int {
	return slices.Index(precedence, a) - slices.Index(precedence, b)
}

// Hold records that another version than the source's is served.
type Hold struct {
	ID        string           `json:"id"` // "h1", unique within the fleet
	Kind      HoldKind         `json:"kind"`
	Fleet     ledger.FleetName `json:"fleet"`
	Authority Authority        `json:"authority"`
	// Gate is the name of the gate that the objects failed, or "".
	Gate string `json:"gate,omitempty"`
	// HarmsOthers means that their failure may have harmed other teams. Only an operator may then end the hold.
	HarmsOthers bool `json:"harmsOthers,omitempty"`
	// Revision is the revision served by a pin, or the restore point of an object hold. It is 0 if
	// the restore point is not a revision.
	Revision uint64 `json:"revision"`
	// Fingerprint is that of the pinned revision. For an object hold it is the result of the plan.
	Fingerprint projector.Fingerprint `json:"fingerprint"`
	From        uint64                `json:"from"` // revision that was served when the hold was made
	// Position is the restore point of an object hold.
	Position ledger.Position `json:"position,omitempty"`
	// Objects lists, in order, the objects of an object hold.
	Objects []HeldObject `json:"objects,omitempty"`
	// Labels lists the keys of labels that have an effect; see projector.SelectedLabels.
	Labels []string `json:"labels,omitempty"`
	// Scope is the scope of a freeze.
	Scope Scope `json:"scope,omitzero"`
	// Until is the time at which the hold ends by itself, or zero if it does not.
	Until time.Time `json:"until,omitzero"`
	// Emergency means that an object hold is rolled out to one ring, and then to all.
	Emergency bool `json:"emergency,omitempty"`
	// Rollout is the rollout whose end made the hold, or 0. Such a hold is on exact versions, and has no
	// bad fields.
	Rollout uint64 `json:"rollout,omitempty"`
	// Resumes means that the hold is a Resumption as well.
	Resumes bool `json:"resumes,omitempty"`
	// Declared is the Hold resource that requested the hold, or nil for a command.
	Declared *Declared `json:"declared,omitempty"`
	// Within limits the objects of other clusters that an object hold may reach: to those that its
	// author may hold. Nil means no limit.
	Within Within `json:"within,omitempty"`
}

// Declared identifies a version of a Hold resource.
type Declared struct {
	Object ledger.ObjectKey `json:"object"`
	// as in projector.Object; differs for a resource that was created again
	First  ledger.Position `json:"first"`
	Digest ledger.Digest   `json:"digest"` // digest of its meaning
	// Content is its place among the contents of a shared resource, or 0; see projector.Recency.
	Content ledger.Position `json:"content,omitempty"`
}

// Identity returns what the version has in common with its copies in other clusters. They all stand for one hold.
func (d Declared) Identity() Declared {
	if d.Content > 0 {
		d.Object, d.First = projector.WithoutCluster(d.Object), 0
	}
	return d
}

// Scope selects a part of a fleet's objects. An empty field means no restriction.
type Scope struct {
	Cluster   ledger.ClusterName `json:"cluster,omitempty"`
	Namespace string             `json:"namespace,omitempty"`
}

// Has reports whether the object can be held and is in the scope.
func (s Scope) Has(k ledger.ObjectKey) bool {
	return kinds.All.Holdable(k) && s.covers(Scope{k.Cluster, k.Namespace})
}

// String returns a description of the scope.
func (s Scope) String() string {
	switch {
	case s.Cluster == "" && s.Namespace == "":
		return "everything"
	case s.Namespace == "":
		return "cluster " + string(s.Cluster)
	case s.Cluster == "":
		return "namespace " + s.Namespace
	}
	return fmt.Sprintf("namespace %s of cluster %s", s.Namespace, s.Cluster)
}

// InAllClusters returns the scope without its cluster if it is a shared namespace.
func (s Scope) InAllClusters(objects *projector.State) Scope {
	if objects.SharesNamespace(s.Cluster, s.Namespace) {
		s.Cluster = ""
	}
	return s
}

// Within is a union of scopes. Nil means all objects.
type Within []Scope

// Has reports whether the object is in one of the scopes.
func (w Within) Has(k ledger.ObjectKey) bool { return w.Covers(Scope{k.Cluster, k.Namespace}) }

// Covers reports whether one of the scopes includes all of s.
func (w Within) Covers(s Scope) bool {
	return len(w) == 0 || slices.ContainsFunc(w, func(own Scope) bool { return own.covers(s) })
}

// Narrow returns the intersection with a scope. ok is false if it is empty.
func (w Within) Narrow(s Scope) (Within, bool) {
	if len(w) == 0 {
		return Within{s}, true
	}
	var out Within
	for _, own := range w {
		both := Scope{cmp.Or(own.Cluster, s.Cluster), cmp.Or(own.Namespace, s.Namespace)}
		if own.covers(both) && s.covers(both) {
			out = append(out, both)
		}
	}
	return out, len(out) > 0
}

// Authority returns the authority of somebody who may hold these scopes.
func (w Within) Authority() Authority {
	if len(w) == 0 {
		return OfOperator
	}
	return OfTeam
}

// Speaks reports whether somebody who may hold these scopes may end a hold: it is not an operator's, and everything that
// it holds, or may come to hold, is in the scopes.
func (w Within) Speaks(h Hold) bool {
	switch {
	case len(w) == 0:
		return true
	case h.Authority == OfOperator:
		return false
	case h.Kind == Freeze:
		return w.Covers(h.Scope)
	case h.Kind != ObjectHold || len(h.Within) == 0:
		return false
	}
	return !slices.ContainsFunc(h.Within, func(s Scope) bool { return !w.Covers(s) })
}

// String returns a description of the scopes.
func (w Within) String() string {
	if len(w) == 0 {
		return Scope{}.String()
	}
	names := make([]string, len(w))
	for i, s := range w {
		names[i] = s.String()
	}
	return strings.Join(names, ", ")
}

// covers reports whether the scope o lies entirely within s. A scope with a namespace does not cover objects that have none.
func (s Scope) covers(o Scope) bool {
	return (s.Cluster == "" || s.Cluster == o.Cluster) && (s.Namespace == "" || s.Namespace == o.Namespace)
}

// What says what a bad change did to an object.
type What string

// The kinds of changes.
const (
	WhatChanged What = "changed"
	WhatCreated What = "created"
	WhatDeleted What = "deleted"
)

// Version identifies a version of an object in the ledger. The zero Version stands for an absent
// object.
type Version struct {
	Digest   ledger.Digest     `json:"digest,omitzero"`
	Position ledger.Position   `json:"position,omitempty"` // position of the event that put it
	First    ledger.Position   `json:"first,omitempty"`    // as in projector.Object
	Recency  projector.Recency `json:"recency,omitzero"`
	// Weights is the position of the event whose weights a hold has put in, or 0. Digest is that of the result.
	Weights ledger.Position `json:"weights,omitempty"`
}

// VersionOf returns the version of an object. o may be nil for an absent object.
func VersionOf(o *projector.Object) Version {
	if o == nil {
		return Version{}
	}
	first, _ := projector.Deleted(o.FirstPosition)
	return Version{Digest: o.Digest, Position: o.Position, First: first, Weights: o.WeightsPosition, Recency: o.Recency}
}

// ExactVersionOf is like VersionOf, but also names whether the object's deletion is pending. ReadVersion then returns an
// object that compiles to the same.
func ExactVersionOf(o *projector.Object) Version {
	if o == nil {
		return Version{}
	}
	return Version{Digest: o.Digest, Position: o.Position, First: o.FirstPosition, Recency: o.Recency, Weights: o.WeightsPosition}
}

// VersionsIn returns the versions of objects by their clusters, without those that are absent. It returns nil for none.
func VersionsIn(keys []ledger.ObjectKey, get func(ledger.ObjectKey) *projector.Object) (versions map[ledger.ClusterName]Version) {
	for _, k := range keys {
		o := get(k)
		if o == nil {
			continue
		}
		if versions == nil {
			versions = map[ledger.ClusterName]Version{}
		}
		versions[k.Cluster] = VersionOf(o)
	}
	return versions
}

// HeldObject is the bad change of one object, and the version that is served instead.
type HeldObject struct {
	Object ledger.ObjectKey `json:"object"`
	What   What             `json:"what"`
	// Bad is the digest of the bad version's meaning, or zero for a deletion.
	Bad ledger.Digest `json:"bad,omitzero"`
	// Content is the place of the newest bad version among the contents of a shared object; see projector.Recency.
	Content ledger.Position `json:"content,omitempty"`
	// Fields lists the fields with bad values. If the object was created, these are all of its
	// fields.
	Fields []HeldField `json:"fields,omitempty"`
	// Good is the version that is served. Zero means that none is.
	Good Version `json:"good,omitzero"`
	// TakenBack has the backends of Good whose share the bad change raised.
	TakenBack projector.Backends `json:"takenBack,omitempty,string"`
	// Unweighted is a short digest like Bad, but without the weights. It is "" if Good has none.
	Unweighted string `json:"unweighted,omitempty"`
	// Superseded means that the source had another version than Good at the restore point.
	Superseded bool `json:"superseded,omitempty"`
	// Earlier has the digests of other bad meanings: those of earlier holds on the object that ended by
	// themselves. The source does not end this hold by going back to one of them.
	Earlier []ledger.Digest `json:"earlier,omitempty"`
	// Elsewhere has the versions of the object in other clusters at the restore point. Clusters
	// that are not listed had none.
	Elsewhere map[ledger.ClusterName]Version `json:"elsewhere,omitempty"`
}

// BadChange returns the hold on an object that is to be served as good instead of source, and the
// fields that differ. One of the two may be nil.
func BadChange(k ledger.ObjectKey, good, source *projector.Object, labels []string) (HeldObject, []projector.Field, error) {
	o := HeldObject{Object: k, What: WhatChanged, Good: VersionOf(good)}
	was, err := kinds.All.MeaningOf(good, labels)
	if err != nil {
		return o, nil, err
	}
	is, err := kinds.All.MeaningOf(source, labels)
	if err != nil {
		return o, nil, err
	}
	switch {
	case source == nil:
		o.What = WhatDeleted
	case good == nil:
		o.What = WhatCreated
	}
	o.Bad = is.Digest()
	if o.What == WhatChanged && kinds.All.Facts(good).Weighted {
		o.Unweighted = kinds.All.UnweightedDigest(k, is)
	}
	o.TakenBack = kinds.All.RaisedShares(k, good, source)
	changed := projector.ChangedFields(was, is, MaxHeldFields)
	if source != nil {
		o.Fields, o.Content = HeldFields(changed), source.Recency.Content
	}
	return o, changed, nil
}

// AlignCopies gives the held copies of each shared object the newest Content among them. A hold goes back past the bad
// versions of all copies, so one that lags must stay held when it catches up with another.
func AlignCopies(objects []HeldObject) {
	newest := map[ledger.ObjectKey]ledger.Position{}
	for _, o := range objects {
		id := projector.WithoutCluster(o.Object)
		newest[id] = max(newest[id], o.Content)
	}
	for i, o := range objects {
		if o.Content > 0 {
			objects[i].Content = newest[projector.WithoutCluster(o.Object)]
		}
	}
}

// ReleaseCause is the reason why a hold ended.
type ReleaseCause string

// The reasons.
const (
	ByHand      ReleaseCause = "hand"
	ByUntil     ReleaseCause = "until"
	BySource    ReleaseCause = "source"   // the source means the same as the served version
	ByGate      ReleaseCause = "replaced" // a newer version failed a gate too, and has a hold of its own
	ByAcquittal ReleaseCause = "cleared"  // Envoys went on crashing without the objects of the hold
	// ByEdit means that a revision was promoted whose source has none of the bad values. Its own values may be as wrong.
	ByEdit ReleaseCause = "edited"
)

// Release ends a hold, completely or for some objects.
type Release struct {
	Fleet ledger.FleetName `json:"fleet"`
	ID    string           `json:"id"`
	Cause ReleaseCause     `json:"cause,omitempty"` // "" means by hand
	// Objects lists, in order, the objects for which the hold ends. Empty means all.
	Objects []ledger.ObjectKey `json:"objects,omitempty"`
	// Revision is the revision that proved a fix, or 0 for other causes.
	Revision uint64 `json:"revision,omitempty"`
}

// Extend changes the end of a hold.
type Extend struct {
	Fleet ledger.FleetName `json:"fleet"`
	ID    string           `json:"id"`
	Until time.Time        `json:"until,omitzero"` // zero means that it does not end by itself
}

// Reach records that an object hold also applies to the same bad change of objects in other
// clusters.
type Reach struct {
	Fleet   ledger.FleetName `json:"fleet"`
	ID      string           `json:"id"`
	Objects []HeldObject     `json:"objects"`
}

// ErrHoldTooLarge means that a hold does not fit into an event.
var ErrHoldTooLarge = errors.New("the hold is too large to be recorded; choose objects or a later restore point, or pin the fleet")

// Validate returns an error if the hold cannot be recorded.
func (h Hold) Validate() error {
	switch h.Kind {
	case Pin, Freeze:
	case ObjectHold:
		if len(h.Objects) == 0 {
			return errors.New("there is nothing to hold")
		}
	default:
		return fmt.Errorf("hold of kind %q: want pin, object or freeze", h.Kind)
	}
	if len(h.Objects) > MaxHeldObjects {
		return fmt.Errorf("%d objects, at most %d: %w", len(h.Objects), MaxHeldObjects, ErrHoldTooLarge)
	}
	for _, o := range h.Objects {
		if !kinds.All.Holdable(o.Object) {
			return fmt.Errorf("%s is not configuration and is always served as it is", o.Object)
		}
		if len(o.Fields) > MaxHeldFields {
			return fmt.Errorf("%s differs in %d fields, at most %d: %w", o.Object, len(o.Fields), MaxHeldFields, ErrHoldTooLarge)
		}
	}
	b, err := json.Marshal(h)
	if err != nil {
		return fmt.Errorf("hold: %w", err)
	}
	if len(b) > MaxHoldBytes {
		return fmt.Errorf("%d objects in %d bytes, at most %d: %w", len(h.Objects), len(b), MaxHoldBytes, ErrHoldTooLarge)
	}
	return nil
}
