package natsbus

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/internal/disk"
)

// ClusterOptions connect a Server with others, so that a stream can have a replica on each.
type ClusterOptions struct {
	// Name is the server's name, which no other has.
	Name string
	// Listen is the host:port for the other servers.
	Listen string
	// Routes are where all servers listen, this one included, each nats://host:port.
	Routes []string
	// TLS is used to accept connections and to make them. It must verify that the others are servers.
	TLS *tls.Config
}

// A server without its store votes as if it had never acknowledged anything, and with one that is
// behind it would be a majority. So the name by which the others know a server belongs to its store:
// one with a new store is another server, and the leader removes the one that it replaces.

// forgetPeriod is how often a leader looks for servers that were replaced.
const forgetPeriod = 5 * time.Second

// storeName returns the name of the server with this store, name-XXXXXXXX. A store without one is new.
func storeName(dir, name string) (string, error) {
	path := filepath.Join(dir, "name")
	if _, err := os.Stat(filepath.Join(dir, "jetstream")); err == nil {
		b, err := os.ReadFile(path)
		if have := strings.TrimSpace(string(b)); baseName(have) == name {
			return have, nil
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("nats store: %w", err)
		}
	}
	var id [4]byte
	if _, err := rand.Read(id[:]); err != nil {
		return "", err
	}
	name += "-" + hex.EncodeToString(id[:])
	if err := disk.Replace(path, []byte(name+"\n")); err != nil {
		return "", fmt.Errorf("nats store: %w", err)
	}
	return name, nil
}

// convertStore empties the store of a server that joins a cluster or leaves one. Streams do not
// survive that; the hub begins a new one at the end of its ledger.
func convertStore(dir string, clustered bool) error {
	path := filepath.Join(dir, "name")
	_, err := os.Stat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if was := err == nil; was == clustered {
		return nil
	}
	if err := os.RemoveAll(filepath.Join(dir, "jetstream")); err != nil {
		return err
	}
	return os.RemoveAll(path)
}

// baseName returns the name without what storeName added.
func baseName(name string) string { return name[:max(0, strings.LastIndexByte(name, '-'))] }

func (c ClusterOptions) apply(opts *server.Options, storeDir string) error {
	host, port, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return fmt.Errorf("nats address for other servers %q: %w", c.Listen, err)
	}
	// Clients may come through a load balancer or a proxy, and not reach the servers' own addresses.
	opts.Cluster = server.ClusterOpts{Name: "chancery", Host: host, TLSConfig: c.TLS, TLSTimeout: 10, NoAdvertise: true}
	if opts.Cluster.Port, err = strconv.Atoi(port); err != nil {
		return fmt.Errorf("nats address for other servers %q: port: %w", c.Listen, err)
	}
	for _, r := range c.Routes {
		u, err := url.Parse(r)
		if err != nil || u.Scheme != "nats" || u.Port() == "" {
			return fmt.Errorf("nats server %q: want nats://host:port", r)
		}
		opts.Routes = append(opts.Routes, u)
	}
	opts.ServerName, err = storeName(storeDir, c.Name)
	return err
}

// forming reports whether a majority of the servers has no leader and waits for the rest. Servers
// with new stores elect one only when all are there.
func (s *Server) forming() bool {
	n := s.ns.NumRemotes() + 1
	return n > s.servers/2 && n < s.servers && s.leaderless()
}

func (s *Server) leaderless() bool {
	info, err := s.ns.Jsz(nil)
	return err == nil && info.Meta != nil && info.Meta.Leader == ""
}

// hasLog reports whether the server has entries of the cluster's log, which lists the members.
func (s *Server) hasLog() bool {
	for _, groups := range *s.ns.Raftz(&server.RaftzOptions{}) {
		if groups["_meta_"].PIndex > 0 {
			return true
		}
	}
	return false
}

// ErrNoLeader means that the servers of a cluster cannot elect a leader any more.
var ErrNoLeader = errors.New("all nats servers are connected but elect no leader, which happens after a majority lost their stores; " +
	"restart this server: it starts with an empty store, and the hub refills the stream")

// Watch returns nil when ctx ends, or ErrNoLeader when all servers of the cluster have been connected
// without a leader for the given time. The store is then emptied at the next start, because its log
// lists members that are gone. A new store can have such a log too, from a leader that had not yet
// noticed the loss of its majority. A server without a log waits three times as long, so that the
// others go first.
func (s *Server) Watch(ctx context.Context, patience time.Duration) error {
	const steps = 30 // counted, so that a suspended process concludes nothing
	tick := time.NewTicker(patience / steps)
	defer tick.Stop()
	for waited := 0; waited < steps || waited < 3*steps && !s.hasLog(); waited++ {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if s.ns.NumRemotes()+1 < s.servers || !s.leaderless() {
			waited = 0
		}
	}
	return errors.Join(ErrNoLeader, os.Remove(filepath.Join(s.storeDir, "name")))
}

// forget removes servers that were replaced from the cluster, while this one leads it. It returns when
// stop is closed.
func (s *Server) forget(log *slog.Logger) {
	tick := time.NewTicker(forgetPeriod)
	defer tick.Stop()
	for {
		select {
		case <-s.stop:
			return
		case <-tick.C:
		}
		info, err := s.ns.Jsz(nil)
		if err != nil || info.Meta == nil || info.Meta.Leader != s.ns.Name() {
			continue
		}
		online := map[string]bool{baseName(s.ns.Name()): true}
		for _, p := range info.Meta.Replicas {
			if !p.Offline {
				online[baseName(p.Name)] = true
			}
		}
		for _, p := range info.Meta.Replicas {
			if !p.Offline || !online[baseName(p.Name)] {
				continue
			}
			if err := s.remove(p.Name); err != nil {
				log.Warn("a nats server that was replaced is not removed yet", slog.String("server", p.Name), slog.Any("err", err))
				continue
			}
			log.Info("nats server removed: another with a new store has its place", slog.String("server", p.Name))
		}
	}
}

// systemUser is who may change the cluster, from within the process only.
const systemUser = "system"

// remove removes a server from the cluster.
func (s *Server) remove(name string) error {
	conn, err := nats.Connect("", nats.InProcessServer(s.ns), nats.UserInfo(systemUser, ""))
	if err != nil {
		return err
	}
	defer conn.Close()
	question, err := json.Marshal(server.JSApiMetaServerRemoveRequest{Server: name})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), forgetPeriod)
	defer cancel()
	m, err := conn.RequestWithContext(ctx, server.JSApiRemoveServer, question)
	if err != nil {
		return err
	}
	var answer server.JSApiMetaServerRemoveResponse
	if err := json.Unmarshal(m.Data, &answer); err != nil {
		return err
	}
	if !answer.Success {
		return fmt.Errorf("remove server: %w", answer.ToError())
	}
	return nil
}
