package lab_test

import (
	"os"
	"testing"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// SoakVariable is the environment variable that asks for the full counts.
const SoakVariable = "CHANCERY_SOAK"

// Count returns how often, or how long, something is done: in CI, or in `make soak`.
func Count[T any](ci, soak T) T {
	if os.Getenv(SoakVariable) != "" {
		return soak
	}
	return ci
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func TestMain(m *testing.M) { os.Exit(testbed.InLab(m, testbed.LabOptions{Clusters: 2})) }
