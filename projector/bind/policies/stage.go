// Package policies attaches ListenerPolicies, RoutePolicies and BackendPolicies to their targets, for the binders of all APIs.
//
//	units ──▶ the version that counts, and the targets that are closed                   stage.go
//	             │
//	          (the binders ask for the Set of each port and route, and say which they serve)     set.go, lookup.go
//	             │
//	          enforcers and services of the policies in use; findings and conditions     report.go
//
// A policy that cannot be served is replaced by its last good version. If it protects, it closes those of its targets that no
// version protects. ADR 55 has the decisions.
//
// The package is pure.
package policies

import (
	"cmp"
	"math"
	"slices"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	api "github.com/chancery-dev/chancery/api/chancery/policies"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/compile/objects"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/read/gateway"
	"github.com/chancery-dev/chancery/projector/read/policy"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/bound"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Stage has the policies of a compile.
type Stage struct {
	stages compile.Stages
	// BackendPolicies have tables of their own, because the other kinds refer to backends.
	backends, others *tables

	excess *incr.Table[ledger.ObjectKey, struct{}] // beyond maxPerNamespace
	uses   *incr.Table[useKey, struct{}]
	usesOf *incr.Index[use, useKey, struct{}]
}

// tables has some of the policies.
type tables struct {
	units    *incr.Table[ledger.ObjectKey, routing.Unit]
	rows     *incr.Table[ledger.ObjectKey, *row]
	byTarget *incr.Index[targetKey, ledger.ObjectKey, *row] // the oldest first
}

// row is a policy that has been read.
type row struct {
	content *policy.Content // of the version that is served; nil if none is
	version ledger.Digest   // of that version
	spec    string          // the SpecDigest of that version
	cost    int             // what the content adds to each route, in plain routes
	// served has the targets of that version, and closed the others that the newest one would protect.
	served, closed []policy.Target
	named          []policy.Target // by the newest version
	notes          gateway.Notes
	terms          string // of the version that is served
	// required means that the row stands for a policy that its one target requires; see Require.
	required bool

	created    string
	first      ledger.Position
	precedence *projector.Precedence // among its copies; nil unless its namespace is shared
}

// maxPerNamespace bounds the RoutePolicies and ListenerPolicies of a team. Each may have a listener in every Envoy.
const maxPerNamespace = 500

// New returns a Stage, and adds the rules that read policies. They must come before those of the binders, and Finish after.
func New(c compile.Stages) *Stage {
	s := &Stage{stages: c}
	s.backends, s.others = s.newTables("backend policies"), s.newTables("route and listener policies")
	s.excess = incr.NewTable[ledger.ObjectKey](c.Graph, "excess policies", incr.Equal[struct{}])
	s.uses = incr.NewTable[useKey](c.Graph, "uses of policies", incr.Equal[struct{}])
	s.usesOf = incr.NewIndex(s.uses, usesIn, compareUses)
	c.Objects.BackendSettings = s.backendSettings

	inNamespace := incr.IndexBy(s.others.units,
		func(k ledger.ObjectKey, _ routing.Unit) projector.Place { return projector.PlaceOf(k) },
		func(x, y *incr.Entry[ledger.ObjectKey, routing.Unit]) int {
			return cmp.Or(cmp.Compare(x.Value.FirstPosition, y.Value.FirstPosition), x.Key.Compare(y.Key))
		})
	incr.EachBucket(inNamespace, "count policies", func(namespace projector.Place) {
		all := inNamespace.Bucket(namespace)
		for _, e := range all[min(len(all), maxPerNamespace):] {
			s.excess.Put(e.Key, struct{}{})
		}
	})
	incr.Each(s.backends.units, "backend policy", s.read)
	incr.Each(s.others.units, "route or listener policy", s.read)
	return s
}

func (s *Stage) newTables(name string) *tables {
	sameUnit := func(a, b routing.Unit) bool {
		return a.Digest == b.Digest && a.FirstPosition == b.FirstPosition && a.Role == b.Role
	}
	t := &tables{
		units: incr.NewTable[ledger.ObjectKey](s.stages.Graph, name, sameUnit),
		rows:  incr.NewTable[ledger.ObjectKey](s.stages.Graph, "read "+name, incr.DeepEqual[*row]),
	}
	t.byTarget = incr.NewIndex(t.rows, targetKeys, olderFirst)
	return t
}

func (s *Stage) tablesOf(kind string) *tables {
	if kind == api.BackendKind {
		return s.backends
	}
	return s.others
}

// Take takes the unit of a policy. It must be called within a rule.
func (s *Stage) Take(u routing.Unit) { s.tablesOf(u.Key.Kind).units.Put(u.Key.Object, u) }

// Require closes an object for each policy in its projector.RequiresAnnotation, until that policy names it. It must be called
// within the object's rule.
func (s *Stage) Require(k ledger.ObjectKey) {
	_, o := s.stages.Objects.Versions(k)
	names := projector.RequiredPolicies(o)
	if len(names) == 0 {
		return
	}
	r := &row{required: true, closed: []policy.Target{{Kind: k.Kind, Name: k.Name}}, first: math.MaxInt64}
	if s.stages.Objects.Shared(k) {
		r.precedence = new(o.Precedence())
	}
	for _, name := range names[:min(len(names), maxPerTarget)] {
		// No policy has such a group, so the key is this object's own.
		key := ledger.ObjectKey{Cluster: k.Cluster, Group: k.Group + "/" + k.Kind + "/" + k.Name, Kind: api.RouteKind, Namespace: k.Namespace, Name: name}
		if !s.others.rows.Written(key) {
			s.others.rows.Put(key, r)
		}
	}
}

// read chooses the version of a policy that is served.
func (s *Stage) read(k ledger.ObjectKey, u routing.Unit) {
	// If Envoy has refused the selected version, u is of the last good one.
	source, selected := s.stages.Objects.Versions(k)
	versionOf := func(o *projector.Object) *policy.Policy {
		if o == nil || o.Digest == u.Digest {
			return cmp.Or(u.Unserved(), u.Resource).(*policy.Policy)
		}
		return policy.Of(o)
	}
	newest := versionOf(selected)
	r := &row{named: newest.Targets, created: newest.Created, first: u.FirstPosition}
	switch _, exceeds := s.excess.Get(k); {
	case u.Unserved() != nil: // Envoy has refused it, which has a finding already
	case exceeds:
		r.notes.Add(gateway.Errorf(projector.CodeQuota, "", "namespace %s has %d older policies, and no more count; delete some", k.Namespace, maxPerNamespace))
	default:
		s.choose(r, u)
	}
	if newest.Protects {
		// A team must not close a whole class by a policy that it may not have.
		platform := s.stages.Tenants.In(k.Cluster).Platform(k.Namespace)
		r.closed = slices.DeleteFunc(slices.Clone(newest.Targets), func(t policy.Target) bool {
			return r.covers(t) || t.Kind == policy.ClassKind && !platform
		})
		r.served = slices.DeleteFunc(slices.Clone(r.served), func(t policy.Target) bool { return slices.Contains(r.closed, t) })
	}
	if written := versionOf(source); written.Protects && len(r.served) > 0 && written.Terms != r.terms {
		// Whether the version that is served is laxer cannot be told in general, so any difference counts.
		f := gateway.Warningf(projector.CodeNoEffect, "spec",
			"its targets are NOT PROTECTED as written: an earlier version with other protections is served")
		gateway.Fail(&r.notes, f, gatewayv1.GatewayConditionProgrammed, "NotProtected")
	}
	// Each cluster has load balancers of its own, so a ListenerPolicy is not shared.
	if k.Kind != api.ListenerKind && s.stages.Objects.Shared(k) {
		r.precedence = new(s.stages.Objects.Precedence(k, cmp.Or(r.version, u.Digest)))
	}
	s.tablesOf(k.Kind).rows.Put(k, r)
}

// covers reports whether a version of the policy that protects is served for a target. An audit, for one, does not.
func (r *row) covers(t policy.Target) bool {
	served := slices.Contains(r.served, t) || slices.Contains(r.served, policy.Target{Kind: t.Kind, Name: t.Name})
	return served && (&attached{content: r.content}).protects()
}

// choose fills a row with the newest version of a policy that can be served.
func (s *Stage) choose(r *row, u routing.Unit) {
	k := u.Key.Object
	read := func(v objects.View, version routing.Unit) (served row, found []projector.Finding, ok bool) {
		p := version.Resource.(*policy.Policy)
		content, found := p.Content(v, s.stages.Tenants.In(k.Cluster).Platform(k.Namespace))
		if content == nil {
			return served, found, false
		}
		if err := s.try(k.Cluster, content); err != nil {
			return served, append(found, bound.Unwritable(err)), false
		}
		return row{content: content, version: version.Digest, spec: p.SpecDigest(), served: p.Targets, terms: p.Terms}, found, true
	}
	chosen := objects.Choose(s.stages.Objects, u, read, func(o *projector.Object) []routing.Unit { return s.stages.Objects.Decode(o).Units })
	s.stages.Reports.Set(k, chosen.State)
	r.notes.Add(chosen.Found...)
	if !chosen.OK {
		return
	}
	r.content, r.version, r.spec = chosen.Value.content, chosen.Value.version, chosen.Value.spec
	r.served, r.terms = chosen.Value.served, chosen.Value.terms
	sample := sampleRoute(r.content)
	r.cost = s.stages.Tenants.RouteCost(&sample) - 1
}

// sampleRoute returns a plain route with what a policy adds to it.
func sampleRoute(c *policy.Content) ir.Route {
	route := ir.Route{Match: ir.Match{Path: "/try"}, Action: ir.Action{Forward: []ir.Weighted{{Upstream: "try"}}}}
	Set{{content: c}}.Apply(&route, routing.Stated{})
	return route
}

// try returns an error if Envoy's resources cannot be written with some content.
func (s *Stage) try(cluster ledger.ClusterName, c *policy.Content) error {
	backend := &routing.Backend{Upstream: ir.Upstream{Name: "try", HTTP2: true}}
	c.Backend.Apply(backend, "try")
	var err error
	for _, n := range append(slices.Clip(c.Services), backend) {
		err = cmp.Or(err, s.stages.Out.TryBackend(cluster, n))
	}
	manager, tls := ir.HTTP{}, &ir.ServerTLS{}
	c.Listener.ApplyHTTP(&manager)
	c.Listener.ApplyTLS(tls)
	return cmp.Or(err, bound.TryHTTP(manager), bound.TryTLS(tls), bound.TryRoute(sampleRoute(c)))
}

// olderFirst orders policies as Gateway API does. Files have no creationTimestamp, so the order in which they were first recorded
// takes its place.
func olderFirst(x, y *incr.Entry[ledger.ObjectKey, *row]) int {
	a, b := x.Value, y.Value
	byAge := cmp.Compare(a.created, b.created)
	switch {
	case a.created == "" && b.created == "":
		byAge = cmp.Compare(a.first, b.first)
	case a.created == "" || b.created == "":
		byAge = -byAge // the one without comes last
	}
	return cmp.Or(byAge, x.Key.Compare(y.Key))
}
