package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/show"
)

// proposalsCommand lists what waits for an approval.
func proposalsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "proposals", Short: "List proposals that are waiting for approval", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			return g.ask(cmd.Context(), func(ctx context.Context, c *httpapi.Client) error {
				l, err := c.Proposals(ctx, g.fleet)
				if err != nil {
					return err
				}
				return show.Proposals(cmd.OutOrStdout(), l, g.show)
			})
		},
	}
}

// approveCommand carries out what somebody else proposed.
func approveCommand() *cobra.Command {
	var reason string
	var yes bool
	cmd := &cobra.Command{
		Use: "approve PROPOSAL", Short: "Approve and carry out someone else's proposal",
		Long: `Carry out someone else's proposal exactly as it was proposed. If it would now have a
different effect, it is refused. You cannot approve your own proposal.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			var r httpapi.Review
			err = g.ask(cmd.Context(), func(ctx context.Context, c *httpapi.Client) (err error) {
				r, err = c.Review(ctx, g.fleet, args[0])
				return err
			})
			switch {
			case errors.Is(err, httpapi.ErrNotFound):
				return &exitError{code: exitRefused, err: err}
			case err != nil:
				return err
			}
			talk := g.show
			talk.Format = show.Tables
			if err := show.Review(cmd.ErrOrStderr(), r, talk); err != nil {
				return err
			}
			if r.Outdated != "" {
				return &exitError{code: exitRefused, err: fmt.Errorf("%s cannot be carried out as proposed; end it with chancery hold reject %[1]s", r.ID)}
			}
			q := asker{cmd: cmd}
			if reason, err = q.reason(reason); err != nil {
				return err
			}
			if !yes {
				if err := q.agreed("Approve?"); err != nil {
					return err
				}
			}
			return g.command(cmd, func(ctx context.Context, c *httpapi.Client) (command.Answer, error) {
				return c.Approve(ctx, r.ID, httpapi.ApproveCommand{Fleet: r.Fleet, Expect: r.Digest, Reason: reason})
			})
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the history; prompted for on a terminal")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// rejectCommand ends a proposal.
func rejectCommand() *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use: "reject PROPOSAL", Short: "Reject a proposal", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			if reason, err = (&asker{cmd: cmd}).reason(reason); err != nil {
				return err
			}
			return g.ask(cmd.Context(), func(ctx context.Context, c *httpapi.Client) error {
				a, err := c.Reject(ctx, args[0], httpapi.RejectCommand{Fleet: g.fleet, Reason: reason})
				if err != nil {
					return err
				}
				return show.Answer(cmd.OutOrStdout(), a, g.show)
			})
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the history; prompted for on a terminal")
	return cmd
}
