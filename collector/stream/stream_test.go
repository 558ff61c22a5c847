package stream_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/collectortest"
	"github.com/chancery-dev/chancery/collector/dir"
	"github.com/chancery-dev/chancery/collector/outbox"
	"github.com/chancery-dev/chancery/collector/stream"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

const patience = 3 * time.Minute

var quiet = slog.New(slog.DiscardHandler)

// install is a hub on an embedded server: a ledger that follows the stream and talks to collectors.
type install struct {
	t     testing.TB
	hub   *ledgertest.Hub
	srv   *natsbus.Server
	conn  *natsbus.Conn
	pub   *natsbus.Publisher
	store *boltstore.Store

	mu     sync.Mutex
	fold   *collectortest.Fold
	change chan struct{}
}

func TestEndToEnd(t *testing.T) {
	in := newInstall(t)
	cluster := t.TempDir()
	write(t, cluster, "a", 0)
	write(t, cluster, "b", 0)
	box := filepath.Join(t.TempDir(), "outbox.db")

	stop := in.collect(cluster, box, "i1")
	in.wait(map[string]string{"a": "/0", "b": "/0"})
	write(t, cluster, "a", 1)
	in.wait(map[string]string{"a": "/1", "b": "/0"})
	stop()

	write(t, cluster, "c", 0)
	stop = in.collect(cluster, box, "i2")
	in.wait(map[string]string{"a": "/1", "b": "/0", "c": "/0"})
	stop()

	if err := os.Remove(box); err != nil {
		t.Fatal(err)
	}
	write(t, cluster, "b", 7)
	stop = in.collect(cluster, box, "i3")
	in.wait(map[string]string{"a": "/1", "b": "/7", "c": "/0"})

	in.loseStream()
	write(t, cluster, "c", 9)
	in.wait(map[string]string{"a": "/1", "b": "/7", "c": "/9"})
	stop()
}

// TestNewestEpochBehindGarbage: what a part had a server store on the sync subject hides the newest epoch from nobody,
// and a collector that finds it there goes on.
func TestNewestEpochBehindGarbage(t *testing.T) {
	in := newInstall(t)
	s := stream.New(in.conn, in.pub)
	newest := func(want uint64) {
		t.Helper()
		if epoch, err := s.NewestEpoch(t.Context(), collectortest.Cluster); err != nil || epoch != want {
			t.Errorf("newest epoch %d, %v; want %d", epoch, err, want)
		}
	}
	garbage := func(n int) {
		t.Helper()
		var last []byte
		for i := range n {
			body := []string{"garbage", `{"type":"io.nats.jetstream.api.v1.stream_msg_get_response"}`, `{"stream":"CHANCERY","position":3}`, "{}"}[i%4]
			if i == n-1 {
				last = []byte(body)
				break
			}
			if err := in.conn.Publish(ledger.SyncSubject(collectortest.Cluster), []byte(body)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := in.conn.Request(ledger.SyncSubject(collectortest.Cluster), last, patience); err != nil { // the stream has those before it
			t.Fatal(err)
		}
	}
	newest(0)
	garbage(10)
	newest(0)
	cluster, box := t.TempDir(), filepath.Join(t.TempDir(), "outbox.db")
	write(t, cluster, "a", 0)
	stop := in.collect(cluster, box, "i1")
	in.wait(map[string]string{"a": "/0"})
	stop()
	first, err := s.NewestEpoch(t.Context(), collectortest.Cluster)
	if err != nil || first == 0 {
		t.Fatalf("newest epoch %d, %v", first, err)
	}
	for _, n := range []int{1, 63, 300} {
		garbage(n)
		newest(first)
	}
	// One that knows nothing goes on behind it.
	if err := os.Remove(box); err != nil {
		t.Fatal(err)
	}
	write(t, cluster, "a", 1)
	stop = in.collect(cluster, box, "i2")
	in.wait(map[string]string{"a": "/1"})
	stop()
	second, err := s.NewestEpoch(t.Context(), collectortest.Cluster)
	if err != nil || second <= first {
		t.Errorf("newest epoch %d, %v; want more than %d", second, err, first)
	}
	// Where there is too much of it, the hub says which epoch to claim.
	garbage(700)
	newest(0)
	if err := os.Remove(box); err != nil {
		t.Fatal(err)
	}
	write(t, cluster, "a", 2)
	stop = in.collect(cluster, box, "i3")
	in.wait(map[string]string{"a": "/2"})
	stop()
}

func write(t testing.TB, cluster, name string, version int) {
	t.Helper()
	text := fmt.Sprintf("apiVersion: getambassador.io/v3alpha1\nkind: Mapping\nmetadata: {name: %s}\nspec: {hostname: '*', prefix: /%d, service: echo}\n", name, version)
	tmp := filepath.Join(cluster, "."+name)
	if err := os.WriteFile(tmp, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(tmp, filepath.Join(cluster, name+".yaml")); err != nil {
		t.Fatal(err)
	}
}

// collect runs a collector; the function that it returns ends it.
func (in *install) collect(cluster, box, instance string) (stop func()) {
	in.t.Helper()
	b, err := outbox.Open(box, collectortest.Cluster, outbox.Options{})
	if err != nil {
		in.t.Fatal(err)
	}
	control := make(chan collector.Control, 64)
	unsubscribe, err := stream.Subscribe(in.conn, collectortest.Cluster, control)
	if err != nil {
		in.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- collector.Run(ctx, collector.Config{
			Cluster: collectortest.Cluster, Key: collectortest.Key(), Instance: instance,
			Source: dir.NewSource(cluster, collectortest.Normaliser(), dir.Timing{}),
			Outbox: b, Stream: stream.New(in.conn, in.pub), Control: control, Logger: quiet,
		})
	}()
	return func() {
		cancel()
		if err := <-ended; err != nil {
			in.t.Error(err)
		}
		if err := unsubscribe(); err != nil {
			in.t.Error(err)
		}
		if err := b.Close(); err != nil {
			in.t.Error(err)
		}
	}
}

func (in *install) wait(want map[string]string) {
	in.t.Helper()
	deadline := time.After(patience)
	for {
		in.mu.Lock()
		err := collectortest.Mappings(want)(in.fold)
		change := in.change
		in.mu.Unlock()
		if err == nil {
			return
		}
		select {
		case <-change:
		case <-deadline:
			in.t.Fatal(err)
		}
	}
}

// newInstall starts a hub that knows the cluster.
func newInstall(t testing.TB) *install {
	t.Helper()
	in := &install{t: t, hub: ledgertest.NewHub(), fold: collectortest.NewFold(), change: make(chan struct{})}
	var err error
	if in.srv, err = natsbus.StartServer(natsbus.ServerOptions{StoreDir: t.TempDir(), Logger: quiet}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(in.srv.Shutdown)
	if in.conn, err = natsbus.Connect(natsbus.ConnectOptions{Name: "test", Server: in.srv, Logger: quiet}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(in.conn.Close)
	in.pub = natsbus.NewPublisher(in.conn, 0)
	if in.store, err = boltstore.Open(filepath.Join(t.TempDir(), "ledger.db"), boltstore.Options{
		Hub: ledgertest.Public("hub"), Install: "test", Logger: quiet,
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := in.store.Close(); err != nil {
			t.Error(err)
		}
	})
	in.beginStream()
	for _, d := range []ledger.Incoming{in.hub.TermBegun(), in.hub.Decide(ledger.ClusterAdded, ledger.ClusterAddedData{
		Cluster: collectortest.Cluster, Key: collectortest.Key().Public().(ed25519.PublicKey), Source: "dir",
	})} {
		if _, err := in.pub.Publish(t.Context(), natsbus.Message{Record: d.Record, Subject: d.Subject, MsgID: string(d.Record.Signature[:8])}); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	f := natsbus.NewFollower(in.conn, in.store, natsbus.FollowerOptions{
		CheckEvery: 100 * time.Millisecond, Logger: quiet, OnCommit: in.onCommit,
		OnGap: func(cluster ledger.ClusterName, epoch, n uint64) {
			c := natsbus.Control{Resend: &natsbus.Resend{Epoch: epoch, N: n}}
			if n == 0 {
				c = natsbus.Control{Claim: &natsbus.Claim{Epoch: epoch}}
			}
			in.say(c)
		},
	})
	go func() {
		defer close(ended)
		_ = f.Run(ctx) // returns the context's error
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
	})
	return in
}

func (in *install) say(c natsbus.Control) {
	if err := natsbus.SendControl(in.conn.Conn, collectortest.Cluster, c); err != nil {
		in.t.Error(err)
	}
}

func (in *install) onCommit(results []ledger.Result) {
	in.mu.Lock()
	for _, r := range results {
		if r.Outcome == ledger.Append && r.Event.ID.Cluster == collectortest.Cluster {
			in.fold.Apply(r.Event)
		}
	}
	close(in.change)
	in.change = make(chan struct{})
	in.mu.Unlock()
	if p, ok := in.store.Admission().Progress(collectortest.Cluster); ok && p.NextN > 0 {
		in.say(natsbus.Control{Trim: &natsbus.Trim{Epoch: p.Epoch, Instance: p.Instance, N: p.NextN - 1}})
	}
}

func (in *install) beginStream() {
	in.t.Helper()
	if _, err := natsbus.EnsureStream(in.t.Context(), in.conn, natsbus.StreamOptions{}); err != nil {
		in.t.Fatal(err)
	}
	root, err := in.store.Root(in.store.Size())
	if err != nil {
		in.t.Fatal(err)
	}
	if _, err := natsbus.Bootstrap(in.t.Context(), in.conn, in.pub, natsbus.Opening{
		Size: in.store.Size(), Root: root,
		Sign: func(d ledger.StreamBegunData) (ledger.Record, error) {
			return in.hub.StreamBegun(d.Incarnation, d.BaseSize, d.BaseRoot).Record, nil
		},
	}); err != nil {
		in.t.Fatal(err)
	}
}

// loseStream deletes the stream and makes it anew.
func (in *install) loseStream() {
	in.t.Helper()
	js, err := jetstream.New(in.conn.Conn, jetstream.WithDefaultTimeout(patience))
	if err != nil {
		in.t.Fatal(err)
	}
	if err := js.DeleteStream(in.t.Context(), natsbus.StreamName); err != nil {
		in.t.Fatal(err)
	}
	in.beginStream()
}
