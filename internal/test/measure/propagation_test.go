package measure_test

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"
)

// rounds are at least how many changes each side makes in one run of the
// benchmark, after warmUp of them.
const (
	rounds = 40
	warmUp = 5
)

// quiet is how long the machine is left alone before each change, so that what
// follows one (proofs, results, trimming) is not counted with the next.
const quiet = 60 * time.Millisecond

// BenchmarkPropagation changes a Mapping's service and measures from the rename
// of its file to the first request that the other upstream answers; and, in
// turns with it, the floor: the same durable writes and the push of bytes that
// were compiled before. In cleartext one host's change rewrites the route table
// of its listener, and most of both is Envoy's.
func BenchmarkPropagation(b *testing.B) {
	sizes(b, func(b *testing.B, n int, tls bool) {
		e := newEstate(b, n, tls)
		s, port := newDirSource(b), freePort(b)
		e.write(b, s.path, port)
		p := startProduct(b, e, s, port)
		propagate(b, p, startFloor(b, e, func(testing.TB, []byte) time.Time { return time.Now() }))
	})
}

// BenchmarkPropagationKube updates the Mapping on a real API server instead, by
// client-go, and measures from the API server's answer to that. The watch event
// may have come before the answer. The floor updates a resource of the same
// shape, which nobody watches, and goes on from the answer as well. What the
// product writes back into the cluster for the many Mappings at first is waited for.
func BenchmarkPropagationKube(b *testing.B) {
	sizes(b, func(b *testing.B, n int, tls bool) {
		e := newEstate(b, n, tls)
		e.literal = true
		c, port := startCluster(b), freePort(b)
		c.create(b, objects(b, func(dir string) { e.write(b, dir, port) }))
		twin := c.twin(b, e.manifest(0))
		p := startProduct(b, e, c, port)
		p.settle(b)
		f := startFloor(b, e, twin)
		propagate(b, p, f)
		b.ReportMetric(ms(c.took, 50), "api-write-ms")
	})
}

// BenchmarkAgainst makes the change of BenchmarkPropagation with this program and with the one that CHANCERY_COMPARE names,
// in turns. It reports the times and the memory of both, without their Envoys. Against itself, it shows the noise.
func BenchmarkAgainst(b *testing.B) {
	other := cmp.Or(os.Getenv("CHANCERY_COMPARE"), binary(b))
	sizes(b, func(b *testing.B, n int, tls bool) {
		start := func(program string) *product {
			b.Setenv(binaryVariable, program)
			e, s, port := newEstate(b, n, tls), newDirSource(b), freePort(b)
			e.write(b, s.path, port)
			return startProduct(b, e, s, port)
		}
		names, products := []string{"this", "other"}, []*product{start(binary(b)), start(other)}
		took, anonymous := make([][]time.Duration, 2), make([][]float64, 2)
		for round := range warmUp + 5*rounds {
			for turn := range products {
				i := (turn + round) % 2
				nap(quiet)
				took[i] = append(took[i], products[i].next(b))
				anonymous[i] = append(anonymous[i], memoryOf(b, products[i].cmd.Process.Pid).anonymous)
			}
		}
		b.ReportMetric(0, "ns/op")
		for i, name := range names {
			slices.Sort(anonymous[i])
			b.ReportMetric(ms(took[i][warmUp:], 50), name+"-p50-ms")
			b.ReportMetric(anonymous[i][len(anonymous[i])/2]/(1<<20), name+"-anonymous-MiB")
		}
	})
}

func sizes(b *testing.B, run func(b *testing.B, n int, tls bool)) {
	for _, tls := range []bool{true, false} {
		for _, n := range []int{10, 1_000, 10_000} {
			kind := "cleartext"
			if tls {
				kind = "tls"
			}
			b.Run(fmt.Sprintf("%s/%d", kind, n), func(b *testing.B) { run(b, n, tls) })
		}
	}
}

func propagate(b *testing.B, p *product, f *floor) {
	var product, least []time.Duration
	round := func() {
		first, second := func() { product = append(product, p.next(b)) }, func() { least = append(least, f.next(b)) }
		if len(product)%2 == 1 {
			first, second = second, first
		}
		nap(quiet)
		first()
		nap(quiet)
		second()
	}
	for range warmUp {
		round()
	}
	product, least, f.writes, f.pushes = nil, nil, nil, nil
	begin := p.change + 1
	for b.Loop() {
		round()
	}
	for len(product) < rounds {
		round()
	}
	b.ReportMetric(0, "ns/op") // a round, pauses included: it says nothing
	for name, d := range map[string][]time.Duration{"product": product, "floor": least} {
		b.ReportMetric(ms(d, 50), name+"-p50-ms")
		b.ReportMetric(ms(d, 99), name+"-p99-ms")
	}
	b.ReportMetric(ms(product, 50)/ms(least, 50), "product/floor")
	b.ReportMetric(ms(f.writes, 50), "floor-writes-ms")
	b.ReportMetric(ms(f.pushes, 50), "floor-push-ms")
	took := p.breakdown(b, begin)
	for _, s := range stages {
		b.ReportMetric(ms(took[s], 50), "to-"+s+"-ms")
	}
}

// ms returns a percentile in milliseconds, 0 of nothing.
func ms(d []time.Duration, percent int) float64 {
	if len(d) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(d))
	return float64(sorted[(len(sorted)-1)*percent/100]) / 1e6
}
