package natsbus_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// TestEdgesReturnWithoutAHerd has all edges lose NATS at the same instant.
func TestEdgesReturnWithoutAHerd(t *testing.T) {
	const edges, slot = 2000, 100 * time.Millisecond
	for _, outage := range []time.Duration{5 * time.Minute, 24 * time.Hour} {
		var arrivals [5 * time.Second / slot]int
		for range edges {
			at := -outage
			for attempts := 1; at < 0; attempts++ {
				at += natsbus.EdgeReconnectDelay(attempts)
			}
			if at >= 5*time.Second {
				t.Fatalf("after %s, an edge returns %s late", outage, at)
			}
			arrivals[at/slot]++
		}
		// 77 are expected in the first slot, with a standard deviation of 9.
		most := slices.Max(arrivals[:])
		if t.Logf("after %s, at most %d of %d edges arrive within %s", outage, most, edges, slot); most > edges/10 {
			t.Error("that is a herd")
		}
	}
}

// TestNobodyWaitsForAServerThatHangs: otherwise an edge that is cut off would fail its readiness probes.
func TestNobodyWaitsForAServerThatHangs(t *testing.T) {
	address := fmt.Sprint("127.0.0.1:", testbed.FreePort(t, "127.0.0.1"))
	conn, err := natsbus.Connect(natsbus.ConnectOptions{Name: "edge", URLs: []string{"nats://" + address}, Wait: true, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	var attempt net.Conn
	for range 2 { // by the second attempt, the client has told of the first one
		if attempt != nil {
			_ = attempt.Close()
		}
		if attempt, err = l.Accept(); err != nil {
			t.Fatal(err)
		}
	}
	_ = l.Close()
	defer attempt.Close()
	if conn.IsConnected() || conn.Publish("a", nil) == nil || conn.Reconnects() > 0 {
		t.Error("it is connected")
	}
	_ = attempt.SetDeadline(time.Now().Add(time.Minute))
	_, _ = attempt.Write([]byte("INFO {}\r\n")) // a client that still waits for this answers it
	if _, err := attempt.Read(make([]byte, 1)); err != nil {
		t.Errorf("the answers came after the attempt had ended: %v", err)
	}
}

// to returns the options of a client of servers without TLS.
func to(c *testbed.NATSCluster) natsbus.ConnectOptions {
	return natsbus.ConnectOptions{Name: "test", URLs: []string{c.URL()}, Logger: quiet}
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

// TestNotReached: of each server it is said once in a while.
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
	connect(t, natsbus.ConnectOptions{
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
}

func TestSmallMaxPayload(t *testing.T) {
	var said atomic.Bool
	o := to(testbed.NATS(t, testbed.NATSOptions{Config: func(int) string { return "max_payload: 64KB" }}))
	o.Logger = slog.New(slog.NewTextHandler(writer(func(line []byte) (int, error) {
		if bytes.Contains(line, []byte("set max_payload: 1MB")) {
			said.Store(true)
		}
		return len(line), nil
	}), nil))
	connect(t, o)
	until(t, "the log has the remedy", said.Load)
}
