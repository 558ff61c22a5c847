package nginx

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// redirects has the settings by which an Ingress answers with a Location.
type redirects struct {
	cleartext routing.Cleartext
	appRoot   string
	// url, unless it is "", is the answer to all requests, with the status code.
	url  string
	code uint32
}

var (
	urlFormat     = lazyregexp.New(`^[-\w.~/:,?&=]{1,1000}$`)
	unchecked     = lazyregexp.New(`^[!#-\[\]-~]{1,1000}$`) // printable, without quotation marks and backslashes
	appRootFormat = lazyregexp.New(`^/[-\w.~/:]{0,1000}$`)
	absoluteURL   = regexp.MustCompile(`^(https?|\$scheme)://(\$host|[^/?$]*)(.*)$`)
)

// redirectCodes are the statuses of redirects that Envoy has.
var redirectCodes = []int{301, 302, 303, 307, 308}

func (r *reader) readRedirects() {
	to := &r.redirects
	if r.enabled("ssl-redirect", true) {
		to.cleartext = routing.CleartextRedirectWithTLS
	}
	if r.enabled("force-ssl-redirect", false) {
		to.cleartext = routing.CleartextRedirect
	}
	r.annotation("preserve-trailing-slash") // it is always preserved
	to.appRoot = r.value("app-root", appRootFormat, "")
	r.WWW = r.enabled("from-to-www-redirect", false)

	name, usual, greatest := "temporal-redirect", 302, 307
	if r.annotation(name) == "" {
		name, usual, greatest = "permanent-redirect", 301, 308
	}
	if to.url = r.annotation(name); to.url == "" {
		return
	}
	to.code = uint32(usual)
	if code := r.number(name+"-code", usual); slices.Contains(redirectCodes, code) && code <= greatest {
		to.code = uint32(code)
	} else {
		r.notef(projector.Warning, name+"-code", "%d cannot be used for this redirect, so its status is %d", code, usual)
	}
	target, path := splitURL(to.url)
	hasVariables := strings.Contains(strings.TrimSuffix(path, "$request_uri"), "$")
	switch {
	case r.controller.validates && !urlFormat.MatchString(to.url):
		r.drop(name, skipValidation)
	case !unchecked.MatchString(to.url), hasVariables, target == nil && !strings.HasPrefix(path, "/"):
		r.fault(name, "it is not a URL or a path, with at most $request_uri at its end", "correct it, or use the filter RequestRedirect of an HTTPRoute")
	}
}

// splitURL returns a redirect to the scheme and the host of a URL, and the rest of it. The redirect is nil for a path.
func splitURL(text string) (_ *ir.Redirect, rest string) {
	parts := absoluteURL.FindStringSubmatch(text)
	if parts == nil {
		return nil, text
	}
	return &ir.Redirect{Scheme: strings.TrimPrefix(parts[1], "$scheme"), Host: strings.TrimPrefix(parts[2], "$host")}, parts[3]
}

// fixed returns the redirect of permanent-redirect or temporal-redirect, or nil.
func (to redirects) fixed() *ir.Redirect {
	if to.url == "" {
		return nil
	}
	redirect, path := splitURL(to.url)
	redirect = cmp.Or(redirect, &ir.Redirect{})
	redirect.Code = to.code
	if before, keepsPath := strings.CutSuffix(path, "$request_uri"); keepsPath {
		redirect.Regex = &ir.RegexRewrite{Pattern: "^/", Substitution: before + "/"}
	} else {
		redirect.Path, redirect.StripQuery = "/"+strings.TrimPrefix(path, "/"), true
	}
	return redirect
}

// AppRoot returns the location that redirects "/" to the root of the application. ok is false if there is none.
func (s *Settings) AppRoot() (_ Location, ok bool) {
	return Location{
		Text: strings.Repeat("/", ir.MaxRegexLength), Tier: tierAppRoot, Implied: "app-root", Match: ir.Match{Path: "/+", PathKind: ir.PathRegex},
		redirect: &ir.Redirect{Code: 302, Path: s.redirects.appRoot, StripQuery: true},
	}, s.redirects.appRoot != "" && s.redirects.appRoot != "/"
}

// redirectCode returns the status of the redirects to HTTPS, and of those between hostnames with and without "www.".
func (c *Controller) redirectCode() uint32 {
	if code, _ := strconv.Atoi(c.config["http-redirect-code"]); slices.Contains(redirectCodes, code) {
		return uint32(code)
	}
	return 308
}

// exempts reports whether a path is in one of the ConfigMap's lists of locations. By default they have certificate challenges.
func (c *Controller) exempts(key string, p Path) bool {
	prefixes, isSet := c.config[key]
	if !isSet {
		prefixes = strings.TrimSuffix(projector.ChallengePrefix, "/")
	}
	return slices.ContainsFunc(list(prefixes), func(prefix string) bool { return strings.HasPrefix(p.Text, prefix) })
}

// hsts returns the header that answers over TLS get, if any.
func (c *Controller) hsts() []ir.HeaderValue {
	if !c.enabled("hsts", true) {
		return nil
	}
	value := "max-age=31536000"
	if age := c.config["hsts-max-age"]; digits.MatchString(age) {
		value = "max-age=" + age
	}
	if c.enabled("hsts-include-subdomains", true) {
		value += "; includeSubDomains"
	}
	if c.enabled("hsts-preload", false) {
		value += "; preload"
	}
	return []ir.HeaderValue{{Name: routing.HSTS, Value: value}}
}
