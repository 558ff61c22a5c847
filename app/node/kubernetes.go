package node

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/address"
	kubesource "github.com/chancery-dev/chancery/collector/kube"
	"github.com/chancery-dev/chancery/collector/outbox"
	"github.com/chancery-dev/chancery/collector/profiles"
	"github.com/chancery-dev/chancery/collector/status"
	"github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/internal/pki/secrets"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
	"github.com/chancery-dev/chancery/projector"
)

// KubeConfig says how the collector of a Kubernetes cluster runs.
type KubeConfig struct {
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
	// EdgeService is the Service of the edge pods. With it, Gateways get Services that lead there, with ServiceAnnotations.
	EdgeService        string // NAMESPACE/NAME
	ServiceAnnotations map[string]string
	// GatewayClass is the class to create for ClassAmbassadorID, or "". It needs EdgeService.
	GatewayClass, ClassAmbassadorID string
	// Lease elects the active one of several collectors. "" means none.
	Lease string // NAMESPACE/NAME
}

// cluster returns what collects a cluster, and writes into it what became of its
// objects, until its context ends.
func (s *collectorPart) cluster(n collector.Normaliser) (func(context.Context, *outbox.Box) error, error) {
	client, err := s.kube(s.cfg.Cluster, s.cfg.Kubeconfig, "collector")
	if err != nil {
		return nil, err
	}
	options := kubesource.Options{Client: client, Normaliser: n, Secrets: kubesource.SecretAccess(s.cfg.Secrets), Logger: s.log}
	_, options.ExtraFleet = projector.SplitCluster(s.cfg.Cluster.Name)
	if s.auditor != nil {
		options.Auditor = s.auditor
	}
	cluster, err := kubesource.NewSource(options)
	if err != nil {
		return nil, fmt.Errorf("cluster %s: %w", s.cfg.Cluster.Name, err)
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
		source := *cluster
		findings := &collector.Findings{Source: &source}
		g, ctx := errgroup.WithContext(ctx)
		var addresses func() map[string][]string
		if !s.cfg.NoStatus {
			w, err := s.statusWriter(client, instance, findings.Set)
			if err != nil {
				return err
			}
			source.Observer, findings.Source = w, w.Watch(findings.Source)
			addresses = w.Addresses
			handlers := []reportHandler{w.Handle}
			if s.cfg.EdgeService != "" {
				handlers = append(handlers, s.giveAddresses(ctx, g, client, w))
			}
			g.Go(func() error { return s.writeStatus(ctx, w, handlers) })
			g.Go(func() error { return profiles.Run(ctx, s.conn, s.cfg.Cluster.Name, client.Dynamic(), s.log) })
		}
		g.Go(func() error { return s.collect(ctx, instance, findings, box, addresses) })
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
			s.cfg.Cluster.Name, s.cfg.UID, uid)
	}
	return err
}

func (s *collectorPart) statusWriter(client *kube.Client, instance string, findings func([]ledger.ClusterFinding)) (*status.Writer, error) {
	return status.New(status.Config{
		Cluster: s.cfg.Cluster.Name, Client: client.Config(), Namespace: OwnNamespace(), Instance: instance,
		Ingress:    status.IngressAddress{Service: s.cfg.IngressService, Addresses: s.cfg.IngressAddresses, Client: client},
		OnFindings: findings, Logger: s.log, Metrics: s.written(), GatewayServices: s.cfg.EdgeService != "",
	})
}

// reportHandler takes the hub's reports on objects: all of them if full is set, otherwise changes.
type reportHandler func(full bool, statuses []projector.ObjectStatus)

// giveAddresses keeps the Services of Gateways until ctx ends.
func (s *collectorPart) giveAddresses(ctx context.Context, g *errgroup.Group, client *kube.Client, w *status.Writer) reportHandler {
	namespace, name, _ := strings.Cut(s.cfg.EdgeService, "/")
	c := address.New(address.Config{
		Cluster: s.cfg.Cluster.Name, Client: client, Edges: kube.ID{Namespace: namespace, Name: name},
		Annotations: s.cfg.ServiceAnnotations, OnAddress: w.SetAddress, Logger: s.log,
	})
	g.Go(func() error {
		c.Run(ctx)
		return nil
	})
	if s.cfg.GatewayClass != "" {
		g.Go(func() error {
			c.CreateClass(ctx, s.cfg.GatewayClass, s.cfg.ClassAmbassadorID)
			return nil
		})
	}
	return c.Handle
}

// writeStatus writes into the cluster what the hub says of its objects.
func (s *collectorPart) writeStatus(ctx context.Context, w *status.Writer, handlers []reportHandler) error {
	cluster := s.cfg.Cluster.Name
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return w.Run(ctx) })
	g.Go(func() error {
		return natsbus.FollowReports(ctx, s.conn.Conn, cluster, func(set natsbus.ReportSet) {
			statuses, err := status.Decode(set.Items)
			if err != nil {
				s.log.WarnContext(ctx, "cannot decode some of the hub's object statuses", slog.String("cluster", string(cluster)), slog.Any("err", err))
			}
			for _, handle := range handlers {
				handle(set.Full, statuses)
			}
		}, func(err error) {
			s.log.WarnContext(ctx, "cannot decode a report from the hub", slog.String("cluster", string(cluster)), slog.Any("err", err))
		})
	})
	return ended(ctx, g.Wait())
}
