// Package conformance_test runs the conformance suite of Gateway API. tools/conformance.sh gives it a cluster.
package conformance_test

import (
	"testing"

	"sigs.k8s.io/gateway-api/conformance"
)

func TestConformance(t *testing.T) {
	conformance.RunConformance(t)
}
