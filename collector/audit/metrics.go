package audit

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-dev/chancery/ledger"
)

// Metrics are the metrics of a webhook.
type Metrics struct {
	reviews  *prometheus.CounterVec // by cluster and outcome
	failures *prometheus.CounterVec // by cluster
}

// NewMetrics returns metrics for a webhook and its book. It registers them with reg, unless reg is
// nil.
func NewMetrics(reg prometheus.Registerer, book *Book) *Metrics {
	m := &Metrics{
		reviews: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "chancery_collector_webhook_reviews_total", Help: "Requests to the webhook, by outcome.",
		}, []string{"cluster", "outcome"}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "chancery_collector_webhook_unshared_total", Help: "Notes that did not reach the cluster's other collectors in time.",
		}, []string{"cluster"}),
	}
	if reg != nil {
		reg.MustRegister(m.reviews, m.failures, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "chancery_collector_webhook_notes", Help: "Notes of who requested which change; at most 8192.",
		}, func() float64 { return float64(book.Len()) }))
	}
	return m
}

func (m *Metrics) review(cluster ledger.ClusterName, outcome string) {
	m.reviews.WithLabelValues(string(cluster), outcome).Inc()
}

func (m *Metrics) unshared(cluster ledger.ClusterName) {
	m.failures.WithLabelValues(string(cluster)).Inc()
}
