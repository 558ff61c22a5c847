package natsbus_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// BenchmarkChainedAgainstStream appends a full batch to the ledger, synced, which
// was prepared as the follower does while the one before is synced, and in turns publishes single events to the synced stream, each waited for.
// "ratio" is events a second of the one over those of the other.
func BenchmarkChainedAgainstStream(b *testing.B) {
	const singles = 50
	p, h, east := start(b, b.TempDir()), ledgertest.NewHub(), ledgertest.NewCollector("east")
	s, stream := storeAt(b, filepath.Join(b.TempDir(), "a.db")), &ledgertest.Stream{Incarnation: "one"}
	ledgertest.MustAppend(b, s, stream.Next(append(ledgertest.Opening(h, "one", "east"), east.Begin())...)...)
	p.begin(b, ledgertest.NewHub(), "east")
	var product, floor time.Duration
	n := 0
	for b.Loop() {
		ms := make([]ledger.Incoming, ledger.MaxAppend)
		for i := range ms {
			n++
			ms[i] = put1KiB(east, n)
		}
		singly := make([]natsbus.Message, singles)
		for i := range singly {
			singly[i] = message(ms[i])
		}
		ms = stream.Next(ms...)
		for i, keys := 0, s.Admission(); i < len(ms); i++ {
			ms[i].Prepare(keys)
		}
		begin := time.Now()
		ledgertest.MustAppend(b, s, ms...)
		product += time.Since(begin)
		begin = time.Now()
		for i := range singly {
			if _, err := p.pub.PublishBatch(b.Context(), singly[i:i+1]); err != nil {
				b.Fatal(err)
			}
		}
		floor += time.Since(begin)
	}
	chained := float64(b.N*ledger.MaxAppend) / product.Seconds()
	single := float64(b.N*singles) / floor.Seconds()
	b.ReportMetric(chained, "events/s")
	b.ReportMetric(single, "published/s")
	b.ReportMetric(chained/single, "ratio")
}
