package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chancery-dev/chancery/app/cli/show"
	"github.com/chancery-dev/chancery/app/standalone"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// severities from the least to the most.
var severities = []string{string(projector.Info), string(projector.Warning), string(projector.Error)}

// lintCommand says what is wrong with files.
func lintCommand() *cobra.Command {
	settings := projector.DefaultSettings()
	var files, suppress []string
	var cluster, severity string
	var fromNginx bool
	cmd := &cobra.Command{
		Use: "lint FILE…", Short: "Check YAML files for problems",
		Long: `Compile Kubernetes YAML as an install would, and report the findings. Each finding
has a code, a file, line and column, the other object involved, if any, and the
fix. Fields that have no effect are reported too.

Include the objects that the files refer to, such as Secrets and Services.
To see the findings of a running install, use: chancery get findings

With --from-ingress-nginx, the classes of ingress-nginx count as handed over, and
the report says which hostnames work as they are. Without files, it reads the
cluster of your kubeconfig. Nothing has to be installed, and nothing is changed.

Formats: -o table, wide, json, yaml, name or sarif.

Exit code 3: there are findings at or above --severity.`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			o, err := lintOptions(cmd)
			switch {
			case err != nil:
				return err
			case !slices.Contains(severities, severity):
				return usageError(fmt.Sprintf("--severity %q: want error, warning or info", severity))
			}
			for _, code := range suppress {
				if projector.Code(code).Info().Title == "" {
					return usageError(fmt.Sprintf("--suppress %q: there is no such code; codes look like %s", code, projector.CodeNoEffect))
				}
			}
			if err := ledger.ClusterName(cluster).Validate(); err != nil {
				return usageError("--cluster: " + err.Error())
			}
			in, err := lintInput(cmd, slices.Concat(files, args), cluster, fromNginx)
			if err != nil {
				return err
			}
			compiled, err := standalone.Compile(in, settings, time.Now())
			if err != nil {
				return err
			}
			report := show.LintReport{Tally: compiled.Tally(in), NotServed: show.IgnoredOf(compiled.Ignored(in))}
			failed := false
			findings := slices.DeleteFunc(compiled.Lint(in), func(f standalone.Finding) bool { return slices.Contains(suppress, string(f.Code)) })
			report.Verdict = compiled.Verdict(in, findings)
			for _, f := range findings {
				report.Add(lintFinding(f))
				failed = failed || slices.Index(severities, string(f.Severity)) >= slices.Index(severities, severity)
			}
			if err := show.Lint(cmd.OutOrStdout(), report, buildVersion(), o); err != nil {
				return err
			}
			if failed {
				return &exitError{code: exitFindings}
			}
			return nil
		},
	}
	f := cmd.Flags()
	filesFlag(f, &files)
	f.StringVar(&severity, "severity", string(projector.Error), "lowest severity that causes exit code 3: error, warning or info")
	f.StringSliceVar(&suppress, "suppress", nil, "codes of findings to omit")
	f.StringVar(&cluster, "cluster", "local", "name of the cluster that the objects belong to")
	f.BoolVar(&fromNginx, "from-ingress-nginx", false, "say which hostnames of ingress-nginx can move; without files, read the cluster")
	addCompileFlags(cmd, &settings, "")
	return cmd
}

// lintInput reads what is to be checked.
func lintInput(cmd *cobra.Command, files []string, cluster string, fromNginx bool) (_ *standalone.Input, err error) {
	if !fromNginx {
		if files, err = allFiles(files, nil); err != nil {
			return nil, err
		}
		return readFiles(cmd, files, cluster)
	}
	var objects []map[string]any
	if len(files) == 0 {
		if objects, err = readIngressCluster(cmd); err != nil {
			return nil, err
		}
	}
	return standalone.ReadHandedOver(files, cmd.InOrStdin(), objects, ledger.ClusterName(cluster))
}

// filesFlag adds -f to a command that reads files. allFiles returns them with those that stand as arguments.
func filesFlag(f *pflag.FlagSet, files *[]string) {
	f.StringArrayVarP(files, "filename", "f", nil, "a YAML or JSON file, a directory of them, or -; can be repeated")
}

func allFiles(flag, args []string) ([]string, error) {
	if len(flag)+len(args) == 0 {
		return nil, usageError("no files are specified: want files, directories, or - for standard input")
	}
	return slices.Concat(flag, args), nil
}

// readFiles reads what is to be compiled. Files without anything in them are no files that are right.
func readFiles(cmd *cobra.Command, files []string, cluster string) (*standalone.Input, error) {
	in, err := standalone.Read(files, cmd.InOrStdin(), ledger.ClusterName(cluster))
	if err == nil && in.Empty() {
		return nil, fmt.Errorf("%s: no objects found; in a directory, only files that end in .yaml, .yml or .json are read", strings.Join(files, ", "))
	}
	return in, err
}

// lintOptions are the options of showing, with the one format that only files
// have.
func lintOptions(cmd *cobra.Command) (show.Options, error) {
	format, err := cmd.Flags().GetString("output")
	if err != nil {
		return show.Options{}, err
	}
	if strings.EqualFold(format, string(show.SARIF)) {
		return show.Options{Format: show.SARIF, Talk: cmd.ErrOrStderr()}, nil
	}
	g, err := globalsOf(cmd)
	return g.show, err
}

func lintFinding(f standalone.Finding) show.LintFinding {
	out := show.LintFinding{
		File: f.File, Line: f.Line, Column: f.Column, Code: string(f.Code), Severity: string(f.Severity), Path: f.Path,
		Message: f.Message.String(), Title: f.Info.Title, Remedy: f.Info.Remedy,
	}
	if f.Object != (ledger.ObjectKey{}) {
		out.Object = f.Object.String()
	}
	if f.Other != nil {
		out.Other = f.Other.String()
		out.OtherFile, out.OtherLine, out.OtherColumn = f.OtherAt.File, f.OtherAt.Line, f.OtherAt.Column
	}
	return out
}

// compileFlags returns the flags of the settings with which files are compiled.
func compileFlags(s *projector.Settings) *pflag.FlagSet {
	f := pflag.NewFlagSet("settings", pflag.ContinueOnError)
	f.StringVar(&s.AmbassadorID, "ambassador-id", s.AmbassadorID, "accept resources with this ambassador_id")
	f.StringVar(&s.Namespace, "namespace-of-emissary", s.Namespace, "Emissary's own namespace, where unqualified names resolve")
	f.StringVar(&s.BindAddress, "bind", s.BindAddress, "IP that Listeners bind to")
	f.StringVar(&s.ClusterDomain, "cluster-domain", s.ClusterDomain, "DNS suffix of Service names")
	allowFlags(f, s)
	return f
}
