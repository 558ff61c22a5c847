package match

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Covered returns a prefix such that a match takes every request for its host whose path has it, or "" if there is none.
func Covered(m *ir.Match) string {
	conditional := m.Fraction != nil || m.GRPC || len(m.Headers) > 0 || len(m.Query) > 0
	switch {
	case conditional:
		return ""
	case m.PathKind == ir.PathPrefix:
		return cmp.Or(m.Path, "/")
	case m.PathKind == ir.PathElement:
		return strings.TrimSuffix(m.Path, "/") + "/"
	}
	return ""
}

// Covers reports whether a result of Covered includes all paths that begin with literal.
func Covers(covered, literal string) bool {
	return covered != "" && strings.HasPrefix(literal, covered)
}

// CoversInAnyCase is like Covers, but ignores the case of letters. The prefix "" covers all paths.
func CoversInAnyCase(prefix, literal string) bool {
	return strings.HasPrefix(strings.ToLower(literal), strings.ToLower(prefix))
}

// Prefixes finds among many results of Covered one that covers a path. The zero value is empty.
type Prefixes[T any] struct {
	values  map[string]T
	lengths []int // of the keys, in order
}

// Add adds a prefix with its value, unless it is "" or has one.
func (p *Prefixes[T]) Add(prefix string, value T) {
	if _, has := p.values[prefix]; has || prefix == "" {
		return
	}
	if p.values == nil {
		p.values = map[string]T{}
	}
	p.values[prefix] = value
	if i, found := slices.BinarySearch(p.lengths, len(prefix)); !found {
		p.lengths = slices.Insert(p.lengths, i, len(prefix))
	}
}

// Covering returns the value of the shortest prefix that covers all paths which begin with literal.
func (p *Prefixes[T]) Covering(literal string) (value T, ok bool) {
	for _, n := range p.lengths {
		if n > len(literal) {
			break
		}
		if value, ok = p.values[literal[:n]]; ok {
			break
		}
	}
	return value, ok
}

var (
	// literalOfRegex matches the text before the first operator of an expression. A character before ?, * or { is optional.
	literalOfRegex = regexp.MustCompile(`^(?:\(\?i\))?\^?((?:[-A-Za-z0-9/_~]|\\[-./])*)([?*{]?)`)
	// literalOfPath matches the text before the first character that is unusual in a path.
	literalOfPath = regexp.MustCompile(`^[-A-Za-z0-9/._~]*`)
)

// Intended is like Literal for a path or an expression that is invalid. It returns a clean prefix that covers all paths
// which its author may have meant.
func Intended(text string, kind ir.PathKind) string {
	if kind != ir.PathRegex {
		return path.Clean("/" + literalOfPath.FindString(text))
	}
	if HasAlternatives(text) {
		return "/"
	}
	parts := literalOfRegex.FindStringSubmatch(text)
	literal, lastIsOptional := strings.ReplaceAll(parts[1], `\`, ""), parts[2] != ""
	if lastIsOptional && literal != "" {
		literal = literal[:len(literal)-1]
	}
	return path.Clean("/" + literal)
}

// HasAlternatives reports whether an expression has a | outside parentheses.
func HasAlternatives(pattern string) bool {
	depth := 0
	for _, c := range pattern {
		switch c {
		case '(':
			depth++
		case ')':
			depth--
		case '|':
			if depth <= 0 {
				return true
			}
		}
	}
	return false
}
