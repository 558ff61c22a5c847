package main

import (
	"cmp"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/cmd/chancery-install/installer"
)

const saveClientUsage = "write the operator's credentials and the new address to this file"

func hubCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "hub", Short: "Move or restore the hub"}
	cmd.AddCommand(moveCommand(), restoreCommand())
	return cmd
}

func moveCommand() *cobra.Command {
	var o flags
	var to, client string
	cmd := o.command("move --to CLUSTER", "Move the hub to another cluster",
		`Stop the hub, copy its ledger and its certificate authority to another cluster, start it
there, and send its address to all clusters. No cluster has to join again, and the one that
had the hub becomes a member. Requests are still served during the move; changes wait. List
every cluster of the install.

Repeat the command to resume after a failure. See docs/platform/hub.md.`,
		func(cmd *cobra.Command) error {
			all := o.Config.Clusters
			i := slices.IndexFunc(all, func(c installer.Cluster) bool { return to != "" && (c.Name == to || c.Context == to) })
			if i < 0 {
				return fmt.Errorf("--to %q: want the name or the context of a cluster that is listed", to)
			}
			o.Config.Clusters = slices.Concat(all[i:i+1], all[:i], all[i+1:])
			return o.finish(cmd, installer.Move(cmd.Context(), o.Options, client), nil)
		})
	cmd.Example = "  chancery hub move --to west --context east --context west"
	o.valueFlags(cmd)
	cmd.Flags().StringVar(&client, "save-client", "", saveClientUsage)
	cmd.Flags().StringVar(&to, "to", "", "the cluster to move the hub to")
	return cmd
}

func restoreCommand() *cobra.Command {
	var o flags
	var client string
	b := installer.Backup{Chancery: cmp.Or(os.Getenv("CHANCERY_CALLER"), "chancery")}
	passed := []struct{ name, usage, value string }{
		{name: "identity", usage: "file with the age key that decrypts the backup; it stays on this machine"},
		{name: "s3-endpoint", usage: "URL of an S3-compatible store, https://HOST; default: AWS"},
		{name: "s3-region", usage: "region of the bucket; default: ask the store"},
	}
	cmd := o.command("restore FILE|s3://BUCKET/KEY", "Start the hub from a backup",
		`Verify a backup on this machine, start the hub from it in the first cluster, and send its
address to all clusters. No cluster has to join again. List the remaining clusters, and pass
the values that the hub had. Edges keep their configuration until the hub compiles the same
one, or until you run chancery resume.

Repeat the command to resume after a failure. See docs/platform/hub.md.`,
		func(cmd *cobra.Command) error {
			b.Place = cmd.Flags().Arg(0)
			for _, f := range passed {
				if f.value != "" {
					b.Flags = append(b.Flags, "--"+f.name+"="+f.value)
				}
			}
			return o.finish(cmd, installer.Restore(cmd.Context(), o.Options, b, client), nil)
		})
	cmd.Args = cobra.ExactArgs(1)
	cmd.Example = "  chancery hub restore ledger.age --identity backup.key --authority authority.yaml --context west"
	o.valueFlags(cmd)
	for i, f := range passed {
		cmd.Flags().StringVar(&passed[i].value, f.name, "", f.usage)
	}
	cmd.Flags().StringVar(&client, "save-client", "", saveClientUsage)
	cmd.Flags().StringVar(&b.Authority, "authority", "", "file with the Secret chancery-authority; default: the one in the first cluster")
	cmd.Flags().BoolVar(&b.Replace, "replace", false, "stop an existing hub and abandon its ledger; the files stay on its volumes")
	return cmd
}
