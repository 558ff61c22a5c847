package e2e_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// BenchmarkBulk has one namespace add 10,000 Mappings in one file, while another changes a Mapping again and
// again. It prints how long each change took to be served, and the processor time of serve meanwhile.
func BenchmarkBulk(b *testing.B) {
	mappings := make([]string, 10_000)
	for i := range mappings {
		mappings[i] = Mapping(fmt.Sprint("m", i), fmt.Sprintf("h%d.example.com", i), "/", "web.default:8080")
	}
	bulk := strings.ReplaceAll(Documents(mappings...), "namespace: default", "namespace: bulk")
	for b.Loop() {
		s := newSystem(b, "east")
		cert, key, _ := s.roots.Issue(b, "web.example.com", time.Hour)
		s.Write("east", "base.yaml", Documents(Listeners(), TLSSecret("any", cert, key), Host("any", "*", "any"), Service("web", s.Backend("web"))))
		s.Start()
		s.Ready()
		var times []string
		for i := range 20 {
			began, used := time.Now(), s.gauge("process_cpu_seconds_total")
			if i == 2 {
				s.Write("east", "bulk.yaml", bulk)
			}
			path := fmt.Sprintf("/%d/", i)
			s.Write("east", "web.yaml", Mapping("web", "web.example.com", path, "web:8080"))
			s.Served(Route{Name: "web", Host: "web.example.com", Path: path, Expect: []string{"web"}})
			times = append(times, fmt.Sprintf("%.2f (%.2f)", time.Since(began).Seconds(), s.gauge("process_cpu_seconds_total")-used))
		}
		b.Logf("seconds before: %s; from then on: %s", times[1], times[2:])
	}
}
