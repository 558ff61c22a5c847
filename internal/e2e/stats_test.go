package e2e_test

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"testing"
)

// TestProbesAreNotCounted compares the requests in /envoy with the answers to users.
func TestProbesAreNotCounted(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	s.Write("east", "all.yaml", Documents(Listeners(), Host("any", "'*'", ""), Service("web", s.Backend("web")), Mapping("web", "'*'", "/", "web:8080")))
	s.Start()
	web := Route{Name: "web", Host: "any.example.com", Path: "/"}
	s.Served(web)
	s.Eventually("only the requests of users are counted", func() error {
		must(t, s.Get(web).Err)
		resp, err := http.Get("http://" + s.IP(2) + ":19001/envoy")
		must(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		must(t, err)
		sum := map[string]int{}
		for _, m := range regexp.MustCompile(`envoy_http_(downstream_rq_\w+|tracing_\w+)\{.*"ingress_.*\} (\d+)`).FindAllStringSubmatch(string(text), -1) {
			n, err := strconv.Atoi(m[2])
			must(t, err)
			sum[m[1]] += n
		}
		if all, answered, probes := sum["downstream_rq_total"], sum["downstream_rq_completed"], sum["tracing_health_check"]; all != answered || probes == 0 {
			return fmt.Errorf("%d requests, %d answers to users, %d probes", all, answered, probes)
		}
		return nil
	})
}
