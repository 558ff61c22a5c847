package projector

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// Access is what one version of an object protects and opens. One rule compares two versions, for every kind:
// nothing is exposed if all protections stay, no opening is new, and no setting differs. Values are only
// compared for equality, so a protection that changes counts as weakened.
type Access struct {
	// For names the installations that the object is for, as it writes them. A version for other
	// installations keeps no protection, and all its openings are new.
	For         string
	Protections []Protection
	Openings    []Opening
	// Settings has, by field, the values that decide which of the object's own requests pass. They are
	// compared only between two versions that exist.
	Settings map[string]json.RawMessage
}

// Protection is something that keeps requests away.
type Protection struct {
	Field string // such as "spec.config.ip_deny"; an object may have several protections in one field
	Value string
	// Allows lists the exceptions to it. Another version may have fewer.
	Allows []string
	// Loss says what happens without it. The default names the field.
	Loss string
}

// Opening is something that lets requests in.
type Opening struct {
	Effect string // such as "host example.com is served again"
	Value  string // what it is limited to, if Effect does not say that
}

// NoAccess is Kind.Access for objects that neither protect nor open anything.
func NoAccess(*Object) (Access, error) { return Access{}, nil }

// FieldsOf returns the top-level fields of v as JSON, each by its name after a prefix, without those in except.
// It lets an entry list the fields that are harmless, so that a new field counts until it is listed.
func FieldsOf(prefix string, v any, except ...string) map[string]json.RawMessage {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(encode(v), &all); err != nil {
		panic(fmt.Sprintf("a %T has no fields: %v", v, err))
	}
	out := map[string]json.RawMessage{}
	for name, value := range all {
		if !slices.Contains(except, name) && string(value) != "null" {
			out[prefix+name] = value
		}
	}
	return out
}

// Exposed says what may become reachable if an object is served in the version then instead of now. Nil
// stands for an absent object, and the two are not both nil. ignored means that the version now has no effect
// on this installation. labels has the keys of the labels by which objects are selected.
func (t Kinds) Exposed(now, then *Object, ignored bool, labels []string) []string {
	kind := t.Of(cmp.Or(now, then).Key)
	if kind.Access == nil {
		if kind.Current {
			return nil
		}
		return []string{"any change of this kind of object may remove a protection"}
	}
	is, err := accessOf(kind, now)
	if err != nil {
		return []string{"the version that it replaces cannot be read, and may protect something"}
	}
	will, err := accessOf(kind, then)
	if err != nil {
		return []string{"the version that it returns to cannot be read, and may lack a protection"}
	}
	moves := now != nil && then != nil && is.For != will.For
	var out []string
	switch {
	case ignored && !moves && now != nil:
		return nil
	case ignored:
		out = opened(Access{}, will)
	case moves:
		out = append(lost(is, Access{}), opened(Access{}, will)...)
	default:
		out = append(lost(is, will), opened(is, will)...)
		if now != nil && then != nil {
			out = append(out, differing(is.Settings, will.Settings)...)
			out = append(out, t.relabelled(now, then, labels)...)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func accessOf(kind Kind, o *Object) (Access, error) {
	if o == nil {
		return Access{}, nil
	}
	return decodeSafely(kind.Access, o, Access{})
}

// lost describes the protections that do not stay as they are.
func lost(is, will Access) (out []string) {
	type identity struct{ field, value string }
	stay := map[identity]Protection{}
	for _, p := range will.Protections {
		stay[identity{p.Field, p.Value}] = p
	}
	for _, p := range is.Protections {
		if next, ok := stay[identity{p.Field, p.Value}]; !ok || !subset(next.Allows, p.Allows) {
			out = append(out, cmp.Or(p.Loss, "a protection is removed or changed ("+p.Field+")"))
		}
	}
	return out
}

func subset(some, all []string) bool {
	all = slices.Sorted(slices.Values(all))
	return !slices.ContainsFunc(some, func(s string) bool {
		_, found := slices.BinarySearch(all, s)
		return !found
	})
}

// opened describes the openings that are new.
func opened(is, will Access) (out []string) {
	open := map[Opening]bool{}
	for _, o := range is.Openings {
		open[o] = true
	}
	for _, o := range will.Openings {
		if !open[o] {
			out = append(out, o.Effect)
		}
	}
	return out
}

// differing describes the settings that differ.
func differing(is, will map[string]json.RawMessage) (out []string) {
	for _, field := range slices.Concat(slices.Collect(maps.Keys(is)), slices.Collect(maps.Keys(will))) {
		if !bytes.Equal(is[field], will[field]) {
			out = append(out, MayLetIn(field))
		}
	}
	return out
}

// MayLetIn describes a change of a field whose effect is not known to be harmless.
func MayLetIn(field string) string { return "other requests may be let in (" + field + ")" }

// relabelled describes a change of the labels by which other objects, with protections of their own, select one.
func (t Kinds) relabelled(now, then *Object, labels []string) []string {
	const field = "metadata.labels"
	is, errNow := t.MeaningOf(now, labels)
	will, errThen := t.MeaningOf(then, labels)
	if errNow == nil && errThen == nil && bytes.Equal(is.At(field), will.At(field)) {
		return nil
	}
	return []string{"other objects select it, whose protections may differ (" + field + ")"}
}
