package collector_test

import (
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/collector"
)

func TestOnlyTheKnownKeysOfAConfigMapAreRecorded(t *testing.T) {
	o, err := collector.Normaliser{Cluster: "east"}.Normalise(map[string]any{
		"apiVersion": "v1", "kind": "ConfigMap",
		"metadata": map[string]any{"namespace": "nginx", "name": "controller", "annotations": map[string]any{"copy": "private"}},
		"data":     map[string]any{"block-cidrs": "192.0.2.0/24", "ssl-session-ticket-key": "private"},
	}, "nginx.yaml", "")
	if err != nil {
		t.Fatal(err)
	}
	if data := string(o.Data); !strings.Contains(data, "192.0.2.0/24") || strings.Contains(data, "private") {
		t.Errorf("recorded: %s", data)
	}
}
