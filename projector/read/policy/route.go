package policy

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/api/chancery/policies"
	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// RouteSettings are the settings of a RoutePolicy. Nil fields are not set, and each tag names the field in the spec.
type RouteSettings struct {
	Timeout       *time.Duration           `field:"timeouts.request"`
	Idle          *time.Duration           `field:"timeouts.streamIdle"`
	Retry         *ir.Retry                `field:"retry"`
	Compression   []string                 `field:"compression"`
	Direct        *policies.DirectResponse `field:"directResponse"`
	ErrorPages    []ir.LocalReply          `field:"errorPages"`
	Rewrite       *ir.RegexRewrite         `field:"pathRewrite"`
	Upgrades      []string                 `field:"upgrades"`
	ExternalNames *bool                    `field:"allowExternalNames"`
}

// Apply gives a route the settings, apart from those that its author has stated. It replaces the route's lists, which others
// may share.
func (s *RouteSettings) Apply(r *ir.Route, stated routing.Stated) {
	r.Compression = s.Compression
	if len(r.LocalReplies) == 0 && !r.KeepReplies {
		r.LocalReplies = s.ErrorPages
	}
	if d := s.Direct; d != nil {
		r.Action = ir.Action{Direct: &ir.Direct{Status: d.StatusCode, Body: d.Body}}
		if d.ContentType != "" {
			r.AddResponseHeaders = append(slices.Clip(r.AddResponseHeaders), ir.HeaderValue{Name: "content-type", Value: literal(d.ContentType)})
		}
	}
	if len(r.Action.Forward) == 0 {
		return
	}
	if s.Timeout != nil && !stated.Timeout {
		r.Timeout = s.Timeout
		if r.IdleTimeout != nil && *r.IdleTimeout != 0 && !stated.Idle { // the default must not end what the policy allows
			r.IdleTimeout = new(max(*r.IdleTimeout, *s.Timeout))
		}
	}
	if s.Idle != nil && !stated.Idle {
		r.IdleTimeout = s.Idle
	}
	if s.Retry != nil && !stated.Retry {
		r.Retry = s.Retry
	}
	if s.Rewrite != nil {
		r.Rewrite.Prefix, r.Rewrite.Path, r.Rewrite.Regex = nil, "", s.Rewrite
	}
	for _, protocol := range s.Upgrades {
		if !slices.ContainsFunc(r.Upgrades, func(u ir.Upgrade) bool { return strings.EqualFold(u.Protocol, protocol) }) {
			r.Upgrades = append(slices.Clip(r.Upgrades), ir.Upgrade{Protocol: protocol})
		}
	}
}

// literal returns the format that yields a text.
func literal(text string) string { return strings.ReplaceAll(text, "%", "%%") }

const (
	auditMode = "Audit"
	// maxBodyBytes is Envoy's limit for the body of its own answers.
	maxBodyBytes = 4096
	maxAttempts  = 100
)

var upgradeProtocol = lazyregexp.New(`^[-\w.]{1,64}(?:/[-\w.]{1,16})?$`)

func (r *reader) readRoute(spec *policies.RoutePolicySpec) {
	r.require(slices.Contains([]string{"", "Enforce", auditMode}, spec.Mode), "spec.mode", "must be Enforce or Audit")
	if spec.Mode != auditMode {
		r.readReplaces(spec.Replaces)
	}
	for i, e := range spec.Except {
		field := index("spec.except", i)
		r.require(e != policies.Exception{}, field, "is empty, and would except all routes")
		r.require(e.Name == "" || e.Namespace != "", field+".name", "needs a namespace; otherwise any team could take that name")
		r.require(e.PathPrefix == "" || e.PathPrefix[0] == '/', field+".pathPrefix", "must begin with /")
	}
	r.out.Except = spec.Except
	if spec.Protections != (policies.Protections{}) {
		r.out.Protection = r.readProtections(&spec.Protections, spec.Mode == auditMode)
	}
	r.out.Route = r.readRouteSettings(&spec.RouteSettings)
}

func (r *reader) readRouteSettings(in *policies.RouteSettings) RouteSettings {
	s := RouteSettings{Direct: in.DirectResponse, Upgrades: in.Upgrades, ExternalNames: in.AllowExternalNames}
	if t := in.Timeouts; t != nil {
		s.Timeout, s.Idle = r.duration("spec.timeouts.request", t.Request), r.duration("spec.timeouts.streamIdle", t.StreamIdle)
	}
	if in.Retry != nil {
		s.Retry = r.readRetry(in.Retry)
	}
	if in.Compression != nil {
		s.Compression = []string{} // an empty list turns off what a wider policy sets
	}
	for i, name := range in.Compression {
		r.require(slices.Contains([]string{"Gzip", "Brotli", "Zstd"}, name), index("spec.compression", i), "must be Gzip, Brotli or Zstd")
		s.Compression = append(s.Compression, strings.ToLower(name))
	}
	if d := in.DirectResponse; d != nil {
		r.checkAnswer("spec.directResponse", d.StatusCode, 200, d.Body)
	}
	if in.ErrorPages != nil {
		s.ErrorPages = []ir.LocalReply{}
	}
	for i, page := range in.ErrorPages {
		r.checkAnswer(index("spec.errorPages", i), page.StatusCode, 400, page.Body)
		contentType := literal(cmp.Or(page.ContentType, "text/plain"))
		s.ErrorPages = append(s.ErrorPages, ir.LocalReply{Status: page.StatusCode, Body: literal(page.Body), ContentType: contentType})
	}
	if rewrite := in.PathRewrite; rewrite != nil {
		err := ir.CheckRegex(rewrite.Pattern)
		r.require(err == nil, "spec.pathRewrite.pattern", "cannot be used as a regular expression: %v", err)
		s.Rewrite = &ir.RegexRewrite{Pattern: rewrite.Pattern, Substitution: rewrite.Substitution}
	}
	for i, protocol := range in.Upgrades {
		// To Envoy, an upgrade to CONNECT means a tunnel.
		valid := upgradeProtocol.MatchString(protocol) && !strings.HasPrefix(strings.ToLower(protocol), "connect")
		r.require(valid, index("spec.upgrades", i), "%.100q is not a protocol such as spdy/3.1", protocol)
	}
	return s
}

func (r *reader) checkAnswer(field string, status, leastStatus uint32, body string) {
	r.require(status >= leastStatus && status <= 599, field+".statusCode", "must be from %d to 599", leastStatus)
	r.require(len(body) <= maxBodyBytes, field+".body", "has %d bytes, more than %d", len(body), maxBodyBytes)
}

func (r *reader) readRetry(in *policies.Retry) *ir.Retry {
	const field = "spec.retry"
	r.require(in.Attempts <= maxAttempts, field+".attempts", "must be at most %d", maxAttempts)
	for i, code := range in.Codes {
		r.require(code >= 400 && code <= 599, index(field+".codes", i), "must be from 400 to 599")
	}
	retry := routing.RetryOn(in.Attempts, in.Codes)
	retry.PerTry = r.duration(field+".perTryTimeout", in.PerTryTimeout)
	if in.Backoff != "" {
		retry.BackoffBase = new(r.atLeast(field+".backoff", in.Backoff, 0, time.Millisecond))
	}
	return retry
}
