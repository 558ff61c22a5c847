package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/dir"
	kubesource "github.com/chancery-dev/chancery/collector/kube"
	"github.com/chancery-dev/chancery/federation/alone"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/xds/edge"
)

// aloneConfig says what an edge does when it is cut off.
type aloneConfig struct {
	after time.Duration // 0: it only serves what it has
	admin string        // of a validating Envoy that something else runs
}

func (c *aloneConfig) flags(f *pflag.FlagSet) {
	f.DurationVar(&c.after, "alone-after", 0, "how long the hub must be unreachable before the edge compiles the changes of its own cluster; 0 means never")
	f.StringVar(&c.admin, "validator-admin", "", "with --alone-after, socket of the admin interface of a second Envoy, which validates changes; it connects through validation/ads.sock in the same directory")
}

// open returns what lets an edge work alone, or nil if it must not.
func (c aloneConfig) open(p *process, cfg edgeConfig, e *edge.Server, hub alone.Hub) (*alone.Runner, error) {
	if c.after == 0 {
		e.Rejoin(0) // it may have been alone when it ran last
		return nil, nil
	}
	own := projector.ClusterOfEdge(cfg.Name)
	i := slices.IndexFunc(cfg.Clusters, func(f clusterFlag) bool { return f.Cluster == own })
	if i < 0 {
		return nil, usageError(fmt.Sprintf("--alone-after needs --cluster %s=…, the cluster that the edge's credentials are for", own))
	}
	out := alone.Config{After: c.after, Cluster: own, Build: p.build, Dir: edgeDir(p.data), Edge: e, Hub: hub, Log: p.log}
	normaliser := collector.Normaliser{Cluster: own, DigestKey: []byte(rand.Text())}
	if cluster := cfg.Clusters[i]; cluster.isCluster() {
		client, err := p.kube(cluster, cfg.Kubeconfig, "alone")
		if err != nil {
			return nil, err
		}
		if out.Source, err = kubesource.NewSource(kubesource.Options{Client: client, Normaliser: normaliser, Secrets: kubesource.SecretsByName, Logger: p.log}); err != nil {
			return nil, err
		}
	} else {
		source := dir.NewSource(cluster.Where, normaliser, dir.Timing{})
		source.Logger, out.Source = p.log, source
	}
	if cmp.Or(cfg.Envoy, c.admin) != "" {
		out.Validator = func(ctx context.Context, g *errgroup.Group) (alone.Validator, error) {
			return p.startValidator(ctx, g, cfg.Envoy, c.admin)
		}
	}
	return alone.New(out), nil
}
