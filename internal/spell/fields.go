package spell

import (
	"errors"
	"reflect"
	"strings"

	strictjson "sigs.k8s.io/json"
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

// UnknownField is a field that a type does not have.
type UnknownField struct {
	Path  string // such as rules[2].filtres
	Aside string // see FieldAside
}

// UnknownFields returns up to 100 fields of a JSON document that T does not have. It returns none if the document
// cannot be decoded for another reason.
func UnknownFields[T any](document []byte) (out []UnknownField) {
	problems, _ := strictjson.UnmarshalStrict(document, new(T), strictjson.DisallowUnknownFields) // the caller reports other errors
	for _, p := range problems {
		if field, ok := errors.AsType[strictjson.FieldError](p); ok {
			out = append(out, UnknownField{field.FieldPath(), FieldAside(reflect.TypeFor[T](), field.FieldPath())})
		}
	}
	return out
}
