package replica

import "github.com/prometheus/client_golang/prometheus"

// Metrics are the metrics of a replica. A nil *Metrics is valid and does nothing.
type Metrics struct {
	size, acknowledged prometheus.Gauge
	others             *prometheus.GaugeVec
	diverged           prometheus.Gauge
	refills            *prometheus.CounterVec
	leading            prometheus.Gauge
}

// NewMetrics registers the metrics of a replica.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	m := &Metrics{
		size:         prometheus.NewGauge(prometheus.GaugeOpts{Name: "chancery_ledger_records", Help: "Records in this replica's ledger."}),
		acknowledged: prometheus.NewGauge(prometheus.GaugeOpts{Name: "chancery_ledger_acknowledged_records", Help: "Records of this replica's ledger that a majority of the replicas holds."}),
		others: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "chancery_ledger_replica_records", Help: "Records in the ledgers of the replicas, as they report.",
		}, []string{"replica"}),
		diverged: prometheus.NewGauge(prometheus.GaugeOpts{Name: "chancery_ledger_diverged_pairs", Help: "Pairs of replicas whose ledgers have different roots at one size. Anything but 0 needs attention."}),
		refills: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "chancery_ledger_refills_total", Help: "How often this replica fetched records from another, by outcome.",
		}, []string{"outcome"}),
		leading: prometheus.NewGauge(prometheus.GaugeOpts{Name: "chancery_hub_leading", Help: "1 on the replica that should decide."}),
	}
	reg.MustRegister(m.size, m.acknowledged, m.others, m.diverged, m.refills, m.leading)
	return m
}

func (m *Metrics) observe(s Status) {
	if m == nil {
		return
	}
	m.acknowledged.Set(float64(s.Acknowledged))
	m.diverged.Set(float64(len(s.Diverged)))
	for _, r := range s.Replicas {
		if !r.Heard {
			continue
		}
		m.others.WithLabelValues(r.Replica).Set(float64(r.Size))
		if r.Own {
			m.size.Set(float64(r.Size))
		}
	}
	if s.Leading {
		m.leading.Set(1)
	} else {
		m.leading.Set(0)
	}
}

func (m *Metrics) refilled(err error) {
	switch {
	case m == nil:
	case err != nil:
		m.refills.WithLabelValues("error").Inc()
	default:
		m.refills.WithLabelValues("ok").Inc()
	}
}
