package testbed

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"testing"

	"github.com/chancery-dev/chancery/internal/loopback"
)

// Loopback returns a network of loopback addresses that only this test has.
func Loopback(tb testing.TB) *loopback.Network {
	tb.Helper()
	n, err := loopback.Claim()
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = n.Close() })
	return n
}

// FreePort returns a port that nobody listens on, and that no other caller gets before the test ends. It is below those
// that the system hands out by itself.
func FreePort(tb testing.TB, bind string) int {
	tb.Helper()
	for range 1000 {
		port := 10000 + rand.IntN(20000)
		// A name that one process has at a time, in each network namespace, as with ports.
		claim, err := net.Listen("unix", fmt.Sprintf("@chancery-test-port-%d", port))
		if err != nil {
			continue
		}
		l, err := net.Listen("tcp", net.JoinHostPort(bind, strconv.Itoa(port)))
		if err != nil {
			_ = claim.Close()
			continue
		}
		_ = l.Close()
		tb.Cleanup(func() { _ = claim.Close() })
		return port
	}
	tb.Fatalf("find a free port on %s: none in a thousand", bind)
	return 0
}
