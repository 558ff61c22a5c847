// Package message has messages as data: a code with typed arguments.
//
// Whoever makes a message says what each argument is, and whose it is. Redact then removes what a reader may not see, and
// String makes the words last. So no code has to parse a sentence, and rewording one cannot reveal anything. The package
// is pure.
package message

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
)

// Message is something to tell a person.
type Message struct {
	Code      Code       `json:"code" doc:"which message it is"`
	Arguments []Argument `json:"arguments,omitempty" doc:"what the words for the code are filled in with"`
}

// New returns a message. codes.go says which arguments each code has.
func New(code Code, arguments ...Argument) Message { return Message{code, arguments} }

// Argument is a variable part of a message.
type Argument struct {
	Type  Type     `json:"type" enum:"object,hostname,count,action,value,word,hidden" doc:"what kind of thing it is"`
	Text  string   `json:"text,omitempty" doc:"its value, unless it is a count or hidden"`
	Count int      `json:"count,omitempty" doc:"the value of a count"`
	Of    []string `json:"of,omitempty" doc:"keys of the objects whose content it reveals"`
	On    string   `json:"on,omitempty" doc:"a hostname that it reveals"`
}

// Type is the type of an argument.
type Type string

// The types. Each but the last has a function that makes its arguments.
const (
	ObjectType   Type = "object"
	HostnameType Type = "hostname"
	CountType    Type = "count"
	ActionType   Type = "action"
	ValueType    Type = "value"
	WordType     Type = "word"
	HiddenType   Type = "hidden"
)

// Object returns an argument that names an object.
func Object(k ledger.ObjectKey) Argument {
	return Argument{Type: ObjectType, Text: k.String(), Of: keys(k)}
}

// Hostname returns an argument for a hostname, which may have a wildcard.
func Hostname(name string) Argument { return Argument{Type: HostnameType, Text: name} }

// Count returns an argument for a number, which may follow from some objects.
func Count(n int, of ...ledger.ObjectKey) Argument {
	return Argument{Type: CountType, Count: n, Of: keys(of...)}
}

// Action returns an argument for a command that the reader can run. on is a hostname that it has, or "".
func Action(command, on string, of ...ledger.ObjectKey) Argument {
	return Argument{Type: ActionType, Text: command, On: on, Of: keys(of...)}
}

// Value returns an argument for something that is written in some objects, such as a path. A zero key stands for an
// object that is not known, which only those may see who may see all.
func Value(text string, of ...ledger.ObjectKey) Argument {
	return Argument{Type: ValueType, Text: text, Of: keys(of...)}
}

// Word returns an argument from Chancery's own vocabulary, which everybody may see.
func Word(text string) Argument { return Argument{Type: WordType, Text: text} }

func keys(objects ...ledger.ObjectKey) (out []string) {
	for _, k := range objects {
		out = append(out, k.String())
	}
	return out
}

// Viewer is a reader who may not see everything.
type Viewer interface {
	// MaySee reports whether the reader may see the object with a key. The key may be malformed.
	MaySee(key string) bool
	// Hostname returns a hostname if the reader may see it, and otherwise a wildcard that covers it.
	Hostname(name string) string
}

// Redact returns the message without what a viewer may not see. A nil viewer may see everything.
func (m Message) Redact(v Viewer) Message {
	if v == nil {
		return m
	}
	m.Arguments = slices.Clone(m.Arguments)
	for i, a := range m.Arguments {
		switch {
		case slices.ContainsFunc(a.Of, func(key string) bool { return !v.MaySee(key) }), a.On != "" && v.Hostname(a.On) != a.On:
			m.Arguments[i] = Argument{Type: HiddenType}
		case a.Type == HostnameType:
			m.Arguments[i].Text = v.Hostname(a.Text)
		}
	}
	return m
}

// Redacted reports whether an argument is hidden.
func (m Message) Redacted() bool {
	return slices.ContainsFunc(m.Arguments, func(a Argument) bool { return a.Type == HiddenType })
}

// Elsewhere stands for what the reader may not see.
const Elsewhere = "[outside your namespaces]"

// placeholder matches {N}, which stands for the Nth argument, and {N|NOUN}, which counts something.
var placeholder = regexp.MustCompile(`\{(\d)(?:\|([^}]+))?\}`)

// String returns the words of the message. For a code of a newer version, it returns the code and the arguments.
func (m Message) String() string {
	text, known := texts[m.Code]
	if !known {
		words := []string{string(m.Code)}
		for _, a := range m.Arguments {
			words = append(words, a.String())
		}
		return strings.Join(words, " ")
	}
	return placeholder.ReplaceAllStringFunc(text, func(found string) string {
		parts := placeholder.FindStringSubmatch(found)
		i, noun := int(parts[1][0]-'0'), parts[2]
		switch {
		case i >= len(m.Arguments):
			return "?"
		case noun == "":
			return m.Arguments[i].String()
		case m.Arguments[i].Count == 1:
			return "1 " + noun
		}
		return m.Arguments[i].String() + " " + noun + "s"
	})
}

// String returns the words for an argument.
func (a Argument) String() string {
	switch k, err := ledger.ParseObjectKey(a.Text); {
	case a.Type == HiddenType:
		return Elsewhere
	case a.Type == CountType:
		return strconv.Itoa(a.Count)
	case a.Type == ObjectType && err == nil:
		return k.Kind + " " + strings.TrimPrefix(k.Namespace+"/"+k.Name, "/")
	}
	return a.Text
}
