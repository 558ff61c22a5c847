package dir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"github.com/chancery-dev/chancery/api/manifest"
	"github.com/chancery-dev/chancery/collector"
)

// MaxFileBytes is the maximum size of a file.
const MaxFileBytes = manifest.MaxBytes

// ID identifies an object within a directory.
type ID struct{ Group, Kind, Namespace, Name string }

// Object is an object in a file. It is immutable.
type Object struct {
	ID ID
	// Raw is the object decoded from JSON, with numbers as json.Number. Only Read and Parse set it: it is
	// several times as large as the object, and a watch keeps its objects.
	Raw map[string]any
	// JSON is the encoded object. Only Watch sets it.
	JSON     []byte
	Where    string // path of the file relative to the directory, with slashes
	Document int    // number of the document in the file, from 1
	Owner    string // name of the user who owns the file, or "" if unknown

	normal *collector.Object // what Source made of it
}

// problem is what is wrong with one document.
type problem struct {
	document int // 0 for the whole file
	text     string
	// The object that the document is about, as far as that can be told; without a name it may be any.
	namespace, name string
}

// filter selects the objects of a directory.
type filter struct {
	// object reports whether an object is wanted, or what is wrong with it. It may change the object.
	object func(*Object) (wanted bool, err error)
	// kind, if not nil, reports whether any object of a kind can be wanted.
	kind func(string) bool
}

// minSkipBytes is the size from which a document is searched for wanted kinds before it is parsed.
const minSkipBytes = 64 << 10

// skips reports whether a YAML document is large, and is an object of a kind that is not wanted. Parsing
// it would allocate more than ten times its size.
func (f filter) skips(text []byte) bool {
	if f.kind == nil || len(text) < minSkipBytes {
		return false
	}
	if bytes.ContainsAny(text, `\!`) {
		return false // escapes and tags can spell a kind in other ways
	}
	hasKind := false // without one, it may be the truncated beginning of a wanted object
	for word := range bytes.FieldsFuncSeq(text, func(r rune) bool { return !unicode.IsLetter(r) }) {
		if len(word) > collector.MaxNameBytes {
			continue
		}
		if f.kind(string(word)) {
			return false
		}
		hasKind = hasKind || string(word) == "kind"
	}
	return hasKind && bytes.Contains(text, []byte("metadata"))
}

// parse reads a file's content. Problems are in document order.
func parse(where, owner string, content []byte, keep filter) (objects []*Object, problems []problem) {
	if len(content) > MaxFileBytes {
		return nil, []problem{{text: fmt.Sprintf("larger than %d bytes; split it", MaxFileBytes)}}
	}
	seen := map[ID]int{}
	document := 0
	add := func(raw map[string]any) {
		o := &Object{Raw: raw, Where: where, Document: document, Owner: owner}
		gk, namespace, name, err := collector.Identity(raw)
		if err != nil {
			if gk == (collector.GroupKind{}) || ours(gk.Group) {
				problems = append(problems, problem{document: document, text: err.Error()})
			}
			return
		}
		o.ID = ID{gk.Group, gk.Kind, namespace, name}
		wanted, err := keep.object(o)
		switch first, twice := seen[o.ID]; {
		case err != nil:
			problems = append(problems, problem{document, err.Error(), namespace, name})
		case !wanted:
		case twice:
			problems = append(problems, problem{document, fmt.Sprintf("%s %s/%s is also in document %d, and that one is used; remove one", gk, namespace, name, first), namespace, name})
		default:
			seen[o.ID] = document
			objects = append(objects, o)
		}
	}
	each := func(value any) {
		if err := eachObject(value, 0, add); err != nil {
			problems = append(problems, problem{document: document, text: err.Error()})
		}
	}
	if strings.HasSuffix(where, ".json") {
		d := json.NewDecoder(bytes.NewReader(content))
		for {
			document++
			value, err := manifest.JSON(d)
			if errors.Is(err, io.EOF) {
				return objects, problems
			}
			if err != nil {
				return objects, append(problems, problem{document: document, text: "is not JSON: " + oneLine(err.Error())})
			}
			each(value)
		}
	}
	for _, d := range manifest.Documents(content) {
		document++
		if keep.skips(d.Text) {
			continue
		}
		value, err := d.Value()
		if err != nil {
			problems = append(problems, problem{document: document, text: err.Error()})
			continue
		}
		each(value)
	}
	return objects, problems
}

// ours reports whether a malformed object of the group is worth a finding.
func ours(group string) bool {
	collected := slices.ContainsFunc(collector.Kinds(), func(gk collector.GroupKind) bool { return gk.Group == group })
	return collected || group == "discovery.k8s.io" || strings.Contains(group, "ambassador")
}

// eachObject calls add for an object, or for each one of a List.
func eachObject(value any, depth int, add func(map[string]any)) error {
	if value == nil {
		return nil
	}
	obj, ok := value.(map[string]any)
	if !ok {
		return errors.New("is not an object; a document is a map with apiVersion, kind and metadata")
	}
	kind, _ := obj["kind"].(string)
	items, isList := obj["items"].([]any)
	if !isList || !strings.HasSuffix(kind, "List") {
		if kind == "List" && obj["items"] != nil {
			return errors.New("is a List whose items are not a list")
		}
		add(obj)
		return nil
	}
	if depth > 4 {
		return errors.New("has Lists that are nested too deeply")
	}
	for _, it := range items {
		if err := eachObject(it, depth+1, add); err != nil {
			return err
		}
	}
	return nil
}

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }
