package tour_test

import (
	"os"
	"testing"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func TestMain(m *testing.M) { os.Exit(testbed.InLab(m, testbed.LabOptions{Clusters: 2})) }
