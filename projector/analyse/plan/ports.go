package plan

import (
	"encoding/json"
	"fmt"
	"math"

	"github.com/chancery-dev/chancery/api/chancery/v1alpha1"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile"
)

// proposedPorts returns the TargetPorts that collectors would record for the changed Gateways. A new port is served only
// with one, so without them it would seem to have no effect.
func proposedPorts(compiler compile.Compiler, changes []projector.Change) (ports []projector.Change) {
	for _, c := range changes {
		report, _ := compiler.Report(c.Key)
		for _, outcome := range report.Outcomes {
			if outcome.Service == nil {
				continue
			}
			for _, p := range outcome.Service.Ports {
				if !p.Recorded && p.Target != 0 {
					o := targetPort(c.Key, outcome.Service.AmbassadorID, p)
					ports = append(ports, projector.Change{Key: o.Key, After: o})
				}
			}
		}
	}
	return ports
}

func targetPort(gateway ledger.ObjectKey, ambassadorID string, p projector.GatewayPort) *projector.Object {
	record := v1alpha1.TargetPort{Spec: v1alpha1.TargetPortSpec{
		AmbassadorID: ambassadorID, Namespace: gateway.Namespace, Gateway: gateway.Name, Port: int32(p.Port), Protocol: "TCP",
	}}
	if p.UDP {
		record.Spec.Protocol = "UDP"
	}
	record.APIVersion, record.Kind, record.Name = v1alpha1.GroupVersion.String(), v1alpha1.TargetPortKind, fmt.Sprint(p.Target)
	raw, _ := json.Marshal(record) // plain values always encode
	k := ledger.ObjectKey{Cluster: gateway.Cluster, Group: v1alpha1.GroupVersion.Group, Kind: record.Kind, Name: record.Name}
	const youngest = math.MaxInt32 // it replaces a record that has lost its number
	return &projector.Object{Key: k, Raw: raw, Digest: ledger.DigestOf(raw), Position: youngest, FirstPosition: youngest}
}
