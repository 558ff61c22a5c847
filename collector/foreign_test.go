package collector_test

import (
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/collector"
)

func TestOnlyTheOutlineOfAForeignPolicyIsRecorded(t *testing.T) {
	o, err := collector.Normaliser{Cluster: "east"}.Normalise(map[string]any{
		"apiVersion": "gateway.kgateway.dev/v1alpha1", "kind": "TrafficPolicy",
		"metadata": map[string]any{"namespace": "shop", "name": "login", "annotations": map[string]any{"copy": "private"}},
		"spec": map[string]any{
			"targetRefs": []any{map[string]any{"kind": "HTTPRoute", "name": "admin"}},
			"basicAuth":  map[string]any{"users": []any{"private"}, "realm": "private"},
		},
	}, "policy.yaml", "")
	if err != nil {
		t.Fatal(err)
	}
	if data := string(o.Data); strings.Contains(data, "private") || !strings.Contains(data, "admin") || !strings.Contains(data, "basicAuth") {
		t.Errorf("recorded: %s", data)
	}
}
