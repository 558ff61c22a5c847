package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/show"
	"github.com/chancery-dev/chancery/projector/explain"
)

// blameCommand tells who set what is set.
func blameCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "blame KIND NAME | OBJECT | HOST/PATH | URL", Short: "Show who set each field that is served",
		Long: `Show the last change to each field of an object: when it was made, who made it,
and the Git revision that the object named at the time.

  chancery blame mapping cart -n shop
  chancery blame shop.example.com/cart     the objects that handle a request for that path

OBJECT is [cluster:]kind/namespace/name, kind/name or a name. An argument with a
scheme, or with a dot in its first part, is treated as a host.`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			object, err := objectName(args)
			if err != nil {
				return err
			}
			return g.ask(cmd.Context(), func(ctx context.Context, c *httpapi.Client) error {
				names := []string{object}
				if len(args) == 1 && isHost(args[0]) {
					if names, err = behind(ctx, g, c, args[0]); err != nil {
						return err
					}
				}
				for i, name := range names {
					b, err := c.Blame(ctx, name, httpapi.ScopeParam{Cluster: g.cluster, Namespace: g.namespace})
					if err != nil {
						return err
					}
					if i > 0 && !g.show.Format.Structured() {
						fmt.Fprintln(cmd.OutOrStdout())
					}
					if err := show.Blame(cmd.OutOrStdout(), b, g.show); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
	scopeFlags(cmd)
	return cmd
}

// isHost tells a host with a path from an object.
func isHost(s string) bool {
	if strings.Contains(s, "://") {
		return true
	}
	first, _, _ := strings.Cut(s, "/")
	kind, _, _ := strings.Cut(first, ".")
	if _, port, ok := strings.Cut(first, ":"); ok && !strings.HasPrefix(s, "*") { // HOST:PORT, or CLUSTER:KIND
		_, err := strconv.ParseUint(port, 10, 16)
		return err == nil
	}
	return strings.Contains(first, ".") && !isKind(kind, first) || strings.HasPrefix(s, "*")
}

// isKind reports whether a word is a kind with its group, Mapping.getambassador.io.
func isKind(kind, word string) bool {
	return kind != "" && kind[0] >= 'A' && kind[0] <= 'Z' || httpapi.IsKind(word)
}

// behind returns the objects that decide about a request.
func behind(ctx context.Context, g globals, c *httpapi.Client, where string) ([]string, error) {
	schemes := []string{""}
	if !strings.Contains(where, "://") {
		schemes = []string{"https://", "http://"}
	}
	for _, scheme := range schemes {
		r, err := explain.NewRequest("", scheme+where, nil)
		if err != nil {
			return nil, usageError(err.Error())
		}
		e, err := c.Explain(ctx, httpapi.ExplainCommand{Fleet: g.fleet, Request: r})
		if err != nil {
			return nil, err
		}
		var names []string
		add := func(o *explain.Origin) {
			if o != nil && !slices.Contains(names, o.Key) {
				names = append(names, o.Key)
			}
		}
		for i := range e.Routes {
			if e.Routes[i].Share > 0 {
				add(e.Routes[i].From)
			}
		}
		if len(names) == 0 {
			continue
		}
		if e.Host != nil {
			add(e.Host.From)
		}
		return names, nil
	}
	return nil, errors.New("no route matches " + where + "; to see why: chancery explain " + shellWord(schemes[0]+where))
}
