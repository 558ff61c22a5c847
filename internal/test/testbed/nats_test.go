package testbed_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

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

// TestNATSCluster: a cluster of three outlives its leader's end and its leader's frost, and what was acknowledged is
// there afterwards, also on a node whose store was wiped.
func TestNATSCluster(t *testing.T) {
	c := testbed.NATS(t, testbed.NATSOptions{Nodes: 3})
	nc, err := nats.Connect(c.URL(), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond),
		nats.PingInterval(time.Second), nats.MaxPingsOutstanding(3))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	// answered asks until there is an answer: one may be lost while servers come and go.
	answered := func(what string, ask func(context.Context) error) {
		t.Helper()
		for {
			try, cancel := context.WithTimeout(ctx, 2*time.Second)
			err := ask(try)
			cancel()
			if err == nil {
				return
			}
			if ctx.Err() != nil {
				t.Fatalf("%s: %v", what, err)
			}
		}
	}
	answered("the stream is not made", func(ctx context.Context) error {
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3})
		return err
	})
	said := uint64(0)
	publish := func() {
		t.Helper()
		answered("nobody takes a message", func(ctx context.Context) error {
			ack, err := js.Publish(ctx, "s", []byte("x"))
			if err == nil {
				said = ack.Sequence
			}
			return err
		})
	}
	publish()
	was := c.StreamLeader(t, "S")
	c.Freeze(t, was)
	publish()
	if now := c.StreamLeader(t, "S"); now == was {
		t.Error("the frozen node leads")
	}
	c.Unfreeze(t, was)
	c.Ready(t)
	was = c.StreamLeader(t, "S")
	c.Kill(was)
	publish()
	c.Wipe(t, was)
	c.Start(t, was)
	c.Ready(t)
	c.Stop((was + 1) % 3)
	publish()
	c.Start(t, (was+1)%3)
	c.Ready(t)
	var s jetstream.Stream
	answered("nobody knows the stream", func(ctx context.Context) error {
		s, err = js.Stream(ctx, "S")
		return err
	})
	if state := s.CachedInfo().State; state.FirstSeq != 1 || state.LastSeq < said {
		t.Errorf("the stream holds %d to %d, %d were acknowledged", state.FirstSeq, state.LastSeq, said)
	}
}
