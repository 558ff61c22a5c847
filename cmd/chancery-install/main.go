// Command chancery-install carries out chancery's commands install, upgrade, uninstall and check.
// It is a program and a module of its own, so that Helm's dependencies stay out of the gateway.
//
// The report goes to standard output, progress to standard error. The exit codes are chancery's.
package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"helm.sh/helm/v4/pkg/kube"
	"k8s.io/klog/v2"

	"github.com/chancery-dev/chancery/cmd/chancery-install/installer"
)

// The exit codes.
const (
	exitFailure     = 1
	exitDifferences = 2
	exitFindings    = 3
	exitTimeout     = 4
	exitUsage       = 64
)

// exitError is an error with an exit code. Without err, the report has said everything. Errors of
// other types are about the command line.
type exitError struct {
	code int
	err  error
}

func (e exitError) Error() string { return fmt.Sprintf("exit code %d: %v", e.code, e.err) }

func main() {
	kube.ManagedFieldsManager = installer.FieldManager
	// The libraries log what they also return.
	slog.SetDefault(slog.New(slog.DiscardHandler))
	klog.SetSlogLogger(slog.Default())

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal kills
	cmd, err := rootCommand().ExecuteContextC(ctx)
	if err == nil {
		return
	}
	exit := exitError{exitUsage, fmt.Errorf("%w\nsee: %s --help", err, cmd.CommandPath())}
	if errors.As(err, &exit); exit.err != nil {
		fmt.Fprintln(os.Stderr, "chancery:", exit.err)
	}
	os.Exit(exit.code)
}

func rootCommand() *cobra.Command {
	root := &cobra.Command{Use: "chancery", SilenceErrors: true, SilenceUsage: true}
	root.CompletionOptions.DisableDefaultCmd = true
	root.AddCommand(installCommand(), upgradeCommand(), uninstallCommand(), checkCommand(), hubCommand())
	return root
}
