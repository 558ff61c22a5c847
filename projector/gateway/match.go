package gateway

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/ir"
)

// Match is one match of a rule.
type Match struct {
	ir.Match
	// Literal is what all its paths begin with. That of a PathPrefix ends with a slash, which the path itself may lack.
	Literal string
	// Precedence orders matches: the greater comes first.
	Precedence Precedence
}

// Precedence has, in this order: whether the path is exact, the length of its Literal, whether it is a regular
// expression, whether the method is compared or gRPC is required, and the numbers of headers and of query parameters. The specification
// leaves the place of regular expressions open. Here one takes no requests from a longer prefix.
type Precedence [6]int

// Limits of regular expressions, as for a Mapping.
const (
	maxRegexBytes = 16 << 10 // the sum of ir.RegexLength and regexOverhead over the expressions of an object
	regexOverhead = 32
)

// readMatches returns the matches of a rule that are valid. read reads one of them.
func readMatches[T any](r *routeReader, rule string, in []T, read func(field string, in *T) (Match, *fault)) (matches []Match) {
	if f := tooMany(rule+".matches", in); f != nil {
		r.invalid(projector.CodeLimit, f, "the rule is left out")
		return nil
	}
	if len(in) == 0 {
		in = make([]T, 1)
	}
	for i := range in {
		field := fmt.Sprintf("%s.matches[%d]", rule, i)
		m, f := read(field, &in[i])
		if f = cmp.Or(r.unknown.take(field), f); f != nil {
			r.invalid(projector.CodeInvalid, f, "the match is left out")
			continue
		}
		matches = append(matches, m)
	}
	return matches
}

// readMatch reads a match of an HTTPRoute.
func (r *routeReader) readMatch(field string, in *gatewayv1.HTTPRouteMatch) (m Match, f *fault) {
	f = cmp.Or(
		r.readPath(&m, field+".path", valueOr(in.Path, gatewayv1.HTTPPathMatch{})),
		r.readHeaders(&m, field+".headers", in.Headers), r.readQuery(&m, field+".queryParams", in.QueryParams),
	)
	headers, method := len(m.Headers), in.Method
	if method != nil {
		f = cmp.Or(f, checkMethod(field+".method", string(*method)))
		m.Headers = append(m.Headers, ir.HeaderMatch{Name: ":method", Value: ir.StringMatch{Exact: string(*method)}})
	}
	m.Precedence = Precedence{
		oneIf(m.PathKind == ir.PathExact), len(m.Literal), oneIf(m.PathKind == ir.PathRegex), oneIf(method != nil), headers, len(m.Query),
	}
	return m, f
}

func oneIf(is bool) int {
	if is {
		return 1
	}
	return 0
}

func (r *routeReader) readPath(m *Match, field string, in gatewayv1.HTTPPathMatch) *fault {
	path := valueOr(in.Value, "/")
	switch valueOr(in.Type, gatewayv1.PathMatchPathPrefix) {
	case gatewayv1.PathMatchExact:
		m.Path, m.PathKind, m.Literal = path, ir.PathExact, path
	case gatewayv1.PathMatchPathPrefix:
		m.Path, m.PathKind = strings.TrimSuffix(path, "/"), ir.PathElement
		m.Literal = m.Path + "/"
		if m.Path == "" {
			m.Path, m.PathKind = "/", ir.PathPrefix
		}
	case gatewayv1.PathMatchRegularExpression:
		if f := r.checkRegex(field+".value", path); f != nil {
			return f
		}
		m.Path, m.PathKind, m.Literal = path, ir.PathRegex, literalPrefix(path)
		return nil
	default:
		return faultf(field+".type", "must be Exact, PathPrefix or RegularExpression")
	}
	notNormal := strings.Contains(path, "//") || strings.Contains(path+"/", "/./") || strings.Contains(path+"/", "/../")
	if notNormal || strings.Contains(strings.ToLower(path), "%2f") {
		return faultf(field+".value", "%.100q has an empty element, a dot as an element, or an escaped slash", path)
	}
	return checkPath(field+".value", path)
}

// literalPrefix returns what all paths begin with that a regular expression matches as a whole.
func literalPrefix(pattern string) string {
	if strings.HasPrefix(pattern, "^/") {
		pattern = pattern[1:] // the library finds no prefix behind most anchors
	}
	re, err := regexp.Compile(pattern)
	if err != nil {
		return "/"
	}
	literal, _ := re.LiteralPrefix()
	return cmp.Or(literal, "/")
}

// readHeaders reads the conditions on headers. Of several with one name, the first counts.
func (r *routeReader) readHeaders(m *Match, field string, in []gatewayv1.HTTPHeaderMatch) *fault {
	if f := tooMany(field, in); f != nil {
		return f
	}
	for i, h := range in {
		name := strings.ToLower(string(h.Name))
		value, f := r.readValue(fmt.Sprintf("%s[%d]", field, i), name, string(valueOr(h.Type, gatewayv1.HeaderMatchExact)), h.Value)
		if f != nil {
			return f
		}
		if name == "host" {
			name = ":authority"
		}
		m.Headers = appendFirst(m.Headers, name, value)
	}
	return nil
}

// readQuery reads the conditions on query parameters. Of several with one name, the first counts.
func (r *routeReader) readQuery(m *Match, field string, in []gatewayv1.HTTPQueryParamMatch) *fault {
	if f := tooMany(field, in); f != nil {
		return f
	}
	for i, q := range in {
		value, f := r.readValue(fmt.Sprintf("%s[%d]", field, i), string(q.Name), string(valueOr(q.Type, gatewayv1.QueryParamMatchExact)), q.Value)
		if f != nil {
			return f
		}
		m.Query = appendFirst(m.Query, string(q.Name), value)
	}
	return nil
}

func appendFirst(list []ir.HeaderMatch, name string, value ir.StringMatch) []ir.HeaderMatch {
	if slices.ContainsFunc(list, func(h ir.HeaderMatch) bool { return h.Name == name }) {
		return list
	}
	return append(list, ir.HeaderMatch{Name: name, Value: value})
}

// readValue reads a condition on a header or a query parameter.
func (r *routeReader) readValue(field, name, kind, value string) (ir.StringMatch, *fault) {
	if f := cmp.Or(checkToken(field+".name", name), checkValue(field+".value", value)); f != nil {
		return ir.StringMatch{}, f
	}
	switch kind {
	case string(gatewayv1.HeaderMatchExact):
		return ir.StringMatch{Exact: value}, nil
	case string(gatewayv1.HeaderMatchRegularExpression):
		return ir.StringMatch{Regex: value}, r.checkRegex(field+".value", value)
	}
	return ir.StringMatch{}, faultf(field+".type", "must be Exact or RegularExpression")
}

func (r *routeReader) checkRegex(field, pattern string) *fault {
	if f := checkValue(field, pattern); f != nil {
		return f
	}
	r.regexBytes += min(ir.RegexLength(pattern), ir.MaxRegexLength) + regexOverhead
	if r.regexBytes > maxRegexBytes {
		return faultf(field, "the regular expressions of the object are more than %d bytes together, with %d added for each", maxRegexBytes, regexOverhead)
	}
	if err := ir.CheckRegex(pattern); err != nil {
		return faultf(field, "%.100q cannot be used as a regular expression: %v", pattern, err)
	}
	return nil
}

var (
	token     = regexp.MustCompile("^[A-Za-z0-9!#$%&'*+.^_`|~-]+$")
	plainPath = regexp.MustCompile(`^/(?:[-A-Za-z0-9/._~!$&'()*+,;=:@]|%[0-9a-fA-F]{2})*$`)
	methods   = []string{"GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"}
)

func checkToken(field, name string) *fault {
	if len(name) <= 256 && token.MatchString(name) {
		return nil
	}
	return faultf(field, "%.100q is not a valid name", name)
}

func checkValue(field, value string) *fault {
	if value != "" && len(value) <= 4096 && !strings.ContainsFunc(value, unicode.IsControl) {
		return nil
	}
	return faultf(field, "must have 1 to 4096 bytes and no control character")
}

func checkPath(field, path string) *fault {
	if len(path) <= 1024 && plainPath.MatchString(path) {
		return nil
	}
	return faultf(field, "%.100q is not a path of at most 1024 bytes that begins with /", path)
}

func checkMethod(field, method string) *fault {
	if slices.Contains(methods, method) {
		return nil
	}
	return faultf(field, "%.40q is not one of %s", method, strings.Join(methods, ", "))
}
