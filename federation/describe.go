package federation

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Describe returns what a decision says, in a few words, or "" if this build does not know decisions
// with that name.
func Describe(name string, body json.RawMessage) (string, error) {
	if k := kindOf(name); k != nil {
		return k.describe(body)
	}
	return "", nil
}

func describeStream(d ledger.StreamBegunData) string {
	return fmt.Sprintf("stream %s begins at %d", d.Incarnation, d.BaseSize)
}

func describeTerm(d ledger.TermBegunData) string { return fmt.Sprintf("term %d begins", d.Term) }

func describeTarget(d projector.Target) string {
	if len(d.Rings) == 0 {
		return fmt.Sprintf("all edges serve r%d (%s), generation %d", d.Revision, d.Why, d.Generation)
	}
	var rings []string
	for _, r := range d.Rings {
		rings = append(rings, fmt.Sprintf("ring %s serves r%d", r.Name, r.Revision))
	}
	return fmt.Sprintf("%s, other edges r%d, generation %d", strings.Join(rings, ", "), d.Revision, d.Generation)
}

func describeDeletions(d projector.DeletionApproval) string {
	if len(d.Objects) > 0 {
		return "the deletion of " + SomeOf(d.Objects)
	}
	return fmt.Sprintf("all deletions of %s up to position %d", d.Cluster, d.Position)
}

func (s Settings) describe() string { return "settings " + s.Digest().Short() }

func (r RevisionData) describe() string {
	out := fmt.Sprintf("r%d is %s: %s, %s, from position %d",
		r.Revision, r.Fingerprint.Short(), Count(r.Routes, "route"), Count(r.Listeners, "listener"), r.Position)
	if r.Ring != "" {
		out += ", for ring " + r.Ring
	}
	return out
}

func (c OverridesChunk) describe() string {
	return Count(len(c.Overrides), "override") + " of the next revision"
}

func (v Validation) describe() string {
	switch {
	case !v.OK:
		return fmt.Sprintf("r%d refused: %s", v.Revision, v.Message)
	case v.Validator == "":
		return fmt.Sprintf("r%d not validated", v.Revision)
	}
	return fmt.Sprintf("r%d taken by Envoy %s", v.Revision, v.Validator)
}

func (r RingResult) describe() string {
	if r.Result == ResultNacked {
		return fmt.Sprintf("r%d refused by %s: %s", r.Revision, r.Node, r.Message)
	}
	return fmt.Sprintf("r%d %s by %s", r.Revision, r.Result, Count(r.Envoys, "Envoy"))
}

func (h Hold) describe() string {
	until := ""
	if !h.Until.IsZero() {
		until = fmt.Sprintf(", until %s UTC", h.Until.UTC().Format(time.DateTime))
	}
	switch h.Kind {
	case ObjectHold:
		point := fmt.Sprintf("r%d", h.Revision)
		if h.Revision == 0 {
			point = fmt.Sprintf("position %d", h.Position)
		}
		if h.From != h.Revision {
			point += fmt.Sprintf(" (was r%d)", h.From)
		}
		return fmt.Sprintf("%s: hold of %s as of %s%s", h.ID, SomeOf(heldKeys(h.Objects)), point, until)
	case Freeze:
		return fmt.Sprintf("%s: freeze of %s%s", h.ID, h.Scope, until)
	default:
		return fmt.Sprintf("%s: %s of fleet %s to r%d (was r%d)%s", h.ID, h.Kind, h.Fleet, h.Revision, h.From, until)
	}
}

func (r Release) describe() string {
	of := r.ID
	if len(r.Objects) > 0 {
		of += " on " + SomeOf(r.Objects)
	}
	switch r.Cause {
	case ByEdit:
		return fmt.Sprintf("%s ended: edited, and r%d serves the new version", of, r.Revision)
	case BySource:
		return of + " ended: the source is equivalent to the served version"
	case ByGate:
		return of + " ended: a newer version failed a gate too"
	case ByAcquittal:
		return of + " ended: Envoys went on crashing without its changes"
	case ByUntil:
		return of + " ended: it expired"
	default:
		return of + " released"
	}
}

func (e Extend) describe() string {
	if e.Until.IsZero() {
		return e.ID + " no longer expires"
	}
	return fmt.Sprintf("%s ends at %s UTC", e.ID, e.Until.UTC().Format(time.DateTime))
}

func (r Reach) describe() string {
	return fmt.Sprintf("%s holds the same change in other objects: %s", r.ID, SomeOf(heldKeys(r.Objects)))
}

func (l EdgeLog) describe() string {
	return fmt.Sprintf("edge %s has %s in its log, %d of them new, digest %s", l.Edge, Count(int(l.Entries), "line"), len(l.Newest), l.Digest.Short())
}

// Extent returns which records are lost, in a few words.
func (l Lost) Extent() string {
	return fmt.Sprintf("the history after position %d (at least %d records)", l.After, l.Last()-l.After)
}

func (l Lost) describe() string {
	return fmt.Sprintf("%s is lost: edge %s serves r%d from before the loss, in generation %d", l.Extent(), l.Edge, l.Revision, l.Generation)
}

func (c Resumption) describe() string {
	return "snapshot " + c.Fingerprint.Short() + " let through, despite the records that the ledger lost"
}

func heldKeys(os []HeldObject) []ledger.ObjectKey {
	out := make([]ledger.ObjectKey, len(os))
	for i, o := range os {
		out[i] = o.Object
	}
	return out
}

// SomeOf names the first few of the objects.
func SomeOf(keys []ledger.ObjectKey) string { return someOf(keys, 3) }

// SomeFleets lists the first few of the fleets.
func SomeFleets(names []ledger.FleetName) string { return someOf(names, 10) }

func someOf[T any](all []T, few int) string {
	var names []string
	for _, x := range all[:min(len(all), few)] {
		names = append(names, fmt.Sprint(x))
	}
	if len(all) > few {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), len(all)-few)
	}
	return strings.Join(names, ", ")
}

// Count formats a number of things, whose plural ends with an s.
func Count(n int, one string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %ss", n, one)
}
