package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/show"
)

const (
	// chosen is how the commands name a rollout, and choosing explains that.
	chosen   = " [ROLLOUT | KIND NAME | OBJECT]"
	choosing = `Name a rollout by its number, by an object that it changes, or by -n NAMESPACE.
If only one is under way, it needs no name.`
)

// rolloutCommand shows and steers rollouts.
func rolloutCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rollout", Short: "Show and control rollouts",
		Long: `A change reaches the rings of a fleet one after the other, and passes gates between
them. Each tenant has a rollout of its own, and all run side by side. If a gate fails,
the rollout leaves all rings and the object at fault is held. A Fleet's spec.rollout
sets rings and gates.

` + choosing,
	}
	cmd.AddCommand(rolloutListCommand(), rolloutShowCommand(),
		steerCommand(federation.Promote, "Approve the current ring or, if it needs no approval, stop waiting for its gates"),
		steerCommand(federation.Pause, "Keep the rollout in its current ring; gates can still halt it"),
		steerCommand(federation.Resume, "Resume a paused rollout"),
		steerCommand(federation.Abort, "Take the rollout out of all rings, and hold its changes"))
	return cmd
}

func rolloutListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls" + chosen, Aliases: []string{"list"}, Short: "List recent rollouts, and upgrades under way", Args: cobra.MaximumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			choice, err := chooseRollout(cmd, args)
			if err != nil {
				return err
			}
			return choice.ask(cmd.Context(), func(ctx context.Context, c *httpapi.Client) error {
				l, err := choice.list(ctx, c)
				if err != nil {
					return err
				}
				defer sayUpgrades(ctx, cmd, c, choice.globals)
				return show.Rollouts(cmd.OutOrStdout(), l, choice.show)
			})
		},
	}
	scopeFlags(cmd)
	return cmd
}

// sayUpgrades describes the upgrades under way, which are steered like rollouts.
func sayUpgrades(ctx context.Context, cmd *cobra.Command, c *httpapi.Client, g globals) {
	s, _ := c.Status(ctx, g.fleet) // it is only a note
	for _, u := range s.Upgrades {
		fmt.Fprintln(cmd.ErrOrStderr(), "note:", show.Clean(u.String()))
	}
}

func rolloutShowCommand() *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use: "show" + chosen, Short: "Show the rings and gates of a rollout", Args: cobra.MaximumNArgs(2),
		Long: "Show the rings and gates of a rollout.\n\n" + choosing + " If none is, the newest is shown.",
		RunE: func(cmd *cobra.Command, args []string) error {
			choice, err := chooseRollout(cmd, args)
			if err != nil {
				return err
			}
			g := choice.globals
			for shown := ""; ; {
				r, err := choice.find(cmd.Context())
				if err != nil {
					return err
				}
				choice.fleet, choice.id = r.Fleet, r.ID
				var out bytes.Buffer
				if watch && g.show.Colour {
					out.WriteString(clearScreen)
				}
				if err := show.Rollout(&out, r, g.show); err != nil {
					return err
				}
				if out.String() != shown {
					shown = out.String()
					fmt.Fprint(cmd.OutOrStdout(), shown)
				}
				switch {
				case !watch, r.State == string(federation.Completed):
					return nil
				case !r.Ended.IsZero():
					return &exitError{code: exitRefused}
				}
				select {
				case <-cmd.Context().Done():
					return nil
				case <-time.After(refreshPeriod / 2):
				}
			}
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "keep watching until interrupted; exits when the rollout ends, with exit code 5 unless it completed")
	scopeFlags(cmd)
	return cmd
}

func steerCommand(step federation.Step, short string) *cobra.Command {
	var reason string
	var full, upgrade bool
	cmd := &cobra.Command{
		Use: string(step) + chosen, Short: short, Args: cobra.MaximumNArgs(2),
		Long: short + ".\n\n" + choosing + "\nIn a script, use the number: a newer change of the same object has another.",
		RunE: func(cmd *cobra.Command, args []string) error {
			pool := ""
			if upgrade && len(args) == 1 {
				pool, args = args[0], nil
			}
			choice, err := chooseRollout(cmd, args)
			if err != nil {
				return err
			}
			g := choice.globals
			p := httpapi.RolloutCommand{Fleet: g.fleet, Step: string(step), ID: choice.id, Upgrade: upgrade, Pool: pool}
			switch byObjects := choice.object+g.cluster+g.namespace != ""; {
			case byObjects && upgrade:
				return usageError("an upgrade changes no objects; name its edges, as chancery status lists them")
			case byObjects:
				r, err := choice.find(cmd.Context())
				if err != nil {
					return err
				}
				p.Fleet, p.ID = r.Fleet, r.ID
			}
			if full {
				p.Step = string(federation.PromoteFull)
			}
			if p.Reason, err = (&asker{cmd: cmd}).reason(reason); err != nil {
				return err
			}
			return g.command(cmd, func(ctx context.Context, c *httpapi.Client) (command.Answer, error) { return c.SteerRollout(ctx, p) })
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the history; prompted for on a terminal")
	if step == federation.Promote || step == federation.Abort {
		cmd.Flags().BoolVar(&upgrade, "upgrade", false, "apply to an upgrade of edges or Envoys; if chancery status shows several, name the edges in place of ROLLOUT")
	}
	if step == federation.Promote {
		cmd.Flags().BoolVar(&full, "full", false, "approve all remaining rings, and wait only until each serves the change")
	}
	scopeFlags(cmd)
	return cmd
}

// rolloutChoice is how a command line names rollouts. Zero fields select all.
type rolloutChoice struct {
	globals
	id     uint64
	object string
}

func chooseRollout(cmd *cobra.Command, args []string) (c rolloutChoice, err error) {
	if c.globals, err = globalsOf(cmd); err != nil || len(args) == 0 {
		return c, err
	}
	id, err := strconv.ParseUint(args[0], 10, 64)
	switch {
	case args[0] == "", err == nil && (id == 0 || len(args) > 1):
		return c, usageError(fmt.Sprintf("rollout %q: want an object, or a number as chancery rollout ls lists them", strings.Join(args, " ")))
	case err == nil:
		c.id = id
		return c, nil
	}
	c.object, err = objectName(args)
	return c, err
}

// list returns the chosen rollouts, newest first.
func (c rolloutChoice) list(ctx context.Context, client *httpapi.Client) (l httpapi.List[httpapi.Rollout], err error) {
	err = client.Get(ctx, "/v1/rollouts", query("fleet", c.fleet, "cluster", c.cluster, "namespace", c.namespace, "object", c.object), &l)
	l.Items = slices.DeleteFunc(l.Items, func(r httpapi.Rollout) bool { return c.id != 0 && r.ID != c.id })
	return l, err
}

// find returns the one chosen rollout that is under way or, if none is, the newest.
func (c rolloutChoice) find(ctx context.Context) (httpapi.Rollout, error) {
	var l httpapi.List[httpapi.Rollout]
	err := c.ask(ctx, func(ctx context.Context, client *httpapi.Client) (err error) {
		l, err = c.list(ctx, client)
		return err
	})
	underWay := slices.DeleteFunc(slices.Clone(l.Items), func(r httpapi.Rollout) bool { return !r.Ended.IsZero() })
	switch {
	case err != nil:
	case len(l.Items) == 0:
		err = errors.New("there is no such rollout; see chancery rollout ls, and chancery history --type rollout for older ones")
	case len(l.Items) > 1 && c.id != 0:
		err = usageError(fmt.Sprintf("several fleets have a rollout %d; name one with --fleet", c.id))
	case len(underWay) > 1:
		var names []string
		for _, r := range underWay[:min(len(underWay), 10)] {
			names = append(names, fmt.Sprintf("%d (%s)", r.ID, show.Clean(r.Tenant)))
		}
		err = usageError(fmt.Sprintf("%d rollouts are under way, such as %s; name one by its number, by an object or with -n",
			len(underWay), strings.Join(names, ", ")))
	case len(underWay) == 1:
		return underWay[0], nil
	default:
		return l.Items[0], nil
	}
	return httpapi.Rollout{}, err
}
