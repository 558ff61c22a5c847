package e2e_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/xds/edge"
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

// TestStatisticsShowTrouble provokes harm that no route counts, and reads the statistics of the Envoy as its edge does.
func TestStatisticsShowTrouble(t *testing.T) {
	t.Parallel()
	s, _, _, _ := startSecured(t)
	backend := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hangs" {
			<-r.Context().Done()
		}
	}))
	t.Cleanup(backend.Close)
	const host = "harm.example.com"
	s.Write("east", "harm.yaml", Documents(Host("harm", host, ""),
		Mapping("up", host, "/up/", backend.Listener.Addr().String()), Mapping("down", host, "/down/", s.IP(99)+":8080")))
	s.Served(Route{Host: host, Path: "/up/"})
	get := func(path string) func() { return func() { s.Get(Route{Host: host, Path: path}) } }
	for _, c := range []struct {
		name    string
		provoke func()
		seen    func(traffic.Counts) bool
	}{
		{"requests that hang", func() {
			conn, err := net.Dial("tcp", s.address(false))
			must(t, err)
			t.Cleanup(func() { conn.Close() })
			fmt.Fprintf(conn, "GET /up/hangs HTTP/1.1\r\nHost: %s\r\n\r\n", host)
		}, func(t traffic.Counts) bool { return t.Open > 0 }},
		{"a broken handshake", func() {
			conn, err := tls.Dial("tcp", s.address(true), &tls.Config{ServerName: "a.example.com"}) // it does not trust the certificate
			if err == nil {
				t.Error("the handshake succeeded", conn.Close())
			}
		}, func(t traffic.Counts) bool { return t.TLSFailures > 0 }},
	} {
		sampler := edge.NewSampler(s.Admin())
		_, err := sampler.Next(t.Context())
		must(t, err)
		var total traffic.Counts
		s.Eventually("the statistics show "+c.name, func() error {
			c.provoke()
			sample, err := sampler.Next(t.Context())
			total = total.Plus(sample.Whole)
			if err == nil && !c.seen(total) {
				err = fmt.Errorf("%+v", total)
			}
			return err
		})
	}
	s.Eventually("explain has the endpoints of an upstream, and says why they fail", func() error {
		get("/down/")()
		client, err := s.Client()
		must(t, err)
		for path, want := range map[string]string{"/up/": "healthy", "/down/": "unreachable"} {
			request, err := explain.NewRequest("", host+path, nil)
			must(t, err)
			e, err := client.Explain(t.Context(), httpapi.ExplainCommand{Request: request})
			must(t, err)
			if len(e.Destinations) != 1 || len(e.Destinations[0].Health) != 1 || e.Destinations[0].Health[0].Health != want {
				return fmt.Errorf("%s: %+v", path, e)
			}
			if strings.Contains(e.Sentence, "503") != (want == "unreachable") {
				return errors.New(e.Sentence)
			}
		}
		return nil
	})
	s.Eventually("the metrics and the API have the answers by namespace and by route", func() error {
		get("/down/")()
		resp, err := http.Get("http://" + s.IP(2) + ":19001/metrics")
		must(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		must(t, err)
		if !regexp.MustCompile(`chancery_edge_requests_total\{result="server_error",route="[^"]+",route_namespace="default",rule=""\} [1-9]`).Match(text) {
			return errors.New("no metric has the server errors")
		}
		var page httpapi.Traffic
		client, err := s.Client()
		must(t, err)
		must(t, client.Get(t.Context(), "/v1/traffic", url.Values{"q": {"east/default/down"}, "limit": {"1"}}, &page))
		if len(page.Items) != 1 || page.Items[0].Route != "east/default/down" || page.Items[0].ServerErrors != page.Items[0].Requests {
			return fmt.Errorf("%+v", page)
		}
		return nil
	})
	s.serving(99, nil, func(http.ResponseWriter, *http.Request) {})
	s.prints("explain "+host+"/down/", "8080 healthy") // although no request has shown that to Envoy
}
