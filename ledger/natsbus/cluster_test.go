package natsbus_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// TestCluster: three servers keep the stream when one is stopped, and one that comes back without its
// store takes its old place.
func TestCluster(t *testing.T) {
	t.Parallel()
	authority, err := pki.Init(filepath.Join(t.TempDir(), "pki"))
	if err != nil {
		t.Fatal(err)
	}
	at := func() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(testbed.FreePort(t, "127.0.0.1"))) }
	type node struct {
		natsbus.ServerOptions
		server *natsbus.Server
	}
	var nodes []*node
	var routes, urls []string
	for i := range 3 {
		k := keeper(t, authority, pki.NATS, fmt.Sprintf("nats-%d", i))
		n := &node{ServerOptions: natsbus.ServerOptions{
			StoreDir: t.TempDir(), Listen: at(), TLS: k.ServerTLS(pki.Hub, pki.Collector, pki.Edge), Logger: quiet,
			Authorize: func(c *x509.Certificate) (natsbus.Identity, error) {
				id, err := pki.IdentityOf(c)
				if err != nil {
					return natsbus.Identity{}, err
				}
				return natsbus.IdentityFor(string(id.Role), id.Name)
			},
			Cluster: &natsbus.ClusterOptions{Name: k.Identity().Name, Listen: at(), TLS: k.PeerTLS(pki.NATS)},
		}}
		nodes, routes, urls = append(nodes, n), append(routes, "nats://"+n.Cluster.Listen), append(urls, "tls://"+n.Listen)
	}
	start := func(n *node) {
		t.Helper()
		n.Cluster.Routes = routes
		if n.server, err = natsbus.StartServer(n.ServerOptions); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(n.server.Shutdown)
	}
	start(nodes[1])
	start(nodes[2])
	until(t, "those that wait for the third are healthy", func() bool { return nodes[1].server.Health() == nil })
	start(nodes[0])
	conn := connect(t, natsbus.ConnectOptions{Name: "hub", URLs: urls, TLS: keeper(t, authority, pki.Hub, "hub").ClientTLS(pki.NATS), Logger: quiet})
	if _, err := ensure(t, conn, natsbus.StreamOptions{Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	js, err := jetstream.New(conn.Conn, jetstream.WithDefaultTimeout(5*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	published := uint64(0)
	publish := func() {
		t.Helper()
		until(t, "a message is acknowledged", func() bool {
			ack, err := js.Publish(t.Context(), "chancery.decision.test", []byte("x"), jetstream.WithMsgID(strconv.FormatUint(published, 10)))
			if err == nil {
				published = ack.Sequence
			}
			return err == nil
		})
	}
	// members returns the servers that have the stream, if all of them are current.
	members := func() []string {
		s, err := js.Stream(t.Context(), natsbus.StreamName)
		if err != nil || s.CachedInfo().Cluster == nil {
			return nil
		}
		c := s.CachedInfo().Cluster
		out := []string{c.Leader}
		for _, r := range c.Replicas {
			if !r.Current || r.Offline {
				return nil
			}
			out = append(out, r.Name)
		}
		slices.Sort(out)
		return out
	}
	publish()
	until(t, "three servers have the stream", func() bool { return len(members()) == 3 })
	before := members()

	for _, n := range nodes { // the leader is among them
		n.server.Shutdown()
		publish()
		start(n)
		until(t, "the same servers have it again", func() bool { return slices.Equal(members(), before) })
	}

	lost := nodes[1]
	lost.server.Shutdown()
	if err := os.RemoveAll(lost.StoreDir); err != nil {
		t.Fatal(err)
	}
	start(lost)
	until(t, "a new server has the place of the lost one", func() bool {
		now := members()
		return len(now) == 3 && now[0] == before[0] && now[1] != before[1] && now[2] == before[2]
	})
	publish()
	if s, err := js.Stream(t.Context(), natsbus.StreamName); err != nil || s.CachedInfo().State.Msgs != published {
		t.Errorf("the stream does not have %d messages: %v", published, err)
	}
	for _, n := range nodes {
		until(t, "every server is healthy", func() bool { return n.server.Health() == nil })
	}

	// Without a majority of the stores, messages may be lost, but the cluster works again.
	for _, n := range nodes[:2] {
		n.server.Shutdown()
	}
	for _, n := range nodes[:2] {
		if err := os.RemoveAll(n.StoreDir); err != nil {
			t.Fatal(err)
		}
		start(n)
	}
	// As in a pod, a server that gives up is started again. If the survivor still led when the others
	// returned, all three have to.
	ctx, cancel := context.WithCancel(t.Context())
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer cancel()
	gaveUp := make(chan *node, len(nodes))
	watch := func(n *node) {
		watchers.Go(func() {
			if errors.Is(n.server.Watch(ctx, 12*time.Second), natsbus.ErrNoLeader) {
				gaveUp <- n
			}
		})
	}
	for _, n := range nodes {
		watch(n)
	}
	until(t, "the stream accepts messages again", func() bool {
		for len(gaveUp) > 0 {
			n := <-gaveUp
			n.server.Shutdown()
			start(n)
			watch(n)
		}
		_, err := natsbus.EnsureStream(t.Context(), conn, natsbus.StreamOptions{Replicas: 3})
		if err == nil {
			_, err = js.Publish(t.Context(), "chancery.decision.test", nil)
		}
		return err == nil
	})
	until(t, "three servers have the stream", func() bool { return len(members()) == 3 })
}
