package server

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/federation/query"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/access"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// A route that several clusters have in a shared namespace is served once, under the name of one of them. Its team must
// find it from any of these clusters. So who may view such a namespace in one cluster sees what the whole fleet serves for it.
// Like any right to view, that covers the past. The other clusters' manifests stay hidden.

// showsServed reports whether a request asks for the served configuration, or for the holds that decide it.
func showsServed(r *http.Request) bool {
	readsHolds := r.Method == http.MethodGet && strings.HasPrefix(r.URL.Path, "/v1/holds")
	return readsHolds || slices.Contains(servedPaths, r.URL.Path)
}

var servedPaths = []string{
	"/v1/status", "/v1/routes", "/v1/explain", "/v1/diff", "/v1/traffic", "/v1/traffic/series", "/v1/rollback/plan",
	httpapi.PlanPath, httpapi.RequestHistoryPath, httpapi.RequestBlamePath,
}

// acrossFleets returns a context in which the caller may view their shared namespaces in all clusters that share them.
func (s *server) acrossFleets(ctx context.Context) context.Context {
	if !access.SightOf(ctx).Limited {
		return ctx
	}
	soon, cancel := context.WithTimeout(ctx, inspectLimit)
	defer cancel()
	in, err := s.Hub.View(soon)
	if err != nil || in.State.Settings == nil {
		return ctx // the operation will report the error
	}
	return access.WithSharedNamespaces(ctx, in.State)
}

// inOtherCluster reports whether the manifest of an object is hidden from the caller, even if they may see how it is served.
func inOtherCluster(ctx context.Context, key string) bool {
	k, err := ledger.ParseObjectKey(key)
	return err == nil && access.SightOf(access.InOwnClusters(ctx)).Hides(k)
}

// clusterOfShared picks the cluster in which to plan objects whose namespaces all the clusters share: the one with the
// newest copy of the first object. It returns "" if any namespace is not shared.
func clusterOfShared(in hub.Inside, clusters []ledger.ClusterName, objects []httpapi.PlanObject) ledger.ClusterName {
	isOwn := func(o httpapi.PlanObject) bool {
		return slices.ContainsFunc(clusters, func(c ledger.ClusterName) bool { return !in.Objects.SharesNamespace(c, o.Namespace) })
	}
	if len(objects) == 0 || len(clusters) == 0 || slices.ContainsFunc(objects, isOwn) {
		return ""
	}
	var keys []ledger.ObjectKey
	for _, c := range clusters {
		o := objects[0]
		keys = append(keys, ledger.ObjectKey{Cluster: c, Group: o.Group, Kind: o.Kind, Namespace: o.Namespace, Name: o.Name})
	}
	newest, _ := query.NewestCopy(in, keys)
	return newest.Cluster
}

// sharedNames returns, for each event, a name that is the same for all copies of its object: fleet and key without cluster.
// The name is "" if the object is not shared, or if the state cannot be read, as in a shredded copy of a ledger.
func (s *server) sharedNames(ctx context.Context, events []httpapi.Event) []string {
	shared := make([]string, len(events))
	_ = s.inspectAll(ctx, "", func(in hub.Inside) {
		for i, e := range events {
			if k, err := ledger.ParseObjectKey(e.Object); err == nil && in.Objects.Shared(k) && in.State.FleetOf(k.Cluster) == in.Fleet.Name {
				shared[i] = string(in.Fleet.Name) + projector.WithoutCluster(k).String()
			}
		}
	})
	return shared
}

// copiesApart is the greatest distance, in ledger positions, at which the same change to two copies of an object is merged
// into one line across pages of history.
const copiesApart = 2000

// withNeighbours returns a page of history extended by the selected events within copiesApart positions before and after it,
// and the index in the result at which the page begins.
func (s *server) withNeighbours(ctx context.Context, sel selector, page []httpapi.Event) (events []httpapi.Event, first int, err error) {
	newest, oldest := page[0].Position, page[len(page)-1].Position
	sel.scan = copiesApart
	newer, err := s.backward(ctx, sel, min(ledger.Position(newest+copiesApart), s.Ledger.Size()), 0, copiesApart)
	if err != nil {
		return nil, 0, err
	}
	older, err := s.backward(ctx, sel, ledger.Position(oldest-1), 0, copiesApart)
	newer.Items = slices.DeleteFunc(newer.Items, func(e httpapi.Event) bool { return e.Position <= newest })
	older.Items = slices.DeleteFunc(older.Items, func(e httpapi.Event) bool { return e.Position+copiesApart < oldest })
	return slices.Concat(newer.Items, page, older.Items), len(newer.Items), err
}

// mergeCopies returns a page of history, newest first, in which the same change to copies of an object in several clusters
// appears once: as its earliest event, which lists the other clusters. That event may be on another page.
func (s *server) mergeCopies(ctx context.Context, sel selector, page []httpapi.Event) ([]httpapi.Event, error) {
	onPage := map[string]bool{}
	for _, name := range s.sharedNames(ctx, page) {
		onPage[name] = true
	}
	delete(onPage, "")
	if len(onPage) == 0 {
		return page, nil
	}
	events, begin, err := s.withNeighbours(ctx, sel, page)
	if err != nil {
		return nil, err
	}
	shared := s.sharedNames(ctx, events)
	type line struct {
		index   int
		content ledger.Digest // zero for a deletion
	}
	lines, merged := map[string][]line{}, map[int]bool{}
	for i, e := range slices.Backward(events) {
		if !onPage[shared[i]] {
			continue
		}
		events[i].Shared = true
		content, known := s.contentOf(e)
		if !known {
			continue
		}
		for _, l := range slices.Backward(lines[shared[i]]) {
			first := &events[l.index]
			if first.Cluster == e.Cluster || slices.Contains(first.Copies, e.Cluster) {
				break // the cluster has come this far, so an earlier content is a revert
			}
			samePage := i >= begin && l.index < begin+len(page)
			if l.content == content && (samePage || e.Position-first.Position <= copiesApart) {
				first.Copies, merged[i] = append(first.Copies, e.Cluster), true
				break
			}
		}
		if !merged[i] {
			lines[shared[i]] = append(lines[shared[i]], line{i, content})
		}
	}
	out := make([]httpapi.Event, 0, len(page))
	for i := begin; i < begin+len(page); i++ {
		if !merged[i] {
			out = append(out, events[i])
		}
	}
	return out, nil
}

// contentOf returns the digest of an object's content after event e, zero for a deletion. ok is false if e cannot be read.
func (s *server) contentOf(e httpapi.Event) (content ledger.Digest, ok bool) {
	if e.Type == "delete" {
		return content, true
	}
	pos := ledger.Position(e.Position)
	recorded, err := ledger.EventAt(s.Ledger, pos)
	if err != nil {
		return content, false
	}
	o, err := projector.ObjectOf(pos, recorded)
	if err != nil || o == nil {
		return content, false
	}
	return kinds.All.ContentOf(o), true
}
