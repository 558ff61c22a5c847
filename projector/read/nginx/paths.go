package nginx

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// If one path of a hostname is a regular expression or is rewritten, ingress-nginx takes all its paths for expressions that
// ignore case and match the beginning of a path. The longest text is tried first.
//
// Such an expression has no literal beginning by which a team could own it. So a path becomes two locations: one for the
// case as it is written, which the team claims, and an implied one for the rest.
//
//	/app(/|$)(.*)    (?:/app(/|$)(.*)).*     and the same in any case
//	/health, Exact   /health                 and all that begins with /health in any case

// Path is a path of an Ingress as it is written.
type Path struct {
	Text  string // begins with "/"
	Exact bool
}

// Location is a set of requests that a path stands for.
type Location struct {
	Match ir.Match // without a hostname
	// Text and Tier order the locations of a hostname: the longest text is first, then the greatest, then the greatest tier.
	Text, Tier string
	// Implied names a location that is not the path itself, and is "" for the one that is.
	Implied string
	// Yields means that it gets only the requests that no route of any team matches.
	Yields bool

	path     Path
	redirect *ir.Redirect // the answer, whatever the annotations are
	answer   uint32       // the status that stands in for a backend
}

// The values of Location.Tier. Those of other classes are "exact" for Exact, and "" for Prefix.
const (
	tierAppRoot = "root"
	tierExact   = "exact"
	tierWritten = "c"
	tierAnyCase = "b"
	tierSlash   = "a"
)

var targetFormat = lazyregexp.New(`^[-\w.~/:$]{1,1000}$`)

func (r *reader) readPaths() {
	r.useRegex = r.enabled("use-regex", false)
	r.target = r.value("rewrite-target", targetFormat, "")
	if r.target != "" {
		r.prefix = r.value("x-forwarded-prefix", targetFormat, "")
	}
}

// MayUseRegex reports whether annotations can make the paths of a hostname regular expressions.
func MayUseRegex(annotations map[string]string) bool {
	return annotations[Prefix+"use-regex"] != "" || annotations[Prefix+"rewrite-target"] != ""
}

// UsesRegex reports whether a path makes all paths of its hostname regular expressions.
func (s *Settings) UsesRegex(p Path) bool { return s.useRegex || s.rewritten(p) != "" }

// rewritten returns the expression for the requests of a path that are rewritten, or "".
func (s *Settings) rewritten(p Path) string {
	switch {
	case s.target == "":
		return ""
	case s.target != p.Text:
		return p.Text
	case p.Exact || s.useRegex || strings.HasSuffix(p.Text, "/"):
		return ""
	}
	return p.Text + "/" // ingress-nginx has split the prefix in two, and only the first part equals the target
}

// Locations returns the locations of a path. regex says whether the paths of its hostname are regular expressions.
func Locations(p Path, regex bool) ([]Location, error) {
	literal := !strings.ContainsAny(p.Text, `\+*?()|[]{}^$`)
	written := Location{path: p, Text: p.Text, Tier: tierExact, Match: ir.Match{Path: p.Text, PathKind: ir.PathExact}}
	switch {
	case p.Exact:
	case p.Text == "/", regex && strings.HasSuffix(p.Text, "/"):
		written.Tier, written.Match.PathKind = "", ir.PathPrefix
	default:
		written.Text = cmp.Or(strings.TrimRight(p.Text, "/"), "/")
		written.Tier, written.Match = "", ir.Match{Path: written.Text, PathKind: ir.PathElement}
	}
	switch {
	case !regex && strings.ContainsAny(p.Text, "?#"):
		return nil, nil // the path of a request ends before these
	case !regex, literal && strings.HasPrefix(p.Text, projector.ChallengePrefix):
		return withSlashRedirect(written), nil
	case p.Text == "/" && p.Exact:
		return nil, errors.New("as in ingress-nginx, the Exact path / gets no requests beside regular expressions; write /$")
	}

	anyCase := Location{path: p, Text: p.Text, Tier: tierAnyCase, Implied: "any case", Match: ir.Match{Path: p.Text}}
	if !literal || strings.Contains(p.Text, ".") {
		var err error
		if anyCase.Match, _, err = expression(p.Text); err != nil {
			return nil, err
		}
	}
	written.Text, written.Tier = p.Text, cmp.Or(written.Tier, tierWritten)
	if !literal {
		written.Match = anyCase.Match
	}
	anyCase.Match.IgnoreCase = true
	if p.Text == "/" || !literal && !strings.ContainsFunc(p.Text, unicode.IsLetter) {
		return []Location{written}, nil
	}
	return []Location{written, anyCase}, nil
}

// withSlashRedirect returns a location and, if its path ends in a slash, one that redirects the path without it.
func withSlashRedirect(l Location) []Location {
	short, ok := strings.CutSuffix(l.path.Text, "/")
	if !ok || short == "" {
		return []Location{l}
	}
	slash := Location{
		path: l.path, Text: short, Tier: tierSlash, Implied: "without slash", Match: ir.Match{Path: short, PathKind: ir.PathExact},
		redirect: &ir.Redirect{Code: 301, Path: l.path.Text},
	}
	if l.path.Exact { // any path that was written for it comes first
		slash.Text = short[:len(short)-1]
	}
	return []Location{l, slash}
}

// lookahead matches the one construct of PCRE that is common in paths and that Envoy lacks, as in /(?!api|admin)(.*). Its
// alternatives must be plain, since they are compared with the query too.
var lookahead = regexp.MustCompile(`^([-\w/]*)(\(?)\(\?!((?:[-\w/|$]|\\[./])+)\)(.*)$`)

// expression returns the match for a path that is a regular expression, and a pattern with its groups for a whole path.
func expression(text string) (m ir.Match, pattern string, err error) {
	if parts := lookahead.FindStringSubmatch(text); parts != nil {
		before, excluded := parts[1], strings.ReplaceAll(parts[3], "$", `(?:\?.*)?$`)
		unless := ir.StringMatch{Regex: before + "(?:" + excluded + ").*", IgnoreCase: true, Invert: true}
		m.Headers, text = []ir.HeaderMatch{{Name: ":path", Value: unless}}, before+parts[2]+parts[4]
	}
	pattern = "(?:" + text + ").*"
	if match.HasAlternatives(text) { // only the first is anchored
		pattern = ".*?(?:^" + text + ").*"
	}
	// The text is checked by itself too, so that it cannot close the parenthesis around it.
	if err := cmp.Or(ir.CheckRegex(text), ir.CheckRegex("(?i)^"+pattern+"$")); err != nil {
		return m, "", fmt.Errorf("the path cannot be used as an expression in the syntax of RE2: %w", err)
	}
	m.Path, m.PathKind = pattern, ir.PathRegex
	return m, pattern, nil
}

// rewrite returns the rewrite of a path, or the redirect if the target is a URL. Both are nil if the path stays as it is.
func (s *Settings) rewrite(p Path, at Place) (*ir.RegexRewrite, *ir.Redirect, error) {
	from := s.rewritten(p)
	if from == "" {
		return nil, nil, nil
	}
	_, pattern, err := expression(from)
	if err != nil {
		return nil, nil, err
	}
	parsed, _ := ir.ParseRegex(pattern) // it has been checked
	redirect, target := splitURL(s.target)
	target = variable.ReplaceAllStringFunc(at.expand(target, s), func(name string) string {
		switch group := int(name[1] - '0'); {
		case name == "$uri":
			return `\0`
		case group > 9:
			return name
		case group > parsed.MaxCap():
			return ""
		}
		return `\` + name[1:]
	})
	if strings.Contains(target, "$") || redirect != nil && strings.Contains(redirect.Host, "$") {
		return nil, nil, fmt.Errorf("rewrite-target %.100q has a variable that is not supported; use $1 to $9, $uri or $host in its path", s.target)
	}
	rewrite := &ir.RegexRewrite{Pattern: "(?i)^" + pattern + "$", Substitution: cmp.Or(target, "/")}
	if redirect == nil {
		return rewrite, nil, nil
	}
	redirect.Code, redirect.Regex = 302, rewrite
	return nil, redirect, nil
}
