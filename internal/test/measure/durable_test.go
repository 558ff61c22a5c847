package measure_test

import (
	"fmt"
	"testing"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// BenchmarkDurable has a cluster change some objects at once, and measures until the hub has acknowledged
// them all: through the collector's outbox, NATS and the ledger. The cluster is in shadow mode, so nothing is served.
func BenchmarkDurable(b *testing.B) {
	for _, n := range []int{1, 10, 1_000} {
		b.Run(fmt.Sprintf("objects=%d", n), func(b *testing.B) {
			m := startHome(b).invite(1)[0]
			sure(0, m.join())
			m.share = collector.Share{PerMinute: 1 << 40, Burst: collector.DefaultShare().Burst, InFlight: 1 << 40}
			version := 0
			objects := func() (out []*collector.Object) {
				version++
				for i := range n {
					out = append(out, m.mapping(i, version))
				}
				return out
			}
			m.collect("first", "a", objects())
			m.listed(n)
			trims := make(chan uint64, 1<<16)
			sure(natsbus.SubscribeControl(m.connect().Conn, m.name, func(c natsbus.Control) {
				if c.Trim != nil {
					trims <- c.Trim.N
				}
			}, nil))
			first := <-trims
			acknowledged := first
			for b.Loop() {
				b.StopTimer()
				u := collector.Update{Put: objects()}
				b.StartTimer()
				m.updates <- u
				for want := acknowledged + uint64(n); acknowledged < want; {
					acknowledged = <-trims
				}
			}
			b.ReportMetric(float64(acknowledged-first)/b.Elapsed().Seconds(), "events/s")
		})
	}
}
