package natsbus_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
	"github.com/chancery-dev/chancery/ledger/replica"
)

var update = flag.Bool("update", false, "write examples/nats/users.conf anew")

// external is a cluster of nats-servers with the configuration of examples/nats and certificates of an install.
type external struct {
	*testbed.NATSCluster
	authority *pki.Authority
	stranger  *pki.Authority
}

// parts are who users.conf lets in.
var parts = []struct {
	role pki.Role
	name string
}{{pki.Hub, "hub-1"}, {pki.Hub, "hub-2"}, {pki.Collector, "east"}, {pki.Collector, "west"}, {pki.Edge, "edge-1.east"}, {pki.Edge, "edge-2"}}

func startExternal(t *testing.T, nodes int) *external {
	t.Helper()
	e := &external{}
	var err error
	if e.authority, err = pki.Init(filepath.Join(t.TempDir(), "pki")); err != nil {
		t.Fatal(err)
	}
	if e.stranger, err = pki.Init(filepath.Join(t.TempDir(), "pki")); err != nil {
		t.Fatal(err)
	}
	uri := func(r pki.Role, name string) string {
		return pki.Identity{Install: e.authority.Install(), Role: r, Name: name}.String()
	}
	var users []natsbus.ServerUser
	for _, p := range parts {
		id, err := natsbus.IdentityFor(string(p.role), p.name)
		if err != nil {
			t.Fatal(err)
		}
		users = append(users, natsbus.ServerUser{Name: uri(p.role, p.name), Identity: id})
	}
	usersConf, err := natsbus.ServerConfig(uri(pki.NATS, "main"), users)
	if err != nil {
		t.Fatal(err)
	}
	e.NATSCluster = testbed.NATS(t, testbed.NATSOptions{Nodes: nodes, TLS: true, Whole: func(n testbed.NATSNode) (string, []string) {
		c, err := e.authority.Issue(pki.NATS, "main", []string{n.Bind}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Save(filepath.Join(n.Dir, "tls")); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(n.Dir, "users.conf"), []byte(usersConf), 0o600); err != nil {
			t.Fatal(err)
		}
		return n.Example(t)
	}})
	return e
}

// keeper returns credentials that an authority issues.
func keeper(t *testing.T, a *pki.Authority, role pki.Role, name string, sans ...string) *pki.Keeper {
	t.Helper()
	c, err := a.Issue(role, name, sans, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	k, err := pki.Hold(c, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// as returns the options of a part.
func (e *external) as(t *testing.T, role pki.Role, name string, sans ...string) natsbus.ConnectOptions {
	t.Helper()
	o := natsbus.ConnectOptions{
		Name: name, URLs: e.URLs(), TLS: keeper(t, e.authority, role, name, sans...).ClientTLS(pki.NATS), Logger: quiet,
	}
	return called(o, role, name)
}

// called sets whose connection it is.
func called(o natsbus.ConnectOptions, role pki.Role, name string) natsbus.ConnectOptions {
	if role == pki.Collector {
		o.Cluster = ledger.ClusterName(name)
	}
	if role == pki.Edge {
		o.Edge = name
	}
	return o
}

func connect(t *testing.T, o natsbus.ConnectOptions) *natsbus.Conn {
	t.Helper()
	conn, err := natsbus.Connect(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}

// violations collects what a server refuses a client.
func violations(o natsbus.ConnectOptions) (natsbus.ConnectOptions, chan string) {
	said := make(chan string, 100)
	o.Extra = append(o.Extra, nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { said <- err.Error() }))
	return o, said
}

// TestExternalPermissions: on a cluster with the configuration of examples/nats each part may do what it must, and
// nothing else.
func TestExternalPermissions(t *testing.T) {
	e := startExternal(t, 3)
	hub := connect(t, e.as(t, pki.Hub, "hub-1"))
	if _, err := ensure(t, hub, natsbus.StreamOptions{Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	if err := natsbus.CheckMonitor(t.Context(), http.DefaultClient, e.Monitors()); err != nil {
		t.Error(err)
	}

	t.Run("let in", func(t *testing.T) {
		plain := natsbus.ConnectOptions{Name: "plain", URLs: []string{strings.Replace(e.URLs()[0], "tls://", "nats://", 1)}, Logger: quiet}
		bare := e.as(t, pki.Collector, "east")
		bare.TLS.GetClientCertificate = nil
		other := e.as(t, pki.Collector, "east")
		other.TLS.GetClientCertificate = keeper(t, e.stranger, pki.Collector, "east").ClientTLS(pki.NATS).GetClientCertificate
		untrusting := e.as(t, pki.Collector, "east")
		untrusting.TLS = keeper(t, e.stranger, pki.Collector, "east").ClientTLS(pki.NATS)
		for name, c := range map[string]struct {
			o    natsbus.ConnectOptions
			want string
		}{
			"anonymous, in the clear":               {plain, "from a different authority"},
			"without a certificate":                 {bare, "does not accept this part's certificate"},
			"another install's":                     {other, "does not accept this part's certificate"},
			"a server of an authority not known":    {untrusting, "from a different authority"},
			"a cluster that is not in users.conf":   {e.as(t, pki.Collector, "north"), "it does not know this part"},
			"a server as a client":                  {e.as(t, pki.NATS, "main"), "it does not know this part"},
			"an operator":                           {e.as(t, pki.Operator, "me"), "it does not know this part"},
			"an operator with a hub's names":        {e.as(t, pki.Operator, "hub-1", "hub.chancery", "hub-1"), "it does not know this part"},
			"an edge that is called as a hub":       {e.as(t, pki.Edge, "hub-1"), "it does not know this part"},
			"a collector that is called as an edge": {e.as(t, pki.Collector, "edge-2"), "it does not know this part"},
		} {
			c.o.URLs = c.o.URLs[:1]
			conn, err := natsbus.Connect(c.o)
			if err == nil {
				conn.Close()
				t.Errorf("%s: let in", name)
			} else if !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), c.o.URLs[0]) {
				t.Errorf("%s: %v; want the URL and %q", name, err, c.want)
			}
		}
	})

	t.Run("as a server", func(t *testing.T) {
		// A hub's certificate, in good order, is none of a server.
		c, err := e.authority.Issue(pki.Hub, "hub-1", []string{"127.0.0.1"}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		if err := c.Save(dir); err != nil {
			t.Fatal(err)
		}
		tls := fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q, verify: true }", dir+"/tls.crt", dir+"/tls.key", dir+"/ca.crt")
		intruder := testbed.NATS(t, testbed.NATSOptions{NoJetStream: true, Config: func(int) string {
			return fmt.Sprintf("cluster { name: chancery, listen: \"127.0.0.1:-1\", routes: [%q], %s }", "nats://"+e.Routes()[0], tls)
		}})
		until(t, "a server refuses the intruder", func() bool {
			return intruder.Said(t, 0, "Route Error 'Authorization Violation'") && e.Said(t, 0, "authentication error")
		})
	})

	t.Run("in the clear", func(t *testing.T) {
		c, err := net.Dial("tcp", strings.TrimPrefix(e.URLs()[0], "tls://"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.SetDeadline(time.Now().Add(patience)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write([]byte("CONNECT {}\r\nPING\r\n")); err != nil {
			t.Fatal(err)
		}
		said, err := io.ReadAll(c) // until the server closes
		var timeout net.Error
		if bytes.Contains(said, []byte("PONG")) || !bytes.Contains(said, []byte(`"tls_required":true`)) || errors.As(err, &timeout) && timeout.Timeout() {
			t.Errorf("the server says %q, %v", said, err)
		}
	})

	t.Run("collector", func(t *testing.T) {
		o, said := violations(e.as(t, pki.Collector, "east"))
		conn := connect(t, o)
		collector(t, hub, conn, said)
	})

	t.Run("edge", func(t *testing.T) {
		o, said := violations(e.as(t, pki.Edge, "edge-1.east"))
		edge(t, hub, connect(t, o), said)
	})
}

// TestEmbeddedPermissions: the embedded server grants the same.
func TestEmbeddedPermissions(t *testing.T) {
	a, err := pki.Init(filepath.Join(t.TempDir(), "pki"))
	if err != nil {
		t.Fatal(err)
	}
	srv, err := natsbus.StartServer(natsbus.ServerOptions{
		StoreDir: t.TempDir(), Listen: "127.0.0.1:0", Logger: quiet,
		TLS:       keeper(t, a, pki.NATS, "main", "127.0.0.1").ServerTLS(pki.Hub, pki.Collector, pki.Edge),
		Authorize: authorize,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(srv.Shutdown)
	e := &external{authority: a}
	as := func(role pki.Role, name string) natsbus.ConnectOptions {
		o := natsbus.ConnectOptions{Name: name, URLs: []string{"tls://" + srv.Addr().String()}, TLS: keeper(t, e.authority, role, name).ClientTLS(pki.NATS), Logger: quiet}
		return called(o, role, name)
	}
	hub := connect(t, as(pki.Hub, "hub-1"))
	if _, err := ensure(t, hub, natsbus.StreamOptions{}); err != nil {
		t.Fatal(err)
	}
	o, said := violations(as(pki.Collector, "east"))
	collector(t, hub, connect(t, o), said)
	o, said = violations(as(pki.Edge, "edge-1.east"))
	edge(t, hub, connect(t, o), said)
}

func authorize(c *x509.Certificate) (natsbus.Identity, error) {
	id, err := pki.IdentityOf(c)
	if err != nil {
		return natsbus.Identity{}, err
	}
	return natsbus.IdentityFor(string(id.Role), id.Name)
}

// until waits for a condition.
func until(t testing.TB, what string, is func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(patience)
	for !is() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// refused tries subjects that the server must refuse, to publish on and to subscribe to.
func refused(t *testing.T, conn *natsbus.Conn, said chan string, publish, subscribe []string) {
	t.Helper()
	expect := func(what, subject string) {
		t.Helper()
		select {
		case text := <-said:
			if !strings.Contains(text, what) || !strings.Contains(text, `"`+subject+`"`) {
				t.Errorf("%s %s: the server says %q", what, subject, text)
			}
		case <-time.After(patience):
			t.Errorf("%s %s: it is not refused", what, subject)
		}
	}
	for _, s := range publish {
		if err := conn.Publish(s, []byte("{}")); err != nil {
			t.Fatal(err)
		}
		expect("Publish", s)
	}
	for _, s := range subscribe {
		if _, err := conn.SubscribeSync(s); err != nil {
			t.Fatal(err)
		}
		expect("Subscription", s)
	}
}

// notForParts are subjects that only the hub may publish on.
var notForParts = []string{
	"chancery.decision._install", "chancery.decision.default", "chancery.target.default", "chancery.to.east.control", "chancery.to.west.control",
	"chancery.from.west.report", "chancery.audit.west", "chancery.sync.west", "chancery.event.west.getambassador%2Eio.Mapping.default.web",
	"chancery.replica.hub-1", "chancery.edge.default.edge-2", "_INBOX.hub.x", "_INBOX.collector.west.x", "_INBOX.edge.edge-2.x",
	"$JS.API.INFO", "$JS.API.STREAM.MSG.GET.CHANCERY", "$JS.API.STREAM.CREATE.CHANCERY", "$JS.API.STREAM.CREATE.X", "$JS.API.STREAM.UPDATE.CHANCERY", "$JS.API.STREAM.DELETE.CHANCERY",
	"$JS.API.STREAM.PURGE.CHANCERY", "$JS.API.STREAM.MSG.DELETE.CHANCERY", "$JS.API.STREAM.INFO.CHANCERY", "$JS.API.STREAM.SNAPSHOT.CHANCERY",
	"$JS.API.DIRECT.GET.CHANCERY", "$JS.API.DIRECT.GET.CHANCERY.chancery.sync.east", "$JS.API.STREAM.RESTORE.CHANCERY", "$JS.API.STREAM.LEADER.STEPDOWN.CHANCERY", "$JS.API.CONSUMER.CREATE.CHANCERY.x.chancery.sync.east",
	"$JS.API.CONSUMER.CREATE.CHANCERY", "$JS.API.CONSUMER.MSG.NEXT.CHANCERY.x", "$JS.API.CONSUMER.DELETE.CHANCERY.x",
	"$KV.CHANCERY_LEASE.decision", "$SYS.REQ.SERVER.PING", "$SYS.REQ.ACCOUNT.PING.CONNZ",
}

// notToHear are subjects that only the hub may subscribe to.
var notToHear = []string{
	">", "chancery.>", "chancery.to.*.control", "chancery.to.west.control", "chancery.to.west.>", "chancery.audit.west", "chancery.audit.>", "chancery.from.>", "chancery.event.>", "chancery.sync.>",
	"chancery.decision.>", "chancery.edge.>", "chancery.ask.>", "chancery.replica.>", "_INBOX.>", "_INBOX.hub.>", "_INBOX.*.>", "_INBOX.collector.*.>",
	"_INBOX.collector.west.>", "_INBOX.edge.edge-2.>", "$JS.>", "$SYS.>",
}

// collector does what the collector of east must be able to, and what it must not.
func collector(t *testing.T, hub, conn *natsbus.Conn, said chan string) {
	t.Helper()
	h := ledgertest.NewHub()
	pub, east := natsbus.NewPublisher(conn, patience), ledgertest.NewCollector("east")
	for who, m := range map[*natsbus.Publisher]natsbus.Message{natsbus.NewPublisher(hub, patience): message(h.TermBegun()), pub: message(east.Begin())} {
		// A stream that was just made is not known to every server of a cluster yet.
		until(t, "the stream takes "+m.Subject, func() bool {
			_, err := who.Publish(t.Context(), m)
			if err != nil && !errors.Is(err, natsbus.ErrUnavailable) {
				t.Fatalf("own event: %v", err)
			}
			return err == nil
		})
	}
	var batch []natsbus.Message
	for i := range 20 {
		batch = append(batch, message(east.Put("web", strconv.Itoa(i))))
	}
	if _, err := pub.PublishBatch(t.Context(), batch); err != nil {
		t.Errorf("own events: %v", err)
	}
	told := make(chan natsbus.Control, 1)
	if _, err := natsbus.SubscribeControl(conn.Conn, "east", func(c natsbus.Control) {
		select {
		case told <- c:
		default:
		}
	}, nil); err != nil {
		t.Fatal(err)
	}
	from, err := hub.SubscribeSync(natsbus.FromSubject("east", ">"))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(conn.FlushTimeout(patience), hub.FlushTimeout(patience)); err != nil {
		t.Fatal(err)
	}
	// On a cluster it takes a moment until all servers know who listens.
	until(t, "the hub's word comes", func() bool {
		if err := natsbus.SendControl(hub.Conn, "east", natsbus.Control{Claim: &natsbus.Claim{Epoch: 3}}); err != nil {
			t.Fatal(err)
		}
		return len(told) > 0
	})
	until(t, "the collector's word comes", func() bool {
		if err := conn.Publish(natsbus.FromSubject("east", "report"), []byte("{}")); err != nil {
			t.Fatal(err)
		}
		_, err := from.NextMsg(100 * time.Millisecond)
		return err == nil
	})
	among, err := conn.SubscribeSync(natsbus.AuditSubject("east"))
	if err != nil {
		t.Fatal(err)
	}
	if err := conn.Publish(natsbus.AuditSubject("east"), []byte("{}")); err != nil {
		t.Fatal(err)
	}
	if _, err := among.NextMsg(patience); err != nil {
		t.Errorf("collectors of the cluster among each other: %v", err)
	}
	if len(said) > 0 {
		t.Errorf("what it must do is refused: %s", <-said)
	}
	refused(t, conn, said, notForParts, append([]string{"chancery.target.default"}, notToHear...))

	// The answer to its question it can have sent to any subject: nobody takes what comes then for the hub's word.
	trim := natsbus.Control{Trim: &natsbus.Trim{Epoch: 1, Instance: "west-a", N: 99}}
	forged, err := trim.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Request(ledger.SyncSubject("east"), forged, patience); err != nil {
		t.Fatal(err)
	}
	bad := make(chan error, 1000)
	sub, err := natsbus.SubscribeControl(hub.Conn, "west", func(c natsbus.Control) {
		t.Errorf("the collector of west takes a message from that of east: %+v", c)
	}, func(err error) {
		select {
		case bad <- err:
		default:
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = sub.Unsubscribe() }()
	if err := hub.FlushTimeout(patience); err != nil {
		t.Fatal(err)
	}
	for question, body := range map[string]string{
		ledger.SyncSubject("east"): string(forged),
	} {
		until(t, "the answer comes", func() bool {
			if err := conn.PublishRequest(question, natsbus.ControlSubject("west"), []byte(body)); err != nil {
				t.Fatal(err)
			}
			select {
			case err := <-bad:
				return errors.Is(err, natsbus.ErrControl)
			case <-time.After(200 * time.Millisecond):
				return false
			}
		})
	}
	keepsLease(t, hub, conn)
}

// keepsLease: an answer that the collector has sent to the lease takes it from nobody, and one that it has sent to
// JetStream is no request.
func keepsLease(t *testing.T, hub, conn *natsbus.Conn) {
	t.Helper()
	js, err := jetstream.New(hub.Conn, jetstream.WithDefaultTimeout(patience))
	if err != nil {
		t.Fatal(err)
	}
	lease := func(name string) *replica.Lease {
		l := replica.NewLease(hub.Conn, replica.LeaseOptions{
			Holder: replica.Holder{Replica: name, Instance: name + "-1"}, Key: ledgertest.Key("hub"), Renew: 200 * time.Millisecond, Expire: 20 * time.Second, Logger: quiet,
		})
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error, 1)
		go func() { done <- l.Run(ctx) }()
		t.Cleanup(func() {
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
		return l
	}
	a := lease("hub-1")
	until(t, "hub-1 leads", a.Leading)
	b := lease("hub-2")
	until(t, "hub-2 knows it", func() bool { return b.Leader().Replica == "hub-1" })
	kv, err := js.KeyValue(t.Context(), replica.LeaseBucket)
	if err != nil {
		t.Fatal(err)
	}
	question, body := ledger.SyncSubject("east"), "{}"
	for _, reply := range []string{"$JS.API.STREAM.PURGE.CHANCERY", "$JS.API.STREAM.MSG.DELETE.CHANCERY", "$JS.API.STREAM.PURGE.KV_CHANCERY_LEASE"} {
		if err := conn.PublishRequest(question, reply, []byte(body)); err != nil {
			t.Fatal(err)
		}
	}
	foreign := func(e jetstream.KeyValueEntry) bool {
		return bytes.Contains(e.Value(), []byte(`"stream":"CHANCERY"`))
	}
	until(t, "the answer is in the bucket, and overwritten", func() bool {
		if !a.Leading() || b.Leading() || b.Leader().Replica == "hub-2" {
			t.Fatal("the lease is taken from hub-1")
		}
		history, err := kv.History(t.Context(), "decision-maker")
		if err != nil {
			return false
		}
		if !slices.ContainsFunc(history, foreign) {
			if err := conn.PublishRequest(question, "$KV.CHANCERY_LEASE.decision-maker", []byte(body)); err != nil {
				t.Fatal(err)
			}
			return false
		}
		return !foreign(history[len(history)-1])
	})
	s, err := js.Stream(t.Context(), natsbus.StreamName)
	if err != nil {
		t.Fatal(err)
	}
	if at := s.CachedInfo().State; at.FirstSeq != 1 || at.Msgs != at.LastSeq {
		t.Errorf("messages are gone from the stream: %+v", at)
	}
}

// edge does what edge-1.east must be able to, and what it must not.
func edge(t *testing.T, hub, conn *natsbus.Conn, said chan string) {
	t.Helper()
	endpoints(t, hub, conn, said)
	targets, err := conn.SubscribeSync(natsbus.TargetSubject("default"))
	if err != nil {
		t.Fatal(err)
	}
	var answered atomic.Int64
	stop, err := natsbus.AnswerTargets(hub, func(edge string, question []byte) []byte {
		answered.Add(1)
		return append(question, []byte("target of "+edge)...)
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	}()
	status, err := hub.SubscribeSync(natsbus.EdgeSubjects)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(conn.FlushTimeout(patience), hub.FlushTimeout(patience)); err != nil {
		t.Fatal(err)
	}
	until(t, "a target comes", func() bool {
		if err := hub.Publish(natsbus.TargetSubject("default"), []byte("target")); err != nil {
			t.Fatal(err)
		}
		_, err := targets.NextMsg(100 * time.Millisecond)
		return err == nil
	})
	until(t, "the hub answers", func() bool {
		return string(conn.AskTarget(t.Context(), "default", []byte("the "), time.Second)) == "the target of edge-1.east"
	})
	// The answer has the hub's rights: it goes to no other subject than an edge's inbox.
	before := answered.Load()
	for _, reply := range []string{
		"$KV.CHANCERY_LEASE.decision-maker", "chancery.sync.east", "chancery.to.east.control", "chancery.replica.hub-1", "chancery.target.default",
		"$JS.API.STREAM.DELETE.CHANCERY", "$JS.API.STREAM.PURGE.CHANCERY", "_INBOX.hub.x", "_INBOX.collector.west.x", "_INBOX.edge",
	} {
		if err := conn.PublishRequest(natsbus.AskTargetSubject("default", "edge-1.east"), reply, nil); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := conn.Request(natsbus.AskTargetSubject("default", "edge-1.east"), nil, patience); err != nil { // the hub has seen those before it
		t.Fatal(err)
	}
	if n := answered.Load() - before; n != 1 {
		t.Errorf("%d questions are answered, 1 was an edge's", n)
	}
	until(t, "the status comes", func() bool {
		if err := conn.Publish(natsbus.EdgeSubject("default", "edge-1.east"), []byte("{}")); err != nil {
			t.Fatal(err)
		}
		m, err := status.NextMsg(100 * time.Millisecond)
		return err == nil && m.Subject == "chancery.edge.default.edge-1%2Eeast"
	})
	if len(said) > 0 {
		t.Errorf("what it must do is refused: %s", <-said)
	}
	refused(t, conn, said, append([]string{
		"chancery.sync.east", "chancery.event.east.getambassador%2Eio.Mapping.default.web", "chancery.from.east.report",
	}, notForParts...), append([]string{"chancery.to.east.control", "chancery.to.>"}, notToHear...))
}

// TestServerConfig: examples/nats/users.conf is what ServerConfig writes, and nobody gets in by another name than a
// certificate's URI.
func TestServerConfig(t *testing.T) {
	const install = "chancery://0123456789abcdef/"
	var users []natsbus.ServerUser
	for _, p := range [][2]string{{"hub", "hub-1"}, {"hub", "hub-2"}, {"collector", "east"}, {"collector", "west"}, {"edge", "edge-1"}} {
		id, err := natsbus.IdentityFor(p[0], p[1])
		if err != nil {
			t.Fatal(err)
		}
		users = append(users, natsbus.ServerUser{Name: install + p[0] + "/" + p[1], Identity: id})
	}
	got, err := natsbus.ServerConfig(install+"nats/main", users)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(testbed.ModuleRoot(t), "examples", "nats", "users.conf")
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(string(want), got); d != "" {
		t.Errorf("users.conf (-want +got):\n%s", d)
	}
	hub := natsbus.Identity{Hub: true}
	for name, bad := range map[string][]natsbus.ServerUser{
		"a DNS name":            {{Name: "hub.chancery", Identity: hub}},
		"a quote":               {{Name: install + `hub/a" }`, Identity: hub}},
		"a line":                {{Name: install + "hub/a\n", Identity: hub}},
		"the same twice":        {users[0], users[1], users[0]},
		"a server":              {{Name: install + "nats/main", Identity: hub}},
		"nobody":                {{Name: install + "hub/a"}},
		"two at once":           {{Name: install + "hub/a", Identity: natsbus.Identity{Hub: true, Edge: "e"}}},
		"a cluster by wildcard": {{Name: install + "collector/x", Identity: natsbus.Identity{Cluster: "*"}}},
		"a fleet by wildcard":   {{Name: install + "edge/x", Identity: natsbus.Identity{Edge: "x", Fleet: ">"}}},
	} {
		if _, err := natsbus.ServerConfig(install+"nats/main", bad); err == nil {
			t.Errorf("%s: it is configured", name)
		}
	}
	for _, s := range [][2]string{{"operator", "me"}, {"nats", "main"}, {"envoy", "e"}, {"", "x"}, {"edge", ""}, {"collector", ""}} {
		if id, err := natsbus.IdentityFor(s[0], s[1]); !errors.Is(err, natsbus.ErrStranger) {
			t.Errorf("%v is %+v, %v; want ErrStranger", s, id, err)
		}
	}
	for _, cluster := range []string{"*", "east.west", "a>", "East"} {
		if id, err := natsbus.IdentityFor("collector", cluster); err == nil {
			t.Errorf("a collector %q is %+v", cluster, id)
		}
	}
}

// endpoints: an edge publishes a bounded number of shards, for its own cluster only, and the newest of
// each is kept.
func endpoints(t *testing.T, hub, conn *natsbus.Conn, said chan string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- natsbus.KeepLive(ctx, hub) }()
	defer func() { cancel(); noError(t, <-ended) }()
	for _, text := range []string{"old", "new"} {
		until(t, "the shard is stored", func() bool {
			_ = conn.Publish(natsbus.LiveSubject("edge-1", 3), []byte(text))
			b, _ := conn.AskLive(t.Context(), "edge-1", 3)
			return string(b) == text
		})
	}
	refused(t, conn, said, []string{
		natsbus.LiveSubject("east", 0), natsbus.LiveSubject("edge-1", natsbus.LiveShards), natsbus.RepublishSubject,
	}, nil)
}
