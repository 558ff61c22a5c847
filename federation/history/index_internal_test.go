package history

import (
	"fmt"
	"testing"

	"github.com/chancery-dev/chancery/ledger"
)

func TestAnObjectThatKeepsMovingHasFewPlaces(t *testing.T) {
	x, k := NewIndex(), ledger.ObjectKey{Cluster: "east", Kind: "Mapping", Namespace: "shop", Name: "cart"}
	const n = 3 * maxPlaces
	for i := range n {
		data := fmt.Appendf(nil, `{"spec": {"hostname": "h%d.test", "prefix": "/cart/%[1]d/"}}`, i)
		if err := x.add(ledger.Position(i+1), ledger.Event{ID: ledger.Origin{Cluster: "east"}, Type: ledger.ObjectPut, Object: k, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	for i := range n {
		if !x.Concerns(k, fmt.Sprintf("h%d.test", i), fmt.Sprintf("/cart/%d/x", i)) {
			t.Errorf("version %d is not found", i)
		}
	}
	if len(x.objects[k]) > maxPlaces || x.Concerns(k, "", "/blog/") {
		t.Errorf("the places are %v", x.objects[k])
	}
}

func TestPlaceOfGatewayAPI(t *testing.T) {
	for spec, want := range map[string]place{
		`{"hostnames":["a.test"],"rules":[{"matches":[{"path":{"value":"/cart"}}]}]}`: {Hosts: []string{"a.test"}, Paths: []string{"/cart"}},
		`{"hostnames":["a.test"],"rules":[{"backendRefs":[{"name":"web"}]}]}`:         {Hosts: []string{"a.test"}, Paths: []string{"/"}},
		`{"listeners":[{"hostname":"*.test"}]}`:                                       {Hosts: []string{"*.test"}},
	} {
		if got := placeOf([]byte(`{"spec":` + spec + `}`)); !got.equal(want) {
			t.Errorf("%s is at %v, want %v", spec, got, want)
		}
	}
}
