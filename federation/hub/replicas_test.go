package hub_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nuid"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
	"github.com/chancery-dev/chancery/ledger/replica"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/snapshots"
)

const (
	leaseRenew  = 200 * time.Millisecond
	leaseExpire = 4 * time.Second
)

// cluster is the replicas of a hub on one NATS server, and an edge.
type cluster struct {
	t    *testing.T
	srv  *natsbus.Server
	pub  *natsbus.Publisher
	hubs []*member

	n     uint64 // of the next event of east
	items []ledger.SyncItem

	mu      sync.Mutex
	status  federation.EdgeStatus    // guarded by mu; what the edge says
	targets []projector.SignedTarget // guarded by mu; that the edge took
}

// member is one replica of the hub.
type member struct {
	*hub.Hub
	name      string
	store     *boltstore.Store
	snapshots *snapshots.Store
	lease     *replica.Lease
	replica   *replica.Replica
	leaseConn *natsbus.Conn
	stop      func()
}

func newInstall(t *testing.T, names ...string) *cluster {
	t.Helper()
	srv, err := natsbus.StartServer(natsbus.ServerOptions{StoreDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(srv.Shutdown)
	in := &cluster{t: t, srv: srv}
	in.pub = natsbus.NewPublisher(in.connect("east"), patience)
	for _, name := range names {
		in.hubs = append(in.hubs, in.start(name, names))
	}
	t.Cleanup(func() {
		for _, m := range in.hubs {
			m.stop()
		}
	})
	return in
}

func (in *cluster) connect(name string) *natsbus.Conn {
	in.t.Helper()
	conn, err := natsbus.Connect(natsbus.ConnectOptions{Name: name, Server: in.srv, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		in.t.Fatal(err)
	}
	in.t.Cleanup(conn.Close)
	return conn
}

func (in *cluster) start(name string, names []string) *member {
	t := in.t
	t.Helper()
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})).With(slog.String("on", name))
	m := &member{name: name, leaseConn: in.connect(name)}
	dir := t.TempDir()
	path := filepath.Join(dir, "ledger.db")
	if err := replica.MarkNew(path); err != nil {
		t.Fatal(err)
	}
	var err error
	if m.store, err = boltstore.Open(path, boltstore.Options{Hub: ledgertest.Public("hub"), Install: "test", MapBytes: 64 << 20, Logger: log}); err != nil {
		t.Fatal(err)
	}
	if m.snapshots, err = snapshots.Open(filepath.Join(dir, "snapshots.db")); err != nil {
		t.Fatal(err)
	}
	conn := in.connect(name)
	pub := natsbus.NewPublisher(conn, 10*time.Second)
	instance := nuid.Next()
	m.lease = replica.NewLease(m.leaseConn.Conn, replica.LeaseOptions{
		Holder: replica.Holder{Replica: name, Instance: instance}, Key: ledgertest.Key("hub"), Renew: leaseRenew, Expire: leaseExpire, Logger: log,
	})
	if m.replica, err = replica.New(replica.Config{
		Name: name, Members: names, Instance: instance, Conn: conn, Publisher: pub, Store: m.store, Hub: ledgertest.Public("hub"),
		Lease: m.lease, Every: 100 * time.Millisecond, Logger: log,
		SignStream: func(d ledger.StreamBegunData) (ledger.Record, error) {
			return ledgertest.NewHub().StreamBegun(d.Incarnation, d.BaseSize, d.BaseRoot).Record, nil
		},
	}); err != nil {
		t.Fatal(err)
	}
	settings := federation.DefaultSettings()
	settings.Rollout.Soak = 0
	m.Hub = hub.New(hub.Config{
		Instance: instance, Build: "test", Key: ledgertest.Key("hub"), Fleet: federation.DefaultFleet, Settings: settings,
		Clusters: []ledger.ClusterAddedData{{Cluster: "east", Key: ledgertest.Public("east"), Source: "dir:east"}},
		Ledger:   m.store, Publisher: hub.StreamPublisher{Publisher: pub}, Snapshots: m.snapshots, Logger: log,
		Incarnation: m.replica.Incarnation, Announce: in.announced, Leadership: m.lease, Quorum: m.replica,
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for what, run := range map[string]func(context.Context) error{"lease": m.lease.Run, "replica": m.replica.Run, "hub": m.Run} {
		running.Go(func() {
			if err := run(ctx); err != nil {
				t.Errorf("%s of %s: %v", what, name, err)
			}
		})
	}
	m.stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		if err := m.store.Close(); err != nil {
			t.Error(err)
		}
		if err := m.snapshots.Close(); err != nil {
			t.Error(err)
		}
	})
	return m
}

// announced is the edge: it takes targets that are newer, and its Envoy serves
// them at once.
func (in *cluster) announced(s projector.SignedTarget) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if n := len(in.targets); n > 0 && !s.Newer(in.targets[n-1]) {
		return
	}
	in.targets = append(in.targets, s)
	in.status = federation.EdgeStatus{
		Edge: "edge", Fleet: s.Target.Fleet, Generation: s.Target.Generation, Revision: s.Target.Revision, Fingerprint: s.Target.Fingerprint,
		Envoys: []federation.EnvoyStatus{{Node: "envoy", Kind: projector.Served, Generation: s.Target.Generation}},
	}
}

// until waits until every hub has got somewhere; the edge repeats itself.
func (in *cluster) until(what string, hubs []*member, done func(*member, hub.Inside) bool) {
	in.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for {
		in.mu.Lock()
		status := in.status
		in.mu.Unlock()
		all := true
		for _, m := range hubs {
			if status.Edge != "" {
				m.Status(status)
			}
			if err := m.Inspect(ctx, func(i hub.Inside) { all = done(m, i) && all }); err != nil {
				for _, m := range hubs {
					in.t.Logf("%s: size %d, %+v", m.name, m.store.Size(), m.replica.Status())
				}
				in.t.Fatalf("wait for %s: %v", what, err)
			}
		}
		if all {
			return
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// decider waits for the hub that decides.
func (in *cluster) decider(hubs []*member) (out *member) {
	in.t.Helper()
	for end := time.Now().Add(patience); out == nil; {
		if time.Now().After(end) {
			in.t.Fatal("no hub decides")
		}
		for _, m := range hubs {
			in.until("an answer", []*member{m}, func(m *member, i hub.Inside) bool {
				if i.Deciding && len(i.State.Clusters) == 1 {
					out = m
				}
				return true
			})
		}
	}
	return out
}

func (in *cluster) event(e ledger.Event) {
	in.t.Helper()
	e.ID = ledger.Origin{Cluster: "east", Epoch: 1, Instance: "a", N: in.n}
	in.n++
	e.Source, e.Time = "/collector/east", time.Now().UTC()
	b, err := e.Encode()
	if err != nil {
		in.t.Fatal(err)
	}
	if _, err := in.pub.Publish(in.t.Context(), natsbus.Message{Record: ledger.Sign(b, ledgertest.Key("east")), Subject: e.Subject, MsgID: nuid.Next()}); err != nil {
		in.t.Fatal(err)
	}
}

func (in *cluster) put(kind, name, spec string) {
	k := key(kind, name)
	data := []byte(`{"apiVersion":"getambassador.io/v3alpha1","kind":"` + kind + `","metadata":{"name":"` + name + `","namespace":"default"},"spec":` + spec + `}`)
	in.items = append(in.items, ledger.SyncItem{Object: k, Digest: ledger.DigestOf(data)})
	in.event(ledger.Event{Type: ledger.ObjectPut, Subject: k.Subject(), Object: k, ObjectDigest: ledger.DigestOf(data), Data: data})
}

func (in *cluster) mapping(prefix string) {
	in.put("Mapping", "web", `{"hostname":"*","prefix":"`+prefix+`","service":"10.0.0.1:9000"}`)
}

// good says that a hub knows the revision as promoted and can serve it.
func (m *member) good(i hub.Inside, r uint64) bool {
	_, err := m.snapshots.Get(i.Fleet.Target.Fingerprint)
	return i.Fleet.LastGood == r && i.Fleet.Target.Revision == r && err == nil && i.Differs == nil
}

// TestThreeHubs: one decides and the others follow; when it loses its lease
// another claims a term and goes on, and nothing is decided twice.
func TestThreeHubs(t *testing.T) {
	in := newInstall(t, "hub-0", "hub-1", "hub-2")
	first := in.decider(in.hubs)
	in.event(ledger.Event{Type: ledger.SyncBegin, Subject: ledger.SyncSubject("east"), Data: json.RawMessage(`{}`)})
	in.put("Listener", "http", `{"port":8080,"protocol":"HTTP","securityModel":"XFP","hostBinding":{"namespace":{"from":"ALL"}}}`)
	in.put("Host", "all", `{"hostname":"*","requestPolicy":{"insecure":{"action":"Route"}}}`)
	in.mapping("/web/")
	slices.SortFunc(in.items, func(a, b ledger.SyncItem) int { return a.Object.Compare(b.Object) })
	data, err := json.Marshal(ledger.SyncEndData{Count: len(in.items), Inventory: ledger.InventoryDigest(in.items)})
	if err != nil {
		t.Fatal(err)
	}
	in.event(ledger.Event{Type: ledger.SyncEnd, Subject: ledger.SyncSubject("east"), Data: data})
	in.until("r1 to be good everywhere", in.hubs, func(m *member, i hub.Inside) bool { return m.good(i, 1) })

	// The lease cannot be renewed any more; the rest of the hub goes on.
	lost := time.Now()
	first.leaseConn.Close()
	others := slices.DeleteFunc(slices.Clone(in.hubs), func(m *member) bool { return m == first })
	in.mapping("/while-nobody-may-lead/")
	second := in.decider(others)
	t.Logf("another decides after %s; the lease lasts %s", time.Since(lost), leaseExpire)
	in.until("the first to follow", []*member{first}, func(_ *member, i hub.Inside) bool { return i.Following && !i.Deciding })
	// Else it may come in one revision with what is next.
	in.until("what came meanwhile to be good", []*member{second}, func(m *member, i hub.Inside) bool {
		n := i.Fleet.Newest()
		return n.Revision >= 2 && m.good(i, n.Revision)
	})
	in.mapping("/new/")
	in.until("the newest to be good everywhere", in.hubs, func(m *member, i hub.Inside) bool {
		n := i.Fleet.Newest()
		return n.Revision >= 3 && m.good(i, n.Revision)
	})
	if _, err := first.Do(t.Context(), command.Request{Rollback: &command.RollbackRequest{Pin: true}}); err == nil {
		t.Error("a hub that follows takes a command")
	}
	answer, err := second.Do(t.Context(), command.Request{Actor: ledger.Actor{Name: "alice", Source: "operator"}, Rollback: &command.RollbackRequest{Pin: true}})
	if err != nil {
		t.Fatal(err)
	}
	if acked := second.replica.Acknowledged(); acked < answer.Position {
		t.Errorf("answered with position %d, %d are acknowledged", answer.Position, acked)
	}
	in.until("the pin to be served everywhere", in.hubs, func(m *member, i hub.Inside) bool {
		_, err := m.snapshots.Get(i.Fleet.Target.Fingerprint)
		return i.Fleet.Target.Why == "pin" && i.Fleet.Served == i.Fleet.Target.Generation && err == nil
	})
	size := second.store.Size()
	for _, m := range in.hubs {
		if err := m.store.Wait(t.Context(), size); err != nil {
			t.Fatal(err)
		}
		want, err := second.store.Root(size)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := m.store.Root(size); err != nil || got != want {
			t.Errorf("%s has root %s at %d, want %s: %v", m.name, got.Short(), size, want.Short(), err)
		}
		if err := m.Inspect(t.Context(), func(i hub.Inside) {
			if i.State.Ignored != 0 || i.Fleet.Revisions.Len() != i.Fleet.Newest().Revision {
				t.Errorf("%s: %d decisions passed over, %d revisions", m.name, i.State.Ignored, i.Fleet.Revisions.Len())
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	for i, h := range in.targets {
		if i > 0 && h.Target.Generation != in.targets[i-1].Target.Generation+1 {
			t.Errorf("the edge took generation %d after %d", h.Target.Generation, in.targets[i-1].Target.Generation)
		}
	}
}
