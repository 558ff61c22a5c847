package collector

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-dev/chancery/ledger"
)

// Metrics are the metrics of collectors, by cluster. All collectors of a process share one value.
type Metrics struct {
	events   *prometheus.CounterVec // by cluster
	failures *prometheus.CounterVec // by cluster and what failed
	bytes    *prometheus.GaugeVec
	limit    *prometheus.GaugeVec
	epoch    *prometheus.GaugeVec
	idle     *prometheus.GaugeVec
	sent     *prometheus.CounterVec

	skipped   *prometheus.CounterVec
	throttled *prometheus.GaugeVec
	backlog   *prometheus.GaugeVec
}

// NewMetrics returns new metrics. It registers them with reg, unless reg is nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	cluster := []string{"cluster"}
	gauge := func(name, help string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "chancery_collector_" + name, Help: help}, cluster)
	}
	m := &Metrics{
		events: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "chancery_collector_events_total", Help: "Events created and stored in the outbox.",
		}, cluster),
		sent: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "chancery_collector_published_total", Help: "Events published, repeats included.",
		}, cluster),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "chancery_collector_failures_total", Help: "Failed attempts, by operation.",
		}, []string{"cluster", "what"}),
		bytes: gauge("outbox_bytes", "Bytes of events in the outbox that the hub has not yet committed."),
		limit: gauge("outbox_limit_bytes", "Capacity of the outbox in bytes."),
		epoch: gauge("epoch", "Epoch of the collector."),
		idle:  gauge("idle", "1 if all changes in the cluster have been reported."),
		skipped: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "chancery_collector_skipped_versions_total", Help: "Versions of objects that were replaced before they were recorded.",
		}, cluster),
		throttled: gauge("throttled_namespaces", "Namespaces that are over their share, so that their changes wait."),
		backlog:   gauge("waiting_objects", "Objects whose changes wait for a share, or for room in the outbox."),
	}
	if reg != nil {
		reg.MustRegister(m.events, m.sent, m.failures, m.bytes, m.limit, m.epoch, m.idle, m.skipped, m.throttled, m.backlog)
	}
	return m
}

func (m *Metrics) persisted(cluster ledger.ClusterName, b Batch) {
	m.events.WithLabelValues(string(cluster)).Add(float64(len(b.Append)))
}

func (m *Metrics) state(cluster ledger.ClusterName, core *Core, used, limit int64) {
	c := string(cluster)
	epoch, _ := core.Epoch()
	idle := 0.0
	if core.Idle() {
		idle = 1
	}
	m.bytes.WithLabelValues(c).Set(float64(used))
	m.limit.WithLabelValues(c).Set(float64(limit))
	m.epoch.WithLabelValues(c).Set(float64(epoch))
	m.idle.WithLabelValues(c).Set(idle)
	m.throttled.WithLabelValues(c).Set(float64(len(core.Throttled())))
	m.backlog.WithLabelValues(c).Set(float64(core.Backlog()))
}
