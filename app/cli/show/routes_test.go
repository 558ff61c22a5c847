package show_test

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/app/cli/show"
	"github.com/chancery-dev/chancery/httpapi"
)

func TestAFailingRouteIsNamedWithItsConditions(t *testing.T) {
	route := httpapi.Route{
		Host: "shop.test", Path: "/", PathType: "prefix", Conditions: []string{"x-beta = 1"}, Owner: "east:HTTPRoute.gateway.networking.k8s.io/shop/web",
		Traffic: &httpapi.Counts{Requests: 5, ServerErrors: 5}, Trouble: &httpapi.RouteTrouble{FailingSince: time.Unix(1, 0)},
	}
	var out strings.Builder
	if err := show.Describe(&out, show.Described{Routes: []httpapi.Route{route}}, show.Options{}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"shop.test/ if x-beta = 1 of httproute/shop/web", "history httproute/shop/web"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("it lacks %q:\n%s", want, &out)
		}
	}
}
