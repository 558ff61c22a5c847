package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger/natsstream"
)

// natsCommand runs the NATS server of an install whose parts run apart.
func natsCommand() *cobra.Command {
	var a apart
	var name, address, peers string
	var routes []string
	cmd := &cobra.Command{
		Use:   "nats --data DIR --credentials DIR",
		Short: "Run the NATS server that connects hubs, collectors and edges",
		Long: `Run a NATS JetStream server that is set up for Chancery. It acknowledges an event
only when it is on disk.

Each client is identified by a certificate of the install, whose role and name
determine what it may do. There is no list of users, so a new cluster needs no change
here. Run the server beside the hub as a separate process, so that it outlives the hub.

With --route it is one of three servers. Give each its own name, and run them on
machines that do not fail together. The stream survives the loss of one of them. A
server that lost its --data is replaced automatically.`,
		Example: `  chancery pki issue --data authority --role nats --name nats-1 --san nats-1.example.com --out nats-1
  chancery nats --data data --credentials nats-1 --route nats://nats-1.example.com:6222 \
    --route nats://nats-2.example.com:6222 --route nats://nats-3.example.com:6222`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			j, err := a.join(cmd, pki.NATS)
			if err != nil {
				return err
			}
			var cluster *natsstream.ClusterOptions
			if len(routes) > 0 {
				cluster = &natsstream.ClusterOptions{Name: cmp.Or(name, j.keeper.Identity().Name), Listen: peers, Routes: routes, TLS: j.keeper.PeerTLS(pki.NATS)}
			}
			server, err := j.startNATS(cmd.Context(), address, j.keeper, cluster)
			if err != nil {
				return errors.Join(err, j.close())
			}
			if j.conn, err = natsstream.Connect(natsstream.ConnectOptions{Name: "nats", Server: server, Logger: j.log}); err != nil {
				server.Shutdown()
				return errors.Join(err, j.close())
			}
			return j.run(cmd, func() []console.Check { return []console.Check{{Name: "nats", Err: server.Health()}} },
				func() error { j.conn.Close(); server.Shutdown(); return nil },
				func(ctx context.Context, g *errgroup.Group) error {
					g.Go(func() error { return server.Watch(ctx, time.Minute) })
					return server.Guard(j.conn)
				})
		},
	}
	a.processFlags(cmd)
	replicaFlag(cmd, &name)
	f := cmd.Flags()
	f.StringVar(&address, "listen", "0.0.0.0:4222", "address for hubs, collectors and edges, mutual TLS")
	f.StringArrayVar(&routes, "route", nil, "a server of the same cluster, nats://host:6222; repeat for each server")
	f.StringVar(&peers, "route-listen", "0.0.0.0:6222", "address for the other servers, mutual TLS")
	return cmd
}

// startNATS starts a server on the data directory. Other processes may connect where there is an address.
func (p *process) startNATS(ctx context.Context, address string, keeper *pki.Keeper, cluster *natsstream.ClusterOptions) (*natsstream.Server, error) {
	o := natsstream.ServerOptions{StoreDir: filepath.Join(p.data, "nats"), Cluster: cluster, Logger: p.log}
	if address != "" {
		o.Listen, o.TLS, o.Authorize = address, keeper.ServerTLS(pki.Hub, pki.Collector, pki.Edge), natsIdentity
	}
	server, err := natsstream.StartServer(o)
	if err != nil {
		return nil, err
	}
	p.registry.MustRegister(blockedClusters{server})
	if server.Damaged != "" {
		p.log.WarnContext(ctx, "the stream's store was damaged and set aside; starting a new stream, the ledger keeps the history", slog.String("moved_to", server.Damaged))
	}
	return server, nil
}

// blockedClusters is a prometheus.Collector.
type blockedClusters struct{ server *natsstream.Server }

var blockedDesc = prometheus.NewDesc("chancery_nats_blocked", "1 while the collectors of a cluster are refused because they exceeded their budget or abused NATS.", []string{"cluster"}, nil)

func (blockedClusters) Describe(out chan<- *prometheus.Desc) { out <- blockedDesc }

func (b blockedClusters) Collect(out chan<- prometheus.Metric) {
	for cluster, is := range b.server.Blocked() {
		value := 0.0
		if is {
			value = 1
		}
		out <- prometheus.MustNewConstMetric(blockedDesc, prometheus.GaugeValue, value, string(cluster))
	}
}
