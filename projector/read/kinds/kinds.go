// Package kinds joins the readers' entries into the one table of kinds. Holds, the fast lane, pending
// deletions, the check for exposure, the collector, status and wait ask this table, and name no kind.
// The package is pure.
package kinds

import (
	"fmt"

	"github.com/chancery-dev/chancery/api/chancery/v1alpha1"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/emissary"
	"github.com/chancery-dev/chancery/projector/read/gateway"
	"github.com/chancery-dev/chancery/projector/read/ingress"
	"github.com/chancery-dev/chancery/projector/read/multicluster"
	"github.com/chancery-dev/chancery/projector/read/policy"
)

// All has an entry for every kind that is collected. It must not be modified.
var All = join(
	core(), emissary.Kinds(), ingresses(), gateway.Kinds(), gateway.TargetPortKinds(), policy.Kinds(),
	// These take effect as decisions and settings, or describe clusters.
	current(v1alpha1.GroupVersion.Group, v1alpha1.HostClaimKind), holds(), fleets(),
	current(multicluster.Group, "ClusterProfile", "ServiceExport", "ServiceImport"),
)

func core() projector.Kinds {
	t := current("", "Namespace")
	t[projector.GroupKind{Kind: "Secret"}] = projector.Kind{Current: true, OnDemand: true}
	t[projector.GroupKind{Kind: "Service"}] = projector.Kind{Current: true, Partial: true, Split: splitService}
	return t
}

// splitService returns the resources in the annotations of a Service.
func splitService(o *projector.Object) ([]projector.Part, error) {
	parts, err := emissary.Split(o)
	return append(parts, policy.Split(o)...), err
}

// holds returns the entry of Hold.
func holds() projector.Kinds {
	return projector.Kinds{{Group: v1alpha1.GroupVersion.Group, Kind: v1alpha1.HoldKind}: {Current: true, HasCopies: true}}
}

// fleets returns the entry of Fleet. Rings, gates and shared namespaces depend on one, so its deletion needs approval.
func fleets() projector.Kinds {
	gk := projector.GroupKind{Group: v1alpha1.GroupVersion.Group, Kind: v1alpha1.FleetKind}
	return projector.Kinds{gk: {Current: true, Status: true, Essential: projector.AlwaysEssential}}
}

// ingresses returns the entries of package ingress, with Emissary's resources in the annotation of an Ingress.
func ingresses() projector.Kinds {
	t := ingress.Kinds()
	gk := projector.GroupKind{Group: ingress.APIGroup, Kind: "Ingress"}
	kind := t[gk]
	kind.Split = emissary.Split
	t[gk] = kind

	// A ConfigMap has the settings of a class of ingress-nginx, or trust anchors for Gateway API.
	t[projector.GroupKind{Kind: "ConfigMap"}] = projector.Kind{OnDemand: true}
	return t
}

// current returns entries for kinds of one API group whose newest version is always served.
func current(group string, kinds ...string) projector.Kinds {
	t := projector.Kinds{}
	for _, kind := range kinds {
		t[projector.GroupKind{Group: group, Kind: kind}] = projector.Kind{Current: true}
	}
	return t
}

func join(parts ...projector.Kinds) projector.Kinds {
	all := projector.Kinds{}
	for _, part := range parts {
		for gk, kind := range part {
			if _, twice := all[gk]; twice {
				panic(fmt.Sprintf("two readers have an entry for %v", gk))
			}
			all[gk] = kind
		}
	}
	return all
}
