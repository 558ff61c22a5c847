package replica

import (
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
)

// maxSteps bounds the steps that a Progress keeps. Beyond it only the last step of each cluster is kept, so
// progress is reported later, but never too early.
const maxSteps = 4096

// Progress tracks how many events of each cluster are in the acknowledged part of a ledger. Only
// these may be reported to collectors, because they forget events that are recorded. A Progress is
// not safe for concurrent use.
type Progress struct {
	reported map[ledger.ClusterName]ledger.Progress // as of acked
	steps    []step                                 // after acked, sorted by position
	acked    ledger.Position
}

// step is the progress of a cluster as of the record at a position.
type step struct {
	pos     ledger.Position
	cluster ledger.ClusterName
	at      ledger.Progress
}

// NewProgress returns the progress of an unknown ledger.
func NewProgress() *Progress {
	return &Progress{reported: map[ledger.ClusterName]ledger.Progress{}}
}

// Reset discards all state and continues from the admission of a ledger with at least size records.
func (p *Progress) Reset(a *ledger.Admission, size ledger.Position) {
	clear(p.reported)
	p.steps, p.acked = p.steps[:0], 0
	for _, c := range a.Clusters() {
		if at, _ := a.Progress(c); at.Epoch > 0 {
			p.steps = append(p.steps, step{pos: size, cluster: c, at: at})
		}
	}
}

// Committed adds the results of a batch, in order.
func (p *Progress) Committed(results []ledger.Result) {
	for _, r := range results {
		id := r.Event.ID
		if r.Outcome != ledger.Append || r.Event.Type.IsDecision() {
			continue
		}
		at := ledger.Progress{Epoch: id.Epoch, Instance: id.Instance, NextN: id.N + 1}
		p.steps = append(p.steps, step{pos: r.Position, cluster: id.Cluster, at: at})
	}
	if len(p.steps) <= maxSteps {
		return
	}
	last := map[ledger.ClusterName]step{}
	for _, s := range p.steps {
		last[s.cluster] = s
	}
	p.steps = slices.SortedFunc(maps.Values(last), func(a, b step) int { return int(a.pos) - int(b.pos) })
}

// Acknowledged raises the acknowledged size. It returns the clusters that now have more recorded
// events within it.
func (p *Progress) Acknowledged(size ledger.Position) map[ledger.ClusterName]ledger.Progress {
	p.acked = max(p.acked, size)
	n := 0
	var moved map[ledger.ClusterName]ledger.Progress
	for ; n < len(p.steps) && p.steps[n].pos <= p.acked; n++ {
		if moved == nil {
			moved = map[ledger.ClusterName]ledger.Progress{}
		}
		moved[p.steps[n].cluster] = p.steps[n].at
	}
	p.steps = slices.Delete(p.steps, 0, n)
	maps.Copy(p.reported, moved)
	return moved
}

// Of returns the progress of each cluster in the acknowledged part.
func (p *Progress) Of() map[ledger.ClusterName]ledger.Progress { return maps.Clone(p.reported) }
