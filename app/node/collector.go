package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/audit"
	"github.com/chancery-dev/chancery/collector/dir"
	"github.com/chancery-dev/chancery/collector/outbox"
	"github.com/chancery-dev/chancery/collector/uplink"
	"github.com/chancery-dev/chancery/httpapi/server"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/pki/secrets"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// CollectorConfig says how the collector of a cluster runs.
type CollectorConfig struct {
	Cluster Cluster
	// Kubeconfig is the file with the cluster's context, or "" for the default.
	Kubeconfig string
	// Webhook is the address of the admission webhook that records who requests changes, or "" for none.
	Webhook string
	// WebhookRegister names the ValidatingWebhookConfiguration to which the collector writes its own certificate
	// and token. It is "" if the operator registers the webhook.
	WebhookRegister string
	SignIn          SignInConfig
	KubeConfig
}

// RunCollector runs the collector of a cluster.
func RunCollector(ctx context.Context, part PartConfig, cfg CollectorConfig) error {
	j, err := join(part, pki.Collector)
	if err != nil {
		return err
	}
	if name := j.keeper.Identity().Name; name != string(cfg.Cluster.Name) {
		return ConfigError(fmt.Sprintf("--cluster %s=%s: the credentials are for the cluster %s; the names must be the same",
			cfg.Cluster.Name, cfg.Cluster, name))
	}
	key, err := pki.LoadSigningKey(part.Credentials)
	if err != nil {
		return err
	}
	uid, err := os.ReadFile(filepath.Join(part.Credentials, secrets.ClusterUID))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	hook, err := j.webhook(cfg.Webhook, cfg.WebhookRegister, key, cfg.Cluster)
	if err != nil {
		return errors.Join(err, j.close())
	}
	s, err := openCollector(j.process, collectorOptions{
		CollectorConfig: cfg, Dir: j.data, Key: key, Dial: j.dial, UID: string(uid), Hook: hook,
	})
	if err != nil {
		return err
	}
	return j.run(ctx, func() []server.Check { return []server.Check{s.check()} }, s.close, s.start)
}

// collectorOptions adds to a CollectorConfig what RunCollector and Serve provide.
type collectorOptions struct {
	CollectorConfig
	Dir string // for the outbox
	// Key signs events.
	Key  ed25519.PrivateKey
	Dial dial
	// UID is that of the cluster that the credentials were issued for, "" if that is unknown.
	UID string
	// Hook is the webhook with its credentials; nil for none.
	Hook *webhookConfig
}

// collectorPart is the collector of a cluster with what it stands on.
type collectorPart struct {
	*process
	cfg       collectorOptions
	digestKey []byte // for digests of what Secrets hold
	outbox    *outbox.Supervisor
	conn      *natsbus.Conn
	auditor   *audit.Book // nil for none
}

// openCollector opens what the collector has on disk.
func openCollector(p *process, cfg collectorOptions) (*collectorPart, error) {
	s := &collectorPart{process: p, cfg: cfg}
	fail := func(err error) error { return fmt.Errorf("cluster %s: %w", cfg.Cluster.Name, err) }
	var err error
	if s.digestKey, err = collector.SecretDigestKey(cfg.Key, cfg.Cluster.Name); err != nil {
		return nil, fail(err)
	}
	if s.outbox, err = outbox.Supervise(filepath.Join(cfg.Dir, "outbox.db"), cfg.Cluster.Name, p.log); err != nil {
		return nil, fail(err)
	}
	return s, nil
}

func (s *collectorPart) close() error {
	if s.conn != nil {
		s.conn.Close()
	}
	return s.outbox.Close()
}

// check says what a collector's readiness rests on. A hub that is away does
// not make it unready: events gather in the outbox.
func (s *collectorPart) check() server.Check {
	detail, err := s.outbox.Check()
	return server.Check{Name: "outbox", Detail: detail, Err: err}
}

// start collects the cluster's events until ctx ends.
func (s *collectorPart) start(ctx context.Context, g *errgroup.Group) error {
	cluster := s.cfg.Cluster.Name
	fail := func(err error) error { return fmt.Errorf("cluster %s: %w", cluster, err) }
	var err error
	s.conn, err = s.cfg.Dial(natsbus.Identity{Cluster: cluster})
	if err != nil {
		return fail(err)
	}
	normaliser := collector.Normaliser{Cluster: cluster, DigestKey: s.digestKey}
	if s.cfg.Hook != nil {
		if err := s.serveWebhook(ctx, g, normaliser); err != nil {
			return fail(err)
		}
	}
	if s.cfg.SignIn.Address != "" {
		if err := s.serveSignIn(ctx, g); err != nil {
			return fail(err)
		}
	}
	run := func(ctx context.Context, box *outbox.Box) error {
		source := dir.NewSource(s.cfg.Cluster.Where, normaliser, dir.Timing{})
		source.Logger = s.log
		return s.collect(ctx, s.instance, source, box, nil)
	}
	if s.cfg.Cluster.isKubernetes() {
		if run, err = s.cluster(normaliser); err != nil {
			return err
		}
	}
	g.Go(func() error {
		s.outbox.Run(ctx, run)
		return nil
	})
	return nil
}

// collect makes events of a cluster until ctx ends. instance is in their ids.
func (s *collectorPart) collect(ctx context.Context, instance string, source collector.Source, box *outbox.Box, addresses func() map[string][]string) error {
	share := collector.DefaultShare()
	if s.cfg.ShareMiB > 0 {
		share.PerMinute *= s.cfg.ShareMiB
		share.Total *= s.cfg.ShareMiB
	}
	return uplink.Run(ctx, s.conn, collector.Config{
		Cluster: s.cfg.Cluster.Name, Key: s.cfg.Key, Instance: instance, Source: source,
		Outbox: box, Addresses: addresses, Share: share, Logger: s.log, Metrics: s.collected(),
	})
}
