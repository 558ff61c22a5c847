package installer

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	release "helm.sh/helm/v4/pkg/release/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

func TestOnlyOwnStatusesAreWithdrawn(t *testing.T) {
	collector := func(namespace, instance string) string {
		return fmt.Sprintf(`{"metadata": {"namespace": %q, "labels": {"app.kubernetes.io/instance": %q}}}`, namespace, instance)
	}
	for name, tt := range map[string]struct {
		release    *release.Release
		lease      bool
		collectors string
		want       bool
	}{
		"the only install":       {release: &release.Release{}, collectors: collector("chancery", releaseName), want: true},
		"an interrupted run":     {lease: true, want: true},
		"nothing was installed":  {},
		"another namespace":      {release: &release.Release{}, collectors: collector("other", releaseName)},
		"another release beside": {release: &release.Release{}, collectors: collector("chancery", "second")},
	} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			switch {
			case strings.HasSuffix(r.URL.Path, "/deployments"):
				fmt.Fprintf(w, `{"items": [%s]}`, tt.collectors)
			case tt.lease:
				fmt.Fprint(w, `{}`)
			default:
				w.WriteHeader(http.StatusNotFound)
			}
		}))
		t.Cleanup(api.Close)
		kube := &client{Interface: kubernetes.NewForConfigOrDie(&rest.Config{Host: api.URL}), namespace: "chancery"}
		c := cluster{client: kube, release: tt.release, report: &ClusterReport{}}
		if got, err := c.ownsStatus(t.Context()); err != nil || got != tt.want {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

func TestEmissaryKeepsItsPartOfAStatus(t *testing.T) {
	var mapping object
	if err := json.Unmarshal([]byte(`{"apiVersion": "getambassador.io/v3alpha1", "kind": "Mapping", "status": {"state": "Running", "reason": "x"},
		"metadata": {"managedFields": [
			{"manager": "chancery-status", "fieldsV1": {"f:status": {"f:reason": {}}}},
			{"manager": "emissary", "fieldsV1": {"f:status": {"f:state": {}}}}]}}`), &mapping); err != nil {
		t.Fatal(err)
	}
	if patch, changed := foreignStatus(&mapping); !changed || fmt.Sprint(patch) != "map[reason:<nil>]" {
		t.Errorf("the patch is %v, %v", patch, changed)
	}
}
