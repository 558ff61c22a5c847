package natsstream_test

import (
	"slices"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/ledger/natsstream"
)

// TestEdgesReturnWithoutAHerd has all edges lose NATS at the same instant.
func TestEdgesReturnWithoutAHerd(t *testing.T) {
	const edges, slot = 2000, 100 * time.Millisecond
	for _, outage := range []time.Duration{5 * time.Minute, 24 * time.Hour} {
		var arrivals [5 * time.Second / slot]int
		for range edges {
			at := -outage
			for attempts := 1; at < 0; attempts++ {
				at += natsstream.EdgeReconnectDelay(attempts)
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
