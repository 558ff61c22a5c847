package testbed

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
)

// ChanceryVariable is the environment variable that names the program under test. In a lab the image "chancery" stands
// for it.
const ChanceryVariable = "CHANCERY_BIN"

// Chancery returns the path of the program under test: what CHANCERY_BIN names, as in make test, else bin/chancery, which
// is brought up to date before the first test that asks.
func Chancery(tb testing.TB) string {
	tb.Helper()
	path, err := chancery()
	if err != nil {
		tb.Fatal(err)
	}
	return path
}

var chancery = sync.OnceValues(func() (string, error) {
	if path := os.Getenv(ChanceryVariable); path != "" {
		return filepath.Abs(path)
	}
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	bin := filepath.Join(root, "bin")
	if err := os.MkdirAll(bin, 0o755); err != nil {
		return "", err
	}
	// The tests of several packages may come here at once.
	lock, err := os.Open(bin)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", bin, err)
	}
	build := exec.Command("go", "build", "-o", bin+"/", "./cmd/chancery")
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		return "", errors.Join(fmt.Errorf("build the program under test: %w", err), errors.New(string(out)))
	}
	return filepath.Join(bin, "chancery"), nil
})
