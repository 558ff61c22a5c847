//go:build !fuzzing

package getambassador_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/chancery-dev/chancery/api/getambassador"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// An API server with the definitions takes an object with every field, in every
// kind and version that they serve, and gives all of it back.
func TestAServerKeepsEveryField(t *testing.T) {
	for dir, serves := range map[string][]string{"definitions": {"v3alpha1"}, "v2": {"v1", "v2"}} {
		t.Run(dir, func(t *testing.T) {
			t.Parallel()
			server := testbed.APIServer(t)
			server.ApplyFiles(t, filepath.Join(testbed.ModuleRoot(t), "charts", "chancery-crds", dir))
			client := server.Dynamic(t)
			created := 0
			for _, s := range loadSchemas(t) {
				if !slices.Contains(serves, s.Version) {
					continue
				}
				for pick := range picks {
					if s.Version != "v3alpha1" && pick > 0 {
						break
					}
					name := fmt.Sprintf("full-%s-%d", s.Version, pick)
					in := plain(t, object(s, s.sample(pick)))
					in["metadata"] = map[string]any{"name": name, "namespace": "default"}
					resource := client.Resource(schema.GroupVersionResource{
						Group: "getambassador.io", Version: s.Version, Resource: strings.ToLower(s.Kind) + "s",
					}).Namespace("default")
					if _, err := resource.Create(t.Context(), &unstructured.Unstructured{Object: in}, metav1.CreateOptions{FieldValidation: metav1.FieldValidationStrict}); err != nil {
						t.Errorf("%s %s: %v", s.Kind, s.Version, err)
						continue
					}
					created++
					out, err := resource.Get(t.Context(), name, metav1.GetOptions{})
					if err != nil {
						t.Fatal(err)
					}
					if diff := cmp.Diff(in["spec"], plain(t, out.Object)["spec"]); diff != "" {
						t.Errorf("%s %s: what went in (-) and came out (+):\n%s", s.Kind, s.Version, diff)
					}
					status := map[string]any{"Mapping": map[string]any{"state": "Running", "reason": "x"}, "Host": map[string]any{"state": "Ready", "phasePending": "NA"}}[s.Kind]
					if status == nil {
						continue
					}
					out.Object["status"] = status
					out, err = resource.UpdateStatus(t.Context(), out, metav1.UpdateOptions{})
					if err != nil {
						t.Errorf("%s %s: status: %v", s.Kind, s.Version, err)
						continue
					}
					if diff := cmp.Diff(status, out.Object["status"]); diff != "" {
						t.Errorf("%s %s: status: %s", s.Kind, s.Version, diff)
					}
				}
			}
			if want := map[string]int{"definitions": 14 * picks, "v2": 13 + 12}[dir]; created != want {
				t.Errorf("%d objects were created, want %d", created, want)
			}
		})
	}
}

// plain returns an object as its JSON reads, with small numbers alike.
func plain(t *testing.T, v any) map[string]any {
	t.Helper()
	raw, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	var out unstructured.Unstructured
	if err := out.UnmarshalJSON(raw); err != nil {
		t.Fatal(err)
	}
	return out.Object
}

// Why no definition serves v2 and v3alpha1: without a webhook an API server
// loses what the stored version does not name, and does not say so.
func TestAServerThatServesBothLosesFields(t *testing.T) {
	t.Parallel()
	crd := getambassador.CustomResourceDefinition("Mapping", getambassador.Legacy, func(string) string { return "" })
	for _, v := range crd["spec"].(map[string]any)["versions"].([]any) {
		v.(map[string]any)["served"] = true
	}
	both, err := json.Marshal(crd)
	if err != nil {
		t.Fatal(err)
	}
	server := testbed.APIServer(t)
	server.Apply(t, string(both))
	made, err := server.Dynamic(t).Resource(schema.GroupVersionResource{Group: "getambassador.io", Version: "v3alpha1", Resource: "mappings"}).
		Namespace("default").Create(t.Context(), &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "getambassador.io/v3alpha1", "kind": "Mapping", "metadata": map[string]any{"name": "web"},
		"spec": map[string]any{"hostname": "only.example.com", "prefix": "/", "service": "web"},
	}}, metav1.CreateOptions{FieldValidation: metav1.FieldValidationStrict})
	if err != nil {
		t.Fatal(err)
	}
	if host, ok, _ := unstructured.NestedString(made.Object, "spec", "hostname"); ok {
		t.Errorf("the hostname %q is kept; docs/adr/0005 and the definitions can be thought over", host)
	}
}
