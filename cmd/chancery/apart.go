package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger/natsstream"
)

// apart is what the parts have in common where each is a process of its own.
type apart struct {
	nats            []string
	credentials     string
	revoked         []string
	probes, metrics string
	verbose         bool
}

// flags are those of a client of NATS.
func (a *apart) flags(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&a.nats, "nats", nil, "URL of a NATS server, tls://host:4222; repeat for other servers of the same cluster")
	a.processFlags(cmd)
}

func (a *apart) processFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&a.credentials, "credentials", "", "directory written by chancery pki issue, or a Secret with its files")
	cmd.Flags().Var(&checkedList{&a.revoked, "ROLE/NAME", checkIdentity}, "revoke", "refuse the certificates of this part or person; can be repeated")
	a.observeFlags(cmd)
}

func checkIdentity(s string) error {
	if role, name, _ := strings.Cut(s, "/"); name == "" || !slices.Contains(pki.Roles, pki.Role(role)) {
		return errors.New("want ROLE/NAME, such as edge/east")
	}
	return nil
}

func (a *apart) observeFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&a.probes, "probes", "127.0.0.1:8081", "address of /livez and /readyz; empty for none")
	f.StringVar(&a.metrics, "metrics", "127.0.0.1:19001", "address of /metrics; empty for none")
	f.BoolVar(&a.verbose, "verbose", false, "enable debug logging")
}

// replicaFlag is for replicas that share their credentials.
func replicaFlag(cmd *cobra.Command, name *string) {
	cmd.Flags().StringVar(name, "replica", "", "name of this replica, such as that of its pod; default: the name in its credentials")
}

// remoteNATS returns the servers of --nats that other machines can use, separated by commas.
func (a *apart) remoteNATS() string {
	var remote []string
	for _, s := range a.nats {
		if u, err := url.Parse(s); err == nil && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
			remote = append(remote, u.Scheme+"://"+u.Host)
		}
	}
	return strings.Join(remote, ",")
}

func (a *apart) logger() *slog.Logger {
	level := slog.LevelInfo
	if a.verbose {
		level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level, ReplaceAttr: fullTime}))
}

// joined is a process that runs one part, with its identity.
type joined struct {
	*process
	apart
	conn      *natsstream.Conn // the newest; nil before the first
	connected sync.Once        // the metric
	ca        []byte           // of the install, PEM
	hub       []byte           // the public key of decisions, PEM
}

// join takes the data directory and the credentials for a part with the role.
func (a *apart) join(cmd *cobra.Command, role pki.Role) (*joined, error) {
	data, err := cmd.Flags().GetString("data")
	if err != nil {
		return nil, err
	}
	name := cmd.Name()
	switch {
	case data == "":
		return nil, usageError(name + " needs --data DIR, the directory for its persistent state")
	case len(a.nats) == 0 && role != pki.NATS:
		return nil, usageError(name + " needs --nats URL, a NATS server")
	case a.credentials == "":
		return nil, usageError(fmt.Sprintf("%s needs --credentials DIR; make it with: chancery pki issue --role %s", name, role))
	}
	keeper, err := pki.Watch(a.credentials, time.Now)
	if err != nil {
		return nil, err
	}
	if id := keeper.Identity(); id.Role != role {
		return nil, fmt.Errorf("--credentials %s: they belong to a %s (%s), but %s needs credentials for a %s; issue them with: chancery pki issue --role %s", a.credentials, id.Role, id, name, role, role)
	}
	loaded, err := pki.Load(a.credentials)
	if err != nil {
		return nil, err
	}
	p, err := openProcess(data, buildVersion(), a.logger())
	if err != nil {
		return nil, err
	}
	p.keeper, keeper.Revoked = keeper, a.revoked
	p.showExpiry(role, keeper.Identity().Name, keeper.NotAfter)
	return &joined{process: p, apart: *a, ca: loaded.CA, hub: loaded.Decision}, nil
}

// dial connects to the NATS cluster, which may be away yet: what is on disk is
// served meanwhile.
func (j *joined) dial(part natsstream.Identity) (conn *natsstream.Conn, err error) {
	j.conn, err = natsstream.Connect(natsstream.ConnectOptions{
		Name: clientName(part), Cluster: part.Cluster, Edge: part.Edge, URLs: j.nats, TLS: j.keeper.ClientTLS(pki.NATS),
		Wait: true, Logger: j.log,
	})
	if conn = j.conn; err == nil {
		j.connected.Do(func() {
			j.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Name: "chancery_nats_connected", Help: "1 while this process is connected to NATS.",
			}, func() float64 {
				if conn.IsConnected() {
					return 1
				}
				return 0
			}))
		})
	}
	return conn, err
}

// credentialsPeriod is how often the folder of credentials is looked at.
const credentialsPeriod = 15 * time.Second

// run runs the starts, in their order, until a signal or an error ends them,
// and then closes what is open. Probes and metrics are served to the end.
func (j *joined) run(cmd *cobra.Command, checks func() []console.Check, closing func() error, starts ...func(context.Context, *errgroup.Group) error) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	last, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	probes, ctx := errgroup.WithContext(ctx)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { j.keeper.Run(ctx, credentialsPeriod, j.log); return nil })
	starts = append(starts, func(context.Context, *errgroup.Group) error {
		return j.serveProbes(last, probes, j.probes, j.metrics, checks)
	})
	err := func() error {
		for _, start := range starts {
			if err := start(ctx, g); err != nil {
				return stopped(g, err)
			}
		}
		g.Go(func() error { return j.renew(ctx) })
		j.log.Info("running", slog.String("identity", j.keeper.Identity().String()), slog.String("data", j.data), slog.String("build", j.build))
		return g.Wait()
	}()
	end()
	return errors.Join(err, probes.Wait(), closing(), j.close())
}
