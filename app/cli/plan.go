package cli

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/app/cli/show"
	"github.com/chancery-dev/chancery/app/standalone"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/diff"
	"github.com/chancery-dev/chancery/projector/message"
)

// planFlags are the flags of plan.
type planFlags struct {
	files   []string
	against string
	prune   bool
	failOn  []string
}

// againstLive compares with the objects of an install.
const againstLive = "live"

var revisionForm = regexp.MustCompile(`^r[0-9]+$`)

// planCommand says what files would do.
func planCommand() *cobra.Command {
	settings := projector.DefaultSettings()
	var flags planFlags
	cmd := &cobra.Command{
		Use: "plan FILE…", Short: "Preview the effect of a change",
		Long: `Show which requests would fare differently if the objects in YAML files were
applied, then what changes for each object, and which findings would result.
Nothing is changed. -o markdown writes a comment for a pull request.

  chancery plan change.yaml                             against the install's current objects
  chancery plan change.yaml --against r41               against the objects of r41
  chancery plan new/ --against old/ --prune             two directories, without an install

The objects in the files are added to the existing ones, as with kubectl apply.
With --prune, other objects of the same kinds in the same namespaces are deleted,
except Secrets. Secret values are not compared. Envoy validates the change only
when it is applied. An install knows only the Secrets that are in use: the plan
assumes that any other Secret exists, and warns of that.

Exit code 0: nothing would change. 2: something would change. 3: an object in the
files has errors, even if it is unchanged, or the change causes errors in another.
With --fail-on, the code is 5 if there are requests of one of the classes, or
undecided ones, and 0 for other changes.`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			for _, class := range flags.failOn {
				if !slices.Contains(diff.Classes, diff.Class(class)) {
					return usageError(fmt.Sprintf("--fail-on %q: want some of %s", class, classNames))
				}
			}
			var out show.FilePlan
			if len(flags.files)+len(args) == 0 && g.cluster != "" {
				err = g.ask(cmd.Context(), func(ctx context.Context, c *httpapi.Client) (err error) {
					out.FilePlan, err = c.PlanCluster(ctx, g.cluster)
					return err
				})
			} else {
				flags.files, err = allFiles(flags.files, args)
				if err != nil {
					return err
				}
				out, err = flags.plan(cmd, g, settings)
			}
			if err != nil {
				return err
			}
			if err := show.PlanOfFiles(cmd.OutOrStdout(), out, g.show); err != nil {
				return err
			}
			switch {
			case len(out.Unread) > 0 || out.Errors() > 0:
				return &exitError{code: exitFindings}
			case len(flags.failOn) > 0:
				return failOn(out.Requests, flags.failOn)
			case !out.Same || len(out.Objects) > 0:
				return &exitError{code: exitDifferences}
			}
			return nil
		},
	}
	f := cmd.Flags()
	filesFlag(f, &flags.files)
	f.StringVar(&flags.against, "against", againstLive, "what to apply the objects to: live, a revision rN, or a file or directory")
	f.BoolVar(&flags.prune, "prune", false, "plan to delete other objects of the same kinds in the same namespaces")
	f.StringSliceVar(&flags.failOn, "fail-on", nil, "fail if there are requests of one of these classes: "+classNames)
	addCompileFlags(cmd, &settings, ", with --against PATH")
	cmd.Flags().String("cluster", "", "name of the cluster that the objects belong to; without files, plan its activation")
	return cmd
}

const classNames = "opened, lost, other-owner, closed, other-backend, settings, new, undecided"

// failOn returns an error if there are requests of one of some classes. Undecided ones may be of any.
func failOn(requests diff.ChangedRequests, classes []string) error {
	var found []string
	for _, class := range diff.Classes {
		if requests.Counts[class] > 0 && (class == diff.Undecided || slices.Contains(classes, string(class))) {
			found = append(found, string(class))
		}
	}
	if len(found) == 0 {
		return nil
	}
	return &exitError{code: exitRefused, err: fmt.Errorf("--fail-on: the plan has requests that are %s", strings.Join(found, ", "))}
}

func (p planFlags) plan(cmd *cobra.Command, g globals, settings projector.Settings) (show.FilePlan, error) {
	var out show.FilePlan
	cluster := ledger.ClusterName(g.cluster)
	if cluster == "" {
		cluster = "local" // until the install says which one it has
	}
	if err := cluster.Validate(); err != nil {
		return out, usageError("--cluster: " + err.Error())
	}
	in, err := readFiles(cmd, p.files, string(cluster))
	if err != nil {
		return out, err
	}
	command := httpapi.PlanFilesCommand{Fleet: g.fleet, Cluster: g.cluster, Prune: p.prune, Objects: []httpapi.PlanObject{}}
	ask := true
	switch {
	case p.against == againstLive:
	case revisionForm.MatchString(p.against):
		command.Against, err = parseRevision(p.against)
		if err != nil {
			return out, err
		}
	default:
		ask = false
	}
	if ask {
		for _, o := range in.Objects() {
			command.Objects = append(command.Objects, httpapi.PlanObject{Group: o.Key.Group, Kind: o.Key.Kind, Namespace: o.Key.Namespace, Name: o.Key.Name, Object: o.Raw})
		}
		err = g.ask(cmd.Context(), func(ctx context.Context, c *httpapi.Client) (err error) {
			out.FilePlan, err = c.PlanFiles(ctx, command)
			return err
		})
	} else {
		out.FilePlan, err = p.standalone(cmd, in, settings)
	}
	if err != nil {
		return out, err
	}
	in.CheckKeys(&out.Plan, ledger.ClusterName(out.Cluster), time.Now())
	out.NotServed = show.IgnoredOf(in.Others())
	for _, f := range in.Unread() {
		out.Unread = append(out.Unread, lintFinding(f))
	}
	changed := map[string]bool{}
	for _, o := range out.Objects {
		changed[o.Key] = true
	}
	out.Places = map[string]string{}
	for k, at := range in.Places() {
		k.Cluster = ledger.ClusterName(out.Cluster)
		if changed[k.String()] {
			out.Places[k.String()] = at.String()
		}
	}
	return out, nil
}

// standalone compares with other files.
func (p planFlags) standalone(cmd *cobra.Command, in *standalone.Input, settings projector.Settings) (httpapi.FilePlan, error) {
	out := httpapi.FilePlan{Cluster: string(in.Cluster), Against: p.against}
	if _, err := os.Stat(p.against); err != nil {
		return out, usageError(fmt.Sprintf("--against %q: want live, a revision rN, or a file or directory (%v)", p.against, err))
	}
	over, err := standalone.Read([]string{p.against}, cmd.InOrStdin(), in.Cluster)
	if err != nil {
		return out, err
	}
	if n := len(over.Findings); n > 0 {
		out.Notes = append(out.Notes, message.Sprintf("%d documents of %s cannot be read, and are skipped: chancery lint lists them", n, p.against))
	}
	out.Plan, err = in.Plan(over, settings, p.prune)
	return out, err
}
