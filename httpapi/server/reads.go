package server

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/federation/query"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/access"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/consensus"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/kinds"
	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// objectsParams select objects; an empty field selects all.
type objectsParams struct {
	FleetParam
	PageParam
	Labels    string `query:"labels" maxLength:"1000" doc:"a label selector as in Kubernetes: team=shop,tier!=test"`
	Cluster   string `query:"cluster" maxLength:"63"`
	Kind      string `query:"kind" maxLength:"300" doc:"as in Kubernetes, with or without the group, separated by commas: Mapping, mappings,hosts, Mapping.getambassador.io"`
	Namespace string `query:"namespace" maxLength:"253"`
	Name      string `query:"name" maxLength:"253"`
	Object    string `query:"object" maxLength:"1000" doc:"[cluster:]kind[.group][/namespace]/name, or a name"`
	State     string `query:"state" enum:"accepted,rejected,held,ignored,deleted,unknown,waiting,inactive" doc:"the last two are compared with delivery"`
	Sort      string `query:"sort" enum:"routes" doc:"put routes first, and facts such as Services last. Findings ignore it"`
	Canonical bool   `query:"canonical" doc:"include each object itself; a page then has at most 500. Findings ignore it"`
}

// match returns a predicate for the selected objects.
func (p objectsParams) match() (func(ledger.ObjectKey) bool, error) {
	var alternatives []httpapi.ObjectMatch
	for kind := range strings.SplitSeq(p.Kind, ",") {
		if p.Kind != "" && !httpapi.IsKind(kind) {
			return nil, statusError(httpapi.UnknownKind(kind))
		}
		alternatives = append(alternatives, httpapi.ObjectMatch{Cluster: p.Cluster, Kind: kind, Namespace: p.Namespace, Name: p.Name})
	}
	fits := func(k ledger.ObjectKey) bool {
		return slices.ContainsFunc(alternatives, func(m httpapi.ObjectMatch) bool { return m.Matches(k) })
	}
	if p.Object == "" {
		return fits, nil
	}
	named, err := httpapi.ParseMatch(p.Object)
	if err != nil {
		return nil, statusError(err)
	}
	return func(k ledger.ObjectKey) bool { return fits(k) && named.Matches(k) }, nil
}

// keys returns a function that lists the selected objects of a fleet, in order.
func (p objectsParams) keys() (func(hub.Inside) []ledger.ObjectKey, error) {
	selected, err := p.match()
	if err != nil {
		return nil, err
	}
	selector, err := labels.Parse(p.Labels)
	if err != nil {
		return nil, httpapi.Problemf(http.StatusUnprocessableEntity, "label selector %.200q: %v", p.Labels, err)
	}
	return func(in hub.Inside) []ledger.ObjectKey {
		keys := query.KnownKeys(in, selected)
		if selector.Empty() {
			return keys
		}
		return slices.DeleteFunc(keys, func(k ledger.ObjectKey) bool {
			var o httpapi.Object
			o.Summarise(query.Canonical(in, k))
			return !selector.Matches(labels.Set(o.Labels))
		})
	}, nil
}

func (s *server) registerReads(api huma.API) {
	huma.Register(api, readOperation("status", "/v1/status", "The status of the install"),
		func(ctx context.Context, p *FleetParam) (*body[httpapi.Status], error) {
			var out body[httpapi.Status]
			// Of the caller's namespaces in other clusters, it has only the holds.
			served := ctx
			ctx = access.InOwnClusters(ctx)
			if m := momentOf(ctx); m != nil {
				return &out, s.inspect(ctx, p.Fleet, func(in hub.Inside) {
					out.Body = query.Status(in, s.Ledger.Install(), consensus.Status{})
					m.asOf(&out.Body)
				})
			}
			var all []httpapi.Status
			err := s.inspectAll(ctx, p.Fleet, func(in hub.Inside) { all = append(all, query.Status(in, s.Ledger.Install(), s.replicas())) })
			if err == nil {
				out.Body = query.MergeStatus(all)
			}
			if err == nil && len(out.Body.Holds) > 0 && access.SightOf(ctx).Limited {
				var holds httpapi.List[httpapi.Hold]
				holds, err = listAll(served, s, p.Fleet, query.Holds)
				out.Body.Holds = holds.Items
			}
			if s.Problem != nil && err == nil {
				if problem := s.Problem(); problem != "" {
					out.Body.Notes = append([]httpapi.Note{{Text: message.Plain(problem)}}, out.Body.Notes...)
				}
			}
			if s.NATSProblem != nil && err == nil {
				if why := s.NATSProblem(); why != "" {
					text := "this hub is not connected to NATS (" + why + "): it receives no changes and no reports from edges"
					out.Body.Notes = append([]httpapi.Note{{Text: message.Plain(text)}}, out.Body.Notes...)
				}
			}
			return &out, err
		})
	huma.Register(api, readOperation("objects", "/v1/objects", "Objects and their state"),
		func(ctx context.Context, p *objectsParams) (*body[httpapi.List[httpapi.Object]], error) {
			return s.objects(ctx, *p)
		})
	huma.Register(api, readOperation("object", "/v1/objects/{cluster}/{kind}/{namespace}/{name}", "One object with its report and its canonical form"),
		func(ctx context.Context, p *struct {
			FleetParam
			Cluster   string `path:"cluster" maxLength:"63"`
			Kind      string `path:"kind" maxLength:"300"`
			Namespace string `path:"namespace" maxLength:"253" doc:"_ for none"`
			Name      string `path:"name" maxLength:"253"`
		},
		) (*body[httpapi.Object], error) {
			return s.object(ctx, objectsParams{FleetParam: p.FleetParam, Cluster: p.Cluster, Kind: p.Kind, Namespace: p.Namespace, Name: p.Name})
		})
	huma.Register(api, readOperation("findings", "/v1/findings", "Findings about objects and clusters, errors first"),
		func(ctx context.Context, p *objectsParams) (*body[httpapi.List[httpapi.Finding]], error) {
			return s.findings(ctx, *p)
		})
	huma.Register(api, readOperation("edges", "/v1/edges", "Edge servers and their Envoys"),
		func(ctx context.Context, p *fleetListParams) (*body[httpapi.List[httpapi.Edge]], error) {
			out, err := pageOfAll(ctx, s, p, query.Edges)
			if err == nil && momentOf(ctx) != nil {
				clearLastSeen(out.Body.Items)
			}
			return out, err
		})
	huma.Register(api, readOperation("clusters", "/v1/clusters", "Sources of objects"),
		func(ctx context.Context, p *fleetListParams) (*body[httpapi.List[httpapi.Cluster]], error) {
			return pageOfAll(ctx, s, p, query.Clusters)
		})
	huma.Register(api, readOperation("holds", "/v1/holds", "Holds in force"),
		func(ctx context.Context, p *fleetListParams) (*body[httpapi.List[httpapi.Hold]], error) {
			return pageOfAll(ctx, s, p, query.Holds)
		})
	huma.Register(api, readOperation("revisions", "/v1/revisions", "Revisions, newest first"),
		func(ctx context.Context, p *fleetListParams) (*body[httpapi.List[httpapi.Revision]], error) {
			p.Limit = cmp.Or(p.Limit, newestPage)
			return pageOfAll(ctx, s, p, func(in hub.Inside) (revisions []httpapi.Revision) {
				for r := range in.Fleet.Revisions.Backward() {
					revisions = append(revisions, query.Revision(in.Fleet, r, false))
				}
				return revisions
			})
		})
	huma.Register(api, readOperation("revision", "/v1/revisions/{revision}", "One revision"),
		func(ctx context.Context, p *struct {
			FleetParam
			Revision uint64 `path:"revision" minimum:"1"`
		},
		) (*body[httpapi.Revision], error) {
			f, r, err := s.revision(ctx, p.Fleet, p.Revision)
			if err != nil {
				return nil, err
			}
			return &body[httpapi.Revision]{Body: query.Revision(f, r, true)}, nil
		})
	huma.Register(api, readOperation("resources", "/v1/resources", "Resources of the snapshot that is served, or one resource with its body"),
		func(ctx context.Context, p *resourcesParams) (*body[httpapi.List[httpapi.Resource]], error) {
			return s.resources(ctx, *p)
		})
}

func listOf[T any](in hub.Inside, items []T) httpapi.List[T] {
	return httpapi.List[T]{Items: items, Position: uint64(in.State.Position), Now: in.Now}
}

func (s *server) objects(ctx context.Context, p objectsParams) (*body[httpapi.List[httpapi.Object]], error) {
	keys, err := p.keys()
	if err != nil {
		return nil, err
	}
	predicted, err := s.predictActivation(ctx, p.Cluster)
	if err != nil {
		return nil, err
	}
	named, _ := httpapi.ParseMatch(p.Object) // p.match has checked it
	named.Name = cmp.Or(named.Name, p.Name)
	if p.Canonical {
		p.Limit = min(p.Limit, defaultPage)
	}
	wanted := p.search()
	unread := map[string]json.RawMessage{} // decoding is left for the page, unless a search needs it
	all, err := listAll(ctx, s, p.Fleet, func(in hub.Inside) (items []httpapi.Object) {
		l := in.Locator()
		for _, k := range named.PreferExact(keys(in)) {
			o := query.Object(l, k)
			if e, ok := predicted[o.Key]; ok {
				o.State, o.Why, o.Findings = string(e.State), e.Why, remarksOf(e)
			}
			notServed := o.Delivery == projector.DeliveryWaiting || o.Delivery == projector.DeliveryInactive
			if inState := o.State == p.State || notServed && string(o.Delivery) == p.State; p.State != "" && !inState {
				continue
			}
			if p.Sort != "" {
				o.Rank = rankOf(k, in.Objects.Get(k))
			}
			if raw := query.Canonical(in, k); wanted.mayFindIn(raw) {
				o.Summarise(raw)
			} else {
				unread[o.Key] = raw
			}
			if p.Canonical {
				o.Canonical, _ = sanitizedObject(k, query.Canonical(in, k)) // a Secret that is not JSON is left out
			}
			items = append(items, o)
		}
		return items
	})
	if err != nil {
		return nil, err
	}
	out, err := paged(p.PageParam, all)
	if err != nil {
		return nil, err
	}
	for i, o := range out.Body.Items {
		if raw := unread[o.Key]; raw != nil {
			out.Body.Items[i].Summarise(raw)
		}
	}
	return out, nil
}

// rankOf returns 1 for an object with routes, 2 for other configuration, and 3 for facts about a cluster. o may be nil.
func rankOf(k ledger.ObjectKey, o *projector.Object) int {
	switch {
	case kinds.All.Routes(o) > 0:
		return 1
	case kinds.All.Holdable(k):
		return 2
	}
	return 3
}

func (s *server) object(ctx context.Context, p objectsParams) (*body[httpapi.Object], error) {
	var out body[httpapi.Object]
	var found []ledger.ObjectKey
	var raw json.RawMessage
	err := s.inspectAll(ctx, p.Fleet, func(in hub.Inside) {
		before := len(found)
		m := httpapi.ObjectMatch{Cluster: p.Cluster, Kind: p.Kind, Namespace: p.Namespace, Name: p.Name}
		found = append(found, m.PreferExact(query.KnownKeys(in, m.Matches))...)
		if len(found) == 1 && before == 0 {
			out.Body, raw = query.Object(in.Locator(), found[0]), query.Canonical(in, found[0])
			out.Body.Summarise(raw)
		}
	})
	switch {
	case err != nil:
		return nil, err
	case len(found) == 0:
		return nil, httpapi.Problemf(http.StatusNotFound, "there is no %.200q; see ‹chancery get objects›", p.Cluster+":"+p.Kind+"/"+p.Namespace+"/"+p.Name)
	case len(found) > 1:
		return nil, httpapi.Problemf(http.StatusConflict, "%s names %s and %s; add the group", p.Kind, found[0], found[1])
	}
	out.Body.Canonical, err = sanitizedObject(found[0], raw)
	return &out, err
}

// secretFields are the fields of a Secret that are shown.
var secretFields = []string{"apiVersion", "kind", "type", "metadata", "facts"}

// sanitizedObject returns an object's JSON as the API may show it: unchanged, except that a Secret keeps only secretFields.
// Secrets are recorded without their data, so this is a second line of defence.
func sanitizedObject(k ledger.ObjectKey, raw json.RawMessage) (json.RawMessage, error) {
	if k.Group != "" || k.Kind != "Secret" || raw == nil {
		return raw, nil
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(raw, &fields); err != nil {
		return nil, httpapi.Problemf(http.StatusInternalServerError, "%s is not JSON; run ‹chancery verify›", k)
	}
	out := map[string]json.RawMessage{}
	for _, f := range secretFields {
		if v, ok := fields[f]; ok {
			out[f] = v
		}
	}
	return json.Marshal(out)
}

func (s *server) findings(ctx context.Context, p objectsParams) (*body[httpapi.List[httpapi.Finding]], error) {
	keys, err := p.keys()
	if err != nil {
		return nil, err
	}
	predicted, err := s.predictActivation(ctx, p.Cluster)
	if err != nil {
		return nil, err
	}
	there := p.Object == "" || httpapi.IsKind(p.Object)
	all, err := listAll(ctx, s, p.Fleet, func(in hub.Inside) (items []httpapi.Finding) {
		for _, cluster := range in.Objects.Clusters() {
			if p.Cluster != "" && p.Cluster != string(cluster.Cluster) || p.Kind+p.Name+p.Object+p.Labels != "" {
				continue
			}
			for _, namespace := range cluster.Throttled {
				if p.State == "" && (p.Namespace == "" || p.Namespace == namespace) {
					items = append(items, query.ThrottledFinding(cluster.Cluster, namespace))
				}
			}
			if p.Namespace != "" {
				continue
			}
			for _, f := range cluster.Findings {
				items = append(items, httpapi.Finding{Severity: string(projector.Error), Object: string(cluster.Cluster) + ":" + f.Where, Message: message.Plain(f.Message)})
			}
		}
		for _, k := range keys(in) {
			there = true
			if e, ok := predicted[k.String()]; ok && (p.State == "" || p.State == string(e.State)) {
				items = append(items, remarksOf(e)...)
			}
			if r, ok := in.Report(k); ok && (p.State == "" || p.State == string(r.State)) {
				for _, f := range r.Findings {
					items = append(items, query.Finding(f, &k))
				}
			}
		}
		return items
	})
	switch {
	case err != nil:
		return nil, err
	case !there:
		return nil, statusError(httpapi.NoObject(p.Object))
	}
	return paged(p.PageParam, all)
}

// resourcesParams select resources of the target's snapshot.
type resourcesParams struct {
	FleetParam
	PageParam
	Type string `query:"type" enum:"upstreams,listeners,routes,endpoints,secrets"`
	Name string `query:"name" maxLength:"2000" doc:"exact name; the response then includes the body"`
}

func (s *server) resources(ctx context.Context, p resourcesParams) (*body[httpapi.List[httpapi.Resource]], error) {
	var out body[httpapi.List[httpapi.Resource]]
	var target *federation.RevisionState
	err := s.inspect(ctx, p.Fleet, func(in hub.Inside) {
		out.Body = listOf(in, []httpapi.Resource{})
		if r := in.Fleet.Revision(in.Fleet.Target.Revision); in.Fleet.TargetPosition > 0 && r != nil {
			one := *r
			target = &one
		}
	})
	if err != nil || target == nil {
		return &out, err
	}
	snapshot, err := s.snapshot(ctx, *target)
	if err != nil {
		return nil, httpapi.Problemf(http.StatusNotFound, "%s", err)
	}
	for _, t := range projector.ResourceTypes {
		if p.Type != "" && p.Type != t.String() {
			continue
		}
		for r := range snapshot.All(t) {
			if p.Name != "" && p.Name != r.Name {
				continue
			}
			v := httpapi.Resource{Type: t.String(), Name: r.Name, Version: r.Version.String(), Bytes: len(r.Bytes)}
			if p.Name != "" {
				v.Body, err = envoy.ToJSON(r, t)
				if err != nil {
					return nil, httpapi.Problemf(http.StatusInternalServerError, "%s %s: %v; run ‹chancery verify›", t, r.Name, err)
				}
			}
			out.Body.Items = append(out.Body.Items, v)
		}
	}
	page, err := paged(p.PageParam, out.Body)
	if err != nil {
		return nil, err
	}
	return page, s.sources(ctx, p.Fleet, page.Body.Items)
}

// sources adds to each resource the objects that it comes from, according to the newest compile. A served resource that is
// no longer compiled has none.
func (s *server) sources(ctx context.Context, fleet string, items []httpapi.Resource) error {
	types := map[string]projector.ResourceType{}
	for _, t := range projector.ResourceTypes {
		types[t.String()] = t
	}
	var compiler install.Reports
	if err := s.inspect(ctx, fleet, func(in hub.Inside) { compiler = in.Compiler }); err != nil {
		return err
	}
	for i := range items {
		for _, k := range compiler.Sources(types[items[i].Type], items[i].Name) {
			items[i].Sources = append(items[i].Sources, k.String())
		}
	}
	return nil
}

// sourcesOf returns the objects that a resource of the newest compile comes from. It
// may wait for a compile under way, which does not hold up the hub.
func (s *server) sourcesOf(ctx context.Context, fleet string, t projector.ResourceType, name string) ([]ledger.ObjectKey, error) {
	var compiler install.Reports
	if err := s.inspect(ctx, fleet, func(in hub.Inside) { compiler = in.Compiler }); err != nil {
		return nil, err
	}
	return compiler.Sources(t, name), nil
}
