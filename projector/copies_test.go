package projector_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

func TestTheNewestContentTakesPrecedence(t *testing.T) {
	// "eA" gives the copy in cluster e the content A, and "e-" deletes it.
	for steps, want := range map[string]string{
		"eA wA":                "eA",
		"eA wB":                "eA", // a cluster that joins displaces nothing
		"eA wA wB":             "wB",
		"eA wA wB eB":          "wB",
		"eA wA wB wC eB":       "wC",
		"eA wA wB wA eB":       "wA",
		"eA wA wB wA eB eA":    "wA",
		"eA wA wB eB eA":       "eA",
		"eA eB eC wA wB":       "eC",
		"eA wA wC eB":          "eB", // w skipped B, so nothing says that it is older
		"eA wA wB w-":          "eA",
		"eA wA wB w- wB":       "wB",
		"eA wA e- w- wB eA":    "wB",
		"eA wA nA nB wB wC eB": "wC",
	} {
		state := projector.NewState(projector.Kinds{{Kind: "Route"}: {}})
		state.Share(projector.Settings{SharedNamespaces: []string{"shop"}})
		for step := range strings.FieldsSeq(steps) {
			k := ledger.ObjectKey{Cluster: ledger.ClusterName(step[:1]), Kind: "Route", Namespace: "shop", Name: "cart"}
			raw := fmt.Appendf(nil, `{"metadata":{"labels":{"in":%q}},"spec":%q}`, step[:1], step[1:])
			e := ledger.Event{ID: ledger.Origin{Cluster: k.Cluster}, Type: ledger.ObjectPut, Object: k, ObjectDigest: ledger.DigestOf(raw), Data: raw}
			if step[1:] == "-" {
				e.Type, e.Data = ledger.ObjectDelete, nil
			}
			if _, err := state.Apply(state.Position()+1, e); err != nil {
				t.Fatal(err)
			}
			// The fold goes on from a checkpoint as it would have without.
			saved, err := state.Save()
			if err != nil {
				t.Fatal(err)
			}
			if state, err = projector.LoadState(projector.Kinds{{Kind: "Route"}: {}}, saved); err != nil {
				t.Fatal(err)
			}
		}
		newest := slices.MinFunc(slices.Collect(state.All()), func(a, b *projector.Object) int { return a.Precedence().Compare(b.Precedence()) })
		if string(newest.Key.Cluster) != want[:1] || !strings.Contains(string(newest.Raw), `"spec":"`+want[1:]) {
			t.Errorf("after %s, %s takes precedence, want %s", steps, newest.Raw, want)
		}
	}
}
