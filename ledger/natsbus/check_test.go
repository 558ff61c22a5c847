package natsbus_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// to returns the options of a client of servers without TLS.
func to(c *testbed.NATSCluster) natsbus.ConnectOptions {
	return natsbus.ConnectOptions{Name: "test", URLs: []string{c.URL()}, Logger: quiet}
}

// TestCheckServer: a server that cannot hold the stream is refused with what to change.
func TestCheckServer(t *testing.T) {
	account := func(jetstream, permissions string) func(int) string {
		return func(int) string {
			return fmt.Sprintf("accounts { A { jetstream: %s, users: [ { user: u, password: p %s } ] } }", jetstream, permissions)
		}
	}
	one := natsbus.StreamOptions{}
	for name, c := range map[string]struct {
		server testbed.NATSOptions
		stream natsbus.StreamOptions
		want   string
	}{
		"as it should be":       {testbed.NATSOptions{}, one, ""},
		"JetStream off":         {testbed.NATSOptions{NoJetStream: true}, one, "add a jetstream block"},
		"off in the account":    {testbed.NATSOptions{Config: account("disabled", "")}, one, "add jetstream: enabled"},
		"small messages":        {testbed.NATSOptions{Config: func(int) string { return "max_payload: 64KB" }}, one, "set max_payload: 1MB"},
		"few streams":           {testbed.NATSOptions{Config: account("{ max_streams: 1 }", "")}, one, "max_streams of the account is 1, want 2"},
		"little room":           {testbed.NATSOptions{Config: account("{ max_store: 1GB }", "")}, one, "max_store of the account"},
		"malformed requests":    {testbed.NATSOptions{NoJetStream: true, Config: func(int) string { return lax(t) }}, one, "remove strict: false"},
		"a user without rights": {testbed.NATSOptions{Config: account("enabled", ", permissions: { publish: [\"chancery.>\"] }")}, one, "may not ask for $JS.API.INFO"},
		"three copies on one":   {testbed.NATSOptions{}, natsbus.StreamOptions{Replicas: 3}, "add a cluster block"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := to(testbed.NATS(t, c.server))
			o.Extra = []nats.Option{nats.UserInfo("u", "p")}
			conn := connect(t, o)
			_, err := ensure(t, conn, c.stream)
			switch {
			case c.want == "" && err != nil:
				t.Error(err)
			case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
				t.Errorf("%v; want %q", err, c.want)
			}
		})
	}
}

// lax is the configuration of a server that takes what it does not understand.
func lax(t *testing.T) string {
	return fmt.Sprintf("jetstream { store_dir: %q, sync_interval: always, strict: false }", t.TempDir())
}

// TestCheckMonitor: what a client cannot see is seen by the monitoring.
func TestCheckMonitor(t *testing.T) {
	good := testbed.NATS(t, testbed.NATSOptions{})
	lazy := testbed.NATS(t, testbed.NATSOptions{NoJetStream: true, Config: func(int) string {
		return fmt.Sprintf("jetstream { store_dir: %q }", t.TempDir())
	}})
	off := testbed.NATS(t, testbed.NATSOptions{NoJetStream: true})
	taking := testbed.NATS(t, testbed.NATSOptions{NoJetStream: true, Config: func(int) string { return lax(t) }})
	if err := natsbus.CheckMonitor(t.Context(), http.DefaultClient, good.Monitors()); err != nil {
		t.Error(err)
	}
	for want, m := range map[string]string{"set jetstream { sync_interval: always }": lazy.Monitors()[0], "JetStream is off": off.Monitors()[0], "remove strict: false": taking.Monitors()[0]} {
		err := natsbus.CheckMonitor(t.Context(), http.DefaultClient, []string{good.Monitors()[0], m})
		if !errors.Is(err, natsbus.ErrServer) || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), m) {
			t.Errorf("%v; want %s and %q", err, m, want)
		}
	}
	conn := connect(t, to(good))
	facts, err := natsbus.CheckServer(t.Context(), conn, natsbus.StreamOptions{})
	if err != nil || facts.Version != testbed.NATSVersion || len(facts.Unverified) != 1 || !strings.Contains(facts.Unverified[0], "sync_interval") {
		t.Errorf("%+v, %v", facts, err)
	}
}

// TestConnectErrors: an error names each URL and what to look at.
func TestConnectErrors(t *testing.T) {
	c := testbed.NATS(t, testbed.NATSOptions{Nodes: 1, Config: func(int) string { return "authorization { user: u, password: p }" }})
	gone := testbed.NATS(t, testbed.NATSOptions{})
	gone.Kill(0)
	o := to(c)
	o.URLs = []string{c.URL(), gone.URL() + ",nats://nowhere.invalid:4222"}
	began := time.Now()
	_, err := natsbus.Connect(o)
	if err == nil {
		t.Fatal("it connects")
	}
	for _, want := range []string{c.URL() + ": nats: Authorization Violation: it does not know this part", gone.URL() + ": nats: no servers available for connection: nothing is listening there", "nowhere.invalid:4222: "} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not hold %q", err, want)
		}
	}
	if took := time.Since(began); took > patience {
		t.Errorf("it took %s", took)
	}
	for name, urls := range map[string][]string{"none": nil, "blank": {" , "}, "no host": {"nats://"}, "http": {"http://a:1"}, "bare": {"a:4222"}, "many": {strings.Repeat("nats://a:1,", 33)}} {
		o.URLs = urls
		if conn, err := natsbus.Connect(o); err == nil {
			conn.Close()
			t.Errorf("%s: it connects", name)
		}
	}
	o.URLs = []string{"htp://user:secret@a:1"}
	if _, err := natsbus.Connect(o); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("%v; want an error without the password", err)
	}
}

// dialer reaches nobody, and says so as a network does: from another port each time.
type dialer struct{ dials atomic.Int64 }

func (d *dialer) Dial(network, address string) (net.Conn, error) {
	n := int(d.dials.Add(1))
	to, err := net.ResolveTCPAddr(network, address)
	if err != nil {
		return nil, err
	}
	return nil, &net.OpError{Op: "read", Net: network, Source: &net.TCPAddr{IP: to.IP, Port: 30000 + n}, Addr: to, Err: os.ErrDeadlineExceeded}
}

// TestNotReached: of each server it is said once in a while, and a publish says it too.
func TestNotReached(t *testing.T) {
	var mu sync.Mutex
	var b bytes.Buffer
	log := slog.New(slog.NewTextHandler(writer(func(p []byte) (int, error) {
		mu.Lock()
		defer mu.Unlock()
		return b.Write(p)
	}), nil))
	var d dialer
	began := time.Now()
	conn := connect(t, natsbus.ConnectOptions{
		Name: "x", URLs: []string{"nats://127.0.0.1:1", "nats://127.0.0.1:2", "nats://127.0.0.1:3"}, Wait: true, Logger: log,
		Extra: []nats.Option{nats.SetCustomDialer(&d), nats.ReconnectWait(time.Millisecond), nats.ReconnectJitter(0, 0)},
	})
	until(t, "it is tried often", func() bool { return d.dials.Load() >= 100 })
	mu.Lock()
	text := b.String()
	mu.Unlock()
	rounds := int(time.Since(began)/(10*time.Second)) + 1
	for _, address := range []string{"127.0.0.1:1:", "127.0.0.1:2:", "127.0.0.1:3:"} {
		if n := strings.Count(text, "->"+address); n < 1 || n > rounds {
			t.Errorf("%s is named %d times, want 1 to %d", address, n, rounds)
		}
	}
	_, err := natsbus.NewPublisher(conn, patience).Publish(t.Context(), puts(ledgertest.NewCollector("east"), 1)[0])
	if !errors.Is(err, natsbus.ErrUnavailable) || !strings.HasSuffix(err.Error(), "nats is unreachable") {
		t.Errorf("%v; want that nats is unreachable", err)
	}
}

type writer func([]byte) (int, error)

func (w writer) Write(p []byte) (int, error) { return w(p) }

// TestConnectLater: with Wait a part starts with NATS away, and is connected when it comes.
func TestConnectLater(t *testing.T) {
	c := testbed.NATS(t, testbed.NATSOptions{})
	c.Kill(0)
	o := to(c)
	o.Wait = true
	conn := connect(t, o)
	if conn.IsConnected() {
		t.Error("it is connected to nobody")
	}
	c.Start(t, 0)
	until(t, "it is connected", conn.IsConnected)
	if _, err := ensure(t, conn, natsbus.StreamOptions{}); err != nil {
		t.Error(err)
	}
}

// TestNKey: a server that knows users by nkeys gets one from a file.
func TestNKey(t *testing.T) {
	// A key that is used nowhere else.
	const public = "UBYPII572XXAS5UT5FTJ65L5BWEZ355TJJRU52QH2S7RQELAG7YLZUNW"
	seed := []byte("SUACSP7LOUJN27KXSR53SUWGYLFTGZTCWDE5TEWTQGTDOFG5XGMLKARRK4")
	c := testbed.NATS(t, testbed.NATSOptions{Config: func(int) string { return "authorization { users: [ { nkey: " + public + " } ] }" }})
	o := to(c)
	if conn, err := natsbus.Connect(o); err == nil {
		conn.Close()
		t.Error("let in without the key")
	}
	o.Credentials = filepath.Join(t.TempDir(), "user.nk")
	if err := os.WriteFile(o.Credentials, seed, 0o600); err != nil {
		t.Fatal(err)
	}
	connect(t, o)
	if err := os.WriteFile(o.Credentials, append([]byte("X"), seed...), 0o600); err != nil {
		t.Fatal(err)
	}
	if conn, err := natsbus.Connect(o); err == nil {
		conn.Close()
		t.Error("let in with a damaged key")
	} else if strings.Contains(err.Error(), string(seed[4:])) || !strings.Contains(err.Error(), o.Credentials) {
		t.Errorf("%v; want the path and nothing of the key", err)
	}
}

// TestSettingsOnACluster: what the server lets be changed is changed, and what is not is named with what to do.
func TestSettingsOnACluster(t *testing.T) {
	c := testbed.NATS(t, testbed.NATSOptions{Nodes: 3})
	conn := connect(t, to(c))
	first, err := ensure(t, conn, natsbus.StreamOptions{Replicas: 1})
	if err != nil {
		t.Fatal(err)
	}
	js, err := jetstream.New(conn.Conn, jetstream.WithDefaultTimeout(patience))
	if err != nil {
		t.Fatal(err)
	}
	config := func() jetstream.StreamConfig {
		t.Helper()
		s, err := js.Stream(t.Context(), natsbus.StreamName)
		if err != nil {
			t.Fatal(err)
		}
		return s.CachedInfo().Config
	}
	// Somebody meddles.
	changed := config()
	changed.MaxMsgs, changed.MaxMsgsPerSubject, changed.MaxMsgSize, changed.AllowDirect, changed.AllowAtomicPublish = 10, 1, 1000, false, false
	if _, err := js.UpdateStream(t.Context(), changed); err != nil {
		t.Fatal(err)
	}
	again, err := ensure(t, conn, natsbus.StreamOptions{Replicas: 1})
	if err != nil || again != first {
		t.Errorf("incarnation %q, %v; want %q", again, err, first)
	}
	if got := config(); got.MaxMsgs > 0 || got.MaxMsgsPerSubject > 0 || got.MaxMsgSize < 1<<20 || !got.AllowDirect || !got.AllowAtomicPublish {
		t.Errorf("settings %+v", got)
	}
	second, err := ensure(t, conn, natsbus.StreamOptions{Replicas: 3})
	if err != nil || second == first {
		t.Errorf("three copies: incarnation %q, %v; want another than %q", second, err, first)
	}
	if got := config(); got.Replicas != 3 || got.Metadata["chancery.dev/incarnation"] != second {
		t.Errorf("%d copies, metadata %v", got.Replicas, got.Metadata)
	}
	if third, err := ensure(t, conn, natsbus.StreamOptions{Replicas: 3}); err != nil || third != second {
		t.Errorf("the same again: %q, %v", third, err)
	}
	_, err = ensure(t, conn, natsbus.StreamOptions{Replicas: 1, MaxAge: time.Hour})
	if !errors.Is(err, natsbus.ErrStreamSettings) || !strings.Contains(err.Error(), "replicas is 3, want 1") || !strings.Contains(err.Error(), "nats stream edit CHANCERY --replicas 1") || !strings.Contains(err.Error(), "max_age") {
		t.Errorf("fewer copies: %v", err)
	}
}
