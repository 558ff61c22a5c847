package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestBreakGlass gives orders to the edges of a pool while hub and NATS are gone. Edge 2 has the Envoy.
func TestBreakGlass(t *testing.T) {
	t.Parallel()
	f := startFar(t)
	load, bad := f.StartLoad(50, 2, f.steady), expecting(f.changed, "v2")
	nats, hub := f.relays[0].address(), f.relays[1].address()
	f.startPeer(1, nats, hub)
	f.end(syscall.SIGTERM)
	f.args = append(f.args, f.gossipFlags(2)...)
	f.run()
	at := func(n int, args ...string) []string {
		return append([]string{"break-glass", "--server", "https://" + f.IP(n) + ":7948"}, args...)
	}
	shows := func(n int, texts ...string) {
		t.Helper()
		f.Eventually(fmt.Sprintf("edge %d shows %q", n, texts), func() error {
			if out, talk, _ := f.Run(at(n, "show")...); !holdsAll(out, texts) {
				return errors.New(out + talk)
			}
			return nil
		})
	}
	good := fmt.Sprint("r", f.MustStatus().Newest)
	f.Eventually("the snapshot is kept as a good one", func() error {
		b, err := os.ReadFile(filepath.Join(f.Data, "far", "edge", "targets.json"))
		if !strings.Contains(string(b), `"good"`) {
			return errors.Join(err, errors.New("there is none"))
		}
		return nil
	})
	shows(1, "serves "+good, "2 edges")
	f.Write("east", "changed.yaml", committed("c2", "v2"))
	f.Served(bad)
	f.proved()
	newest := fmt.Sprint("r", f.MustStatus().Newest)
	shows(1, "serves "+newest)
	f.Kill()

	if _, talk, code := f.Run(at(2, "pin", "r99", "--reason", "x")...); code != 5 || !strings.Contains(talk, "keeps "+newest+", "+good) {
		t.Errorf("a pin to what is not kept: %d, %s", code, talk)
	}
	f.command(at(2, "pin", good, "--reason", "first try")...)
	must(t, f.Get(f.changed).Err) // the command waits for the proof
	shows(1, "serves "+good, "first try")
	began := time.Now()
	f.command(at(1, "lift", "--reason", "was it that?")...)
	f.Served(bad)
	t.Logf("an order to one edge was served by the Envoy of another after %s", time.Since(began).Round(time.Millisecond))
	f.command(at(2, "pin", good, "--reason", "5xx spike")...)
	held := f.StartLoad(100, 1, f.changed)

	shows(1, "serves "+good, "5xx spike")
	f.end(syscall.SIGKILL)
	f.startPeer(3, nats, hub) // it has nothing
	shows(3, "serves "+good, "5xx spike")
	f.run()
	shows(2, "serves "+good, "5xx spike")

	f.edit()
	f.Start()
	for n := range 3 {
		shows(n+1, "serves "+good, "order:  none")
	}
	holds := f.MustStatus().Holds
	if len(holds) != 1 || holds[0].Kind != "pin" {
		t.Fatalf("holds: %+v", holds)
	}
	f.told("hold", "to "+good, "(operator): 5xx spike")
	f.told("break-glass", "first try", "was it that?", "continued by "+holds[0].ID)
	held.More(20)
	held.Stop()
	f.command("hold", "release", holds[0].ID, "--reason", "it was something else")
	f.edited()
	f.proved()

	// A freeze keeps out what the hub decides while it does not reach the edges.
	newest = fmt.Sprint("r", f.MustStatus().Newest)
	shows(1, "serves "+newest)
	f.cutOff(true)
	f.command(at(1, "freeze", "--reason", "a sale")...)
	shows(2, "a sale")
	held = f.StartLoad(100, 1, bad)
	f.Write("east", "changed.yaml", committed("c3", "v1"))
	f.recordedWith("c3")
	f.cutOff(false)
	shows(2, "serves "+newest, "order:  none")
	held.More(20)
	held.Stop()
	f.command(at(2, "lift", "--reason", "it is over")...)
	f.released()
	f.Served(f.changed)
	load.Stop()
	f.command("verify")
}
