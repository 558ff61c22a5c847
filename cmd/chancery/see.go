package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/console/show"
)

// statusCommand says how an install is.
func statusCommand() *cobra.Command {
	var watch, wait bool
	var at *string
	cmd := &cobra.Command{
		Use: "status", Short: "Show the status of the install",
		Long: `Show the status of the install: a one-line summary, then clusters, edges, holds and
pending items. The states are Serving, Applying, Behind, Rejected, Held and Offline.

With --at, show the status at a past moment: the target recorded by then, and the
revision that each edge had proved to serve by then.

Exit code 3: a cluster cannot be read, or an Envoy refuses its target or does not respond.
With -o json or yaml, check inSync instead.
Exit code 4, with --wait: the install was not in sync within --timeout.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := errors.Join(exclusive(cmd, "at", "watch", "wait"), exclusive(cmd, "watch", "wait")); err != nil {
				return err
			}
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			then, err := parseAt(*at, time.Now())
			switch {
			case err != nil:
				return err
			case watch:
				return watchStatus(cmd, g)
			case wait:
				return awaitSync(cmd, g)
			}
			return g.ask(cmd.Context(), func(ctx context.Context, c *console.Client) error {
				var s console.Status
				if err := c.Get(ctx, "/v1/status", query("fleet", g.fleet, "at", then), &s); err != nil {
					return err
				}
				err := show.Status(cmd.OutOrStdout(), s, g.show)
				if document := g.show.Format == show.JSON || g.show.Format == show.YAML; err == nil && !document && !g.offline && then == "" && s.Degraded() {
					return &exitError{code: exitFindings}
				}
				return err
			})
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "keep watching until interrupted")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the install is in sync")
	at = atFlag(cmd)
	return cmd
}

// awaitSync shows the status once it is in sync.
func awaitSync(cmd *cobra.Command, g globals) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), g.timeout)
	defer cancel()
	for missing := ""; ; {
		var s console.Status
		err := g.ask(ctx, func(ctx context.Context, c *console.Client) (err error) {
			s, err = c.Status(ctx, g.fleet)
			return err
		})
		var final *exitError
		switch {
		case s.InSync:
			return show.Status(cmd.OutOrStdout(), s, g.show)
		case ctx.Err() != nil:
		case errors.As(err, &final):
			return err
		case err != nil: // the hub may be starting
			missing = err.Error()
		default:
			missing = s.Sentence
		}
		select {
		case <-ctx.Done():
			return &exitError{code: exitTimeout, err: fmt.Errorf("not in sync within %s: %s", g.timeout, missing)}
		case <-time.After(refreshPeriod / 4):
		}
	}
}

// refreshPeriod is how often a watched status is asked for.
const refreshPeriod = time.Second

const clearScreen = "\x1b[H\x1b[2J"

// watchStatus shows the status again and again: on a terminal in place, else
// whenever more than ages has changed.
func watchStatus(cmd *cobra.Command, g globals) (err error) {
	client, done, err := g.connect()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	ctx, last := cmd.Context(), ""
	tick := time.NewTicker(refreshPeriod)
	defer tick.Stop()
	for {
		limited, cancel := context.WithTimeout(ctx, g.timeout)
		s, err := client.Status(limited, g.fleet)
		cancel()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		var out bytes.Buffer
		if g.show.Format == show.JSON {
			err = show.Line(&out, "Status", s)
		} else {
			err = show.Status(&out, s, g.show)
		}
		if err != nil {
			return err
		}
		target := uint64(0)
		if s.Target != nil {
			target = s.Target.Generation
		}
		now := fmt.Sprint(s.State, s.Position, s.Envoys, s.Served, target, s.Objects, s.Notes)
		for _, e := range s.Edges {
			now += fmt.Sprint(e.Name, e.State, e.Generation, e.Note)
		}
		switch {
		case g.show.Colour:
			out = *bytes.NewBuffer(append([]byte(clearScreen), out.Bytes()...))
		case now == last:
			out.Reset()
		case last != "" && g.show.Format != show.JSON:
			out = *bytes.NewBuffer(append([]byte("\n"), out.Bytes()...))
		}
		last = now
		if _, err := cmd.OutOrStdout().Write(out.Bytes()); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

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
			return askAt(cmd, *at, func(ctx context.Context, g globals, c *console.Client, then string) error {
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

func get(ctx context.Context, cmd *cobra.Command, g globals, c *console.Client, args []string, state, at string, limit int) error {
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
			return console.NoObject(kind + "/" + name)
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
			var r console.Revision
			if err := c.Get(ctx, "/v1/revisions/"+strconv.FormatUint(n, 10), q, &r); err != nil {
				return err
			}
			return show.Revision(w, r, g.show)
		}
		q.Set("limit", strconv.Itoa(limit))
		return fetch(ctx, c, "/v1/revisions", q, func(l console.List[console.Revision]) error { return show.Revisions(w, l, g.show) })
	case "edges", "edge":
		return fetch(ctx, c, "/v1/edges", q, func(l console.List[console.Edge]) error {
			l.Items = named(l.Items, name, func(e console.Edge) string { return e.Name })
			return found(len(l.Items), show.Edges(w, l, g.show))
		})
	case "clusters", "cluster":
		return fetch(ctx, c, "/v1/clusters", q, func(l console.List[console.Cluster]) error {
			l.Items = named(l.Items, name, func(s console.Cluster) string { return s.Cluster })
			return found(len(l.Items), show.Clusters(w, l, g.show))
		})
	case "holds", "hold":
		return fetch(ctx, c, "/v1/holds", q, func(l console.List[console.Hold]) error {
			l.Items = named(l.Items, name, func(h console.Hold) string { return h.ID })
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
		return fetch(ctx, c, "/v1/resources", q, func(l console.List[console.Resource]) error {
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
		return fetch(ctx, c, "/v1/findings", q, func(l console.List[console.Finding]) error { return show.Findings(w, l, g.show) })
	}
	return fetch(ctx, c, "/v1/objects", q, func(l console.List[console.Object]) error {
		switch named := object != "" && !console.IsKind(object); {
		case named && len(l.Items) == 0 && object == kind:
			return console.UnknownKind(kind) // nor is it an object's name
		case named && len(l.Items) == 0:
			return console.NoObject(object)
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
func objectOf(ctx context.Context, g globals, c *console.Client, o console.Object, at string) (console.Object, error) {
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
	var one console.Object
	return one, c.Get(ctx, path, query("fleet", g.fleet, "at", at), &one)
}

// fetch asks for a list and hands it on.
func fetch[T any](ctx context.Context, c *console.Client, path string, q url.Values, use func(console.List[T]) error) error {
	var l console.List[T]
	if err := c.Get(ctx, path, q, &l); err != nil {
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

// historyCommand lists what was recorded.
func historyCommand() *cobra.Command {
	var since, before, kind, host, path, actor string
	var limit int
	var watch, export, all bool
	cmd := &cobra.Command{
		Use: "history [KIND | KIND NAME | OBJECT | HOST/PATH | /PATH]", Short: "Show who changed what, when and why",
		Long: `List changes to objects and decisions of operators, newest first, with the outcome of
each. For one object, the list includes decisions about holds on it. --all lists
everything in the ledger: revisions, validations, targets, results and syncs.

  chancery history mapping cart            or [cluster:]kind/namespace/name, kind/name, a name, a kind
  chancery history shop.example.com/cart   objects that ever applied to this host and path
  chancery history -n shop --since 14:03   changes in a namespace

The author of a change is shown with the source of that information: (file) is the owner
of a file, (managed-fields) is a tool, and (operator) is the name in a certificate.`,
		Args: cobra.MaximumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			object := ""
			switch {
			case len(args) == 0:
			case len(args) == 1 && (isHost(args[0]) || strings.HasPrefix(args[0], "/")):
				if host+path != "" {
					return usageError("specify the host and the path only once: as HOST/PATH, or with --host and --path")
				}
				host, path = hostAndPath(args[0])
			default:
				if object, err = objectName(args); err != nil {
					return err
				}
			}
			q := query("cluster", g.cluster, "namespace", g.namespace, "object", object, "type", kind, "host", host, "path", path, "actor", actor)
			for _, p := range []struct{ flag, param, value string }{{"since", "since", since}, {"before", "until", before}} {
				if p.value == "" {
					continue
				}
				t, err := parseTime(p.value, time.Now())
				if err != nil {
					return usageError("--" + p.flag + " " + err.Error())
				}
				q.Set(p.param, t.UTC().Format(time.RFC3339Nano))
			}
			if err := console.CheckEventType(kind); err != nil {
				return usageError("--type: " + err.Error())
			}
			if !all && !export && kind == "" {
				q.Set("changes", "true")
			}
			if limit < 1 || limit > 1000 {
				return usageError(fmt.Sprintf("--limit %d: want 1 to 1000", limit))
			}
			q.Set("limit", strconv.Itoa(limit))
			if err := exclusive(cmd, "watch", "export"); err != nil {
				return err
			}
			switch {
			case export && cmd.Flags().Changed("limit"):
				return usageError("--export writes all matching events: narrow it with --since and --before, not with --limit")
			case watch:
				return watchHistory(cmd, g, q)
			case export:
				return exportHistory(cmd, g, q)
			}
			return g.ask(cmd.Context(), func(ctx context.Context, c *console.Client) error {
				l, err := c.History(ctx, q)
				if err != nil {
					return err
				}
				if err := show.History(cmd.OutOrStdout(), l, g.show); err != nil {
					return err
				}
				switch {
				case !l.Back.IsZero():
					fmt.Fprintf(cmd.ErrOrStderr(), "There may be more: continue with --before %s\n", l.Back.UTC().Format(time.RFC3339Nano))
				case l.More:
					fmt.Fprintln(cmd.ErrOrStderr(), "There is more: raise --limit, or narrow with --since and --before.")
				}
				return nil
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&since, "since", "", "not older than this: a time (RFC 3339), a time of day (14:03, UTC) or an age (90s, 2h, 7d)")
	f.StringVar(&before, "before", "", "not newer than this: a time, a time of day or an age")
	f.StringVar(&host, "host", "", "only objects that apply to this host")
	f.StringVar(&path, "path", "", "only objects with a route that matches this path")
	f.StringVar(&actor, "actor", "", "only actors whose name contains this text")
	f.StringVar(&kind, "type", "", "only events of this type: put, delete, target, hold, …")
	f.IntVar(&limit, "limit", 50, "maximum number of results, 1 to 1000")
	f.BoolVarP(&watch, "watch", "w", false, "keep watching until interrupted; oldest first")
	f.BoolVar(&all, "all", false, "show everything; list all events")
	f.BoolVar(&export, "export", false, "write all matching events as recorded: CloudEvents, one JSON document per line, oldest first")
	scopeFlags(cmd)
	return cmd
}

// hostAndPath reads HOST/PATH or a URL, or a path that begins with a slash.
func hostAndPath(s string) (host, path string) {
	if _, rest, ok := strings.Cut(s, "://"); ok {
		s = rest
	}
	host, path, ok := strings.Cut(s, "/")
	if ok && path != "" {
		path = "/" + path
	}
	return host, path
}

func watchHistory(cmd *cobra.Command, g globals, q url.Values) (err error) {
	client, done, err := g.connect()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	return client.FollowHistory(cmd.Context(), q, func(e console.Event) error { return show.EventLine(cmd.OutOrStdout(), e, g.show) })
}

// parseTime reads an RFC 3339 time, a time of day (UTC), which is the last such, or an
// age before now.
func parseTime(s string, now time.Time) (time.Time, error) {
	if t, err := time.Parse(time.RFC3339, s); err == nil {
		return t, nil
	}
	if t, ok := timeOfDay(s, now); ok {
		if t.After(now) {
			t = t.AddDate(0, 0, -1)
		}
		return t, nil
	}
	if days, ok := strings.CutSuffix(s, "d"); ok {
		if n, err := strconv.Atoi(days); err == nil && n >= 0 && n < 100_000 {
			return now.AddDate(0, 0, -n), nil
		}
	}
	if d, err := time.ParseDuration(s); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	return time.Time{}, fmt.Errorf("%q: want a time like 2026-11-25T08:00:00Z or 14:03 (UTC), or an age like 90s, 2h or 7d", s)
}

// timeOfDay reads a time of today, in UTC.
func timeOfDay(s string, now time.Time) (time.Time, bool) {
	now = now.UTC()
	for _, layout := range []string{"15:04", time.TimeOnly} {
		if t, err := time.Parse(layout, s); err == nil {
			return time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), t.Second(), 0, time.UTC), true
		}
	}
	return time.Time{}, false
}
