package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
)

// maxMomentsTried bounds the past moments that are rebuilt to find out whether an object once served a path.
const maxMomentsTried = 5

// objectsBehind returns the keys of the objects that a rollback of a HOST/PATH is about. With a restore point, these
// are the objects that serve the path now or did then. Without one, it is the object whose change last affected the
// path. That may not be the one that serves it now: the path of a route that was moved or deleted falls to another.
func (g globals) objectsBehind(ctx context.Context, c *httpapi.Client, where, restorePoint string) ([]string, error) {
	if g.fleet == "" && g.cluster == "" {
		fleets, err := fleetsServing(ctx, c, where)
		switch {
		case err != nil:
			return nil, err
		case len(fleets) > 1:
			return nil, usageError(fmt.Sprintf("several fleets serve %s; %s: %s", where, askForFleet, strings.Join(fleets, ", ")))
		case len(fleets) == 1:
			g.fleet = fleets[0]
		}
	}
	owners, err := g.ownersOf(ctx, c, where, "")
	if err != nil {
		return nil, err
	}
	if restorePoint != "" {
		earlier, err := g.ownersOf(ctx, c, where, restorePoint)
		if err != nil {
			return nil, err
		}
		owners = append(owners, earlier...)
	} else if owners, err = g.lastChanged(ctx, c, where, owners); err != nil {
		return nil, err
	}
	if len(owners) == 0 {
		return nil, fmt.Errorf("no route matches %s; see chancery get routes, and chancery history %s", where, shellWord(where))
	}
	slices.Sort(owners)
	return slices.Compact(owners), nil
}

// lastChanged returns the object of the newest change that was to one of a path's owners, or that took the path from its
// object. If history has none, it returns the owners.
func (g globals) lastChanged(ctx context.Context, c *httpapi.Client, where string, owners []string) ([]string, error) {
	host, path := hostAndPath(where)
	changes, err := c.History(ctx, query("host", host, "path", cmp.Or(path, "/"), "changes", "true", "cluster", g.cluster, "namespace", g.namespace))
	if err != nil {
		return nil, err
	}
	tried := 0
	for _, e := range changes.Items {
		switch {
		case e.Type != "put" && e.Type != "delete":
		case slices.Contains(owners, e.Object):
			return []string{e.Object}, nil
		case tried < maxMomentsTried:
			tried++
			before, err := g.ownersOf(ctx, c, where, fmt.Sprint("position:", e.Position-1))
			if err != nil && !errors.Is(err, httpapi.ErrNotFound) {
				return nil, err
			}
			if slices.Contains(before, e.Object) {
				return []string{e.Object}, nil
			}
		}
	}
	return owners, nil
}

// ownersOf returns the objects whose routes take the requests for a HOST/PATH at a moment, or now if that is "". These
// are the route that comes first, and those with the same host and path: canaries, and routes with conditions.
func (g globals) ownersOf(ctx context.Context, c *httpapi.Client, where, at string) (owners []string, err error) {
	q := query("url", where, "at", at, "fleet", g.fleet, "cluster", g.cluster, "namespace", g.namespace)
	routes, err := httpapi.All[httpapi.Route](ctx, c, "/v1/routes", q)
	if err != nil {
		return nil, err
	}
	who, err := c.WhoAmI(ctx)
	if err != nil {
		return nil, err
	}
	for _, first := range routes.Items {
		for _, r := range routes.Items {
			same := r.Fleet == first.Fleet && r.Host == first.Host && r.Path == first.Path
			if first.Rank == 1 && same && r.Owner != "" {
				owners = append(owners, ownCopy(who, r))
			}
		}
	}
	return owners, nil
}

// ownCopy returns the key of a route's object. If that is in another cluster of a shared namespace, it returns the key
// of the copy in the caller's cluster.
func ownCopy(who httpapi.Caller, r httpapi.Route) string {
	mayView := func(cluster ledger.ClusterName) bool {
		return who.MayIn(httpapi.RightView, federation.Scope{Cluster: cluster, Namespace: r.Namespace})
	}
	if mayView(ledger.ClusterName(r.Cluster)) {
		return r.Owner
	}
	for _, scope := range who.Grants[httpapi.RightView] {
		if mayView(scope.Cluster) {
			return string(scope.Cluster) + strings.TrimPrefix(r.Owner, r.Cluster)
		}
	}
	return r.Owner
}
