package replica_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nuid"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
	"github.com/chancery-dev/chancery/ledger/replica"
)

// patience bounds what should come soon, on a slow machine.
const patience = 90 * time.Second

// quick are the timings of these tests.
const (
	every  = 50 * time.Millisecond
	renew  = 100 * time.Millisecond
	expire = 600 * time.Millisecond
)

// world is a NATS server with the replicas of one install.
type world struct {
	t       testing.TB
	log     *slog.Logger
	srv     *natsbus.Server
	conn    *natsbus.Conn
	pub     *natsbus.Publisher
	members []string
	nodes   map[string]*node
	expire  time.Duration // of the replicas' lease
}

func newWorld(t testing.TB, members ...string) *world {
	t.Helper()
	level := slog.LevelError
	if testing.Verbose() {
		level = slog.LevelInfo
	}
	w := &world{
		t: t, members: members, nodes: map[string]*node{}, expire: expire,
		log: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: level})),
	}
	var err error
	if w.srv, err = natsbus.StartServer(natsbus.ServerOptions{StoreDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.srv.Shutdown)
	w.conn = w.connect("test")
	w.pub = natsbus.NewPublisher(w.conn, patience)
	for _, name := range members {
		w.nodes[name] = &node{w: w, name: name, path: filepath.Join(t.TempDir(), "ledger.db")}
	}
	t.Cleanup(func() {
		for _, n := range w.nodes {
			n.stop()
		}
	})
	return w
}

func (w *world) connect(name string) *natsbus.Conn {
	w.t.Helper()
	conn, err := natsbus.Connect(natsbus.ConnectOptions{Name: name, Server: w.srv, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(conn.Close)
	return conn
}

// node is one replica: its disk, and the process while it runs.
type node struct {
	w    *world
	name string
	path string

	store   *boltstore.Store
	replica *replica.Replica
	lease   *replica.Lease
	api     *httptest.Server
	records atomic.Pointer[http.Handler] // what api answers; nil before the first process
	cancel  context.CancelFunc
	done    sync.WaitGroup
	ends    chan error // gets what the replica ends with, where that is expected

	mu    sync.Mutex
	asked map[ledger.ClusterName]uint64 // guarded by mu; the newest OnGap
	url   string                        // guarded by mu
}

// peers are the addresses of all nodes that run.
func (w *world) peers() map[string]string {
	out := map[string]string{}
	for name, n := range w.nodes {
		out[name] = n.address()
	}
	return out
}

func (n *node) address() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.url
}

// listen serves a node's records; the address outlives the process.
func (n *node) listen() {
	if n.api == nil {
		n.api = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if h := n.records.Load(); h != nil {
				(*h).ServeHTTP(w, r)
				return
			}
			http.NotFound(w, r)
		}))
		n.w.t.Cleanup(n.api.Close)
		n.mu.Lock()
		n.url = n.api.URL
		n.mu.Unlock()
	}
}

func (w *world) start(names ...string) {
	w.t.Helper()
	for _, n := range w.nodes {
		n.listen()
	}
	for _, name := range names {
		w.nodes[name].start()
	}
}

func (n *node) start() {
	t := n.w.t
	t.Helper()
	if err := replica.MarkNew(n.path); err != nil {
		t.Fatal(err)
	}
	var err error
	if n.store, err = boltstore.Open(n.path, boltstore.Options{Hub: ledgertest.Public("hub"), Install: "test", MapBytes: 64 << 20, Logger: n.w.log}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	conn := n.w.connect(n.name)
	instance := nuid.Next()
	log := n.w.log.With(slog.String("on", n.name))
	n.lease = replica.NewLease(conn.Conn, replica.LeaseOptions{
		Holder: replica.Holder{Replica: n.name, Instance: instance}, Key: ledgertest.Key("hub"), Renew: renew, Expire: n.w.expire, Logger: log,
	})
	n.replica, err = replica.New(replica.Config{
		Name: n.name, Members: n.w.members, Instance: instance, Conn: conn, Publisher: natsbus.NewPublisher(conn, patience),
		Store: n.store, Hub: ledgertest.Public("hub"), SignStream: n.sign, Lease: n.lease,
		Peers: n.w.peers(), Client: n.api.Client(), Every: every, Logger: log,
		Follow: natsbus.FollowerOptions{CheckEvery: every, OnGap: n.gap},
	})
	if err != nil {
		t.Fatal(err)
	}
	records := replica.Handler(n.store, ledgertest.Key("hub"), log)
	n.records.Store(&records) // the others may ask at any time
	lease, r := n.lease, n.replica
	n.done.Go(func() {
		if err := lease.Run(ctx); err != nil {
			t.Errorf("lease of %s: %v", n.name, err)
		}
	})
	n.done.Go(func() {
		switch err := r.Run(ctx); {
		case n.ends != nil:
			n.ends <- err
		case err != nil:
			t.Errorf("replica %s: %v", n.name, err)
		}
		conn.Close()
	})
}

func (n *node) sign(d ledger.StreamBegunData) (ledger.Record, error) {
	h := ledgertest.NewHub()
	h.Instance = n.name
	return h.StreamBegun(d.Incarnation, d.BaseSize, d.BaseRoot).Record, nil
}

func (n *node) gap(c ledger.ClusterName, epoch, number uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.asked == nil {
		n.asked = map[ledger.ClusterName]uint64{}
	}
	n.asked[c] = number
}

// stop ends a node's process; it does nothing when none runs.
func (n *node) stop() {
	if n.cancel == nil {
		return
	}
	n.cancel()
	n.done.Wait()
	n.cancel = nil
	if err := n.store.Close(); err != nil {
		n.w.t.Error(err)
	}
}

// wipe empties the disk of a node that does not run.
func (n *node) wipe() {
	n.w.t.Helper()
	for _, path := range []string{n.path, n.path + ".joining"} {
		if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
			n.w.t.Fatal(err)
		}
	}
}

func (w *world) publish(ms ...ledger.Incoming) {
	w.t.Helper()
	for _, m := range ms {
		if _, err := w.pub.Publish(w.t.Context(), natsbus.Message{Record: m.Record, Subject: m.Subject, MsgID: nuid.Next()}); err != nil {
			w.t.Fatal(err)
		}
	}
}

// until waits for a condition.
func (w *world) until(what string, ok func() bool) {
	w.t.Helper()
	end := time.Now().Add(patience)
	for !ok() {
		if time.Now().After(end) {
			for _, name := range w.members {
				if n := w.nodes[name]; n.cancel != nil {
					w.t.Logf("%s: size %d, incarnation %q, %+v", name, n.store.Size(), n.replica.Incarnation(), n.replica.Status())
				}
			}
			w.t.Fatalf("waited for %s", what)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

func (w *world) deleteStream() {
	w.t.Helper()
	if err := natsbus.DeleteStream(w.t.Context(), w.conn); err != nil {
		w.t.Fatal(err)
	}
}

// running are the nodes that run.
func (w *world) running() (out []*node) {
	for _, name := range w.members {
		if n := w.nodes[name]; n.cancel != nil {
			out = append(out, n)
		}
	}
	return out
}

// equal waits until all nodes that run have at least size records,
// acknowledged, and the same root.
func (w *world) equal(size ledger.Position) {
	w.t.Helper()
	w.until(fmt.Sprintf("equal ledgers of %d", size), func() bool {
		var first replica.Mark
		for i, n := range w.running() {
			m := n.mark()
			if m.Size < size || n.replica.Acknowledged() != m.Size || i > 0 && m != first {
				return false
			}
			first = m
		}
		return true
	})
}

func (n *node) mark() replica.Mark {
	for {
		size := n.store.Size()
		root, err := n.store.Root(size)
		if err == nil {
			return replica.Mark{Size: size, Root: root}
		}
	}
}

// leader waits for a node that leads and consumes.
func (w *world) leader() (out *node) {
	w.t.Helper()
	w.until("a leader", func() bool {
		for _, n := range w.running() {
			if n.lease.Leading() && n.replica.Incarnation() != "" {
				out = n
				return true
			}
		}
		return false
	})
	return out
}

// joining reports whether the ledger at a path is marked as one that may have
// held more.
func joining(path string) bool {
	_, marked := os.Stat(path + ".joining")
	_, there := os.Stat(path)
	return marked == nil || there != nil
}
