package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/pki/secrets"
)

// collectorCommand runs the collector of one cluster.
func collectorCommand() *cobra.Command {
	var a apart
	var c kubeConfig
	var where, kubeconfig, lease, webhook, register string
	cmd := &cobra.Command{
		Use:   "collector --data DIR --credentials DIR --nats URL --cluster NAME=in-cluster",
		Short: "Run the collector, which records a cluster's changes as events",
		Long: `Run the collector of one cluster on a NATS JetStream cluster. The cluster's name
comes from the credentials, and the collector can publish only for that cluster.

Several collectors may run for one cluster, each with its own --data directory. A
Lease ensures that only one collects at a time.

With --webhook, the API server reports to all of them which user requested a change,
so that the history names people; see docs/kubernetes.md. The webhook never rejects
a request.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			clusters, err := parseClusters([]string{where})
			if err != nil {
				return usageError(err.Error())
			}
			if err := contexts(clusters, kubeconfig); err != nil {
				return err
			}
			c.Lease = lease
			if lease == "" && clusters[0].Kind == clusterInPod && ownNamespace() != "" {
				c.Lease = ownNamespace() + "/" + leaseName
			}
			if lease == "none" {
				c.Lease = ""
			}
			if err := c.validate(); err != nil {
				return usageError(err.Error())
			}
			j, err := a.join(cmd, pki.Collector)
			if err != nil {
				return err
			}
			if name := j.keeper.Identity().Name; name != string(clusters[0].Cluster) {
				return usageError(fmt.Sprintf("--cluster %s: the credentials are for the cluster %s; the names must be the same", where, name))
			}
			key, err := pki.LoadSigningKey(a.credentials)
			if err != nil {
				return err
			}
			uid, err := os.ReadFile(filepath.Join(a.credentials, secrets.ClusterUID))
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
			hook, err := j.webhook(webhook, register, key, clusters[0])
			if err != nil {
				return errors.Join(err, j.close())
			}
			s, err := openCollector(j.process, collectorConfig{
				Cluster: clusters[0], Kubeconfig: kubeconfig, Dir: j.data, Key: key, Dial: j.dial, UID: string(uid), Webhook: hook, kubeConfig: c,
			})
			if err != nil {
				return err
			}
			return j.run(cmd, func() []console.Check { return []console.Check{s.check()} }, s.close, s.start)
		},
	}
	a.flags(cmd)
	c.flags(cmd)
	f := cmd.Flags()
	f.StringVar(&lease, "lease", "", "NAMESPACE/NAME of the Lease that elects the active collector, or none; in a pod: "+leaseName+" in its namespace")
	f.StringVar(&where, "cluster", "", "what to collect: "+clusterForms)
	f.StringVar(&webhook, "webhook", "", "address of the admission webhook that records who requests changes, 0.0.0.0:9443; empty for none")
	f.StringVar(&register, "webhook-register", "", "with --webhook, the webhook's name, SERVICE.NAMESPACE.svc; the collector creates its own certificate and token, and writes them to the ValidatingWebhookConfiguration of this name")
	f.StringVar(&kubeconfig, "kubeconfig", "", "file with the contexts of kube: clusters; default: KUBECONFIG, then ~/.kube/config")
	return cmd
}
