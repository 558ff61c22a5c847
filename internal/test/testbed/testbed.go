// Package testbed provides the real servers that tests run against.
//
// If a server's binary is missing, the test fails and says which command builds it; nothing is
// skipped. The package starts nothing by itself.
package testbed

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// EnvoyVersion is the version that `make envoy` installs and that tests expect.
const EnvoyVersion = "1.40.0"

// EnvoyVariable is the environment variable that names another Envoy binary than the one in .cache.
const EnvoyVariable = "CHANCERY_ENVOY"

// Main runs a package's tests and fails where a goroutine is left. They have ten seconds to end, for a busy
// machine: goleak waits half of one.
func Main(m *testing.M) {
	code := m.Run()
	for deadline := time.Now().Add(10 * time.Second); code == 0; {
		err := goleak.Find()
		if err == nil {
			break
		}
		if time.Now().After(deadline) {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// ModuleRoot returns the absolute path of the folder that holds our go.mod, looked for upwards from
// the working directory (which go test sets to the package's own folder).
func ModuleRoot(tb testing.TB) string {
	tb.Helper()
	root, err := moduleRoot()
	if err != nil {
		tb.Fatal(err)
	}
	return root
}

func moduleRoot() (string, error) {
	start, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("find the module's root: %w", err)
	}
	for dir := start; ; dir = filepath.Dir(dir) {
		mod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil && strings.HasPrefix(string(mod), "module github.com/chancery-dev/chancery\n") {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("find the module's root: no go.mod of ours at or above %s", start)
		}
	}
}

// Envoy returns the absolute path of the Envoy binary: what CHANCERY_ENVOY names, else what `make envoy`
// installed. Without either the test fails.
func Envoy(tb testing.TB) string {
	tb.Helper()
	path, err := envoy()
	if err != nil {
		tb.Fatal(err)
	}
	return path
}

func envoy() (string, error) {
	path := os.Getenv(EnvoyVariable)
	if path == "" {
		root, err := moduleRoot()
		if err != nil {
			return "", err
		}
		path = filepath.Join(root, ".cache", "envoy", EnvoyVersion, "envoy")
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return "", fmt.Errorf("find envoy: %w", err)
	}
	info, err := os.Stat(path)
	if err != nil || info.IsDir() || info.Mode()&0o111 == 0 {
		return "", fmt.Errorf("no envoy at %s: run make envoy, or let %s name an Envoy %s", path, EnvoyVariable, EnvoyVersion)
	}
	return path, nil
}
