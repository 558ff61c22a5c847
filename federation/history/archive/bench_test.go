package archive_test

import (
	"testing"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/history/archive"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
)

// BenchmarkOpen rebuilds the newest moment of a ledger of 50,000 events, from
// the beginning and from a checkpoint 100 events before it.
func BenchmarkOpen(b *testing.B) {
	memory := ledger.NewMemory(ledgertest.Public("hub"))
	ledgertest.MustAppend(b, memory, ledgertest.Story(50_000)...)
	r := &record{memory: memory, updated: make(chan struct{})}
	a, err := archive.Open(archive.Options{Dir: b.TempDir(), Ledger: r, Hub: ledgertest.Public("hub"), Key: ledgertest.Key("hub")})
	if err != nil {
		b.Fatal(err)
	}
	if err := a.Make(r.Size() - 100); err != nil {
		b.Fatal(err)
	}
	for _, way := range []struct {
		name string
		base history.Base
	}{{"beginning", nil}, {"checkpoint", a.Base}} {
		b.Run(way.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := history.Open(r, federation.DefaultFleet, history.Point{Position: r.Size()}, way.base); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
