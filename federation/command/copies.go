package command

import (
	"slices"

	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// In a shared namespace, each cluster may have a copy of an object. A rollback that is limited to one cluster leaves the others.

// overruling returns the copies that have the bad change too, and that would be served in place of what is rolled back.
func overruling(b planBasis, after *fleet.Compiled, p *planned) (copies []ledger.ObjectKey) {
	for _, o := range p.objects {
		report, _ := after.Report(o.Object)
		for _, f := range report.Findings {
			if f.Code != projector.CodeOverruled {
				continue
			}
			theirs, err := kinds.All.MeaningOf(b.served(*f.Other), p.labels)
			if err == nil && o.In(theirs) {
				copies = append(copies, *f.Other)
			}
		}
	}
	return copies
}

// unreachedCopies returns the clusters with copies of the objects that are not held, and that the request may not hold.
func unreachedCopies(v install.View, r RollbackRequest, objects []PlannedObject) (clusters []ledger.ClusterName) {
	if v.State.Settings == nil {
		return nil
	}
	for _, cluster := range v.State.ClustersOf(v.Fleet.Name) {
		unreached := func(o PlannedObject) bool {
			k := o.Object
			k.Cluster = cluster
			if r.Within.Has(k) || !v.State.Settings.Compile.Shares(cluster, k.Namespace) {
				return false
			}
			_, held := v.HeldVersions.Held(k)
			return !held && v.Objects.Served(k) != nil
		}
		if slices.ContainsFunc(objects, unreached) {
			clusters = append(clusters, cluster)
		}
	}
	return clusters
}
