package kube

import (
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics count the requests to API servers, by cluster and resource. All clients of a process
// share one value.
type Metrics struct {
	requests *prometheus.CounterVec // by verb and code
	bytes    *prometheus.CounterVec // by verb
	lists    *prometheus.CounterVec // by how
	broken   *prometheus.CounterVec // by why
	unsynced *prometheus.GaugeVec
}

// NewMetrics returns new metrics. It registers them with reg, unless reg is nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: "chancery_kube_" + name, Help: help},
			append([]string{"cluster", "resource"}, labels...))
	}
	m := &Metrics{
		requests: counter("requests_total", "Requests to the API server; code is error if there was no response.", "verb", "code"),
		bytes:    counter("received_bytes_total", "Bytes of the API server's responses, after decompression.", "verb"),
		lists:    counter("lists_total", "Complete lists, by method: stream (a watch with the initial objects) or pages.", "how"),
		broken:   counter("watches_broken_total", "Watches and lists that ended other than by their timeout, by reason.", "why"),
		unsynced: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "chancery_kube_unsynced", Help: "Followers of the resource that are not up to date now.",
		}, []string{"cluster", "resource"}),
	}
	if reg != nil {
		reg.MustRegister(m.requests, m.bytes, m.lists, m.broken, m.unsynced)
	}
	return m
}

// meter is one cluster's part of the metrics. Its methods do nothing without metrics.
type meter struct {
	*Metrics
	cluster string
}

func (m meter) list(resource, how string) {
	if m.Metrics != nil {
		m.lists.WithLabelValues(m.cluster, resource, how).Inc()
	}
}

func (m meter) broke(resource, why string) {
	if m.Metrics != nil {
		m.broken.WithLabelValues(m.cluster, resource, why).Inc()
	}
}

func (m meter) unsync(resource string, by float64) {
	if m.Metrics != nil {
		m.unsynced.WithLabelValues(m.cluster, resource).Add(by)
	}
}

// count wraps a transport so that its requests and the bytes of their answers are counted.
func (m meter) count(next http.RoundTripper) http.RoundTripper {
	return roundTripper(func(r *http.Request) (*http.Response, error) {
		resource, verb := requestOf(r)
		resp, err := next.RoundTrip(r)
		code := "error"
		if err == nil {
			code = strconv.Itoa(resp.StatusCode)
			resp.Body = &countedBody{resp.Body, m.bytes.WithLabelValues(m.cluster, resource, verb)}
		}
		m.requests.WithLabelValues(m.cluster, resource, verb, code).Inc()
		return resp, err
	})
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

type countedBody struct {
	io.ReadCloser
	total prometheus.Counter
}

func (b *countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.total.Add(float64(n))
	return n, err
}

// requestOf returns what a request is for, "mappings.getambassador.io", and what it does: a method in lower case,
// or list or watch. The resources are those that the program asks for, so the number of labels is bounded.
func requestOf(r *http.Request) (resource, verb string) {
	parts := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	group := ""
	switch {
	case len(parts) >= 3 && parts[0] == "api":
		parts = parts[2:]
	case len(parts) >= 4 && parts[0] == "apis":
		group, parts = parts[1], parts[3:]
	default:
		return "other", strings.ToLower(r.Method)
	}
	if len(parts) >= 3 && parts[0] == "namespaces" {
		parts = parts[2:]
	}
	resource = qualified(group, parts[0])
	verb = strings.ToLower(r.Method)
	switch {
	case verb != "get" || len(parts) > 1:
	case r.URL.Query().Get("watch") != "":
		verb = "watch"
	default:
		verb = "list"
	}
	return resource, verb
}

func qualified(group, resource string) string {
	if group == "" {
		return resource
	}
	return resource + "." + group
}
