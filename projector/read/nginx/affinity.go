package nginx

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

var (
	affinityFormat = regexp.MustCompile(`^cookie$`)
	sameSiteFormat = regexp.MustCompile(`^(?i:none|lax|strict)$`)
	cookiePath     = lazyregexp.New(`^/[-\w.~/:]{0,512}$`)
	hashFormat     = lazyregexp.New(`^[-\w.${}]{1,256}$`)
)

func (r *reader) readAffinity() {
	if r.value("affinity", affinityFormat, "") == "" {
		r.readHash()
	} else {
		r.hash = []ir.Hash{{Cookie: r.readCookie()}}
	}
	r.Backend.Sticky = len(r.hash) > 0
}

func (r *reader) readCookie() *ir.HashCookie {
	if r.annotation("affinity-mode") == "persistent" {
		r.notef(projector.Warning, "affinity-mode", "sessions are kept as in the mode balanced, so some move when pods are added")
	}
	seconds := cmp.Or(r.number("session-cookie-max-age", 0), r.number("session-cookie-expires", 0))
	c := &ir.HashCookie{
		Name: r.value("session-cookie-name", plainName, "INGRESSCOOKIE"), Path: r.value("session-cookie-path", cookiePath, ""),
		TTL: new(time.Duration(seconds) * time.Second), // 0 lasts for the browser's session
	}
	if domain := r.value("session-cookie-domain", plainName, ""); domain != "" {
		c.Attributes = append(c.Attributes, ir.KeyValue{Key: "Domain", Value: domain})
	}
	if r.enabled("session-cookie-secure", false) {
		c.Attributes = append(c.Attributes, secureCookie)
	}
	if sameSite := r.value("session-cookie-samesite", sameSiteFormat, ""); sameSite != "" {
		c.Attributes = append(c.Attributes, ir.KeyValue{Key: "SameSite", Value: sameSite})
	}
	return c
}

var secureCookie = ir.KeyValue{Key: "Secure"}

func (r *reader) readHash() {
	const name = "upstream-hash-by"
	for _, v := range variable.FindAllString(strings.ReplaceAll(r.value(name, hashFormat, ""), "${", "$"), -1) {
		switch kind, rest, _ := strings.Cut(v[1:], "_"); {
		case v == "$request_uri":
			r.hash = append(r.hash, ir.Hash{Header: ":path"})
		case v == "$host", v == "$http_host":
			r.hash = append(r.hash, ir.Hash{Header: ":authority"})
		case v == "$remote_addr", v == "$binary_remote_addr":
			r.hash = append(r.hash, ir.Hash{SourceIP: true})
		case kind == "http" && rest != "":
			r.hash = append(r.hash, ir.Hash{Header: strings.ToLower(strings.ReplaceAll(rest, "_", "-"))})
		case kind == "cookie" && rest != "":
			r.hash = append(r.hash, ir.Hash{Cookie: &ir.HashCookie{Name: rest}})
		default:
			r.notef(projector.Warning, name, "%.100s has no effect: use $request_uri, $host, $remote_addr, $http_NAME or $cookie_NAME", v)
		}
	}
}

// hashFor returns the hashes of the route for a path and a scheme. By default a cookie is for that path, and secure over HTTPS.
func (s *Settings) hashFor(p Path, scheme string) []ir.Hash {
	if len(s.hash) != 1 || s.hash[0].Cookie == nil || s.hash[0].Cookie.TTL == nil {
		return s.hash
	}
	c := *s.hash[0].Cookie
	if cookiePath.MatchString(p.Text) { // a browser would never send back one whose path is a regular expression
		c.Path = cmp.Or(c.Path, p.Text)
	}
	c.Path = cmp.Or(c.Path, "/")
	if scheme == "https" && !slices.Contains(c.Attributes, secureCookie) {
		c.Attributes = append(slices.Clip(c.Attributes), secureCookie)
	}
	return []ir.Hash{{Cookie: &c}}
}
