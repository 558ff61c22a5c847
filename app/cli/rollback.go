package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/app/cli/show"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
)

// rollback is what the flags of chancery rollback say.
type rollback struct {
	to, until, reason                           string
	pin, yes, dryRun, force, consent, emergency bool
	request                                     *explainFlags // nil if it takes no URL
}

// rollbackCommand goes back without writing to anybody's objects.
func rollbackCommand() *cobra.Command {
	var r rollback
	cmd := &cobra.Command{
		Use: "rollback [KIND NAME... | OBJECT... | URL] [--to TIME|rN|LABEL|position:N]", Short: "Serve changed objects as they were before",
		Long: `Serve the objects that changed since a restore point as they were at that point, until
they are fixed. Your objects are never written, so nothing fights the source, which may
keep the bad change. The rollback is recorded as a hold. The hold ends by itself once the
source has none of the bad values and that version is served. Changes to labels,
annotations and other fields do not release it. Endpoints, Services, Secrets,
Namespaces and ReferenceGrants are never rolled back.

  chancery rollback                      to the previous good revision, unless routes
                                         fail for another reason
  chancery rollback --to 10m             what changed in the last 10 minutes
  chancery rollback --to 10m -n shop     the same, only in the namespace shop
  chancery rollback --to r41             what changed since r41
  chancery rollback httproute cart       one object only
  chancery rollback shop.example.com/cart   the change that chancery blame finds for a URL
  chancery rollback --pin [--to rN]      serve an entire older revision, and nothing
                                         newer until the hold is released

OBJECT is [cluster:]kind/namespace/name, kind/name or a name. The command shows a plan
and asks for confirmation on a terminal. Scripts must pass --yes and --reason.

Exit code 5: refused. The restore point may refer to something that no longer exists (--force),
or the rollback may expose more than is exposed now (--consent).`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := exclusive(cmd, "pin", "cluster", "namespace"); err != nil {
				return fmt.Errorf("%w: a pin is for the whole fleet", err)
			}
			return r.start(cmd, args)
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.to, "to", "", "restore point: rN, a label, a time (RFC 3339), an age (90s, 2h, 7d) or position:N; default: the previous good revision, or for objects what was served before their last change")
	f.BoolVar(&r.pin, "pin", false, "pin the whole fleet to the older revision")
	r.addFlags(cmd)
	r.request = requestFlags(cmd)
	return cmd
}

// undoCommand is rollback for one object, as kubectl spells it.
func undoCommand() *cobra.Command {
	var r rollback
	var revision string
	cmd := &cobra.Command{
		Use: "undo KIND NAME | OBJECT", Short: "Serve an object as it was before its last change", Args: cobra.RangeArgs(1, 2),
		Long: `Serve an object as it was before its last change, or in a revision that
chancery rollout history lists. This is chancery rollback for one object.

Unlike kubectl, it does not write the object: a hold serves the older version, and
ends by itself once the object is fixed.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if revision != "" && revision != "0" { // to kubectl, 0 is the previous one
				n, err := parseRevision(revision)
				if err != nil {
					return err
				}
				r.to = fmt.Sprint("r", n)
			}
			return r.start(cmd, args)
		},
	}
	cmd.Flags().StringVar(&revision, "to-revision", "", "revision to go back to, N or rN; default: the one before the last change")
	r.addFlags(cmd)
	return cmd
}

// addFlags adds the flags that rollback and rollout undo share.
func (r *rollback) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&r.until, "until", "", "when the hold expires: a duration from now (90m, 2h, 7d) or a time (RFC 3339)")
	f.StringVar(&r.reason, "reason", "", "reason to record in the history; prompted for on a terminal")
	f.BoolVar(&r.yes, "yes", false, "do not ask for confirmation")
	dryRunFlag(f, &r.dryRun, "only show the plan")
	f.BoolVar(&r.force, "force", false, "roll back even if the restore point refers to something that no longer exists")
	f.BoolVar(&r.emergency, "emergency", false, "roll out to all edges as soon as the first ring serves it, and never soak")
	f.BoolVar(&r.consent, "consent", false, "roll back even if that exposes more, removes much, or serves a version that failed a gate")
	scopeFlags(cmd)
}

// start checks the command line, and runs the rollback.
func (r *rollback) start(cmd *cobra.Command, args []string) error {
	g, err := globalsOf(cmd)
	if err != nil {
		return err
	}
	to, err := parseMoment(r.to, time.Now())
	if err != nil {
		return usageError("--to " + err.Error())
	}
	var until time.Time
	if r.until != "" {
		if until, err = parseUntil(r.until, time.Now()); err != nil {
			return err
		}
	}
	if !r.dryRun && !r.yes && !isTerminal(os.Stdin) {
		return usageError("cannot ask for confirmation without a terminal: review the plan with --dry-run, then pass --yes and --reason")
	}
	if r.yes && r.reason == "" && !r.dryRun {
		return usageError("a reason is required for the history; pass it with --reason")
	}
	switch {
	case r.pin && r.emergency:
		return usageError("a pin reaches all edges at once; omit --emergency")
	case r.pin && len(args) > 0:
		return usageError("--pin is for a whole fleet; omit it to roll back single objects")
	case r.pin && r.to != "" && to.revision == 0 && to.label == "":
		return usageError(fmt.Sprintf("--to %q: a pin needs rN or a label, as chancery get revisions lists them", r.to))
	}
	ask := httpapi.RollbackCommand{
		Fleet: g.fleet, Cluster: g.cluster, Namespace: g.namespace, Objects: objectNames(args), Pin: r.pin,
		To: to.revision, Label: to.label, Position: to.pos, At: to.at, Until: until, Force: r.force, Consent: r.consent, Emergency: r.emergency,
	}
	about, err := cmp.Or(r.request, &explainFlags{}).about(args)
	if err != nil {
		return err
	}
	if about != nil {
		if ask, err = r.undoCause(cmd, *about, ask); err != nil {
			return err
		}
	}
	return r.run(cmd, g, ask)
}

// undoCause shows the change that made a request fail, and returns the rollback that undoes it.
func (r *rollback) undoCause(cmd *cobra.Command, about httpapi.AboutRequest, ask httpapi.RollbackCommand) (httpapi.RollbackCommand, error) {
	var blame httpapi.RequestBlame
	if err := askAt(cmd, r.to, func(ctx context.Context, g globals, c *httpapi.Client, good string) (err error) {
		blame, err = c.BlameRequest(ctx, httpapi.RequestBlameCommand{Fleet: g.fleet, Cluster: g.cluster, AboutRequest: about, Good: good})
		return err
	}); err != nil {
		return ask, err
	}
	show.Suspect(cmd.ErrOrStderr(), blame)
	fmt.Fprintln(cmd.ErrOrStderr())
	if refusal := blame.Refusal(); refusal != "" {
		return ask, &exitError{code: exitRefused, err: message.Errorf("%s", refusal)}
	}
	return blame.Rollback(ask), nil
}

// run shows the plan, asks, and goes back.
func (r *rollback) run(cmd *cobra.Command, g globals, ask httpapi.RollbackCommand) (err error) {
	client, done, err := g.connect()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	// The plan compiles; the time to read it is the operator's own.
	limited, cancel := context.WithTimeout(cmd.Context(), g.timeout)
	plan, err := client.PlanRollback(limited, ask)
	cancel()
	if err != nil {
		return err
	}
	ask.Fleet = string(plan.Fleet)
	if r.to == "" && len(ask.Objects) == 0 && !ask.Pin {
		if err := checkCause(cmd, g, client, plan); err != nil {
			return err
		}
	}
	if r.dryRun {
		return show.RollbackPlan(cmd.OutOrStdout(), plan, g.show)
	}
	talk := g.show
	talk.Format = show.Tables
	if err := show.RollbackPlan(cmd.ErrOrStderr(), plan, talk); err != nil {
		return err
	}
	if len(plan.Objects) == 0 && !plan.Pin {
		return &exitError{code: exitRefused, err: message.Errorf("there is nothing to roll back; to find another restore point, see ‹chancery get revisions› or ‹chancery history›")}
	}
	q := asker{cmd: cmd}
	if !r.yes {
		// What is refused without a flag is asked for instead, where somebody is there.
		for _, objection := range []struct {
			given    *bool
			there    bool
			question string
		}{
			{&ask.Force, len(plan.Missing) > 0, "The restore point refers to something that no longer exists. Roll back anyway?"},
			{&ask.Consent, len(plan.Failed) > 0, "This serves a version that has failed a gate. Do you consent to all of the above?"},
			{&ask.Consent, len(plan.Exposes) > 0 || plan.Loses != "", "This exposes more, or removes much of what is served. Do you consent?"},
		} {
			if objection.there && !*objection.given {
				if err := q.agreed(objection.question); err != nil {
					return err
				}
				*objection.given = true
			}
		}
	}
	ask.Reason, err = q.reason(r.reason)
	if err != nil {
		return err
	}
	if !r.yes {
		if err := q.agreed("Proceed?"); err != nil {
			return err
		}
	}
	ask.Expect = plan.Digest
	if ask.Label == "" && plan.To > 0 {
		ask.To = plan.To // the default moves on whenever a revision is served
	}
	limited, cancel = context.WithTimeout(cmd.Context(), g.timeout)
	defer cancel()
	a, err := client.Rollback(limited, ask)
	if err != nil {
		return err
	}
	if err := show.Answer(cmd.OutOrStdout(), a, g.show); err != nil {
		return err
	}
	g = g.about(string(a.Fleet))
	err = awaitDecision(cmd, g, a)
	next := "fix the source, and the hold ends by itself; or end it"
	if plan.Pin {
		next = "fix the source, and then"
	}
	g.say("next: %s: ‹chancery hold release %s›", next, a.Hold)
	return err
}

// checkCause refuses a rollback that names no objects and no restore point, if routes fail for reasons that it does not undo.
// Where many teams deploy, the last change is seldom the bad one.
func checkCause(cmd *cobra.Command, g globals, client *httpapi.Client, plan httpapi.RollbackPreview) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), g.timeout)
	defer cancel()
	failing, _ := client.TroubledRoutes(ctx, string(plan.Fleet), g.namespace) // a rollback must not depend on a diagnosis
	mayHelp := func(r httpapi.Route) bool {
		d := cmp.Or(r.Diagnosis, &httpapi.Diagnosis{})
		if d.Cause == nil {
			return !d.Cleared
		}
		// The plan names the copy that was changed, and the undo the copy in the caller's own cluster.
		return slices.ContainsFunc(plan.Objects, func(o command.PlannedObject) bool {
			return slices.ContainsFunc(d.Cause.Undo.Objects, func(undone string) bool {
				k, err := ledger.ParseObjectKey(undone)
				return err == nil && projector.WithoutCluster(k) == projector.WithoutCluster(o.Object)
			})
		})
	}
	if len(failing.Items) == 0 || len(plan.Objects) == 0 || slices.ContainsFunc(failing.Items, mayHelp) {
		return nil
	}
	first := failing.Items[0]
	return &exitError{code: exitRefused, err: message.Errorf(
		"the last change, of %s, is not why %s fails; see ‹chancery status›, or to undo it anyway, add --to r%d", plan.Objects[0].Object, first.Host+first.Path, plan.To)}
}
