package policy

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/api/chancery/policies"
	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Content is what a valid policy does. Only the fields for its kind are set. It is shared, and must not be modified.
type Content struct {
	Protection *ir.Protection // nil if it has none
	Except     []policies.Exception
	Route      RouteSettings
	Listener   ListenerSettings
	Backend    routing.BackendSettings
	// Replaces has foreign policies, each as KIND/NAMESPACE/NAME.
	Replaces []string
	// Services are those that it asks.
	Services []*routing.Backend
}

// World provides what a policy may look up, in its own cluster.
type World interface {
	routing.Objects
	// HasGrant reports whether a ReferenceGrant lets some resources refer to an object.
	HasGrant(by routing.Referrer, group, kind, namespace, name string) bool
}

// reader is the work of Policy.Content.
type reader struct {
	*Policy
	w     World
	out   *Content
	found []projector.Finding
}

// Content checks a policy and resolves its references. platform says whether its namespace is the platform's. The content is nil
// if one of the findings is an error.
func (p *Policy) Content(w World, platform bool) (*Content, []projector.Finding) {
	if len(p.faults) > 0 {
		return nil, slices.Clone(p.faults)
	}
	r := &reader{Policy: p, w: w, out: &Content{}}
	forAll := func(field, what string) {
		if !platform {
			r.found = append(r.found, errorf(projector.CodePlatform, field,
				"only a policy in a platform namespace may %s; create it there, or start with --platform-namespace %s", what, p.Key.Namespace))
		}
	}
	if slices.ContainsFunc(p.Targets, func(t Target) bool { return t.Kind == ClassKind }) {
		forAll("spec.targetRefs", "name a "+ClassKind)
	}
	switch spec := p.spec.(type) {
	case *policies.ListenerPolicySpec:
		r.readListener(spec)
	case *policies.RoutePolicySpec:
		r.readRoute(spec)
		if spec.AllowExternalNames != nil {
			forAll("spec.allowExternalNames", "set it")
		}
	case *policies.BackendPolicySpec:
		r.readBackend(spec)
	}
	if slices.ContainsFunc(r.found, func(f projector.Finding) bool { return f.Severity == projector.Error }) {
		return nil, r.found
	}
	return r.out, r.found
}

func errorf(code projector.Code, field, format string, args ...any) projector.Finding {
	return projector.Finding{Code: code, Severity: projector.Error, Path: field, Message: message.Sprintf(format, args...)}
}

// require notes that a field is invalid, unless ok.
func (r *reader) require(ok bool, field, format string, args ...any) {
	if !ok {
		r.found = append(r.found, errorf(projector.CodeInvalid, field, format, args...))
	}
}

// exactlyOne notes that a field is invalid unless just one of its alternatives is set.
func (r *reader) exactlyOne(field, names string, set ...bool) {
	set = slices.DeleteFunc(set, func(is bool) bool { return !is })
	r.require(len(set) == 1, field, "must have exactly one of %s", names)
}

func index(field string, i int) string { return fmt.Sprintf("%s[%d]", field, i) }

var durationFormat = regexp.MustCompile(`^(?:[0-9]{1,5}(?:h|m|s|ms)){1,4}$`)

// duration returns nil for a field that is not set.
func (r *reader) duration(field string, text policies.Duration) *time.Duration {
	if text == "" {
		return nil
	}
	d, _ := time.ParseDuration(string(text)) // it accepts all that has the format
	r.require(durationFormat.MatchString(string(text)), field, "%.40q is not a duration such as 500ms or 1m30s", text)
	return &d
}

// atLeast returns a duration that has a default and a minimum.
func (r *reader) atLeast(field string, text policies.Duration, otherwise, least time.Duration) time.Duration {
	d := *cmp.Or(r.duration(field, text), &otherwise)
	r.require(d >= least, field, "must be at least %s", least)
	return d
}

func (r *reader) ranges(field string, list []policies.CIDR) (ranges []string) {
	for i, text := range list {
		prefix, err := netip.ParsePrefix(string(text))
		if address, notAddress := netip.ParseAddr(string(text)); notAddress == nil && address.Zone() == "" {
			prefix, err = netip.PrefixFrom(address, address.BitLen()), nil
		}
		r.require(err == nil, index(field, i), "%.60q is not an address, or a range such as 10.0.0.0/8", text)
		// Envoy sees such a client by its IPv4 address, so the entry would never match.
		r.require(!prefix.Addr().Is4In6(), index(field, i), "write an IPv4 address without ::ffff:")
		ranges = append(ranges, prefix.Masked().String())
	}
	return ranges
}

// plainName matches the names of headers and cookies. They become parts of Envoy's formats, so they have no punctuation.
var plainName = lazyregexp.New(`^[-\w.]{1,128}$`)

// header returns the name of a header in lower case, or "" for a field that is not set.
func (r *reader) header(field string, name policies.HeaderName) string {
	r.require(name == "" || plainName.MatchString(string(name)), field, "%.100q is not the name of a header", name)
	return strings.ToLower(string(name))
}

// settableHeader is header for one that a policy sets in requests.
func (r *reader) settableHeader(field string, text policies.HeaderName) string {
	name := r.header(field, text)
	r.require(name != "", field, "is required")
	r.require(!ir.ControlsProxy(name), field, "%.100q controls the connection or Envoy, and may not be set", text)
	return name
}

func (r *reader) readReplaces(refs []policies.ForeignRef) {
	for _, ref := range refs {
		r.out.Replaces = append(r.out.Replaces, ref.Kind+"/"+cmp.Or(ref.Namespace, r.Key.Namespace)+"/"+ref.Name)
	}
}

var label = lazyregexp.New(`^[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?$`)

// service returns the name of the upstream for a Service that the policy asks, and the Service's hostname. u has the settings of
// the upstream.
func (r *reader) service(field string, ref policies.BackendRef, u ir.Upstream) (upstream, hostname string) {
	namespace := cmp.Or(ref.Namespace, r.Key.Namespace)
	fail := func(code projector.Code, format string, args ...any) (string, string) {
		r.found = append(r.found, errorf(code, field, format, args...))
		return "", ""
	}
	if !label.MatchString(ref.Name) || !label.MatchString(namespace) || ref.Port < 1 || ref.Port > 65535 {
		return fail(projector.CodeInvalid, "must have the name of a Service, and a port from 1 to 65535")
	}
	by := routing.Referrer{Group: policies.Group, Kind: r.Key.Kind, Namespace: r.Key.Namespace}
	if namespace != by.Namespace && !r.w.HasGrant(by, "", "Service", namespace, ref.Name) {
		return fail(projector.CodeNotGranted, "Service %s/%s belongs to another namespace, which can allow its use by applying: %s",
			namespace, ref.Name, by.Grant("Service", namespace, ref.Name))
	}
	s, exists := r.w.Service(namespace, ref.Name)
	switch inOtherClusters := routing.Federated(r.w) && r.w.Settings().Shares(r.Key.Cluster, namespace); {
	case !exists && inOtherClusters:
	case !exists:
		return fail(projector.CodeNoService, "there is no Service %s/%s in cluster %s; create it or correct the name", namespace, ref.Name, r.Key.Cluster)
	case s.Type == "ExternalName":
		return fail(projector.CodeBackendRef, "Service %s/%s has the type ExternalName, which could lead to another namespace without its grant", namespace, ref.Name)
	case !s.Has(ref.Port):
		return fail(projector.CodeNoPort, "Service %s/%s has no port %d; use a port of the Service, not its targetPort", namespace, ref.Name, ref.Port)
	}
	hostname = ref.Name + "." + namespace
	return r.upstream(routing.Destination{Host: hostname, Port: ref.Port, Path: field, Endpoints: !exists || s.SelectsPods}, u), hostname
}

// upstream adds a destination to Content.Services, and returns the name of its upstream.
func (r *reader) upstream(to routing.Destination, u ir.Upstream) string {
	u.Connect, u.DNS = routing.DefaultConnect, &ir.DNS{V4: true}
	to.From, to.Text = r.Key.Namespace, to.Host
	n := &routing.Backend{Upstream: u}
	found, _ := n.Resolve(r.w, to) // if it fails, a finding is an error
	r.found = append(r.found, found...)
	n.AssignOwner(r.w, to.Host, r.Key.Namespace)
	r.out.Services = append(r.out.Services, n)
	return n.Upstream.Name
}
