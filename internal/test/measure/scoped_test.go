package measure_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"sigs.k8s.io/yaml"
)

// BenchmarkGrowth changes one cleartext host of 3,000 in two installs, in turns. One has just grown
// from a single host, and the first revision of the other had them all. It fails if a change takes more
// than 1.5 times as long after growth.
func BenchmarkGrowth(b *testing.B) {
	const hosts = 3_000
	b.Run("dir", func(b *testing.B) {
		compareGrowth(b, hosts, func() (source, func([]map[string]any)) {
			s := newDirSource(b)
			return s, func(all []map[string]any) { s.create(b, all) }
		})
	})
	b.Run("kube", func(b *testing.B) {
		compareGrowth(b, hosts, func() (source, func([]map[string]any)) {
			c := startCluster(b)
			return c, func(all []map[string]any) { c.create(b, all) }
		})
	})
}

// compareGrowth measures two installs on clusters from newCluster, which also returns the function
// that creates objects there.
func compareGrowth(b *testing.B, hosts int, newCluster func() (source, func([]map[string]any))) {
	start := func(grows bool) *product {
		e, port := newEstate(b, hosts, false), freePort(b)
		e.literal = true
		all := objects(b, func(dir string) { e.write(b, dir, port) })
		first := []string{"all", fmt.Sprintf("h%05d", e.changing()), fmt.Sprintf("m%05d", e.changing())}
		isFirst := func(o map[string]any) bool { return !grows || slices.Contains(first, nameOf(o)) }
		s, create := newCluster()
		create(slices.DeleteFunc(slices.Clone(all), func(o map[string]any) bool { return !isFirst(o) }))
		p := startProduct(b, e, s, port, "--no-status")
		create(slices.DeleteFunc(all, isFirst))
		for i := 0; i < hosts; i += 100 {
			p.awaitHost(b, i+99)
		}
		return p
	}
	sides := []struct {
		name string
		*product
		took []time.Duration
		cpu  time.Duration
	}{{name: "first", product: start(false)}, {name: "grown", product: start(true)}}
	round := func() {
		for i := range sides {
			nap(quiet)
			sides[i].took = append(sides[i].took, sides[i].next(b))
		}
	}
	for range warmUp {
		round()
	}
	for i := range sides {
		sides[i].took, sides[i].cpu = nil, sides[i].processorTime(b)
	}
	for b.Loop() {
		round()
	}
	for len(sides[0].took) < 40 {
		round()
	}
	b.ReportMetric(0, "ns/op") // a round of both
	for _, s := range sides {
		b.ReportMetric(ms(s.took, 50), s.name+"-p50-ms")
		b.ReportMetric(float64((s.processorTime(b)-s.cpu).Milliseconds())/float64(len(s.took)), s.name+"-cpu-ms")
	}
	ratio := ms(sides[1].took, 50) / ms(sides[0].took, 50)
	b.ReportMetric(ratio, "grown/first")
	if ratio > 1.5 {
		b.Errorf("a change takes %.1f times as long after growth, want at most 1.5", ratio)
	}
}

func nameOf(object map[string]any) string {
	return object["metadata"].(map[string]any)["name"].(string)
}

// create adds objects to the directory, in files of 200. The Mapping that changes has its own file.
func (s dirSource) create(tb testing.TB, all []map[string]any) {
	tb.Helper()
	for objects := range slices.Chunk(all, 200) {
		var text []byte
		for _, o := range objects {
			document := sure(yaml.Marshal(o))
			if _, changing := changeOf(sure(json.Marshal(o))); changing {
				s.apply(tb, document)
				continue
			}
			text = append(append(text, "---\n"...), document...)
		}
		name := fmt.Sprintf("%s-%s.yaml", objects[0]["kind"], nameOf(objects[0]))
		put(tb, filepath.Join(s.path, "."+name), text)
		if err := os.Rename(filepath.Join(s.path, "."+name), filepath.Join(s.path, name)); err != nil {
			tb.Fatal(err)
		}
	}
}

// awaitHost waits until the nth Host is served.
func (p *product) awaitHost(tb testing.TB, n int) {
	tb.Helper()
	probe := *p.poller
	probe.request = fmt.Appendf(nil, "GET /ambassador/v0/check_alive HTTP/1.1\r\nHost: %s\r\n\r\n", p.e.hostOf(n))
	for deadline := time.Now().Add(patience); ; nap(quiet) {
		_, err := probe.ask()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			tb.Fatalf("%s is not served: %v", p.e.hostOf(n), err)
		}
	}
}

// processorTime returns what the product and its Envoys have used so far.
func (p *product) processorTime(tb testing.TB) (used time.Duration) {
	tb.Helper()
	const tick, userField, systemField = 10 * time.Millisecond, 11, 12 // of /proc/PID/stat, after the name
	pid := p.cmd.Process.Pid
	for _, pid := range append(children(tb, pid, "envoy"), pid) {
		stat := sure(os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)))
		fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
		for _, field := range []int{userField, systemField} {
			used += tick * time.Duration(sure(strconv.Atoi(string(fields[field]))))
		}
	}
	return used
}

// BenchmarkShardedRequest measures how long a request takes that an Envoy answers itself, without scopes
// and with them, in turns.
func BenchmarkShardedRequest(b *testing.B) {
	type side struct {
		*poller
		name string
		took []time.Duration
	}
	var sides []*side
	for _, name := range []string{"plain", "scoped"} {
		port := freePort(b)
		serveHost(b, 10, port, "127.0.0.1:9", name == "scoped")
		s := &side{poller: awaitListener(b, port), name: name}
		s.request = []byte("GET /redirected/00001/ HTTP/1.1\r\nHost: shop-0001.example.com\r\n\r\n")
		sides = append(sides, s)
	}
	round := func() {
		for _, s := range sides {
			start := time.Now()
			if got := s.response(b).StatusCode; got != http.StatusFound {
				b.Fatalf("status %d from the %s listener", got, s.name)
			}
			s.took = append(s.took, time.Since(start))
		}
	}
	for range 500 {
		round()
	}
	for _, s := range sides {
		s.took = nil
	}
	for b.Loop() {
		round()
	}
	for len(sides[0].took) < requests {
		round()
	}
	b.ReportMetric(0, "ns/op") // a round of all of them
	for _, s := range sides {
		b.ReportMetric(1000*ms(s.took, 50), s.name+"-p50-µs")
	}
}
