package spell

import (
	"reflect"
	"strings"
)

// Aside returns " (did you mean WORD?)" with the nearest of the words, or "" if none is near.
func Aside(word string, words []string) string {
	if near := Nearest(word, words); near != "" {
		return " (did you mean " + near + "?)"
	}
	return ""
}

// FieldAside is Aside for the path of an unknown field in JSON that is decoded into a type, such as rules[2].filtres.
// It suggests one of the fields that the type has in that place.
func FieldAside(t reflect.Type, path string) string {
	name, rest, nested := strings.Cut(path, ".")
	name, _, _ = strings.Cut(name, "[")
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return ""
	}
	var names []string
	for _, f := range reflect.VisibleFields(t) {
		known, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case known == "" || known == "-":
		case nested && known == name:
			return FieldAside(f.Type, rest)
		default:
			names = append(names, known)
		}
	}
	return Aside(name, names)
}
