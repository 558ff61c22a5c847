package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/show"
)

// rolloutCommand shows and steers rollouts in waves.
func rolloutCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rollout", Short: "Show and control rollouts in waves",
		Long: `A change reaches the rings of a fleet one after the other, and passes gates between
them. If a gate fails, all edges return to the stable revision, the object at fault is
held, and the other changes continue. A Fleet's spec.rollout sets rings and gates.`,
	}
	cmd.AddCommand(rolloutListCommand(), rolloutShowCommand(),
		steerCommand(federation.Promote, "Approve the current ring or, if it needs no approval, stop waiting for its gates"),
		steerCommand(federation.Pause, "Keep the rollout in its current ring; gates can still halt it"),
		steerCommand(federation.Resume, "Resume a paused rollout"),
		steerCommand(federation.Abort, "Return all edges to the stable revision, and hold the rollout's changes"))
	return cmd
}

func rolloutListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List recent rollouts, and upgrades under way", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			return g.ask(cmd.Context(), func(ctx context.Context, c *httpapi.Client) error {
				return fetch(ctx, c, "/v1/rollouts", query("fleet", g.fleet), func(l httpapi.List[httpapi.Rollout]) error {
					defer sayUpgrades(ctx, cmd, c, g)
					return show.Rollouts(cmd.OutOrStdout(), l, g.show)
				})
			})
		},
	}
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
		Use: "show [ROLLOUT]", Short: "Show the waves and gates of a rollout, by default the newest", Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			g, id, err := rolloutArgs(cmd, args)
			if err != nil {
				return err
			}
			for shown := ""; ; {
				r, err := findRollout(cmd.Context(), g, id)
				if err != nil {
					return err
				}
				var out bytes.Buffer
				if watch && g.show.Colour {
					out.WriteString(clearScreen)
				}
				if err := show.Rollout(&out, r, g.show); err != nil {
					return err
				}
				if g.fleet, id = r.Fleet, r.ID; out.String() != shown {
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
	return cmd
}

// findRollout returns a rollout, or the newest for 0.
func findRollout(ctx context.Context, g globals, id uint64) (httpapi.Rollout, error) {
	var l httpapi.List[httpapi.Rollout]
	err := g.ask(ctx, func(ctx context.Context, c *httpapi.Client) error {
		return c.Get(ctx, "/v1/rollouts", query("fleet", g.fleet), &l)
	})
	found := slices.DeleteFunc(l.Items, func(r httpapi.Rollout) bool { return id != 0 && r.ID != id })
	switch {
	case err != nil:
	case len(found) == 0 && id == 0:
		err = errors.New("there has been no rollout in waves")
	case len(found) == 0:
		err = fmt.Errorf("there is no recent rollout %d; see chancery rollout ls, and chancery history --type rollout for older ones", id)
	case len(found) > 1 && id != 0:
		err = usageError(fmt.Sprintf("several fleets have a rollout %d; name one with --fleet", id))
	default:
		return found[0], nil
	}
	return httpapi.Rollout{}, err
}

func steerCommand(step federation.Step, short string) *cobra.Command {
	var reason string
	var full, upgrade bool
	cmd := &cobra.Command{
		Use: string(step) + " [ROLLOUT]", Short: short, Args: cobra.MaximumNArgs(1),
		Long: short + ".\n\nWith ROLLOUT, the command is refused if another rollout is now under way.",
		RunE: func(cmd *cobra.Command, args []string) error {
			pool := ""
			if upgrade && len(args) > 0 {
				pool, args = args[0], nil
			}
			g, id, err := rolloutArgs(cmd, args)
			if err != nil {
				return err
			}
			p := httpapi.RolloutCommand{Fleet: g.fleet, Step: string(step), ID: id, Upgrade: upgrade, Pool: pool}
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
	return cmd
}

func rolloutArgs(cmd *cobra.Command, args []string) (g globals, id uint64, err error) {
	if len(args) > 0 {
		if id, err = strconv.ParseUint(args[0], 10, 64); err != nil || id == 0 {
			return g, 0, usageError(fmt.Sprintf("rollout %q: want a number, as chancery rollout ls lists them", args[0]))
		}
	}
	g, err = globalsOf(cmd)
	return g, id, err
}
