package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// BenchmarkRestart measures the time from kill -9 of serve until a change that was made at that moment
// is served. CHANCERY_COMPARE lists other programs, separated by colons, which are measured in turns with
// this one.
func BenchmarkRestart(b *testing.B) {
	programs := append([]string{""}, filepath.SplitList(os.Getenv("CHANCERY_COMPARE"))...)
	version := 0
	change := func(s *System) Route {
		version++
		path := fmt.Sprintf("/%d/", version)
		s.Write("east", "web.yaml", Mapping("web", "web.example.com", path, "web:8080"))
		return Route{Name: "web", Host: "web.example.com", Path: path, Expect: []string{"web"}}
	}
	var systems []*System
	for _, program := range programs {
		s := newSystem(b, "east")
		s.Binary = program
		s.Write("east", "base.yaml", Documents(Listeners(), Host("web", "web.example.com", ""), Service("web", s.Backend("web"))))
		s.Start()
		for range 100 { // for a ledger that is not empty
			s.Served(change(s))
		}
		systems = append(systems, s)
	}
	took, usual := make([][]time.Duration, len(systems)), make([][]time.Duration, len(systems))
	for b.Loop() {
		for i, s := range systems {
			began := time.Now()
			s.Kill()
			r := change(s)
			s.Start()
			s.Served(r)
			took[i] = append(took[i], time.Since(began).Round(time.Millisecond))
			for range 5 {
				began = time.Now()
				s.Served(change(s))
				usual[i] = append(usual[i], time.Since(began).Round(time.Millisecond))
			}
		}
	}
	for i, s := range systems {
		slices.Sort(took[i])
		b.Logf("%s: median %s of %s", s.program(), took[i][len(took[i])/2], took[i])
		slices.Sort(usual[i])
		b.Logf("without a crash %s; resident %.0f MB", usual[i][len(usual[i])/2], s.gauge("process_resident_memory_bytes")/1e6)
	}
	b.ReportMetric(took[0][len(took[0])/2].Seconds(), "median-s")
}
