package status

import (
	"errors"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/chancery-dev/chancery/ledger"
)

// Metrics are the metrics of writers, by cluster. All writers of a process share one value.
type Metrics struct {
	requests *prometheus.CounterVec
	backlog  *prometheus.GaugeVec
	findings *prometheus.GaugeVec
	dropped  *prometheus.CounterVec
}

// NewMetrics returns new metrics. It registers them with reg, unless reg is nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	cluster := []string{"cluster"}
	m := &Metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "chancery_status_requests_total", Help: "Requests to the API server to write status, by request and response.",
		}, []string{"cluster", "verb", "resource", "code"}),
		backlog: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "chancery_status_backlog", Help: "Objects whose status may be out of date.",
		}, cluster),
		findings: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "chancery_status_findings", Help: "Problems that prevent status from being written, such as missing permissions.",
		}, cluster),
		dropped: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "chancery_status_events_dropped_total", Help: "Events that were not written, because there were too many.",
		}, cluster),
	}
	if reg != nil {
		reg.MustRegister(m.requests, m.backlog, m.findings, m.dropped)
	}
	return m
}

// meter counts for one cluster.
type meter struct {
	m       *Metrics
	cluster string
}

func newMeter(m *Metrics, c ledger.ClusterName) meter {
	if m == nil {
		m = NewMetrics(nil)
	}
	return meter{m, string(c)}
}

func (m meter) request(verb, resource string, err error) {
	code := "200"
	if err != nil {
		code = "none"
		if s := apierrors.APIStatus(nil); errors.As(err, &s) && s.Status().Code != 0 {
			code = strconv.Itoa(int(s.Status().Code))
		}
	}
	m.m.requests.WithLabelValues(m.cluster, verb, resource, code).Inc()
}

func (m meter) backlog(n int)  { m.m.backlog.WithLabelValues(m.cluster).Set(float64(n)) }
func (m meter) findings(n int) { m.m.findings.WithLabelValues(m.cluster).Set(float64(n)) }
func (m meter) dropped()       { m.m.dropped.WithLabelValues(m.cluster).Inc() }
