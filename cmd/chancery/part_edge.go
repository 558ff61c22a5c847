package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsstream"
	"github.com/chancery-dev/chancery/xds/edge"
	"github.com/chancery-dev/chancery/xds/live"
	"github.com/chancery-dev/chancery/xds/live/files"
	livekube "github.com/chancery-dev/chancery/xds/live/kube"
)

// edgeName is the name of the edge that runs in the same process as the hub.
const edgeName = "local"

// edgeConfig says how an edge runs, in a process of its own or in serve.
type edgeConfig struct {
	edge.Config
	// Clusters lists the clusters whose endpoints and certificates the edge reads itself.
	Clusters   []clusterFlag
	Kubeconfig string
	// CertificateFiles is the directory under which resources may refer to certificate files, or ""
	// for none.
	CertificateFiles  string
	XDS               string // address for other Envoys, "" for none
	GatewayAddress    string // for the edges of other clusters, "" for none
	BreakGlassAddress string // for operators, "" for none
	consulConfig
}

func drainFlags(f *pflag.FlagSet, atLeast, atMost *time.Duration) {
	f.DurationVar(atLeast, "drain-min", 0, "minimum time that a stopping Envoy keeps serving, so that load balancers can remove it")
	f.DurationVar(atMost, "drain-max", 5*time.Second, "maximum time to wait for the connections of a stopping Envoy to close")
}

func statsFlag(f *pflag.FlagSet, stats *string) {
	f.StringVar(stats, "envoy-stats", edge.DefaultStats, "regular expression for the names of the Envoy statistics that --metrics serves at /envoy; upstream statistics contain Service names")
}

func edgeDir(data string) string { return filepath.Join(data, "edge") }

// openEdge opens an edge of this process.
func openEdge(p *process, cfg edgeConfig) (*edge.Server, error) {
	cfg.Build, cfg.Dir, cfg.Metrics, cfg.Log = p.build, edgeDir(p.data), p.registry, p.log
	cfg.Problems = func() []string {
		return slices.DeleteFunc([]string{p.diskFull(), p.overdue()}, func(s string) bool { return s == "" })
	}
	cfg.Sources = map[ledger.ClusterName]live.Source{}
	for _, c := range cfg.Clusters {
		var source live.Source = liveDir(c.Where)
		if c.isCluster() {
			client, err := p.kube(c, cfg.Kubeconfig, "edge")
			if err != nil {
				return nil, err
			}
			source = livekube.NewSource(livekube.Options{Client: client, Log: p.log})
		}
		cfg.Sources[c.Cluster] = files.Wrap(source, cfg.CertificateFiles, 0)
	}
	var err error
	if cfg.Consul, err = cfg.source(p.log); err != nil {
		return nil, err
	}
	if cfg.GatewayAddress != "" {
		if cfg.Gateway, err = listen("gateway", "--gateway", cfg.GatewayAddress); err != nil {
			return nil, err
		}
	}
	if cfg.BreakGlassAddress != "" {
		if cfg.BreakGlass, err = listen("break-glass", "--break-glass", cfg.BreakGlassAddress); err != nil {
			return nil, err
		}
	}
	if cfg.XDS != "" {
		if cfg.Listener, err = listen("xDS", "--xds", cfg.XDS); err != nil {
			return nil, err
		}
		cfg.TLS = cfg.Keeper.ServerTLS(pki.Envoy)
	}
	return edge.Open(cfg.Config)
}

// followHub connects an edge to its hub.
func followHub(ctx context.Context, g *errgroup.Group, e *edge.Server, name string, dial dial) error {
	conn, err := dial(natsstream.Identity{Edge: name})
	if err != nil {
		return err
	}
	g.Go(func() error {
		defer conn.Close()
		return e.Follow(ctx, conn)
	})
	return nil
}

// edgeCheck says what an edge's readiness rests on. A hub that is away does not make
// an edge unready: it serves what it has.
func edgeCheck(e *edge.Server) console.Check {
	target := e.Target().Target
	detail := fmt.Sprintf("serving r%d, %s", target.Revision, target.Fingerprint.Short())
	if orders, obeyed := e.Orders(); obeyed && orders.Pinned != nil {
		detail = fmt.Sprintf("serving r%d, pinned by break-glass", orders.Pinned.Target.Revision)
	}
	if since := e.CutOff(); !since.IsZero() && time.Since(since) >= federation.EdgeSilence {
		detail += "; cut off since " + since.UTC().Format(time.DateTime) + " UTC"
	}
	return console.Check{Name: "snapshot", Err: e.Ready(), Detail: detail}
}
