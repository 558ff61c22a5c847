package ir

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Header values, access logs and local replies are formats: the proxy puts what it
// knows in the place of %NAME%, %NAME(ARGUMENT)% and %NAME(ARGUMENT):LENGTH%, and a
// percent sign in that of %%. An argument may have parentheses in it.
var operator = regexp.MustCompile(`(?s)%(?:%|([A-Z][A-Z0-9_]*)(?:\(.*?\))?(?::[0-9]+)?%)`)

// allowedOperator matches the operators that speak of the request, the response and
// the connection. Others read the proxy's environment, its files, its secrets and its
// host name, or evaluate expressions made of any.
var allowedOperator = regexp.MustCompile(`^(?:` + strings.Join([]string{
	`REQ|RESP|TRAILER|PATH|PROTOCOL|(?:COMMON_|ROUNDTRIP_)?DURATION|LOCAL_REPLY_BODY|QUERY_PARAMS?|REQUESTED_SERVER_NAME`,
	`ROUTE_NAME|VIRTUAL_CLUSTER_NAME|FILTER_CHAIN_NAME|ACCESS_LOG_TYPE|(?:TRACE|SPAN|STREAM|UNIQUE|CONNECTION)_ID`,
	`(?:START|EMIT)_TIME(?:_LOCAL)?|(?:DYNAMIC_|CLUSTER_)?METADATA|FILTER_STATE|CUSTOM_FLAGS`,
	`(?:REQUEST|RESPONSE|BYTES|PACKETS|CONNECTION|DOWNSTREAM|UPSTREAM|GRPC|TLS)_[A-Z0-9_]+`,
}, "|") + `)$`)

// CheckOperators returns an error if a format has an operator that resources may not use.
func CheckOperators(format string) error {
	for _, m := range operator.FindAllStringSubmatch(format, -1) {
		if m[1] != "" && !allowedOperator.MatchString(m[1]) {
			return fmt.Errorf("%.100s does not describe the request, the response or the connection; remove it", m[0])
		}
	}
	return nil
}

// CheckFormat is like CheckOperators, and also returns an error if a percent sign does not begin an
// operator.
func CheckFormat(format string) error {
	rest := operator.ReplaceAllLiteralString(format, "")
	if i := strings.IndexByte(rest, '%'); i >= 0 {
		return fmt.Errorf("%.20q is not a command operator: write %%%% for a percent sign", rest[i:])
	}
	return CheckOperators(format)
}

// A client chooses what operators expand to, and when. These bounds keep one request from taking a shared proxy's memory.
const (
	maxOperators = 32       // in the formats of one field
	maxCopied    = 64 << 10 // bytes; more than the headers of a request have by default
)

// CheckOperatorCount returns an error if n operators are too many for the formats of one field together.
func CheckOperatorCount(n int) error {
	if n > maxOperators {
		return fmt.Errorf("has %d command operators, at most %d; remove some", n, maxOperators)
	}
	return nil
}

// CountOperators returns the number of operators in formats.
func CountOperators(formats ...string) (n int) {
	for _, format := range formats {
		for _, m := range operator.FindAllStringSubmatch(format, -1) {
			if m[1] != "" {
				n++
			}
		}
	}
	return n
}

// copying matches an operator that copies a header or the path, and captures its length.
var copying = regexp.MustCompile(`(?s)^(%(?:REQ|RESP|PATH|QUERY_PARAMS?|(?:REQUEST|RESPONSE)_HEADER)(?:\(.*\))?)(?::([0-9]+))?%$`)

// Bounded returns a function that limits the length of what each of a field's formats copies. Headers that one field
// adds can be copied by the next, which would multiply their size. A field with few operators stays as it is.
func Bounded(formats []string) func(format string) string {
	if CountOperators(formats...) <= 2 {
		return func(format string) string { return format }
	}
	return func(format string) string {
		return operator.ReplaceAllStringFunc(format, func(op string) string {
			m := copying.FindStringSubmatch(op)
			if m == nil {
				return op
			}
			if n, err := strconv.Atoi(m[2]); err == nil && n <= maxCopied {
				return op
			}
			return fmt.Sprintf("%s:%d%%", m[1], maxCopied)
		})
	}
}
