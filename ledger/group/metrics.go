package group

import "github.com/prometheus/client_golang/prometheus"

var (
	recordsDesc   = prometheus.NewDesc("chancery_ledger_records", "Records in this replica's ledger.", nil, nil)
	replicasDesc  = prometheus.NewDesc("chancery_ledger_replica_records", "Records in the ledgers of the replicas that answer.", []string{"replica"}, nil)
	leadingDesc   = prometheus.NewDesc("chancery_hub_leading", "1 on the replica that leads.", nil, nil)
	hasLeaderDesc = prometheus.NewDesc("chancery_hub_has_leader", "1 while this replica knows a leader. Nothing is recorded without one.", nil, nil)
	votersDesc    = prometheus.NewDesc("chancery_hub_voters", "Replicas with a vote. A record needs a majority of them.", nil, nil)
	termDesc      = prometheus.NewDesc("chancery_hub_raft_term", "Term of Raft. It rises with each election.", nil, nil)
)

// Describe implements prometheus.Collector.
func (m *Member) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(m, out) }

// Collect implements prometheus.Collector.
func (m *Member) Collect(out chan<- prometheus.Metric) {
	gauge := func(desc *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
	}
	number := map[bool]float64{true: 1}
	s := m.Status()
	gauge(recordsDesc, float64(m.cfg.Store.Size()))
	gauge(leadingDesc, number[s.Leading])
	gauge(hasLeaderDesc, number[s.Leader != ""])
	gauge(votersDesc, float64(s.Voters))
	gauge(termDesc, float64(s.Term))
	for _, r := range s.Replicas {
		if r.Heard {
			gauge(replicasDesc, float64(r.Size), r.Name)
		}
	}
}
