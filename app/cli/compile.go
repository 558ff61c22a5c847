package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/app/cli/show"
	"github.com/chancery-dev/chancery/app/standalone"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// compileFormats are what compile writes.
var compileFormats = []string{"envoy-static", "envoy-ads", "json"}

// compileCommand compiles without an install.
func compileCommand() *cobra.Command {
	settings := projector.DefaultSettings()
	var files []string
	var format, out, cluster string
	var quiet, strict bool
	var at *string
	var ads adsFlags
	cmd := &cobra.Command{
		Use: "compile FILE… | --at MOMENT", Short: "Compile YAML files or a recorded moment to Envoy configuration",
		Long: `Compile Kubernetes YAML, including Secrets and EndpointSlices, as an install
would, and write a complete Envoy bootstrap as JSON. The formats are:

  envoy-static   everything in one file (it contains private keys, so --file uses mode 0600)
  envoy-ads      for an Envoy that connects to an edge; needs --edge
  json           resources by type, with their source objects, and reports

With --at, an install compiles what it had recorded at that moment, with the settings,
holds and last good versions of that time. The format is json, because endpoints and
certificates are not recorded.

Findings about the objects are written to standard error.

Valid objects are compiled even if others have errors. With --strict, the exit code
is 3 if there are findings of severity error.`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if err := exclusive(cmd, "at", "filename"); err != nil {
				return err
			}
			switch {
			case cmd.Flags().Changed("output"):
				return usageError("use --format to choose the output format, and --file FILE to choose the destination")
			case *at != "" && len(args) > 0:
				return usageError("--at cannot be used with files: it compiles the recorded objects")
			case *at != "":
				return compileAt(cmd, *at, compileFlagsAt{format, out, quiet, strict})
			case !slices.Contains(compileFormats, format):
				return usageError(fmt.Sprintf("--format %q: want envoy-static, envoy-ads or json", format))
			}
			if err := ledger.ClusterName(cluster).Validate(); err != nil {
				return usageError("--cluster: " + err.Error())
			}
			var adsOptions envoy.ADSOptions
			if format == "envoy-ads" {
				fleet, err := cmd.Flags().GetString("fleet")
				if err != nil {
					return err
				}
				if adsOptions, err = ads.options(fleet); err != nil {
					return err
				}
			}
			if files, err = allFiles(files, args); err != nil {
				return err
			}
			in, err := readFiles(cmd, files, cluster)
			if err != nil {
				return err
			}
			compiled, err := standalone.Compile(in, settings, time.Now())
			if err != nil {
				return err
			}
			if !quiet {
				reportCompiled(cmd.ErrOrStderr(), in, compiled)
			}
			if err := writeCompiled(cmd, out, format, in, compiled, adsOptions); err != nil {
				return err
			}
			return strictly(strict, in, compiled)
		},
	}
	at = atFlag(cmd)
	f := cmd.Flags()
	filesFlag(f, &files)
	f.StringVar(&format, "format", compileFormats[0], "envoy-static, envoy-ads or json")
	f.StringVar(&out, "file", "", "file to write instead of standard output")
	f.StringVar(&cluster, "cluster", "local", "name of the cluster that the objects belong to")
	addCompileFlags(cmd, &settings, "")
	f.BoolVarP(&quiet, "quiet", "q", false, "do not print findings or the summary")
	f.BoolVar(&strict, "strict", false, "exit with 3 if there are findings of severity error")
	ads.register(cmd)
	return cmd
}

// strictly turns findings of severity error into an exit code, if that is asked for.
func strictly(strict bool, in *standalone.Input, c *standalone.Compiled) error {
	if strict && c.Errors(in) > 0 {
		return &exitError{code: exitFindings}
	}
	return nil
}

// compileFlagsAt are the flags that --at goes with.
type compileFlagsAt struct {
	format, out   string
	quiet, strict bool
}

// compileAt has an install compile what it had recorded.
func compileAt(cmd *cobra.Command, at string, flags compileFlagsAt) error {
	g, err := globalsOf(cmd)
	if err != nil {
		return err
	}
	moment, err := parseAt(at, time.Now())
	switch {
	case err != nil:
		return err
	case cmd.Flags().Changed("format") && flags.format != "json":
		return usageError("--at requires --format json: endpoints and certificates are not recorded")
	}
	var d standalone.Document
	if err := g.unbounded(cmd.Context(), func(ctx context.Context, c *httpapi.Client) error {
		return c.Get(ctx, "/v1/compile", query("fleet", g.fleet, "at", moment), &d)
	}); err != nil {
		return err
	}
	if !flags.quiet {
		w := cmd.ErrOrStderr()
		reportObjects(w, &standalone.Input{}, d.Reports)
		for _, p := range d.Problems {
			fmt.Fprintf(w, "error %s\n", show.Clean(p))
		}
		reportCounts(w, (&standalone.Compiled{Reports: d.Reports}).Tally(&standalone.Input{}), d.Routes, d.Fingerprint)
	}
	if err := writeOut(cmd, flags.out, func(w io.Writer) error { return show.Document(w, show.JSON, "Compiled", d) }); err != nil {
		return err
	}
	if flags.strict && d.Errors() > 0 {
		return &exitError{code: exitFindings}
	}
	return nil
}

// reportCompiled says what is to say about the objects.
func reportCompiled(w io.Writer, in *standalone.Input, c *standalone.Compiled) {
	for _, f := range in.Findings {
		fmt.Fprintf(w, "error %s\n    %s\n", show.Clean(f.Where), show.Clean(f.Message))
	}
	reportObjects(w, in, c.Reports)
	for _, p := range c.Problems {
		fmt.Fprintf(w, "error %s\n", show.Clean(p.String()))
	}
	for _, p := range c.Live {
		fmt.Fprintf(w, "warning %s\n", show.Clean(p.String()))
	}
	var b strings.Builder
	show.IgnoredText(&b, show.IgnoredOf(c.Ignored(in)))
	fmt.Fprint(w, b.String())
	reportCounts(w, c.Tally(in), c.Result.Routes, c.Result.Snapshot.Fingerprint())
}

func reportObjects(w io.Writer, in *standalone.Input, reports []projector.ObjectReport) {
	for _, r := range reports {
		for _, f := range r.Findings {
			object := r.Object.String()
			if where := in.Where(r.Object); where != "" {
				object += " (" + where + ")"
			}
			fmt.Fprintf(w, "%s %s %s %s\n    %s\n", f.Severity, f.Code, show.Clean(object), show.Clean(f.Path), show.Clean(f.Message.String()))
		}
	}
}

func reportCounts(w io.Writer, t standalone.Tally, routes int, fingerprint projector.Fingerprint) {
	fmt.Fprintf(w, "%s; %s, %s\n", show.TallyText(t), httpapi.Count(routes, "route"), fingerprint.Short())
}

func writeCompiled(cmd *cobra.Command, out, format string, in *standalone.Input, c *standalone.Compiled, ads envoy.ADSOptions) error {
	return writeOut(cmd, out, func(w io.Writer) error {
		var b []byte
		var err error
		switch format {
		case "envoy-static":
			b, err = c.Static(envoy.StaticOptions{})
		case "envoy-ads":
			b, err = envoy.BootstrapADS(ads)
		default:
			d, err := c.Document(in)
			if err != nil {
				return err
			}
			return show.Document(w, show.JSON, "Compiled", d)
		}
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(w, "%s\n", b)
		return err
	})
}

// writeOut writes to a file, or to standard output where none is named.
func writeOut(cmd *cobra.Command, out string, write func(io.Writer) error) error {
	if out == "" {
		return write(cmd.OutOrStdout())
	}
	if err := writeWhole(out, write); err != nil {
		return fmt.Errorf("--file: %w", err)
	}
	return nil
}

// writeWhole writes a file that others may read meanwhile, with mode 0600: in whole
// or not at all.
func writeWhole(path string, write func(io.Writer) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".new-*")
	if err != nil {
		return err
	}
	err = errors.Join(write(f), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}
