package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger/replica"
)

// serveProbes opens the probes and the metrics, each where it has an address.
func (p *process) serveProbes(ctx context.Context, g *errgroup.Group, probes, metrics string, checks func() []console.Check) error {
	mux := http.NewServeMux()
	mux.Handle("/", console.Probes(checks))
	if p.drained != nil {
		// For a preStop hook of the container that Envoy runs in. It waits, and starts nothing.
		mux.HandleFunc("GET /drained", func(_ http.ResponseWriter, r *http.Request) {
			select {
			case <-p.drained:
			case <-r.Context().Done():
			}
		})
	}
	statistics := http.NewServeMux()
	statistics.Handle("/", promhttp.HandlerFor(p.registry, promhttp.HandlerOpts{}))
	if p.envoyStats != nil {
		statistics.HandleFunc("GET /envoy", func(w http.ResponseWriter, r *http.Request) {
			b, err := p.envoyStats(r.Context())
			if err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
			w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
			_, _ = w.Write(b) // the client is gone
		})
	}
	for _, s := range []struct {
		what, flag, address string
		handler             http.Handler
	}{
		{"probes", "--probes", probes, mux},
		{"metrics", "--metrics", metrics, statistics},
	} {
		if s.address == "" {
			continue
		}
		l, err := listen(s.what, s.flag, s.address)
		if err != nil {
			return err
		}
		g.Go(func() error { return serveHTTP(ctx, l, s.handler) })
	}
	return nil
}

// serveAPI opens the API of a hub. Clusters can join if it has the authority.
func (h *hubPart) serveAPI(ctx context.Context, g *errgroup.Group, address string, keeper *pki.Keeper, authority *pki.Authority) (net.Listener, error) {
	l, err := listen("API", "--api", address)
	if err != nil {
		return nil, err
	}
	cfg := console.Config{
		Hub: h.Hub, Authority: authority, URL: h.cfg.URL, NATS: h.cfg.NATS, Ledger: h.store, Snapshots: h.snapshots,
		Replicas: h.replica.Status, Handover: h.replica.Handover, Stream: h.streamProblem, Problem: func() string { return cmp.Or(h.diskFull(), h.overdue()) },
		Base: h.history.Base, Index: h.history.Finder(), Beside: h.history.Belonging, Build: h.build, Logger: h.log,
	}
	mux := http.NewServeMux()
	mux.Handle("/", console.New(cfg))
	mux.Handle(replica.RecordsPath, hubsOnly(replica.Handler(h.store, h.cfg.Key, h.log)))
	handler := console.Front{API: mux, Joins: console.Joins(cfg), Peers: h.cfg.Peers, Transport: h.toPeers}
	g.Go(func() error { return serveTLS(ctx, l, keeper, handler) })
	return l, nil
}

// streamProblem says why the hub is not connected to NATS, "" while it is.
func (h *hubPart) streamProblem() string {
	switch err := h.conn.LastError(); {
	case h.conn.IsConnected():
		return ""
	case err == nil:
		return "no server answers"
	default:
		return err.Error()
	}
}

// hubsOnly lets other replicas of the hub in.
func hubsOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS == nil {
			http.Error(w, "only replicas of the hub may call this, over mutual TLS", http.StatusUnauthorized)
			return
		}
		if id, err := pki.PeerOf(*r.TLS); err != nil || id.Role != pki.Hub {
			http.Error(w, "only replicas of the hub may call this", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// startServers opens the API, the probes and the metrics of a process that runs
// every part, and writes how the command line reaches the API.
func (in *install) startServers(ctx context.Context, g *errgroup.Group) error {
	if in.cfg.API != "" {
		if err := in.startAPI(ctx, g); err != nil {
			return err
		}
	}
	return in.serveProbes(ctx, g, in.cfg.Probes, in.cfg.Metrics, func() []console.Check {
		return []console.Check{in.hub.check(), edgeCheck(in.edge)}
	})
}

func (in *install) startAPI(ctx context.Context, g *errgroup.Group) error {
	keeper, err := in.authority.Keep(pki.Hub, "api", localNames(in.cfg.API), certLifetime)
	if err != nil {
		return err
	}
	operator, err := in.authority.Issue(pki.Operator, "local", nil, certLifetime)
	if err != nil {
		return err
	}
	g.Go(func() error { keeper.Run(ctx, time.Hour, in.log); return nil })
	var joinable *pki.Authority
	if in.cfg.NATS != "" { // which the cluster's parts need
		joinable = in.authority
	}
	if in.api, err = in.hub.serveAPI(ctx, g, in.cfg.API, keeper, joinable); err != nil {
		return err
	}
	write := func() error {
		return pki.WriteClientConfig(filepath.Join(in.data, "client.yaml"), pki.ClientConfig{
			Server: "https://" + reachable(in.api.Addr().(*net.TCPAddr)), Credentials: operator,
		})
	}
	if err = write(); err == nil {
		return nil
	}
	in.log.WarnContext(ctx, "cannot write client.yaml; retrying, and the command line uses the previous one", slog.Any("err", err))
	g.Go(func() error {
		for write() != nil {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(time.Second):
			}
		}
		return nil
	})
	return nil
}

// reachable returns the address by which this machine reaches a listener.
func reachable(a *net.TCPAddr) string {
	host := a.IP.String()
	if a.IP.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, strconv.Itoa(a.Port))
}

// check says what a hub's readiness rests on.
func (h *hubPart) check() console.Check {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	var pos uint64
	err := h.Inspect(ctx, func(i hub.Inside) { pos = uint64(i.State.Position) })
	return console.Check{Name: "hub", Err: cmp.Or(err, h.replica.Ready()), Detail: fmt.Sprintf("folded up to position %d of %d", pos, h.store.Size())}
}
