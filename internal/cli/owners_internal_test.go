package cli

import (
	"testing"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
)

func TestAnAddressNamesTheCallersCopy(t *testing.T) {
	const name = ":HTTPRoute.gateway.networking.k8s.io/shop/cart"
	route := httpapi.Route{Owner: "east" + name, Cluster: "east", Namespace: "shop"}
	for namespaces, cluster := range map[pki.Namespaces]string{
		"*/shop": "east", "east/shop,west/shop": "east", "east/blog,west/shop": "west", "west/*": "west",
	} {
		who := httpapi.Caller{Grants: httpapi.Grants{}.Add(httpapi.RightHold, httpapi.Scopes(namespaces)...)}
		if got := ownCopy(who, route); got != cluster+name {
			t.Errorf("for %s: %s, want the copy in %s", namespaces, got, cluster)
		}
	}
}
