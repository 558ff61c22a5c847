package testbed_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

func TestNATSServerIsThePinnedVersion(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), testbed.NATSServer(t), "--version").Output()
	if err != nil {
		t.Fatal(err)
	}
	if want := "v" + testbed.NATSVersion; !strings.Contains(string(out), want) {
		t.Errorf("nats-server --version printed %q, want %q in it", out, want)
	}
	mod, err := os.ReadFile(filepath.Join(testbed.ModuleRoot(t), "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	if want := "github.com/nats-io/nats-server/v2 v" + testbed.NATSVersion + "\n"; !strings.Contains(string(mod), want) {
		t.Errorf("go.mod does not hold %q", want)
	}
}

func TestMissingNATSServerSaysWhatBringsIt(t *testing.T) {
	t.Setenv(testbed.NATSVariable, filepath.Join(t.TempDir(), "nats-server"))
	got := fatal(t, func(tb testing.TB) { testbed.NATSServer(tb) })
	if !strings.Contains(got, "make nats") {
		t.Errorf("said %q, want the command that brings it", got)
	}
}

// TestNATSCluster: a node that is frozen, killed or stopped does not answer, and does when it is back.
func TestNATSCluster(t *testing.T) {
	c := testbed.NATS(t, testbed.NATSOptions{Nodes: 3})
	answers := func(i int, limit time.Duration) bool {
		nc, err := nats.Connect(c.URLs()[i], nats.Timeout(limit))
		if err == nil {
			nc.Close()
		}
		return err == nil
	}
	c.Freeze(t, 0)
	c.Kill(1)
	c.Stop(2)
	for i := range 3 {
		if answers(i, 200*time.Millisecond) {
			t.Errorf("node %d answers", i)
		}
	}
	c.Unfreeze(t, 0)
	c.Start(t, 1, 2)
	c.Ready(t)
	for i := range 3 {
		if !answers(i, time.Minute) {
			t.Errorf("node %d is not back", i)
		}
	}
}
