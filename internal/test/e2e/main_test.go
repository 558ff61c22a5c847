package e2e_test

import (
	"os"
	"testing"
)

// SoakVariable is the environment variable that asks for the full counts.
const SoakVariable = "CHANCERY_SOAK"

// Count returns how often something is done: in CI, or in `make soak`.
func Count(ci, soak int) int {
	if os.Getenv(SoakVariable) != "" {
		return soak
	}
	return ci
}

// must ends the test on an error.
func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}
