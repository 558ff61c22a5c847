package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/collector"
	kubesource "github.com/chancery-dev/chancery/collector/kube"
	"github.com/chancery-dev/chancery/collector/outbox"
	"github.com/chancery-dev/chancery/collector/profiles"
	"github.com/chancery-dev/chancery/collector/status"
	"github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/internal/pki/secrets"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsstream"
)

// kubeConfig says how the collector of a Kubernetes cluster runs.
type kubeConfig struct {
	// Secrets says how Secrets are followed.
	Secrets string
	// ShareMiB is the share of each namespace, in MiB a minute. It applies to directories too.
	ShareMiB int64
	// NoStatus disables writing the status of objects to the cluster.
	NoStatus bool
	// IngressService and IngressAddresses set the address in the status of Ingresses. Without either,
	// the status is left alone.
	IngressService   string // NAMESPACE/NAME
	IngressAddresses []string
	// NginxConfigMap is the ConfigMap of ingress-nginx, whose protections apply to all Ingresses. It applies to
	// directories too.
	NginxConfigMap collector.ConfigMapName
	// Lease elects the active one of several collectors. "" means none.
	Lease string // NAMESPACE/NAME
}

func (c *kubeConfig) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.Secrets, "secrets", string(kubesource.SecretsByName), "how to watch the Secrets of clusters: by-name, by-namespace or all")
	f.Int64Var(&c.ShareMiB, "namespace-share", collector.DefaultShare().PerMinute>>20,
		"MiB of changes that one namespace may record in a minute, and 32 times as much at once")
	f.StringVar(&c.IngressService, "ingress-service", "", "NAMESPACE/NAME of the Service through which users reach the edges; served Ingresses get its address")
	f.StringSliceVar(&c.IngressAddresses, "ingress-address", nil, "IP addresses or names to set on served Ingresses, instead of a Service's")
	nginxFlag(f, &c.NginxConfigMap)
	f.BoolVar(&c.NoStatus, "no-status", false, "do not write the status of objects back to clusters")
}

func nginxFlag(f *pflag.FlagSet, name *collector.ConfigMapName) {
	f.Var(name, "ingress-nginx-configmap",
		"NAMESPACE/NAME of ingress-nginx's ConfigMap; all Ingresses answer 503 while it has a protection or cannot be read")
}

// validate says what cannot be.
func (c *kubeConfig) validate() error {
	ways := []string{string(kubesource.SecretsByName), string(kubesource.SecretsByNamespace), string(kubesource.SecretsAll)}
	if !slices.Contains(ways, c.Secrets) {
		return fmt.Errorf("--secrets %q: want one of %s", c.Secrets, strings.Join(ways, ", "))
	}
	if c.ShareMiB < 1 || c.ShareMiB > 1<<20 {
		return fmt.Errorf("--namespace-share %d: want MiB a minute, from 1 to %d", c.ShareMiB, 1<<20)
	}
	if err := (status.IngressAddress{Service: c.IngressService, Addresses: c.IngressAddresses}).Validate(); err != nil {
		return fmt.Errorf("--ingress-service, --ingress-address: %w", err)
	}
	if namespace, name, ok := strings.Cut(c.Lease, "/"); c.Lease != "" && (!ok || namespace == "" || name == "") {
		return fmt.Errorf("--lease %q: want NAMESPACE/NAME", c.Lease)
	}
	return nil
}

// leaseName is the Lease of collectors in a cluster.
const leaseName = "chancery-collector"

// ownNamespace returns the namespace of the pod that this is, "" for no pod.
func ownNamespace() string {
	b, err := os.ReadFile("/var/run/secrets/kubernetes.io/serviceaccount/namespace")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// cluster returns what collects a cluster, and writes into it what became of its
// objects, until its context ends.
func (s *collectorPart) cluster(n collector.Normaliser, control <-chan collector.Control) (func(context.Context, *outbox.Box) error, error) {
	client, err := s.kube(s.cfg.Cluster, s.cfg.Kubeconfig, "collector")
	if err != nil {
		return nil, err
	}
	options := kubesource.Options{Client: client, Normaliser: n, Secrets: kubesource.SecretAccess(s.cfg.Secrets), Logger: s.log}
	if s.auditor != nil {
		options.Auditor = s.auditor
	}
	cluster, err := kubesource.NewSource(options)
	if err != nil {
		return nil, fmt.Errorf("cluster %s: %w", s.cfg.Cluster.Cluster, err)
	}
	lives := 0
	lead := func(ctx context.Context, box *outbox.Box) error {
		if err := s.ownCluster(ctx, client); err != nil {
			return err
		}
		instance := s.instance
		if lives++; lives > 1 {
			instance = fmt.Sprintf("%s-%d", s.instance, lives)
		}
		findings := &collector.Findings{Source: n.RequireConfigMap(cluster)}
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error { return s.collect(ctx, instance, findings, box, control) })
		if !s.cfg.NoStatus {
			g.Go(func() error { return s.writeStatus(ctx, client, instance, findings.Set) })
			g.Go(func() error { return profiles.Run(ctx, s.conn, s.cfg.Cluster.Cluster, client.Dynamic(), s.log) })
		}
		return ended(ctx, g.Wait())
	}
	if s.cfg.Lease == "" {
		return lead, nil
	}
	namespace, name, _ := strings.Cut(s.cfg.Lease, "/")
	host, err := os.Hostname()
	if err != nil {
		return nil, err
	}
	lease := kubesource.Lease{Namespace: namespace, Name: name, Identity: host + "_" + s.instance}
	return func(ctx context.Context, box *outbox.Box) error {
		return kubesource.Lead(ctx, client, lease, s.log, func(ctx context.Context) error { return lead(ctx, box) })
	}, nil
}

// ownCluster refuses a cluster that the credentials were not issued for: a copy would replace the objects of the
// original.
func (s *collectorPart) ownCluster(ctx context.Context, client *kube.Client) error {
	if s.cfg.UID == "" {
		return nil
	}
	uid, err := secrets.UIDOf(ctx, client.Dynamic())
	if err == nil && uid != s.cfg.UID {
		err = fmt.Errorf("the credentials belong to another cluster, %s: its namespace kube-system has the UID %s, and here it is %s. Delete the Secrets that were copied from there, and join with another name",
			s.cfg.Cluster.Cluster, s.cfg.UID, uid)
	}
	return err
}

// writeStatus writes into the cluster what the hub says of its objects.
func (s *collectorPart) writeStatus(ctx context.Context, client *kube.Client, instance string, findings func([]ledger.ClusterFinding)) error {
	cluster := s.cfg.Cluster.Cluster
	w, err := status.New(status.Config{
		Cluster: cluster, Client: client.Config(), Namespace: ownNamespace(), Instance: instance,
		Ingress:    status.IngressAddress{Service: s.cfg.IngressService, Addresses: s.cfg.IngressAddresses, Client: client},
		OnFindings: findings, Logger: s.log, Metrics: s.written(),
	})
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return w.Run(ctx) })
	g.Go(func() error {
		return natsstream.FollowReports(ctx, s.conn.Conn, cluster, func(set natsstream.ReportSet) {
			statuses, err := status.Decode(set.Items)
			if err != nil {
				s.log.WarnContext(ctx, "cannot decode some of the hub's object statuses", slog.String("cluster", string(cluster)), slog.Any("err", err))
			}
			w.Handle(set.Full, statuses)
		}, func(err error) {
			s.log.WarnContext(ctx, "cannot decode a report from the hub", slog.String("cluster", string(cluster)), slog.Any("err", err))
		})
	})
	return ended(ctx, g.Wait())
}
