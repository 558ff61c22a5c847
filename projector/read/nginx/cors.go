package nginx

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// cors has the headers that answers to other origins get. They are plain headers, because Envoy's own filter would give any
// origin back where ingress-nginx answers "*", and so let it read answers to requests with credentials.
type cors struct {
	origins string // a regular expression, or "" for all
	headers []ir.HeaderValue
}

var (
	originFormat  = regexp.MustCompile(`^(?:[a-z]+://(?:\*\.)?[-A-Za-z0-9.]+(?::\d+)?|null)$`)
	headersFormat = lazyregexp.New(`^[-\w, ]{1,1000}$`)
	exposedFormat = lazyregexp.New(`^[-\w, *]{1,1000}$`)
	methodsFormat = lazyregexp.New(`^[A-Za-z, ]{1,256}$`)
)

func (r *reader) readCORS() {
	if !r.enabled("enable-cors", false) {
		return
	}
	c, allowed := &cors{}, "*"
	if origins := list(r.annotation("cors-allow-origin")); len(origins) > 0 && !slices.Contains(origins, "*") {
		if c.origins, allowed = r.originPattern(origins), "%REQ(ORIGIN)%"; c.origins == "" {
			return
		}
	}
	add := func(name, value string) {
		if value != "" {
			c.headers = append(c.headers, ir.HeaderValue{Name: "access-control-" + name, Value: value})
		}
	}
	add("allow-origin", allowed)
	if r.enabled("cors-allow-credentials", true) {
		add("allow-credentials", "true")
	}
	add("allow-methods", r.value("cors-allow-methods", methodsFormat, "GET, PUT, POST, DELETE, PATCH, OPTIONS"))
	add("allow-headers", r.value("cors-allow-headers", headersFormat,
		"DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization"))
	add("expose-headers", r.value("cors-expose-headers", exposedFormat, ""))
	add("max-age", strconv.Itoa(r.number("cors-max-age", 1728000)))
	r.cors = c
}

// originPattern returns a regular expression for the valid origins in a list, or "" if there are none.
func (r *reader) originPattern(origins []string) string {
	const name = "cors-allow-origin"
	var patterns []string
	for _, written := range origins {
		origin := strings.TrimSuffix(written, "/")
		if origin != written || !originFormat.MatchString(origin) {
			r.notef(projector.Warning, name, "%.100q is not an origin such as https://example.com. "+
				"ingress-nginx allows all origins if one has a path, and here only those in the list are allowed: correct it", written)
		}
		if originFormat.MatchString(origin) {
			patterns = append(patterns, strings.Replace(regexp.QuoteMeta(origin), `\*`, `[-a-z0-9]+`, 1))
		}
	}
	pattern := strings.Join(patterns, "|")
	if err := ir.CheckRegex("(?i)" + pattern); err != nil {
		r.notef(projector.Warning, name, "the list is too long, so no origin is allowed: use wildcards such as https://*.example.com")
		return ""
	}
	return pattern
}

// routes returns the routes that take the place of one. The first answers preflights, before any protection.
func (c *cors) routes(r ir.Route) []ir.Route {
	allowed := r
	allowed.AddResponseHeaders = slices.Concat(r.AddResponseHeaders, c.headers)
	if c.origins != "" {
		origin := ir.HeaderMatch{Name: "origin", Value: ir.StringMatch{Regex: c.origins, IgnoreCase: true}}
		allowed.Match.Headers = append(slices.Clip(r.Match.Headers), origin)
	}
	preflight := ir.Route{Match: allowed.Match, AddResponseHeaders: allowed.AddResponseHeaders, Action: ir.Action{Direct: &ir.Direct{Status: 204}}}
	preflight.Match.Headers = append(slices.Clip(allowed.Match.Headers), ir.HeaderMatch{Name: ":method", Value: ir.StringMatch{Exact: "OPTIONS"}})
	if c.origins == "" {
		return []ir.Route{preflight, allowed}
	}
	return []ir.Route{preflight, allowed, r}
}
