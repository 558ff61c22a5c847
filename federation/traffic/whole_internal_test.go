package traffic

import (
	"testing"

	"github.com/chancery-dev/chancery/projector"
)

func TestSignalsOfWholeEnvoys(t *testing.T) {
	policy := projector.RolloutPolicy{MinRequests: 20, Tolerance: 0.01}
	usual := Counts{Requests: 1000, ServerErrors: 5, Connections: 500, Connects: 100, Timed: 1000, Millis: 10_000}
	for want, worse := range map[projector.Signal]Counts{
		"":                        {},
		projector.ServerErrors:    {ServerErrors: 100},
		projector.NoRoute:         {NoRoute: 100, ClientErrors: 100},
		projector.ClientErrors:    {ClientErrors: 100},
		projector.TLSFailures:     {TLSFailures: 100},
		projector.ConnectFailures: {ConnectFailures: 100},
		projector.Latency:         {Slower: [len(SlowBounds)]uint64{500, 500}},
	} {
		c := comparison{policy, Windows[Counts]{During: usual.Plus(worse)}, Windows[Counts]{During: usual}}
		var first projector.Signal
		for _, s := range projector.Signals() {
			if c.signal(s) != "" {
				first = s
				break
			}
		}
		if first != want {
			t.Errorf("the first signal is %q, want %q", first, want)
		}
	}
}
