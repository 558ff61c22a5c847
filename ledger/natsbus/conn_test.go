package natsbus_test

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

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
