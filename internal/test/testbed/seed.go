package testbed

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// seedVariable is the environment variable that fixes the seed of all random tests.
const seedVariable = "CHANCERY_SEED"

// Seed returns the seed for a random test, and logs it. It is the value of CHANCERY_SEED, or a new
// one if that is empty.
func Seed(tb testing.TB) uint64 {
	tb.Helper()
	seed := rand.Uint64()
	if s := os.Getenv(seedVariable); s != "" {
		var err error
		if seed, err = strconv.ParseUint(s, 10, 64); err != nil {
			tb.Fatalf("%s=%s: want a number, or nothing for a new seed", seedVariable, s)
		}
	}
	tb.Logf("%s=%d repeats this run", seedVariable, seed)
	return seed
}
