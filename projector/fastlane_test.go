package projector_test

import (
	"fmt"
	"testing"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/kinds"
)

func TestFactsTakeTheFastLane(t *testing.T) {
	for _, kind := range []string{"Service", "Secret"} {
		k := ledger.ObjectKey{Cluster: "east", Kind: kind, Namespace: "shop", Name: "cart"}
		version := func(port int, annotation string) *projector.Object {
			return &projector.Object{Key: k, Raw: fmt.Appendf(nil, `{"metadata":{"annotations":{%s}},"spec":{"ports":[{"port":%d}]}}`, annotation, port)}
		}
		const one, other = `"getambassador.io/config":"prefix: /a/"`, `"getambassador.io/config":"prefix: /b/"`
		for name, c := range map[string]struct {
			before, after *projector.Object
			want          bool
		}{
			"created":                    {nil, version(80, ""), true},
			"changed":                    {version(80, one), version(81, one), true},
			"deleted":                    {version(80, ""), nil, true},
			"created with configuration": {nil, version(80, one), false},
			"configuration changed":      {version(80, one), version(80, other), false},
			"deleted with configuration": {version(80, one), nil, false},
		} {
			if got := kinds.All.FastLane(k, c.before, c.after, nil); got != c.want {
				t.Errorf("%s, %s: %t, want %t", kind, name, got, c.want)
			}
		}
	}
}
