package natsbus_test

import (
	"crypto/x509"
	"errors"
	"fmt"
	"strconv"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// listening starts a server, and returns how collectors connect to it.
func listening(t *testing.T) (*plane, func(ledger.ClusterName) (*natsbus.Conn, error)) {
	ca := newAuthority(t)
	srv, err := natsbus.StartServer(natsbus.ServerOptions{
		StoreDir: t.TempDir(), Listen: "127.0.0.1:0", TLS: ca.config(t, "server"), Logger: quiet,
		Authorize: func(c *x509.Certificate) (natsbus.Identity, error) {
			return natsbus.IdentityFor("collector", c.Subject.CommonName)
		},
	})
	noError(t, err)
	conn, err := natsbus.Connect(natsbus.ConnectOptions{Name: "hub", Server: srv, Logger: quiet})
	noError(t, err)
	p := &plane{srv: srv, conn: conn, pub: natsbus.NewPublisher(conn, patience)}
	t.Cleanup(p.stop)
	return p, func(c ledger.ClusterName) (*natsbus.Conn, error) {
		conn, err := natsbus.Connect(natsbus.ConnectOptions{
			URLs: []string{"tls://" + srv.Addr().String()}, Cluster: c, TLS: ca.config(t, string(c)), Logger: quiet,
			Extra: []nats.Option{nats.NoReconnect(), nats.PingInterval(patience)},
		})
		if err == nil {
			t.Cleanup(conn.Close)
		}
		return conn, err
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestBudget floods a server over connections that come and go.
func TestBudget(t *testing.T) {
	p, connect := listening(t)
	modest, err := connect("modest")
	noError(t, err)
	for cluster, flood := range map[ledger.ClusterName]struct{ messages, bytes int }{"many": {50_000, 0}, "large": {100, 1 << 20}} {
		idle, err := connect(cluster)
		noError(t, err)
		body := make([]byte, flood.bytes)
		until(t, "it is blocked", func() bool {
			if conn, err := connect(cluster); err == nil {
				for range flood.messages {
					_ = conn.Publish(natsbus.AuditSubject(cluster), body) // until it is closed
				}
				conn.Close()
			}
			return p.srv.Blocked()[cluster]
		})
		until(t, "its connections are closed", idle.IsClosed)
		if _, err := connect(cluster); !errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("%s connects again: %v", cluster, err)
		}
	}
	noError(t, modest.FlushTimeout(patience))
}

// batchStart returns the first message of an atomic batch.
func batchStart(cluster ledger.ClusterName, id int) *nats.Msg {
	return &nats.Msg{Subject: ledger.SyncSubject(cluster), Header: nats.Header{"Nats-Batch-Id": {strconv.Itoa(id)}, "Nats-Batch-Sequence": {"1"}}}
}

// TestDecisionsPassOpenBatches: a collector has all places for batches.
func TestDecisionsPassOpenBatches(t *testing.T) {
	p, connect := listening(t)
	h, s := ledgertest.NewHub(), store(t, "a.db")
	p.begin(t, h, "east")
	rogue, err := connect("rogue")
	noError(t, err)
	east, size, id := ledgertest.NewCollector("east"), ledger.Position(3), 0
	until(t, "decisions go as one message", func() bool { // open batches expire
		for range 50 {
			id++
			_, err := rogue.RequestMsg(batchStart("rogue", id), patience)
			noError(t, err)
		}
		ms := []natsbus.Message{{Subject: ledger.DecisionSubject("fleet"), MsgID: strconv.Itoa(id)}} // it is refused
		for i := range 3 {
			ms = append(ms, message(h.ClusterAdded(ledger.ClusterName(fmt.Sprint("c", i)))))
		}
		ack, err := p.pub.PublishTogether(t.Context(), ms)
		noError(t, err)
		size += 3
		return ack.StreamSeq < uint64(size)+uint64(id/50)
	})
	f := follow(t, p, s, natsbus.FollowerOptions{MaxBatch: 2})
	wait(t, s, size)
	f.stop(t)
	follow(t, p, s, natsbus.FollowerOptions{}) // it recognises where it was
	p.publish(t, east.Begin())
	wait(t, s, size+1)
	noError(t, s.Verify(t.Context(), nil))
}

// TestMisdirectedAnswers: a collector that has the server purge the stream is found, and not the one on
// whose subject it has answers stored.
func TestMisdirectedAnswers(t *testing.T) {
	p, connect := listening(t)
	p.ensure(t)
	noError(t, errors.Join(p.srv.Guard(p.conn), p.conn.FlushTimeout(patience)))
	rogue, err := connect("rogue")
	noError(t, err)
	until(t, "it is disconnected", func() bool {
		for i, reply := range []string{"$JS.API.STREAM.PURGE." + natsbus.StreamName, ledger.SyncSubject("east")} {
			m := batchStart("rogue", i)
			m.Reply = reply
			_ = rogue.PublishMsg(m) // until it is closed
		}
		p.publish(t, ledgertest.NewCollector("east").Begin())
		return rogue.IsClosed()
	})
	if q := p.srv.Blocked(); !q["rogue"] || q["east"] {
		t.Errorf("blocked: %v", q)
	}
}
