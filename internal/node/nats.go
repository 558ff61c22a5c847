package node

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// NATSConfig says how a NATS server runs in a process of its own.
type NATSConfig struct {
	// Name is the server's name in its cluster. The default is the name in its credentials.
	Name string
	// Listen is the address for hubs, collectors and edges.
	Listen string
	// Routes lists the servers of the cluster, nats://host:6222. It is empty for a single server.
	Routes []string
	// RouteListen is the address for the other servers.
	RouteListen string
}

// RunNATS runs a NATS server.
func RunNATS(ctx context.Context, part PartConfig, cfg NATSConfig) error {
	j, err := join(part, pki.NATS)
	if err != nil {
		return err
	}
	var cluster *natsbus.ClusterOptions
	if len(cfg.Routes) > 0 {
		cluster = &natsbus.ClusterOptions{
			Name:   cmp.Or(cfg.Name, j.keeper.Identity().Name),
			Listen: cfg.RouteListen,
			Routes: cfg.Routes,
			TLS:    j.keeper.PeerTLS(pki.NATS),
		}
	}
	server, err := j.startNATS(ctx, cfg.Listen, j.keeper, cluster)
	if err != nil {
		return errors.Join(err, j.close())
	}
	if j.conn, err = natsbus.Connect(natsbus.ConnectOptions{Name: "nats", Server: server, Logger: j.log}); err != nil {
		server.Shutdown()
		return errors.Join(err, j.close())
	}
	return j.run(ctx, func() []httpapi.Check { return []httpapi.Check{{Name: "nats", Err: server.Health()}} },
		func() error { j.conn.Close(); server.Shutdown(); return nil },
		func(ctx context.Context, g *errgroup.Group) error {
			g.Go(func() error { return server.Watch(ctx, time.Minute) })
			return server.Guard(j.conn)
		})
}

// startNATS starts a server on the data directory. Other processes may connect where there is an address.
func (p *process) startNATS(
	ctx context.Context, address string, keeper *pki.Keeper, cluster *natsbus.ClusterOptions,
) (*natsbus.Server, error) {
	o := natsbus.ServerOptions{StoreDir: filepath.Join(p.data, "nats"), Cluster: cluster, Logger: p.log}
	if address != "" {
		o.Listen, o.TLS, o.Authorize = address, keeper.ServerTLS(pki.Hub, pki.Collector, pki.Edge), natsIdentity
	}
	server, err := natsbus.StartServer(o)
	if err != nil {
		return nil, err
	}
	p.registry.MustRegister(blockedClusters{server})
	if server.Damaged != "" {
		p.log.WarnContext(ctx, "the stream's store was damaged and set aside; starting a new stream, the ledger keeps the history", slog.String("moved_to", server.Damaged))
	}
	return server, nil
}

// natsIdentity says what a client with a certificate of the install may do.
func natsIdentity(cert *x509.Certificate) (natsbus.Identity, error) {
	id, err := pki.IdentityOf(cert)
	if err != nil {
		return natsbus.Identity{}, err
	}
	return natsbus.IdentityFor(string(id.Role), id.Name)
}

// blockedClusters is a prometheus.Collector.
type blockedClusters struct{ server *natsbus.Server }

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

// dial connects a part to NATS.
type dial func(part natsbus.Identity) (*natsbus.Conn, error)

// publishLimit is how long a publish waits for its answer before it is tried
// again under the same id: one that is on its way when the stream loses its
// leader is never answered.
const publishLimit = 2 * time.Second

// clientName is what a part is called in the server's list of connections.
func clientName(part natsbus.Identity) string {
	switch {
	case part.Cluster != "":
		return "collector-" + string(part.Cluster)
	case part.Edge != "":
		return "edge-" + part.Edge
	}
	return "hub"
}
