package tenancy

import (
	"cmp"
	"regexp"
	"regexp/syntax"
	"strings"

	"github.com/chancery-dev/chancery/projector/ir"
)

// matchesBelow reports whether a route without a regular expression matches some path that begins
// with prefix.
func (r *Route) matchesBelow(prefix string) bool {
	path := cmp.Or(r.Whole, r.Path)
	if r.Whole != "" { // it ignores case
		path, prefix = strings.ToLower(path), strings.ToLower(prefix)
	}
	switch {
	case strings.HasPrefix(path, prefix):
		return true
	case r.Kind == ir.PathExact:
		return false
	case r.Kind == ir.PathElement:
		return strings.HasPrefix(prefix, path+"/")
	}
	return strings.HasPrefix(prefix, path)
}

// isPrefix reports whether a regular expression matches the paths that begin with literal, and no
// others, as "/api/.*" does. It need not match the literal itself.
func isPrefix(expression, literal string) bool {
	expression = strings.TrimSuffix(strings.TrimPrefix(expression, "^"), "$")
	for _, anything := range []string{".*", "(.*)", ".+", "(.+)"} {
		if begin, ok := strings.CutSuffix(expression, anything); ok {
			return begin == regexp.QuoteMeta(literal) || begin == "/"
		}
	}
	return false
}

// program compiles a regular expression. The program of an invalid one matches nothing.
func program(expression string) *syntax.Prog {
	if re, err := ir.ParseRegex(expression); err == nil {
		if p, err := syntax.Compile(re.Simplify()); err == nil {
			return p
		}
	}
	return &syntax.Prog{Inst: []syntax.Inst{{Op: syntax.InstFail}}}
}

// acceptsBelow reports whether a program can match a whole path that begins with prefix. It runs the
// automaton over the prefix and looks whether a state is left. Assertions such as \b count as true.
func acceptsBelow(p *syntax.Prog, prefix string) bool {
	states := reachable(p, []uint32{uint32(p.Start)})
	for _, c := range prefix {
		var next []uint32
		for _, inst := range states {
			if inst.Op != syntax.InstMatch && inst.MatchRune(c) {
				next = append(next, inst.Out)
			}
		}
		if len(next) == 0 {
			return false
		}
		states = reachable(p, next)
	}
	return len(states) > 0
}

// reachable returns the instructions that read a character or end a match, and that can be reached
// from some instructions without reading one.
func reachable(p *syntax.Prog, from []uint32) (states []*syntax.Inst) {
	seen := make([]bool, len(p.Inst))
	for len(from) > 0 {
		at := from[len(from)-1]
		from = from[:len(from)-1]
		if seen[at] {
			continue
		}
		seen[at] = true
		switch inst := &p.Inst[at]; inst.Op {
		case syntax.InstFail:
		case syntax.InstAlt, syntax.InstAltMatch:
			from = append(from, inst.Out, inst.Arg)
		case syntax.InstCapture, syntax.InstEmptyWidth, syntax.InstNop:
			from = append(from, inst.Out)
		default:
			states = append(states, inst)
		}
	}
	return states
}
