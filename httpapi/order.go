package httpapi

import (
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/projector"
)

// This file says, for each list, how it is sorted and what a search looks at. See item.

func (o Object) place() string { return placeOf(o.Cluster, o.Group, o.Kind, o.Namespace, o.Name) }

func (o Object) words() []string {
	words := slices.Concat([]string{o.Key, o.State, o.By}, o.Hostnames, o.Paths, o.Services)
	for _, f := range o.Findings {
		words = append(words, f.Code)
	}
	return words
}

func (f Finding) place() string {
	ofObject := f.Code != "" && f.Code != string(projector.CodeThrottled) // those of clusters come first
	cluster, rest, _ := strings.Cut(f.Object, ":")
	kindGroup, name, _ := strings.Cut(rest, "/")
	kind, group, _ := strings.Cut(kindGroup, ".")
	if !ofObject {
		return placeOf(strconv.Itoa(severity(f)), "", cluster)
	}
	return placeOf(strconv.Itoa(severity(f)), cluster, group, kind, strings.Replace(name, "/", "\x00", 1))
}

func (f Finding) words() []string {
	return []string{f.Code, f.Severity, f.Object, f.Path, f.Message, f.Title}
}

func (e Edge) place() string   { return placeOf(e.Fleet, e.Name) }
func (e Edge) words() []string { return []string{e.Name, e.Fleet, e.Ring, string(e.State)} }

func (c Cluster) place() string   { return c.Cluster }
func (c Cluster) words() []string { return []string{c.Cluster, c.State} }

func (h Hold) place() string { return placeOf(h.Fleet, ascending(h.Position)) }
func (h Hold) words() []string {
	return []string{h.ID, h.Kind, h.Fleet, h.Cluster, h.Namespace, h.Declared, h.By, h.Reason}
}

func (r Revision) place() string { return descending(r.Event) }
func (r Revision) words() []string {
	return slices.Concat([]string{"r" + strconv.FormatUint(r.Revision, 10), r.Fleet, r.State}, r.Labels, r.Changes)
}

func (r Rollout) place() string {
	return placeOf(newestFirst(r.Waves[0].At), r.Fleet, descending(r.ID))
}

func (r Rollout) words() []string {
	return append([]string{strconv.FormatUint(r.ID, 10), r.Fleet, r.Tenant, r.Kind, r.State}, r.Changes...)
}

func (t Token) place() string   { return placeOf(newestFirst(t.At), t.ID) }
func (t Token) words() []string { return []string{t.ID, t.Cluster, t.By} }

func (r Resource) place() string {
	order := slices.IndexFunc(projector.ResourceTypes, func(t projector.ResourceType) bool { return t.String() == r.Type })
	return placeOf(strconv.Itoa(order), r.Name)
}
func (r Resource) words() []string { return []string{r.Type, r.Name} }

func (e Event) place() string { return descending(e.Position) }
func (e Event) words() []string {
	return []string{e.Cluster, e.Type, e.Object, e.By, e.Summary, e.Reason, e.GitRevision}
}

func (r Route) place() string {
	return placeOf(ascending(uint64(r.Rank)), r.Host, r.Path, r.Name, r.Fleet)
}

func (r Route) words() []string {
	words := append([]string{r.Host + r.Path, r.Owner}, r.Conditions...)
	for _, b := range r.Backends {
		words = append(words, b.Service)
	}
	for _, p := range r.Protections {
		words = append(words, string(p.Type))
	}
	return words
}

func (t RouteTraffic) place() string   { return t.Route }
func (t RouteTraffic) words() []string { return []string{t.Route} }

func (c Certificate) place() string {
	return placeOf(ascending(uint64(max(c.NotAfter.Unix(), 0))), c.Secret)
}

func (c Certificate) words() []string {
	return append([]string{c.Secret, c.Subject, c.Issuer}, c.Names...)
}

func (n Name) place() string   { return n.Name }
func (n Name) words() []string { return []string{n.Name} }
