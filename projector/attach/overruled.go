package attach

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

// An object that several clusters have in a shared namespace is served once, as the first cluster has it. The
// others add their backends. Where they differ in anything else, they are not served as they are written.

// overrule reports the rules of a group that differ from those of the first cluster's group with the same match.
func (vh *vhosts) overrule(g, first *group) {
	served := vh.groups.whole(first).Routes
	for _, r := range vh.groups.whole(g).Routes {
		var message string
		if i := slices.IndexFunc(served, func(s ir.Route) bool { return sameName(r, s) }); i < 0 {
			message = fmt.Sprintf("it gets no requests: cluster %s had the same match first, and has no %s of this name",
				first.Cluster, r.Metadata.Kind)
		} else if fields := differences(clusterless(r), clusterless(served[i])); len(fields) > 0 {
			message = overruledBy(first.First, fields)
		} else {
			continue
		}
		for _, m := range g.Members {
			if m.Source() == r.Metadata {
				vh.reports.Add(m, overruled(first.First, message))
			}
		}
	}
}

// overruleHost reports a Host that differs from the first cluster's.
func (vh *vhosts) overruleHost(h, first *routing.Host) {
	if h.Implied {
		return
	}
	// Each edge uses the Secrets of its own cluster, so only their presence is compared.
	type policy struct {
		RequestPolicy string
		TLS           *ir.ServerTLS
	}
	policyOf := func(h *routing.Host) policy {
		p := policy{RequestPolicy: h.Action}
		if h.TLS != nil {
			p.TLS = new(*h.TLS)
			p.TLS.Certificates = nil
			if p.TLS.ClientCA != "" {
				p.TLS.ClientCA = "set"
			}
		}
		return p
	}
	if fields := differences(policyOf(h), policyOf(first)); len(fields) > 0 {
		vh.reports.Add(h.Key, overruled(first.Key, overruledBy(first.Key, fields)))
	}
}

func overruled(first routing.UnitKey, message string) projector.Finding {
	return projector.Finding{
		Code: projector.CodeOverruled, Severity: projector.Warning, Other: &first.Object, Inactive: true, Message: message,
	}
}

func overruledBy(first routing.UnitKey, fields []string) string {
	return fmt.Sprintf("it is served with the %s of cluster %s, which had it first; make the two agree",
		strings.Join(fields, ", "), first.Object.Cluster)
}

// sameName reports whether two routes have the same name, apart from their clusters.
func sameName(a, b ir.Route) bool {
	_, name, _ := strings.Cut(a.Name, "/")
	_, other, _ := strings.Cut(b.Name, "/")
	return name == other
}

// clusterless returns a route without what differs between clusters although the objects are equal.
func clusterless(r ir.Route) ir.Route {
	r.Name, r.Metadata, r.Action.Forward = "", ir.Source{}, nil
	if r.Match.Fraction != nil {
		r.Match.Fraction = &ir.Fraction{Percent: r.Match.Fraction.Percent}
	}
	if r.CORS != nil {
		r.CORS = new(*r.CORS)
		r.CORS.RuntimeKey = ""
	}
	r.Mirrors = slices.Clone(r.Mirrors)
	for i := range r.Mirrors {
		r.Mirrors[i].Upstream = ""
	}
	return r
}

// differences returns the names of the fields in which two structs differ, as words: "idle timeout". It
// uses reflection so that no new field can be forgotten.
func differences[T any](a, b T) (names []string) {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	for i := range x.NumField() {
		if !reflect.DeepEqual(x.Field(i).Interface(), y.Field(i).Interface()) {
			names = append(names, words(x.Type().Field(i).Name))
		}
	}
	return names
}

// words spells a Go name as words. An abbreviation stays as it is.
func words(name string) string {
	if name == strings.ToUpper(name) {
		return name
	}
	var b strings.Builder
	for i, r := range name {
		if i > 0 && unicode.IsUpper(r) {
			b.WriteByte(' ')
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}
