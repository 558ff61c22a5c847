package projector

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ListKey is a field that identifies the elements of a list, alone or with others.
type ListKey struct {
	Field string
	// Usual is a value that is left out of the names of elements, or "".
	Usual string
}

// Elements returns the elements of a list by name: the values of their keys, separated by spaces. pattern is the
// path of the list as in Kind.Lists. Elements with the same name are merged. ok is false if the list has no keys,
// or has other elements than objects. The result shares values with the list.
func (k Kind) Elements(pattern string, list []any) (elements map[string]map[string]any, ok bool) {
	keys := k.Lists[pattern]
	objects, ok := allOf[map[string]any](list)
	if len(keys) == 0 || !ok {
		return nil, false
	}
	named := map[string][]map[string]any{}
	for _, o := range objects {
		var words []string
		for _, key := range keys {
			if value := o[key.Field]; value != nil && value != key.Usual {
				words = append(words, fmt.Sprint(value))
			}
		}
		name := strings.Join(words, " ")
		named[name] = append(named[name], o)
	}
	elements = make(map[string]map[string]any, len(named))
	for name, same := range named {
		elements[name] = merge(same)
	}
	return elements, true
}

// allOf returns the values as a type. ok is false if one of them has another type.
func allOf[T any](values []any) (out []T, ok bool) {
	out = make([]T, len(values))
	for i, v := range values {
		if out[i], ok = v.(T); !ok {
			return nil, false
		}
	}
	return out, true
}

// merge returns the union of objects, such as an Ingress's rules for one host. Lists are concatenated. If other
// values conflict, the first keeps its field, and the later ones get numbered fields: "name #2".
func merge(objects []map[string]any) map[string]any {
	if len(objects) == 1 {
		return objects[0]
	}
	byField := map[string][]any{}
	for _, o := range objects {
		for field, value := range o {
			byField[field] = append(byField[field], value)
		}
	}
	out := map[string]any{}
	for _, field := range slices.Sorted(maps.Keys(byField)) {
		values := byField[field]
		if nested, ok := allOf[map[string]any](values); ok {
			out[field] = merge(nested)
			continue
		}
		if lists, ok := allOf[[]any](values); ok {
			out[field] = slices.Concat(lists...)
			continue
		}
		out[field] = values[0]
		first := encode(values[0])
		for i, value := range values {
			if !bytes.Equal(first, encode(value)) {
				out[fmt.Sprintf("%s #%d", field, i+1)] = value
			}
		}
	}
	return out
}

// keyedList takes the place of a list with keys in a Meaning.
type keyedList struct {
	whole    []any
	keys     []ListKey
	elements map[string]map[string]any
}

// MarshalJSON encodes the list as it was written.
func (l keyedList) MarshalJSON() ([]byte, error) { return json.Marshal(l.whole) }

// withKeyedLists returns an object in which each list with keys is a keyedList. prefix is "", or the pattern of the
// object with a final dot. The argument is not modified.
func (k Kind) withKeyedLists(prefix string, fields map[string]any) map[string]any {
	if !k.hasListsIn(prefix) {
		return fields
	}
	out := maps.Clone(fields)
	for field, value := range fields {
		switch value := value.(type) {
		case map[string]any:
			out[field] = k.withKeyedLists(prefix+field+".", value)
		case []any:
			elements, ok := k.Elements(prefix+field, value)
			if !ok {
				continue
			}
			for name, element := range elements {
				elements[name] = k.withKeyedLists(prefix+field+".*.", element)
			}
			out[field] = keyedList{whole: value, keys: k.Lists[prefix+field], elements: elements}
		}
	}
	return out
}

func (k Kind) hasListsIn(prefix string) bool {
	for pattern := range k.Lists {
		if strings.HasPrefix(pattern, prefix) {
			return true
		}
	}
	return false
}

// changedElements appends the fields that differ between the elements of two lists.
func changedElements(out *[]Field, path string, good, bad keyedList, depth int) {
	removed := map[string][]string{} // names, by content
	for _, name := range slices.Sorted(maps.Keys(good.elements)) {
		if bad.elements[name] == nil {
			content := good.content(name)
			removed[content] = append(removed[content], name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(bad.elements)) {
		at, element := ElementPath(path, name), bad.elements[name]
		if before := good.elements[name]; before != nil {
			changed(out, at, before, element, depth)
			continue
		}
		// If only its keys were changed, they are the bad values, and any other keys are a fix.
		content := bad.content(name)
		if names := removed[content]; len(names) > 0 {
			if fields := changedKeys(at, bad.keys, good.elements[names[0]], element); len(fields) > 0 {
				*out, removed[content] = append(*out, fields...), names[1:]
				continue
			}
		}
		innermost(at, element, func(path string, value any) { *out = append(*out, Field{Path: path, Bad: encode(value)}) })
	}
	for _, names := range removed {
		for _, name := range names {
			innermost(ElementPath(path, name), good.elements[name], func(path string, value any) {
				*out = append(*out, Field{Path: path, Good: encode(value)})
			})
		}
	}
}

// content returns the encoding of an element without its keys.
func (l keyedList) content(name string) string {
	rest := maps.Clone(l.elements[name])
	for _, key := range l.keys {
		delete(rest, key.Field)
	}
	return string(encode(rest))
}

// changedKeys returns the keys to which the bad element gives other values than the good one.
func changedKeys(path string, keys []ListKey, good, bad map[string]any) (out []Field) {
	for _, key := range keys {
		if bad[key.Field] != nil {
			changed(&out, joinPath(path, key.Field), good[key.Field], bad[key.Field], 0)
		}
	}
	return out
}

// innermost yields the fields of an element that was added or removed: the elements of the keyed lists in it, or
// else the element as a whole.
func innermost(path string, element map[string]any, yield func(path string, value any)) {
	if !elementsIn(path, element, yield) {
		yield(path, element)
	}
}

// elementsIn calls innermost for the elements of the keyed lists in a value, and reports whether there were any.
func elementsIn(path string, value any, yield func(path string, value any)) (found bool) {
	if len(path) > MaxPathBytes {
		return false
	}
	switch value := value.(type) {
	case map[string]any:
		for field, v := range value {
			found = elementsIn(joinPath(path, field), v, yield) || found
		}
	case keyedList:
		for name, element := range value.elements {
			innermost(ElementPath(path, name), element, yield)
			found = true
		}
	}
	return found
}

// ElementPath returns the path of a list's element, given its name from Kind.Elements.
func ElementPath(list, name string) string { return list + "[" + keyEscaper.Replace(name) + "]" }
