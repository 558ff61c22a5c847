package testbed

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// KubernetesVariable is the environment variable that names another folder of Kubernetes binaries than the one that
// `make kubernetes` built.
const KubernetesVariable = "CHANCERY_KUBERNETES"

// Kubernetes returns the absolute path of the folder with etcd, the API server and the controllers (kubeparts), the
// lab (testbed), kubectl, the backend of tests (echo) and the definitions of the Gateway API. Without it the test fails.
func Kubernetes(tb testing.TB) string {
	tb.Helper()
	dir, err := kubernetes()
	if err != nil {
		tb.Fatal(err)
	}
	return dir
}

func kubernetes() (string, error) {
	dir := os.Getenv(KubernetesVariable)
	if dir == "" {
		root, err := moduleRoot()
		if err != nil {
			return "", err
		}
		dir = filepath.Join(root, ".cache", "kubernetes", "current")
	}
	// The folder itself, not the link to it: that may name another folder before the test ends.
	real, err := filepath.EvalSymlinks(dir)
	if err == nil {
		real, err = filepath.Abs(real)
	}
	for _, name := range []string{"kubeparts", "testbed", "echo", "kubectl", "images.yaml"} {
		if err == nil {
			_, err = os.Stat(filepath.Join(real, name))
		}
	}
	if err != nil {
		return "", fmt.Errorf("no Kubernetes in %s: %w: run make kubernetes, or let %s name a folder that it built", dir, err, KubernetesVariable)
	}
	return real, nil
}

// Kubectl returns the absolute path of a real kubectl.
func Kubectl(tb testing.TB) string {
	tb.Helper()
	return filepath.Join(Kubernetes(tb), "kubectl")
}

// GatewayAPI returns the folder with the definitions (CRDs) of the Gateway API, of its channel "standard" or
// "experimental", as YAML files for ApplyFiles.
func GatewayAPI(tb testing.TB, channel string) string {
	tb.Helper()
	dir := filepath.Join(Kubernetes(tb), "crds", "gateway-api", channel)
	if _, err := os.Stat(dir); err != nil {
		tb.Fatalf("no channel %q of the Gateway API: %v", channel, err)
	}
	return dir
}
