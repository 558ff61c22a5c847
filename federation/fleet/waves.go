package fleet

import (
	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// noteShared notes a change of an object, if it is configuration in a shared namespace.
func (c *Core) noteShared(k ledger.ObjectKey) {
	if projector.Holdable(k) && c.settings().Shares(k.Cluster, k.Namespace) {
		c.waves.Shared = c.Position()
	}
}

// tallyWaves updates what decides about waves, and returns the refusal that stops one, if any.
func (c *Core) tallyWaves(target projector.Target) (nack *projector.EnvoyResult) {
	w := &c.waves
	if target.Wave == "" || w.Begun.IsZero() {
		w.Begun = c.now
	}
	if target.Wave != "" {
		w.Passed, nack = federation.TallyWave(target, c.seen, c.now)
		// A hub that has just started cannot tell an edge that is offline from one that it has not heard.
		w.Passed = w.Passed && !c.heard.IsZero() && (c.decided().TargetAt.After(c.heard) || c.now.Sub(c.heard) >= federation.EdgeSilence)
	}
	w.Clusters, w.Pause = nil, 0
	for _, f := range c.settings().Fleets {
		if f.Name != c.cfg.Name || f.Pause == 0 {
			continue
		}
		w.Pause = f.Pause
		working := map[ledger.ClusterName]bool{}
		for name, e := range c.seen {
			if e.Working(c.now) {
				working[projector.ClusterOfEdge(name)] = true
			}
		}
		for _, m := range f.Members {
			if working[m.Cluster] {
				w.Clusters = append(w.Clusters, m.Cluster)
			}
		}
	}
	return nack
}

// current reports whether an edge serves what it should: the target or, before its wave, an older one.
func current(s federation.EdgeStatus, target projector.Target) bool {
	if !target.Reaches(projector.ClusterOfEdge(s.Edge)) {
		target.Generation = s.Generation
	}
	return s.Serves(target)
}
