package cli

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/show"
)

// getCommand lists things.
func getCommand() *cobra.Command {
	var state string
	var limit int
	var at *string
	cmd := &cobra.Command{
		Use: "get [KIND [NAME]]", Short: "List objects, revisions, edges, clusters, holds, findings or resources",
		Long: `List all objects, or those of one Kubernetes kind, with their state:

  chancery get                     all objects
  chancery get mappings -n shop    objects of one kind in a namespace
  chancery get mapping web         one object, its report and its canonical form
  chancery get mapping/shop/web    the same, named as in tables and history
  chancery get web                 any object with this name
  chancery get findings            findings about objects, errors first
  chancery get revisions [rN]      compiled revisions and their results
  chancery get resources [TYPE/NAME]   resources of the snapshot that is served
  chancery get edges | clusters | holds`,
		Args: cobra.MaximumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return askAt(cmd, *at, func(ctx context.Context, g globals, c *httpapi.Client, then string) error {
				return get(ctx, cmd, g, c, args, state, then, limit)
			})
		},
	}
	cmd.Flags().StringVar(&state, "state", "", "only objects in this state: accepted, rejected, held, ignored, deleted (but served until the deletion is approved) or unknown")
	cmd.Flags().IntVar(&limit, "limit", 50, "maximum number of results, 1 to 1000; applies to revisions")
	at = atFlag(cmd)
	scopeFlags(cmd)
	return cmd
}

func get(ctx context.Context, cmd *cobra.Command, g globals, c *httpapi.Client, args []string, state, at string, limit int) error {
	kind, name := "objects", ""
	if len(args) > 0 {
		kind, name = kindAndName(args)
	}
	if list := strings.TrimSuffix(kind, "s"); slices.Contains([]string{"revision", "rev", "edge", "cluster", "hold", "resource"}, list) {
		for _, flag := range []string{"cluster", "namespace", "state"} {
			if cmd.Flags().Changed(flag) {
				return usageError(fmt.Sprintf("--%s is for objects and findings, not for %s", flag, kind))
			}
		}
	}
	w, q := cmd.OutOrStdout(), query("fleet", g.fleet, "at", at)
	// found refuses what was named and is not there: empty is an answer to a list only.
	found := func(n int, err error) error {
		if err == nil && n == 0 && name != "" {
			return httpapi.NoObject(kind + "/" + name)
		}
		return err
	}
	switch kind {
	case "revisions", "revision", "rev":
		if name != "" {
			n, err := revisionOf(ctx, g, c, name)
			if err != nil {
				return err
			}
			var r httpapi.Revision
			if err := c.Get(ctx, "/v1/revisions/"+strconv.FormatUint(n, 10), q, &r); err != nil {
				return err
			}
			return show.Revision(w, r, g.show)
		}
		q.Set("limit", strconv.Itoa(limit))
		return fetch(ctx, c, "/v1/revisions", q, func(l httpapi.List[httpapi.Revision]) error { return show.Revisions(w, l, g.show) })
	case "edges", "edge":
		return fetch(ctx, c, "/v1/edges", q, func(l httpapi.List[httpapi.Edge]) error {
			l.Items = named(l.Items, name, func(e httpapi.Edge) string { return e.Name })
			return found(len(l.Items), show.Edges(w, l, g.show))
		})
	case "clusters", "cluster":
		return fetch(ctx, c, "/v1/clusters", q, func(l httpapi.List[httpapi.Cluster]) error {
			l.Items = named(l.Items, name, func(s httpapi.Cluster) string { return s.Cluster })
			return found(len(l.Items), show.Clusters(w, l, g.show))
		})
	case "holds", "hold":
		return fetch(ctx, c, "/v1/holds", q, func(l httpapi.List[httpapi.Hold]) error {
			l.Items = named(l.Items, name, func(h httpapi.Hold) string { return h.ID })
			return found(len(l.Items), show.Holds(w, l, g.show))
		})
	case "resources", "resource":
		if t, n, ok := strings.Cut(name, "/"); ok {
			q.Set("type", t)
			name = n
		}
		if name != "" {
			q.Set("name", name)
		}
		return fetch(ctx, c, "/v1/resources", q, func(l httpapi.List[httpapi.Resource]) error {
			return found(len(l.Items), show.Resources(w, l, g.show))
		})
	}
	object := name
	if !slices.Contains([]string{"findings", "finding", "objects", "object", "all"}, kind) {
		var err error
		if object, err = objectName(args); err != nil {
			return err
		}
	}
	for k, v := range map[string]string{"cluster": g.cluster, "namespace": g.namespace, "object": object, "state": state} {
		if v != "" {
			q.Set(k, v)
		}
	}
	if kind == "findings" || kind == "finding" {
		return fetch(ctx, c, "/v1/findings", q, func(l httpapi.List[httpapi.Finding]) error { return show.Findings(w, l, g.show) })
	}
	return fetch(ctx, c, "/v1/objects", q, func(l httpapi.List[httpapi.Object]) error {
		switch named := object != "" && !httpapi.IsKind(object); {
		case named && len(l.Items) == 0 && object == kind:
			return httpapi.UnknownKind(kind) // nor is it an object's name
		case named && len(l.Items) == 0:
			return httpapi.NoObject(object)
		case named && len(l.Items) == 1:
			one, err := objectOf(ctx, g, c, l.Items[0], at)
			if err != nil {
				return err
			}
			return show.Object(w, one, g.show)
		}
		return show.Objects(w, l, g.show)
	})
}

// kindAndName reads KIND, KIND NAME or KIND/NAME; NAME may have a namespace before it,
// and KIND a cluster.
func kindAndName(args []string) (kind, name string) {
	if len(args) == 2 {
		return args[0], args[1]
	}
	kind, name, _ = strings.Cut(args[0], "/")
	return kind, name
}

// objectOf asks for all of an object of a list.
func objectOf(ctx context.Context, g globals, c *httpapi.Client, o httpapi.Object, at string) (httpapi.Object, error) {
	ns := o.Namespace
	if ns == "" {
		ns = "_"
	}
	group := o.Kind
	if o.Group != "" {
		group += "." + o.Group
	}
	path := "/v1/objects"
	for _, part := range []string{o.Cluster, group, ns, o.Name} {
		path += "/" + url.PathEscape(part)
	}
	var one httpapi.Object
	return one, c.Get(ctx, path, query("fleet", g.fleet, "at", at), &one)
}

// fetch asks for a list and hands it on.
func fetch[T any](ctx context.Context, c *httpapi.Client, path string, q url.Values, use func(httpapi.List[T]) error) error {
	l, err := httpapi.All[T](ctx, c, path, q)
	if err != nil {
		return err
	}
	return use(l)
}

// named keeps the things with a name, all where it is empty.
func named[T any](all []T, name string, nameOf func(T) string) []T {
	out := []T{}
	for _, it := range all {
		if name == "" || nameOf(it) == name {
			out = append(out, it)
		}
	}
	return out
}

func query(pairs ...string) url.Values {
	q := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			q.Set(pairs[i], pairs[i+1])
		}
	}
	return q
}

// parseRevision reads rN or N.
func parseRevision(s string) (uint64, error) {
	n, err := strconv.ParseUint(strings.TrimPrefix(s, "r"), 10, 64)
	if err != nil || n == 0 {
		return 0, usageError(fmt.Sprintf("revision %q: want rN, as chancery get revisions lists them", s))
	}
	return n, nil
}
