package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/console/show"
	"github.com/chancery-dev/chancery/federation/command"
)

// holdCommand manages holds.
func holdCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "hold", Short: "List, show, release and extend holds"}
	cmd.AddCommand(
		holdsCommand(), oneHoldCommand(),
		releaseCommand("release ID", "End a hold, so that its source is served again", cobra.ExactArgs(1), false),
		extendCommand(), approveCommand(), rejectCommand(), proposalsCommand(),
	)
	return cmd
}

// holdsCommand lists holds, and what waits to be one.
func holdsCommand() *cobra.Command {
	var at *string
	cmd := &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List active holds", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return askAt(cmd, *at, func(ctx context.Context, g globals, c *console.Client, then string) error {
				q := query("fleet", g.fleet, "at", then)
				if err := fetch(ctx, c, "/v1/holds", q, func(l console.List[console.Hold]) error {
					return show.Holds(cmd.OutOrStdout(), l, g.show)
				}); err != nil || g.show.Format != show.Tables && g.show.Format != show.Wide {
					return err
				}
				return fetch(ctx, c, "/v1/proposals", q, func(l console.List[console.Proposal]) error {
					if len(l.Items) == 0 {
						return nil
					}
					fmt.Fprintln(cmd.OutOrStdout())
					return show.Proposals(cmd.OutOrStdout(), l, g.show)
				})
			})
		},
	}
	at = atFlag(cmd)
	return cmd
}

// oneHoldCommand shows a hold with its objects.
func oneHoldCommand() *cobra.Command {
	var at *string
	cmd := &cobra.Command{
		Use: "show ID", Short: "Show what a hold covers and how it ends, or what a proposal would do", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return askAt(cmd, *at, func(ctx context.Context, g globals, c *console.Client, then string) error {
				if strings.HasPrefix(args[0], "p") {
					if then != "" {
						return usageError("a proposal has a plan only now; omit --at, or list those of that moment with chancery hold ls --at")
					}
					r, err := c.Review(ctx, g.fleet, args[0])
					if err != nil {
						return err
					}
					return show.Review(cmd.OutOrStdout(), r, g.show)
				}
				var h console.Hold
				if err := c.Get(ctx, "/v1/holds/"+url.PathEscape(args[0]), query("fleet", g.fleet, "at", then), &h); err != nil {
					return err
				}
				return show.Hold(cmd.OutOrStdout(), h, g.show)
			})
		},
	}
	at = atFlag(cmd)
	return cmd
}

// proposalsCommand lists what waits for an approval.
func proposalsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "proposals", Short: "List proposals that are waiting for approval", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			return g.ask(cmd.Context(), func(ctx context.Context, c *console.Client) error {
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
			var r console.Review
			err = g.ask(cmd.Context(), func(ctx context.Context, c *console.Client) (err error) {
				r, err = c.Review(ctx, g.fleet, args[0])
				return err
			})
			switch {
			case errors.Is(err, console.ErrNotFound):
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
			return g.command(cmd, func(ctx context.Context, c *console.Client) (command.Answer, error) {
				return c.Approve(ctx, r.ID, console.ApproveCommand{Fleet: r.Fleet, Expect: r.Digest, Reason: reason})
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
			return g.ask(cmd.Context(), func(ctx context.Context, c *console.Client) error {
				a, err := c.Reject(ctx, args[0], console.RejectCommand{Fleet: g.fleet, Reason: reason})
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

// answered writes what a command did, and reports whether that is done: what was
// only proposed is not.
func answered(cmd *cobra.Command, g globals, a command.Answer) (bool, error) {
	if err := show.Answer(cmd.OutOrStdout(), a, g.show); err != nil || a.Proposal == "" {
		return a.Proposal == "", err
	}
	flags := "" // the proposer's credentials would not do
	if fleet := g.about(string(a.Fleet)).fleet; fleet != "" {
		flags = " --fleet " + fleet
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "next, someone else runs: chancery hold approve %s\n", show.Clean(a.Proposal+flags))
	return false, nil
}

// command sends a command and writes what it did.
func (g globals) command(cmd *cobra.Command, send func(context.Context, *console.Client) (command.Answer, error)) error {
	return g.ask(cmd.Context(), func(ctx context.Context, c *console.Client) error {
		a, err := send(ctx, c)
		if err != nil {
			return err
		}
		_, err = answered(cmd, g, a)
		return err
	})
}

// releaseCommand ends a hold. With unfreeze, that must be a freeze, and need not be named.
func releaseCommand(use, short string, args cobra.PositionalArgs, unfreeze bool) *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use: use, Short: short, Args: args,
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			if reason, err = (&asker{cmd: cmd}).reason(reason); err != nil {
				return err
			}
			return g.ask(cmd.Context(), func(ctx context.Context, c *console.Client) error {
				id := ""
				if len(args) == 1 {
					id = args[0]
				}
				if unfreeze {
					if id, err = findFreeze(ctx, c, g, id); err != nil {
						return err
					}
				}
				a, err := c.Release(ctx, id, console.ReleaseCommand{Fleet: g.fleet, Reason: reason})
				if err != nil {
					return err
				}
				if done, err := answered(cmd, g, a); err != nil || !done {
					return err
				}
				return awaitServed(ctx, cmd, c, g.about(string(a.Fleet)), func(s console.Status) bool {
					return s.Target.Position > uint64(a.Position) || s.Position >= uint64(a.Position) && s.Compiled == s.Target.Fingerprint // nothing was held
				})
			})
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the history; prompted for on a terminal")
	return cmd
}

// findFreeze returns the id of a freeze: the one that is named, or the only one. If there is --cluster or
// --namespace, the freeze must be limited to that.
func findFreeze(ctx context.Context, c *console.Client, g globals, id string) (string, error) {
	of := g.scope(" of ")
	var ids []string
	err := fetch(ctx, c, "/v1/holds", query("fleet", g.fleet), func(l console.List[console.Hold]) error {
		for _, h := range l.Items {
			if h.Kind == "freeze" && (g.cluster == "" || g.cluster == h.Cluster) && (g.namespace == "" || g.namespace == h.Namespace) {
				ids = append(ids, h.ID)
			}
		}
		return nil
	})
	switch {
	case err != nil:
		return "", err
	case id != "" && slices.Contains(ids, id):
		return id, nil
	case id != "":
		return "", &exitError{code: exitRefused, err: fmt.Errorf("there is no freeze %q%s; see chancery hold ls", id, of)}
	case len(ids) == 0 && of != "":
		return "", &exitError{code: exitRefused, err: fmt.Errorf("there is no freeze%s; see chancery hold ls", of)}
	case len(ids) == 0:
		return "", &exitError{code: exitRefused, err: errors.New("nothing is frozen; see chancery hold ls")}
	case len(ids) > 1:
		return "", usageError("there are several freezes; name one of " + strings.Join(ids, ", "))
	}
	return ids[0], nil
}

func extendCommand() *cobra.Command {
	var until, reason string
	cmd := &cobra.Command{
		Use: "extend ID --until DURATION|TIME", Short: "Change when a hold expires", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			if until == "" {
				return usageError("--until is missing; use a duration such as 2h, or a time")
			}
			end, err := parseUntil(until, time.Now())
			if err != nil {
				return err
			}
			if reason, err = (&asker{cmd: cmd}).reason(reason); err != nil {
				return err
			}
			return g.command(cmd, func(ctx context.Context, c *console.Client) (command.Answer, error) {
				return c.Extend(ctx, args[0], console.ExtendCommand{Fleet: g.fleet, Until: end, Reason: reason})
			})
		},
	}
	cmd.Flags().StringVar(&until, "until", "", "when the hold expires: a duration from now (90m, 2h, 7d) or a time (RFC 3339)")
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the history; prompted for on a terminal")
	return cmd
}

// freezeCommand lets nothing new be served.
func freezeCommand() *cobra.Command {
	var until, reason string
	cmd := &cobra.Command{
		Use: "freeze [--cluster NAME] [-n NAMESPACE] [--until DURATION|TIME] --reason TEXT", Short: "Stop serving new changes until unfrozen",
		Long: `Keep serving every object as it is recorded now, regardless of later changes. A freeze
covers a cluster, a namespace or everything. Changes are still recorded and compiled, but
they wait; chancery hold show reports how many. Endpoints and certificates stay current.
Changes of existing weights, and routes that prove domain ownership to a certificate
authority, are not frozen.

The freeze ends with chancery unfreeze, or at --until.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			var end time.Time
			if until != "" {
				if end, err = parseUntil(until, time.Now()); err != nil {
					return err
				}
			}
			if reason, err = (&asker{cmd: cmd}).reason(reason); err != nil {
				return err
			}
			return g.ask(cmd.Context(), func(ctx context.Context, c *console.Client) error {
				a, err := c.Freeze(ctx, console.FreezeCommand{Fleet: g.fleet, Cluster: g.cluster, Namespace: g.namespace, Until: end, Reason: reason})
				if err != nil {
					return err
				}
				if done, err := answered(cmd, g, a); err != nil || !done {
					return err
				}
				fmt.Fprintf(cmd.ErrOrStderr(), "next: chancery hold show %[1]s%[2]s, and to end it: chancery unfreeze %[1]s%[2]s\n", show.Clean(a.Hold), g.about(string(a.Fleet)).show.Flags)
				return nil
			})
		},
	}
	cmd.Flags().StringVar(&until, "until", "", "when the hold expires: a duration from now (90m, 2h, 7d) or a time (RFC 3339)")
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the history; prompted for on a terminal")
	scopeFlags(cmd)
	return cmd
}

// unfreezeCommand ends a freeze.
func unfreezeCommand() *cobra.Command {
	cmd := releaseCommand("unfreeze [ID] [--cluster NAME] [-n NAMESPACE]", "End a freeze and serve the waiting changes", cobra.MaximumNArgs(1), true)
	scopeFlags(cmd)
	return cmd
}

// settleAfter is how long a decision may take to lead to a new target, where none
// may be needed: what is to be served now may be what is served already, or was
// refused.
const settleAfter = 3 * time.Second

// servedPoll is how often a command asks whether what it did is served.
const servedPoll = 20 * time.Millisecond

// awaitServed waits until every connected Envoy that is not behind was proved to serve a target that
// is wanted, or one that is there after settleAfter. The decision is recorded
// whatever becomes of the wait.
func awaitServed(ctx context.Context, cmd *cobra.Command, c *console.Client, g globals, wanted func(console.Status) bool) error {
	started := time.Now()
	var own *console.Rollout // the one that is waited for
	for {
		s, err := c.Status(ctx, g.fleet)
		switch {
		case err == nil && s.Envoys == 0:
			fmt.Fprintln(cmd.ErrOrStderr(), "no Envoy is connected: nothing to wait for")
			return nil
		case err == nil && s.Rollout != nil && (own == nil || own.Kind == "change" || s.Rollout.Kind != "change"):
			if r := s.Rollout; own == nil || own.ID != r.ID || own.Ring() != r.Ring() {
				fmt.Fprintf(cmd.ErrOrStderr(), "rollout %d (%s) is in ring %s\n", r.ID, show.Clean(r.Kind), show.Clean(r.Ring()))
			}
			if own = s.Rollout; own.Kind == "override" && own.NeedsApproval() {
				return &exitError{code: exitTimeout, err: fmt.Errorf("recorded, but ring %s needs approval: chancery rollout promote %d%s", show.Clean(own.Ring()), own.ID, g.show.Flags)}
			}
		case err == nil && own != nil && s.Target.Why == "halt":
			return &exitError{code: exitRefused, err: fmt.Errorf("recorded, but its rollout was halted; see chancery rollout show %d", own.ID)}
		case err == nil && s.Target != nil && s.Served+s.Behind == s.Envoys && (wanted(s) || time.Since(started) > settleAfter && (s.Target.Why != "halt" || s.State != console.Applying)):
			if why := waits(s); why != "" && !wanted(s) {
				return &exitError{code: exitTimeout, err: fmt.Errorf("recorded, but not served yet: %s", why)}
			}
			sayServed(cmd, s, started)
			return nil
		case err != nil && ctx.Err() == nil:
			return err
		}
		select {
		case <-time.After(servedPoll):
		case <-ctx.Done():
			return &exitError{code: exitTimeout, err: fmt.Errorf("recorded, but not every Envoy proved that it serves the change within %s; see chancery status", g.timeout)}
		}
	}
}

func sayServed(cmd *cobra.Command, s console.Status, started time.Time) {
	revision := "" // several fleets have none in common
	if s.Rollout != nil {
		revision = fmt.Sprintf(" r%d,", s.Rollout.Stable)
	} else if s.Target != nil {
		revision = fmt.Sprintf(" r%d,", s.Target.Revision)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "served by %d of %d Envoys,%s after %s\n", s.Served, s.Envoys, revision, time.Since(started).Round(time.Millisecond))
}

// waits says what keeps a fleet from serving anything newer, "" for nothing.
func waits(s console.Status) string {
	for _, h := range slices.Backward(s.Holds) {
		if h.Kind == "pin" {
			return fmt.Sprintf("the fleet is pinned to r%d; to end the pin, run chancery hold release %s", h.Revision, show.Clean(h.ID))
		}
	}
	for _, w := range s.PendingDeletions {
		if w.Cluster == "" {
			return show.Clean(w.Message)
		}
	}
	return ""
}

// approveDeletionsCommand approves pending deletions.
func approveDeletionsCommand() *cobra.Command {
	var reason string
	var yes, dryRun bool
	cmd := &cobra.Command{
		Use: "approve [--cluster NAME] [-n NAMESPACE] [OBJECT…]", Short: "Approve pending deletions",
		Long: `Stop serving objects that a cluster deleted. When a cluster deletes a Listener, its last Host, an
IngressClass, or many objects at once, they are served until someone approves the
deletion. Other changes are served as usual. An object that was created less than
ten minutes ago is deleted without approval, unless many are deleted at once. To keep an
object, create it again.

  chancery get --state deleted         list pending deletions
  chancery approve --namespace shop    approve those in a namespace
  chancery approve                     approve all in a cluster, for every team
  chancery approve mapping/shop/cart   approve some: [cluster:]kind/namespace/name, kind/name, a
                                       name or a kind`,
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			q := &asker{cmd: cmd}
			if !dryRun && !isTerminal(os.Stdin) {
				if reason, err = q.reason(reason); err != nil {
					return err
				}
			}
			pending, err := pendingDeletions(cmd.Context(), g, objectNames(args))
			if err != nil {
				return err
			}
			if dryRun {
				return show.Objects(cmd.OutOrStdout(), pending, g.show)
			}
			listPending(cmd.ErrOrStderr(), pending.Items)
			// What is deleted after the list's position was not shown, and stays pending.
			ask := console.ApproveDeletionsCommand{
				Fleet: g.fleet, Cluster: pending.Items[0].Cluster, Position: pending.Position, All: len(args) == 0 && g.namespace == "",
			}
			if !ask.All {
				for _, o := range pending.Items {
					ask.Objects = append(ask.Objects, o.Key)
				}
			}
			if ask.Reason, err = q.confirmed(reason, yes); err != nil {
				return err
			}
			return g.command(cmd, func(ctx context.Context, c *console.Client) (command.Answer, error) {
				return c.ApproveDeletions(ctx, ask)
			})
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the history; prompted for on a terminal")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show the plan; here, the pending deletions")
	scopeFlags(cmd)
	return cmd
}

// pendingDeletions returns the pending deletions that words name, or all. They are of one cluster, and there is at
// least one.
func pendingDeletions(ctx context.Context, g globals, words []string) (pending console.List[console.Object], err error) {
	if len(words) == 0 {
		words = []string{""}
	}
	err = g.ask(ctx, func(ctx context.Context, c *console.Client) error {
		for _, word := range words {
			var l console.List[console.Object]
			q := query("fleet", g.fleet, "cluster", g.cluster, "namespace", g.namespace, "state", "deleted", "object", word)
			switch err := c.Get(ctx, "/v1/objects", q, &l); {
			case err != nil:
				return err
			case len(l.Items) == 0 && word != "":
				return &exitError{code: exitRefused, err: fmt.Errorf("no deletion of %q is pending; chancery get --state deleted lists those that are, and chancery hold approve is for proposals", word)}
			case len(l.Items) == 0:
				return &exitError{code: exitRefused, err: fmt.Errorf("no deletion is pending%s; see chancery status", g.scope(" in "))}
			case len(l.Items) > 1 && word != "" && !console.IsKind(word):
				return ambiguous(word, l.Items)
			}
			pending.Position, pending.Items = l.Position, append(pending.Items, l.Items...)
		}
		return nil
	})
	for _, o := range pending.Items {
		if first := pending.Items[0].Cluster; err == nil && o.Cluster != first {
			err = usageError(fmt.Sprintf("several clusters have pending deletions: choose one with --cluster %s or --cluster %s", first, o.Cluster))
		}
	}
	return pending, err
}

// maxPending is how many pending deletions are listed before they are approved.
const maxPending = 100

func listPending(w io.Writer, pending []console.Object) {
	fmt.Fprintln(w, "These objects were deleted and will no longer be served:")
	for _, o := range pending[:min(len(pending), maxPending)] {
		fmt.Fprintf(w, "  %s\n", show.Clean(o.Key))
	}
	if more := len(pending) - maxPending; more > 0 {
		fmt.Fprintf(w, "  and %d more; chancery get --state deleted lists them\n", more)
	}
}
