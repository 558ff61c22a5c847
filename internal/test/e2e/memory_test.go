package e2e_test

import (
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"testing"
)

// BenchmarkEdits prints the memory of serve during many edits of 25 Mappings, all of them in each revision.
// The heap is the smallest of many samples, so that it has little garbage.
func BenchmarkEdits(b *testing.B) {
	s := newSystem(b, "east")
	s.Write("east", "base.yaml", Documents(Listeners(), Host("web", "web.example.com", ""), Service("web", s.Backend("web"))))
	s.Flags = []string{"--namespace-share", "1024"} // every edit is to be recorded
	s.Start()
	s.Ready()
	mappings, heap := make([]string, 25), math.Inf(1)
	for b.Loop() {
		for edit := 1; edit <= Count(10_000, 100_000); edit++ {
			i, path := edit%len(mappings), fmt.Sprintf("/%d/", edit)
			mappings[i] = Mapping(fmt.Sprint("web-", i), "web.example.com", path, "web:8080")
			if i == 0 {
				s.Write("east", "web.yaml", Documents(mappings...))
				s.Served(Route{Name: "web", Host: "web.example.com", Path: path, Expect: []string{"web"}})
			}
			if edit%10_000 > 7000 && i == 0 {
				heap = min(heap, s.gauge("go_memstats_heap_alloc_bytes"))
			}
			if edit%10_000 == 0 {
				b.Logf("%d edits: heap %.0f MB, resident %.0f MB", edit, heap/1e6, s.gauge("process_resident_memory_bytes")/1e6)
				heap = math.Inf(1)
			}
		}
	}
}

// gauge returns the value of a metric without labels.
func (s *System) gauge(name string) (value float64) {
	s.TB.Helper()
	res, err := (&http.Client{Timeout: Patience}).Get("http://" + s.IP(2) + ":19001/metrics")
	must(s.TB, err)
	defer func() { _ = res.Body.Close() }() // it was only read
	text, err := io.ReadAll(res.Body)
	must(s.TB, err)
	_, rest, _ := strings.Cut(string(text), "\n"+name+" ")
	if _, err := fmt.Sscan(rest, &value); err != nil {
		s.TB.Fatalf("metric %s: %v", name, err)
	}
	return value
}
