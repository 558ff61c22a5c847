package gateway

import (
	"slices"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
)

// TLSPolicy is a BackendTLSPolicy. It is not served yet, but its Services must not be reached in cleartext.
type TLSPolicy struct {
	services  []string
	illegible bool // it may be meant for any Service of its namespace
}

func decodeTLSPolicy(o *projector.Object, bad bool) *TLSPolicy {
	if bad {
		return &TLSPolicy{illegible: true}
	}
	var spec gatewayv1.BackendTLSPolicySpec
	_, _, err := parse(o, &spec)
	p := &TLSPolicy{illegible: err != nil || len(spec.TargetRefs) == 0}
	for _, target := range spec.TargetRefs {
		p.services = append(p.services, string(target.Name))
		p.illegible = p.illegible || target.Name == ""
	}
	return p
}

// Covers reports whether the policy may be meant for a Service of its namespace.
func (p *TLSPolicy) Covers(service string) bool {
	return p.illegible || slices.Contains(p.services, service)
}

// Read returns the TLSPolicy itself.
func (p *TLSPolicy) Read(routing.World, routing.Unit) (any, []projector.Finding, bool) {
	return p, nil, true
}

// Claims returns nothing: a policy concerns only its own namespace.
func (p *TLSPolicy) Claims(routing.Unit) ([]string, bool) { return nil, true }
