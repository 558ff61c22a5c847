package query

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Bounds on the objects of a hold: when it alone is asked for, and in a list of holds.
const (
	maxHeldListed = 1000
	maxNamed      = 3
)

// Holds lists a fleet's active holds. It leaves out one whose objects are all deleted, which needs nobody's attention: it
// holds nothing unless the bad change returns, and ends after federation.GoneFor.
func Holds(in hub.Inside) []httpapi.Hold {
	out := []httpapi.Hold{}
	exists := func(o decision.HeldObject) bool { return in.Objects.Served(o.Object) != nil }
	for _, h := range in.Fleet.Holds {
		v := Hold(in, h)
		deleted := len(h.Objects) > 0 && !slices.ContainsFunc(h.Objects, exists)
		if !deleted || v.Held > 0 || h.Declared != nil {
			out = append(out, v)
		}
	}
	return out
}

// Hold converts a hold for the API.
func Hold(in hub.Inside, h *federation.ActiveHold) httpapi.Hold {
	v := httpapi.Hold{
		ID: h.ID, Kind: string(h.Kind), Fleet: string(h.Fleet), Revision: h.Revision, From: h.From, ToPosition: uint64(h.Hold.Position),
		Cluster: string(h.Scope.Cluster), Namespace: h.Scope.Namespace, Position: uint64(h.Position), At: h.At, By: h.By.Name, BySource: h.By.Source,
		Reason: h.Reason, Until: h.Until, Ends: HowItEnds(in, h), Next: ReleaseOf(h), Count: len(h.Objects) + len(h.Released),
	}
	if !h.Fingerprint.IsZero() && h.Kind == decision.Pin {
		v.Fingerprint = h.Fingerprint.String()
	}
	if h.Kind == decision.Freeze && v.ToPosition == 0 {
		v.ToPosition = v.Position
	}
	if h.Declared != nil {
		v.Declared = h.Declared.Object.String()
	}
	seen := map[ledger.ObjectKey]bool{}
	for _, o := range h.Objects {
		if id := projector.WithoutCluster(o.Object); !seen[id] && len(v.Named) < maxNamed {
			seen[id], v.Named = true, append(v.Named, o.Object.String())
		}
	}
	v.Held, v.Trial = in.HeldVersions.Count(h.ID)
	return v
}

// HowItEnds says how a hold ends if nobody releases it, or returns "".
func HowItEnds(in hub.Inside, h *federation.ActiveHold) string {
	var ways []string
	if h.Kind == decision.ObjectHold {
		ways = append(ways, "It ends by itself for each object whose source is fixed.")
	}
	if !h.Until.IsZero() {
		ways = append(ways, "It ends at "+h.Until.UTC().Format(time.DateTime)+" UTC.")
	}
	if h.Declared != nil {
		k := h.Declared.Object
		how := "deleted in " + string(k.Cluster)
		if in.Objects.Shared(k) {
			how = "deleted in all clusters"
		} else if dir, ok := strings.CutPrefix(in.State.Clusters[k.Cluster].Source, "dir:"); ok {
			how = "taken out of the files in " + dir
		}
		ways = append(ways, fmt.Sprintf("It ends when the Hold %s/%s is %s.", k.Namespace, k.Name, how))
	}
	return strings.Join(ways, " ")
}

// ReleaseOf returns the action that ends a hold.
func ReleaseOf(h *federation.ActiveHold) *httpapi.Action {
	a := &httpapi.Action{Do: httpapi.DoReleaseHold, ID: h.ID, Fleet: string(h.Fleet)}
	if h.Kind == decision.Freeze {
		a.Do = httpapi.DoUnfreeze
	}
	return a
}

// AddHeldObjects lists the objects of a hold: of an object hold all, of a freeze those
// whose newer versions wait.
func AddHeldObjects(in hub.Inside, h *federation.ActiveHold, v *httpapi.Hold) {
	add := func(o httpapi.HeldObject) {
		if len(v.Objects) == maxHeldListed {
			v.More++
			return
		}
		v.Objects = append(v.Objects, o)
	}
	for _, o := range h.Objects {
		x := httpapi.HeldObject{Object: o.Object.String(), What: string(o.What), State: "same", ServingPosition: uint64(o.Good.Position)}
		if !o.Good.Digest.IsZero() {
			x.Serving = o.Good.Digest.String()
		}
		if in.HeldVersions.Trial(o.Object) != "" {
			x.State = "trial"
		}
		if held, ok := in.HeldVersions.Held(o.Object); ok {
			x.State, x.Refused = "held", held.Refused
			if held.By != h.ID {
				x.Instead = held.By
			}
		}
		x.Fields = FieldChanges(o.Fields)
		add(x)
	}
	for _, k := range slices.SortedFunc(maps.Keys(h.Released), ledger.ObjectKey.Compare) {
		add(httpapi.HeldObject{Object: k.String(), State: "ended", Cause: string(h.Released[k])})
	}
	if h.Kind != decision.Freeze {
		return
	}
	for _, k := range heldKeysOf(in) {
		held, ok := in.HeldVersions.Held(k)
		if !ok || held.By != h.ID {
			continue
		}
		x := httpapi.HeldObject{Object: k.String(), State: "held"}
		if held.Object != nil {
			x.Serving, x.ServingPosition = held.Object.Digest.String(), uint64(held.Object.Position)
		}
		add(x)
	}
}

// heldKeysOf returns, sorted, the objects of which a hold or a freeze serves another version than the source's.
func heldKeysOf(in hub.Inside) []ledger.ObjectKey {
	var out []ledger.ObjectKey
	for k := range in.HeldVersions.All() {
		out = append(out, k)
	}
	slices.SortFunc(out, ledger.ObjectKey.Compare)
	return out
}

// holdsAnything reports whether a hold makes the compiled or served configuration differ from the source.
func holdsAnything(in hub.Inside) bool {
	if in.Fleet.Pinned() != nil {
		return true
	}
	for range in.HeldVersions.All() {
		return true
	}
	return false
}

// ObjectHold returns the hold on an object, or nil if there is none.
func ObjectHold(in hub.Inside, k ledger.ObjectKey) *httpapi.ObjectHold {
	held, ok := in.HeldVersions.Held(k)
	id := held.By
	if !ok {
		id = in.HeldVersions.Trial(k)
	}
	h := in.Fleet.Hold(id)
	if h == nil {
		return nil
	}
	return &httpapi.ObjectHold{
		ID: h.ID, Kind: string(h.Kind), By: h.By.Name, BySource: h.By.Source, At: h.At, Reason: h.Reason,
		Trial: !ok, Refused: held.Refused, Ends: HowItEnds(in, h), Next: ReleaseOf(h),
	}
}

// FieldChanges converts the fields of a hold for the API.
func FieldChanges(fields []decision.HeldField) (out []httpapi.FieldChange) {
	for _, f := range fields {
		c := httpapi.FieldChange{Path: f.Path, Bad: f.Bad}
		if !f.Digest.IsZero() {
			c.BadDigest = f.Digest.String()
		}
		out = append(out, c)
	}
	return out
}
