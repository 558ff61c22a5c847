package collector_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/ledger"
)

var withNginx = collector.Normaliser{Cluster: "east", NginxConfigMap: collector.ConfigMapName{Namespace: "nginx", Name: "controller"}}

func configMap(t *testing.T, n collector.Normaliser, name string) *collector.Object {
	t.Helper()
	o, err := n.Normalise(map[string]any{
		"apiVersion": "v1", "kind": "ConfigMap",
		"metadata": map[string]any{"namespace": "nginx", "name": name, "annotations": map[string]any{"copy": "private"}},
		"data":     map[string]any{"block-cidrs": "192.0.2.0/24", "ssl-session-ticket-key": "private"},
	}, "nginx.yaml", "")
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestOnlyTheProtectionsOfOneConfigMapAreRecorded(t *testing.T) {
	for _, o := range []*collector.Object{configMap(t, withNginx, "other"), configMap(t, collector.Normaliser{Cluster: "east"}, "controller")} {
		if o.Required || strings.Contains(string(o.Data), "192.0.2.0/24") || strings.Contains(string(o.Data), "private") {
			t.Errorf("of a ConfigMap that is not named, this is recorded: %s", o.Data)
		}
	}
	if data := string(configMap(t, withNginx, "controller").Data); !strings.Contains(data, "192.0.2.0/24") || strings.Contains(data, "private") {
		t.Errorf("recorded: %s", data)
	}
}

// updates is a source that emits its elements and ends.
type updates []collector.Update

func (all updates) Run(_ context.Context, emit func(collector.Update)) error {
	for _, u := range all {
		emit(u)
	}
	return nil
}

func TestAMissingConfigMapIsRecordedAsMissing(t *testing.T) {
	o, missing := configMap(t, withNginx, "controller"), withNginx.MissingConfigMap()
	put := collector.Update{Put: []*collector.Object{o}}
	unreadable := collector.Update{Full: true, Report: &collector.Report{Unknown: []collector.Unknown{{Where: "nginx.yaml"}}}}
	for name, c := range map[string]struct {
		source updates
		want   bool
	}{
		"not in the first list":   {updates{{Full: true}}, true},
		"never readable":          {updates{unreadable}, true},
		"deleted":                 {updates{put, {Delete: []ledger.ObjectKey{o.Key}}}, true},
		"not in a later list":     {updates{put, {Full: true, Scope: []collector.GroupKind{collector.ConfigMapKind}}}, true},
		"created later":           {updates{{Full: true}, put}, false},
		"unreadable for a moment": {updates{put, unreadable}, false},
		"a list of another kind":  {updates{put, {Full: true, Scope: []collector.GroupKind{{Kind: "Service"}}}}, false},
	} {
		var last collector.Update
		if err := withNginx.RequireConfigMap(c.source).Run(t.Context(), func(u collector.Update) { last = u }); err != nil {
			t.Fatal(err)
		}
		got := slices.ContainsFunc(last.Put, func(o *collector.Object) bool { return o.Digest == missing.Digest })
		if got != c.want || len(last.Delete) > 0 {
			t.Errorf("%s: %+v", name, last)
		}
	}
}
