package testbed

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/davecgh/go-spew/spew"
	"github.com/google/go-cmp/cmp"
)

// Immutable fails the test if anything that v refers to has changed by the end of the test. It does not notice
// if values have only changed places.
func Immutable(tb testing.TB, v any) {
	_ = time.Local.String()    // it is loaded when it is first used
	lines := func() []string { // sorted, because spew cannot sort the keys of unexported maps
		dump := (&spew.ConfigState{DisableMethods: true}).Sdump(v)
		return slices.Sorted(strings.Lines(strings.ReplaceAll(dump, ",\n", "\n")))
	}
	was := lines()
	tb.Cleanup(func() {
		if now := lines(); !slices.Equal(was, now) {
			tb.Errorf("a %T has changed (-before +after):\n%s", v, cmp.Diff(was, now))
		}
	})
}
