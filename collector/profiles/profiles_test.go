package profiles_test

import (
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/chancery-dev/chancery/collector/profiles"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

const definition = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: clusterprofiles.multicluster.x-k8s.io}
spec:
  group: multicluster.x-k8s.io
  scope: Namespaced
  names: {kind: ClusterProfile, plural: clusterprofiles}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}`

func TestWrite(t *testing.T) {
	k := testbed.APIServer(t)
	namespace := k.Namespace(t)
	write := func(clusters ...natsbus.Profile) {
		t.Helper()
		if err := profiles.Write(t.Context(), k.Dynamic(t), natsbus.Profiles{Namespace: namespace, Clusters: clusters}); err != nil {
			t.Fatal(err)
		}
	}
	want := func(want string) {
		t.Helper()
		list, err := k.Dynamic(t).Resource(profiles.Resource).List(t.Context(), metav1.ListOptions{})
		if err != nil {
			t.Fatal(err)
		}
		var got []any
		for _, o := range list.Items {
			got = append(got, o.GetName())
			conditions, _, _ := unstructured.NestedSlice(o.Object, "status", "conditions")
			for _, c := range conditions {
				got = append(got, c.(map[string]any)["reason"])
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
	east := natsbus.Profile{Cluster: "east", Fleet: "all", Joined: true, Serving: true}
	write(east) // the kind is not defined
	k.Apply(t, definition)
	k.Apply(t, "apiVersion: multicluster.x-k8s.io/v1alpha1\nkind: ClusterProfile\nmetadata: {name: theirs, namespace: "+namespace+"}")
	write(east, natsbus.Profile{Cluster: "west"}, natsbus.Profile{Cluster: "theirs"})
	want("[east Joined Serving theirs west NotJoined NotServing]")
	east.Serving = false
	write(east)
	want("[east Joined NotServing theirs]")
}
